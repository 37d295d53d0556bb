//! The simulated partition of the internal topic, with an independent implementation of its record
//! format.

use std::collections::{BTreeMap, BTreeSet};

use coordinator::group::GroupCoordinator;
use coordinator::state_machine::{
    CoordinatorAppend, CoordinatorRecord, CoordinatorReplayBatchMetadata, CoordinatorStateMachine,
    ProducerIdAndEpoch,
};
use protocol::batch::control::TransactionResult;
use protocol::ids::{Offset, TimestampMs};
use protocol::records::group::{GroupMetadataKey, OffsetCommitKey, OffsetCommitValue};
use protocol::wire::WireDecoder;

/// Group, topic and partition.
pub type GroupTopicPartition = (String, String, i32);

/// A committed offset and its metadata.
pub type OffsetAndMetadata = (i64, String);

enum OffsetsLogBatch {
    Records(Offset, CoordinatorAppend),
    Marker(Offset, ProducerIdAndEpoch, TransactionResult),
}

/// The simulated log.
#[derive(Default)]
pub struct OffsetsLog {
    batches: Vec<OffsetsLogBatch>,
    end: i64,
}

/// A parsed record.
pub enum OffsetsLogRecord {
    /// An offset, or its deletion.
    Offset(GroupTopicPartition, Option<OffsetAndMetadata>),
    /// A group, and whether it exists.
    Group(String, bool),
}

/// Parses a record.
pub fn parse(record: &CoordinatorRecord) -> OffsetsLogRecord {
    let mut key = WireDecoder::new(&record.key);
    match key.i16() {
        1 => {
            let key = OffsetCommitKey::decode(&mut key, 1).expect("a sound key");
            let place = (key.group.into(), key.topic.into(), key.partition);
            let value = record.value.as_ref().map(|bytes| {
                let mut value = WireDecoder::new(bytes);
                let version = value.i16();
                assert!(version == 3 || version == 1, "as Kafka 3.9 writes");
                let value = OffsetCommitValue::decode(&mut value, version).expect("a sound value");
                (value.offset, value.metadata.into())
            });
            OffsetsLogRecord::Offset(place, value)
        }
        2 => {
            let key = GroupMetadataKey::decode(&mut key, 2).expect("a sound key");
            OffsetsLogRecord::Group(key.group.into(), record.value.is_some())
        }
        other => panic!("a key of version {other}"),
    }
}

impl OffsetsLog {
    /// Appends a batch; returns the offset of its first record.
    pub fn append(&mut self, append: CoordinatorAppend) -> Offset {
        let at = Offset(self.end);
        assert!(!append.records.is_empty(), "a batch has records");
        self.end += append.records.len() as i64;
        self.batches.push(OffsetsLogBatch::Records(at, append));
        at
    }

    /// Appends the marker that ends a transaction.
    pub fn mark(&mut self, producer: ProducerIdAndEpoch, result: TransactionResult) -> Offset {
        let at = Offset(self.end);
        self.end += 1;
        self.batches
            .push(OffsetsLogBatch::Marker(at, producer, result));
        at
    }

    /// Reads everything into a machine.
    pub fn replay(&self, machine: &mut GroupCoordinator) {
        for batch in &self.batches {
            match batch {
                OffsetsLogBatch::Records(at, append) => {
                    let origin = CoordinatorReplayBatchMetadata {
                        producer: append.producer,
                        timestamp: TimestampMs(0),
                    };
                    for (n, record) in append.records.iter().enumerate() {
                        let offset = *at + n as i64;
                        machine
                            .replay(&origin, offset, &record.key, record.value.as_deref())
                            .expect("a valid record");
                    }
                }
                OffsetsLogBatch::Marker(at, producer, result) => {
                    machine.replay_marker(*producer, *result, *at);
                }
            }
        }
    }

    /// All committed offsets.
    pub fn committed(&self) -> BTreeMap<GroupTopicPartition, OffsetAndMetadata> {
        let mut committed: BTreeMap<GroupTopicPartition, (i64, OffsetAndMetadata)> =
            BTreeMap::new();
        let mut open: BTreeMap<
            (ProducerIdAndEpoch, GroupTopicPartition),
            (i64, OffsetAndMetadata),
        > = BTreeMap::new();
        for batch in &self.batches {
            match batch {
                OffsetsLogBatch::Records(at, append) => {
                    for record in &append.records {
                        let OffsetsLogRecord::Offset(place, value) = parse(record) else {
                            continue;
                        };
                        match (append.producer, value) {
                            (None, Some(value)) => drop(committed.insert(place, (at.0, value))),
                            (Some(by), Some(value)) => {
                                open.insert((by, place), (at.0, value));
                            }
                            (None, None) => {
                                committed.remove(&place);
                                open.retain(|(_, there), _| *there != place);
                            }
                            (Some(_), None) => panic!("no tombstone is within a transaction"),
                        }
                    }
                }
                OffsetsLogBatch::Marker(_, producer, result) => {
                    let all = std::mem::take(&mut open);
                    for ((by, place), (at, value)) in all {
                        if by != *producer {
                            open.insert((by, place), (at, value));
                        } else if *result == TransactionResult::Commit
                            && committed.get(&place).is_none_or(|(known, _)| *known < at)
                        {
                            committed.insert(place, (at, value));
                        }
                    }
                }
            }
        }
        let values = committed.into_iter();
        values.map(|(place, (_, value))| (place, value)).collect()
    }

    /// The partitions with values in open transactions.
    pub fn open(&self) -> BTreeSet<GroupTopicPartition> {
        let mut open: BTreeSet<(ProducerIdAndEpoch, GroupTopicPartition)> = BTreeSet::new();
        for batch in &self.batches {
            match batch {
                OffsetsLogBatch::Records(_, append) => {
                    for record in &append.records {
                        match (append.producer, parse(record)) {
                            (Some(by), OffsetsLogRecord::Offset(place, _)) => {
                                open.insert((by, place));
                            }
                            (None, OffsetsLogRecord::Offset(place, None)) => {
                                open.retain(|(_, there)| *there != place);
                            }
                            _ => {}
                        }
                    }
                }
                OffsetsLogBatch::Marker(_, producer, _) => open.retain(|(by, _)| by != producer),
            }
        }
        open.into_iter().map(|(_, place)| place).collect()
    }

    /// Whether the log contains this value.
    pub fn holds(&self, place: &GroupTopicPartition, value: &OffsetAndMetadata) -> bool {
        self.batches.iter().rev().any(|batch| {
            match batch {
            OffsetsLogBatch::Records(_, append) => append.records.iter().any(|record| {
                matches!(parse(record), OffsetsLogRecord::Offset(p, Some(v)) if p == *place && v == *value)
            }),
            OffsetsLogBatch::Marker(..) => false,
        }
        })
    }
}
