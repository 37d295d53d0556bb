//! A file system that may stall, with everything that waits for it: each has its own helper
//! threads, so that a call for one never waits behind a call for another.
//!
//! Must not know log directories; those on one file system share a [`MountedFileSystem`]. Shared by all threads.

use crate::executor::with_core_if_any;
use crate::file_system::overlay_id;
use crate::offload::{self, BlockingCallThreadPool};
use crate::pending_writes::{FileSystemPendingWrites, ThreadPendingWriteCounters};
use crate::timer;
use std::cell::Cell;
use std::fmt;
use std::fs::File;
use std::os::unix::fs::{MetadataExt, OpenOptionsExt};
use std::path::Path;
use std::sync::Mutex;
use std::time::{Duration, Instant};

/// The kinds of blocking calls. Each has its own threads, since a frozen file system blocks changes
/// but not reads, and syncs take much longer than either.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DiskCallKind {
    /// Creating, renaming and truncating files. In order.
    Change,
    /// Calls that include a sync and that requests may wait for. In order.
    Slow,
    /// Syncs that no request waits for, which may take seconds. In any order.
    BackgroundSync,
    /// Removals of large files, which may take seconds. In any order.
    Removal,
    /// Searches in indexes. In order.
    Lookup,
    /// Searches by time, which may decompress whole segments. In any order.
    Search,
    /// Opening and reading files. In any order.
    Read,
    /// Reads that no request waits for yet. Few at a time, so that the queue of the device stays short.
    ReadAhead,
    /// What appends wait for: writes, and the new files of a roll. In any order.
    Write,
    /// Syncs and allocation. In any order: concurrent syncs share the device's flushes.
    Sync,
    /// Closing and unmapping files. In any order.
    Release,
    /// Truncations of logs, which may wait for the space that changes free. In order.
    Truncation,
}

/// The threads for each [`DiskCallKind`], in the order of its variants: their name, their limit on a small machine,
/// and their limit for each 64 cores of a larger one.
const THREADS: [(&str, usize, usize); 12] = [
    ("file-changes", 1, 0),
    ("slow-calls", 1, 0),
    ("segment-syncs", 2, 8),
    ("file-removals", 1, 4),
    ("index-lookups", 1, 0),
    ("time-searches", 2, 8),
    ("file-reads", 16, 64),
    ("read-ahead", 4, 16),
    ("file-writes", 16, 64),
    ("file-syncs", 32, 64),
    ("file-closes", 4, 8),
    ("truncations", 1, 0),
];

/// The pace of removals. Freeing pages and discarding blocks takes a CPU and the device for a part of that time.
const REMOVED_BYTES_PER_S: f64 = 256e6;

/// One mounted file system.
#[derive(Clone, Copy)]
pub struct MountedFileSystem(&'static FileSystemThreadsAndWriteState);

struct FileSystemThreadsAndWriteState {
    /// `st_dev` of its files, or the id of an overlay, whose files and directories may differ in that.
    device: u64,
    helpers: [BlockingCallThreadPool; THREADS.len()],
    created: Instant,
    /// With times since `created`.
    writes: FileSystemPendingWrites,
    /// See [`MountedFileSystem::pace_removal`].
    next_removal: Mutex<Instant>,
}

/// A write that counts for [`MountedFileSystem::stalled_for`] until it is dropped.
#[derive(Debug)]
pub struct PendingWrite {
    disk: MountedFileSystem,
    counters: &'static ThreadPendingWriteCounters,
}

/// All disks that were used. They are few, and never freed.
static DISKS: Mutex<Vec<MountedFileSystem>> = Mutex::new(Vec::new());

thread_local! {
    /// The device that this thread is a helper for.
    static SERVED: Cell<Option<u64>> = const { Cell::new(None) };
}

impl MountedFileSystem {
    /// The file system of a path, or of its closest parent that exists. Blocking.
    pub fn holding(path: &Path) -> Self {
        let mut parents = path.ancestors().chain([Path::new(".")]);
        let Some((path, found)) = parents.find_map(|path| Some((path, path.metadata().ok()?)))
        else {
            return Self::of_device(0);
        };
        let opened = File::options()
            .read(true)
            .custom_flags(libc::O_PATH)
            .open(path);
        let overlay = opened.ok().and_then(|it| overlay_id(&it));
        Self::of_device(overlay.unwrap_or(found.dev()))
    }

    pub(crate) fn of_file(file: &File) -> Self {
        let device = || file.metadata().map_or(0, |found| found.dev());
        Self::of_device(overlay_id(file).unwrap_or_else(device))
    }

    pub(crate) fn of_device(device: u64) -> Self {
        let mut disks = DISKS.lock().expect("lock poisoned");
        if let Some(known) = disks.iter().find(|disk| disk.0.device == device) {
            return *known;
        }
        let cores = offload::cores();
        let disk = Self(Box::leak(Box::new(FileSystemThreadsAndWriteState {
            device,
            helpers: THREADS.map(|(name, least, of_64_cores)| {
                BlockingCallThreadPool::new(name, least.max(of_64_cores * cores / 64))
            }),
            created: Instant::now(),
            next_removal: Mutex::new(Instant::now()),
            writes: FileSystemPendingWrites::new(),
        })));
        disks.push(disk);
        disk
    }

    /// Like [`offload`](crate::offload), on this disk's threads for `work`.
    pub fn offload<T: Send + 'static, F: FnOnce() -> T + Send + 'static>(
        self,
        work: DiskCallKind,
        call: F,
    ) -> impl Future<Output = T> + use<T, F> {
        self.0.helpers[work as usize].run(move || {
            SERVED.set(Some(self.0.device));
            call()
        })
    }

    /// Like [`MountedFileSystem::offload`], for a call without a result that does not panic.
    pub(crate) fn start(self, work: DiskCallKind, call: impl FnOnce() + Send + 'static) {
        self.0.helpers[work as usize].start(Box::new(move || {
            SERVED.set(Some(self.0.device));
            call();
        }));
    }

    /// Drops a descriptor or a map of one of this disk's files, on a thread that may wait for this
    /// disk. The last reference to a deleted file frees its blocks, and XFS also frees blocks when a
    /// file is closed.
    pub(crate) fn release(self, resource: impl Send + 'static) {
        let serves_another = SERVED.get().is_some_and(|device| device != self.0.device);
        if serves_another || with_core_if_any(|_| ()).is_some() {
            self.start(DiskCallKind::Release, move || drop(resource));
        }
    }

    /// How long the removal of `bytes` should wait, so that those which are due together are spread over time. With
    /// `wait_max`, removals keep up with any rate of writes.
    pub fn pace_removal(self, bytes: u64, wait_max: Duration, now: Instant) -> Duration {
        let mut next = self.0.next_removal.lock().expect("lock poisoned");
        let wait = next.saturating_duration_since(now).min(wait_max);
        *next = now + wait + Duration::from_secs_f64(bytes as f64 / REMOVED_BYTES_PER_S);
        wait
    }

    /// Counts a write that begins at `now`, with all its steps.
    pub fn begin_write(self, now: Instant) -> PendingWrite {
        PendingWrite {
            disk: self,
            counters: self.0.writes.begin(self.milliseconds(now)),
        }
    }

    /// How long writes have been pending without any of them ending, on all threads together.
    pub fn stalled_for(self, now: Instant) -> Duration {
        let now_ms = self.milliseconds(now);
        // A shard at its memory limit asks for every append, and should not read the counters of all others.
        if self.0.writes.own_last_end_ms() >= now_ms {
            return Duration::ZERO;
        }
        match self.0.writes.stalled_since_ms() {
            None => Duration::ZERO,
            Some(since_ms) => Duration::from_millis(now_ms.saturating_sub(since_ms)),
        }
    }

    fn milliseconds(self, time: Instant) -> u64 {
        time.saturating_duration_since(self.0.created).as_millis() as u64
    }
}

impl Drop for PendingWrite {
    fn drop(&mut self) {
        self.counters.end(self.disk.milliseconds(timer::now()));
    }
}

impl PartialEq for MountedFileSystem {
    fn eq(&self, other: &Self) -> bool {
        std::ptr::eq(self.0, other.0)
    }
}

impl Eq for MountedFileSystem {}

impl fmt::Debug for MountedFileSystem {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let device = self.0.device;
        write!(f, "Disk({}:{})", libc::major(device), libc::minor(device))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Runtime, RuntimeOptions};
    use std::sync::mpsc;

    /// A disk that no file is on.
    fn unused(number: u64) -> MountedFileSystem {
        MountedFileSystem::of_device(u64::MAX - number)
    }

    #[test]
    fn a_blocked_call_delays_neither_other_disks_nor_other_work() {
        let (stalled, healthy) = (unused(0), unused(1));
        let (resume, resumed) = mpsc::channel();
        Runtime::new(RuntimeOptions::default())
            .unwrap()
            .block_on(async {
                let blocked =
                    stalled.offload(DiskCallKind::Change, move || resumed.recv().unwrap());
                assert_eq!(healthy.offload(DiskCallKind::Change, || 1).await, 1);
                assert_eq!(stalled.offload(DiskCallKind::Lookup, || 2).await, 2);
                resume.send(3).unwrap();
                assert_eq!(blocked.await, 3);
            });
    }

    #[test]
    fn files_are_not_released_by_runtimes_or_helpers_of_other_disks() {
        struct Reporter(mpsc::Sender<Option<String>>);
        impl Drop for Reporter {
            fn drop(&mut self) {
                let thread = std::thread::current();
                self.0.send(thread.name().map(str::to_owned)).unwrap();
            }
        }
        let (own, other) = (unused(2), unused(3));
        let (sender, threads) = mpsc::channel();
        Runtime::new(RuntimeOptions::default())
            .unwrap()
            .block_on(async {
                own.release(Reporter(sender.clone()));
                assert_eq!(threads.recv().unwrap().unwrap(), "file-closes");
                for (helper_of, expected) in [(other, "file-closes"), (own, "file-changes")] {
                    let reporter = Reporter(sender.clone());
                    let release = move || own.release(reporter);
                    helper_of.offload(DiskCallKind::Change, release).await;
                    assert_eq!(threads.recv().unwrap().unwrap(), expected);
                }
            });
    }

    #[test]
    fn removals_are_spread_over_a_limited_time() {
        let (disk, now) = (unused(5), Instant::now());
        let wait = |_| {
            disk.pace_removal(256_000_000, Duration::from_secs(2), now)
                .as_secs()
        };
        assert_eq!([(); 4].map(wait), [0, 1, 2, 2]);
    }

    #[test]
    fn a_disk_stalls_from_the_first_pending_write_on() {
        let disk = unused(4);
        let at = |seconds| disk.0.created + Duration::from_secs(seconds);
        assert_eq!(disk.stalled_for(at(100)), Duration::ZERO);
        let writes = [100, 103].map(|seconds| disk.begin_write(at(seconds)));
        assert_eq!(disk.stalled_for(at(104)), Duration::from_secs(4));
        drop(writes);
        assert_eq!(disk.stalled_for(at(200)), Duration::ZERO);
    }
}
