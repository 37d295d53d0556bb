//! StreamsGroupHeartbeat and StreamsGroupDescribe (KIP-1071).

use std::collections::HashSet;
use std::rc::Rc;

use broker::authorizer::{AclOperation, RequestAuthorizer};
use broker::request::{ApiRequest, RequestOutcome};
use broker::shard::Shard;
use coordinator::group::GroupType;
use coordinator::group::request::{
    GroupCoordinatorRequest as Request, GroupCoordinatorResponse as Response, Refusal,
};
use coordinator::group::streams::StatusCode;
use protocol::messages::streams_group_describe::{
    DescribedGroup, StreamsGroupDescribeRequest, StreamsGroupDescribeResponse,
};
use protocol::messages::streams_group_heartbeat::{
    StreamsGroupHeartbeatRequest, StreamsGroupHeartbeatResponse,
};

use super::modern::{Call, respond_to_describe, respond_to_heartbeat};
use super::streams_topics;

/// The topics of a subtopology of either API.
macro_rules! names {
    ($it:ident) => {
        ($it.repartition_source_topics.iter())
            .chain(&$it.state_changelog_topics)
            .map(|it| &it.name)
            .chain(&$it.source_topics)
            .chain(&$it.repartition_sink_topics)
            .map(|it| &**it)
    };
}

pub async fn heartbeat(
    shard: Rc<Shard>,
    request: ApiRequest,
    authorizer: RequestAuthorizer,
) -> RequestOutcome {
    let call = Call::new(GroupType::Streams, shard, request, authorizer);
    respond_to_heartbeat!(
        call,
        StreamsGroupHeartbeatRequest,
        StreamsGroupHeartbeatResponse,
        send
    )
}

pub async fn describe(
    shard: Rc<Shard>,
    request: ApiRequest,
    authorizer: RequestAuthorizer,
) -> RequestOutcome {
    let call = Call::new(GroupType::Streams, shard, request, authorizer);
    respond_to_describe!(
        call,
        StreamsGroupDescribeRequest,
        StreamsGroupDescribeResponse,
        StreamsDescribe,
        topics_of
    )
}

async fn send(
    call: &Call,
    body: StreamsGroupHeartbeatRequest<'_>,
) -> Result<StreamsGroupHeartbeatResponse<'static>, Refusal> {
    let group = body.group_id.clone();
    call.check_group(AclOperation::Read, &group)?;
    let subtopologies = body.topology.iter().flat_map(|it| &it.subtopologies);
    call.check_topics(subtopologies.flat_map(|it| names!(it)))
        .await?;
    let heartbeat = Request::StreamsHeartbeat(call.with_sender(body.into_owned()));
    let Response::StreamsHeartbeat(outcome) = call.send(&group, heartbeat).await? else {
        unreachable!("unexpected response to a heartbeat");
    };
    let mut response = outcome.response;
    let mut statuses = response.status.iter_mut().flatten();
    if let Some(status) =
        statuses.find(|it| it.status_code == StatusCode::MissingInternalTopics as i8)
        && let Err(reason) = streams_topics::create(call, &group, outcome.missing).await
    {
        status.status_detail = format!("{}; {reason}.", status.status_detail).into();
    }
    Ok(response)
}

fn topics_of<'a>(group: &'a DescribedGroup<'_>) -> HashSet<&'a str> {
    let subtopologies = group.topology.iter().flat_map(|it| &it.subtopologies);
    subtopologies.flatten().flat_map(|it| names!(it)).collect()
}
