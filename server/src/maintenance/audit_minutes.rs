//! Collects what the shards have counted for the audit log, at each full minute of the wall clock and at the stop.

use std::rc::Rc;
use std::time::Duration;

use broker::shard::Shard;
use node::audit::minute::{self, MINUTE_MS};
use node::clock;

/// The timer may end just before the full minute, since it follows another clock.
const PERIOD_MS_MIN: i64 = 1000;

/// Runs on the metadata shard. Without an audit log it ends at once.
pub async fn collect_forever(shard: Rc<Shard>) {
    while shard.config.audit.is_some() {
        let earliest_ms = clock::now_ms().0 + PERIOD_MS_MIN;
        let wait_ms = PERIOD_MS_MIN + (-earliest_ms).rem_euclid(MINUTE_MS);
        ring::timer::sleep(Duration::from_millis(wait_ms as u64)).await;
        collect(&shard).await;
    }
}

pub async fn collect(shard: &Rc<Shard>) {
    if shard.config.audit.is_some() {
        let counts = shard.on_all(async |_| minute::take()).await;
        ring::compute(move || minute::record(counts)).await;
    }
}
