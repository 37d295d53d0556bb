//! OffsetCommit: commits the offsets of existing partitions with the group's coordinator, and
//! rejects others.

use std::rc::Rc;

use broker::authorizer::{AclOperation, AclResource, RequestAuthorizer};
use broker::partition_walker::yield_between_steps;
use broker::request::{ApiRequest, RequestOutcome};
use broker::request_fields::partition_key;
use broker::shard::{STEPS_MAX, Shard};
use controller::MetadataImage;
use coordinator::group::request::{
    GroupCoordinatorRequest, GroupCoordinatorResponse, OffsetCommitWithSizeLimit,
};
use engine::config::TopicCompressionConfig;
use protocol::batch::Compression;
use protocol::error::ErrorCode;
use protocol::messages::offset_commit::{
    OffsetCommitRequest, OffsetCommitRequestTopic, OffsetCommitResponse,
    OffsetCommitResponsePartition, OffsetCommitResponseTopic,
};
use protocol::topic_name::CONSUMER_OFFSETS;

use crate::coordination::groups;

/// The first version with the ids of topics instead of their names.
const TOPIC_IDS_SINCE: i16 = 10;

pub async fn handle(
    shard: Rc<Shard>,
    request: ApiRequest,
    authorizer: RequestAuthorizer,
) -> RequestOutcome {
    let body = request.body(OffsetCommitRequest::decode)?;
    let image = shard.image();
    if let Err(denied) = authorizer.check(AclOperation::Read, AclResource::Group(&body.group_id)) {
        return respond(&request, &image, topic_results(&body.topics, denied).await);
    }
    let mut body = body.into_owned();
    let mut results = Vec::new();
    if request.version() >= TOPIC_IDS_SINCE {
        results = topic_results(
            &name_topics(&mut body.topics, &image).await,
            ErrorCode::UnknownTopicId,
        )
        .await;
    }
    let (allowed, denied) = split_by_right(std::mem::take(&mut body.topics), &authorizer).await;
    let (known, unknown) = split(allowed, &image).await;
    results.extend(topic_results(&unknown, ErrorCode::UnknownTopicOrPartition).await);
    results.extend(topic_results(&denied, ErrorCode::TopicAuthorizationFailed).await);
    if known.is_empty() {
        return respond(&request, &image, results);
    }
    if request.version() == 0 {
        // Kafka stores these offsets in ZooKeeper, so the whole request is rejected.
        results.extend(topic_results(&known, ErrorCode::None).await);
        let topics = failed(results, ErrorCode::UnsupportedVersion).await;
        return respond(&request, &image, merged(topics));
    }
    let group_id = body.group_id.to_string();
    let known_results = topic_results(&known, ErrorCode::None).await;
    let partitions = known.iter().map(|topic| topic.partitions.len()).sum();
    body.topics = known;
    let requested = Box::new(OffsetCommitWithSizeLimit {
        batch_bytes_max: batch_bytes_max(&shard, partitions),
        request: body,
        version: request.version(),
    });
    let committed = groups::send_request(
        &shard,
        &group_id,
        GroupCoordinatorRequest::Commit(requested),
    )
    .await;
    results.extend(match committed {
        Ok(GroupCoordinatorResponse::Commit(response)) => response.topics,
        Ok(_) => unreachable!("unexpected response to a commit"),
        Err(error) => failed(known_results, error).await,
    });
    respond(&request, &image, merged(results))
}

/// Returns the maximum size of a batch of offsets. It only matters for commits of very many
/// partitions.
pub fn batch_bytes_max(shard: &Shard, partitions: usize) -> Option<usize> {
    let is_compressed = shard.config.groups.offsets_compression != Compression::None;
    if partitions <= STEPS_MAX || is_compressed {
        return None;
    }
    let settings = shard.node.topic_settings(&shard.image(), CONSUMER_OFFSETS);
    match settings.log.compression {
        TopicCompressionConfig::Producer => Some(settings.log.batch_bytes_max as usize),
        TopicCompressionConfig::Always(_) => None,
    }
}

type OwnedOffsetCommitTopic = OffsetCommitRequestTopic<'static>;
type OffsetCommitTopicResults = Vec<OffsetCommitResponseTopic<'static>>;

/// Gives the topics their names, and takes out those with unknown ids.
async fn name_topics(
    topics: &mut Vec<OwnedOffsetCommitTopic>,
    image: &MetadataImage,
) -> Vec<OwnedOffsetCommitTopic> {
    let mut unknown = Vec::new();
    for (step, mut topic) in std::mem::take(topics).into_iter().enumerate() {
        match image.topic_by_id(topic.topic_id) {
            Some(known) => {
                topic.name = known.name.to_string().into();
                topics.push(topic);
            }
            None => unknown.push(topic),
        }
        yield_between_steps(step).await;
    }
    unknown
}

/// Splits the topics into those that the client may read and the others.
async fn split_by_right(
    topics: Vec<OwnedOffsetCommitTopic>,
    authorizer: &RequestAuthorizer,
) -> (Vec<OwnedOffsetCommitTopic>, Vec<OwnedOffsetCommitTopic>) {
    if !authorizer.is_enabled() {
        return (topics, Vec::new());
    }
    let (mut allowed, mut denied) = (Vec::new(), Vec::new());
    for (n, topic) in topics.into_iter().enumerate() {
        match authorizer.allows(AclOperation::Read, AclResource::Topic(&topic.name)) {
            true => allowed.push(topic),
            false => denied.push(topic),
        }
        yield_between_steps(n).await;
    }
    (allowed, denied)
}

/// Splits the partitions into existing and unknown ones.
async fn split(
    topics: Vec<OwnedOffsetCommitTopic>,
    image: &MetadataImage,
) -> (Vec<OwnedOffsetCommitTopic>, Vec<OwnedOffsetCommitTopic>) {
    let (mut known, mut unknown) = (Vec::new(), Vec::new());
    let mut step = 0;
    for topic in topics {
        let in_image = image.topic(&topic.name);
        let (mut existing, mut missing) = (Vec::new(), Vec::new());
        for partition in topic.partitions {
            match partition_key(in_image, partition.partition_index) {
                Ok(_) => existing.push(partition),
                Err(_) => missing.push(partition),
            }
            yield_between_steps(step).await;
            step += 1;
        }
        let name = &topic.name;
        for (list, partitions) in [(&mut known, existing), (&mut unknown, missing)] {
            if !partitions.is_empty() {
                let name = name.clone();
                list.push(OffsetCommitRequestTopic {
                    name,
                    partitions,
                    ..Default::default()
                });
            }
        }
        yield_between_steps(step).await;
        step += 1;
    }
    (known, unknown)
}

/// Returns a result with this error code for each partition.
async fn topic_results(
    topics: &[OffsetCommitRequestTopic<'_>],
    error: ErrorCode,
) -> OffsetCommitTopicResults {
    let mut results = Vec::with_capacity(topics.len());
    let mut step = 0;
    for topic in topics {
        let mut partitions = Vec::with_capacity(topic.partitions.len());
        for partition in &topic.partitions {
            partitions.push(OffsetCommitResponsePartition {
                partition_index: partition.partition_index,
                error_code: error.code(),
            });
            yield_between_steps(step).await;
            step += 1;
        }
        results.push(OffsetCommitResponseTopic {
            name: topic.name.to_string().into(),
            topic_id: topic.topic_id,
            partitions,
        });
        yield_between_steps(step).await;
        step += 1;
    }
    results
}

/// Sets this error code for every partition.
async fn failed(
    mut topics: OffsetCommitTopicResults,
    error: ErrorCode,
) -> OffsetCommitTopicResults {
    let partitions = topics.iter_mut().flat_map(|topic| &mut topic.partitions);
    for (step, partition) in partitions.enumerate() {
        partition.error_code = error.code();
        yield_between_steps(step).await;
    }
    topics
}

/// Merges duplicate topics.
fn merged(mut topics: OffsetCommitTopicResults) -> OffsetCommitTopicResults {
    topics.sort_by(|a, b| a.name.cmp(&b.name));
    topics.dedup_by(|next, kept| {
        let same =
            next.name == kept.name && (!next.name.is_empty() || next.topic_id == kept.topic_id);
        if same {
            kept.partitions.append(&mut next.partitions);
        }
        same
    });
    topics
}

fn respond(
    request: &ApiRequest,
    image: &MetadataImage,
    mut topics: OffsetCommitTopicResults,
) -> RequestOutcome {
    for topic in topics
        .iter_mut()
        .filter(|_| request.version() >= TOPIC_IDS_SINCE)
    {
        topic.topic_id = image.topic(&topic.name).map_or(topic.topic_id, |it| it.id);
    }
    let response = OffsetCommitResponse {
        topics,
        ..Default::default()
    };
    request.respond(&response, OffsetCommitResponse::encode)
}
