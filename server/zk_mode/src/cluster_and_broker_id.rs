//! The ids of the cluster and of this broker, which ZooKeeper has or generates.

use controller::producer_ids::BLOCK_SIZE;
use controller::zookeeper::{ClusterId, ProducerIdBlock, ZnodeContent, ZnodePath, read};
use node::entropy::random_uuid;
use protocol::ids::BrokerId;
use zookeeper::{ZkRejectionReason, ZkResult, ZkWriteOp, ZooKeeperClient};

/// Creates the znodes that each broker expects. Those that contain JSON are left to Kafka: it reads an
/// empty one only if that has no data at all, which this client cannot write.
pub async fn create_znodes(zookeeper: &dyn ZooKeeperClient) -> ZkResult<()> {
    for znode in ZnodePath::persistent().filter(|znode| *znode != ZnodePath::ProducerIds) {
        create_if_missing(zookeeper, znode, Vec::new()).await?;
    }
    if zookeeper.is_migrating() {
        create_producer_id_block(zookeeper).await?;
    }
    Ok(())
}

/// Stores a first block of producer ids, which nobody uses, unless the znode exists. A KRaft controller only replaces
/// that znode, so without it the ids that it allocates would be allocated again after the way back to ZooKeeper.
async fn create_producer_id_block(zookeeper: &dyn ZooKeeperClient) -> ZkResult<()> {
    let block = ProducerIdBlock {
        broker: BrokerId::NONE,
        ids: 0..BLOCK_SIZE,
    };
    let created = create_if_missing(zookeeper, ZnodePath::ProducerIds, block.to_bytes());
    created.await.map(drop)
}

/// Creates a znode with its parents. Returns false if it exists.
async fn create_if_missing(
    zookeeper: &dyn ZooKeeperClient,
    znode: ZnodePath,
    data: Vec<u8>,
) -> ZkResult<bool> {
    zookeeper.create_parents(&znode).await?;
    let create = ZkWriteOp::put(znode, data, None);
    match zookeeper.write(vec![create]).await {
        Err(error) if error.rejected() == Some(&ZkRejectionReason::Exists) => Ok(false),
        written => written.map(|_| true),
    }
}

/// Returns the id of the cluster, if ZooKeeper has one.
pub async fn read_cluster_id(zookeeper: &dyn ZooKeeperClient) -> ZkResult<Option<String>> {
    let znode = ZnodePath::ClusterId;
    match zookeeper.read(&znode).await? {
        Some(stored) => Ok(Some(read::<ClusterId>(&znode, &stored.data)?.0)),
        None => Ok(None),
    }
}

/// Returns the id of the cluster. The first broker of a cluster creates it.
pub async fn cluster_id(zookeeper: &dyn ZooKeeperClient) -> ZkResult<String> {
    loop {
        if let Some(id) = read_cluster_id(zookeeper).await? {
            return Ok(id);
        }
        let id = ClusterId(random_uuid().to_string());
        if create_if_missing(zookeeper, ZnodePath::ClusterId, id.to_bytes()).await? {
            return Ok(id.0);
        }
    }
}

/// Generates an id for a broker that has none: the number of ids so far above `reserved_max`.
pub async fn generate_broker_id(
    zookeeper: &dyn ZooKeeperClient,
    reserved_max: i32,
) -> ZkResult<BrokerId> {
    let next = ZkWriteOp::overwrite(ZnodePath::BrokerSequence, Vec::new());
    let replaced = zookeeper.write(vec![next]).await?;
    Ok(BrokerId(reserved_max + replaced[0].version))
}

#[cfg(test)]
mod tests {
    use zookeeper::in_memory::InMemoryZooKeeper;
    use zookeeper::read_valid;

    use super::*;

    #[test]
    fn a_migration_gets_a_block_of_producer_ids_and_keeps_a_later_one() {
        let mut runtime = ring::Runtime::new(ring::RuntimeOptions::default()).unwrap();
        runtime.block_on(async {
            let (zookeeper, znode) = (InMemoryZooKeeper::new(), ZnodePath::ProducerIds);
            create_producer_id_block(&zookeeper).await.unwrap();
            let first = read_valid::<ProducerIdBlock>(&zookeeper, &znode).await;
            assert_eq!(first.unwrap().unwrap().ids, 0..BLOCK_SIZE);

            let later = ProducerIdBlock {
                broker: BrokerId(1),
                ids: BLOCK_SIZE..2 * BLOCK_SIZE,
            };
            let replace = ZkWriteOp::overwrite(znode.clone(), later.to_bytes());
            zookeeper.write(vec![replace]).await.unwrap();
            create_producer_id_block(&zookeeper).await.unwrap();
            let kept = read_valid::<ProducerIdBlock>(&zookeeper, &znode).await;
            assert_eq!(kept.unwrap(), Some(later));
        });
    }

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
