//! Sends this broker's requests to the controller of the cluster.

pub(crate) mod alter_partition;
pub(crate) mod controlled_shutdown;
pub(crate) mod isr_updates;

use std::time::Duration;

use protocol::api::ApiKey;
use protocol::error::ErrorCode;
use protocol::ids::BrokerId;
use protocol::messages::api_versions::{ApiVersionsRequest, ApiVersionsResponse};
use protocol::wire::{EncodeError, Encoder};
use ring::event::{FirstFinished, first_of};

use crate::inter_broker::broker_connection::{
    BrokerConnection, BrokerConnectionError, ResponseFrame,
};
use crate::inter_broker::endpoint::endpoint_of;
use crate::shard::Shard;

/// How long the controller may take to accept a connection.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(10);
/// How often a waiting request checks whether there is another controller.
const CHECK_INTERVAL: Duration = Duration::from_millis(100);
/// A version that every broker since Kafka 0.10 supports.
const API_VERSIONS_VERSION: i16 = 0;

/// Why a request to the controller failed.
#[derive(Debug, thiserror::Error)]
pub enum ControllerRequestError {
    /// No controller is known, or no address of it.
    #[error("the cluster has no controller at the moment")]
    Unknown,
    /// Another broker became the controller during the request.
    #[error("the controller was replaced")]
    Replaced,
    /// It cannot be reached.
    #[error(transparent)]
    Connection(#[from] BrokerConnectionError),
    /// The controller's release does not support the request.
    #[error("the controller does not support {0:?}")]
    Unsupported(ApiKey),
    /// The controller rejected the request.
    #[error("the controller refused the request: {}", .0.name())]
    Rejected(ErrorCode),
}

/// A connection to the controller.
pub struct ControllerClient {
    id: BrokerId,
    connection: BrokerConnection,
    versions: ApiVersionsResponse<'static>,
}

impl ControllerClient {
    /// Connects to the controller that this node knows, and requests its API versions.
    pub async fn connect(shard: &Shard) -> Result<ControllerClient, ControllerRequestError> {
        let id = shard
            .node
            .controller()
            .ok_or(ControllerRequestError::Unknown)?;
        let endpoint = endpoint_of(shard, id).ok_or(ControllerRequestError::Unknown)?;
        let client_id = shard.node.broker_id.to_string();
        let connection = BrokerConnection::open(&endpoint, client_id, CONNECT_TIMEOUT).await?;
        let request = ApiVersionsRequest::default();
        let pending = connection.send_request(
            ApiKey::ApiVersions,
            API_VERSIONS_VERSION,
            |encoder, version| request.encode(encoder, version),
        )?;
        let received = pending.response(CONNECT_TIMEOUT).await?;
        let versions = received.decode(ApiVersionsResponse::decode)?.into_owned();
        Ok(ControllerClient {
            id,
            connection,
            versions,
        })
    }

    /// Sends a request in the newest version up to `version_max` that the controller supports, and waits for
    /// the response for as long as that broker is the controller.
    pub async fn send_request(
        &self,
        shard: &Shard,
        api: ApiKey,
        version_max: i16,
        encode: impl FnOnce(&mut Encoder, i16) -> Result<(), EncodeError>,
    ) -> Result<ResponseFrame, ControllerRequestError> {
        let pending = self
            .connection
            .send_request(api, self.version(api, version_max)?, encode)?;
        let timeout = shard.config.replication.controller_socket_timeout;
        match first_of(pending.response(timeout), self.replaced(shard)).await {
            FirstFinished::A(received) => Ok(received?),
            FirstFinished::B(()) => Err(ControllerRequestError::Replaced),
        }
    }

    /// Whether requests can still be sent to it.
    pub fn is_current(&self, shard: &Shard) -> bool {
        !self.connection.is_closed() && shard.node.controller() == Some(self.id)
    }

    fn version(&self, api: ApiKey, version_max: i16) -> Result<i16, ControllerRequestError> {
        let theirs = self
            .versions
            .api_keys
            .iter()
            .find(|it| it.api_key == api.code());
        let theirs = theirs.ok_or(ControllerRequestError::Unsupported(api))?;
        let version = theirs.max_version.min(version_max);
        match version >= theirs.min_version.max(api.spec().version_min) {
            true => Ok(version),
            false => Err(ControllerRequestError::Unsupported(api)),
        }
    }

    async fn replaced(&self, shard: &Shard) {
        while shard.node.controller().is_none_or(|id| id == self.id) {
            ring::timer::sleep(CHECK_INTERVAL).await;
        }
    }
}
