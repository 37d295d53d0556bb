//! Dynamic broker configuration: which keys can be changed at run time, and the resulting
//! configuration (KIP-226).
//!
//! In order of precedence: the settings of this broker, the default of all brokers, the file, the
//! built-in defaults. Error messages are Kafka's.

mod assignment_intervals;
mod ignored_security;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use controller::MetadataImage;
use controller::config_source::{broker_synonyms, dynamic_overrides};
use controller::elr::MIN_INSYNC_REPLICAS;
use controller::image::ConfigOverrides;
use protocol::config_key::{ConfigKey, ConfigUpdateMode};
use protocol::ids::BrokerId;

use super::describe::BrokerConfigDescriber;
use super::listeners::parse_protocol_map;
use super::{
    ConfigError, ListenerEndpoint, ServerConfig, authorizer, keys, listener_security, providers,
    warnings,
};

/// These lines belong to the logger `server`.
const LOG_TARGET: &str = "server::config::dynamic";

/// The TLS settings that can only be changed for a single listener.
const PER_LISTENER_ONLY: [&str; 10] = [
    "ssl.key.password",
    "ssl.keystore.certificate.chain",
    "ssl.keystore.key",
    "ssl.keystore.location",
    "ssl.keystore.password",
    "ssl.keystore.type",
    "ssl.truststore.certificates",
    "ssl.truststore.location",
    "ssl.truststore.password",
    "ssl.truststore.type",
];

/// The settings that make the broker fetch a URL.
const PROVIDER_URLS: [&str; 2] = [
    "sasl.oauthbearer.jwks.endpoint.url",
    "sasl.oauthbearer.token.endpoint.url",
];

/// The settings of single listeners that all brokers can share.
const CLUSTER_LEVEL_OF_LISTENERS: [&str; 3] = [
    "max.connection.creation.rate",
    "max.connections",
    "num.network.threads",
];

/// Numbers of threads, which can at most double or halve in one change.
const THREADS: [&str; 5] = [
    "background.threads",
    "num.io.threads",
    "num.network.threads",
    "num.recovery.threads.per.data.dir",
    "num.replica.fetchers",
];

/// Limits that cannot be set to 0 at run time, since no client could connect to change them back.
const CONNECTIONS: [&str; 2] = ["max.connection.creation.rate", "max.connections"];

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DynamicConfigScope {
    /// This broker.
    Broker,
    /// The default of all brokers.
    ClusterDefault,
}

impl DynamicConfigScope {
    /// The scope of a resource name; an empty one is the default of all brokers.
    pub fn of_resource(name: &str) -> DynamicConfigScope {
        match name.is_empty() {
            true => DynamicConfigScope::ClusterDefault,
            false => DynamicConfigScope::Broker,
        }
    }
}

impl ServerConfig {
    /// Applies the dynamic settings of an image as Kafka does at its start: an invalid setting is
    /// ignored; if the others are inconsistent, those of this broker are ignored, or else all.
    pub fn with_dynamic(&self, image: &MetadataImage) -> ServerConfig {
        // A KRaft controller has only the settings of its file.
        if super::kraft_controller::is_only_controller(self.values.given()) {
            return self.clone();
        }
        let (_, all) = usable_overrides(image, self.node_id);
        self.try_with_dynamic(image)
            .or_else(|_| self.merged(&[&all]))
            .unwrap_or_else(|_| self.clone())
    }

    /// Applies the dynamic settings of an image without those that are invalid. Fails if the others are
    /// inconsistent or not supported, or if an invalid one is for the TLS or SASL of a listener.
    pub fn try_with_dynamic(&self, image: &MetadataImage) -> Result<ServerConfig, ConfigError> {
        let (own, all) = usable_overrides(image, self.node_id);
        let live = match own.is_empty() && all.is_empty() {
            true => Ok(self.clone()),
            false => self.merged(&[&all, &own]),
        };
        ignored_security::check(self, image, &live.as_ref().unwrap_or(self).listeners)?;
        live
    }

    /// Fails if [`Self::with_dynamic`] ignores settings that may decide on the TLS or SASL of a listener. The
    /// settings of the file may be less strict, so a start must not fall back to them.
    pub fn check_dynamic_security(&self, image: &MetadataImage) -> Result<(), ConfigError> {
        let Err(error) = self.try_with_dynamic(image) else {
            return Ok(());
        };
        let is_security = |name: &String| {
            let first_word = find(name).and_then(|key| key.name.split('.').next());
            matches!(first_word, Some("ssl" | "sasl"))
        };
        let (own, _) = usable_overrides(image, self.node_id);
        let has_listeners =
            own.contains_key("listeners") || own.contains_key("listener.security.protocol.map");
        let is_needed = matches!(error, ConfigError::ListenerSecurity { .. })
            || (self.has_secured_listener() && (has_listeners || own.keys().any(is_security)))
            || self.would_have_secured_listener(&own);
        if is_needed { Err(error) } else { Ok(()) }
    }

    /// Whether a listener has TLS or SASL if these settings of the broker apply, or if that cannot be determined.
    fn would_have_secured_listener(&self, own: &ConfigOverrides) -> bool {
        let stored = (
            own.get("listeners"),
            own.get("listener.security.protocol.map"),
        );
        let map = match stored {
            (None, None) => return false,
            (_, Some(map)) => Some(map.clone()),
            (_, None) => self.values.text("listener.security.protocol.map"),
        };
        let Ok(protocols) = parse_protocol_map(&map.unwrap_or_default()) else {
            return true;
        };
        let stored = stored.0.iter().flat_map(|text| text.split(','));
        let stored = stored.filter_map(|it| Some(it.split_once("://")?.0.trim().to_uppercase()));
        let names = stored.chain(self.listeners.iter().map(|it| it.name.clone()));
        let mut protocols = names.filter_map(|name| protocols.get(&name));
        protocols.any(|it| it.has_tls() || it.has_sasl())
    }

    /// Logs the dynamic settings of an image that have no effect on this node, each with the reason.
    pub fn report_ignored(&self, image: &MetadataImage) {
        let (own, all) = dynamic_overrides(image, self.node_id);
        for (settings, level) in [
            (all, DynamicConfigScope::ClusterDefault),
            (own, DynamicConfigScope::Broker),
        ] {
            for (name, text) in settings.iter() {
                match check_key(name, text, level) {
                    Err(reason) => {
                        tracing::error!(target: LOG_TARGET, name, reason, "ignoring a dynamic setting")
                    }
                    Ok(()) if find(name).is_none() => {
                        tracing::warn!(target: LOG_TARGET, "{}", warnings::unknown_key(name));
                    }
                    Ok(()) => {}
                }
            }
        }
        let in_file = self.values.given().get(MIN_INSYNC_REPLICAS);
        let (_, all) = dynamic_overrides(image, self.node_id);
        if let Some((in_file, default)) = in_file.zip(all.get(MIN_INSYNC_REPLICAS))
            && image.has_elr()
            && in_file.trim() != default.trim()
        {
            tracing::warn!(
                target: LOG_TARGET,
                "min.insync.replicas={in_file} in the file has no effect: with eligible leader replicas the cluster's \
                 default of {default} applies. Change it with `chiplog configs --alter --broker-defaults \
                 --add-config min.insync.replicas={in_file}`"
            );
        }
        for (name, reason) in self.undecodable_passwords(image) {
            tracing::error!(target: LOG_TARGET, name, reason, "ignoring a password that cannot be decrypted");
        }
        match self.try_with_dynamic(image) {
            Ok(next) => {
                let all = listener_security::warnings(&next.values, &next.listeners);
                for warning in all.iter().filter(|it| !self.warnings.contains(it)) {
                    tracing::warn!(target: LOG_TARGET, "{warning}");
                }
            }
            Err(error) => {
                tracing::error!(target: LOG_TARGET, %error, "the dynamic settings of this broker cannot be applied");
            }
        }
    }

    /// Checks the complete dynamic settings of a scope. The error is the message for the client.
    pub fn check_dynamic(
        &self,
        image: &MetadataImage,
        level: DynamicConfigScope,
        settings: &ConfigOverrides,
    ) -> Result<(), String> {
        check_keys(settings, level)?;
        let stored = match (level, dynamic_overrides(image, self.node_id)) {
            (DynamicConfigScope::Broker, (own, _)) => own,
            (DynamicConfigScope::ClusterDefault, (_, all)) => all,
        };
        check_urls(settings, &stored)?;
        assignment_intervals::check(self, settings, &stored)?;
        if self.authorizer.is_some() {
            authorizer::check_dynamic(settings, &stored)?;
        }
        if let Some(codec) = &self.password_codec {
            codec.check(settings, &stored, level)?;
        }
        let (own, all) = usable_overrides(image, self.node_id);
        let layers: [&ConfigOverrides; 2] = match level {
            DynamicConfigScope::Broker => [&all, settings],
            DynamicConfigScope::ClusterDefault => [settings, &own],
        };
        let next = self.merged(&layers).map_err(|error| match error {
            ConfigError::Rejected(reason) => format!("requirement failed: {reason}"),
            other => other.to_string(),
        })?;
        check_steps(&self.with_dynamic(image), &next).map_err(|reason| {
            format!(
                "Invalid value org.apache.kafka.common.config.ConfigException: {reason} \
                 for configuration Invalid dynamic configuration"
            )
        })
    }

    /// Applies layers of settings above those of the file; later layers take precedence.
    fn merged(&self, layers: &[&ConfigOverrides]) -> Result<ServerConfig, ConfigError> {
        let mut given: BTreeMap<String, String> = self.values.given().clone();
        for (name, text) in layers.iter().flat_map(|layer| self.clear_passwords(layer)) {
            if authorizer::is_authorizer_key(&name)
                || super::tiering::is_read_only(self.values.given(), &name)
            {
                continue;
            }
            // A synonym with another unit would take precedence over this setting.
            for synonym in broker_synonyms(&name) {
                given.remove(synonym);
            }
            let text = assignment_intervals::clamped(self, &name, text);
            given.insert(name, text);
        }
        providers::check_dynamic(self.values.given(), &given)?;
        Self::from_given(given)
    }
}

/// Returns the row of a key that can be set at run time, including keys that are not allowed in the
/// file.
pub fn find(name: &str) -> Option<&'static ConfigKey> {
    keys::find(name).or_else(|| keys::find_dynamic_only(name))
}

/// The dynamic settings of a broker and the default of all brokers, without those that Kafka ignores. Tools
/// that write to ZooKeeper store them unchecked.
pub(super) fn usable_overrides(
    image: &MetadataImage,
    broker: BrokerId,
) -> (Arc<ConfigOverrides>, Arc<ConfigOverrides>) {
    let (own, all) = dynamic_overrides(image, broker);
    let usable = |mut settings: Arc<ConfigOverrides>, level| {
        let is_usable = |name: &str, text: &str| check_key(name, text, level).is_ok();
        if !settings.iter().all(|(name, text)| is_usable(name, text)) {
            Arc::make_mut(&mut settings).retain(|name, text| is_usable(name, text));
        }
        settings
    };
    (
        usable(own, DynamicConfigScope::Broker),
        usable(all, DynamicConfigScope::ClusterDefault),
    )
}

fn check_key(name: &str, text: &str, level: DynamicConfigScope) -> Result<(), String> {
    check_keys(&[(name.to_owned(), text.to_owned())].into(), level)
}

/// Rejects a new URL of an identity provider: a client must not make the broker send requests, or its
/// credentials, to an address of the client's choice (CVE-2025-27817).
fn check_urls(settings: &ConfigOverrides, stored: &ConfigOverrides) -> Result<(), String> {
    let is_url = |name: &str| find(name).is_some_and(|key| PROVIDER_URLS.contains(&key.name));
    let mut all = settings.iter();
    match all.find(|(name, text)| stored.get(*name) != Some(text) && is_url(name)) {
        Some((name, _)) => Err(format!(
            "{name} cannot be set at run time: set it in the broker's file"
        )),
        None => Ok(()),
    }
}

/// Checks each setting separately.
pub fn check_keys(settings: &ConfigOverrides, level: DynamicConfigScope) -> Result<(), String> {
    // Kafka's messages include the class of a Scala collection.
    let reject = |text: &str, set: &str, which: &dyn Fn(&str) -> bool| {
        let names = settings.keys().map(String::as_str);
        let names: Vec<&str> = names.filter(|name| which(name)).collect();
        match names.is_empty() {
            true => Ok(()),
            false => Err(format!("{text}: {set}({})", names.join(", "))),
        }
    };
    let update = |name: &str| find(name).map(|key| key.update);
    // As in Kafka, a listener that is added at run time may have any setting. Without its callback handler
    // or its mapping rules it would accept other users.
    reject("Cannot update these configs dynamically", "Set", &|name| {
        update(name) == Some(ConfigUpdateMode::ReadOnly) && !name.starts_with("listener.name.")
    })?;
    reject(
        "These security configs can be dynamically updated only per-listener using the listener prefix",
        "HashSet",
        &|name| PER_LISTENER_ONLY.contains(&name),
    )?;
    for (name, text) in settings {
        if let Some(key) = find(name) {
            key.parse(text).map_err(|invalid| invalid.message)?;
        }
    }
    if level == DynamicConfigScope::ClusterDefault {
        reject(
            "Cannot update these configs at default cluster level, broker id must be specified",
            "Set",
            &|name| {
                let of_listener = name.strip_prefix("listener.name.");
                match of_listener.and_then(|rest| rest.split_once('.')) {
                    Some((_, base)) => !CLUSTER_LEVEL_OF_LISTENERS.contains(&base),
                    None => update(name) == Some(ConfigUpdateMode::PerBroker),
                }
            },
        )?;
    }
    Ok(())
}

/// Checks the change from one configuration to another.
fn check_steps(now: &ServerConfig, next: &ServerConfig) -> Result<(), String> {
    check_listeners(now, next)?;
    let retention = |config| {
        controller::tiered::check_defaults(
            &BrokerConfigDescriber::new(config, &MetadataImage::default()).sources(),
        )
    };
    if next.tiering.is_some() && retention(now).is_ok() {
        retention(next)?;
    }
    for (name, text) in next.values.given() {
        let key = keys::find(name).filter(|key| CONNECTIONS.contains(&key.name));
        let is_new = now.values.given().get(name) != Some(text);
        if let Some(key) = key.filter(|_| is_new && next.values.whole(name) == 0) {
            return Err(format!("Invalid {} 0", key.name));
        }
    }
    if now.values.words("metric.reporters") != next.values.words("metric.reporters") {
        return Err(
            "Validation of dynamic config update of Set(metric.reporters) failed with class \
             class kafka.server.DynamicMetricsReporters"
                .to_owned(),
        );
    }
    for name in THREADS {
        check_threads(name, now.values.whole(name), next.values.whole(name))?;
    }
    let (before, after) = (now.log_cleaner_threads, next.log_cleaner_threads);
    let change = match after {
        0 => return Err("Log cleaner threads should be at least 1".to_owned()),
        _ if after < before / 2 => "reduced to less than half",
        _ if after > before * 2 => "increased to more than double",
        _ => return Ok(()),
    };
    Err(format!(
        "Log cleaner threads cannot be {change} the current value {before}"
    ))
}

/// Checks changes of listeners. The advertised ones of a standalone node cannot change, as with
/// KRaft.
fn check_listeners(now: &ServerConfig, next: &ServerConfig) -> Result<(), String> {
    for listener in &next.listeners {
        let name = &listener.name;
        let was = now.listeners.iter().find(|was| was.name == *name);
        if was.is_some_and(|was| was.protocol != listener.protocol) {
            return Err(format!(
                "Security protocol cannot be updated for existing listener ListenerName({name})"
            ));
        }
        let security = now.listener_security.get(name);
        if security.is_some_and(|was| !was.differs_only_in_stores(&next.listener_security[name])) {
            return Err(format!(
                "Configs cannot be updated dynamically for existing listener ListenerName({name}), \
                 restart broker or create a new listener for update"
            ));
        }
    }
    let advertised = |config: &ServerConfig| -> BTreeSet<String> {
        let listeners = config.advertised_listeners.iter();
        listeners.map(ListenerEndpoint::to_string).collect()
    };
    match now.zookeeper.is_some() || advertised(now) == advertised(next) {
        true => Ok(()),
        false => Err(
            "Advertised listeners cannot be altered when using a Raft-based metadata quorum."
                .to_owned(),
        ),
    }
}

fn check_threads(name: &str, now: i64, next: i64) -> Result<(), String> {
    let bound = match next {
        _ if next == now => return Ok(()),
        ..=0 => "value should be at least 1".to_owned(),
        _ if next < now / 2 => format!("value should be at least half the current value {now}"),
        _ if next > now * 2 => {
            format!("value should not be greater than double the current value {now}")
        }
        _ => return Ok(()),
    };
    Err(format!(
        "Dynamic thread count update validation failed for {name}={next}, {bound}"
    ))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::describe::BrokerConfigDescriber;
    use crate::topic_log::topic_settings;
    use controller::MetadataRecord;
    use controller::image::ConfigResourceType;
    use controller::record::ConfigRecord;

    fn config() -> ServerConfig {
        ServerConfig::local([("log.retention.hours", "2")]).unwrap()
    }

    fn image(settings: &[(&'static str, &'static str, &'static str)]) -> MetadataImage {
        let mut image = MetadataImage::new("c");
        for (broker, name, value) in settings {
            let record = MetadataRecord::Config(ConfigRecord {
                resource_type: ConfigResourceType::Broker as i8,
                resource_name: (*broker).into(),
                name: (*name).into(),
                value: Some((*value).into()),
            });
            image.apply(&record).unwrap();
        }
        image
    }

    #[test]
    fn an_assignment_interval_changes_within_its_bounds() {
        let file = [("group.share.min.assignment.interval.ms", "500")];
        let (config, none) = (ServerConfig::local(file).unwrap(), ConfigOverrides::new());
        let check = |kind: &str, value: &str| {
            let key = format!("group.{kind}.assignment.interval.ms");
            let settings = [(key, value.to_owned())].into();
            config.check_dynamic(&image(&[]), DynamicConfigScope::ClusterDefault, &settings)
        };
        for kind in ["consumer", "share", "streams"] {
            assert_eq!(check(kind, "15000"), Ok(()));
            let bound = format!("group.{kind}.max.assignment.interval.ms");
            assert!(check(kind, "15001").unwrap_err().ends_with(&bound));
        }
        assert!(check("share", "499").is_err());
        let stored = image(&[("", "group.share.assignment.interval.ms", "7")]);
        let share = config.with_dynamic(&stored).groups.share;
        assert_eq!(share.assignment_interval.value(&none), 500);
    }

    #[test]
    fn a_timeout_of_tiered_storage_changes_but_not_its_store() {
        let file = [
            ("remote.log.storage.system.enable", "true"),
            ("rsm.config.storage.root", "/srv"),
        ];
        let dynamic = [
            ("remote.list.offsets.request.timeout.ms", "7"),
            ("rsm.config.key.prefix", "p"),
        ];
        let dynamic =
            ConfigOverrides::from_iter(dynamic.map(|(key, value)| (key.into(), value.into())));
        let live = ServerConfig::local(file).unwrap().merged(&[&dynamic]);
        let tiering = live.unwrap().tiering.unwrap();
        assert_eq!(
            (
                tiering.list_offsets_timeout.as_millis(),
                &*tiering.store.prefix
            ),
            (7, "")
        );
    }

    #[test]
    fn broker_settings_take_precedence_and_invalid_ones_are_ignored() {
        let image = image(&[
            ("", "log.cleaner.backoff.ms", "1"),
            ("", "log.cleaner.threads", "2"),
            ("0", "log.cleaner.threads", "3"),
            ("1", "log.cleaner.backoff.ms", "7"),
            ("0", "log.retention.ms", "60000"),
            ("0", "max.connections", "many"),
            ("0", "log.dirs", "/elsewhere"),
        ]);
        let live = config().with_dynamic(&image);
        assert_eq!(live.log_cleaner_threads, 3);
        assert_eq!(live.log_cleaner_backoff.as_millis(), 1);
        assert_eq!(live.values.whole("log.retention.ms"), 60_000);
        assert_eq!(live.connections, config().connections);
        assert_eq!(live.log_dirs, config().log_dirs);
    }

    #[test]
    fn ignored_settings_leave_topics_the_defaults_of_the_file() {
        let config = ServerConfig::local([("log.retention.ms", "-1")]).unwrap();
        for setting in [
            ("", "log.retention.hours", "1"),
            ("0", "log.retention.ms", "a week"),
        ] {
            let broker = BrokerConfigDescriber::new(&config, &image(&[setting]));
            let topic = topic_settings(&broker, &ConfigOverrides::new());
            assert_eq!(topic.log.retention_ms_max, None, "{setting:?}");
        }
    }

    #[test]
    fn inconsistent_settings_of_the_broker_leave_the_default_of_all() {
        let image = image(&[
            ("", "log.cleaner.threads", "2"),
            ("0", "advertised.listeners", "OTHER://a:1"),
        ]);
        assert!(config().try_with_dynamic(&image).is_err());
        assert_eq!(config().with_dynamic(&image).log_cleaner_threads, 2);
    }

    #[test]
    fn inconsistent_settings_are_not_ignored_if_they_secure_a_listener() {
        let inconsistent = ("0", "advertised.listeners", "OTHER://a:1");
        let listeners = ("0", "listeners", "PLAINTEXT://:1,SSL://:2");
        let client_auth = ("0", "listener.name.ssl.ssl.client.auth", "required");
        let with_store = ServerConfig::local([
            ("ssl.keystore.type", "PEM"),
            ("ssl.keystore.location", "/keys"),
        ]);
        let with_store = with_store.unwrap();
        let secured = ServerConfig::local([
            ("listeners", "PLAINTEXT://a:1,SSL://a:2"),
            ("ssl.keystore.type", "PEM"),
            ("ssl.keystore.location", "/keys"),
            ("config.providers", "file"),
        ]);
        let secured = secured.unwrap();
        let password = ("0", "listener.name.ssl.ssl.key.password", "${file:a}");
        let plain_listeners = ("0", "listeners", "PLAINTEXT://:1");
        let protocols = ("0", "listener.security.protocol.map", "PLAINTEXT:SSL");
        for (file, settings, is_accepted) in [
            (&config(), &[inconsistent][..], true),
            (&config(), &[inconsistent, client_auth], true),
            (&secured, &[inconsistent], true),
            (&secured, &[inconsistent, client_auth], false),
            (&secured, &[inconsistent, plain_listeners], false),
            (&secured, &[password], false),
            (&with_store, &[inconsistent, plain_listeners], true),
            (&with_store, &[inconsistent, protocols], false),
            (&with_store, &[inconsistent], true),
            (&with_store, &[inconsistent, listeners], false),
            (&with_store, &[client_auth], true),
        ] {
            let checked = file.check_dynamic_security(&image(settings));
            assert_eq!(checked.is_ok(), is_accepted, "{settings:?}");
        }
    }

    #[test]
    fn a_secured_listener_does_not_open_without_a_stored_setting() {
        let with_listeners = |listeners| {
            let file = ServerConfig::local([
                ("listeners", listeners),
                ("advertised.listeners", "PLAINTEXT://a:1"),
                ("ssl.keystore.type", "PEM"),
                ("ssl.keystore.location", "/keys"),
            ]);
            file.unwrap()
        };
        let both = "PLAINTEXT://a:1,SSL://a:2";
        let (plain, secured) = (with_listeners("PLAINTEXT://a:1"), with_listeners(both));
        let misspelled = ("0", "listener.name.ssl.ssl.client.auth", "require");
        let of_another = ("0", "listener.name.b.ssl.client.auth", "require");
        let of_all = ("", "ssl.client.auth", "required");
        let added = ("0", "listeners", both);
        let inconsistent = ("0", "advertised.listeners", "OTHER://a:1");
        for (file, settings, is_accepted) in [
            (&secured, &[misspelled][..], false),
            (&secured, &[misspelled, inconsistent], false),
            (&secured, &[of_all], false),
            (&secured, &[of_another, ("0", "max.connections", "x")], true),
            (&plain, &[misspelled, of_all], true),
            (&plain, &[added], true),
            (&plain, &[added, misspelled], false),
        ] {
            let image = image(settings);
            let at_start = file.check_dynamic_security(&image).is_ok();
            let at_run_time = file.try_with_dynamic(&image).is_ok();
            assert_eq!([at_start, at_run_time], [is_accepted; 2], "{settings:?}");
        }
    }

    #[test]
    fn members_change_their_addresses_and_need_a_secret_for_passwords() {
        let member = ServerConfig::local([("zookeeper.connect", "a:1"), ("broker.id", "0")]);
        let member = member.unwrap();
        let password = "listener.name.plaintext.ssl.key.password";
        let by_kafka = image(&[("0", password, "encrypted")]);
        let check = |name: &str, value: &str| {
            let settings = ConfigOverrides::from([(name.to_owned(), value.to_owned())]);
            member.check_dynamic(&by_kafka, DynamicConfigScope::Broker, &settings)
        };
        assert_eq!(check("advertised.listeners", "PLAINTEXT://b:1"), Ok(()));
        assert_eq!(check(password, "encrypted"), Ok(()));
        assert!(check(password, "new").unwrap_err().contains("encrypt"));
    }

    #[test]
    fn stored_settings_of_listeners_apply_but_clients_set_no_urls() {
        let url = "listener.name.a.oauthbearer.sasl.oauthbearer.jwks.endpoint.url";
        let class = "listener.name.a.oauthbearer.sasl.server.callback.handler.class";
        let stored = image(&[("0", url, "file:/a"), ("0", class, "Handler")]);
        let live = config().with_dynamic(&stored);
        assert!(live.values.is_given(url) && live.values.is_given(class));
        let check = |value: &str| {
            let settings = ConfigOverrides::from([(url.to_owned(), value.to_owned())]);
            config().check_dynamic(&stored, DynamicConfigScope::Broker, &settings)
        };
        assert_eq!(check("file:/a"), Ok(()));
        assert!(check("file:/b").unwrap_err().contains("the broker's file"));
    }

    /// Checks a request that adds the listener `NEW` with all mechanisms. `~` is the prefix of its keys.
    fn check_new_listener(more: &[(&str, &str)]) -> Result<(), String> {
        let module =
            |class| format!("org.apache.kafka.common.security.{class}LoginModule required;");
        let settings = [
            ("listeners", "PLAINTEXT://a:1,NEW://a:2"),
            (
                "listener.security.protocol.map",
                "PLAINTEXT:PLAINTEXT,NEW:SASL_SSL",
            ),
            ("~ssl.keystore.type", "PEM"),
            ("~ssl.keystore.location", "/keys"),
            (
                "~sasl.enabled.mechanisms",
                "PLAIN,SCRAM-SHA-256,OAUTHBEARER",
            ),
            ("~plain.sasl.jaas.config", &module("plain.Plain")),
            (
                "~oauthbearer.sasl.jaas.config",
                &module("oauthbearer.OAuthBearer"),
            ),
        ];
        let settings = settings.iter().chain(more);
        let settings = settings
            .map(|(key, value)| (key.replace('~', "listener.name.new."), (*value).to_owned()));
        let file = ServerConfig::local([
            ("listeners", "PLAINTEXT://a:1"),
            ("advertised.listeners", "PLAINTEXT://a:1"),
        ]);
        file.unwrap()
            .check_dynamic(&image(&[]), DynamicConfigScope::Broker, &settings.collect())
    }

    #[test]
    fn clients_cannot_name_code_to_run() {
        assert_eq!(check_new_listener(&[]), Ok(()));
        let assert_rejected = |key: &str, value: &str| {
            let error = check_new_listener(&[(key, value)]).expect_err(key);
            assert!(
                error.contains(key.trim_start_matches('~')),
                "{key}: {error}"
            );
        };
        for mechanism in ["plain", "scram-sha-256", "oauthbearer"] {
            for module in ["Jndi", "Ldap"] {
                let entry = format!("com.sun.security.auth.module.{module}LoginModule required;");
                assert_rejected(&format!("~{mechanism}.sasl.jaas.config"), &entry);
            }
            let login_class = format!("~{mechanism}.sasl.login.class");
            assert_rejected(&login_class, "com.example.Code");
            let handler = format!("~{mechanism}.sasl.server.callback.handler.class");
            let error = check_new_listener(&[(&handler, "com.example.Code")]).unwrap_err();
            assert!(error.contains("Java classes cannot be loaded"), "{error}");
        }
        for key in [
            "~plain.sasl.login.callback.handler.class",
            "~principal.builder.class",
            "~ssl.engine.factory.class",
            "~ssl.provider",
            "alter.config.policy.class.name",
            "authorizer.class.name",
            "client.quota.callback.class",
            "metric.reporters",
            "security.providers",
        ] {
            let checked = check_new_listener(&[(key, "com.example.Code")]);
            assert!(checked.is_err(), "{key}");
        }
    }

    #[test]
    fn clients_cannot_name_urls_or_config_providers() {
        for url in ["jwks", "token"].map(|it| format!("sasl.oauthbearer.{it}.endpoint.url")) {
            for prefix in ["", "~", "~oauthbearer.", "listener.name.a.b.c.oauthbearer."] {
                let key = format!("{prefix}{url}");
                let error = check_new_listener(&[(&key, "file:/a")]).unwrap_err();
                let is_refused = error.contains("at run time") || error.contains("dynamically");
                assert!(is_refused && error.contains(&url), "{error}");
            }
        }
        let reference = ("~ssl.key.password", "${file:/a:key}");
        let error = check_new_listener(&[("config.providers", "file"), reference]).unwrap_err();
        assert!(error.contains("config.providers"), "{error}");
    }

    #[test]
    fn errors_match_kafka() {
        let nothing = image(&[]);
        let check = |level, name: &str, value: &str| {
            let settings = ConfigOverrides::from([(name.to_owned(), value.to_owned())]);
            config().check_dynamic(&nothing, level, &settings)
        };
        let broker = DynamicConfigScope::Broker;
        for (name, value) in [
            ("log.retention.ms", "1000"),
            ("leader.replication.throttled.rate", "1000"),
            ("of.a.plugin", "x"),
            ("num.io.threads", "16"),
            ("listener.name.internal.ssl.keystore.location", "/k"),
        ] {
            assert_eq!(check(broker, name, value), Ok(()), "{name}");
        }
        let rejected = |level, name, value| check(level, name, value).unwrap_err();
        assert_eq!(
            rejected(broker, "log.dirs", "/x"),
            "Cannot update these configs dynamically: Set(log.dirs)"
        );
        assert_eq!(
            rejected(broker, "ssl.keystore.location", "/x"),
            "These security configs can be dynamically updated only per-listener using the \
             listener prefix: HashSet(ssl.keystore.location)"
        );
        assert_eq!(
            rejected(broker, "log.retention.ms", "x"),
            "Invalid value x for configuration log.retention.ms: Not a number of type LONG"
        );
        assert_eq!(
            rejected(
                DynamicConfigScope::ClusterDefault,
                "listeners",
                "PLAINTEXT://:1"
            ),
            "Cannot update these configs at default cluster level, broker id must be specified: \
             Set(listeners)"
        );
        assert_eq!(
            rejected(broker, "num.io.threads", "17"),
            "Invalid value org.apache.kafka.common.config.ConfigException: Dynamic thread count \
             update validation failed for num.io.threads=17, value should not be greater than \
             double the current value 8 for configuration Invalid dynamic configuration"
        );
        for name in ["max.connections", "listener.name.plaintext.max.connections"] {
            assert_eq!(
                rejected(broker, name, "0"),
                "Invalid value org.apache.kafka.common.config.ConfigException: Invalid \
                 max.connections 0 for configuration Invalid dynamic configuration"
            );
        }
        assert_eq!(
            rejected(broker, "log.retention.ms", "0"),
            "requirement failed: log.retention.ms must be unlimited (-1) or, greater than or \
             equal to 1"
        );
        let expected = "Invalid value org.apache.kafka.common.config.ConfigException: Advertised \
                    listeners cannot be altered when using a Raft-based metadata quorum. for \
                    configuration Invalid dynamic configuration";
        assert_eq!(
            rejected(broker, "listeners", "PLAINTEXT://127.0.0.1:1"),
            expected
        );
        assert_eq!(
            rejected(broker, "advertised.listeners", "PLAINTEXT://elsewhere:1"),
            expected
        );
    }
}
