//! Initializes, alters and deletes the state that the share coordinators keep for a group.
//!
//! An operation records its intent, calls the share coordinators once that is committed, and records the result. Each one that
//! initializes has a new group epoch as its state epoch. That fences a late call of an earlier one, and after offsets were
//! altered, the writes of a leader that still has the former state (KAFKA-20910).

use std::collections::{BTreeMap, BTreeSet, HashSet};
use std::rc::Rc;

use protocol::error::ErrorCode;
use protocol::ids::{Offset, Uuid};

use super::partitions::{Additions, Partitions};
use super::{PARTITIONS_MAX, Request, Share, ShareGroup};
use crate::group::context::GroupEventContext;
use crate::group::groups::GroupsById;
use crate::group::logged_events::{RebalanceCauseKind, RebalanceEvent};
use crate::group::modern::{Change, Kind, Partition, by_topic};
use crate::group::request::{GroupCoordinatorResponse as Response, Refusal};
use crate::group::{Effect, GroupActions, GroupCoordinator};
use crate::state_machine::{CoordinatorAction, CoordinatorRequestId, CoordinatorStateMachine};
use crate::time::{CoordinatorMonotonicMs, CoordinatorTime};

/// The wait after the first failed initialization. It doubles with each further one.
const BACKOFF_MS_MIN: i64 = 500;

/// The partitions whose state is not known to have changed.
pub type Failures = BTreeMap<Partition, Refusal>;

/// What the share coordinators must do.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum StateChange {
    /// InitializeShareGroupState.
    Initialize {
        /// The group's epoch.
        state_epoch: i32,
        /// The start offset of each partition, or -1.
        starts: BTreeMap<Partition, Offset>,
    },
    /// DeleteShareGroupState.
    Delete(Vec<Partition>),
}

pub struct Operation {
    change: StateChange,
    purpose: Purpose,
    /// The position in the group's records that the call waits for; `None` once it is sent.
    waits_for: Option<usize>,
}

enum Purpose {
    /// The heartbeat of this member has found new partitions.
    Assign(Rc<str>),
    /// AlterShareGroupOffsets or DeleteShareGroupOffsets, with what was refused before the call.
    Offsets(CoordinatorRequestId, Failures),
    DeleteGroup(CoordinatorRequestId),
}

#[derive(Default)]
pub struct Backoff {
    ms: i64,
    until: CoordinatorMonotonicMs,
}

impl Operation {
    /// An administrator's request waits for any operation, and the group stays empty during such a request.
    pub fn defers(&self, request: &Request) -> bool {
        match request {
            Request::Delete(_)
            | Request::AlterShareOffsets(..)
            | Request::DeleteShareOffsets(..) => true,
            _ => !matches!(self.purpose, Purpose::Assign(_)),
        }
    }

    fn fail(self, error: ErrorCode, context: &mut GroupEventContext<'_>) {
        match self.purpose {
            Purpose::Assign(_) => {}
            Purpose::Offsets(token, _) => context.respond(token, Response::Refused(error.into())),
            Purpose::DeleteGroup(token) => context.respond(token, Response::Delete(error)),
        }
    }
}

impl GroupCoordinator {
    /// Reports the end of an [`Effect::ShareState`].
    pub fn on_share_state(
        &mut self,
        now: CoordinatorTime,
        id: &str,
        failures: Failures,
        out: &mut GroupActions,
    ) {
        let deferred = self.change(now, id, out, |group: &mut ShareGroup, context| {
            let deferred = std::mem::take(&mut group.writes.deferred);
            group.finish_operation(failures, context);
            deferred
        });
        for (token, request) in deferred {
            self.on_request(now, token, request, out);
        }
    }

    pub(in crate::group) fn alter_share_offsets(
        &mut self,
        now: CoordinatorTime,
        token: CoordinatorRequestId,
        id: &str,
        starts: BTreeMap<Partition, Offset>,
        out: &mut GroupActions,
    ) {
        let found = self.create(now, id, out, ShareGroup::convert).map(|()| id);
        self.serve::<Share>(now, token, found, out, |group, context| {
            group.check_empty()?;
            group.alter(token, starts, context);
            Ok(None)
        });
    }

    pub(in crate::group) fn delete_share_offsets(
        &mut self,
        now: CoordinatorTime,
        token: CoordinatorRequestId,
        id: &str,
        topics: BTreeSet<Uuid>,
        out: &mut GroupActions,
    ) {
        self.serve::<Share>(now, token, Ok(id), out, |group, context| {
            group.check_empty()?;
            let message = "There is no offset information to delete.";
            let refusal = Refusal(ErrorCode::UnknownTopicOrPartition, message.into());
            let unknown = topics
                .iter()
                .filter(|it| !group.kind.partitions.contains_key(it));
            let failures = unknown.map(|it| ((*it, 0), refusal.clone())).collect();
            group.begin_deletion(
                |it| topics.contains(it),
                Purpose::Offsets(token, failures),
                context,
            );
            Ok(None)
        });
    }

    /// The share coordinators drop the state of these topics by themselves. A topic that is merely unknown stays listed: the
    /// metadata may be behind, and a second initialization would lose the group's progress.
    pub(in crate::group) fn shared_topics_deleted(
        &mut self,
        now: CoordinatorTime,
        names: &[String],
        out: &mut GroupActions,
    ) {
        let names: HashSet<_> = names.iter().collect();
        let (groups, mut context) = self.with_context(now, out);
        for group in share_groups(groups) {
            let is_affected = group
                .kind
                .partitions
                .values()
                .any(|it| names.contains(&it.name));
            if is_affected && group.writes.successor.is_none() {
                let mut partitions = group.kind.partitions.clone();
                partitions.retain(|id, it| {
                    !names.contains(&it.name) || context.cluster.topic_name(*id).is_some()
                });
                group.set_partitions(partitions);
                group.kind.complete_epoch = None;
                group.flush(&mut context);
            }
        }
    }

    /// Completes the requests that wait for the share coordinators.
    pub(in crate::group) fn unload_share_groups(&mut self, out: &mut GroupActions) {
        let (groups, mut context) = self.with_context(CoordinatorTime::default(), out);
        for group in share_groups(groups) {
            if let Some(operation) = group.kind.operation.take() {
                operation.fail(ErrorCode::NotCoordinator, &mut context);
            }
            for (token, request) in group.writes.deferred.drain(..) {
                context.respond(token, request.failed(ErrorCode::NotCoordinator));
            }
        }
    }
}

fn share_groups(groups: &mut GroupsById) -> impl Iterator<Item = &mut ShareGroup> {
    groups
        .values_mut()
        .filter_map(|it| Share::of_mut(it.modern_mut()?))
}

impl ShareGroup {
    /// Begins to initialize the subscribed partitions that have no state. `former_epoch` is that before this heartbeat.
    pub(super) fn initialize(
        &mut self,
        member: &Rc<str>,
        former_epoch: i32,
        context: &mut GroupEventContext<'_>,
    ) {
        let share = &self.kind;
        if share.complete_epoch == Some(self.epoch)
            || share.operation.is_some()
            || context.now.elapsed < share.backoff.until
        {
            return;
        }
        let mut additions = Additions::to(&share.partitions, context.cluster);
        let (mut starts, mut left_out) = (BTreeMap::new(), None);
        for name in share.names.keys() {
            let Some(topic) = context.cluster.topic(name) else {
                continue;
            };
            match additions.add(name, topic) {
                Some(state) => starts.extend(
                    state
                        .missing(topic.partitions)
                        .map(|(index, start)| ((topic.id, index), start)),
                ),
                None => left_out = Some(name),
            }
        }
        if let Some(name) = left_out {
            self.report(RebalanceEvent::TooManyPartitions(name.clone()), context);
        }
        if starts.is_empty() {
            self.kind.complete_epoch = Some(self.epoch);
            return;
        }
        if self.epoch == former_epoch {
            self.raise_state_epoch();
        }
        self.set_partitions(additions.partitions);
        let change = StateChange::Initialize {
            state_epoch: self.epoch,
            starts,
        };
        self.begin_operation(change, Purpose::Assign(member.clone()));
    }

    fn alter(
        &mut self,
        token: CoordinatorRequestId,
        mut starts: BTreeMap<Partition, Offset>,
        context: &GroupEventContext<'_>,
    ) {
        let (cluster, mut failures) = (context.cluster, Failures::new());
        let mut additions = Additions::to(&self.kind.partitions, cluster);
        for (id, indexes) in by_topic(starts.keys()) {
            let name = cluster.topic_name(id).unwrap_or_default();
            let refusal = match cluster.topic(&name) {
                Some(topic) if additions.add(&name, topic).is_some() => continue,
                Some(_) => Self::full(PARTITIONS_MAX, "partitions, or of its record"),
                None => ErrorCode::UnknownTopicOrPartition.into(),
            };
            failures.extend(indexes.into_iter().map(|it| ((id, it), refusal.clone())));
        }
        starts.retain(|it, _| !failures.contains_key(it));
        self.raise_state_epoch();
        self.set_partitions(additions.partitions);
        let change = StateChange::Initialize {
            state_epoch: self.epoch,
            starts,
        };
        self.begin_operation(change, Purpose::Offsets(token, failures));
    }

    /// DeleteGroups for an empty group.
    pub(in crate::group) fn delete(
        &mut self,
        token: CoordinatorRequestId,
        context: &GroupEventContext<'_>,
    ) {
        self.begin_deletion(|_| true, Purpose::DeleteGroup(token), context);
    }

    fn begin_deletion(
        &mut self,
        is_chosen: impl Fn(&Uuid) -> bool,
        purpose: Purpose,
        context: &GroupEventContext<'_>,
    ) {
        let (mut partitions, mut deleted) = (self.kind.partitions.clone(), Vec::new());
        for (id, state) in partitions.iter_mut().filter(|it| is_chosen(it.0)) {
            state.initializing.clear();
            state.initialized.clear();
            state.is_deleting = true;
            let topic = context
                .cluster
                .topic_name(*id)
                .and_then(|it| context.cluster.topic(&it));
            deleted.extend((0..topic.map_or(0, |it| it.partitions)).map(|it| (*id, it)));
        }
        self.record(Change::Own(Some(partitions)));
        self.begin_operation(StateChange::Delete(deleted), purpose);
    }

    fn begin_operation(&mut self, change: StateChange, purpose: Purpose) {
        let end = self.writes.end();
        assert!(!self.writes.is_committed(end), "its intent is queued");
        self.kind.operation = Some(Operation {
            change,
            purpose,
            waits_for: Some(end),
        });
    }

    /// After an append, sends the call that has waited for it, or gives it up.
    pub(super) fn send_operation(
        &mut self,
        result: Result<(), ErrorCode>,
        context: &mut GroupEventContext<'_>,
    ) {
        if let Err(error) = result {
            if let Some(operation) = self.kind.operation.take_if(|it| it.waits_for.is_some()) {
                operation.fail(error, context);
            }
        } else if let Some(operation) = &mut self.kind.operation
            && operation
                .waits_for
                .is_some_and(|it| self.writes.is_committed(it))
        {
            operation.waits_for = None;
            let effect = Effect::ShareState(self.id.clone(), operation.change.clone());
            context.out.push(CoordinatorAction::Effect(effect));
        }
    }

    fn finish_operation(&mut self, mut failures: Failures, context: &mut GroupEventContext<'_>) {
        let operation = self.kind.operation.take().expect("its call has ended");
        let is_changed =
            self.set_partitions(after(&self.kind.partitions, &operation.change, &failures));
        match operation.purpose {
            Purpose::Assign(member) => {
                let ms = match failures.is_empty() {
                    true => 0,
                    false => BACKOFF_MS_MIN.max(2 * self.kind.backoff.ms),
                };
                let ms = ms.min(context.settings.share.initialize_retry_ms);
                self.kind.backoff = Backoff {
                    ms,
                    until: context.now.elapsed + ms,
                };
                if is_changed && self.len() > 0 {
                    self.raise_epoch(
                        self.basis,
                        RebalanceCauseKind::Initialized.by(&member),
                        context,
                    );
                    if !self.is_computing() {
                        self.update_target(context);
                    }
                }
            }
            Purpose::Offsets(token, refused) => {
                failures.extend(refused);
                self.respond(token, Response::ShareOffsets(failures), context);
            }
            Purpose::DeleteGroup(token) => match failures.pop_first() {
                Some((_, Refusal(error, _))) => {
                    self.respond(token, Response::Delete(error), context)
                }
                None => {
                    self.end_if_empty();
                    self.writes
                        .deferred
                        .push((token, Request::Delete(self.id.to_string())));
                }
            },
        }
    }

    fn raise_state_epoch(&mut self) {
        self.record(Change::Epoch(Some((
            self.epoch.saturating_add(1),
            self.basis,
        ))));
    }

    /// Returns whether they have changed.
    fn set_partitions(&mut self, partitions: Partitions) -> bool {
        let is_changed = partitions != self.kind.partitions;
        if is_changed {
            self.record(Change::Own(Some(partitions)));
        }
        is_changed
    }

    fn check_empty(&self) -> Result<(), Refusal> {
        let error = ErrorCode::NonEmptyGroup;
        match self.len() {
            0 => Ok(()),
            _ => Err(Refusal(error, error.message().to_owned())),
        }
    }
}

/// A group's partitions after a call. Topics may have been deleted meanwhile.
fn after(before: &Partitions, change: &StateChange, failures: &Failures) -> Partitions {
    let mut partitions = before.clone();
    match change {
        StateChange::Initialize { starts, .. } => {
            for (topic, index) in starts.keys().filter(|it| !failures.contains_key(it)) {
                if let Some(state) = partitions.get_mut(topic) {
                    state.initializing.remove(index);
                    state.initialized.insert(*index);
                }
            }
        }
        StateChange::Delete(deleted) => {
            for topic in deleted.chunk_by(|a, b| a.0 == b.0) {
                if !topic.iter().any(|it| failures.contains_key(it)) {
                    partitions.remove(&topic[0].0);
                }
            }
        }
    }
    partitions
}
