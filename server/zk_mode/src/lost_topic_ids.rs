//! Gives topics whose znodes have lost their id, by hand or by an old tool, that of their logs again at the start.
//! With another id, which a controller also gives a topic that has none, the logs would be taken for those of a
//! deleted topic (KAFKA-14190).

use std::collections::HashSet;
use std::sync::Arc;

use controller::MetadataImage;
use controller::zookeeper::{PartitionState, TopicAssignment, ZnodeContent, ZnodePath};
use engine::TopicPartition;
use protocol::ids::{BrokerId, Uuid};
use zookeeper::{ZkResult, ZkWriteOp, ZooKeeperClient};

use super::join_cluster::{JoinClusterError, StartupZkSession};
use super::live_image::LiveMetadataImage;
use super::metadata_reader::ZkMetadataReader;

/// The logs whose topic has another id in the image, unless one of its logs has that id.
pub fn with_other_id(
    image: &MetadataImage,
    mut logs: Vec<(TopicPartition, Uuid)>,
) -> Vec<(TopicPartition, Uuid)> {
    let ids: HashSet<Uuid> = logs.iter().map(|(_, id)| *id).collect();
    logs.retain(|(partition, _)| {
        let topic = image.topic(&partition.topic);
        topic.is_some_and(|topic| !ids.contains(&topic.id))
    });
    logs
}

impl StartupZkSession {
    /// Writes the ids of `logs`, and reads these topics again.
    pub fn restore_topic_ids(
        &self,
        me: BrokerId,
        live: &Arc<LiveMetadataImage>,
        logs: Vec<(TopicPartition, Uuid)>,
    ) -> Result<(), JoinClusterError> {
        let live = live.clone();
        self.with_zookeeper(async move |zookeeper| {
            let reader = ZkMetadataReader::new(zookeeper, 1, &live);
            for (partition, id) in &logs {
                if live.newest().topic_by_id(*id).is_none() {
                    restore_id(zookeeper, me, partition, *id).await?;
                    let name = partition.topic.to_string();
                    reader.read_valid_topics([name]).await?;
                }
            }
            Ok(())
        })
    }
}

/// Writes the id of a log into the znode of its topic, unless that may be a new topic of the same name.
async fn restore_id(
    zookeeper: &dyn ZooKeeperClient,
    me: BrokerId,
    partition: &TopicPartition,
    id: Uuid,
) -> ZkResult<()> {
    let name = partition.topic.to_string();
    let state = ZnodePath::PartitionState(name.clone(), partition.partition);
    let znode = ZnodePath::Topic(name);
    let (Some(stored), Some(state)) =
        (zookeeper.read(&znode).await?, zookeeper.read(&state).await?)
    else {
        return Ok(()); // No controller has seen the topic yet.
    };
    let (Ok(mut topic), Ok(state)) = (
        TopicAssignment::parse(&stored.data),
        PartitionState::parse(&state.data),
    ) else {
        return Ok(());
    };
    let found = topic.topic_id.replace(id);
    if found.is_some() {
        // A replica that is in sync with a new topic has no log of the former one.
        let brokers = zookeeper.children(&ZnodePath::Brokers).await?;
        let runs = |other: &BrokerId| *other != me && brokers.contains(&ZnodePath::Broker(*other));
        let was_edited = stored.version > 0;
        if !was_edited || !state.isr.contains(&me) || state.isr.iter().any(runs) {
            return Ok(());
        }
    }
    let step = ZkWriteOp::put(znode, topic.to_bytes(), Some(stored.version));
    match zookeeper.write(vec![step]).await {
        Ok(_) => tracing::warn!(
            topic = &*partition.topic,
            %id,
            found = found.map_or("none".to_owned(), |id| id.to_string()),
            "the znode of a topic had lost its id, and has that of its logs again"
        ),
        // Another broker has changed it, and the caller reads it again.
        Err(error) if error.rejected().is_some() => {}
        Err(error) => return Err(error),
    }
    Ok(())
}
