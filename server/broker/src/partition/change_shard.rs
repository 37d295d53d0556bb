//! Takes a partition from its shard, and continues it on another one with the same log and the same role.
//!
//! A task that works on a partition has a reference to it. So one rule covers all of them: a partition moves only if
//! nothing refers to it that cannot follow.

use std::rc::Rc;
use std::time::{Duration, Instant};

use super::log_writer::LogWriter;
use super::task_states::Flusher;
use super::{Partition, Replica};

impl Partition {
    /// Whether appends are being checked, written or flushed.
    pub fn is_writing(&self) -> bool {
        self.state.borrow().is_writing()
    }

    /// Whether an append has no response yet.
    pub fn has_appends(&self) -> bool {
        !self.state.borrow().appends.is_empty()
    }

    /// How long its appends have been waiting for the disk or for followers.
    pub fn waiting_for(&self, now: Instant) -> Duration {
        let since = self.state.borrow().appends.uncommitted_since();
        (now - since.unwrap_or(now)).max(self.disk_stalled_for(now))
    }

    /// Whether work on it goes on that a pause of the requests would not end. Every reference counts as such, except
    /// the caller's `known` ones and those of fetch sessions. So does a flush that no append waits for: it may take seconds.
    pub(crate) fn is_occupied(self: &Rc<Self>, known: usize) -> bool {
        let state = self.state.borrow();
        let is_shared = Rc::strong_count(self) > known + state.fetches.sessions.len();
        is_shared && !state.is_writing()
            || state.flusher == Flusher::Busy && state.unflushed.is_empty()
            || self.log().is_err()
            || state.moving
            || state.arriving.is_paused()
            || !state.cleaner.is_idle()
            || (state.role.leader()).is_some_and(|it| it.isr_change().is_some())
    }

    /// Closes a partition here that is not occupied. `None` if it still has appends.
    pub(crate) fn leave_shard(&self) -> Option<Replica> {
        if self.is_writing() || self.has_appends() {
            return None;
        }
        let state = &mut *self.state.borrow_mut();
        if let Some(leader) = state.role.leader_mut() {
            state.fetches.report_unchanged(leader);
        }
        state.fetches.mark_changed();
        let role = state.role.clone();
        state.role.retire();
        Some(Replica {
            topic: self.topic.clone(),
            key: self.key,
            restoration: self.restoration.clone(),
            log: std::mem::take(&mut state.log),
            role,
            status: state.status,
        })
    }

    pub(crate) fn enter_shard(replica: Replica, log_writer: Rc<LogWriter>) -> Rc<Partition> {
        let has_lost_timer = replica.status.flush_timer;
        let partition = Partition::new(replica, log_writer);
        if has_lost_timer {
            partition.flush_by_time();
        }
        partition
    }
}
