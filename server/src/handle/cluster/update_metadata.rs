//! UpdateMetadata: the controller publishes brokers and topics to the brokers in ZooKeeper mode.

use std::rc::Rc;

use broker::request::{ApiRequest, RequestOutcome};
use broker::shard::{METADATA_SHARD, Shard};
use protocol::error::ErrorCode;
use protocol::messages::update_metadata::{UpdateMetadataRequest, UpdateMetadataResponse};
use zk_mode::control_requests::QueueUpdateMetadataShardRequest;

pub async fn handle(shard: Rc<Shard>, request: ApiRequest) -> RequestOutcome {
    let decoded = request.body_from_peer(|decoder, version| {
        let body = UpdateMetadataRequest::decode(decoder, version)?;
        Ok(body.into_owned())
    });
    let update = QueueUpdateMetadataShardRequest(decoded.await?);
    let updated = shard.send_request(METADATA_SHARD, update).await;
    let response = UpdateMetadataResponse {
        error_code: updated.err().unwrap_or(ErrorCode::None).code(),
    };
    request.respond(&response, UpdateMetadataResponse::encode)
}
