//! The step after `assign_offsets_and_plan_write`: writes the bytes to the files.
//!
//! A [`PlannedLogWrite`] owns everything it needs and does not know the log's state; [`LogWriteResult`] is its
//! result. Order: checkpoint of the leader epochs, new segment, batches, index of aborted
//! transactions, index entries that are due. A write that fails after its first byte truncates the
//! file to its old length. Space for later writes (`zeroes`) is prepared after the batches.

use crate::append::in_flight::InFlightWrite;
use crate::append::index_writes::IndexWrites;
use crate::append::roll::PlannedSegmentRoll;
use crate::append::write_buffers::LogWriteBuffers;
use crate::append::{reserve_blocks, write_back, zeroes};
use crate::directory::checkpoint::EpochsToStore;
use crate::disk::reserves::{Priority, space};
use crate::disk::{self, RingWrite};
use crate::index::transactions::PendingTxnIndexEntries;
use crate::log::Log;
use crate::producers::earlier_batches::{BatchSearch, FoundBatches};
use crate::segment::active_file::{FileWrite, SpaceChange};
use bytes::Bytes;
use protocol::ids::Position;
use ring::DiskCallKind;
use ring::file::File;
use smallvec::smallvec;
use std::io;
use std::path::Path;
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::task::{Context, Poll, Waker, ready};

/// One write to a log's end.
#[derive(Debug)]
#[must_use = "a write must be run and given to finish_write"]
pub struct PlannedLogWrite {
    /// After a roll it goes to the new file.
    write: FileWrite,
    /// `None` if it only adds batches to the active segment.
    steps: Option<Box<Steps>>,
}

/// What a write does before and after its batches.
#[derive(Debug)]
struct Steps {
    directory: Arc<Path>,
    priority: Priority,
    epochs: Option<Box<EpochsToStore>>,
    roll: Option<Box<PlannedSegmentRoll>>,
    aborted: Option<Box<PendingTxnIndexEntries>>,
    entries: Option<Box<IndexWrites>>,
    /// Only in a write without appends.
    search: Option<Box<BatchSearch>>,
}

/// The future of [`PlannedLogWrite::start`].
#[must_use = "a write must be run and given to finish_write"]
pub struct RunningLogWrite(Running);

enum Running {
    Plain {
        write: RingWrite,
        position: u64,
        write_back: Option<write_back::Step>,
    },
    Steps(Pin<Box<dyn Future<Output = LogWriteResult>>>),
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
    pub(crate) entries: Option<Box<IndexWrites>>,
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

/// The thread that runs a write.
#[derive(Clone, Copy, Debug)]
enum Caller {
    /// It must not block, and has helper threads on this disk.
    Shard(ring::MountedFileSystem),
    /// It makes all calls itself, and leaves out those that only serve later writes.
    Blocking,
}

impl PlannedLogWrite {
    pub(crate) fn new(
        log: &mut Log,
        in_flight: &mut InFlightWrite,
        buffers: LogWriteBuffers,
    ) -> Self {
        let roll = in_flight
            .rolls_to
            .map(|to| Box::new(PlannedSegmentRoll::new(log, to)));
        let changed = in_flight.epochs.as_ref().map(|epochs| epochs.entries());
        let stale = log.epochs_dirty.then(|| log.epochs.entries());
        let epochs = changed
            .or(stale)
            .filter(|_| !in_flight.batches.is_empty())
            .map(|entries| Box::new(log.epochs_to_store(entries)));
        let unused_bytes = log.segments.active.file.unused_bytes();
        let recent_bytes =
            log.write_rate
                .add(in_flight.bytes().into(), unused_bytes, in_flight.now);
        let (write, entries) = match roll {
            Some(_) => (
                FileWrite::new(
                    log.segments.active.file.shared().clone(),
                    Position::ZERO,
                    buffers.finish(),
                ),
                None,
            ),
            None => (
                log.begin_file_write(buffers, in_flight, recent_bytes),
                IndexWrites::due(log),
            ),
        };
        let aborted = in_flight.aborted(log).map(Box::new);
        let search = in_flight
            .outcomes
            .is_empty()
            .then(|| log.plan_search())
            .flatten();
        let has_steps = epochs.is_some()
            || roll.is_some()
            || aborted.is_some()
            || entries.is_some()
            || search.is_some();
        let is_plain = !has_steps
            && write.space.is_none()
            && !write.pieces.is_empty()
            && !space::is_full(write.file.disk());
        let steps = (!is_plain).then(|| {
            let priority = in_flight.priority;
            Box::new(Steps {
                priority,
                epochs,
                roll,
                aborted,
                entries,
                search,
                ..Steps::none(log)
            })
        });
        Self { write, steps }
    }

    /// One that changes nothing but the active segment's file, and adds no batches.
    pub(super) fn of_file(log: &Log, write: FileWrite) -> Self {
        let steps = Some(Box::new(Steps::none(log)));
        Self { write, steps }
    }

    /// The file system that is written to.
    pub fn disk(&self) -> ring::MountedFileSystem {
        self.write.file.disk()
    }

    /// Runs the write.
    pub async fn run(self) -> LogWriteResult {
        self.start().await
    }

    /// Whether it only adds batches to the active segment, as nearly all writes do. Other steps may take much longer.
    pub fn is_plain(&self) -> bool {
        self.steps.is_none()
    }

    /// Number of bytes of batches.
    pub fn bytes(&self) -> usize {
        self.write.pieces.iter().map(Bytes::len).sum()
    }

    /// Begins the write. A plain one is submitted at the end of this turn even if it is not polled, and allocates nothing.
    pub fn start(self) -> RunningLogWrite {
        if let Some(steps) = self.steps {
            let caller = Caller::Shard(self.write.file.disk());
            return RunningLogWrite(Running::Steps(Box::pin(steps.run(self.write, caller))));
        }
        let FileWrite {
            file,
            position,
            pieces,
            write_back,
            ..
        } = self.write;
        RunningLogWrite(Running::Plain {
            write: disk::write_in_ring(file, pieces, position),
            position,
            write_back,
        })
    }

    /// Runs the write on the calling thread: at start-up, and for rare appends.
    pub(crate) fn run_blocking(self) -> LogWriteResult {
        let (mut write, steps) = (self.write, self.steps);
        (write.write_back, write.space) = (None, None);
        let run = pin!(async {
            let Some(mut steps) = steps else {
                let outcome = Caller::Blocking.write(&mut write, Priority::Records).await;
                return LogWriteResult {
                    outcome,
                    ..LogWriteResult::nothing()
                };
            };
            // Index entries are written by the next write of a shard, or when the segment is closed.
            steps.entries = None;
            steps.run(write, Caller::Blocking).await
        });
        match run.poll(&mut Context::from_waker(Waker::noop())) {
            Poll::Ready(written) => written,
            Poll::Pending => unreachable!("blocking calls do not suspend"),
        }
    }
}

impl Steps {
    fn none(log: &Log) -> Steps {
        Steps {
            directory: log.directory.clone(),
            priority: Priority::Records,
            epochs: None,
            roll: None,
            aborted: None,
            entries: None,
            search: None,
        }
    }

    async fn run(mut self: Box<Self>, mut write: FileWrite, caller: Caller) -> LogWriteResult {
        let mut written = LogWriteResult::nothing();
        written.outcome = self.before_batches(&mut write, caller, &mut written).await;
        if written.outcome.is_ok() && !write.pieces.is_empty() {
            written.outcome = caller.write(&mut write, self.priority).await;
        }
        if let Some(step) = write.write_back.take() {
            ring::spawn(step.run(write.file.clone()));
        }
        if written.outcome.is_ok() {
            written.outcome = self.after_batches(write, caller, &mut written).await;
        }
        written
    }

    async fn before_batches(
        &mut self,
        write: &mut FileWrite,
        caller: Caller,
        written: &mut LogWriteResult,
    ) -> Result<(), LogWriteFailure> {
        if let Some(search) = self.search.take() {
            written.found = Some(
                caller
                    .call(DiskCallKind::Read, move || search.run_blocking())
                    .await,
            );
        }
        if let Some(epochs) = self.epochs.take() {
            let directory = self.directory.clone();
            let stored = caller.call(DiskCallKind::Change, move || epochs.store(&directory));
            stored
                .await
                .map_err(|error| LogWriteFailure::before_a_byte(&error))?;
            written.epochs_stored = true;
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

impl Future for RunningLogWrite {
    type Output = LogWriteResult;

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<LogWriteResult> {
        let (write, position, write_back) = match &mut self.0 {
            Running::Steps(steps) => return steps.as_mut().poll(cx),
            Running::Plain {
                write,
                position,
                write_back,
            } => (write, *position, write_back),
        };
        let written = ready!(Pin::new(&mut *write).poll(cx));
        if let Some(step) = write_back.take() {
            ring::spawn(step.run(write.file().clone()));
        }
        let Err(error) = written else {
            return Poll::Ready(LogWriteResult::nothing());
        };
        let file = write.file().clone();
        self.0 = Running::Steps(Box::pin(async move {
            let caller = Caller::Shard(file.disk());
            LogWriteResult {
                outcome: Err(caller.cut_back(&file, position, error).await),
                ..LogWriteResult::nothing()
            }
        }));
        self.poll(cx)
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

    async fn write(self, write: &mut FileWrite, priority: Priority) -> Result<(), LogWriteFailure> {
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
            Self::Shard(_) => disk::write_in_ring(write.file.clone(), pieces, write.position).await,
            Self::Blocking => write_blocking(&write.file, &pieces, write.position),
        };
        match written {
            Ok(()) => Ok(()),
            Err(error) => Err(self.cut_back(&write.file, write.position, error).await),
        }
    }

    /// Removes what a write has added to its file.
    async fn cut_back(self, file: &File, position: u64, error: io::Error) -> LogWriteFailure {
        space::on_error(file.disk(), &error);
        let cut = match self {
            Self::Shard(_) => disk::set_length_in_ring(file, position).await,
            Self::Blocking => disk::set_length(file, position),
        };
        classify_failure(&error, cut)
    }
}

impl Log {
    fn begin_file_write(
        &mut self,
        buffers: LogWriteBuffers,
        in_flight: &InFlightWrite,
        recent_bytes: u64,
    ) -> FileWrite {
        let now = in_flight.now;
        self.prepare_next_segment(in_flight.bytes().into(), recent_bytes, now);
        let (end_max, may_roll_early) = (
            self.config.segment_bytes_max.into(),
            self.may_roll_early(now),
        );
        self.segments
            .active
            .file
            .begin_write(buffers, end_max, may_roll_early)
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

/// Must end before the next write begins, whose data it would destroy.
async fn change_space(change: SpaceChange, file: File, end: u64) {
    match change {
        SpaceChange::Zeroes(range) => {
            let written = disk::write_in_ring(file, smallvec![zeroes::zeroes(&range)], range.start);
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
