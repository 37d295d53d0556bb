//! Describes a segment in the store.

use std::sync::Arc;

use protocol::ids::{BrokerId, LeaderEpoch, Offset, PartitionIndex, TimestampMs, Uuid};

use crate::history::EpochStart;

/// A partition, as the metadata topic and the keys of objects name it.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub struct PartitionId {
    /// The topic's name.
    pub topic: Arc<str>,
    /// The topic's id.
    pub topic_id: Uuid,
    /// The partition's index.
    pub index: PartitionIndex,
}

/// Identifies one copy of a segment.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub struct SegmentId {
    /// The partition of the segment.
    pub partition: PartitionId,
    /// Random, so that two leaders never write the same object.
    pub uuid: Uuid,
}

/// Kafka's `RemoteLogSegmentMetadata`, without its state.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Segment {
    /// The id, from which the keys of the objects follow.
    pub id: SegmentId,
    /// The base offset.
    pub start: Offset,
    /// The base offset of the next segment. Records and manifests state one less.
    pub end: Offset,
    /// The largest timestamp of a record.
    pub max_timestamp: TimestampMs,
    /// The broker that copied the segment.
    pub broker: BrokerId,
    /// When the copy began.
    pub event_time: TimestampMs,
    /// The leader epochs in ascending order, each with its first offset in this segment.
    pub epochs: Vec<EpochStart>,
    /// The bytes of the `.log` file.
    pub size: u32,
    /// What a storage plugin has attached.
    pub custom: Option<Vec<u8>>,
    /// The transaction index is known to be empty. Kafka 3.9 never says so.
    pub has_no_aborts: bool,
}

impl Segment {
    /// The newest leader epoch.
    pub fn last_epoch(&self) -> LeaderEpoch {
        self.epochs.last().map_or(LeaderEpoch::NONE, |it| it.epoch)
    }
}
