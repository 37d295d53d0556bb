//! A histogram of durations with logarithmic buckets, and copies of it that add and subtract.
//!
//! Below 16 µs a bucket is 1 µs wide. From there each doubling has eight buckets, so a quantile is
//! off by an eighth at most: 1,000 µs is in the bucket from 960 to 1,024 µs. The last bucket also
//! takes all that is longer than 2^30 µs, about 18 minutes.

use std::cell::Cell;
use std::time::Duration;

const BUCKETS_PER_DOUBLING_LOG2: u32 = 3;
const BUCKETS_PER_DOUBLING: usize = 1 << BUCKETS_PER_DOUBLING_LOG2;
const MICROS_MAX: u64 = (1 << 30) - 1;
const BUCKETS: usize = bucket_of(MICROS_MAX) + 1;

/// Counts durations on one thread, without a lock or an allocation. It takes 1.8 kB.
#[derive(Debug)]
pub struct DurationHistogram {
    sum_nanos: Cell<u128>,
    counts: [Cell<u64>; BUCKETS],
}

impl DurationHistogram {
    /// Creates a histogram without samples.
    pub const fn new() -> Self {
        Self {
            sum_nanos: Cell::new(0),
            counts: [const { Cell::new(0) }; BUCKETS],
        }
    }

    /// Counts one duration.
    #[inline]
    pub fn record(&self, duration: Duration) {
        let nanos = saturating_nanos(duration);
        let count = &self.counts[bucket_of(nanos / 1000)];
        count.set(count.get() + 1);
        self.sum_nanos.set(self.sum_nanos.get() + u128::from(nanos));
    }

    /// Returns a copy of all samples since the start.
    pub fn snapshot(&self) -> DurationHistogramSnapshot {
        let is_used = |count: &Cell<u64>| count.get() > 0;
        let first = self.counts.iter().position(is_used).unwrap_or(0);
        let end = self.counts.iter().rposition(is_used).map_or(0, |at| at + 1);
        DurationHistogramSnapshot {
            sum_nanos: self.sum_nanos.get(),
            first_bucket: first,
            counts: self.counts[first..end].iter().map(Cell::get).collect(),
        }
    }
}

impl Default for DurationHistogram {
    fn default() -> Self {
        Self::new()
    }
}

/// The samples of a [`DurationHistogram`] at one time, of several together, or between two times.
///
/// Only the buckets from the first to the last used one take memory.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct DurationHistogramSnapshot {
    sum_nanos: u128,
    first_bucket: usize,
    counts: Vec<u64>,
}

impl DurationHistogramSnapshot {
    /// Counts one duration. It may allocate, so it is for rare events.
    pub fn record(&mut self, duration: Duration) {
        let one = DurationHistogram::new();
        one.record(duration);
        self.add(&one.snapshot());
    }

    /// Adds the samples of another snapshot, such as another shard's.
    pub fn add(&mut self, other: &Self) {
        self.sum_nanos += other.sum_nanos;
        if other.counts.is_empty() {
            return;
        }
        if self.counts.is_empty() {
            self.first_bucket = other.first_bucket;
        }
        let missing_before = self.first_bucket.saturating_sub(other.first_bucket);
        self.counts
            .splice(..0, std::iter::repeat_n(0, missing_before));
        self.first_bucket -= missing_before;
        let start = other.first_bucket - self.first_bucket;
        let length = self.counts.len().max(start + other.counts.len());
        self.counts.resize(length, 0);
        for (count, added) in self.counts[start..].iter_mut().zip(&other.counts) {
            *count += added;
        }
    }

    /// Returns the samples that were counted after an earlier snapshot of the same histogram.
    pub fn since(&self, earlier: &Self) -> Self {
        let difference = DurationHistogram::new();
        for (bucket, count) in self.buckets() {
            difference.counts[bucket].set(count.saturating_sub(earlier.count_of_bucket(bucket)));
        }
        let sum_nanos = self.sum_nanos.saturating_sub(earlier.sum_nanos);
        difference.sum_nanos.set(sum_nanos);
        difference.snapshot()
    }

    /// Returns the number of samples.
    pub fn count(&self) -> u64 {
        self.counts.iter().sum()
    }

    /// Returns whether there is no sample.
    pub fn is_empty(&self) -> bool {
        self.counts.is_empty()
    }

    /// Returns the sum of all samples.
    pub fn sum(&self) -> Duration {
        let seconds = u64::try_from(self.sum_nanos / 1_000_000_000).unwrap_or(u64::MAX);
        Duration::new(seconds, (self.sum_nanos % 1_000_000_000) as u32)
    }

    /// Returns the duration that this share of the samples, from 0 to 1, does not exceed, in whole
    /// microseconds. It is zero without samples.
    pub fn quantile(&self, share: f64) -> Duration {
        let total = self.count();
        let mut rank = ((share * total as f64).ceil() as u64).min(total).max(1);
        for (bucket, count) in self.buckets() {
            if rank <= count {
                // The samples of a bucket are taken to be evenly spread over it.
                let start = first_micros_of(bucket);
                let width = first_micros_of(bucket + 1) - start;
                let within = (rank as f64 - 0.5) / count as f64;
                return Duration::from_micros(start + (width as f64 * within) as u64);
            }
            rank -= count;
        }
        Duration::ZERO
    }

    /// Returns the number of samples below a bound. It is exact for powers of two.
    pub(crate) fn count_below_micros(&self, bound: u64) -> u64 {
        let buckets = bucket_of(bound).saturating_sub(self.first_bucket);
        self.counts.iter().take(buckets).sum()
    }

    fn buckets(&self) -> impl Iterator<Item = (usize, u64)> {
        (self.first_bucket..).zip(self.counts.iter().copied())
    }

    fn count_of_bucket(&self, bucket: usize) -> u64 {
        let index = bucket.checked_sub(self.first_bucket);
        index.and_then(|at| self.counts.get(at)).map_or(0, |n| *n)
    }
}

#[inline]
fn saturating_nanos(duration: Duration) -> u64 {
    let whole_seconds = duration.as_secs().saturating_mul(1_000_000_000);
    whole_seconds.saturating_add(u64::from(duration.subsec_nanos()))
}

#[inline]
const fn bucket_of(micros: u64) -> usize {
    let micros = if micros > MICROS_MAX {
        MICROS_MAX
    } else {
        micros
    };
    let width_log2 = (micros | BUCKETS_PER_DOUBLING as u64).ilog2() - BUCKETS_PER_DOUBLING_LOG2;
    width_log2 as usize * BUCKETS_PER_DOUBLING + (micros >> width_log2) as usize
}

fn first_micros_of(bucket: usize) -> u64 {
    let width_log2 = (bucket / BUCKETS_PER_DOUBLING).saturating_sub(1);
    ((bucket - width_log2 * BUCKETS_PER_DOUBLING) as u64) << width_log2
}

#[cfg(test)]
mod tests {
    use super::*;

    fn snapshot_of(micros: impl IntoIterator<Item = u64>) -> DurationHistogramSnapshot {
        let histogram = DurationHistogram::new();
        for micros in micros {
            histogram.record(Duration::from_micros(micros));
        }
        histogram.snapshot()
    }

    #[test]
    fn buckets_adjoin_and_are_narrow() {
        for bucket in 0..BUCKETS {
            let (start, end) = (first_micros_of(bucket), first_micros_of(bucket + 1));
            assert_eq!((bucket_of(start), bucket_of(end - 1)), (bucket, bucket));
            assert!(end - start <= (start / 8).max(1));
        }
        assert_eq!(bucket_of(u64::MAX), BUCKETS - 1);
    }

    #[test]
    fn quantiles_are_within_an_eighth() {
        let sorted: Vec<u64> = (1..=2000).map(|n| n * n * 7).collect();
        let snapshot = snapshot_of(sorted.iter().copied());
        for (share, rank) in [
            (0.0, 1),
            (0.5, 1000),
            (0.75, 1500),
            (0.999, 1998),
            (1.0, 2000),
        ] {
            let exact = sorted[rank - 1];
            let found = snapshot.quantile(share).as_micros() as u64;
            assert!(found.abs_diff(exact) <= exact / 8, "{share}: {found}");
        }
    }

    #[test]
    fn quantiles_of_nothing_and_of_zeros_are_zero() {
        assert_eq!(snapshot_of([]).quantile(0.99), Duration::ZERO);
        assert_eq!(snapshot_of([0, 0, 0]).quantile(0.99), Duration::ZERO);
    }

    #[test]
    fn snapshots_add_and_subtract() {
        let sets: [&[u64]; 5] = [&[], &[0], &[5, 900], &[70, 70, 3_000_000], &[1 << 40]];
        for one in sets {
            for other in sets {
                let earlier = snapshot_of(one.iter().copied());
                let added = snapshot_of(other.iter().copied());
                let mut both = earlier.clone();
                both.add(&added);
                assert_eq!(both, snapshot_of(one.iter().chain(other).copied()));
                assert_eq!(both.since(&earlier), added);
                assert!(earlier.since(&both).is_empty());
            }
        }
    }

    #[test]
    fn count_and_sum_are_exact() {
        let mut snapshot = snapshot_of([1023, 1024, 5]);
        snapshot.record(Duration::from_nanos(1500));
        assert_eq!(snapshot.count(), 4);
        assert_eq!(snapshot.sum(), Duration::from_nanos(2_053_500));
        assert_eq!(snapshot.count_below_micros(1024), 3);
    }

    #[test]
    fn the_longest_duration_is_counted() {
        let histogram = DurationHistogram::new();
        histogram.record(Duration::MAX);
        histogram.record(Duration::MAX);
        assert_eq!(histogram.snapshot().count(), 2);
    }
}
