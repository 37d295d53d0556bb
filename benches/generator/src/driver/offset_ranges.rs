//! Ranges of a partition's offsets, with the time of each record.

use std::collections::VecDeque;
use std::ops::Range;
use std::sync::Arc;

use crate::clock::Nanos;
use crate::latency::LatencyHistogram;

/// With this span, neighbouring ranges always join.
pub const ANY_SPAN: Nanos = Nanos(u64::MAX);

/// The times of consecutive records, in ascending order.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum BenchRecordTimes {
    /// In equal steps from the first record's time to the last one's.
    Even(Nanos, Nanos),
    /// One for each record.
    Listed(Arc<[Nanos]>),
}

impl BenchRecordTimes {
    /// The time of one of `records`.
    pub fn of(&self, record: u64, records: u64) -> Nanos {
        match self {
            Self::Listed(times) => times[record as usize],
            Self::Even(first, last) => {
                let share = record as f64 / (records - 1).max(1) as f64;
                first.plus(Nanos((last.since(*first).0 as f64 * share + 0.5) as u64))
            }
        }
    }
}

/// Consecutive offsets, at least one, with their times.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct BenchTimedOffsetRange {
    pub offsets: Range<i64>,
    pub times: BenchRecordTimes,
}

impl BenchTimedOffsetRange {
    /// Offsets that all have the same time.
    pub fn at(offsets: Range<i64>, time: Nanos) -> Self {
        let times = BenchRecordTimes::Even(time, time);
        Self { offsets, times }
    }

    pub fn records(&self) -> u64 {
        self.offsets.end.abs_diff(self.offsets.start)
    }

    pub fn first_time(&self) -> Nanos {
        self.time_of(0)
    }

    /// Records the time from each record until `end`.
    pub fn record_latencies(&self, end: Nanos, latencies: &mut LatencyHistogram) {
        if self.first_time() == self.last_time() {
            return latencies.record_many(end.since(self.first_time()), self.records());
        }
        for record in 0..self.records() {
            latencies.record(end.since(self.time_of(record)));
        }
    }

    fn last_time(&self) -> Nanos {
        self.time_of(self.records() - 1)
    }

    fn time_of(&self, record: u64) -> Nanos {
        self.times.of(record, self.records())
    }

    fn part(&self, offsets: Range<i64>) -> Self {
        if offsets == self.offsets {
            return self.clone();
        }
        let index = |offset: i64| offset.abs_diff(self.offsets.start);
        let (first, last) = (index(offsets.start), index(offsets.end - 1));
        let times = match &self.times {
            BenchRecordTimes::Even(..) => {
                BenchRecordTimes::Even(self.time_of(first), self.time_of(last))
            }
            BenchRecordTimes::Listed(times) => {
                BenchRecordTimes::Listed(times[first as usize..=last as usize].into())
            }
        };
        Self { offsets, times }
    }

    /// Both as one range, if `next` follows directly and all their times are within `span_max`.
    fn joined(&self, next: &Self, span_max: Nanos) -> Option<Self> {
        let first = self.first_time().min(next.first_time());
        let last = self.last_time().max(next.last_time());
        (self.offsets.end == next.offsets.start && last.since(first) <= span_max).then_some(Self {
            offsets: self.offsets.start..next.offsets.end,
            times: BenchRecordTimes::Even(first, last),
        })
    }
}

/// A part of a range that was looked up in a [`BenchOffsetRangeQueue`].
pub enum BenchOffsetRangeMatch {
    /// The queue had these offsets.
    Found {
        wanted: BenchTimedOffsetRange,
        queued: BenchTimedOffsetRange,
    },
    Missing(BenchTimedOffsetRange),
}

/// Ranges in ascending order that do not overlap.
#[derive(Default)]
pub struct BenchOffsetRangeQueue {
    ranges: VecDeque<BenchTimedOffsetRange>,
    records: u64,
}

impl BenchOffsetRangeQueue {
    /// Adds offsets that the queue does not have. They join their neighbours while the times of the joined range
    /// are within `span_max`.
    pub fn insert(&mut self, mut range: BenchTimedOffsetRange, span_max: Nanos) {
        self.records += range.records();
        let mut at = self.first_ending_after(range.offsets.start);
        let after = self.ranges.get(at);
        if let Some(joined) = after.and_then(|after| range.joined(after, span_max)) {
            range = joined;
            self.ranges.remove(at);
        }
        let before = at.checked_sub(1).map(|before| &self.ranges[before]);
        if let Some(joined) = before.and_then(|before| before.joined(&range, span_max)) {
            (range, at) = (joined, at - 1);
            self.ranges.remove(at);
        }
        self.ranges.insert(at, range);
    }

    /// Removes the offsets of `wanted`, and passes its parts to `each` in ascending order.
    pub fn take(
        &mut self,
        wanted: &BenchTimedOffsetRange,
        mut each: impl FnMut(BenchOffsetRangeMatch),
    ) {
        let Range { mut start, end } = wanted.offsets;
        while let Some(queued) = self.take_first_within(start..end) {
            if start < queued.offsets.start {
                let missing = wanted.part(start..queued.offsets.start);
                each(BenchOffsetRangeMatch::Missing(missing));
            }
            start = queued.offsets.end;
            let wanted = wanted.part(queued.offsets.clone());
            each(BenchOffsetRangeMatch::Found { wanted, queued });
        }
        if start < end {
            each(BenchOffsetRangeMatch::Missing(wanted.part(start..end)));
        }
    }

    /// Removes these offsets, and returns how many of them the queue had.
    pub fn remove(&mut self, offsets: Range<i64>) -> u64 {
        let before = self.records;
        while self.take_first_within(offsets.clone()).is_some() {}
        before - self.records
    }

    /// Forgets the first ranges, until at most `ranges_max` are left.
    pub fn keep_last(&mut self, ranges_max: usize) {
        let excess = self.ranges.len().saturating_sub(ranges_max);
        let forgotten = self.ranges.drain(..excess).map(|range| range.records());
        self.records -= forgotten.sum::<u64>();
    }

    pub fn records(&self) -> u64 {
        self.records
    }

    /// The time of the record with the lowest offset.
    pub fn first_time(&self) -> Option<Nanos> {
        self.ranges.front().map(BenchTimedOffsetRange::first_time)
    }

    /// The offset after the highest one.
    pub fn end(&self) -> Option<i64> {
        self.ranges.back().map(|range| range.offsets.end)
    }

    #[cfg(test)]
    pub fn ranges(&self) -> usize {
        self.ranges.len()
    }

    fn take_first_within(&mut self, offsets: Range<i64>) -> Option<BenchTimedOffsetRange> {
        let at = self.first_ending_after(offsets.start);
        let Range { start, end } = self.ranges.get(at)?.offsets;
        let taken = start.max(offsets.start)..end.min(offsets.end);
        if taken.is_empty() {
            return None;
        }
        let range = self.ranges.remove(at)?;
        for rest in [taken.end..end, start..taken.start] {
            if !rest.is_empty() {
                self.ranges.insert(at, range.part(rest));
            }
        }
        let taken = range.part(taken);
        self.records -= taken.records();
        Some(taken)
    }

    fn first_ending_after(&self, offset: i64) -> usize {
        self.ranges.partition_point(|it| it.offsets.end <= offset)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The time of an offset is ten times the offset.
    fn even(offsets: Range<i64>) -> BenchTimedOffsetRange {
        let time = |offset: i64| Nanos(offset as u64 * 10);
        let times = BenchRecordTimes::Even(time(offsets.start), time(offsets.end - 1));
        BenchTimedOffsetRange { offsets, times }
    }

    #[test]
    fn a_range_is_split_where_the_queue_has_gaps() {
        let mut queue = BenchOffsetRangeQueue::default();
        queue.insert(even(20..30), Nanos(0));
        queue.insert(even(0..10), Nanos(0));
        let mut parts = Vec::new();
        queue.take(&even(5..25), |part| match part {
            BenchOffsetRangeMatch::Found { wanted, queued } => {
                assert_eq!(wanted, queued);
                parts.push((true, queued));
            }
            BenchOffsetRangeMatch::Missing(missing) => parts.push((false, missing)),
        });
        let expected = [(true, 5..10), (false, 10..20), (true, 20..25)];
        assert_eq!(parts, expected.map(|(found, it)| (found, even(it))));
        assert_eq!(queue.ranges, [even(0..5), even(25..30)]);
        assert_eq!((queue.remove(2..27), queue.records()), (5, 5));
    }

    #[test]
    fn neighbours_join_within_the_span() {
        for (span_max, ranges) in [(189, 3), (190, 2), (290, 1)] {
            let mut queue = BenchOffsetRangeQueue::default();
            for offsets in [0..10, 20..30, 10..20] {
                queue.insert(even(offsets), Nanos(span_max));
            }
            assert_eq!((queue.ranges(), queue.records()), (ranges, 30));
        }
    }

    #[test]
    fn each_record_has_its_own_latency() {
        let times = BenchRecordTimes::Listed([1, 2, 50, 90].map(Nanos).into());
        let offsets = 7..11;
        let listed = BenchTimedOffsetRange { offsets, times };
        for (range, expected) in [(listed.part(8..10), [50, 98]), (even(1..3), [80, 90])] {
            let mut latencies = LatencyHistogram::default();
            range.record_latencies(Nanos(100), &mut latencies);
            let recorded: Vec<_> = latencies.recorded().collect();
            assert_eq!(recorded, expected.map(|it| (Nanos(it), 1)));
        }
    }
}
