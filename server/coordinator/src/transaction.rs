//! Transactions: the transactional ids of one partition of `__transaction_state` (KIP-98, KIP-360,
//! KIP-447, KIP-664, KIP-890).
//!
//! Every change of a transactional id's [`TransactionState`] is recorded first. InitProducerId assigns a
//! producer id and epoch, fences the previous producer of the transactional id and aborts its open
//! transaction. Then partitions are added to the transaction. Its end is decided (`PrepareCommit`,
//! `PrepareAbort`), every partition gets a marker, and the end is recorded (`Complete…`). A
//! transaction that exceeds its timeout is aborted under a new epoch.
//!
//! With [`TransactionVersion::V2`] every end raises the epoch, so that a late batch, request or marker
//! cannot fall into the next transaction.
//!
//! | File | Its part |
//! |---|---|
//! | `state` | the states and their transitions |
//! | `metadata` | the metadata of one id and its changes |
//! | `record` | the records of the log |
//! | `transactional_ids` | all ids, the appends in flight, and waiting requests |
//! | `requests` | the requests of producers and brokers |
//! | `end` | the decision to commit or abort |
//! | `held` | requests that wait for the end of the previous transaction |
//! | `markers` | transaction markers, from the decision to the end |
//! | `timers` | timeouts, expired ids, retries |
//! | `describe` | lists and descriptions for tools |
//! | `summary` | the open transactions, for metrics |

mod describe;
mod end;
mod held;
mod markers;
mod metadata;
mod record;
mod requests;
mod state;
mod summary;
mod timers;
mod transactional_ids;

#[cfg(test)]
mod tests;

pub use describe::ListTransactionsFilter;
pub use record::starts_transaction;
pub use state::TransactionState;
pub use summary::OpenTransactionCountAndAge;
pub use transactional_ids::TransactionCoordinator;

use std::collections::BTreeSet;
use std::sync::Arc;

use protocol::batch::control::TransactionResult;
use protocol::error::ErrorCode;
use protocol::ids::{LeaderEpoch, PartitionIndex};
use protocol::messages::{describe_transactions, list_transactions};

use crate::page::GroupOrTxnListingPage;
use crate::state_machine::{CoordinatorRequestId, ProducerIdAndEpoch};

/// A partition of any topic, by the topic's name.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub struct TxnTopicPartition {
    /// The topic's name.
    pub topic: Arc<str>,
    /// The partition's index.
    pub partition: PartitionIndex,
}

/// A level of the feature `transaction.version`, or the rules that a request follows.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Default)]
#[repr(i8)]
pub enum TransactionVersion {
    /// A producer keeps its epoch from one transaction to the next.
    #[default]
    V0 = 0,
    /// The same, and records have tagged fields.
    V1 = 1,
    /// Each transaction has its own epoch, and a partition's leader adds the partition (KIP-890).
    V2 = 2,
}

impl TransactionVersion {
    /// The version with this number, or the nearest one.
    #[must_use]
    pub fn of_level(level: i16) -> Self {
        match level {
            ..=0 => Self::V0,
            1 => Self::V1,
            2.. => Self::V2,
        }
    }

    /// The rules of a request in `version`, if its API has those of version 2 from `since` on.
    #[must_use]
    pub fn of_request(version: i16, since: i16) -> Self {
        if version >= since { Self::V2 } else { Self::V0 }
    }

    /// The number in records and requests.
    #[must_use]
    pub fn level(self) -> i8 {
        self as i8
    }

    /// Whether the end of a transaction raises the producer's epoch.
    #[must_use]
    pub fn bumps_epoch(self) -> bool {
        self == Self::V2
    }
}

/// The configuration of a transaction coordinator.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct TxnCoordinatorSettings {
    /// The leader epoch of the partition of `__transaction_state`, which is part of each marker.
    pub coordinator_epoch: LeaderEpoch,
    /// `transaction.max.timeout.ms`.
    pub timeout_ms_max: i32,
    /// `transactional.id.expiration.ms`.
    pub id_expiration_ms: i64,
    /// `transaction.abort.timed.out.transaction.cleanup.interval.ms`.
    pub timed_out_check_interval_ms: i64,
    /// `transaction.remove.expired.transaction.cleanup.interval.ms`.
    pub expired_check_interval_ms: i64,
    /// Maximum size of a batch of `__transaction_state`.
    pub batch_bytes_max: usize,
}

/// Requests to a transaction coordinator.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum TxnCoordinatorRequest {
    /// Assigns a producer id and epoch to a transactional id. Returns [`TxnCoordinatorResponse::Producer`].
    InitProducerId {
        /// The producer's `transactional.id`.
        transactional_id: Arc<str>,
        /// Timeout of its transactions, in milliseconds.
        timeout_ms: i32,
        /// The producer's current id and epoch, if it continues after an error (KIP-360).
        expected: Option<ProducerIdAndEpoch>,
    },
    /// Adds partitions to the transaction. Returns [`TxnCoordinatorResponse::Done`].
    AddPartitions {
        /// The producer's `transactional.id`.
        transactional_id: Arc<str>,
        /// The requesting producer.
        producer: ProducerIdAndEpoch,
        /// The partitions to add.
        partitions: BTreeSet<TxnTopicPartition>,
        /// The rules of the request.
        version: TransactionVersion,
        /// How long it may wait for a pending change, before it gets CONCURRENT_TRANSACTIONS.
        wait_ms_max: i64,
    },
    /// Checks whether partitions are part of the transaction (KIP-890). Returns
    /// [`TxnCoordinatorResponse::Verified`].
    VerifyPartitions {
        /// The producer's `transactional.id`.
        transactional_id: Arc<str>,
        /// The producer that writes to them.
        producer: ProducerIdAndEpoch,
        /// The partitions that the producer is about to write to.
        partitions: BTreeSet<TxnTopicPartition>,
    },
    /// Ends the transaction. Returns [`TxnCoordinatorResponse::Done`] once the decision is recorded; markers
    /// are written afterwards. Version 2 returns [`TxnCoordinatorResponse::Producer`], for the next transaction.
    EndTransaction {
        /// The producer's `transactional.id`.
        transactional_id: Arc<str>,
        /// The requesting producer.
        producer: ProducerIdAndEpoch,
        /// Commit or abort.
        result: TransactionResult,
        /// The rules of the request.
        version: TransactionVersion,
    },
    /// Describes a transactional id. Returns [`TxnCoordinatorResponse::Described`].
    Describe(Arc<str>),
    /// One page of transactional ids, ordered by id, starting after this one. Returns
    /// [`TxnCoordinatorResponse::Listed`].
    List(ListTransactionsFilter, Option<String>),
}

impl TxnCoordinatorRequest {
    /// The error for requests that are invalid in any state, also while the partition is being
    /// loaded.
    #[must_use]
    pub fn rejection(&self, timeout_ms_max: i32) -> Option<ErrorCode> {
        let (id, timeout_ms) = match self {
            TxnCoordinatorRequest::InitProducerId {
                transactional_id,
                timeout_ms,
                ..
            } => (transactional_id, Some(*timeout_ms)),
            TxnCoordinatorRequest::AddPartitions {
                transactional_id, ..
            }
            | TxnCoordinatorRequest::VerifyPartitions {
                transactional_id, ..
            }
            | TxnCoordinatorRequest::EndTransaction {
                transactional_id, ..
            }
            | TxnCoordinatorRequest::Describe(transactional_id) => (transactional_id, None),
            TxnCoordinatorRequest::List(..) => return None,
        };
        if id.is_empty() {
            return Some(ErrorCode::InvalidRequest);
        }
        let rejected = timeout_ms.is_some_and(|ms| ms <= 0 || ms > timeout_ms_max);
        rejected.then_some(ErrorCode::InvalidTransactionTimeout)
    }
}

/// Responses of a transaction coordinator.
#[derive(Clone, PartialEq, Debug)]
pub enum TxnCoordinatorResponse {
    /// The request was rejected.
    Rejected(ErrorCode),
    /// The assigned producer id and epoch.
    Producer(ProducerIdAndEpoch),
    /// The change is recorded.
    Done,
    /// Each partition of the request, with NONE or TRANSACTION_ABORTABLE.
    Verified(Vec<(TxnTopicPartition, ErrorCode)>),
    /// The description of the id.
    Described(describe_transactions::TransactionState<'static>),
    /// One page of the matching ids.
    Listed(GroupOrTxnListingPage<list_transactions::TransactionState<'static>>),
}

/// Actions of a transaction coordinator other than appends.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum TxnCoordinatorEffect {
    /// Allocate a new producer id. The result is passed to [`TransactionCoordinator::on_producer_id`] with the
    /// token.
    ProducerId(CoordinatorRequestId),
    /// Allocate the producer id with which this transactional id continues after its last epoch. The result is
    /// passed to [`TransactionCoordinator::on_next_producer_id`].
    NextProducerId(Arc<str>),
    /// Write markers. The results are passed to [`TransactionCoordinator::on_markers`].
    WriteMarkers(TxnMarkersToWrite),
    /// Log that the transaction of this id has exceeded its timeout, and is being aborted.
    TimedOut(Arc<str>),
}

/// Identifies one attempt to write markers.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub struct TxnMarkerWriteAttemptId(pub u64);

/// The markers of one transaction: one for each partition, written with acks=all.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct TxnMarkersToWrite {
    /// Passed to [`TransactionCoordinator::on_markers`].
    pub id: TxnMarkerWriteAttemptId,
    /// The producer of the transaction.
    pub producer: ProducerIdAndEpoch,
    /// Commit or abort.
    pub result: TransactionResult,
    /// The rules by which the transaction has ended.
    pub version: TransactionVersion,
    /// The coordinator epoch in the markers.
    pub coordinator_epoch: LeaderEpoch,
    /// The partitions to write to.
    pub partitions: Vec<TxnTopicPartition>,
}
