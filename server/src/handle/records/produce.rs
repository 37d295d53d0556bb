//! Produce: sends the batches to the shards that own their partitions, and responds when all are
//! done (KIP-98, KIP-467, KIP-890, KIP-951).
//!
//! The steps of a produce with acks=all:
//! 1. This handler checks the request, and `shard_requests/split_by_shard` splits it by shard.
//! 2. `shard_requests/append_records` rejects a partition that this node does not lead with `min.insync.replicas` in sync.
//! 3. `partition/append_as_leader` checks the batches and queues them in the log.
//! 4. `partition/write_appends` writes the queue at the end of the shard's turn, and wakes the followers' fetches.
//! 5. The followers append the records and fetch again (`inter_broker/replica_fetcher` lists those steps).
//! 6. With the last of these fetches `partition/advance_high_watermark` advances the high watermark.
//! 7. `partition/pending_appends` gets the result from `LocalLeaderReplicaState::outcome`. The response follows the last partition's.

use std::borrow::Cow;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use controller::image::TopicImage;
use coordinator::state_machine::ProducerIdAndEpoch;
use engine::append::{AppendOrigin, RecordError};
use protocol::batch::{BatchError, BatchHeader, Compression};
use protocol::error::{ErrorCode, ResponseErrorCodeCounts};
use protocol::ids::PartitionIndex;
use protocol::messages::produce::in_frame::{ProduceRequest, TopicProduceData};
use protocol::messages::produce::{
    BatchIndexAndErrorMessage, PartitionProduceData, PartitionProduceResponse, ProduceResponse,
    TopicProduceResponse,
};
use protocol::topic_name;
use protocol::wire::WireEncoder;

use crate::authorizer::{AclOperation, AclResource, RequestAuthorizer};
use crate::coordination::transactional_append;
use crate::coordination::transactional_append::ProduceRequestTxnIdentity;
use crate::handle::partition_walker::{
    RequestTopicOrPartitionItem, RequestTopicPartitionIterator, yield_between_steps,
};
use crate::handle::request_fields::{authorized_topic, partition_key};
use crate::logging::rate_limit::LoggingRateLimiter;
use crate::logging::text::QuotedTextForLogging;
use crate::metrics::requests::count_error_codes;
use crate::node::rejected_first_batches::ProduceRequestPartitionBatch;
use crate::partition::{Acks, AppendOutcome, TopicIdAndPartitionIndex};
use crate::request::{ApiRequest, ConnectionCloseReason, EncodedResponse, RequestOutcome};
use crate::shard::Shard;
use crate::shard_requests::append_records::{AppendShardRequest, PartitionToAppend};
use crate::shard_requests::split_by_shard::PartitionsByShard;

/// The first version that supports TRANSACTION_ABORTABLE.
const ABORTABLE_SINCE: i16 = 11;

/// Clients with this id may write to internal topics, as in Kafka.
const ADMIN_CLIENT_ID: &str = "__admin_client";

pub async fn handle(
    shard: Rc<Shard>,
    request: ApiRequest,
    authorizer: RequestAuthorizer,
) -> RequestOutcome {
    let body = request.body(ProduceRequest::decode)?;
    let acks = match acks_of(body.acks) {
        None => Err(ErrorCode::InvalidRequiredAcks),
        Some(acks) => transaction_of(&authorizer, &body, request.version())
            .await
            .map(|transaction| (acks, transaction)),
    };
    if body.acks != 0 {
        let version = request.version();
        let mut encoder = request.begin_response();
        let response = ProduceResponse::default();
        response.begin(&mut encoder, version, body.topic_data.len());
        let write = |step| write(step, &mut encoder, version);
        append(&shard, (&request, &authorizer), &body, acks, write).await;
        response.end_responses(&mut encoder, version);
        return request.finish_response(encoder);
    }
    let mut codes = ResponseErrorCodeCounts::default();
    append(&shard, (&request, &authorizer), &body, acks, |step| {
        if let RequestTopicOrPartitionItem::Partition((_, outcome)) = step {
            codes.add(outcome.error.code());
        }
    })
    .await;
    let Some((error, _)) = codes.iter().find(|(code, _)| !code.is_none()) else {
        return Ok(EncodedResponse::new(Vec::new()));
    };
    // As in Kafka, the codes count although no response has them.
    count_error_codes(request.api, &codes);
    Err(ConnectionCloseReason(format!(
        "a produce request with acks=0 failed with {}",
        error.name()
    )))
}

fn acks_of(acks: i16) -> Option<Acks> {
    match acks {
        0 => Some(Acks::None),
        1 => Some(Acks::Leader),
        -1 => Some(Acks::All),
        _ => None,
    }
}

type ProduceResponseStep<'a> =
    RequestTopicOrPartitionItem<TopicProduceData<'a>, (PartitionProduceData<'a>, AppendOutcome)>;

/// Appends to all partitions, or rejects all. `write` gets the outcomes in the order of the request.
async fn append<'a>(
    shard: &Rc<Shard>,
    (request, authorizer): (&'a ApiRequest, &RequestAuthorizer),
    body: &ProduceRequest<'a>,
    accepted: Result<(Acks, Option<ProduceRequestTxnIdentity>), ErrorCode>,
    mut write: impl FnMut(ProduceResponseStep<'a>),
) {
    let deadline = ring::timer::now() + Duration::from_millis(body.timeout_ms.max(0) as u64);
    let image = shard.image();
    let (mut name, mut known) = (Cow::Borrowed(""), Ok(None));
    let walk = RequestTopicPartitionIterator::new(&body.topic_data, |topic| topic.partition_data);
    let rejected = accepted.as_ref().err().copied();
    let origin = origin_of(shard, &accepted);
    let plan = |step, scatter: &mut PartitionsByShard<_, _>| match step {
        RequestTopicOrPartitionItem::Topic(topic) => {
            let topic: TopicProduceData<'a> = topic;
            let find = || authorized_topic(authorizer, AclOperation::Write, &image, &topic.name);
            known = rejected.map_or_else(find, Err);
            name = topic.name;
        }
        RequestTopicOrPartitionItem::End => {}
        RequestTopicOrPartitionItem::Partition(part) => {
            match known.and_then(|known| key_of(request, known, &part)) {
                Err(error) => scatter.add_result(reject_partition(shard, &name, &part, error)),
                Ok(key) => match usable_records(request.version(), &part) {
                    Err(rejected) => scatter.add_result(rejected),
                    Ok(records) => {
                        let batches = request.frame.slice_ref(records);
                        let part = PartitionToAppend {
                            key,
                            batches,
                            origin,
                        };
                        scatter.add(shard.owner(&key), part);
                    }
                },
            }
        }
    };
    let gather = async |scatter: PartitionsByShard<_, _>| {
        let shard_request = |partitions| AppendShardRequest {
            acks: match &accepted {
                Ok((acks, _)) => *acks,
                Err(_) => unreachable!("no shard is asked if all parts are refused"),
            },
            deadline,
            stall_max: shard.node.directories.stall_max(),
            partitions,
        };
        match &accepted {
            Ok((_, Some(transaction))) => {
                // A request of several chunks is served alone.
                let placed = || request.let_next_begin();
                let append = transactional_append::append(
                    shard,
                    transaction,
                    scatter,
                    shard_request,
                    placed,
                );
                Box::pin(append).await
            }
            _ => scatter.gather(shard, shard_request).await,
        }
    };
    let mut current_topic = Cow::Borrowed("");
    let log_and_write = |step: ProduceResponseStep<'a>| {
        match &step {
            RequestTopicOrPartitionItem::Topic(topic) => current_topic = topic.name.clone(),
            RequestTopicOrPartitionItem::Partition((part, outcome)) => {
                let waited = Duration::from_micros(outcome.remote_time_us.into());
                request.metrics.on_partition_waited(waited);
                if outcome.error != ErrorCode::None {
                    // No write has read the clock, whose latest reading ends the request's local time.
                    ring::timer::read_clock();
                    log_rejection(request, (&current_topic, part.index), outcome);
                }
            }
            RequestTopicOrPartitionItem::End => {}
        }
        write(step);
    };
    walk.send_request_with(plan, gather, log_and_write).await;
}

fn log_rejection(request: &ApiRequest, (topic, partition): (&str, i32), outcome: &AppendOutcome) {
    static LINES: LoggingRateLimiter = LoggingRateLimiter::few();
    // The client finds the new leader by itself, or the partition logs the cause.
    let is_explained = matches!(
        outcome.error,
        ErrorCode::NotLeaderOrFollower | ErrorCode::NotEnoughReplicas | ErrorCode::RequestTimedOut
    );
    if !is_explained && let Some(more) = LINES.due((topic, outcome.error)) {
        let details = outcome.details.as_ref();
        let message = details.and_then(|it| it.message.as_deref());
        tracing::info!(
            topic = %QuotedTextForLogging(topic),
            partition,
            client_id = %QuotedTextForLogging(&request.client_id()),
            peer = %request.peer,
            error = outcome.error.name(),
            reason = %QuotedTextForLogging(message.unwrap_or(outcome.error.message())),
            "refused a producer's records{more}"
        );
    }
}

fn reject_partition(
    shard: &Shard,
    topic: &str,
    part: &PartitionProduceData<'_>,
    error: ErrorCode,
) -> AppendOutcome {
    if error == ErrorCode::UnknownTopicOrPartition
        && let Some(bytes) = part.records.as_ref().and_then(|it| it.bytes())
    {
        let batch = ProduceRequestPartitionBatch {
            topic,
            partition: PartitionIndex(part.index),
            bytes,
        };
        let now = ring::timer::now();
        shard.node.first_batches.on_rejected(batch, error, now);
    }
    AppendOutcome::rejected(error)
}

/// The first batch of a transaction in a partition is verified, unless this is disabled.
fn origin_of(
    shard: &Shard,
    accepted: &Result<(Acks, Option<ProduceRequestTxnIdentity>), ErrorCode>,
) -> AppendOrigin {
    match accepted {
        Ok((_, Some(_)))
            if !shard
                .borrow_live()
                .transactions
                .partition_verification_enable =>
        {
            AppendOrigin::VerifiedClient
        }
        _ => AppendOrigin::Client,
    }
}

fn key_of(
    request: &ApiRequest,
    known: Option<&Arc<TopicImage>>,
    part: &PartitionProduceData<'_>,
) -> Result<TopicIdAndPartitionIndex, ErrorCode> {
    let key = partition_key(known, part.index)?;
    // Only coordinators write to internal topics, whose content they keep in memory.
    let is_internal = known.is_some_and(|known| topic_name::is_internal(&known.name));
    if is_internal && request.client_id() != ADMIN_CLIENT_ID {
        return Err(ErrorCode::InvalidTopicException);
    }
    Ok(key)
}

/// Checks the records as Kafka's `ProduceRequest.validateRecords` does, which returns no error
/// message, and removes an incomplete batch at their end. It rejects missing or several batches,
/// formats other than 2, and zstd below version 7. Versions below 3 may contain any number of messages
/// of any format.
fn usable_records<'a>(
    version: i16,
    partition: &'a PartitionProduceData<'_>,
) -> Result<&'a [u8], AppendOutcome> {
    let reject = |error: ErrorCode| Err(AppendOutcome::rejected(error));
    let records = partition.records.as_ref().and_then(|it| it.bytes());
    let records = records.unwrap_or_default();
    let first = match first_batch(records) {
        Ok(Some(first)) => first,
        Ok(None) if version < 3 => return reject(ErrorCode::None),
        Ok(None) => return reject(ErrorCode::InvalidRecord),
        Err(error) => return reject(error),
    };
    if version >= 3 {
        let header = match BatchHeader::parse(first) {
            Ok(header) => header,
            Err(BatchError::OtherMagic(_)) => return reject(ErrorCode::InvalidRecord),
            Err(_) => return reject(ErrorCode::CorruptMessage),
        };
        if version < 7 && header.attributes.compression() == Ok(Compression::Zstd) {
            return reject(ErrorCode::UnsupportedCompressionType);
        }
    }
    match first_batch(&records[first.len()..]) {
        Ok(None) => Ok(first),
        _ if version < 3 => Ok(records),
        Ok(Some(_)) => reject(ErrorCode::InvalidRecord),
        Err(error) => reject(error),
    }
}

/// Returns the first batch or message, or `None` if it is incomplete.
fn first_batch(records: &[u8]) -> Result<Option<&[u8]>, ErrorCode> {
    /// The size of an empty message of format 0, from the field after the size on.
    const SIZE_MIN: i32 = 14;
    let Some(size) = records.get(8..12) else {
        return Ok(None);
    };
    let size = i32::from_be_bytes(size.try_into().expect("four bytes"));
    if size < SIZE_MIN {
        return Err(ErrorCode::CorruptMessage);
    }
    match records.get(16) {
        None => Ok(None),
        Some(0..=2) => Ok(records.get(..12 + size as usize)),
        Some(_) => Err(ErrorCode::CorruptMessage),
    }
}

/// Returns the transaction of a request's transactional batches, if there are any. They must have
/// the same producer, and the request a transactional id that the client may write.
async fn transaction_of(
    authorizer: &RequestAuthorizer,
    body: &ProduceRequest<'_>,
    version: i16,
) -> Result<Option<ProduceRequestTxnIdentity>, ErrorCode> {
    let mut writer = None;
    let walk = RequestTopicPartitionIterator::new(&body.topic_data, |topic| topic.partition_data);
    for (n, step) in walk.enumerate() {
        if let RequestTopicOrPartitionItem::Partition(part) = step
            && let Some(producer) = transactional_producer(&part)
        {
            if writer.is_none() {
                let id = body.transactional_id.as_deref();
                let id = id.ok_or(ErrorCode::TransactionalIdAuthorizationFailed)?;
                authorizer.check(AclOperation::Write, AclResource::TransactionalId(id))?;
            }
            if *writer.get_or_insert(producer) != producer {
                return Err(ErrorCode::InvalidProducerIdMapping);
            }
        }
        yield_between_steps(n).await;
    }
    let Some(producer) = writer else {
        return Ok(None);
    };
    let id = body.transactional_id.as_deref();
    Ok(Some(ProduceRequestTxnIdentity {
        transactional_id: id.unwrap_or_default().into(),
        producer,
        supports_abortable: version >= ABORTABLE_SINCE,
    }))
}

fn transactional_producer(part: &PartitionProduceData<'_>) -> Option<ProducerIdAndEpoch> {
    let records = part.records.as_ref().and_then(|records| records.bytes())?;
    let header = BatchHeader::parse(records).ok()?;
    let producer = ProducerIdAndEpoch {
        id: header.producer_id,
        epoch: header.producer_epoch,
    };
    (header.attributes.is_transactional() && header.has_producer()).then_some(producer)
}

fn record_errors(errors: Vec<RecordError>) -> Vec<BatchIndexAndErrorMessage<'static>> {
    let errors = errors.into_iter().map(|error| BatchIndexAndErrorMessage {
        batch_index: error.batch_index,
        batch_index_error_message: Some(Cow::Owned(error.message)),
    });
    errors.collect()
}

fn write(step: ProduceResponseStep<'_>, encoder: &mut WireEncoder, version: i16) {
    match step {
        RequestTopicOrPartitionItem::Topic(topic) => {
            let response = TopicProduceResponse {
                name: topic.name,
                ..Default::default()
            };
            response.begin_partition_responses(encoder, version, topic.partition_data.len());
        }
        RequestTopicOrPartitionItem::Partition((part, outcome)) => {
            let details = outcome.details.map(|it| *it).unwrap_or_default();
            let response = PartitionProduceResponse {
                index: part.index,
                error_code: outcome.error.code(),
                base_offset: outcome.base_offset.0,
                log_append_time_ms: outcome.log_append_time.0,
                log_start_offset: outcome.log_start_offset.0,
                record_errors: record_errors(details.record_errors),
                error_message: details.message.map(Cow::Owned),
                ..Default::default()
            };
            response.write(encoder, version);
        }
        RequestTopicOrPartitionItem::End => {
            TopicProduceResponse::default().end_partition_responses(encoder, version)
        }
    }
}
