//! Commits of very many partitions.
//!
//! In Kafka, each commit is one batch: a commit that is not allowed, or is too large for a batch,
//! is rejected as a whole. A commit that certainly fits into one batch is handled the same way here.
//! Others (rejected, or of unknown size because the topic compresses its batches) are processed in
//! portions, so that other requests are served in between. Each portion is checked and appended as
//! its own commit, and the request is completed after the last one.
//!
//! Invariant: a commit is in `coming` until all its portions have started, and in `open` until it
//! is completed; some portion of an open one is under way or coming.

use std::collections::{BTreeMap, HashMap, VecDeque};
use std::rc::Rc;

use protocol::error::ErrorCode;
use protocol::messages::offset_commit::{
    OffsetCommitRequest, OffsetCommitResponse, OffsetCommitResponseTopic,
};

use super::commit::{NOT_SET, fail, is_longer, topics_of};
use super::commit_response::response_topics;
use super::context::GroupTimerKey;
use super::deadlines::GroupTimerDeadline;
use super::pending_write::{
    LargeOffsetCommitAcceptance, TopicToCommit, WholeOrPartialOffsetCommit,
};
use super::record::{BATCH_OVERHEAD_BYTES, TOPIC_ID_BYTES, offset_record_bytes};
use super::request::{GroupCoordinatorResponse, OffsetCommitWithSizeLimit};
use super::{GroupActions, GroupCoordinator};
use crate::state_machine::{CoordinatorAction, CoordinatorRequestId};
use crate::time::CoordinatorTime;

/// The large commits in progress.
#[derive(Default)]
pub struct LargeOffsetCommits {
    open: HashMap<CoordinatorRequestId, PendingLargeOffsetCommit>,
    coming: VecDeque<CoordinatorRequestId>,
    /// Deadline of the next portion.
    pub alarm: GroupTimerDeadline,
}

struct PendingLargeOffsetCommit {
    request: Rc<OffsetCommitRequest<'static>>,
    decision: LargeOffsetCommitAcceptance,
    at: OffsetCommitPartitionCursor,
    /// Number of started portions.
    begun: usize,
    /// Responses of the finished portions, by number.
    finished_portions: BTreeMap<usize, Vec<OffsetCommitResponseTopic<'static>>>,
}

/// The next partition of a request.
#[derive(Clone, Copy, Default, PartialEq, Eq, Debug)]
pub struct OffsetCommitPartitionCursor {
    /// Index of the topic in the request.
    pub topic: usize,
    /// Index of the partition in the topic.
    pub partition: usize,
}

impl LargeOffsetCommits {
    /// Records a finished portion. After the last one, returns the whole response in the request's
    /// order.
    pub fn done(
        &mut self,
        (token, number): (CoordinatorRequestId, usize),
        topics: Vec<OffsetCommitResponseTopic<'static>>,
    ) -> Option<Vec<OffsetCommitResponseTopic<'static>>> {
        let large = self.open.get_mut(&token).expect("an open commit");
        large.finished_portions.insert(number, topics);
        let is_under_way = large.finished_portions.len() < large.begun;
        if is_under_way || large.at.topic < large.request.topics.len() {
            return None;
        }
        let large = self.open.remove(&token)?;
        Some(large.finished_portions.into_values().flatten().collect())
    }

    /// Takes the next portion.
    fn next(
        &mut self,
        now: CoordinatorTime,
        partitions_max: usize,
    ) -> Option<LargeOffsetCommitPortion> {
        let token = *self.coming.front()?;
        let large = self.open.get_mut(&token).expect("coming commits are open");
        let portion = LargeOffsetCommitPortion {
            token,
            number: large.begun,
            decision: large.decision,
            topics: topics_of(&large.request, &mut large.at, partitions_max, now),
            request: large.request.clone(),
        };
        large.begun += 1;
        if large.at.topic == large.request.topics.len() {
            self.coming.pop_front();
        }
        Some(portion)
    }
}

/// A part of a large commit.
struct LargeOffsetCommitPortion {
    token: CoordinatorRequestId,
    number: usize,
    decision: LargeOffsetCommitAcceptance,
    topics: Vec<TopicToCommit>,
    request: Rc<OffsetCommitRequest<'static>>,
}

impl GroupCoordinator {
    /// Starts a commit with more than `steps_max` partitions.
    pub(super) fn begin_large_commit(
        &mut self,
        now: CoordinatorTime,
        token: CoordinatorRequestId,
        commit: OffsetCommitWithSizeLimit,
        out: &mut GroupActions,
    ) {
        let request = &commit.request;
        let partitions = request.topics.iter().flat_map(|topic| {
            let each = topic.partitions.iter();
            each.map(|one| (&*topic.name, one.committed_metadata.as_deref()))
        });
        let expires = request.retention_time_ms != NOT_SET;
        let bytes = self.batch_bytes(&request.group_id, partitions, expires);
        let is_too_large = commit.batch_bytes_max.is_some_and(|max| bytes > max);
        let may_commit = self.may_commit(&commit.request);
        if may_commit.is_ok() && !is_too_large && commit.batch_bytes_max.is_some() {
            return self.commit_whole(now, token, &commit.request, out);
        }
        let large = PendingLargeOffsetCommit {
            decision: match may_commit {
                Err(error) => LargeOffsetCommitAcceptance::Rejected(error),
                Ok(()) if is_too_large => LargeOffsetCommitAcceptance::TooLarge,
                Ok(()) => LargeOffsetCommitAcceptance::Accepted,
            },
            request: Rc::new(commit.request),
            at: OffsetCommitPartitionCursor::default(),
            begun: 0,
            finished_portions: BTreeMap::new(),
        };
        self.large_commits.open.insert(token, large);
        self.large_commits.coming.push_back(token);
        if self.large_commits.coming.len() == 1 {
            self.next_portion(now, out);
        }
    }

    pub(super) fn next_portion(&mut self, now: CoordinatorTime, out: &mut GroupActions) {
        let Some(portion) = self.large_commits.next(now, self.settings.steps_max) else {
            return;
        };
        let part = WholeOrPartialOffsetCommit::Portion {
            number: portion.number,
            decision: portion.decision,
        };
        let (request, topics) = (&portion.request, portion.topics);
        self.commit_topics(now, (portion.token, part), request, topics, out);
        if !self.large_commits.coming.is_empty() {
            let alarm = &mut self.large_commits.alarm;
            self.alarms.set(
                alarm,
                now.elapsed + 1,
                GroupTimerKey::PendingLargeOffsetCommit,
            );
        }
    }

    /// Rejects the remaining portions, because the partition is unloaded.
    pub(super) fn reject_large_commits(&mut self, out: &mut GroupActions) {
        let large_commits = &mut self.large_commits;
        while let Some(mut portion) = large_commits.next(CoordinatorTime::default(), usize::MAX) {
            fail(&mut portion.topics, ErrorCode::NotCoordinator);
            let (token, number) = (portion.token, portion.number);
            let topics = response_topics(portion.topics);
            if let Some(topics) = large_commits.done((token, number), topics) {
                let response = OffsetCommitResponse {
                    topics,
                    ..Default::default()
                };
                let response = GroupCoordinatorResponse::Commit(response);
                out.push(CoordinatorAction::Response(token, response));
            }
        }
    }

    /// Size of the uncompressed batch with all records. `partitions` are pairs of topic and metadata.
    pub(super) fn batch_bytes<'a>(
        &self,
        group: &str,
        partitions: impl Iterator<Item = (&'a str, Option<&'a str>)>,
        expires: bool,
    ) -> usize {
        let metadata = partitions.map(|(topic, metadata)| (topic, metadata.unwrap_or_default()));
        // Partitions with longer metadata are rejected individually.
        let kept = metadata
            .filter(|(_, metadata)| !is_longer(metadata, self.settings.offset_metadata_max));
        let id_bytes = if self.cluster.is_kafka_4() && !expires {
            TOPIC_ID_BYTES
        } else {
            0
        };
        let of_record = |(delta, (topic, metadata))| {
            offset_record_bytes(delta, [group, topic, metadata], expires) + id_bytes
        };
        BATCH_OVERHEAD_BYTES + kept.enumerate().map(of_record).sum::<usize>()
    }
}
