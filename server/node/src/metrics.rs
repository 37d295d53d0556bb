//! Counts what a shard does on the data path, for the series of Kafka and those of chiplog.
//!
//! Each shard's thread has its own counters, so counting needs no lock, no atomic operation and no reference to the
//! shard. Memory is allocated when an API, topic or client is first seen, not for each request.
//!
//! 1. `requests`, `topics`, `connections`, `quota_usage` and `scalars` count.
//! 2. `windows` keeps earlier values, from which rates and quantiles of the recent past follow.
//! 3. `snapshot` copies a shard's counters for a scrape, which changes nothing that another scrape would see.
//!    `turn_budget` spreads that over turns.
//! 4. `samples` adds the copies of all shards, on another thread.

pub mod connections;
pub(crate) mod quota_usage;
pub mod requests;
mod samples;
pub mod scalars;
mod shard_totals;
mod snapshot;
pub mod topics;
pub mod turn_budget;
mod windows;

use std::time::{Duration, Instant};

use metrics::DurationHistogram;
use ring::RuntimeBusyTime;

use self::connections::ShardConnectionCounters;
use self::quota_usage::ShardQuotaUsageCounters;
use self::requests::ShardRequestCounters;
pub use self::samples::add_samples;
pub use self::shard_totals::ShardTotals;
pub use self::snapshot::ShardCountersSnapshot;
use self::topics::ShardTopicCounters;
use self::windows::{SlidingMetricWindow, WindowedDurationHistogram};

/// The idle share is that of the last 30 to 60 s, as in Kafka.
const BUSY_WINDOW_STEP: Duration = Duration::from_secs(30);

/// The counters of one shard, apart from `scalars`.
struct ShardCounters {
    requests: ShardRequestCounters,
    topics: ShardTopicCounters,
    connections: ShardConnectionCounters,
    quota_usage: ShardQuotaUsageCounters,
    flushes: WindowedDurationHistogram,
    turns: DurationHistogram,
    busy: SlidingMetricWindow<RuntimeBusyTime>,
}

thread_local! {
    /// Boxed, since every thread of the process has the space for it.
    static COUNTERS: Box<ShardCounters> = Box::new(ShardCounters {
        requests: ShardRequestCounters::new(),
        topics: ShardTopicCounters::default(),
        connections: ShardConnectionCounters::default(),
        quota_usage: ShardQuotaUsageCounters::default(),
        flushes: WindowedDurationHistogram::new(),
        turns: DurationHistogram::new(),
        busy: SlidingMetricWindow::new(BUSY_WINDOW_STEP),
    });
}

#[inline]
fn with_counters<T>(access: impl FnOnce(&ShardCounters) -> T) -> T {
    COUNTERS.with(|counters| access(counters))
}

/// Counts a turn of this shard's runtime.
pub fn record_turn(duration: Duration) {
    with_counters(|counters| counters.turns.record(duration));
}

/// Counts a flush of a partition's log.
pub fn record_flush(duration: Duration) {
    with_counters(|counters| counters.flushes.record(duration));
}

/// Moves the windows of this shard's rates and quantiles. Without it they cover the time since the start.
pub fn advance_windows(now: Instant) {
    with_counters(|counters| {
        counters.requests.advance_windows(now);
        counters.connections.advance_windows(now);
        counters.quota_usage.advance_windows(now);
        counters.flushes.advance(now);
        counters.busy.advance(now, ring::busy_time);
    });
}
