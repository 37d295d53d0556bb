//! UnregisterBroker: removes a broker that will not return (KIP-500).

use std::borrow::Cow;
use std::rc::Rc;

use controller::Refusal;
use controller::brokers::unregister;
use protocol::error::ErrorCode;
use protocol::ids::BrokerId;
use protocol::messages::unregister_broker::{UnregisterBrokerRequest, UnregisterBrokerResponse};

use crate::metadata::change::Change;
use crate::request::Outcome;
use crate::request::Request;
use crate::shard::{METADATA_SHARD, Shard};

/// Handles an UnregisterBroker request. This node cannot be removed.
pub async fn unregister_broker(shard: Rc<Shard>, request: Request) -> Outcome {
    let body = match request.body(UnregisterBrokerRequest::decode) {
        Ok(body) => body,
        Err(outcome) => return outcome,
    };
    let broker = BrokerId(body.broker_id);
    let result = match broker == shard.node.broker_id {
        true => {
            let text = "The only node of a cluster cannot be unregistered.";
            Err(Refusal::new(ErrorCode::InvalidRequest, text))
        }
        false => {
            let change = Change::new(move |image| unregister(image, broker));
            shard.ask(METADATA_SHARD, change).await
        }
    };
    let refusal = result.err();
    let response = UnregisterBrokerResponse {
        error_code: refusal
            .as_ref()
            .map_or(ErrorCode::None, |refusal| refusal.code)
            .code(),
        error_message: refusal.and_then(|refusal| refusal.message).map(Cow::Owned),
        ..Default::default()
    };
    request.reply(&response, UnregisterBrokerResponse::encode)
}
