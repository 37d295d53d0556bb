//! Counts and durations of rare events, such as requests to ZooKeeper. Any thread may record.

use std::collections::VecDeque;
use std::sync::Mutex;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use crate::DurationHistogramSnapshot;

/// Durations leave the quantiles one window at a time.
const WINDOW: Duration = Duration::from_secs(60);
/// Quantiles are of the windows that began within this time.
const RECENT: Duration = Duration::from_secs(5 * 60);

/// A count since the start, which any thread may advance.
#[derive(Debug, Default)]
pub struct RareEventCounter(AtomicU64);

impl RareEventCounter {
    /// Counts `events` more.
    pub fn add(&self, events: usize) {
        self.0.fetch_add(events as u64, Ordering::Relaxed);
    }

    /// The count.
    pub fn get(&self) -> u64 {
        self.0.load(Ordering::Relaxed)
    }
}

/// What is recent depends only on the time, so that reading changes nothing.
#[derive(Debug, Default)]
pub struct RareEventDurationRecorder(Mutex<RareEventDurationWindows>);

#[derive(Debug, Default)]
struct RareEventDurationWindows {
    since_start: DurationHistogramSnapshot,
    /// With the time of their first event, the oldest first.
    windows: VecDeque<(Instant, DurationHistogramSnapshot)>,
}

/// The durations of one kind of event.
#[derive(Clone, Debug, Default)]
pub struct RecentAndTotalDurations {
    /// Of the last five minutes.
    pub recent: DurationHistogramSnapshot,
    /// Of all events.
    pub since_start: DurationHistogramSnapshot,
}

impl RareEventDurationRecorder {
    /// Records an event that has lasted from `began` until `now`.
    pub fn record(&self, began: Instant, now: Instant) {
        let duration = now.saturating_duration_since(began);
        let state = &mut *self.0.lock().expect("lock poisoned");
        state.since_start.record(duration);
        let age = |since: &Instant| now.saturating_duration_since(*since);
        if state
            .windows
            .back()
            .is_none_or(|(since, _)| age(since) >= WINDOW)
        {
            state.windows.retain(|(since, _)| age(since) < RECENT);
            state
                .windows
                .push_back((now, DurationHistogramSnapshot::default()));
        }
        if let Some((_, window)) = state.windows.back_mut() {
            window.record(duration);
        }
    }

    /// What has been recorded until `now`.
    pub fn durations(&self, now: Instant) -> RecentAndTotalDurations {
        let state = self.0.lock().expect("lock poisoned");
        let mut recent = DurationHistogramSnapshot::default();
        for (since, window) in &state.windows {
            if now.saturating_duration_since(*since) < RECENT {
                recent.add(window);
            }
        }
        let since_start = state.since_start.clone();
        RecentAndTotalDurations {
            recent,
            since_start,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn old_events_leave_the_quantiles_but_not_the_count() {
        let (recorder, began) = (RareEventDurationRecorder::default(), Instant::now());
        let counts = |at| {
            let durations = recorder.durations(began + at);
            (durations.recent.count(), durations.since_start.count())
        };
        for minute in 0..10 {
            recorder.record(began, began + minute * WINDOW);
        }
        assert_eq!(counts(9 * WINDOW), (5, 10));
        assert_eq!(counts(9 * WINDOW + RECENT), (0, 10));
        assert_eq!(recorder.0.lock().unwrap().windows.len(), 5);
    }
}
