//! Consumer groups (KIP-848). The coordinator computes a target assignment, and each member moves to it by itself.
//!
//! `heartbeat` has the steps of a request: `membership`, `expressions` and the topics raise the group's epoch, `assign` computes the
//! target, and `reconcile` moves a member. `classic` serves members of the classic protocol, and `convert` changes the
//! kind of a group. `writes` stores the changes before their responses are sent.
//!
//! Invariants: the state changes only in [`ConsumerGroup::apply`], which also replays the log; a partition is assigned
//! to or being revoked from at most one member. The offsets are in the group's entry among the classic groups, which
//! exists as long as this one and has no members.

mod assign;
mod classic;
mod cluster;
mod convert;
mod describe;
mod expressions;
mod heartbeat;
mod member;
mod membership;
mod offsets;
mod reconcile;
mod record;
#[cfg(test)]
mod tests;
mod writes;

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::rc::Rc;

use protocol::error::ErrorCode;
use protocol::ids::{TimestampMs, Uuid};

use super::context::GroupEventContext;
use super::{GroupActions, GroupCoordinator};
use crate::state_machine::CoordinatorReplayError;
use crate::time::{CoordinatorMonotonicMs, CoordinatorPastEventTime, CoordinatorTime};
pub use assign::Assignor;
pub use cluster::{Cluster, NoCluster, Timing, Topic, topic_hash};
pub use describe::State;
pub use expressions::Resolution;
pub use heartbeat::{Heartbeat, HeartbeatOutcome};
use member::{Current, Interest, Member, Progress, Subscription};
use record::Change;
pub(super) use writes::Timer;
use writes::Writes;

/// The members of a group, whatever `group.consumer.max.size` allows.
pub const MEMBERS_MAX: usize = 20_000;
/// The topics that a group's subscriptions name or match. Equal subscriptions count once.
pub const NAMES_MAX: usize = 100_000;
/// The different expressions of a group.
pub const EXPRESSIONS_MAX: usize = 100;

/// The epochs of a new group.
const FIRST_EPOCH: i32 = 1;

/// A topic's id and a partition's index.
type Partition = (Uuid, i32);

/// The settings `group.consumer.*` that a group cannot override.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Settings {
    /// `group.consumer.max.size`.
    pub members_max: usize,
    /// `group.consumer.assignors`; the first is the default.
    pub assignors: Vec<Assignor>,
    /// Whether a classic group with members may become a consumer group.
    pub may_upgrade: bool,
    /// Whether a consumer group with classic members may become a classic group.
    pub may_downgrade: bool,
    /// `group.consumer.regex.refresh.interval.ms`.
    pub expression_refresh_ms: i64,
}

impl Default for Settings {
    fn default() -> Self {
        Self {
            members_max: usize::MAX,
            assignors: vec![Assignor::Uniform, Assignor::Range],
            may_upgrade: true,
            may_downgrade: true,
            expression_refresh_ms: 600_000,
        }
    }
}

/// An error code with its message.
#[derive(Clone, Debug, PartialEq, Eq)]
struct Refusal(ErrorCode, String);

/// The topics that an expression matched.
#[derive(Clone, Debug, PartialEq, Eq)]
struct Resolved {
    topics: BTreeSet<String>,
    /// The offset of the metadata.
    version: i64,
    at: TimestampMs,
}

pub(super) struct ConsumerGroup {
    id: Rc<str>,
    epoch: i32,
    /// Of the subscribed topics, when the epoch was last raised.
    metadata_hash: i64,
    assignment_epoch: i32,
    assigned_at: Option<CoordinatorPastEventTime>,
    members: BTreeMap<Rc<str>, Member>,
    /// Sorted partitions, by member.
    targets: BTreeMap<Rc<str>, Vec<Partition>>,
    resolved: BTreeMap<String, Resolved>,
    /// Whether the log has Kafka 4.0's record of the topics.
    has_topics_record: bool,
    counts: Counts,
    /// The version of the metadata for which `metadata_hash` was checked.
    checked_version: Option<i64>,
    /// When the expressions were last handed out to be resolved, and the fingerprint of the topics then.
    resolving: Option<(CoordinatorMonotonicMs, u64)>,
    writes: Writes,
}

/// What follows from the members, kept so that a request need not visit all of them.
#[derive(Default)]
struct Counts {
    /// The members that hold each partition. It exceeds 1 only within the replay of a compacted log.
    holders: HashMap<Partition, usize>,
    statics: BTreeMap<String, Rc<str>>,
    /// Members with equal interests share one.
    interests: BTreeMap<Rc<Interest>, usize>,
    /// The names of all of `interests`, and the number of those that have each name or expression.
    names_total: usize,
    names: BTreeMap<String, usize>,
    expressions: BTreeMap<String, usize>,
    assignors: BTreeMap<String, usize>,
    classic_members: usize,
    classic_protocols: BTreeMap<String, usize>,
}

impl ConsumerGroup {
    fn new(id: Rc<str>) -> Box<Self> {
        Box::new(Self {
            id,
            epoch: FIRST_EPOCH,
            metadata_hash: 0,
            assignment_epoch: FIRST_EPOCH,
            assigned_at: None,
            members: BTreeMap::new(),
            targets: BTreeMap::new(),
            resolved: BTreeMap::new(),
            has_topics_record: false,
            counts: Counts::default(),
            checked_version: None,
            resolving: None,
            writes: Writes::default(),
        })
    }

    /// Applies a change, and queues its record.
    fn record(&mut self, change: Change) {
        self.writes.queue(change.encode(&self.id));
        self.apply(change);
    }

    /// After compaction any record may be the first of its member, and a tombstone may name nothing.
    fn apply(&mut self, change: Change) {
        match change {
            Change::Epoch(value) => (self.epoch, self.metadata_hash) = value.unwrap_or((0, 0)),
            Change::NoTopics => self.has_topics_record = false,
            Change::Topics => self.has_topics_record = true,
            Change::Subscription(id, Some(mut subscription)) => {
                let member = self.members.entry(id.clone()).or_default();
                self.counts.add(&id, &mut subscription);
                if let Some(old) = member.subscription.replace(subscription) {
                    self.counts.remove(&id, &old, member.subscription.as_ref());
                }
            }
            Change::Subscription(id, None) => {
                self.apply(Change::Current(id.clone(), None));
                if let Some(old) = self.members.remove(&id).and_then(|it| it.subscription) {
                    self.counts.remove(&id, &old, None);
                }
            }
            Change::AssignmentEpoch(value) => {
                (self.assignment_epoch, self.assigned_at) = value.unwrap_or((-1, None));
            }
            Change::Target(id, Some(target)) => drop(self.targets.insert(id, target)),
            Change::Target(id, None) => drop(self.targets.remove(&id)),
            Change::Current(id, None) if !self.members.contains_key(&id) => {}
            Change::Current(id, current) => {
                let member = self.members.entry(id).or_default();
                let old = std::mem::replace(&mut member.current, current.unwrap_or_default());
                self.counts.replace_held(&old, &member.current);
            }
            Change::Expression(text, Some(resolved)) => drop(self.resolved.insert(text, resolved)),
            Change::Expression(text, None) => drop(self.resolved.remove(&text)),
        }
    }

    pub(super) fn len(&self) -> usize {
        self.members.len()
    }

    /// Whether a member subscribes to a topic, by name or by expression.
    pub(super) fn subscribes(&self, topic: &str) -> bool {
        self.counts.names.contains_key(topic)
            || self.resolved.values().any(|it| it.topics.contains(topic))
    }

    fn has_interest_in(&self, interest: &Interest, topic: &str) -> bool {
        let resolved = self.resolved.get(&interest.expression);
        interest.names.contains(topic) || resolved.is_some_and(|it| it.topics.contains(topic))
    }

    fn target(&self, member: &str) -> &[Partition] {
        self.targets.get(member).map_or(&[], Vec::as_slice)
    }

    fn is_settled(&self, member: &Member) -> bool {
        member.current.progress == Progress::Stable && member.current.epoch == self.assignment_epoch
    }
}

impl Counts {
    fn add(&mut self, id: &Rc<str>, subscription: &mut Subscription) {
        if let Some(instance) = &subscription.instance {
            self.statics.insert(instance.clone(), id.clone());
        }
        match self.interests.get_key_value(&subscription.interest) {
            Some((shared, _)) => subscription.interest = shared.clone(),
            None => {
                let interest = &subscription.interest;
                self.names_total += interest.names.len();
                increment(&mut self.names, &interest.names);
                increment(&mut self.expressions, interest.expression());
            }
        }
        increment(&mut self.interests, [&subscription.interest]);
        increment(&mut self.assignors, &subscription.assignor);
        self.classic_members += usize::from(subscription.classic.is_some());
        increment(
            &mut self.classic_protocols,
            subscription.classic_protocols(),
        );
    }

    fn remove(&mut self, id: &str, old: &Subscription, new: Option<&Subscription>) {
        if let Some(instance) = &old.instance
            && new.is_none_or(|it| it.instance != old.instance)
            && self.statics.get(instance).is_some_and(|it| **it == *id)
        {
            self.statics.remove(instance);
        }
        decrement(&mut self.interests, [&old.interest]);
        if !self.interests.contains_key(&old.interest) {
            self.names_total -= old.interest.names.len();
            decrement(&mut self.names, &old.interest.names);
            decrement(&mut self.expressions, old.interest.expression());
        }
        decrement(&mut self.assignors, &old.assignor);
        self.classic_members -= usize::from(old.classic.is_some());
        decrement(&mut self.classic_protocols, old.classic_protocols());
    }

    fn replace_held(&mut self, old: &Current, new: &Current) {
        for partition in new.held() {
            *self.holders.entry(*partition).or_default() += 1;
        }
        for partition in old.held() {
            let count = self.holders.get_mut(partition).expect("it was counted");
            *count -= 1;
            if *count == 0 {
                self.holders.remove(partition);
            }
        }
    }
}

fn increment<'a, K: Ord + Clone + 'a>(
    counts: &mut BTreeMap<K, usize>,
    keys: impl IntoIterator<Item = &'a K>,
) {
    for key in keys {
        *counts.entry(key.clone()).or_default() += 1;
    }
}

fn decrement<'a, K: Ord + 'a>(
    counts: &mut BTreeMap<K, usize>,
    keys: impl IntoIterator<Item = &'a K>,
) {
    for key in keys {
        let count = counts.get_mut(key).expect("it was counted");
        *count -= 1;
        if *count == 0 {
            counts.remove(key);
        }
    }
}

impl GroupCoordinator {
    /// Returns whether the record is one of a consumer group.
    pub(super) fn replay_consumer_record(
        &mut self,
        key: &[u8],
        value: Option<&[u8]>,
    ) -> Result<bool, CoordinatorReplayError> {
        let Some((id, change)) = Change::decode(key, value)? else {
            return Ok(false);
        };
        if matches!(change, Change::Epoch(None)) {
            self.consumer_groups.remove(&id);
        } else if let Some(group) = self.consumer_groups.get_mut(&id) {
            group.apply(change);
        } else if value.is_some() {
            let mut group = ConsumerGroup::new(id);
            group.apply(change);
            self.install_consumer_group(group);
        }
        Ok(true)
    }

    /// Starts the members' timers after the replay.
    pub(super) fn begin_consumer_groups(&mut self, now: CoordinatorTime, out: &mut GroupActions) {
        for id in self.consumer_groups.keys().cloned().collect::<Vec<_>>() {
            self.change_consumer_group(now, &id, out, |group, context| {
                for member in group.members.keys().cloned().collect::<Vec<_>>() {
                    group.renew_session(&member, context);
                    if group.members[&member].current.progress == Progress::Unrevoked {
                        group.await_progress(&member, context);
                    }
                }
            });
        }
    }

    /// The group replaces a classic one of its name, whose offsets stay.
    fn install_consumer_group(&mut self, group: Box<ConsumerGroup>) {
        let entry = self.groups.entry(group.id.clone()).or_default();
        entry.offsets = std::mem::take(entry).offsets;
        self.consumer_groups.insert(group.id.clone(), group);
    }

    /// Calls `change` with an existing group, and then appends its records.
    fn change_consumer_group<T>(
        &mut self,
        now: CoordinatorTime,
        id: &str,
        out: &mut GroupActions,
        change: impl FnOnce(&mut ConsumerGroup, &mut GroupEventContext<'_>) -> T,
    ) -> T {
        let (id, mut group) = self
            .consumer_groups
            .remove_entry(id)
            .expect("an existing group");
        let (_, mut context) = self.with_context(now, out);
        let result = change(&mut group, &mut context);
        group.flush(&mut context);
        self.consumer_groups.insert(id, group);
        result
    }
}
