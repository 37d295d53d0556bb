//! The ids of the cluster and of this broker, which ZooKeeper has or generates.

use controller::zookeeper::{ClusterId, Znode, ZnodeContent, read};
use protocol::ids::BrokerId;

use super::zookeeper::{ZkRejectionReason, ZkWriteOp, ZnodeCreateMode, ZooKeeper, ZooKeeperError};
use crate::entropy::random_uuid;

/// Creates the znodes that each broker expects. Those that contain JSON are left to Kafka: it reads an
/// empty one only if that has no data at all, which this client cannot write.
pub async fn create_znodes(zookeeper: &dyn ZooKeeper) -> Result<(), ZooKeeperError> {
    for znode in Znode::persistent().filter(|znode| *znode != Znode::ProducerIds) {
        zookeeper.create_parents(&znode).await?;
        let create = ZkWriteOp::Create {
            znode,
            data: Vec::new(),
            lifetime: ZnodeCreateMode::Persistent,
        };
        match zookeeper.write(vec![create]).await {
            Ok(_) => {}
            Err(error) if error.rejected() == Some(&ZkRejectionReason::Exists) => {}
            Err(error) => return Err(error),
        }
    }
    Ok(())
}

/// Returns the id of the cluster, if ZooKeeper has one.
pub async fn read_cluster_id(zookeeper: &dyn ZooKeeper) -> Result<Option<String>, ZooKeeperError> {
    let znode = Znode::ClusterId;
    match zookeeper.read(&znode).await? {
        Some(stored) => Ok(Some(read::<ClusterId>(&znode, &stored.data)?.0)),
        None => Ok(None),
    }
}

/// Returns the id of the cluster. The first broker of a cluster creates it.
pub async fn cluster_id(zookeeper: &dyn ZooKeeper) -> Result<String, ZooKeeperError> {
    let znode = Znode::ClusterId;
    loop {
        if let Some(id) = read_cluster_id(zookeeper).await? {
            return Ok(id);
        }
        zookeeper.create_parents(&znode).await?;
        let id = ClusterId(random_uuid().to_string());
        let create = ZkWriteOp::Create {
            znode: znode.clone(),
            data: id.to_bytes(),
            lifetime: ZnodeCreateMode::Persistent,
        };
        match zookeeper.write(vec![create]).await {
            Ok(_) => return Ok(id.0),
            Err(error) if error.rejected() == Some(&ZkRejectionReason::Exists) => {}
            Err(error) => return Err(error),
        }
    }
}

/// Generates an id for a broker that has none: the number of ids so far above `reserved_max`.
pub async fn generate_broker_id(
    zookeeper: &dyn ZooKeeper,
    reserved_max: i32,
) -> Result<BrokerId, ZooKeeperError> {
    let next = ZkWriteOp::Replace {
        znode: Znode::BrokerSequence,
        data: Vec::new(),
        version: None,
    };
    let replaced = zookeeper.write(vec![next]).await?;
    Ok(BrokerId(reserved_max + replaced[0].version))
}

#[cfg(test)]
mod tests {
    use super::super::zookeeper::in_memory::InMemoryZooKeeper;
    use super::*;

    #[test]
    fn ids_are_generated_once() {
        let mut runtime = ring::Runtime::new(ring::RuntimeOptions::default()).unwrap();
        runtime.block_on(async {
            let zookeeper = InMemoryZooKeeper::new();
            create_znodes(&zookeeper).await.unwrap();
            let created = cluster_id(&zookeeper).await.unwrap();
            assert_eq!(cluster_id(&zookeeper).await.unwrap(), created);
            for expected in [1001, 1002] {
                let id = generate_broker_id(&zookeeper, 1000).await.unwrap();
                assert_eq!(id, BrokerId(expected));
            }
        });
    }
}
