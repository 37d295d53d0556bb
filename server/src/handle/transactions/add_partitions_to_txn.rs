//! AddPartitionsToTxn: adds partitions to a transaction, or verifies them (KIP-98, KIP-890).
//! Clients send versions up to 3 with one transaction, brokers later versions with several.
//!
//! The partitions of a transaction are added together or not at all.

use std::collections::BTreeSet;
use std::rc::Rc;
use std::sync::Arc;

use broker::authorizer::{AclOperation, AclResource, RequestAuthorizer};
use broker::partition_walker::yield_between_steps;
use broker::request::{ApiRequest, RequestOutcome};
use broker::request_fields::{partition_key, txn_producer};
use broker::shard::{STEPS_MAX, Shard};
use coordinator::transaction::{
    TransactionVersion, TxnCoordinatorRequest, TxnCoordinatorResponse, TxnTopicPartition,
};
use node::metrics::requests::RequestTypeMetricLabel;
use protocol::error::ErrorCode;
use protocol::ids::PartitionIndex;
use protocol::messages::add_partitions_to_txn::{
    AddPartitionsToTxnPartitionResult, AddPartitionsToTxnRequest, AddPartitionsToTxnResponse,
    AddPartitionsToTxnResult, AddPartitionsToTxnTopic, AddPartitionsToTxnTopicResult,
    AddPartitionsToTxnTransaction,
};
use protocol::topic_name;

use super::init_producer_id::supported_error;
use crate::coordination::transactions;

/// The first version that supports PRODUCER_FENCED.
const FENCED_SINCE: i16 = 2;
/// The first version with several transactions.
const BATCHED_SINCE: i16 = 4;

type TopicResults<'a> = Vec<AddPartitionsToTxnTopicResult<'a>>;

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
    for some in transactions.chunks(STEPS_MAX) {
        results.extend(serve(&shard, &authorizer, some, request.version()).await);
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

/// Returns an error code for each partition. The transactions wait for their records at the same time.
async fn serve<'a>(
    shard: &Rc<Shard>,
    authorizer: &RequestAuthorizer,
    transactions: &[AddPartitionsToTxnTransaction<'a>],
    version: i16,
) -> Vec<AddPartitionsToTxnResult<'a>> {
    let (mut requests, mut checks) = (Vec::new(), Vec::new());
    for transaction in transactions {
        let checked = check(shard, authorizer, transaction, version).await;
        checks.push(checked.map(|it| requests.push((&*transaction.transactional_id, it))));
    }
    let mut responses = transactions::send_requests(shard, requests)
        .await
        .into_iter();
    let results = transactions
        .iter()
        .zip(checks)
        .map(|(transaction, checked)| {
            let topic_results = checked.err().unwrap_or_else(|| {
                let response = responses.next().expect("one for each request");
                results_of_response(transaction, response, version)
            });
            AddPartitionsToTxnResult {
                transactional_id: transaction.transactional_id.clone(),
                topic_results,
            }
        });
    results.collect()
}

/// Returns the request for the coordinator, or why the transaction is rejected.
async fn check<'a>(
    shard: &Rc<Shard>,
    authorizer: &RequestAuthorizer,
    transaction: &AddPartitionsToTxnTransaction<'a>,
    version: i16,
) -> Result<TxnCoordinatorRequest, TopicResults<'a>> {
    let id = AclResource::TransactionalId(&transaction.transactional_id);
    if let Err(denied) = authorizer.check(AclOperation::Write, id) {
        return Err(results(transaction, |_, _| denied));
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
        return Err(results(transaction, |topic, index| {
            rejection(topic, index).unwrap_or(ErrorCode::OperationNotAttempted)
        }));
    }
    let partitions = partitions_of(transaction);
    let transactional_id: Arc<str> = transaction.transactional_id.as_ref().into();
    let producer = txn_producer(transaction.producer_id, transaction.producer_epoch);
    if transaction.verify_only {
        return Ok(TxnCoordinatorRequest::VerifyPartitions {
            transactional_id,
            producer,
            partitions,
        });
    }
    // A broker's other transactions wait for the same response, so it is held only for one of its pauses.
    let settings = &shard.config.transactions;
    let pause = settings
        .add_partitions_backoff
        .min(settings.add_partitions_wait_max);
    let version = TransactionVersion::of_request(version, BATCHED_SINCE);
    Ok(TxnCoordinatorRequest::AddPartitions {
        transactional_id,
        producer,
        partitions,
        version,
        wait_ms_max: if version.bumps_epoch() {
            pause.as_millis() as i64
        } else {
            0
        },
    })
}

fn results_of_response<'a>(
    transaction: &AddPartitionsToTxnTransaction<'a>,
    response: Result<TxnCoordinatorResponse, ErrorCode>,
    version: i16,
) -> TopicResults<'a> {
    match response {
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
) -> TopicResults<'a> {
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
