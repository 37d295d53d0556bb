//! Verifies with the transaction coordinator on another broker that partitions are part of a producer's
//! transaction, or adds them (KIP-890).

use std::collections::BTreeSet;
use std::rc::Rc;

use broker::outbound::connection::error_of;
use broker::peers::{PeerError, Peers};
use broker::shard::Shard;
use broker::transaction::{ProduceTransaction, Verification};
use config::request_versions::ADD_PARTITIONS_TO_TXN;
use coordinator::transaction::TxnTopicPartition;
use protocol::api::ApiKey;
use protocol::error::ErrorCode;
use protocol::ids::{BrokerId, PartitionIndex};
use protocol::messages::add_partitions_to_txn::{
    AddPartitionsToTxnRequest, AddPartitionsToTxnResponse, AddPartitionsToTxnResult,
    AddPartitionsToTxnTopic, AddPartitionsToTxnTransaction,
};

use super::ShardCoordinators;
use super::peer_queue::{self, Element, Queues, Results};

/// Asks the coordinator. With version 2 that is repeated for a while if the previous transaction has not ended.
pub async fn verify(
    shard: &Rc<Shard>,
    coordinator: BrokerId,
    transaction: &ProduceTransaction,
    partitions: &BTreeSet<TxnTopicPartition>,
) -> Verification {
    let settings = &shard.config.transactions;
    let deadline = ring::timer::now() + settings.add_partitions_wait_max;
    loop {
        let result = peer_queue::send(shard, coordinator, requested(transaction, partitions))
            .await
            .unwrap_or(Err(ErrorCode::CoordinatorNotAvailable));
        let is_concurrent =
            |(_, error): &(_, ErrorCode)| *error == ErrorCode::ConcurrentTransactions;
        let repeats = transaction.version.bumps_epoch()
            && result.as_ref().is_ok_and(|it| it.iter().any(is_concurrent));
        let left = deadline.saturating_duration_since(ring::timer::now());
        if !repeats || left.is_zero() {
            return result;
        }
        ring::timer::sleep(left.min(settings.add_partitions_backoff)).await;
    }
}

impl Element for AddPartitionsToTxnTransaction<'static> {
    type Queue = ();
    type Key = String;
    type Result = Verification;

    const COUNT_MAX: usize = 256;

    fn queues(coordinators: &ShardCoordinators) -> &Queues<Self> {
        &coordinators.verifications
    }

    fn queue(&self) -> (ApiKey, ()) {
        (ApiKey::AddPartitionsToTxn, ())
    }

    fn key(&self) -> String {
        self.transactional_id.to_string()
    }

    fn partitions(&self) -> usize {
        self.topics.iter().map(|it| it.partitions.len()).sum()
    }

    async fn send(shard: &Shard, to: BrokerId, transactions: Vec<Self>) -> Option<Results<Self>> {
        let request = AddPartitionsToTxnRequest {
            transactions,
            ..Default::default()
        };
        let for_all = |result: &dyn Fn(&Self) -> Verification| {
            let all = request.transactions.iter();
            Some(all.map(|it| (it.key(), result(it))).collect())
        };
        let api = (
            ApiKey::AddPartitionsToTxn,
            ADD_PARTITIONS_TO_TXN..=ADD_PARTITIONS_TO_TXN,
        );
        let encode = |encoder: &mut _, version| request.encode(encoder, version);
        let received = match Peers::send_for_coordinator(shard, to, api, encode).await {
            Ok(received) => received,
            // As in Kafka, transactions are not verified until the coordinator is upgraded. Adding cannot be skipped.
            Err(PeerError::Unsupported(..)) => {
                let unsupported = ErrorCode::UnsupportedVersion;
                return for_all(&|it| it.verify_only.then(Vec::new).ok_or(unsupported));
            }
            Err(_) => return None,
        };
        let decoded = received.decode(AddPartitionsToTxnResponse::decode);
        let response = peer_queue::valid(to, ApiKey::AddPartitionsToTxn, decoded)?;
        let results = response.results_by_transaction.iter();
        let results = results.map(|it| (it.transactional_id.to_string(), Ok(rejections(it))));
        match error_of(response.error_code) {
            ErrorCode::None => Some(results.collect()),
            ErrorCode::ClusterAuthorizationFailed => for_all(&|_| Err(ErrorCode::InvalidTxnState)),
            error => for_all(&|_| Err(error)),
        }
    }
}

fn rejections(result: &AddPartitionsToTxnResult<'_>) -> Vec<(TxnTopicPartition, ErrorCode)> {
    let rejections = result.topic_results.iter().flat_map(|topic| {
        let partitions = topic.results_by_partition.iter();
        partitions
            .filter(|it| it.partition_error_code != 0)
            .map(|it| {
                let partition = TxnTopicPartition {
                    topic: topic.name.as_ref().into(),
                    partition: PartitionIndex(it.partition_index),
                };
                (partition, error_of(it.partition_error_code))
            })
    });
    rejections.collect()
}

fn requested(
    transaction: &ProduceTransaction,
    partitions: &BTreeSet<TxnTopicPartition>,
) -> AddPartitionsToTxnTransaction<'static> {
    let mut topics: Vec<AddPartitionsToTxnTopic<'static>> = Vec::new();
    for TxnTopicPartition { topic, partition } in partitions {
        match topics.last_mut().filter(|last| last.name == **topic) {
            Some(last) => last.partitions.push(partition.0),
            None => topics.push(AddPartitionsToTxnTopic {
                name: topic.to_string().into(),
                partitions: vec![partition.0],
            }),
        }
    }
    AddPartitionsToTxnTransaction {
        transactional_id: transaction.transactional_id.to_string().into(),
        producer_id: transaction.producer.id.0,
        producer_epoch: transaction.producer.epoch.0,
        verify_only: !transaction.version.bumps_epoch(),
        topics,
    }
}
