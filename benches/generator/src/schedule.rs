//! The open-loop schedule, which does not depend on the broker's responses.
//!
//! All producers share a schedule with `rate` records per second: record `g` is due at `start + g /
//! rate`. Producer `k` of `n` sends the records `k, k + n, k + 2n, ..`, which have the *local*
//! indexes 0, 1, 2, .. The records that are due are computed from the clock. If a broker stalls,
//! records are sent late but never skipped, which avoids coordinated omission.

use crate::clock::Nanos;

/// The schedule of one producer.
#[derive(Clone, Copy, Debug)]
pub struct OpenLoopSchedule {
    start: Nanos,
    rate_per_second: u64,
    producers: u64,
    producer: u64,
    records: u64,
}

impl OpenLoopSchedule {
    /// The schedule of producer `producer` of `producers`, which send `records_total` records in
    /// total.
    pub fn new(
        start: Nanos,
        rate_per_second: u64,
        records_total: u64,
        producer: u64,
        producers: u64,
    ) -> Self {
        assert!(rate_per_second > 0, "an open-loop schedule needs a rate");
        assert!(producer < producers, "producer {producer} of {producers}");
        let records = share_of(records_total, producer, producers);
        Self {
            start,
            rate_per_second,
            producers,
            producer,
            records,
        }
    }

    /// The number of records of this producer.
    pub fn records(&self) -> u64 {
        self.records
    }

    /// The intended send time of the record with this local index.
    pub fn intended(&self, local: u64) -> Nanos {
        let global = u128::from(local * self.producers + self.producer);
        Nanos(self.start.0 + (global * 1_000_000_000 / u128::from(self.rate_per_second)) as u64)
    }

    /// The number of this producer's records that are due at `now`, those with `intended(i) <=
    /// now`.
    pub fn due(&self, now: Nanos) -> u64 {
        if now < self.start {
            return 0;
        }
        let elapsed = u128::from(now.since(self.start).0) + 1;
        let global = (elapsed * u128::from(self.rate_per_second)).div_ceil(1_000_000_000) as u64;
        share_of(global, self.producer, self.producers).min(self.records)
    }
}

/// The number of integers from 0 to `total` (exclusive) with the remainder `producer` modulo
/// `producers`.
pub fn share_of(total: u64, producer: u64, producers: u64) -> u64 {
    total.saturating_sub(producer).div_ceil(producers)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn due_and_intended_agree_at_every_boundary() {
        for rate in [1, 3, 7_000, 50_000, 999_983] {
            for producer in 0..3 {
                let schedule = OpenLoopSchedule::new(Nanos(1_000), rate, 100_000, producer, 3);
                for local in [0, 1, 2, 10, 999, 33_000] {
                    let at = schedule.intended(local);
                    assert_eq!(schedule.due(at), local + 1, "rate {rate} local {local}");
                    assert_eq!(
                        schedule.due(Nanos(at.0 - 1)),
                        local,
                        "rate {rate} local {local}"
                    );
                }
            }
        }
    }

    #[test]
    fn shares_add_up_to_the_whole() {
        for total in 0..50 {
            let sum: u64 = (0..7).map(|producer| share_of(total, producer, 7)).sum();
            assert_eq!(sum, total);
        }
    }
}
