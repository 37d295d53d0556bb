//! Ends the interval of all shards' traffic counters whenever the wall clock reaches a multiple of its length.

use std::rc::Rc;
use std::time::Duration;

use broker::shard::Shard;
use node::clock::now_ms;
use node::traffic::{ShardInterval, interval};
use status::traffic::{INTERVAL_MS, interval_end_ms};

/// The first interval is at least this long, since the rates of a moment say nothing.
const INTERVAL_MS_MIN: i64 = 1000;

/// Runs on the metadata shard. If a shard stalls, its next interval covers that time too.
pub(super) async fn sample_forever(shard: Rc<Shard>) {
    while !shard.is_stopping() {
        // The timer's clock may be a little ahead of the wall clock.
        let end_ms = interval_end_ms(now_ms().0 + INTERVAL_MS_MIN);
        let shards = shard.on_all(async |_| ShardInterval::take()).await;
        if let Some(shards) = shards.into_iter().collect::<Option<Vec<_>>>() {
            let node = shard.node.clone();
            // Not on the computing threads, for which producers may wait.
            ring::offload_concurrent(move || interval::publish(&node, end_ms, &shards)).await;
        }
        let now_ms = now_ms().0;
        let next_ms = interval_end_ms(now_ms + INTERVAL_MS_MIN) + INTERVAL_MS;
        ring::timer::sleep(Duration::from_millis(next_ms.abs_diff(now_ms))).await;
    }
}
