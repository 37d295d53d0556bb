//! Removes expired delegation tokens every `delegation.token.expiry.check.interval.ms`. In a cluster the
//! controller does it.

use std::rc::Rc;

use broker::shard::{METADATA_SHARD, Shard};
use cluster::metadata::change::MetadataChangeShardRequest;
use controller::delegation_tokens::remove_expired;
use node::clock;

/// Runs on the metadata shard until the node stops, if it has tokens.
pub async fn remove_tokens_forever(shard: Rc<Shard>) {
    let Some(settings) = &shard.config.delegation_tokens else {
        return;
    };
    while !shard.is_stopping() {
        ring::timer::sleep(settings.expiry_check_interval).await;
        while shard.node.is_controller() && !shard.is_stopping() {
            let now = clock::now_ms();
            let change =
                MetadataChangeShardRequest::new(move |image| Ok(remove_expired(image, now)));
            match shard.send_request(METADATA_SHARD, change).await {
                Ok(0) => break,
                Ok(tokens) => tracing::info!(tokens, "removed expired delegation tokens"),
                Err(error) => {
                    tracing::warn!(
                        error = error.code.name(),
                        "could not remove expired delegation tokens; they are not accepted meanwhile"
                    );
                    break;
                }
            }
        }
    }
}
