//! One compaction of one log. It owns everything it needs: the shard plans it, a cleaner thread
//! runs it step by step, and after each step the shard replaces the compacted segments.
//!
//! Blocking. First the keys of the dirty part are read, as many as fit into the key map; then every
//! segment up to that point is rewritten, including the clean ones.
//!
//! A group whose replacement does not fit on the disk is left as it is, since later ones may shrink and free space. The
//! compaction then keeps the tombstones, and fails at its end, so that it is repeated.

use super::batch_list;
use super::damaged;
use super::dirty_range::CleanableRange;
use super::filter_records::{
    CompactionBatchFilterOutcome, CompactionRecordRetentionRules, ProducerLastRecord,
};
use super::group_segments::groups;
use super::key_map::KeyOffsetMap;
use super::old_format::{self, CompactionKeepOrRemoveTombstones};
use super::rewrite::{CleanedSegment, CleanedSegmentWriter, remove_unfinished};
use super::throttle::{CompactionStopSignal, CompactionThrottler};
use super::transactions::{CleanerTransactionTracker, LogAbortedTransactions};
use crate::append::record_rules::DECOMPRESSED_BYTES_MAX;
use crate::config::LogConfig;
use crate::disk;
use crate::disk::reserves::space;
use crate::index::transactions::TxnIndexEntry;
use crate::log::Log;
use crate::segment::file_name;
use crate::segment::file_name::SegmentFileKind;
use crate::segment::scan::{SegmentBatchScanner, SegmentScanError};
use crate::segment::sealed::{SealedSegment, modified};
use protocol::ids::{Offset, Position, ProducerId, TimestampMs};
use protocol::log_entry::BatchOrLegacyMessage;
use std::collections::{HashMap, VecDeque};
use std::io;
use std::path::Path;
use std::sync::Arc;

/// The resources of a compaction.
#[derive(Clone, Debug)]
pub struct CompactionResources {
    /// One cleaner thread's share of `log.cleaner.dedupe.buffer.size`.
    pub key_map_bytes: usize,
    /// `log.cleaner.io.buffer.load.factor`: how full the key map may be, 0 to 1.
    pub load_factor: f64,
    /// One cleaner thread's share of `log.cleaner.io.buffer.size`: half of it is used for reading.
    pub io_buffer_bytes: usize,
    /// `log.cleaner.io.max.bytes.per.second`.
    pub throttle: Arc<CompactionThrottler>,
    /// Stops this compaction.
    pub stop_signal: Arc<CompactionStopSignal>,
}

/// A compaction in progress.
#[derive(Debug)]
pub struct LogCompactionRun {
    directory: Arc<Path>,
    config: Arc<LogConfig>,
    /// The segments below the first uncleanable one that are not done.
    segments: Vec<Arc<SealedSegment>>,
    cleanable: CleanableRange,
    /// The rest of the log. Its indexes list aborted transactions that began earlier.
    later: Vec<Arc<SealedSegment>>,
    active_base: Offset,
    active_txn_index_bytes: usize,
    producers: HashMap<ProducerId, ProducerLastRecord>,
    limits: CompactionResources,
    now: TimestampMs,
    work: Option<CompactionRewritePhaseState>,
    cleaned: CompactionStats,
}

/// The state after the keys were read.
#[derive(Debug)]
struct CompactionRewritePhaseState {
    rules: CompactionRecordRetentionRules,
    aborted: LogAbortedTransactions,
    transactions: CleanerTransactionTracker,
    groups: VecDeque<Vec<Arc<SealedSegment>>>,
    /// Segments modified after this time keep their tombstones of formats 0 and 1.
    old_horizon: TimestampMs,
    kept: batch_list::Writer,
    /// Why a group was left as it is.
    shortage: Option<io::Error>,
}

/// The result of a step.
#[derive(Debug)]
pub enum CompactionStepResult {
    /// A group of segments was rewritten and must replace the old ones.
    Group(CleanedSegmentGroup),
    /// All groups are done.
    Finished(CompactionStats),
}

/// Segments and their replacement.
#[derive(Debug)]
pub struct CleanedSegmentGroup {
    pub(super) old: Vec<Arc<SealedSegment>>,
    pub(super) new: CleanedSegment,
}

/// The result of a compaction.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct CompactionStats {
    /// End of the compacted part.
    pub end: Offset,
    /// Number of keys in the dirty part.
    pub keys: usize,
    /// Size of the segments before, in bytes.
    pub read_bytes: u64,
    /// Size of the segments after, in bytes.
    pub kept_bytes: u64,
}

impl Log {
    /// Plans a compaction; `None` if the log is offline or cannot be compacted.
    pub fn start_compaction(
        &self,
        cleanable: CleanableRange,
        limits: CompactionResources,
        now: TimestampMs,
    ) -> Option<LogCompactionRun> {
        if self.is_offline() || self.is_uncleanable {
            return None;
        }
        let split = self.segments.sealed.iter();
        let (segments, later) = split
            .cloned()
            .partition(|s| s.base_offset < cleanable.first_uncleanable);
        let producers = self.producers.iter().map(|(producer, entry)| {
            let last = ProducerLastRecord {
                data: entry.batches().last().map(|batch| batch.last_offset),
                epoch: entry.epoch,
            };
            (producer, last)
        });
        Some(LogCompactionRun {
            directory: self.directory.clone(),
            config: self.config.clone(),
            segments,
            cleanable,
            later,
            active_base: self.segments.active.base_offset,
            active_txn_index_bytes: self.segments.active.txn_index_bytes,
            producers: producers.collect(),
            limits,
            now,
            work: None,
            cleaned: CompactionStats::default(),
        })
    }
}

impl LogCompactionRun {
    /// Runs until a group is ready or the compaction is finished. An error of kind `Interrupted`
    /// means that it was stopped; for other errors see [`Log::fail_compaction`].
    pub fn step_blocking(&mut self) -> io::Result<CompactionStepResult> {
        let mut work = match self.work.take() {
            Some(work) => work,
            None => self.prepare()?,
        };
        while let Some(group) = work.groups.pop_front() {
            // Their open files would keep the space of replaced segments.
            self.segments.drain(..group.len());
            if let Some(cleaned) = self.clean_group(group, &mut work)? {
                self.work = Some(work);
                return Ok(CompactionStepResult::Group(cleaned));
            }
        }
        work.shortage.map_or(Ok(()), Err)?;
        work.kept.finish()?;
        Ok(CompactionStepResult::Finished(self.cleaned))
    }

    fn prepare(&mut self) -> io::Result<CompactionRewritePhaseState> {
        let aborted = self.read_aborted()?;
        let keys = self.read_keys(&aborted)?;
        let end = keys.latest().map_or(Offset::ZERO, |latest| latest.next());
        self.cleaned.end = end.max(self.cleanable.first_dirty);
        self.cleaned.keys = keys.len();
        let count = self.segments.partition_point(|s| s.base_offset < end);
        let config = &self.config;
        let groups = groups(
            &self.segments[..count],
            config.segment_bytes_max,
            config.index_bytes_max,
            self.cleanable.first_uncleanable,
        );
        Ok(CompactionRewritePhaseState {
            old_horizon: self.old_tombstone_horizon()?,
            rules: CompactionRecordRetentionRules {
                keys,
                producers: std::mem::take(&mut self.producers),
                now: self.now,
                delete_retention_ms: config.delete_retention_ms,
                keeps_tombstones: false,
            },
            aborted,
            transactions: CleanerTransactionTracker::default(),
            groups: groups.into(),
            kept: batch_list::Writer::begin(&self.directory, self.cleaned.end)?,
            shortage: None,
        })
    }

    /// Reads the indexes of aborted transactions of the whole log.
    fn read_aborted(&self) -> io::Result<LogAbortedTransactions> {
        let mut aborted = LogAbortedTransactions::default();
        let mut add = |base, content: &[u8]| aborted.add(base, TxnIndexEntry::decode_all(content));
        for segment in self.segments.iter().chain(&self.later) {
            if segment.txn_index_bytes > 0 {
                let content =
                    segment.open_blocking(SegmentFileKind::TxnIndex, |path| disk::read(path))?;
                add(segment.base_offset, &content);
            }
        }
        if self.active_txn_index_bytes > 0 {
            let path =
                file_name::path(&self.directory, self.active_base, SegmentFileKind::TxnIndex);
            let mut content = disk::read(&path)?;
            content.truncate(self.active_txn_index_bytes);
            add(self.active_base, &content);
        }
        Ok(aborted)
    }

    fn read_keys(&self, aborted: &LogAbortedTransactions) -> io::Result<KeyOffsetMap> {
        let mut keys = KeyOffsetMap::new(self.limits.key_map_bytes, self.limits.load_factor);
        let mut transactions = CleanerTransactionTracker::default();
        let (first_dirty, end) = (self.cleanable.first_dirty, self.cleanable.first_uncleanable);
        let first = self
            .segments
            .partition_point(|s| s.base_offset <= first_dirty);
        let dirty = self.segments.get(first.saturating_sub(1)..).unwrap_or(&[]);
        if let Some(segment) = dirty.first() {
            transactions.expect(aborted.within(segment.base_offset, first_dirty, end));
        }
        let mut scratch = Vec::new();
        for (at, segment) in dirty.iter().enumerate() {
            let next = dirty.get(at + 1).map_or(end, |s| s.base_offset);
            let from = segment.floor_position_blocking(first_dirty)?;
            let whole = self.each_batch(segment, from, |found| {
                read_batch_keys(
                    found,
                    first_dirty,
                    &mut transactions,
                    &mut keys,
                    &mut scratch,
                )
            })?;
            if !whole {
                break;
            }
            keys.mark_processed_to(Offset(next.0 - 1));
        }
        Ok(keys)
    }

    fn clean_group(
        &mut self,
        group: Vec<Arc<SealedSegment>>,
        work: &mut CompactionRewritePhaseState,
    ) -> io::Result<Option<CleanedSegmentGroup>> {
        let base = group[0].base_offset;
        let rewritten = self.rewrite_group(&group, work);
        if !matches!(rewritten, Ok(Ok(_))) {
            remove_unfinished(&self.directory, base);
        }
        match rewritten? {
            Ok(new) => {
                self.cleaned.kept_bytes += u64::from(new.lengths.log.0);
                Ok(Some(CleanedSegmentGroup { old: group, new }))
            }
            Err(error) if space::is_lacking(&error) => {
                (work.shortage, work.rules.keeps_tombstones) = (Some(error), true);
                Ok(None)
            }
            Err(error) => Err(error),
        }
    }

    /// After the inner error all batches of the group were read, so the transactions are known for the next one.
    fn rewrite_group(
        &mut self,
        group: &[Arc<SealedSegment>],
        work: &mut CompactionRewritePhaseState,
    ) -> io::Result<io::Result<CleanedSegment>> {
        let mut out = Ok(CleanedSegmentWriter::begin(
            self.directory.clone(),
            group[0].base_offset,
            self.config.index_interval_bytes,
            self.limits.io_buffer_bytes / 2,
        )?);
        let mut stay_aborted = Vec::new();
        let mut scratch = Vec::new();
        let (rules, transactions) = (&work.rules, &mut work.transactions);
        for (at, segment) in group.iter().enumerate() {
            let base = segment.base_offset;
            // The group has left `segments`.
            let next = group.get(at + 1).or(self.segments.first());
            let below = next.map_or(self.cleanable.first_uncleanable, |it| it.base_offset);
            transactions.expect(work.aborted.within(base, base, below));
            let mut kept_bytes = 0;
            let changed = segment.open_blocking(SegmentFileKind::Log, modified)?;
            let tombstones = match changed > work.old_horizon || rules.keeps_tombstones {
                true => CompactionKeepOrRemoveTombstones::Keep,
                false => CompactionKeepOrRemoveTombstones::Remove,
            };
            self.each_batch(segment, Position::ZERO, |found| {
                let kept = match found {
                    BatchOrLegacyMessage::Batch(batch) => {
                        rules.retain(batch, transactions, &mut stay_aborted, &mut scratch)?
                    }
                    BatchOrLegacyMessage::Message(_) => {
                        rules.retain_legacy(found.bytes(), tombstones)?
                    }
                };
                let bytes = match &kept {
                    CompactionBatchFilterOutcome::Nothing => return Ok(true),
                    CompactionBatchFilterOutcome::Whole => found.bytes(),
                    CompactionBatchFilterOutcome::Rewritten(bytes) => bytes,
                };
                kept_bytes += bytes.len();
                match out.as_mut().map(|it| it.append(bytes)) {
                    Ok(Err(error)) if space::is_lacking(&error) => {
                        out = Err(error);
                        remove_unfinished(&self.directory, group[0].base_offset);
                    }
                    Ok(appended) => appended?,
                    Err(_) => {}
                }
                work.kept.add(group[0].base_offset, bytes);
                Ok(true)
            })?;
            self.throttle(kept_bytes)?;
            self.cleaned.read_bytes += u64::from(segment.end.0);
        }
        let last = group.last().expect("a group has segments");
        let modified = last.open_blocking(SegmentFileKind::Log, |path| {
            disk::metadata(path)?.modified()
        })?;
        Ok(out.and_then(|out| {
            if work.shortage.is_none() {
                work.kept.end_section(group[0].base_offset)?;
            }
            out.finish(&stay_aborted, modified)
        }))
    }

    /// Segments modified after this time keep their tombstones of formats 0 and 1.
    fn old_tombstone_horizon(&self) -> io::Result<TimestampMs> {
        let seen = self
            .segments
            .partition_point(|s| s.base_offset < self.cleanable.first_dirty);
        let Some(last_seen) = seen.checked_sub(1) else {
            return Ok(TimestampMs(0));
        };
        let changed = self.segments[last_seen].open_blocking(SegmentFileKind::Log, modified)?;
        Ok(TimestampMs(changed.0 - self.config.delete_retention_ms))
    }

    /// Waits as long as the rate requires for `bytes`.
    fn throttle(&self, bytes: usize) -> io::Result<()> {
        self.limits.throttle.take(bytes, &self.limits.stop_signal)
    }

    /// Calls `each` with the batches of a segment until it returns `false`. Returns whether it
    /// never did.
    fn each_batch(
        &self,
        segment: &Arc<SealedSegment>,
        from: Position,
        mut each: impl FnMut(&BatchOrLegacyMessage<'_>) -> io::Result<bool>,
    ) -> io::Result<bool> {
        let block_bytes = self.limits.io_buffer_bytes / 2;
        let file = segment.file_blocking()?;
        let mut scan =
            SegmentBatchScanner::new(file, from, segment.end).with_block_bytes(block_bytes);
        let mut unthrottled_bytes = 0;
        let unreadable =
            |error: SegmentScanError| error.in_file(&segment.path(SegmentFileKind::Log));
        while let Some(found) = scan.next_of_any_format().map_err(unreadable)? {
            unthrottled_bytes += found.bytes().len();
            if !each(&found)? {
                return Ok(false);
            }
            if unthrottled_bytes >= block_bytes {
                self.throttle(unthrottled_bytes)?;
                unthrottled_bytes = 0;
            }
        }
        self.throttle(unthrottled_bytes)?;
        self.limits.stop_signal.check()?;
        Ok(true)
    }
}

/// Adds a batch's keys to the map. Returns `false` if the map is full.
fn read_batch_keys(
    found: &BatchOrLegacyMessage<'_>,
    first_dirty: Offset,
    transactions: &mut CleanerTransactionTracker,
    keys: &mut KeyOffsetMap,
    scratch: &mut Vec<u8>,
) -> io::Result<bool> {
    match found {
        BatchOrLegacyMessage::Message(_) => {
            if !old_format::read_key(found.bytes(), first_dirty, keys)? {
                return Ok(false);
            }
        }
        BatchOrLegacyMessage::Batch(batch) if batch.header.attributes.is_control() => {
            transactions.on_control(batch, &mut Vec::new())?;
        }
        BatchOrLegacyMessage::Batch(batch) if transactions.on_data(batch) => {}
        BatchOrLegacyMessage::Batch(batch) => {
            let records = batch.records_in(scratch, DECOMPRESSED_BYTES_MAX);
            for record in records.map_err(damaged)? {
                let record = record.map_err(damaged)?;
                let key = record.key.filter(|_| record.offset >= first_dirty);
                if key.is_some_and(|key| keys.put(key, record.offset).is_err()) {
                    return Ok(false);
                }
            }
        }
    }
    let last_offset = found.header().last_offset();
    if last_offset >= first_dirty {
        keys.mark_processed_to(last_offset);
    }
    Ok(true)
}
