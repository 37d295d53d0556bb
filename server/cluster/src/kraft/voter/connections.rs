//! Sends a voter's requests, each in a task of its own. A fetch may wait at the leader, so it shares no connection
//! with the requests of elections.

use std::cell::RefCell;
use std::collections::HashMap;
use std::rc::Rc;
use std::time::Duration;

use logging::rate_limit::LineLimit;
use protocol::api::ApiKey;
use protocol::ids::LeaderEpoch;
use raft::{RaftEndpoint, RaftReplica, RaftRequest, RaftRequestFailure};

use super::handle::{KraftVoterEvent, KraftVoterHandle};
use crate::kraft::observer::quorum_connection::{KraftQuorumConnection, KraftQuorumRequestError};

/// The unused connections that are kept. Addresses come and go with the voters.
const IDLE_CONNECTIONS_MAX: usize = 64;

pub(super) struct KraftVoterConnections {
    handle: Rc<KraftVoterHandle>,
    timeout: Duration,
    /// By their address, and by whether they are for fetches; with the epoch of their last request.
    idle: RefCell<HashMap<(RaftEndpoint, bool), (LeaderEpoch, KraftQuorumConnection)>>,
}

impl KraftVoterConnections {
    pub fn new(handle: Rc<KraftVoterHandle>, timeout: Duration) -> Self {
        Self {
            handle,
            timeout,
            idle: RefCell::default(),
        }
    }

    /// The result becomes an event with this id.
    pub fn send(
        self: &Rc<Self>,
        id: u64,
        raft: &RaftReplica,
        destination: RaftEndpoint,
        request: RaftRequest,
    ) {
        let (this, epoch) = (self.clone(), raft.epoch());
        // Any other name may stand for all controllers, and the next connection reaches another one.
        let is_of_one_node = raft.is_known_address(&destination);
        ring::spawn(async move {
            let (api, node) = (request.api(), &this.handle.status.node);
            let key = (
                destination,
                matches!(api, ApiKey::Fetch | ApiKey::FetchSnapshot),
            );
            // A failure would delay an election. Only a fetch in the same epoch needs it, so that logs are compared.
            let kept = this.idle.borrow_mut().remove(&key);
            let kept = kept.filter(|(last, it)| !it.has_ended() || (key.1 && *last == epoch));
            let mut connection = kept.map(|it| it.1).unwrap_or_default();
            let encode = |out: &mut _, version| request.encode(out, version);
            let sent = connection.send(
                node,
                (&key.0, this.timeout),
                (api, request.versions()),
                encode,
            );
            let result = sent.await.map_err(|error| match error {
                KraftQuorumRequestError::UnsupportedVersion(_)
                    if matches!(api, ApiKey::Vote | ApiKey::UpdateRaftVoter) =>
                {
                    RaftRequestFailure::UnsupportedVersion
                }
                KraftQuorumRequestError::Refused(_)
                    if connection.has_fast_fail_over && this.handle.status.has_fast_fail_over() =>
                {
                    this.report(&key.0, &error);
                    RaftRequestFailure::Refused
                }
                error => {
                    this.report(&key.0, &error);
                    RaftRequestFailure::NoResponse
                }
            });
            let mut idle = this.idle.borrow_mut();
            if idle.len() >= IDLE_CONNECTIONS_MAX {
                idle.clear();
            }
            if is_of_one_node {
                idle.insert(key, (epoch, connection));
            }
            this.handle.push(KraftVoterEvent::Response(id, result));
        });
    }

    fn report(&self, endpoint: &RaftEndpoint, error: &KraftQuorumRequestError) {
        static LINES: LineLimit = LineLimit::new(10, 1);
        let node = &self.handle.status.node;
        if node.quorum_problem().is_none() {
            node.set_quorum_problem(Some(format!("{endpoint}: {error}")));
        }
        if let Some(more) = LINES.due(endpoint) {
            tracing::warn!(%endpoint, %error, "could not reach another controller; retrying{more}");
        }
    }
}
