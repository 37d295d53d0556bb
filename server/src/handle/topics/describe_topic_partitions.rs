//! DescribeTopicPartitions: returns a limited number of partitions, and a cursor for the next
//! request (KIP-966).

use std::borrow::Cow;
use std::collections::BTreeSet;
use std::rc::Rc;

use broker::authorizer::{AclOperation, AclResource, RequestAuthorizer};
use broker::partition_walker::yield_between_steps;
use broker::request::{ApiRequest, RequestOutcome};
use broker::shard::Shard;
use controller::image::{PartitionImage, TopicImage};
use controller::zk_broker::wire_topic_id;
use node::TopicIdPartition;
use protocol::error::ErrorCode;
use protocol::ids::{BrokerId, PartitionIndex};
use protocol::messages::describe_topic_partitions::{
    DescribeTopicPartitionsRequest, DescribeTopicPartitionsResponse,
    DescribeTopicPartitionsResponsePartition, DescribeTopicPartitionsResponseTopic, ResponseCursor,
};
use protocol::topic_name;

use crate::handle::authorized_operations;
use crate::handle::topics::reachable_brokers::BrokersReachableByClients;

/// Handles a DescribeTopicPartitions request. If the cursor is invalid, each topic gets the error.
pub async fn handle(
    shard: Rc<Shard>,
    request: ApiRequest,
    authorizer: RequestAuthorizer,
) -> RequestOutcome {
    let body = request.body(DescribeTopicPartitionsRequest::decode)?;
    let (from_topic, from_partition) = match &body.cursor {
        Some(cursor) => (&*cursor.topic_name, cursor.partition_index),
        None => ("", 0),
    };
    let image = shard.image();
    let all = body.topics.is_empty();
    let names: BTreeSet<&str> = match all {
        true => image.topics().map(|topic| &*topic.name).collect(),
        false => body.topics.iter().map(|topic| &*topic.name).collect(),
    };
    let is_cursor_requested = all || body.cursor.is_none() || names.contains(from_topic);
    if !is_cursor_requested || from_partition < 0 {
        let topics = body.topics.iter();
        let topics = topics.map(|topic| DescribeTopicPartitionsResponseTopic {
            error_code: ErrorCode::InvalidRequest.code(),
            name: Some(topic.name.clone()),
            ..Default::default()
        });
        let response = DescribeTopicPartitionsResponse {
            topics: topics.collect(),
            ..Default::default()
        };
        return request.respond(&response, DescribeTopicPartitionsResponse::encode);
    }
    let settings = &shard.config.values;
    let limit = settings.count("max.request.partition.size.limit");
    let requested = usize::try_from(body.response_partition_limit).unwrap_or(0);
    let mut remaining = limit.min(requested).max(1);
    let mut response = DescribeTopicPartitionsResponse::default();
    let brokers = shard.node.brokers_for(&image, request.listener);
    let reachable = BrokersReachableByClients::new(&shard, &image, &brokers);
    for (n, name) in names.range(from_topic..).enumerate() {
        yield_between_steps(n).await;
        // The cursor must not name such a topic either.
        if let Err(error) = authorizer.check(AclOperation::Describe, AclResource::Topic(name)) {
            response.topics.extend((!all).then(|| failed(name, error)));
            continue;
        }
        if remaining == 0 {
            response.next_cursor = Some(cursor(name, 0));
            break;
        }
        let first = match *name == from_topic {
            true => from_partition,
            false => 0,
        };
        match image.topic(name) {
            Some(topic) => {
                let described = described(&reachable, &authorizer, topic, first, remaining);
                remaining -= described.partitions.len();
                let next = first as usize + described.partitions.len();
                response.topics.push(described);
                if topic.partitions.len() > next {
                    response.next_cursor = Some(cursor(name, next as i32));
                    break;
                }
            }
            None if !all => response.topics.push(unknown(&authorizer, name)),
            None => {}
        }
    }
    request.respond(&response, DescribeTopicPartitionsResponse::encode)
}

fn cursor(topic: &str, partition_index: i32) -> ResponseCursor<'_> {
    ResponseCursor {
        topic_name: Cow::Borrowed(topic),
        partition_index,
    }
}

fn described<'a>(
    reachable: &BrokersReachableByClients<'_>,
    authorizer: &RequestAuthorizer,
    topic: &'a TopicImage,
    first: i32,
    count_max: usize,
) -> DescribeTopicPartitionsResponseTopic<'a> {
    let partitions = topic.partitions.iter_from(&PartitionIndex(first));
    let partitions = partitions.take(count_max).map(|(index, partition)| {
        let key = TopicIdPartition {
            topic_id: topic.id,
            partition: *index,
        };
        described_partition(reachable, key, partition)
    });
    DescribeTopicPartitionsResponseTopic {
        error_code: ErrorCode::None.code(),
        name: Some(Cow::Borrowed(&topic.name)),
        topic_id: wire_topic_id(topic.id),
        is_internal: topic_name::is_internal(&topic.name),
        partitions: partitions.collect(),
        topic_authorized_operations: authorized_operations::of_topic(authorizer, &topic.name),
    }
}

fn described_partition(
    reachable: &BrokersReachableByClients<'_>,
    key: TopicIdPartition,
    partition: &PartitionImage,
) -> DescribeTopicPartitionsResponsePartition {
    let raw = |ids: &[BrokerId]| ids.iter().map(|id| id.0).collect::<Vec<i32>>();
    // With the feature, chiplog's own list has only the candidates that may have lost records.
    let eligible = match reachable.has_elr() || partition.isr.is_empty() {
        true => &partition.elr,
        false => &partition.eligible_leaders,
    };
    let leader = reachable.leader(&key, partition);
    // Kafka's KRaft brokers report a missing leader only by its id.
    let error = leader.err().filter(|_| !reachable.is_kraft_cluster());
    DescribeTopicPartitionsResponsePartition {
        error_code: error.unwrap_or(ErrorCode::None).code(),
        partition_index: key.partition.0,
        leader_id: leader.unwrap_or(BrokerId::NONE).0,
        leader_epoch: partition.leader_epoch.0,
        replica_nodes: raw(&partition.replicas),
        isr_nodes: raw(&partition.isr),
        eligible_leader_replicas: Some(raw(eligible)),
        last_known_elr: Some(raw(&partition.last_eligible_leaders)),
        offline_replicas: reachable.offline_replicas(&key, partition),
    }
}

fn unknown<'a>(
    authorizer: &RequestAuthorizer,
    name: &'a str,
) -> DescribeTopicPartitionsResponseTopic<'a> {
    let error = match topic_name::validate(name) {
        Ok(()) => ErrorCode::UnknownTopicOrPartition,
        Err(_) => ErrorCode::InvalidTopicException,
    };
    DescribeTopicPartitionsResponseTopic {
        is_internal: topic_name::is_internal(name),
        topic_authorized_operations: authorized_operations::of_topic(authorizer, name),
        ..failed(name, error)
    }
}

fn failed(name: &str, error: ErrorCode) -> DescribeTopicPartitionsResponseTopic<'_> {
    DescribeTopicPartitionsResponseTopic {
        error_code: error.code(),
        name: Some(Cow::Borrowed(name)),
        ..Default::default()
    }
}
