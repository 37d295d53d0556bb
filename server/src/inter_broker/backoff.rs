//! Computes the backoff between attempts to reach a broker: short at first, then twice as long each time.

use std::time::Duration;

/// The first pause.
const PAUSE_MIN: Duration = Duration::from_millis(50);

/// Counts consecutive failures, which determine the next pause.
#[derive(Debug, Default)]
pub struct RetryBackoff {
    failures: u32,
}

impl RetryBackoff {
    /// The broker responded. Returns whether the attempt before had failed.
    pub fn on_success(&mut self) -> bool {
        std::mem::take(&mut self.failures) > 0
    }

    /// An attempt failed. Returns the pause before the next one, which is at most `pause_max`.
    pub fn on_failure(&mut self, pause_max: Duration) -> Duration {
        let pause = PAUSE_MIN.saturating_mul(1 << self.failures.min(16));
        self.failures += 1;
        pause.min(pause_max)
    }

    /// Whether the last attempt was the first one that failed.
    pub fn is_first_failure(&self) -> bool {
        self.failures == 1
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pauses_grow_until_an_attempt_succeeds() {
        let mut retry = RetryBackoff::default();
        let mut pauses = |count| -> Vec<_> {
            let max = Duration::from_millis(300);
            let pauses = (0..count).map(|_| retry.on_failure(max).as_millis());
            let pauses = pauses.collect();
            assert!(retry.on_success());
            pauses
        };
        assert_eq!(pauses(5), [50, 100, 200, 300, 300]);
        assert_eq!(pauses(1), [50]);
        assert_eq!(pauses(99).last(), Some(&300));
        assert!(!retry.on_success());
    }
}
