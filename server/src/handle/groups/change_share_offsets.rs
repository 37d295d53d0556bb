//! AlterShareGroupOffsets and DeleteShareGroupOffsets, which need a share group without members (KIP-932).

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::rc::Rc;

use broker::authorizer::{AclOperation, AclResource, RequestAuthorizer};
use broker::partition_walker::yield_between_steps;
use broker::request::{ApiRequest, RequestOutcome};
use broker::shard::Shard;
use coordinator::group::GroupType;
use coordinator::group::cluster::Topic;
use coordinator::group::request::{
    GroupCoordinatorRequest as Request, GroupCoordinatorResponse as Response, Refusal,
};
use coordinator::group::share::{Failures, PARTITIONS_MAX};
use logging::rate_limit::LineLimit;
use logging::text::Quoted;
use protocol::error::ErrorCode;
use protocol::ids::Offset;
use protocol::messages::alter_share_group_offsets::{
    AlterShareGroupOffsetsRequest as AlterRequest,
    AlterShareGroupOffsetsRequestPartition as NewStart,
    AlterShareGroupOffsetsResponse as AlterResponse,
    AlterShareGroupOffsetsResponsePartition as AlteredPartition,
    AlterShareGroupOffsetsResponseTopic as AlteredTopic,
};
use protocol::messages::delete_share_group_offsets::{
    DeleteShareGroupOffsetsRequest as DeleteRequest,
    DeleteShareGroupOffsetsResponse as DeleteResponse,
    DeleteShareGroupOffsetsResponseTopic as DeletedTopic,
};

use super::modern::Call;

pub async fn alter(
    shard: Rc<Shard>,
    request: ApiRequest,
    authorizer: RequestAuthorizer,
) -> RequestOutcome {
    let call = Call::new(GroupType::Share, shard, request, authorizer);
    let (body, mut response) = (
        call.request.body(AlterRequest::decode)?,
        AlterResponse::default(),
    );
    match altered(&call, body).await {
        Ok(topics) => response.responses = topics,
        Err(refusal) => {
            (response.error_code, response.error_message) = error_fields(Some(&refusal))
        }
    }
    call.request.respond(&response, AlterResponse::encode)
}

pub async fn delete(
    shard: Rc<Shard>,
    request: ApiRequest,
    authorizer: RequestAuthorizer,
) -> RequestOutcome {
    let call = Call::new(GroupType::Share, shard, request, authorizer);
    let (body, mut response) = (
        call.request.body(DeleteRequest::decode)?,
        DeleteResponse::default(),
    );
    match deleted(&call, body).await {
        Ok(topics) => response.responses = topics,
        Err(refusal) => {
            (response.error_code, response.error_message) = error_fields(Some(&refusal))
        }
    }
    call.request.respond(&response, DeleteResponse::encode)
}

async fn altered<'a>(
    call: &Call,
    body: AlterRequest<'a>,
) -> Result<Vec<AlteredTopic<'a>>, Refusal> {
    let (id, topics) = (&*body.group_id, body.topics);
    call.check_administered_group(AclOperation::Read, id)?;
    check_count(topics.iter().map(|it| it.partitions.len().max(1)).sum())?;
    let found = find_topics(
        call,
        AclOperation::Read,
        topics.iter().map(|it| &*it.topic_name),
    )
    .await;
    let checked = |topic: Result<Topic, ErrorCode>, it: &NewStart| match topic? {
        topic if !(0..topic.partitions).contains(&it.partition_index) => {
            Err(ErrorCode::UnknownTopicOrPartition)
        }
        _ if it.start_offset < -1 => Err(ErrorCode::OffsetOutOfRange),
        topic => Ok(((topic.id, it.partition_index), Offset(it.start_offset))),
    };
    let mut starts = BTreeMap::new();
    for (topic, found) in topics.iter().zip(&found) {
        starts.extend(topic.partitions.iter().flat_map(|it| checked(*found, it)));
    }
    let failures = send(
        call,
        id,
        "altered",
        Request::AlterShareOffsets(id.to_owned(), starts),
    )
    .await?;
    let topics = topics.into_iter().zip(found).map(|(topic, found)| {
        let partitions = topic.partitions.iter().map(|it| {
            let (error_code, error_message) = match checked(found, it) {
                Ok((partition, _)) => error_fields(failures.get(&partition)),
                Err(error) => error_fields(Some(&error.into())),
            };
            AlteredPartition {
                partition_index: it.partition_index,
                error_code,
                error_message,
            }
        });
        AlteredTopic {
            topic_name: topic.topic_name,
            topic_id: found.map(|it| it.id).unwrap_or_default(),
            partitions: partitions.collect(),
        }
    });
    Ok(topics.collect())
}

async fn deleted<'a>(
    call: &Call,
    body: DeleteRequest<'a>,
) -> Result<Vec<DeletedTopic<'a>>, Refusal> {
    let (id, topics) = (&*body.group_id, body.topics);
    call.check_administered_group(AclOperation::Delete, id)?;
    check_count(topics.len())?;
    let found = find_topics(
        call,
        AclOperation::Read,
        topics.iter().map(|it| &*it.topic_name),
    )
    .await;
    let ids = found.iter().flatten().map(|it| it.id).collect();
    let failures = send(
        call,
        id,
        "deleted",
        Request::DeleteShareOffsets(id.to_owned(), ids),
    )
    .await?;
    let topics = topics.into_iter().zip(found).map(|(topic, found)| {
        let (error_code, error_message) = match found {
            Ok(Topic { id, .. }) => error_fields(
                failures
                    .range((id, 0)..=(id, i32::MAX))
                    .next()
                    .map(|it| it.1),
            ),
            Err(error) => error_fields(Some(&error.into())),
        };
        DeletedTopic {
            topic_name: topic.topic_name,
            topic_id: found.map(|it| it.id).unwrap_or_default(),
            error_code,
            error_message,
        }
    });
    Ok(topics.collect())
}

async fn send(call: &Call, id: &str, done: &str, request: Request) -> Result<Failures, Refusal> {
    static LINES: LineLimit = LineLimit::new(1000, 5);
    let Response::ShareOffsets(failures) = call.send(id, request).await? else {
        unreachable!("unexpected response to a change of offsets");
    };
    if let Some(more) = LINES.due((id, done)) {
        let (group, peer, failed) = (Quoted(id), call.request.peer, failures.len());
        tracing::info!(%group, %peer, failed, "{done} offsets of a share group at a client's request{more}");
    }
    Ok(failures)
}

pub(super) fn check_count(named: usize) -> Result<(), Refusal> {
    if named <= PARTITIONS_MAX {
        return Ok(());
    }
    let message = format!("A request can't name more than {PARTITIONS_MAX} topics or partitions.");
    Err(Refusal(ErrorCode::InvalidRequest, message))
}

/// Each topic, if the client has this right on it and it exists.
pub(super) async fn find_topics(
    call: &Call,
    operation: AclOperation,
    names: impl Iterator<Item = &str>,
) -> Vec<Result<Topic, ErrorCode>> {
    let (image, mut found) = (call.shard.image(), Vec::new());
    for (step, name) in names.enumerate() {
        let topic = image.topic(name).map(|it| Topic {
            id: it.id,
            partitions: it.partitions.len() as i32,
        });
        let allowed = call.authorizer.check(operation, AclResource::Topic(name));
        found.push(allowed.and(topic.ok_or(ErrorCode::UnknownTopicOrPartition)));
        yield_between_steps(step).await;
    }
    found
}

/// The code and the message. Kafka's tools print the latter.
pub(super) fn error_fields(refusal: Option<&Refusal>) -> (i16, Option<Cow<'static, str>>) {
    match refusal {
        Some(it) => (it.0.code(), it.message().or(Some(it.0.message().into()))),
        None => (ErrorCode::None.code(), None),
    }
}
