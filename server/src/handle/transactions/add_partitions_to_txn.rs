//! AddPartitionsToTxn: adds partitions to a transaction, or verifies them (KIP-98, KIP-890).
//! Clients send versions up to 3 with one transaction, brokers later versions with several.
//!
//! The partitions of a transaction are added together or not at all.

use std::collections::BTreeSet;
use std::rc::Rc;
use std::sync::Arc;

use coordinator::transaction::{TxnCoordinatorRequest, TxnCoordinatorResponse, TxnTopicPartition};
use protocol::error::ErrorCode;
use protocol::ids::PartitionIndex;
use protocol::messages::add_partitions_to_txn::{
    AddPartitionsToTxnPartitionResult, AddPartitionsToTxnRequest, AddPartitionsToTxnResponse,
    AddPartitionsToTxnResult, AddPartitionsToTxnTopic, AddPartitionsToTxnTopicResult,
    AddPartitionsToTxnTransaction,
};
use protocol::topic_name;

use super::init_producer_id::supported_error;
use crate::authorizer::{AclOperation, AclResource, RequestAuthorizer};
use crate::coordination::transactions;
use crate::handle::partition_walker::yield_between_steps;
use crate::handle::request_fields::{partition_key, txn_producer};
use crate::metrics::requests::RequestTypeMetricLabel;
use crate::request::{ApiRequest, RequestOutcome};
use crate::shard::Shard;

/// The first version that supports PRODUCER_FENCED.
const FENCED_SINCE: i16 = 2;
/// The first version with several transactions.
const BATCHED_SINCE: i16 = 4;

pub async fn handle(
    shard: Rc<Shard>,
    request: ApiRequest,
    authorizer: RequestAuthorizer,
) -> RequestOutcome {
    let body = request.body(AddPartitionsToTxnRequest::decode)?;
    let is_batched = request.version() >= BATCHED_SINCE;
    let authorizer = match is_batched {
        false => authorizer,
        true if authorizer.allows(AclOperation::ClusterAction, AclResource::Cluster) => {
            RequestAuthorizer::UNRESTRICTED
        }
        true => {
            let response = AddPartitionsToTxnResponse {
                error_code: ErrorCode::ClusterAuthorizationFailed.code(),
                ..Default::default()
            };
            return request.respond(&response, AddPartitionsToTxnResponse::encode);
        }
    };
    let transactions = match is_batched {
        true => body.transactions,
        false => vec![AddPartitionsToTxnTransaction {
            transactional_id: body.v3_and_below_transactional_id,
            producer_id: body.v3_and_below_producer_id,
            producer_epoch: body.v3_and_below_producer_epoch,
            verify_only: false,
            topics: body.v3_and_below_topics,
        }],
    };
    if transactions.iter().all(|it| it.verify_only) {
        let kind = RequestTypeMetricLabel::AddPartitionsToTxnVerification;
        request.metrics.count_as(kind);
    }
    let mut results = Vec::with_capacity(transactions.len());
    for transaction in transactions {
        let topic_results = serve(&shard, &authorizer, &transaction, request.version()).await;
        results.push(AddPartitionsToTxnResult {
            transactional_id: transaction.transactional_id,
            topic_results,
        });
    }
    let mut response = AddPartitionsToTxnResponse::default();
    if is_batched {
        response.results_by_transaction = results;
    } else {
        let only = results.pop().expect("there is one transaction");
        response.results_by_topic_v3_and_below = only.topic_results;
    }
    request.respond(&response, AddPartitionsToTxnResponse::encode)
}

/// Returns an error code for each partition of one transaction.
async fn serve<'a>(
    shard: &Rc<Shard>,
    authorizer: &RequestAuthorizer,
    transaction: &AddPartitionsToTxnTransaction<'a>,
    version: i16,
) -> Vec<AddPartitionsToTxnTopicResult<'a>> {
    let id = AclResource::TransactionalId(&transaction.transactional_id);
    if let Err(denied) = authorizer.check(AclOperation::Write, id) {
        return results(transaction, |_, _| denied);
    }
    let mut denied = BTreeSet::new();
    for (n, topic) in transaction.topics.iter().enumerate() {
        let (resource, references) = (AclResource::Topic(&topic.name), topic.partitions.len());
        if !authorizer.allows_references(AclOperation::Write, resource, references) {
            denied.insert(&*topic.name);
        }
        yield_between_steps(n).await;
    }
    let image = shard.image();
    let rejection = |topic: &str, index: i32| {
        // Clients write to internal topics only through the coordinators.
        if denied.contains(topic) || version < BATCHED_SINCE && topic_name::is_internal(topic) {
            Some(ErrorCode::TopicAuthorizationFailed)
        } else {
            partition_key(image.topic(topic), index).err()
        }
    };
    let is_rejected = transaction.topics.iter().any(|topic| {
        let mut indexes = topic.partitions.iter();
        indexes.any(|index| rejection(&topic.name, *index).is_some())
    });
    if is_rejected {
        return results(transaction, |topic, index| {
            rejection(topic, index).unwrap_or(ErrorCode::OperationNotAttempted)
        });
    }
    let partitions = partitions_of(transaction);
    let transactional_id: Arc<str> = transaction.transactional_id.as_ref().into();
    let producer = txn_producer(transaction.producer_id, transaction.producer_epoch);
    let requested = match transaction.verify_only {
        true => TxnCoordinatorRequest::VerifyPartitions {
            transactional_id,
            producer,
            partitions,
        },
        false => TxnCoordinatorRequest::AddPartitions {
            transactional_id,
            producer,
            partitions,
        },
    };
    match transactions::send_request(shard, &transaction.transactional_id, requested).await {
        Ok(TxnCoordinatorResponse::Verified(errors)) => results(transaction, |topic, index| {
            // The errors are in the order of the partitions.
            let at = errors.binary_search_by(|(of, _)| {
                let of = (&*of.topic, of.partition.0);
                of.cmp(&(topic, index))
            });
            at.map_or(ErrorCode::None, |at| errors[at].1)
        }),
        Ok(_) => results(transaction, |_, _| ErrorCode::None),
        Err(error) => {
            let error = supported_error(error, version, FENCED_SINCE);
            results(transaction, |_, _| error)
        }
    }
}

/// Returns the partitions, all of which exist: others were rejected.
fn partitions_of(transaction: &AddPartitionsToTxnTransaction<'_>) -> BTreeSet<TxnTopicPartition> {
    let mut partitions = BTreeSet::new();
    for topic in &transaction.topics {
        let name: Arc<str> = topic.name.as_ref().into();
        let of_topic = topic.partitions.iter().map(|index| TxnTopicPartition {
            topic: name.clone(),
            partition: PartitionIndex(*index),
        });
        partitions.extend(of_topic);
    }
    partitions
}

fn results<'a>(
    transaction: &AddPartitionsToTxnTransaction<'a>,
    error: impl Fn(&str, i32) -> ErrorCode,
) -> Vec<AddPartitionsToTxnTopicResult<'a>> {
    let of_topic = |topic: &AddPartitionsToTxnTopic<'a>| {
        let result = |index: &i32| AddPartitionsToTxnPartitionResult {
            partition_index: *index,
            partition_error_code: error(&topic.name, *index).code(),
        };
        AddPartitionsToTxnTopicResult {
            name: topic.name.clone(),
            results_by_partition: topic.partitions.iter().map(result).collect(),
        }
    };
    transaction.topics.iter().map(of_topic).collect()
}
