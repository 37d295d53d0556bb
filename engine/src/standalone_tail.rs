//! Handles the end of a log that the leader lacks, such as one that its broker wrote outside of its cluster: copies
//! it before it is truncated, or gives it a leader epoch that no other replica has.
//!
//! Blocking: nothing else may use the log meanwhile.

use crate::directory::partition_name::PartitionDirectoryKind;
use crate::directory::{checkpoint, partition_files};
use crate::disk;
use crate::disk::atomic_file::sync_directory;
use crate::log::Log;
use crate::read::batch_walk::find_blocking;
use crate::segment::file_name::{self, SegmentFileKind};
use protocol::batch::LEADER_EPOCH_AT;
use protocol::ids::{LeaderEpoch, Offset, Position};
use std::io;
use std::path::{Path, PathBuf};

const BLOCK_BYTES: u32 = 1 << 20;

impl Log {
    /// Copies the batches from the one that contains `from` into a new `-stray` directory beside the log,
    /// durably. Returns its path.
    pub fn copy_end(&self, from: Offset) -> io::Result<PathBuf> {
        let name = self
            .topic_partition
            .new_directory_name(PartitionDirectoryKind::Stray);
        let copy = self.directory.with_file_name(name);
        disk::make_directory(&copy)?;
        let mut segments = self.segments_from(from);
        let copied = segments.try_for_each(|segment| self.copy_segment(segment, from, &copy));
        if copied.is_err() {
            let _ = disk::remove_tree(&copy); // The next attempt needs the space.
        }
        copied?;
        sync_directory(&copy)?;
        sync_directory(copy.parent().expect("it is in a log directory"))?;
        Ok(copy)
    }

    /// Gives `epoch` to the batches from the one that contains `from`, durably. Their CRC does not cover it.
    /// After a failure the call must be repeated before the log is used.
    pub fn set_epoch_of_end(&mut self, from: Offset, epoch: LeaderEpoch) -> io::Result<()> {
        let mut start = None;
        for (base, end) in self.segments_from(from) {
            let path = file_name::path(&self.directory, base, SegmentFileKind::Log);
            let file = disk::open_to_change(&path)?;
            let mut written = Ok(());
            find_blocking(&file, Position::ZERO..end, |batch| {
                // Messages of formats 0 and 1 have no epoch.
                if let Some(header) = batch.header.filter(|_| batch.last_offset >= from) {
                    start.get_or_insert(header.base_offset);
                    let at = u64::from(batch.position.0) + LEADER_EPOCH_AT as u64;
                    written = disk::write_at(&file, &epoch.0.to_be_bytes(), at);
                }
                written.is_err()
            })?;
            written?;
            disk::sync_data(&file)?;
        }
        if let Some(start) = start {
            self.epochs.assign(epoch, start);
        }
        let path = self.directory.join(partition_files::EPOCHS);
        checkpoint::write_epochs(&path, self.epochs.entries())?;
        sync_directory(&self.directory)
    }

    /// The base offset and the size of each segment, from the one that contains `from`.
    pub(crate) fn segments_from(&self, from: Offset) -> impl Iterator<Item = (Offset, Position)> {
        let sealed = self.segments.sealed.iter().skip(self.segments.floor(from));
        let active = &self.segments.active;
        let sealed = sealed.map(|segment| (segment.base_offset, segment.end));
        sealed.chain([(active.base_offset, active.file.end())])
    }

    fn copy_segment(
        &self,
        (base, end): (Offset, Position),
        from: Offset,
        directory: &Path,
    ) -> io::Result<()> {
        self.journaling.write_pending()?;
        let path = file_name::path(&self.directory, base, SegmentFileKind::Log);
        let file = disk::open_to_read(&path)?;
        let Some(first) = find_blocking(&file, Position::ZERO..end, |batch| {
            batch.last_offset >= from
        })?
        else {
            return Ok(());
        };
        let base = first.header.map_or(base, |header| header.base_offset);
        let copy = disk::create(&file_name::path(directory, base, SegmentFileKind::Log))?;
        let mut block = Vec::new();
        for at in (first.position.0..end.0).step_by(BLOCK_BYTES as usize) {
            block.resize(BLOCK_BYTES.min(end.0 - at) as usize, 0);
            disk::read_exact_at(&file, &mut block, u64::from(at))?;
            disk::write_copy_at(&copy, &block, u64::from(at - first.position.0))?;
        }
        disk::sync_data(&copy)
    }
}
