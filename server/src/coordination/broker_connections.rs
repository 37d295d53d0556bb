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

use crate::inter_broker::broker_connection::{
    BrokerConnection, BrokerConnectionError, ResponseFrame,
};
use crate::inter_broker::endpoint::endpoint_of;
use crate::shard::Shard;

/// How long a broker may take to accept a connection.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(10);
/// A version that every broker since Kafka 0.10 supports.
const API_VERSIONS_VERSION: i16 = 0;

/// Why a request to another broker got no response.
#[derive(Debug, thiserror::Error)]
pub enum CoordinatorRequestError {
    /// The broker has left the cluster, or has no listener for brokers.
    #[error("its address is unknown")]
    Unknown,
    /// It cannot be reached.
    #[error(transparent)]
    Connection(#[from] BrokerConnectionError),
    /// It is of a release without this version.
    #[error("it does not support version {1} of {0:?}")]
    Unsupported(ApiKey, i16),
}

/// The connections of one shard's coordinators, by broker and API.
#[derive(Default)]
pub struct CoordinatorConnections {
    connected: RefCell<HashMap<(BrokerId, ApiKey), Rc<CoordinatorConnection>>>,
    /// Brokers whose last request failed.
    failing: RefCell<HashSet<BrokerId>>,
}

struct CoordinatorConnection {
    connection: BrokerConnection,
    versions: ApiVersionsResponse<'static>,
}

impl CoordinatorConnections {
    /// Sends a request, and waits for the response up to `request.timeout.ms`. The first failure of a
    /// broker is logged.
    pub async fn send_request(
        &self,
        shard: &Shard,
        broker: BrokerId,
        (api, version): (ApiKey, i16),
        encode: impl FnOnce(&mut Encoder, i16) -> Result<(), EncodeError>,
    ) -> Result<ResponseFrame, CoordinatorRequestError> {
        let response = self
            .try_send_request(shard, broker, (api, version), encode)
            .await;
        match &response {
            Ok(_) | Err(CoordinatorRequestError::Unsupported(..)) => {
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
        response
    }

    async fn try_send_request(
        &self,
        shard: &Shard,
        broker: BrokerId,
        (api, version): (ApiKey, i16),
        encode: impl FnOnce(&mut Encoder, i16) -> Result<(), EncodeError>,
    ) -> Result<ResponseFrame, CoordinatorRequestError> {
        let known = self.connected.borrow().get(&(broker, api)).cloned();
        let peer = match known.filter(|peer| !peer.connection.is_closed()) {
            Some(peer) => peer,
            None => {
                let peer = Rc::new(CoordinatorConnection::connect(shard, broker).await?);
                // Concurrent requests may each open a connection. The last one is kept.
                let mut connected = self.connected.borrow_mut();
                connected.insert((broker, api), peer.clone());
                peer
            }
        };
        if !peer.supports(api, version) {
            return Err(CoordinatorRequestError::Unsupported(api, version));
        }
        let pending = peer.connection.send_request(api, version, encode)?;
        Ok(pending.response(shard.config.request_timeout).await?)
    }
}

impl CoordinatorConnection {
    async fn connect(
        shard: &Shard,
        broker: BrokerId,
    ) -> Result<CoordinatorConnection, CoordinatorRequestError> {
        let endpoint = endpoint_of(shard, broker).ok_or(CoordinatorRequestError::Unknown)?;
        let client_id = shard.node.broker_id.to_string();
        let connection = BrokerConnection::open(&endpoint, client_id, CONNECT_TIMEOUT).await?;
        let request = ApiVersionsRequest::default();
        let pending = connection.send_request(
            ApiKey::ApiVersions,
            API_VERSIONS_VERSION,
            |encoder, version| request.encode(encoder, version),
        )?;
        let response = pending.response(CONNECT_TIMEOUT).await?;
        let versions = response.decode(ApiVersionsResponse::decode)?.into_owned();
        Ok(CoordinatorConnection {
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
