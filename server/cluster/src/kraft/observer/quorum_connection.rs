//! A connection of the observer or the voter to one controller at a time.
//!
//! Invariant: a connection that has ended fails a request before it is replaced. The process behind the address
//! may be another one by then, and `raft` must compare the logs again.

use std::ops::RangeInclusive;
use std::time::Duration;

use broker::outbound::connection::{OutboundError, ResponseFrame, VersionedConnection};
use broker::outbound::probe::outcome_of;
use controller::fail_over::Probe;
use node::state::kraft_status::KraftBrokerStatus;
use protocol::api::ApiKey;
use protocol::wire::{EncodeError, WireEncoder};
use raft::RaftEndpoint;

/// Why a request of the observer has no response.
#[derive(Debug, thiserror::Error)]
pub enum KraftQuorumRequestError {
    #[error(transparent)]
    Connection(#[from] OutboundError),
    /// The process at the address seems to have ended.
    #[error(transparent)]
    Refused(OutboundError),
    #[error(
        "it does not serve the metadata log in a version that this broker knows: check that the address is \
         that of a controller's listener"
    )]
    NotAController,
    #[error("it has no version of {0:?} that this node can send")]
    UnsupportedVersion(ApiKey),
}

#[derive(Default)]
pub struct KraftQuorumConnection {
    open: Option<(RaftEndpoint, VersionedConnection)>,
    /// Whether the last controller that it has reached has `chiplog.fast.failover`.
    pub has_fast_fail_over: bool,
}

impl KraftQuorumConnection {
    /// Sends a request and waits for the response. Any error closes the connection.
    pub async fn send(
        &mut self,
        status: &KraftBrokerStatus,
        (destination, timeout): (&RaftEndpoint, Duration),
        (api, versions): (ApiKey, RangeInclusive<i16>),
        encode: impl FnOnce(&mut WireEncoder, i16) -> Result<(), EncodeError>,
    ) -> Result<ResponseFrame, KraftQuorumRequestError> {
        let peer = match self.open.take().filter(|(to, _)| to == destination) {
            Some((_, peer)) => peer,
            None => {
                let endpoint = status.controller_endpoint(&destination.host, destination.port);
                VersionedConnection::open_to_controller(status, &endpoint, timeout)
                    .await
                    .map_err(|error| match outcome_of(&error) {
                        Probe::Refused => KraftQuorumRequestError::Refused(error),
                        _ => error.into(),
                    })?
            }
        };
        self.has_fast_fail_over = peer.has_fast_fail_over();
        let newest = peer.newest_version(api, *versions.end());
        // A broker serves Fetch too, but only a controller serves FetchSnapshot.
        if peer.versions_of(ApiKey::FetchSnapshot).is_none() {
            return Err(KraftQuorumRequestError::NotAController);
        }
        let version = newest.filter(|it| versions.contains(it));
        let version = version.ok_or(KraftQuorumRequestError::UnsupportedVersion(api))?;
        let pending = peer.connection.send_request(api, version, encode)?;
        let response = pending.response(timeout).await?;
        self.open = Some((destination.clone(), peer));
        Ok(response)
    }

    /// Whether the other side has closed it since the last request.
    pub fn has_ended(&self) -> bool {
        (self.open.as_ref()).is_some_and(|(_, peer)| peer.connection.is_closed())
    }

    pub fn close(&mut self) {
        self.open = None;
    }
}
