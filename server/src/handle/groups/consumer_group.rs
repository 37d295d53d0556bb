//! ConsumerGroupHeartbeat and ConsumerGroupDescribe (KIP-848).

use std::collections::HashSet;
use std::rc::Rc;

use broker::authorizer::{AclOperation, RequestAuthorizer};
use broker::request::{ApiRequest, RequestOutcome};
use broker::shard::Shard;
use coordinator::group::GroupType;
use coordinator::group::consumer::Heartbeat;
use coordinator::group::request::{
    GroupCoordinatorRequest as Request, GroupCoordinatorResponse as Response, Refusal,
};
use node::entropy::random_uuid;
use protocol::error::ErrorCode;
use protocol::messages::consumer_group_describe::{
    ConsumerGroupDescribeRequest, ConsumerGroupDescribeResponse, DescribedGroup,
};
use protocol::messages::consumer_group_heartbeat::{
    ConsumerGroupHeartbeatRequest, ConsumerGroupHeartbeatResponse,
};

use super::modern::{Call, respond_to_describe, respond_to_heartbeat};
use crate::coordination::topic_expressions;

/// The first version in which the client chooses its member id.
const OWN_ID_SINCE: i16 = 1;

pub async fn heartbeat(
    shard: Rc<Shard>,
    request: ApiRequest,
    authorizer: RequestAuthorizer,
) -> RequestOutcome {
    let call = Call::new(GroupType::Consumer, shard, request, authorizer);
    respond_to_heartbeat!(
        call,
        ConsumerGroupHeartbeatRequest,
        ConsumerGroupHeartbeatResponse,
        send
    )
}

pub async fn describe(
    shard: Rc<Shard>,
    request: ApiRequest,
    authorizer: RequestAuthorizer,
) -> RequestOutcome {
    let call = Call::new(GroupType::Consumer, shard, request, authorizer);
    respond_to_describe!(
        call,
        ConsumerGroupDescribeRequest,
        ConsumerGroupDescribeResponse,
        ConsumerDescribe,
        topics_of
    )
}

async fn send(
    call: &Call,
    body: ConsumerGroupHeartbeatRequest<'_>,
) -> Result<ConsumerGroupHeartbeatResponse<'static>, Refusal> {
    let group = body.group_id.clone();
    call.check_group(AclOperation::Read, &group)?;
    call.check_subscription(body.subscribed_topic_names.as_deref())
        .await?;
    let expression = body.subscribed_topic_regex.as_deref();
    if let Some(text) = expression.filter(|it| !it.is_empty())
        && let Err(reason) = topic_expressions::check(text.to_owned()).await
    {
        let text = &text[..text.floor_char_boundary(1000)];
        let message =
            format!("SubscribedTopicRegex `{text}` is not a valid regular expression: {reason}.");
        return Err(Refusal(ErrorCode::InvalidRegularExpression, message));
    }
    let request = &call.request;
    let heartbeat = Box::new(Heartbeat {
        client_id: request.client_id(),
        client_host: request.client_host(),
        new_id: (request.version() < OWN_ID_SINCE && body.member_id.is_empty()).then(random_uuid),
        request: body.into_owned(),
    });
    let sent = call.send(&group, Request::ConsumerHeartbeat(heartbeat));
    let Response::ConsumerHeartbeat(outcome) = sent.await? else {
        unreachable!("unexpected response to a heartbeat");
    };
    if !outcome.unresolved.is_empty() {
        let member = outcome.response.member_id.as_deref().unwrap_or_default();
        ring::spawn(topic_expressions::resolve(
            call.shard.clone(),
            call.authorizer.clone(),
            [group.into_owned(), member.to_owned()],
            outcome.unresolved,
        ));
    }
    Ok(outcome.response)
}

fn topics_of<'a>(group: &'a DescribedGroup<'_>) -> HashSet<&'a str> {
    let members = group.members.iter();
    let assignments = members.flat_map(|it| [&it.assignment, &it.target_assignment]);
    let topics = assignments.flat_map(|it| &it.topic_partitions);
    topics.map(|it| &*it.topic_name).collect()
}
