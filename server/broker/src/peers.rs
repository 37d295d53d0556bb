//! Single requests of a node to other brokers of the cluster, such as those of its coordinators.
//!
//! Brokers process the requests of a connection one after the other, and markers wait for replicas. So each API
//! has its own connections to each broker, which all shards share ([`shard_for`]).
//! The first request opens a connection, and the next one after an error replaces it.

use std::cell::RefCell;
use std::collections::{HashMap, HashSet};
use std::ops::RangeInclusive;
use std::rc::Rc;
use std::time::{Duration, Instant};

use protocol::api::ApiKey;
use protocol::ids::BrokerId;
use protocol::wire::{EncodeError, WireEncoder};
use ring::event::{First, first_of};

use crate::outbound::connection::{OutboundError, ResponseFrame, VersionedConnection};
use crate::outbound::connection_shard::connection_shard;
use crate::outbound::endpoint::endpoint_of;
use crate::shard::services::PerShardService;
use crate::shard::task_lock::TaskLock;
use crate::shard::{Shard, ShardId};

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
    /// The request has waited for another one's attempt to connect, which has failed with this error.
    #[error("{0}")]
    NotOpened(String),
    /// It is of a release without this version.
    #[error("it does not support version {1} of {0:?}")]
    Unsupported(ApiKey, i16),
}

/// A node's connections to the other brokers.
#[derive(Clone, Copy, PartialEq, Eq, Hash)]
pub enum Peers {
    Common,
    /// For the metadata topic of tiered storage, whose fetches wait for records.
    Tiered,
}

/// The connections that one shard has for its node.
#[derive(Default)]
pub struct PeerConnections {
    slots: RefCell<HashMap<(Peers, BrokerId, ApiKey), Rc<Slot>>>,
    /// Brokers whose last request failed.
    failing: RefCell<HashSet<BrokerId>>,
}

impl PerShardService for PeerConnections {}

/// The place of one connection.
#[derive(Default)]
struct Slot {
    opening: TaskLock,
    connection: RefCell<Option<Rc<VersionedConnection>>>,
    /// When the last attempt to connect has failed, and why.
    failure: RefCell<Option<(Instant, String)>>,
}

/// The shard that sends this shard's requests of an API to `broker`.
pub fn shard_for(shard: &Shard, broker: BrokerId, api: ApiKey) -> ShardId {
    let connections = match api {
        // Every transaction and acknowledgement waits for these, and they wait for replicas. Kafka has one connection,
        // on which each request waits for the slowest partition of the one before.
        ApiKey::AddPartitionsToTxn | ApiKey::WriteTxnMarkers | ApiKey::WriteShareGroupState => 4,
        _ => 1,
    };
    connection_shard(shard.id, shard.count(), broker, connections)
}

impl Peers {
    /// Sends a request in the newest of `versions` that the broker has, and waits for the response up to
    /// `request.timeout.ms`.
    pub async fn send_request(
        self,
        shard: &Rc<Shard>,
        broker: BrokerId,
        api: (ApiKey, RangeInclusive<i16>),
        encode: impl FnOnce(&mut WireEncoder, i16) -> Result<(), EncodeError> + Send + 'static,
    ) -> Result<ResponseFrame, PeerError> {
        let on = shard_for(shard, broker, api.0);
        let send = async move |there: Rc<Shard>| self.send(&there, broker, api, encode).await;
        shard.run_on(on, send).await
    }

    /// The same for a coordinator that already runs on the connection's shard. The first failure of a broker is logged.
    pub async fn send_for_coordinator(
        shard: &Shard,
        broker: BrokerId,
        (api, versions): (ApiKey, RangeInclusive<i16>),
        encode: impl FnOnce(&mut WireEncoder, i16) -> Result<(), EncodeError>,
    ) -> Result<ResponseFrame, PeerError> {
        let response = Self::Common.send(shard, broker, (api, versions), encode);
        let response = response.await;
        let mut failing = shard.service::<PeerConnections>().failing.borrow_mut();
        match &response {
            Ok(_) | Err(PeerError::Unsupported(..)) => _ = failing.remove(&broker),
            Err(error) => {
                if failing.insert(broker) && !shard.is_stopping() {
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

    async fn send(
        self,
        shard: &Shard,
        broker: BrokerId,
        (api, versions): (ApiKey, RangeInclusive<i16>),
        encode: impl FnOnce(&mut WireEncoder, i16) -> Result<(), EncodeError>,
    ) -> Result<ResponseFrame, PeerError> {
        assert_eq!(shard.id, shard_for(shard, broker, api));
        let (slots, key) = (
            &shard.service::<PeerConnections>().slots,
            (self, broker, api),
        );
        let slot = slots.borrow_mut().entry(key).or_default().clone();
        let sent = async {
            let peer = slot.connection(shard, broker).await?;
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
                slots.borrow_mut().remove(&key);
                Err(PeerError::Left)
            }
        }
    }
}

impl Slot {
    /// Requests that arrive during an attempt to connect share its outcome.
    async fn connection(
        &self,
        shard: &Shard,
        broker: BrokerId,
    ) -> Result<Rc<VersionedConnection>, PeerError> {
        let arrived = ring::timer::now();
        let _turn = self.opening.lock().await;
        let known = self.connection.borrow().clone();
        if let Some(peer) = known.filter(|peer| !peer.connection.is_closed()) {
            return Ok(peer);
        }
        if let Some((_, cause)) = self.failure.borrow().as_ref().filter(|it| it.0 > arrived) {
            return Err(PeerError::NotOpened(cause.clone()));
        }
        let endpoint = endpoint_of(shard, broker).ok_or(PeerError::Unknown)?;
        let opened = VersionedConnection::open(&shard.node, &endpoint).await;
        let peer = Rc::new(opened.inspect_err(|error| {
            let failure = (ring::timer::now(), error.to_string());
            self.failure.replace(Some(failure));
        })?);
        self.connection.replace(Some(peer.clone()));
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
