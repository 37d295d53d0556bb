//! CreatePartitions: adds partitions to existing topics (KIP-195).

use std::borrow::Cow;
use std::collections::HashMap;
use std::rc::Rc;

use broker::authorizer::{AclOperation, AclResource, RequestAuthorizer};
use broker::request::{ApiRequest, RequestOutcome};
use broker::request_fields::execution_mode;
use broker::shard::{METADATA_SHARD, Shard};
use cluster::metadata::change::MetadataChangeShardRequest;
use controller::ApiError;
use controller::topics::create_partitions::{CreatePartitionsResults, PartitionIncrease, grow};
use controller::topics::{CommitOrValidate, RECORDS_PER_REQUEST_MAX};
use node::entropy::random_u64;
use protocol::error::ErrorCode;
use protocol::ids::BrokerId;
use protocol::messages::create_partitions::in_frame::{
    CreatePartitionsRequest, CreatePartitionsTopic,
};
use protocol::messages::create_partitions::{
    CreatePartitionsResponse, CreatePartitionsTopicResult,
};

use crate::admin;
use crate::handle::change_chunks::AdminRequestChunkIterator;
use crate::handle::error_fields::{code_of, message_of};
use crate::handle::topics::change_deadline::TopicAdminRequestDeadline;

pub async fn handle(
    shard: Rc<Shard>,
    request: ApiRequest,
    authorizer: RequestAuthorizer,
) -> RequestOutcome {
    let body = request.body(CreatePartitionsRequest::decode)?;
    let mode = execution_mode(body.validate_only);
    let version = request.version();
    let deadline = TopicAdminRequestDeadline::after(body.timeout_ms);
    let mut encoder = request.begin_response();
    let response = CreatePartitionsResponse::default();
    response.begin(&mut encoder, version, body.topics.len());
    let (begins_at, mut responded) = (encoder.len(), 0);
    let mut chunks = AdminRequestChunkIterator::new(
        &body.topics,
        |topic| topic.name,
        |topic| 1 + topic.assignments.map_or(0, |assignments| assignments.len()),
    )
    .await;
    while let Some(topics) = chunks.next().await {
        let grown = grow_chunk((&shard, &authorizer), &request, &topics, mode, deadline);
        for (name, result) in grown.await {
            let result = CreatePartitionsTopicResult {
                name: Cow::Owned(name),
                error_code: code_of(&result),
                error_message: message_of(result).filter(|_| request.has_room_for_texts(&encoder)),
            };
            result.write(&mut encoder, version);
            responded += 1;
        }
    }
    encoder.recount(begins_at, body.topics.len(), responded);
    response.end_results(&mut encoder, version);
    request.finish_response(encoder)
}

async fn grow_chunk(
    (shard, authorizer): (&Rc<Shard>, &RequestAuthorizer),
    request: &ApiRequest,
    topics: &[CreatePartitionsTopic<'_>],
    mode: CommitOrValidate,
    deadline: TopicAdminRequestDeadline,
) -> CreatePartitionsResults {
    let busy = admin::busy_topics(shard, topics.iter().map(|topic| &*topic.name)).await;
    let (mut results, mut allowed) = (CreatePartitionsResults::new(), Vec::new());
    for topic in topics {
        let name = &*topic.name;
        let rejection = if !authorizer.allows(AclOperation::Alter, AclResource::Topic(name)) {
            ApiError::silent(ErrorCode::TopicAuthorizationFailed)
        } else if busy.deleted.contains(name) {
            let text = "The topic is queued for deletion.";
            ApiError::new(ErrorCode::InvalidTopicException, text)
        } else if busy.reassigned.contains(name) {
            let text = format!("A partition reassignment is in progress for the topic '{name}'.");
            ApiError::new(ErrorCode::ReassignmentInProgress, text)
        } else {
            allowed.push(topic);
            continue;
        };
        results.push((name.to_owned(), Err(rejection)));
    }
    if allowed.is_empty() {
        return results;
    }
    let before = shard.image();
    let increases: Vec<PartitionIncrease> = allowed.iter().copied().map(increase).collect();
    let change = MetadataChangeShardRequest::new(move |image| {
        grow(image, &increases, mode, &mut random_u64)
    });
    let change = change.limited_by(&request.quotas).by_controller();
    match shard.send_request(METADATA_SHARD, change).await {
        Ok(decided) => results.extend(decided),
        Err(rejection) => {
            let names = allowed.iter().map(|topic| topic.name.to_string());
            results.extend(names.map(|name| (name, Err(rejection.clone()))));
        }
    }
    if mode == CommitOrValidate::Commit {
        let grown = results.iter().filter(|(_, result)| result.is_ok());
        admin::publish(shard, grown.map(|(name, _)| name.as_str())).await;
        let counts: HashMap<&str, i32> = allowed.iter().map(|it| (&*it.name, it.count)).collect();
        for (name, result) in results.iter_mut().filter(|(_, result)| result.is_ok()) {
            let first = before.topic(name).map_or(0, |it| it.partitions.len());
            let added = first as i32..counts[name.as_str()];
            *result = deadline.created(shard, name, added).await;
        }
    }
    results
}

fn increase(topic: &CreatePartitionsTopic<'_>) -> PartitionIncrease {
    // A longer list is rejected because of its length.
    let assignments = topic.assignments.as_ref().map(|assignments| {
        let considered = assignments.iter().take(RECORDS_PER_REQUEST_MAX + 1);
        let brokers = considered.map(|assignment| {
            let ids = assignment.broker_ids.iter();
            ids.map(BrokerId).collect::<Vec<_>>()
        });
        brokers.collect::<Vec<_>>()
    });
    PartitionIncrease {
        name: topic.name.to_string(),
        count: topic.count,
        assignments,
    }
}
