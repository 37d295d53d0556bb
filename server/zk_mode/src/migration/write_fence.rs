//! Keeps a broker from changing metadata in ZooKeeper once a KRaft controller has begun to copy it. The quorum would
//! not have the change, and would allocate the same producer ids again.
//!
//! That controller raises `/controller_epoch` in the write that takes `/controller`, and reads the metadata afterwards.
//! So a write that checks the version of `/controller_epoch` is either copied or rejected.

use controller::zookeeper::{ControllerZnodeContent, ZnodePath};
use logging::repeated;
use zookeeper::{
    ZkRejectionReason, ZkResult, ZkWriteOp, ZooKeeperClient, ZooKeeperError, read_valid,
};

/// Writes a change of the cluster's metadata. During a migration an election of any controller is a conflict, after
/// which the caller decides again.
pub async fn write_metadata(
    zookeeper: &dyn ZooKeeperClient,
    mut steps: Vec<ZkWriteOp>,
) -> ZkResult<()> {
    if zookeeper.is_migrating() {
        steps.extend(same_controller(zookeeper).await?);
    }
    zookeeper.write(steps).await.map(drop)
}

/// Whether a KRaft controller has taken over.
pub async fn has_kraft_controller(zookeeper: &dyn ZooKeeperClient) -> ZkResult<bool> {
    let found = read_valid::<ControllerZnodeContent>(zookeeper, &ZnodePath::Controller).await?;
    Ok(found.is_some_and(|controller| controller.kraft_epoch.is_some()))
}

/// The step that fails after the next election. `None` before the first one, which a KRaft controller cannot win.
async fn same_controller(zookeeper: &dyn ZooKeeperClient) -> ZkResult<Option<ZkWriteOp>> {
    // First, so that a take-over between the two reads fails the check.
    let elections = zookeeper.read(&ZnodePath::ControllerEpoch).await?;
    if has_kraft_controller(zookeeper).await? {
        let why = ZkRejectionReason::Migrated;
        if let Some(more) = repeated::due(why.to_string()) {
            tracing::info!(
                "refused a change of the cluster's metadata: {why}, and gets the changes once it has copied \
                 the metadata{more}"
            );
        }
        return Err(ZooKeeperError::Rejected { step: 0, why });
    }
    Ok(elections.map(|found| ZkWriteOp::Check(ZnodePath::ControllerEpoch, found.version)))
}

#[cfg(test)]
mod tests {
    use controller::zookeeper::{ControllerEpoch, ZnodeContent};
    use protocol::ids::{BrokerId, TimestampMs};
    use zookeeper::in_memory::InMemoryZooKeeper;

    use super::*;

    #[test]
    fn no_write_follows_the_take_over() {
        let mut runtime = ring::Runtime::new(ring::RuntimeOptions::default()).unwrap();
        runtime.block_on(async {
            let zookeeper = InMemoryZooKeeper::new();
            let epoch = |number, version| {
                let data = ControllerEpoch(number).to_bytes();
                ZkWriteOp::put(ZnodePath::ControllerEpoch, data, version)
            };
            assert_eq!(same_controller(&zookeeper).await, Ok(None));
            zookeeper.write(vec![epoch(1, None)]).await.unwrap();
            let check = same_controller(&zookeeper).await.unwrap().unwrap();
            zookeeper.write(vec![check.clone()]).await.unwrap();

            let of_kraft = ControllerZnodeContent {
                broker: BrokerId(3000),
                elected_at: TimestampMs(0),
                kraft_epoch: Some(1),
            };
            let take = ZkWriteOp::put(ZnodePath::Controller, of_kraft.to_bytes(), None);
            zookeeper
                .write(vec![epoch(2, Some(0)), take])
                .await
                .unwrap();
            assert!(
                zookeeper
                    .write(vec![check])
                    .await
                    .unwrap_err()
                    .is_conflict()
            );
            let refused = same_controller(&zookeeper).await.unwrap_err();
            assert_eq!(refused.rejected(), Some(&ZkRejectionReason::Migrated));
        });
    }
}
