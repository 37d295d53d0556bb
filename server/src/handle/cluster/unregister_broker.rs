//! UnregisterBroker: removes a broker that will not return (KIP-500).

use std::borrow::Cow;
use std::rc::Rc;

use controller::ApiError;
use controller::standalone_unregister_broker::unregister;
use protocol::error::ErrorCode;
use protocol::ids::BrokerId;
use protocol::messages::unregister_broker::{UnregisterBrokerRequest, UnregisterBrokerResponse};

use crate::metadata::change::ChangeMetadata;
use crate::request::{ApiRequest, RequestOutcome};
use crate::shard::{METADATA_SHARD, Shard};

/// Handles an UnregisterBroker request. This node cannot be removed.
pub async fn unregister_broker(shard: Rc<Shard>, request: ApiRequest) -> RequestOutcome {
    let body = request.body(UnregisterBrokerRequest::decode)?;
    let broker = BrokerId(body.broker_id);
    let result = match broker == shard.node.broker_id {
        true => {
            let text = "The only node of a cluster cannot be unregistered.";
            Err(ApiError::new(ErrorCode::InvalidRequest, text))
        }
        false => {
            let change = ChangeMetadata::new(move |image| unregister(image, broker));
            shard.send_request(METADATA_SHARD, change).await
        }
    };
    let rejection = result.err();
    let response = UnregisterBrokerResponse {
        error_code: rejection
            .as_ref()
            .map_or(ErrorCode::None, |rejection| rejection.code)
            .code(),
        error_message: rejection
            .and_then(|rejection| rejection.message)
            .map(Cow::Owned),
        ..Default::default()
    };
    request.respond(&response, UnregisterBrokerResponse::encode)
}
