//! Reports to the store how much a shard has to upload, from which `remote/write/pace` sets the rate.

use std::rc::Rc;
use std::time::Duration;

use remote::Demand;

use super::{copy, remote};
use crate::clock;
use crate::partition::Partition;
use crate::shard::Shard;

/// A log knows its rate for this long, so no burst is missed. Rounds may be minutes apart.
const INTERVAL: Duration = Duration::from_secs(5);

pub async fn report_forever(shard: Rc<Shard>) {
    while !shard.is_stopping() {
        let mut total = Demand::default();
        for partition in shard.partitions_of_known_topics() {
            if let Some(demand) = of(&shard, &partition) {
                total.bytes_per_second += demand.bytes_per_second;
                total.backlog_bytes += demand.backlog_bytes;
                ring::yield_to_end_of_turn().await;
            }
        }
        remote(&shard).store.set_demand(shard.id.0, total);
        ring::timer::sleep(INTERVAL).await;
    }
}

fn of(shard: &Shard, partition: &Partition) -> Option<Demand> {
    if !copy::may_copy(shard, partition) {
        return None;
    }
    let last_stable = partition.last_stable_offset().ok()?;
    let log = partition.log().ok()?;
    let from = log.tiered_end()?;
    // Segments behind an open transaction must not speed up the others.
    let backlog = log.plan_copy(from, last_stable).map(|_| log.untiered(from));
    Some(Demand {
        bytes_per_second: log.bytes_per_second(clock::now_ms()),
        backlog_bytes: backlog.map_or(0, |it| it.closed_bytes),
    })
}
