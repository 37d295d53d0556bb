//! The table of broker keys: those of Kafka 3.9, and chiplog's own. Each group of keys has its own
//! file.
//!
//! Names, types, defaults and limits are Kafka's; a test compares their number and order.

mod chiplog_only;
mod client_quota;
#[cfg(test)]
mod docs_check;
mod group;
mod identity;
mod kafka_4;
mod log;
mod network;
mod quota;
mod replication;
mod sasl;
mod secrets;
mod share_and_streams;
mod ssl;
mod tiered;
pub(crate) mod tiered_plugins;
mod transaction;
mod zookeeper;

pub use self::chiplog_only::FORMAT_RELEASE_DEFAULT;
use std::sync::LazyLock;

use protocol::config_key::{ConfigKey, ConfigType, ConfigUpdateMode, ConfigValidator};

pub use self::kafka_4::{default_in_kafka_4, is_unused_key_of_kafka_4};
pub(crate) use self::share_and_streams::remove_invalid_newer;

const READ_ONLY: ConfigUpdateMode = ConfigUpdateMode::ReadOnly;
const PER_BROKER: ConfigUpdateMode = ConfigUpdateMode::PerBroker;
const CLUSTER_WIDE: ConfigUpdateMode = ConfigUpdateMode::ClusterWide;

const fn row(
    name: &'static str,
    kind: ConfigType,
    default: Option<&'static str>,
    check: ConfigValidator,
    update: ConfigUpdateMode,
    doc: &'static str,
) -> ConfigKey {
    ConfigKey {
        name,
        kind,
        default,
        check,
        update,
        doc,
    }
}

const GROUPS: [&[ConfigKey]; 16] = [
    group::KEYS,
    identity::KEYS,
    kafka_4::KEYS,
    log::KEYS,
    network::KEYS,
    chiplog_only::KEYS,
    client_quota::KEYS,
    quota::KEYS,
    replication::KEYS,
    sasl::KEYS,
    secrets::KEYS,
    share_and_streams::KEYS,
    ssl::KEYS,
    tiered::KEYS,
    transaction::KEYS,
    zookeeper::KEYS,
];

/// Keys that are only described if they are set.
const HIDDEN: &[&str] = &[
    "add.partitions.to.txn.retry.backoff.max.ms",
    "add.partitions.to.txn.retry.backoff.ms",
    "controller.quorum.auto.join.enable",
    "cordoned.log.dirs",
    "group.consumer.assignment.interval.ms",
    "group.consumer.max.assignment.interval.ms",
    "group.consumer.migration.policy",
    "group.consumer.min.assignment.interval.ms",
    "group.consumer.regex.refresh.interval.ms",
    "group.coordinator.new.enable",
    "group.share.enable",
    "log.initial.task.delay.ms",
    "metadata.log.segment.min.bytes",
    "producer.id.expiration.check.interval.ms",
    "remote.log.manager.task.retry.backoff.max.ms",
    "remote.log.manager.task.retry.backoff.ms",
    "remote.log.manager.task.retry.jitter",
    "server.max.startup.time.ms",
    "unclean.leader.election.interval.ms",
    "unstable.api.versions.enable",
    "unstable.feature.versions.enable",
    "zookeeper.metadata.migration.min.batch.size",
];

/// Keys that can be set for a single listener (`listener.name.<listener>.`), besides `ssl.` and
/// `sasl.`.
const PER_LISTENER: &[&str] = &[
    "chiplog.ssl.crl.location",
    "connections.max.reauth.ms",
    "max.connection.creation.rate",
    "max.connections",
    "principal.builder.class",
];

/// The beginning of the description of keys that have no effect. They are accepted so that Kafka's
/// configuration files can be used.
const WITHOUT_EFFECT: &str = "Accepted without effect";

/// Whether the key has an effect.
pub fn has_effect(key: &ConfigKey) -> bool {
    !key.doc.starts_with(WITHOUT_EFFECT)
}

static BY_NAME: LazyLock<Vec<&'static ConfigKey>> = LazyLock::new(|| {
    let mut keys: Vec<_> = GROUPS.into_iter().flatten().collect();
    keys.sort_by_key(|key| key.name);
    keys
});

/// All keys, by name.
pub fn all() -> &'static [&'static ConfigKey] {
    &BY_NAME
}

/// Whether the key is only described if it is set.
pub fn is_hidden(name: &str) -> bool {
    HIDDEN.contains(&name) || newer().any(|key| key.name == name)
}

/// The keys that Kafka 3.9 does not have, and that earlier releases of chiplog have ignored.
fn newer() -> impl Iterator<Item = &'static ConfigKey> {
    share_and_streams::KEYS.iter().chain(kafka_4::KEYS)
}

/// Keys that can only be set at run time, not in a file.
const DYNAMIC_ONLY: &[ConfigKey] = &[
    throttle(
        "follower.replication.throttled.rate",
        "Bytes a second that this broker fetches of throttled replicas that are not in sync.",
    ),
    throttle(
        "leader.replication.throttled.rate",
        "Bytes a second that this broker sends of throttled replicas to brokers that are not in sync.",
    ),
    throttle(
        "replica.alter.log.dirs.io.max.bytes.per.second",
        "Bytes a second that are copied between log directories.",
    ),
];

const fn throttle(name: &'static str, doc: &'static str) -> ConfigKey {
    let default = Some("9223372036854775807");
    let check = ConfigValidator::AtLeast(0);
    row(name, ConfigType::Long, default, check, CLUSTER_WIDE, doc)
}

/// Returns the row of a key that can only be set at run time.
pub fn find_dynamic_only(name: &str) -> Option<&'static ConfigKey> {
    DYNAMIC_ONLY.iter().find(|key| key.name == name)
}

/// Returns the row of a key. A setting of a single listener
/// (`listener.name.internal.ssl.keystore.location`,
/// `listener.name.internal.plain.sasl.jaas.config`) has the row of the general setting.
pub fn find(name: &str) -> Option<&'static ConfigKey> {
    let exact = |name: &str| {
        let at = BY_NAME.binary_search_by(|key| key.name.cmp(name)).ok()?;
        Some(BY_NAME[at])
    };
    if let Some(key) = exact(name) {
        return Some(key);
    }
    let (_, mut rest) = name.strip_prefix("listener.name.")?.split_once('.')?;
    loop {
        let may_stand =
            rest.starts_with("ssl.") || rest.starts_with("sasl.") || PER_LISTENER.contains(&rest);
        if let Some(key) = exact(rest).filter(|_| may_stand) {
            return Some(key);
        }
        rest = rest.split_once('.')?.1;
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;
    use std::path::Path;

    use controller::topic_config::TOPIC_KEYS;

    use super::*;

    #[test]
    fn keys_are_complete_and_their_defaults_valid() {
        assert_eq!(all().len() - chiplog_only::KEYS.len(), 375);
        assert!(all().windows(2).all(|pair| pair[0].name < pair[1].name));
        for key in all() {
            // The default is an empty list of voters, although a configured list must not be empty.
            let is_checked = !matches!(key.check, ConfigValidator::NonEmptyList);
            if let Some(default) = key.default.filter(|_| is_checked) {
                key.parse(default).unwrap_or_else(|error| panic!("{error}"));
            }
            assert!(key.doc.ends_with('.'), "{}", key.name);
        }
        assert!(HIDDEN.iter().all(|name| find(name).is_some()));
    }

    /// Appends the code of a folder that may read settings, without tests, comments, and files that
    /// only list or describe keys.
    fn add_readers(folder: &Path, code: &mut String) {
        const LISTS: [&str; 8] = [
            "keys",
            "keys.rs",
            "dynamic.rs",
            "describe.rs",
            "tests",
            "config_source.rs",
            "internal.rs",
            "metric_reporters.rs",
        ];
        for entry in std::fs::read_dir(folder).unwrap() {
            let path = entry.unwrap().path();
            let name = path.file_name().unwrap().to_str().unwrap();
            if LISTS.contains(&name) {
                continue;
            }
            if path.is_dir() {
                add_readers(&path, code);
                continue;
            }
            let text = std::fs::read_to_string(&path).unwrap();
            let (text, _) = text.split_once("\n#[cfg(test)]").unwrap_or((&text, ""));
            // The rows of the table come first.
            let (_, text) = match name {
                "topic_config.rs" => text.split_once("pub fn validate").unwrap(),
                _ => ("", text),
            };
            let lines = text.lines().filter(|line| !line.trim().starts_with("//"));
            code.extend(lines);
        }
    }

    #[test]
    fn unused_keys_are_described_as_without_effect() {
        let here = Path::new(env!("CARGO_MANIFEST_DIR"));
        let mut code = String::new();
        for folder in [
            "server/config",
            "server/zookeeper",
            "server/node",
            "server/broker",
            "server/cluster",
            "server/zk_mode",
            "server",
            "controller",
            "protocol/security",
        ] {
            add_readers(&here.join("../..").join(folder).join("src"), &mut code);
        }
        let is_read = |name: &str| code.contains(&format!("\"{name}\""));
        let topic_keys = TOPIC_KEYS.iter();
        let read = topic_keys.clone().filter(|row| is_read(row.key.name));
        let stand_ins: BTreeSet<&str> = read
            .flat_map(|row| row.synonyms.iter().map(|synonym| synonym.name))
            .collect();
        let of_node = all().iter().map(|key| {
            let name = key.name.trim_start_matches(crate::http::REGISTRY_PREFIX);
            let is_read = is_read(name) || stand_ins.contains(key.name);
            (*key, is_read)
        });
        let of_topics = topic_keys.map(|row| (&row.key, is_read(row.key.name)));
        for (key, is_read) in of_node.chain(of_topics) {
            assert_eq!(
                has_effect(key),
                is_read,
                "{}: whether code reads it, and whether its description begins with \
                 \"{WITHOUT_EFFECT}\"",
                key.name
            );
        }
    }

    #[test]
    fn listeners_can_have_own_settings() {
        let find_name = |name: &str| find(name).map(|key| key.name);
        let cases = [
            (
                "listener.name.internal.ssl.keystore.location",
                Some("ssl.keystore.location"),
            ),
            (
                "listener.name.x.scram-sha-256.sasl.jaas.config",
                Some("sasl.jaas.config"),
            ),
            ("listener.name.x.max.connections", Some("max.connections")),
            ("listener.name.x.log.dirs", None),
            ("listener.name.x", None),
            ("log.dirs", Some("log.dirs")),
        ];
        for (name, expected) in cases {
            assert_eq!(find_name(name), expected, "{name}");
        }
    }
}
