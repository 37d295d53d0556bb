//! Single requests of a shard to other brokers of the cluster, such as those of its coordinators.
//!
//! Brokers process the requests of a connection one after the other, and markers wait for replicas.
//! So there is a connection for each API of each broker. The first request opens it, and the next
//! one after an error replaces it.

use std::cell::RefCell;
use std::collections::{HashMap, HashSet};
use std::ops::RangeInclusive;
use std::rc::Rc;
use std::time::Duration;

use protocol::api::ApiKey;
use protocol::ids::BrokerId;
use protocol::wire::{EncodeError, WireEncoder};
use ring::event::{First, first_of};

use crate::outbound::connection::{OutboundError, ResponseFrame, VersionedConnection};
use crate::outbound::endpoint::endpoint_of;
use crate::shard::Shard;
use crate::shard::services::PerShardService;

/// Why a request to another broker got no response.
#[derive(Debug, thiserror::Error)]
pub enum PeerError {
    /// The broker has left the cluster, or has no listener for brokers.
    #[error("its address is unknown")]
    Unknown,
    #[error("it has left the cluster meanwhile")]
    Left,
    #[error(transparent)]
    Connection(#[from] OutboundError),
    /// It is of a release without this version.
    #[error("it does not support version {1} of {0:?}")]
    Unsupported(ApiKey, i16),
}

/// The connections of one shard, by broker and API.
#[derive(Default)]
pub struct Peers {
    connected: RefCell<HashMap<(BrokerId, ApiKey), Rc<VersionedConnection>>>,
    /// Brokers whose last request failed.
    failing: RefCell<HashSet<BrokerId>>,
}

impl PerShardService for Peers {}

impl Peers {
    /// Sends a request in the newest of `versions` that the broker has, and waits for the response up to
    /// `request.timeout.ms`. The first failure of a broker is logged.
    pub async fn send_request(
        &self,
        shard: &Shard,
        broker: BrokerId,
        (api, versions): (ApiKey, RangeInclusive<i16>),
        encode: impl FnOnce(&mut WireEncoder, i16) -> Result<(), EncodeError>,
    ) -> Result<ResponseFrame, PeerError> {
        let response = self
            .try_send_request(shard, broker, (api, versions), encode)
            .await;
        match &response {
            Ok(_) | Err(PeerError::Unsupported(..)) => {
                self.failing.borrow_mut().remove(&broker);
            }
            Err(error) => {
                if self.failing.borrow_mut().insert(broker) && !shard.is_stopping() {
                    tracing::warn!(
                        broker = broker.0,
                        request = ?api,
                        %error,
                        "a broker did not answer the request of a transaction or share group; retrying"
                    );
                }
            }
        }
        response
    }

    /// Like [`Self::send_request`], without a line in the log.
    pub async fn try_send_request(
        &self,
        shard: &Shard,
        broker: BrokerId,
        (api, versions): (ApiKey, RangeInclusive<i16>),
        encode: impl FnOnce(&mut WireEncoder, i16) -> Result<(), EncodeError>,
    ) -> Result<ResponseFrame, PeerError> {
        let sent = async {
            let peer = self.connection(shard, broker, api).await?;
            let unsupported = PeerError::Unsupported(api, *versions.start());
            let supported = peer.versions_of(api);
            let newest = supported.and_then(|all| versions.rev().find(|it| all.contains(it)));
            let version = newest.ok_or(unsupported)?;
            let pending = peer.connection.send_request(api, version, encode)?;
            Ok(pending.response(shard.config.request_timeout).await?)
        };
        match first_of(sent, left(shard, broker)).await {
            First::A(response) => response,
            First::B(()) => {
                self.connected.borrow_mut().remove(&(broker, api));
                Err(PeerError::Left)
            }
        }
    }

    async fn connection(
        &self,
        shard: &Shard,
        broker: BrokerId,
        api: ApiKey,
    ) -> Result<Rc<VersionedConnection>, PeerError> {
        let known = self.connected.borrow().get(&(broker, api)).cloned();
        if let Some(peer) = known.filter(|peer| !peer.connection.is_closed()) {
            return Ok(peer);
        }
        let endpoint = endpoint_of(shard, broker).ok_or(PeerError::Unknown)?;
        let peer = Rc::new(VersionedConnection::open(&shard.node, &endpoint).await?);
        // Concurrent requests may each open a connection. The last one is kept.
        let mut connected = self.connected.borrow_mut();
        connected.insert((broker, api), peer.clone());
        Ok(peer)
    }
}

/// Ends if the broker is fenced or unregistered from now on. A frozen one would keep its requests until their timeout.
async fn left(shard: &Shard, broker: BrokerId) {
    const INTERVAL: Duration = Duration::from_millis(100);
    let is_member = || shard.image().broker(broker).is_some_and(|it| !it.fenced);
    let was_member = is_member();
    while !was_member || is_member() {
        ring::timer::sleep(INTERVAL).await;
    }
}
