//! Flushes a partition, as `flush.messages`, `flush.ms` and `chiplog.durable.acks` require, after a segment was closed,
//! and in a new leader epoch.
//!
//! Each partition has its own task, which runs concurrently with its writes. Invariant: the task runs
//! while `unflushed` is not empty, and while the leader of a usable log needs a sync, except between two attempts.

use std::rc::Rc;
use std::time::Duration;

use engine::append::AppendError;
use engine::{LogFlushScope, PlannedLogFlush};
use replication::Leader;
use ring::event::first_of;

use super::advance_high_watermark::Completed;
use super::changes::UNKNOWN_BYTES;
use super::stalled_disk::Kind;
use super::task_states::Flusher;
use super::{Partition, PartitionState};
use crate::partition::unflushed_writes::UnflushedWrite;

/// The longest time that a flush waits for the producers of the last one to append again.
const FLUSH_LINGER_MAX: Duration = Duration::from_millis(2);

/// The pause before a flush that could not begin, for lack of descriptors or memory, is repeated.
const RETRY_DELAY: Duration = Duration::from_millis(100);

impl Partition {
    /// Applies lowered limits to the records that were appended before.
    pub fn flush_if_due(self: &Rc<Self>) {
        let Ok(is_due) = self.log().map(|log| log.flush_due().is_some()) else {
            return;
        };
        if is_due {
            self.start_flushing();
        }
        self.start_flush_timer();
    }

    /// Called after each change of the leader's state.
    pub(super) fn flush_if_awaited(&self) {
        let state = self.state.borrow();
        let is_due = state.awaits_sync() && !state.awaits_flush_retry;
        drop(state);
        if is_due && let Some(this) = self.this.upgrade() {
            this.start_flushing();
        }
    }

    /// Flushes in the background until nothing is due.
    /// Writes continue meanwhile. A flush covers the writes that were complete when it began.
    pub(super) fn start_flushing(self: &Rc<Self>) {
        let mut state = self.state.borrow_mut();
        if state.flusher.try_begin() {
            ring::spawn(self.clone().flush_all_due());
        }
    }

    async fn flush_all_due(self: Rc<Self>) {
        while let Some(flush) = self.next_flush() {
            let began = ring::timer::latest();
            let is_awaited = self.state.borrow().is_flush_awaited();
            let (scope, disk, flushed) = (flush.scope(), flush.disk(), flush.run());
            let flushed = match is_awaited {
                true => self.watch_disk(Kind::Flush, disk, flushed).await,
                false => flushed.await,
            };
            if scope != LogFlushScope::Epochs {
                node::metrics::record_flush(ring::timer::latest().saturating_duration_since(began));
            }
            let flushed = self.state.borrow_mut().log.in_use().finish_flush(flushed);
            let mut completed = self.commit_synced();
            while let Some(finished) = self.next_flushed(&flushed) {
                completed += finished.done.len();
                self.complete_write(finished, &flushed);
            }
            if flushed.is_err() && !self.is_offline() {
                self.retry_flush_later();
                break;
            }
            self.linger(completed).await;
        }
        // An offline log is not flushed any more. Fails the appends that still wait for a flush.
        let offline = Err(AppendError::Offline("its log directory failed".to_owned()));
        while let Some(finished) = self.next_flushed(&offline) {
            self.complete_write(finished, &offline);
        }
        self.state.borrow_mut().flusher = Flusher::Idle;
        self.commit_synced();
    }

    /// The partition can be closed meanwhile, since deleting it may be what frees the space.
    fn retry_flush_later(&self) {
        if std::mem::replace(&mut self.state.borrow_mut().awaits_flush_retry, true) {
            return;
        }
        self.after(RETRY_DELAY, |this| {
            this.state.borrow_mut().awaits_flush_retry = false;
            this.flush_if_due();
            this.update(|state, completed| state.fail_if_never_synced(completed));
        });
    }

    /// Whether this node leads without followers, and its usable log has records with acks=all that are not synced.
    pub fn awaits_sync(&self) -> bool {
        self.state.borrow().awaits_sync()
    }

    /// Waits while [`Partition::awaits_sync`].
    pub async fn wait_for_sync(&self) {
        self.wait_until(|state| !state.awaits_sync()).await;
    }

    /// Completes the appends that have waited for the recovery point or a log that is now offline. Returns their number.
    fn commit_synced(&self) -> usize {
        self.update(|state, completed| {
            state.fail_if_never_synced(completed);
            let log = state.log.in_use();
            if let Some(synced_end) = (!log.is_offline()).then(|| log.recovery_point()) {
                state.advance(UNKNOWN_BYTES, completed, |role| {
                    role.leader_mut().map(|it| it.on_synced(synced_end));
                });
            }
            // A repeated batch can be below the high watermark.
            if let Some(leader) = state.role.leader() {
                state.appends.on_committed(leader, completed);
            }
            completed.len()
        })
    }

    /// Waits for more appends to share the next flush, since its cost does not depend on their number.
    async fn linger(&self, completed: usize) {
        {
            let mut state = self.state.borrow_mut();
            let waiting = state.appends_awaiting_flush();
            let enough = enough_to_flush(completed, waiting);
            if waiting >= enough {
                return;
            }
            state.flusher = Flusher::Lingering(enough);
        }
        let timeout = ring::timer::sleep(FLUSH_LINGER_MAX);
        first_of(timeout, self.linger_ended.wait()).await;
        self.state.borrow_mut().flusher = Flusher::Busy;
    }

    fn next_flush(&self) -> Option<PlannedLogFlush> {
        let mut state = self.state.borrow_mut();
        let wanted = std::mem::take(&mut state.flush_wanted) || state.is_flush_awaited();
        let log = state.log.in_use();
        let to = match wanted {
            true => LogFlushScope::WholeLog,
            false => log.flush_due()?,
        };
        log.start_flush(to)
    }

    fn next_flushed(&self, flushed: &Result<(), AppendError>) -> Option<UnflushedWrite> {
        let mut state = self.state.borrow_mut();
        match flushed {
            Ok(()) => {
                let durable = state.log.in_use().recovery_point();
                state.unflushed.release(durable)
            }
            Err(_) => state.unflushed.take_first(),
        }
    }

    /// Starts the timer for `flush.ms`, the longest time after which a write is flushed.
    pub(super) fn start_flush_timer(&self) {
        let mut state = self.state.borrow_mut();
        let Some(interval_ms) = state.log.in_use().flush_interval_ms() else {
            return;
        };
        if std::mem::replace(&mut state.flush_timer, true) {
            return;
        }
        let interval = Duration::from_millis(interval_ms.max(0) as u64);
        self.after(interval, |this| {
            let mut state = this.state.borrow_mut();
            state.flush_timer = false;
            if state.log.get().is_some() {
                state.flush_wanted = true;
                drop(state);
                this.start_flushing();
            }
        });
    }

    /// Runs `call` after a delay, unless the partition is dropped by then.
    fn after(&self, delay: Duration, call: fn(&Rc<Partition>)) {
        let this = self.this.clone();
        ring::spawn(async move {
            ring::timer::sleep(delay).await;
            this.upgrade().inspect(call);
        });
    }
}

impl PartitionState {
    /// Whether enough appends wait for the next flush. If so, it begins.
    pub(super) fn try_end_linger(&mut self) -> bool {
        let waiting = || self.appends_awaiting_flush();
        let is_done = matches!(self.flusher, Flusher::Lingering(enough) if waiting() >= enough);
        if is_done {
            self.flusher = Flusher::Busy;
        }
        is_done
    }

    fn needs_sync(&self) -> bool {
        self.role.leader().is_some_and(Leader::needs_sync)
    }

    fn awaits_sync(&self) -> bool {
        self.needs_sync() && self.log.get().is_some_and(|it| !it.is_offline())
    }

    fn fail_if_never_synced(&mut self, completed: &mut Completed) {
        if self.needs_sync() && self.log.get().is_some_and(|it| it.is_offline()) {
            self.appends.fail_uncommitted(completed);
        }
    }

    fn is_flush_awaited(&self) -> bool {
        !self.unflushed.is_empty() || self.needs_sync()
    }

    fn appends_awaiting_flush(&self) -> usize {
        let uncommitted = self.needs_sync().then(|| self.appends.uncommitted());
        self.unflushed.appends() + uncommitted.unwrap_or(0)
    }
}

/// The number of appends that the next flush waits for, after one that completed `completed` appends and ended
/// when `waiting` others had arrived: half of all, since some producers append to another partition next, or
/// stop. Producers that do not wait
/// for responses are not delayed: as many appends arrive during a flush as it completes, so that enough of
/// them wait when it ends.
fn enough_to_flush(completed: usize, waiting: usize) -> usize {
    (completed + waiting) / 2
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_single_producer_is_not_delayed() {
        assert_eq!(enough_to_flush(1, 0), 0);
        assert_eq!(enough_to_flush(1, 1), 1);
    }

    #[test]
    fn a_flush_waits_for_half_of_the_producers() {
        for (completed, waiting, waits_for) in [(64, 0, 32), (40, 24, 8), (32, 32, 0), (5, 60, 0)] {
            let enough = enough_to_flush(completed, waiting);
            assert_eq!(
                enough.saturating_sub(waiting),
                waits_for,
                "{completed} {waiting}"
            );
        }
    }
}
