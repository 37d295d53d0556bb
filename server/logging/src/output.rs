//! Writes log lines to standard output, in order. In a node a thread of its own does that.
//!
//! The output may be a file on a busy disk, or a pipe that is not read. No request may wait for it, so lines beyond a
//! limit are dropped and counted.

use std::collections::VecDeque;
use std::io::{self, Write};
use std::sync::{Condvar, Mutex, MutexGuard};
use std::time::Duration;

const QUEUED_BYTES_MAX: usize = 8 << 20;
/// About the memory of a queued line without its message.
const LINE_BYTES_MIN: usize = 128;
/// How long the end of the process waits for its last lines.
const FLUSH_TIME_MAX: Duration = Duration::from_secs(3);

type Format = Box<dyn FnOnce() -> String + Send>;

struct Queue {
    has_thread: bool,
    lines: VecDeque<(usize, Format)>,
    /// Includes the line that is being written.
    bytes: usize,
    dropped: u64,
}

static QUEUE: Mutex<Queue> = Mutex::new(Queue {
    has_thread: false,
    lines: VecDeque::new(),
    bytes: 0,
    dropped: 0,
});
static ADDED: Condvar = Condvar::new();
static EMPTIED: Condvar = Condvar::new();

/// Starts the thread. The process must call [`flush`] before it ends.
pub fn start() -> io::Result<()> {
    ring::affinity::spawn_unpinned("log-output", write_queued)?;
    queue().has_thread = true;
    Ok(())
}

/// Writes the line that `format` returns. It runs on the writing thread, since local time needs files too.
pub fn write(message_bytes: usize, format: impl FnOnce() -> String + Send + 'static) {
    let bytes = LINE_BYTES_MIN + message_bytes;
    let mut queue = queue();
    if !queue.has_thread {
        drop(queue);
        write_now(format());
    } else if queue.bytes + bytes > QUEUED_BYTES_MAX {
        queue.dropped += 1;
    } else {
        queue.bytes += bytes;
        queue.lines.push_back((bytes, Box::new(format)));
        drop(queue);
        ADDED.notify_one();
    }
}

/// Waits until all lines are written, unless the output stalls.
pub fn flush() {
    drop(EMPTIED.wait_timeout_while(queue(), FLUSH_TIME_MAX, |queue| queue.bytes > 0));
}

fn write_queued() {
    loop {
        let filled = ADDED.wait_while(queue(), |queue| queue.lines.is_empty());
        let (bytes, format) = filled
            .expect("lock poisoned")
            .lines
            .pop_front()
            .expect("a line is queued");
        write_now(format());
        report_dropped();
        let mut queue = queue();
        queue.bytes -= bytes;
        if queue.bytes == 0 {
            EMPTIED.notify_all();
        }
    }
}

fn report_dropped() {
    let mut queue = queue();
    if queue.dropped > 0 && queue.bytes < QUEUED_BYTES_MAX / 2 {
        let lines = std::mem::take(&mut queue.dropped);
        drop(queue);
        tracing::warn!(
            lines,
            "dropped log lines, because standard output did not accept them in time"
        );
    }
}

fn write_now(line: String) {
    // An error has nowhere to be reported.
    let _ = io::stdout().write_all((line + "\n").as_bytes());
}

fn queue() -> MutexGuard<'static, Queue> {
    QUEUE.lock().expect("lock poisoned")
}
