//! ListGroups and DescribeGroups.

use std::borrow::Cow;

use protocol::error::ErrorCode;
use protocol::messages::describe_groups::{DescribedGroup, DescribedGroupMember};
use protocol::messages::list_groups::ListedGroup;

use super::groups::{Group, Protocol};
use super::request::{ListGroupsFilter, error_message};
use super::state::GroupState;
use super::{GroupCoordinator, State};
use crate::page::{GroupOrTxnListingPage, page_of};

/// The type of the groups of the classic protocol.
const CLASSIC: &str = "classic";
/// Value for "the client did not request authorized operations".
const OPERATIONS_NOT_ASKED: i32 = i32::MIN;

impl GroupCoordinator {
    /// One page of the groups that match the filter, starting after an id.
    pub(super) fn list(
        &self,
        filter: &ListGroupsFilter,
        after: Option<&str>,
    ) -> GroupOrTxnListingPage<ListedGroup<'static>> {
        let wanted = |names: &[String], name: &str| {
            names.is_empty() || names.iter().any(|wanted| wanted.eq_ignore_ascii_case(name))
        };
        page_of(&self.groups, after, |id, group| {
            let (kind, state, protocol_type) = match &group.protocol {
                Protocol::Classic(it) => (
                    CLASSIC,
                    it.state().name(),
                    it.protocol_type.as_deref().unwrap_or_default(),
                ),
                Protocol::Modern(it) => {
                    let kind = it.group_type().name();
                    (kind, it.state().name(), kind)
                }
            };
            // Kafka's filter knows this state only in the second spelling.
            let has_state = wanted(&filter.states, state)
                || state == State::NotReady.name() && wanted(&filter.states, "not_ready");
            let passes = !group.is_dead() && wanted(&filter.types, kind) && has_state;
            passes.then(|| ListedGroup {
                group_id: Cow::Owned(id.to_owned()),
                protocol_type: Cow::Owned(protocol_type.to_owned()),
                group_state: Cow::Borrowed(state),
                group_type: Cow::Borrowed(kind),
            })
        })
    }

    /// Describes a group and its members. Protocol metadata and assignments are returned only for a
    /// stable group. Any other than a classic group is Dead, with a message and without an error code.
    pub(super) fn describe(&self, id: &str) -> DescribedGroup<'static> {
        let mut described = DescribedGroup {
            error_code: ErrorCode::None.code(),
            group_id: Cow::Owned(id.to_owned()),
            group_state: Cow::Borrowed(GroupState::Dead.name()),
            authorized_operations: OPERATIONS_NOT_ASKED,
            ..Default::default()
        };
        let known = self.groups.get(id);
        let Some(group) = known.and_then(Group::classic) else {
            let cause = known.map_or("not found", |_| "is not a classic group");
            described.error_message = Some(error_message(format!("Group {id} {cause}.")));
            return described;
        };
        let protocol = match group.state() {
            GroupState::Stable => group.protocol.as_deref(),
            _ => None,
        };
        described.group_state = Cow::Borrowed(group.state().name());
        described.protocol_type = group.protocol_type.clone().unwrap_or_default().into();
        described.protocol_data = protocol.unwrap_or_default().to_owned().into();
        let members = group.members().map(|(id, member)| DescribedGroupMember {
            member_id: Cow::Owned(id.to_string()),
            group_instance_id: member.instance.clone().map(Cow::Owned),
            client_id: Cow::Owned(member.client_id.clone()),
            client_host: Cow::Owned(member.client_host.clone()),
            member_metadata: protocol
                .map_or(Vec::new(), |protocol| member.metadata(protocol).to_vec())
                .into(),
            member_assignment: protocol
                .map_or(Vec::new(), |_| member.assignment.clone())
                .into(),
        });
        described.members = members.collect();
        described
    }
}
