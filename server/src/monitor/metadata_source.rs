//! Asks ZooKeeper or the leader of the quorum whether it is available. The node's own timers notice a frozen one
//! much later.

use std::collections::BTreeMap;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use broker::shard::{METADATA_SHARD, Shard};
use cluster::inter_broker::controller_client::ControllerRequestError;
use cluster::kraft::describe_voters::{describe_disk, describe_quorum};
use node::state::kraft_status::KraftBrokerStatus;
use protocol::error::ErrorCode;
use protocol::ids::BrokerId;
use status::MetadataSourceState::{self, Responding, Silent};
use status::{QuorumReplicas, ShardUnresponsiveError};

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
    let (image, listener) = (shard.image(), status.controller_security());
    let without_broker =
        (image.controllers()).filter(|it| image.broker(BrokerId(it.controller_id)).is_none());
    let disks = Vec::from_iter(without_broker.filter_map(|controller| {
        let own = controller
            .end_points
            .iter()
            .find(|it| it.name == listener.name)?;
        let (status, endpoint) = (
            status.clone(),
            status.controller_endpoint(&own.host, own.port),
        );
        let (done, result) = ring::event::oneshot();
        ring::spawn(async move {
            let described =
                ring::timer::timeout(timeout, describe_disk(&status, &endpoint, timeout));
            done.send(described.await.ok().and_then(Result::ok));
        });
        Some((controller.controller_id, result))
    }));
    let described = describe_quorum(status, timeout).await;
    let since_fetch = (status.observer_statistics.figures().leader_responded_at).elapsed();
    match described {
        // The leader responds, but the node's own fetches do not arrive.
        _ if since_fetch > 2 * timeout => Silent(since_fetch),
        Ok(quorum) => {
            let mut controller_disks = BTreeMap::new();
            // A controller stays registered when it has left the quorum.
            for (id, result) in disks {
                if quorum.current_voters.iter().any(|it| it.replica_id == id) {
                    controller_disks.insert(id, result.await.flatten());
                }
            }
            Responding(QuorumReplicas {
                voters: quorum.current_voters,
                observers: quorum.observers,
                controller_disks,
            })
        }
        Err(ControllerRequestError::Rejected(ErrorCode::ClusterAuthorizationFailed)) => {
            Responding(QuorumReplicas::default())
        }
        Err(_) => Silent(since_fetch),
    }
}
