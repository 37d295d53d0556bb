//! ShareGroupHeartbeat: checks the request, raises the epoch, computes the target, and gives the member its part.

use std::collections::{BTreeMap, BTreeSet, HashSet};
use std::rc::Rc;
use std::sync::Arc;

use protocol::messages::share_group_heartbeat::{
    Assignment, ShareGroupHeartbeatRequest, ShareGroupHeartbeatResponse, TopicPartitions,
};

use super::assign::{Subscribed, assign};
use super::partitions::Partitions;
use super::{ShareGroup, Subscription};
use crate::group::classic_group::ClassicGroup;
use crate::group::cluster::{Cluster, TopicSnapshot, group_hash};
use crate::group::context::GroupEventContext;
use crate::group::logged_events::RebalanceCauseKind;
use crate::group::modern::{
    Held, JOIN, LEAVE, NAMES_MAX, Partition, Progress, WAITING_INTERVAL_MS, by_topic, check_names,
    check_rules, is_blank,
};
use crate::group::request::{FromClient, GroupCoordinatorResponse as Response, Refusal};
use crate::group::{GroupActions, GroupCoordinator};
use crate::state_machine::CoordinatorRequestId;
use crate::time::CoordinatorTime;

/// The length of a UUID with dashes.
const MEMBER_ID_CHARS_MAX: usize = 36;

type Heartbeat = FromClient<ShareGroupHeartbeatRequest<'static>>;

impl GroupCoordinator {
    pub(in crate::group) fn share_heartbeat(
        &mut self,
        now: CoordinatorTime,
        token: CoordinatorRequestId,
        heartbeat: &Heartbeat,
        out: &mut GroupActions,
    ) {
        let (request, id) = (&heartbeat.request, &*heartbeat.request.group_id);
        let mut found = check_form(request, &*self.cluster);
        if found.is_ok() && request.member_epoch == JOIN {
            found = self.create(now, id, out, ShareGroup::convert);
        }
        let serve = |group: &mut ShareGroup, context: &mut GroupEventContext<'_>| {
            let response = group.heartbeat(heartbeat, context)?;
            Ok(Some(Response::ShareHeartbeat(response)))
        };
        self.serve(now, token, found.map(|()| id), out, serve);
    }
}

fn check_form(it: &ShareGroupHeartbeatRequest<'_>, cluster: &dyn Cluster) -> Result<(), Refusal> {
    let (names, id_chars) = (
        it.subscribed_topic_names.as_deref(),
        it.member_id.encode_utf16().count(),
    );
    check_rules(&[
        (
            !(1..=MEMBER_ID_CHARS_MAX).contains(&id_chars),
            "Invalid member id in the request.",
        ),
        (is_blank(&it.member_id), "MemberId can't be empty."),
        (is_blank(&it.group_id), "GroupId can't be empty."),
        (
            it.rack_id.as_deref().is_some_and(is_blank),
            "RackId can't be empty.",
        ),
        (
            it.member_epoch == JOIN && names.is_none_or(<[_]>::is_empty),
            "SubscribedTopicNames must be set in first request.",
        ),
        (it.member_epoch < LEAVE, "MemberEpoch is invalid."),
    ])?;
    check_names(names, cluster)
}

impl ShareGroup {
    /// It replaces only a classic group of which the log has nothing.
    pub(super) fn convert(
        &mut self,
        classic: &mut ClassicGroup,
        _: &mut GroupEventContext<'_>,
    ) -> Result<(), Refusal> {
        match classic.is_idle() && classic.generation == 0 {
            true => Ok(()),
            false => Err(Self::other_type(&self.id)),
        }
    }

    fn heartbeat(
        &mut self,
        heartbeat: &Heartbeat,
        context: &mut GroupEventContext<'_>,
    ) -> Result<ShareGroupHeartbeatResponse<'static>, Refusal> {
        let (request, former_epoch) = (&heartbeat.request, self.epoch);
        let id: Rc<str> = Rc::from(&*request.member_id);
        let mut response = ShareGroupHeartbeatResponse {
            member_id: Some(request.member_id.clone()),
            member_epoch: LEAVE,
            ..Default::default()
        };
        match request.member_epoch {
            JOIN => self.check_size(&id, context.settings.share.members_max)?,
            LEAVE => {
                self.current(&id)?;
                self.remove(RebalanceCauseKind::Left.by(&id), context);
                return Ok(response);
            }
            epoch => Self::check_epoch(self.current(&id)?, epoch, Some(&[]))?,
        }
        let has_new_names = self.admit(&id, heartbeat, context)?;
        self.initialize(&id, former_epoch, context);
        if self.is_target_due(context) {
            self.update_target(context);
        }
        // A member that has missed a response gets that epoch first. After a second step it would be fenced.
        let has_missed = ![JOIN, self.members[&id].current.epoch].contains(&request.member_epoch);
        let is_due = has_new_names || !has_missed && !self.is_settled(&self.members[&id]);
        let is_changed = is_due && self.reconcile(&id, context);
        response.heartbeat_interval_ms = self.accept_sender(&id, context);
        let current = &self.members[&id].current;
        // By default a group skips the records before its first fetch, so that should come soon.
        if current.assigned.is_empty()
            && (self.kind.complete_epoch != Some(self.epoch) || self.assignment_epoch < self.epoch)
        {
            response.heartbeat_interval_ms =
                WAITING_INTERVAL_MS.min(response.heartbeat_interval_ms);
        }
        response.member_epoch = current.epoch;
        if is_changed || has_missed || request.subscribed_topic_names.is_some() {
            let topics = by_topic(current.assigned.keys()).into_iter();
            let topics = topics.map(|(topic_id, partitions)| TopicPartitions {
                topic_id,
                partitions,
            });
            response.assignment = Some(Assignment {
                topic_partitions: topics.collect(),
            });
        }
        Ok(response)
    }

    /// Adds or updates a member, and raises the epoch if necessary. Returns whether its topics have changed.
    fn admit(
        &mut self,
        id: &Rc<str>,
        heartbeat: &Heartbeat,
        context: &mut GroupEventContext<'_>,
    ) -> Result<bool, Refusal> {
        let (request, old) = (
            &heartbeat.request,
            self.subscription(id).cloned().unwrap_or_default(),
        );
        let names = match &request.subscribed_topic_names {
            Some(names) => Arc::new(names.iter().map(ToString::to_string).collect()),
            None => old.names.clone(),
        };
        let added = names.len().saturating_sub(old.names.len());
        if added > 0 && self.kind.names_total + added > NAMES_MAX {
            return Err(Self::full(NAMES_MAX, "topic names in all subscriptions"));
        }
        let (has_new_names, cause) = (names != old.names, self.cause_of_subscription(id));
        let subscription = Subscription {
            rack: request.rack_id.as_deref().map(str::to_owned).or(old.rack),
            client_id: heartbeat.client_id.clone(),
            client_host: heartbeat.client_host.clone(),
            names,
        };
        self.subscribe(id, subscription);
        if self.sees_new_metadata(context.cluster) || has_new_names {
            let hash = self.topics_hash(context.cluster);
            if has_new_names {
                self.raise_epoch(hash, cause.by(id), context);
            } else if hash != self.basis {
                self.raise_epoch(hash, RebalanceCauseKind::TopicsChanged.by(id), context);
            } else if self.kind.complete_epoch.is_none() && self.has_unassigned(context.cluster) {
                self.raise_epoch(hash, RebalanceCauseKind::Initialized.by(id), context);
            }
        }
        Ok(has_new_names)
    }

    pub(super) fn update_target(&mut self, context: &mut GroupEventContext<'_>) {
        let counts = self.kind.partitions.values().map(|it| it.initialized.len());
        let size = self.kind.names_total + counts.sum::<usize>();
        let (subscriptions, partitions) = (self.subscriptions(), self.kind.partitions.clone());
        let snapshot = context.cluster.snapshot();
        let assign = move |former: &[&[Partition]]| {
            assign(&assignable(&subscriptions, &partitions, &snapshot), former)
        };
        let ids = self.members.keys().cloned().collect();
        self.compute_targets(ids, size, assign, context);
    }

    /// The member takes its target, without topics that it no longer wants. Returns whether its partitions have changed.
    fn reconcile(&mut self, id: &Rc<str>, context: &mut GroupEventContext<'_>) -> bool {
        let (old, subscription) = (&self.members[id].current, self.subscription(id));
        let is_wanted = |topic: &&[Partition]| {
            let name = context.cluster.topic_name(topic[0].0);
            name.zip(subscription)
                .is_some_and(|(name, it)| it.names.contains(&name))
        };
        let topics = self.target(id).chunk_by(|a, b| a.0 == b.0);
        let assigned: Held<_> = topics
            .filter(is_wanted)
            .flatten()
            .map(|it| (*it, 0))
            .collect();
        let is_changed = assigned != old.assigned;
        let new = old.step(
            self.assignment_epoch,
            Progress::Stable,
            assigned,
            Held::new(),
        );
        self.set_current(id, new, context);
        is_changed
    }

    pub(super) fn topics_hash(&self, cluster: &dyn Cluster) -> i64 {
        group_hash(cluster, self.kind.names.keys().map(String::as_str))
    }

    /// A former coordinator may have recorded partitions as initialized, and not yet the epoch that assigns them.
    fn has_unassigned(&self, cluster: &dyn Cluster) -> bool {
        let assigned: HashSet<_> = self.targets.values().flatten().collect();
        let is_assigned = |id| {
            let state = self.kind.partitions.get(&id).into_iter();
            let mut indexes = state.flat_map(|it| &it.initialized);
            indexes.all(|it| assigned.contains(&(id, *it)))
        };
        let mut topics = self.kind.names.keys().filter_map(|it| cluster.topic(it));
        self.assignment_epoch >= self.epoch && !topics.all(|it| is_assigned(it.id))
    }

    /// The topics of each member.
    fn subscriptions(&self) -> Vec<Arc<BTreeSet<String>>> {
        let all = self.members.values().map(|it| it.subscription.as_ref());
        all.map(|it| it.map(|it| it.names.clone()).unwrap_or_default())
            .collect()
    }
}

fn assignable<'a>(
    subscriptions: &[Arc<BTreeSet<String>>],
    partitions: &'a Partitions,
    snapshot: &TopicSnapshot,
) -> Vec<Subscribed<'a>> {
    let mut subscribers: BTreeMap<&str, Vec<usize>> = BTreeMap::new();
    for (at, names) in subscriptions.iter().enumerate() {
        for name in names.iter() {
            subscribers.entry(name).or_default().push(at);
        }
    }
    let topics = subscribers.into_iter().filter_map(|(name, members)| {
        let id = snapshot(name)?.id;
        Some(Subscribed {
            id,
            indexes: &partitions.get(&id)?.initialized,
            members,
        })
    });
    topics.collect()
}
