//! Closes a log, so that the next start can skip recovery, or deletes it.
//!
//! Blocking: shutdown code and `ring::offload`.

use crate::append::roll::FinalIndexEntries;
use crate::directory::partition_name::{PartitionDirectoryKind, TopicPartition};
use crate::disk;
use crate::disk::atomic_file::sync_directory;
use crate::log::Log;
use crate::segment::removal::DelayedFileRemoval;
use protocol::ids::Offset;
use std::io;

/// The checkpoint entries of a closed log.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ClosedLogCheckpoint {
    /// The key of the entries in the directory's checkpoint files.
    pub topic_partition: TopicPartition,
    /// Everything below is durable: the log's end.
    pub recovery_point: Offset,
    /// See [`Log::checkpointed_start`].
    pub checkpointed_start: Option<Offset>,
}

impl Log {
    /// Makes everything durable and leaves the files as Kafka leaves those of a closed log. Queued
    /// appends are not written. Returns an error for an offline log and changes nothing: its
    /// directory must not be marked clean.
    ///
    /// # Panics
    /// If a write or a flush is in flight.
    pub fn close(mut self) -> io::Result<ClosedLogCheckpoint> {
        self.check_idle()?;
        self.journaling.detach()?;
        if self.epochs_dirty || self.has_trimmed_epochs {
            self.store_epochs()?;
            self.has_trimmed_epochs = false;
        }
        FinalIndexEntries::of(&self.segments.active).store_blocking(&self.directory)?;
        self.snapshots
            .take(&self.directory, self.log_end, &self.producers)?;
        self.flush_blocking().map_err(io::Error::other)?;
        let (times, file) = (
            &self.segments.active.record_times,
            &self.segments.active.file,
        );
        times.stamp(|| Ok(file.shared().clone()), file.end());
        Ok(ClosedLogCheckpoint {
            topic_partition: self.topic_partition.clone(),
            recovery_point: self.recovery_point,
            checkpointed_start: self.checkpointed_start(),
        })
    }

    /// Deletes the log: renames its directory at once and returns a removal that deletes the files.
    /// Readers keep the files they have open.
    pub fn delete(self) -> io::Result<DelayedFileRemoval> {
        let parent = self.directory.parent();
        let parent = parent.expect("a partition's directory has a parent");
        let name = self
            .topic_partition
            .new_directory_name(PartitionDirectoryKind::Deleted);
        let renamed = parent.join(name);
        self.segments.discard_from(0);
        self.journaling.attachment().inspect(|it| it.release());
        disk::rename(&self.directory, &renamed)?;
        if let Err(error) = sync_directory(parent) {
            // After a power loss the old name may be back. The next start then finds that the
            // directory belongs to no topic.
            tracing::warn!(directory = %renamed.display(), %error, "cannot sync the parent directory; the deletion may be undone by a power loss");
        }
        tracing::info!(partition = %self.topic_partition, directory = %renamed.display(), "deleted a log");
        let delay_ms = self.config.file_delete_delay_ms;
        Ok(DelayedFileRemoval::of_directory(renamed, delay_ms))
    }
}
