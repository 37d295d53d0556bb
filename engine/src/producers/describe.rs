//! The producer states that tools can list (KIP-664).

use crate::log::Log;
use crate::producers::entry::ProducerStateEntry;
use protocol::ids::{Offset, ProducerEpoch, ProducerId, TimestampMs};

/// A producer with state in the log.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct ActiveProducer {
    /// Id of the producer.
    pub id: ProducerId,
    /// Latest epoch.
    pub epoch: ProducerEpoch,
    /// The sequence number of its last record, -1 if none is known.
    pub last_sequence: i32,
    /// Timestamp of its last batch or marker.
    pub last_timestamp: TimestampMs,
    /// Epoch of the transaction coordinator that wrote its last marker, -1 if none did.
    pub coordinator_epoch: i32,
    /// First offset of its open transaction.
    pub transaction_start: Option<Offset>,
}

impl Log {
    /// Whether the log has state of a producer, and so checks its sequence numbers.
    pub fn knows_producer(&self, id: ProducerId) -> bool {
        self.producers.contains(id)
    }

    /// The producers with state in the log, in arbitrary order.
    pub fn active_producers(&self) -> impl ExactSizeIterator<Item = ActiveProducer> {
        self.producers
            .iter()
            .map(|(id, entry)| ActiveProducer::of(id, entry))
    }
}

impl ActiveProducer {
    pub(crate) fn of(id: ProducerId, entry: &ProducerStateEntry) -> Self {
        Self {
            id,
            epoch: entry.epoch,
            last_sequence: entry.last_sequence(),
            last_timestamp: entry.last_timestamp,
            coordinator_epoch: entry.coordinator_epoch,
            transaction_start: entry.transaction_start,
        }
    }
}
