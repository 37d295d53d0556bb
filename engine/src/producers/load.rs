//! Loads producer states at start-up and after a truncation: from the newest valid snapshot and the
//! batches after it. Also decides which snapshots are kept.
//!
//! Blocking.

use crate::append::record_rules;
use crate::disk;
use crate::disk::atomic_file;
use crate::index::transactions;
use crate::log::ProducerSnapshotFileOffsets;
use crate::open::leftover_files;
use crate::producers::entry::{
    DataBatchForProducerState, ProducerRules, TxnMarkerForProducerState,
};
use crate::producers::snapshot;
use crate::producers::table::ProducerStateTable;
use crate::read::batch_walk::{BatchLocation, find_blocking};
use crate::segment::file_name;
use crate::segment::file_name::SegmentFileKind::Snapshot;
use crate::segment::file_name::{SegmentFileKind, SegmentFileStage};
use protocol::batch::control::{EndTransactionMarker, TransactionResult};
use protocol::batch::{BatchHeader, BatchView};
use protocol::ids::{Offset, Position};
use std::io;
use std::ops::Range;
use std::os::fd::AsFd;
use std::path::Path;

/// The part of the log to replay, and options.
#[derive(Clone, Copy, Debug)]
pub(crate) struct ProducerStateRebuildParams<'a> {
    pub(crate) directory: &'a Path,
    /// Base offsets and ends of all segments, oldest first.
    pub(crate) segments: &'a [(Offset, Position)],
    pub(crate) log_start: Offset,
    pub(crate) log_end: Offset,
    /// The indexes of aborted transactions are rebuilt from this segment on.
    pub(crate) rebuild_from: Option<Offset>,
}

impl ProducerSnapshotFileOffsets {
    /// Registers the existing snapshots, and removes those that are not at the base of a segment.
    /// The newest one is kept if it is after all bases: it was written when the log was closed.
    pub(crate) fn without_strays(
        directory: &Path,
        found: impl IntoIterator<Item = Offset>,
        bases: &[Offset],
    ) -> io::Result<Self> {
        let mut snapshots = Self {
            offsets: found.into_iter().collect(),
            covered: Offset::ZERO,
        };
        let newest_base = bases.last().copied().unwrap_or(Offset::ZERO);
        let is_stray = |at: &Offset| bases.binary_search(at).is_err();
        let newest_stray = snapshots.offsets.iter().copied().rfind(is_stray);
        let is_kept = |at: Offset| at >= newest_base && Some(at) == newest_stray;
        snapshots.remove_where(directory, |at| is_stray(&at) && !is_kept(at))?;
        Ok(snapshots)
    }

    /// Also registers the snapshots that `tiered/snapshots` has rebuilt.
    pub(crate) fn list_again(&mut self, directory: &Path) -> io::Result<()> {
        let files = leftover_files::list(directory)?.into_iter();
        let found = files.filter(|it| it.kind == Snapshot && it.stage == SegmentFileStage::Current);
        self.offsets.extend(found.map(|it| it.base_offset));
        Ok(())
    }

    /// Removes the snapshots for which `unwanted` returns true.
    pub(crate) fn remove_where(
        &mut self,
        directory: &Path,
        unwanted: impl Fn(Offset) -> bool,
    ) -> io::Result<()> {
        let offsets = self.offsets.iter().copied();
        for offset in offsets.filter(|at| unwanted(*at)).collect::<Vec<_>>() {
            self.remove(directory, offset)?;
        }
        Ok(())
    }

    /// Writes a snapshot, unless it would equal the last one.
    pub(crate) fn take(
        &mut self,
        directory: &Path,
        at: Offset,
        producers: &ProducerStateTable,
    ) -> io::Result<()> {
        if at <= self.covered {
            return Ok(());
        }
        let content = snapshot::encode(producers.iter());
        let path = file_name::path(directory, at, Snapshot);
        atomic_file::replace_derived(&path, &content)?;
        self.offsets.insert(at);
        self.covered = at;
        Ok(())
    }

    fn remove(&mut self, directory: &Path, offset: Offset) -> io::Result<()> {
        self.offsets.remove(&offset);
        atomic_file::remove(&file_name::path(directory, offset, Snapshot))
    }
}

impl ProducerStateRebuildParams<'_> {
    /// The producers at the log's end. If there is no snapshot after a clean shutdown, there are no
    /// producers: no idempotent producer has written to the log, or a Kafka version without support
    /// for them used it last.
    pub(crate) fn load(
        &self,
        snapshots: &mut ProducerSnapshotFileOffsets,
        clean: bool,
    ) -> io::Result<ProducerStateTable> {
        let mut producers = ProducerStateTable::default();
        if clean && snapshots.offsets.is_empty() {
            for at in self.snapshot_offsets() {
                snapshots.take(self.directory, at, &producers)?;
            }
            return Ok(producers);
        }
        let (start, end) = (self.replay_start(), self.log_end);
        let newest = self.rebuild_from.unwrap_or(end).min(end);
        snapshots.remove_where(self.directory, |at| {
            at > newest || at < start || at == Offset::ZERO
        })?;
        let from = self.load_newest(snapshots, &mut producers)?;
        snapshots.covered = from;
        self.replay_from(from, snapshots, &mut producers)?;
        snapshots.take(self.directory, end, &producers)?;
        Ok(producers)
    }

    /// Loads the newest valid snapshot, and returns its offset. Expiry is left to its timer: a producer of records with old
    /// timestamps may be about to send them again.
    fn load_newest(
        &self,
        snapshots: &mut ProducerSnapshotFileOffsets,
        producers: &mut ProducerStateTable,
    ) -> io::Result<Offset> {
        while let Some(&newest) = snapshots.offsets.last() {
            let path = file_name::path(self.directory, newest, Snapshot);
            match snapshot::decode(&disk::read(&path)?) {
                Ok(entries) => {
                    *producers = ProducerStateTable::of(entries);
                    return Ok(newest);
                }
                Err(why) => {
                    tracing::warn!(file = %path.display(), %why, "removing a damaged snapshot");
                    snapshots.remove(self.directory, newest)?;
                }
            }
        }
        Ok(self.replay_start())
    }

    /// The base of the segment in which the local log starts. Deleted batches count too: without them a producer whose
    /// marker follows would be known without a sequence number, and its next batch would be rejected.
    fn replay_start(&self) -> Offset {
        let bases = self.segments.iter().map(|(base, _)| *base);
        let before = bases.take_while(|base| *base <= self.log_start);
        let local = self.segments.first().map(|(base, _)| *base);
        before.last().or(local).unwrap_or(self.log_start)
    }

    fn replay_from(
        &self,
        from: Offset,
        snapshots: &mut ProducerSnapshotFileOffsets,
        producers: &mut ProducerStateTable,
    ) -> io::Result<()> {
        if from >= self.log_end {
            return Ok(());
        }
        let first = self
            .segments
            .partition_point(|(base, _)| *base <= from)
            .saturating_sub(1);
        let wanted: Vec<Offset> = self.snapshot_offsets().collect();
        for &(base, end) in self.segments.get(first..).unwrap_or(&[]) {
            if base > from && wanted.contains(&base) {
                snapshots.take(self.directory, base, producers)?;
            }
            let file =
                disk::open_to_read(&file_name::path(self.directory, base, SegmentFileKind::Log))?;
            let aborted = replay_segment(&file, Position::ZERO..end, from, producers)?;
            if self.rebuild_from.is_some_and(|first| base >= first) {
                self.replace_txn_index(base, &aborted)?;
            }
        }
        Ok(())
    }

    fn replace_txn_index(&self, base: Offset, entries: &[u8]) -> io::Result<()> {
        let path = file_name::path(self.directory, base, SegmentFileKind::TxnIndex);
        if entries.is_empty() {
            return atomic_file::remove(&path);
        }
        atomic_file::replace_derived(&path, entries)
    }

    /// The offsets at which snapshots are kept: at the last two segments and at the end.
    fn snapshot_offsets(&self) -> impl Iterator<Item = Offset> {
        let bases = self.segments.iter().map(|(base, _)| *base);
        bases
            .skip(self.segments.len().saturating_sub(2))
            .chain([self.log_end])
    }
}

/// Replays a part of a segment, and returns the entries for its index of aborted transactions.
pub(crate) fn replay_segment(
    file: &impl AsFd,
    mut positions: Range<Position>,
    from: Offset,
    producers: &mut ProducerStateTable,
) -> io::Result<Vec<u8>> {
    let mut aborted = Vec::new();
    loop {
        // For data batches the header is enough; markers are read in full.
        let marker = find_blocking(file, positions.clone(), |batch| {
            let Some(header) = batch.header.filter(|h| h.has_producer()) else {
                return false;
            };
            if batch.last_offset < from {
                return false;
            }
            if !header.attributes.is_control() {
                replay_data(&header, producers);
            }
            header.attributes.is_control()
        })?;
        producers.commit();
        let Some(marker) = marker else {
            return Ok(aborted);
        };
        replay_marker(file, &marker, producers)?;
        aborted.extend(transactions::encode_staged(producers));
        producers.commit();
        positions.start = marker.end();
    }
}

pub(crate) fn replay_data(header: &BatchHeader, producers: &mut ProducerStateTable) {
    let data = DataBatchForProducerState::of(header, header.base_offset, header.max_timestamp);
    producers
        .stage_data(&data, ProducerRules::Replica)
        .expect("replica rules accept every batch");
}

fn replay_marker(
    file: &impl AsFd,
    batch: &BatchLocation,
    producers: &mut ProducerStateTable,
) -> io::Result<()> {
    let mut bytes = vec![0; batch.bytes as usize];
    disk::read_exact_at(file, &mut bytes, u64::from(batch.position.0))?;
    let invalid = |error| io::Error::new(io::ErrorKind::InvalidData, error);
    let view = BatchView::first_of(&bytes).map_err(invalid)?;
    let end = record_rules::transaction_end(&view)
        .map_err(|error| io::Error::new(io::ErrorKind::InvalidData, error))?;
    if let Some(end) = end {
        replay_end(&view.header, end, producers);
    }
    Ok(())
}

pub(crate) fn replay_end(
    header: &BatchHeader,
    end: EndTransactionMarker,
    producers: &mut ProducerStateTable,
) {
    let marker = TxnMarkerForProducerState {
        producer: header.producer_id,
        epoch: header.producer_epoch,
        coordinator_epoch: end.coordinator_epoch,
        offset: header.base_offset,
        timestamp: header.max_timestamp,
        aborts: end.result == TransactionResult::Abort,
    };
    producers
        .stage_marker(&marker, ProducerRules::Replica)
        .expect("replica rules accept every marker");
}
