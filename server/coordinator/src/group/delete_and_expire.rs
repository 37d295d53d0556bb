//! Removes groups and offsets: on request, for deleted topics, when offsets are expired (KIP-211),
//! and when a group is empty.
//!
//! Tombstones are appended first, and the state in memory is removed when they are in the log. So a
//! removal whose append fails has no effect.

use std::ops::Bound;
use std::rc::Rc;

use protocol::error::ErrorCode;
use protocol::ids::Offset;
use protocol::messages::offset_delete::{
    OffsetDeleteRequest, OffsetDeleteResponse, OffsetDeleteResponsePartition,
    OffsetDeleteResponseTopic,
};

use super::context::{GroupEventContext, GroupTimerKey, millis};
use super::groups::{Group, GroupsById, Protocol, classic, classic_with_id};
use super::modern::{ModernGroup, dispatch};
use super::offsets::CommittedOffset;
use super::pending_write::{
    ActionAfterOffsetTombstoneWrite, OffsetTombstoneWrite, PendingGroupWrite, commit_error,
};
use super::record::{self, group_key, offset_key};
use super::request::GroupCoordinatorResponse;
use super::retention_extension::extend;
use super::state::GroupState;
use super::{GroupActions, GroupCoordinator, existing};
use crate::state_machine::{CoordinatorRecord, CoordinatorRequestId};
use crate::time::{
    CoordinatorExpiryVerdict, CoordinatorMonotonicMs, CoordinatorPastEventTime, CoordinatorTime,
};

/// The position of the check for expired offsets.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) enum OffsetRetentionCursor {
    /// Continue with this topic and partition of the group.
    Within(Rc<str>, (String, i32)),
    /// Continue with the next group.
    After(Rc<str>),
}

/// Maximum size of a batch of tombstones, far below any practical `max.message.bytes`.
pub(super) const BATCH_BYTES_MAX: usize = 256 << 10;

impl GroupCoordinator {
    /// Handles DeleteGroups for a classic group. `route` serves it for the others.
    pub(super) fn delete(
        &mut self,
        now: CoordinatorTime,
        token: CoordinatorRequestId,
        id: &str,
        out: &mut GroupActions,
    ) {
        let (groups, mut context) = self.with_context(now, out);
        let error = match classic_with_id(groups, id) {
            None => ErrorCode::GroupIdNotFound,
            Some((id, group)) => match group.state() {
                GroupState::Dead => ErrorCode::GroupIdNotFound,
                GroupState::Empty => return remove_group(groups, &id, Some(token), &mut context),
                GroupState::PreparingRebalance
                | GroupState::CompletingRebalance
                | GroupState::Stable => ErrorCode::NonEmptyGroup,
            },
        };
        context.respond(token, GroupCoordinatorResponse::Delete(error));
    }

    /// Handles OffsetDelete. Offsets of topics that members subscribe to are kept.
    pub(super) fn delete_offsets(
        &mut self,
        now: CoordinatorTime,
        token: CoordinatorRequestId,
        request: &OffsetDeleteRequest<'static>,
        out: &mut GroupActions,
    ) {
        let (groups, mut context) = self.with_context(now, out);
        let found = groups.get_key_value(&*request.group_id);
        let found = found.filter(|(_, group)| group.shows_offsets());
        let error = match found.map(|(_, group)| &group.protocol) {
            None => ErrorCode::GroupIdNotFound,
            Some(Protocol::Classic(it))
                if it.state() != GroupState::Empty && !it.is_of_consumers() =>
            {
                ErrorCode::NonEmptyGroup
            }
            Some(_) => ErrorCode::None,
        };
        let mut response = OffsetDeleteResponse {
            error_code: error.code(),
            ..Default::default()
        };
        let (Some((id, group)), ErrorCode::None) = (found, error) else {
            return context.respond(token, GroupCoordinatorResponse::DeleteOffsets(response));
        };
        let mut offsets = Vec::new();
        for topic in &request.topics {
            let in_use = group.subscribes(&topic.name);
            let error = match in_use {
                true => ErrorCode::GroupSubscribedToTopic,
                false => ErrorCode::None,
            };
            let mut partitions = Vec::with_capacity(topic.partitions.len());
            for partition in &topic.partitions {
                let index = partition.partition_index;
                partitions.push(OffsetDeleteResponsePartition {
                    partition_index: index,
                    error_code: error.code(),
                });
                if !in_use && group.offsets.is_known(&topic.name, index) {
                    offsets.push((topic.name.to_string(), index));
                }
            }
            response.topics.push(OffsetDeleteResponseTopic {
                name: topic.name.clone(),
                partitions,
            });
        }
        if offsets.is_empty() {
            return context.respond(token, GroupCoordinatorResponse::DeleteOffsets(response));
        }
        let then = ActionAfterOffsetTombstoneWrite::Respond(token, response);
        write_tombstones(id, offsets, None, then, &mut context);
    }

    /// Removes the offsets of deleted topics.
    pub(super) fn topics_deleted(
        &mut self,
        now: CoordinatorTime,
        topics: &[String],
        out: &mut GroupActions,
    ) {
        let (groups, mut context) = self.with_context(now, out);
        for (id, group) in groups.iter() {
            let known = topics.iter().flat_map(|topic| {
                // The topic may have been created again, and an offset committed for it.
                let successor = context
                    .cluster
                    .topic(topic)
                    .map(|it| it.id)
                    .unwrap_or_default();
                let partitions = group.offsets.of_topic(topic).into_iter().filter(move |it| {
                    group
                        .offsets
                        .committed(topic, *it)
                        .and_then(|it| it.is_of(successor))
                        != Some(true)
                });
                partitions.map(move |partition| (topic.clone(), partition))
            });
            let offsets: Vec<_> = known.collect();
            if !offsets.is_empty() {
                let then = ActionAfterOffsetTombstoneWrite::Nothing;
                write_tombstones(id, offsets, None, then, &mut context);
            }
        }
    }

    /// Checks for expired offsets and empty groups. Processes a limited number of offsets, and
    /// continues after other requests were served.
    pub(super) fn remove_expired(&mut self, now: CoordinatorTime, out: &mut GroupActions) {
        let retention_ms = millis(self.settings.offsets_retention);
        let mut left = self.settings.steps_max;
        let mut at = self.retention_at.take();
        while left > 0 {
            let Some((id, (topic, partition))) = next_group(&self.groups, at.as_ref()) else {
                let interval_ms = millis(self.settings.offsets_retention_check_interval).max(1);
                return self.check_retention_at(now.elapsed + interval_ms);
            };
            let (groups, mut context) = self.with_context(now, out);
            let group = groups.get_mut(&id).expect("just seen");
            let scan = scan_offsets(group, (&topic, partition), left, (now, retention_ms));
            extend(&id, group, scan.doubtful, &mut context);
            let then = ActionAfterOffsetTombstoneWrite::Expire;
            match scan.expired.is_empty() {
                true => self.remove_if_idle(now, &id, out),
                false => write_tombstones(&id, scan.expired, None, then, &mut context),
            }
            // A group without offsets counts as one step.
            left -= scan.steps.clamp(1, left);
            at = Some(match scan.next {
                Some(next) => OffsetRetentionCursor::Within(id, next),
                None => OffsetRetentionCursor::After(id),
            });
        }
        self.retention_at = at;
        self.check_retention_at(now.elapsed + 1);
    }

    pub(super) fn check_retention_at(&mut self, at: CoordinatorMonotonicMs) {
        let timer = GroupTimerKey::Retention;
        self.alarms.set(&mut self.retention, at, timer);
    }

    /// Finishes a removal, whose append succeeded or failed.
    pub(super) fn finish_removal(
        &mut self,
        now: CoordinatorTime,
        removal: OffsetTombstoneWrite,
        result: Result<Offset, ErrorCode>,
        out: &mut GroupActions,
    ) {
        let id = removal.group;
        // Other groups stay until the next check, as in Kafka: tools still need a streams group's topology.
        let may_end = self.groups.get(&id).and_then(Group::modern).is_none()
            || matches!(removal.then, ActionAfterOffsetTombstoneWrite::Expire);
        if let (Ok(at), Some(group)) = (result, self.groups.get_mut(&id)) {
            for (topic, partition) in &removal.offsets {
                group.offsets.remove(topic, *partition, at);
            }
        }
        let (groups, mut context) = self.with_context(now, out);
        match removal.then {
            ActionAfterOffsetTombstoneWrite::Nothing | ActionAfterOffsetTombstoneWrite::Expire => {}
            ActionAfterOffsetTombstoneWrite::Respond(token, mut response) => {
                let topics = response.topics.iter_mut();
                for partition in topics.flat_map(|topic| &mut topic.partitions) {
                    if let (Err(error), 0) = (result, partition.error_code) {
                        partition.error_code = commit_error(error).code();
                    }
                }
                context.respond(token, GroupCoordinatorResponse::DeleteOffsets(response));
            }
            ActionAfterOffsetTombstoneWrite::RemoveGroup(token) => {
                let error = result.err().map_or(ErrorCode::None, commit_error);
                if let Some(token) = token {
                    context.respond(token, GroupCoordinatorResponse::Delete(error));
                }
                match (result, classic(groups, &id)) {
                    (Ok(_), _) => self.drop_group(&id),
                    (Err(_), Some(group)) => group.become_state(GroupState::Empty, now),
                    (Err(_), None) => {}
                }
                return;
            }
            ActionAfterOffsetTombstoneWrite::RemoveMore(token, next) => {
                match result {
                    Ok(_) => remove_from(&id, &groups[&id], next, token, &mut context),
                    Err(error) => {
                        existing(groups, &id).become_state(GroupState::Empty, now);
                        if let Some(token) = token {
                            context.respond(
                                token,
                                GroupCoordinatorResponse::Delete(commit_error(error)),
                            );
                        }
                    }
                }
                return;
            }
        }
        if result.is_ok() && may_end {
            self.remove_if_idle(now, &id, out);
        }
    }

    /// Removes a group without members and offsets, with tombstones if the log has records of it. A share group stays.
    pub(super) fn remove_if_idle(
        &mut self,
        now: CoordinatorTime,
        id: &Rc<str>,
        out: &mut GroupActions,
    ) {
        let (groups, mut context) = self.with_context(now, out);
        let Some(group) = groups.get_mut(id).filter(|it| it.offsets.is_empty()) else {
            return;
        };
        match &mut group.protocol {
            Protocol::Classic(classic) if !classic.is_idle() => {}
            Protocol::Classic(classic) if classic.generation > 0 => {
                remove_group(groups, id, None, &mut context);
            }
            Protocol::Classic(_) => self.drop_group(id),
            Protocol::Modern(ModernGroup::Share(_)) => {}
            Protocol::Modern(modern) => dispatch!(modern, it => {
                it.end_if_empty();
                it.flush(&mut context);
            }),
        }
    }

    fn drop_group(&mut self, id: &Rc<str>) {
        let Some(Group { offsets, protocol }) = self.groups.remove(id) else {
            return;
        };
        let Protocol::Classic(group) = protocol else {
            panic!("group {id} is removed without its tombstones, although it is not classic");
        };
        assert_eq!(group.len(), 0, "group {id} is removed with its members");
        for (member, mut alarm) in group.pending {
            let timer = GroupTimerKey::Pending(id.clone(), member);
            self.alarms.forget(&mut alarm, timer);
        }
        for producer in offsets.producers() {
            self.forget_producer(producer, id);
        }
    }
}

/// Removes a classic group without members, with all its offsets.
fn remove_group(
    groups: &mut GroupsById,
    id: &Rc<str>,
    token: Option<CoordinatorRequestId>,
    context: &mut GroupEventContext<'_>,
) {
    existing(groups, id).become_state(GroupState::Dead, context.now);
    remove_from(id, &groups[id], (String::new(), i32::MIN), token, context);
}

/// Removes a limited number of a dead group's offsets, starting at a partition. Continues after
/// other requests were served, and finally removes the group.
fn remove_from(
    id: &Rc<str>,
    group: &Group,
    (topic, partition): (String, i32),
    token: Option<CoordinatorRequestId>,
    context: &mut GroupEventContext<'_>,
) {
    let count_max = context.settings.steps_max;
    let (offsets, next) = group.offsets.known_from(&topic, partition, count_max);
    if let Some(next) = next {
        let then = ActionAfterOffsetTombstoneWrite::RemoveMore(token, next);
        return write_tombstones(id, offsets, None, then, context);
    }
    // A group without generations has no record in the log. A tombstone is appended anyway, since
    // the group is removed when an append has finished.
    let has_record = group.classic().is_some_and(|it| it.generation > 0);
    let last = (has_record || offsets.is_empty()).then(|| group_key(id));
    let then = ActionAfterOffsetTombstoneWrite::RemoveGroup(token);
    write_tombstones(id, offsets, last, then, context);
}

/// Appends tombstones for these offsets and finally for the key `last`.
fn write_tombstones(
    id: &Rc<str>,
    offsets: Vec<(String, i32)>,
    last: Option<Vec<u8>>,
    then: ActionAfterOffsetTombstoneWrite,
    context: &mut GroupEventContext<'_>,
) {
    let mut records: Vec<CoordinatorRecord> = Vec::new();
    let mut batch: Vec<(String, i32)> = Vec::new();
    let mut bytes = 0;
    for (topic, partition) in offsets {
        let key = offset_key(id, &topic, partition);
        if bytes > 0 && bytes + key.len() > BATCH_BYTES_MAX {
            let removal = OffsetTombstoneWrite {
                group: id.clone(),
                offsets: std::mem::take(&mut batch),
                then: ActionAfterOffsetTombstoneWrite::Nothing,
            };
            let full = std::mem::take(&mut records);
            context.append_plain(full, PendingGroupWrite::Removal(removal));
            bytes = 0;
        }
        bytes += key.len();
        batch.push((topic, partition));
        records.push(record::tombstone(key));
    }
    records.extend(last.map(record::tombstone));
    let removal = OffsetTombstoneWrite {
        group: id.clone(),
        offsets: batch,
        then,
    };
    context.append_plain(records, PendingGroupWrite::Removal(removal));
}

/// The next group to check, and its first topic and partition.
fn next_group(
    groups: &GroupsById,
    at: Option<&OffsetRetentionCursor>,
) -> Option<(Rc<str>, (String, i32))> {
    let first = match at {
        None => Bound::Unbounded,
        Some(OffsetRetentionCursor::Within(id, _)) => Bound::Included(&**id),
        Some(OffsetRetentionCursor::After(id)) => Bound::Excluded(&**id),
    };
    let (id, _) = groups.range::<str, _>((first, Bound::Unbounded)).next()?;
    let from = match at {
        Some(OffsetRetentionCursor::Within(within, from)) if within == id => from.clone(),
        _ => (String::new(), i32::MIN),
    };
    Some((id.clone(), from))
}

/// The result of checking some of a group's offsets.
#[derive(Default)]
struct OffsetExpiryScanResult {
    expired: Vec<(String, i32)>,
    /// Expired only by the wall clock, which may be wrong.
    doubtful: Vec<(String, i32)>,
    steps: usize,
    /// The first offset that was not checked.
    next: Option<(String, i32)>,
}

/// Checks up to `steps_max` offsets of a group for expiry, starting at a partition.
fn scan_offsets(
    group: &Group,
    (topic, partition): (&str, i32),
    steps_max: usize,
    (now, retention_ms): (CoordinatorTime, i64),
) -> OffsetExpiryScanResult {
    let mut scan = OffsetExpiryScanResult::default();
    let since_empty = match group.classic().filter(|it| it.protocol_type.is_some()) {
        None => None,
        Some(it) if it.state() == GroupState::Empty => it.state_since,
        Some(it) if it.state() == GroupState::Stable && it.subscribed().is_some() => None,
        Some(_) => return scan,
    };
    let in_use = |topic: &str| match &group.protocol {
        Protocol::Classic(it) => {
            it.state() == GroupState::Stable && it.subscribed().is_some_and(|it| it.contains(topic))
        }
        Protocol::Modern(it) => it.subscribes(topic),
    };
    for (topic, partition, committed) in group.offsets.all_from(topic, partition) {
        if scan.steps == steps_max {
            scan.next = Some((topic.to_owned(), partition));
            break;
        }
        scan.steps += 1;
        if in_use(topic) || group.offsets.is_pending(topic, partition) {
            continue;
        }
        match is_old(committed, since_empty, retention_ms, now) {
            CoordinatorExpiryVerdict::No => {}
            CoordinatorExpiryVerdict::ByWallClock => {
                scan.doubtful.push((topic.to_owned(), partition))
            }
            CoordinatorExpiryVerdict::Yes => scan.expired.push((topic.to_owned(), partition)),
        }
    }
    scan
}

/// Whether an offset's retention time has passed.
fn is_old(
    committed: &CommittedOffset,
    since_empty: Option<CoordinatorPastEventTime>,
    retention_ms: i64,
    now: CoordinatorTime,
) -> CoordinatorExpiryVerdict {
    let since = committed.commit_timestamp;
    let retained = since_empty.unwrap_or(since).passed(retention_ms, now);
    let Some(at) = committed.expire_timestamp else {
        return retained;
    };
    let own_ms = at.0.saturating_sub(since.wall.0);
    if since.passed(own_ms, now) == CoordinatorExpiryVerdict::No {
        return CoordinatorExpiryVerdict::No;
    }
    if own_ms <= retention_ms {
        return CoordinatorExpiryVerdict::Yes;
    }
    // It was extended, and its group may have been in use since then.
    let given_at = at.0.saturating_sub(retention_ms);
    match retained {
        CoordinatorExpiryVerdict::ByWallClock
            if since_empty.is_none_or(|since| since.wall.0 < given_at) =>
        {
            CoordinatorExpiryVerdict::Yes
        }
        retained => retained,
    }
}
