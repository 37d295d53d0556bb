//! ConsumerGroupHeartbeat and ConsumerGroupDescribe (KIP-848). Without the feature `group.version` they return
//! UNSUPPORTED_VERSION, on which tools fall back to the classic requests.

use std::collections::HashSet;
use std::rc::Rc;

use controller::image::GROUP_VERSION;
use coordinator::group::consumer::{Heartbeat, HeartbeatOutcome, NAMES_MAX};
use coordinator::group::request::{GroupCoordinatorRequest, GroupCoordinatorResponse};
use protocol::error::ErrorCode;
use protocol::messages::consumer_group_describe::{
    ConsumerGroupDescribeRequest, ConsumerGroupDescribeResponse, DescribedGroup,
};
use protocol::messages::consumer_group_heartbeat::{
    ConsumerGroupHeartbeatRequest, ConsumerGroupHeartbeatResponse,
};

use crate::authorizer::{AclOperation, AclResource, RequestAuthorizer};
use crate::coordination::{groups, topic_expressions};
use crate::entropy::random_uuid;
use crate::handle::authorized_operations;
use crate::handle::duplicates::REPEATS_BYTES_MAX;
use crate::handle::partition_walker::yield_between_steps;
use crate::logging::rate_limit::LineLimit;
use crate::logging::text::Quoted;
use crate::request::{ApiRequest, RequestOutcome};
use crate::shard::{STEPS_MAX, Shard};

/// The first version in which the client chooses its member id.
const OWN_ID_SINCE: i16 = 1;
/// It bounds the work of a heartbeat. A member whose partitions fit into a record needs less.
const HEARTBEAT_BYTES_MAX: usize = 2 << 20;

pub async fn heartbeat(
    shard: Rc<Shard>,
    request: ApiRequest,
    authorizer: RequestAuthorizer,
) -> RequestOutcome {
    let (mut group, outcome);
    if request.frame.len() > HEARTBEAT_BYTES_MAX {
        let message = format!("A heartbeat can't be larger than {HEARTBEAT_BYTES_MAX} bytes.");
        (group, outcome) = (
            String::new(),
            HeartbeatOutcome::failed(ErrorCode::InvalidRequest, Some(message)),
        );
    } else {
        let body = request.body(ConsumerGroupHeartbeatRequest::decode)?;
        group = body.group_id.to_string();
        let sent = send(&shard, &request, &authorizer, body).await;
        outcome = sent.unwrap_or_else(|(error, message)| HeartbeatOutcome::failed(error, message));
    }
    let response = outcome.response;
    log_refusal(&shard, &request, &group, &response);
    if !outcome.unresolved.is_empty() {
        let ids = [
            std::mem::take(&mut group),
            response.member_id.as_deref().unwrap_or_default().to_owned(),
        ];
        ring::spawn(topic_expressions::resolve(
            shard,
            authorizer,
            ids,
            outcome.unresolved,
        ));
    }
    request.respond(&response, ConsumerGroupHeartbeatResponse::encode)
}

async fn send(
    shard: &Rc<Shard>,
    request: &ApiRequest,
    authorizer: &RequestAuthorizer,
    body: ConsumerGroupHeartbeatRequest<'_>,
) -> Result<HeartbeatOutcome, (ErrorCode, Option<String>)> {
    let plain = |error| (error, None);
    if why_disabled(shard).is_some() {
        return Err(plain(ErrorCode::UnsupportedVersion));
    }
    authorizer
        .check(AclOperation::Read, AclResource::Group(&body.group_id))
        .map_err(plain)?;
    let names = body.subscribed_topic_names.as_deref().unwrap_or_default();
    if names.len() > NAMES_MAX {
        let message = format!("SubscribedTopicNames can't have more than {NAMES_MAX} names.");
        return Err((ErrorCode::InvalidRequest, Some(message)));
    }
    for (step, name) in names.iter().enumerate().filter(|_| authorizer.is_enabled()) {
        authorizer
            .check(AclOperation::Describe, AclResource::Topic(name))
            .map_err(plain)?;
        yield_between_steps(step).await;
    }
    if let Some(text) = body
        .subscribed_topic_regex
        .as_deref()
        .filter(|it| !it.is_empty())
    {
        topic_expressions::check(text.to_owned())
            .await
            .map_err(|reason| {
                let text = &text[..text.floor_char_boundary(1000)];
                let message = format!(
                    "SubscribedTopicRegex `{text}` is not a valid regular expression: {reason}."
                );
                (ErrorCode::InvalidRegularExpression, Some(message))
            })?;
    }
    let group = body.group_id.clone();
    let heartbeat = Box::new(Heartbeat {
        client_id: request.client_id(),
        client_host: request.client_host(),
        new_id: (request.version() < OWN_ID_SINCE && body.member_id.is_empty()).then(random_uuid),
        request: body.into_owned(),
    });
    let sent = groups::send_request(
        shard,
        &group,
        GroupCoordinatorRequest::ConsumerHeartbeat(heartbeat),
    );
    match sent.await.map_err(plain)? {
        GroupCoordinatorResponse::ConsumerHeartbeat(outcome) => Ok(*outcome),
        _ => unreachable!("unexpected response to a heartbeat"),
    }
}

fn why_disabled(shard: &Shard) -> Option<&'static str> {
    if shard.node.zk_broker().is_some() {
        Some("a cluster with ZooKeeper has only classic groups: use group.protocol=classic")
    } else if shard.image().feature(GROUP_VERSION).unwrap_or(0) < 1 {
        Some(
            "the feature is off: run `chiplog features upgrade --feature group.version=1`, or use group.protocol=classic",
        )
    } else if !shard.config.groups.consumer.is_enabled {
        Some("group.coordinator.rebalance.protocols lacks consumer")
    } else {
        None
    }
}

fn log_refusal(
    shard: &Shard,
    request: &ApiRequest,
    group: &str,
    response: &ConsumerGroupHeartbeatResponse<'_>,
) {
    static LINES: LineLimit = LineLimit::few();
    let is_unsupported = response.error_code == ErrorCode::UnsupportedVersion.code();
    let reason = if is_unsupported {
        why_disabled(shard)
    } else {
        response.error_message.as_deref()
    };
    if let Some(reason) = reason
        && let Some(more) = LINES.due((group, response.error_code))
    {
        let (client_id, peer) = (request.client_id(), request.peer);
        tracing::warn!(
            group = %Quoted(group), client_id = %Quoted(&client_id), %peer, reason = %Quoted(reason),
            "refused the heartbeat of a consumer{more}"
        );
    }
}

/// A long response omits duplicate groups, since a group may be much larger than its name.
pub async fn describe(
    shard: Rc<Shard>,
    request: ApiRequest,
    authorizer: RequestAuthorizer,
) -> RequestOutcome {
    let body = request.body(ConsumerGroupDescribeRequest::decode)?;
    let (version, mut encoder) = (request.version(), request.begin_response());
    let response = ConsumerGroupDescribeResponse::default();
    response.begin(&mut encoder, version, body.group_ids.len());
    let (begins_at, mut seen, mut count) = (encoder.len(), HashSet::new(), 0);
    for (step, id) in body.group_ids.iter().enumerate() {
        if seen.insert(&**id) || encoder.len() < REPEATS_BYTES_MAX {
            let described =
                describe_one(&shard, &authorizer, id, body.include_authorized_operations).await;
            let described = described.unwrap_or_else(|error| DescribedGroup {
                error_code: error.code(),
                group_id: id.clone(),
                ..Default::default()
            });
            described.write(&mut encoder, version);
            count += 1;
        }
        if step % STEPS_MAX == 0 {
            ring::yield_now().await;
        }
    }
    encoder.recount(begins_at, body.group_ids.len(), count);
    response.end_groups(&mut encoder, version);
    request.finish_response(encoder)
}

async fn describe_one(
    shard: &Rc<Shard>,
    authorizer: &RequestAuthorizer,
    id: &str,
    with_operations: bool,
) -> Result<DescribedGroup<'static>, ErrorCode> {
    if why_disabled(shard).is_some() {
        return Err(ErrorCode::UnsupportedVersion);
    }
    authorizer.check(AclOperation::Describe, AclResource::Group(id))?;
    let sent = groups::send_request(
        shard,
        id,
        GroupCoordinatorRequest::ConsumerDescribe(id.to_owned()),
    );
    let GroupCoordinatorResponse::ConsumerDescribe(mut described) = sent.await? else {
        unreachable!("unexpected response to a description");
    };
    let assignments = described
        .members
        .iter()
        .flat_map(|it| [&it.assignment, &it.target_assignment]);
    let topics: HashSet<_> = assignments
        .flat_map(|it| &it.topic_partitions)
        .map(|it| &*it.topic_name)
        .collect();
    for topic in topics {
        authorizer.check(AclOperation::Describe, AclResource::Topic(topic))?;
    }
    if with_operations && described.error_code == ErrorCode::None.code() {
        described.authorized_operations =
            authorized_operations::of_group(authorizer, id, &shard.image());
    }
    Ok(described)
}
