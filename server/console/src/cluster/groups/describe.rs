//! Gets the state and the members of listed groups, with the request that fits each group's type.

use std::collections::BTreeMap;

use client::{
    ClientResult, ClientTopicPartition, GroupMemberDescription, ToolClientError,
    assigned_partitions_of,
};
use protocol::error::ErrorCode;
use protocol::messages::consumer_group_describe::{self, ConsumerGroupDescribeRequest};
use protocol::messages::describe_groups::{self, DescribeGroupsRequest};
use protocol::messages::list_groups::ListedGroup;
use server::logging::text::Quoted;

use super::WebConsoleGroupDetails;
use crate::cluster::metadata::WebConsoleClusterMetadata;
use crate::cluster::{WebConsoleClusterAccessContext, WebConsolePartitionMap};

/// The assigned partitions of one group, which then cannot displace all others.
const ASSIGNED_OF_GROUP_MAX: usize = 100_000;

/// What a coordinator has returned about a group.
pub(super) enum GroupDescription {
    Classic(describe_groups::DescribedGroup<'static>),
    Consumer(consumer_group_describe::DescribedGroup<'static>),
    /// The user may describe the group, but only the list says something about it.
    Listed,
}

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
    /// Leaves out the groups that the user may not describe.
    pub(super) fn describe_groups<'a>(
        &self,
        broker: i32,
        listed: &'a [ListedGroup<'static>],
    ) -> ClientResult<Vec<(&'a ListedGroup<'static>, GroupDescription)>> {
        let mut found = self.describe_consumer_groups(broker, listed)?;
        let others = listed
            .iter()
            .filter(|it| !found.contains_key(&*it.group_id));
        let request = DescribeGroupsRequest {
            groups: others.map(|it| it.group_id.as_ref().into()).collect(),
            include_authorized_operations: false,
        };
        if !request.groups.is_empty() {
            for group in self.send(broker, &request)?.groups {
                if self.is_usable(broker, group.error_code) {
                    found.insert(group.group_id.to_string(), GroupDescription::Classic(group));
                }
            }
        }
        let described = listed.iter().filter_map(|listed| {
            let is_classic = listed.group_type.is_empty() || has_type(listed, "classic");
            Some(match found.remove(&*listed.group_id)? {
                // DescribeGroups says this of all groups that are not classic.
                GroupDescription::Classic(it) if it.group_state == "Dead" && !is_classic => {
                    (listed, GroupDescription::Listed)
                }
                description => (listed, description),
            })
        });
        Ok(described.collect())
    }

    /// A group with an error is left to DescribeGroups. It may have become classic, or have a topic that the user may not
    /// describe.
    fn describe_consumer_groups(
        &self,
        broker: i32,
        listed: &[ListedGroup<'_>],
    ) -> ClientResult<BTreeMap<String, GroupDescription>> {
        let of_type = listed.iter().filter(|it| has_type(it, "consumer"));
        let request = ConsumerGroupDescribeRequest {
            group_ids: of_type.map(|it| it.group_id.as_ref().into()).collect(),
            include_authorized_operations: false,
        };
        let mut found = BTreeMap::new();
        if request.group_ids.is_empty() {
            return Ok(found);
        }
        let groups = match self.send(broker, &request) {
            Err(ToolClientError::Unsupported { .. }) => return Ok(found),
            response => response?.groups,
        };
        for group in groups {
            if group.error_code == ErrorCode::None.code() {
                found.insert(
                    group.group_id.to_string(),
                    GroupDescription::Consumer(group),
                );
            } else if group.error_code == ErrorCode::TopicAuthorizationFailed.code() {
                self.warn("The members of some groups are missing: they read topics that you may not describe.".to_owned());
            }
        }
        Ok(found)
    }

    /// Whether a group's part of a response has no error.
    pub(super) fn is_usable(&self, broker: i32, error_code: i16) -> bool {
        match ToolClientError::check(error_code, None) {
            Ok(()) => true,
            // A user who may describe the cluster is given the names of all groups.
            Err(error) if error.code() == Some(ErrorCode::GroupAuthorizationFailed) => false,
            Err(error) => {
                self.warn_about_broker(broker, "all its groups", &error);
                false
            }
        }
    }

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
        };
        let mut budget = AssignmentBudget {
            left: ASSIGNED_OF_GROUP_MAX,
            is_exceeded: false,
        };
        let is_shown = |topic: &str| metadata.topics.contains_key(topic);
        match description {
            GroupDescription::Classic(group) => {
                // The assignments of other protocols, such as Kafka Connect's, have another format.
                let is_shown = |topic: &str| group.protocol_type == "consumer" && is_shown(topic);
                let members = group.members.iter().map(|member| GroupMemberDescription {
                    id: member.member_id.to_string(),
                    instance_id: member.group_instance_id.as_deref().map(str::to_owned),
                    client_id: member.client_id.to_string(),
                    host: member.client_host.to_string(),
                    assignment: budget
                        .take(assigned_partitions_of(&member.member_assignment, is_shown)),
                    progress: None,
                });
                details.members = members.collect();
                details.state = group.group_state.into_owned();
                details.protocol_type = group.protocol_type.into_owned();
                details.assignor = group.protocol_data.into_owned();
            }
            GroupDescription::Consumer(group) => {
                let members = group.members.iter().map(|member| {
                    let topics = member.assignment.topic_partitions.iter();
                    let assigned = topics
                        .filter(|it| is_shown(&it.topic_name))
                        .flat_map(|topic| {
                            let indexes = topic.partitions.iter();
                            indexes
                                .map(|index| ClientTopicPartition::new(&*topic.topic_name, *index))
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
                details.members = members.collect();
                details.state = group.group_state.into_owned();
                details.assignor = group.assignor_name.into_owned();
            }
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

fn has_type(group: &ListedGroup<'_>, name: &str) -> bool {
    group.group_type.eq_ignore_ascii_case(name)
}
