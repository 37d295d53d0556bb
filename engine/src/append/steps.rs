//! Runs a write that does more than add batches.
//!
//! Order: pending bytes, new segment, batches, space for later writes (`zeroes`), index of aborted transactions, index
//! entries that are due, marker for a journal. A write that fails after its first byte truncates the file to its old length.

use crate::append::index_writes::IndexWrites;
use crate::append::roll::PlannedSegmentRoll;
use crate::append::route::JournalStep;
use crate::append::write::{LogWriteFailure, LogWriteResult, is_transient};
use crate::append::{reserve_blocks, zeroes};
use crate::disk::reserves::{Priority, space};
use crate::index::transactions::PendingTxnIndexEntries;
use crate::journal::sender::EntryWrite;
use crate::log::Log;
use crate::producers::earlier_batches::BatchSearch;
use crate::segment::active_file::{FileWrite, SpaceChange};
use crate::{direct, disk};
use bytes::Bytes;
use ring::DiskCallKind;
use ring::file::File;
use std::io;
use std::path::Path;
use std::sync::Arc;

/// What a write does before and after its batches.
#[derive(Debug)]
pub(super) struct Steps {
    pub(super) directory: Arc<Path>,
    pub(super) priority: Priority,
    pub(super) roll: Option<Box<PlannedSegmentRoll>>,
    pub(super) aborted: Option<Box<PendingTxnIndexEntries>>,
    pub(super) entries: Option<Box<IndexWrites>>,
    pub(super) journal: Option<JournalStep>,
    /// The batches, if a journal takes them.
    pub(super) entry: Option<EntryWrite>,
    /// Only in a write without appends.
    pub(super) search: Option<Box<BatchSearch>>,
}

/// The thread that runs a write.
#[derive(Clone, Copy, Debug)]
pub(super) enum Caller {
    /// It must not block, and has helper threads on this disk.
    Shard(ring::MountedFileSystem),
    /// It makes all calls itself, and leaves out those that only serve later writes.
    Blocking,
}

impl Steps {
    pub(super) fn none(log: &Log) -> Steps {
        Steps {
            directory: log.directory.clone(),
            priority: Priority::Records,
            roll: None,
            aborted: None,
            entries: None,
            journal: None,
            entry: None,
            search: None,
        }
    }

    pub(super) async fn run(
        mut self: Box<Self>,
        mut write: FileWrite,
        caller: Caller,
    ) -> LogWriteResult {
        let mut written = LogWriteResult::of(Ok(()));
        written.outcome = self.before_batches(&mut write, caller, &mut written).await;
        if written.outcome.is_ok() && !write.pieces.is_empty() {
            written.outcome = caller.write(&mut write, self.priority).await;
        }
        if let (Err(failure), Some(_)) = (&written.outcome, &self.search) {
            // Otherwise its append would stay queued, and be tried again at once.
            let (LogWriteFailure::Undone(why) | LogWriteFailure::InDoubt(why)) = failure;
            written.found = Some(Err(io::Error::other(why.clone())));
        }
        if let Some(step) = write.write_back.take() {
            ring::spawn(step.run(write.file.clone()));
        }
        if written.outcome.is_ok() {
            written.outcome = self.after_batches(write, caller, &mut written).await;
        }
        if let (Ok(()), Some(JournalStep::Attach(attached))) = (&written.outcome, self.journal) {
            let attach = move || attached.0.create_marker().map(|()| attached);
            written.attached = Some(caller.call(DiskCallKind::Write, attach).await);
        }
        if let Some(entry) = self.entry {
            // The other steps were for index entries, which stay due if they have failed.
            written.outcome = entry.await;
        }
        written
    }

    async fn before_batches(
        &mut self,
        write: &mut FileWrite,
        caller: Caller,
        written: &mut LogWriteResult,
    ) -> Result<(), LogWriteFailure> {
        if let Some(JournalStep::Prepare(attachment)) = &self.journal {
            let (kind, attachment) = (JournalStep::kind(attachment), attachment.clone());
            let prepared = caller.call(kind, move || JournalStep::prepare(&attachment));
            prepared
                .await
                .map_err(|error| LogWriteFailure::before_a_byte(&error))?;
        }
        if let Some(search) = self.search.take() {
            written.found = Some(
                caller
                    .call(DiskCallKind::Read, move || search.run_blocking())
                    .await,
            );
        }
        if let Some(roll) = self.roll.take() {
            let (roll, file) = caller.call(roll.kind(), || roll.run_blocking()).await?;
            write.file = file.clone();
            written.rolled = Some((roll, file));
        }
        Ok(())
    }

    async fn after_batches(
        &mut self,
        mut write: FileWrite,
        caller: Caller,
        written: &mut LogWriteResult,
    ) -> Result<(), LogWriteFailure> {
        if let Some(space) = write.space.take() {
            change_space(space, write.file.clone(), write.position).await;
        }
        if let Some(aborted) = self.aborted.take() {
            let directory = self.directory.clone();
            let store = move || aborted.store_blocking(&directory);
            if let Err(error) = caller.call(DiskCallKind::Write, store).await {
                return Err(caller.cut_back(&write.file, write.position, error).await);
            }
        }
        if let Some(entries) = self.entries.take() {
            let directory = self.directory.clone();
            // Not behind changes of other logs, since the next acknowledgement waits for it.
            match caller
                .call(DiskCallKind::Write, move || {
                    entries.store_blocking(&directory)
                })
                .await
            {
                Ok(entries) => written.entries = Some(entries),
                // They stay in memory and are written later, at the latest when the segment is closed.
                Err(error) => tracing::warn!(%error, "cannot write index entries; will retry"),
            }
        }
        Ok(())
    }
}

impl Caller {
    async fn call<T: Send + 'static>(
        self,
        kind: DiskCallKind,
        call: impl FnOnce() -> T + Send + 'static,
    ) -> T {
        match self {
            Self::Shard(on) => disk::offload(on, kind, call).await,
            Self::Blocking => call(),
        }
    }

    pub(super) async fn write(
        self,
        write: &mut FileWrite,
        priority: Priority,
    ) -> Result<(), LogWriteFailure> {
        let pieces = std::mem::take(&mut write.pieces);
        let written = match self {
            // As after a failure, the cut frees the blocks that the file has reserved.
            _ if let Err(error) = space::require(write.file.disk(), priority) => Err(error),
            // Only blocking calls get blocks of the reserve.
            Self::Shard(on) if priority > Priority::Coordinator && space::is_full(on) => {
                let (file, position) = (write.file.clone(), write.position);
                let write = move || write_blocking(&file, &pieces, position);
                self.call(DiskCallKind::Write, write).await
            }
            Self::Shard(_) if let Some(health) = write.direct.take() => {
                let (file, position) = (write.file.clone(), write.position);
                let write = move || {
                    let pieces = pieces.iter().map(|it| &it[..]);
                    direct::write::write(&file, pieces, position, &health.direct_bytes)
                };
                self.call(DiskCallKind::Sync, write).await
            }
            Self::Shard(_) => disk::write_in_ring(write.file.clone(), pieces, write.position).await,
            Self::Blocking => write_blocking(&write.file, &pieces, write.position),
        };
        match written {
            Ok(()) => Ok(()),
            Err(error) => Err(self.cut_back(&write.file, write.position, error).await),
        }
    }

    /// Removes what a write has added to its file.
    pub(super) async fn cut_back(
        self,
        file: &File,
        position: u64,
        error: io::Error,
    ) -> LogWriteFailure {
        space::on_error(file.disk(), &error);
        let cut = match self {
            Self::Shard(_) => disk::set_length_async(file, position).await,
            Self::Blocking => disk::set_length(file, position),
        };
        classify_failure(&error, cut)
    }
}

/// Must end before the next write begins, whose data it would destroy.
async fn change_space(change: SpaceChange, file: File, end: u64) {
    match change {
        SpaceChange::Zeroes(range) => {
            let written = disk::write_in_ring(file, [zeroes::zeroes(&range)].into(), range.start);
            if let Err(error) = written.await {
                tracing::debug!(%error, "no zeroes written ahead");
            }
        }
        SpaceChange::Release => {
            let on = file.disk();
            let release = move || reserve_blocks::release(&file, end);
            disk::offload(on, DiskCallKind::Sync, release).await;
        }
    }
}

fn write_blocking(file: &File, pieces: &[Bytes], mut position: u64) -> io::Result<()> {
    let file = disk::second_descriptor(file)?;
    for piece in pieces {
        disk::write_at(&file, piece, position)?;
        position += piece.len() as u64;
    }
    Ok(())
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
