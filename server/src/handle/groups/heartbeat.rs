//! Heartbeat: keeps a member's session alive, and returns whether it has to rejoin.

use std::rc::Rc;

use broker::authorizer::{AclOperation, AclResource, RequestAuthorizer};
use broker::request::{ApiRequest, RequestOutcome};
use broker::shard::Shard;
use coordinator::group::request::{GroupCoordinatorRequest, GroupCoordinatorResponse};
use protocol::error::ErrorCode;
use protocol::messages::heartbeat::{HeartbeatRequest, HeartbeatResponse};

use crate::coordination::groups;

pub async fn handle(
    shard: Rc<Shard>,
    request: ApiRequest,
    authorizer: RequestAuthorizer,
) -> RequestOutcome {
    let body = request.body(HeartbeatRequest::decode)?;
    let requested = Box::new(body.into_owned());
    let group_id = requested.group_id.to_string();
    let result = match authorizer.check(AclOperation::Read, AclResource::Group(&group_id)) {
        Ok(()) => {
            groups::send_request(
                &shard,
                &group_id,
                GroupCoordinatorRequest::Heartbeat(requested),
            )
            .await
        }
        Err(denied) => Err(denied),
    };
    let error = match result {
        Ok(GroupCoordinatorResponse::Heartbeat(error)) => error,
        Ok(_) => unreachable!("unexpected response to a heartbeat"),
        // The group with the member's session will be loaded in a moment.
        Err(ErrorCode::CoordinatorLoadInProgress) => ErrorCode::None,
        Err(error) => error,
    };
    let response = HeartbeatResponse {
        error_code: error.code(),
        ..Default::default()
    };
    request.respond(&response, HeartbeatResponse::encode)
}
