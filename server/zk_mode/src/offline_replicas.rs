//! Notifies the controller when replicas of this node go offline or come back: a log directory failed, or
//! a log that could not be opened can be used again. The controller then assigns all partitions of the
//! broker once more, and the responses report which replicas are offline.

use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use broker::shard::Shard;
use controller::zookeeper::{LogDirFailureNotification, ZkNotificationKind, ZnodeContent};
use node::state::offline::OfflinePartitions;
use protocol::ids::BrokerId;
use zookeeper::{ZkWriteOp, ZooKeeperClient};

/// How often the replicas are checked for changes.
const INTERVAL: Duration = Duration::from_secs(1);

/// Notifies the controller until the node stops.
pub async fn report_forever(shard: Rc<Shard>, zookeeper: Arc<dyn ZooKeeperClient>) {
    let mut reported = 0;
    while !shard.is_stopping() {
        ring::timer::sleep(INTERVAL).await;
        let node = &shard.node;
        report(node.broker_id, &node.offline, &*zookeeper, &mut reported).await;
    }
}

/// A replica that went offline and came back since the last call is reported too: the controller may have
/// assigned it in between, and then regards it as offline.
async fn report(
    me: BrokerId,
    offline: &OfflinePartitions,
    zookeeper: &dyn ZooKeeperClient,
    reported: &mut u64,
) {
    let changes = offline.changes();
    if changes == *reported {
        return;
    }
    let notification = LogDirFailureNotification(me).to_bytes();
    let step = ZkWriteOp::Notify(ZkNotificationKind::LogDirFailures, notification);
    match zookeeper.write(vec![step]).await {
        Ok(_) => {
            tracing::info!(
                offline = offline.keys().len(),
                "the controller is asked to assign the partitions of this broker again"
            );
            *reported = changes;
        }
        Err(error) => tracing::warn!(
            %error,
            "could not notify the controller of replicas that are offline or back; retrying"
        ),
    }
}

#[cfg(test)]
mod tests {
    use node::TopicIdPartition;
    use protocol::ids::{PartitionIndex, Uuid};
    use zookeeper::in_memory::InMemoryZooKeeper;

    use super::*;

    #[test]
    fn a_replica_that_was_offline_briefly_is_reported_once() {
        let mut runtime = ring::Runtime::new(ring::RuntimeOptions::default()).unwrap();
        runtime.block_on(async {
            let (offline, zookeeper) = (OfflinePartitions::default(), InMemoryZooKeeper::new());
            let key = TopicIdPartition {
                topic_id: Uuid([7; 16]),
                partition: PartitionIndex(0),
            };
            let mut reported = 0;
            report(BrokerId(1), &offline, &zookeeper, &mut reported).await;
            assert!(zookeeper.contents().is_empty());
            offline.add(key);
            offline.remove(&key);
            for _ in 0..2 {
                report(BrokerId(1), &offline, &zookeeper, &mut reported).await;
                assert_eq!(zookeeper.contents().len(), 1);
            }
        });
    }
}
