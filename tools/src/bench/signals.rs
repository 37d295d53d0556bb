//! SIGINT, SIGTERM and SIGHUP during a workload. The first stops the load, so that the results are printed and the
//! topics deleted. The second ends the process at once, and names the topics that remain.
//!
//! Unlike in `client::interrupt` the first sets no deadline: deleting thousands of partitions takes its time.

use std::io::{self, Read};
use std::os::unix::net::UnixStream;
use std::process::ExitCode;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::thread;
use std::time::{Duration, Instant};

use client::backoff::pause;
use client::interrupt::{CHECK_INTERVAL, SIGNAL_STATUS_BASE};
use client::note;
use signal_hook::consts::{SIGHUP, SIGINT, SIGTERM};
use signal_hook::{flag, low_level};

/// `timeout` and some shells signal both a process and its group. That counts as one signal.
const SAME_SIGNAL_WITHIN: Duration = Duration::from_millis(200);

/// What the thread that waits for signals shares with the command.
#[derive(Default)]
pub struct BenchStopSignals {
    /// Set by the first signal.
    pub stop: AtomicBool,
    signal: Arc<AtomicUsize>,
    /// Before the first topic there is nothing to print or delete, and one signal ends the process.
    has_begun: AtomicBool,
    remaining_topics: Mutex<Option<String>>,
}

impl BenchStopSignals {
    pub fn catch() -> io::Result<Arc<Self>> {
        let signals = Arc::new(Self::default());
        let (receiver, sender) = UnixStream::pair()?;
        let hang_up = (!ring::signal::is_hang_up_ignored()).then_some(SIGHUP);
        for signal in [SIGINT, SIGTERM].into_iter().chain(hang_up) {
            flag::register_usize(signal, Arc::clone(&signals.signal), signal as usize)?;
            low_level::pipe::register(signal, sender.try_clone()?)?;
        }
        let shared = Arc::clone(&signals);
        thread::Builder::new().spawn(move || shared.wait(receiver))?;
        Ok(signals)
    }

    /// Sets the sentence on the topics that exist now.
    pub fn set_remaining_topics(&self, sentence: Option<String>) {
        self.has_begun.store(true, Ordering::SeqCst);
        *self.remaining_topics() = sentence;
    }

    pub fn is_stopped(&self) -> bool {
        self.stop.load(Ordering::SeqCst)
    }

    /// The exit code after a signal.
    pub fn exit_code(&self) -> Option<ExitCode> {
        let code = ExitCode::from(self.status() as u8);
        self.is_stopped().then_some(code)
    }

    fn wait(&self, mut receiver: UnixStream) {
        let mut first = None;
        while receiver.read_exact(&mut [0]).is_ok() {
            // A terminal that closes can cause SIGHUP twice, from the shell and from the kernel.
            let is_hang_up = self.signal.load(Ordering::SeqCst) == SIGHUP as usize;
            if !self.stop.swap(true, Ordering::SeqCst) && self.has_begun.load(Ordering::SeqCst) {
                first = Some(Instant::now());
                note_without_waiting("Stopping. Another signal ends the command at once.".into());
            } else if first.is_none_or(|first| !is_hang_up && first.elapsed() >= SAME_SIGNAL_WITHIN)
            {
                if let Some(sentence) = self.remaining_topics().clone() {
                    let printing = note_without_waiting(format!("WARN {sentence}"));
                    let deadline = Instant::now() + Duration::from_secs(2);
                    while printing.as_ref().is_some_and(|it| !it.is_finished())
                        && Instant::now() < deadline
                    {
                        pause(CHECK_INTERVAL);
                    }
                }
                low_level::exit(self.status());
            }
        }
    }

    fn status(&self) -> i32 {
        SIGNAL_STATUS_BASE + self.signal.load(Ordering::SeqCst) as i32
    }

    fn remaining_topics(&self) -> MutexGuard<'_, Option<String>> {
        let locked = self.remaining_topics.lock();
        locked.unwrap_or_else(PoisonError::into_inner)
    }
}

/// Standard error may be a pipe that is not read.
fn note_without_waiting(line: String) -> Option<thread::JoinHandle<()>> {
    thread::Builder::new().spawn(move || note!("{line}")).ok()
}
