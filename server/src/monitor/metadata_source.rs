//! Asks ZooKeeper or the leader of the quorum whether it is available. The node's own timers notice a frozen one
//! much later.

use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use broker::shard::{METADATA_SHARD, Shard};
use cluster::inter_broker::controller_client::ControllerRequestError;
use cluster::kraft::describe_voters::{describe_disk, describe_quorum};
use node::state::kraft_status::KraftBrokerStatus;
use protocol::error::ErrorCode;
use protocol::ids::BrokerId;
use protocol::messages::describe_quorum::{Node, ReplicaState};
use status::MetadataSourceState::{self, Responding, Silent};
use status::{ControllerDisks, QuorumReplicas, ShardUnresponsiveError};

use super::NodeHealthAndMetricsSource;

impl NodeHealthAndMetricsSource {
    pub(super) fn ask_metadata_source(
        &self,
        timeout: Duration,
    ) -> Result<MetadataSourceState, ShardUnresponsiveError> {
        let task_of = |_| {
            async move |shard: Rc<Shard>| match shard.node.kraft_control() {
                _ if shard.id != METADATA_SHARD => None,
                Some(status) => Some(ask_quorum(&shard, status, timeout).await),
                None => zk_mode::silence_of_zookeeper(&shard, zk_mode::Probe::Write, timeout)
                    .await
                    .map(Silent),
            }
        };
        let state = self.run_on_shards(task_of)?.into_iter().flatten().next();
        Ok(state.unwrap_or(Responding(QuorumReplicas::default())))
    }
}

async fn ask_quorum(
    shard: &Shard,
    status: &Arc<KraftBrokerStatus>,
    timeout: Duration,
) -> MetadataSourceState {
    let described = describe_quorum(status, timeout).await;
    let since_fetch = (status.observer_statistics.figures().leader_responded_at).elapsed();
    match described {
        // The leader responds, but the node's own fetches do not arrive.
        _ if since_fetch > 2 * timeout => Silent(since_fetch),
        Ok((quorum, nodes)) => Responding(QuorumReplicas {
            controller_disks: ask_disks(shard, status, &quorum.current_voters, &nodes).await,
            voters: quorum.current_voters,
            observers: quorum.observers,
        }),
        Err(ControllerRequestError::Rejected(ErrorCode::ClusterAuthorizationFailed)) => {
            Responding(QuorumReplicas::default())
        }
        Err(_) => Silent(since_fetch),
    }
}

/// A voter that has not fetched lately is not asked, since every check would wait for it.
async fn ask_disks(
    shard: &Shard,
    status: &Arc<KraftBrokerStatus>,
    voters: &[ReplicaState],
    nodes: &[Node<'_>],
) -> ControllerDisks {
    const TIMEOUT: Duration = Duration::from_secs(1);
    const FETCH_SILENCE_MS_MAX: i64 = 1500;
    let (image, security) = (shard.image(), status.controller_security());
    let now_ms = voters.iter().map(|it| it.last_fetch_timestamp).max();
    let since_ms = now_ms.unwrap_or(0) - FETCH_SILENCE_MS_MAX;
    let ask = |node: &Node<'_>| {
        let is_fetching = |it: &ReplicaState| {
            it.replica_id == node.node_id && it.last_fetch_timestamp >= since_ms
        };
        let own = node.listeners.iter().find(|it| it.name == security.name);
        let (done, result) = ring::event::oneshot();
        if let Some(listener) = own
            .or(node.listeners.first())
            .filter(|_| voters.iter().any(is_fetching))
        {
            let (endpoint, status) = (
                status.controller_endpoint(&listener.host, listener.port),
                status.clone(),
            );
            ring::spawn(async move {
                let described = describe_disk(&status, &endpoint, TIMEOUT);
                if let Ok(Ok(directories)) = ring::timer::timeout(TIMEOUT, described).await {
                    done.send(directories);
                }
            });
        }
        (node.node_id, result)
    };
    let without_broker = (nodes.iter()).filter(|it| image.broker(BrokerId(it.node_id)).is_none());
    let mut disks = ControllerDisks::new();
    for (id, result) in Vec::from_iter(without_broker.map(ask)) {
        disks.insert(id, result.await);
    }
    disks
}
