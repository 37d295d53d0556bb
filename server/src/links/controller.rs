//! Sends this broker's requests to the controller of the cluster.

pub(crate) mod alter_partition;
pub(crate) mod controlled_shutdown;
pub(crate) mod isr_reports;

use std::time::Duration;

use protocol::api::ApiKey;
use protocol::error::ErrorCode;
use protocol::ids::BrokerId;
use protocol::messages::api_versions::{ApiVersionsRequest, ApiVersionsResponse};
use protocol::wire::{EncodeError, Encoder};
use ring::event::{First, first_of};

use crate::links::connection::{Answer, Connection, ConnectionError};
use crate::links::endpoint::endpoint_of;
use crate::shard::Shard;

/// How long the controller may take to accept a connection.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(10);
/// How often a waiting request checks whether there is another controller.
const CHECK_INTERVAL: Duration = Duration::from_millis(100);
/// A version that every broker since Kafka 0.10 supports.
const API_VERSIONS_VERSION: i16 = 0;

/// Why a request to the controller failed.
#[derive(Debug, thiserror::Error)]
pub enum ControllerError {
    /// No controller is known, or no address of it.
    #[error("the cluster has no controller at the moment")]
    Unknown,
    /// Another broker became the controller during the request.
    #[error("the controller was replaced")]
    Replaced,
    /// It cannot be reached.
    #[error(transparent)]
    Connection(#[from] ConnectionError),
    /// The controller's release does not support the request.
    #[error("the controller does not support {0:?}")]
    Unsupported(ApiKey),
    /// The controller rejected the request.
    #[error("the controller refused the request: {}", .0.name())]
    Refused(ErrorCode),
}

/// A connection to the controller.
pub struct Controller {
    id: BrokerId,
    connection: Connection,
    versions: ApiVersionsResponse<'static>,
}

impl Controller {
    /// Connects to the controller that this node knows, and requests its API versions.
    pub async fn connect(shard: &Shard) -> Result<Controller, ControllerError> {
        let id = shard.node.controller().ok_or(ControllerError::Unknown)?;
        let endpoint = endpoint_of(shard, id).ok_or(ControllerError::Unknown)?;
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
        Ok(Controller {
            id,
            connection,
            versions,
        })
    }

    /// Sends a request in the newest version up to `version_max` that the controller supports, and waits for
    /// the response for as long as that broker is the controller.
    pub async fn ask(
        &self,
        shard: &Shard,
        api: ApiKey,
        version_max: i16,
        encode: impl FnOnce(&mut Encoder, i16) -> Result<(), EncodeError>,
    ) -> Result<Answer, ControllerError> {
        let asked = self
            .connection
            .ask(api, self.version(api, version_max)?, encode)?;
        let timeout = shard.config.replication.controller_socket_timeout;
        match first_of(asked.answer(timeout), self.replaced(shard)).await {
            First::A(answer) => Ok(answer?),
            First::B(()) => Err(ControllerError::Replaced),
        }
    }

    /// Whether requests can still be sent to it.
    pub fn is_current(&self, shard: &Shard) -> bool {
        !self.connection.is_closed() && shard.node.controller() == Some(self.id)
    }

    fn version(&self, api: ApiKey, version_max: i16) -> Result<i16, ControllerError> {
        let theirs = self
            .versions
            .api_keys
            .iter()
            .find(|it| it.api_key == api.code());
        let theirs = theirs.ok_or(ControllerError::Unsupported(api))?;
        let version = theirs.max_version.min(version_max);
        match version >= theirs.min_version.max(api.spec().version_min) {
            true => Ok(version),
            false => Err(ControllerError::Unsupported(api)),
        }
    }

    async fn replaced(&self, shard: &Shard) {
        while shard.node.controller().is_none_or(|id| id == self.id) {
            ring::timer::sleep(CHECK_INTERVAL).await;
        }
    }
}
