//! Advances the high watermark and completes the requests that waited for it: appends with acks=all, and fetches.
//!
//! The high watermark is the smallest log end of the in-sync replicas. It advances when the leader appends,
//! when a follower fetches, when the in-sync replicas change, and when a leader without followers has synced its log.

use std::time::Instant;

use logging::rate_limit::LineLimit;
use protocol::ids::Offset;
use replication::{Leader, ReplicaRole};

use super::changes::UNKNOWN_BYTES;
use super::{AppendOutcome, DelayedProduce, Partition, PartitionState};

/// The outcomes of appends. They are delivered when the partition's state is no longer borrowed.
pub(super) type Completed = Vec<(DelayedProduce, AppendOutcome)>;

impl Partition {
    /// Changes the state, and then sends the responses that `change` has collected. Their receivers may use
    /// the partition again.
    pub(super) fn update<T>(
        &self,
        change: impl FnOnce(&mut PartitionState, &mut Completed) -> T,
    ) -> T {
        let mut completed = self.log_writer.spare_completed.take();
        let result = change(&mut self.state.borrow_mut(), &mut completed);
        for (wait, outcome) in completed.drain(..) {
            wait.gather.put(wait.slot, outcome);
        }
        self.changed.notify();
        self.log_writer.spare_completed.set(completed);
        self.flush_if_awaited();
        result
    }

    /// Reports a follower's fetch, or a change of the in-sync replicas, to the leader's state, if this
    /// node leads.
    pub fn on_replica_progress(&self, progress: impl FnOnce(&mut Leader)) {
        self.update(|state, completed| {
            let Some(leader) = state.role.leader_mut() else {
                return;
            };
            state.fetches.report_unchanged(leader);
            state.advance(UNKNOWN_BYTES, completed, |role| {
                if let Some(leader) = role.leader_mut() {
                    progress(leader);
                }
            });
            if let Some(leader) = state.role.leader() {
                state.fetches.on_replica_progress(leader);
            }
        });
    }

    /// Ends the waits for other replicas whose deadline has passed.
    pub fn expire(&self, now: Instant) {
        if self.leader().is_ok_and(|it| it.has_overdue_join(now)) {
            self.on_replica_progress(|leader| _ = leader.end_overdue_joins(now));
        }
        self.update(|state, completed| {
            state.appends.expire(now, completed);
            let has_timed_out = !completed.is_empty();
            if has_timed_out && let Some(leader) = state.role.leader() {
                self.log_timeout(leader);
            }
        });
    }

    fn log_timeout(&self, leader: &Leader) {
        static LINES: LineLimit = LineLimit::few();
        if let Some(more) = LINES.due(&self.topic) {
            let reason = match leader.require_in_sync() {
                Ok(()) if leader.needs_sync() => "the disk has not synced them",
                Ok(()) => "followers that count as in sync have not fetched them",
                Err(_) => "fewer replicas are in sync than min.insync.replicas",
            };
            tracing::warn!(
                partition = %self.name(),
                isr = ?leader.isr().iter().map(|id| id.0).collect::<Vec<_>>(),
                behind = ?leader.behind().map(|id| id.0).collect::<Vec<_>>(),
                "writes with acks=all have timed out: {reason}{more}"
            );
        }
    }
}

impl PartitionState {
    /// Applies `progress` to this node's role. If that advances the high watermark, `bytes` more are
    /// committed, and the requests that waited for it are completed.
    pub(super) fn advance(
        &mut self,
        bytes: u64,
        completed: &mut Completed,
        progress: impl FnOnce(&mut ReplicaRole),
    ) {
        let (before, held_before) = (self.role.high_watermark(), self.held_at());
        progress(&mut self.role);
        self.assert_offset_order();
        let high_watermark = self.role.high_watermark();
        if high_watermark == before {
            return;
        }
        let log = self.log.in_use();
        log.on_high_watermark(high_watermark);
        tracing::debug!(partition = %log.topic_partition(), "records are committed up to offset {high_watermark}");
        if let Some(leader) = self.role.leader() {
            self.appends.on_committed(leader, completed);
        }
        // After the end of a transaction, read_committed consumers can read more than these bytes.
        let is_released = held_before.is_some() && self.held_at() != held_before;
        let bytes = if is_released { UNKNOWN_BYTES } else { bytes };
        self.fetches.on_committed(bytes);
    }

    /// The log was truncated or replaced, or has lost old segments.
    pub(super) fn on_records_removed(&mut self, completed: &mut Completed) {
        let log = self.log.in_use();
        let range = log.local_start_offset()..log.log_end_offset();
        self.advance(UNKNOWN_BYTES, completed, |role| {
            role.on_records_removed(range)
        });
    }

    /// Rejects all waiting requests that only a leader can complete.
    pub(super) fn reject_waiting(&mut self, completed: &mut Completed) {
        self.appends.reject_uncommitted(completed);
        self.fetches.wake_all();
    }

    /// The last stable offset needs no check: the log computes it between the first two of these.
    pub(super) fn assert_offset_order(&self) {
        let Some(log) = self.log.get() else { return };
        let (start, end) = (log.log_start_offset(), log.log_end_offset());
        let high_watermark = self.role.high_watermark();
        assert!(
            start <= high_watermark && high_watermark <= end,
            "{}: log start {start}, high watermark {high_watermark}, log end {end}",
            log.topic_partition()
        );
    }

    /// The last stable offset, if an open transaction keeps it below the high watermark.
    fn held_at(&self) -> Option<Offset> {
        let high_watermark = self.role.high_watermark();
        let last_stable = self.log.get()?.last_stable_offset(high_watermark);
        (last_stable < high_watermark).then_some(last_stable)
    }
}
