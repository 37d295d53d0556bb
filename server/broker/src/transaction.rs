//! The transaction of a request that appends, and its coordinator's response to a verification (KIP-890).

use std::sync::Arc;

use coordinator::state_machine::ProducerIdAndEpoch;
use coordinator::transaction::{TransactionVersion, TxnTopicPartition};
use protocol::error::ErrorCode;

use crate::shard::Shard;

/// The transaction of a produce request.
pub struct ProduceTransaction {
    pub transactional_id: Arc<str>,
    /// The producer in the batches.
    pub producer: ProducerIdAndEpoch,
    /// Whether the client supports the error TRANSACTION_ABORTABLE.
    pub supports_abortable: bool,
    /// The rules of the request.
    pub version: TransactionVersion,
}

impl ProduceTransaction {
    /// Whether the coordinator is asked before the first batch in a partition. Adding cannot be disabled.
    pub fn needs_coordinator(&self, shard: &Shard) -> bool {
        self.version.bumps_epoch()
            || shard
                .borrow_live()
                .transactions
                .partition_verification_enable
    }

    /// The error code for the client if the coordinator did not confirm the transaction.
    pub fn client_error(&self, error: ErrorCode) -> ErrorCode {
        match error {
            ErrorCode::ProducerFenced => ErrorCode::InvalidProducerEpoch,
            ErrorCode::TransactionAbortable if !self.supports_abortable => {
                ErrorCode::InvalidTxnState
            }
            error => error,
        }
    }
}

/// The partitions that are not part of a transaction, with their errors, or an error for all.
pub type Verification = Result<Vec<(TxnTopicPartition, ErrorCode)>, ErrorCode>;
