//! Share and streams groups of Kafka 4 (KIP-932, KIP-1071), whose records stay in the log after their
//! feature is turned off.
//!
//! Such a group cannot be joined or deleted here. Its records would get no tombstones, and once compaction has
//! removed those of the classic group, Kafka finds the former members again and fails to load the partition.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::RangeInclusive;

use protocol::error::ErrorCode;
use protocol::wire::WireDecoder;

use super::classic_group::ClassicGroup;
use super::logged_events::RebalanceEvent;
use super::request::{GroupCoordinatorRequest, GroupCoordinatorResponse};
use super::{GroupActions, GroupCoordinator};
use crate::state_machine::CoordinatorRequestId;
use crate::time::CoordinatorTime;

/// The types of their records, and 16, which is replayed as that of a consumer group before. In each key the group's id follows the type.
const RECORD_TYPES: RangeInclusive<i16> = 9..=23;

/// For each group, the keys of its records that have no tombstone.
#[derive(Default)]
pub(super) struct NewerGroups(BTreeMap<String, BTreeSet<Vec<u8>>>);

impl NewerGroups {
    /// Returns whether the record is one of such a group.
    pub fn replay(&mut self, key: &[u8], value: Option<&[u8]>) -> bool {
        let mut decoder = WireDecoder::new(key);
        if !RECORD_TYPES.contains(&decoder.i16()) {
            return false;
        }
        let group = decoder.string();
        if decoder.status().is_err() {
            return false;
        }
        let keys = self.0.entry(group.to_string()).or_default();
        match value {
            Some(_) => keys.insert(key.to_vec()),
            None => keys.remove(key),
        };
        if keys.is_empty() {
            self.remove(&group);
        }
        true
    }

    pub fn has(&self, group: &str) -> bool {
        self.0.contains_key(group)
    }

    pub fn remove(&mut self, group: &str) {
        self.0.remove(group);
    }
}

impl GroupCoordinator {
    /// Responds to a request that would replace or delete such a group, and returns whether it is one.
    pub(super) fn refuse_for_newer_group(
        &mut self,
        now: CoordinatorTime,
        token: CoordinatorRequestId,
        request: &GroupCoordinatorRequest,
        out: &mut GroupActions,
    ) -> bool {
        let (id, member) = match request {
            GroupCoordinatorRequest::Join(join) => {
                (&*join.request.group_id, Some(&join.request.member_id))
            }
            GroupCoordinatorRequest::Delete(id) => (id.as_str(), None),
            _ => return false,
        };
        if !self.newer_groups.has(id) {
            return false;
        }
        let (_, mut context) = self.with_context(now, out);
        context.report(
            &id.into(),
            &ClassicGroup::default(),
            RebalanceEvent::Unsupported,
        );
        match member {
            Some(member) => {
                context.reject_join(token, member, ErrorCode::InconsistentGroupProtocol)
            }
            None => context.respond(
                token,
                GroupCoordinatorResponse::Delete(ErrorCode::NonEmptyGroup),
            ),
        }
        true
    }
}
