//! The runtime of one thread: its tasks, and the loop that runs them and enters the kernel.
//!
//! Must not know files or sockets. Everything here belongs to the thread that created the runtime;
//! other threads only use the notifier (see `cross_thread`).

use crate::activity::{RuntimeBusyTimeTracker, RuntimeHeartbeat};
use crate::allocator;
use crate::cross_thread::RuntimeNotifier;
use crate::driver::{self, IoDriver, IoDriverWaitTimeout};
use crate::io_interface::KernelIoInterfaceKind;
use crate::task::{AsyncTaskId, AsyncTaskSlab};
use crate::timer::TimerQueue;
use crate::uring_setup::{UringSetupError, UringTaskWorkMode};
use std::cell::{Cell, RefCell};
use std::collections::VecDeque;
use std::future::{Future, poll_fn};
use std::pin::{Pin, pin};
use std::task::{Context, Poll, Waker};
use std::time::{Duration, Instant};

/// Options of a runtime.
#[derive(Clone, Debug)]
pub struct RuntimeOptions {
    /// The kernel interface to use.
    pub interface: KernelIoInterfaceKind,
    /// Size of the ring's submission queue; a full queue is submitted early.
    pub entries: u32,
    /// The threads with which this one shares the next two limits.
    pub buffer_group: Option<crate::buffer::PoolGroup>,
    /// Limit for the buffers in use: see [`buffer::pool`](crate::buffer::pool).
    pub buffer_bytes_max: usize,
    /// Unused buffer memory that is kept for reuse.
    pub buffer_bytes_cached_max: usize,
    /// How long tasks run in one turn before the kernel is entered again. Checked after every few
    /// polls.
    pub turn_time_max: Duration,
    /// Gets the time of each turn, for other threads.
    pub heartbeat: Option<RuntimeHeartbeat>,
    /// Called after each turn with its duration, which does not include waiting in the kernel.
    pub on_turn: Option<fn(Duration)>,
}

impl Default for RuntimeOptions {
    fn default() -> Self {
        Self {
            interface: KernelIoInterfaceKind::default(),
            entries: 256,
            buffer_group: None,
            buffer_bytes_max: 256 << 20,
            buffer_bytes_cached_max: 64 << 20,
            turn_time_max: Duration::from_millis(1),
            heartbeat: None,
            on_turn: None,
        }
    }
}

/// Reading the clock costs a tenth of a poll.
const POLLS_PER_LOOK_AT_CLOCK: u32 = 16;

/// The runtime's state, which futures access with [`with_core`].
pub(crate) struct RuntimeState {
    pub(crate) driver: RefCell<IoDriver>,
    pub(crate) timers: RefCell<TimerQueue>,
    /// The start time of this turn.
    pub(crate) now: Cell<Instant>,
    /// The last reading of the clock.
    pub(crate) latest: Cell<Instant>,
    pub(crate) activity: RuntimeBusyTimeTracker,
    notifier: &'static RuntimeNotifier,
    tasks: RefCell<AsyncTaskSlab>,
    tasks_spawned: Cell<u64>,
    ready: RefCell<VecDeque<u32>>,
    main_ready: Cell<bool>,
    end_of_turn: RefCell<Vec<Waker>>,
    next_turn: RefCell<Vec<Waker>>,
}

thread_local! {
    /// The runtime that is running on this thread; null outside of it.
    static CURRENT: Cell<*const RuntimeState> = const { Cell::new(std::ptr::null()) };
}

/// One thread's runtime. Created on the thread that runs it.
pub struct Runtime {
    core: Box<RuntimeState>,
    turn_time_max: Duration,
}

impl Runtime {
    /// Creates a runtime for the calling thread.
    pub fn new(options: RuntimeOptions) -> Result<Self, UringSetupError> {
        Self::in_mode(options, UringTaskWorkMode::Cooperative)
    }

    fn in_mode(options: RuntimeOptions, best: UringTaskWorkMode) -> Result<Self, UringSetupError> {
        let notifier = RuntimeNotifier::acquire()?;
        let uring = || IoDriver::uring(options.entries, best, notifier.eventfd());
        let driver = match options.interface {
            KernelIoInterfaceKind::IoUring => uring(),
            KernelIoInterfaceKind::IoUringWithinLimits => match uring() {
                Err(limit @ UringSetupError::Limit { .. }) => {
                    let thread = std::thread::current();
                    tracing::warn!(thread = thread.name(), "io=epoll, because {limit}");
                    IoDriver::epoll(notifier.eventfd())
                }
                driver => driver,
            },
            KernelIoInterfaceKind::Epoll => IoDriver::epoll(notifier.eventfd()),
        };
        let driver = match driver {
            Ok(driver) => driver,
            Err(error) => {
                notifier.release();
                return Err(error);
            }
        };
        if let Some(group) = options.buffer_group {
            crate::buffer::join(group);
        }
        crate::buffer::pool().limit_to(options.buffer_bytes_max, options.buffer_bytes_cached_max);
        allocator::start_caching();
        Ok(Self {
            core: Box::new(RuntimeState {
                driver: RefCell::new(driver),
                timers: RefCell::default(),
                now: Cell::new(Instant::now()),
                latest: Cell::new(Instant::now()),
                activity: RuntimeBusyTimeTracker::new(options.heartbeat, options.on_turn),
                notifier,
                tasks: RefCell::default(),
                tasks_spawned: Cell::new(0),
                ready: RefCell::default(),
                main_ready: Cell::new(false),
                end_of_turn: RefCell::default(),
                next_turn: RefCell::default(),
            }),
            turn_time_max: options.turn_time_max,
        })
    }

    /// Runs `future` and all spawned tasks until `future` is finished. Unfinished tasks stay and
    /// continue with the next `block_on`; dropping the runtime drops them.
    ///
    /// # Panics
    /// Inside another `block_on` of this thread.
    pub fn block_on<F: Future>(&mut self, future: F) -> F::Output {
        let mut output = None;
        let future = pin!(future);
        self.run(pin!(async { output = Some(future.await) }));
        output.expect("the future has ended")
    }

    /// Not generic, so that the loop is optimised with this crate.
    fn run(&mut self, mut future: Pin<&mut dyn Future<Output = ()>>) {
        assert!(
            CURRENT.get().is_null(),
            "a runtime is already running on this thread"
        );
        let core = &*self.core;
        let _entered = RuntimeEnterGuard::new(core);
        let waker = AsyncTaskId::main(core.notifier.runtime).waker();
        let mut cx = Context::from_waker(&waker);
        core.begin_turn();
        core.main_ready.set(true);
        core.wake_from_outside();
        let mut release_at = core.now.get();
        loop {
            if core.now.get() >= release_at {
                allocator::release_cached();
                release_at = core.now.get() + allocator::RELEASE_INTERVAL;
            }
            if core.main_ready.take() && future.as_mut().poll(&mut cx).is_ready() {
                return;
            }
            core.run_ready(self.turn_time_max);
            if core.wake_end_of_turn() {
                core.run_ready(self.turn_time_max);
            }
            core.enter_kernel();
        }
    }
}

impl Drop for Runtime {
    fn drop(&mut self) {
        let core = &*self.core;
        let _entered = RuntimeEnterGuard::new(core);
        // A task's drop may spawn or wake: repeat until no task is left.
        loop {
            let tasks = core.tasks.borrow_mut().take_all();
            if tasks.is_empty() {
                break;
            }
            drop(tasks);
        }
        driver::drain(&core.driver);
        core.notifier.release();
        allocator::stop_caching();
    }
}

/// Spawns a task on this thread's runtime. It runs after the tasks that are ready now.
///
/// # Panics
/// Outside of a runtime.
pub fn spawn(future: impl Future<Output = ()> + 'static) {
    spawn_boxed(Box::pin(future));
}

/// The number of tasks that were spawned on this thread's runtime.
pub fn tasks_spawned() -> u64 {
    with_core(|core| core.tasks_spawned.get())
}

/// Not generic, so that it is compiled once.
fn spawn_boxed(task: Pin<Box<dyn Future<Output = ()>>>) {
    with_core(|core| {
        core.tasks_spawned.update(|count| count + 1);
        let slot = core.tasks.borrow_mut().insert(task);
        core.ready.borrow_mut().push_back(slot);
    });
}

/// Lets the other ready tasks run, then continues, in this turn if its time limit allows.
pub async fn yield_now() {
    suspend_once(Waker::wake_by_ref).await
}

/// Continues when all tasks that are ready in this turn have run, before the kernel is entered.
/// Used to collect what many tasks have queued and write it at once.
pub async fn yield_to_end_of_turn() {
    suspend_once(|waker| with_core(|core| core.end_of_turn.borrow_mut().push(waker.clone()))).await
}

/// Continues in the next turn, and does not cause one: the thread sleeps until something else has work for it.
pub async fn until_next_turn() {
    suspend_once(|waker| with_core(|core| core.next_turn.borrow_mut().push(waker.clone()))).await
}

/// Passes the task's waker to `schedule` in the first poll, and is ready in the second.
fn suspend_once(schedule: impl FnOnce(&Waker)) -> impl Future<Output = ()> {
    let mut schedule = Some(schedule);
    poll_fn(move |cx| match schedule.take() {
        Some(schedule) => {
            schedule(cx.waker());
            Poll::Pending
        }
        None => Poll::Ready(()),
    })
}

impl RuntimeState {
    pub(crate) fn read_clock(&self) -> Instant {
        self.latest.set(Instant::now());
        self.latest.get()
    }

    fn begin_turn(&self) {
        self.now.set(self.read_clock());
        self.activity.begin_turn(self.now.get());
    }

    /// Polls ready tasks in order, including those that become ready meanwhile, until none is left
    /// or the time limit is reached.
    fn run_ready(&self, time_max: Duration) {
        for polls in 1.. {
            if polls % POLLS_PER_LOOK_AT_CLOCK == 0 && self.read_clock() - self.now.get() > time_max
            {
                return;
            }
            let Some(slot) = self.ready.borrow_mut().pop_front() else {
                return;
            };
            let taken = self.tasks.borrow_mut().take(self.notifier.runtime, slot);
            let Some((id, mut future)) = taken else {
                continue;
            };
            let waker = id.waker();
            match future.as_mut().poll(&mut Context::from_waker(&waker)) {
                Poll::Pending => self.tasks.borrow_mut().put_back(slot, future),
                Poll::Ready(()) => {
                    self.tasks.borrow_mut().remove(slot);
                    drop(future);
                }
            }
        }
    }

    fn wake_end_of_turn(&self) -> bool {
        let mut waiting = std::mem::take(&mut *self.end_of_turn.borrow_mut());
        let any = !waiting.is_empty();
        waiting.drain(..).for_each(Waker::wake);
        let mut now_waiting = self.end_of_turn.borrow_mut();
        if now_waiting.is_empty() {
            *now_waiting = waiting;
        }
        any
    }

    /// Enters the kernel, sleeps if no task is ready, and marks the tasks as ready that the kernel,
    /// a timer or another thread has woken.
    fn enter_kernel(&self) {
        let busy = !self.ready.borrow().is_empty()
            || self.main_ready.get()
            || !self.end_of_turn.borrow().is_empty();
        let wait = if busy || !self.notifier.may_sleep() {
            IoDriverWaitTimeout::No
        } else {
            self.timers
                .borrow()
                .next_deadline()
                .map_or(IoDriverWaitTimeout::Forever, IoDriverWaitTimeout::Until)
        };
        let began = self.now.get();
        let waits_from = (wait != IoDriverWaitTimeout::No).then(Instant::now);
        if let IoDriverWaitTimeout::Until(deadline) = wait {
            self.activity.sleep_until(deadline);
        }
        driver::turn(&self.driver, wait);
        self.notifier.awake();
        self.begin_turn();
        let ended = waits_from.unwrap_or(self.now.get());
        self.activity.end_turn(ended - began);
        self.next_turn.borrow_mut().drain(..).for_each(Waker::wake);
        self.fire_timers();
        self.wake_from_outside();
    }

    fn wake_from_outside(&self) {
        let mut woken = Vec::new();
        self.notifier.take_woken(&mut woken);
        woken.into_iter().for_each(|id| self.wake(id));
    }

    fn fire_timers(&self) {
        while let Some(waker) = self.timers.borrow_mut().pop_due(self.now.get()) {
            waker.wake();
        }
    }

    fn wake(&self, id: AsyncTaskId) {
        if id.is_main() {
            self.main_ready.set(true);
        } else if let Some(slot) = self.tasks.borrow_mut().mark_ready(id) {
            self.ready.borrow_mut().push_back(slot);
        }
    }
}

/// Wakes the task if it belongs to the runtime of this thread.
pub(crate) fn wake_if_local(id: AsyncTaskId) -> bool {
    with_core_if_any(|core| {
        let local = core.notifier.runtime == id.runtime();
        if local {
            core.wake(id);
        }
        local
    })
    .unwrap_or(false)
}

/// # Panics
/// Outside of a runtime.
pub(crate) fn with_core<T>(f: impl FnOnce(&RuntimeState) -> T) -> T {
    with_core_if_any(f).expect("this needs a runtime: call it inside ring::Runtime::block_on")
}

pub(crate) fn with_core_if_any<T>(f: impl FnOnce(&RuntimeState) -> T) -> Option<T> {
    let core = CURRENT.get();
    // SAFETY: either null, or set by an `RuntimeEnterGuard` that is alive: its owner borrows the core, and
    // it resets the pointer when dropped.
    unsafe { core.as_ref() }.map(f)
}

/// Sets this thread's current runtime until dropped.
struct RuntimeEnterGuard {
    before: *const RuntimeState,
}

impl RuntimeEnterGuard {
    fn new(core: &RuntimeState) -> Self {
        Self {
            before: CURRENT.replace(core),
        }
    }
}

impl Drop for RuntimeEnterGuard {
    fn drop(&mut self) {
        CURRENT.set(self.before);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::buffer::PooledBuffer;
    use crate::net::{TcpListener, connect};
    use crate::timer::{sleep, timeout};

    /// The second mode is for kernels before 5.19.
    #[test]
    fn every_mode_of_the_ring_works() {
        for mode in UringTaskWorkMode::BEST_FIRST {
            let options = RuntimeOptions {
                interface: KernelIoInterfaceKind::IoUring,
                ..RuntimeOptions::default()
            };
            let mut runtime = Runtime::in_mode(options, mode).expect("a ring");
            runtime.block_on(async {
                let address = "127.0.0.1:0".parse().expect("an address");
                let listener = TcpListener::bind(address, 1).expect("a port");
                let address = listener.local_addr().expect("a port");
                spawn(async move {
                    let (stream, _) = listener.accept().await.expect("a client");
                    sleep(Duration::from_micros(50)).await;
                    crate::offload(|| ()).await;
                    stream
                        .send(bytes::Bytes::from_static(b"hello"))
                        .await
                        .expect("sent");
                    sleep(Duration::from_secs(60)).await;
                });
                let client = connect(address).await.expect("a server");
                let (received, buffer) = client.recv(PooledBuffer::new()).await;
                assert_eq!(
                    (received.expect("received"), &buffer[..]),
                    (5, &b"hello"[..])
                );
                let nothing = timeout(Duration::from_micros(50), client.recv(buffer));
                assert!(nothing.await.is_err(), "the server sends nothing more");
            });
        }
    }
}
