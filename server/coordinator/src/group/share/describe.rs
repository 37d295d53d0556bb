//! ShareGroupDescribe, and the partitions that DescribeShareGroupOffsets reports.

use std::borrow::Cow;
use std::collections::BTreeMap;

use protocol::ids::Uuid;
use protocol::messages::share_group_describe::{
    Assignment, DescribedGroup, Member, TopicPartitions as AssignedTopic,
};

use super::{Share, assign};
use crate::group::GroupCoordinator;
use crate::group::modern::by_topic;
use crate::group::request::Refusal;

/// The partitions of a topic in which a share group has a position.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct TopicPartitions {
    /// Those for which the share coordinators have state, ascending.
    pub initialized: Vec<i32>,
    /// Those that the topic has got since, ascending. They have no state until a member reads the topic, and then begin at 0.
    pub added: Vec<i32>,
}

impl GroupCoordinator {
    pub(in crate::group) fn describe_share_group(
        &self,
        id: &str,
    ) -> Result<DescribedGroup<'static>, Refusal> {
        let group = self.find::<Share>(id)?;
        let named = |(topic_id, partitions)| {
            Some(AssignedTopic {
                topic_id,
                topic_name: self.cluster.topic_name(topic_id)?.into(),
                partitions,
            })
        };
        let members = group.members.iter().map(|(id, member)| {
            let said = member.subscription.clone().unwrap_or_default();
            let topics = by_topic(member.current.assigned.keys()).into_iter();
            Member {
                member_id: id.to_string().into(),
                rack_id: said.rack.map(Cow::Owned),
                member_epoch: member.current.epoch,
                client_id: said.client_id.into(),
                client_host: said.client_host.into(),
                subscribed_topic_names: said.names.iter().cloned().map(Cow::Owned).collect(),
                assignment: Assignment {
                    topic_partitions: topics.filter_map(named).collect(),
                },
            }
        });
        Ok(DescribedGroup {
            group_id: id.to_owned().into(),
            group_state: group.state().name().into(),
            group_epoch: group.epoch,
            assignment_epoch: group.assignment_epoch,
            assignor_name: assign::NAME.into(),
            members: members.collect(),
            ..Default::default()
        })
    }

    pub(in crate::group) fn share_partitions(&self, id: &str) -> BTreeMap<Uuid, TopicPartitions> {
        let group = self.find::<Share>(id).into_iter();
        let topics = group.flat_map(|it| &it.kind.partitions).map(|(id, state)| {
            let topic = self.cluster.topic(&state.name).filter(|it| it.id == *id);
            let partitions = TopicPartitions {
                initialized: state.initialized.iter().copied().collect(),
                added: state.added(topic.map_or(0, |it| it.partitions)).collect(),
            };
            (*id, partitions)
        });
        topics
            .filter(|(_, it)| !it.initialized.is_empty() || !it.added.is_empty())
            .collect()
    }
}
