//! Reads the settings of topics that are new to the node, which are in ZooKeeper only: they hold from a
//! topic's first record on.

use std::time::Duration;

use controller::MetadataImage;
use controller::zk_broker::ReceivedLeaderAndIsrTopic;
use controller::zookeeper::ConfigEntity;
use ring::timer::timeout;

use super::ControlRequestQueue;
use crate::metadata_reader::ZkMetadataReader;

/// How long requests of the controller wait for ZooKeeper.
const WITHIN: Duration = Duration::from_secs(1);

impl ControlRequestQueue {
    /// Reads the settings that `image` does not have. If ZooKeeper does not respond soon, they are read later
    /// (`reregister_and_reload`).
    pub(super) async fn read_settings(
        &self,
        image: &MetadataImage,
        topics: &[ReceivedLeaderAndIsrTopic],
    ) {
        let new = topics.iter().filter(|topic| {
            let id = topic.id.or_else(|| Some(image.topic(&topic.name)?.id));
            !id.is_some_and(|id| image.knows_settings(id))
        });
        let new = new.map(|topic| ConfigEntity::Topic(topic.name.to_string()));
        let new: Vec<_> = new.collect();
        if new.is_empty() {
            return;
        }
        let reader = ZkMetadataReader::new(&*self.zookeeper, self.requests_max, &self.image);
        let is_away = !self.zookeeper.away_for().is_zero();
        if is_away || timeout(WITHIN, reader.read_settings(new)).await != Ok(Ok(())) {
            tracing::warn!(
                topics = topics.len(),
                "ZooKeeper does not answer: new topics have the default settings until it does, \
                 without retention and compaction"
            );
        }
    }
}
