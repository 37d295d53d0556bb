//! The appends of a partition that have no response yet: first they wait for their write, and with acks=all then
//! for the high watermark. `Leader::outcome` alone decides whether one with acks=all is acknowledged.
//!
//! A leader that is replaced acknowledges the appends that its successor commits, since a producer would store
//! them again. It rejects the others, but only once that broker leads. Until then Kafka would reject a producer's first
//! retry and find the next batch out of sequence, after which librdkafka sends the records in a new epoch, so that they
//! are stored twice.

use std::collections::VecDeque;
use std::rc::Rc;
use std::time::{Duration, Instant};

use engine::append::LogAppendInfo;
use node::TopicIdPartition;
use node::metrics::scalars::{ShardGaugeGuard, ShardGaugeKind};
use node::metrics::topics::{ProducedRecordSetSize, TopicCounters};
use node::traffic::count_partition;
use protocol::error::ErrorCode;
use protocol::ids::Offset;
use replication::{AfterFetch, Leader};

use super::advance_high_watermark::Completed;
use super::result_collector::ResultCollector;
use super::{Acks, AppendOutcome, DelayedProduce};

/// How long the appends of an ended leadership wait for the new leader to commit them.
const NEW_LEADER_WAIT_MAX: Duration = Duration::from_secs(1);

pub(super) struct PendingAppends {
    key: TopicIdPartition,
    counters: Rc<TopicCounters>,
    next_token: u64,
    /// In the order of the log's queue, each with its token there. A follower's have no size.
    pub(super) unwritten: VecDeque<(u64, DelayedProduce, Option<ProducedRecordSetSize>)>,
    /// In the order in which they were written.
    uncommitted: VecDeque<UncommittedAppend>,
    /// `Some` while the appends are those of an ended leadership: when they are rejected at the latest.
    rejected_by: Option<Instant>,
}

struct UncommittedAppend {
    /// The offset after its last record.
    end: Offset,
    outcome: AppendOutcome,
    wait: DelayedProduce,
    written_at: Instant,
    _delayed: ShardGaugeGuard,
}

impl UncommittedAppend {
    fn complete(self, result: Result<(), ErrorCode>, completed: &mut Completed) {
        let waited = ring::timer::now().saturating_duration_since(self.written_at);
        let outcome = match result {
            Err(error @ ErrorCode::NotLeaderOrFollower) => AppendOutcome::rejected(error),
            _ => self.outcome,
        };
        let outcome = outcome.after_remote_wait(waited);
        complete(self.wait, outcome, result, completed);
    }
}

impl PendingAppends {
    pub(super) fn new(key: TopicIdPartition, counters: Rc<TopicCounters>) -> PendingAppends {
        PendingAppends {
            key,
            counters,
            next_token: 0,
            unwritten: VecDeque::new(),
            uncommitted: VecDeque::new(),
            rejected_by: None,
        }
    }

    /// The token by which the log knows the next append.
    pub(super) fn next_token(&self) -> u64 {
        self.next_token
    }

    /// Whether no append waits for its write, or for the flush that its topic requires.
    pub(super) fn are_written(&self) -> bool {
        self.unwritten.is_empty()
    }

    /// Whether one of the oldest unwritten appends, up to `count`, has acks=all.
    pub(super) fn has_acks_all(&self, count: usize) -> bool {
        (self.unwritten.iter().take(count)).any(|it| it.1.acks == Acks::All)
    }

    /// Whether all unwritten appends have acks=all.
    pub(super) fn has_only_acks_all(&self) -> bool {
        self.unwritten.iter().all(|it| it.1.acks == Acks::All)
    }

    /// The number of appends that wait for the high watermark.
    pub(super) fn uncommitted(&self) -> usize {
        self.uncommitted.len()
    }

    /// The log has queued the append with [`PendingAppends::next_token`].
    pub(super) fn on_queued(&mut self, wait: DelayedProduce, size: Option<ProducedRecordSetSize>) {
        self.unwritten.push_back((self.next_token, wait, size));
        self.next_token += 1;
    }

    /// The write of the oldest queued append has ended. It has been reported to `leader`, if this node leads.
    pub(super) fn on_written(
        &mut self,
        token: u64,
        result: Result<LogAppendInfo, AppendOutcome>,
        leader: Option<&Leader>,
        completed: &mut Completed,
    ) {
        let (front, wait, size) = self.unwritten.pop_front().expect("a result has its waiter");
        if self.unwritten.is_empty() {
            self.unwritten.clear(); // The next one gets the first place, which is in the cache.
        }
        assert_eq!(front, token, "results come in the order of the appends");
        if let (Some(size), Err(failed)) = (size, &result) {
            self.counters.on_append_failed(size, failed.error);
        }
        let appended = match result {
            Ok(appended) => appended,
            Err(failed) => return completed.push((wait, failed)),
        };
        let mut outcome = AppendOutcome {
            error: ErrorCode::None,
            details: None,
            base_offset: appended.first_offset,
            log_append_time: appended.log_append_time,
            log_start_offset: appended.log_start_offset,
            remote_time_us: 0,
            bytes: size.map_or(0, ProducedRecordSetSize::bytes),
            records: (appended.last_offset - appended.first_offset + 1).max(0) as u32,
        };
        if let Some(size) = size {
            self.counters.on_appended(size, outcome.records.into());
            if appended.duplicate {
                (outcome.bytes, outcome.records) = (0, 0);
            }
            count_partition(self.key, outcome.traffic());
        }
        match (wait.acks, leader) {
            (Acks::None | Acks::Leader, _) => completed.push((wait, outcome)),
            (Acks::All, None) if self.rejected_by.is_none() => reject(wait, completed),
            (Acks::All, leader) => {
                let end = Offset(appended.last_offset.0 + 1);
                match leader.and_then(|leader| leader.outcome(end)) {
                    // This write has just moved the high watermark, or it repeats a committed one.
                    Some(result) => complete(wait, outcome, result, completed),
                    None => self.uncommitted.push_back(UncommittedAppend {
                        end,
                        outcome,
                        wait,
                        written_at: ring::timer::now(),
                        _delayed: ShardGaugeGuard::new(ShardGaugeKind::DelayedProduces),
                    }),
                }
            }
        }
    }

    /// The high watermark has advanced.
    pub(super) fn on_committed(&mut self, leader: &Leader, completed: &mut Completed) {
        while let Some(result) = (self.uncommitted.front()).and_then(|it| leader.outcome(it.end)) {
            let front = self.uncommitted.pop_front().expect("it has an outcome");
            front.complete(result, completed);
        }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.unwritten.is_empty() && self.uncommitted.is_empty() && self.rejected_by.is_none()
    }

    /// Ends the waits for the high watermark whose deadline has passed.
    pub(super) fn expire(&mut self, now: Instant, completed: &mut Completed) {
        if self.rejected_by.is_some_and(|deadline| deadline <= now) {
            self.reject_uncommitted(completed);
        }
        let is_late = |it: &UncommittedAppend| it.wait.deadline <= now;
        self.complete_if(is_late, Err(ErrorCode::RequestTimedOut), completed);
    }

    fn complete_if(
        &mut self,
        is_due: impl Fn(&UncommittedAppend) -> bool,
        result: Result<(), ErrorCode>,
        completed: &mut Completed,
    ) {
        if !self.uncommitted.iter().any(&is_due) {
            return;
        }
        for append in std::mem::take(&mut self.uncommitted) {
            match is_due(&append) {
                true => append.complete(result, completed),
                false => self.uncommitted.push_back(append),
            }
        }
    }

    /// Another broker was elected. Its responses decide on the uncommitted appends.
    pub(super) fn wait_for_new_leader(&mut self) {
        let has_appends = !self.unwritten.is_empty() || !self.uncommitted.is_empty();
        self.rejected_by = has_appends.then(|| ring::timer::now() + NEW_LEADER_WAIT_MAX);
    }

    pub(super) fn is_waiting_for_new_leader(&self) -> bool {
        self.rejected_by.is_some()
    }

    /// The new leader has responded to a fetch, and this replica is about to take `step`.
    pub(super) fn on_new_leader_responded(
        &mut self,
        step: AfterFetch,
        high_watermark: Offset,
        completed: &mut Completed,
    ) {
        match step {
            // It has found this log to be a part of its own.
            AfterFetch::Append { .. } => {
                self.complete_if(|it| it.end <= high_watermark, Ok(()), completed);
                self.rejected_by.take_if(|_| self.uncommitted.is_empty());
            }
            AfterFetch::Truncate(end) => {
                let rejected = Err(ErrorCode::NotLeaderOrFollower);
                self.complete_if(|it| it.end > end, rejected, completed);
            }
            AfterFetch::BeginAt(_) | AfterFetch::RequestRange | AfterFetch::SkipTiered => {
                self.reject_uncommitted(completed)
            }
            AfterFetch::Fetch | AfterFetch::Pause | AfterFetch::AwaitEpoch => {}
        }
    }

    pub(super) fn end_wait_for_new_leader(&mut self, completed: &mut Completed) {
        if self.is_waiting_for_new_leader() {
            self.reject_uncommitted(completed);
        }
    }

    /// This node does not lead any more.
    pub(super) fn reject_uncommitted(&mut self, completed: &mut Completed) {
        self.rejected_by = None;
        self.complete_if(|_| true, Err(ErrorCode::NotLeaderOrFollower), completed);
    }

    /// The log is offline, so the sync for which they wait does not come.
    pub(super) fn fail_uncommitted(&mut self, completed: &mut Completed) {
        self.complete_if(|_| true, Err(ErrorCode::KafkaStorageError), completed);
    }

    /// The appends stay in the log's queue, and their results are dropped.
    pub(super) fn reject_unwritten(&mut self, completed: &mut Completed) {
        for (_, wait, _) in &mut self.unwritten {
            let ignored = DelayedProduce {
                acks: Acks::None,
                deadline: wait.deadline,
                gather: ResultCollector::new(1, drop),
                slot: 0,
            };
            reject(std::mem::replace(wait, ignored), completed);
        }
    }
}

/// The offsets are returned with an error too, as in Kafka.
fn complete(
    wait: DelayedProduce,
    mut outcome: AppendOutcome,
    result: Result<(), ErrorCode>,
    completed: &mut Completed,
) {
    outcome.error = result.err().unwrap_or(ErrorCode::None);
    completed.push((wait, outcome));
}

fn reject(wait: DelayedProduce, completed: &mut Completed) {
    let rejected = AppendOutcome::rejected(ErrorCode::NotLeaderOrFollower);
    completed.push((wait, rejected));
}
