//! UpdateMetadata: the controller publishes brokers and topics to the brokers in ZooKeeper mode.

use std::rc::Rc;

use protocol::error::ErrorCode;
use protocol::messages::update_metadata::{UpdateMetadataRequest, UpdateMetadataResponse};

use crate::cluster::control::UpdateImage;
use crate::request::Outcome;
use crate::request::Request;
use crate::shard::{METADATA_SHARD, Shard};

pub async fn update_metadata(shard: Rc<Shard>, request: Request) -> Outcome {
    let decoded = request.body_from_peer(|decoder, version| {
        let body = UpdateMetadataRequest::decode(decoder, version)?;
        Ok(body.into_owned())
    });
    let body = match decoded.await {
        Ok(body) => body,
        Err(outcome) => return outcome,
    };
    let updated = shard.ask(METADATA_SHARD, UpdateImage(body)).await;
    let response = UpdateMetadataResponse {
        error_code: updated.err().unwrap_or(ErrorCode::None).code(),
    };
    request.reply(&response, UpdateMetadataResponse::encode)
}
