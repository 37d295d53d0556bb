//! Measures how many fetches a second a replica fetcher has completed in the last minute.

use std::time::{Duration, Instant};

const SLOT_SECONDS: u64 = 5;
const SLOTS: usize = 12;

/// Counts in slots of time, so that it needs no timer, and reading changes nothing.
#[derive(Debug)]
pub struct FetchRate {
    began: Instant,
    /// The number of each slot since `began`, and its fetches.
    slots: [(u64, u32); SLOTS],
}

impl FetchRate {
    pub fn new(now: Instant) -> FetchRate {
        FetchRate {
            began: now,
            slots: [(0, 0); SLOTS],
        }
    }

    pub fn record(&mut self, now: Instant) {
        let number = now.saturating_duration_since(self.began).as_secs() / SLOT_SECONDS;
        let slot = &mut self.slots[number as usize % SLOTS];
        if slot.0 != number {
            *slot = (number, 0);
        }
        slot.1 = slot.1.saturating_add(1);
    }

    pub fn per_second(&self, now: Instant) -> f64 {
        let elapsed = now.saturating_duration_since(self.began);
        let first = (elapsed.as_secs() / SLOT_SECONDS + 1).saturating_sub(SLOTS as u64);
        let recent = self.slots.iter().filter(|(number, _)| *number >= first);
        let fetches: f64 = recent.map(|(_, fetches)| f64::from(*fetches)).sum();
        let covered = elapsed.saturating_sub(Duration::from_secs(first * SLOT_SECONDS));
        fetches / covered.as_secs_f64().max(1.0)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_rate_is_that_of_the_last_minute() {
        let began = Instant::now();
        let at = |ms: u64| began + Duration::from_millis(ms);
        let mut meter = FetchRate::new(began);
        assert_eq!(meter.per_second(began), 0.0);
        (0..20).for_each(|n| meter.record(at(n * 500)));
        assert_eq!(meter.per_second(at(10_000)), 2.0);
        (100..1_020).for_each(|n| meter.record(at(n * 100)));
        assert_eq!(meter.per_second(at(102_000)), 10.0);
        assert_eq!(meter.per_second(at(170_000)), 0.0);
    }
}
