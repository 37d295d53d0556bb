//! Waits for a state with a timeout. No other code of the tests sleeps.

use std::thread::park_timeout;
use std::time::{Duration, Instant};

/// The timeout for states that take a few round trips, for a busy machine.
pub const SOON: Duration = Duration::from_secs(60);

/// Calls `probe` until it returns a value, and returns that value.
///
/// Panics after `deadline`, with a message that contains `what`.
pub fn reach<T>(what: &str, deadline: Duration, probe: impl FnMut() -> Option<T>) -> T {
    reach_in_steps(Duration::from_millis(5), what, deadline, probe)
}

/// Like [`reach`], for a `probe` that runs a tool or starts a client.
pub fn reach_sparingly<T>(what: &str, deadline: Duration, probe: impl FnMut() -> Option<T>) -> T {
    reach_in_steps(Duration::from_millis(150), what, deadline, probe)
}

/// Like [`reach`], with this pause between two calls of a `probe` that costs processor time.
pub fn reach_in_steps<T>(
    pause: Duration,
    what: &str,
    deadline: Duration,
    mut probe: impl FnMut() -> Option<T>,
) -> T {
    let begin = Instant::now();
    loop {
        if let Some(state) = probe() {
            return state;
        }
        assert!(
            begin.elapsed() < deadline,
            "not reached within {deadline:?}: {what}"
        );
        park_timeout(pause);
    }
}
