//! Makes the controller read the state of partitions from ZooKeeper. It is needed where the controller
//! has missed ZooKeeper's response to its own write: it would reject every change of their in-sync replicas.

use std::sync::Arc;

use cluster::inter_broker::controller_client::alter_partition::ControllerIsrChangeNotifier;
use controller::zookeeper::{IsrChangeNotification, ZkNotificationKind, ZnodeContent};
use zookeeper::session::ZkSession;
use zookeeper::{ZkWriteOp, ZooKeeperClient};

/// Writes notifications in this session.
pub fn notifier(session: Arc<ZkSession>) -> ControllerIsrChangeNotifier {
    ControllerIsrChangeNotifier(Box::new(move |partitions| {
        let content = IsrChangeNotification(partitions).to_bytes();
        let notify = ZkWriteOp::Notify(ZkNotificationKind::IsrChanges, content);
        let written = session.write(vec![notify]);
        Box::pin(async move {
            if let Err(error) = written.await {
                tracing::warn!(%error, "could not notify the controller of in-sync replicas; retrying");
                return false;
            }
            true
        })
    }))
}
