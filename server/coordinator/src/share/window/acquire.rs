//! Chooses the records of a ShareFetch among the batches of the log, and locks them.

use std::ops::{ControlFlow, Range};
use std::sync::Arc;

use protocol::ids::Offset;

use super::{Status, WIDTH_MAX, Window};
use crate::time::CoordinatorMonotonicMs;

/// How strict `MaxRecords` is (KIP-1206).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Mode {
    /// It is exceeded up to the end of a batch. A returned range ends with the batch that gives it this many records.
    Batches(i32),
    /// It is exact.
    RecordLimit,
}

/// What a member asks for.
#[derive(Clone, Debug)]
pub struct Demand {
    /// Its id.
    pub member: Arc<str>,
    /// `MaxRecords`, less what other partitions have given.
    pub records_max: i64,
    /// `ShareAcquireMode`.
    pub mode: Mode,
}

/// A batch of the log.
#[derive(Clone, Debug)]
pub struct Batch {
    /// Compaction may have removed some of them.
    pub offsets: Range<Offset>,
    /// False for a marker, an empty batch, and aborted records with read_committed.
    pub is_deliverable: bool,
}

/// Records that a member has acquired.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Acquired {
    /// Their offsets.
    pub offsets: Range<Offset>,
    /// Their deliveries, with this one.
    pub count: i16,
}

/// The choice so far.
#[derive(Default)]
struct Choice {
    ranges: Vec<Acquired>,
    records: i64,
    /// Set once a record that has often failed is chosen: the records of the whole choice.
    throttled_to: Option<i64>,
}

impl Window {
    /// Where a fetch begins to read; `None` while the window is full.
    pub fn next_offset(&mut self) -> Option<Offset> {
        Some(self.first_available()).filter(|it| *it < self.limit())
    }

    /// How many offsets from `from` on a fetch has to look at for `records` available ones.
    pub fn reach(&self, from: Offset, records: i64) -> i64 {
        let mut missing = records;
        for (offsets, ..) in self.available_in(from..self.limit()) {
            if offsets.end - offsets.start >= missing {
                return offsets.start - from + missing;
            }
            missing -= offsets.end - offsets.start;
        }
        self.limit() - from
    }

    /// Takes the consecutive `batches` that a read at `from` has found. Offsets without a deliverable batch are archived.
    pub fn acquire(
        &mut self,
        now: CoordinatorMonotonicMs,
        demand: &Demand,
        from: Offset,
        batches: &[Batch],
    ) -> Vec<Acquired> {
        let (mut choice, mut at) = (Choice::default(), from);
        for batch in batches {
            if at >= self.limit() || choice.records >= demand.records_max {
                break;
            }
            let Range { start, end } = batch.offsets;
            let start = if batch.is_deliverable {
                start.max(at)
            } else {
                end
            };
            self.archive(at..start);
            at = at.max(end);
            // The window ends with a batch.
            if start < self.limit() && self.limit() < end {
                self.split_at(end.min(self.ahead(WIDTH_MAX)));
            }
            if self.choose(&mut choice, demand, start..end).is_break() {
                break;
            }
        }
        let until = now + self.rules.lock_ms.into();
        for Acquired { offsets, count } in &choice.ranges {
            self.change(offsets.clone(), |run| {
                assert_eq!(run.status, Status::Available, "acquiring {offsets:?}");
                if run.count == 0 {
                    run.span = offsets.end - offsets.start;
                }
                run.count = *count;
                Some(Status::Acquired(demand.member.clone(), until))
            });
        }
        choice.ranges
    }

    /// Adds the available records of one batch.
    ///
    /// From half the delivery limit on ever fewer records go out together, and none with a record's last attempt. So a record on
    /// which consumers crash does not use up the attempts of its neighbours.
    fn choose(
        &self,
        choice: &mut Choice,
        demand: &Demand,
        batch: Range<Offset>,
    ) -> ControlFlow<()> {
        let (records_max, range_records) = match demand.mode {
            Mode::Batches(size) => (i64::MAX, size.into()),
            Mode::RecordLimit => (demand.records_max, i64::MAX),
        };
        let limit = self.rules.delivery_limit;
        // With a limit of 2, the second delivery is the last attempt.
        let throttled_from = (limit + 1) / 2;
        for (offsets, count, span) in self.available_in(batch.start..batch.end.min(self.limit())) {
            if count >= throttled_from {
                let is_last = count >= limit - 1;
                if choice.records > 0 && (is_last || choice.throttled_to.is_none()) {
                    return ControlFlow::Break(());
                }
                let records = if is_last {
                    1
                } else {
                    span >> (count - throttled_from + 1).min(62)
                };
                choice.throttled_to.get_or_insert(records.max(1));
            } else if choice.throttled_to.is_some() {
                return ControlFlow::Break(());
            }
            let left = records_max.min(choice.throttled_to.unwrap_or(i64::MAX)) - choice.records;
            let taken = left.min(offsets.end - offsets.start);
            let (offsets, count) = (
                offsets.start..offsets.start + taken,
                count.saturating_add(1),
            );
            let continues = |it: &&mut Acquired| {
                let is_full = offsets.start == batch.start
                    && it.offsets.end - it.offsets.start >= range_records;
                (it.offsets.end, it.count) == (offsets.start, count) && !is_full
            };
            match choice.ranges.last_mut().filter(continues) {
                Some(last) => last.offsets.end = offsets.end,
                None => choice.ranges.push(Acquired { offsets, count }),
            }
            choice.records += taken;
            if taken == left {
                return ControlFlow::Break(());
            }
        }
        ControlFlow::Continue(())
    }

    /// The available parts of `offsets`, also beyond the end, with their counts and spans.
    fn available_in(
        &self,
        offsets: Range<Offset>,
    ) -> impl Iterator<Item = (Range<Offset>, i16, i64)> {
        let beyond = offsets.start.max(self.end)..offsets.end;
        let runs = self
            .runs_in(offsets)
            .filter(|(_, run)| run.status == Status::Available);
        runs.map(|(overlap, run)| (overlap, run.count, run.span))
            .chain((!beyond.is_empty()).then_some((beyond, 0, 0)))
    }

    /// No fetch begins here or later. Records inside the window are delivered again even if it is too wide.
    fn limit(&self) -> Offset {
        self.ahead(self.rules.locks_max.into())
            .max(self.end)
            .min(self.ahead(WIDTH_MAX))
    }

    /// An operator may have set any start offset.
    fn ahead(&self, records: i64) -> Offset {
        Offset(self.start.0.saturating_add(records))
    }
}
