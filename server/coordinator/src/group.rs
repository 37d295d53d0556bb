//! The group coordinator: the groups of one partition of `__consumer_offsets`, with their committed
//! offsets.
//!
//! Classic groups behave as in Kafka 3.9, and `consumer`, `share` and `streams` have the groups of Kafka 4, built on
//! `modern`. Must not know its shard or partition.
//! The caller checks that the topics of offsets exist.
//!
//! Invariants: the offsets in memory equal those of a replay of the log; a group has at most one
//! current generation, and only its members are accepted; every waiting request is a member's
//! JoinGroup or SyncGroup, or waits for an append.

mod classic_group;
pub mod cluster;
mod commit;
mod commit_response;
pub mod consumer;
mod context;
mod deadlines;
mod delete_and_expire;
mod describe;
mod fetch_offsets;
mod groups;
mod heartbeat_and_leave;
mod join;
mod large_commit;
pub mod logged_events;
mod member;
mod modern;
mod offsets;
mod partition_map;
mod pending_write;
mod rebalance;
mod record;
mod replay;
pub mod request;
mod retention_extension;
mod settings;
pub mod share;
mod state;
pub mod streams;
pub mod summary;
mod sync;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;

use protocol::batch::control::TransactionResult;
use protocol::error::ErrorCode;
use protocol::ids::{Offset, ProducerId};

use crate::state_machine::{
    CoordinatorAction, CoordinatorReplayBatchMetadata, CoordinatorReplayError,
    CoordinatorRequestId, CoordinatorStateMachine, CoordinatorWriteId, ProducerIdAndEpoch,
};
use crate::time::{CoordinatorMonotonicMs, CoordinatorTime};
use classic_group::ClassicGroup;
use cluster::{Cluster, NoCluster};
use context::{GroupEventContext, GroupTimerKey, InFlightGroupWrites};
use deadlines::{DeadlineQueue, GroupTimerDeadline};
use groups::{Group, GroupsById, Protocol, classic, modern};
use heartbeat_and_leave::on_session_alarm;
use large_commit::LargeOffsetCommits;
use modern::dispatch;
pub use modern::{Assignment, GroupType, Partition, State, Targets};
use pending_write::PendingGroupWrite;
use rebalance::{complete_if_all_joined, on_join_alarm, on_sync_alarm};
use request::{GroupCoordinatorRequest as Request, GroupCoordinatorResponse as Response};
pub use settings::GroupCoordinatorSettings;
pub use state::GroupState;

/// The state of the coordinator.
pub struct GroupCoordinator {
    settings: GroupCoordinatorSettings,
    groups: GroupsById,
    cluster: Rc<dyn Cluster>,
    /// For each producer, the groups in which it has offsets in an open transaction.
    transactions: BTreeMap<ProducerId, BTreeSet<Rc<str>>>,
    writes: InFlightGroupWrites,
    alarms: DeadlineQueue<GroupTimerKey>,
    large_commits: LargeOffsetCommits,
    /// The next check for expired offsets.
    retention: GroupTimerDeadline,
    /// Where a check in progress continues.
    retention_at: Option<delete_and_expire::OffsetRetentionCursor>,
}

/// What the server does for the coordinator, besides appends and responses.
#[derive(Debug)]
pub enum Effect {
    /// Writes a line to the log.
    Log(logged_events::GroupRebalanceLogMessage),
    /// Counts a new epoch for the metrics.
    CountRebalance(GroupType),
    /// Calls the share coordinators for a group, and then [`GroupCoordinator::on_share_state`].
    ShareState(Rc<str>, share::StateChange),
    /// Runs a group's assignor on another thread, and then calls [`GroupCoordinator::on_assigned`].
    Assign(Rc<str>, Assignment),
}

type GroupActions = Vec<CoordinatorAction<GroupCoordinator>>;

impl GroupCoordinator {
    /// A coordinator without groups that knows no topics.
    pub fn new(settings: GroupCoordinatorSettings) -> Self {
        Self::in_cluster(settings, Rc::new(NoCluster))
    }

    /// A coordinator without groups.
    pub fn in_cluster(settings: GroupCoordinatorSettings, cluster: Rc<dyn Cluster>) -> Self {
        Self {
            cluster,
            settings,
            groups: BTreeMap::new(),
            transactions: BTreeMap::new(),
            writes: InFlightGroupWrites::default(),
            alarms: DeadlineQueue::default(),
            large_commits: LargeOffsetCommits::default(),
            retention: GroupTimerDeadline::default(),
            retention_at: None,
        }
    }

    /// Splits the coordinator into its groups and the context of one event.
    fn with_context<'a>(
        &'a mut self,
        now: CoordinatorTime,
        out: &'a mut GroupActions,
    ) -> (&'a mut GroupsById, GroupEventContext<'a>) {
        let context = GroupEventContext {
            now,
            settings: &self.settings,
            cluster: &*self.cluster,
            alarms: &mut self.alarms,
            writes: &mut self.writes,
            large_commits: &mut self.large_commits,
            out,
        };
        (&mut self.groups, context)
    }

    /// Creates a group, or replaces its protocol. Its offsets stay.
    fn set_protocol(&mut self, id: Rc<str>, protocol: Protocol) {
        self.groups.entry(id).or_default().protocol = protocol;
    }

    /// Whether the alarm of a popped entry still exists and is due.
    fn is_due(
        &mut self,
        timer: &GroupTimerKey,
        entry: CoordinatorMonotonicMs,
        now: CoordinatorMonotonicMs,
    ) -> bool {
        let groups = &mut self.groups;
        let alarm = match timer {
            GroupTimerKey::Session(id, member) => {
                let member = classic(groups, id).and_then(|it| it.member_mut(member));
                member.map(|member| &mut member.session)
            }
            GroupTimerKey::Pending(id, member) => {
                classic(groups, id).and_then(|it| it.pending.get_mut(member))
            }
            GroupTimerKey::Join(id) => classic(groups, id).map(|it| &mut it.join_alarm),
            GroupTimerKey::Sync(id) => classic(groups, id).map(|it| &mut it.sync_alarm),
            GroupTimerKey::Modern(id, timer) => {
                modern(groups, id).and_then(|group| dispatch!(group, it => it.alarm(timer)))
            }
            GroupTimerKey::Retention => Some(&mut self.retention),
            GroupTimerKey::PendingLargeOffsetCommit => Some(&mut self.large_commits.alarm),
        };
        alarm.is_some_and(|alarm| self.alarms.is_due(alarm, entry, now, timer.clone()))
    }

    fn on_alarm(&mut self, now: CoordinatorTime, timer: GroupTimerKey, out: &mut GroupActions) {
        let (groups, mut context) = self.with_context(now, out);
        let context = &mut context;
        match timer {
            GroupTimerKey::Session(id, member) => {
                on_session_alarm(&id, existing(groups, &id), &member, context)
            }
            GroupTimerKey::Pending(id, member) => {
                let group = existing(groups, &id);
                group.pending.remove(&member);
                complete_if_all_joined(&id, group, context);
            }
            GroupTimerKey::Join(id) => on_join_alarm(&id, existing(groups, &id), context),
            GroupTimerKey::Sync(id) => on_sync_alarm(&id, existing(groups, &id), context),
            GroupTimerKey::Modern(id, timer) => self.on_modern_alarm(now, &id, &timer, out),
            GroupTimerKey::Retention => self.remove_expired(now, out),
            GroupTimerKey::PendingLargeOffsetCommit => self.next_portion(now, out),
        }
    }
}

fn existing<'a>(groups: &'a mut GroupsById, id: &str) -> &'a mut ClassicGroup {
    classic(groups, id).expect("an existing classic group")
}

impl CoordinatorStateMachine for GroupCoordinator {
    type Request = Request;
    type Response = Response;
    type Effect = Effect;

    fn replay(
        &mut self,
        origin: &CoordinatorReplayBatchMetadata,
        offset: Offset,
        key: &[u8],
        value: Option<&[u8]>,
    ) -> Result<(), CoordinatorReplayError> {
        self.replay_record(origin, offset, key, value)
    }

    fn replay_marker(
        &mut self,
        producer: ProducerIdAndEpoch,
        result: TransactionResult,
        _offset: Offset,
    ) {
        self.end_transaction(producer.id, result);
    }

    fn on_loaded(&mut self, now: CoordinatorTime, out: &mut GroupActions) {
        self.begin(now, out);
    }

    fn on_request(
        &mut self,
        now: CoordinatorTime,
        token: CoordinatorRequestId,
        request: Request,
        out: &mut GroupActions,
    ) {
        let Some(request) = self.route(now, token, request, out) else {
            return;
        };
        let response = match request {
            Request::ConsumerHeartbeat(heartbeat) => {
                return self.consumer_heartbeat(now, token, &heartbeat, out);
            }
            Request::ShareHeartbeat(it) => return self.share_heartbeat(now, token, &it, out),
            Request::StreamsHeartbeat(it) => return self.streams_heartbeat(now, token, *it, out),
            Request::ConsumerDescribe(id) => self
                .describe_consumer_group(&id)
                .map_or_else(Response::Refused, Response::ConsumerDescribe),
            Request::ShareDescribe(id) => self
                .describe_share_group(&id)
                .map_or_else(Response::Refused, Response::ShareDescribe),
            Request::StreamsDescribe(id) => self
                .describe_streams_group(&id)
                .map_or_else(Response::Refused, Response::StreamsDescribe),
            Request::SharePartitions(id) => Response::SharePartitions(self.share_partitions(&id)),
            Request::AlterShareOffsets(id, starts) => {
                return self.alter_share_offsets(now, token, &id, starts, out);
            }
            Request::DeleteShareOffsets(id, topics) => {
                return self.delete_share_offsets(now, token, &id, topics, out);
            }
            Request::Resolved(resolution) => {
                self.expressions_resolved(now, *resolution, out);
                Response::Accepted
            }
            Request::Join(join) => return self.join(now, token, *join, out),
            Request::Sync(request) => return self.sync(now, token, *request, out),
            Request::Leave(request) => {
                return self.leave(now, token, *request, out);
            }
            Request::Commit(commit) => {
                return self.commit(now, token, *commit, out);
            }
            Request::TxnCommit(request) => {
                return self.commit_in_transaction(now, token, &request, out);
            }
            Request::Delete(id) => return self.delete(now, token, &id, out),
            Request::DeleteOffsets(request) => {
                return self.delete_offsets(now, token, &request, out);
            }
            Request::Heartbeat(request) => Response::Heartbeat(self.heartbeat(now, &request, out)),
            Request::Fetch(request) => Response::Fetch(self.fetch_offsets(&request)),
            Request::List(filter, after) => Response::List(self.list(&filter, after.as_deref())),
            Request::Describe(id) => Response::Describe(self.describe(&id)),
            Request::TopicsDeleted(topics) => {
                self.topics_deleted(now, &topics, out);
                self.shared_topics_deleted(now, &topics, out);
                Response::Accepted
            }
        };
        out.push(CoordinatorAction::Response(token, response));
    }

    fn on_appended(
        &mut self,
        now: CoordinatorTime,
        write: CoordinatorWriteId,
        result: Result<Offset, ErrorCode>,
        out: &mut GroupActions,
    ) {
        let done = result.map(|_| ());
        match self.writes.finish(write) {
            PendingGroupWrite::Commit(commit) => {
                self.finish_commit(now, write, commit, result, out)
            }
            PendingGroupWrite::Assignment(assignment) => {
                self.finish_assignment(now, assignment, done, out)
            }
            PendingGroupWrite::EmptyGeneration => {}
            PendingGroupWrite::Modern(id) => self.finish_modern_write(now, &id, done, out),
            PendingGroupWrite::StaticMember(change) => {
                self.finish_static_member(now, *change, done, out)
            }
            PendingGroupWrite::Removal(removal) => self.finish_removal(now, removal, result, out),
            PendingGroupWrite::Extension(extension) => {
                self.finish_extension(write, extension, result)
            }
        }
    }

    fn on_time(&mut self, now: CoordinatorTime, out: &mut GroupActions) {
        while let Some((due_at, timer)) = self.alarms.pop(now.elapsed) {
            if self.is_due(&timer, due_at, now.elapsed) {
                self.on_alarm(now, timer, out);
            }
        }
    }

    fn next_deadline(&self) -> Option<CoordinatorMonotonicMs> {
        self.alarms.next()
    }

    fn on_unload(&mut self, out: &mut GroupActions) {
        assert!(self.writes.is_empty(), "no append is in flight");
        self.reject_large_commits(out);
        self.unload_share_groups(out);
        let (groups, mut context) = self.with_context(CoordinatorTime::default(), out);
        for group in groups.values_mut().filter_map(Group::classic_mut) {
            for member in group.member_ids() {
                if let Some(token) = group.set_join_request(&member, None) {
                    context.reject_join(token, &member, ErrorCode::NotCoordinator);
                }
                let state = group.existing_mut(&member);
                if let Some(token) = state.syncing.take() {
                    context.reject_sync(token, ErrorCode::NotCoordinator);
                }
            }
        }
    }
}
