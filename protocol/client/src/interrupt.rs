//! SIGINT and SIGTERM. They end most tools at once. A tool with work to finish calls [`catch`], and
//! its waits then end by [`is_due`].
//!
//! Invariant: a process ends within [`END_WITHIN`] of a signal, whatever it waits for.

use std::io;
use std::process::ExitCode;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::{Arc, LazyLock, OnceLock};
use std::thread;
use std::time::{Duration, Instant};

use signal_hook::consts::{SIGINT, SIGTERM};
use signal_hook::flag;

use crate::backoff::pause;
use crate::note;

/// The time after a signal in which a tool sends its last records or commits its offsets.
pub const GRACE: Duration = Duration::from_secs(3);
/// How often waits check for a signal.
pub const CHECK_INTERVAL: Duration = Duration::from_millis(50);
/// For calls that cannot be interrupted, such as a write to a pipe that is not read.
const END_WITHIN: Duration = Duration::from_secs(4);
/// Shells report this plus the number of the signal that ended a process.
pub const SIGNAL_STATUS_BASE: i32 = 128;

/// The number of the signal, or 0.
static SIGNAL: LazyLock<Arc<AtomicUsize>> = LazyLock::new(Arc::default);
static NOTICED_AT: OnceLock<Instant> = OnceLock::new();

/// Lets signals end the first process of a container, which the kernel exempts from their default
/// action. Not for tools that call [`catch`].
pub fn end_at_once() -> io::Result<()> {
    match std::process::id() {
        1 => end_if(&Arc::new(AtomicBool::new(true))),
        _ => Ok(()),
    }
}

/// From now on the first signal requests a clean exit, and the second one ends the tool.
pub fn catch() -> io::Result<()> {
    let has_signal = Arc::new(AtomicBool::new(false));
    end_if(&has_signal)?;
    for signal in [SIGINT, SIGTERM] {
        flag::register(signal, Arc::clone(&has_signal))?;
        flag::register_usize(signal, Arc::clone(&SIGNAL), signal as usize)?;
    }
    thread::Builder::new().spawn(end_late_process).map(drop)
}

/// Whether a signal has arrived.
pub fn is_requested() -> bool {
    is_due(Duration::ZERO)
}

/// Whether a signal has arrived at least `grace` ago.
pub fn is_due(grace: Duration) -> bool {
    SIGNAL.load(Ordering::Relaxed) != 0 && NOTICED_AT.get_or_init(Instant::now).elapsed() >= grace
}

/// The exit code of a tool that a signal has ended.
pub fn exit_code() -> ExitCode {
    ExitCode::from(status() as u8)
}

fn status() -> i32 {
    SIGNAL_STATUS_BASE + SIGNAL.load(Ordering::Relaxed) as i32
}

fn end_if(condition: &Arc<AtomicBool>) -> io::Result<()> {
    for signal in [SIGINT, SIGTERM] {
        let status = SIGNAL_STATUS_BASE + signal;
        flag::register_conditional_shutdown(signal, status, Arc::clone(condition))?;
    }
    Ok(())
}

fn end_late_process() {
    while !is_due(END_WITHIN) {
        pause(CHECK_INTERVAL);
    }
    // Standard error may be the pipe that is not read.
    let _ = thread::Builder::new().spawn(|| {
        let seconds = END_WITHIN.as_secs();
        note!("ERROR Ending {seconds} s after a signal; the output may be incomplete.");
    });
    pause(CHECK_INTERVAL);
    signal_hook::low_level::exit(status());
}
