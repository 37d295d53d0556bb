//! Keeps groups and transactional ids in their partitions when a Kafka broker or an old tool adds partitions
//! to an internal topic. Kafka's brokers do the same until they are restarted.
//!
//! A broker that sees the topic grow writes the earlier number to ZooKeeper, where brokers find it that start
//! later. A cluster in which that never happens has no such znode.

use std::rc::Rc;
use std::sync::Arc;

use broker::shard::Shard;
use cluster::metadata::publish::publish;
use controller::zookeeper::{TopicAssignment, ZnodeContent, ZnodePath};
use protocol::topic_name::{CONSUMER_OFFSETS, TRANSACTION_STATE};
use ring::event::first_of;
use zookeeper::{
    VersionedZnode, ZkRejectionReason, ZkResult, ZkWriteOp, ZooKeeperClient, ZooKeeperError,
};

use super::PAUSE_AFTER_ERROR;
use super::live_image::LiveMetadataImage;

const TOPICS: [&str; 2] = [CONSUMER_OFFSETS, TRANSACTION_STATE];

/// Reads the numbers at the start, before any request is served. It writes nothing.
pub async fn read(zookeeper: &dyn ZooKeeperClient, live: &LiveMetadataImage) -> ZkResult<()> {
    for name in TOPICS {
        let topic = zookeeper.read(&ZnodePath::Topic(name.into())).await?;
        let znode = ZnodePath::HashedPartitions(name.into());
        let kept = zookeeper.read(&znode).await?;
        if let Some(found) = InternalTopicPartitionCountsInZk::new(topic.as_ref(), kept.as_ref()) {
            live.set_hashed_partitions(name, found.kept.unwrap_or(found.partitions));
        }
    }
    Ok(())
}

/// Follows both topics for as long as the metadata shard runs.
pub fn follow(
    shard: &Rc<Shard>,
    zookeeper: Arc<dyn ZooKeeperClient>,
    live: &Arc<LiveMetadataImage>,
) {
    for name in TOPICS {
        let mut topic =
            InternalTopicPartitionCountWriter::new(name, zookeeper.clone(), live.clone());
        let shard = shard.clone();
        ring::spawn(async move {
            while !shard.is_stopping() {
                let looked = topic.look().await;
                publish(&shard).await;
                match looked {
                    Ok(changed) => changed.await,
                    Err(ZooKeeperError::Unknown(_)) => ring::timer::sleep(PAUSE_AFTER_ERROR).await,
                    Err(error) => {
                        tracing::warn!(topic = name, %error, "could not keep the number of partitions of an internal topic; retrying");
                        ring::timer::sleep(PAUSE_AFTER_ERROR).await;
                    }
                }
            }
        });
    }
}

/// What ZooKeeper has about an internal topic.
struct InternalTopicPartitionCountsInZk {
    created_by: i64,
    partitions: usize,
    kept: Option<usize>,
}

impl InternalTopicPartitionCountsInZk {
    /// A number that is older than the topic belongs to a deleted one.
    fn new(topic: Option<&VersionedZnode>, kept: Option<&VersionedZnode>) -> Option<Self> {
        let topic = topic?;
        let partitions = TopicAssignment::parse(&topic.data).ok()?.partitions.len();
        let kept = kept.filter(|kept| kept.written_by > topic.created_by);
        let kept = kept.and_then(|kept| str::from_utf8(&kept.data).ok()?.trim().parse().ok());
        (partitions > 0).then_some(InternalTopicPartitionCountsInZk {
            created_by: topic.created_by,
            partitions,
            kept: kept.filter(|kept| (1..=partitions).contains(kept)),
        })
    }
}

struct InternalTopicPartitionCountWriter {
    name: &'static str,
    zookeeper: Arc<dyn ZooKeeperClient>,
    live: Arc<LiveMetadataImage>,
    /// The czxid of the topic at the last look.
    created_by: Option<i64>,
    /// Whether ZooKeeper had the number. It is not written again after an operator has deleted it.
    is_stored: bool,
}

impl InternalTopicPartitionCountWriter {
    fn new(
        name: &'static str,
        zookeeper: Arc<dyn ZooKeeperClient>,
        live: Arc<LiveMetadataImage>,
    ) -> Self {
        InternalTopicPartitionCountWriter {
            name,
            zookeeper,
            live,
            created_by: None,
            is_stored: false,
        }
    }

    /// Brings the image and ZooKeeper up to date. Returns a future that ends when that is needed again.
    async fn look(&mut self) -> ZkResult<impl Future<Output = ()> + use<>> {
        let znode = ZnodePath::HashedPartitions(self.name.into());
        let topic = ZnodePath::Topic(self.name.into());
        let (topic, topic_changed) = self.zookeeper.watch(&topic).await?;
        let (kept, kept_changed) = self.zookeeper.watch(&znode).await?;
        let changed = async move {
            first_of(topic_changed, kept_changed).await;
        };
        let Some(found) = InternalTopicPartitionCountsInZk::new(topic.as_ref(), kept.as_ref())
        else {
            return Ok(changed);
        };
        let before = self.created_by.replace(found.created_by);
        let is_same_topic = before.is_none_or(|before| before == found.created_by);
        let in_use = self.live.newest().hashed_partitions(self.name);
        let in_use = in_use.filter(|count| is_same_topic && *count <= found.partitions);
        let count = found.kept.or(in_use).unwrap_or(found.partitions);
        self.live.set_hashed_partitions(self.name, count);
        self.is_stored = found.kept.is_some() || (self.is_stored && is_same_topic);
        if count == found.partitions {
            return Ok(changed);
        }
        tracing::warn!(
            topic = self.name,
            partitions = found.partitions,
            "partitions were added to an internal topic; its keys stay in the first {count}, so that no offsets \
             or transactions are lost. A Kafka broker that starts from now on uses all partitions, and looks \
             for other coordinators: replace it by chiplog. To give up the stored state instead, delete the \
             znode {znode} and restart all brokers"
        );
        if !self.is_stored {
            self.zookeeper.create_parents(&znode).await?;
            let write = ZkWriteOp::put(znode, count.to_string().into(), kept.map(|it| it.version));
            // If another broker was first, the watch reports its number.
            if let Err(error) = self.zookeeper.write(vec![write]).await
                && !matches!(
                    error.rejected(),
                    Some(ZkRejectionReason::Exists | ZkRejectionReason::Changed)
                )
            {
                return Err(error);
            }
            self.is_stored = true;
        }
        Ok(changed)
    }
}

#[cfg(test)]
mod tests {
    use controller::MetadataImage;
    use zookeeper::in_memory::InMemoryZooKeeper;

    use super::*;

    async fn put_topic(zookeeper: &InMemoryZooKeeper, partitions: usize) {
        let znode = ZnodePath::Topic(CONSUMER_OFFSETS.into());
        let partitions: Vec<_> = (0..partitions).map(|it| format!(r#""{it}":[1]"#)).collect();
        let data = format!(r#"{{"partitions":{{{}}}}}"#, partitions.join(","));
        let version = zookeeper.read(&znode).await.unwrap().map(|it| it.version);
        let write = ZkWriteOp::put(znode, data.into(), version);
        zookeeper.write(vec![write]).await.unwrap();
    }

    async fn start(zookeeper: &InMemoryZooKeeper) -> InternalTopicPartitionCountWriter {
        let live = Arc::new(LiveMetadataImage::new(MetadataImage::new("cluster")));
        read(zookeeper, &live).await.unwrap();
        InternalTopicPartitionCountWriter::new(CONSUMER_OFFSETS, Arc::new(zookeeper.clone()), live)
    }

    async fn count(broker: &mut InternalTopicPartitionCountWriter) -> Option<usize> {
        drop(broker.look().await.unwrap());
        broker.live.newest().hashed_partitions(CONSUMER_OFFSETS)
    }

    #[test]
    fn the_first_number_lasts_as_long_as_the_topic_and_its_znode() {
        let mut runtime = ring::Runtime::new(ring::RuntimeOptions::default()).unwrap();
        runtime.block_on(async {
            let zookeeper = InMemoryZooKeeper::new();
            let delete = async |znode| {
                zookeeper
                    .write(vec![ZkWriteOp::Delete(znode)])
                    .await
                    .unwrap()
            };
            let mut running = start(&zookeeper).await;
            assert_eq!(count(&mut running).await, None);
            put_topic(&zookeeper, 2).await;
            assert_eq!(count(&mut running).await, Some(2));
            assert!(!zookeeper.contents().keys().any(|it| it.contains("chiplog")));
            put_topic(&zookeeper, 3).await;
            let mut too_early = start(&zookeeper).await;
            assert_eq!(count(&mut running).await, Some(2));
            assert_eq!(count(&mut too_early).await, Some(2));
            assert_eq!(count(&mut start(&zookeeper).await).await, Some(2));

            delete(ZnodePath::Topic(CONSUMER_OFFSETS.into())).await;
            put_topic(&zookeeper, 4).await;
            assert_eq!(count(&mut running).await, Some(4));
            put_topic(&zookeeper, 5).await;
            assert_eq!(count(&mut running).await, Some(4));
            assert_eq!(count(&mut start(&zookeeper).await).await, Some(4));

            delete(ZnodePath::HashedPartitions(CONSUMER_OFFSETS.into())).await;
            assert_eq!(count(&mut running).await, Some(4));
            assert_eq!(count(&mut start(&zookeeper).await).await, Some(5));
        });
    }
}
