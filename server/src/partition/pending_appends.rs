//! The appends of a partition that have no response yet: first they wait for their write, and with acks=all then
//! for the high watermark. `Leader::outcome` alone decides whether one with acks=all is acknowledged.

use std::collections::VecDeque;
use std::time::Instant;

use engine::append::Appended;
use protocol::error::ErrorCode;
use protocol::ids::Offset;
use replication::Leader;

use super::committing::Answers;
use super::gather::Gather;
use super::{Acks, AppendOutcome, AppendWait};

#[derive(Default)]
pub(super) struct PendingAppends {
    next_token: u64,
    /// In the order of the log's queue, each with its token there.
    unwritten: VecDeque<(u64, AppendWait)>,
    /// In the order in which they were written.
    uncommitted: VecDeque<UncommittedAppend>,
}

struct UncommittedAppend {
    /// The offset after its last record.
    end: Offset,
    outcome: AppendOutcome,
    wait: AppendWait,
}

impl UncommittedAppend {
    /// The offsets are returned with an error too, as in Kafka.
    fn complete(self, result: Result<(), ErrorCode>, answers: &mut Answers) {
        let outcome = AppendOutcome {
            error: result.err().unwrap_or(ErrorCode::None),
            ..self.outcome
        };
        answers.appends.push((self.wait, outcome));
    }
}

impl PendingAppends {
    /// The token by which the log knows the next append.
    pub(super) fn next_token(&self) -> u64 {
        self.next_token
    }

    /// The log has queued the append with [`PendingAppends::next_token`].
    pub(super) fn on_queued(&mut self, wait: AppendWait) {
        self.unwritten.push_back((self.next_token, wait));
        self.next_token += 1;
    }

    /// The write of the oldest queued append has ended. It has been reported to `leader`, if this node leads.
    pub(super) fn on_written(
        &mut self,
        token: u64,
        result: Result<Appended, AppendOutcome>,
        leader: Option<&Leader>,
        answers: &mut Answers,
    ) {
        let (front, wait) = self.unwritten.pop_front().expect("a result has its waiter");
        assert_eq!(front, token, "results come in the order of the appends");
        let appended = match result {
            Ok(appended) => appended,
            Err(failed) => return answers.appends.push((wait, failed)),
        };
        let outcome = AppendOutcome {
            error: ErrorCode::None,
            details: None,
            base_offset: appended.first_offset,
            log_append_time: appended.log_append_time,
            log_start_offset: appended.log_start_offset,
        };
        match (wait.acks, leader) {
            (Acks::None | Acks::Leader, _) => answers.appends.push((wait, outcome)),
            (Acks::All, None) => reject(wait, answers),
            (Acks::All, Some(leader)) => {
                let end = Offset(appended.last_offset.0 + 1);
                let append = UncommittedAppend { end, outcome, wait };
                match leader.outcome(end) {
                    // This write has just moved the high watermark, or it repeats a committed one.
                    Some(result) => append.complete(result, answers),
                    None => self.uncommitted.push_back(append),
                }
            }
        }
    }

    /// The high watermark has advanced.
    pub(super) fn on_committed(&mut self, leader: &Leader, answers: &mut Answers) {
        while let Some(result) = (self.uncommitted.front()).and_then(|it| leader.outcome(it.end)) {
            let front = self.uncommitted.pop_front().expect("it has an outcome");
            front.complete(result, answers);
        }
    }

    /// Ends the waits for the high watermark whose deadline has passed.
    pub(super) fn expire(&mut self, now: Instant, answers: &mut Answers) {
        if self.uncommitted.iter().all(|it| it.wait.deadline > now) {
            return;
        }
        for append in std::mem::take(&mut self.uncommitted) {
            match append.wait.deadline > now {
                true => self.uncommitted.push_back(append),
                false => append.complete(Err(ErrorCode::RequestTimedOut), answers),
            }
        }
    }

    /// This node does not lead any more.
    pub(super) fn reject_uncommitted(&mut self, answers: &mut Answers) {
        for append in self.uncommitted.drain(..) {
            reject(append.wait, answers);
        }
    }

    /// The appends stay in the log's queue, and their results are dropped.
    pub(super) fn reject_unwritten(&mut self, answers: &mut Answers) {
        for (_, wait) in &mut self.unwritten {
            let ignored = AppendWait {
                acks: Acks::None,
                deadline: wait.deadline,
                gather: Gather::new(1, drop),
                slot: 0,
            };
            reject(std::mem::replace(wait, ignored), answers);
        }
    }
}

fn reject(wait: AppendWait, answers: &mut Answers) {
    let rejected = AppendOutcome::refused(ErrorCode::NotLeaderOrFollower);
    answers.appends.push((wait, rejected));
}
