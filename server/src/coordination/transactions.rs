//! Runs the transaction coordinator on the shards, and carries out its requests for producer ids
//! and markers.

use std::collections::BTreeSet;
use std::rc::Rc;

use broker::partition::Partition;
use broker::shard::Shard;
use broker::shard::coordinator_partition::partition_of;
use broker::transaction::{ProduceTransaction, Verification};
use controller::image::TRANSACTION_VERSION;
use coordinator::state_machine::CoordinatorAppend;
pub use coordinator::transaction::TransactionCoordinator as Transactions;
use coordinator::transaction::{
    TransactionVersion, TxnCoordinatorEffect, TxnCoordinatorRequest, TxnCoordinatorResponse,
    TxnCoordinatorSettings, TxnTopicPartition, starts_transaction,
};
use engine::append::AppendOrigin;
use logging::rate_limit::LineLimit;
use logging::text::Quoted;
use node::TopicIdPartition;
use protocol::batch::Compression;
use protocol::error::ErrorCode;
use protocol::topic_name::TRANSACTION_STATE;

use super::{
    CoordinatorAppendSettings, CoordinatorDriver, CoordinatorDriversByPartition,
    HostedCoordinatorStateMachine, ShardCoordinators, call_coordinator, call_coordinators,
    remote_verification, send_markers,
};
use crate::coordination::internal_topic::leader_of;
use crate::coordination::producer_ids::ProducerIdManager;

impl HostedCoordinatorStateMachine for Transactions {
    const TOPIC: &'static str = TRANSACTION_STATE;

    fn new(shard: &Rc<Shard>, partition: &Partition) -> Self {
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

    fn origin_of(append: &CoordinatorAppend) -> AppendOrigin {
        match append.records.iter().any(starts_transaction) {
            true => AppendOrigin::TransactionStart,
            false => AppendOrigin::Coordinator,
        }
    }

    fn follow_metadata(&mut self, shard: &Shard) {
        let level = shard.image().feature(TRANSACTION_VERSION);
        self.set_level(TransactionVersion::of_level(level.unwrap_or(0)));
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
            TxnCoordinatorEffect::NextProducerId(id) => ring::spawn(async move {
                let next = ProducerIdManager::next(&driver.shard).await;
                driver.report_effect(move |machine, now, out| {
                    machine.on_next_producer_id(now, id, next, out);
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
    let key = partition_for(shard, id, &request)?;
    accepted(call_coordinator::<Transactions>(shard, key, request).await?)
}

/// Sends requests to the coordinators of several transactional ids at the same time. The results are in their order.
pub async fn send_requests(
    shard: &Rc<Shard>,
    requests: Vec<(&str, TxnCoordinatorRequest)>,
) -> Vec<Result<TxnCoordinatorResponse, ErrorCode>> {
    let (mut parts, mut checks) = (Vec::new(), Vec::new());
    for (id, request) in requests {
        checks.push(partition_for(shard, id, &request).map(|key| parts.push((key, request))));
    }
    let mut responses = call_coordinators::<Transactions>(shard, parts)
        .await
        .into_iter();
    let mut next = || responses.next().expect("one result for each request");
    let results = checks.into_iter();
    results
        .map(|check| check.and_then(|()| accepted(next()?)))
        .collect()
}

fn partition_for(
    shard: &Rc<Shard>,
    id: &str,
    request: &TxnCoordinatorRequest,
) -> Result<TopicIdPartition, ErrorCode> {
    match request.rejection(timeout_ms_max(shard)) {
        Some(rejection) => Err(rejection),
        None => partition_of(shard, TRANSACTION_STATE, id),
    }
}

fn accepted(response: TxnCoordinatorResponse) -> Result<TxnCoordinatorResponse, ErrorCode> {
    match response {
        TxnCoordinatorResponse::Rejected(error) => Err(error),
        response => Ok(response),
    }
}

/// Verifies that partitions are part of a producer's transaction, or with version 2 adds them (KIP-890). The
/// coordinator may be on another broker.
pub async fn verify(
    shard: &Rc<Shard>,
    transaction: &ProduceTransaction,
    partitions: BTreeSet<TxnTopicPartition>,
) -> Verification {
    let (id, producer, version) = (
        &transaction.transactional_id,
        transaction.producer,
        transaction.version,
    );
    let key = partition_of(shard, TRANSACTION_STATE, id)?;
    let coordinator = leader_of(shard, TRANSACTION_STATE, key.partition);
    let coordinator = coordinator.map_err(|_| ErrorCode::CoordinatorNotAvailable)?;
    if coordinator != shard.node.broker_id {
        return remote_verification::verify(shard, coordinator, transaction, &partitions).await;
    }
    let request = match version.bumps_epoch() {
        true => TxnCoordinatorRequest::AddPartitions {
            transactional_id: id.clone(),
            producer,
            partitions,
            version,
            wait_ms_max: shard
                .config
                .transactions
                .add_partitions_wait_max
                .as_millis() as i64,
        },
        false => TxnCoordinatorRequest::VerifyPartitions {
            transactional_id: id.clone(),
            producer,
            partitions,
        },
    };
    match send_request(shard, id, request).await? {
        TxnCoordinatorResponse::Done => Ok(Vec::new()),
        TxnCoordinatorResponse::Verified(mut results) => {
            results.retain(|(_, error)| *error != ErrorCode::None);
            Ok(results)
        }
        other => unreachable!("unexpected response to a verification: {other:?}"),
    }
}
