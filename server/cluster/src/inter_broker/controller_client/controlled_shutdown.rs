//! Before this node stops, the controller moves the leadership of its partitions to other brokers
//! (ControlledShutdown). The node serves requests meanwhile.

use broker::outbound::connection::{BrokerConnection, CONNECT_TIMEOUT, error_of};
use broker::shard::Shard;
use config::request_versions::CONTROLLED_SHUTDOWN;
use protocol::api::ApiKey;
use protocol::error::ErrorCode;
use protocol::messages::controlled_shutdown::{
    ControlledShutdownRequest, ControlledShutdownResponse,
};

use super::{CHECK_INTERVAL, ControllerRequestError, find_controller};

/// Returns when the controller has moved the leaderships, or after the last attempt.
pub async fn hand_over(shard: &Shard) {
    let settings = &shard.config.replication;
    if !settings.controlled_shutdown_enable {
        return;
    }
    for attempt in 1..=settings.controlled_shutdown_tries_max {
        let requested = shard.node.controller();
        match send_request(shard).await {
            Ok(0) => {
                tracing::info!("the controller has moved the leaderships of this node");
                return;
            }
            Ok(_) if is_last(shard) => {
                tracing::info!("this is the last broker of the cluster; its partitions go offline");
                return;
            }
            Ok(partitions) => tracing::warn!(
                attempt,
                partitions,
                "partitions have no other broker that can lead them; trying again before the stop"
            ),
            Err(error) => tracing::warn!(
                attempt,
                %error,
                "the controller could not move the leaderships of this node; trying again before the stop"
            ),
        }
        if attempt < settings.controlled_shutdown_tries_max {
            // The pause ends early if the next attempt may have another result.
            let changed = async {
                while shard.node.controller() == requested && !is_last(shard) {
                    ring::timer::sleep(CHECK_INTERVAL).await;
                }
            };
            let _ = ring::timer::timeout(settings.controlled_shutdown_backoff, changed).await;
        }
    }
    tracing::warn!(
        "stopping although this node leads partitions: other brokers are elected afterwards"
    );
}

fn is_last(shard: &Shard) -> bool {
    let me = shard.node.broker_id;
    shard.image().brokers().all(|broker| broker.id == me)
}

/// Returns the number of partitions that this node still leads.
async fn send_request(shard: &Shard) -> Result<usize, ControllerRequestError> {
    let (_, endpoint) = find_controller(shard)?;
    let client_id = shard.node.broker_id.to_string();
    let listeners = &shard.node.listener_security;
    let connection =
        BrokerConnection::open(listeners, &endpoint, client_id, CONNECT_TIMEOUT).await?;
    let request = ControlledShutdownRequest {
        broker_id: shard.node.broker_id.0,
        broker_epoch: shard.node.broker_epoch(&shard.image()).0,
    };
    let encode = |encoder: &mut _, version| request.encode(encoder, version);
    let requested =
        connection.send_request(ApiKey::ControlledShutdown, CONTROLLED_SHUTDOWN, encode)?;
    let received = requested.response(shard.config.replication.controller_socket_timeout);
    let received = received.await?;
    let response = received.decode(ControlledShutdownResponse::decode)?;
    match error_of(response.error_code) {
        ErrorCode::None => Ok(response.remaining_partitions.len()),
        error => Err(ControllerRequestError::Rejected(error)),
    }
}
