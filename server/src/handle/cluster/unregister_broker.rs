//! UnregisterBroker: removes a broker that will not return (KIP-500).

use std::rc::Rc;

use broker::request::{ApiRequest, RequestOutcome};
use broker::shard::{METADATA_SHARD, Shard};
use cluster::metadata::change::MetadataChangeShardRequest;
use controller::unregister_broker::unregister;
use protocol::ids::BrokerId;
use protocol::messages::unregister_broker::{UnregisterBrokerRequest, UnregisterBrokerResponse};

use crate::handle::error_fields::{code_of, invalid_request, message_of};

/// Handles an UnregisterBroker request. A standalone node cannot be removed.
pub async fn handle(shard: Rc<Shard>, request: ApiRequest) -> RequestOutcome {
    let body = request.body(UnregisterBrokerRequest::decode)?;
    let broker = BrokerId(body.broker_id);
    let result = match broker == shard.node.broker_id && !shard.node.is_kraft_controller() {
        true => {
            let text = "The only node of a cluster cannot be unregistered.";
            Err(invalid_request(text))
        }
        false => {
            let change = MetadataChangeShardRequest::new(move |image| unregister(image, broker));
            shard.send_request(METADATA_SHARD, change).await
        }
    };
    let response = UnregisterBrokerResponse {
        error_code: code_of(&result),
        // Kafka's is empty, also without an error.
        error_message: message_of(result).or(Some("".into())),
        ..Default::default()
    };
    request.respond(&response, UnregisterBrokerResponse::encode)
}
