//! Raises the group's epoch, computes its target, and moves a member one step towards it.
//!
//! Example: A has partitions 0 and 1 at epoch 2, and B joins. The target of epoch 3 gives 1 to B. B takes epoch 3 without
//! partitions, and is Unreleased. A stays at epoch 2, is told that it has only 0, and is Unrevoked. Once A lists only 0 it
//! takes epoch 3, and B's next heartbeat gets 1. So each new owner has a higher epoch than the former one had.

use std::collections::{BTreeSet, HashMap, HashSet};
use std::rc::Rc;

use super::assign::Candidate;
use super::cluster::group_hash;
use super::member::{Current, Held, Interest, Progress};
use super::record::Change;
use super::{Assignor, Cluster, ConsumerGroup, Partition, Settings, State};
use crate::group::context::GroupEventContext;
use crate::group::logged_events::{RebalanceCause, RebalanceCauseKind, RebalanceEvent};

/// The partitions that a member says it owns; `None` if it has not said.
pub(super) type Owned<'a> = Option<&'a [Partition]>;

impl ConsumerGroup {
    /// Raises the epoch for a `cause`, or if the subscribed topics have changed.
    pub(super) fn update_epoch(
        &mut self,
        member: &str,
        cause: Option<RebalanceCause>,
        context: &mut GroupEventContext<'_>,
    ) {
        let version = Some(context.cluster.version());
        if cause.is_none() && self.checked_version == version {
            return;
        }
        self.checked_version = version;
        let hash = self.topics_hash(context.cluster);
        let of_topics =
            || (hash != self.metadata_hash).then(|| RebalanceCauseKind::TopicsChanged.by(member));
        if let Some(cause) = cause.or_else(of_topics) {
            self.record(Change::Epoch(Some((self.epoch.saturating_add(1), hash))));
            self.report(RebalanceEvent::Rebalance(cause), context);
        }
        if self.has_topics_record {
            self.record(Change::NoTopics);
        }
    }

    pub(super) fn topics_hash(&self, cluster: &dyn Cluster) -> i64 {
        let matched = self.resolved.values().flat_map(|it| &it.topics);
        let names: BTreeSet<_> = self.counts.names.keys().chain(matched).collect();
        group_hash(cluster, names.into_iter())
    }

    /// The one that most members name.
    pub(super) fn assignor(&self, settings: &Settings) -> Assignor {
        let votes = |it: &&Assignor| self.counts.assignors.get(it.name());
        let best = settings.assignors.iter().rev().max_by_key(votes);
        best.copied().unwrap_or(Assignor::Uniform)
    }

    /// Computes the target if it is behind the epoch, and the last one is old enough.
    pub(super) fn update_target(&mut self, context: &GroupEventContext<'_>) {
        let is_recent = || {
            let interval_ms = context.cluster.timing(&self.id).assignment_interval_ms;
            self.assigned_at
                .is_some_and(|it| it.age_ms(context.now) < interval_ms.into())
        };
        if self.assignment_epoch >= self.epoch || is_recent() {
            return;
        }
        // Static members first, so that one which returns under another id gets the same ranges.
        let mut members: Vec<_> = self.members.iter().collect();
        members.sort_by_key(|(_, it)| {
            let instance = it.subscription.as_ref().and_then(|it| it.instance.as_ref());
            (instance.is_none(), instance)
        });
        let (mut classes, mut class_of, mut candidates) = (Vec::new(), HashMap::new(), Vec::new());
        for (id, member) in &members {
            let interest = member.subscription.as_ref().map(|it| &it.interest);
            let class = *class_of.entry(interest.map(Rc::as_ptr)).or_insert_with(|| {
                classes.push(self.topics_of(&member.interest(), context.cluster));
                classes.len() - 1
            });
            candidates.push(Candidate {
                class,
                target: self.target(id),
            });
        }
        let targets = self
            .assignor(&context.settings.consumer)
            .assign(&classes, &candidates);
        let changed = members
            .iter()
            .zip(targets)
            .filter(|((id, _), target)| self.targets.get(*id) != Some(target));
        let changes: Vec<_> = changed
            .map(|((id, _), target)| Change::Target((*id).clone(), Some(target)))
            .collect();
        changes.into_iter().for_each(|it| self.record(it));
        self.record(Change::AssignmentEpoch(Some((
            self.epoch,
            Some(context.now.stamp()),
        ))));
    }

    fn topics_of(&self, interest: &Interest, cluster: &dyn Cluster) -> Vec<super::Topic> {
        let matched = self
            .resolved
            .get(&interest.expression)
            .into_iter()
            .flat_map(|it| &it.topics);
        let names = interest
            .names
            .iter()
            .chain(matched.filter(|it| !interest.names.contains(*it)));
        names.filter_map(|name| cluster.topic(name)).collect()
    }

    /// Moves a member, if it can take a step. Returns whether it has changed.
    pub(super) fn reconcile(
        &mut self,
        id: &Rc<str>,
        owned: Owned<'_>,
        has_new_interest: bool,
        context: &mut GroupEventContext<'_>,
    ) -> bool {
        let member = &self.members[id];
        if self.is_settled(member) && !has_new_interest {
            return false;
        }
        let (old, interest) = (&member.current, member.interest());
        let owns_any = |held: &Held| {
            owned.map_or(!held.is_empty(), |it| {
                it.iter().any(|it| held.contains_key(it))
            })
        };
        let topics: HashSet<_> = old
            .assigned
            .keys()
            .chain(self.target(id))
            .map(|it| it.0)
            .collect();
        let is_wanted = |topic: &_| {
            let name = context.cluster.topic_name(*topic);
            name.is_some_and(|name| self.has_interest_in(&interest, &name))
        };
        let wanted: HashSet<_> = topics.into_iter().filter(is_wanted).collect();
        let is_blocked =
            old.progress == Progress::Unrevoked && (owned.is_none() || owns_any(&old.revoking));
        let new = if is_blocked || self.is_settled(member) {
            let (assigned, dropped): (Held, Held) = old
                .assigned
                .iter()
                .partition(|(it, _)| wanted.contains(&it.0));
            if dropped.is_empty() || !has_new_interest {
                return false;
            }
            let revoking: Held = old.revoking.clone().into_iter().chain(dropped).collect();
            match owns_any(&revoking) {
                true => step(old, old.epoch, Progress::Unrevoked, assigned, revoking),
                false => step(old, old.epoch, old.progress, assigned, old.revoking.clone()),
            }
        } else {
            let target: BTreeSet<_> = self
                .target(id)
                .iter()
                .filter(|it| wanted.contains(&it.0))
                .collect();
            let (assigned, revoking): (Held, Held) =
                old.assigned.iter().partition(|(it, _)| target.contains(it));
            match owns_any(&revoking) {
                true => step(old, old.epoch, Progress::Unrevoked, assigned, revoking),
                false => self.with_free_partitions(old, assigned, target),
            }
        };
        if new == *old {
            return false;
        }
        self.record(Change::Current(id.clone(), Some(new)));
        if self.state() == State::Stable {
            self.report(
                RebalanceEvent::Stable {
                    members: self.len(),
                },
                context,
            );
        }
        true
    }

    /// The member takes the target's epoch. It does not wait for a partition that it was revoking itself.
    fn with_free_partitions(
        &self,
        old: &Current,
        mut assigned: Held,
        target: BTreeSet<&Partition>,
    ) -> Current {
        let mut progress = Progress::Stable;
        for partition in target {
            if self.is_free(partition) || old.held_since(partition).is_some() {
                assigned.entry(*partition).or_insert(self.assignment_epoch);
            } else {
                progress = Progress::Unreleased;
            }
        }
        step(old, self.assignment_epoch, progress, assigned, Held::new())
    }

    pub(super) fn is_free(&self, partition: &Partition) -> bool {
        !self.counts.holders.contains_key(partition)
    }
}

fn step(old: &Current, epoch: i32, progress: Progress, assigned: Held, revoking: Held) -> Current {
    Current {
        epoch,
        previous_epoch: old.epoch,
        progress,
        assigned,
        revoking,
    }
}
