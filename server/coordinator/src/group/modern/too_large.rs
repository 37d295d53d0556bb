//! Removes a member whose record the log refuses for its size, so that the changes of the other members can be stored.
//!
//! The log decides, since it knows the size after compression. The member's tombstones replace its queued records. It gets a fatal
//! error, as from Kafka: if it merely joined again, it would get the same partitions.

use std::collections::VecDeque;
use std::rc::Rc;

use protocol::error::ErrorCode;

use super::{Change, Group, Kind, MEMBERS_MAX, Request};
use crate::group::context::GroupEventContext;
use crate::group::logged_events::RebalanceCauseKind;
use crate::group::request::Refusal;

/// The removed members that have not got their error yet, oldest first.
#[derive(Default)]
pub struct Unnotified(VecDeque<Rc<str>>);

impl Unnotified {
    /// The error for the first request of such a member.
    pub fn take_refusal(&mut self, request: &Request) -> Option<Refusal> {
        let member = request.member()?;
        let at = self.0.iter().position(|it| **it == *member)?;
        self.0.remove(at).map(|it| refusal(&it))
    }

    fn add(&mut self, member: Rc<str>) {
        if self.0.len() == MEMBERS_MAX {
            self.0.pop_front();
        }
        self.0.push_back(member);
    }
}

impl<K: Kind> Group<K> {
    /// The log has refused the first queued record. Returns false if it is one of the whole group, which stays queued.
    pub(super) fn remove_too_large(&mut self, context: &mut GroupEventContext<'_>) -> bool {
        let Some(record) = self.writes.first_unless_replaced() else {
            // The compaction of the queue removes it.
            return true;
        };
        let Ok(Some((
            _,
            Change::Subscription(id, _) | Change::Target(id, _) | Change::Current(id, _),
        ))) = Change::<K>::decode(&record.key, None)
        else {
            return false;
        };
        if record.value.is_none() || !self.members.contains_key(&id) {
            // The key alone is too large, so the log has no record that a tombstone would have to delete.
            self.writes.drop_first();
            return true;
        }
        if !self.writes.refuse(&id, &refusal(&id), context) {
            self.unnotified.add(id.clone());
        }
        self.forget(&id, context);
        // A conversion to a classic group counts the queued records.
        self.writes.compact(K::CURRENT, context.cluster);
        K::after_removal(self, RebalanceCauseKind::RecordTooLarge.by(&id), context);
        true
    }
}

fn refusal(member: &str) -> Refusal {
    let message = format!(
        "The subscription or the assignment of member {member} exceeds max.message.bytes of __consumer_offsets. Raise that \
         limit, or give the member fewer topics."
    );
    Refusal(ErrorCode::UnknownServerError, message)
}
