//! Describes the broker configuration for DescribeConfigs: effective values, their sources and
//! synonyms. Passwords are never included.

use std::collections::BTreeSet;
use std::sync::Arc;

use controller::MetadataImage;
use controller::config_source::{
    BrokerConfigSources, ConfigEntry, ConfigKeyDoc, ConfigSource, broker_synonyms, value_text,
};
use controller::image::ConfigOverrides;
use protocol::config_key::{ConfigKey, ConfigUpdateMode, ConfigValue};

use super::{ServerConfig, dynamic, keys};

/// The configuration of this node with the dynamic settings of an image.
pub struct BrokerConfigDescriber<'a> {
    config: &'a ServerConfig,
    own: Arc<ConfigOverrides>,
    all: Arc<ConfigOverrides>,
    has_defaults_of_kafka_4: bool,
}

/// The row of a key, unless that is the setting of a single listener.
fn general_key(name: &str) -> Option<&'static ConfigKey> {
    keys::find(name).filter(|key| key.name == name)
}

fn default_of(name: &str) -> Option<&'static str> {
    general_key(name)?.default
}

fn default_of_kafka_4(name: &str) -> Option<&'static str> {
    keys::default_in_kafka_4(name).or_else(|| default_of(name))
}

impl<'a> BrokerConfigDescriber<'a> {
    /// Combines the configuration with the dynamic settings of an image.
    pub fn new(config: &'a ServerConfig, image: &MetadataImage) -> Self {
        let (own, all) = dynamic::usable_overrides(image, config.node_id);
        // Brokers must agree on what they accept, whatever their program. A standalone node keeps accepting all.
        let has_defaults_of_kafka_4 = config.kraft.is_some() && image.has_defaults_of_kafka_4();
        Self {
            config,
            own,
            all,
            has_defaults_of_kafka_4,
        }
    }

    /// The sources of settings, for decisions about topics.
    pub fn sources(&self) -> BrokerConfigSources<'_> {
        BrokerConfigSources {
            dynamic_broker: &self.own,
            dynamic_default: &self.all,
            fixed: self.config.values.given(),
            default: match self.has_defaults_of_kafka_4 {
                true => &default_of_kafka_4,
                false => &default_of,
            },
        }
    }

    /// The configuration without dynamic settings.
    pub fn fixed(&self) -> &ServerConfig {
        self.config
    }

    /// The effective value of a key without synonyms.
    pub fn value(&self, name: &str) -> ConfigValue {
        let key = keys::find(name).unwrap_or_else(|| panic!("no table has the key {name}"));
        let in_place = |place: &ConfigOverrides| key.parse(place.get(name)?).ok();
        let dynamic = in_place(&self.own).or_else(|| in_place(&self.all));
        dynamic.unwrap_or_else(|| self.config.values.value(name))
    }

    /// Describes every key of this node, by name; `live` is the effective configuration.
    pub fn describe_broker(&self, live: &ServerConfig) -> Vec<ConfigEntry> {
        let known = keys::all().iter().map(|key| key.name);
        let shown = known.filter(|name| !keys::is_hidden(name));
        let places = [&*self.own, &*self.all, self.config.values.given()];
        let given = places.into_iter().flatten().map(|(name, _)| &**name);
        let names: BTreeSet<&str> = shown.chain(given).collect();
        let entry = |name| {
            let mut entry = self.entry(name, shown_value(live, name));
            let is_default = self.has_defaults_of_kafka_4 && entry.source == ConfigSource::Default;
            if let Some(default) = keys::default_in_kafka_4(name).filter(|_| is_default) {
                entry.value = Some(default.to_owned());
            }
            entry
        };
        names.into_iter().map(entry).collect()
    }

    /// Describes the dynamic default of all brokers.
    pub fn describe_cluster_default(&self) -> Vec<ConfigEntry> {
        let entries = self.all.iter().map(|(name, value)| {
            let mut entry = self.entry(name, Some(value.clone()));
            let synonyms = &mut entry.synonyms;
            synonyms.retain(|each| each.source == ConfigSource::DynamicDefaultBroker);
            let first = synonyms.first();
            entry.source = first.map_or(ConfigSource::Default, |first| first.source);
            entry
        });
        entries.collect()
    }

    fn entry(&self, name: &str, value: Option<String>) -> ConfigEntry {
        let replaced = replaced_by(name);
        let key = replaced.map_or(dynamic::find(name), dynamic::find);
        // An unknown key may be a password.
        let sensitive = key.is_none_or(|key| key.is_sensitive());
        let names = match replaced {
            Some(replaced) => vec![name, replaced],
            None => broker_synonyms(name),
        };
        let synonyms = self.sources().synonyms(name, &names, sensitive);
        // As in Kafka, settings of a single listener are described without details.
        let file_key = general_key(name);
        ConfigEntry {
            name: name.into(),
            value: value.filter(|_| !sensitive),
            source: synonyms
                .first()
                .map_or(ConfigSource::Default, |first| first.source),
            read_only: file_key.is_none_or(|key| key.update == ConfigUpdateMode::ReadOnly),
            sensitive,
            synonyms,
            kind: key.map(|key| key.kind),
            doc: file_key.map_or(ConfigKeyDoc::Unknown, |key| ConfigKeyDoc::Text(key.doc)),
        }
    }
}

/// Returns the general setting that a listener's own setting replaces.
fn replaced_by(name: &str) -> Option<&str> {
    const OF_MECHANISMS: [&str; 5] = [
        "sasl.jaas.config",
        "sasl.login.callback.handler.class",
        "sasl.login.class",
        "sasl.server.callback.handler.class",
        "connections.max.reauth.ms",
    ];
    let (_, rest) = name.strip_prefix("listener.name.")?.split_once('.')?;
    let of_mechanism = OF_MECHANISMS.into_iter().find(|key| rest.ends_with(key));
    Some(of_mechanism.unwrap_or(rest))
}

/// The effective value of a key, as DescribeConfigs returns it.
fn shown_value(live: &ServerConfig, name: &str) -> Option<String> {
    match general_key(name) {
        Some(_) => value_text(&live.values.value(name)),
        None => Some(live.values.given().get(name)?.trim().to_owned()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn passwords_and_unknown_keys_are_not_shown() {
        let given = [
            ("ssl.key.password", "secret"),
            ("my.plugin.token", "secret"),
        ];
        let config = ServerConfig::local(given).unwrap();
        let entries =
            BrokerConfigDescriber::new(&config, &MetadataImage::new("c")).describe_broker(&config);
        for entry in &entries {
            assert_ne!(entry.value.as_deref(), Some("secret"), "{}", entry.name);
            assert!(
                entry
                    .synonyms
                    .iter()
                    .all(|each| each.value.as_deref() != Some("secret"))
            );
        }
        assert!(
            entries
                .iter()
                .any(|entry| entry.name == "my.plugin.token" && entry.sensitive)
        );
    }

    #[test]
    fn sources_and_synonyms() {
        let config = ServerConfig::local([("log.retention.hours", "2")]).unwrap();
        let entries =
            BrokerConfigDescriber::new(&config, &MetadataImage::new("c")).describe_broker(&config);
        let find = |name: &str| entries.iter().find(|entry| entry.name == name).unwrap();
        let hours = find("log.retention.hours");
        assert_eq!(
            (hours.value.as_deref(), hours.source),
            (Some("2"), ConfigSource::StaticBroker)
        );
        assert!(hours.read_only && !find("log.retention.ms").read_only);
        assert_eq!(hours.synonyms.len(), 2);
        assert_eq!(find("log.retention.bytes").source, ConfigSource::Default);
        assert!(
            !entries
                .iter()
                .any(|entry| entry.name == "log.initial.task.delay.ms")
        );
    }
}
