//! ListOffsets: returns the offset of a timestamp, or of the start or end of a log (KIP-79, 207,
//! 734).

use std::rc::Rc;
use std::sync::Arc;

use broker::authorizer::{AclOperation, RequestAuthorizer};
use broker::partition_walker::{PartitionWalker, Step, yield_between_steps};
use broker::request::{ApiRequest, RequestOutcome};
use broker::request_fields::{authorized_topic, partition_key};
use broker::shard::Shard;
use broker::shard_requests::fetch_records::FetchIsolation;
use broker::shard_requests::offset_lookup::{ListOffsetsShardRequest, OffsetLookup};
use broker::shard_requests::remote_reads::search::Deadline;
use controller::image::TopicImage;
use engine::{ListOffsetsQuery, TimestampAndOffset};
use node::TopicIdPartition;
use protocol::error::ErrorCode;
use protocol::ids::{LeaderEpoch, Offset, TimestampMs};
use protocol::messages::list_offsets::in_frame::{ListOffsetsRequest, ListOffsetsTopic};
use protocol::messages::list_offsets::{
    ListOffsetsPartition, ListOffsetsPartitionResponse, ListOffsetsResponse,
    ListOffsetsTopicResponse,
};
use protocol::wire::WireEncoder;

use super::list_offsets_v0::list_segment_offsets;
use crate::handle::duplicates::{DuplicateElementLookupResult, DuplicateRequestElementFinder};

/// The id in place of a broker's. Tools that compare replicas have another negative one.
const CONSUMER: i32 = -1;

const LATEST: i64 = -1;
const EARLIEST: i64 = -2;
const MAX_TIMESTAMP: i64 = -3;
const EARLIEST_LOCAL: i64 = -4;
const LATEST_TIERED: i64 = -5;
const EARLIEST_PENDING_UPLOAD: i64 = -6;

type OffsetLookupResult = Result<Option<TimestampAndOffset>, ErrorCode>;

pub async fn handle(
    shard: Rc<Shard>,
    request: ApiRequest,
    authorizer: RequestAuthorizer,
) -> RequestOutcome {
    let body = request.body(ListOffsetsRequest::decode)?;
    let version = request.version();
    let isolation = match body.isolation_level {
        _ if body.replica_id >= 0 => FetchIsolation::LogEnd,
        _ if body.replica_id != CONSUMER => FetchIsolation::OwnLogEnd,
        1 => FetchIsolation::ReadCommitted,
        _ => FetchIsolation::ReadUncommitted,
    };
    let image = shard.image();
    let duplicates = find_duplicates(&body).await;
    if version == 0 {
        return list_segment_offsets(shard, &request, &authorizer, &body, &duplicates).await;
    }
    let mut encoder = request.begin_response();
    let response = ListOffsetsResponse::default();
    response.begin(&mut encoder, version, body.topics.len());
    let walk = PartitionWalker::new(&body.topics, |topic| topic.partitions);
    let (mut place, deadline) = (0, Deadline::new(&shard, body.timeout_ms));
    walk.send_request(
        &shard,
        |topic| authorized_topic(&authorizer, AclOperation::Describe, &image, &topic.name),
        |known, part| {
            let is_duplicate = duplicates.contains(place);
            place += 1;
            let (key, query) = target(known?, &part, version, is_duplicate)?;
            let lookup = OffsetLookup {
                key,
                current_leader_epoch: LeaderEpoch(part.current_leader_epoch),
                query,
            };
            Ok((key, lookup))
        },
        |partitions| ListOffsetsShardRequest {
            partitions,
            isolation,
            deadline,
        },
        |step| write(step, &mut encoder, version),
    )
    .await;
    response.end_topics(&mut encoder, version);
    request.finish_response(encoder)
}

/// Returns the partition and the requested offset.
pub(super) fn target(
    known: Option<&Arc<TopicImage>>,
    part: &ListOffsetsPartition,
    version: i16,
    is_duplicate: bool,
) -> Result<(TopicIdPartition, ListOffsetsQuery), ErrorCode> {
    if is_duplicate {
        return Err(ErrorCode::InvalidRequest);
    }
    let query = query_of(version, part.timestamp)?;
    Ok((partition_key(known, part.partition_index)?, query))
}

fn write(
    step: Step<ListOffsetsTopic<'_>, (ListOffsetsPartition, OffsetLookupResult)>,
    encoder: &mut WireEncoder,
    version: i16,
) {
    match step {
        Step::Topic(topic) => {
            let response = ListOffsetsTopicResponse {
                name: topic.name,
                ..Default::default()
            };
            response.begin_partitions(encoder, version, topic.partitions.len());
        }
        Step::Partition((part, found)) => {
            partition_response(&part, version, found).write(encoder, version)
        }
        Step::End => ListOffsetsTopicResponse::default().end_partitions(encoder, version),
    }
}

/// The partitions that occur more than once, by their index in the request: one bit each.
#[derive(Default)]
pub struct ListOffsetsDuplicateBitmap(Vec<u64>);

impl ListOffsetsDuplicateBitmap {
    pub(super) fn contains(&self, place: usize) -> bool {
        let word = self.0.get(place / 64).copied().unwrap_or(0);
        word >> (place % 64) & 1 != 0
    }

    fn insert(&mut self, place: usize) {
        if self.0.len() <= place / 64 {
            self.0.resize(place / 64 + 1, 0);
        }
        self.0[place / 64] |= 1 << (place % 64);
    }
}

/// Finds duplicate partitions. Topics may be duplicated too, so a partition is identified by the
/// first position of its topic.
async fn find_duplicates(body: &ListOffsetsRequest<'_>) -> ListOffsetsDuplicateBitmap {
    let mut duplicates = ListOffsetsDuplicateBitmap::default();
    let mut topics = body.topics.iter();
    let mut names = DuplicateRequestElementFinder::new(body.topics.len());
    let count: usize = body.topics.iter().map(|topic| topic.partitions.len()).sum();
    if count < 2 {
        return duplicates;
    }
    let mut keys: Vec<(u32, i32)> = Vec::with_capacity(count);
    let mut partitions = DuplicateRequestElementFinder::new(count);
    loop {
        let topic_place = topics.bytes_left();
        let Some(topic) = topics.next() else {
            return duplicates;
        };
        let same = names.add(topic_place, &topic.name, |at| body.topics.at(at).name);
        let topic_place = match same {
            DuplicateElementLookupResult::First => topic_place,
            DuplicateElementLookupResult::Repeated(first) => first,
        };
        for part in &topic.partitions {
            let (place, key) = (keys.len(), (topic_place, part.partition_index));
            keys.push(key);
            if let DuplicateElementLookupResult::Repeated(first) =
                partitions.add(place as u32, &key, |at| keys[at as usize])
            {
                duplicates.insert(first as usize);
                duplicates.insert(place);
            }
            yield_between_steps(place).await;
        }
    }
}

/// Interprets the timestamp in a request.
fn query_of(version: i16, timestamp: i64) -> Result<ListOffsetsQuery, ErrorCode> {
    let (since, query) = match timestamp {
        LATEST => (0, ListOffsetsQuery::Latest),
        EARLIEST => (0, ListOffsetsQuery::Earliest),
        0.. => (0, ListOffsetsQuery::At(TimestampMs(timestamp))),
        MAX_TIMESTAMP => (7, ListOffsetsQuery::MaxTimestamp),
        EARLIEST_LOCAL => (8, ListOffsetsQuery::EarliestLocal),
        LATEST_TIERED => (9, ListOffsetsQuery::LatestTiered),
        EARLIEST_PENDING_UPLOAD => (11, ListOffsetsQuery::EarliestPendingUpload),
        _ => return Err(ErrorCode::UnsupportedVersion),
    };
    match version < since {
        true => Err(ErrorCode::UnsupportedVersion),
        false => Ok(query),
    }
}

fn partition_response(
    part: &ListOffsetsPartition,
    version: i16,
    found: OffsetLookupResult,
) -> ListOffsetsPartitionResponse {
    let error = match found {
        Ok(_) => ErrorCode::None,
        // Older clients do not know it.
        Err(ErrorCode::OffsetNotAvailable) if version < 5 => ErrorCode::LeaderNotAvailable,
        Err(error) => error,
    };
    let found = found.ok().flatten().unwrap_or(TimestampAndOffset {
        timestamp: TimestampMs::NONE,
        offset: Offset(-1),
        leader_epoch: LeaderEpoch::NONE,
    });
    ListOffsetsPartitionResponse {
        partition_index: part.partition_index,
        error_code: error.code(),
        timestamp: found.timestamp.0,
        offset: found.offset.0,
        leader_epoch: match version {
            ..4 => -1,
            _ => found.leader_epoch.0,
        },
        ..Default::default()
    }
}
