//! Joins the intervals of a run into longer ones.

use crate::results::{BenchIntervalSample, BenchRecordsAndBytes, RecordedLatencies};

/// An interval of 0.999 s counts as a second.
const DURATION_SHARE_MIN: f64 = 0.98;

/// Whether the intervals together last about `seconds`, or longer.
pub(super) fn fills(intervals: &[BenchIntervalSample], seconds: f64) -> bool {
    let (Some(first), Some(last)) = (intervals.first(), intervals.last()) else {
        return false;
    };
    last.start_seconds + last.seconds - first.start_seconds >= seconds * DURATION_SHARE_MIN
}

/// Joins intervals of one phase until they last `seconds`. A phase's rest of less than half of that
/// is part of the window before it, because its rates would scatter.
pub(super) fn windows(intervals: &[BenchIntervalSample], seconds: f64) -> Vec<BenchIntervalSample> {
    let mut windows = Vec::new();
    for mut rest in intervals.chunk_by(|a, b| a.phase == b.phase) {
        while !rest.is_empty() {
            let is_end = |count: &usize| {
                fills(&rest[..*count], seconds) && fills(&rest[*count..], seconds / 2.0)
            };
            let count = (1..rest.len()).find(is_end).unwrap_or(rest.len());
            windows.push(joined(&rest[..count]));
            rest = &rest[count..];
        }
    }
    windows
}

/// One interval for consecutive ones.
pub(super) fn joined(intervals: &[BenchIntervalSample]) -> BenchIntervalSample {
    let (first, last) = match intervals {
        [] => return BenchIntervalSample::default(),
        [only] => return only.clone(),
        [first, .., last] => (first, last),
    };
    let all = || intervals.iter();
    BenchIntervalSample {
        phase: first.phase,
        start_seconds: first.start_seconds,
        seconds: all().map(|it| it.seconds).sum(),
        produced: total(all().map(|it| it.produced)),
        consumed: total(all().map(|it| it.consumed)),
        caught_up: total(all().map(|it| it.caught_up)),
        lag_records: last.lag_records,
        errors: all().map(|it| it.errors).fold(0, u64::saturating_add),
        last_error: all().rev().find_map(|it| it.last_error.clone()),
        publish_latency: RecordedLatencies::merged(all().map(|it| &it.publish_latency)),
        end_to_end_latency: RecordedLatencies::merged(all().map(|it| &it.end_to_end_latency)),
    }
}

pub(super) fn total(amounts: impl Iterator<Item = BenchRecordsAndBytes>) -> BenchRecordsAndBytes {
    amounts.fold(BenchRecordsAndBytes::default(), |sum, amount| {
        BenchRecordsAndBytes {
            records: sum.records.saturating_add(amount.records),
            bytes: sum.bytes.saturating_add(amount.bytes),
        }
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::results::examples;

    #[test]
    fn windows_keep_all_records_and_phases_apart() {
        let counts = |seconds| {
            let windows = windows(&examples::run("a", seconds).measurements.intervals, 5.0);
            let latencies = windows.iter().map(|it| it.publish_latency.count());
            assert!(latencies.eq(windows.iter().map(|it| it.produced.records)));
            Vec::from_iter(windows.iter().map(|it| it.produced.records))
        };
        assert_eq!(counts(11), [1000, 5000, 6000]);
        assert_eq!(counts(13), [1000, 5000, 5000, 3000]);
    }
}
