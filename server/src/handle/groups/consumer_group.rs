//! ConsumerGroupHeartbeat and ConsumerGroupDescribe: the protocol of KIP-848 is not enabled, as in
//! Kafka 3.9 by default. Clients that support both protocols fall back to the classic one.

use std::rc::Rc;

use protocol::error::ErrorCode;
use protocol::messages::consumer_group_describe::{
    ConsumerGroupDescribeRequest, ConsumerGroupDescribeResponse, DescribedGroup,
};
use protocol::messages::consumer_group_heartbeat::{
    ConsumerGroupHeartbeatRequest, ConsumerGroupHeartbeatResponse,
};

use crate::request::{ApiRequest, RequestOutcome};
use crate::shard::Shard;

pub async fn heartbeat(_shard: Rc<Shard>, request: ApiRequest) -> RequestOutcome {
    request.body(ConsumerGroupHeartbeatRequest::decode)?;
    let response = ConsumerGroupHeartbeatResponse {
        error_code: ErrorCode::UnsupportedVersion.code(),
        ..Default::default()
    };
    request.respond(&response, ConsumerGroupHeartbeatResponse::encode)
}

pub async fn describe(_shard: Rc<Shard>, request: ApiRequest) -> RequestOutcome {
    let body = request.body(ConsumerGroupDescribeRequest::decode)?;
    let groups = body.group_ids.into_iter().map(|group_id| DescribedGroup {
        error_code: ErrorCode::UnsupportedVersion.code(),
        group_id,
        ..Default::default()
    });
    let response = ConsumerGroupDescribeResponse {
        groups: groups.collect(),
        ..Default::default()
    };
    request.respond(&response, ConsumerGroupDescribeResponse::encode)
}
