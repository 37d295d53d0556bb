//! Lowers the calling thread's priority for background work, which otherwise delays the shards'
//! threads for milliseconds.

use std::io;

/// A tenth of another thread's share of a CPU.
const ADDED_NICENESS: i32 = 10;
const NICENESS_MAX: i32 = 19;
/// Longer than the default, since from Linux 6.12 a thread that wakes preempts one with a longer time slice.
const TIME_SLICE_NS: u64 = 5_000_000;

/// Lets the thread preempt no other (SCHED_BATCH), and gives it a small share of a busy core. With SCHED_IDLE
/// that would be 0.3%, and a node at its limit would all but stop compacting.
pub fn set_background_policy() -> io::Result<()> {
    let attributes = libc::sched_attr {
        size: size_of::<libc::sched_attr>() as u32,
        sched_policy: libc::SCHED_BATCH as u32,
        sched_flags: 0,
        sched_nice: (niceness() + ADDED_NICENESS).min(NICENESS_MAX),
        sched_priority: 0,
        sched_runtime: TIME_SLICE_NS,
        sched_deadline: 0,
        sched_period: 0,
    };
    // SAFETY: `attributes` is valid while the call runs; the first 0 is the calling thread.
    match unsafe { libc::syscall(libc::SYS_sched_setattr, 0, &raw const attributes, 0) } {
        0 => Ok(()),
        _ => Err(io::Error::last_os_error()),
    }
}

fn niceness() -> i32 {
    // SAFETY: no pointers; on Linux 0 is the calling thread.
    unsafe { libc::getpriority(libc::PRIO_PROCESS, 0) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn background_work_keeps_a_share_of_the_cpu() {
        let background = std::thread::spawn(|| {
            set_background_policy().unwrap();
            // SAFETY: no pointers; 0 is the calling thread.
            (unsafe { libc::sched_getscheduler(0) }, niceness())
        });
        let expected = (libc::SCHED_BATCH, (niceness() + 10).min(19));
        assert_eq!(background.join().unwrap(), expected);
    }
}
