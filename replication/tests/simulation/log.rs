//! A replica's log in memory: one record for each offset, and the start of each leader epoch, as the engine
//! keeps them.

use std::ops::Range;

use protocol::ids::{LeaderEpoch, Offset};
use replication::EpochEnd;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Record {
    pub epoch: LeaderEpoch,
    /// Distinguishes it from all others.
    pub id: u64,
}

#[derive(Clone, Debug, Default)]
pub struct Log {
    start: Offset,
    records: Vec<Record>,
    /// Epochs and start offsets both increase.
    epochs: Vec<(LeaderEpoch, Offset)>,
    /// The log has message format 0 or 1, and `epochs` stays empty.
    has_old_format: bool,
    /// The ends to which the log was cut.
    cuts: Vec<Offset>,
}

impl Log {
    pub fn append(&mut self, record: Record) {
        self.begin_epoch(record.epoch);
        self.records.push(record);
    }

    /// A leader's epoch begins at the end of the log, or it is known already.
    pub fn begin_epoch(&mut self, epoch: LeaderEpoch) {
        if self.has_old_format || self.last_epoch() == epoch {
            return;
        }
        let end = self.end();
        let contradicts = |(known, start): &(LeaderEpoch, Offset)| *known >= epoch || *start >= end;
        while self.epochs.last().is_some_and(contradicts) {
            self.epochs.pop();
        }
        self.epochs.push((epoch, end));
    }

    /// From now on the log has no leader epochs.
    pub fn use_old_format(&mut self) {
        self.has_old_format = true;
        self.epochs.clear();
    }

    pub fn truncate(&mut self, end: Offset) {
        let count = (end - self.start).max(0) as usize;
        if count < self.records.len() {
            self.cuts.push(end);
        }
        self.records.truncate(count);
        while self.epochs.last().is_some_and(|(_, start)| *start >= end) {
            self.epochs.pop();
        }
    }

    /// Removes all records, and continues at `start`.
    pub fn begin_at(&mut self, start: Offset) {
        self.cuts.push(Offset::ZERO);
        self.records.clear();
        self.epochs.clear();
        self.start = start;
    }

    /// Replaces all records by those of another log.
    pub fn replace(&mut self, other: Log) {
        self.cuts.push(Offset::ZERO);
        (self.start, self.records, self.epochs) = (other.start, other.records, other.epochs);
    }

    /// Removes the records before `start`, which is in the log.
    pub fn delete_before(&mut self, start: Offset) {
        if start <= self.start {
            return;
        }
        self.records.drain(..(start - self.start) as usize);
        self.start = start;
        let after = self.epochs.partition_point(|(_, begin)| *begin <= start);
        if let Some(last) = after.checked_sub(1) {
            self.epochs[last].1 = start;
            self.epochs.drain(..last);
        }
    }

    pub fn start(&self) -> Offset {
        self.start
    }

    pub fn end(&self) -> Offset {
        self.start + self.records.len() as i64
    }

    pub fn range(&self) -> Range<Offset> {
        self.start..self.end()
    }

    pub fn last_epoch(&self) -> LeaderEpoch {
        self.epochs.last().map_or(LeaderEpoch::NONE, |last| last.0)
    }

    pub fn epoch_of_last_record(&self) -> Option<LeaderEpoch> {
        self.records.last().map(|record| record.epoch)
    }

    /// The largest epoch up to `epoch`, or `epoch` itself before all others, and where its records end. None
    /// if it is above all.
    pub fn end_of_epoch(&self, epoch: LeaderEpoch) -> Option<EpochEnd> {
        if epoch >= self.last_epoch() {
            let end = self.end();
            return (epoch == self.last_epoch()).then_some(EpochEnd { epoch, end });
        }
        let after = self.epochs.partition_point(|(known, _)| *known <= epoch);
        let found = after.checked_sub(1).map(|last| self.epochs[last].0);
        Some(EpochEnd {
            epoch: found.unwrap_or(epoch),
            end: self.epochs[after].1,
        })
    }

    /// The records in `range`, as far as there are any.
    pub fn read(&self, range: Range<Offset>) -> &[Record] {
        let from = (range.start - self.start).max(0) as usize;
        let to = ((range.end - self.start).max(0) as usize).min(self.records.len());
        self.records.get(from..to).unwrap_or(&[])
    }

    /// The ends to which the log was cut so far.
    pub fn cuts(&self) -> &[Offset] {
        &self.cuts
    }
}
