//! The counters and gauges of which a shard has one each.

use std::cell::Cell;
use std::marker::PhantomData;

/// A number that one thread changes. It wraps, since no count may end the process.
#[derive(Default)]
pub(super) struct ShardLocalCounter(Cell<u64>);

impl ShardLocalCounter {
    pub const fn new() -> Self {
        ShardLocalCounter(Cell::new(0))
    }

    #[inline]
    pub fn add(&self, amount: u64) {
        self.0.set(self.0.get().wrapping_add(amount));
    }

    #[inline]
    pub fn subtract(&self, amount: u64) {
        self.0.set(self.0.get().wrapping_sub(amount));
    }

    pub fn get(&self) -> u64 {
        self.0.get()
    }
}

/// What a shard counts since the start.
#[derive(Clone, Copy, Debug)]
pub enum ShardCounterKind {
    ReplicationBytesIn,
    ReplicationBytesOut,
    FetchSessionEvictions,
    /// Messages to other shards.
    MessagesSent,
    /// Messages that waited for room in another shard's mailbox.
    MessagesDelayedByMailbox,
    /// Connections that continued on another shard.
    ConnectionsMovedAway,
    /// Records of share groups, by their acknowledgement.
    ShareAccepted,
    ShareReleased,
    ShareRejected,
    ShareRenewed,
    ShareLocksExpired,
    /// Records that have reached their delivery limit.
    ShareExhausted,
    /// Records that were archived without their copy in a dead-letter topic.
    ShareDeadLettersDropped,
    AuthorizationsAllowed,
    AuthorizationsDenied,
}

/// What a shard has now. A [`ShardGaugeGuard`] holds each share of it.
#[derive(Clone, Copy, Debug)]
pub enum ShardGaugeKind {
    /// Complete requests whose handler has not started.
    QueuedRequests,
    /// Responses that are not sent completely.
    QueuedResponses,
    /// Appends that wait for replicas.
    DelayedProduces,
    /// Fetches that wait for records.
    DelayedFetches,
    FetchSessions,
    /// The offsets in the windows of share partitions.
    ShareRecordsInFlight,
    /// Quotas in use that have no series, because the shard has too many.
    QuotasWithoutSeries,
}

pub(super) const COUNTER_KINDS: usize = ShardCounterKind::AuthorizationsDenied as usize + 1;
pub(super) const GAUGE_KINDS: usize = ShardGaugeKind::QuotasWithoutSeries as usize + 1;

thread_local! {
    static COUNTS: [ShardLocalCounter; COUNTER_KINDS] =
        const { [const { ShardLocalCounter::new() }; COUNTER_KINDS] };
    static GAUGES: [ShardLocalCounter; GAUGE_KINDS] =
        const { [const { ShardLocalCounter::new() }; GAUGE_KINDS] };
}

impl ShardCounterKind {
    /// Adds to the counter of this thread's shard.
    #[inline]
    pub fn add(self, amount: u64) {
        COUNTS.with(|counts| counts[self as usize].add(amount));
    }

    /// The count of this shard.
    pub fn get(self) -> u64 {
        counts()[self as usize]
    }
}

/// A share of a gauge, which ends when this is dropped. It stays on its shard.
pub struct ShardGaugeGuard {
    kind: ShardGaugeKind,
    amount: u32,
    _local: PhantomData<*const ()>,
}

impl ShardGaugeGuard {
    /// Adds one to the gauge.
    #[inline]
    pub fn new(kind: ShardGaugeKind) -> ShardGaugeGuard {
        let mut guard = ShardGaugeGuard::empty(kind);
        guard.set(1);
        guard
    }

    /// A share of nothing.
    #[inline]
    pub fn empty(kind: ShardGaugeKind) -> ShardGaugeGuard {
        ShardGaugeGuard {
            kind,
            amount: 0,
            _local: PhantomData,
        }
    }

    /// Changes the share.
    #[inline]
    pub fn set(&mut self, amount: usize) {
        let amount = u32::try_from(amount).unwrap_or(u32::MAX);
        let before = std::mem::replace(&mut self.amount, amount);
        let change = u64::from(amount).wrapping_sub(u64::from(before));
        GAUGES.with(|gauges| gauges[self.kind as usize].add(change));
    }
}

impl Drop for ShardGaugeGuard {
    #[inline]
    fn drop(&mut self) {
        self.set(0);
    }
}

/// This shard's counters, indexed by [`ShardCounterKind`].
pub(super) fn counts() -> [u64; COUNTER_KINDS] {
    COUNTS.with(|counts| counts.each_ref().map(ShardLocalCounter::get))
}

/// This shard's gauges, indexed by [`ShardGaugeKind`].
pub(super) fn gauges() -> [u64; GAUGE_KINDS] {
    GAUGES.with(|gauges| gauges.each_ref().map(ShardLocalCounter::get))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_gauge_is_the_sum_of_its_guards() {
        let kind = ShardGaugeKind::QueuedRequests;
        let (one, mut several) = (ShardGaugeGuard::new(kind), ShardGaugeGuard::empty(kind));
        several.set(5);
        several.set(3);
        assert_eq!(gauges()[kind as usize], 4);
        drop((one, several));
        assert_eq!(gauges(), [0; GAUGE_KINDS]);
    }
}
