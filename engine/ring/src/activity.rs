//! Measures a runtime's turns: how busy its thread is, and when it last came back from the kernel.

use crate::executor::with_core;
use std::cell::Cell;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

/// In place of a time, while no runtime runs.
const NOT_RUNNING: u64 = u64::MAX;

/// The time of a runtime's last turn, for other threads. Clones share it.
///
/// A runtime that sleeps counts as alive until its next timer is due.
#[derive(Clone, Debug)]
pub struct RuntimeHeartbeat(Arc<RuntimeHeartbeatState>);

/// Aligned to two cache lines, since each runtime writes its own in every turn.
#[derive(Debug)]
#[repr(align(128))]
struct RuntimeHeartbeatState {
    origin: Instant,
    last_turn_ns: AtomicU64,
}

impl Default for RuntimeHeartbeat {
    fn default() -> Self {
        Self(Arc::new(RuntimeHeartbeatState {
            origin: Instant::now(),
            last_turn_ns: AtomicU64::new(NOT_RUNNING),
        }))
    }
}

impl RuntimeHeartbeat {
    /// The time since the last turn began, or since the next was due. `None` before the runtime runs, and after it has ended.
    pub fn since_last_turn(&self) -> Option<Duration> {
        let last_turn_ns = self.0.last_turn_ns.load(Ordering::Relaxed);
        let last_turn = Duration::from_nanos(last_turn_ns);
        (last_turn_ns != NOT_RUNNING).then(|| self.0.origin.elapsed().saturating_sub(last_turn))
    }

    fn set(&self, now: Instant) {
        let since_origin = now.saturating_duration_since(self.0.origin).as_nanos() as u64;
        self.0.last_turn_ns.store(since_origin, Ordering::Relaxed);
    }
}

/// How much of its time a runtime has worked. Neither figure decreases.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct RuntimeBusyTime {
    /// The time in which it did not wait in the kernel with nothing to do.
    pub busy: Duration,
    /// The time since it was created.
    pub elapsed: Duration,
}

/// The busy time of this thread's runtime. Makes a system call.
///
/// # Panics
/// Outside of a runtime.
pub fn busy_time() -> RuntimeBusyTime {
    with_core(|core| core.activity.busy_time(core.now.get()))
}

/// The measurements of one runtime.
pub(crate) struct RuntimeBusyTimeTracker {
    heartbeat: Option<RuntimeHeartbeat>,
    on_turn: Option<fn(Duration)>,
    created_at: Instant,
    /// The sum of all completed turns.
    in_turns: Cell<Duration>,
    last_reading: Cell<RuntimeBusyTimeReading>,
}

#[derive(Clone, Copy, Default)]
struct RuntimeBusyTimeReading {
    in_turns: Duration,
    cpu: Duration,
    result: RuntimeBusyTime,
}

impl RuntimeBusyTimeTracker {
    pub(crate) fn new(heartbeat: Option<RuntimeHeartbeat>, on_turn: Option<fn(Duration)>) -> Self {
        Self {
            heartbeat,
            on_turn,
            created_at: Instant::now(),
            in_turns: Cell::default(),
            last_reading: Cell::new(RuntimeBusyTimeReading {
                cpu: thread_cpu_time(),
                ..RuntimeBusyTimeReading::default()
            }),
        }
    }

    pub(crate) fn begin_turn(&self, now: Instant) {
        if let Some(heartbeat) = &self.heartbeat {
            heartbeat.set(now);
        }
    }

    pub(crate) fn sleep_until(&self, deadline: Instant) {
        if let Some(heartbeat) = &self.heartbeat {
            heartbeat.set(deadline);
        }
    }

    pub(crate) fn end_turn(&self, duration: Duration) {
        self.in_turns.set(self.in_turns.get() + duration);
        if let Some(on_turn) = self.on_turn {
            on_turn(duration);
        }
    }

    /// The kernel also works within the call that waits: it copies received bytes there. The thread's CPU time
    /// includes that, but not the time in which the thread is preempted or blocked within a turn. Both are lower
    /// bounds, so the larger one counts for the time since the last reading.
    fn busy_time(&self, turn_began: Instant) -> RuntimeBusyTime {
        let (now, last) = (Instant::now(), self.last_reading.get());
        let in_turns = self.in_turns.get() + now.saturating_duration_since(turn_began);
        let cpu = thread_cpu_time();
        let elapsed = now.saturating_duration_since(self.created_at);
        let worked = (in_turns.saturating_sub(last.in_turns)).max(cpu.saturating_sub(last.cpu));
        let busy = last.result.busy + worked.min(elapsed.saturating_sub(last.result.elapsed));
        let result = RuntimeBusyTime { busy, elapsed };
        self.last_reading.set(RuntimeBusyTimeReading {
            in_turns,
            cpu,
            result,
        });
        result
    }
}

impl Drop for RuntimeBusyTimeTracker {
    fn drop(&mut self) {
        if let Some(heartbeat) = &self.heartbeat {
            (heartbeat.0.last_turn_ns).store(NOT_RUNNING, Ordering::Relaxed);
        }
    }
}

/// Zero if a sandbox denies the call.
fn thread_cpu_time() -> Duration {
    let mut time = libc::timespec {
        tv_sec: 0,
        tv_nsec: 0,
    };
    // SAFETY: `time` lives through the call.
    unsafe { libc::clock_gettime(libc::CLOCK_THREAD_CPUTIME_ID, &mut time) };
    Duration::new(time.tv_sec as u64, time.tv_nsec as u32)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::timer::sleep;
    use crate::{Runtime, RuntimeOptions};

    const PAUSE: Duration = Duration::from_millis(30);

    thread_local! {
        static LONGEST_TURN: Cell<Duration> = const { Cell::new(Duration::ZERO) };
    }

    /// Blocks the thread without using the CPU.
    fn block_for(duration: Duration) {
        let until = Instant::now() + duration;
        while Instant::now() < until {
            std::thread::park_timeout(until.saturating_duration_since(Instant::now()));
        }
    }

    #[test]
    fn a_blocked_turn_is_busy_time_and_a_wait_is_not() {
        let options = RuntimeOptions {
            on_turn: Some(|turn| LONGEST_TURN.set(LONGEST_TURN.get().max(turn))),
            ..RuntimeOptions::default()
        };
        Runtime::new(options).expect("a ring").block_on(async {
            let before = busy_time();
            block_for(PAUSE);
            let blocked = busy_time();
            assert!(blocked.busy - before.busy >= PAUSE);
            let idle = |time: RuntimeBusyTime| time.elapsed - time.busy;
            while idle(busy_time()) < idle(blocked) + PAUSE {
                sleep(PAUSE).await;
            }
        });
        assert!(LONGEST_TURN.get() >= PAUSE);
    }

    #[test]
    fn the_heartbeat_ages_within_a_turn_and_ends_with_the_runtime() {
        let heartbeat = RuntimeHeartbeat::default();
        let options = RuntimeOptions {
            heartbeat: Some(heartbeat.clone()),
            ..RuntimeOptions::default()
        };
        let mut runtime = Runtime::new(options).expect("a ring");
        assert_eq!(heartbeat.since_last_turn(), None);
        runtime.block_on(async {
            block_for(PAUSE);
            assert!(heartbeat.since_last_turn() >= Some(PAUSE));
            let before_next_turn = Instant::now();
            sleep(Duration::from_micros(1)).await;
            let age = heartbeat.since_last_turn().expect("it runs");
            assert!(age <= before_next_turn.elapsed());
        });
        drop(runtime);
        assert_eq!(heartbeat.since_last_turn(), None);
    }
}
