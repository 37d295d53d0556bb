//! Collapses equal log lines: each is written once in ten seconds, with the number of its repetitions. Every
//! line from INFO up passes here, so unlike `rate_limit` it never suppresses a line that is new.

use std::collections::HashMap;
use std::sync::{LazyLock, Mutex};
use std::time::{Duration, Instant};

/// The time between two equal lines.
pub(super) const INTERVAL: Duration = Duration::from_secs(10);
/// The number of different lines to track.
const LINES_MAX: usize = 256;

static LINES: LazyLock<Mutex<RepeatedLogLineSuppressor>> = LazyLock::new(Mutex::default);

#[derive(Default)]
struct RepeatedLogLineSuppressor(HashMap<String, RepeatedLogLineSuppressionState>);

struct RepeatedLogLineSuppressionState {
    written: Instant,
    suppressed: u64,
}

/// Returns `None` if a line is to be suppressed, otherwise a text to append to it, which is empty
/// or has the number of suppressed lines. Lines with the same `key` count as equal.
pub fn due(key: String) -> Option<String> {
    let mut lines = LINES.lock().expect("lock poisoned");
    lines.due(key, Instant::now())
}

impl RepeatedLogLineSuppressor {
    fn due(&mut self, key: String, now: Instant) -> Option<String> {
        if self.0.len() >= LINES_MAX && !self.0.contains_key(&key) {
            self.0.retain(|_, line| line.suppressed > 0);
        }
        if self.0.len() >= LINES_MAX {
            self.0.clear();
        }
        let mut more = String::new();
        if let Some(line) = self.0.get_mut(&key) {
            if now.saturating_duration_since(line.written) < INTERVAL {
                line.suppressed += 1;
                return None;
            }
            if line.suppressed > 0 {
                more = format!(" ({} more like this since the last line)", line.suppressed);
            }
        }
        let line = RepeatedLogLineSuppressionState {
            written: now,
            suppressed: 0,
        };
        self.0.insert(key, line);
        Some(more)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn repeated_lines_are_suppressed_and_counted() {
        let begin = Instant::now();
        let mut lines = RepeatedLogLineSuppressor::default();
        let mut due = |key: &str, after_ms| {
            lines.due(key.to_owned(), begin + Duration::from_millis(after_ms))
        };
        assert_eq!(due("no files", 0).as_deref(), Some(""));
        for after_ms in 1..=320 {
            assert_eq!(due("no files", after_ms), None);
        }
        assert_eq!(due("no memory", 321).as_deref(), Some(""), "another line");
        let more = " (320 more like this since the last line)";
        assert_eq!(due("no files", 10_000).as_deref(), Some(more));
        assert_eq!(due("no files", 20_000).as_deref(), Some(""));
    }
}
