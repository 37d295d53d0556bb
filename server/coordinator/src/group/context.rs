//! The context in which a group handles one event: the time, the deadlines, the appends, and the
//! resulting actions.

use std::collections::HashMap;
use std::rc::Rc;
use std::time::Duration;

use protocol::error::ErrorCode;
use protocol::messages::join_group::JoinGroupResponse;
use protocol::messages::sync_group::SyncGroupResponse;

use super::classic_group::ClassicGroup;
use super::cluster::Cluster;
use super::deadlines::{DeadlineQueue, GroupTimerDeadline};
use super::large_commit::LargeOffsetCommits;
use super::logged_events::{GroupRebalanceLogMessage, RebalanceEvent};
use super::member::GroupMember;
use super::modern::Timer;
use super::pending_write::PendingGroupWrite;
use super::request::GroupCoordinatorResponse;
use super::{Effect, GroupActions, GroupCoordinatorSettings};
use crate::state_machine::{
    CoordinatorAction, CoordinatorAppend, CoordinatorRecord, CoordinatorRequestId,
    CoordinatorWriteId, ProducerIdAndEpoch,
};
use crate::time::CoordinatorTime;

/// The object of a deadline.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum GroupTimerKey {
    /// End of a member's session.
    Session(Rc<str>, Rc<str>),
    /// End of the time to rejoin with a new id.
    Pending(Rc<str>, Rc<str>),
    /// End of a group's wait for JoinGroup requests.
    Join(Rc<str>),
    /// End of a group's wait for SyncGroup requests.
    Sync(Rc<str>),
    /// A deadline of a group that is not classic.
    Modern(Rc<str>, Timer),
    /// The next check for expired offsets.
    Retention,
    /// The next portion of a large commit.
    PendingLargeOffsetCommit,
}

#[derive(Default)]
pub struct InFlightGroupWrites {
    under_way: HashMap<CoordinatorWriteId, PendingGroupWrite>,
    last: u64,
}

impl InFlightGroupWrites {
    pub fn next_id(&mut self) -> CoordinatorWriteId {
        self.last += 1;
        CoordinatorWriteId(self.last)
    }

    /// Returns the purpose of a finished append.
    pub fn finish(&mut self, write: CoordinatorWriteId) -> PendingGroupWrite {
        let purpose = self.under_way.remove(&write);
        purpose.expect("each append is finished once")
    }

    /// Whether offsets of a group are being removed.
    pub fn is_removing_from(&self, group: &str) -> bool {
        let mut writes = self.under_way.values();
        writes.any(|write| matches!(write, PendingGroupWrite::Removal(removal) if *removal.group == *group))
    }

    pub fn is_empty(&self) -> bool {
        self.under_way.is_empty()
    }
}

pub struct GroupEventContext<'a> {
    pub now: CoordinatorTime,
    pub settings: &'a GroupCoordinatorSettings,
    pub cluster: &'a dyn Cluster,
    pub alarms: &'a mut DeadlineQueue<GroupTimerKey>,
    pub writes: &'a mut InFlightGroupWrites,
    /// The commits that are processed in portions.
    pub large_commits: &'a mut LargeOffsetCommits,
    pub out: &'a mut GroupActions,
}

impl GroupEventContext<'_> {
    pub fn respond(&mut self, token: CoordinatorRequestId, response: GroupCoordinatorResponse) {
        self.out.push(CoordinatorAction::Response(token, response));
    }

    pub fn report(&mut self, id: &Rc<str>, group: &ClassicGroup, event: RebalanceEvent) {
        self.out.push(CoordinatorAction::Effect(Effect::Log(
            GroupRebalanceLogMessage {
                group: id.clone(),
                generation: group.generation,
                event,
            },
        )));
    }

    /// Responds to a JoinGroup with an error, and the id with which the client must rejoin.
    pub fn reject_join(&mut self, token: CoordinatorRequestId, member: &str, error: ErrorCode) {
        let response = JoinGroupResponse {
            error_code: error.code(),
            generation_id: -1,
            member_id: member.to_owned().into(),
            ..Default::default()
        };
        self.respond(token, GroupCoordinatorResponse::Join(response));
    }

    pub fn reject_sync(&mut self, token: CoordinatorRequestId, error: ErrorCode) {
        let response = SyncGroupResponse {
            error_code: error.code(),
            ..Default::default()
        };
        self.respond(token, GroupCoordinatorResponse::Sync(response));
    }

    pub fn renew_session(&mut self, group: &Rc<str>, id: &Rc<str>, member: &mut GroupMember) {
        let timeout = i64::from(member.session_timeout_ms.max(1));
        self.expire_session_in(group, id, &mut member.session, timeout);
    }

    pub fn forget_session(
        &mut self,
        group: &Rc<str>,
        id: &Rc<str>,
        session: &mut GroupTimerDeadline,
    ) {
        let timer = GroupTimerKey::Session(group.clone(), id.clone());
        self.alarms.forget(session, timer);
    }

    /// Removes the deadline for rejoining with a new id.
    pub fn forget_pending(
        &mut self,
        group: &Rc<str>,
        id: &Rc<str>,
        pending: &mut GroupTimerDeadline,
    ) {
        let timer = GroupTimerKey::Pending(group.clone(), id.clone());
        self.alarms.forget(pending, timer);
    }

    /// Lets a member's session expire after this time.
    pub fn expire_session_in(
        &mut self,
        group: &Rc<str>,
        id: &Rc<str>,
        session: &mut GroupTimerDeadline,
        timeout_ms: i64,
    ) {
        let timer = GroupTimerKey::Session(group.clone(), id.clone());
        let until = self.now.elapsed + timeout_ms;
        self.alarms.set(session, until, timer);
    }

    /// Appends records outside a transaction, under a new id.
    pub fn append_plain(&mut self, records: Vec<CoordinatorRecord>, purpose: PendingGroupWrite) {
        let write = self.writes.next_id();
        self.append(write, records, None, purpose);
    }

    pub fn append(
        &mut self,
        write: CoordinatorWriteId,
        records: Vec<CoordinatorRecord>,
        producer: Option<ProducerIdAndEpoch>,
        purpose: PendingGroupWrite,
    ) {
        assert!(!records.is_empty(), "{write:?} has no records");
        let before = self.writes.under_way.insert(write, purpose);
        assert!(before.is_none(), "{write:?} is already in flight");
        self.out.push(CoordinatorAction::Append(CoordinatorAppend {
            write,
            records,
            producer,
        }));
    }
}

/// A duration in whole milliseconds.
pub fn millis(duration: Duration) -> i64 {
    i64::try_from(duration.as_millis()).unwrap_or(i64::MAX / 4)
}
