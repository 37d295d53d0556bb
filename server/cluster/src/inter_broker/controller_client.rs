//! Sends this broker's requests to the controller of the cluster: another broker in ZooKeeper mode, or the active
//! one of a KRaft quorum.

pub mod allocate_producer_ids;
pub mod alter_partition;
pub(crate) mod assign_replicas_to_dirs;
pub mod controlled_shutdown;
pub(crate) mod isr_updates;
pub(crate) mod offline_replicas;

use std::sync::Arc;
use std::time::Duration;

use broker::outbound::connection::{
    CONNECT_TIMEOUT, OutboundError, ResponseFrame, VersionedConnection,
};
use broker::outbound::endpoint::endpoint_of;
use broker::shard::Shard;
use controller::image::AdvertisedEndpoint;
use node::state::kraft_status::KraftBrokerStatus;
use protocol::api::ApiKey;
use protocol::error::ErrorCode;
use protocol::ids::BrokerId;
use protocol::wire::{EncodeError, WireEncoder};
use ring::event::{First, first_of};

use crate::inter_broker::kraft_controller_connection::KraftControllerConnection;

/// How often a waiting request checks whether there is another controller.
const CHECK_INTERVAL: Duration = Duration::from_millis(100);
/// The longest pause after a failed request.
const PAUSE_MAX: Duration = Duration::from_secs(1);

/// Why a request to the controller failed.
#[derive(Debug, thiserror::Error)]
pub enum ControllerRequestError {
    /// No controller is known, or no address of it.
    #[error("the cluster has no controller at the moment")]
    Unknown,
    /// Another node became the controller during the request.
    #[error("the controller was replaced")]
    Replaced,
    #[error(transparent)]
    Connection(#[from] OutboundError),
    #[error("the controller does not support {0:?}")]
    Unsupported(ApiKey),
    #[error("the controller refused the request: {}", .0.name())]
    Rejected(ErrorCode),
}

/// A connection to the controller that was in charge when it was opened.
pub enum ControllerClient {
    ZooKeeper {
        id: BrokerId,
        peer: VersionedConnection,
    },
    Kraft {
        status: Arc<KraftBrokerStatus>,
        connection: KraftControllerConnection,
    },
}

impl ControllerClient {
    /// Connects to the controller that this node knows, and requests its API versions.
    pub async fn connect(shard: &Shard) -> Result<ControllerClient, ControllerRequestError> {
        if let Some(status) = shard.node.kraft_control().cloned() {
            let connection = KraftControllerConnection::open(&status, CONNECT_TIMEOUT).await?;
            return Ok(ControllerClient::Kraft { status, connection });
        }
        let (id, endpoint) = find_controller(shard)?;
        let peer = VersionedConnection::open(&shard.node, &endpoint).await?;
        Ok(ControllerClient::ZooKeeper { id, peer })
    }

    /// Returns the client in `kept`, or replaces it if requests can no longer be sent to it.
    pub async fn reuse_or_connect<'a>(
        shard: &Shard,
        kept: &'a mut Option<ControllerClient>,
    ) -> Result<&'a ControllerClient, ControllerRequestError> {
        let current = match kept.take().filter(|it| it.is_current(shard)) {
            Some(current) => current,
            None => ControllerClient::connect(shard).await?,
        };
        Ok(kept.insert(current))
    }

    /// Sends a request in the newest version up to `version_max` that the controller supports, and waits for
    /// the response for as long as that node is the controller.
    pub async fn send_request(
        &self,
        shard: &Shard,
        api: ApiKey,
        version_max: i16,
        encode: impl FnOnce(&mut WireEncoder, i16) -> Result<(), EncodeError>,
    ) -> Result<ResponseFrame, ControllerRequestError> {
        let timeout = shard.config.replication.controller_socket_timeout;
        let (id, peer) = match self {
            ControllerClient::ZooKeeper { id, peer } => (*id, peer),
            ControllerClient::Kraft { status, connection } => {
                let sent = connection.send_request(status, api, version_max, timeout, encode);
                return sent.await;
            }
        };
        let version = peer.newest_version(api, version_max);
        let version = version.ok_or(ControllerRequestError::Unsupported(api))?;
        let pending = peer.connection.send_request(api, version, encode)?;
        match first_of(pending.response(timeout), zk_controller_replaced(shard, id)).await {
            First::A(received) => Ok(received?),
            First::B(()) => Err(ControllerRequestError::Replaced),
        }
    }

    fn is_current(&self, shard: &Shard) -> bool {
        let is_kraft = shard.node.kraft_control().is_some();
        match self {
            ControllerClient::ZooKeeper { id, peer } => {
                !is_kraft && !peer.connection.is_closed() && shard.node.controller() == Some(*id)
            }
            ControllerClient::Kraft { status, connection } => {
                is_kraft && connection.is_current(status)
            }
        }
    }
}

async fn zk_controller_replaced(shard: &Shard, id: BrokerId) {
    let node = &shard.node;
    while node.kraft_control().is_none() && node.controller().is_none_or(|now| now == id) {
        ring::timer::sleep(CHECK_INTERVAL).await;
    }
}

fn find_controller(
    shard: &Shard,
) -> Result<(BrokerId, AdvertisedEndpoint), ControllerRequestError> {
    let id = shard.node.controller();
    let found = id.and_then(|id| Some((id, endpoint_of(shard, id)?)));
    found.ok_or(ControllerRequestError::Unknown)
}
