//! Produce: sends the batches to the shards that own their partitions, and responds when all are
//! done (KIP-98, KIP-467, KIP-516, KIP-890, KIP-951).
//!
//! The steps of a produce with acks=all:
//! 1. This handler checks the request, and `shard_requests/split_by_shard` splits it by shard.
//! 2. `shard_requests/append_records` rejects a partition that this node does not lead with `min.insync.replicas` in sync.
//! 3. `partition/append_as_leader` checks the batches and queues them in the log.
//! 4. `partition/write_appends` writes the queue at the end of the shard's turn, and wakes the followers' fetches.
//! 5. The followers append the records and fetch again (`replica_fetcher` lists those steps).
//! 6. With the last of these fetches `partition/advance_high_watermark` advances the high watermark.
//! 7. `partition/pending_appends` gets the result from `Leader::outcome`. The response follows the last partition's.

mod check_records;
mod respond;

use std::borrow::Cow;
use std::rc::Rc;
use std::time::{Duration, Instant};

use controller::image::MetadataImage;
use coordinator::state_machine::ProducerIdAndEpoch;
use coordinator::transaction::TransactionVersion;
use engine::append::AppendOrigin;
use node::TopicIdPartition;
use node::state::rejected_first_batches::{ProducedBatch, ProducedTopic};
use protocol::batch::BatchHeader;
use protocol::error::ErrorCode;
use protocol::ids::{PartitionIndex, Uuid};
use protocol::messages::produce::PartitionProduceData;
use protocol::messages::produce::in_frame::{ProduceRequest, TopicProduceData};
use protocol::topic_name;

use self::check_records::usable_records;
use self::respond::Response;
use crate::authorizer::{AclOperation, AclResource, RequestAuthorizer};
use crate::handlers::{
    ApiDispatchTableEntry, KraftControllerForwarding, RequestMemoryEstimationMethod,
    RequestOrdering,
};
use crate::partition::{Acks, AppendOutcome};
use crate::partition_walker::{PartitionWalker, Step, TopicLookup, yield_between_steps};
use crate::request::{ApiRequest, RequestOutcome};
use crate::request_fields::{authorized_topic, partition_key};
use crate::shard::Shard;
use crate::shard_requests::append_records::{AppendShardRequest, PartitionToAppend};
use crate::shard_requests::split_by_shard::PartitionsByShard;
use crate::transaction::ProduceTransaction;
use crate::transactional_append;

/// The first version that supports TRANSACTION_ABORTABLE.
const ABORTABLE_SINCE: i16 = 11;

/// The first version that adds its partitions to the transaction.
const ADDS_SINCE: i16 = 12;

/// The first version that has the ids of topics instead of their names.
const TOPIC_ID_SINCE: i16 = 13;

/// Clients with this id may write to internal topics, as in Kafka.
const ADMIN_CLIENT_ID: &str = "__admin_client";

/// The row of Produce in the table of APIs. It is here so that the handler is compiled with the data path.
pub static API: ApiDispatchTableEntry = ApiDispatchTableEntry {
    handler: |shard, request| {
        let authorizer = RequestAuthorizer::new(&shard, &request);
        Box::pin(handle(shard, request, authorizer))
    },
    order: RequestOrdering::Appends,
    weight: RequestMemoryEstimationMethod::Elements(|decoder, version| {
        ProduceRequest::decode(decoder, version).is_ok()
    }),
    forwarding: KraftControllerForwarding::Never,
};

async fn handle(
    shard: Rc<Shard>,
    request: ApiRequest,
    authorizer: RequestAuthorizer,
) -> RequestOutcome {
    let body = request.body(ProduceRequest::decode)?;
    let produce = Produce::check(&shard, &request, &authorizer, &body).await;
    let image = shard.image();
    let mut response = Response::begin(&request, &image, &body);
    let (mut name, mut id, mut topic) = (Cow::Borrowed(""), Uuid::ZERO, Ok(None));
    let mut walker = PartitionWalker::new(&body.topic_data, |topic| topic.partition_data);
    loop {
        let chunk = walker.clone();
        let mut partitions = PartitionsByShard::default();
        for step in walker.chunk() {
            match step {
                Step::Topic(next) => {
                    topic = produce.check_topic(&authorizer, &image, &next);
                    (name, id) = (next.name, next.topic_id);
                }
                Step::Partition(part) => match produce.check_partition((&name, id), topic, &part) {
                    Ok(part) => partitions.add(shard.owner(&part.key), part),
                    Err(rejected) => partitions.add_result(rejected),
                },
                Step::End => {}
            }
        }
        let outcomes = produce.append(partitions).await;
        for step in chunk.with_results(outcomes) {
            response.add(step);
        }
        if walker.is_done() {
            return response.finish();
        }
        ring::yield_now().await;
    }
}

/// What all partitions of a request have in common.
struct Produce<'a> {
    shard: &'a Rc<Shard>,
    request: &'a ApiRequest,
    /// An error rejects all partitions.
    acks: Result<Acks, ErrorCode>,
    transaction: Option<ProduceTransaction>,
    origin: AppendOrigin,
    deadline: Instant,
}

impl<'a> Produce<'a> {
    async fn check(
        shard: &'a Rc<Shard>,
        request: &'a ApiRequest,
        authorizer: &RequestAuthorizer,
        body: &ProduceRequest<'_>,
    ) -> Self {
        let mut acks = match body.acks {
            0 => Ok(Acks::None),
            1 => Ok(Acks::Leader),
            -1 => Ok(Acks::All),
            _ => Err(ErrorCode::InvalidRequiredAcks),
        };
        let mut transaction = None;
        if acks.is_ok() {
            match transaction_of(authorizer, body, request.version()).await {
                Ok(found) => transaction = found,
                Err(error) => acks = Err(error),
            }
        }
        // The first batch of a transaction in a partition is verified, unless this is disabled.
        let origin = match &transaction {
            Some(transaction) if !transaction.needs_coordinator(shard) => {
                AppendOrigin::VerifiedClient
            }
            _ => AppendOrigin::Client,
        };
        let deadline = ring::timer::now() + Duration::from_millis(body.timeout_ms.max(0) as u64);
        Produce {
            shard,
            request,
            acks,
            transaction,
            origin,
            deadline,
        }
    }

    fn check_topic<'i>(
        &self,
        authorizer: &RequestAuthorizer,
        image: &'i MetadataImage,
        topic: &TopicProduceData<'_>,
    ) -> TopicLookup<'i> {
        self.acks?;
        if self.request.version() < TOPIC_ID_SINCE {
            return authorized_topic(authorizer, AclOperation::Write, image, &topic.name);
        }
        let known = image.topic_by_id(topic.topic_id);
        let known = known.ok_or(ErrorCode::UnknownTopicId)?;
        authorizer.check(AclOperation::Write, AclResource::Topic(&known.name))?;
        Ok(Some(known))
    }

    fn check_partition(
        &self,
        name_or_id: (&str, Uuid),
        topic: TopicLookup<'_>,
        part: &PartitionProduceData<'_>,
    ) -> Result<PartitionToAppend, AppendOutcome> {
        let key = key_of(self.request, topic, part)
            .map_err(|error| reject_partition(self.shard, name_or_id, part, error))?;
        let records = usable_records(self.request.version(), part)?;
        Ok(PartitionToAppend {
            key,
            batches: self.request.frame.slice_ref(records),
            origin: self.origin,
        })
    }

    /// Has the owning shards append, and returns the outcomes in the order of the request.
    async fn append(
        &self,
        partitions: PartitionsByShard<PartitionToAppend, AppendOutcome>,
    ) -> Vec<AppendOutcome> {
        let shard = self.shard;
        let request = |partitions| AppendShardRequest {
            acks: self.acks.expect("no shard is asked if all are rejected"),
            deadline: self.deadline,
            stall_max: shard.node.directories.stall_max(),
            partitions,
        };
        let Some(transaction) = &self.transaction else {
            return partitions.gather(shard, request).await;
        };
        // A request of several chunks is served alone.
        let placed = || self.request.let_next_begin();
        let append = transactional_append::append(shard, transaction, partitions, request, placed);
        Box::pin(append).await
    }
}

/// Returns the transaction of a request's transactional batches, if there are any. They must have
/// the same producer, and the request a transactional id that the client may write.
async fn transaction_of(
    authorizer: &RequestAuthorizer,
    body: &ProduceRequest<'_>,
    version: i16,
) -> Result<Option<ProduceTransaction>, ErrorCode> {
    let mut writer = None;
    let walk = PartitionWalker::new(&body.topic_data, |topic| topic.partition_data);
    for (n, step) in walk.enumerate() {
        if let Step::Partition(part) = step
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
    Ok(Some(ProduceTransaction {
        transactional_id: id.unwrap_or_default().into(),
        producer,
        supports_abortable: version >= ABORTABLE_SINCE,
        version: TransactionVersion::of_request(version, ADDS_SINCE),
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

fn key_of(
    request: &ApiRequest,
    topic: TopicLookup<'_>,
    part: &PartitionProduceData<'_>,
) -> Result<TopicIdPartition, ErrorCode> {
    let known = topic?;
    let key = partition_key(known, part.index)?;
    // Only coordinators write to internal topics, whose content they keep in memory.
    let is_internal = known.is_some_and(|known| topic_name::is_internal(&known.name));
    if is_internal && request.client_id() != ADMIN_CLIENT_ID {
        return Err(ErrorCode::InvalidTopicException);
    }
    Ok(key)
}

fn reject_partition(
    shard: &Shard,
    (name, id): (&str, Uuid),
    part: &PartitionProduceData<'_>,
    error: ErrorCode,
) -> AppendOutcome {
    if matches!(
        error,
        ErrorCode::UnknownTopicOrPartition | ErrorCode::UnknownTopicId
    ) && let Some(bytes) = part.records.as_ref().and_then(|it| it.bytes())
    {
        let batch = ProducedBatch {
            topic: match id.is_zero() {
                true => ProducedTopic::Name(name),
                false => ProducedTopic::Id(id),
            },
            partition: PartitionIndex(part.index),
            bytes,
        };
        let now = ring::timer::now();
        shard.node.first_batches.on_rejected(batch, error, now);
    }
    AppendOutcome::rejected(error)
}
