//! Runs calls that would block a core on other threads: blocking system calls without a suitable
//! ring operation (mkdir, rename, unlink, truncate), and long computations (compression of a large
//! batch).
//!
//! Blocking calls are rare and run one after the other on one helper thread; the data path must not
//! use it. Calls that wait for disk writes (syncs) have their own thread, so that an append that
//! needs a new segment, or a read of an old one, does not wait for them. Calls that no request
//! waits for (syncs of closed files, removal of large ones) have a third one, since they may take
//! seconds. Lookups of host names, which wait for other machines, and computations have their own
//! threads, which may run on any core. Each kind of thread is started on first use. Long blocking
//! background work uses its own [`ThreadPool`], which only gets CPU time that other threads leave.

use crate::affinity;
use crate::priority;
use std::future::{Future, poll_fn};
use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};
use std::sync::{Arc, Mutex, OnceLock, PoisonError, mpsc};
use std::task::{Poll, Waker};
use std::thread;

/// Maximum number of concurrent computations, which also limits their memory.
pub const COMPUTING_THREADS_MAX: usize = 4;

/// Threads for each kind of [`FileWork`]: the maximum number of concurrent calls.
const FILE_THREADS: usize = 16;

/// Maximum number of concurrent lookups of names. One may wait seconds for a server that is gone.
const LOOKUP_THREADS: usize = 4;

type Job = Box<dyn FnOnce() + Send>;

static BLOCKING: OnceLock<mpsc::Sender<Job>> = OnceLock::new();
static SLOW: OnceLock<mpsc::Sender<Job>> = OnceLock::new();
static LOW_PRIORITY: OnceLock<mpsc::Sender<Job>> = OnceLock::new();
static COMPUTING: OnceLock<mpsc::Sender<Job>> = OnceLock::new();
static LOOKUPS: OnceLock<mpsc::Sender<Job>> = OnceLock::new();
static FILE_DATA: OnceLock<mpsc::Sender<Job>> = OnceLock::new();
static FILE_SYNCS: OnceLock<mpsc::Sender<Job>> = OnceLock::new();

/// The kind of a call on a file, for interfaces that make it on a helper thread.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum FileWork {
    /// Reads, writes, opening.
    Data,
    /// Syncs and allocation, which wait for the disk.
    Sync,
}

/// Threads of the lowest priority for one kind of background work. They end when this is dropped
/// and their calls are finished.
#[derive(Debug)]
pub struct ThreadPool {
    jobs: mpsc::Sender<Job>,
}

struct Shared<T> {
    outcome: Option<thread::Result<T>>,
    waker: Option<Waker>,
}

/// Runs the blocking call `call` on the helper thread. Calls are queued immediately, run in order,
/// and run to completion even if the future is dropped. A panic of `call` continues in the waiting
/// task.
pub fn offload<T: Send + 'static>(
    call: impl FnOnce() -> T + Send + 'static,
) -> impl Future<Output = T> {
    let helper = BLOCKING.get_or_init(|| start("blocking-calls", 1));
    run_on(helper, call)
}

/// Like [`offload`], for calls that wait for disk writes and that requests wait for. They run on
/// another thread, in order.
pub fn offload_slow<T: Send + 'static>(
    call: impl FnOnce() -> T + Send + 'static,
) -> impl Future<Output = T> {
    let helper = SLOW.get_or_init(|| start("slow-calls", 1));
    run_on(helper, call)
}

/// Like [`offload_slow`], for calls that no request waits for.
pub fn offload_low_priority<T: Send + 'static>(
    call: impl FnOnce() -> T + Send + 'static,
) -> impl Future<Output = T> {
    let helper = LOW_PRIORITY.get_or_init(|| start("unhurried-calls", 1));
    run_on(helper, call)
}

/// Like [`offload_slow`], on several threads and in any order: concurrent syncs share the disk's flushes.
pub fn offload_concurrent<T: Send + 'static>(
    call: impl FnOnce() -> T + Send + 'static,
) -> impl Future<Output = T> {
    run_on(file_threads(FileWork::Sync), call)
}

/// Runs `call`, which waits for another machine, on a thread for such calls. Calls may run in any
/// order.
pub(crate) fn offload_lookup<T: Send + 'static>(
    call: impl FnOnce() -> T + Send + 'static,
) -> impl Future<Output = T> {
    let helper = LOOKUPS.get_or_init(|| start("name-lookups", LOOKUP_THREADS));
    run_on(helper, call)
}

/// Runs `call` on one of several threads for calls on files. Calls may run in any order.
pub(crate) fn run_file_call(work: FileWork, call: impl FnOnce() + Send + 'static) {
    file_threads(work)
        .send(Box::new(call))
        .expect("helper threads never end");
}

fn file_threads(work: FileWork) -> &'static mpsc::Sender<Job> {
    let (helper, name) = match work {
        FileWork::Data => (&FILE_DATA, "file-calls"),
        FileWork::Sync => (&FILE_SYNCS, "file-syncs"),
    };
    helper.get_or_init(|| start(name, FILE_THREADS))
}

/// Runs the long computation `call` on a computing thread. It is queued immediately and runs to
/// completion even if the future is dropped. Calls may run in any order. A panic of `call`
/// continues in the waiting task.
pub fn compute<T: Send + 'static>(
    call: impl FnOnce() -> T + Send + 'static,
) -> impl Future<Output = T> {
    let helper = COMPUTING.get_or_init(|| {
        let threads = affinity::process_cores().map_or(1, |cores| cores.len() / 2);
        start("computing", threads.clamp(1, COMPUTING_THREADS_MAX))
    });
    run_on(helper, call)
}

impl ThreadPool {
    /// Starts `threads` threads.
    ///
    /// # Panics
    /// If a thread cannot be started.
    #[must_use]
    pub fn start(name: &str, threads: usize) -> Self {
        let jobs = start_with(name, threads, || {
            // If this fails, the thread keeps its normal priority.
            let _ = priority::set_idle_policy();
        });
        Self { jobs }
    }

    /// Runs `call` on one of the threads, like [`offload`].
    pub fn run<T: Send + 'static, F: FnOnce() -> T + Send + 'static>(
        &self,
        call: F,
    ) -> impl Future<Output = T> + use<T, F> {
        run_on(&self.jobs, call)
    }
}

fn run_on<T: Send + 'static, F: FnOnce() -> T + Send + 'static>(
    helper: &mpsc::Sender<Job>,
    call: F,
) -> impl Future<Output = T> + use<T, F> {
    let shared = Arc::new(Mutex::new(Shared {
        outcome: None,
        waker: None,
    }));
    let theirs = shared.clone();
    let job = Box::new(move || {
        let outcome = catch_unwind(AssertUnwindSafe(call));
        let waker = {
            let mut shared = theirs.lock().expect("lock poisoned");
            shared.outcome = Some(outcome);
            shared.waker.take()
        };
        if let Some(waker) = waker {
            waker.wake();
        }
    });
    helper
        .send(job)
        .expect("helper threads outlive their senders");
    poll_fn(move |cx| {
        let mut shared = shared.lock().expect("lock poisoned");
        match shared.outcome.take() {
            Some(Ok(value)) => Poll::Ready(value),
            Some(Err(panic)) => {
                drop(shared);
                resume_unwind(panic)
            }
            None => {
                shared.waker = Some(cx.waker().clone());
                Poll::Pending
            }
        }
    })
}

fn start(name: &str, threads: usize) -> mpsc::Sender<Job> {
    start_with(name, threads, || {})
}

/// Starts threads that call `first` before any job.
fn start_with(name: &str, threads: usize, first: fn()) -> mpsc::Sender<Job> {
    let (sender, jobs) = mpsc::channel::<Job>();
    let jobs = Arc::new(Mutex::new(jobs));
    for _ in 0..threads {
        let jobs = jobs.clone();
        thread::Builder::new()
            .name(name.to_owned())
            .spawn(move || {
                first();
                work(&jobs);
            })
            .expect("cannot start a thread");
    }
    sender
}

/// Runs jobs one after the other. Panics are caught and passed to the waiting task.
fn work(jobs: &Mutex<mpsc::Receiver<Job>>) {
    // The thread that started this one may be pinned to a core, which this one inherits. If
    // unpinning fails, the two compete for that core.
    let _ = affinity::unpin();
    loop {
        let next = jobs.lock().unwrap_or_else(PoisonError::into_inner).recv();
        match next {
            Ok(job) => job(),
            Err(mpsc::RecvError) => return,
        }
    }
}
