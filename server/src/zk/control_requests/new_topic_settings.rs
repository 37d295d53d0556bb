//! Reads the settings of topics that are new to the node, which are in ZooKeeper only: they hold from a
//! topic's first record on.

use std::time::Duration;

use controller::MetadataImage;
use controller::zk_broker::{ReceivedLeaderAndIsrTopic, wire_topic_id};
use controller::zookeeper::ConfigEntity;
use ring::timer::timeout;

use super::ControlRequestQueue;
use crate::zk::metadata_reader::ZkMetadataReader;

/// How long requests of the controller wait for ZooKeeper.
const WITHIN: Duration = Duration::from_secs(1);

impl ControlRequestQueue {
    /// Reads the settings of the topics that `image` does not have, or whose logs get their id. If ZooKeeper does not
    /// respond soon, they are read later (`zk/reregister_and_reload`).
    pub(super) async fn read_settings(
        &self,
        image: &MetadataImage,
        topics: &[ReceivedLeaderAndIsrTopic],
    ) {
        let new = topics.iter().filter(|topic| {
            let known = image.topic(&topic.name);
            // UpdateMetadata may have brought the topic without its settings, and retention would not wait for them.
            let own = self.topics.id_of(&topic.name);
            let gets_id = topic.id.is_some() && own.is_some_and(|it| wire_topic_id(it).is_zero());
            gets_id || known.is_none_or(|known| topic.id.is_some_and(|id| id != known.id))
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
                "ZooKeeper does not answer: new topics have the default settings until it does"
            );
        }
    }
}
