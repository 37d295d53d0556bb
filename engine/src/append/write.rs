//! The step after `assign_offsets_and_plan_write`: writes the bytes to the files.
//!
//! A [`PlannedLogWrite`] owns everything it needs and does not know the log's state; [`LogWriteResult`] is its
//! result. Nearly all writes only add batches to the active segment or to a journal. The others have `steps`.

use crate::append::in_flight::InFlightWrite;
use crate::append::index_writes::IndexWrites;
use crate::append::roll::PlannedSegmentRoll;
use crate::append::route::{Route, Way};
use crate::append::steps::{Caller, Steps};
use crate::append::write_back;
use crate::direct::Bypass;
use crate::disk::reserves::{Priority, space};
use crate::disk::{self, RingWrite};
use crate::journal::Kind;
use crate::journal::attachment::Attached;
use crate::journal::sender::EntryWrite;
use crate::log::Log;
use crate::producers::earlier_batches::FoundBatches;
use crate::segment::active_file::FileWrite;
use bytes::Bytes;
use protocol::ids::Position;
use ring::file::File;
use std::io;
use std::pin::{Pin, pin};
use std::task::{Context, Poll, Waker, ready};

/// One write to a log's end.
#[derive(Debug)]
#[must_use = "a write must be run and given to finish_write"]
pub struct PlannedLogWrite(Planned);

#[derive(Debug)]
enum Planned {
    Entry(EntryWrite),
    Plain(FileWrite),
    /// After a roll the write goes to the new file.
    Steps(FileWrite, Box<Steps>),
}

/// The future of [`PlannedLogWrite::start`].
#[must_use = "a write must be run and given to finish_write"]
pub struct RunningLogWrite(Running);

enum Running {
    Entry(EntryWrite),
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
    /// The new segment's file, and the final state of the old segment's indexes.
    pub(crate) rolled: Option<(Box<PlannedSegmentRoll>, File)>,
    /// Whether the batches were written.
    pub(crate) outcome: Result<(), LogWriteFailure>,
    /// The index entries that were written to their files.
    pub(crate) entries: Option<Box<IndexWrites>>,
    pub(crate) found: Option<FoundBatches>,
    pub(crate) attached: Option<io::Result<Attached>>,
}

/// Why a write failed, and whether the log can go on.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum LogWriteFailure {
    /// Nothing of it is in the files; the next write may succeed.
    Undone(String),
    /// The state of the file is unknown, or the disk is failing.
    InDoubt(String),
}

impl PlannedLogWrite {
    pub(crate) fn new(log: &mut Log, in_flight: &mut InFlightWrite, mut way: Way) -> Self {
        let roll = in_flight
            .rolls_to
            .map(|to| Box::new(PlannedSegmentRoll::new(log, to)));
        let aborted = in_flight.aborted(log).map(Box::new);
        let (bytes, now) = (in_flight.bytes().into(), in_flight.now);
        let unused_bytes = log.segments.active.file.unused_bytes();
        let recent_bytes = log.write_rate.add(bytes, unused_bytes, now);
        let mut entries = None;
        if roll.is_none() {
            log.prepare_next_segment(bytes, recent_bytes, now);
            entries = IndexWrites::due(log);
        }
        let only_adds =
            roll.is_none() && aborted.is_none() && bytes > 0 && !space::is_full(log.disk());
        // Only a flush makes new leader epochs durable, and a synced journal would take its place.
        let has_new_epochs = log.epochs_dirty || in_flight.epochs.is_some();
        let unused = way.sender.take_if(|it| {
            !only_adds
                || bytes > it.entry_bytes_max() as u64
                || (has_new_epochs && it.journal.kind == Kind::Synced)
        });
        if unused.is_some() && aborted.is_some() {
            log.direct.on_segment_write(now);
        }
        in_flight.bypass = way.bypass;
        if bytes > 0 && log.wants_copy(way.bypass) {
            in_flight.copy = Some(in_flight.new_batches(&log.queue).copy());
        }
        let journal = match log.route(in_flight, way.sender) {
            Route::Segment(step) => step,
            Route::Journal(sender) => {
                let entry = log.add_entry(sender, in_flight);
                return Self::of_entry(log, entry, entries);
            }
        };
        let write = log.begin_file_write(in_flight);
        let has_steps = entries.is_some() || journal.is_some() || write.space.is_some();
        if only_adds && !has_steps && write.direct.is_none() {
            return Self(Planned::Plain(write));
        }
        let search = in_flight.outcomes.is_empty().then(|| log.plan_search());
        let steps = Steps {
            priority: in_flight.priority,
            roll,
            aborted,
            entries,
            journal,
            search: search.flatten(),
            ..Steps::none(log)
        };
        Self(Planned::Steps(write, Box::new(steps)))
    }

    /// Due index `entries` are written beside the journal. Such a write also starts the segment's writeback.
    fn of_entry(log: &mut Log, entry: EntryWrite, entries: Option<Box<IndexWrites>>) -> Self {
        if entries.is_none() {
            return Self(Planned::Entry(entry));
        }
        let steps = Steps {
            entry: Some(entry),
            entries,
            ..Steps::none(log)
        };
        let (end, _) = log.end_of_file();
        let write = log.segments.active.file.begin_write_back(end);
        Self(Planned::Steps(write, Box::new(steps)))
    }

    /// One that changes nothing but the active segment's file, and adds no batches.
    pub(super) fn of_file(log: &Log, write: FileWrite) -> Self {
        let steps = Steps {
            journal: log.step_before_file(),
            ..Steps::none(log)
        };
        Self(Planned::Steps(write, Box::new(steps)))
    }

    /// The file system that is written to.
    #[inline]
    pub fn disk(&self) -> ring::MountedFileSystem {
        match &self.0 {
            Planned::Entry(entry) => entry.disk(),
            Planned::Plain(write) | Planned::Steps(write, _) => write.file.disk(),
        }
    }

    /// Runs the write.
    pub async fn run(self) -> LogWriteResult {
        self.start().await
    }

    /// Whether it only adds batches, as nearly all writes do. Other steps may take much longer.
    #[inline]
    pub fn is_plain(&self) -> bool {
        !matches!(self.0, Planned::Steps(..))
    }

    /// The kind of journal that a plain write goes to.
    #[inline]
    pub fn journal(&self) -> Option<Kind> {
        match &self.0 {
            Planned::Entry(entry) => Some(entry.kind()),
            Planned::Plain(_) | Planned::Steps(..) => None,
        }
    }

    /// The number of bytes that it writes to the segment.
    #[inline]
    pub fn bytes(&self) -> usize {
        match &self.0 {
            Planned::Entry(_) => 0,
            Planned::Plain(write) | Planned::Steps(write, _) => {
                write.pieces.iter().map(Bytes::len).sum()
            }
        }
    }

    /// Begins the write. A plain one is submitted at the end of this turn even if it is not polled, and allocates nothing.
    #[inline]
    pub fn start(self) -> RunningLogWrite {
        RunningLogWrite(match self.0 {
            Planned::Entry(entry) => Running::Entry(entry),
            Planned::Plain(write) => Running::Plain {
                write: disk::write_in_ring(write.file, write.pieces, write.position),
                position: write.position,
                write_back: write.write_back,
            },
            Planned::Steps(write, steps) => {
                let caller = Caller::Shard(write.file.disk());
                Running::Steps(Box::pin(steps.run(write, caller)))
            }
        })
    }

    /// Runs the write on the calling thread: at start-up, and for rare appends.
    pub(crate) fn run_blocking(self) -> LogWriteResult {
        let run = pin!(async {
            match self.0 {
                Planned::Entry(_) => unreachable!("only shards have journals"),
                Planned::Plain(mut write) => {
                    LogWriteResult::of(Caller::Blocking.write(&mut write, Priority::Records).await)
                }
                Planned::Steps(mut write, mut steps) => {
                    // Index entries are written by the next write of a shard, or when the segment is closed.
                    (write.write_back, write.space, steps.entries) = (None, None, None);
                    steps.run(write, Caller::Blocking).await
                }
            }
        });
        match run.poll(&mut Context::from_waker(Waker::noop())) {
            Poll::Ready(written) => written,
            Poll::Pending => unreachable!("blocking calls do not suspend"),
        }
    }
}

impl Log {
    /// Plans the write of the batches to the active segment, or to the next one.
    fn begin_file_write(&mut self, in_flight: &mut InFlightWrite) -> FileWrite {
        let (end_max, may_roll_early) = (
            self.config.segment_bytes_max,
            self.may_roll_early(in_flight.now),
        );
        let batches = in_flight.new_batches(&self.queue);
        let pieces = match &in_flight.copy {
            Some(copy) => [copy.clone()].into(),
            None if self.segments.active.tail.admit(batches.bytes) => {
                let (pieces, kept) = batches.kept();
                in_flight.kept = Some(kept);
                pieces
            }
            None => batches.pieces(),
        };
        let file = &mut self.segments.active.file;
        let write = match in_flight.rolls_to {
            Some(_) => FileWrite::new(file.shared().clone(), Position::ZERO, pieces),
            None => file.begin_write(pieces, end_max.into(), may_roll_early),
        };
        FileWrite {
            direct: (in_flight.bypass == Bypass::Now).then(|| self.health.clone()),
            ..write
        }
    }
}

impl Future for RunningLogWrite {
    type Output = LogWriteResult;

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<LogWriteResult> {
        let (write, position, write_back) = match &mut self.0 {
            Running::Entry(entry) => return Pin::new(entry).poll(cx).map(LogWriteResult::of),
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
            return Poll::Ready(LogWriteResult::of(Ok(())));
        };
        let file = write.file().clone();
        self.0 = Running::Steps(Box::pin(async move {
            let caller = Caller::Shard(file.disk());
            LogWriteResult::of(Err(caller.cut_back(&file, position, error).await))
        }));
        self.poll(cx)
    }
}

impl LogWriteResult {
    pub(super) fn of(outcome: Result<(), LogWriteFailure>) -> Self {
        Self {
            rolled: None,
            outcome,
            entries: None,
            found: None,
            attached: None,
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
