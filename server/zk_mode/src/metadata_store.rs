//! The store of a broker in ZooKeeper mode: decisions about settings, quotas, credentials, topics and
//! producer ids are written to znodes. The controller reads them there, and elects the leaders.
//!
//! A write replaces the versions of the znodes that the decision was made on. If another broker was
//! first, the live image is brought up to date, and the decision is made again.

mod plan;
mod write_tokens;

use std::cell::Cell;
use std::sync::Arc;
use std::time::Duration;

use cluster::metadata::store::{MetadataStore, MetadataStoreFuture, MetadataWriteOutcome};
use controller::zookeeper::{
    ConfigEntity, EntityConfigs, ZkMetadataWrites, ZnodeContent, ZnodePath,
};
use controller::{ApiError, MetadataImage, MetadataRecord};
use engine::log::Log;
use protocol::error::ErrorCode;
use protocol::ids::{LeaderEpoch, Offset, PartitionIndex};
use zookeeper::{RETRY_AFTER, ZkWriteOp, ZooKeeperClient, ZooKeeperError, retry_until_response};

use super::live_image::LiveMetadataImage;
use super::metadata_reader::ZkMetadataReader;
use super::migration::write_fence::write_metadata;
use plan::plan_writes;
use write_tokens::token_changes;

/// How long a client waits for ZooKeeper. If it has been unavailable for longer, changes are rejected at once.
const WITHIN: Duration = Duration::from_secs(15);
/// The number of entities whose settings are read in one step.
const REFRESHED_TOGETHER_MAX: usize = 500;

/// Writes decisions to ZooKeeper.
pub struct ZkMetadataStore {
    zookeeper: Arc<dyn ZooKeeperClient>,
    live: Arc<LiveMetadataImage>,
    requests_max: usize,
    closed: Cell<bool>,
}

impl ZkMetadataStore {
    /// A store for the metadata in `live`, with up to `requests_max` requests at the same time.
    pub fn new(
        zookeeper: Arc<dyn ZooKeeperClient>,
        live: Arc<LiveMetadataImage>,
        requests_max: usize,
    ) -> Self {
        ZkMetadataStore {
            zookeeper,
            live,
            requests_max,
            closed: Cell::new(false),
        }
    }

    fn reader(&self) -> ZkMetadataReader<'_> {
        ZkMetadataReader::new(&*self.zookeeper, self.requests_max, &self.live)
    }

    /// Carries out the writes of a decision on `image`. Each topic and each entity is changed as a whole.
    async fn write_all(
        &self,
        image: &MetadataImage,
        writes: &ZkMetadataWrites,
    ) -> Result<MetadataWriteOutcome, ApiError> {
        let reader = self.reader();
        let plan = match plan_writes(&reader, image, writes).await? {
            Ok(plan) => plan,
            Err(outdated) => {
                reader.read_settings(outdated).await?;
                return Ok(MetadataWriteOutcome::Outdated);
            }
        };
        let mut result = Ok(MetadataWriteOutcome::Stored);
        for steps in plan.writes {
            match write_metadata(&*self.zookeeper, steps.clone()).await {
                Ok(()) => continue,
                Err(ZooKeeperError::Unknown(_)) if self.is_written(&steps).await => continue,
                Err(error) if error.rejected().is_some() && !error.is_conflict() => {
                    result = Err(error.into());
                }
                // If it was carried out after all, the next decision changes nothing.
                Err(_) => result = Ok(MetadataWriteOutcome::Outdated),
            }
            break;
        }
        for znode in plan.emptied {
            self.remove_if_empty(znode).await;
        }
        reader.read_settings(plan.entities).await?;
        if writes.producer_ids.is_some() {
            reader.read_producer_ids().await?;
        }
        let topics = writes.topics.iter().map(|(name, _)| name);
        let topics = topics.chain(writes.partitions.keys()).cloned();
        match reader.read_topics(topics).await {
            // The name of a new topic is that of one which the image leaves out.
            Err(ZooKeeperError::Invalid(invalid)) if !writes.topics.is_empty() => Err(
                ApiError::new(ErrorCode::TopicAlreadyExists, invalid.to_string()),
            ),
            read => read.map_err(ApiError::from).and(result),
        }
    }

    /// Whether a write whose response was lost has been carried out. Deciding again would reject the client's
    /// request then, since its topic or its partitions exist.
    async fn is_written(&self, steps: &[ZkWriteOp]) -> bool {
        let mut has_evidence = false;
        for step in steps {
            let (znode, data, version) = match step {
                ZkWriteOp::Create { znode, data, .. } => (znode, data, Some(0)),
                ZkWriteOp::Replace {
                    znode,
                    data,
                    version,
                } => (znode, data, version.map(|it| it.wrapping_add(1))),
                ZkWriteOp::Delete(_) | ZkWriteOp::Check(..) | ZkWriteOp::Notify(..) => continue,
            };
            match retry_until_response(async || self.zookeeper.read(znode).await).await {
                Ok(Some(found)) if found.data == *data && Some(found.version) == version => {
                    has_evidence = true
                }
                _ => return false,
            }
        }
        has_evidence
    }

    /// ZooKeeper rejects it if the znode has children. An empty znode that stays has no effect.
    async fn remove_if_empty(&self, znode: ZnodePath) {
        if let Ok(Some(found)) = self.zookeeper.read(&znode).await
            && EntityConfigs::parse(&found.data).is_ok_and(|settings| settings.0.is_empty())
        {
            let check = ZkWriteOp::Check(znode.clone(), found.version);
            let steps = vec![check, ZkWriteOp::Delete(znode)];
            let _ = self.zookeeper.write(steps).await;
        }
    }

    /// Applies what concerns only this node and is not in ZooKeeper: the log directories of replicas.
    fn apply_own(&self, records: &[MetadataRecord]) {
        let changed = self.live.change(|image| {
            let is_known = |record: &&MetadataRecord| match record {
                MetadataRecord::PartitionChange(record) => image
                    .topic_by_id(record.topic_id)
                    .and_then(|topic| topic.partition(PartitionIndex(record.partition_id)))
                    .is_some(),
                _ => false,
            };
            records.iter().filter(is_known).cloned().collect()
        });
        changed.expect("the partitions are known");
    }
}

impl MetadataStore for ZkMetadataStore {
    fn image(&self) -> Arc<MetadataImage> {
        self.live.newest()
    }

    fn write<'a>(
        &'a self,
        records: &'a [MetadataRecord],
    ) -> MetadataStoreFuture<'a, Result<MetadataWriteOutcome, ApiError>> {
        Box::pin(async move {
            if self.closed.get() {
                return Err(ApiError::standard(ErrorCode::BrokerNotAvailable));
            }
            let image = self.live.newest();
            if let Some(changes) = token_changes(records) {
                let write = async || self.write_tokens(&image, &changes).await;
                return with_retries(&*self.zookeeper, write).await;
            }
            let writes = ZkMetadataWrites::of(&image, records)?;
            let write = async || self.write_all(&image, &writes).await;
            if writes != ZkMetadataWrites::default()
                && with_retries(&*self.zookeeper, write).await? == MetadataWriteOutcome::Outdated
            {
                return Ok(MetadataWriteOutcome::Outdated);
            }
            self.apply_own(records);
            Ok(MetadataWriteOutcome::Stored)
        })
    }

    fn refresh<'a>(
        &'a self,
        entities: &'a [ConfigEntity],
    ) -> MetadataStoreFuture<'a, Result<(), ApiError>> {
        Box::pin(async move {
            for entities in entities.chunks(REFRESHED_TOGETHER_MAX) {
                let read = async || match self.reader().read_settings(entities.to_vec()).await {
                    Err(error @ ZooKeeperError::Unknown(_)) => Err(error.into()),
                    // The decision or its write rejects a name that is no path.
                    _ => Ok(()),
                };
                with_retries(&*self.zookeeper, read).await?;
            }
            Ok(())
        })
    }

    fn maintain(&self) -> MetadataStoreFuture<'_, ()> {
        Box::pin(async {})
    }

    fn quorum_end(&self) -> Option<(LeaderEpoch, Offset)> {
        None
    }

    fn close(&self) -> Option<Log> {
        self.closed.set(true);
        None
    }
}

/// Retries a request without a response for as long as a client waits.
pub(super) async fn with_retries<T>(
    zookeeper: &dyn ZooKeeperClient,
    attempt: impl AsyncFn() -> Result<T, ApiError>,
) -> Result<T, ApiError> {
    let repeating = async {
        loop {
            match attempt().await {
                Err(rejection) if rejection.code == ErrorCode::RequestTimedOut => {
                    ring::timer::sleep(RETRY_AFTER).await;
                }
                result => return result,
            }
        }
    };
    let within = match zookeeper.away_for() > WITHIN {
        true => Duration::ZERO,
        false => WITHIN,
    };
    let written = ring::timer::timeout(within, repeating).await;
    written.unwrap_or_else(|_| {
        tracing::warn!("refused a change of the cluster's metadata: ZooKeeper does not answer");
        Err(ApiError::standard(ErrorCode::RequestTimedOut))
    })
}

#[cfg(test)]
mod tests {
    use controller::producer_ids::next_block;
    use controller::record::{ConfigRecord, PartitionRecord, TopicRecord};
    use controller::standalone_bootstrap;
    use protocol::ids::{BrokerEpoch, BrokerId, Uuid};
    use zookeeper::in_memory::InMemoryZooKeeper;

    use super::*;

    fn store() -> (InMemoryZooKeeper, ZkMetadataStore) {
        let zookeeper = InMemoryZooKeeper::new();
        let live = Arc::new(LiveMetadataImage::new(MetadataImage::new("cluster")));
        let store = ZkMetadataStore::new(Arc::new(zookeeper.clone()), live, 10);
        (zookeeper, store)
    }

    fn retention(value: &'static str) -> MetadataRecord {
        MetadataRecord::Config(ConfigRecord {
            resource_type: 2,
            resource_name: "t".into(),
            name: "retention.ms".into(),
            value: Some(value.into()),
        })
    }

    fn creation() -> [MetadataRecord; 3] {
        let topic_id = Uuid([3; 16]);
        let topic = MetadataRecord::Topic(TopicRecord {
            name: "t".into(),
            topic_id,
        });
        let partition = MetadataRecord::Partition(PartitionRecord {
            partition_id: 0,
            topic_id,
            replicas: vec![1],
            leader: 1,
            ..PartitionRecord::default()
        });
        [topic, retention("1"), partition]
    }

    fn run(future: impl Future<Output = ()>) {
        let mut runtime = ring::Runtime::new(ring::RuntimeOptions::default()).unwrap();
        runtime.block_on(future);
    }

    #[test]
    fn decisions_are_written_as_kafka_writes_them() {
        run(async {
            let (zookeeper, store) = store();
            assert_eq!(
                store.write(&creation()).await,
                Ok(MetadataWriteOutcome::Stored)
            );
            let topic = store.image().topic("t").unwrap().clone();
            let partition = topic.partition(PartitionIndex(0)).unwrap();
            assert_eq!(partition.leader, None, "the controller elects it");
            assert_eq!(
                store.write(&[retention("2")]).await,
                Ok(MetadataWriteOutcome::Stored)
            );
            let ids = next_block(&store.image(), BrokerId(7), BrokerEpoch(1)).unwrap();
            assert_eq!(
                store.write(&ids.records).await,
                Ok(MetadataWriteOutcome::Stored)
            );
            assert_eq!(store.image().next_producer_id().0, 1000);
            let contents = zookeeper.contents();
            for (path, expected) in [
                (
                    "/config/topics/t",
                    r#"{"version":1,"config":{"retention.ms":"2"}}"#,
                ),
                (
                    "/config/changes/config_change_0000000000",
                    r#"{"version":2,"entity_path":"topics/t"}"#,
                ),
                (
                    "/brokers/topics/t",
                    r#"{"partitions":{"0":[1]},"topic_id":"AwMDAwMDAwMDAwMDAwMDAw","adding_replicas":{},"removing_replicas":{},"version":3}"#,
                ),
                (
                    "/latest_producer_id_block",
                    r#"{"version":1,"broker":7,"block_start":"0","block_end":"999"}"#,
                ),
            ] {
                assert_eq!(contents[path], expected);
            }
        });
    }

    #[test]
    fn a_decision_is_repeated_if_another_broker_was_first() {
        run(async {
            let (zookeeper, store) = store();
            assert_eq!(
                store.write(&creation()).await,
                Ok(MetadataWriteOutcome::Stored)
            );
            let other = EntityConfigs(vec![("retention.ms".into(), "5".into())]);
            let theirs = ZkWriteOp::put(
                ZnodePath::Config(ConfigEntity::Topic("t".into())),
                other.to_bytes(),
                Some(0),
            );
            zookeeper.write(vec![theirs]).await.unwrap();
            assert_eq!(
                store.write(&[retention("2")]).await,
                Ok(MetadataWriteOutcome::Outdated)
            );
            assert_eq!(store.image().topic_overrides("t")["retention.ms"], "5");
        });
    }

    #[test]
    fn a_write_whose_response_is_lost_is_found() {
        run(async {
            let (zookeeper, store) = store();
            for records in [&creation()[..], &[retention("2")]] {
                zookeeper.lose_next_response();
                assert_eq!(store.write(records).await, Ok(MetadataWriteOutcome::Stored));
            }
            assert_eq!(store.image().topic_overrides("t")["retention.ms"], "2");
            let znode = ZnodePath::Config(ConfigEntity::Topic("t".into()));
            let lost = ZkWriteOp::put(znode, Vec::new(), Some(0));
            assert!(!store.is_written(&[lost]).await, "another write was first");
        });
    }

    #[test]
    fn settings_that_another_broker_changed_are_refreshed() {
        run(async {
            let (zookeeper, store) = store();
            assert_eq!(
                store.write(&creation()).await,
                Ok(MetadataWriteOutcome::Stored)
            );
            let topic = ConfigEntity::Topic("t".into());
            let other = EntityConfigs(vec![("retention.ms".into(), "5".into())]);
            let theirs =
                ZkWriteOp::put(ZnodePath::Config(topic.clone()), other.to_bytes(), Some(0));
            zookeeper.write(vec![theirs]).await.unwrap();
            assert_eq!(store.refresh(&[topic]).await, Ok(()));
            assert_eq!(store.image().topic_overrides("t")["retention.ms"], "5");
        });
    }

    #[test]
    fn large_decisions_are_written_in_parts() {
        const BYTES: usize = 200_000;
        run(async {
            let (zookeeper, store) = store();
            let set = |topic: String, bytes| {
                MetadataRecord::Config(ConfigRecord {
                    resource_type: 2,
                    resource_name: topic.into(),
                    name: "x".into(),
                    value: Some("x".repeat(bytes).into()),
                })
            };
            let records: Vec<_> = (0..5).map(|n| set(format!("t{n}"), BYTES)).collect();
            assert_eq!(
                store.write(&records).await,
                Ok(MetadataWriteOutcome::Stored)
            );
            assert_eq!(store.image().topic_overrides("t4")["x"].len(), BYTES);
            assert_eq!(
                zookeeper.largest_write(),
                4,
                "settings and notification of two topics"
            );
            let rejection = store.write(&[set("t".into(), 1 << 20)]).await.unwrap_err();
            assert_eq!(rejection.code, ErrorCode::InvalidRequest);
        });
    }

    #[test]
    fn a_topic_that_exists_is_read_instead_of_created() {
        run(async {
            let (_, store) = store();
            assert_eq!(
                store.write(&creation()).await,
                Ok(MetadataWriteOutcome::Stored)
            );
            let id = store.image().topic("t").unwrap().id;
            let remove = controller::record::RemoveTopicRecord { topic_id: id };
            store
                .live
                .change(|_| vec![MetadataRecord::RemoveTopic(remove)])
                .unwrap();
            assert_eq!(
                store.write(&creation()).await,
                Ok(MetadataWriteOutcome::Outdated)
            );
            assert_eq!(store.image().topic("t").unwrap().id, id);
        });
    }

    #[test]
    fn a_partition_is_added_once() {
        run(async {
            let (zookeeper, store) = store();
            assert_eq!(
                store.write(&creation()).await,
                Ok(MetadataWriteOutcome::Stored)
            );
            let [_, _, MetadataRecord::Partition(mut second)] = creation() else {
                unreachable!("the last record is a partition");
            };
            second.partition_id = 1;
            let second = [MetadataRecord::Partition(second)];
            assert_eq!(store.write(&second).await, Ok(MetadataWriteOutcome::Stored));
            assert_eq!(store.image().topic("t").unwrap().partitions.len(), 2);
            let written = zookeeper.contents();
            assert_eq!(
                store.write(&second).await,
                Ok(MetadataWriteOutcome::Outdated)
            );
            assert_eq!(zookeeper.contents(), written);
        });
    }

    #[test]
    fn unknown_topics_and_a_closed_store_refuse_changes() {
        run(async {
            let (_, store) = store();
            let [_, _, partition] = creation();
            let rejection = store.write(&[partition]).await.unwrap_err();
            assert_eq!(rejection.code, ErrorCode::UnknownTopicOrPartition);
            let stopped = standalone_bootstrap::advance(
                BrokerId(1),
                BrokerEpoch(1),
                standalone_bootstrap::RegisteredBrokerState::Stopped,
            );
            assert_eq!(
                store.write(&[stopped]).await,
                Ok(MetadataWriteOutcome::Stored)
            );
            assert!(store.close().is_none());
            let rejection = store.write(&[retention("1")]).await.unwrap_err();
            assert_eq!(rejection.code, ErrorCode::BrokerNotAvailable);
        });
    }
}
