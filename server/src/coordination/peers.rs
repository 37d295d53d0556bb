//! Requests of this shard's coordinators to other brokers of the cluster.
//!
//! Brokers process the requests of a connection one after the other, and markers wait for replicas.
//! So there is a connection for each API of each broker. The first request opens it, and the next
//! one after an error replaces it.

use std::cell::RefCell;
use std::collections::{HashMap, HashSet};
use std::rc::Rc;
use std::time::Duration;

use protocol::api::ApiKey;
use protocol::ids::BrokerId;
use protocol::messages::api_versions::{ApiVersionsRequest, ApiVersionsResponse};
use protocol::wire::{EncodeError, Encoder};

use crate::links::connection::{Answer, Connection, ConnectionError};
use crate::links::endpoint::endpoint_of;
use crate::shard::Shard;

/// How long a broker may take to accept a connection.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(10);
/// A version that every broker since Kafka 0.10 supports.
const API_VERSIONS_VERSION: i16 = 0;

/// Why a request to another broker got no response.
#[derive(Debug, thiserror::Error)]
pub enum PeerError {
    /// The broker has left the cluster, or has no listener for brokers.
    #[error("its address is unknown")]
    Unknown,
    /// It cannot be reached.
    #[error(transparent)]
    Connection(#[from] ConnectionError),
    /// It is of a release without this version.
    #[error("it does not support version {1} of {0:?}")]
    Unsupported(ApiKey, i16),
}

/// The connections of one shard's coordinators, by broker and API.
#[derive(Default)]
pub struct Peers {
    connected: RefCell<HashMap<(BrokerId, ApiKey), Rc<Peer>>>,
    /// Brokers whose last request failed.
    failing: RefCell<HashSet<BrokerId>>,
}

struct Peer {
    connection: Connection,
    versions: ApiVersionsResponse<'static>,
}

impl Peers {
    /// Sends a request, and waits for the response up to `request.timeout.ms`. The first failure of a
    /// broker is logged.
    pub async fn ask(
        &self,
        shard: &Shard,
        broker: BrokerId,
        (api, version): (ApiKey, i16),
        encode: impl FnOnce(&mut Encoder, i16) -> Result<(), EncodeError>,
    ) -> Result<Answer, PeerError> {
        let answer = self.try_ask(shard, broker, (api, version), encode).await;
        match &answer {
            Ok(_) | Err(PeerError::Unsupported(..)) => {
                self.failing.borrow_mut().remove(&broker);
            }
            Err(error) => {
                if self.failing.borrow_mut().insert(broker) && !shard.is_stopping() {
                    tracing::warn!(
                        broker = broker.0,
                        request = ?api,
                        %error,
                        "a broker did not answer a transaction's request; retrying"
                    );
                }
            }
        }
        answer
    }

    async fn try_ask(
        &self,
        shard: &Shard,
        broker: BrokerId,
        (api, version): (ApiKey, i16),
        encode: impl FnOnce(&mut Encoder, i16) -> Result<(), EncodeError>,
    ) -> Result<Answer, PeerError> {
        let known = self.connected.borrow().get(&(broker, api)).cloned();
        let peer = match known.filter(|peer| !peer.connection.is_closed()) {
            Some(peer) => peer,
            None => {
                let peer = Rc::new(Peer::connect(shard, broker).await?);
                // Concurrent requests may each open a connection. The last one is kept.
                let mut connected = self.connected.borrow_mut();
                connected.insert((broker, api), peer.clone());
                peer
            }
        };
        if !peer.supports(api, version) {
            return Err(PeerError::Unsupported(api, version));
        }
        let asked = peer.connection.ask(api, version, encode)?;
        Ok(asked.answer(shard.config.request_timeout).await?)
    }
}

impl Peer {
    async fn connect(shard: &Shard, broker: BrokerId) -> Result<Peer, PeerError> {
        let endpoint = endpoint_of(shard, broker).ok_or(PeerError::Unknown)?;
        let client_id = shard.node.broker_id.to_string();
        let connection = Connection::open(&endpoint, client_id, CONNECT_TIMEOUT).await?;
        let request = ApiVersionsRequest::default();
        let asked = connection.ask(
            ApiKey::ApiVersions,
            API_VERSIONS_VERSION,
            |encoder, version| request.encode(encoder, version),
        )?;
        let answer = asked.answer(CONNECT_TIMEOUT).await?;
        let versions = answer.decode(ApiVersionsResponse::decode)?.into_owned();
        Ok(Peer {
            connection,
            versions,
        })
    }

    fn supports(&self, api: ApiKey, version: i16) -> bool {
        let mut theirs = self.versions.api_keys.iter();
        let theirs = theirs.find(|it| it.api_key == api.code());
        theirs.is_some_and(|it| (it.min_version..=it.max_version).contains(&version))
    }
}
