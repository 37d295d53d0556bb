//! Extends the retention of offsets that are expired only by the wall clock.
//!
//! These offsets were read from the log, so the clock may have been wrong when they were committed,
//! or may be wrong now. They get one more retention time, in which their consumers can commit
//! again. It is recorded as their expiry time, so that a restart does not extend it again.

use std::rc::Rc;

use protocol::error::ErrorCode;
use protocol::ids::{LeaderEpoch, Offset};

use super::GroupCoordinator;
use super::context::{GroupEventContext, millis};
use super::delete_and_expire::BATCH_BYTES_MAX;
use super::groups::Group;
use super::offsets::CommittedOffset;
use super::pending_write::{OffsetRetentionExtensionWrite, PendingGroupWrite};
use super::record;
use crate::state_machine::CoordinatorWriteId;
use crate::time::CoordinatorPastEventTime;

/// Records a new expiry time for these offsets of a group. Excludes offsets that an open
/// transaction may replace: its value is before this record in the log, and would be lost.
pub(super) fn extend(
    id: &Rc<str>,
    group: &mut Group,
    offsets: Vec<(String, i32)>,
    context: &mut GroupEventContext<'_>,
) {
    // Offsets that are being removed would reappear; the next check finds the rest.
    if offsets.is_empty() || context.writes.is_removing_from(id) {
        return;
    }
    let now = context.now.wall;
    let expire_timestamp = Some(now + millis(context.settings.offsets_retention));
    let (mut records, mut extended, mut bytes) = (Vec::new(), Vec::new(), 0);
    let mut write = context.writes.next_id();
    let mut left = offsets.into_iter().peekable();
    while let Some((topic, partition)) = left.next() {
        let known = group.offsets.committed(&topic, partition).cloned();
        if let Some(known) = known.filter(|_| !group.offsets.is_unstable(&topic, partition)) {
            let committed = known.commit_timestamp.wall;
            let offset = CommittedOffset {
                // Earlier than now by any clock, so that the time to the expiry exceeds the
                // retention time. This marks extended offsets.
                commit_timestamp: CoordinatorPastEventTime::recorded(committed.min(now - 1)),
                expire_timestamp,
                // Records with an expiry time have no fields for these.
                leader_epoch: LeaderEpoch::NONE,
                topic_id: None,
                ..known
            };
            let record = record::offset(id, &topic, partition, &offset);
            bytes += record.key.len() + record.value.as_ref().map_or(0, Vec::len);
            records.push(record);
            group.offsets.begin(&topic, partition, write);
            extended.push((topic, partition, offset));
        }
        let is_full = bytes >= BATCH_BYTES_MAX || left.peek().is_none();
        if is_full && !records.is_empty() {
            let extension = OffsetRetentionExtensionWrite {
                group: id.clone(),
                offsets: std::mem::take(&mut extended),
            };
            let full = std::mem::take(&mut records);
            context.append(write, full, None, PendingGroupWrite::Extension(extension));
            (write, bytes) = (context.writes.next_id(), 0);
        }
    }
}

impl GroupCoordinator {
    /// Finishes an extension. If its append failed, the next check retries.
    pub(super) fn finish_extension(
        &mut self,
        write: CoordinatorWriteId,
        extension: OffsetRetentionExtensionWrite,
        result: Result<Offset, ErrorCode>,
    ) {
        let Some(group) = self.groups.get_mut(&extension.group) else {
            return;
        };
        for (number, (topic, partition, offset)) in extension.offsets.into_iter().enumerate() {
            let stored = result.ok().map(|first| (first + number as i64, offset));
            group.offsets.finish(&topic, partition, write, stored);
        }
    }
}
