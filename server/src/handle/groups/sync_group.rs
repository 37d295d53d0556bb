//! SyncGroup: returns a member's assignment, once the leader has sent it and it is stored in the
//! log.

use std::rc::Rc;

use broker::authorizer::{AclOperation, AclResource, RequestAuthorizer};
use broker::request::{ApiRequest, RequestOutcome};
use broker::shard::Shard;
use bytes::Bytes;
use coordinator::group::request::{GroupCoordinatorRequest, GroupCoordinatorResponse};
use protocol::error::ErrorCode;
use protocol::messages::sync_group::{SyncGroupRequest, SyncGroupResponse};

use crate::coordination::groups;

/// The first version with the protocol of the group (KIP-559).
const PROTOCOL_SINCE: i16 = 5;

pub async fn handle(
    shard: Rc<Shard>,
    mut request: ApiRequest,
    authorizer: RequestAuthorizer,
) -> RequestOutcome {
    let body = request.body(SyncGroupRequest::decode)?;
    let has_protocol = body.protocol_type.is_some() && body.protocol_name.is_some();
    let accepted = match request.version() >= PROTOCOL_SINCE && !has_protocol {
        true => Err(ErrorCode::InconsistentGroupProtocol),
        false => authorizer.check(AclOperation::Read, AclResource::Group(&body.group_id)),
    };
    let result = match accepted {
        Err(error) => Err(error),
        Ok(()) => {
            let requested = Box::new(body.into_owned());
            let group_id = requested.group_id.to_string();
            request.frame = Bytes::new();
            drop((request.permit.take(), authorizer));
            groups::send_request(&shard, &group_id, GroupCoordinatorRequest::Sync(requested)).await
        }
    };
    let response = match result {
        Ok(GroupCoordinatorResponse::Sync(response)) => response,
        Ok(_) => unreachable!("unexpected response to a sync"),
        Err(error) => SyncGroupResponse {
            error_code: match error {
                // The rebalance was lost. Old clients rejoin only after this error.
                ErrorCode::CoordinatorLoadInProgress => ErrorCode::RebalanceInProgress.code(),
                error => error.code(),
            },
            ..Default::default()
        },
    };
    request.respond(&response, SyncGroupResponse::encode)
}
