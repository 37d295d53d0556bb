//! Keeps earlier values of counters, so that a rate or quantile covers only the recent past.
//!
//! A window has two marks, one step apart, and reaches from the older one to the present. With a step of 30 s it is
//! between 30 and 60 s long. Only the timer moves the marks, so all scrapes at one time get the same result.

use std::cell::RefCell;
use std::time::{Duration, Instant};

use metrics::{DurationHistogram, DurationHistogramSnapshot};

use super::scalars::ShardLocalCounter;

/// Quantiles are those of the last two to four minutes.
const QUANTILE_WINDOW_STEP: Duration = Duration::from_secs(120);

/// Two earlier values of something that only grows, and began at its default.
pub(super) struct SlidingMetricWindow<T> {
    step: Duration,
    /// The older one first.
    marks: RefCell<[(Instant, T); 2]>,
}

impl<T: Default> SlidingMetricWindow<T> {
    pub fn new(step: Duration) -> Self {
        let now = ring::timer::now();
        SlidingMetricWindow {
            step,
            marks: RefCell::new([(now, T::default()), (now, T::default())]),
        }
    }

    /// Sets a new mark if a step has passed since the last one.
    pub fn advance(&self, now: Instant, current: impl FnOnce() -> T) {
        let mut marks = self.marks.borrow_mut();
        if now.saturating_duration_since(marks[1].0) >= self.step {
            marks[0] = std::mem::replace(&mut marks[1], (now, current()));
        }
    }

    /// Calls `read` with the value at the beginning of the window.
    pub fn with_first<R>(&self, read: impl FnOnce(&T) -> R) -> R {
        read(&self.marks.borrow()[0].1)
    }

    /// At least one step, so that the first event of a new counter does not show as a huge rate.
    fn length(&self, now: Instant) -> Duration {
        let began = self.marks.borrow()[0].0;
        now.saturating_duration_since(began).max(self.step)
    }
}

/// A counter with its recent rate.
pub(super) struct WindowedCounter {
    total: ShardLocalCounter,
    window: SlidingMetricWindow<u64>,
}

impl WindowedCounter {
    pub fn new(step: Duration) -> Self {
        WindowedCounter {
            total: ShardLocalCounter::new(),
            window: SlidingMetricWindow::new(step),
        }
    }

    pub fn add(&self, amount: u64) {
        self.total.add(amount);
    }

    pub fn advance(&self, now: Instant) {
        self.window.advance(now, || self.total.get());
    }

    /// What was added within the window.
    pub fn recent(&self) -> u64 {
        (self.window).with_first(|first| self.total.get().wrapping_sub(*first))
    }

    pub fn per_second(&self, now: Instant) -> f64 {
        self.recent() as f64 / self.window.length(now).as_secs_f64()
    }
}

/// A histogram with its recent samples.
pub(super) struct WindowedDurationHistogram {
    histogram: DurationHistogram,
    window: SlidingMetricWindow<DurationHistogramSnapshot>,
}

/// A copy of a [`WindowedDurationHistogram`], or the sum of several.
#[derive(Clone, Debug, Default)]
pub(super) struct WindowedHistogramSnapshot {
    pub since_start: DurationHistogramSnapshot,
    pub recent: DurationHistogramSnapshot,
}

impl WindowedDurationHistogram {
    pub fn new() -> Self {
        WindowedDurationHistogram {
            histogram: DurationHistogram::new(),
            window: SlidingMetricWindow::new(QUANTILE_WINDOW_STEP),
        }
    }

    #[inline]
    pub fn record(&self, duration: Duration) {
        self.histogram.record(duration);
    }

    pub fn advance(&self, now: Instant) {
        self.window.advance(now, || self.histogram.snapshot());
    }

    pub fn snapshot(&self) -> WindowedHistogramSnapshot {
        let since_start = self.histogram.snapshot();
        WindowedHistogramSnapshot {
            recent: self.window.with_first(|first| since_start.since(first)),
            since_start,
        }
    }
}

impl WindowedHistogramSnapshot {
    pub fn add(&mut self, other: &Self) {
        self.since_start.add(&other.since_start);
        self.recent.add(&other.recent);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const STEP: Duration = Duration::from_secs(30);

    #[test]
    fn a_rate_covers_one_to_two_steps() {
        let counter = WindowedCounter::new(STEP);
        let began = counter.window.marks.borrow()[0].0;
        counter.add(60);
        assert_eq!(counter.per_second(began), 2.0);
        counter.advance(began + STEP / 2);
        counter.advance(began + STEP);
        counter.add(60);
        assert_eq!(counter.per_second(began + 2 * STEP), 2.0);
        counter.advance(began + 2 * STEP);
        assert_eq!(counter.recent(), 60);
        counter.advance(began + 3 * STEP);
        assert_eq!(counter.per_second(began + 3 * STEP), 0.0);
    }

    #[test]
    fn old_samples_leave_the_quantiles_and_stay_in_the_count() {
        let histogram = WindowedDurationHistogram::new();
        let began = Instant::now();
        histogram.record(Duration::from_secs(9));
        histogram.advance(began + QUANTILE_WINDOW_STEP);
        histogram.record(Duration::from_millis(1));
        assert!(histogram.snapshot().recent.quantile(0.99) > Duration::from_secs(8));
        histogram.advance(began + 2 * QUANTILE_WINDOW_STEP);
        let snapshot = histogram.snapshot();
        assert!(snapshot.recent.quantile(0.99) < Duration::from_millis(2));
        assert_eq!(snapshot.recent.count(), 1);
        assert_eq!(snapshot.since_start.count(), 2);
    }
}
