//! Compaction of messages of formats 0 and 1, written by Kafka before 0.11. They keep their format,
//! offsets and codec. A plain message is kept or removed; a compressed one is encoded again from
//! the messages that stay.
//!
//! Pure. These formats have no field for a tombstone's delete horizon. Like Kafka, compaction keeps
//! the tombstones of a segment whose file was modified less than `delete.retention.ms` before the
//! last segment that an earlier compaction processed.

use super::damaged;
use super::filter_records::{CompactionBatchFilterOutcome, CompactionRecordRetentionRules};
use super::key_map::KeyOffsetMap;
use crate::append::record_rules::DECOMPRESSED_BYTES_MAX;
use protocol::batch::TimestampType;
use protocol::ids::{Offset, TimestampMs};
use protocol::legacy_record_set::{
    LegacyMagic, LegacyRecord, LegacyRecordSetBuilder, LegacyRecordSetEntry,
    LegacyRecordSetEntryIter, read,
};
use std::io;

/// Whether a segment's tombstones stay if they are the newest records of their keys.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum CompactionKeepOrRemoveTombstones {
    Keep,
    Remove,
}

/// Adds the keys of a message, or of the messages in a compressed one, to the map. Returns `false`
/// if the map is full.
pub(crate) fn read_key(
    message: &[u8],
    first_dirty: Offset,
    keys: &mut KeyOffsetMap,
) -> io::Result<bool> {
    let mut fits = true;
    let mut each = |record: LegacyRecord<'_>| {
        let key = record.key.filter(|_| record.offset >= first_dirty);
        fits = fits && key.is_none_or(|key| keys.put(key, record.offset).is_ok());
    };
    read(message, DECOMPRESSED_BYTES_MAX, &mut each).map_err(damaged)?;
    Ok(fits)
}

impl CompactionRecordRetentionRules {
    /// Decides what to keep of a message.
    pub(crate) fn retain_legacy(
        &self,
        message: &[u8],
        tombstones: CompactionKeepOrRemoveTombstones,
    ) -> io::Result<CompactionBatchFilterOutcome> {
        let (mut stay, mut go) = (0, 0);
        let mut count = |record: LegacyRecord<'_>| match self.legacy_stays(&record, tombstones) {
            true => stay += 1,
            false => go += 1,
        };
        read(message, DECOMPRESSED_BYTES_MAX, &mut count).map_err(damaged)?;
        match (stay, go) {
            (0, _) => Ok(CompactionBatchFilterOutcome::Nothing),
            (_, 0) => Ok(CompactionBatchFilterOutcome::Whole),
            _ => self.recompressed(message, tombstones),
        }
    }

    fn legacy_stays(
        &self,
        record: &LegacyRecord<'_>,
        tombstones: CompactionKeepOrRemoveTombstones,
    ) -> bool {
        self.is_beyond_map(record.offset)
            || record.key.is_some_and(|key| {
                let has_value =
                    record.value.is_some() || tombstones == CompactionKeepOrRemoveTombstones::Keep;
                has_value && self.is_newest(key, record.offset)
            })
    }

    fn recompressed(
        &self,
        message: &[u8],
        tombstones: CompactionKeepOrRemoveTombstones,
    ) -> io::Result<CompactionBatchFilterOutcome> {
        let wrapper = LegacyRecordSetEntryIter::new(message)
            .next()
            .expect("the message was parsed before");
        let mut builder = builder(&wrapper.map_err(damaged)?)?;
        let mut each = |record: LegacyRecord<'_>| {
            if self.legacy_stays(&record, tombstones) {
                let timestamp = record.timestamp.unwrap_or(TimestampMs::NONE);
                builder.append(record.offset, timestamp, record.key, record.value);
            }
        };
        read(message, DECOMPRESSED_BYTES_MAX, &mut each).map_err(damaged)?;
        Ok(CompactionBatchFilterOutcome::Rewritten(builder.finish()))
    }
}

/// A builder with the format and codec of a compressed message.
fn builder(wrapper: &LegacyRecordSetEntry<'_>) -> io::Result<LegacyRecordSetBuilder> {
    let by_log = wrapper.timestamp_type() == TimestampType::LogAppendTime;
    let magic = match wrapper.magic {
        0 => LegacyMagic::V0,
        _ => LegacyMagic::V1,
    };
    let compression = wrapper.compression().map_err(damaged)?;
    let append_time = wrapper.timestamp.filter(|_| by_log);
    Ok(LegacyRecordSetBuilder::new(magic, compression, append_time))
}
