//! Combines the file, the settings that take precedence over it, and the defaults that are not Kafka's.
//!
//! Without a file the node is local: it listens on 127.0.0.1, stores its data in `./data`, and its
//! internal topics have one replica. With a file, Kafka's defaults apply, except that the internal
//! topics of a standalone node have one replica too.

use std::collections::BTreeMap;
use std::path::Path;

use security::config_providers::is_provider_key;

use super::file::{self, ServerProperties};
use super::load::{has_other_brokers, joins};
use super::{ConfigError, ServerConfig, authorizer, http, keys, kraft, providers, zk_mode_hints};

/// The settings of a node without a file, besides [`zk_mode_hints::DEFAULTS`].
const LOCAL: &[(&str, &str)] = &[
    ("listeners", "PLAINTEXT://127.0.0.1:9092"),
    ("log.dirs", "./data"),
    ("group.initial.rebalance.delay.ms", "0"),
];

/// A setting that takes precedence over the file. Its value may be secret.
#[derive(Clone)]
pub struct ConfigOverrideWithOrigin {
    /// The key, as in `server.properties`.
    pub key: String,
    /// The value, without escapes.
    pub value: String,
    /// The option or variable that sets it, for messages.
    pub origin: String,
}

impl ConfigOverrideWithOrigin {
    /// Copies the three texts.
    pub fn new(key: &str, value: &str, origin: &str) -> ConfigOverrideWithOrigin {
        ConfigOverrideWithOrigin {
            key: key.to_owned(),
            value: value.to_owned(),
            origin: origin.to_owned(),
        }
    }
}

/// Whether `server.properties` may have this key without a warning that it is unknown.
pub fn is_known_key(name: &str) -> bool {
    keys::find(name).is_some()
        || keys::is_unused_key_of_kafka_4(name)
        || keys::tiered_plugins::is_known(name)
        || authorizer::is_authorizer_key(name)
        || is_provider_key(name)
}

impl ServerConfig {
    /// Reads the file, if there is one, and applies the overrides.
    pub fn load(
        file: Option<&Path>,
        overrides: impl IntoIterator<Item = (String, String)>,
    ) -> Result<Self, ConfigError> {
        let mut properties = file.map_or_else(|| Ok(local_defaults()), file::read)?;
        let overrides = overrides.into_iter();
        let overrides =
            overrides.map(|(key, value)| ConfigOverrideWithOrigin::new(&key, &value, "--override"));
        let overrides = Vec::from_iter(overrides);
        let has_no_setting = file.is_none() && overrides.is_empty();
        if has_no_setting {
            let given = &mut properties.given;
            given.insert(http::HTTP_LISTENER_KEY.into(), http::DEFAULT_ADDRESS.into());
        }
        let mut config = Self::combine(properties, overrides)?;
        if let Some(listener) = &mut config.http.listener {
            listener.is_default = has_no_setting;
        }
        Ok(config)
    }

    /// Like [`ServerConfig::load`], but no file counts as an empty one: the node is not local.
    pub fn load_with_origins(
        file: Option<&Path>,
        overrides: Vec<ConfigOverrideWithOrigin>,
    ) -> Result<Self, ConfigError> {
        let properties = file.map(file::read).transpose()?;
        Self::combine(properties.unwrap_or_default(), overrides)
    }

    fn combine(
        properties: ServerProperties,
        overrides: Vec<ConfigOverrideWithOrigin>,
    ) -> Result<Self, ConfigError> {
        let (mut given, mut origins) = (properties.given, properties.origins);
        for setting in overrides {
            origins.set_by_option(&setting.origin, [&setting.key].into_iter());
            given.insert(setting.key, setting.value);
        }
        let written = given.clone();
        let has_effect =
            |key: &str| providers::has_effect(key) || super::tiering::is_used(&written, key);
        let unresolved = providers::resolve(&mut given, has_effect)?;
        name_node_both_ways(&mut given);
        let mut ignored = kraft::remove_zookeeper_keys(&mut given);
        ignored.extend(super::kraft_controller::keep_standalone(&mut given));
        ignored.extend(keys::remove_invalid_newer(&mut given));
        if !has_other_brokers(&given) {
            for (name, value) in zk_mode_hints::DEFAULTS {
                given.entry(name.to_owned()).or_insert(value.to_owned());
            }
        }
        let mut config = Self::from_given(given).map_err(|error| error.with_origin(&origins))?;
        if let Some(zookeeper) = &config.zookeeper {
            zookeeper.check_broker_id()?;
        }
        config.warnings.extend(unresolved);
        config.warnings.extend(ignored);
        config.warnings.extend(properties.warnings);
        config.origins = origins;
        Ok(config)
    }
}

/// `node.id` and `broker.id` are synonyms: if only one is set, the other gets its value. Without
/// either the id is 0, except in ZooKeeper mode, where the id is generated, and in KRaft mode, where it is required.
fn name_node_both_ways(given: &mut BTreeMap<String, String>) {
    let is_named = joins(given) || given.contains_key("node.id") || given.contains_key("broker.id");
    if !is_named {
        given.insert("node.id".into(), "0".into());
        if kraft::is_in_kraft_mode(given) {
            given.remove("node.id");
        }
    }
    for (one, other) in [("node.id", "broker.id"), ("broker.id", "node.id")] {
        if let Some(id) = given.get(one).cloned() {
            given.entry(other.to_owned()).or_insert(id);
        }
    }
}

fn local_defaults() -> ServerProperties {
    let pairs = LOCAL.iter().chain(&zk_mode_hints::DEFAULTS);
    ServerProperties {
        given: BTreeMap::from_iter(pairs.map(|&(name, value)| (name.into(), value.into()))),
        ..ServerProperties::default()
    }
}
