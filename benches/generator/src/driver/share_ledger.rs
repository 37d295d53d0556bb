//! What became of the records of a partition that a share group has received. They arrive in any order, and again
//! until one of their acknowledgements takes effect.

use std::ops::Range;

use client::share::AcknowledgeType;

use super::offset_ranges::{
    ANY_SPAN, BenchOffsetRangeMatch, BenchOffsetRangeQueue, BenchTimedOffsetRange,
};
use crate::clock::Nanos;
use crate::results::BenchRecordAccounting;

/// Each transaction marker begins a new range. An older record that returns is taken for a new one, and counts as a
/// duplicate because no producer's acknowledgement matches it.
const FINISHED_RANGES_MAX: usize = 4096;

/// Invariant: an offset is in at most one of the queues.
#[derive(Default)]
pub struct ShareLedger {
    /// A member has them, or has released them.
    open: BenchOffsetRangeQueue,
    /// Their acknowledgement got an error or no response, so they may or may not return.
    in_doubt: BenchOffsetRangeQueue,
    /// The leader has confirmed that they are accepted or rejected.
    finished: BenchOffsetRangeQueue,
    counts: BenchRecordAccounting,
}

impl ShareLedger {
    /// Enters a delivery, and returns the offsets for which it is the first.
    pub fn deliver(&mut self, offsets: Range<i64>) -> Vec<Range<i64>> {
        let (finished, unfinished) = take(&mut self.finished, offsets);
        for offsets in finished {
            self.counts.duplicated += insert(&mut self.finished, offsets);
        }
        let mut first = Vec::new();
        for offsets in unfinished {
            let (again, new) = self.take_unfinished(offsets.clone());
            self.counts.redelivered += again
                .iter()
                .map(|it| it.end.abs_diff(it.start))
                .sum::<u64>();
            first.extend(new);
            insert(&mut self.open, offsets);
        }
        first
    }

    /// Enters an acknowledgement that the leader has confirmed.
    pub fn confirm(&mut self, offsets: Range<i64>, kind: AcknowledgeType) {
        match kind {
            AcknowledgeType::Gap | AcknowledgeType::Release => {}
            AcknowledgeType::Accept => self.counts.accepted += self.finish(offsets),
            AcknowledgeType::Reject => self.counts.rejected += self.finish(offsets),
        }
    }

    /// Enters an acknowledgement that has failed. A record that was to be released returns in any case.
    pub fn doubt(&mut self, offsets: Range<i64>, kind: AcknowledgeType) {
        if kind != AcknowledgeType::Release {
            for offsets in take(&mut self.open, offsets).0 {
                insert(&mut self.in_doubt, offsets);
            }
        }
    }

    /// Whether a confirmation or another delivery is due.
    pub fn has_open_records(&self) -> bool {
        self.open.records() > 0
    }

    /// Adds the counts at the end of a run.
    pub fn settle(&self, accounting: &mut BenchRecordAccounting) {
        accounting.accepted += self.counts.accepted;
        accounting.rejected += self.counts.rejected;
        accounting.redelivered += self.counts.redelivered;
        accounting.duplicated += self.counts.duplicated;
        accounting.unconfirmed += self.open.records() + self.in_doubt.records();
    }

    /// Returns how many of the offsets were not finished before.
    fn finish(&mut self, offsets: Range<i64>) -> u64 {
        let unfinished = self.take_unfinished(offsets).0.into_iter();
        let records = unfinished.map(|it| insert(&mut self.finished, it)).sum();
        self.finished.keep_last(FINISHED_RANGES_MAX);
        records
    }

    /// Like [`take`], from the records that are open or in doubt.
    fn take_unfinished(&mut self, offsets: Range<i64>) -> (Vec<Range<i64>>, Vec<Range<i64>>) {
        for offsets in take(&mut self.in_doubt, offsets.clone()).0 {
            insert(&mut self.open, offsets);
        }
        take(&mut self.open, offsets)
    }
}

/// Removes offsets. Returns those that the queue had, and the others.
fn take(
    queue: &mut BenchOffsetRangeQueue,
    offsets: Range<i64>,
) -> (Vec<Range<i64>>, Vec<Range<i64>>) {
    let (mut found, mut missing) = (Vec::new(), Vec::new());
    queue.take(
        &BenchTimedOffsetRange::at(offsets, Nanos(0)),
        |part| match part {
            BenchOffsetRangeMatch::Found { wanted, .. } => found.push(wanted.offsets),
            BenchOffsetRangeMatch::Missing(wanted) => missing.push(wanted.offsets),
        },
    );
    (found, missing)
}

/// Returns the number of offsets.
fn insert(queue: &mut BenchOffsetRangeQueue, offsets: Range<i64>) -> u64 {
    let range = BenchTimedOffsetRange::at(offsets, Nanos(0));
    let records = range.records();
    queue.insert(range, ANY_SPAN);
    records
}

#[cfg(test)]
mod tests {
    use super::AcknowledgeType::{Accept, Release};
    use super::*;

    /// Accepted, redelivered, duplicated and unconfirmed records.
    fn settled(ledger: &ShareLedger) -> [u64; 4] {
        let mut all = BenchRecordAccounting::default();
        ledger.settle(&mut all);
        [
            all.accepted,
            all.redelivered,
            all.duplicated,
            all.unconfirmed,
        ]
    }

    #[test]
    fn only_a_delivery_after_the_confirmation_is_a_duplicate() {
        let mut ledger = ShareLedger::default();
        ledger.deliver(2..7);
        ledger.confirm(2..4, Accept);
        ledger.confirm(4..7, Release);
        assert!(ledger.has_open_records());
        assert_eq!(ledger.deliver(0..9), [0..2, 7..9]);
        ledger.confirm(0..9, Accept);
        assert_eq!(settled(&ledger), [9, 3, 2, 0]);
    }

    #[test]
    fn a_record_in_doubt_is_not_awaited_and_may_return() {
        let mut ledger = ShareLedger::default();
        ledger.deliver(0..5);
        ledger.doubt(0..5, Accept);
        assert!(!ledger.has_open_records());
        assert!(ledger.deliver(0..2).is_empty());
        ledger.confirm(0..2, Accept);
        assert_eq!(settled(&ledger), [2, 2, 0, 3]);
    }
}
