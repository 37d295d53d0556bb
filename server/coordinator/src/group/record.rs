//! The records of `__consumer_offsets`, in the versions that Kafka writes.
//!
//! A key begins with its version, which also gives its type: 0 and 1 for an offset, 2 for a group.
//! `modern/record` has later ones. A value begins with the version of its layout.

use std::borrow::Cow;

use protocol::ids::{LeaderEpoch, Offset, TimestampMs};
use protocol::records::group::{
    GroupMetadataKey, GroupMetadataValue, OffsetCommitKey, OffsetCommitValue,
};
use protocol::wire::{DecodeError, WireDecoder};

use super::offsets::CommittedOffset;
use crate::state_machine::{CoordinatorRecord, CoordinatorReplayError, encoded};
use crate::time::CoordinatorPastEventTime;

const OFFSET_KEY_VERSION: i16 = OffsetCommitKey::VERSION_MAX;
const GROUP_KEY_VERSION: i16 = GroupMetadataKey::VERSION_MAX;
/// The version of values with an expiry time.
const OFFSET_VALUE_VERSION_WITH_EXPIRY: i16 = 1;
/// The last versions without tagged fields: Kafka writes these so that older brokers can read them.
const OFFSET_VALUE_VERSION: i16 = 3;
const GROUP_VALUE_VERSION: i16 = 3;
/// The version of Kafka 4, whose tag has the topic's id.
const OFFSET_VALUE_VERSION_WITH_TOPIC_ID: i16 = 4;
/// It is up to this much larger.
pub const TOPIC_ID_BYTES: usize = 21;

#[derive(Clone, PartialEq, Debug)]
pub enum GroupRecordKey<'a> {
    /// A partition's offset in a group.
    Offset(OffsetCommitKey<'a>),
    /// A group's generation.
    Group(GroupMetadataKey<'a>),
}

impl<'a> GroupRecordKey<'a> {
    pub fn decode(bytes: &'a [u8]) -> Result<GroupRecordKey<'a>, CoordinatorReplayError> {
        let mut decoder = WireDecoder::new(bytes);
        let version = version_of(&mut decoder)?;
        Ok(match version {
            OffsetCommitKey::VERSION_MIN..=OffsetCommitKey::VERSION_MAX => {
                Self::Offset(OffsetCommitKey::decode(&mut decoder, version)?)
            }
            GROUP_KEY_VERSION => Self::Group(GroupMetadataKey::decode(&mut decoder, version)?),
            _ => return Err(CoordinatorReplayError::UnknownVersion(version)),
        })
    }
}

pub fn offset_key(group: &str, topic: &str, partition: i32) -> Vec<u8> {
    let key = OffsetCommitKey {
        group: Cow::Borrowed(group),
        topic: Cow::Borrowed(topic),
        partition,
    };
    encoded(OFFSET_KEY_VERSION, |to, version| key.encode(to, version))
}

/// The record of a committed offset.
pub fn offset(
    group: &str,
    topic: &str,
    partition: i32,
    committed: &CommittedOffset,
) -> CoordinatorRecord {
    let (version, leader_epoch, expire_timestamp) = match committed.expire_timestamp {
        None if committed.topic_id.is_some() => (
            OFFSET_VALUE_VERSION_WITH_TOPIC_ID,
            committed.leader_epoch,
            -1,
        ),
        None => (OFFSET_VALUE_VERSION, committed.leader_epoch, -1),
        Some(at) => (OFFSET_VALUE_VERSION_WITH_EXPIRY, LeaderEpoch::NONE, at.0),
    };
    let value = OffsetCommitValue {
        offset: committed.offset.0,
        leader_epoch: leader_epoch.0,
        metadata: Cow::Borrowed(&committed.metadata),
        commit_timestamp: committed.commit_timestamp.wall.0,
        expire_timestamp,
        topic_id: committed
            .topic_id
            .filter(|_| version == OFFSET_VALUE_VERSION_WITH_TOPIC_ID)
            .unwrap_or_default(),
    };
    CoordinatorRecord {
        key: offset_key(group, topic, partition),
        value: Some(encoded(version, |to, version| value.encode(to, version))),
    }
}

/// Size of a batch's header.
pub const BATCH_OVERHEAD_BYTES: usize = 61;

/// Size of a committed offset's record in an uncompressed batch. `delta` is the record's index in
/// the batch, `texts` are its group, topic and metadata.
pub fn offset_record_bytes(delta: usize, texts: [&str; 3], expires: bool) -> usize {
    let [group, topic, metadata] = texts.map(|text| 2 + text.len());
    let key = 2 + group + topic + 4;
    let value = match expires {
        true => 2 + 8 + metadata + 8 + 8,
        false => 2 + 8 + 4 + metadata + 8,
    };
    // Attributes, timestamp delta and header count take one byte each.
    let body = 3 + varint_bytes(delta) + varint_bytes(key) + key + varint_bytes(value) + value;
    varint_bytes(body) + body
}

/// Size of a non-negative number as a signed varint.
fn varint_bytes(number: usize) -> usize {
    let bits = usize::BITS - ((2 * number) | 1).leading_zeros();
    bits.div_ceil(7) as usize
}

pub fn group_key(group: &str) -> Vec<u8> {
    let group = Cow::Borrowed(group);
    let key = GroupMetadataKey { group };
    encoded(GROUP_KEY_VERSION, |to, version| key.encode(to, version))
}

/// Whether a record is the tombstone of a group's generation.
pub fn is_group_tombstone(record: &CoordinatorRecord) -> bool {
    record.value.is_none() && record.key.starts_with(&GROUP_KEY_VERSION.to_be_bytes())
}

/// The record of a group's generation.
pub fn group(group: &str, value: &GroupMetadataValue<'_>) -> CoordinatorRecord {
    let version = GROUP_VALUE_VERSION;
    CoordinatorRecord {
        key: group_key(group),
        value: Some(encoded(version, |to, version| value.encode(to, version))),
    }
}

/// The record that deletes the value of `key`.
pub fn tombstone(key: Vec<u8>) -> CoordinatorRecord {
    CoordinatorRecord { key, value: None }
}

/// Decodes a group's generation, and returns the version of its layout.
pub fn decode_group(bytes: &[u8]) -> Result<(GroupMetadataValue<'_>, i16), CoordinatorReplayError> {
    let mut decoder = WireDecoder::new(bytes);
    let version = version_of(&mut decoder)?;
    let value = GroupMetadataValue::decode(&mut decoder, version).map_err(known_version)?;
    Ok((value, version))
}

pub fn decode_offset(bytes: &[u8]) -> Result<CommittedOffset, CoordinatorReplayError> {
    let mut decoder = WireDecoder::new(bytes);
    let version = version_of(&mut decoder)?;
    let value = OffsetCommitValue::decode(&mut decoder, version).map_err(known_version)?;
    Ok(CommittedOffset {
        offset: Offset(value.offset),
        leader_epoch: LeaderEpoch(value.leader_epoch),
        metadata: value.metadata.into(),
        topic_id: (version == OFFSET_VALUE_VERSION_WITH_TOPIC_ID).then_some(value.topic_id),
        commit_timestamp: CoordinatorPastEventTime::recorded(TimestampMs(value.commit_timestamp)),
        expire_timestamp: (value.expire_timestamp != -1)
            .then_some(TimestampMs(value.expire_timestamp)),
    })
}

pub fn version_of(decoder: &mut WireDecoder<'_>) -> Result<i16, DecodeError> {
    let version = decoder.i16();
    decoder.finish(version)
}

pub fn known_version(error: DecodeError) -> CoordinatorReplayError {
    match error {
        DecodeError::UnsupportedVersion(version) => CoordinatorReplayError::UnknownVersion(version),
        error => CoordinatorReplayError::Malformed(error),
    }
}

#[cfg(test)]
mod tests {
    use protocol::batch::{BatchBuilder, BatchOptions, NewRecord};

    use super::*;

    #[test]
    fn record_sizes_are_computed_correctly() {
        for (metadata, expire_timestamp) in [
            ("", None),
            ("m", Some(TimestampMs(9))),
            (&"m".repeat(100), None),
        ] {
            let committed = CommittedOffset {
                offset: Offset(7),
                leader_epoch: LeaderEpoch(3),
                metadata: metadata.into(),
                topic_id: None,
                commit_timestamp: CoordinatorPastEventTime::recorded(TimestampMs(
                    1_700_000_000_000,
                )),
                expire_timestamp,
            };
            let (group, topic) = ("readers", "a-topic-with-a-name");
            let mut batch = BatchBuilder::new(BatchOptions::default());
            let mut expected = BATCH_OVERHEAD_BYTES;
            for delta in 0..9000 {
                let record = offset(group, topic, 1, &committed);
                batch.append(&NewRecord {
                    timestamp: TimestampMs(5),
                    key: Some(&record.key),
                    value: record.value.as_deref(),
                    ..Default::default()
                });
                let expires = expire_timestamp.is_some();
                expected += offset_record_bytes(delta, [group, topic, metadata], expires);
            }
            assert_eq!(batch.finish().len(), expected);
        }
    }
}
