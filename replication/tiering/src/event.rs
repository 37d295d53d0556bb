//! Reads and writes the records of `__remote_log_metadata`. They have no key, and values with the frame of KRaft's records.

use std::borrow::Cow;
use std::sync::Arc;

use protocol::checksum::murmur2;
use protocol::ids::{BrokerId, Offset, PartitionIndex, TimestampMs, Uuid};
use protocol::records::remote_log::{
    RemoteLogSegmentMetadataRecord as AddRecord,
    RemoteLogSegmentMetadataUpdateRecord as UpdateRecord,
    RemotePartitionDeleteMetadataRecord as DeleteRecord, SegmentLeaderEpochEntry,
};
use protocol::topic_name;
use protocol::wire::{DecodeError, WireDecoder, WireEncoder};

use crate::history::EpochStart;
use crate::segment::{PartitionId, Segment, SegmentId};

const FRAME_VERSION: u32 = 1;
const ADD: u32 = 0;
const UPDATE: u32 = 1;
const DELETE_PARTITION: u32 = 2;

/// The state of a remote segment, with Kafka's numbers.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum State {
    /// Some of its objects may exist.
    CopyStarted = 0,
    /// Only in this state is it read.
    CopyFinished = 1,
    /// Some of its objects may be gone.
    DeleteStarted = 2,
    /// The segment is forgotten.
    DeleteFinished = 3,
}

/// One record of the metadata topic.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Event {
    /// The copy of a segment begins.
    Add(Arc<Segment>),
    /// A segment has a new state.
    Update {
        /// The segment.
        id: SegmentId,
        /// The writer.
        broker: BrokerId,
        /// The writer's time.
        time: TimestampMs,
        /// See [`Segment::custom`].
        custom: Option<Vec<u8>>,
        /// Any but [`State::CopyStarted`].
        state: State,
    },
    /// The partition's topic was deleted. Kafka reads this record, but neither writes it nor acts on it.
    DeletePartition {
        /// The partition.
        partition: PartitionId,
        /// The writer.
        broker: BrokerId,
        /// The writer's time.
        time: TimestampMs,
    },
}

/// Why a value is no [`Event`].
#[derive(Debug, thiserror::Error)]
pub enum EventError {
    /// It does not have the layout of its type.
    #[error(transparent)]
    Decode(#[from] DecodeError),
    /// It is not from a broker.
    #[error("it does not begin like a metadata record")]
    Frame,
    /// It may be from a newer release.
    #[error("version {1} of type {0} is unknown")]
    Unknown(u32, u32),
    /// A field has an impossible value.
    #[error("invalid {0}")]
    Invalid(&'static str),
}

impl State {
    /// A step may be repeated, and an unfinished copy may be deleted.
    pub(crate) fn allows(self, next: State) -> bool {
        match next {
            State::CopyStarted => false,
            State::CopyFinished => matches!(self, State::CopyStarted | State::CopyFinished),
            State::DeleteStarted => self != State::DeleteFinished,
            State::DeleteFinished => self == State::DeleteStarted,
        }
    }
}

impl Event {
    /// Gives a segment a new state.
    pub fn update(segment: &Segment, state: State, broker: BrokerId, time: TimestampMs) -> Event {
        Event::Update {
            id: segment.id.clone(),
            broker,
            time,
            custom: segment.custom.clone(),
            state,
        }
    }

    /// Reads a record's value.
    pub fn decode(value: &[u8]) -> Result<Event, EventError> {
        let decoder = &mut WireDecoder::new(value);
        let [frame, kind, version] = [(); 3].map(|()| decoder.unsigned_varint());
        decoder.status()?;
        match (frame, kind, version) {
            (FRAME_VERSION, ADD, 0) => added(AddRecord::decode(decoder, 0)?),
            (FRAME_VERSION, UPDATE, 0) => updated(UpdateRecord::decode(decoder, 0)?),
            (FRAME_VERSION, DELETE_PARTITION, 0) => {
                let record = DeleteRecord::decode(decoder, 0)?;
                let of = record.topic_id_partition;
                Ok(Event::DeletePartition {
                    partition: partition_id(&of.name, of.id, of.partition)?,
                    broker: record.broker_id.into(),
                    time: record.event_timestamp_ms.into(),
                })
            }
            (FRAME_VERSION, ..) => Err(EventError::Unknown(kind, version)),
            _ => Err(EventError::Frame),
        }
    }

    /// The value of its record.
    pub fn encode(&self) -> Vec<u8> {
        let mut encoder = WireEncoder::new();
        let mut begin = |kind| {
            for number in [FRAME_VERSION, kind, 0] {
                encoder.unsigned_varint(number);
            }
        };
        let partition = self.partition();
        let fields = (
            Cow::Borrowed(&*partition.topic),
            partition.topic_id,
            partition.index.0,
        );
        let encoded = match self {
            Event::Add(segment) => {
                begin(ADD);
                let mut record = add_record(segment);
                record.remote_log_segment_id.id = segment.id.uuid;
                let of = &mut record.remote_log_segment_id.topic_id_partition;
                (of.name, of.id, of.partition) = fields;
                record.encode(&mut encoder, 0)
            }
            Event::Update {
                id,
                broker,
                time,
                custom,
                state,
            } => {
                begin(UPDATE);
                let mut record = UpdateRecord {
                    broker_id: broker.0,
                    event_timestamp_ms: time.0,
                    custom_metadata: custom.as_deref().map(Cow::Borrowed),
                    remote_log_segment_state: *state as i8,
                    ..Default::default()
                };
                record.remote_log_segment_id.id = id.uuid;
                let of = &mut record.remote_log_segment_id.topic_id_partition;
                (of.name, of.id, of.partition) = fields;
                record.encode(&mut encoder, 0)
            }
            Event::DeletePartition { broker, time, .. } => {
                begin(DELETE_PARTITION);
                // The default state is DELETE_PARTITION_MARKED.
                let mut record = DeleteRecord {
                    broker_id: broker.0,
                    event_timestamp_ms: time.0,
                    ..Default::default()
                };
                let of = &mut record.topic_id_partition;
                (of.name, of.id, of.partition) = fields;
                record.encode(&mut encoder, 0)
            }
        };
        encoded.expect("a topic's name is short");
        encoder.finish().bytes
    }

    /// The partition that it is about.
    pub fn partition(&self) -> &PartitionId {
        match self {
            Event::Add(segment) => &segment.id.partition,
            Event::Update { id, .. } => &id.partition,
            Event::DeletePartition { partition, .. } => partition,
        }
    }
}

/// The partition with a partition's events, in a metadata topic of `count` partitions.
pub fn metadata_partition(topic_id: Uuid, index: PartitionIndex, count: usize) -> PartitionIndex {
    // Java's `Objects.hash` of the id's low half, its high half and the index.
    let id = u128::from_be_bytes(topic_id.0);
    let fold = |half: u64| (half ^ (half >> 32)) as i32;
    let parts = [fold(id as u64), fold((id >> 64) as u64), index.0];
    let hash = parts
        .into_iter()
        .fold(1_i32, |hash, it| hash.wrapping_mul(31).wrapping_add(it));
    PartitionIndex(((murmur2(&hash.to_be_bytes()) & 0x7fff_ffff) as usize % count) as i32)
}

/// Without the id.
fn add_record(segment: &Segment) -> AddRecord<'_> {
    let entry = |it: &EpochStart| SegmentLeaderEpochEntry {
        leader_epoch: it.epoch.0,
        offset: it.offset.0,
    };
    AddRecord {
        start_offset: segment.start.0,
        end_offset: segment.end.0 - 1,
        broker_id: segment.broker.0,
        max_timestamp_ms: segment.max_timestamp.0,
        event_timestamp_ms: segment.event_time.0,
        segment_leader_epochs: segment.epochs.iter().map(entry).collect(),
        segment_size_in_bytes: segment.size as i32,
        custom_metadata: segment.custom.as_deref().map(Cow::Borrowed),
        remote_log_segment_state: State::CopyStarted as i8,
        txn_index_empty: segment.has_no_aborts,
        ..Default::default()
    }
}

fn added(record: AddRecord<'_>) -> Result<Event, EventError> {
    let start = |it: &SegmentLeaderEpochEntry| EpochStart {
        epoch: it.leader_epoch.into(),
        offset: it.offset.into(),
    };
    let mut epochs: Vec<_> = record.segment_leader_epochs.iter().map(start).collect();
    epochs.sort_by_key(|it| it.epoch);
    if record.start_offset < 0 || !(record.start_offset..i64::MAX).contains(&record.end_offset) {
        return Err(EventError::Invalid("offsets"));
    }
    if epochs.is_empty() || !epochs.is_sorted_by_key(|it| it.offset) {
        return Err(EventError::Invalid("leader epochs"));
    }
    let id = &record.remote_log_segment_id;
    let of = &id.topic_id_partition;
    Ok(Event::Add(Arc::new(Segment {
        id: SegmentId {
            partition: partition_id(&of.name, of.id, of.partition)?,
            uuid: id.id,
        },
        start: Offset(record.start_offset),
        end: Offset(record.end_offset + 1),
        max_timestamp: record.max_timestamp_ms.into(),
        broker: record.broker_id.into(),
        event_time: record.event_timestamp_ms.into(),
        epochs,
        size: u32::try_from(record.segment_size_in_bytes)
            .map_err(|_| EventError::Invalid("size"))?,
        custom: record.custom_metadata.map(Cow::into_owned),
        has_no_aborts: record.txn_index_empty,
    })))
}

fn updated(record: UpdateRecord<'_>) -> Result<Event, EventError> {
    let id = &record.remote_log_segment_id;
    let of = &id.topic_id_partition;
    Ok(Event::Update {
        id: SegmentId {
            partition: partition_id(&of.name, of.id, of.partition)?,
            uuid: id.id,
        },
        broker: record.broker_id.into(),
        time: record.event_timestamp_ms.into(),
        custom: record.custom_metadata.map(Cow::into_owned),
        state: match record.remote_log_segment_state {
            1 => State::CopyFinished,
            2 => State::DeleteStarted,
            3 => State::DeleteFinished,
            _ => return Err(EventError::Invalid("state")),
        },
    })
}

/// The name becomes part of a path.
fn partition_id(name: &str, topic_id: Uuid, index: i32) -> Result<PartitionId, EventError> {
    topic_name::validate(name).map_err(|_| EventError::Invalid("topic name"))?;
    Ok(PartitionId {
        topic: name.into(),
        topic_id,
        index: index.into(),
    })
}
