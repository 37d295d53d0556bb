//! Completes a decided transaction: every partition gets its marker, then the end is recorded.

use std::sync::Arc;

use protocol::error::ErrorCode;

use super::metadata::PendingTxnOperationKind;
use super::transactional_ids::{ActionAfterTxnTransition, TransactionCoordinator, TxnActions};
use super::{TxnCoordinatorEffect, TxnMarkerWriteAttemptId, TxnMarkersToWrite, TxnTopicPartition};
use crate::state_machine::CoordinatorAction;
use crate::time::CoordinatorTime;

/// The meaning of a partition's response to its marker.
enum TxnMarkerOutcome {
    /// The partition has the marker, or needs none.
    Done,
    /// The marker must be written again.
    Retry,
    /// The partition knows a newer producer or coordinator.
    Superseded,
}

impl TransactionCoordinator {
    /// Writes missing markers, or records the end if none is missing.
    pub(super) fn send_markers(
        &mut self,
        now: CoordinatorTime,
        id: &Arc<str>,
        out: &mut TxnActions,
    ) {
        let markers = TxnMarkerWriteAttemptId(self.next_id());
        let transaction = self.transactions.get_mut(id).expect("an existing id");
        let metadata = &transaction.metadata;
        let result = metadata.result().expect("a decided transaction");
        if metadata.partitions.is_empty() {
            let to = metadata.completed(now);
            return self.record(id.clone(), to, ActionAfterTxnTransition::Completed, out);
        }
        transaction.pending = Some(PendingTxnOperationKind::Markers);
        self.marking.insert(markers, id.clone());
        out.push(CoordinatorAction::Effect(
            TxnCoordinatorEffect::WriteMarkers(TxnMarkersToWrite {
                id: markers,
                producer: metadata.producer,
                result,
                version: metadata.version,
                coordinator_epoch: self.settings.coordinator_epoch,
                partitions: metadata.partitions.iter().cloned().collect(),
            }),
        ));
    }

    /// Handles the results of [`TxnCoordinatorEffect::WriteMarkers`]: NONE, or the error;
    /// UNKNOWN_TOPIC_OR_PARTITION if the partition was deleted.
    pub fn on_markers(
        &mut self,
        now: CoordinatorTime,
        markers: TxnMarkerWriteAttemptId,
        results: Vec<(TxnTopicPartition, ErrorCode)>,
        out: &mut TxnActions,
    ) {
        let Some(id) = self.marking.remove(&markers) else {
            return; // The partition was unloaded meanwhile; the next load writes the markers again.
        };
        let transaction = self.transactions.get_mut(&id).expect("an existing id");
        assert_eq!(transaction.pending, Some(PendingTxnOperationKind::Markers));
        let mut superseded = false;
        for (partition, error) in results {
            match marker_outcome(error) {
                TxnMarkerOutcome::Done => {
                    transaction.metadata.partitions.remove(&partition);
                }
                TxnMarkerOutcome::Retry => {}
                TxnMarkerOutcome::Superseded => superseded = true,
            }
        }
        if superseded {
            transaction.pending = Some(PendingTxnOperationKind::Superseded);
        } else if transaction.metadata.partitions.is_empty() {
            self.send_markers(now, &id, out);
        } else {
            self.timers.send_later(now, id);
        }
    }
}

fn marker_outcome(error: ErrorCode) -> TxnMarkerOutcome {
    match error {
        // Partitions with an old message format or that do not exist need no marker.
        ErrorCode::None
        | ErrorCode::UnknownTopicOrPartition
        | ErrorCode::UnsupportedForMessageFormat
        | ErrorCode::UnsupportedVersion => TxnMarkerOutcome::Done,
        ErrorCode::InvalidProducerEpoch | ErrorCode::TransactionCoordinatorFenced => {
            TxnMarkerOutcome::Superseded
        }
        _ => TxnMarkerOutcome::Retry,
    }
}
