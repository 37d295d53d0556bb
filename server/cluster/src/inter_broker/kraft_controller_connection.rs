//! A connection to the active controller of a KRaft quorum. It needs no shard, so the thread `kraft` has one too.

use std::time::Duration;

use broker::outbound::connection::{OutboundError, ResponseFrame, VersionedConnection};
use node::state::kraft_status::{KraftActiveController, KraftBrokerStatus};
use protocol::api::ApiKey;
use protocol::ids::BrokerId;
use protocol::wire::{EncodeError, WireEncoder};
use ring::event::{First, first_of};

use crate::inter_broker::controller_client::ControllerRequestError;

/// A pipelined connection to the controller that was active when it was opened.
pub struct KraftControllerConnection {
    controller: KraftActiveController,
    peer: VersionedConnection,
}

impl KraftControllerConnection {
    /// Connects to the active controller, and requests its API versions. `timeout` is for each step.
    pub async fn open(
        status: &KraftBrokerStatus,
        timeout: Duration,
    ) -> Result<Self, ControllerRequestError> {
        let controller = status.active_controller();
        let controller = controller.ok_or(ControllerRequestError::Unknown)?;
        let endpoint = &controller.endpoint;
        let opening = VersionedConnection::open_to_controller(status, endpoint, timeout);
        let peer = unless_replaced(status, &controller, opening).await?;
        status.set_controller_api_versions(peer.api_versions());
        Ok(Self { controller, peer })
    }

    /// Sends a request in the newest version up to `version_max` that the controller supports, and waits for
    /// the response until another controller is active.
    pub async fn send_request(
        &self,
        status: &KraftBrokerStatus,
        api: ApiKey,
        version_max: i16,
        timeout: Duration,
        encode: impl FnOnce(&mut WireEncoder, i16) -> Result<(), EncodeError>,
    ) -> Result<ResponseFrame, ControllerRequestError> {
        let version = self.peer.newest_version(api, version_max);
        let version = version.ok_or(ControllerRequestError::Unsupported(api))?;
        let pending = self.peer.connection.send_request(api, version, encode)?;
        unless_replaced(status, &self.controller, pending.response(timeout)).await
    }

    /// Whether it is open, and its controller is still the active one. The observer gives a controller up only
    /// when a later epoch has begun, or when its log is not that of this broker's quorum.
    pub fn is_current(&self, status: &KraftBrokerStatus) -> bool {
        !self.peer.connection.is_closed()
            && status.active_controller().as_ref() == Some(&self.controller)
    }

    pub fn controller_id(&self) -> BrokerId {
        self.controller.id
    }

    /// The APIs and features of the controller.
    pub fn versions(&self) -> &VersionedConnection {
        &self.peer
    }
}

async fn unless_replaced<T>(
    status: &KraftBrokerStatus,
    controller: &KraftActiveController,
    step: impl Future<Output = Result<T, OutboundError>>,
) -> Result<T, ControllerRequestError> {
    let replaced = status.wait_until(|status| is_replaced(status, controller).then_some(()));
    match first_of(step, replaced).await {
        First::A(result) => Ok(result?),
        First::B(()) => Err(ControllerRequestError::Replaced),
    }
}

/// Between two epochs no controller is known, and the same one may lead again. It may then have carried the
/// request out, and a repeat would meet the first attempt.
fn is_replaced(status: &KraftBrokerStatus, controller: &KraftActiveController) -> bool {
    let active = status.active_controller();
    active.is_some_and(|active| active != *controller)
}
