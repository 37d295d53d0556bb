//! Plans how a decision is written to ZooKeeper: which znodes are replaced in which versions, in
//! requests of a size that ZooKeeper accepts.

use std::collections::HashMap;

use controller::zookeeper::{
    ConfigChangeNotification, ConfigEntity, ConfigEntityParentZnode, EntityConfigs,
    ProducerIdBlock, ReplicaAssignment, SettingChanges, TopicAssignment, ZkMetadataWrites,
    ZkNotificationKind, ZnodeContent, ZnodePath, read, setting_records,
};
use controller::{ApiError, MetadataImage};
use protocol::error::ErrorCode;
use protocol::ids::PartitionIndex;
use zookeeper::{VersionedZnode, WRITE_BYTES_MAX, ZkResult, ZkWriteOp, ZooKeeperError};

use crate::metadata_reader::ZkMetadataReader;
use crate::unreadable_settings;

/// The size at which a request is complete.
const REQUEST_BYTES: usize = 512 << 10;

/// The writes of a decision.
#[derive(Default)]
pub struct ZnodeWritePlan {
    /// The steps of each write.
    pub writes: Vec<Vec<ZkWriteOp>>,
    /// The entities whose settings are changed.
    pub entities: Vec<ConfigEntity>,
    /// Znodes that are removed afterwards if they have neither settings nor children, children first.
    pub emptied: Vec<ZnodePath>,
    last_bytes: usize,
}

/// Creates the plan for a decision.
struct ZnodeWritePlanner<'a> {
    reader: &'a ZkMetadataReader<'a>,
    image: &'a MetadataImage,
    writes: &'a ZkMetadataWrites,
    /// What ZooKeeper has of the znodes that are written.
    stored: HashMap<ZnodePath, VersionedZnode>,
}

impl ZnodeWritePlan {
    /// Adds steps that are carried out together.
    fn add(&mut self, steps: Vec<ZkWriteOp>) -> Result<(), ApiError> {
        let bytes: usize = steps.iter().map(ZkWriteOp::bytes).sum();
        if bytes > WRITE_BYTES_MAX {
            let text = "ZooKeeper cannot store this: it is larger than 1 MB";
            return Err(ApiError::new(ErrorCode::InvalidRequest, text));
        }
        match self.writes.last_mut() {
            Some(last) if self.last_bytes + bytes <= REQUEST_BYTES => last.extend(steps),
            _ => {
                self.writes.push(steps);
                self.last_bytes = 0;
            }
        }
        self.last_bytes += bytes;
        Ok(())
    }
}

/// Returns the plan for the writes of a decision on `image`, or else the entities of which that has old settings.
pub async fn plan_writes(
    reader: &ZkMetadataReader<'_>,
    image: &MetadataImage,
    writes: &ZkMetadataWrites,
) -> Result<Result<ZnodeWritePlan, Vec<ConfigEntity>>, ApiError> {
    let stored = read_written(reader, writes).await?;
    let planner = ZnodeWritePlanner {
        reader,
        image,
        writes,
        stored,
    };
    planner.plan().await
}

async fn read_written(
    reader: &ZkMetadataReader<'_>,
    writes: &ZkMetadataWrites,
) -> ZkResult<HashMap<ZnodePath, VersionedZnode>> {
    let entities = writes.settings.iter().map(|(entity, _)| entity.clone());
    let mut znodes: Vec<ZnodePath> = entities.map(ZnodePath::Config).collect();
    for (name, _) in &writes.topics {
        znodes.push(ZnodePath::Config(ConfigEntity::Topic(name.clone())));
        znodes.push(ZnodePath::DeletedTopic(name.clone()));
    }
    znodes.extend(writes.partitions.keys().cloned().map(ZnodePath::Topic));
    znodes.extend(
        writes
            .deletions
            .iter()
            .cloned()
            .map(ZnodePath::DeletedTopic),
    );
    let mut stored = HashMap::new();
    let take = |znode: &ZnodePath, found| drop(stored.insert(znode.clone(), found));
    reader.read_each(znodes, take).await?;
    Ok(stored)
}

impl ZnodeWritePlanner<'_> {
    async fn plan(&self) -> Result<Result<ZnodeWritePlan, Vec<ConfigEntity>>, ApiError> {
        let mut plan = ZnodeWritePlan::default();
        for (name, topic) in &self.writes.topics {
            self.create_topic(name, topic, &mut plan)?;
        }
        for name in &self.writes.deletions {
            let znode = ZnodePath::DeletedTopic(name.clone());
            if !self.stored.contains_key(&znode) {
                plan.add(vec![ZkWriteOp::put(znode, Vec::new(), None)])?;
            }
        }
        let mut outdated = Vec::new();
        for (name, added) in &self.writes.partitions {
            if !self.add_partitions(name, added, &mut plan).await? {
                return Ok(Err(outdated));
            }
        }
        for (entity, changes) in &self.writes.settings {
            if !self.is_new_topic(entity)
                && !self.change_settings(entity, changes, &mut plan).await?
            {
                outdated.push(entity.clone());
            }
        }
        if !outdated.is_empty() {
            return Ok(Err(outdated));
        }
        if let Some(block) = &self.writes.producer_ids
            && !self.take_producer_ids(block, &mut plan).await?
        {
            return Ok(Err(outdated));
        }
        Ok(Ok(plan))
    }

    fn is_new_topic(&self, entity: &ConfigEntity) -> bool {
        let mut topics = self.writes.topics.iter();
        matches!(entity, ConfigEntity::Topic(topic) if topics.any(|(name, _)| name == topic))
    }

    /// Kafka writes the settings of a new topic even if there are none. The znode may be left from an
    /// earlier topic of this name. While that is being deleted the name cannot be used.
    fn create_topic(
        &self,
        name: &str,
        topic: &TopicAssignment,
        plan: &mut ZnodeWritePlan,
    ) -> Result<(), ApiError> {
        if self
            .stored
            .contains_key(&ZnodePath::DeletedTopic(name.into()))
        {
            let text = format!("Topic '{name}' is marked for deletion.");
            return Err(ApiError::new(ErrorCode::TopicAlreadyExists, text));
        }
        let entity = ConfigEntity::Topic(name.to_owned());
        let mut changes = self.writes.settings.iter();
        let changes = changes.find(|(other, _)| *other == entity);
        let mut settings = EntityConfigs::default();
        settings.change(changes.map_or(&Vec::new(), |(_, changes)| changes));
        let znode = ZnodePath::Config(entity.clone());
        let left = self.stored.get(&znode).map(|left| left.version);
        plan.entities.push(entity);
        plan.add(vec![
            ZkWriteOp::put(znode, settings.to_bytes(), left),
            ZkWriteOp::put(ZnodePath::Topic(name.to_owned()), topic.to_bytes(), None),
        ])
    }

    /// Returns false if the topic has more partitions than the image. The live image has them then. The
    /// replicas of existing partitions are those in ZooKeeper, since a reassignment may just have ended.
    async fn add_partitions(
        &self,
        name: &str,
        added: &[(PartitionIndex, ReplicaAssignment)],
        plan: &mut ZnodeWritePlan,
    ) -> Result<bool, ApiError> {
        let znode = ZnodePath::Topic(name.to_owned());
        let stored = self.stored.get(&znode);
        let stored = stored.ok_or(ApiError::silent(ErrorCode::UnknownTopicOrPartition))?;
        let mut topic: TopicAssignment =
            read(&znode, &stored.data).map_err(ZooKeeperError::from)?;
        let next = PartitionIndex(topic.partitions.len() as i32);
        if added.first().is_some_and(|(first, _)| *first != next) {
            self.reader.read_topics([name.to_owned()]).await?;
            return Ok(false);
        }
        topic.partitions.extend_from_slice(added);
        let step = ZkWriteOp::put(znode, topic.to_bytes(), Some(stored.version));
        plan.add(vec![step])?;
        Ok(true)
    }

    /// Returns false if the settings are not those of the image.
    async fn change_settings(
        &self,
        entity: &ConfigEntity,
        changes: &SettingChanges,
        plan: &mut ZnodeWritePlan,
    ) -> Result<bool, ApiError> {
        let znode = ZnodePath::Config(entity.clone());
        let stored = self.stored.get(&znode);
        // What cannot be read is replaced.
        let settings =
            stored.map(|stored| unreadable_settings::usable(self.image, entity, &stored.data).0);
        let mut settings = settings.unwrap_or_default();
        let missing = setting_records(self.image, entity, &settings);
        if missing.is_ok_and(|records| !records.is_empty()) {
            return Ok(false);
        }
        if stored.is_none() {
            self.reader.zookeeper.create_parents(&znode).await?;
        }
        settings.change(changes);
        let version = stored.map(|stored| stored.version);
        let change = ConfigChangeNotification(entity.clone()).to_bytes();
        plan.entities.push(entity.clone());
        plan.add(vec![
            ZkWriteOp::put(znode, settings.to_bytes(), version),
            ZkWriteOp::Notify(ZkNotificationKind::ConfigChanges, change),
        ])?;
        if settings.0.is_empty() {
            plan.emptied.extend(removable(entity));
        }
        Ok(true)
    }

    /// Returns false if another broker has taken these ids. The image has the newest ones then.
    async fn take_producer_ids(
        &self,
        block: &ProducerIdBlock,
        plan: &mut ZnodeWritePlan,
    ) -> Result<bool, ApiError> {
        let znode = ZnodePath::ProducerIds;
        let stored = self.reader.zookeeper.read(&znode).await?;
        self.reader.read_producer_ids().await?;
        if self.reader.live.newest().next_producer_id().0 != block.ids.start {
            return Ok(false);
        }
        let version = stored.map(|stored| stored.version);
        plan.add(vec![ZkWriteOp::put(znode, block.to_bytes(), version)])?;
        Ok(true)
    }
}

/// As in Kafka, clients, users and addresses that come and go leave no znodes.
fn removable(entity: &ConfigEntity) -> Vec<ZnodePath> {
    let own = ZnodePath::Config(entity.clone());
    match entity {
        ConfigEntity::Topic(_) | ConfigEntity::Broker(_) => Vec::new(),
        ConfigEntity::Client(_) | ConfigEntity::User(_) | ConfigEntity::Ip(_) => vec![own],
        ConfigEntity::UserClient(user, _) => vec![
            own,
            ZnodePath::ConfigEntities(ConfigEntityParentZnode::ClientsOf(user.clone())),
            ZnodePath::Config(ConfigEntity::User(user.clone())),
        ],
    }
}
