//! OffsetFetch: returns the committed offsets of groups (KIP-709). Duplicate partitions of a group
//! are omitted, and in a long response also duplicate groups, since the metadata of an offset may
//! have several KiB.

use std::borrow::Cow;
use std::collections::{HashMap, HashSet};
use std::rc::Rc;

use broker::authorizer::{AclOperation, AclResource, RequestAuthorizer};
use broker::partition_walker::yield_between_steps;
use broker::request::{ApiRequest, RequestOutcome};
use broker::shard::Shard;
use coordinator::group::request::{
    GroupCoordinatorRequest, GroupCoordinatorResponse, SingleGroupOffsetFetchRequest,
};
use protocol::error::ErrorCode;
use protocol::ids::Uuid;
use protocol::messages::offset_fetch::{
    OffsetFetchRequest, OffsetFetchRequestGroup, OffsetFetchRequestTopics, OffsetFetchResponse,
    OffsetFetchResponseGroup, OffsetFetchResponsePartition, OffsetFetchResponsePartitions,
    OffsetFetchResponseTopic, OffsetFetchResponseTopics,
};

use crate::coordination::groups;
use crate::handle::duplicates::REPEATS_BYTES_MAX;

/// The first version with an error code for the whole group.
const GROUP_ERROR_SINCE: i16 = 2;
/// The first version with several groups.
const BATCHED_SINCE: i16 = 8;
/// The first version with the ids of topics instead of their names.
const TOPIC_IDS_SINCE: i16 = 10;

pub async fn handle(
    shard: Rc<Shard>,
    request: ApiRequest,
    authorizer: RequestAuthorizer,
) -> RequestOutcome {
    let body = request.body(OffsetFetchRequest::decode)?;
    let version = request.version();
    let require_stable = body.require_stable;
    if version >= BATCHED_SINCE {
        let mut groups = Vec::with_capacity(body.groups.len());
        let mut requested_before = HashMap::new();
        let mut response_bytes = 0;
        for mut requested in body.groups {
            let before: &mut OffsetFetchRequestedPartitions = requested_before
                .entry(requested.group_id.clone())
                .or_default();
            if response_bytes < REPEATS_BYTES_MAX {
                *before = OffsetFetchRequestedPartitions::default();
            }
            if !before.add(&mut requested) {
                continue;
            }
            let described = fetch(&shard, &authorizer, version, requested, require_stable).await;
            response_bytes += bytes_of(&described);
            groups.push(described);
        }
        let response = OffsetFetchResponse {
            groups,
            ..Default::default()
        };
        return request.respond(&response, OffsetFetchResponse::encode);
    }
    let mut requested = single(body);
    OffsetFetchRequestedPartitions::default().add(&mut requested);
    let described = match version {
        // Kafka stores these offsets in ZooKeeper.
        0 => failed(&requested, version, ErrorCode::UnsupportedVersion),
        _ => fetch(&shard, &authorizer, version, requested, require_stable).await,
    };
    request.respond(&flat(described), OffsetFetchResponse::encode)
}

/// The approximate size of a group's response.
fn bytes_of(described: &OffsetFetchResponseGroup<'_>) -> usize {
    const PARTITION_BYTES: usize = 32;
    let of_partition = |partition: &OffsetFetchResponsePartitions<'_>| {
        PARTITION_BYTES + partition.metadata.as_ref().map_or(0, |text| text.len())
    };
    let of_topic = |topic: &OffsetFetchResponseTopics<'_>| {
        topic.name.len() + topic.partitions.iter().map(of_partition).sum::<usize>()
    };
    described.group_id.len() + described.topics.iter().map(of_topic).sum::<usize>()
}

/// The offsets that were requested of one group.
#[derive(Default)]
struct OffsetFetchRequestedPartitions<'a> {
    all: bool,
    partitions: HashMap<(Cow<'a, str>, Uuid), HashSet<i32>>,
}

impl<'a> OffsetFetchRequestedPartitions<'a> {
    /// Removes from `group` what was requested before. Returns false if nothing remains.
    fn add(&mut self, group: &mut OffsetFetchRequestGroup<'a>) -> bool {
        let Some(topics) = &mut group.topics else {
            return !std::mem::replace(&mut self.all, true);
        };
        for topic in topics {
            let of_topic = self
                .partitions
                .entry((topic.name.clone(), topic.topic_id))
                .or_default();
            let indexes = &mut topic.partition_indexes;
            indexes.retain(|index| of_topic.insert(*index));
        }
        true
    }
}

/// Returns the offsets that the client may see. A topic that it may not describe gets an error if it is
/// named, and is omitted otherwise.
async fn fetch(
    shard: &Rc<Shard>,
    authorizer: &RequestAuthorizer,
    version: i16,
    mut requested: OffsetFetchRequestGroup<'_>,
    require_stable: bool,
) -> OffsetFetchResponseGroup<'static> {
    let group = AclResource::Group(&requested.group_id);
    if let Err(denied) = authorizer.check(AclOperation::Describe, group) {
        return failed(&requested, version, denied);
    }
    let is_visible =
        |topic: &str| authorizer.allows(AclOperation::Describe, AclResource::Topic(topic));
    let (image, has_ids, mut denied) = (shard.image(), version >= TOPIC_IDS_SINCE, Vec::new());
    if let Some(topics) = requested
        .topics
        .as_mut()
        .filter(|_| authorizer.is_enabled() || has_ids)
    {
        for (n, mut topic) in std::mem::take(topics).into_iter().enumerate() {
            if let Some(known) = image.topic_by_id(topic.topic_id).filter(|_| has_ids) {
                topic.name = known.name.to_string().into();
            }
            if has_ids && topic.name.is_empty() {
                denied.push(failed_topic(&topic, ErrorCode::UnknownTopicId));
            } else if is_visible(&topic.name) {
                topics.push(topic);
            } else {
                denied.push(failed_topic(&topic, ErrorCode::TopicAuthorizationFailed));
            }
            yield_between_steps(n).await;
        }
    }
    let is_all = requested.topics.is_none();
    let mut described = from_coordinator(shard, version, requested, require_stable).await;
    if is_all {
        described.topics.retain_mut(|topic| {
            topic.topic_id = image.topic(&topic.name).map(|it| it.id).unwrap_or_default();
            is_visible(&topic.name) && !(has_ids && topic.topic_id.is_zero())
        });
    } else if described.error_code == ErrorCode::None.code() || version < GROUP_ERROR_SINCE {
        described.topics.extend(denied);
    }
    described
}

async fn from_coordinator(
    shard: &Rc<Shard>,
    version: i16,
    requested: OffsetFetchRequestGroup<'_>,
    require_stable: bool,
) -> OffsetFetchResponseGroup<'static> {
    let requested = requested.into_owned();
    let request = GroupCoordinatorRequest::Fetch(SingleGroupOffsetFetchRequest {
        group: requested.group_id.to_string(),
        topics: requested.topics.clone(),
        require_stable,
        member: requested.member_id.as_deref().map(str::to_owned),
        member_epoch: requested.member_epoch,
    });
    match groups::send_request(shard, &requested.group_id, request).await {
        Ok(GroupCoordinatorResponse::Fetch(described)) => described,
        Ok(_) => unreachable!("unexpected response to a fetch of offsets"),
        Err(error) => failed(&requested, version, error),
    }
}

/// The group in a request of the versions before 8.
fn single(body: OffsetFetchRequest<'_>) -> OffsetFetchRequestGroup<'_> {
    let topics = body.topics.map(|topics| {
        let topics = topics.into_iter().map(|topic| OffsetFetchRequestTopics {
            name: topic.name,
            partition_indexes: topic.partition_indexes,
            ..Default::default()
        });
        topics.collect()
    });
    OffsetFetchRequestGroup {
        group_id: body.group_id,
        topics,
        ..Default::default()
    }
}

/// Converts the response for the versions before 8.
fn flat(group: OffsetFetchResponseGroup<'static>) -> OffsetFetchResponse<'static> {
    let partition =
        |partition: OffsetFetchResponsePartitions<'static>| OffsetFetchResponsePartition {
            partition_index: partition.partition_index,
            committed_offset: partition.committed_offset,
            committed_leader_epoch: partition.committed_leader_epoch,
            metadata: partition.metadata,
            error_code: partition.error_code,
        };
    let topics = group.topics.into_iter();
    let topics = topics.map(|topic| OffsetFetchResponseTopic {
        name: topic.name,
        partitions: topic.partitions.into_iter().map(partition).collect(),
    });
    OffsetFetchResponse {
        topics: topics.collect(),
        error_code: group.error_code,
        ..Default::default()
    }
}

/// An error for the whole group, or in old versions for each partition.
fn failed(
    requested: &OffsetFetchRequestGroup<'_>,
    version: i16,
    error: ErrorCode,
) -> OffsetFetchResponseGroup<'static> {
    let topics = requested.topics.iter().flatten();
    let topics = topics.filter(|topic| !topic.partition_indexes.is_empty());
    let topics = topics.map(|topic| failed_topic(topic, error));
    OffsetFetchResponseGroup {
        group_id: Cow::Owned(requested.group_id.to_string()),
        topics: match version >= GROUP_ERROR_SINCE {
            true => Vec::new(),
            false => topics.collect(),
        },
        error_code: error.code(),
    }
}

fn failed_topic(
    topic: &OffsetFetchRequestTopics<'_>,
    error: ErrorCode,
) -> OffsetFetchResponseTopics<'static> {
    let partition = |index: &i32| OffsetFetchResponsePartitions {
        partition_index: *index,
        committed_offset: -1,
        committed_leader_epoch: -1,
        metadata: Some(Cow::Borrowed("")),
        error_code: error.code(),
    };
    OffsetFetchResponseTopics {
        name: Cow::Owned(topic.name.to_string()),
        partitions: topic.partition_indexes.iter().map(partition).collect(),
        topic_id: topic.topic_id,
    }
}
