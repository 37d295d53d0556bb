//! Replaces segments by their compacted version.
//!
//! Order on disk: the new segment's files are renamed from `.cleaned` to `.swap`, which makes them
//! valid; the old files are renamed to `.deleted`; then the suffix `.swap` is removed. After a
//! crash, the next start discards the new segment if one of its files is still `.cleaned`, and
//! completes the swap otherwise (`leftover_files`).

use super::rewrite::{CleanedSegment, remove_unfinished};
use super::run::CleanedSegmentGroup;
use crate::disk;
use crate::disk::reserves::space;
use crate::log::Log;
use crate::segment::file_name::{SegmentFileKind, SegmentFileStage, path_at_stage};
use crate::segment::removal;
use crate::segment::removal::DelayedFileRemoval;
use crate::segment::sealed::SealedSegment;
use protocol::ids::Offset;
use std::fs::File;
use std::io;
use std::sync::Arc;

/// A planned replacement, which renames the files.
#[derive(Debug)]
#[must_use = "a swap must be run"]
pub struct PlannedCleanedSegmentSwap {
    old: Vec<Arc<SealedSegment>>,
    new: CleanedSegment,
    /// Producer snapshots at offsets where no segment will begin.
    snapshots: Vec<Offset>,
    index_interval_bytes: u32,
    delete_delay_ms: i64,
}

/// A replacement that is done on disk, but not yet in the log's memory.
#[derive(Debug)]
#[must_use = "a completed swap must be given to finish_swap"]
pub struct CompletedCleanedSegmentSwap {
    old: Vec<Arc<SealedSegment>>,
    new: Arc<SealedSegment>,
    snapshots: Vec<Offset>,
}

impl Log {
    /// Plans to replace a group. Returns `None` and removes the new files if the old segments are
    /// no longer part of the log. Until [`Log::finish_swap`], nothing may truncate the log or
    /// delete segments.
    pub fn start_swap(&self, group: CleanedSegmentGroup) -> Option<PlannedCleanedSegmentSwap> {
        let CleanedSegmentGroup { old, new } = group;
        let sealed = &self.segments.sealed;
        let is_current =
            |segment: &Arc<SealedSegment>| sealed.iter().any(|s| Arc::ptr_eq(s, segment));
        if self.is_offline() || !old.iter().all(is_current) {
            remove_unfinished(&new.directory, new.base_offset);
            return None;
        }
        let bases = old.iter().skip(1).map(|s| s.base_offset);
        let snapshots = bases.filter(|base| self.snapshots.offsets.contains(base));
        Some(PlannedCleanedSegmentSwap {
            snapshots: snapshots.collect(),
            old,
            new,
            index_interval_bytes: self.config.index_interval_bytes,
            // The next group needs the space.
            delete_delay_ms: match space::is_full(self.disk()) {
                true => 0,
                false => self.config.file_delete_delay_ms,
            },
        })
    }

    /// Installs the new segment in place of the old ones.
    pub fn finish_swap(&mut self, swapped: CompletedCleanedSegmentSwap) {
        let old = swapped.old;
        let sealed = Arc::make_mut(&mut self.segments.sealed);
        let first = sealed.iter().position(|s| Arc::ptr_eq(s, &old[0]));
        let first = first.expect("a swap excludes other changes of the segments");
        let replaced = sealed.splice(first..first + old.len(), [swapped.new]);
        assert!(
            replaced.zip(&old).all(|(a, b)| Arc::ptr_eq(&a, b)),
            "the replaced segments are neighbours"
        );
        self.flush
            .unsynced
            .retain(|s| !old.iter().any(|removed| Arc::ptr_eq(s, removed)));
        for at in swapped.snapshots {
            self.snapshots.offsets.remove(&at);
        }
        // Positions within the old segments are no longer valid.
        self.read_cursors = Arc::default();
    }
}

impl PlannedCleanedSegmentSwap {
    /// Renames the files. If this is interrupted, the next start completes or reverts it. An error of
    /// kind `Other` means that some files are renamed.
    pub fn run_blocking(self) -> io::Result<(CompletedCleanedSegmentSwap, DelayedFileRemoval)> {
        self.run_with(&mut || Ok(()))
    }

    /// Like `run_blocking`, calling `before` each rename.
    pub(crate) fn run_with(
        self,
        before: &mut dyn FnMut() -> io::Result<()>,
    ) -> io::Result<(CompletedCleanedSegmentSwap, DelayedFileRemoval)> {
        let directory = &self.new.directory;
        // Opened before any file is renamed, since no descriptor may be left.
        let opened = disk::open_to_read(directory)
            .inspect_err(|_| remove_unfinished(directory, self.new.base_offset))?;
        self.rename_all(&opened, before).map_err(|error| {
            let text = format!("segments are replaced in part: {error}");
            io::Error::other(text)
        })
    }

    fn rename_all(
        self,
        opened: &File,
        before: &mut dyn FnMut() -> io::Result<()>,
    ) -> io::Result<(CompletedCleanedSegmentSwap, DelayedFileRemoval)> {
        let directory = self.new.directory.clone();
        self.rename(SegmentFileStage::Cleaned, SegmentFileStage::Swap, before)?;
        disk::sync_all(opened)?;
        let mut renamed = Vec::new();
        for segment in &self.old {
            before()?;
            renamed.extend(removal::mark_sealed_deleted(&directory, segment)?);
        }
        for at in &self.snapshots {
            before()?;
            renamed.extend(removal::mark_snapshot_deleted(&directory, *at)?);
        }
        self.rename(SegmentFileStage::Swap, SegmentFileStage::Current, before)?;
        disk::sync_all(opened)?;
        let new = SealedSegment::new(
            directory,
            self.new.base_offset,
            self.new.lengths,
            self.index_interval_bytes,
        );
        let swapped = CompletedCleanedSegmentSwap {
            old: self.old,
            new: Arc::new(new),
            snapshots: self.snapshots,
        };
        let removal = DelayedFileRemoval::of_files(renamed, self.delete_delay_ms);
        Ok((swapped, removal))
    }

    fn rename(
        &self,
        from: SegmentFileStage,
        to: SegmentFileStage,
        before: &mut dyn FnMut() -> io::Result<()>,
    ) -> io::Result<()> {
        let new = &self.new;
        let has_aborted = new.lengths.txn_index > 0;
        for kind in SegmentFileKind::OF_SEGMENT {
            if kind != SegmentFileKind::TxnIndex || has_aborted {
                before()?;
                let of = |stage| path_at_stage(&new.directory, new.base_offset, kind, stage);
                disk::rename(&of(from), &of(to))?;
            }
        }
        Ok(())
    }
}
