//! Checks each connection to ZooKeeper before it is used: it must lead to the broker's own cluster, with every change
//! that the broker has seen (`controller::zk_broker::LastSeenZkClusterAndCounter`). Until then ZooKeeper counts as unavailable.
//!
//! Only reads. The checks run on the session's thread; `change_count` keeps up to date what they compare with.

use std::pin::Pin;
use std::sync::{Arc, Mutex, MutexGuard};

use controller::MetadataImage;
use controller::zk_broker::{LastSeenZkClusterAndCounter, WrongOrStaleZooKeeperError};
use controller::zookeeper::{
    ProducerIdBlock, TopicAssignment, ZkRestoreDetectionCounter, ZnodePath,
};
use logging::repeated;
use protocol::ids::BrokerId;
use zookeeper::session::ZkSession;
use zookeeper::{ZkReconnectValidator, ZkResult, ZooKeeperClient, ZooKeeperError, read_valid};

use super::live_image::LiveMetadataImage;
use super::{PAUSE_AFTER_ERROR, cluster_and_broker_id};

/// What an operator can do about a [`WrongOrStaleZooKeeperError`].
pub const ADVICE: &str = "Check zookeeper.connect with its path, and that ZooKeeper has its data directory. If ZooKeeper \
    is lost or was restored from a backup, stop all brokers and run `chiplog recover-zookeeper` for each";

/// Checks that each connection leads to this broker's cluster, and not to an older state of it.
pub struct WrongOrStaleZkDetector {
    live: Arc<LiveMetadataImage>,
    /// Whether the epoch of each partition is the version of its znode. A KRaft controller does not keep them equal.
    pub compares_partition_epochs: bool,
    state: Mutex<WrongOrStaleZkDetectorState>,
}

struct WrongOrStaleZkDetectorState {
    seen: LastSeenZkClusterAndCounter,
    /// The image of which all changes are in the count.
    counted: Arc<MetadataImage>,
    /// Whether the last check has failed.
    has_mismatch: bool,
}

impl WrongOrStaleZkDetector {
    /// For a broker that has just read `live` from a ZooKeeper with this count.
    pub fn new(
        seen: LastSeenZkClusterAndCounter,
        live: Arc<LiveMetadataImage>,
    ) -> WrongOrStaleZkDetector {
        let state = WrongOrStaleZkDetectorState {
            seen,
            counted: live.newest(),
            has_mismatch: false,
        };
        WrongOrStaleZkDetector {
            live,
            compares_partition_epochs: true,
            state: Mutex::new(state),
        }
    }

    /// What the broker has seen.
    pub fn last_seen(&self) -> LastSeenZkClusterAndCounter {
        self.lock().seen.clone()
    }

    /// ZooKeeper has confirmed a count that was raised after `image`.
    pub fn on_counted(&self, count: ZkRestoreDetectionCounter, image: Arc<MetadataImage>) {
        let mut state = self.lock();
        state.seen.count = count;
        state.counted = image;
    }

    /// Whether the ZooKeeper that was reached last is not the right one.
    pub fn has_mismatch(&self) -> bool {
        self.lock().has_mismatch
    }

    async fn check(&self, zookeeper: &dyn ZooKeeperClient) -> ZkVerificationResult {
        if let Err(mismatch) = check(zookeeper, &self.last_seen()).await? {
            return Ok(Err(mismatch));
        }
        let (counted, newest) = (self.lock().counted.clone(), self.live.newest());
        match check_uncounted_ids(zookeeper, &counted, &newest).await? {
            Ok(()) if self.compares_partition_epochs => {
                check_uncounted_partitions(zookeeper, &counted, &newest).await
            }
            checked => Ok(checked),
        }
    }

    fn lock(&self) -> MutexGuard<'_, WrongOrStaleZkDetectorState> {
        self.state.lock().expect("lock poisoned")
    }
}

impl ZkReconnectValidator for WrongOrStaleZkDetector {
    fn admits<'a>(
        &'a self,
        zookeeper: &'a dyn ZooKeeperClient,
    ) -> Pin<Box<dyn Future<Output = ZkResult<bool>> + 'a>> {
        Box::pin(async move {
            let problem = match self.check(zookeeper).await {
                Err(error @ ZooKeeperError::Unknown(_)) => return Err(error),
                Err(error) => Some(error.to_string()),
                Ok(checked) => checked.err().map(|mismatch| mismatch.to_string()),
            };
            let had_mismatch = std::mem::replace(&mut self.lock().has_mismatch, problem.is_some());
            match &problem {
                Some(problem) if repeated::due(problem.clone()).is_some() => tracing::error!(
                    "{problem}. This broker does not use that ZooKeeper: it serves its partitions as they are, and \
                     goes on when the right one is back. {ADVICE}"
                ),
                None if had_mismatch => tracing::info!("the right ZooKeeper is back"),
                Some(_) | None => {}
            }
            Ok(problem.is_none())
        })
    }
}

/// Has the connection checked again whenever the cluster's id changes: its znodes may be deleted while it lasts.
pub async fn watch_cluster_id(session: Arc<ZkSession>) {
    loop {
        let watched = session.watch(&ZnodePath::ClusterId).await;
        session.check_again().await;
        match watched {
            Ok((_, changed)) => changed.await,
            Err(_) => ring::timer::sleep(PAUSE_AFTER_ERROR).await,
        }
    }
}

/// The result of a check, if ZooKeeper could be read.
type ZkVerificationResult = ZkResult<Result<(), WrongOrStaleZooKeeperError>>;

/// Checks that ZooKeeper has the cluster and the count that a broker has seen.
pub async fn check(
    zookeeper: &dyn ZooKeeperClient,
    seen: &LastSeenZkClusterAndCounter,
) -> ZkVerificationResult {
    let cluster_id = cluster_and_broker_id::read_cluster_id(zookeeper).await?;
    let count = read_count(zookeeper, seen.broker).await?;
    Ok(seen.check(cluster_id.as_deref(), count))
}

/// Returns the count of a broker; zero if there is no valid one.
pub async fn read_count(
    zookeeper: &dyn ZooKeeperClient,
    broker: BrokerId,
) -> ZkResult<ZkRestoreDetectionCounter> {
    let count = read_valid(zookeeper, &ZnodePath::ChangeCount(broker)).await?;
    Ok(count.unwrap_or_default())
}

/// The connection may have been lost between a change and its count: checks the producer ids that were allocated
/// from `counted` to `newest`.
async fn check_uncounted_ids(
    zookeeper: &dyn ZooKeeperClient,
    counted: &MetadataImage,
    newest: &MetadataImage,
) -> ZkVerificationResult {
    let next_id = newest.next_producer_id().0;
    if next_id > counted.next_producer_id().0 {
        let block = read_valid::<ProducerIdBlock>(zookeeper, &ZnodePath::ProducerIds).await?;
        let found = block.map_or(0, |block| block.ids.end);
        if found < next_id {
            let mismatch =
                WrongOrStaleZooKeeperError::older("the next producer id", next_id, found);
            return Ok(Err(mismatch));
        }
    }
    Ok(Ok(()))
}

/// The same for partitions. A topic that is missing proves nothing, since it may have been deleted.
async fn check_uncounted_partitions(
    zookeeper: &dyn ZooKeeperClient,
    counted: &MetadataImage,
    newest: &MetadataImage,
) -> ZkVerificationResult {
    for changed in newest.differences(counted).topics {
        let (Some(before), Some(topic)) = (changed.before, changed.after) else {
            continue;
        };
        let name = topic.name.to_string();
        let partitions = topic.partitions.differences(&before.partitions);
        let partitions = partitions.iter();
        let partitions = partitions.filter_map(|it| Some((*it.key, it.after?)));
        let reads = partitions.map(|(index, partition)| {
            let znode = ZnodePath::PartitionState(name.clone(), index);
            (index, partition.partition_epoch, zookeeper.read(&znode))
        });
        for (index, own, state) in reads.collect::<Vec<_>>() {
            let Some(state) = state.await?.filter(|state| state.version < own.0) else {
                continue;
            };
            let znode = ZnodePath::Topic(name.clone());
            let stored = read_valid::<TopicAssignment>(zookeeper, &znode).await?;
            if stored.is_some_and(|it| it.topic_id == Some(topic.id)) {
                let what = format!("the partition epoch of {name}-{index}");
                let mismatch =
                    WrongOrStaleZooKeeperError::older(what, own.0.into(), state.version.into());
                return Ok(Err(mismatch));
            }
        }
    }
    Ok(Ok(()))
}

#[cfg(test)]
mod tests {
    use controller::MetadataRecord;
    use controller::record::{PartitionRecord, ProducerIdsRecord, TopicRecord};
    use controller::zookeeper::{ClusterId, ReplicaAssignment, ZnodeContent};
    use protocol::ids::{PartitionIndex, Uuid};
    use zookeeper::ZkWriteOp;
    use zookeeper::in_memory::InMemoryZooKeeper;

    use super::*;

    const TOPIC_ID: Uuid = Uuid([3; 16]);

    fn partition(partition_epoch: i32) -> MetadataRecord {
        MetadataRecord::Partition(PartitionRecord {
            topic_id: TOPIC_ID,
            partition_id: 0,
            replicas: vec![1],
            partition_epoch,
            ..PartitionRecord::default()
        })
    }

    async fn put(zookeeper: &InMemoryZooKeeper, znode: ZnodePath, data: Vec<u8>) {
        let version = zookeeper.read(&znode).await.unwrap().map(|it| it.version);
        let written = zookeeper.write(vec![ZkWriteOp::put(znode, data, version)]);
        written.await.unwrap();
    }

    #[test]
    fn changes_are_checked_before_and_after_they_are_counted() {
        let mut runtime = ring::Runtime::new(ring::RuntimeOptions::default()).unwrap();
        runtime.block_on(async {
            let live = Arc::new(LiveMetadataImage::new(MetadataImage::new("a")));
            let topic = MetadataRecord::Topic(TopicRecord {
                name: "t".into(),
                topic_id: TOPIC_ID,
            });
            live.change(|_| vec![topic, partition(0)]).unwrap();
            let seen = LastSeenZkClusterAndCounter {
                cluster_id: "a".into(),
                broker: BrokerId(1),
                count: ZkRestoreDetectionCounter(0),
            };
            let verifier = WrongOrStaleZkDetector::new(seen, live.clone());
            let zookeeper = InMemoryZooKeeper::new();
            let problem = async || match verifier.check(&zookeeper).await.unwrap() {
                Ok(()) => String::new(),
                Err(problem) => problem.to_string(),
            };
            assert_eq!(verifier.admits(&zookeeper).await, Ok(false));
            assert!(verifier.has_mismatch());
            let state = ZnodePath::PartitionState("t".into(), PartitionIndex(0));
            let replicas = ReplicaAssignment {
                replicas: vec![BrokerId(1)],
                ..ReplicaAssignment::default()
            };
            let assignment = |topic_id| TopicAssignment {
                topic_id: Some(topic_id),
                partitions: vec![(PartitionIndex(0), replicas.clone())],
            };
            let topic = ZnodePath::Topic("t".into());
            put(
                &zookeeper,
                ZnodePath::ClusterId,
                ClusterId("a".into()).to_bytes(),
            )
            .await;
            put(&zookeeper, topic.clone(), assignment(TOPIC_ID).to_bytes()).await;
            put(&zookeeper, state, Vec::new()).await;
            assert_eq!(verifier.admits(&zookeeper).await, Ok(true));
            assert!(!verifier.has_mismatch());

            live.change(|_| vec![partition(1)]).unwrap();
            assert!(problem().await.contains("0 as the partition epoch of t-0"));
            put(&zookeeper, topic, assignment(Uuid([4; 16])).to_bytes()).await;
            assert_eq!(problem().await, "", "the topic was created again");
            let ids = ProducerIdsRecord {
                broker_id: 1,
                broker_epoch: 1,
                next_producer_id: 1000,
            };
            live.change(|_| vec![MetadataRecord::ProducerIds(ids)])
                .unwrap();
            assert!(problem().await.contains("0 as the next producer id"));
            verifier.on_counted(ZkRestoreDetectionCounter(1), live.newest());
            assert!(
                problem()
                    .await
                    .contains("0 as the change count of broker 1")
            );
            let count = ZnodePath::ChangeCount(BrokerId(1));
            put(&zookeeper, count, ZkRestoreDetectionCounter(1).to_bytes()).await;
            assert_eq!(problem().await, "");
        });
    }
}
