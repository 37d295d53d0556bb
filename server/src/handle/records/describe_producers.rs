//! DescribeProducers: returns the producers of a partition and the start of their open transactions
//! (KIP-664). A long response omits duplicate partitions, since each may have many producers.

use std::borrow::Cow;
use std::collections::{HashMap, HashSet};
use std::rc::Rc;

use broker::authorizer::{AclOperation, AclResource, RequestAuthorizer};
use broker::request::{ApiRequest, RequestOutcome};
use broker::request_fields::{authorized_topic, partition_key};
use broker::shard::Shard;
use broker::shard::messaging::{Responder, ShardRequest};
use broker::shard_requests::split_by_shard::PartitionsByShard;
use controller::{ApiError, ErrorMessageBudget, MetadataImage};
use engine::ActiveProducer;
use node::TopicIdPartition;
use protocol::error::ErrorCode;
use protocol::ids::Uuid;
use protocol::messages::describe_producers::{
    DescribeProducersRequest, DescribeProducersResponse, PartitionResponse, ProducerState,
    TopicResponse,
};
use protocol::topic_name;

use crate::handle::duplicates::REPEATS_BYTES_MAX;

type ActiveProducersResult = Result<Vec<ActiveProducer>, ApiError>;

/// Requests from a shard the producers of its partitions.
struct DescribeProducersShardRequest(Vec<TopicIdPartition>);

pub async fn handle(
    shard: Rc<Shard>,
    request: ApiRequest,
    authorizer: RequestAuthorizer,
) -> RequestOutcome {
    let body = request.body(DescribeProducersRequest::decode)?;
    let image = shard.image();
    let (scatter, mut requested) = plan(&shard, &authorizer, &image, &body);
    let found: Vec<ActiveProducersResult> =
        scatter.gather(&shard, DescribeProducersShardRequest).await;
    let mut found = found.into_iter();
    let mut next = || found.next().expect("one response for each partition");
    let version = request.version();
    let mut encoder = request.begin_response();
    let response = DescribeProducersResponse::default();
    response.begin(&mut encoder, version, body.topics.len());
    let mut described: HashMap<(Uuid, i32), PartitionResponse<'_>> = HashMap::new();
    for topic in &body.topics {
        let indexes = &topic.partition_indexes;
        let is_allowed =
            authorizer.allows_silently(AclOperation::Read, AclResource::Topic(&topic.name));
        let known = image.topic(&topic.name).filter(|_| is_allowed);
        let id = known.map(|topic| topic.id);
        let head = TopicResponse {
            name: topic.name.clone(),
            ..Default::default()
        };
        head.begin_partitions(&mut encoder, version, indexes.len());
        let (begins_at, mut count) = (encoder.len(), 0);
        for index in indexes {
            let is_short = encoder.len() < REPEATS_BYTES_MAX;
            match id.map(|id| (id, *index)) {
                Some(place) if !requested.remove(&place) => {
                    let Some(again) = described.get(&place).filter(|_| is_short) else {
                        continue;
                    };
                    again.write(&mut encoder, version);
                }
                Some(place) if is_short => {
                    let first = described
                        .entry(place)
                        .or_insert(partition_response(*index, next()));
                    first.write(&mut encoder, version);
                }
                _ => partition_response(*index, next()).write(&mut encoder, version),
            }
            count += 1;
        }
        encoder.recount(begins_at, indexes.len(), count);
        head.end_partitions(&mut encoder, version);
    }
    response.end_topics(&mut encoder, version);
    request.finish_response(encoder)
}

/// Plans a request for the producers of each partition, once. Also returns the partitions of
/// the topics in the request that exist and may be read.
fn plan(
    shard: &Shard,
    authorizer: &RequestAuthorizer,
    image: &MetadataImage,
    body: &DescribeProducersRequest<'_>,
) -> (
    PartitionsByShard<TopicIdPartition, ActiveProducersResult>,
    HashSet<(Uuid, i32)>,
) {
    let mut scatter = PartitionsByShard::default();
    let mut messages = ErrorMessageBudget::default();
    let mut requested = HashSet::new();
    for topic in &body.topics {
        let rejected = topic_name::validate(&topic.name)
            .map_err(|reason| ApiError::new(ErrorCode::InvalidTopicException, reason));
        let known = rejected.and_then(|()| {
            let unknown = || ApiError::standard(ErrorCode::UnknownTopicOrPartition);
            let found = authorized_topic(authorizer, AclOperation::Read, image, &topic.name);
            found.map_err(ApiError::silent)?.ok_or_else(unknown)
        });
        for index in &topic.partition_indexes {
            match &known {
                Ok(known) if !requested.insert((known.id, *index)) => {}
                Err(rejected) => scatter.add_result(messages.admit(Err(rejected.clone()))),
                Ok(known) => match partition_key(Some(*known), *index) {
                    Ok(key) => scatter.add(shard.owner(&key), key),
                    Err(unknown) => scatter.add_result(Err(ApiError::silent(unknown))),
                },
            }
        }
    }
    (scatter, requested)
}

impl ShardRequest for DescribeProducersShardRequest {
    type Response = Vec<ActiveProducersResult>;

    fn serve(self, shard: &Rc<Shard>, done: Responder<Vec<ActiveProducersResult>>) {
        let of = |key| {
            let partition = shard.partition(&key).ok_or(ErrorCode::NotLeaderOrFollower);
            let active = partition.and_then(|partition| {
                let log = partition.log()?;
                Ok(log.active_producers().collect())
            });
            active.map_err(ApiError::silent)
        };
        done.put(self.0.into_iter().map(of).collect());
    }
}

fn partition_response(
    partition_index: i32,
    found: ActiveProducersResult,
) -> PartitionResponse<'static> {
    match found {
        Err(rejection) => PartitionResponse {
            partition_index,
            error_code: rejection.code.code(),
            error_message: rejection.message.map(Cow::Owned),
            ..Default::default()
        },
        Ok(producers) => PartitionResponse {
            partition_index,
            active_producers: producers.into_iter().map(state).collect(),
            ..Default::default()
        },
    }
}

fn state(producer: ActiveProducer) -> ProducerState {
    ProducerState {
        producer_id: producer.id.0,
        producer_epoch: i32::from(producer.epoch.0),
        last_sequence: producer.last_sequence,
        last_timestamp: producer.last_timestamp.0,
        coordinator_epoch: producer.coordinator_epoch,
        current_txn_start_offset: producer.transaction_start.map_or(-1, |offset| offset.0),
    }
}
