//! JoinGroup: admits members, assigns their ids, and starts rebalances.

use std::borrow::Cow;
use std::collections::HashSet;
use std::rc::Rc;

use protocol::error::ErrorCode;
use protocol::messages::join_group::JoinGroupRequest;

use super::classic_group::ClassicGroup;
use super::context::{GroupEventContext, GroupTimerKey, millis};
use super::groups::classic;
use super::logged_events::{RebalanceCause, RebalanceCauseKind, RebalanceEvent};
use super::member::GroupMember;
use super::pending_write::{PendingGroupWrite, StaticMemberRejoinWrite, generation_error};
use super::rebalance::{
    complete_if_all_joined, generation_record, join_response, prepare, prepare_if_possible,
    remove_member,
};
use super::request::{GroupCoordinatorResponse, JoinGroupRequestWithClient};
use super::state::GroupState;
use super::{GroupActions, GroupCoordinator};
use crate::state_machine::CoordinatorRequestId;
use crate::time::CoordinatorTime;

/// How long a new member may wait to be admitted. It sends no heartbeats yet, so its failure would
/// not be noticed.
const NEW_MEMBER_JOIN_TIMEOUT_MS: i64 = 5 * 60 * 1000;
/// Maximum length of a client's name in its member id, which must fit into a protocol string.
const MEMBER_ID_PREFIX_BYTES_MAX: usize = 32_000;

/// A valid JoinGroup request.
struct ValidatedJoinRequest {
    token: CoordinatorRequestId,
    request: JoinGroupRequestWithClient,
    protocols: Vec<(String, Vec<u8>)>,
}

impl ValidatedJoinRequest {
    fn join_request(&self) -> &JoinGroupRequest<'static> {
        &self.request.request
    }

    fn instance(&self) -> Option<&str> {
        self.join_request().group_instance_id.as_deref()
    }

    fn cause(&self, kind: RebalanceCauseKind, member: &str) -> RebalanceCause {
        kind.explained_by(member, self.join_request().reason.as_deref())
    }
}

impl GroupCoordinator {
    pub(super) fn join(
        &mut self,
        now: CoordinatorTime,
        token: CoordinatorRequestId,
        mut join: JoinGroupRequestWithClient,
        out: &mut GroupActions,
    ) {
        let (groups, mut context) = self.with_context(now, out);
        let context = &mut context;
        let protocols = take_protocols(&mut join.request);
        let joiner = ValidatedJoinRequest {
            token,
            request: join,
            protocols,
        };
        let join_request = joiner.join_request();
        let member_id = join_request.member_id.to_string();
        let session_ms = i64::from(join_request.session_timeout_ms);
        if session_ms < millis(context.settings.session_timeout_min)
            || session_ms > millis(context.settings.session_timeout_max)
        {
            return context.reject_join(token, &member_id, ErrorCode::InvalidSessionTimeout);
        }
        let id: Rc<str> = (&*join_request.group_id).into();
        if member_id.is_empty() {
            groups.entry(id.clone()).or_default();
        }
        let Some(group) = classic(groups, &id) else {
            return context.reject_join(token, &member_id, ErrorCode::UnknownMemberId);
        };
        if !has_room(group, &member_id, context.settings.members_max) {
            let (member, error) = (member_id.into(), ErrorCode::GroupMaxSizeReached);
            remove_member(&id, group, &member, error, context);
            context.reject_join(token, "", ErrorCode::GroupMaxSizeReached);
        } else if member_id.is_empty() {
            join_without_id(&id, group, joiner, context);
        } else {
            join_with_id(&id, group, &member_id, joiner, context);
        }
        complete_if_all_joined(&id, group, context);
    }

    /// Finishes the change of a static member's id, whose append succeeded or failed.
    pub(super) fn finish_static_member(
        &mut self,
        now: CoordinatorTime,
        change: StaticMemberRejoinWrite,
        result: Result<(), ErrorCode>,
        out: &mut GroupActions,
    ) {
        let (groups, mut context) = self.with_context(now, out);
        let Some(group) = classic(groups, &change.group) else {
            return;
        };
        let member = group.member(&change.member);
        let waits = member.is_some_and(|member| member.join_request == Some(change.token));
        if !waits || group.state() != GroupState::Stable || group.generation != change.generation {
            return; // Another event has completed it meanwhile.
        }
        group.set_join_request(&change.member, None);
        // Its session may have expired while it waited, which had no effect.
        let member = group.existing_mut(&change.member);
        context.renew_session(&change.group, &change.member, member);
        let mut response = join_response(group, &change.member);
        match result {
            Ok(()) if change.may_skip_assignment => {
                response.skip_assignment = group.is_leader(&change.member);
            }
            Ok(()) => {
                // A former leader must not believe that it is the leader: the stable group would
                // ignore its assignment.
                response.leader = Cow::Owned(change.leader_before);
                response.members.clear();
            }
            Err(error) => {
                // The log has the member's old id until the next generation is recorded.
                context.reject_join(change.token, "", generation_error(error));
                let cause = RebalanceCauseKind::NotStored(error).by(&change.member);
                return prepare_if_possible(&change.group, group, cause, &mut context);
            }
        }
        context.respond(change.token, GroupCoordinatorResponse::Join(response));
    }
}

/// Takes the protocols out of a request, without duplicates.
pub(super) fn take_protocols(request: &mut JoinGroupRequest<'static>) -> Vec<(String, Vec<u8>)> {
    let mut seen = HashSet::new();
    let protocols = std::mem::take(&mut request.protocols).into_iter();
    let owned = protocols.map(|it| (it.name.into_owned(), it.metadata.into_owned()));
    owned
        .filter(|(name, _)| seen.insert(name.clone()))
        .collect()
}

/// Whether `group.max.size` allows another member. While a rebalance is being prepared, only joined
/// members count, so that the last ones are rejected if the limit was lowered.
fn has_room(group: &ClassicGroup, member: &str, members_max: usize) -> bool {
    match group.state() {
        GroupState::Empty | GroupState::Dead => true,
        GroupState::PreparingRebalance => {
            let known = group.member(member);
            known.is_some_and(|known| known.join_request.is_some())
                || group.joining_count() < members_max
        }
        GroupState::CompletingRebalance | GroupState::Stable => {
            group.has(member) || group.len() < members_max
        }
    }
}

/// Admits a client without a member id.
fn join_without_id(
    id: &Rc<str>,
    group: &mut ClassicGroup,
    joiner: ValidatedJoinRequest,
    context: &mut GroupEventContext<'_>,
) {
    if let Err(error) = is_acceptable(group, &joiner) {
        return context.reject_join(joiner.token, "", error);
    }
    let new_id = new_member_id(&joiner.request);
    let Some(instance) = joiner.instance() else {
        if joiner.request.requires_known_id {
            // The client must rejoin with the id, so that a client that gives up and retries leaves
            // no member behind (KIP-394).
            let alarm = group.pending.entry(new_id.clone()).or_default();
            let until = context.now.elapsed + i64::from(joiner.join_request().session_timeout_ms);
            let timer = GroupTimerKey::Pending(id.clone(), new_id.clone());
            context.alarms.set(alarm, until, timer);
            return context.reject_join(joiner.token, &new_id, ErrorCode::MemberIdRequired);
        }
        return add(id, group, new_id, joiner, context);
    };
    match group.member_of_instance(instance).cloned() {
        Some(old_id) => replace_static(id, group, old_id, new_id, joiner, context),
        None => add(id, group, new_id, joiner, context),
    }
}

/// Admits a client with a member id.
fn join_with_id(
    id: &Rc<str>,
    group: &mut ClassicGroup,
    member: &str,
    joiner: ValidatedJoinRequest,
    context: &mut GroupEventContext<'_>,
) {
    if let Err(error) = is_acceptable(group, &joiner) {
        return context.reject_join(joiner.token, member, error);
    }
    if let Some((known, _)) = group.pending.get_key_value(member) {
        if joiner.instance().is_some() {
            return context.reject_join(joiner.token, "", ErrorCode::UnknownServerError);
        }
        let known = known.clone();
        return add(id, group, known, joiner, context);
    }
    if let Err(error) = validate_member(group, member, joiner.instance()) {
        return context.reject_join(joiner.token, member, error);
    }
    let same = group.member(member).map(|it| &it.protocols) == Some(&joiner.protocols);
    let rebalances = match group.state() {
        GroupState::PreparingRebalance => true,
        // It may have missed the response to its first JoinGroup.
        GroupState::CompletingRebalance => !same,
        // The leader requests a new assignment, for example because topics have changed.
        GroupState::Stable => !same || group.is_leader(member),
        GroupState::Empty | GroupState::Dead => {
            return context.reject_join(joiner.token, member, ErrorCode::UnknownMemberId);
        }
    };
    if rebalances {
        let cause = match same {
            true => joiner.cause(RebalanceCauseKind::LeaderRejoined, member),
            false => joiner.cause(RebalanceCauseKind::MetadataChanged, member),
        };
        update(group, member, joiner, context);
        return prepare_if_possible(id, group, cause, context);
    }
    let mut response = join_response(group, member);
    if group.state() == GroupState::Stable {
        response.members.clear();
    }
    context.respond(joiner.token, GroupCoordinatorResponse::Join(response));
}

fn is_acceptable(group: &ClassicGroup, joiner: &ValidatedJoinRequest) -> Result<(), ErrorCode> {
    if group.state() == GroupState::Dead {
        return Err(ErrorCode::CoordinatorNotAvailable);
    }
    match group.supports(&joiner.join_request().protocol_type, &joiner.protocols) {
        true => Ok(()),
        false => Err(ErrorCode::InconsistentGroupProtocol),
    }
}

/// Checks that a request comes from a member and, for a static member, from its latest instance
/// (KIP-345).
pub fn validate_member(
    group: &ClassicGroup,
    member: &str,
    instance: Option<&str>,
) -> Result<(), ErrorCode> {
    if let Some(instance) = instance {
        match group.member_of_instance(instance) {
            None => return Err(ErrorCode::UnknownMemberId),
            Some(current) if **current != *member => return Err(ErrorCode::FencedInstanceId),
            Some(_) => {}
        }
    }
    match group.has(member) {
        true => Ok(()),
        false => Err(ErrorCode::UnknownMemberId),
    }
}

/// Checks that a request comes from a member of the group's current generation.
pub fn validate_generation(
    group: &ClassicGroup,
    member: &str,
    instance: Option<&str>,
    generation: i32,
) -> Result<(), ErrorCode> {
    if group.state() == GroupState::Dead {
        return Err(ErrorCode::CoordinatorNotAvailable);
    }
    validate_member(group, member, instance)?;
    match generation == group.generation {
        true => Ok(()),
        false => Err(ErrorCode::IllegalGeneration),
    }
}

pub(super) fn new_member_id(join: &JoinGroupRequestWithClient) -> Rc<str> {
    let prefix = join.request.group_instance_id.as_deref();
    let prefix = prefix.unwrap_or(&join.client_id);
    let end = prefix.floor_char_boundary(MEMBER_ID_PREFIX_BYTES_MAX);
    let random = join.random_id.0.map(|byte| format!("{byte:02x}")).concat();
    let (a, rest) = random.split_at(8);
    let (b, rest) = rest.split_at(4);
    let (c, rest) = rest.split_at(4);
    let (d, e) = rest.split_at(4);
    format!("{}-{a}-{b}-{c}-{d}-{e}", &prefix[..end]).into()
}

/// Adds a new member, and starts a rebalance.
fn add(
    id: &Rc<str>,
    group: &mut ClassicGroup,
    member_id: Rc<str>,
    joiner: ValidatedJoinRequest,
    context: &mut GroupEventContext<'_>,
) {
    let cause = joiner.cause(RebalanceCauseKind::Joined, &member_id);
    let input = joiner.request;
    let request = input.request;
    if group.state() == GroupState::PreparingRebalance && group.generation == 0 {
        group.new_member_added = true;
    }
    if group.len() == 0 {
        group.protocol_type = Some(request.protocol_type.into_owned());
    }
    let mut member = GroupMember {
        instance: request.group_instance_id.map(Cow::into_owned),
        client_id: input.client_id,
        client_host: input.client_host,
        session_timeout_ms: request.session_timeout_ms,
        rebalance_timeout_ms: request.rebalance_timeout_ms,
        protocols: joiner.protocols,
        join_request: Some(joiner.token),
        is_new: true,
        ..GroupMember::default()
    };
    let timeout_ms = NEW_MEMBER_JOIN_TIMEOUT_MS;
    context.expire_session_in(id, &member_id, &mut member.session, timeout_ms);
    if let Some(mut pending) = group.pending.remove(&member_id) {
        context.forget_pending(id, &member_id, &mut pending);
    }
    group.add(member_id, member);
    prepare_if_possible(id, group, cause, context);
}

/// Updates a member that joins again.
fn update(
    group: &mut ClassicGroup,
    member: &str,
    joiner: ValidatedJoinRequest,
    context: &mut GroupEventContext<'_>,
) {
    let request = &joiner.request.request;
    group.set_protocols(member, joiner.protocols);
    let state = group.existing_mut(member);
    state.session_timeout_ms = request.session_timeout_ms;
    state.rebalance_timeout_ms = request.rebalance_timeout_ms;
    if let Some(before) = group.set_join_request(member, Some(joiner.token)) {
        // The client has abandoned its first request, since it sent another one.
        context.reject_join(before, member, ErrorCode::RebalanceInProgress);
    }
}

/// Replaces a static member that restarted and has lost its member id.
fn replace_static(
    id: &Rc<str>,
    group: &mut ClassicGroup,
    old_id: Rc<str>,
    new_id: Rc<str>,
    joiner: ValidatedJoinRequest,
    context: &mut GroupEventContext<'_>,
) {
    let leader_before = group.leader.as_deref().unwrap_or_default().to_owned();
    if let Some(token) = group.set_join_request(&old_id, None) {
        context.reject_join(token, &old_id, ErrorCode::FencedInstanceId);
    }
    let member = group.existing_mut(&old_id);
    if let Some(token) = member.syncing.take() {
        context.reject_sync(token, ErrorCode::FencedInstanceId);
    }
    context.forget_session(id, &old_id, &mut member.session); // The session belongs to the old id.
    group.rename(&old_id, new_id.clone());
    let (token, may_skip_assignment) = (joiner.token, joiner.request.may_skip_assignment);
    let cause = joiner.cause(RebalanceCauseKind::Restarted, &new_id);
    update(group, &new_id, joiner, context);
    let member = group.existing_mut(&new_id);
    context.renew_session(id, &new_id, member);
    match group.state() {
        GroupState::Stable if group.choose_protocol() == group.protocol => {
            // Nothing changes for other members, so only the new id is recorded, without a
            // rebalance.
            context.report(id, group, RebalanceEvent::Replaced(cause));
            group.renew_subscribed();
            let assignment = |member: &str| &*group.member(member).expect("a member").assignment;
            let record = generation_record(id, group, assignment);
            let change = StaticMemberRejoinWrite {
                token,
                group: id.clone(),
                generation: group.generation,
                member: new_id,
                leader_before,
                may_skip_assignment,
            };
            let purpose = PendingGroupWrite::StaticMember(Box::new(change));
            context.append_plain(vec![record], purpose);
        }
        GroupState::Stable => prepare_if_possible(id, group, cause, context),
        // The leader may be creating an assignment for the old id.
        GroupState::CompletingRebalance => prepare(id, group, cause, context),
        GroupState::PreparingRebalance | GroupState::Empty | GroupState::Dead => {}
    }
}
