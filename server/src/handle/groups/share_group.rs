//! ShareGroupHeartbeat and ShareGroupDescribe (KIP-932).

use std::collections::HashSet;
use std::rc::Rc;

use broker::authorizer::{AclOperation, RequestAuthorizer};
use broker::request::{ApiRequest, RequestOutcome};
use broker::shard::Shard;
use coordinator::group::GroupType;
use coordinator::group::request::{
    GroupCoordinatorRequest as Request, GroupCoordinatorResponse as Response, Refusal,
};
use protocol::messages::share_group_describe::{
    DescribedGroup, ShareGroupDescribeRequest, ShareGroupDescribeResponse,
};
use protocol::messages::share_group_heartbeat::{
    ShareGroupHeartbeatRequest, ShareGroupHeartbeatResponse,
};

use super::modern::{Call, respond_to_describe, respond_to_heartbeat};

pub async fn heartbeat(
    shard: Rc<Shard>,
    request: ApiRequest,
    authorizer: RequestAuthorizer,
) -> RequestOutcome {
    let call = Call::new(GroupType::Share, shard, request, authorizer);
    respond_to_heartbeat!(
        call,
        ShareGroupHeartbeatRequest,
        ShareGroupHeartbeatResponse,
        send
    )
}

pub async fn describe(
    shard: Rc<Shard>,
    request: ApiRequest,
    authorizer: RequestAuthorizer,
) -> RequestOutcome {
    let call = Call::new(GroupType::Share, shard, request, authorizer);
    respond_to_describe!(
        call,
        ShareGroupDescribeRequest,
        ShareGroupDescribeResponse,
        ShareDescribe,
        topics_of
    )
}

async fn send(
    call: &Call,
    body: ShareGroupHeartbeatRequest<'_>,
) -> Result<ShareGroupHeartbeatResponse<'static>, Refusal> {
    let group = body.group_id.clone();
    call.check_group(AclOperation::Read, &group)?;
    call.check_subscription(body.subscribed_topic_names.as_deref())
        .await?;
    let heartbeat = Request::ShareHeartbeat(call.with_sender(body.into_owned()));
    match call.send(&group, heartbeat).await? {
        Response::ShareHeartbeat(response) => Ok(response),
        _ => unreachable!("unexpected response to a heartbeat"),
    }
}

fn topics_of<'a>(group: &'a DescribedGroup<'_>) -> HashSet<&'a str> {
    let members = group.members.iter();
    let topics = members.flat_map(|it| &it.assignment.topic_partitions);
    topics.map(|it| &*it.topic_name).collect()
}
