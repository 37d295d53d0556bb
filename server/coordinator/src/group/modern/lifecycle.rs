//! Loads, creates and ends groups, and routes the requests that any type of group can get.
//!
//! A group replaces a classic one at once. It ends when its tombstones are in the log, and requests wait until then: the
//! classic group that follows it appends its records without this group's queue.

use std::rc::Rc;

use protocol::error::ErrorCode;

use super::record::Decoded;
use super::{
    Change, Consumer, Group, GroupType, Kind, ModernGroup, Request, Response, Share, Streams,
    Timer, dispatch,
};
use crate::group::classic_group::ClassicGroup;
use crate::group::context::GroupEventContext;
use crate::group::groups::{Protocol, modern};
use crate::group::logged_events::{RebalanceCause, RebalanceEvent};
use crate::group::rebalance::prepare;
use crate::group::record::{group_key, tombstone};
use crate::group::request::Refusal;
use crate::group::{GroupActions, GroupCoordinator, GroupState};
use crate::state_machine::{
    CoordinatorAction, CoordinatorRecord, CoordinatorRequestId, CoordinatorStateMachine,
};
use crate::time::CoordinatorTime;

/// The classic group that follows a group, and the cause of its first rebalance.
pub struct Successor(pub ClassicGroup, pub Option<RebalanceCause>);

impl GroupCoordinator {
    /// Returns whether the record is one of a group that is not classic.
    pub(in crate::group) fn replay_modern(
        &mut self,
        key: &[u8],
        value: Option<&[u8]>,
    ) -> Decoded<bool> {
        Ok(self.replay_as::<Consumer>(key, value)?
            || self.replay_as::<Share>(key, value)?
            || self.replay_as::<Streams>(key, value)?)
    }

    fn replay_as<K: Kind>(&mut self, key: &[u8], value: Option<&[u8]>) -> Decoded<bool> {
        let Some((id, change)) = Change::<K>::decode(key, value)? else {
            return Ok(false);
        };
        match modern(&mut self.groups, &id).and_then(K::of_mut) {
            Some(_) if matches!(change, Change::Epoch(None)) => {
                self.set_protocol(id, Protocol::default())
            }
            Some(group) => group.apply(change),
            None if value.is_some() => {
                let mut group = Group::new(id);
                group.apply(change);
                self.install(group);
            }
            None => {}
        }
        Ok(true)
    }

    pub(in crate::group) fn on_modern_alarm(
        &mut self,
        now: CoordinatorTime,
        id: &str,
        timer: &Timer,
        out: &mut GroupActions,
    ) {
        let (groups, mut context) = self.with_context(now, out);
        dispatch!(modern(groups, id).expect("an existing group"), it => {
            it.on_alarm(timer, &mut context);
            it.flush(&mut context);
        });
    }

    /// Serves DeleteGroups and the requests of the classic protocol for a group that is not classic, or lets a request wait.
    /// Returns any other request.
    pub(in crate::group) fn route(
        &mut self,
        now: CoordinatorTime,
        token: CoordinatorRequestId,
        request: Request,
        out: &mut GroupActions,
    ) -> Option<Request> {
        let (groups, mut context) = self.with_context(now, out);
        let Some(group) = request.membership_group().and_then(|id| modern(groups, id)) else {
            return Some(request);
        };
        let rest = match group {
            ModernGroup::Share(it)
                if matches!(request, Request::Delete(_))
                    && it.len() == 0
                    && !it.defers(&request) =>
            {
                it.delete(token, &context);
                None
            }
            _ => dispatch!(&mut *group, it => it.route(token, request, &mut context)),
        };
        if rest.is_none() {
            dispatch!(group, it => it.flush(&mut context));
        }
        rest
    }

    /// Creates the group unless it exists. `convert` takes over a classic group of its name, or refuses to.
    pub(in crate::group) fn create<K: Kind>(
        &mut self,
        now: CoordinatorTime,
        id: &str,
        out: &mut GroupActions,
        convert: impl FnOnce(
            &mut Group<K>,
            &mut ClassicGroup,
            &mut GroupEventContext<'_>,
        ) -> Result<(), Refusal>,
    ) -> Result<(), Refusal> {
        let (groups, mut context) = self.with_context(now, out);
        let known = groups.get_mut(id);
        let replaced = match known.map(|it| (&mut it.protocol, &it.offsets)) {
            None => None,
            Some((Protocol::Modern(_), _)) => return self.find::<K>(id).map(drop),
            Some((Protocol::Classic(classic), _)) if classic.state() == GroupState::Dead => {
                let message = format!("Group {id} is being deleted.");
                return Err(Refusal(ErrorCode::CoordinatorNotAvailable, message));
            }
            Some((_, offsets)) if K::TYPE == GroupType::Share && !offsets.is_empty() => {
                return Err(Group::<K>::other_type(id));
            }
            Some((Protocol::Classic(classic), _)) => Some(classic),
        };
        let mut group = Group::<K>::new(id.into());
        // Kafka's replay takes even deleted offsets for a classic group, and then fails at a share group's record.
        if replaced.is_some() || K::TYPE == GroupType::Share {
            group.writes.queue(tombstone(group_key(id)));
        }
        if let Some(classic) = replaced {
            convert(&mut group, classic, &mut context)?;
        }
        self.install(group);
        Ok(())
    }

    fn install<K: Kind>(&mut self, group: Box<Group<K>>) {
        self.set_protocol(group.id.clone(), Protocol::Modern(K::WRAP(group)));
    }

    /// Calls `change` with an existing group, and then appends its records.
    pub(in crate::group) fn change<K: Kind, T>(
        &mut self,
        now: CoordinatorTime,
        id: &str,
        out: &mut GroupActions,
        change: impl FnOnce(&mut Group<K>, &mut GroupEventContext<'_>) -> T,
    ) -> T {
        let (groups, mut context) = self.with_context(now, out);
        let group = modern(groups, id).and_then(K::of_mut);
        let group = group.expect("an existing group");
        let result = change(group, &mut context);
        group.flush(&mut context);
        result
    }

    /// Serves a request with the group that was `found`. The response, if `serve` has one, waits for the group's records.
    pub(in crate::group) fn serve<K: Kind>(
        &mut self,
        now: CoordinatorTime,
        token: CoordinatorRequestId,
        found: Result<&str, Refusal>,
        out: &mut GroupActions,
        serve: impl FnOnce(
            &mut Group<K>,
            &mut GroupEventContext<'_>,
        ) -> Result<Option<Response>, Refusal>,
    ) {
        match found.and_then(|id| self.find::<K>(id).map(|_| id)) {
            Err(refusal) => out.push(CoordinatorAction::Response(
                token,
                Response::Refused(refusal),
            )),
            Ok(id) => self.change(now, id, out, |group, context| {
                if let Some(result) = serve(group, context).transpose() {
                    group.respond(token, result.unwrap_or_else(Response::Refused), context);
                }
            }),
        }
    }

    /// Replaces a group whose tombstones are in the log.
    pub(super) fn succeed(
        &mut self,
        now: CoordinatorTime,
        id: &Rc<str>,
        Successor(mut successor, cause): Successor,
        deferred: Vec<(CoordinatorRequestId, Request)>,
        out: &mut GroupActions,
    ) {
        let (_, mut context) = self.with_context(now, out);
        for member in successor.member_ids() {
            context.renew_session(id, &member, successor.existing_mut(&member));
        }
        if let Some(cause) = cause {
            prepare(id, &mut successor, cause, &mut context);
        }
        self.set_protocol(id.clone(), Protocol::Classic(Box::new(successor)));
        for (token, request) in deferred {
            self.on_request(now, token, request, out);
        }
        self.remove_if_idle(now, id, out);
    }

    pub(in crate::group) fn find<K: Kind>(&self, id: &str) -> Result<&Group<K>, Refusal> {
        let not_found = || Refusal(ErrorCode::GroupIdNotFound, format!("Group {id} not found."));
        let group = self.groups.get(id).ok_or_else(not_found)?;
        let group = group.modern().and_then(K::of);
        group.ok_or_else(|| Group::<K>::other_type(id))
    }
}

impl<K: Kind> Group<K> {
    pub fn other_type(id: &str) -> Refusal {
        let message = format!("Group {id} is not a {} group.", K::TYPE.name());
        Refusal(ErrorCode::GroupIdNotFound, message)
    }

    fn route(
        &mut self,
        token: CoordinatorRequestId,
        request: Request,
        context: &mut GroupEventContext<'_>,
    ) -> Option<Request> {
        if let Some(refusal) = self.unnotified.take_refusal(&request) {
            context.respond(token, request.failed(refusal.0).refused(&refusal));
            return None;
        }
        if K::TYPE != GroupType::Share && matches!(request, Request::Join(_) | Request::Delete(_)) {
            self.end_if_empty();
        }
        if self.defers(&request) {
            self.writes.deferred.push((token, request));
            return None;
        }
        if K::TYPE != GroupType::Consumer && matches!(request, Request::Join(_)) {
            self.report(RebalanceEvent::NotClassic, context);
        }
        let response = match request {
            Request::Delete(_) => request.failed(ErrorCode::NonEmptyGroup),
            Request::Join(_) | Request::Sync(_) | Request::Heartbeat(_) | Request::Leave(_) => {
                K::serve_classic(self, request, context)
            }
            other => return Some(other),
        };
        self.respond(token, response, context);
        None
    }

    pub fn end_if_empty(&mut self) {
        if self.len() == 0 && self.writes.successor.is_none() {
            for record in self.tombstones() {
                self.writes.queue(record);
            }
            self.writes.successor = Some(Successor(ClassicGroup::default(), None));
        }
    }

    /// In the order that Kafka requires.
    pub fn tombstones(&self) -> Vec<CoordinatorRecord> {
        let (members, targets) = (|| self.members.keys().cloned(), self.targets.keys());
        let changes = (members().map(|it| Change::<K>::Current(it, None)))
            .chain(targets.map(|it| Change::Target(it.clone(), None)))
            .chain([Change::AssignmentEpoch(None)])
            .chain(members().map(|it| Change::Subscription(it, None)))
            .chain(self.kind.tombstones().into_iter().map(Change::Own))
            .chain([Change::Epoch(None)]);
        changes.map(|it| it.encode(&self.id)).collect()
    }

    fn defers(&self, request: &Request) -> bool {
        self.writes.successor.is_some() || self.kind.defers(request)
    }
}
