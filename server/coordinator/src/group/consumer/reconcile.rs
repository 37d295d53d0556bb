//! Raises the group's epoch, computes its target, and moves a member one step towards it.

use std::collections::{BTreeSet, HashMap, HashSet};
use std::rc::Rc;
use std::sync::Arc;

use super::assign::Candidate;
use super::member::{Held, Interest};
use super::{Assignor, Change, Cluster, ConsumerGroup, Own, Partition, Settings};
use crate::group::cluster::{Topic, TopicSnapshot, group_hash};
use crate::group::context::GroupEventContext;
use crate::group::logged_events::{RebalanceCause, RebalanceCauseKind};
use crate::group::modern::{Progress, owns_any};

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
        if !self.sees_new_metadata(context.cluster) && cause.is_none() {
            return;
        }
        let hash = self.topics_hash(context.cluster);
        let of_topics =
            || (hash != self.basis).then(|| RebalanceCauseKind::TopicsChanged.by(member));
        if let Some(cause) = cause.or_else(of_topics) {
            self.raise_epoch(hash, cause, context);
        }
        if self.kind.has_topics_record {
            self.record(Change::Own(Own::NoTopics));
        }
    }

    pub(super) fn topics_hash(&self, cluster: &dyn Cluster) -> i64 {
        let names: BTreeSet<_> = self.names().collect();
        group_hash(cluster, names.into_iter().map(String::as_str))
    }

    /// The one that most members name.
    pub(super) fn assignor(&self, settings: &Settings) -> Assignor {
        let votes = |it: &&Assignor| self.kind.counts.assignors.get(it.name());
        let best = settings.assignors.iter().rev().max_by_key(votes);
        best.copied().unwrap_or(Assignor::Uniform)
    }

    /// Begins to compute the target if it is behind the epoch, and the last one is old enough.
    pub(super) fn update_target(&mut self, context: &mut GroupEventContext<'_>) {
        if !self.is_target_due(context) {
            return;
        }
        // Static members first, so that one which returns under another id gets the same ranges.
        let mut members: Vec<_> = self.members.iter().collect();
        members.sort_by_key(|(_, it)| {
            let instance = it.subscription.as_ref().and_then(|it| it.instance.as_ref());
            (instance.is_none(), instance)
        });
        let (mut interests, mut by_interest) = (Vec::new(), HashMap::new());
        let classes = Vec::from_iter(members.iter().map(|(_, member)| {
            let shared = member.subscription.as_ref().map(|it| &it.interest);
            *by_interest
                .entry(shared.map(Arc::as_ptr))
                .or_insert_with(|| {
                    let interest = member.interest();
                    let resolved = self.kind.resolved.get(&interest.expression);
                    interests.push((interest, resolved.map(|it| it.topics.clone())));
                    interests.len() - 1
                })
        }));
        let assignor = self.assignor(&context.settings.consumer);
        let snapshot = context.cluster.snapshot();
        let assign = move |former: &[&[Partition]]| {
            let topics = interests
                .iter()
                .map(|(interest, matched)| topics_of(interest, matched.as_deref(), &snapshot));
            let candidates = classes.into_iter().zip(former);
            let candidates = candidates.map(|(class, target)| Candidate { class, target });
            assignor.assign(&Vec::from_iter(topics), &Vec::from_iter(candidates))
        };
        let size = self.subscribed_total()
            + count_partitions(context.cluster, self.names(), context.settings.steps_max);
        let ids = members.into_iter().map(|(id, _)| id.clone()).collect();
        self.compute_targets(ids, size, assign, context);
    }

    /// The named and the matched topics, which may repeat.
    fn names(&self) -> impl Iterator<Item = &String> {
        let matched = self.kind.resolved.values().flat_map(|it| &*it.topics);
        self.kind.counts.names.keys().chain(matched)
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
        let topics: HashSet<_> = old
            .assigned
            .keys()
            .chain(self.target(id))
            .map(|it| it.0)
            .collect();
        let is_wanted = |topic: &_| {
            let name = context.cluster.topic_name(*topic);
            name.is_some_and(|name| self.kind.has_interest_in(&interest, &name))
        };
        let wanted: HashSet<_> = topics.into_iter().filter(is_wanted).collect();
        let new = if old.is_blocked(owned) || self.is_settled(member) {
            let (assigned, dropped): (Held, Held) = old
                .assigned
                .iter()
                .partition(|(it, _)| wanted.contains(&it.0));
            if dropped.is_empty() || !has_new_interest {
                return false;
            }
            let revoking: Held = old.revoking.clone().into_iter().chain(dropped).collect();
            match owns_any(owned, &revoking) {
                true => old.step(old.epoch, Progress::Unrevoked, assigned, revoking),
                false => old.step(old.epoch, old.progress, assigned, old.revoking.clone()),
            }
        } else {
            let target: BTreeSet<_> = self
                .target(id)
                .iter()
                .filter(|it| wanted.contains(&it.0))
                .collect();
            // It does not wait for a partition that it was revoking itself.
            old.towards(target, self.assignment_epoch, owned, |it| {
                (self.is_free(it) || old.held_since(it).is_some()).then_some(self.assignment_epoch)
            })
        };
        self.set_current(id, new, context)
    }

    pub(super) fn is_free(&self, partition: &Partition) -> bool {
        !self.kind.counts.holders.contains_key(partition)
    }
}

fn topics_of(
    interest: &Interest,
    matched: Option<&BTreeSet<String>>,
    snapshot: &TopicSnapshot,
) -> Vec<Topic> {
    let matched = matched.into_iter().flatten();
    let others = matched.filter(|it| !interest.names.contains(*it));
    let names = interest.names.iter().chain(others);
    names.filter_map(|name| snapshot(name)).collect()
}

/// The partitions of these topics, as a measure of an assignor's work. The count ends once it exceeds `enough`.
fn count_partitions<'a>(
    cluster: &dyn Cluster,
    names: impl Iterator<Item = &'a String>,
    enough: usize,
) -> usize {
    let mut count = 0;
    for name in names {
        // A name without a topic takes a step too.
        count += cluster.topic(name).map_or(1, |it| it.partitions as usize);
        if count > enough {
            break;
        }
    }
    count
}
