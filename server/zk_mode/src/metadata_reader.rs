//! Brings the live image up to date with what ZooKeeper has: everything at startup, later the settings
//! of entities that were changed.
//!
//! What cannot be understood is reported. Such a topic is left out, and such settings are
//! replaced (`unreadable_settings`). Leaders and in-sync replicas are not read: the controller sends them.

use std::collections::HashSet;
use std::sync::Arc;

use controller::image::TopicImage;
use controller::record::RemoveTopicRecord;
use controller::topic_config::topic_key;
use controller::zk_broker::substitute_id;
use controller::zookeeper::{
    ConfigEntity, ConfigEntityParentZnode, EntityConfigs, InvalidZnodeError, ProducerIdBlock,
    TopicAssignment, ZkBrokerRegistration, ZnodeContentParseError, ZnodePath, broker_record,
    entities_with_settings, producer_ids_record, read, setting_records, topic_records,
};
use controller::{MetadataImage, MetadataRecord};
use logging::repeated;
use protocol::ids::{BrokerEpoch, PartitionIndex, Uuid};
use zookeeper::{
    VersionedZnode, ZkResponseFuture, ZkResult, ZooKeeperClient, ZooKeeperError, read_all,
    request_all,
};

use super::live_image::LiveMetadataImage;
use super::unreadable_settings;

/// Reads the metadata of a ZooKeeper cluster.
pub struct ZkMetadataReader<'a> {
    pub zookeeper: &'a dyn ZooKeeperClient,
    /// The number of requests that may wait for a response.
    pub requests_max: usize,
    pub live: &'a LiveMetadataImage,
}

impl<'a> ZkMetadataReader<'a> {
    pub fn new(
        zookeeper: &'a dyn ZooKeeperClient,
        requests_max: usize,
        live: &'a LiveMetadataImage,
    ) -> Self {
        ZkMetadataReader {
            zookeeper,
            requests_max,
            live,
        }
    }

    /// Passes those of the znodes that exist to `take`.
    pub async fn read_each(
        &self,
        znodes: Vec<ZnodePath>,
        take: impl FnMut(&ZnodePath, VersionedZnode),
    ) -> ZkResult<()> {
        read_all(self.zookeeper, self.requests_max, znodes, take).await
    }

    /// Reads everything. The live image must be empty.
    pub async fn read_all(&self) -> ZkResult<()> {
        let brokers = self.zookeeper.children(&ZnodePath::Brokers).await?;
        let take = |znode: &ZnodePath, stored| self.take_broker(znode, &stored);
        self.read_each(brokers, take).await?;
        let topics = self.zookeeper.children(&ZnodePath::Topics).await?;
        let names = topics.into_iter().filter_map(|znode| match znode {
            ZnodePath::Topic(name) => Some(name),
            _ => None,
        });
        self.read_valid_topics(names).await?;
        super::internal_partition_count::read(self.zookeeper, self.live).await?;
        self.read_producer_ids().await?;
        self.read_all_settings().await
    }

    /// Reads topics. Partitions that the image has are not changed: the controller may have sent newer
    /// assignments. If one is not valid, that is the error after all others were read.
    pub async fn read_topics(&self, names: impl IntoIterator<Item = String>) -> ZkResult<()> {
        let znodes = names.into_iter().map(ZnodePath::Topic).collect();
        let mut found = Vec::new();
        let take = |znode: &ZnodePath, stored| found.push((znode.clone(), stored));
        self.read_each(znodes, take).await?;
        // Of two znodes with one id the later one is the copy.
        found.sort_by_key(|(_, stored): &(ZnodePath, VersionedZnode)| stored.created_by);
        let mut result = Ok(());
        for (znode, stored) in found {
            if let Err(error) = self.take_topic(&znode, &stored) {
                if let Some(more) = repeated::due(znode.to_string()) {
                    tracing::error!(
                        %error,
                        "the znode of a topic is not valid: correct it. The topic's logs are kept, but \
                         only a controller that has known it before assigns their leaders{more}"
                    );
                }
                result = Err(error.into());
            }
        }
        result
    }

    /// Like [`ZkMetadataReader::read_topics`], without an error for those that are not valid.
    pub async fn read_valid_topics(&self, names: impl IntoIterator<Item = String>) -> ZkResult<()> {
        match self.read_topics(names).await {
            Err(ZooKeeperError::Invalid(_)) => Ok(()),
            result => result,
        }
    }

    fn take_broker(&self, znode: &ZnodePath, stored: &VersionedZnode) {
        let ZnodePath::Broker(id) = znode else { return };
        self.change(|_| {
            let registration = read::<ZkBrokerRegistration>(znode, &stored.data)?;
            let epoch = BrokerEpoch(stored.created_by);
            Ok(vec![broker_record(*id, epoch, registration)])
        });
    }

    fn take_topic(
        &self,
        znode: &ZnodePath,
        stored: &VersionedZnode,
    ) -> Result<(), InvalidZnodeError> {
        let ZnodePath::Topic(name) = znode else {
            return Ok(());
        };
        let topic = read::<TopicAssignment>(znode, &stored.data)?;
        let id = topic.topic_id.unwrap_or_else(|| substitute_id(name));
        if let Some(other) = self.live.newest().topic_by_id(id)
            && *other.name != **name
        {
            return Err(InvalidZnodeError {
                znode: znode.clone(),
                problem: ZnodeContentParseError(format!(
                    "it has the id of the topic {}",
                    other.name
                )),
            });
        }
        self.change(|image| {
            let mut records = topic_records(name, id, &topic);
            if let Some(known) = image.topic_by_id(id) {
                let is_new = |index| known.partition(PartitionIndex(index)).is_none();
                records.retain(
                    |it| matches!(it, MetadataRecord::Partition(it) if is_new(it.partition_id)),
                );
            }
            Ok(records)
        });
        Ok(())
    }

    /// Reads the newest block of producer ids.
    pub async fn read_producer_ids(&self) -> ZkResult<()> {
        let znode = ZnodePath::ProducerIds;
        if let Some(stored) = self.zookeeper.read(&znode).await? {
            self.change(|image| {
                let newest = read::<Option<ProducerIdBlock>>(&znode, &stored.data)?;
                let record = newest.and_then(|newest| producer_ids_record(image, &newest));
                Ok(record.into_iter().collect())
            });
        }
        Ok(())
    }

    pub async fn read_all_settings(&self) -> ZkResult<()> {
        let mut entities = Vec::new();
        for group in ConfigEntityParentZnode::TOP {
            entities.extend(self.entities(group).await?);
        }
        let users = entities.iter().filter_map(|entity| match entity {
            ConfigEntity::User(user) => Some(ConfigEntityParentZnode::ClientsOf(user.clone())),
            _ => None,
        });
        for clients in users.collect::<Vec<_>>() {
            entities.extend(self.entities(clients).await?);
        }
        self.read_found_and_known(entities, |_| true).await
    }

    /// Reads the SCRAM credentials and the quotas of all users.
    pub async fn read_users(&self) -> ZkResult<()> {
        let users = self.entities(ConfigEntityParentZnode::Users).await?;
        self.read_found_and_known(users, |it| matches!(it, ConfigEntity::User(_)))
            .await
    }

    /// Reads the settings of `entities`, and of the selected ones of the image, which may have no znodes.
    async fn read_found_and_known(
        &self,
        mut entities: Vec<ConfigEntity>,
        is_selected: impl Fn(&ConfigEntity) -> bool,
    ) -> ZkResult<()> {
        let mut listed: HashSet<_> = entities.iter().cloned().collect();
        let image = self.live.newest();
        let unread = with_unread_settings(&image);
        let known = entities_with_settings(&image).into_iter().chain(unread);
        entities.extend(known.filter(|known| is_selected(known) && listed.insert(known.clone())));
        self.read_settings(entities).await
    }

    /// Reads the settings of the topics that the image has without them.
    pub async fn read_unread_settings(&self) -> ZkResult<()> {
        self.read_settings(with_unread_settings(&self.live.newest()))
            .await
    }

    /// Reads the settings of these entities. One without a znode has none. If a read is rejected, that is the error
    /// after all others were read.
    pub async fn read_settings(&self, entities: Vec<ConfigEntity>) -> ZkResult<()> {
        // A topic that arrives during the read may be newer than the settings that are found.
        let before = self.live.newest();
        if entities
            .iter()
            .any(|it| unread_topic(&before, it).is_some())
        {
            // The controller can name a topic before this server has it, and no notification follows.
            let parent = ZnodePath::ConfigEntities(ConfigEntityParentZnode::Topics);
            self.zookeeper.sync(&parent).await?;
        }
        let znodes = entities.into_iter().map(ZnodePath::Config).collect();
        let send = |znode: &ZnodePath| with_rejection_as_response(self.zookeeper.read(znode));
        let mut rejected = None;
        request_all(
            self.requests_max,
            znodes,
            send,
            |znode, found| match found {
                Ok(stored) => self.take_settings(&before, &znode, stored),
                Err(error) => rejected = rejected.take().or(Some(error)),
            },
        )
        .await?;
        rejected.map_or(Ok(()), Err)
    }

    /// `before` is the image from before the read.
    fn take_settings(
        &self,
        before: &MetadataImage,
        znode: &ZnodePath,
        stored: Option<VersionedZnode>,
    ) {
        let ZnodePath::Config(entity) = znode else {
            return;
        };
        self.change(|image| {
            let settings = match (stored, entity) {
                (None, _) => EntityConfigs::default(),
                (Some(stored), ConfigEntity::Topic(_) | ConfigEntity::Broker(_)) => {
                    settings_of_logs(image, entity, &stored.data)
                }
                (Some(stored), _) => read::<EntityConfigs>(znode, &stored.data)?,
            };
            let records = setting_records(image, entity, &settings);
            records.map_err(|problem| InvalidZnodeError {
                znode: znode.clone(),
                problem,
            })
        });
        if let Some(topic) = unread_topic(before, entity) {
            self.live.on_settings_read(topic);
        }
    }

    /// Removes topics that were deleted while the controller did not know this broker. `before` is an
    /// earlier image.
    pub async fn forget_deleted_topics(&self, before: &MetadataImage) -> ZkResult<()> {
        let known: Vec<Uuid> = before.topics().map(|topic| topic.id).collect();
        let existing = self.zookeeper.children(&ZnodePath::Topics).await?;
        let existing: HashSet<ZnodePath> = existing.into_iter().collect();
        self.change(|image| {
            let known = known.iter().filter_map(|id| image.topic_by_id(*id));
            let deleted =
                known.filter(|topic| !existing.contains(&ZnodePath::Topic(topic.name.to_string())));
            let record = |topic: &Arc<TopicImage>| {
                MetadataRecord::RemoveTopic(RemoveTopicRecord { topic_id: topic.id })
            };
            Ok(deleted.map(record).collect())
        });
        Ok(())
    }

    async fn entities(&self, group: ConfigEntityParentZnode) -> ZkResult<Vec<ConfigEntity>> {
        let parent = ZnodePath::ConfigEntities(group);
        let children = self.zookeeper.children(&parent).await?;
        let entities = children.into_iter().filter_map(|znode| match znode {
            ZnodePath::Config(entity) => Some(entity),
            _ => None,
        });
        Ok(entities.collect())
    }

    fn change(
        &self,
        decide: impl FnOnce(&MetadataImage) -> Result<Vec<MetadataRecord>, InvalidZnodeError>,
    ) {
        let changed = self.live.change(|image| {
            decide(image).unwrap_or_else(|invalid| {
                tracing::error!(error = %invalid, "ignoring metadata that cannot be read");
                Vec::new()
            })
        });
        changed.expect("records that were decided on an image apply to it");
    }
}

fn with_unread_settings(image: &MetadataImage) -> Vec<ConfigEntity> {
    let unread = image.topics().filter(|it| !image.knows_settings(it.id));
    let unread = unread.map(|topic| ConfigEntity::Topic(topic.name.to_string()));
    unread.collect()
}

/// The id of `entity`, if it is a topic that `image` has without its settings.
fn unread_topic(image: &MetadataImage, entity: &ConfigEntity) -> Option<Uuid> {
    let ConfigEntity::Topic(name) = entity else {
        return None;
    };
    let id = image.topic(name)?.id;
    (!image.knows_settings(id)).then_some(id)
}

fn with_rejection_as_response<T: 'static>(
    sent: ZkResponseFuture<T>,
) -> ZkResponseFuture<ZkResult<T>> {
    Box::pin(async move {
        match sent.await {
            Err(error) if error.rejected().is_none() => Err(error),
            response => Ok(response),
        }
    })
}

fn settings_of_logs(image: &MetadataImage, entity: &ConfigEntity, data: &[u8]) -> EntityConfigs {
    let (settings, problem) = unreadable_settings::usable(image, entity, data);
    if let Some(problem) = problem {
        tracing::error!(
            znode = %ZnodePath::Config(entity.clone()),
            problem,
            "settings in ZooKeeper are not valid: set them again. Until then the limits of retention that \
             they may have had are taken as unlimited"
        );
    }
    if let ConfigEntity::Topic(topic) = entity {
        for (key, value) in &settings.0 {
            if let Some(Err(error)) = topic_key(key).map(|row| row.key.parse(value)) {
                tracing::error!(topic, %error, "ignoring a setting of a topic in ZooKeeper");
            }
        }
    }
    settings
}

#[cfg(test)]
mod tests {
    use controller::image::ConfigResourceType;
    use controller::zookeeper::{ReplicaAssignment, ZnodeContent};
    use protocol::ids::{BrokerId, PartitionIndex, ProducerId, TimestampMs};
    use zookeeper::in_memory::InMemoryZooKeeper;
    use zookeeper::{ZkWriteOp, ZnodeCreateMode};

    use super::*;

    async fn create(zookeeper: &InMemoryZooKeeper, znode: ZnodePath, data: Vec<u8>) {
        let lifetime = ZnodeCreateMode::Persistent;
        let step = ZkWriteOp::Create {
            znode,
            data,
            lifetime,
        };
        zookeeper.write(vec![step]).await.unwrap();
    }

    fn settings(key: &str, value: &str) -> Vec<u8> {
        EntityConfigs(vec![(key.to_owned(), value.to_owned())]).to_bytes()
    }

    #[test]
    fn the_image_has_what_zookeeper_has() {
        let mut runtime = ring::Runtime::new(ring::RuntimeOptions::default()).unwrap();
        runtime.block_on(async {
            let zookeeper = InMemoryZooKeeper::new();
            let registration = ZkBrokerRegistration {
                endpoints: Vec::new(),
                rack: Some("r".into()),
                features: Vec::new(),
                jmx_port: -1,
                registered_at: TimestampMs(0),
                logs: Default::default(),
                adoptable_logs: None,
                has_fast_fail_over: false,
            };
            create(
                &zookeeper,
                ZnodePath::Broker(BrokerId(1)),
                registration.to_bytes(),
            )
            .await;
            for name in ["a", "b"] {
                let replicas = ReplicaAssignment {
                    replicas: vec![BrokerId(1)],
                    ..ReplicaAssignment::default()
                };
                let topic = TopicAssignment {
                    topic_id: Some(Uuid([name.as_bytes()[0]; 16])),
                    partitions: vec![(PartitionIndex(0), replicas)],
                };
                create(&zookeeper, ZnodePath::Topic(name.into()), topic.to_bytes()).await;
            }
            let block = ProducerIdBlock {
                broker: BrokerId(1),
                ids: 0..1000,
            };
            create(&zookeeper, ZnodePath::ProducerIds, block.to_bytes()).await;
            let topic = ConfigEntity::Topic("a".into());
            let client = ConfigEntity::UserClient(Some("u".into()), None);
            let user = ConfigEntity::User(Some("u".into()));
            for (entity, data) in [
                (&topic, settings("retention.ms", "5")),
                (&user, Vec::new()),
                (&client, settings("request_percentage", "5")),
            ] {
                create(&zookeeper, ZnodePath::Config(entity.clone()), data).await;
            }

            let live = LiveMetadataImage::new(MetadataImage::new("cluster"));
            let reader = ZkMetadataReader {
                zookeeper: &zookeeper,
                requests_max: 2,
                live: &live,
            };
            reader.read_all().await.unwrap();
            let image = live.newest();
            assert_eq!(
                image.broker(BrokerId(1)).unwrap().rack.as_deref(),
                Some("r")
            );
            let names: Vec<_> = image.topics().map(|topic| &*topic.name).collect();
            assert_eq!(names, ["a", "b"]);
            assert_eq!(image.topic_overrides("a")["retention.ms"], "5");
            assert_eq!(image.next_producer_id(), ProducerId(1000));
            assert_eq!(image.quotas().count(), 1);

            create(
                &zookeeper,
                ZnodePath::Topic("damaged".into()),
                b"x".to_vec(),
            )
            .await;
            let original = zookeeper.read(&ZnodePath::Topic("a".into())).await.unwrap();
            create(
                &zookeeper,
                ZnodePath::Topic("A".into()),
                original.unwrap().data,
            )
            .await;
            reader.read_all().await.unwrap();
            assert_eq!(live.newest().topics().len(), 2);
            for (name, expected) in [("damaged", "a JSON object"), ("A", "id of the topic a")] {
                let rejected = reader.read_topics([name.to_owned()]).await;
                let rejected = rejected.unwrap_err().to_string();
                assert!(rejected.contains(expected), "{rejected}");
            }

            for znode in [ZnodePath::Config(topic), ZnodePath::Topic("b".into())] {
                zookeeper
                    .write(vec![ZkWriteOp::Delete(znode)])
                    .await
                    .unwrap();
            }
            reader.read_all_settings().await.unwrap();
            reader.forget_deleted_topics(&image).await.unwrap();
            let image = live.newest();
            assert_eq!(
                image
                    .resources_with_overrides(ConfigResourceType::Topic)
                    .count(),
                0
            );
            let names: Vec<_> = image.topics().map(|topic| &*topic.name).collect();
            assert_eq!(names, ["a"]);
        });
    }
}
