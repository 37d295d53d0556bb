//! The settings with which the internal topics are created now: `chiplog.internal.topics.wait.ms` lowers their
//! default replicas to the size of a small cluster.

use controller::MetadataImage;
use controller::topics::internal::InternalTopicSettings;

use crate::state::SharedNodeState;

impl SharedNodeState {
    pub fn internal_topics(&self, image: &MetadataImage) -> InternalTopicSettings {
        let (values, mut settings) = (&self.config.values, self.config.internal_topics);
        let wait_ms = values.whole_if_set("chiplog.internal.topics.wait.ms");
        if wait_ms.is_none_or(|it| self.started_at.elapsed().as_millis() < it as u128) {
            return settings;
        }
        // ZooKeeper forgets a broker that is down, but not its replicas.
        let replicas = image
            .topics()
            .filter_map(|it| Some(it.partitions.values().next()?.replicas.len()));
        let brokers = i16::try_from(replicas.fold(image.brokers().count().max(1), usize::max))
            .unwrap_or(i16::MAX);
        if !values.is_given("offsets.topic.replication.factor") {
            settings.offsets_replication_factor = settings.offsets_replication_factor.min(brokers);
        }
        if let Some(topic) = &mut settings.remote_log
            && !values.is_given("rlmm.config.remote.log.metadata.topic.replication.factor")
        {
            topic.replication_factor = topic.replication_factor.min(brokers);
            topic.min_isr = topic.min_isr.min(brokers);
        }
        if !values.is_given("transaction.state.log.replication.factor") {
            settings.transaction_replication_factor =
                settings.transaction_replication_factor.min(brokers);
        }
        if !values.is_given("transaction.state.log.min.isr") {
            settings.transaction_min_isr = settings
                .transaction_min_isr
                .min(settings.transaction_replication_factor.into());
        }
        settings
    }
}
