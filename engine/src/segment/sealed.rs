//! A sealed segment: its records never change. Shared between the log and reads in progress, which
//! may use it after its deletion.
//!
//! Files and indexes are opened on first use, and closed when too many are open (see `open_files`).
//! Opening and mapping may block, so the async functions do this without blocking the core.

use crate::append::reservation::Reservation;
use crate::disk;
use crate::disk::error::{DiskError, if_found};
use crate::index::entry::{
    IndexEntry, IndexedPositionWithOffsetBounds, OffsetIndexEntry, TimeIndexEntry, floor,
    relative_to_search,
};
use crate::index::mapped::{MappedIndex, MappedIndexEntries};
use crate::segment::file_name::SegmentFileKind::{OffsetIndex, TimeIndex};
use crate::segment::file_name::{SegmentFileKind, SegmentFileStage};
use crate::segment::file_state::SegmentRenameTracker;
use crate::segment::open_files::{OpenSegmentCache, OpenSegmentPermit};
use crate::segment::record_times::RecordTimes;
use crate::segment::{file_name, open_files};
use protocol::ids::{Offset, Position, TimestampMs};
use ring::file::File;
use ring::{DiskCallKind, MountedFileSystem};
use std::io;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, OnceLock};
use std::time::UNIX_EPOCH;

/// A segment that is no longer written.
#[derive(Debug)]
pub(crate) struct SealedSegment {
    pub(crate) base_offset: Offset,
    /// End of the last batch.
    pub(crate) end: Position,
    /// Size in bytes of its index of aborted transactions.
    pub(crate) txn_index_bytes: usize,
    /// When it was closed, or last written by an earlier process. Unknown after a compaction.
    pub(crate) closed_at: Option<TimestampMs>,
    pub(crate) file_state: SegmentRenameTracker,
    directory: Arc<Path>,
    /// The new path of its directory once the log has moved to another log directory.
    renamed_directory: Mutex<Option<Arc<Path>>>,
    pub(crate) index_interval_bytes: u32,
    file: Mutex<Option<File>>,
    /// Its file or indexes were used since the last check by `open_files`.
    used: AtomicBool,
    /// Its batches and indexes are synced. Not set for segments sealed by an earlier process.
    durable: AtomicBool,
    /// Set while the segment is not durable and must keep the file that it was written through.
    unflushed: Mutex<Option<OpenSegmentPermit>>,
    /// Its unused blocks count until its flush has freed them.
    reservation: Mutex<Option<Arc<Reservation>>>,
    offset_index: MappedIndex,
    time_index: MappedIndex,
    /// Its batches are damaged as well, so that its indexes cannot be rebuilt.
    pub(crate) is_beyond_repair: AtomicBool,
    largest_timestamp: OnceLock<TimestampMs>,
    /// The same, checked against the batches.
    checked_timestamp: OnceLock<TimestampMs>,
    record_times: OnceLock<Arc<RecordTimes>>,
}

/// Sizes of a sealed segment's files.
#[derive(Clone, Copy, Debug)]
pub(crate) struct SegmentFileSizes {
    pub(crate) log: Position,
    pub(crate) offset_index: usize,
    pub(crate) time_index: usize,
    pub(crate) txn_index: usize,
}

impl SealedSegment {
    pub(crate) fn new(
        directory: Arc<Path>,
        base_offset: Offset,
        lengths: SegmentFileSizes,
        index_interval_bytes: u32,
    ) -> Self {
        Self {
            base_offset,
            end: lengths.log,
            txn_index_bytes: lengths.txn_index,
            closed_at: None,
            file_state: SegmentRenameTracker::default(),
            directory,
            renamed_directory: Mutex::new(None),
            index_interval_bytes,
            file: Mutex::new(None),
            used: AtomicBool::new(false),
            durable: AtomicBool::new(false),
            unflushed: Mutex::new(None),
            reservation: Mutex::new(None),
            offset_index: MappedIndex::new(lengths.offset_index),
            time_index: MappedIndex::new(lengths.time_index),
            is_beyond_repair: AtomicBool::new(false),
            largest_timestamp: OnceLock::new(),
            checked_timestamp: OnceLock::new(),
            record_times: OnceLock::new(),
        }
    }

    /// Keeps the file that the segment was written through open until it is durable. A new
    /// descriptor might miss the error of a failed background write.
    pub(crate) fn with_file(self, file: File, place: OpenSegmentPermit) -> Self {
        *self.slot() = Some(file);
        *self.unflushed.lock().expect("lock poisoned") = Some(place);
        self
    }

    /// Replaces its share of the limit on reserved blocks.
    pub(crate) fn hold(&self, reservation: Option<Arc<Reservation>>) {
        *self.reservation.lock().expect("lock poisoned") = reservation;
    }

    /// Keeps what was known about its batches while it was active.
    pub(crate) fn with_record_times(self, times: Arc<RecordTimes>) -> Self {
        Self {
            record_times: times.into(),
            ..self
        }
    }

    pub(crate) fn with_closed_at(self, closed_at: Option<TimestampMs>) -> Self {
        Self { closed_at, ..self }
    }

    /// The same segment, in a renamed directory. It must not have concurrent readers.
    pub(crate) fn moved_to(&self, directory: &Arc<Path>) -> Self {
        let lengths = SegmentFileSizes {
            log: self.end,
            offset_index: self.offset_index.bytes(),
            time_index: self.time_index.bytes(),
            txn_index: self.txn_index_bytes,
        };
        let interval = self.index_interval_bytes;
        let moved = Self::new(directory.clone(), self.base_offset, lengths, interval)
            .with_closed_at(self.closed_at);
        moved.durable.store(self.is_durable(), Ordering::Relaxed);
        let place = self.unflushed.lock().expect("lock poisoned").take();
        match self.slot().take().zip(place) {
            Some((file, place)) => moved.with_file(file, place),
            None => moved,
        }
    }

    /// Marks the segment as synced. Its file may now be closed.
    pub(crate) fn set_durable(self: &Arc<Self>) {
        self.durable.store(true, Ordering::Relaxed);
        self.hold(None);
        let place = self.unflushed.lock().expect("lock poisoned").take();
        if place.is_some() {
            open_files::of_process().opened(self);
        }
    }

    /// Whether it was synced after it was sealed.
    pub(crate) fn is_durable(&self) -> bool {
        self.durable.load(Ordering::Relaxed)
    }

    /// Sizes of its offset index and time index.
    pub(crate) fn index_bytes(&self) -> (usize, usize) {
        (self.offset_index.bytes(), self.time_index.bytes())
    }

    /// The path of one of its files.
    pub(crate) fn path(&self, kind: SegmentFileKind) -> PathBuf {
        file_name::path(&self.directory, self.base_offset, kind)
    }

    /// Marks the start of renaming the directory, so that readers find the files under the new
    /// path.
    pub(crate) fn begin_directory_rename(&self, directory: &Arc<Path>) {
        *self.renamed_directory.lock().expect("lock poisoned") = Some(directory.clone());
        self.file_state.begin_rename(0);
    }

    /// The path of one of its files after its deletion.
    fn deleted_path(&self, kind: SegmentFileKind, number: u32) -> PathBuf {
        if let Some(directory) = &*self.renamed_directory.lock().expect("lock poisoned") {
            return file_name::path(directory, self.base_offset, kind);
        }
        let stage = SegmentFileStage::Deleted(number);
        file_name::path_at_stage(&self.directory, self.base_offset, kind, stage)
    }

    /// Opens one of its files with `open`, also after its deletion.
    pub(crate) fn open_blocking<T>(
        &self,
        kind: SegmentFileKind,
        open: impl Fn(&Path) -> io::Result<T>,
    ) -> io::Result<T> {
        let deleted = |number| self.deleted_path(kind, number);
        self.file_state.open(&self.path(kind), deleted, open)
    }

    /// The file, if already open.
    pub(crate) fn open_file(&self) -> Option<File> {
        self.used.store(true, Ordering::Relaxed);
        self.slot().clone()
    }

    /// The file, opened on a helper thread of its disk if necessary.
    pub(crate) async fn file(self: &Arc<Self>, on: MountedFileSystem) -> io::Result<File> {
        if let Some(file) = self.open_file() {
            return Ok(file);
        }
        let segment = self.clone();
        disk::offload(on, DiskCallKind::Read, move || segment.file_blocking()).await
    }

    /// The file, opened on this thread if necessary.
    pub(crate) fn file_blocking(self: &Arc<Self>) -> io::Result<File> {
        self.file_blocking_in(open_files::of_process())
    }

    pub(crate) fn file_blocking_in(self: &Arc<Self>, open: &OpenSegmentCache) -> io::Result<File> {
        if let Some(file) = self.open_file() {
            return Ok(file);
        }
        let opened = self.open_with_free_descriptor(SegmentFileKind::Log, open)?;
        Ok(self.keep(File::from_std(opened), open))
    }

    /// Whether the segment was used since the last call.
    pub(crate) fn take_used(&self) -> bool {
        self.used.swap(false, Ordering::Relaxed)
    }

    /// Closes the file and unmaps the indexes. Current users keep them open.
    pub(crate) fn close_files(&self) {
        // Closing may block, so the lock is released first.
        let file = self.slot().take();
        drop(file);
        self.offset_index.unmap();
        self.time_index.unmap();
    }

    #[cfg(test)]
    pub(crate) fn is_open(&self) -> bool {
        self.slot().is_some()
    }

    fn keep(self: &Arc<Self>, opened: File, open: &OpenSegmentCache) -> File {
        let mut slot = self.slot();
        if let Some(file) = &*slot {
            return file.clone(); // Another thread was faster.
        }
        *slot = Some(opened.clone());
        drop(slot);
        open.opened(self);
        opened
    }

    /// Opens one of its files. If the process has no free descriptor, closes unused segments first.
    fn open_with_free_descriptor(
        &self,
        kind: SegmentFileKind,
        open: &OpenSegmentCache,
    ) -> io::Result<std::fs::File> {
        open.with_free_descriptor(|| self.open_blocking(kind, |path| disk::open_to_read(path)))
    }

    fn slot(&self) -> std::sync::MutexGuard<'_, Option<File>> {
        self.file.lock().expect("lock poisoned")
    }

    /// Where to start looking for an offset. Loads the index on a helper thread if necessary. The
    /// caller must check that the first batch matches the index.
    pub(crate) async fn floor(
        self: &Arc<Self>,
        offset: Offset,
        on: MountedFileSystem,
    ) -> io::Result<IndexedPositionWithOffsetBounds> {
        self.used.store(true, Ordering::Relaxed);
        let mapped = self.offset_index.loaded_entries();
        if let Some(Ok(floor)) = mapped.map(|entries| self.floor_in(&entries, offset)) {
            return Ok(floor);
        }
        let segment = self.clone();
        let look_up = move || {
            segment.offset_index.load();
            segment.floor_blocking(offset)
        };
        disk::offload(on, DiskCallKind::Lookup, look_up).await
    }

    /// Like `floor`, on the calling thread.
    pub(crate) fn floor_blocking(
        self: &Arc<Self>,
        offset: Offset,
    ) -> io::Result<IndexedPositionWithOffsetBounds> {
        self.look_up_blocking(|offsets, _| self.floor_in(offsets, offset))
    }

    fn floor_in(
        &self,
        entries: &MappedIndexEntries,
        offset: Offset,
    ) -> io::Result<IndexedPositionWithOffsetBounds> {
        let target = relative_to_search(offset, self.base_offset);
        entries.read(|entries| floor(entries, target))
    }

    /// Calls `inspect` with the offset index and the time index. If an index cannot be read, it is
    /// mapped again, or rebuilt if it is truncated.
    pub(crate) fn look_up_blocking<T>(
        self: &Arc<Self>,
        inspect: impl Fn(&MappedIndexEntries, &MappedIndexEntries) -> io::Result<T>,
    ) -> io::Result<T> {
        let (offsets, times) = self.indexes_blocking()?;
        inspect(&offsets, &times).or_else(|_| {
            let (offsets, times) = self.indexes_blocking()?;
            let path = self.path(SegmentFileKind::Log);
            inspect(&offsets, &times).map_err(DiskError::at("read the indexes of", &path))
        })
    }

    /// The last indexed batch start at or before `position`, if the index is mapped.
    pub(crate) fn boundary_before(&self, position: Position) -> Option<Position> {
        self.offset_index.boundary_before(position)
    }

    /// The largest timestamp of its records; the modification time of the file if they have none.
    /// Reads only the last entry of the time index.
    pub(crate) fn largest_timestamp_blocking(&self) -> io::Result<TimestampMs> {
        let checked = self.checked_timestamp.get();
        if let Some(known) = checked.or(self.largest_timestamp.get()) {
            return Ok(*known);
        }
        let last = self.last_entry_blocking::<TimeIndexEntry>(TimeIndex)?;
        let mut timestamp = last.map_or(TimestampMs::NONE, |last| last.timestamp);
        if timestamp < TimestampMs(0) {
            timestamp = self.open_blocking(SegmentFileKind::Log, modified)?;
        }
        Ok(*self.largest_timestamp.get_or_init(|| timestamp))
    }

    /// Like [`SealedSegment::largest_timestamp_blocking`], but checks the entry against the
    /// batches. Used before records are deleted or skipped because of it.
    pub(crate) fn checked_timestamp_blocking(self: &Arc<Self>) -> io::Result<TimestampMs> {
        if let Some(known) = self.checked_timestamp.get() {
            return Ok(*known);
        }
        let mut timestamp = self.max_timestamp_blocking()?;
        if timestamp < TimestampMs(0) {
            timestamp = self.open_blocking(SegmentFileKind::Log, modified)?;
        }
        Ok(*self.checked_timestamp.get_or_init(|| timestamp))
    }

    /// Whether it has a record at or after `since`. The caller deletes records if not.
    pub(crate) fn has_since_blocking(self: &Arc<Self>, since: TimestampMs) -> io::Result<bool> {
        Ok(self.checked_timestamp_blocking()? >= since
            || self.record_times_blocking(since)?.largest() >= since)
    }

    /// See [`RecordTimes::examine`].
    pub(crate) fn record_times_blocking(
        self: &Arc<Self>,
        since: TimestampMs,
    ) -> io::Result<&RecordTimes> {
        let (open, modified) = (
            || self.file_blocking(),
            || self.open_blocking(SegmentFileKind::Log, modified),
        );
        let times = self
            .stored_times_blocking()
            .examine(open, modified, since)?;
        times.stamp(open, self.end);
        Ok(times)
    }

    /// See [`RecordTimes::examine_all`].
    pub(crate) fn all_record_times_blocking(self: &Arc<Self>) -> io::Result<&RecordTimes> {
        let open = || self.file_blocking();
        let times = self.stored_times_blocking().examine_all(open)?;
        times.stamp(open, self.end);
        Ok(times)
    }

    fn stored_times_blocking(self: &Arc<Self>) -> &RecordTimes {
        self.record_times.get_or_init(|| {
            // Without the index the whole segment is read.
            let last = self.last_entry_blocking::<OffsetIndexEntry>(OffsetIndex);
            let tail = last.ok().flatten().map_or(Position::ZERO, |it| it.position);
            let times = RecordTimes::default();
            times.add_stored(|| self.file_blocking(), tail..self.end);
            Arc::new(times)
        })
    }

    /// Reads the last entry of an index, without mapping it.
    fn last_entry_blocking<E: IndexEntry>(&self, kind: SegmentFileKind) -> io::Result<Option<E>> {
        let file = self.open_with_free_descriptor(kind, open_files::of_process())?;
        let Some(last) = (disk::length(&file)? / E::BYTES as u64).checked_sub(1) else {
            return Ok(None);
        };
        let mut entry = vec![0; E::BYTES];
        disk::read_exact_at(&file, &mut entry, last * E::BYTES as u64)?;
        Ok(Some(E::decode(&entry)))
    }

    /// Both indexes, mapped if necessary; a damaged or missing one is rebuilt.
    pub(crate) fn indexes_blocking(
        self: &Arc<Self>,
    ) -> io::Result<(MappedIndexEntries, MappedIndexEntries)> {
        self.used.store(true, Ordering::Relaxed);
        if let Some(both) = self.offset_index.entries().zip(self.time_index.entries()) {
            return Ok(both);
        }
        // Registers the segment as open, which also limits the maps.
        self.file_blocking()?;
        let offsets =
            self.map_index_blocking::<OffsetIndexEntry>(&self.offset_index, OffsetIndex)?;
        let times = self.map_index_blocking::<TimeIndexEntry>(&self.time_index, TimeIndex)?;
        if let Some(both) = offsets.zip(times) {
            return Ok(both);
        }
        let path = self.path(SegmentFileKind::Log);
        tracing::warn!(segment = %path.display(), "rebuilding a damaged or missing index");
        self.rebuild_indexes_blocking()
    }

    /// Sets indexes that were rebuilt from the batches.
    pub(crate) fn set_rebuilt_indexes(
        &self,
        offsets: Vec<u8>,
        times: Vec<u8>,
    ) -> (MappedIndexEntries, MappedIndexEntries) {
        let times = self.time_index.set_rebuilt(times);
        (self.offset_index.set_rebuilt(offsets), times)
    }

    /// `None` if the index is damaged or missing.
    fn map_index_blocking<E: IndexEntry>(
        &self,
        index: &MappedIndex,
        kind: SegmentFileKind,
    ) -> io::Result<Option<MappedIndexEntries>> {
        if let Some(entries) = index.entries() {
            return Ok(Some(entries));
        }
        let file = self.open_with_free_descriptor(kind, open_files::of_process());
        Ok(if_found(file.and_then(|file| index.map_file::<E>(&file)))?.flatten())
    }
}

/// The modification time of a file.
pub(crate) fn modified(path: &Path) -> io::Result<TimestampMs> {
    modified_of(&disk::metadata(path)?)
}

pub(crate) fn modified_of(file: &std::fs::Metadata) -> io::Result<TimestampMs> {
    let modified = file.modified()?;
    let since = modified.duration_since(UNIX_EPOCH).unwrap_or_default();
    let ms = i64::try_from(since.as_millis()).unwrap_or(i64::MAX);
    Ok(TimestampMs(ms))
}
