//! The settings of tiered storage (KIP-405). Those of Aiven's plugin are taken as they are, and the names of
//! Java classes select built-in code.
//!
//! `store` has what tools need too, and `s3` the bucket and its credentials. While
//! `remote.log.storage.system.enable` is off, none of the plugins' keys is checked.

mod s3;
mod store;

use std::collections::BTreeMap;
use std::time::Duration;

use controller::topics::internal::RemoteLogTopicSettings;
use protocol::config_key::ConfigUpdateMode;

pub use self::s3::{AccessKey, Credentials, S3Config};
pub use self::store::{Backend, Compression, CustomFields, StoreConfig};
use super::keys::tiered_plugins;
use super::kraft_controller::is_only_controller;
use super::load::{has_other_brokers, joins, reject};
use super::{ConfigError, ValidatedConfigValues};

const SWITCH: &str = "remote.log.storage.system.enable";
const METADATA_MANAGER: &str =
    "org.apache.kafka.server.log.remote.metadata.storage.TopicBasedRemoteLogMetadataManager";

/// The settings of a broker with tiered storage.
#[derive(Clone, Debug)]
pub struct TieringConfig {
    pub store: StoreConfig,
    pub metadata: RemoteLogTopicSettings,
    /// The pause between a partition's rounds of copying and expiry.
    pub task_interval: Duration,
    /// `remote.fetch.max.wait.ms`.
    pub fetch_wait_max: Duration,
    pub list_offsets_timeout: Duration,
    /// `follower.fetch.last.tiered.offset.enable` (KIP-1023).
    pub skips_all_tiered: bool,
    pub rates: Rates,
}

/// The quotas of the whole broker (KIP-956).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Rates {
    /// `None` for Kafka's default, which is no limit.
    pub copy_bytes_per_second: Option<u64>,
    pub fetch_bytes_per_second: u64,
}

impl TieringConfig {
    pub(super) fn of(values: &ValidatedConfigValues) -> Result<Option<Self>, ConfigError> {
        if !is_on(values.given()) {
            return Ok(None);
        }
        if joins(values.given()) {
            return reject(format!(
                "{SWITCH}: tiered storage is not supported in ZooKeeper mode. Remove the key if this node has no \
                 replica of a topic with remote.storage.enable=true; otherwise see docs/migrate-from-kafka.md"
            ));
        }
        require(
            values,
            "remote.log.metadata.manager.class.name",
            METADATA_MANAGER,
        )?;
        let plugins = plugin_values(values)?;
        let upload_rate = plugins.whole_if_set("rsm.config.upload.rate.limit.bytes.per.second");
        let copy_rate = values.whole("remote.log.manager.copy.max.bytes.per.second");
        let copy_rate = copy_rate.min(upload_rate.unwrap_or(i64::MAX));
        let fetch_rate = values.whole("remote.log.manager.fetch.max.bytes.per.second");
        Ok(Some(Self {
            store: StoreConfig::of(values, &plugins)?,
            metadata: metadata_topic(values, &plugins),
            task_interval: values.millis("remote.log.manager.task.interval.ms"),
            fetch_wait_max: values.millis("remote.fetch.max.wait.ms"),
            list_offsets_timeout: plugins.millis("remote.list.offsets.request.timeout.ms"),
            skips_all_tiered: plugins.flag("follower.fetch.last.tiered.offset.enable"),
            rates: Rates {
                copy_bytes_per_second: (copy_rate < i64::MAX).then_some(copy_rate as u64),
                fetch_bytes_per_second: fetch_rate as u64,
            },
        }))
    }
}

/// How `__remote_log_metadata` is created.
fn metadata_topic(
    values: &ValidatedConfigValues,
    plugins: &ValidatedConfigValues,
) -> RemoteLogTopicSettings {
    let key = |end| format!("rlmm.config.remote.log.metadata.topic.{end}");
    let replication_factor = match plugins.whole_if_set(&key("replication.factor")) {
        _ if !has_other_brokers(values.given()) => 1,
        Some(factor) => factor as i16,
        None => values.whole("offsets.topic.replication.factor").min(3) as i16,
    };
    RemoteLogTopicSettings {
        partitions: plugins.whole(&key("num.partitions")) as i32,
        replication_factor,
        min_isr: replication_factor.min(plugins.whole(&key("min.isr")) as i16),
        retention_ms: plugins.whole(&key("retention.ms")),
    }
}

/// Whether these are the settings of a broker with tiered storage.
fn is_on(given: &BTreeMap<String, String>) -> bool {
    let is_true = |text: &String| text.trim().eq_ignore_ascii_case("true");
    given.get(SWITCH).is_some_and(is_true) && !is_only_controller(given)
}

/// Whether a key is one of the plugins', and has an effect with these settings.
pub(super) fn is_used(given: &BTreeMap<String, String>, key: &str) -> bool {
    is_on(given) && tiered_plugins::find(&with_default_prefix(given, key)).is_some()
}

/// Whether a key is one of the plugins' that only the file can set. A client must not redirect the store.
pub(super) fn is_read_only(given: &BTreeMap<String, String>, key: &str) -> bool {
    let row = tiered_plugins::find(&with_default_prefix(given, key));
    row.is_some_and(|it| it.update == ConfigUpdateMode::ReadOnly)
}

/// The name of a key in the plugins' table.
fn with_default_prefix(given: &BTreeMap<String, String>, key: &str) -> String {
    let prefixes = [
        ("remote.log.storage.manager.impl.prefix", "rsm.config."),
        ("remote.log.metadata.manager.impl.prefix", "rlmm.config."),
    ];
    let mut renamed = prefixes.into_iter().filter_map(|(setting, default)| {
        Some([default, key.strip_prefix(given.get(setting)?.trim())?].concat())
    });
    let known = renamed.find(|name| tiered_plugins::is_known(name));
    known.unwrap_or_else(|| key.to_owned())
}

fn plugin_values(values: &ValidatedConfigValues) -> Result<ValidatedConfigValues, ConfigError> {
    let given = values.given();
    let renamed = given
        .iter()
        .map(|(key, value)| (with_default_prefix(given, key), value.clone()));
    Ok(ValidatedConfigValues::new(
        renamed.collect(),
        tiered_plugins::find,
    )?)
}

/// Rejects any other value of a key than the supported one.
fn require(values: &ValidatedConfigValues, key: &str, supported: &str) -> Result<(), ConfigError> {
    match values
        .text(key)
        .filter(|it| !it.eq_ignore_ascii_case(supported))
    {
        Some(other) => reject(format!("{key}={other}: only {supported} is supported")),
        None => Ok(()),
    }
}

#[cfg(test)]
mod tests;
