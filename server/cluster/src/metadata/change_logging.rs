//! Logs the changes of topics, settings and ACLs that take effect on this node, whichever broker got the request.

use std::collections::BTreeSet;

use config::dynamic;
use controller::acls::AclIndex;
use controller::group_config;
use controller::image::{
    ConfigOverrides, ConfigResourceType, METADATA_VERSION, MetadataDelta, MetadataImage,
    PartitionImage,
};
use controller::topic_config::{KAFKA_4_SEGMENT_BYTES_MIN, topic_key};
use logging::rate_limit::LineLimit;
use logging::text::Quoted;

/// One request may change thousands of topics.
static LINES: LineLimit = LineLimit::new(1000, 100);

/// Logs the topics that a standalone node has created, grown or deleted. In a cluster the controller does.
pub fn log_topics(differences: &MetadataDelta<'_>) {
    for topic in &differences.topics {
        let [before, after] =
            [topic.before, topic.after].map(|it| it.map(|it| (it.id, it.partitions.len())));
        let (what, partitions) = match (before, after) {
            _ if before == after => continue,
            (Some((old, _)), Some((new, count))) if old == new => ("added partitions to", count),
            (_, Some((_, count))) => ("created", count),
            (before, None) => ("deleted", before.map_or(0, |(_, count)| count)),
        };
        if let Some(more) = LINES.due(topic.key) {
            tracing::info!(topic = %topic.key, partitions, "{what} a topic{more}");
        }
    }
}

/// Logs the cancelled reassignments that go on, since the request succeeds and the replicas stay.
pub fn log_delayed_cancellations(differences: &MetadataDelta<'_>) {
    static CANCELLATIONS: LineLimit = LineLimit::few();
    let is_cancelled = |it: &PartitionImage| !it.adding.is_empty() && it.adding == it.removing;
    for topic in &differences.topics {
        let (Some(before), Some(after)) = (topic.before, topic.after) else {
            continue;
        };
        for changed in after.partitions.differences(&before.partitions) {
            if let Some(partition) = changed.after.filter(|it| is_cancelled(it))
                && !changed.before.is_some_and(is_cancelled)
                && let Some(more) = CANCELLATIONS.due((topic.key, changed.key))
            {
                let replicas: Vec<_> = partition.adding.iter().map(|id| id.0).collect();
                tracing::warn!(
                    topic = %topic.key,
                    partition = changed.key.0,
                    ?replicas,
                    "a cancelled reassignment keeps added replicas until min.insync.replicas others are in sync; \
                     under a controller of Kafka 4, cancel it again then{more}"
                );
            }
        }
    }
}

/// Logs the settings that differ in `image`, except those that have ended with their topic.
pub fn log_settings(differences: &MetadataDelta<'_>, image: &MetadataImage) {
    let none = ConfigOverrides::new();
    for config in &differences.configs {
        let (kind, name) = config.key;
        if *kind == ConfigResourceType::Topic
            && config.after.is_none()
            && image.topic(name).is_none()
        {
            continue;
        }
        if let Some(more) = LINES.due(config.key) {
            let [before, after] =
                [config.before, config.after].map(|it| it.map_or(&none, |it| &**it));
            let changes = changes(*kind, before, after);
            tracing::info!(resource = ?kind, name = %Quoted(name), "settings were changed: {changes}{more}");
            if image.feature(METADATA_VERSION).is_some() {
                warn_of_small_segments(name, before, after);
            }
        }
    }
}

fn warn_of_small_segments(name: &str, before: &ConfigOverrides, after: &ConfigOverrides) {
    static SMALL: LineLimit = LineLimit::few();
    for key in ["segment.bytes", "log.segment.bytes"] {
        let changed = after.get(key).filter(|it| before.get(key) != Some(it));
        if let Some(bytes) = changed.and_then(|it| it.trim().parse::<i64>().ok())
            && bytes < KAFKA_4_SEGMENT_BYTES_MIN
            && let Some(more) = SMALL.due(name)
        {
            tracing::warn!(
                name = %Quoted(name),
                "{key}={bytes} is less than {KAFKA_4_SEGMENT_BYTES_MIN}: raise it before Kafka 4 runs in this \
                 cluster, which does not start with it{more}"
            );
        }
    }
}

/// Logs the ACLs that were created or deleted, and warns about hosts that Kafka and chiplog accept but never match.
pub fn log_acls(before: &AclIndex, after: &AclIndex) {
    static ACL_LINES: LineLimit = LineLimit::new(200, 200);
    static HOST_LINES: LineLimit = LineLimit::few();
    for changed in after.differences(before) {
        for (what, acl) in [("deleted", changed.before), ("created", changed.after)] {
            if let Some(acl) = acl
                && let Some(more) = ACL_LINES.due(())
            {
                let (pattern, entry) = (acl.pattern.to_string(), acl.entry.to_string());
                tracing::info!(pattern = %Quoted(&pattern), entry = %Quoted(&entry), "an ACL was {what}{more}");
            }
        }
        if let Some(entry) = changed
            .after
            .filter(|acl| !after.can_match(acl))
            .map(|acl| &acl.entry)
            && let Some(more) = HOST_LINES.due(&entry.host)
        {
            tracing::warn!(
                host = %Quoted(&entry.host),
                "the host of an ACL matches no client: use * or one IP address, and write IPv6 in full, such as \
                 0:0:0:0:0:0:0:1. A range needs metadata.version 4.4-IV1{more}"
            );
        }
    }
}

/// Whether a log may show the value of a key: the key is known, and no secret.
pub fn is_public(kind: ConfigResourceType, key: &str) -> bool {
    match kind {
        ConfigResourceType::Topic => topic_key(key).is_some(),
        ConfigResourceType::Group if group_config::is_known(key) => true,
        _ => dynamic::find(key).is_some_and(|it| !it.is_sensitive()),
    }
}

/// The values of keys that are secret or unknown are left out.
fn changes(kind: ConfigResourceType, before: &ConfigOverrides, after: &ConfigOverrides) -> String {
    let keys: BTreeSet<_> = before.keys().chain(after.keys()).collect();
    let changed = keys
        .into_iter()
        .filter(|key| before.get(*key) != after.get(*key));
    let texts = changed.map(|key| match after.get(key) {
        Some(value) if is_public(kind, key) => format!("{key}={}", Quoted(value)),
        Some(_) => format!("{} is set", Quoted(key)),
        None => format!("{} is removed", Quoted(key)),
    });
    texts.collect::<Vec<_>>().join(", ")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn secrets_are_not_logged() {
        let before = ConfigOverrides::from([("log.retention.ms".into(), "1".into())]);
        let after = [
            "listener.name.a.ssl.key.password",
            "min.insync.replicas",
            "ssl.key.password",
        ];
        let after = ConfigOverrides::from(after.map(|key| (key.into(), "2".into())));
        assert_eq!(
            changes(ConfigResourceType::Broker, &before, &after),
            r#""listener.name.a.ssl.key.password" is set, "log.retention.ms" is removed, min.insync.replicas="2", "ssl.key.password" is set"#
        );
    }
}
