//! Runs calls that would block a core on other threads: blocking system calls without a suitable
//! ring operation (mkdir, rename, unlink, truncate), and long computations (compression of a large
//! batch).
//!
//! Calls for one file system use the threads of its [`MountedFileSystem`](crate::MountedFileSystem); the threads here are for
//! calls that concern several or none. Lookups of host names, which wait for other machines, and
//! computations have their own threads. A thread is started when a call finds none idle, and is
//! never pinned. Long blocking background work uses its own [`LowPriorityThreadPool`].

use crate::affinity;
use crate::priority;
use std::collections::VecDeque;
use std::future::{Future, poll_fn};
use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};
use std::pin::pin;
use std::sync::{Arc, Condvar, LazyLock, Mutex, MutexGuard, Once};
use std::task::{Context, Poll, Wake, Waker};
use std::thread;

/// Maximum number of concurrent calls of [`offload_concurrent`].
const CONCURRENT_THREADS: usize = 16;

/// Maximum number of concurrent lookups of names. Each name may wait seconds for a server that is gone.
const LOOKUP_THREADS: usize = 64;

type BlockingJob = Box<dyn FnOnce() + Send>;

static BLOCKING: LazyLock<BlockingCallThreadPool> =
    LazyLock::new(|| BlockingCallThreadPool::new("blocking-calls", 1));
static CONCURRENT: LazyLock<BlockingCallThreadPool> =
    LazyLock::new(|| BlockingCallThreadPool::new("unordered-calls", CONCURRENT_THREADS));
static LOOKUPS: LazyLock<BlockingCallThreadPool> =
    LazyLock::new(|| BlockingCallThreadPool::new("name-lookups", LOOKUP_THREADS));
static COMPUTING: LazyLock<BlockingCallThreadPool> =
    LazyLock::new(|| BlockingCallThreadPool::new("computing", (cores() / 2).max(1)));
/// Works for the pools that have no thread and cannot start one.
static SPARE: LazyLock<BlockingCallThreadPool> =
    LazyLock::new(|| BlockingCallThreadPool::new("spare-helper", 1));

/// Threads of low priority for one kind of background work. They end when this is dropped
/// and their calls are finished.
#[derive(Debug)]
pub struct LowPriorityThreadPool {
    helpers: BlockingCallThreadPool,
}

/// Threads that take calls from one queue. They end when this is dropped and the queue is empty.
pub(crate) struct BlockingCallThreadPool {
    name: String,
    threads_max: usize,
    /// Called by each thread before its first job.
    prepare: fn(),
    queue: Arc<BlockingCallQueue>,
}

#[derive(Default)]
struct BlockingCallQueue {
    state: Mutex<QueuedBlockingCalls>,
    changed: Condvar,
}

#[derive(Default)]
struct QueuedBlockingCalls {
    jobs: VecDeque<BlockingJob>,
    threads: usize,
    idle_threads: usize,
    is_closed: bool,
}

/// Takes the result of a call to its task. It does not know the call's type, so calls share its code.
struct ResultSlot<T>(Mutex<SlotState<T>>);

struct SlotState<T> {
    outcome: Option<thread::Result<T>>,
    waker: Option<Waker>,
}

/// Runs the blocking call `call` on the helper thread. Calls are queued immediately, run in order,
/// and run to completion even if the future is dropped. A panic of `call` continues in the waiting
/// task.
pub fn offload<T: Send + 'static>(
    call: impl FnOnce() -> T + Send + 'static,
) -> impl Future<Output = T> {
    BLOCKING.run(call)
}

/// Like [`offload`], on several threads and in any order.
pub fn offload_concurrent<T: Send + 'static>(
    call: impl FnOnce() -> T + Send + 'static,
) -> impl Future<Output = T> {
    CONCURRENT.run(call)
}

/// Like [`offload_concurrent`], for a call that may wait for another machine.
pub fn offload_remote<T: Send + 'static>(
    call: impl FnOnce() -> T + Send + 'static,
) -> impl Future<Output = T> {
    LOOKUPS.run(call)
}

/// Like [`offload_remote`], without a result.
pub(crate) fn start_lookup(call: impl FnOnce() + Send + 'static) {
    LOOKUPS.start(Box::new(call));
}

/// Runs the long computation `call` on a computing thread. It is queued immediately and runs to
/// completion even if the future is dropped. Calls may run in any order. A panic of `call`
/// continues in the waiting task.
pub fn compute<T: Send + 'static>(
    call: impl FnOnce() -> T + Send + 'static,
) -> impl Future<Output = T> {
    COMPUTING.run(call)
}

/// Waits for a future on a thread without a runtime.
pub fn block_on<T>(future: impl Future<Output = T>) -> T {
    struct Unpark(thread::Thread);
    impl Wake for Unpark {
        fn wake(self: Arc<Self>) {
            self.0.unpark();
        }
    }
    let waker = Waker::from(Arc::new(Unpark(thread::current())));
    let mut future = pin!(future);
    loop {
        match future.as_mut().poll(&mut Context::from_waker(&waker)) {
            Poll::Ready(output) => return output,
            Poll::Pending => thread::park(),
        }
    }
}

/// Starts a thread that helps out once the process may start no more. It must not wait for other calls, so the pool
/// whose calls may do that gets its first thread too.
pub fn start_spare_thread() {
    CONCURRENT.start(Box::new(|| {}));
    SPARE.start(Box::new(|| {}));
}

/// The number of cores, from which the pools take their limits.
pub fn cores() -> usize {
    affinity::shared_cores().map_or(1, |cores| cores.len())
}

impl LowPriorityThreadPool {
    /// Starts `threads` threads. Those that cannot be started now are started when they are needed.
    #[must_use]
    pub fn start(name: &str, threads: usize) -> Self {
        let mut helpers = BlockingCallThreadPool::new(name, threads);
        // If this fails, the thread keeps its normal priority.
        helpers.prepare = || drop(priority::set_background_policy());
        let started = (0..threads)
            .filter(|_| helpers.add_thread().is_ok())
            .count();
        helpers.queue.lock().threads = started;
        Self { helpers }
    }

    /// Runs `call` on one of the threads, like [`offload`].
    pub fn run<T: Send + 'static, F: FnOnce() -> T + Send + 'static>(
        &self,
        call: F,
    ) -> impl Future<Output = T> + use<T, F> {
        self.helpers.run(call)
    }
}

impl BlockingCallThreadPool {
    pub(crate) fn new(name: &str, threads_max: usize) -> Self {
        Self {
            name: name.to_owned(),
            threads_max,
            prepare: || {},
            queue: Arc::default(),
        }
    }

    /// Runs `call` on one of the threads, like [`offload`].
    pub(crate) fn run<T: Send + 'static, F: FnOnce() -> T + Send + 'static>(
        &self,
        call: F,
    ) -> impl Future<Output = T> + use<T, F> {
        let slot = Arc::new(ResultSlot::new());
        let theirs = slot.clone();
        self.start(Box::new(move || {
            theirs.put(catch_unwind(AssertUnwindSafe(call)));
        }));
        slot.take()
    }

    /// Queues a job.
    ///
    /// # Panics
    /// If no thread can be started, and there is no [spare one](start_spare_thread).
    pub(crate) fn start(&self, job: BlockingJob) {
        let mut state = self.queue.lock();
        state.jobs.push_back(job);
        if state.jobs.len() > state.idle_threads && state.threads < self.threads_max {
            match self.add_thread() {
                Ok(()) => state.threads += 1,
                Err(_) if state.threads > 0 => {}
                Err(error) => {
                    state.threads += 1;
                    drop(state);
                    return self.use_spare_thread(&error);
                }
            }
        }
        let has_idle_thread = state.idle_threads > 0;
        drop(state);
        if has_idle_thread {
            self.queue.changed.notify_one();
        }
    }

    /// It counts as a thread of this pool until the queue is empty.
    fn use_spare_thread(&self, error: &std::io::Error) {
        static LINE: Once = Once::new();
        assert!(
            !std::ptr::eq(self, &*SPARE),
            "cannot start a thread: {error}"
        );
        LINE.call_once(|| tracing::warn!(%error, "cannot start a thread, so calls to the disks wait for each other; raise the limit on processes (ulimit -u, TasksMax)"));
        self.queue.clone().run_on_spare_thread();
    }

    fn add_thread(&self) -> std::io::Result<()> {
        let (queue, prepare) = (self.queue.clone(), self.prepare);
        let started = affinity::spawn_unpinned(&self.name, move || {
            prepare();
            while let Some(job) = queue.next() {
                job();
            }
        });
        started.map(drop)
    }
}

impl Drop for BlockingCallThreadPool {
    fn drop(&mut self) {
        self.queue.lock().is_closed = true;
        self.queue.changed.notify_all();
    }
}

impl std::fmt::Debug for BlockingCallThreadPool {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "up to {} threads {}", self.threads_max, self.name)
    }
}

impl<T> ResultSlot<T> {
    fn new() -> Self {
        Self(Mutex::new(SlotState {
            outcome: None,
            waker: None,
        }))
    }

    fn put(&self, outcome: thread::Result<T>) {
        let mut state = self.0.lock().expect("lock poisoned");
        state.outcome = Some(outcome);
        let waker = state.waker.take();
        drop(state);
        if let Some(waker) = waker {
            waker.wake();
        }
    }

    fn take(self: Arc<Self>) -> impl Future<Output = T> {
        poll_fn(move |cx| {
            let mut state = self.0.lock().expect("lock poisoned");
            let Some(outcome) = state.outcome.take() else {
                state.waker = Some(cx.waker().clone());
                return Poll::Pending;
            };
            drop(state);
            Poll::Ready(outcome.unwrap_or_else(|panic| resume_unwind(panic)))
        })
    }
}

impl BlockingCallQueue {
    /// Waits for a job; `None` if the thread is to end.
    fn next(&self) -> Option<BlockingJob> {
        let mut state = self.lock();
        state.idle_threads += 1;
        while state.jobs.is_empty() && !state.is_closed {
            state = self.changed.wait(state).expect("lock poisoned");
        }
        state.idle_threads -= 1;
        state.jobs.pop_front()
    }

    /// The pools take turns there, with one job each.
    fn run_on_spare_thread(self: Arc<Self>) {
        SPARE.start(Box::new(move || {
            let mut state = self.lock();
            let Some(job) = state.jobs.pop_front() else {
                state.threads -= 1;
                return;
            };
            drop(state);
            job();
            self.run_on_spare_thread();
        }));
    }

    fn lock(&self) -> MutexGuard<'_, QueuedBlockingCalls> {
        self.state.lock().expect("lock poisoned")
    }
}
