//! Limits the lines of one kind that name a topic, a group or a client. Thousands of these may fail in
//! the same way at once, and `repeated` only suppresses identical lines.

use std::collections::BTreeMap;
use std::hash::{DefaultHasher, Hash, Hasher};
use std::sync::Mutex;
use std::time::Instant;

use super::repeated::INTERVAL;

/// The rate limit of one kind of log line, usually in a `static` beside it.
pub struct LineLimit {
    lines_max: u32,
    per_subject_max: u32,
    state: Mutex<LoggingRateLimitWindow>,
}

struct LoggingRateLimitWindow {
    since: Option<Instant>,
    /// The lines of this interval by the hash of their subject.
    written: BTreeMap<u64, u32>,
    lines: u32,
    suppressed: u64,
}

impl LineLimit {
    /// In ten seconds one line for each of up to five subjects.
    pub const fn few() -> LineLimit {
        LineLimit::new(5, 1)
    }

    /// In ten seconds up to `lines_max` lines, and up to `per_subject_max` with the same subject.
    pub const fn new(lines_max: u32, per_subject_max: u32) -> LineLimit {
        LineLimit {
            lines_max,
            per_subject_max,
            state: Mutex::new(LoggingRateLimitWindow {
                since: None,
                written: BTreeMap::new(),
                lines: 0,
                suppressed: 0,
            }),
        }
    }

    /// Returns `None` if a line about `subject` is to be suppressed, otherwise a text to append to it,
    /// which is empty or has the number of suppressed lines.
    pub fn due(&self, subject: impl Hash) -> Option<String> {
        let mut hasher = DefaultHasher::new();
        subject.hash(&mut hasher);
        self.due_at(hasher.finish(), Instant::now())
    }

    fn due_at(&self, subject: u64, now: Instant) -> Option<String> {
        let mut state = self.state.lock().expect("lock poisoned");
        let is_over = |since| now.saturating_duration_since(since) >= INTERVAL;
        if state.since.is_none_or(is_over) {
            (state.since, state.lines) = (Some(now), 0);
            state.written.clear();
        }
        if state.lines == self.lines_max
            || state.written.get(&subject) == Some(&self.per_subject_max)
        {
            state.suppressed += 1;
            return None;
        }
        state.lines += 1;
        *state.written.entry(subject).or_default() += 1;
        Some(match std::mem::take(&mut state.suppressed) {
            0 => String::new(),
            count => format!(" ({count} more of this kind since the last line)"),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lines_are_limited_for_each_subject_and_in_all() {
        let (limit, begin) = (LineLimit::new(3, 2), Instant::now());
        let due = [1, 1, 1, 2, 3].map(|subject| limit.due_at(subject, begin).is_some());
        assert_eq!(due, [true, true, false, true, false]);
        let more = " (1 more of this kind since the last line)";
        assert_eq!(limit.due_at(1, begin + INTERVAL).as_deref(), Some(more));
    }
}
