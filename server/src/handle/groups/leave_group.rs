//! LeaveGroup: removes members from a group (KIP-345).

use std::rc::Rc;

use broker::authorizer::{AclOperation, AclResource, RequestAuthorizer};
use broker::request::{ApiRequest, RequestOutcome};
use broker::shard::Shard;
use coordinator::group::request::{GroupCoordinatorRequest, GroupCoordinatorResponse};
use protocol::messages::leave_group::{LeaveGroupRequest, LeaveGroupResponse, MemberIdentity};

use crate::coordination::groups;

/// The first version with several members.
const BATCHED_SINCE: i16 = 3;

pub async fn handle(
    shard: Rc<Shard>,
    request: ApiRequest,
    authorizer: RequestAuthorizer,
) -> RequestOutcome {
    let body = request.body(LeaveGroupRequest::decode)?;
    let mut requested = Box::new(body.into_owned());
    if request.version() < BATCHED_SINCE {
        requested.members = vec![MemberIdentity {
            member_id: requested.member_id.clone(),
            ..Default::default()
        }];
    }
    let group_id = requested.group_id.to_string();
    let result = match authorizer.check(AclOperation::Read, AclResource::Group(&group_id)) {
        Ok(()) => {
            groups::send_request(&shard, &group_id, GroupCoordinatorRequest::Leave(requested)).await
        }
        Err(denied) => Err(denied),
    };
    let mut response = match result {
        Ok(GroupCoordinatorResponse::Leave(response)) => response,
        Ok(_) => unreachable!("unexpected response to a leave"),
        Err(error) => LeaveGroupResponse {
            error_code: error.code(),
            ..Default::default()
        },
    };
    if request.version() < BATCHED_SINCE {
        let members = std::mem::take(&mut response.members);
        if let (0, [only]) = (response.error_code, &*members) {
            response.error_code = only.error_code;
        }
    }
    request.respond(&response, LeaveGroupResponse::encode)
}
