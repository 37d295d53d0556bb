//! Rejects appends with acks=all unless this node leads with `min.insync.replicas` in sync. A producer's
//! following batches get the same error.
//!
//! An idempotent producer has several batches in flight. If this node is elected or a replica rejoins between
//! two of them, the first is rejected and the second is out of sequence. After OUT_OF_ORDER_SEQUENCE_NUMBER,
//! librdkafka sends all unacknowledged records again in a new producer epoch, which duplicates those that
//! were stored. The second batch therefore gets the error of the first, and both are sent again unchanged.

use std::time::{Duration, Instant};

use engine::append::AppendError;
use logging::rate_limit::LineLimit;
use protocol::error::ErrorCode;
use protocol::topic_name::{CONSUMER_OFFSETS, SHARE_GROUP_STATE, TRANSACTION_STATE};
use replication::Leader;

use super::{AppendOutcome, Partition, PartitionState, kafka_error};

/// The default `request.timeout.ms` of producers: a rejection may wait this long behind other responses.
pub(super) const REMEMBERED_FOR: Duration = Duration::from_secs(30);

#[derive(Debug, Clone, Copy)]
pub(super) struct LastAppendRejection {
    error: ErrorCode,
    at: Instant,
}

impl Partition {
    /// Rejects an append unless this node leads with at least `min.insync.replicas` in sync.
    pub fn require_in_sync(&self) -> Result<(), ErrorCode> {
        let in_sync = self.leader().and_then(|leader| {
            let in_sync = leader.require_in_sync();
            in_sync.inspect_err(|_| self.log_too_few(&leader))
        });
        in_sync.inspect_err(|&error| self.on_rejected(error))
    }

    /// Records that an append was rejected before it reached the log.
    pub fn on_rejected(&self, error: ErrorCode) {
        let at = ring::timer::now();
        self.state.borrow_mut().rejection = Some(LastAppendRejection { error, at });
    }

    fn log_too_few(&self, leader: &Leader) {
        static OF_TOPICS: LineLimit = LineLimit::few();
        static OF_COORDINATORS: LineLimit = LineLimit::few();
        let (lines, rejected) = match &*self.topic {
            CONSUMER_OFFSETS => (&OF_COORDINATORS, "groups cannot form or commit offsets"),
            SHARE_GROUP_STATE => (&OF_COORDINATORS, "share groups cannot acknowledge records"),
            TRANSACTION_STATE => (&OF_COORDINATORS, "transactions cannot begin or end"),
            _ => (&OF_TOPICS, "writes with acks=all are refused"),
        };
        if let Some(more) = lines.due(&self.topic) {
            tracing::warn!(
                partition = %self.name(),
                isr = ?leader.isr().iter().map(|id| id.0).collect::<Vec<_>>(),
                "{rejected} (NOT_ENOUGH_REPLICAS): fewer replicas are in sync than min.insync.replicas={}. \
                 Start the missing brokers, or lower that setting{more}",
                leader.min_insync_replicas()
            );
        }
    }
}

impl PartitionState {
    /// The outcome of an append that the log did not store.
    pub(super) fn outcome_of(&self, error: &AppendError, now: Instant) -> AppendOutcome {
        match (error, self.rejection) {
            (AppendError::OutOfOrderSequence { .. }, Some(rejection))
                if now < rejection.at + REMEMBERED_FOR =>
            {
                AppendOutcome::rejected(rejection.error)
            }
            _ => kafka_error::of_append(error),
        }
    }
}
