//! The state of a consumer group, and ConsumerGroupDescribe.

use std::borrow::Cow;
use std::collections::BTreeSet;

use protocol::messages::consumer_group_describe::{
    Assignment, DescribedGroup, Member, TopicPartitions,
};

use super::member::by_topic;
use super::{Cluster, ConsumerGroup, Partition};
use crate::group::GroupCoordinator;
use crate::group::request::error_message;

/// The state of a consumer group, which follows from its epochs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum State {
    /// It has no members.
    Empty,
    /// The target is older than the group's epoch.
    Assigning,
    /// A member has not reached its target.
    Reconciling,
    /// All members have.
    Stable,
}

impl State {
    /// All states, in the order of their declaration.
    pub const ALL: [State; 4] = [
        Self::Empty,
        Self::Assigning,
        Self::Reconciling,
        Self::Stable,
    ];

    /// The name in responses.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Empty => "Empty",
            Self::Assigning => "Assigning",
            Self::Reconciling => "Reconciling",
            Self::Stable => "Stable",
        }
    }
}

impl ConsumerGroup {
    pub(in crate::group) fn state(&self) -> State {
        if self.members.is_empty() {
            State::Empty
        } else if self.assignment_epoch < self.epoch {
            State::Assigning
        } else if self.members.values().all(|it| self.is_settled(it)) {
            State::Stable
        } else {
            State::Reconciling
        }
    }
}

impl GroupCoordinator {
    pub(in crate::group) fn describe_consumer_group(&self, id: &str) -> DescribedGroup<'static> {
        let group_id = Cow::Owned(id.to_owned());
        let Some(group) = self.consumer_groups.get(id) else {
            let refusal = self.not_a_consumer_group(id);
            return DescribedGroup {
                error_code: refusal.0.code(),
                error_message: Some(error_message(refusal.1)),
                group_id,
                ..Default::default()
            };
        };
        let members = group.members.iter().map(|(id, member)| {
            let said = member.subscription.clone().unwrap_or_default();
            Member {
                member_id: id.to_string().into(),
                instance_id: said.instance.map(Cow::Owned),
                rack_id: said.rack.map(Cow::Owned),
                member_epoch: member.current.epoch,
                client_id: said.client_id.into(),
                client_host: said.client_host.into(),
                subscribed_topic_names: said
                    .interest
                    .names
                    .iter()
                    .cloned()
                    .map(Cow::Owned)
                    .collect(),
                subscribed_topic_regex: Some(said.interest.expression.clone().into()),
                assignment: named(
                    member.current.held().collect::<BTreeSet<_>>(),
                    &*self.cluster,
                ),
                target_assignment: named(group.target(id), &*self.cluster),
                member_type: said.classic.is_none().into(),
            }
        });
        DescribedGroup {
            group_id,
            group_state: group.state().name().into(),
            group_epoch: group.epoch,
            assignment_epoch: group.assignment_epoch,
            assignor_name: group.assignor(&self.settings.consumer).name().into(),
            members: members.collect(),
            ..Default::default()
        }
    }
}

fn named<'a>(
    partitions: impl IntoIterator<Item = &'a Partition>,
    cluster: &dyn Cluster,
) -> Assignment<'static> {
    let topics = by_topic(partitions)
        .into_iter()
        .filter_map(|(topic_id, partitions)| {
            Some(TopicPartitions {
                topic_id,
                topic_name: cluster.topic_name(topic_id)?.into(),
                partitions,
            })
        });
    Assignment {
        topic_partitions: topics.collect(),
    }
}
