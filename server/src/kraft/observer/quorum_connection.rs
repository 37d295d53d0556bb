//! The observer's connection to one controller at a time.
//!
//! Invariant: a connection that has ended fails a request before it is replaced. The process behind the address
//! may be another one by then, and `raft` must compare the logs again.

use protocol::api::ApiKey;
use raft::{RaftEndpoint, RaftObserverRequest};

use crate::inter_broker::broker_connection::{
    BrokerConnectionError, BrokerConnectionWithApiVersions, UndecodedInterBrokerResponse,
};
use crate::node::kraft_status::KraftBrokerStatus;

/// Why a request of the observer has no response.
#[derive(Debug, thiserror::Error)]
pub enum KraftQuorumRequestError {
    #[error(transparent)]
    Connection(#[from] BrokerConnectionError),
    #[error(
        "it does not serve the metadata log in a version that this broker knows: check that the address is \
         that of a controller's listener"
    )]
    NotAController,
}

#[derive(Default)]
pub struct KraftQuorumConnection {
    open: Option<(RaftEndpoint, BrokerConnectionWithApiVersions)>,
}

impl KraftQuorumConnection {
    /// Sends a request and waits for the response. Any error closes the connection.
    pub async fn send(
        &mut self,
        status: &KraftBrokerStatus,
        request: &RaftObserverRequest,
    ) -> Result<UndecodedInterBrokerResponse, KraftQuorumRequestError> {
        let (destination, timeout) = (&request.destination, request.timeout);
        let peer = match self.open.take().filter(|(to, _)| to == destination) {
            Some((_, peer)) => peer,
            None => {
                let endpoint = status.controller_endpoint(&destination.host, destination.port);
                BrokerConnectionWithApiVersions::open_to_controller(status, &endpoint, timeout)
                    .await?
            }
        };
        let (api, versions) = (request.api(), request.versions());
        let newest = peer.newest_version(api, *versions.end());
        // A broker serves Fetch too, but only a controller serves FetchSnapshot.
        let is_controller = peer.versions_of(ApiKey::FetchSnapshot).is_some();
        let Some(version) = newest.filter(|it| versions.contains(it) && is_controller) else {
            return Err(KraftQuorumRequestError::NotAController);
        };
        let encode = |out: &mut _, version| request.encode(out, version);
        let pending = peer.connection.send_request(api, version, encode)?;
        let response = pending.response(timeout).await?;
        self.open = Some((destination.clone(), peer));
        Ok(response)
    }

    pub fn close(&mut self) {
        self.open = None;
    }
}
