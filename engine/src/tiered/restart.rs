//! Empties a log and lets it continue after records that are in the store, with their epochs and producers.
//!
//! Blocking. The epochs are first written to `chiplog.epochs`, and the snapshot as `.snapshot.swap`. Once both exist
//! the restart is decided, and opening the log completes it. Invariant: a crash leaves the old log or the new one.

use super::{remote_part, snapshots};
use crate::append::roll;
use crate::directory::checkpoint;
use crate::directory::partition_files::{EPOCHS, NEXT_EPOCHS};
use crate::disk;
use crate::disk::atomic_file::{self, sync_directory};
use crate::index_bytes::{self, Damaged};
use crate::leader_epochs::LeaderEpochCache;
use crate::log::Log;
use crate::producers::snapshot;
use crate::producers::table::ProducerStateTable;
use crate::segment::file_name::SegmentFileKind::Snapshot;
use crate::segment::file_name::SegmentFileStage::{Current, Swap};
use crate::segment::file_name::{self, SegmentFileName};
use crate::segment::removal::DelayedFileRemoval;
use protocol::ids::{Offset, TimestampMs};
use std::io;
use std::ops::Range;
use std::path::Path;
use std::sync::Arc;

/// What a log knows about its records before the local start.
#[derive(Debug)]
pub struct TieredStart {
    /// From the log start to the local start.
    remote: Range<Offset>,
    epochs: LeaderEpochCache,
    producers: ProducerStateTable,
}

/// The [`TieredStart`] of a local log, before its snapshot is read.
#[derive(Debug)]
pub struct PlannedTieredStart {
    directory: Arc<Path>,
    remote: Range<Offset>,
    epochs: LeaderEpochCache,
}

impl TieredStart {
    /// Parses the epochs and the producer snapshot of the remote segment that ends at `remote.end`.
    pub fn parse(remote: Range<Offset>, epochs: &[u8], snapshot: &[u8]) -> Result<Self, Damaged> {
        let mut history = LeaderEpochCache::default();
        for (epoch, start) in index_bytes::epochs(epochs)? {
            history.assign(epoch, start);
        }
        history.truncate_from_end(remote.end);
        if history.latest().is_none() || !(Offset::ZERO..=remote.end).contains(&remote.start) {
            let Range { start, end } = remote;
            return Err(Damaged::Epochs(format!(
                "it has no epoch for the offsets from {start} to {end}"
            )));
        }
        history.truncate_from_start(remote.start);
        Ok(Self {
            remote,
            epochs: history,
            producers: ProducerStateTable::of(snapshot::decode(snapshot)?),
        })
    }

    /// Where the log continues.
    pub fn local_start(&self) -> Offset {
        self.remote.end
    }
}

impl PlannedTieredStart {
    /// Reads the snapshot. If retention has just deleted it, the result is below the new local start and is not used.
    pub fn run_blocking(self) -> io::Result<TieredStart> {
        Ok(TieredStart {
            producers: snapshots::read(&self.directory, self.remote.end)?.unwrap_or_default(),
            remote: self.remote,
            epochs: self.epochs,
        })
    }
}

impl Log {
    /// Removes all local records and continues at `start`. If a call of the disk fails, the log goes offline.
    ///
    /// # Panics
    /// If a write or a flush is in flight.
    pub fn restart_from_tiered(
        &mut self,
        start: TieredStart,
        now: TimestampMs,
    ) -> io::Result<Vec<DelayedFileRemoval>> {
        self.check_idle()?;
        if self.config.tiering.is_none() {
            self.apply_topic_config(self.config.clone(), !start.remote.is_empty());
        }
        if self.config.tiering.is_none() {
            return Err(io::Error::other("the topic is not tiered"));
        }
        tracing::info!(
            partition = %self.topic_partition, from = %self.log_end, to = %start.remote.end, log_start = %start.remote.start,
            "continuing a log after the records that are in the remote store"
        );
        let restarted = self.replace_with(start, now);
        self.offline_if_failed(restarted)
    }

    /// Plans the start of a copy of this log in another log directory, which needs no store.
    pub fn plan_tiered_start(&self) -> PlannedTieredStart {
        let (remote, mut epochs) = (
            self.log_start..self.local_start_offset(),
            self.epochs.clone(),
        );
        epochs.truncate_from_end(remote.end);
        PlannedTieredStart {
            directory: self.directory.clone(),
            remote,
            epochs,
        }
    }

    fn replace_with(
        &mut self,
        start: TieredStart,
        now: TimestampMs,
    ) -> io::Result<Vec<DelayedFileRemoval>> {
        let (base, epochs) = (
            start.remote.end,
            checkpoint::encode_epochs(start.epochs.entries()),
        );
        remote_part::mark(&self.directory)?;
        atomic_file::replace(&self.directory.join(NEXT_EPOCHS), &epochs)?;
        let staged = file_name::path_at_stage(&self.directory, base, Snapshot, Swap);
        atomic_file::replace(&staged, &snapshot::encode(start.producers.iter()))?;
        let removed = self.restart_at(base, now);
        // Also after a failure, since nothing may report the higher start.
        self.log_start = self.log_start.min(start.remote.start);
        let removed = removed?;
        self.log_start = start.remote.start;
        install(&self.directory, base, &epochs)?;
        (self.epochs, self.producers) = (start.epochs, start.producers);
        self.snapshots.offsets.insert(base);
        self.snapshots.covered = base;
        Ok(removed)
    }
}

/// Completes an interrupted restart in a directory with these files. Returns whether there was one.
pub(crate) fn complete(directory: &Path, files: &[SegmentFileName]) -> io::Result<bool> {
    let Some(staged) = files
        .iter()
        .find(|it| it.kind == Snapshot && it.stage == Swap)
    else {
        return Ok(false);
    };
    let Some(epochs) = atomic_file::read_bytes(&directory.join(NEXT_EPOCHS))? else {
        return Ok(false);
    };
    tracing::info!(directory = %directory.display(), "completing an interrupted restart of a tiered log");
    sync_directory(directory)?;
    for file in files.iter().filter(|it| it.stage == Current) {
        atomic_file::remove(&file.within(directory))?;
    }
    roll::create_segment(directory, staged.base_offset)?;
    install(directory, staged.base_offset, &epochs)?;
    Ok(true)
}

fn install(directory: &Path, base: Offset, epochs: &[u8]) -> io::Result<()> {
    atomic_file::replace(&directory.join(EPOCHS), epochs)?;
    let path = |stage| file_name::path_at_stage(directory, base, Snapshot, stage);
    disk::rename(&path(Swap), &path(Current))?;
    sync_directory(directory)?;
    atomic_file::remove(&directory.join(NEXT_EPOCHS))
}
