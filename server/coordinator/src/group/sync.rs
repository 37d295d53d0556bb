//! SyncGroup: the leader sends the assignments, which are recorded and then sent to all members.

use std::borrow::Cow;
use std::collections::HashMap;
use std::rc::Rc;

use protocol::error::ErrorCode;
use protocol::messages::sync_group::SyncGroupRequest;

use super::classic_group::ClassicGroup;
use super::groups::{classic, classic_with_id};
use super::join::validate_generation;
use super::logged_events::{RebalanceCauseKind, RebalanceEvent};
use super::pending_write::{GroupAssignmentWrite, PendingGroupWrite, generation_error};
use super::rebalance::{generation_record, prepare_if_possible, reject_syncs, send_assignment};
use super::state::GroupState;
use super::{GroupActions, GroupCoordinator};
use crate::state_machine::CoordinatorRequestId;
use crate::time::CoordinatorTime;

impl GroupCoordinator {
    /// Handles a SyncGroup request, which contains all assignments if sent by the leader.
    pub(super) fn sync(
        &mut self,
        now: CoordinatorTime,
        token: CoordinatorRequestId,
        request: SyncGroupRequest<'static>,
        out: &mut GroupActions,
    ) {
        let (groups, mut context) = self.with_context(now, out);
        let Some((id, group)) = classic_with_id(groups, &request.group_id) else {
            return context.reject_sync(token, ErrorCode::UnknownMemberId);
        };
        if let Err(error) = validate(group, &request) {
            return context.reject_sync(token, error);
        }
        let member_id: Rc<str> = (&*request.member_id).into();
        match group.state() {
            GroupState::Empty | GroupState::Dead => {
                context.reject_sync(token, ErrorCode::UnknownMemberId)
            }
            GroupState::PreparingRebalance => {
                context.reject_sync(token, ErrorCode::RebalanceInProgress)
            }
            GroupState::CompletingRebalance => {
                let member = group.member_mut(&member_id).expect("a validated member");
                if let Some(before) = member.syncing.replace(token) {
                    context.reject_sync(before, ErrorCode::RebalanceInProgress);
                }
                group.pending_sync.remove(&member_id);
                if group.is_leader(&member_id) {
                    let given = request.assignments.into_iter();
                    let assignments: HashMap<String, Vec<u8>> = given
                        .map(|one| (one.member_id.into_owned(), one.assignment.into_owned()))
                        .collect();
                    let record = generation_record(&id, group, |member| {
                        assignments.get(member).map_or(&[], |bytes| &**bytes)
                    });
                    let assignment = GroupAssignmentWrite {
                        group: id,
                        generation: group.generation,
                        assignments,
                    };
                    context.append_plain(vec![record], PendingGroupWrite::Assignment(assignment));
                }
            }
            GroupState::Stable => {
                group.pending_sync.remove(&member_id);
                send_assignment(&id, group, &member_id, token, &mut context);
            }
        }
    }

    /// Finishes the append of an assignment, which succeeded or failed.
    pub(super) fn finish_assignment(
        &mut self,
        now: CoordinatorTime,
        mut assignment: GroupAssignmentWrite,
        result: Result<(), ErrorCode>,
        out: &mut GroupActions,
    ) {
        let (groups, mut context) = self.with_context(now, out);
        let id = assignment.group;
        let Some(group) = classic(groups, &id) else {
            return;
        };
        // Another rebalance may have started meanwhile.
        let expected = group.state() == GroupState::CompletingRebalance;
        if !expected || group.generation != assignment.generation {
            return;
        }
        match result {
            Ok(()) => {
                for member in group.member_ids() {
                    let given = assignment.assignments.remove(&*member);
                    let state = group.existing_mut(&member);
                    state.assignment = given.unwrap_or_default();
                    if let Some(token) = state.syncing.take() {
                        send_assignment(&id, group, &member, token, &mut context);
                    }
                }
                group.become_state(GroupState::Stable, now);
                let members = group.len();
                context.report(&id, group, RebalanceEvent::Stable { members });
            }
            Err(error) => {
                reject_syncs(&id, group, generation_error(error), &mut context);
                let leader = group.leader.as_deref().unwrap_or_default();
                let cause = RebalanceCauseKind::NotStored(error).by(leader);
                prepare_if_possible(&id, group, cause, &mut context);
            }
        }
    }
}

fn validate(group: &ClassicGroup, request: &SyncGroupRequest<'_>) -> Result<(), ErrorCode> {
    let instance = request.group_instance_id.as_deref();
    validate_generation(group, &request.member_id, instance, request.generation_id)?;
    let differs = |said: &Option<Cow<'_, str>>, known: &Option<String>| {
        said.is_some() && said.as_deref() != known.as_deref()
    };
    if differs(&request.protocol_type, &group.protocol_type)
        || differs(&request.protocol_name, &group.protocol)
    {
        return Err(ErrorCode::InconsistentGroupProtocol);
    }
    Ok(())
}
