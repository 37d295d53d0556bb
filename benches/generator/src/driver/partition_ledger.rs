//! Matches the acknowledged offsets of a partition with those that each group receives.
//!
//! That gives the end-to-end latencies and finds losses, without a mark in the records. A consumer may receive a
//! batch before its producer reads the acknowledgement, so either one waits here for the other.

use std::ops::Range;

use super::offset_ranges::{
    ANY_SPAN, BenchOffsetRangeMatch, BenchOffsetRangeQueue, BenchTimedOffsetRange,
};
use super::plan::{BenchGroupPlan, BenchGroupRead};
use super::share_ledger::ShareLedger;
use crate::clock::Nanos;
use crate::latency::LatencyHistogram;
use crate::results::BenchRecordAccounting;

/// A group that is further behind gets one range for several batches, which bounds the memory.
const EXACT_TIMES_WITHIN: Nanos = Nanos(1_000_000_000);
/// Such a range spans at most the group's lag in time divided by this. That limits the error of a latency.
const LAG_PER_SPAN: u64 = 100;
/// Each transaction marker begins a new range. Older offsets are checked only by the groups.
const LOG_RANGES_MAX: usize = 256;

/// Whether `read_committed` consumers get an acknowledged batch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum BenchBatchOutcome {
    /// It is outside of transactions, or in a committed one.
    Committed,
    Aborted,
}

/// What became of the records of one partition.
pub struct BenchPartitionLedger {
    acknowledged: BenchOffsetRangeQueue,
    /// The number of offsets that were acknowledged again for other records.
    overwritten: u64,
    /// With acks=0 there are no offsets, and this is the number of sent records.
    sent_without_offsets: Option<u64>,
    groups: Vec<BenchGroupPartitionLedger>,
}

/// Invariant: `unread` is at or above `position`, and `unacknowledged` below it. A share group reads in no order, so
/// its position moves only after the run.
struct BenchGroupPartitionLedger {
    is_at_tail: bool,
    is_read_committed: bool,
    has_caught_up: bool,
    /// The offset after the last one that a member received or skipped.
    position: i64,
    /// With the times at which latencies start.
    unread: BenchOffsetRangeQueue,
    /// With the times of their receipt.
    unacknowledged: BenchOffsetRangeQueue,
    received: u64,
    received_again: u64,
    skipped: u64,
    shared: Option<Box<ShareLedger>>,
}

impl BenchPartitionLedger {
    pub fn new(first_offset: i64, groups: &[BenchGroupPlan], acks: i16) -> Self {
        let group = |plan: &BenchGroupPlan| BenchGroupPartitionLedger {
            is_at_tail: plan.read == BenchGroupRead::Tail,
            is_read_committed: plan.is_read_committed,
            has_caught_up: false,
            position: first_offset,
            unread: BenchOffsetRangeQueue::default(),
            unacknowledged: BenchOffsetRangeQueue::default(),
            received: 0,
            received_again: 0,
            skipped: 0,
            shared: None,
        };
        Self {
            acknowledged: BenchOffsetRangeQueue::default(),
            overwritten: 0,
            sent_without_offsets: (acks == 0).then_some(0),
            groups: groups.iter().map(group).collect(),
        }
    }

    /// Enters a batch whose outcome is final.
    pub fn acknowledge(
        &mut self,
        batch: &BenchTimedOffsetRange,
        outcome: BenchBatchOutcome,
        end_to_end: &mut LatencyHistogram,
    ) {
        if let Some(sent) = &mut self.sent_without_offsets {
            *sent += batch.records();
            return;
        }
        self.acknowledged.take(batch, |part| match part {
            BenchOffsetRangeMatch::Found { wanted, .. } => self.overwritten += wanted.records(),
            BenchOffsetRangeMatch::Missing(new) => {
                for group in &mut self.groups {
                    if outcome == BenchBatchOutcome::Committed || !group.is_read_committed {
                        group.acknowledge(&new, end_to_end);
                    }
                }
            }
        });
        let untimed = BenchTimedOffsetRange::at(batch.offsets.clone(), Nanos(0));
        self.acknowledged.insert(untimed, ANY_SPAN);
        self.acknowledged.keep_last(LOG_RANGES_MAX);
    }

    /// Enters records that a member of a group received at `now`.
    pub fn receive(
        &mut self,
        group: usize,
        offsets: Range<i64>,
        now: Nanos,
        end_to_end: &mut LatencyHistogram,
    ) {
        self.skip_to(group, offsets.start);
        let group = &mut self.groups[group];
        group.received_again += group.position.min(offsets.end).abs_diff(offsets.start);
        if offsets.end <= group.position {
            return;
        }
        let new = BenchTimedOffsetRange::at(group.position..offsets.end, now);
        group.position = offsets.end;
        group.received += new.records();
        if self.sent_without_offsets.is_none() {
            group.receive(&new, end_to_end);
        }
    }

    /// Like `receive`, for a share group. Returns the number of records whose first delivery this is.
    pub fn deliver(
        &mut self,
        group: usize,
        offsets: Range<i64>,
        now: Nanos,
        end_to_end: &mut LatencyHistogram,
    ) -> u64 {
        let first = self.shared(group).deliver(offsets);
        let group = &mut self.groups[group];
        let before = group.received;
        for new in first
            .into_iter()
            .map(|it| BenchTimedOffsetRange::at(it, now))
        {
            group.received += new.records();
            if self.sent_without_offsets.is_none() {
                group.received_again += group.unacknowledged.remove(new.offsets.clone());
                group.receive(&new, end_to_end);
            }
        }
        group.received - before
    }

    /// The records that a share group has received.
    pub fn shared(&mut self, group: usize) -> &mut ShareLedger {
        self.groups[group].shared.get_or_insert_default()
    }

    /// Notes that a group goes on at `offset`. Records before it that it should have received are lost.
    pub fn skip_to(&mut self, group: usize, offset: i64) {
        let group = &mut self.groups[group];
        if offset > group.position {
            group.skipped += group.unread.remove(group.position..offset);
            group.position = offset;
        }
    }

    /// Notes that a group is at the end of the log, and returns whether this is the first time.
    pub fn catch_up(&mut self, group: usize) -> bool {
        !std::mem::replace(&mut self.groups[group].has_caught_up, true)
    }

    /// Adds the losses, duplicates and unread records at the end of a run. `log_end` is the partition's end
    /// offset, if it is known.
    pub fn settle(&mut self, log_end: Option<i64>, accounting: &mut BenchRecordAccounting) {
        let beyond = log_end.unwrap_or(i64::MAX)..i64::MAX;
        if self.groups.is_empty() {
            accounting.lost += self.overwritten + self.acknowledged.remove(beyond.clone());
        }
        for group in &mut self.groups {
            let truncated = group.unread.remove(beyond.clone());
            accounting.lost += self.overwritten + group.skipped + truncated;
            accounting.duplicated += group.received_again;
            if let Some(shared) = &group.shared {
                shared.settle(accounting);
            }
        }
        accounting.unread += self.lag(|_| true);
    }

    pub fn is_drained(&self) -> bool {
        let mut shared = self.groups.iter().flat_map(|it| &it.shared);
        self.lag(|_| true) == 0 && !shared.any(|it| it.has_open_records())
    }

    pub fn position(&self, group: usize) -> i64 {
        self.groups[group].position
    }

    /// The offset after the highest acknowledged one.
    pub fn acknowledged_end(&self) -> Option<i64> {
        self.acknowledged.end()
    }

    /// The records that groups received and that no acknowledgement has named. Once all batches are acknowledged,
    /// these are the copies that retries have written.
    pub fn received_without_acknowledgement(&self) -> u64 {
        let groups = self.groups.iter();
        groups.map(|group| group.unacknowledged.records()).sum()
    }

    /// The records that the selected groups have yet to read.
    pub fn lag(&self, is_selected: impl Fn(usize) -> bool) -> u64 {
        let lag = |group: &BenchGroupPartitionLedger| match self.sent_without_offsets {
            Some(sent) => sent.saturating_sub(group.received),
            None => group.unread.records(),
        };
        let selected = (0..self.groups.len()).filter(|group| is_selected(*group));
        selected.map(|group| lag(&self.groups[group])).sum()
    }
}

impl BenchGroupPartitionLedger {
    fn acknowledge(&mut self, batch: &BenchTimedOffsetRange, end_to_end: &mut LatencyHistogram) {
        let span_max = self.span_max(batch.first_time());
        self.unacknowledged.take(batch, |part| match part {
            BenchOffsetRangeMatch::Found { wanted, queued } if self.is_at_tail => {
                wanted.record_latencies(queued.first_time(), end_to_end);
            }
            BenchOffsetRangeMatch::Found { .. } => {}
            BenchOffsetRangeMatch::Missing(unread) => self.unread.insert(unread, span_max),
        });
        if batch.offsets.start < self.position {
            self.skipped += self.unread.remove(batch.offsets.start..self.position);
        }
    }

    fn receive(&mut self, new: &BenchTimedOffsetRange, end_to_end: &mut LatencyHistogram) {
        self.unread.take(new, |part| match part {
            BenchOffsetRangeMatch::Found { queued, .. } if self.is_at_tail => {
                queued.record_latencies(new.first_time(), end_to_end);
            }
            BenchOffsetRangeMatch::Found { .. } => {}
            BenchOffsetRangeMatch::Missing(early) => self.unacknowledged.insert(early, Nanos(0)),
        });
    }

    fn span_max(&self, newest: Nanos) -> Nanos {
        match newest.since(self.unread.first_time().unwrap_or(newest)) {
            _ if !self.is_at_tail => ANY_SPAN,
            lag if lag > EXACT_TIMES_WITHIN => Nanos(lag.0 / LAG_PER_SPAN),
            _ => Nanos(0),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use BenchBatchOutcome::{Aborted, Committed};

    fn ledger(groups: usize) -> (BenchPartitionLedger, LatencyHistogram) {
        let groups = vec![BenchGroupPlan::default(); groups];
        (BenchPartitionLedger::new(0, &groups, 1), Default::default())
    }

    fn sent(offsets: Range<i64>, time: u64) -> BenchTimedOffsetRange {
        BenchTimedOffsetRange::at(offsets, Nanos(time))
    }

    /// Lost, duplicated and unread records.
    fn settled(mut ledger: BenchPartitionLedger, log_end: i64) -> (u64, u64, u64) {
        let mut all = BenchRecordAccounting::default();
        ledger.settle(Some(log_end), &mut all);
        let copies = ledger.received_without_acknowledgement();
        (all.lost, all.duplicated + copies, all.unread)
    }

    #[test]
    fn latencies_do_not_depend_on_which_side_comes_first() {
        let (mut ledger, mut latencies) = ledger(2);
        ledger.receive(0, 0..5, Nanos(130), &mut latencies);
        ledger.acknowledge(&sent(0..5, 100), Committed, &mut latencies);
        assert_eq!(ledger.lag(|_| true), 5);
        ledger.receive(1, 0..5, Nanos(170), &mut latencies);
        let recorded: Vec<_> = latencies.recorded().collect();
        assert_eq!(recorded, [(Nanos(30), 5), (Nanos(70), 5)]);
        assert_eq!(settled(ledger, 5), (0, 0, 0));
    }

    #[test]
    fn skipped_records_are_lost_whenever_they_are_acknowledged() {
        let (mut ledger, mut latencies) = ledger(1);
        ledger.acknowledge(&sent(0..3, 1), Committed, &mut latencies);
        ledger.receive(0, 10..12, Nanos(2), &mut latencies);
        ledger.acknowledge(&sent(3..20, 1), Committed, &mut latencies);
        assert_eq!(settled(ledger, 20), (10, 0, 8));
    }

    #[test]
    fn a_share_group_loses_only_what_its_start_has_passed() {
        let (mut ledger, mut latencies) = ledger(1);
        ledger.deliver(0, 8..10, Nanos(2), &mut latencies);
        ledger.acknowledge(&sent(0..10, 1), Committed, &mut latencies);
        ledger.deliver(0, 0..3, Nanos(2), &mut latencies);
        ledger.skip_to(0, 5);
        assert_eq!(settled(ledger, 10), (2, 0, 3));
    }

    #[test]
    fn a_truncated_log_is_a_loss_with_and_without_groups() {
        for (groups, expected) in [(0, (7, 0, 0)), (1, (7, 0, 7))] {
            let (mut ledger, mut latencies) = ledger(groups);
            ledger.acknowledge(&sent(0..10, 1), Committed, &mut latencies);
            // A new leader had 3 of these records, and appends 4 others.
            ledger.acknowledge(&sent(3..7, 2), Committed, &mut latencies);
            assert_eq!(settled(ledger, 7), expected);
        }
    }

    #[test]
    fn copies_and_second_reads_are_duplicates() {
        let (mut ledger, mut latencies) = ledger(1);
        ledger.acknowledge(&sent(4..8, 1), Committed, &mut latencies);
        ledger.receive(0, 0..8, Nanos(2), &mut latencies);
        ledger.receive(0, 6..8, Nanos(3), &mut latencies);
        assert_eq!(latencies.summary().count, 4);
        assert_eq!(settled(ledger, 8), (0, 6, 0));
    }

    #[test]
    fn only_read_uncommitted_groups_must_read_aborted_records() {
        let groups = [true, false].map(|is_read_committed| BenchGroupPlan {
            is_read_committed,
            ..BenchGroupPlan::default()
        });
        let mut ledger = BenchPartitionLedger::new(0, &groups, -1);
        ledger.acknowledge(&sent(0..4, 1), Aborted, &mut LatencyHistogram::default());
        assert_eq!([0, 1].map(|group| ledger.lag(|it| it == group)), [0, 4]);
    }

    #[test]
    fn a_group_far_behind_needs_few_ranges_and_keeps_its_latencies() {
        let (mut ledger, mut latencies) = ledger(1);
        for millis in 0..50_000 {
            let batch = sent(millis..millis + 1, millis as u64 * 1_000_000);
            ledger.acknowledge(&batch, Committed, &mut latencies);
        }
        assert!(ledger.groups[0].unread.ranges() < 1500);
        ledger.receive(0, 0..50_000, Nanos::from_seconds(50.0), &mut latencies);
        let summary = latencies.summary();
        assert_eq!(summary.count, 50_000);
        assert!((summary.p90_ns.seconds() - 45.0).abs() < 0.1, "{summary}");
    }
}
