//! Finds out that this broker is cut off from its cluster, so that its clients are sent to the others.
//!
//! A broker whose session has ended cannot tell that from a quorum that is down, during which it has to go on serving. So
//! it asks the other brokers. It is cut off if one no longer lists it, or if none of their machines can be reached.

use std::io::ErrorKind;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use broker::outbound::connection::{BrokerConnection, OutboundError, connect};
use broker::outbound::endpoint::endpoint_of;
use broker::shard::Shard;
use controller::fail_over::EarlyFencing;
use controller::image::AdvertisedEndpoint;
use node::state::kraft_status::KraftBrokerStatus;
use protocol::api::ApiKey;
use protocol::messages::metadata::{MetadataRequest, MetadataResponse};
use ring::event::oneshot;

const INTERVAL: Duration = Duration::from_secs(1);
const TIMEOUT: Duration = Duration::from_secs(2);
const ASKED_BROKERS_MAX: usize = 16;
const METADATA_VERSION: i16 = 9;

#[derive(Clone, Copy, PartialEq, Eq)]
enum Peer {
    Unreachable,
    /// Its machine responds, even if its process is down.
    Reachable,
    HasFencedThis,
}

/// Runs on the metadata shard. The next accepted heartbeat ends the state.
pub async fn watch_forever(shard: Rc<Shard>, status: Arc<KraftBrokerStatus>) {
    let Some(session) = shard.config.kraft.as_ref().map(|it| it.session_timeout) else {
        return;
    };
    let has_expired = || {
        let allowed = shard
            .image()
            .broker(status.broker_id)
            .map(|it| it.early_fencing);
        // Asking the others takes as long as their probes of this broker.
        let silence = match allowed {
            Some(EarlyFencing::IfEndedOrSilent) if status.fail_over.watcher().is_some() => INTERVAL,
            _ => session,
        };
        status.since_last_heartbeat() > Some(silence)
    };
    while !shard.is_stopping() {
        ring::timer::sleep(INTERVAL).await;
        let cause = match has_expired() {
            true => find_cause(&shard).await,
            false => None,
        };
        let cause = cause.filter(|_| has_expired());
        if let Some(cause) = cause {
            tracing::error!(
                "this broker is cut off, and sends its clients to the others: it reaches no controller, and {cause}"
            );
        }
        status.set_cut_off(cause.is_some());
    }
}

async fn find_cause(shard: &Rc<Shard>) -> Option<&'static str> {
    let image = shard.image();
    let others = image
        .brokers()
        .filter(|it| !it.fenced && it.id != shard.node.broker_id);
    let endpoints = others
        .filter_map(|it| endpoint_of(shard, it.id))
        .take(ASKED_BROKERS_MAX);
    let asked = Vec::from_iter(endpoints.map(|endpoint| {
        let (shard, (done, result)) = (shard.clone(), oneshot());
        ring::spawn(async move { done.send(ask(&shard, &endpoint).await) });
        result
    }));
    let mut peers = Vec::new();
    for result in asked {
        peers.extend(result.await);
    }
    if peers.contains(&Peer::HasFencedThis) {
        return Some("another broker no longer lists it");
    }
    (!peers.is_empty() && !peers.contains(&Peer::Reachable)).then_some("no other broker")
}

async fn ask(shard: &Shard, endpoint: &AdvertisedEndpoint) -> Peer {
    match ring::timer::timeout(TIMEOUT, connect(endpoint, TIMEOUT)).await {
        Ok(Ok(_)) if is_listed_by(shard, endpoint).await.is_ok_and(|it| !it) => Peer::HasFencedThis,
        Ok(Ok(_)) => Peer::Reachable,
        Ok(Err(error)) if error.kind() == ErrorKind::ConnectionRefused => Peer::Reachable,
        Ok(Err(_)) | Err(_) => Peer::Unreachable,
    }
}

async fn is_listed_by(shard: &Shard, endpoint: &AdvertisedEndpoint) -> Result<bool, OutboundError> {
    let me = shard.node.broker_id.0;
    let connection = BrokerConnection::open(
        &shard.node.listener_security,
        endpoint,
        format!("broker-{me}-isolation"),
        TIMEOUT,
    )
    .await?;
    let request = MetadataRequest {
        topics: Some(Vec::new()),
        ..Default::default()
    };
    let sent = connection.send_request(ApiKey::Metadata, METADATA_VERSION, |out, version| {
        request.encode(out, version)
    })?;
    let received = sent.response(TIMEOUT).await?;
    Ok(received
        .decode(MetadataResponse::decode)?
        .brokers
        .iter()
        .any(|it| it.node_id == me))
}
