//! How long a leader collects appends before it responds to a follower's fetch, like a producer's
//! `linger.ms`. A response costs both brokers more CPU time than a small record does, so one response for
//! each record would take most of their time.
//!
//! A follower that has just received a response gets the next one after a few appends or a few milliseconds.
//! An append after a pause is sent at once. So are the appends of producers that wait for this response,
//! since no more would come; an occasional trial finds out whether waiting for more pays.
//!
//! Must not know: clocks, partitions. Invariant: no append waits for longer than [`LINGER_TIME`].

use std::time::{Duration, Instant};

/// The longest time between two responses while appends continue.
pub const LINGER_TIME: Duration = Duration::from_millis(3);
/// This number of appends is always sent at once.
const APPENDS_MAX: u32 = 16;
/// A large append counts as one append per this many bytes.
const APPEND_BYTES: u64 = 16 * 1024;
/// The expected number of appends is lowered after this many responses below it.
const RESPONSES_WITH_FEWER: u32 = 16;
/// The number of responses between two trials is doubled up to this.
const TRIAL_INTERVAL_MAX: u32 = 512;

/// Adapts how many appends a leader waits for before it responds to one follower.
#[derive(Debug, Clone)]
pub struct FetchLinger {
    last_response_at: Option<Instant>,
    /// The number of appends to wait for.
    expected: u32,
    /// The number of consecutive responses below `expected`, and the most appends in one of them.
    fewer: (u32, u32),
    /// The number of responses until the next trial, which waits for one more append.
    trial_in: u32,
    trial_interval: u32,
}

/// When a delayed response is sent: at the first of two limits.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct LingerLimit {
    /// The time at which the response is sent at the latest.
    pub until: Instant,
    /// The number of appends, as counted by [`count`].
    pub appends: u32,
}

/// Counts large appends several times.
pub fn count(appends: usize, bytes: u64) -> u32 {
    let by_size = bytes / APPEND_BYTES;
    by_size.max(appends as u64).min(u64::from(APPENDS_MAX)) as u32
}

impl Default for FetchLinger {
    fn default() -> FetchLinger {
        FetchLinger {
            last_response_at: None,
            expected: 1,
            fewer: (0, 0),
            trial_in: 0,
            trial_interval: 1,
        }
    }
}

impl FetchLinger {
    /// How long to delay the next response; `None` if it is sent at once.
    pub fn next(&self, now: Instant) -> Option<LingerLimit> {
        let until = self.last_response_at? + LINGER_TIME;
        let trial = u32::from(self.trial_in == 0);
        (now < until).then(|| LingerLimit {
            until,
            appends: (self.expected + trial).min(APPENDS_MAX),
        })
    }

    /// Records a response to the follower with this number of appends.
    pub fn on_response(&mut self, appends: u32, now: Instant) {
        self.last_response_at = (appends > 0).then_some(now);
        if appends == 0 {
            return;
        }
        if appends > self.expected {
            self.expected = appends.min(APPENDS_MAX);
            self.fewer = (0, 0);
            (self.trial_in, self.trial_interval) = (1, 1);
            return;
        }
        self.trial_in = match self.trial_in {
            0 => {
                self.trial_interval = (2 * self.trial_interval).min(TRIAL_INTERVAL_MAX);
                self.trial_interval
            }
            left => left - 1,
        };
        self.fewer = match self.fewer {
            _ if appends == self.expected => (0, 0),
            (responses, most) => (responses + 1, most.max(appends)),
        };
        if self.fewer.0 == RESPONSES_WITH_FEWER {
            self.expected = self.fewer.1.max(1);
            self.fewer = (0, 0);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A follower whose leader gets appends, and the time that each append waited.
    struct Replicated {
        linger: FetchLinger,
        now: Instant,
        responses: u32,
    }

    impl Replicated {
        fn new() -> Replicated {
            Replicated {
                linger: FetchLinger::default(),
                now: Instant::now(),
                responses: 0,
            }
        }

        /// Responds with appends of these times. Returns their number, and how long the first one waited.
        fn respond(&mut self, appends: impl IntoIterator<Item = Instant>) -> (u32, Duration) {
            let mut appends = appends.into_iter().peekable();
            let first = (*appends.peek().expect("an append")).max(self.now);
            let limit = self.linger.next(first);
            let needed = limit.map_or(1, |limit| limit.appends);
            let until = limit.map_or(first, |limit| limit.until);
            let mut count = 0;
            let mut last = first;
            while count < needed
                && let Some(at) = appends.next_if(|at| *at <= until)
            {
                count += 1;
                last = at.max(self.now);
            }
            self.now = if count < needed { until } else { last };
            self.linger.on_response(count, self.now);
            self.responses += 1;
            (count, self.now - first)
        }
    }

    const fn us(us: u64) -> Duration {
        Duration::from_micros(us)
    }

    #[test]
    fn independent_appends_are_gathered() {
        let mut follower = Replicated::new();
        let begin = follower.now;
        let mut appended = 0;
        while appended < 10_000 {
            // One every 500 us.
            let times = (appended..).map(|n| begin + us(500) * n);
            let (count, waited) = follower.respond(times.take(100));
            assert!(waited <= LINGER_TIME);
            appended += count;
        }
        assert!(
            follower.responses < 2_200,
            "{} responses",
            follower.responses
        );
    }

    #[test]
    fn producers_that_wait_for_the_response_are_not_delayed() {
        for producers in [1, 2, 5] {
            let mut follower = Replicated::new();
            let mut waited = Duration::ZERO;
            for _ in 0..10_000 {
                let last_response_at = follower.now;
                let times = (0..producers).map(|n| last_response_at + us(300 + 10 * n));
                let (_, first) = follower.respond(times);
                waited += first;
            }
            let mean = waited / 10_000;
            assert!(mean < us(60), "{producers} producers waited for {mean:?}");
        }
    }

    #[test]
    fn an_append_after_a_pause_and_large_ones_are_not_held_back() {
        let mut follower = Replicated::new();
        for _ in 0..1000 {
            let after = follower.now + LINGER_TIME;
            assert_eq!(follower.respond([after]), (1, Duration::ZERO));
        }
        let mut idle = follower.linger.clone();
        idle.on_response(0, follower.now);
        assert_eq!(idle.next(follower.now), None);
        let now = follower.now;
        let needed = follower.linger.next(now).expect("a response just now");
        assert!(needed.appends <= count(1, 1 << 20));
        assert_eq!(count(3, 300), 3);
    }
}
