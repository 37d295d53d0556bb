//! Refuses appends with acks=all while this node cannot commit them, and the batches that were sent behind those.
//!
//! An idempotent producer has several batches on their way. If an election or a replica's return falls between
//! two of them, the first is refused and the second is out of sequence. After OUT_OF_ORDER_SEQUENCE_NUMBER,
//! librdkafka sends all unanswered records again in a new producer epoch, which duplicates those that were
//! stored. The second batch therefore gets the error of the first, and both are sent again unchanged.
//!
//! A log accepts any sequence number of a producer that it does not know. If the refused batch was the producer's
//! first, the second would be stored, and the first never: librdkafka then reports it as delivered.

use std::time::{Duration, Instant};

use engine::append::AppendError;
use protocol::batch::BatchHeader;
use protocol::error::ErrorCode;
use protocol::ids::{ProducerEpoch, ProducerId};

use super::{AppendOutcome, Partition, State, kafka_error};

/// The default `request.timeout.ms` of producers: a refusal may wait this long behind other answers.
pub(super) const REMEMBERED_FOR: Duration = Duration::from_secs(30);
/// The number of producers whose refused first batch a partition remembers.
const FIRST_BATCHES_MAX: usize = 256;

/// What a partition has refused lately.
#[derive(Debug, Default)]
pub(super) struct Refusals {
    last: Option<Refusal>,
    /// The producers whose first batch was refused and has not been accepted since.
    first_batches: Vec<(ProducerId, ProducerEpoch)>,
}

#[derive(Debug, Clone, Copy)]
struct Refusal {
    error: ErrorCode,
    at: Instant,
}

impl Partition {
    /// Refuses an append unless this node leads with at least `min.insync.replicas` in sync.
    pub fn require_in_sync(&self) -> Result<(), ErrorCode> {
        let in_sync = self.leader().and_then(|leader| leader.require_in_sync());
        in_sync.inspect_err(|&error| {
            let at = ring::timer::now();
            self.state.borrow_mut().refusals.last = Some(Refusal { error, at });
        })
    }

    /// Like [`Partition::require_in_sync`], and also refuses `batches` if they would overtake their producer's
    /// first batch.
    pub fn require_committable(&self, batches: &[u8]) -> Result<(), ErrorCode> {
        let in_sync = self.require_in_sync();
        let State { refusals, log, .. } = &mut *self.state.borrow_mut();
        if in_sync.is_ok() && refusals.first_batches.is_empty() {
            return Ok(());
        }
        let Some(error) = refusals.recent(ring::timer::now()) else {
            *refusals = Refusals::default();
            return in_sync;
        };
        let Ok(header) = BatchHeader::parse(batches) else {
            return in_sync;
        };
        let producer = (header.producer_id, header.producer_epoch);
        let refused = &mut refusals.first_batches;
        if header.base_sequence == 0 {
            refused.retain(|it| *it != producer);
            if in_sync.is_err() {
                refused.truncate(FIRST_BATCHES_MAX - 1);
                refused.insert(0, producer);
            }
        } else if refused.contains(&producer) {
            let mut known = log.iter().flat_map(|log| log.active_producers());
            if !known.any(|it| it.id == header.producer_id) {
                return Err(error);
            }
            // Another leader has stored the first batch, or the log checks the sequence itself.
            refused.retain(|it| *it != producer);
        }
        in_sync
    }
}

impl Refusals {
    fn recent(&self, now: Instant) -> Option<ErrorCode> {
        let last = self.last.filter(|last| now < last.at + REMEMBERED_FOR);
        last.map(|last| last.error)
    }
}

impl State {
    /// The answer to an append that the log did not store.
    pub(super) fn outcome_of(&self, error: &AppendError, now: Instant) -> AppendOutcome {
        match (error, self.refusals.recent(now)) {
            (AppendError::OutOfOrderSequence { .. }, Some(error)) => AppendOutcome::refused(error),
            _ => kafka_error::of_append(error),
        }
    }
}
