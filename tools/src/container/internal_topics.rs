//! Chooses the replicas of the internal topics where the variables are those of an image that starts from Kafka's
//! sample file. That file has one replica, so users of Bitnami's and wurstmeister's images set none for a single broker.

use status::NodeStatus;

use super::LOGGER;
use super::settings::ContainerNodeSettings;

const OFFSETS: &str = "offsets.topic.replication.factor";
const WAIT: &str = "chiplog.internal.topics.wait.ms";
const ORIGIN: &str = "the default of Bitnami's and wurstmeister's images";

/// Brokers that are started together have registered after this wait.
pub fn lower_default_replicas(settings: &mut ContainerNodeSettings) {
    settings.set_if_absent(WAIT, "15000", ORIGIN);
}

/// A broker is ready even if the cluster is too small to serve a group.
pub fn warn_of_missing_brokers(monitor: &dyn NodeStatus) {
    let Some(image) = monitor
        .image()
        .filter(|it| it.topic("__consumer_offsets").is_none())
    else {
        return;
    };
    let (brokers, replicas) = (
        image.brokers().count(),
        monitor.config().values.count(OFFSETS),
    );
    let values = &monitor.config().values;
    if let Some(wait_ms) = values
        .whole_if_set(WAIT)
        .filter(|_| brokers < replicas && !values.is_given(OFFSETS))
    {
        tracing::warn!(
            target: LOGGER,
            "{OFFSETS} is not set, and the cluster has {brokers} of {replicas} brokers so far. Groups wait up to {wait_ms} ms \
             for more, and then their offsets get fewer replicas."
        );
    } else if brokers < replicas {
        tracing::warn!(
            target: LOGGER,
            "Consumer groups need {replicas} brokers, and the cluster has {brokers} so far. If no more will join, \
             set KAFKA_OFFSETS_TOPIC_REPLICATION_FACTOR={brokers}."
        );
    }
}
