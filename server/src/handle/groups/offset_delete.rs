//! OffsetDelete: deletes committed offsets of a group (KIP-496).

use std::collections::HashMap;
use std::rc::Rc;

use broker::authorizer::{AclOperation, AclResource, RequestAuthorizer};
use broker::request::{ApiRequest, RequestOutcome};
use broker::request_fields::{authorized_topic, partition_key};
use broker::shard::Shard;
use coordinator::group::request::{GroupCoordinatorRequest, GroupCoordinatorResponse};
use logging::rate_limit::LineLimit;
use logging::text::Quoted;
use protocol::error::ErrorCode;
use protocol::messages::offset_delete::{
    OffsetDeleteRequest, OffsetDeleteResponse, OffsetDeleteResponsePartition,
    OffsetDeleteResponseTopic,
};

use crate::coordination::groups;

pub async fn handle(
    shard: Rc<Shard>,
    request: ApiRequest,
    authorizer: RequestAuthorizer,
) -> RequestOutcome {
    let body = request.body(OffsetDeleteRequest::decode)?;
    if let Err(denied) = authorizer.check(AclOperation::Delete, AclResource::Group(&body.group_id))
    {
        let response = OffsetDeleteResponse {
            error_code: denied.code(),
            ..Default::default()
        };
        return request.respond(&response, OffsetDeleteResponse::encode);
    }
    let image = shard.image();
    let mut requested = Box::new(body.into_owned());
    let mut rejected = Vec::new();
    for topic in &mut requested.topics {
        let known = authorized_topic(&authorizer, AclOperation::Read, &image, &topic.name);
        let mut partitions = Vec::new();
        topic.partitions.retain(|partition| {
            let key = known.and_then(|known| partition_key(known, partition.partition_index));
            if let Err(error) = key {
                partitions.push(OffsetDeleteResponsePartition {
                    partition_index: partition.partition_index,
                    error_code: error.code(),
                });
            }
            key.is_ok()
        });
        if !partitions.is_empty() {
            rejected.push(OffsetDeleteResponseTopic {
                name: topic.name.clone(),
                partitions,
            });
        }
    }
    requested
        .topics
        .retain(|topic| !topic.partitions.is_empty());
    let group_id = requested.group_id.to_string();
    let delete = GroupCoordinatorRequest::DeleteOffsets(requested);
    let result = groups::send_request(&shard, &group_id, delete).await;
    let mut response = match result {
        Ok(GroupCoordinatorResponse::DeleteOffsets(response)) => response,
        Ok(_) => unreachable!("unexpected response to a deletion of offsets"),
        Err(error) => OffsetDeleteResponse {
            error_code: error.code(),
            ..Default::default()
        },
    };
    static LINES: LineLimit = LineLimit::new(1000, 5);
    let results = response.topics.iter().flat_map(|topic| &topic.partitions);
    let partitions = results
        .filter(|it| it.error_code == ErrorCode::None.code())
        .count();
    if partitions > 0
        && let Some(more) = LINES.due(&group_id)
    {
        let (group, peer) = (Quoted(&group_id), request.peer);
        tracing::info!(%group, partitions, %peer, "deleted offsets of a group at a client's request{more}");
    }
    if response.error_code == ErrorCode::None.code() {
        let names = response.topics.iter().map(|topic| topic.name.clone());
        let mut places: HashMap<_, usize> = names.zip(0..).collect();
        for topic in rejected {
            match places.get(&topic.name) {
                Some(at) => response.topics[*at].partitions.extend(topic.partitions),
                None => {
                    places.insert(topic.name.clone(), response.topics.len());
                    response.topics.push(topic);
                }
            }
        }
    }
    request.respond(&response, OffsetDeleteResponse::encode)
}
