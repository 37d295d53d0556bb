//! The context in which a group handles one event: the time, the deadlines, the appends, and the
//! resulting actions.

use std::collections::HashMap;
use std::rc::Rc;
use std::time::Duration;

use protocol::error::ErrorCode;
use protocol::messages::join_group::JoinGroupResponse;
use protocol::messages::sync_group::SyncGroupResponse;

use super::alarm::{Alarm, Alarms};
use super::large_commit::LargeCommits;
use super::member::Member;
use super::membership::Group;
use super::report::{GroupEvent, Report};
use super::request::Reply;
use super::write::Write;
use super::{Actions, Settings};
use crate::machine::{Action, Append, Producer, Record, Token, WriteId};
use crate::time::Now;

/// The object of a deadline.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum Timer {
    /// End of a member's session.
    Session(Rc<str>, Rc<str>),
    /// End of the time to rejoin with a new id.
    Pending(Rc<str>, Rc<str>),
    /// End of a group's wait for JoinGroup requests.
    Join(Rc<str>),
    /// End of a group's wait for SyncGroup requests.
    Sync(Rc<str>),
    /// The next check for expired offsets.
    Retention,
    /// The next portion of a large commit.
    LargeCommit,
}

/// The appends in flight.
#[derive(Default)]
pub struct Writes {
    under_way: HashMap<WriteId, Write>,
    last: u64,
}

impl Writes {
    /// Returns a new id for an append.
    pub fn next_id(&mut self) -> WriteId {
        self.last += 1;
        WriteId(self.last)
    }

    /// Returns the purpose of a finished append.
    pub fn finish(&mut self, write: WriteId) -> Write {
        let purpose = self.under_way.remove(&write);
        purpose.expect("each append is finished once")
    }

    /// Whether offsets of a group are being removed.
    pub fn is_removing_from(&self, group: &str) -> bool {
        let mut writes = self.under_way.values();
        writes.any(|write| matches!(write, Write::Removal(removal) if *removal.group == *group))
    }

    /// Whether no append is in flight.
    pub fn is_empty(&self) -> bool {
        self.under_way.is_empty()
    }
}

/// The context of one event.
pub struct Context<'a> {
    /// Time of the event.
    pub now: Now,
    pub settings: &'a Settings,
    /// All deadlines.
    pub alarms: &'a mut Alarms<Timer>,
    /// The appends in flight.
    pub writes: &'a mut Writes,
    /// The commits that are processed in portions.
    pub large_commits: &'a mut LargeCommits,
    pub out: &'a mut Actions,
}

impl Context<'_> {
    /// Responds to a request.
    pub fn reply(&mut self, token: Token, reply: Reply) {
        self.out.push(Action::Reply(token, reply));
    }

    /// Reports what happened to a group.
    pub fn report(&mut self, id: &Rc<str>, group: &Group, event: GroupEvent) {
        self.out.push(Action::Effect(Report {
            group: id.clone(),
            generation: group.generation,
            event,
        }));
    }

    /// Responds to a JoinGroup with an error, and the id with which the client must rejoin.
    pub fn refuse_join(&mut self, token: Token, member: &str, error: ErrorCode) {
        let response = JoinGroupResponse {
            error_code: error.code(),
            generation_id: -1,
            member_id: member.to_owned().into(),
            ..Default::default()
        };
        self.reply(token, Reply::Join(response));
    }

    /// Responds to a SyncGroup with an error.
    pub fn refuse_sync(&mut self, token: Token, error: ErrorCode) {
        let response = SyncGroupResponse {
            error_code: error.code(),
            ..Default::default()
        };
        self.reply(token, Reply::Sync(response));
    }

    /// Renews a member's session.
    pub fn renew_session(&mut self, group: &Rc<str>, id: &Rc<str>, member: &mut Member) {
        let timeout = i64::from(member.session_timeout_ms.max(1));
        self.expire_session_in(group, id, &mut member.session, timeout);
    }

    /// Removes a member's session.
    pub fn forget_session(&mut self, group: &Rc<str>, id: &Rc<str>, session: &mut Alarm) {
        let timer = Timer::Session(group.clone(), id.clone());
        self.alarms.forget(session, timer);
    }

    /// Removes the deadline for rejoining with a new id.
    pub fn forget_pending(&mut self, group: &Rc<str>, id: &Rc<str>, pending: &mut Alarm) {
        let timer = Timer::Pending(group.clone(), id.clone());
        self.alarms.forget(pending, timer);
    }

    /// Lets a member's session expire after this time.
    pub fn expire_session_in(
        &mut self,
        group: &Rc<str>,
        id: &Rc<str>,
        session: &mut Alarm,
        timeout_ms: i64,
    ) {
        let timer = Timer::Session(group.clone(), id.clone());
        self.alarms
            .set(session, self.now.elapsed + timeout_ms, timer);
    }

    pub fn append(
        &mut self,
        write: WriteId,
        records: Vec<Record>,
        producer: Option<Producer>,
        purpose: Write,
    ) {
        self.writes.under_way.insert(write, purpose);
        self.out.push(Action::Append(Append {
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
