//! Takes the members and their partitions from the description of a group of any type.

use std::collections::BTreeMap;

use client::{
    ClientTopicPartition, GroupMemberDescription, assigned_partitions_of, share_groups,
    streams_groups,
};
use logging::text::Quoted;
use protocol::messages::list_groups::ListedGroup;
use protocol::messages::{
    consumer_group_describe, describe_groups, share_group_describe, streams_group_describe,
};

use super::describe::GroupDescription;
use super::{MemberTasks, WebConsoleGroupDetails};
use crate::cluster::metadata::WebConsoleClusterMetadata;
use crate::cluster::{WebConsoleClusterAccessContext, WebConsolePartitionMap};

/// The assigned partitions of one group, which then cannot displace all others.
const ASSIGNED_OF_GROUP_MAX: usize = 100_000;

/// Limits the assigned partitions of a group.
struct AssignmentBudget {
    left: usize,
    is_exceeded: bool,
}

impl AssignmentBudget {
    fn take(
        &mut self,
        mut assigned: impl Iterator<Item = ClientTopicPartition>,
    ) -> Vec<ClientTopicPartition> {
        let taken: Vec<_> = assigned.by_ref().take(self.left).collect();
        self.left -= taken.len();
        self.is_exceeded |= assigned.next().is_some();
        taken
    }
}

impl WebConsoleClusterAccessContext<'_> {
    /// The group without its offsets. Keeps the assigned partitions of the topics that the user may describe.
    pub(super) fn details_of(
        &self,
        listed: &ListedGroup<'_>,
        description: GroupDescription,
        coordinator: i32,
        metadata: &WebConsoleClusterMetadata,
    ) -> WebConsoleGroupDetails {
        let mut details = WebConsoleGroupDetails {
            name: listed.group_id.to_string(),
            state: listed.group_state.to_string(),
            protocol_type: listed.protocol_type.to_string(),
            group_type: listed.group_type.to_ascii_lowercase(),
            assignor: String::new(),
            coordinator,
            members: Vec::new(),
            committed: WebConsolePartitionMap::new(),
            share_lags: WebConsolePartitionMap::new(),
            tasks: BTreeMap::new(),
        };
        let mut budget = AssignmentBudget {
            left: ASSIGNED_OF_GROUP_MAX,
            is_exceeded: false,
        };
        match description {
            GroupDescription::Classic(it) => details.add_classic(it, metadata, &mut budget),
            GroupDescription::Consumer(it) => details.add_consumer(it, metadata, &mut budget),
            GroupDescription::Share(it) => details.add_share(it, metadata, &mut budget),
            GroupDescription::Streams(it) => details.add_streams(it, metadata, &mut budget),
            GroupDescription::Listed => {}
        }
        if budget.is_exceeded {
            self.warn(format!(
                "The group {} has more than {ASSIGNED_OF_GROUP_MAX} assigned partitions. The others \
                 are left out.",
                Quoted(&details.name)
            ));
        }
        details
    }
}

impl WebConsoleGroupDetails {
    fn add_classic(
        &mut self,
        group: describe_groups::DescribedGroup<'static>,
        metadata: &WebConsoleClusterMetadata,
        budget: &mut AssignmentBudget,
    ) {
        // The assignments of other protocols, such as Kafka Connect's, have another format.
        let is_shown =
            |topic: &str| group.protocol_type == "consumer" && metadata.topics.contains_key(topic);
        let members = group.members.iter().map(|member| GroupMemberDescription {
            id: member.member_id.to_string(),
            instance_id: member.group_instance_id.as_deref().map(str::to_owned),
            client_id: member.client_id.to_string(),
            host: member.client_host.to_string(),
            assignment: budget.take(assigned_partitions_of(&member.member_assignment, is_shown)),
            progress: None,
        });
        self.members = members.collect();
        self.state = group.group_state.into_owned();
        self.protocol_type = group.protocol_type.into_owned();
        self.assignor = group.protocol_data.into_owned();
    }

    fn add_consumer(
        &mut self,
        group: consumer_group_describe::DescribedGroup<'static>,
        metadata: &WebConsoleClusterMetadata,
        budget: &mut AssignmentBudget,
    ) {
        let members = group.members.iter().map(|member| {
            let topics = member.assignment.topic_partitions.iter();
            let assigned = topics
                .filter(|it| metadata.topics.contains_key(&*it.topic_name))
                .flat_map(|topic| {
                    let indexes = topic.partitions.iter();
                    indexes.map(|index| ClientTopicPartition::new(&*topic.topic_name, *index))
                });
            GroupMemberDescription {
                id: member.member_id.to_string(),
                instance_id: member.instance_id.as_deref().map(str::to_owned),
                client_id: member.client_id.to_string(),
                host: member.client_host.to_string(),
                assignment: budget.take(assigned),
                progress: None,
            }
        });
        self.members = members.collect();
        self.state = group.group_state.into_owned();
        self.assignor = group.assignor_name.into_owned();
    }

    fn add_share(
        &mut self,
        group: share_group_describe::DescribedGroup<'static>,
        metadata: &WebConsoleClusterMetadata,
        budget: &mut AssignmentBudget,
    ) {
        let members = group.members.iter().map(|member| {
            let assigned = share_groups::partitions_of(member);
            GroupMemberDescription {
                id: member.member_id.to_string(),
                instance_id: None,
                client_id: member.client_id.to_string(),
                host: member.client_host.to_string(),
                assignment: budget.take(assigned.filter(|at| exists(metadata, at))),
                progress: None,
            }
        });
        self.members = members.collect();
        self.state = group.group_state.into_owned();
        self.assignor = group.assignor_name.into_owned();
    }

    fn add_streams(
        &mut self,
        group: streams_group_describe::DescribedGroup<'static>,
        metadata: &WebConsoleClusterMetadata,
        budget: &mut AssignmentBudget,
    ) {
        let members = group.members.iter().map(|member| {
            let assigned = streams_groups::partitions_of(&group, member);
            GroupMemberDescription {
                id: member.member_id.to_string(),
                instance_id: member.instance_id.as_deref().map(str::to_owned),
                client_id: member.client_id.to_string(),
                host: member.client_host.to_string(),
                assignment: budget.take(assigned.filter(|at| exists(metadata, at))),
                progress: None,
            }
        });
        self.members = members.collect();
        self.state = group.group_state.into_owned();
        for member in group.members {
            let tasks = MemberTasks {
                process_id: member.process_id.into_owned(),
                active: member.assignment.active_tasks,
                standby: member.assignment.standby_tasks,
            };
            self.tasks.insert(member.member_id.into_owned(), tasks);
        }
    }
}

fn exists(metadata: &WebConsoleClusterMetadata, at: &ClientTopicPartition) -> bool {
    let topic = metadata.topics.get(&at.topic);
    topic.is_some_and(|it| (0..it.partitions.len() as i32).contains(&at.partition))
}
