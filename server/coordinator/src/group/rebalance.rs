//! The rebalance from one generation to the next: members rejoin, missing ones are removed, and the
//! leader computes the assignments.

use std::borrow::Cow;
use std::rc::Rc;

use protocol::error::ErrorCode;
use protocol::messages::join_group::{JoinGroupResponse, JoinGroupResponseMember};
use protocol::messages::sync_group::SyncGroupResponse;
use protocol::records::group::{GroupMetadataValue, MemberMetadata};

use super::classic_group::{ClassicGroup, RebalanceJoinWait};
use super::context::{GroupEventContext, GroupTimerKey, millis};
use super::logged_events::{RebalanceCause, RebalanceCauseKind, RebalanceEvent};
use super::pending_write::PendingGroupWrite;
use super::record;
use super::request::GroupCoordinatorResponse;
use super::state::GroupState;
use crate::state_machine::{CoordinatorRecord, CoordinatorRequestId};

/// Minimum wait before a group without joined members is checked again.
const WAIT_AGAIN_MS_MIN: i64 = 100;

/// Starts a rebalance, unless one is already being prepared.
pub fn prepare_if_possible(
    id: &Rc<str>,
    group: &mut ClassicGroup,
    cause: RebalanceCause,
    context: &mut GroupEventContext<'_>,
) {
    if group.state().may_become(GroupState::PreparingRebalance) {
        prepare(id, group, cause, context);
    }
}

pub fn prepare(
    id: &Rc<str>,
    group: &mut ClassicGroup,
    cause: RebalanceCause,
    context: &mut GroupEventContext<'_>,
) {
    context.report(id, group, RebalanceEvent::Rebalance(cause));
    if group.state() == GroupState::CompletingRebalance {
        reject_syncs(id, group, ErrorCode::RebalanceInProgress, context);
    }
    group.pending_sync.clear();
    group.sync_alarm.clear();
    let timeout_ms = group.rebalance_timeout_ms();
    let initial_ms = millis(context.settings.initial_rebalance_delay);
    let (join_wait, wait_ms) = match group.state() {
        GroupState::Empty => {
            let remaining_ms = (timeout_ms - initial_ms).max(0);
            let initial = RebalanceJoinWait::Initial {
                delay_ms: initial_ms,
                remaining_ms,
            };
            (initial, initial_ms)
        }
        _ => (RebalanceJoinWait::All, timeout_ms),
    };
    group.become_state(GroupState::PreparingRebalance, context.now);
    wait_for_members(id, group, join_wait, wait_ms, context);
    complete_if_all_joined(id, group, context);
}

fn wait_for_members(
    id: &Rc<str>,
    group: &mut ClassicGroup,
    join_wait: RebalanceJoinWait,
    wait_ms: i64,
    context: &mut GroupEventContext<'_>,
) {
    group.join_wait = join_wait;
    let timer = GroupTimerKey::Join(id.clone());
    let until = context.now.elapsed + wait_ms;
    context.alarms.set(&mut group.join_alarm, until, timer);
}

/// Starts the next generation if all members have joined. A new group still waits for its initial
/// delay.
pub fn complete_if_all_joined(
    id: &Rc<str>,
    group: &mut ClassicGroup,
    context: &mut GroupEventContext<'_>,
) {
    if group.state() == GroupState::PreparingRebalance
        && group.join_wait == RebalanceJoinWait::All
        && group.have_all_joined()
    {
        complete(id, group, context);
    }
}

/// Handles the end of the time to join.
pub fn on_join_alarm(id: &Rc<str>, group: &mut ClassicGroup, context: &mut GroupEventContext<'_>) {
    if group.state() != GroupState::PreparingRebalance {
        return;
    }
    match group.join_wait {
        RebalanceJoinWait::Initial {
            delay_ms,
            remaining_ms,
        } if group.new_member_added && remaining_ms != 0 => {
            group.new_member_added = false;
            let wait_ms = millis(context.settings.initial_rebalance_delay).min(remaining_ms);
            let initial = RebalanceJoinWait::Initial {
                delay_ms: wait_ms,
                remaining_ms: (remaining_ms - delay_ms).max(0),
            };
            wait_for_members(id, group, initial, wait_ms, context);
        }
        _ => complete(id, group, context),
    }
}

/// Starts the next generation with the joined members and all static ones.
fn complete(id: &Rc<str>, group: &mut ClassicGroup, context: &mut GroupEventContext<'_>) {
    let members = group.members();
    let missing = members.filter(|(_, it)| it.join_request.is_none() && it.instance.is_none());
    for removed in missing.map(|(id, _)| id.clone()).collect::<Vec<_>>() {
        let cause = RebalanceCauseKind::JoinMissed.by(&removed);
        context.report(id, group, RebalanceEvent::Removed(cause));
        remove_member(id, group, &removed, ErrorCode::UnknownMemberId, context);
    }
    if !group.elect_joined_leader() && group.len() > 0 {
        // Missing static members may rejoin until their sessions expire.
        let wait_ms = group.rebalance_timeout_ms().max(WAIT_AGAIN_MS_MIN);
        wait_for_members(id, group, RebalanceJoinWait::All, wait_ms, context);
        return;
    }
    group.join_alarm.clear();
    group.begin_generation(context.now);
    if group.state() == GroupState::Empty {
        context.report(id, group, RebalanceEvent::Empty);
        let record = generation_record(id, group, |_| &[]);
        return context.append_plain(vec![record], PendingGroupWrite::EmptyGeneration);
    }
    for member in group.member_ids() {
        if let Some(token) = group.set_join_request(&member, None) {
            let response = join_response(group, &member);
            context.respond(token, GroupCoordinatorResponse::Join(response));
        }
        let state = group.existing_mut(&member);
        state.is_new = false;
        context.renew_session(id, &member, state);
        group.pending_sync.insert(member);
    }
    let timer = GroupTimerKey::Sync(id.clone());
    let until = context.now.elapsed + group.rebalance_timeout_ms();
    context.alarms.set(&mut group.sync_alarm, until, timer);
}

/// Handles the end of the time to sync: removes members that have not requested their assignment.
pub fn on_sync_alarm(id: &Rc<str>, group: &mut ClassicGroup, context: &mut GroupEventContext<'_>) {
    let syncing = matches!(
        group.state(),
        GroupState::CompletingRebalance | GroupState::Stable
    );
    let Some(first) = group.pending_sync.first().filter(|_| syncing) else {
        return;
    };
    let cause = RebalanceCauseKind::SyncMissed.by(first);
    for member in std::mem::take(&mut group.pending_sync) {
        remove_member(id, group, &member, ErrorCode::UnknownMemberId, context);
    }
    prepare(id, group, cause, context);
}

/// The JoinGroup response for a member of the current generation. The leader's contains all
/// members.
pub fn join_response(group: &ClassicGroup, member: &str) -> JoinGroupResponse<'static> {
    let protocol = group.protocol.as_deref().unwrap_or_default();
    let mut members = Vec::new();
    if group.is_leader(member) {
        members.extend(group.members().map(|(id, member)| JoinGroupResponseMember {
            member_id: Cow::Owned(id.to_string()),
            group_instance_id: member.instance.clone().map(Cow::Owned),
            metadata: Cow::Owned(member.metadata(protocol).to_vec()),
        }));
    }
    JoinGroupResponse {
        error_code: ErrorCode::None.code(),
        generation_id: group.generation,
        protocol_type: group.protocol_type.clone().map(Cow::Owned),
        protocol_name: group.protocol.clone().map(Cow::Owned),
        leader: Cow::Owned(group.leader.as_deref().unwrap_or_default().to_owned()),
        skip_assignment: false,
        member_id: Cow::Owned(member.to_owned()),
        members,
        ..Default::default()
    }
}

/// Responds to a member's SyncGroup with its assignment.
pub fn send_assignment(
    id: &Rc<str>,
    group: &mut ClassicGroup,
    member: &Rc<str>,
    token: CoordinatorRequestId,
    context: &mut GroupEventContext<'_>,
) {
    let response = SyncGroupResponse {
        protocol_type: group.protocol_type.clone().map(Cow::Owned),
        protocol_name: group.protocol.clone().map(Cow::Owned),
        assignment: Cow::Owned(group.existing_mut(member).assignment.clone()),
        ..Default::default()
    };
    context.respond(token, GroupCoordinatorResponse::Sync(response));
    context.renew_session(id, member, group.existing_mut(member));
}

/// Completes all waiting SyncGroup requests with an error.
pub fn reject_syncs(
    id: &Rc<str>,
    group: &mut ClassicGroup,
    error: ErrorCode,
    context: &mut GroupEventContext<'_>,
) {
    for member in group.member_ids() {
        let state = group.existing_mut(&member);
        state.assignment.clear();
        if let Some(token) = state.syncing.take() {
            context.reject_sync(token, error);
            context.renew_session(id, &member, state);
        }
    }
}

/// Removes a member, or the id of a client that must rejoin. Completes its waiting requests with
/// `error`.
pub fn remove_member(
    id: &Rc<str>,
    group: &mut ClassicGroup,
    member: &Rc<str>,
    error: ErrorCode,
    context: &mut GroupEventContext<'_>,
) {
    if let Some(mut pending) = group.pending.remove(member) {
        context.forget_pending(id, member, &mut pending);
    }
    let Some(mut removed) = group.remove(member) else {
        return;
    };
    context.forget_session(id, member, &mut removed.session);
    if let Some(token) = removed.join_request {
        context.reject_join(token, "", error);
    }
    if let Some(token) = removed.syncing {
        context.reject_sync(token, error);
    }
}

/// Removes a member, and rebalances the group if necessary.
pub fn leave(
    id: &Rc<str>,
    group: &mut ClassicGroup,
    cause: RebalanceCause,
    context: &mut GroupEventContext<'_>,
) {
    let member = &cause.member;
    remove_member(id, group, member, ErrorCode::UnknownMemberId, context);
    match group.state() {
        GroupState::Stable | GroupState::CompletingRebalance => prepare(id, group, cause, context),
        GroupState::PreparingRebalance => {
            context.report(id, group, RebalanceEvent::Removed(cause));
            complete_if_all_joined(id, group, context);
        }
        GroupState::Empty | GroupState::Dead => {}
    }
}

/// The record of the group's generation.
pub fn generation_record<'a>(
    id: &str,
    group: &'a ClassicGroup,
    assignment: impl Fn(&str) -> &'a [u8],
) -> CoordinatorRecord {
    let protocol = group.protocol.as_deref();
    let members = group.members().map(|(id, member)| MemberMetadata {
        member_id: Cow::Borrowed(id),
        group_instance_id: member.instance.as_deref().map(Cow::Borrowed),
        client_id: Cow::Borrowed(&member.client_id),
        client_host: Cow::Borrowed(&member.client_host),
        rebalance_timeout: member.rebalance_timeout_ms,
        session_timeout: member.session_timeout_ms,
        subscription: Cow::Borrowed(member.metadata(protocol.unwrap_or_default())),
        assignment: Cow::Borrowed(assignment(id)),
    });
    let value = GroupMetadataValue {
        protocol_type: Cow::Borrowed(group.protocol_type.as_deref().unwrap_or_default()),
        generation: group.generation,
        protocol: protocol.map(Cow::Borrowed),
        leader: group.leader.as_deref().map(Cow::Borrowed),
        current_state_timestamp: group.state_since.map_or(-1, |since| since.wall.0),
        members: members.collect(),
    };
    record::group(id, &value)
}
