//! Brings the metadata of a partition up to logs that are newer than it, as after it was put back from a backup.
//!
//! A leader with an earlier epoch than its records removes their epochs from its log. Clients then cannot validate their
//! positions, and remote segments are no longer found.

use protocol::ids::{LeaderEpoch, Offset, PartitionEpoch, PartitionIndex, ProducerId, Uuid};

use crate::image::{MetadataImage, PartitionImage, partition_record};
use crate::producer_ids::RESTORE_GAP;
use crate::record::{MetadataRecord, next_producer_id_record};
use crate::topics::restore::{LEADER_EPOCH_MAX, PRODUCER_ID_MAX};

/// What a replica or tiered storage has of a partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct NewerLog {
    /// The id of the topic.
    pub topic_id: Uuid,
    /// The partition.
    pub index: PartitionIndex,
    /// The partition gets a later leader epoch than this one, unless it has one.
    pub epoch: LeaderEpoch,
    /// `Some` if the log is to continue after the records in tiered storage.
    pub stored: Option<StoredEnd>,
}

/// Where a partition's records in tiered storage end.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct StoredEnd {
    /// See [`PartitionImage::restored_end`].
    pub offset: Offset,
    /// The highest id of a producer that is known there.
    pub producer_id: ProducerId,
}

/// The records for `logs`, which name each partition once.
pub fn catch_up(image: &MetadataImage, logs: &[NewerLog]) -> Vec<MetadataRecord> {
    let record = |log: &NewerLog| {
        let now = image.topic_by_id(log.topic_id)?.partition(log.index)?;
        let next = PartitionImage {
            leader_epoch: LeaderEpoch(log.epoch.max(now.leader_epoch).0 + 1),
            partition_epoch: PartitionEpoch(now.partition_epoch.0 + 1),
            restored_end: log.stored.map(|it| it.offset).or(now.restored_end),
            ..now.clone()
        };
        let is_due = log.epoch >= now.leader_epoch || log.stored.is_some();
        is_due.then(|| partition_record(log.topic_id, log.index, &next))
    };
    // A damaged log must not use up all epochs.
    let plausible = || logs.iter().filter(|it| it.epoch.0 < LEADER_EPOCH_MAX);
    let mut records = Vec::from_iter(plausible().filter_map(record));
    let producers = plausible().filter_map(|it| Some(it.stored?.producer_id));
    if let Some(highest) = producers.max().map(|it| it.max(image.next_producer_id()))
        && highest.0 <= PRODUCER_ID_MAX
    {
        records.push(next_producer_id_record(highest.0 + RESTORE_GAP));
    }
    records
}
