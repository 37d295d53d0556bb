//! Runs the transaction coordinator on the shards, and carries out its requests for producer ids
//! and markers.

use std::collections::BTreeSet;
use std::rc::Rc;

use coordinator::state_machine::ProducerIdAndEpoch;
pub use coordinator::transaction::TransactionCoordinator as Transactions;
use coordinator::transaction::{
    TxnCoordinatorEffect, TxnCoordinatorRequest, TxnCoordinatorResponse, TxnCoordinatorSettings,
    TxnTopicPartition,
};
use protocol::batch::Compression;
use protocol::error::ErrorCode;
use protocol::topic_name::TRANSACTION_STATE;

use super::internal_topic::{leader_of, partition_of};
use super::{
    CoordinatorAppendSettings, CoordinatorDriver, CoordinatorDriversByPartition,
    HostedCoordinatorStateMachine, ShardCoordinators, call_coordinator, remote_verification,
    send_markers,
};
use crate::coordination::producer_ids::ProducerIdManager;
use crate::logging::rate_limit::LineLimit;
use crate::logging::text::Quoted;
use crate::partition::Partition;
use crate::shard::Shard;

impl HostedCoordinatorStateMachine for Transactions {
    const TOPIC: &'static str = TRANSACTION_STATE;

    fn new(shard: &Shard, partition: &Partition) -> Self {
        let settings = &shard.config.transactions;
        let millis = |duration: std::time::Duration| duration.as_millis() as i64;
        // Without a log nothing can be written.
        let log = partition.log();
        let batch_bytes_max = log.map_or(0, |log| log.config().batch_bytes_max as usize);
        Transactions::new(TxnCoordinatorSettings {
            coordinator_epoch: partition.leader_epoch(),
            timeout_ms_max: timeout_ms_max(shard),
            id_expiration_ms: millis(settings.id_expiration),
            timed_out_check_interval_ms: millis(settings.timed_out_check_interval),
            expired_check_interval_ms: millis(settings.expired_check_interval),
            batch_bytes_max,
        })
    }

    fn drivers(shard: &Shard) -> &CoordinatorDriversByPartition<Self> {
        &ShardCoordinators::of(shard).transactions
    }

    fn append_settings(shard: &Shard) -> CoordinatorAppendSettings {
        CoordinatorAppendSettings {
            timeout: shard.config.request_timeout,
            compression: Compression::None,
        }
    }

    fn carry_out(driver: &Rc<CoordinatorDriver<Self>>, effect: TxnCoordinatorEffect) {
        let driver = driver.clone();
        match effect {
            TxnCoordinatorEffect::ProducerId(token) => ring::spawn(async move {
                let id = ProducerIdManager::next(&driver.shard).await;
                driver.report_effect(move |machine, now, out| {
                    machine.on_producer_id(now, token, id, out);
                });
            }),
            TxnCoordinatorEffect::WriteMarkers(markers) => ring::spawn(async move {
                let results = send_markers::write_markers(&driver.shard, &markers).await;
                driver.report_effect(move |machine, now, out| {
                    machine.on_markers(now, markers.id, results, out);
                });
            }),
            TxnCoordinatorEffect::TimedOut(id) => {
                static LINES: LineLimit = LineLimit::new(100, 1);
                if let Some(more) = LINES.due(&id) {
                    tracing::info!(
                        transactional_id = %Quoted(&id),
                        "aborting a transaction that has exceeded its transaction.timeout.ms{more}"
                    );
                }
            }
        }
    }
}

fn timeout_ms_max(shard: &Shard) -> i32 {
    shard.config.transactions.timeout_max.as_millis() as i32
}

/// Sends a request to the coordinator of a transactional id.
pub async fn send_request(
    shard: &Rc<Shard>,
    id: &str,
    request: TxnCoordinatorRequest,
) -> Result<TxnCoordinatorResponse, ErrorCode> {
    if let Some(rejection) = request.rejection(timeout_ms_max(shard)) {
        return Err(rejection);
    }
    let key = partition_of(shard, TRANSACTION_STATE, id)?;
    match call_coordinator::<Transactions>(shard, key, request).await? {
        TxnCoordinatorResponse::Rejected(error) => Err(error),
        response => Ok(response),
    }
}

/// Verifies that partitions are part of a producer's transaction (KIP-890). Returns those that are
/// not, with TRANSACTION_ABORTABLE, or an error if the coordinator could not verify them. It may be
/// on another broker.
pub async fn verify(
    shard: &Rc<Shard>,
    id: &str,
    producer: ProducerIdAndEpoch,
    partitions: BTreeSet<TxnTopicPartition>,
) -> Result<Vec<(TxnTopicPartition, ErrorCode)>, ErrorCode> {
    let key = partition_of(shard, TRANSACTION_STATE, id)?;
    let coordinator = leader_of(shard, TRANSACTION_STATE, key.partition);
    let coordinator = coordinator.map_err(|_| ErrorCode::CoordinatorNotAvailable)?;
    if coordinator != shard.node.broker_id {
        return remote_verification::send_request(shard, coordinator, id, producer, &partitions)
            .await;
    }
    let request = TxnCoordinatorRequest::VerifyPartitions {
        transactional_id: id.into(),
        producer,
        partitions,
    };
    match send_request(shard, id, request).await? {
        TxnCoordinatorResponse::Verified(mut results) => {
            results.retain(|(_, error)| *error != ErrorCode::None);
            Ok(results)
        }
        other => unreachable!("unexpected response to a verification: {other:?}"),
    }
}
