//! Checks a produced record set on the leader and queues it for the log. If the topic requires it, records
//! are validated, recompressed or converted.
//!
//! Expensive work is done on another thread, for one append of a partition at a time. Invariant: appends
//! reach the log in the order in which they arrived.

use std::collections::VecDeque;
use std::rc::Rc;

use bytes::Bytes;
use engine::append::{AppendError, AppendOrigin, AppendRequest};
use engine::{AppendCheckOutcome, QueuedAppend, UnvalidatedAppend};
use node::clock;
use node::metrics::topics::{ProducedRecordSetSize, TopicCounterKind};
use protocol::error::ErrorCode::NotLeaderOrFollower;
use protocol::ids::LeaderEpoch;

use super::{DelayedProduce, Partition};
use crate::partition::kafka_error;

/// Appends that arrived while an earlier one is being prepared, or during a pause.
#[derive(Default)]
pub(super) struct ValidationQueue {
    /// A task prepares an append or begins a leader epoch, and then handles those that wait.
    pub(super) is_preparing: bool,
    /// See [`Partition::pause_appends`].
    pub(super) is_paused: bool,
    /// Their bytes are in frames, which the shard's buffer budget limits.
    waiting: VecDeque<Arrival>,
}

struct Arrival {
    batches: Bytes,
    origin: AppendOrigin,
    wait: DelayedProduce,
}

/// An append that is prepared on another thread, because that takes long.
struct OffloadedValidation {
    preparation: Box<UnvalidatedAppend>,
    /// The leader epoch in which it was accepted.
    epoch: LeaderEpoch,
    wait: DelayedProduce,
    size: ProducedRecordSetSize,
}

impl Partition {
    /// Appends one producer's batches. The outcome is put into `wait`. All batches that are ready for
    /// this partition at the end of the shard's turn are written together.
    pub fn append(self: &Rc<Self>, batches: Bytes, origin: AppendOrigin, wait: DelayedProduce) {
        self.counters.add(TopicCounterKind::TotalProduceRequests, 1);
        let arrival = Arrival {
            batches,
            origin,
            wait,
        };
        let mut state = self.state.borrow_mut();
        if state.arriving.is_preparing || state.arriving.is_paused {
            return state.arriving.waiting.push_back(arrival);
        }
        drop(state);
        if let Some(large) = self.admit(arrival) {
            self.state.borrow_mut().arriving.is_preparing = true;
            ring::spawn(self.clone().prepare(large));
        }
    }

    /// Makes new appends wait until [`Partition::admit_held_back`]. Returns whether the caller must call
    /// that: they may already wait for one that is being prepared.
    pub(super) fn hold_back_appends(&self) -> bool {
        !std::mem::replace(&mut self.state.borrow_mut().arriving.is_preparing, true)
    }

    pub(super) fn admit_held_back(self: &Rc<Self>) {
        if let Some(large) = self.admit_waiting() {
            ring::spawn(self.clone().prepare(large));
        }
    }

    /// Makes new appends wait until [`Partition::resume_appends`] or [`Partition::reject_paused`].
    pub fn pause_appends(&self) {
        self.state.borrow_mut().arriving.is_paused = true;
    }

    /// Handles the appends that have waited during a pause.
    pub fn resume_appends(self: &Rc<Self>) {
        let was_paused = std::mem::take(&mut self.state.borrow_mut().arriving.is_paused);
        if was_paused && self.hold_back_appends() {
            self.admit_held_back();
        }
    }

    /// Ends a pause because the leadership ends.
    pub(super) fn reject_paused(&self) {
        let mut state = self.state.borrow_mut();
        if std::mem::take(&mut state.arriving.is_paused) {
            let paused = std::mem::take(&mut state.arriving.waiting);
            drop(state);
            for arrival in paused {
                arrival.wait.reject(NotLeaderOrFollower);
            }
        }
    }

    /// Whether this node leads, and has accepted appends that are not committed yet.
    pub fn has_uncommitted(&self) -> bool {
        let state = self.state.borrow();
        state.role.leader().is_some_and(|leader| {
            state.arriving.is_preparing
                || !state.appends.are_written()
                || leader.high_watermark() < leader.log_end()
        })
    }

    /// Prepares an append on another thread, then handles those that arrived meanwhile.
    async fn prepare(self: Rc<Self>, first: OffloadedValidation) {
        let mut next = Some(first);
        while let Some(large) = next {
            let (preparation, now) = (large.preparation, clock::now_ms());
            match ring::compute(move || preparation.run(Some(now))).await {
                // It has stepped down meanwhile, which does not end the epoch.
                Ok(_) if self.leader().is_err() => large.wait.reject(NotLeaderOrFollower),
                Ok(queued) => self.enqueue(queued, large.epoch, large.wait, Some(large.size)),
                Err(error) => self.fail(large.wait, Some(large.size), &error),
            }
            next = self.admit_waiting();
        }
    }

    /// Handles waiting appends, and returns the first that takes long to prepare. If there is none, new appends
    /// no longer wait.
    fn admit_waiting(self: &Rc<Self>) -> Option<OffloadedValidation> {
        let next = || {
            let arriving = &mut self.state.borrow_mut().arriving;
            arriving.waiting.pop_front_if(|_| !arriving.is_paused)
        };
        let large = std::iter::from_fn(next).find_map(|arrival| self.admit(arrival));
        if large.is_none() {
            self.state.borrow_mut().arriving.is_preparing = false;
            self.changed.notify();
        }
        large
    }

    /// Queues an append for the log or rejects it. Returns it if it takes long to prepare.
    fn admit(self: &Rc<Self>, arrival: Arrival) -> Option<OffloadedValidation> {
        let state = self.state.borrow();
        let (wait, size) = (arrival.wait, ProducedRecordSetSize::of(&arrival.batches));
        let (Some(log), Some(leader)) = (state.log.get(), state.role.leader()) else {
            drop(state);
            wait.reject(NotLeaderOrFollower);
            return None;
        };
        let epoch = leader.epoch();
        let append = AppendRequest {
            token: state.appends.next_token(),
            batches: arrival.batches,
            leader_epoch: epoch,
            origin: arrival.origin,
        };
        let checked = log.check(append, Some(clock::turn_ms()));
        drop(state);
        match checked {
            Ok(AppendCheckOutcome::Ready(queued)) => self.enqueue(queued, epoch, wait, Some(size)),
            Ok(AppendCheckOutcome::Unprepared(preparation)) => {
                return Some(OffloadedValidation {
                    preparation,
                    epoch,
                    wait,
                    size,
                });
            }
            Err(error) => self.fail(wait, Some(size), &error),
        }
        None
    }

    /// Queues an append that was checked in the leader epoch `epoch`. Only a leader's has a `size` to count.
    pub(super) fn enqueue(
        self: &Rc<Self>,
        queued: QueuedAppend,
        epoch: LeaderEpoch,
        wait: DelayedProduce,
        size: Option<ProducedRecordSetSize>,
    ) {
        let mut state = self.state.borrow_mut();
        if state.log.get().is_none() || state.role.epoch() != epoch {
            // The epoch ended while the append was prepared, and its batches are of that epoch.
            drop(state);
            return wait.reject(NotLeaderOrFollower);
        }
        let log = state.log.in_use();
        if let Err(error) = log.enqueue_checked(queued) {
            drop(state);
            return self.fail(wait, size, &error);
        }
        state.appends.on_queued(wait, size);
        let start = state.writer.try_begin();
        drop(state);
        if start {
            self.write_queued();
        }
    }

    fn fail(&self, wait: DelayedProduce, size: Option<ProducedRecordSetSize>, error: &AppendError) {
        if let Some(size) = size {
            self.counters.on_append_failed(size, error.code());
        }
        wait.gather.put(wait.slot, kafka_error::of_append(error));
    }
}
