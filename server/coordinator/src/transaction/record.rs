//! The records of `__transaction_state`: encoding and decoding in Kafka's format.
//!
//! The key is the transactional id, the value its metadata. Values have version 1, with tagged
//! fields, from `transaction.version` 1 on. Kafka 3.9 writes version 0 and reads both.

use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use protocol::ids::{PartitionIndex, ProducerEpoch, ProducerId, TimestampMs};
use protocol::records::transaction::{PartitionsSchema, TransactionLogKey, TransactionLogValue};
use protocol::wire::{DecodeError, WireDecoder};

use super::metadata::{EPOCH_GIVEN_MAX, TransactionMetadata, TransactionalIdEntry};
use super::state::TransactionState;
use super::{TransactionVersion, TxnTopicPartition};
use crate::state_machine::{
    CoordinatorRecord, CoordinatorReplayError, ProducerIdAndEpoch, encoded,
};
use crate::time::CoordinatorPastEventTime;

const KEY_VERSION: i16 = 0;

/// The record with an id's metadata, at this level of `transaction.version`.
pub(super) fn of(
    id: &str,
    metadata: &TransactionMetadata,
    level: TransactionVersion,
) -> CoordinatorRecord {
    let mut topics: BTreeMap<&str, Vec<i32>> = BTreeMap::new();
    for partition in &metadata.partitions {
        let of_topic = topics.entry(&partition.topic).or_default();
        of_topic.push(partition.partition.0);
    }
    let topics = topics.into_iter();
    let topics = topics.map(|(topic, partition_ids)| PartitionsSchema {
        topic: Cow::Borrowed(topic),
        partition_ids,
    });
    let mut value = TransactionLogValue {
        producer_id: metadata.producer.id.0,
        producer_epoch: metadata.producer.epoch.0,
        transaction_timeout_ms: metadata.timeout_ms,
        transaction_status: metadata.state.id(),
        transaction_partitions: (metadata.state != TransactionState::Empty)
            .then(|| topics.collect()),
        transaction_last_update_timestamp_ms: metadata.updated.wall.0,
        transaction_start_timestamp_ms: match metadata.state {
            TransactionState::Empty => TimestampMs::NONE.0,
            _ => metadata.started.wall.0,
        },
        ..Default::default()
    };
    // A client keeps version 2 for a while after the level was lowered. The next coordinator needs its tags.
    let has_tags = level >= TransactionVersion::V1 || metadata.version.bumps_epoch();
    if has_tags {
        value.previous_producer_id = metadata.last_producer_id.0;
        value.next_producer_id = metadata.next_producer_id.unwrap_or(ProducerId::NONE).0;
        value.client_transaction_version = metadata.version.level().into();
    }
    CoordinatorRecord {
        key: key(id),
        value: Some(encoded(has_tags.into(), |to, version| {
            value.encode(to, version)
        })),
    }
}

/// The record that deletes an id.
pub(super) fn tombstone(id: &str) -> CoordinatorRecord {
    CoordinatorRecord {
        key: key(id),
        value: None,
    }
}

/// Whether a record of the coordinator prepares, begins or extends a transaction.
pub fn starts_transaction(record: &CoordinatorRecord) -> bool {
    /// After the version, the producer's id and epoch, and the timeout.
    const STATE_POSITION: usize = 2 + 8 + 2 + 4;
    let id = record.value.as_ref().and_then(|it| it.get(STATE_POSITION));
    matches!(
        id.and_then(|it| TransactionState::of_id(*it as i8)),
        Some(TransactionState::Empty | TransactionState::Ongoing)
    )
}

fn key(id: &str) -> Vec<u8> {
    let transactional_id = Cow::Borrowed(id);
    let key = TransactionLogKey { transactional_id };
    encoded(KEY_VERSION, |to, version| key.encode(to, version))
}

/// Decodes a record: the transactional id and its metadata, or `None` for a tombstone.
pub(super) fn decode(
    key: &[u8],
    value: Option<&[u8]>,
) -> Result<(Arc<str>, Option<TransactionalIdEntry>), CoordinatorReplayError> {
    let (version, key) = versioned(key)?;
    if version != KEY_VERSION {
        return Err(CoordinatorReplayError::UnknownVersion(version));
    }
    let key = TransactionLogKey::decode(&mut WireDecoder::new(key), version)?;
    let transaction = value.map(decode_value).transpose()?;
    Ok((key.transactional_id.as_ref().into(), transaction))
}

fn decode_value(value: &[u8]) -> Result<TransactionalIdEntry, CoordinatorReplayError> {
    let (version, value) = versioned(value)?;
    if !(TransactionLogValue::VERSION_MIN..=TransactionLogValue::VERSION_MAX).contains(&version) {
        return Err(CoordinatorReplayError::UnknownVersion(version));
    }
    let value = TransactionLogValue::decode(&mut WireDecoder::from_peer(value), version)?;
    let state = match TransactionState::of_id(value.transaction_status) {
        None | Some(TransactionState::Dead | TransactionState::PrepareEpochFence) => {
            let reason = "the state is never recorded";
            return Err(CoordinatorReplayError::Impossible(reason));
        }
        Some(state) => state,
    };
    let mut partitions = BTreeSet::new();
    for topic in value.transaction_partitions.into_iter().flatten() {
        let name: Arc<str> = topic.topic.as_ref().into();
        let of_topic = topic.partition_ids.into_iter().map(|id| TxnTopicPartition {
            topic: name.clone(),
            partition: PartitionIndex(id),
        });
        partitions.extend(of_topic);
    }
    if state == TransactionState::Empty {
        partitions.clear();
    }
    let producer = ProducerIdAndEpoch {
        id: ProducerId(value.producer_id),
        epoch: ProducerEpoch(value.producer_epoch),
    };
    let next_producer_id = Some(ProducerId(value.next_producer_id));
    let mut metadata = TransactionMetadata {
        producer,
        last_producer_id: ProducerId(value.previous_producer_id),
        next_producer_id: next_producer_id.filter(|id| *id != ProducerId::NONE),
        last_epoch: ProducerEpoch::NONE,
        version: TransactionVersion::of_level(value.client_transaction_version),
        timeout_ms: value.transaction_timeout_ms,
        state,
        partitions,
        started: CoordinatorPastEventTime::recorded(TimestampMs(
            value.transaction_start_timestamp_ms,
        )),
        updated: CoordinatorPastEventTime::recorded(TimestampMs(
            value.transaction_last_update_timestamp_ms,
        )),
    };
    // No record has the previous epoch, but an id is only replaced at its last one (KAFKA-20357).
    if metadata.next_producer_id.is_some() || metadata.has_new_producer_id() {
        metadata.last_epoch = EPOCH_GIVEN_MAX;
    }
    Ok(TransactionalIdEntry::new(metadata))
}

fn versioned(bytes: &[u8]) -> Result<(i16, &[u8]), DecodeError> {
    let mut decoder = WireDecoder::new(bytes);
    let version = decoder.i16();
    decoder.status()?;
    Ok((version, &bytes[size_of::<i16>()..]))
}

#[cfg(test)]
mod tests {
    use super::*;
    use TransactionVersion::{V0, V1, V2};

    fn metadata(state: TransactionState) -> TransactionMetadata {
        let partition = |topic: &str, partition| TxnTopicPartition {
            topic: topic.into(),
            partition: PartitionIndex(partition),
        };
        TransactionMetadata {
            producer: ProducerIdAndEpoch {
                id: ProducerId(7),
                epoch: ProducerEpoch(3),
            },
            last_producer_id: ProducerId::NONE,
            next_producer_id: None,
            last_epoch: ProducerEpoch::NONE,
            version: V0,
            timeout_ms: 60_000,
            state,
            partitions: [partition("b", 2), partition("a", 1), partition("b", 0)].into(),
            started: CoordinatorPastEventTime::recorded(TimestampMs(40)),
            updated: CoordinatorPastEventTime::recorded(TimestampMs(50)),
        }
    }

    #[test]
    fn transaction_records_have_kafkas_format() {
        let record = of("x", &metadata(TransactionState::Ongoing), V0);
        assert_eq!(record.key, [0, 0, 0, 1, b'x']);
        let mut expected = vec![0, 0];
        expected.extend(7i64.to_be_bytes());
        expected.extend(3i16.to_be_bytes());
        expected.extend(60_000i32.to_be_bytes());
        expected.push(1);
        expected.extend(2i32.to_be_bytes());
        expected.extend([0, 1, b'a', 0, 0, 0, 1, 0, 0, 0, 1]);
        expected.extend([0, 1, b'b', 0, 0, 0, 2, 0, 0, 0, 0, 0, 0, 0, 2]);
        expected.extend(50i64.to_be_bytes());
        expected.extend(40i64.to_be_bytes());
        assert_eq!(record.value, Some(expected));
    }

    #[test]
    fn records_are_read_back() {
        for state in TransactionState::ALL.into_iter().take(6) {
            let mut metadata = metadata(state);
            if state == TransactionState::Empty {
                metadata.partitions.clear();
            }
            let record = of("an id", &metadata, V0);
            if state == TransactionState::Empty {
                metadata.started = CoordinatorPastEventTime::recorded(TimestampMs::NONE);
            }
            let (id, read) = decode(&record.key, record.value.as_deref()).unwrap();
            assert_eq!(&*id, "an id");
            assert_eq!(read.unwrap().metadata, metadata);
        }
        let record = tombstone("an id");
        let (id, read) = decode(&record.key, None).unwrap();
        assert_eq!((&*id, read.is_none()), ("an id", true));
    }

    #[test]
    fn tags_are_written_from_level_1_and_for_clients_of_version_2() {
        let mut metadata = TransactionMetadata {
            last_producer_id: ProducerId(7),
            version: V2,
            ..metadata(TransactionState::PrepareCommit)
        };
        let value = |metadata: &_, level| of("x", metadata, level).value.unwrap();
        let old = self::metadata(TransactionState::Ongoing);
        assert_eq!([V0, V1].map(|level| value(&old, level)[1]), [0, 1]);
        let tagged = value(&metadata, V1);
        assert_eq!(tagged[..2], [0, 1]);
        assert!(tagged.ends_with(&[2, 0, 8, 0, 0, 0, 0, 0, 0, 0, 7, 2, 2, 0, 2]));
        assert_eq!(decode_value(&tagged).unwrap().metadata, metadata);
        metadata.next_producer_id = Some(ProducerId(8));
        metadata.last_epoch = EPOCH_GIVEN_MAX;
        let read = decode_value(&value(&metadata, V0)).unwrap();
        assert_eq!(read.metadata, metadata);
    }

    #[test]
    fn damaged_and_unknown_records_are_refused() {
        let record = of("x", &metadata(TransactionState::Ongoing), V0);
        let value = record.value.unwrap();
        for end in 0..value.len() {
            assert!(decode(&record.key, Some(&value[..end])).is_err(), "{end}");
        }
        assert!(matches!(
            decode(&[0, 9, 0, 1, b'x'], None),
            Err(CoordinatorReplayError::UnknownVersion(9))
        ));
        for state in [6, 7, 8, 0xff] {
            let mut value = value.clone();
            value[16] = state;
            assert!(matches!(
                decode(&record.key, Some(&value)),
                Err(CoordinatorReplayError::Impossible(_))
            ));
        }
    }
}
