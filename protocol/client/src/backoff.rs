//! Exponential backoff from `retry.backoff.ms` to `retry.backoff.max.ms`.

use std::thread;
use std::time::{Duration, Instant};

use super::config::ToolClientSettings;
use crate::interrupt::{self, CHECK_INTERVAL};

/// The pauses between the attempts of one call.
pub struct ExponentialBackoff {
    next: Duration,
    longest: Duration,
}

impl ExponentialBackoff {
    /// Begins with the shortest pause.
    pub fn new(settings: &ToolClientSettings) -> ExponentialBackoff {
        ExponentialBackoff {
            next: settings.retry_backoff,
            longest: settings.retry_backoff_longest,
        }
    }

    /// Pauses and returns true, or returns false at once if the pause would exceed the deadline.
    pub fn pause_before(&mut self, deadline: Instant) -> bool {
        if Instant::now() + self.next >= deadline {
            return false;
        }
        // A signal ends one pause early, so that the next attempt can fail.
        let end = Instant::now() + self.next;
        let had_signal = interrupt::is_requested();
        while Instant::now() < end && interrupt::is_requested() == had_signal {
            pause(CHECK_INTERVAL.min(end.saturating_duration_since(Instant::now())));
        }
        self.next = (self.next * 2).min(self.longest);
        true
    }
}

/// Blocks for this time.
pub fn pause(duration: Duration) {
    let end = Instant::now() + duration;
    while Instant::now() < end {
        thread::park_timeout(end.saturating_duration_since(Instant::now()));
    }
}
