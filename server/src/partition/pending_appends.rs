//! The appends of a partition that have no response yet: first they wait for their write, and with acks=all then
//! for the high watermark. `LocalLeaderReplicaState::outcome` alone decides whether one with acks=all is acknowledged.

use std::collections::VecDeque;
use std::time::Instant;

use engine::append::LogAppendInfo;
use protocol::error::ErrorCode;
use protocol::ids::Offset;
use replication::LocalLeaderReplicaState;

use super::advance_high_watermark::CompletedDelayedOperations;
use super::result_collector::PerPartitionResultCollector;
use super::{Acks, AppendOutcome, DelayedProduce};

#[derive(Default)]
pub(super) struct UnacknowledgedAppends {
    next_token: u64,
    /// In the order of the log's queue, each with its token there.
    unwritten: VecDeque<(u64, DelayedProduce)>,
    /// In the order in which they were written.
    uncommitted: VecDeque<UncommittedAppend>,
}

struct UncommittedAppend {
    /// The offset after its last record.
    end: Offset,
    outcome: AppendOutcome,
    wait: DelayedProduce,
}

impl UncommittedAppend {
    /// The offsets are returned with an error too, as in Kafka.
    fn complete(self, result: Result<(), ErrorCode>, completed: &mut CompletedDelayedOperations) {
        let outcome = AppendOutcome {
            error: result.err().unwrap_or(ErrorCode::None),
            ..self.outcome
        };
        completed.appends.push((self.wait, outcome));
    }
}

impl UnacknowledgedAppends {
    /// The token by which the log knows the next append.
    pub(super) fn next_token(&self) -> u64 {
        self.next_token
    }

    /// The log has queued the append with [`UnacknowledgedAppends::next_token`].
    pub(super) fn on_queued(&mut self, wait: DelayedProduce) {
        self.unwritten.push_back((self.next_token, wait));
        self.next_token += 1;
    }

    /// The write of the oldest queued append has ended. It has been reported to `leader`, if this node leads.
    pub(super) fn on_written(
        &mut self,
        token: u64,
        result: Result<LogAppendInfo, AppendOutcome>,
        leader: Option<&LocalLeaderReplicaState>,
        completed: &mut CompletedDelayedOperations,
    ) {
        let (front, wait) = self.unwritten.pop_front().expect("a result has its waiter");
        assert_eq!(front, token, "results come in the order of the appends");
        let appended = match result {
            Ok(appended) => appended,
            Err(failed) => return completed.appends.push((wait, failed)),
        };
        let outcome = AppendOutcome {
            error: ErrorCode::None,
            details: None,
            base_offset: appended.first_offset,
            log_append_time: appended.log_append_time,
            log_start_offset: appended.log_start_offset,
        };
        match (wait.acks, leader) {
            (Acks::None | Acks::Leader, _) => completed.appends.push((wait, outcome)),
            (Acks::All, None) => reject(wait, completed),
            (Acks::All, Some(leader)) => {
                let end = Offset(appended.last_offset.0 + 1);
                let append = UncommittedAppend { end, outcome, wait };
                match leader.outcome(end) {
                    // This write has just moved the high watermark, or it repeats a committed one.
                    Some(result) => append.complete(result, completed),
                    None => self.uncommitted.push_back(append),
                }
            }
        }
    }

    /// The high watermark has advanced.
    pub(super) fn on_committed(
        &mut self,
        leader: &LocalLeaderReplicaState,
        completed: &mut CompletedDelayedOperations,
    ) {
        while let Some(result) = (self.uncommitted.front()).and_then(|it| leader.outcome(it.end)) {
            let front = self.uncommitted.pop_front().expect("it has an outcome");
            front.complete(result, completed);
        }
    }

    /// Ends the waits for the high watermark whose deadline has passed.
    pub(super) fn expire(&mut self, now: Instant, completed: &mut CompletedDelayedOperations) {
        if self.uncommitted.iter().all(|it| it.wait.deadline > now) {
            return;
        }
        for append in std::mem::take(&mut self.uncommitted) {
            match append.wait.deadline > now {
                true => self.uncommitted.push_back(append),
                false => append.complete(Err(ErrorCode::RequestTimedOut), completed),
            }
        }
    }

    /// This node does not lead any more.
    pub(super) fn reject_uncommitted(&mut self, completed: &mut CompletedDelayedOperations) {
        for append in self.uncommitted.drain(..) {
            reject(append.wait, completed);
        }
    }

    /// The appends stay in the log's queue, and their results are dropped.
    pub(super) fn reject_unwritten(&mut self, completed: &mut CompletedDelayedOperations) {
        for (_, wait) in &mut self.unwritten {
            let ignored = DelayedProduce {
                acks: Acks::None,
                deadline: wait.deadline,
                gather: PerPartitionResultCollector::new(1, drop),
                slot: 0,
            };
            reject(std::mem::replace(wait, ignored), completed);
        }
    }
}

fn reject(wait: DelayedProduce, completed: &mut CompletedDelayedOperations) {
    let rejected = AppendOutcome::rejected(ErrorCode::NotLeaderOrFollower);
    completed.appends.push((wait, rejected));
}
