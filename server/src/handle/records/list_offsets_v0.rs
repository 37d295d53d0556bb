//! ListOffsets version 0: returns the base offsets of several segments by age. Clients before
//! 0.10.1 have no other way to find offsets.

use std::rc::Rc;

use broker::authorizer::{AclOperation, RequestAuthorizer};
use broker::partition_walker::{PartitionWalker, Step};
use broker::request::{ApiRequest, RequestOutcome};
use broker::request_fields::authorized_topic;
use broker::shard::Shard;
use broker::shard::messaging::Task;
use broker::shard_requests::segment_offsets::{SegmentsQuery, find_all};
use protocol::error::ErrorCode;
use protocol::ids::Offset;
use protocol::messages::list_offsets::in_frame::{ListOffsetsRequest, ListOffsetsTopic};
use protocol::messages::list_offsets::{
    ListOffsetsPartition, ListOffsetsPartitionResponse, ListOffsetsResponse,
    ListOffsetsTopicResponse,
};
use protocol::wire::WireEncoder;

use super::list_offsets::{ListOffsetsDuplicateBitmap, target};

type SegmentOffsetsResult = Result<Vec<Offset>, ErrorCode>;

/// Handles a ListOffsets request of version 0. Duplicate partitions are rejected, since the response
/// could become many times as large as the request.
pub async fn list_segment_offsets(
    shard: Rc<Shard>,
    request: &ApiRequest,
    authorizer: &RequestAuthorizer,
    body: &ListOffsetsRequest<'_>,
    duplicates: &ListOffsetsDuplicateBitmap,
) -> RequestOutcome {
    let image = shard.image();
    let mut encoder = request.begin_response();
    let response = ListOffsetsResponse::default();
    response.begin(&mut encoder, 0, body.topics.len());
    let walk = PartitionWalker::new(&body.topics, |topic| topic.partitions);
    let mut place = 0;
    walk.send_request(
        &shard,
        |topic| authorized_topic(authorizer, AclOperation::Describe, &image, &topic.name),
        |known, part| {
            let is_duplicate = duplicates.contains(place);
            place += 1;
            let (key, query) = target(known?, &part, 0, is_duplicate)?;
            let lookup = SegmentsQuery {
                key,
                query,
                count_max: usize::try_from(part.max_num_offsets).unwrap_or(0),
            };
            Ok((key, lookup))
        },
        |partitions| Task(async move |there| find_all(there, partitions).await),
        |step| write(step, &mut encoder),
    )
    .await;
    response.end_topics(&mut encoder, 0);
    request.finish_response(encoder)
}

fn write(
    step: Step<ListOffsetsTopic<'_>, (ListOffsetsPartition, SegmentOffsetsResult)>,
    encoder: &mut WireEncoder,
) {
    match step {
        Step::Topic(topic) => {
            let response = ListOffsetsTopicResponse {
                name: topic.name,
                ..Default::default()
            };
            response.begin_partitions(encoder, 0, topic.partitions.len());
        }
        Step::Partition((part, found)) => {
            let error = found.as_ref().err().copied().unwrap_or(ErrorCode::None);
            let offsets = found.unwrap_or_default().into_iter();
            let result = ListOffsetsPartitionResponse {
                partition_index: part.partition_index,
                error_code: error.code(),
                old_style_offsets: offsets.map(|offset| offset.0).collect(),
                ..Default::default()
            };
            result.write(encoder, 0);
        }
        Step::End => ListOffsetsTopicResponse::default().end_partitions(encoder, 0),
    }
}
