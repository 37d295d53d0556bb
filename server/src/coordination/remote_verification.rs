//! Verifies with the transaction coordinator on another broker that partitions are part of a producer's
//! transaction (KIP-890).

use std::collections::BTreeSet;
use std::rc::Rc;

use config::request_versions::ADD_PARTITIONS_TO_TXN;
use coordinator::state_machine::ProducerIdAndEpoch;
use coordinator::transaction::TxnTopicPartition;
use protocol::api::ApiKey;
use protocol::error::ErrorCode;
use protocol::ids::{BrokerId, PartitionIndex};
use protocol::messages::add_partitions_to_txn::{
    AddPartitionsToTxnRequest, AddPartitionsToTxnResponse, AddPartitionsToTxnTopic,
    AddPartitionsToTxnTransaction,
};

use super::ShardCoordinators;
use super::broker_connections::CoordinatorToBrokerRequestError;
use crate::inter_broker::broker_connection::error_of;
use crate::shard::Shard;

/// Returns the partitions that are not part of the transaction, with their errors, or an error if
/// the coordinator could not verify them.
pub async fn send_request(
    shard: &Rc<Shard>,
    coordinator: BrokerId,
    transactional_id: &str,
    producer: ProducerIdAndEpoch,
    partitions: &BTreeSet<TxnTopicPartition>,
) -> Result<Vec<(TxnTopicPartition, ErrorCode)>, ErrorCode> {
    let request = request(transactional_id, producer, partitions);
    let peers = &ShardCoordinators::of(shard).peers;
    let api = (ApiKey::AddPartitionsToTxn, ADD_PARTITIONS_TO_TXN);
    let encode = |encoder: &mut _, version| request.encode(encoder, version);
    let received = match peers.send_request(shard, coordinator, api, encode).await {
        Ok(received) => received,
        // As in Kafka, transactions are not verified until the coordinator is upgraded.
        Err(CoordinatorToBrokerRequestError::Unsupported(..)) => return Ok(Vec::new()),
        Err(_) => return Err(ErrorCode::CoordinatorNotAvailable),
    };
    let response = received.decode(AddPartitionsToTxnResponse::decode);
    let response = response.map_err(|_| ErrorCode::CoordinatorNotAvailable)?;
    match error_of(response.error_code) {
        ErrorCode::None => {}
        ErrorCode::ClusterAuthorizationFailed => return Err(ErrorCode::InvalidTxnState),
        error => return Err(error),
    }
    let results = response.results_by_transaction.iter();
    let topics = results.flat_map(|result| &result.topic_results);
    let rejections = topics.flat_map(|topic| {
        let partitions = topic.results_by_partition.iter();
        partitions.map(|it| {
            let partition = TxnTopicPartition {
                topic: topic.name.as_ref().into(),
                partition: PartitionIndex(it.partition_index),
            };
            (partition, error_of(it.partition_error_code))
        })
    });
    let rejections = rejections.filter(|(_, error)| *error != ErrorCode::None);
    Ok(rejections.collect())
}

fn request<'a>(
    transactional_id: &'a str,
    producer: ProducerIdAndEpoch,
    partitions: &'a BTreeSet<TxnTopicPartition>,
) -> AddPartitionsToTxnRequest<'a> {
    let mut topics: Vec<AddPartitionsToTxnTopic<'a>> = Vec::new();
    for TxnTopicPartition { topic, partition } in partitions {
        match topics.last_mut().filter(|last| last.name == **topic) {
            Some(last) => last.partitions.push(partition.0),
            None => topics.push(AddPartitionsToTxnTopic {
                name: (&**topic).into(),
                partitions: vec![partition.0],
            }),
        }
    }
    AddPartitionsToTxnRequest {
        transactions: vec![AddPartitionsToTxnTransaction {
            transactional_id: transactional_id.into(),
            producer_id: producer.id.0,
            producer_epoch: producer.epoch.0,
            verify_only: true,
            topics,
        }],
        ..Default::default()
    }
}
