//! Heartbeat, LeaveGroup, and the expiry of members.

use std::rc::Rc;

use protocol::error::ErrorCode;
use protocol::messages::heartbeat::HeartbeatRequest;
use protocol::messages::leave_group::{
    LeaveGroupRequest, LeaveGroupResponse, MemberIdentity, MemberResponse,
};

use super::classic_group::ClassicGroup;
use super::context::GroupEventContext;
use super::groups::classic_with_id;
use super::join::{validate_generation, validate_member};
use super::logged_events::RebalanceCauseKind;
use super::rebalance::{complete_if_all_joined, leave};
use super::request::GroupCoordinatorResponse;
use super::state::GroupState;
use super::{GroupActions, GroupCoordinator};
use crate::state_machine::CoordinatorRequestId;
use crate::time::CoordinatorTime;

impl GroupCoordinator {
    pub(super) fn heartbeat(
        &mut self,
        now: CoordinatorTime,
        request: &HeartbeatRequest<'_>,
        out: &mut GroupActions,
    ) -> ErrorCode {
        let (groups, mut context) = self.with_context(now, out);
        let Some((id, group)) = classic_with_id(groups, &request.group_id) else {
            return ErrorCode::UnknownMemberId;
        };
        let (member, instance) = (&request.member_id, request.group_instance_id.as_deref());
        if let Err(error) = validate_generation(group, member, instance, request.generation_id) {
            return error;
        }
        renew(&id, group, &request.member_id, &mut context);
        match group.state() {
            GroupState::PreparingRebalance => ErrorCode::RebalanceInProgress,
            GroupState::CompletingRebalance | GroupState::Stable => ErrorCode::None,
            GroupState::Empty | GroupState::Dead => ErrorCode::UnknownMemberId,
        }
    }

    /// Removes members at their own request, or at an administrator's, who identifies static
    /// members by their instance ids.
    pub(super) fn leave(
        &mut self,
        now: CoordinatorTime,
        token: CoordinatorRequestId,
        request: LeaveGroupRequest<'static>,
        out: &mut GroupActions,
    ) {
        let (groups, mut context) = self.with_context(now, out);
        let mut found = classic_with_id(groups, &request.group_id);
        if matches!(&found, Some((_, group)) if group.state() == GroupState::Dead) {
            let response = LeaveGroupResponse {
                error_code: ErrorCode::CoordinatorNotAvailable.code(),
                ..Default::default()
            };
            return context.respond(token, GroupCoordinatorResponse::Leave(response));
        }
        let mut members = Vec::with_capacity(request.members.len());
        for leaving in request.members {
            let error = match &mut found {
                None => ErrorCode::UnknownMemberId,
                Some((id, group)) => leave_one(id, group, &leaving, &mut context),
            };
            members.push(MemberResponse {
                member_id: leaving.member_id,
                group_instance_id: leaving.group_instance_id,
                error_code: error.code(),
            });
        }
        let response = LeaveGroupResponse {
            members,
            ..Default::default()
        };
        context.respond(token, GroupCoordinatorResponse::Leave(response));
    }
}

/// Removes a member whose session has expired.
pub fn on_session_alarm(
    id: &Rc<str>,
    group: &mut ClassicGroup,
    member: &str,
    context: &mut GroupEventContext<'_>,
) {
    if group.member(member).is_some_and(|it| !it.is_waiting()) {
        let cause = RebalanceCauseKind::SessionExpired.by(member);
        leave(id, group, cause, context);
    }
}

/// Renews a member's session.
pub fn renew(
    id: &Rc<str>,
    group: &mut ClassicGroup,
    member: &str,
    context: &mut GroupEventContext<'_>,
) {
    let member_id: Rc<str> = member.into();
    if let Some(member) = group.member_mut(member) {
        context.renew_session(id, &member_id, member);
    }
}

fn leave_one(
    id: &Rc<str>,
    group: &mut ClassicGroup,
    leaving: &MemberIdentity<'_>,
    context: &mut GroupEventContext<'_>,
) -> ErrorCode {
    let (member, instance) = (&*leaving.member_id, leaving.group_instance_id.as_deref());
    let cause =
        |member: &str| RebalanceCauseKind::Left.explained_by(member, leaving.reason.as_deref());
    if member.is_empty() {
        let current = instance.and_then(|instance| group.member_of_instance(instance));
        let Some(current) = current.cloned() else {
            return ErrorCode::UnknownMemberId;
        };
        leave(id, group, cause(&current), context);
        return ErrorCode::None;
    }
    let member_id: Rc<str> = member.into();
    if let Some(mut pending) = group.pending.remove(member) {
        context.forget_pending(id, &member_id, &mut pending);
        complete_if_all_joined(id, group, context);
        return ErrorCode::None;
    }
    match validate_member(group, member, instance) {
        Err(error) => error,
        Ok(()) => {
            leave(id, group, cause(member), context);
            ErrorCode::None
        }
    }
}
