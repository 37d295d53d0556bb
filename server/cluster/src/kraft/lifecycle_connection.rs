//! The connection that registrations and heartbeats have to themselves, so that no other request delays them.

use std::time::Duration;

use broker::outbound::backoff::RetryBackoff;
use broker::outbound::connection::ResponseFrame;
use config::KraftBrokerSettings;
use controller::fail_over::EarlyFencing;
use node::state::kraft_status::KraftBrokerStatus;
use protocol::api::ApiKey;
use protocol::wire::{EncodeError, WireEncoder};

use crate::inter_broker::controller_client::ControllerRequestError;
use crate::inter_broker::kraft_controller_connection::KraftControllerConnection;

/// Sends one request at a time to whichever controller is active.
pub(super) struct KraftLifecycleConnection<'a> {
    pub status: &'a KraftBrokerStatus,
    pub settings: &'a KraftBrokerSettings,
    open: Option<KraftControllerConnection>,
}

impl<'a> KraftLifecycleConnection<'a> {
    pub fn new(status: &'a KraftBrokerStatus, settings: &'a KraftBrokerSettings) -> Self {
        Self {
            status,
            settings,
            open: None,
        }
    }

    /// Connects if necessary, and sends a request in the newest version that both sides have.
    pub async fn send_request(
        &mut self,
        api: ApiKey,
        encode: impl FnOnce(&mut WireEncoder, i16) -> Result<(), EncodeError>,
    ) -> Result<ResponseFrame, ControllerRequestError> {
        // Leaves time for a second attempt before the session expires.
        let (status, timeout) = (self.status, self.settings.session_timeout / 2);
        let open = match self.open.take().filter(|it| it.is_current(status)) {
            Some(open) => open,
            None => {
                let known = status.wait_until(KraftBrokerStatus::active_controller);
                let known = ring::timer::timeout(timeout, known).await;
                known.map_err(|_| ControllerRequestError::Unknown)?;
                KraftControllerConnection::open(status, timeout).await?
            }
        };
        let version_max = api.spec().version_max;
        let sent = open.send_request(status, api, version_max, timeout, encode);
        let response = sent.await?;
        let is_watched = self.settings.early_fencing != EarlyFencing::Never
            && open.versions().has_fast_fail_over();
        (status.fail_over).set_watcher(is_watched.then(|| open.controller_id()));
        self.open = Some(open);
        Ok(response)
    }

    /// Whether the next request goes to the controller of the last response, on the same connection.
    pub fn is_current(&self) -> bool {
        self.open
            .as_ref()
            .is_some_and(|it| it.is_current(self.status))
    }

    /// The finalized features that the controller of the last response has reported. Closes the connection, so
    /// that the next one reports newer ones.
    pub fn take_finalized_features(&mut self) -> Vec<(String, i16)> {
        let open = self.open.take();
        let features = open
            .iter()
            .flat_map(|it| it.versions().finalized_features());
        features
            .map(|(name, level)| (name.to_owned(), level))
            .collect()
    }

    /// Waits after a failure, for at most `pause_max`.
    pub async fn pause(&self, backoff: &mut RetryBackoff, pause_max: Duration) {
        let pause = backoff.on_failure(pause_max);
        backoff.pause_for_controller(Some(self.status), pause).await;
    }
}
