//! Writes a partition's queued appends to its log, and acknowledges them: at once (acks=1), after a flush if
//! one is required, or when the high watermark has passed them (acks=all; `advance_high_watermark`).
//!
//! All appends of one turn are coalesced into one write (`engine/append/assign_offsets_and_plan_write`).

use std::rc::Rc;

use engine::append::AppendError;
use engine::{LogFlushScope, LogWriteResult, PlannedLogWrite};
use node::clock;

use super::Partition;
use super::task_states::LogWriteTaskState;
use crate::partition::unflushed_writes::LogWriteAwaitingFlush;

impl Partition {
    /// Writes the queued appends, in one write for each turn.
    pub(super) async fn write_queued(self: Rc<Self>) {
        ring::yield_to_end_of_turn().await;
        while let Some(write) = self.next_write() {
            self.run_write(write).await;
        }
        self.task_ended.notify();
    }

    /// Gives the log's reserved space back, before the next write.
    pub fn release_space(self: &Rc<Self>) {
        let mut state = self.state.borrow_mut();
        state.release_wanted = true;
        if state.log.get().is_some() && state.writer.try_begin() {
            ring::spawn(self.clone().write_queued());
        }
    }

    /// See [`engine::log::Log::drop_unused_cache`].
    pub fn drop_unused_cache(&self) {
        if let Some(log) = self.state.borrow_mut().log.get_mut() {
            log.drop_unused_cache();
        }
    }

    /// `None` if the writer's turn has ended.
    fn next_write(&self) -> Option<PlannedLogWrite> {
        let mut state = self.state.borrow_mut();
        if state.writer.yield_to_hold() {
            return None;
        }
        if std::mem::take(&mut state.release_wanted)
            && let Some(release) = state.log.in_use().start_release(clock::now_ms())
        {
            return Some(release);
        }
        let write = state.log.in_use().start_write(clock::now_ms());
        if write.is_none() {
            state.writer = LogWriteTaskState::Idle;
        }
        write
    }

    pub(super) async fn run_write(self: &Rc<Self>, write: PlannedLogWrite) {
        let watched = self.watch_write(write.disk());
        let written = write.run().await;
        drop(watched);
        self.complete_or_await_flush(self.take_back(written));
    }

    /// Returns a completed write to the log.
    fn take_back(&self, written: LogWriteResult) -> LogWriteAwaitingFlush {
        let mut state = self.state.borrow_mut();
        let log = state.log.in_use();
        let mut done = Vec::new();
        let bytes = log.finish_write(written, &mut done);
        LogWriteAwaitingFlush {
            done,
            bytes,
            log_end: log.log_end_offset(),
            must_flush: log.flush_due() == Some(LogFlushScope::WholeLog),
        }
    }

    fn complete_or_await_flush(self: &Rc<Self>, finished: LogWriteAwaitingFlush) {
        let mut state = self.state.borrow_mut();
        let completable = state.unflushed.admit(finished);
        if state.try_end_linger() {
            self.linger_ended.notify();
        }
        let due = !state.unflushed.is_empty() || state.log.in_use().flush_due().is_some();
        drop(state);
        if let Some(finished) = completable {
            self.complete_write(finished, &Ok(()));
        }
        if due {
            self.start_flushing();
        }
        self.start_flush_timer();
    }

    /// Completes the appends of a write, or lets them wait for the high watermark.
    pub(super) fn complete_write(
        &self,
        finished: LogWriteAwaitingFlush,
        flushed: &Result<(), AppendError>,
    ) {
        let now = ring::timer::now();
        self.update(|state, completed| {
            completed.appends.reserve(finished.done.len());
            if flushed.is_ok() {
                state.advance(finished.bytes, completed, |role| {
                    if let Some(leader) = role.leader_mut() {
                        // Writes before its election may be flushed after it.
                        leader.on_append(finished.log_end.max(leader.log_end()));
                    }
                });
                (state.fetches).on_appended(finished.done.len(), finished.bytes);
            }
            for (token, result) in finished.done {
                state.on_written(&result, now);
                let result = flushed.clone().and(result);
                let result = result.map_err(|error| state.outcome_of(&error, now));
                let leader = state.role.leader();
                state.appends.on_written(token, result, leader, completed);
            }
        });
    }
}
