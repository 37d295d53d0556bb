//! Makes a controller that only observes a dynamic quorum one of its voters (`controller.quorum.auto.join.enable`,
//! `chiplog.quorum.rejoin.enable`). Runs on the controller's shard.

use std::rc::Rc;
use std::time::Duration;

use broker::outbound::connection::{CONNECT_TIMEOUT, error_of};
use broker::shard::Shard;
use logging::rate_limit::LineLimit;
use node::state::kraft_status::KraftBrokerStatus;
use protocol::api::ApiKey;
use protocol::error::ErrorCode;
use protocol::messages::add_raft_voter::{AddRaftVoterRequest, AddRaftVoterResponse, Listener};
use protocol::messages::remove_raft_voter::{RemoveRaftVoterRequest, RemoveRaftVoterResponse};
use raft::RaftVoterChange;

use super::voter::KraftVoterHandle;
use crate::inter_broker::controller_client::ControllerRequestError;
use crate::inter_broker::kraft_controller_connection::KraftControllerConnection;

/// How often the node looks whether it is a voter.
const LOOK_INTERVAL: Duration = Duration::from_secs(1);
/// How long the leader may take for a change.
const CHANGE_TIMEOUT: Duration = Duration::from_secs(30);

/// If it joins `always`, it does so again after it is removed while it runs, as in Kafka. Otherwise it only replaces a
/// voter with its id.
pub(super) async fn join_forever(shard: Rc<Shard>, always: bool) {
    static FAILURES: LineLimit = LineLimit::few();
    let voter = KraftVoterHandle::of(&shard);
    let mut replaced = None;
    while let Some((change, voters)) = voter
        .inspect(|raft| (raft.change_to_join(), raft.voters().to_vec()))
        .await
    {
        if let Some(RaftVoterChange::Remove(former)) = change {
            replaced = Some(former);
        }
        replaced.take_if(|former| {
            voters
                .iter()
                .any(|it| it.key.id == former.id && it.key != *former)
        });
        if let Some(change) = change.filter(|_| always || replaced.is_some()) {
            match request(&voter.status.node, &change).await {
                Ok(()) => tracing::info!("joining the quorum: the leader has agreed to {change}"),
                Err(error) => {
                    if let Some(more) = FAILURES.due(()) {
                        tracing::warn!(%error, "joining the quorum: could not {change}; retrying{more}");
                    }
                }
            }
        }
        ring::timer::sleep(LOOK_INTERVAL).await;
    }
}

async fn request(
    node: &KraftBrokerStatus,
    change: &RaftVoterChange,
) -> Result<(), ControllerRequestError> {
    let connection = KraftControllerConnection::open(node, CONNECT_TIMEOUT).await?;
    let cluster_id = Some(node.cluster_id.as_str().into());
    let code = match change {
        RaftVoterChange::Add(entry) => {
            let listeners = entry.listeners.iter().map(|it| Listener {
                name: it.name.as_str().into(),
                host: it.endpoint.host.as_str().into(),
                port: it.endpoint.port,
            });
            let request = AddRaftVoterRequest {
                cluster_id,
                timeout_ms: CHANGE_TIMEOUT.as_millis() as i32,
                voter_id: entry.key.id.0,
                voter_directory_id: entry.key.directory,
                listeners: listeners.collect(),
                // This node goes on fetching meanwhile.
                ack_when_committed: true,
            };
            let encode = |out: &mut _, version| request.encode(out, version);
            let sent =
                connection.send_request(node, ApiKey::AddRaftVoter, 1, CHANGE_TIMEOUT, encode);
            sent.await?.decode(AddRaftVoterResponse::decode)?.error_code
        }
        RaftVoterChange::Remove(key) => {
            let request = RemoveRaftVoterRequest {
                cluster_id,
                voter_id: key.id.0,
                voter_directory_id: key.directory,
            };
            let encode = |out: &mut _, version| request.encode(out, version);
            let sent =
                connection.send_request(node, ApiKey::RemoveRaftVoter, 0, CHANGE_TIMEOUT, encode);
            sent.await?
                .decode(RemoveRaftVoterResponse::decode)?
                .error_code
        }
        RaftVoterChange::MakeDynamic => unreachable!("a node joins only a dynamic quorum"),
    };
    match error_of(code) {
        ErrorCode::None => Ok(()),
        code => Err(ControllerRequestError::Rejected(code)),
    }
}
