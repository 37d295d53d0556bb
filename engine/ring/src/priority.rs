//! Lowers the calling thread's priority for background work, which otherwise delays the shards'
//! threads for milliseconds.

use std::io;

/// Sets the scheduling policy SCHED_IDLE: the thread runs only when its core has nothing else to
/// do, and is preempted at once. On a busy core it still gets a small share.
pub fn set_idle_policy() -> io::Result<()> {
    let parameters = libc::sched_param { sched_priority: 0 };
    // SAFETY: `parameters` is valid while the call runs; 0 is the calling thread.
    match unsafe { libc::sched_setscheduler(0, libc::SCHED_IDLE, &raw const parameters) } {
        0 => Ok(()),
        _ => Err(io::Error::last_os_error()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_policy_is_set() {
        let policy = std::thread::spawn(|| {
            set_idle_policy().unwrap();
            // SAFETY: no pointers; 0 is the calling thread.
            unsafe { libc::sched_getscheduler(0) }
        });
        assert_eq!(policy.join().unwrap(), libc::SCHED_IDLE);
    }
}
