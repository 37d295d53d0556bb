//! Deletes the records below an offset (DeleteRecords, KIP-107). The request completes when every replica has
//! deleted them.

use std::rc::Rc;
use std::time::Instant;

use engine::log::Log;
use logging::rate_limit::LineLimit;
use protocol::error::ErrorCode;
use protocol::ids::Offset;

use super::advance_high_watermark::Completed;
use super::{Partition, PartitionState};
use crate::partition::result_collector::ResultCollector;

/// The value that means the high watermark in a request.
const HIGH_WATERMARK: Offset = Offset(-1);

/// One partition of a DeleteRecords request that waits for the other replicas.
pub struct DelayedDeleteRecords {
    /// When the wait ends with REQUEST_TIMED_OUT.
    pub deadline: Instant,
    /// The low watermarks of the request.
    pub gather: Rc<ResultCollector<Result<Offset, ErrorCode>>>,
    /// The index of this partition's low watermark.
    pub slot: usize,
}

/// The deletions that some replicas have not done yet, each with the first offset that is kept.
#[derive(Default)]
pub(super) struct DeleteRecordsPurgatory(Vec<(Offset, DelayedDeleteRecords)>);

impl Partition {
    /// Deletes the records below `before`, or below the high watermark if that is -1.
    pub fn delete_records(&self, before: Offset, wait: DelayedDeleteRecords) {
        let deleted = self.leader().map(|leader| leader.high_watermark());
        let deleted = deleted.and_then(|high_watermark| {
            self.with_log(|log| delete_before(log, before, high_watermark))?
        });
        match deleted {
            Err(error) => wait.gather.put(wait.slot, Err(error)),
            Ok(before) => self.update(|state, completed| {
                state.assert_offset_order();
                state.fetches.mark_changed();
                state.deletions.0.push((before, wait));
                state.finish_deletions(completed);
                self.watch_deadlines();
            }),
        }
    }

    /// Deletes committed records that the partition's coordinator no longer needs.
    pub fn prune(&self, before: Offset) {
        if self.leader().is_ok()
            && self.with_log(|log| !log.is_offline() && log.advance_log_start(before)) == Ok(true)
        {
            self.update(|state, _| {
                state.assert_offset_order();
                state.fetches.mark_changed();
            });
        }
    }
}

impl PartitionState {
    /// Completes the deletions that all replicas have done.
    pub(super) fn finish_deletions(&mut self, completed: &mut Completed) {
        let pending = &mut self.deletions.0;
        if pending.is_empty() {
            return;
        }
        let (Some(leader), Some(log)) = (self.role.leader(), self.log.get()) else {
            return;
        };
        let low_watermark = leader.low_watermark(log.log_start_offset());
        let done = pending.extract_if(.., |(before, _)| *before <= low_watermark);
        let done = done.map(|(_, wait)| (wait, Ok(low_watermark)));
        completed.deletions.extend(done);
    }
}

impl DeleteRecordsPurgatory {
    pub(super) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Ends the deletions that `is_over` selects with an error.
    pub(super) fn fail(
        &mut self,
        error: ErrorCode,
        is_over: impl Fn(&DelayedDeleteRecords) -> bool,
        completed: &mut Completed,
    ) {
        let over = self.0.extract_if(.., |(_, wait)| is_over(wait));
        let over = over.map(|(_, wait)| (wait, Err(error)));
        completed.deletions.extend(over);
    }
}

/// Returns the first offset that is kept.
fn delete_before(
    log: &mut Log,
    before: Offset,
    high_watermark: Offset,
) -> Result<Offset, ErrorCode> {
    if log.is_offline() {
        return Err(ErrorCode::KafkaStorageError);
    }
    if !log.config().cleanup.delete {
        return Err(ErrorCode::PolicyViolation);
    }
    let before = match before {
        HIGH_WATERMARK => high_watermark,
        offset => offset,
    };
    if before < Offset::ZERO || before > high_watermark {
        return Err(ErrorCode::OffsetOutOfRange);
    }
    static LINES: LineLimit = LineLimit::new(1000, 5);
    if log.advance_log_start(before)
        && let Some(more) = LINES.due(log.topic_partition())
    {
        let partition = log.topic_partition();
        tracing::info!(%partition, "deleted the records before offset {before} at a client's request (DeleteRecords){more}");
    }
    Ok(before)
}
