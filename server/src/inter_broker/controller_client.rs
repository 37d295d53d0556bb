//! Sends this broker's requests to the controller of the cluster.

pub(crate) mod alter_partition;
pub(crate) mod controlled_shutdown;
pub(crate) mod isr_updates;

use std::time::Duration;

use controller::image::AdvertisedEndpoint;
use protocol::api::ApiKey;
use protocol::error::ErrorCode;
use protocol::ids::BrokerId;
use protocol::wire::{EncodeError, WireEncoder};
use ring::event::{FirstFinishedFutureOutput, first_of};

use crate::inter_broker::broker_connection::{
    BrokerConnectionError, BrokerConnectionWithApiVersions, UndecodedInterBrokerResponse,
};
use crate::inter_broker::endpoint::endpoint_of;
use crate::shard::Shard;

/// How often a waiting request checks whether there is another controller.
const CHECK_INTERVAL: Duration = Duration::from_millis(100);

/// Why a request to the controller failed.
#[derive(Debug, thiserror::Error)]
pub enum ControllerRequestError {
    /// No controller is known, or no address of it.
    #[error("the cluster has no controller at the moment")]
    Unknown,
    /// Another broker became the controller during the request.
    #[error("the controller was replaced")]
    Replaced,
    #[error(transparent)]
    Connection(#[from] BrokerConnectionError),
    #[error("the controller does not support {0:?}")]
    Unsupported(ApiKey),
    #[error("the controller refused the request: {}", .0.name())]
    Rejected(ErrorCode),
}

pub struct ControllerClient {
    id: BrokerId,
    peer: BrokerConnectionWithApiVersions,
}

impl ControllerClient {
    /// Connects to the controller that this node knows, and requests its API versions.
    pub async fn connect(shard: &Shard) -> Result<ControllerClient, ControllerRequestError> {
        let (id, endpoint) = find_controller(shard)?;
        let peer = BrokerConnectionWithApiVersions::open(&shard.node, &endpoint).await?;
        Ok(ControllerClient { id, peer })
    }

    /// Sends a request in the newest version up to `version_max` that the controller supports, and waits for
    /// the response for as long as that broker is the controller.
    pub async fn send_request(
        &self,
        shard: &Shard,
        api: ApiKey,
        version_max: i16,
        encode: impl FnOnce(&mut WireEncoder, i16) -> Result<(), EncodeError>,
    ) -> Result<UndecodedInterBrokerResponse, ControllerRequestError> {
        let version = self.version(api, version_max);
        let version = version.ok_or(ControllerRequestError::Unsupported(api))?;
        let pending = self.peer.connection.send_request(api, version, encode)?;
        let timeout = shard.config.replication.controller_socket_timeout;
        match first_of(pending.response(timeout), self.replaced(shard)).await {
            FirstFinishedFutureOutput::A(received) => Ok(received?),
            FirstFinishedFutureOutput::B(()) => Err(ControllerRequestError::Replaced),
        }
    }

    /// Whether requests can still be sent to it.
    pub fn is_current(&self, shard: &Shard) -> bool {
        !self.peer.connection.is_closed() && shard.node.controller() == Some(self.id)
    }

    fn version(&self, api: ApiKey, version_max: i16) -> Option<i16> {
        let theirs = self.peer.versions_of(api)?;
        let version = version_max.min(*theirs.end());
        (version >= api.spec().version_min.max(*theirs.start())).then_some(version)
    }

    async fn replaced(&self, shard: &Shard) {
        while shard.node.controller().is_none_or(|id| id == self.id) {
            ring::timer::sleep(CHECK_INTERVAL).await;
        }
    }
}

fn find_controller(
    shard: &Shard,
) -> Result<(BrokerId, AdvertisedEndpoint), ControllerRequestError> {
    let id = shard.node.controller();
    let found = id.and_then(|id| Some((id, endpoint_of(shard, id)?)));
    found.ok_or(ControllerRequestError::Unknown)
}
