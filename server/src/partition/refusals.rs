//! Refuses appends with acks=all while this node cannot commit them, and the batches that were sent behind those.
//!
//! An idempotent producer has several batches on their way. If an election or a replica's return falls between
//! two of them, the first is refused and the second is out of sequence. After OUT_OF_ORDER_SEQUENCE_NUMBER,
//! librdkafka sends all unanswered records again in a new producer epoch, which duplicates those that were
//! stored. The second batch therefore gets the error of the first, and both are sent again unchanged.

use std::time::{Duration, Instant};

use engine::append::AppendError;
use protocol::error::ErrorCode;

use super::{AppendOutcome, Partition, State, kafka_error};

/// The default `request.timeout.ms` of producers: a refusal may wait this long behind other answers.
pub(super) const REMEMBERED_FOR: Duration = Duration::from_secs(30);

/// The last refusal of a partition.
#[derive(Debug, Clone, Copy)]
pub(super) struct Refusal {
    error: ErrorCode,
    at: Instant,
}

impl Partition {
    /// Refuses an append unless this node leads with at least `min.insync.replicas` in sync.
    pub fn require_in_sync(&self) -> Result<(), ErrorCode> {
        let in_sync = self.leader().and_then(|leader| leader.require_in_sync());
        in_sync.inspect_err(|&error| {
            let at = ring::timer::now();
            self.state.borrow_mut().refusal = Some(Refusal { error, at });
        })
    }
}

impl State {
    /// The answer to an append that the log did not store.
    pub(super) fn outcome_of(&self, error: &AppendError, now: Instant) -> AppendOutcome {
        match (error, self.refusal) {
            (AppendError::OutOfOrderSequence { .. }, Some(refusal))
                if now < refusal.at + REMEMBERED_FOR =>
            {
                AppendOutcome::refused(refusal.error)
            }
            _ => kafka_error::of_append(error),
        }
    }
}
