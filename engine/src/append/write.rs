//! The step after `assign_offsets_and_plan_write`: writes the bytes to the files.
//!
//! A [`PlannedLogWrite`] owns everything it needs and does not know the log's state; [`LogWriteResult`] is its
//! result. Order: checkpoint of the leader epochs, new segment, batches, index of aborted
//! transactions, index entries that are due. A write that fails after its first byte truncates the
//! file to its old length. Space for later writes (`preallocate`) is prepared after the batches.

use crate::append::assign_offsets_and_plan_write::InFlightLogWriteState;
use crate::append::next_segment::NextSegment;
use crate::append::preallocate::PreallocationRange;
use crate::append::roll::PlannedSegmentRoll;
use crate::append::{preallocate, reserve_blocks, write_back};
use crate::directory::checkpoint::EpochStart;
use crate::directory::{checkpoint, partition_files};
use crate::disk;
use crate::index::active::PendingIndexEntries;
use crate::index::transactions::PendingTxnIndexEntries;
use crate::log::Log;
use crate::producers::earlier_batches::{BatchSearch, FoundBatches};
use crate::segment::file_name;
use crate::segment::file_name::SegmentFileKind::{OffsetIndex, TimeIndex};
use bytes::Bytes;
use protocol::ids::{Offset, Position};
use ring::DiskCallKind;
use ring::file::File;
use std::fs::OpenOptions;
use std::io;
use std::path::Path;
use std::sync::Arc;

/// One write to a log's end.
#[derive(Debug)]
#[must_use = "a write must be run and given to finish_write"]
pub struct PlannedLogWrite {
    directory: Arc<Path>,
    epochs: Option<Vec<EpochStart>>,
    roll: Option<Box<PlannedSegmentRoll>>,
    file: File,
    position: Position,
    pieces: Vec<Bytes>,
    aborted: Option<Box<PendingTxnIndexEntries>>,
    entries: Option<Box<ActiveSegmentIndexWrites>>,
    ahead: Option<PreallocationRange>,
    write_back: Option<write_back::Step>,
    /// Only in a write without appends.
    search: Option<Box<BatchSearch>>,
}

/// The result of a write.
#[derive(Debug)]
#[must_use = "what was written must be given to finish_write"]
pub struct LogWriteResult {
    /// Whether the checkpoint of the leader epochs was replaced.
    pub(crate) epochs_stored: bool,
    /// The new segment's file, and the final state of the old segment's indexes.
    pub(crate) rolled: Option<(Box<PlannedSegmentRoll>, File)>,
    /// Whether the batches were written.
    pub(crate) outcome: Result<(), LogWriteFailure>,
    /// The index entries that were written to their files.
    pub(crate) entries: Option<Box<ActiveSegmentIndexWrites>>,
    pub(crate) found: Option<FoundBatches>,
}

/// Why a write failed, and whether the log can go on.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum LogWriteFailure {
    /// Nothing of it is in the files; the next write may succeed.
    Undone(String),
    /// The state of the file is unknown, or the disk is failing.
    InDoubt(String),
}

/// Index entries that are written to the active segment's files.
#[derive(Debug)]
pub(crate) struct ActiveSegmentIndexWrites {
    pub(crate) base_offset: Offset,
    pub(crate) offsets: PendingIndexEntries,
    pub(crate) times: PendingIndexEntries,
}

impl PlannedLogWrite {
    pub(crate) fn new(
        log: &mut Log,
        in_flight: &mut InFlightLogWriteState,
        pieces: Vec<Bytes>,
        position: Position,
    ) -> Self {
        let roll = in_flight
            .rolls_to
            .map(|to| Box::new(PlannedSegmentRoll::new(log, to)));
        let changed = in_flight.epochs.as_ref().map(|epochs| epochs.entries());
        let stale = log.epochs_dirty.then(|| log.epochs.entries());
        let any = !in_flight.batches.is_empty();
        let active = &log.segments.active;
        let entries = match roll {
            Some(_) => None,
            None => ActiveSegmentIndexWrites::due(log),
        };
        let epochs = changed.or(stale).filter(|_| any).map(<[_]>::to_vec);
        let (directory, file) = (log.directory.clone(), active.file.clone());
        let aborted = in_flight.aborted(log).map(Box::new);
        let bytes: usize = pieces.iter().map(Bytes::len).sum();
        let end = u64::from(position.0) + bytes as u64;
        let recent_bytes = log.write_rate.add(bytes as u64, in_flight.now);
        let (mut ahead, mut write_back) = (None, None);
        if any && roll.is_none() {
            ahead = log.prepare_space(end, recent_bytes);
            write_back = log.segments.active.write_back.due(end);
            log.segments.active.tail_cache.add(position, &pieces);
        }
        Self {
            directory,
            epochs,
            roll,
            file,
            position,
            pieces,
            aborted,
            entries,
            ahead,
            write_back,
            search: in_flight
                .outcomes
                .is_empty()
                .then(|| log.plan_search())
                .flatten(),
        }
    }

    /// Also gives back the blocks after its position.
    pub(super) fn with_release(self) -> Self {
        Self {
            ahead: Some(PreallocationRange::Release),
            ..self
        }
    }

    /// The file system that is written to.
    pub fn disk(&self) -> ring::MountedFileSystem {
        self.file.disk()
    }

    /// Runs the write.
    pub async fn run(self) -> LogWriteResult {
        let (directory, mut file) = (self.directory, self.file);
        let position = u64::from(self.position.0);
        let (mut written, on) = (LogWriteResult::nothing(), file.disk());
        if let Some(search) = self.search {
            let search = move || search.run_blocking();
            written.found = Some(disk::offload(on, DiskCallKind::Read, search).await);
        }
        if let Some(epochs) = self.epochs {
            let directory = directory.clone();
            let store = move || store_epochs(&directory, &epochs);
            let stored = disk::offload(on, DiskCallKind::Change, store).await;
            if written.set_epochs_stored(stored).is_err() {
                return written;
            }
        }
        if let Some(roll) = self.roll {
            match written.set_rolled(roll.run().await) {
                Some(new) => file = new,
                None => return written,
            }
        }
        if !self.pieces.is_empty()
            && let Err(error) = disk::write_in_ring(&file, self.pieces, position).await
        {
            written.outcome = Err(cut_back(&file, position, error).await);
            return written;
        }
        if let Some(step) = self.write_back {
            ring::spawn(step.run(file.clone()));
        }
        if let Some(ahead) = self.ahead {
            Box::pin(change_space(
                ahead,
                file.clone(),
                position,
                directory.clone(),
            ))
            .await;
        }
        if let Some(aborted) = self.aborted {
            let directory = directory.clone();
            let store = move || aborted.store_blocking(&directory);
            if let Err(error) = disk::offload(on, DiskCallKind::Write, store).await {
                written.outcome = Err(cut_back(&file, position, error).await);
                return written;
            }
        }
        if let Some(entries) = self.entries {
            // Not behind changes of other logs, since the next acknowledgement waits for it.
            let store = move || entries.store_blocking(&directory);
            written.set_entries_stored(disk::offload(on, DiskCallKind::Write, store).await);
        }
        written
    }

    /// Runs the write on the calling thread: at start-up, and for rare appends.
    pub(crate) fn run_blocking(self) -> LogWriteResult {
        // Index entries are written by the next write on the ring, or when the segment is closed.
        let (directory, mut file, aborted) = (self.directory, self.file, self.aborted);
        let mut written = LogWriteResult::nothing();
        written.found = self.search.map(|search| search.run_blocking());
        if let Some(epochs) = self.epochs
            && written
                .set_epochs_stored(store_epochs(&directory, &epochs))
                .is_err()
        {
            return written;
        }
        if let Some(roll) = self.roll {
            match written.set_rolled(roll.run_blocking()) {
                Some(new) => file = new,
                None => return written,
            }
        }
        let aborted = || aborted.map_or(Ok(()), |aborted| aborted.store_blocking(&directory));
        written.outcome = write_blocking(&file, &self.pieces, self.position.0.into(), aborted);
        written
    }
}

impl Log {
    /// Begins to prepare the next segment if the active one, which now ends at `end`, will be full within seconds.
    /// Returns what is to be prepared of the active one.
    fn prepare_space(&mut self, end: u64, recent_bytes: u64) -> Option<PreallocationRange> {
        let end_max = u64::from(self.config.segment_bytes_max);
        if self.next_segment.is_none() && end_max.saturating_sub(end) < recent_bytes {
            let bytes = end_max.min(recent_bytes * preallocate::RESERVED_PER_RECENT_BYTE);
            self.next_segment = Some(NextSegment::prepare(
                self.disk(),
                self.directory.clone(),
                bytes,
            ));
        }
        self.segments.active.reserve.due(end, end_max, recent_bytes)
    }
}

impl LogWriteResult {
    fn nothing() -> Self {
        Self {
            epochs_stored: false,
            rolled: None,
            outcome: Ok(()),
            entries: None,
            found: None,
        }
    }

    fn set_epochs_stored(&mut self, stored: io::Result<()>) -> Result<(), ()> {
        self.epochs_stored = stored.is_ok();
        stored.map_err(|error| self.outcome = Err(LogWriteFailure::before_a_byte(&error)))
    }

    fn set_rolled(
        &mut self,
        rolled: Result<(Box<PlannedSegmentRoll>, File), LogWriteFailure>,
    ) -> Option<File> {
        match rolled {
            Ok((roll, file)) => {
                self.rolled = Some((roll, file.clone()));
                Some(file)
            }
            Err(failure) => {
                self.outcome = Err(failure);
                None
            }
        }
    }

    fn set_entries_stored(&mut self, stored: io::Result<Box<ActiveSegmentIndexWrites>>) {
        match stored {
            Ok(entries) => self.entries = Some(entries),
            // They stay in memory and are written later, at the latest when the segment is closed.
            Err(error) => tracing::warn!(%error, "cannot write index entries; will retry"),
        }
    }
}

impl LogWriteFailure {
    /// For an error before any byte of a batch was written. Missing permission to create a file
    /// does not put existing files in doubt.
    pub(crate) fn before_a_byte(error: &io::Error) -> Self {
        if is_transient(error) || error.kind() == io::ErrorKind::PermissionDenied {
            Self::Undone(error.to_string())
        } else {
            Self::InDoubt(error.to_string())
        }
    }
}

impl ActiveSegmentIndexWrites {
    fn due(log: &Log) -> Option<Box<Self>> {
        let active = &log.segments.active;
        let offsets = active.offset_index.pending_if_due()?;
        let times = active.time_index.pending();
        Some(Box::new(Self {
            base_offset: active.base_offset,
            offsets,
            times,
        }))
    }

    fn store_blocking(self: Box<Self>, directory: &Path) -> io::Result<Box<Self>> {
        for (kind, pending) in [(OffsetIndex, &self.offsets), (TimeIndex, &self.times)] {
            if !pending.bytes.is_empty() {
                let path = file_name::path(directory, self.base_offset, kind);
                let file = disk::open(OpenOptions::new().write(true), &path)?;
                disk::write_at(&file, &pending.bytes, pending.position)?;
            }
        }
        Ok(self)
    }
}

/// Must end before the next write begins. Zeroes and a cut would destroy its data, and behind a reservation it would
/// hold up the writes of other logs that the kernel runs after it.
async fn change_space(ahead: PreallocationRange, file: File, position: u64, directory: Arc<Path>) {
    let on = file.disk();
    let prepared = match ahead {
        PreallocationRange::Blocks(range) => {
            let reserve = move || reserve_blocks::reserve(&file, range, &directory);
            disk::offload(on, DiskCallKind::Write, reserve).await
        }
        PreallocationRange::Zeroes(range) => {
            disk::write_in_ring(&file, vec![preallocate::zeroes(&range)], range.start).await
        }
        PreallocationRange::Release => {
            let release = move || reserve_blocks::release(&file, position);
            return disk::offload(on, DiskCallKind::Sync, release).await;
        }
    };
    if let Err(error) = prepared {
        tracing::debug!(%error, "no space prepared ahead");
    }
}

async fn cut_back(file: &File, position: u64, error: io::Error) -> LogWriteFailure {
    classify_failure(&error, disk::set_length_in_ring(file, position).await)
}

fn write_blocking(
    file: &File,
    pieces: &[Bytes],
    position: u64,
    then: impl FnOnce() -> io::Result<()>,
) -> Result<(), LogWriteFailure> {
    if pieces.is_empty() {
        return Ok(());
    }
    let file =
        disk::second_descriptor(file).map_err(|error| LogWriteFailure::before_a_byte(&error))?;
    let mut at = position;
    let written = pieces.iter().try_for_each(|piece| {
        disk::write_at(&file, piece, at)?;
        at += piece.len() as u64;
        Ok(())
    });
    written
        .and_then(|()| then())
        .map_err(|error| classify_failure(&error, disk::set_length(&file, position)))
}

/// Classifies a failed write, given whether the file could be truncated to its old length.
fn classify_failure(error: &io::Error, cut: io::Result<()>) -> LogWriteFailure {
    match cut {
        Ok(()) if is_transient(error) => LogWriteFailure::Undone(error.to_string()),
        Ok(()) => LogWriteFailure::InDoubt(error.to_string()),
        Err(cut) => LogWriteFailure::InDoubt(format!(
            "{error}; and the file could not be truncated: {cut}"
        )),
    }
}

/// Whether an error means that a resource ran out, not that something broke.
pub(crate) fn is_transient(error: &io::Error) -> bool {
    use rustix::io::Errno;
    let passing = [
        Errno::NOSPC,
        Errno::DQUOT,
        Errno::FBIG,
        Errno::MFILE,
        Errno::NFILE,
        Errno::NOMEM,
        Errno::AGAIN,
        Errno::INTR,
    ];
    crate::disk::error::errno(error).is_some_and(|errno| passing.contains(&errno))
        || error.kind() == io::ErrorKind::WriteZero
}

fn store_epochs(directory: &Path, epochs: &[EpochStart]) -> io::Result<()> {
    checkpoint::write_epochs(&directory.join(partition_files::EPOCHS), epochs)
}
