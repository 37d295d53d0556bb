//! Decides which records of a batch stay. Offsets, sequence numbers, the batch's last offset and
//! its codec never change.
//!
//! Pure. A tombstone, or the marker of a transaction without remaining records, stays for
//! `delete.retention.ms` after the first compaction that finds it: that compaction writes the
//! delete horizon into the batch's header (KIP-534).

use super::damaged;
use super::key_map::KeyOffsetMap;
use super::transactions::CleanerTransactionTracker;
use crate::append::record_rules::DECOMPRESSED_BYTES_MAX;
use crate::index::transactions::TxnIndexEntry;
use protocol::batch::{
    BatchAttributes, BatchBuilder, BatchHeader, BatchOptions, BatchView, Compression, RecordIter,
    RecordView, encode_batch,
};
use protocol::ids::{Offset, ProducerEpoch, ProducerId, TimestampMs};
use std::collections::HashMap;
use std::io;

/// A producer's last batch, whose sequence numbers must survive.
#[derive(Clone, Copy, Debug)]
pub(crate) struct ProducerLastRecord {
    /// Last offset of its last data batch.
    pub(crate) data: Option<Offset>,
    pub(crate) epoch: ProducerEpoch,
}

/// The rules of one compaction.
#[derive(Debug)]
pub(crate) struct CompactionRecordRetentionRules {
    pub(crate) keys: KeyOffsetMap,
    pub(crate) producers: HashMap<ProducerId, ProducerLastRecord>,
    pub(crate) now: TimestampMs,
    pub(crate) delete_retention_ms: i64,
    /// Earlier segments were left as they are, and may have values that the tombstones delete.
    pub(crate) keeps_tombstones: bool,
}

/// What to keep of a batch.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum CompactionBatchFilterOutcome {
    Nothing,
    /// The unchanged batch.
    Whole,
    /// This batch instead.
    Rewritten(Vec<u8>),
}

impl CompactionRecordRetentionRules {
    /// Decides what to keep of the next batch. Adds its aborted transaction to `aborted` if that
    /// stays in the index.
    pub(crate) fn retain(
        &self,
        batch: &BatchView<'_>,
        transactions: &mut CleanerTransactionTracker,
        aborted: &mut Vec<TxnIndexEntry>,
        scratch: &mut Vec<u8>,
    ) -> io::Result<CompactionBatchFilterOutcome> {
        let header = &batch.header;
        let (horizon, is_control) = (header.delete_horizon(), header.attributes.is_control());
        // Such a marker is removed after its delete horizon.
        let is_removable_marker = is_control && transactions.on_control(batch, aborted)?;
        let is_discarded = match is_control {
            true => is_removable_marker && horizon.is_some_and(|at| at <= self.now),
            false => transactions.on_data(batch),
        };
        let without_records = || match header.has_producer() && self.is_last_of_producer(header) {
            true => CompactionBatchFilterOutcome::Rewritten(emptied(header)),
            false => CompactionBatchFilterOutcome::Nothing,
        };
        if is_discarded {
            return Ok(without_records());
        }
        let records = batch
            .records_in(scratch, DECOMPRESSED_BYTES_MAX)
            .map_err(damaged)?;
        let (mut stay, mut tombstones) = (Vec::new(), false);
        for record in records.clone() {
            let record = record.map_err(damaged)?;
            let stays = is_control || self.stays(header, &record);
            tombstones |= stays && record.value.is_none() && !self.keeps_tombstones;
            stay.push(stays);
        }
        if !stay.contains(&true) {
            return Ok(without_records());
        }
        let sets_horizon = horizon.is_none() && (tombstones || is_removable_marker);
        if !stay.contains(&false) && !sets_horizon {
            return Ok(CompactionBatchFilterOutcome::Whole);
        }
        let new_horizon = TimestampMs(self.now.0.saturating_add(self.delete_retention_ms));
        let horizon = horizon.or(sets_horizon.then_some(new_horizon));
        rewritten(header, records, &stay, horizon).map(CompactionBatchFilterOutcome::Rewritten)
    }

    fn is_last_of_producer(&self, header: &BatchHeader) -> bool {
        let last = self.producers.get(&header.producer_id);
        last.is_some_and(|last| match last.data {
            Some(offset) => header.last_offset() == offset,
            None => header.attributes.is_control() && header.producer_epoch == last.epoch,
        })
    }

    fn stays(&self, header: &BatchHeader, record: &RecordView<'_>) -> bool {
        if self.is_beyond_map(record.offset) {
            return true;
        }
        let Some(key) = record.key else {
            return false;
        };
        let is_over = header.delete_horizon().is_some_and(|at| at <= self.now);
        self.is_newest(key, record.offset)
            && (record.value.is_some() || !is_over || self.keeps_tombstones)
    }

    /// Whether an offset is above those that the key map covers.
    pub(super) fn is_beyond_map(&self, offset: Offset) -> bool {
        self.keys.latest().is_none_or(|latest| offset > latest)
    }

    pub(super) fn is_newest(&self, key: &[u8], offset: Offset) -> bool {
        let newest = self.keys.newest(key);
        newest.is_none_or(|newest| offset >= newest)
    }
}

/// The batch without its records, which preserves the producer's state.
fn emptied(header: &BatchHeader) -> Vec<u8> {
    let mut attributes = BatchAttributes::default()
        .with_compression(Compression::None)
        .with_timestamp_type(header.attributes.timestamp_type());
    if header.attributes.is_transactional() {
        attributes = attributes.transactional();
    }
    if header.attributes.is_control() {
        attributes = attributes.control();
    }
    let header = BatchHeader {
        attributes,
        base_timestamp: TimestampMs::NONE,
        records_count: 0,
        ..*header
    };
    encode_batch(&header, &[], Compression::None.into())
}

fn rewritten(
    header: &BatchHeader,
    records: RecordIter<'_>,
    stay: &[bool],
    delete_horizon: Option<TimestampMs>,
) -> io::Result<Vec<u8>> {
    let mut builder = BatchBuilder::new(BatchOptions {
        compression: header.attributes.compression().map_err(damaged)?,
        delete_horizon,
        ..BatchOptions::of(header)
    });
    for (record, _) in records.zip(stay).filter(|(_, stays)| **stays) {
        let record = record.map_err(damaged)?;
        builder.copy_at(record.offset, &record);
    }
    builder.extend_to(header.last_offset());
    Ok(builder.finish())
}
