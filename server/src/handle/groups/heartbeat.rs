//! Heartbeat: keeps a member's session alive, and returns whether it has to rejoin.

use std::rc::Rc;

use coordinator::group::request as group;
use protocol::error::ErrorCode;
use protocol::messages::heartbeat::{HeartbeatRequest, HeartbeatResponse};

use crate::coordination::groups;
use crate::request::Outcome;
use crate::request::Request;
use crate::shard::Shard;

pub async fn heartbeat(shard: Rc<Shard>, request: Request) -> Outcome {
    let body = match request.body(HeartbeatRequest::decode) {
        Ok(body) => body,
        Err(outcome) => return outcome,
    };
    let asked = Box::new(body.into_owned());
    let group_id = asked.group_id.to_string();
    let error = match groups::ask(&shard, &group_id, group::Request::Heartbeat(asked)).await {
        Ok(group::Reply::Heartbeat(error)) => error,
        Ok(_) => unreachable!("unexpected reply to a heartbeat"),
        // The group with the member's session will be loaded in a moment.
        Err(ErrorCode::CoordinatorLoadInProgress) => ErrorCode::None,
        Err(error) => error,
    };
    let response = HeartbeatResponse {
        error_code: error.code(),
        ..Default::default()
    };
    request.reply(&response, HeartbeatResponse::encode)
}
