//! OffsetFetch: returns the committed offsets of groups (KIP-709). Duplicate partitions of a group
//! are omitted, and in a long response also duplicate groups, since the metadata of an offset may
//! have several KiB.

use std::borrow::Cow;
use std::collections::{HashMap, HashSet};
use std::rc::Rc;

use coordinator::group::request::{self as group, FetchOffsets};
use protocol::error::ErrorCode;
use protocol::messages::offset_fetch::{
    OffsetFetchRequest, OffsetFetchRequestGroup, OffsetFetchRequestTopics, OffsetFetchResponse,
    OffsetFetchResponseGroup, OffsetFetchResponsePartition, OffsetFetchResponsePartitions,
    OffsetFetchResponseTopic, OffsetFetchResponseTopics,
};

use crate::coordination::groups;
use crate::handle::duplicates::REPEATS_BYTES_MAX;
use crate::request::Outcome;
use crate::request::Request;
use crate::shard::Shard;

/// The first version with an error code for the whole group.
const GROUP_ERROR_SINCE: i16 = 2;
/// The first version with several groups.
const BATCHED_SINCE: i16 = 8;

pub async fn offset_fetch(shard: Rc<Shard>, request: Request) -> Outcome {
    let body = match request.body(OffsetFetchRequest::decode) {
        Ok(body) => body,
        Err(outcome) => return outcome,
    };
    let version = request.version();
    let require_stable = body.require_stable;
    if version >= BATCHED_SINCE {
        let mut groups = Vec::with_capacity(body.groups.len());
        let mut asked_before = HashMap::new();
        let mut response_bytes = 0;
        for mut asked in body.groups {
            let before: &mut RequestedOffsets =
                asked_before.entry(asked.group_id.clone()).or_default();
            if response_bytes < REPEATS_BYTES_MAX {
                *before = RequestedOffsets::default();
            }
            if !before.add(&mut asked) {
                continue;
            }
            let described = fetch(&shard, version, asked, require_stable).await;
            response_bytes += bytes_of(&described);
            groups.push(described);
        }
        let response = OffsetFetchResponse {
            groups,
            ..Default::default()
        };
        return request.reply(&response, OffsetFetchResponse::encode);
    }
    let mut asked = single(body);
    RequestedOffsets::default().add(&mut asked);
    let described = match version {
        // Kafka stores these offsets in ZooKeeper.
        0 => failed(&asked, version, ErrorCode::UnsupportedVersion),
        _ => fetch(&shard, version, asked, require_stable).await,
    };
    request.reply(&flat(described), OffsetFetchResponse::encode)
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
struct RequestedOffsets<'a> {
    all: bool,
    partitions: HashMap<Cow<'a, str>, HashSet<i32>>,
}

impl<'a> RequestedOffsets<'a> {
    /// Removes from `group` what was requested before. Returns false if nothing remains.
    fn add(&mut self, group: &mut OffsetFetchRequestGroup<'a>) -> bool {
        let Some(topics) = &mut group.topics else {
            return !std::mem::replace(&mut self.all, true);
        };
        for topic in topics {
            let of_topic = self.partitions.entry(topic.name.clone()).or_default();
            let indexes = &mut topic.partition_indexes;
            indexes.retain(|index| of_topic.insert(*index));
        }
        true
    }
}

async fn fetch(
    shard: &Rc<Shard>,
    version: i16,
    asked: OffsetFetchRequestGroup<'_>,
    require_stable: bool,
) -> OffsetFetchResponseGroup<'static> {
    let asked = asked.into_owned();
    let request = group::Request::Fetch(FetchOffsets {
        group: asked.group_id.to_string(),
        topics: asked.topics.clone(),
        require_stable,
    });
    match groups::ask(shard, &asked.group_id, request).await {
        Ok(group::Reply::Fetch(described)) => described,
        Ok(_) => unreachable!("unexpected reply to a fetch of offsets"),
        Err(error) => failed(&asked, version, error),
    }
}

/// The group in a request of the versions before 8.
fn single(body: OffsetFetchRequest<'_>) -> OffsetFetchRequestGroup<'_> {
    let topics = body.topics.map(|topics| {
        let topics = topics.into_iter().map(|topic| OffsetFetchRequestTopics {
            name: topic.name,
            partition_indexes: topic.partition_indexes,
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
    let topics = group
        .topics
        .into_iter()
        .map(|topic| OffsetFetchResponseTopic {
            name: topic.name,
            partitions: topic
                .partitions
                .into_iter()
                .map(|partition| OffsetFetchResponsePartition {
                    partition_index: partition.partition_index,
                    committed_offset: partition.committed_offset,
                    committed_leader_epoch: partition.committed_leader_epoch,
                    metadata: partition.metadata,
                    error_code: partition.error_code,
                })
                .collect(),
        });
    OffsetFetchResponse {
        topics: topics.collect(),
        error_code: group.error_code,
        ..Default::default()
    }
}

/// An error for the whole group, or in old versions for each partition.
fn failed(
    asked: &OffsetFetchRequestGroup<'_>,
    version: i16,
    error: ErrorCode,
) -> OffsetFetchResponseGroup<'static> {
    let topics = asked.topics.iter().flatten();
    let topics = topics.filter(|topic| !topic.partition_indexes.is_empty());
    let topics = topics.map(|topic| OffsetFetchResponseTopics {
        name: Cow::Owned(topic.name.to_string()),
        partitions: topic
            .partition_indexes
            .iter()
            .map(|index| OffsetFetchResponsePartitions {
                partition_index: *index,
                committed_offset: -1,
                committed_leader_epoch: -1,
                metadata: Some(Cow::Borrowed("")),
                error_code: error.code(),
            })
            .collect(),
    });
    OffsetFetchResponseGroup {
        group_id: Cow::Owned(asked.group_id.to_string()),
        topics: match version >= GROUP_ERROR_SINCE {
            true => Vec::new(),
            false => topics.collect(),
        },
        error_code: error.code(),
    }
}
