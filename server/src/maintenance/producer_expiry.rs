//! Removes idle producers from partitions after `producer.id.expiration.ms`, checked every
//! `producer.id.expiration.check.interval.ms`.

use std::rc::Rc;

use broker::shard::Shard;
use node::clock;

/// Runs until the node stops.
pub async fn expire_producers_forever(shard: Rc<Shard>) {
    while !shard.is_stopping() {
        let interval = shard.config.producer_id_expiration_check_interval;
        ring::timer::sleep(interval).await;
        let now = clock::now_ms();
        for partition in shard.partitions() {
            // A partition without a log is skipped.
            let _ = partition.with_log(|log| log.expire_producers(now));
        }
    }
}
