//! JoinGroup: adds a member to a group. The response is sent when the next generation begins, which may
//! take minutes.
//!
//! The request goes to the shard that owns the group's partition of `__consumer_offsets`. There
//! `coordination/driver` runs the group's state machine (`coordinator/group/join`).

use std::rc::Rc;

use broker::authorizer::{AclOperation, AclResource, RequestAuthorizer};
use broker::request::{ApiRequest, RequestOutcome};
use broker::shard::Shard;
use bytes::Bytes;
use coordinator::group::request::{
    GroupCoordinatorRequest, GroupCoordinatorResponse, JoinGroupRequestWithClient,
};
use logging::rate_limit::LineLimit;
use logging::text::Quoted;
use node::entropy::random_uuid;
use protocol::error::ErrorCode;
use protocol::messages::join_group::{JoinGroupRequest, JoinGroupResponse};

use crate::coordination::groups;

/// The first version with a separate rebalance timeout.
const REBALANCE_TIMEOUT_SINCE: i16 = 1;
/// Since this version a new member has to join again with its assigned id (KIP-394).
const KNOWN_ID_SINCE: i16 = 4;
/// The first version in which the protocol may be null.
const NULL_PROTOCOL_SINCE: i16 = 7;
/// The first version in which the leader may have nothing to assign (KIP-814).
const SKIP_ASSIGNMENT_SINCE: i16 = 9;

pub async fn handle(
    shard: Rc<Shard>,
    mut request: ApiRequest,
    authorizer: RequestAuthorizer,
) -> RequestOutcome {
    let body = request.body(JoinGroupRequest::decode)?;
    let version = request.version();
    let mut requested = body.into_owned();
    if version < REBALANCE_TIMEOUT_SINCE {
        requested.rebalance_timeout_ms = requested.session_timeout_ms;
    }
    let group_id = requested.group_id.to_string();
    let member_id = requested.member_id.to_string();
    let join = JoinGroupRequestWithClient {
        client_id: request.client_id(),
        client_host: request.client_host(),
        random_id: random_uuid(),
        requires_known_id: version >= KNOWN_ID_SINCE && requested.group_instance_id.is_none(),
        may_skip_assignment: version >= SKIP_ASSIGNMENT_SINCE,
        request: requested,
    };
    let client_id = join.client_id.clone();
    let authorized = authorizer.check(AclOperation::Read, AclResource::Group(&group_id));
    // The coordinator has what it needs, and the response may take minutes.
    request.frame = Bytes::new();
    drop((request.permit.take(), authorizer));
    let joined = match authorized {
        Ok(()) => {
            groups::send_request(
                &shard,
                &group_id,
                GroupCoordinatorRequest::Join(Box::new(join)),
            )
            .await
        }
        Err(denied) => Err(denied),
    };
    let mut response = match joined {
        Ok(GroupCoordinatorResponse::Join(response)) => response,
        Ok(_) => unreachable!("unexpected response to a join"),
        Err(error) => JoinGroupResponse {
            error_code: error.code(),
            generation_id: -1,
            member_id: member_id.into(),
            ..Default::default()
        },
    };
    static REJECTIONS: LineLimit = LineLimit::few();
    if let Some(reason) = lasting_rejection(response.error_code)
        && let Some(more) = REJECTIONS.due((&group_id, reason))
    {
        let (group, client_id, peer) = (Quoted(&group_id), Quoted(&client_id), request.peer);
        tracing::warn!(%group, %client_id, %peer, "a client cannot join a group: {reason}{more}");
    }
    if version < NULL_PROTOCOL_SINCE {
        response.protocol_name.get_or_insert_default();
    } else {
        response.protocol_name.take_if(|it| it.is_empty());
    }
    request.respond(&response, JoinGroupResponse::encode)
}

/// The reason for an error that another attempt would have too.
fn lasting_rejection(code: i16) -> Option<&'static str> {
    Some(match ErrorCode::from_code(code)? {
        ErrorCode::InvalidSessionTimeout => {
            "its session.timeout.ms is outside group.min.session.timeout.ms and group.max.session.timeout.ms"
        }
        ErrorCode::InconsistentGroupProtocol => {
            "it has no protocol (partition.assignment.strategy) in common with the members, or the group is of another type"
        }
        ErrorCode::GroupMaxSizeReached => "the group has group.max.size members",
        ErrorCode::FencedInstanceId => "another client has its group.instance.id",
        _ => return None,
    })
}
