//! Creates a validated [`ServerConfig`] from the given settings.
//!
//! If ignoring an unsupported feature would be unsafe, the node does not start (`unsupported_features`).

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use std::time::Duration;

use engine::journal;
use protocol::config_key::{ConfigValue, InvalidConfig};
use protocol::ids::{BrokerId, Uuid};
use security::properties_file::ConfigKeySourceLocations;

use super::audit::AuditSettings;
use super::connections::ConnectionLimitSettings;
use super::coordinators::{self, ConsumerGroupAndOffsetSettings, TransactionSettings};
use super::delegation_tokens::DelegationTokenSettings;
use super::http::HttpPortSettings;
use super::kraft_controller::{advertised_by_controller, is_only_controller};
use super::listener_security;
use super::listeners::{self, ListenerEndpoint, SecurityProtocol, comma_separated};
use super::stored_passwords::DynamicConfigPasswordCodec;
use super::{
    AuthorizerSettings, BatchValidationLevel, KraftBrokerSettings, MetadataLogSettings,
    QuotaWindowDurations, ReplicationSettings, ServerConfig, ShardPinningMode,
    ValidatedConfigValues, ZkControllerSettings, ZooKeeperSettings, cluster_id, keys, kraft,
    replication, unapplied_security, unsupported_features, warnings,
};

/// Why the configuration is invalid, in one line.
#[derive(Debug, thiserror::Error)]
pub enum ConfigError {
    /// The file cannot be read.
    #[error("cannot read {path}: {source}")]
    Read {
        /// The path of the properties file.
        path: PathBuf,
        /// The error of the operating system.
        source: std::io::Error,
    },
    /// The file is not a properties file.
    #[error("cannot read {path}: {reason}")]
    Syntax {
        /// The path of the file that could not be parsed.
        path: PathBuf,
        /// What the parser found to be wrong.
        reason: String,
    },
    /// A value is not allowed.
    #[error(transparent)]
    Value(#[from] InvalidConfig),
    /// Values are inconsistent or need an unsupported feature.
    #[error("{0}")]
    Rejected(String),
    /// The TLS or SASL settings of a listener cannot be used.
    #[error("listener {listener}: {reason}")]
    ListenerSecurity {
        /// The name of the listener.
        listener: String,
        /// The key, without the listener's prefix, and the cause.
        reason: String,
    },
}

impl ServerConfig {
    /// The same configuration with the id that a broker got in ZooKeeper mode.
    pub fn with_broker_id(&self, id: BrokerId) -> Self {
        let mut given = self.values.given().clone();
        for name in ["node.id", "broker.id"] {
            given.insert(name.to_owned(), id.to_string());
        }
        let config = Self::from_given(given).expect("only the id changes");
        Self {
            warnings: self.warnings.clone(),
            origins: self.origins.clone(),
            ..config
        }
    }

    /// Whether the node is a broker or a controller of a KRaft quorum.
    pub fn is_in_kraft_mode(&self) -> bool {
        self.kraft.is_some()
    }

    /// `log.dirs`, and `metadata.log.dir` if the node uses it and it is not among them.
    pub fn directories_in_use(&self) -> impl Iterator<Item = &PathBuf> {
        let is_own = |path: &&PathBuf| self.zookeeper.is_none() && !self.log_dirs.contains(path);
        let of_metadata = self.metadata_log_dir.as_ref().filter(is_own);
        self.log_dirs.iter().chain(of_metadata)
    }

    /// Whether `authorizer.class.name` is set.
    pub fn has_authorizer(&self) -> bool {
        self.authorizer.is_some()
    }

    /// Whether a listener has TLS or SASL.
    pub fn has_secured_listener(&self) -> bool {
        let mut protocols = self.listeners.iter().map(|it| it.protocol);
        protocols.any(|it| it.has_tls() || it.has_sasl())
    }

    /// The configuration of a node without a file.
    pub fn local<'a>(
        overrides: impl IntoIterator<Item = (&'a str, &'a str)>,
    ) -> Result<Self, ConfigError> {
        let owned = |(name, value): (&str, &str)| (name.to_owned(), value.to_owned());
        Self::load(None, overrides.into_iter().map(owned))
    }

    /// Validates all settings.
    pub(super) fn from_given(given: BTreeMap<String, String>) -> Result<Self, ConfigError> {
        let values = ValidatedConfigValues::new(given, keys::find)?;
        unsupported_features::check(&values)?;
        check_together(&values)?;
        let kraft = KraftBrokerSettings::of(&values)?;
        let (listeners, advertised) = read_listeners(&values)?;
        let inter_broker = match &kraft {
            Some(kraft) if is_only_controller(values.given()) => kraft.controller_listener.clone(),
            _ => inter_broker_listener(&values, &advertised)?,
        };
        if has_other_brokers(values.given()) {
            check_broker_of_cluster(&values, &advertised)?;
        }
        let connections = ConnectionLimitSettings::of(&values, &listeners, &inter_broker)?;
        let replication = ReplicationSettings::of(&values, inter_broker);
        let config = build(values, listeners, advertised, connections, replication)?;
        Ok(Self { kraft, ..config })
    }
}

/// Whether the node joins a ZooKeeper cluster.
pub(super) fn joins(given: &BTreeMap<String, String>) -> bool {
    let servers = given.get("zookeeper.connect");
    servers.is_some_and(|servers| !servers.trim().is_empty())
}

/// Whether the node is a broker of a cluster, with ZooKeeper or with KRaft controllers.
pub(super) fn has_other_brokers(given: &BTreeMap<String, String>) -> bool {
    joins(given) || kraft::is_in_kraft_mode(given)
}

/// An error with this text.
pub(super) fn reject<T>(text: impl Into<String>) -> Result<T, ConfigError> {
    Err(ConfigError::Rejected(text.into()))
}

/// Checks the rules between keys, as Kafka does at startup.
fn check_together(values: &ValidatedConfigValues) -> Result<(), ConfigError> {
    let (node, broker) = (values.whole("node.id"), values.whole("broker.id"));
    if node != broker {
        return reject("You must set `node.id` to the same value as `broker.id`.");
    }
    let least = |name: &str, least: i64| match values.whole_if_set(name) {
        Some(value) if value < least => {
            reject(format!("{name} must be greater than or equal to {least}"))
        }
        _ => Ok(()),
    };
    least("log.roll.ms", 1)?;
    least("log.roll.jitter.ms", 0)?;
    // Only the first one that is set is effective.
    let mut retentions = [
        "log.retention.ms",
        "log.retention.minutes",
        "log.retention.hours",
    ]
    .into_iter()
    .filter_map(|name| Some((name, values.whole_if_set(name)?)));
    if let Some((name, 0)) = retentions.next() {
        return reject(format!(
            "{name} must be unlimited (-1) or, greater than or equal to 1"
        ));
    }
    let cleaners = values.count("log.cleaner.threads").max(1);
    if values.count("log.cleaner.dedupe.buffer.size") / cleaners <= 1024 * 1024 {
        return reject("log.cleaner.dedupe.buffer.size must be at least 1MB per cleaner thread.");
    }
    let queued = values.whole("queued.max.request.bytes");
    if queued > 0 && queued < values.whole("socket.request.max.bytes") {
        return reject(
            "queued.max.request.bytes must be larger or equal to socket.request.max.bytes",
        );
    }
    let lag = values.whole("replica.lag.time.max.ms");
    if values.whole("replica.fetch.wait.max.ms") > lag {
        return reject(
            "replica.fetch.wait.max.ms should always be less than or equal to \
             replica.lag.time.max.ms to prevent frequent changes in ISR",
        );
    }
    if values.count("max.connections.per.ip") == 0
        && values.text("max.connections.per.ip.overrides").is_none()
    {
        return reject(
            "max.connections.per.ip can be set to zero only if \
             max.connections.per.ip.overrides property is set.",
        );
    }
    Ok(())
}

/// Checks the rules that only matter between the brokers of a cluster.
fn check_broker_of_cluster(
    values: &ValidatedConfigValues,
    advertised: &[ListenerEndpoint],
) -> Result<(), ConfigError> {
    if let Some(reason) = warnings::unknown_control_plane(values, advertised) {
        return reject(reason);
    }
    if replication::waits_longer_than_socket(values) {
        return reject(
            "replica.socket.timeout.ms should always be at least replica.fetch.wait.max.ms to \
             prevent unnecessary socket timeouts",
        );
    }
    Ok(())
}

/// Returns the listeners to bind and those to advertise: those of the broker, or those of a node that is only a
/// KRaft controller.
fn read_listeners(
    values: &ValidatedConfigValues,
) -> Result<(Vec<ListenerEndpoint>, Vec<ListenerEndpoint>), ConfigError> {
    let map = values.text("listener.security.protocol.map");
    let protocols = listeners::parse_protocol_map(&map.unwrap_or_default());
    let mut protocols = protocols.map_err(ConfigError::Rejected)?;
    let names = values.text("controller.listener.names");
    let names = names.iter().flat_map(|names| names.split(','));
    let controllers: Vec<String> = names.map(|name| name.trim().to_uppercase()).collect();
    for name in &controllers {
        // In Kafka the map may omit the listeners of controllers.
        let protocol = protocols.entry(name.clone());
        protocol.or_insert(SecurityProtocol::Plaintext);
    }
    let parse = |text: &str| -> Result<Vec<ListenerEndpoint>, ConfigError> {
        let mut found = listeners::parse(text, &protocols).map_err(|reason| {
            ConfigError::Rejected(format!(
                "Error creating broker listeners from '{text}': {reason}"
            ))
        })?;
        found.retain(|it| controllers.contains(&it.name) == is_only_controller(values.given()));
        Ok(found)
    };
    let text = values.text("listeners").unwrap_or_default();
    let bound = parse(&text)?;
    listeners::check_ports(&bound, &text).map_err(ConfigError::Rejected)?;
    let advertised = match values.text("advertised.listeners") {
        Some(text) => parse(&text)?,
        None => bound.clone(),
    };
    if is_only_controller(values.given()) {
        let advertised = advertised_by_controller(&controllers, &bound, &advertised)?;
        return Ok((bound, advertised));
    }
    check_advertised(&bound, &advertised)?;
    Ok((bound, advertised))
}

fn names(listeners: &[ListenerEndpoint]) -> String {
    let names: Vec<&str> = listeners.iter().map(|it| &*it.name).collect();
    names.join(",")
}

fn check_advertised(
    bound: &[ListenerEndpoint],
    advertised: &[ListenerEndpoint],
) -> Result<(), ConfigError> {
    if advertised.is_empty() {
        return reject("There must be at least one broker advertised listener.");
    }
    let is_bound = |one: &ListenerEndpoint| bound.iter().any(|other| other.name == one.name);
    if !advertised.iter().all(is_bound) {
        return reject(format!(
            "advertised.listeners listener names must be equal to or a subset of the ones \
             defined in listeners. Found {}. The valid options based on the current \
             configuration are {}",
            names(advertised),
            names(bound)
        ));
    }
    if advertised.iter().any(|listener| listener.host == "0.0.0.0") {
        return reject(
            "advertised.listeners cannot use the nonroutable meta-address 0.0.0.0. \
             Use a routable IP address.",
        );
    }
    Ok(())
}

/// Returns the name of the inter-broker listener, which must be advertised.
fn inter_broker_listener(
    values: &ValidatedConfigValues,
    advertised: &[ListenerEndpoint],
) -> Result<String, ConfigError> {
    let name = match values.text("inter.broker.listener.name") {
        Some(_) if values.is_given("security.inter.broker.protocol") => {
            return reject(
                "Only one of inter.broker.listener.name and security.inter.broker.protocol \
                 should be set.",
            );
        }
        Some(text) => text.to_uppercase(),
        None => values
            .text("security.inter.broker.protocol")
            .unwrap_or_default(),
    };
    match advertised.iter().any(|listener| listener.name == name) {
        true => Ok(name),
        false => reject(format!(
            "inter.broker.listener.name must be a listener name defined in advertised.listeners. \
             The valid options based on currently configured listeners are {}",
            names(advertised)
        )),
    }
}

pub(super) fn log_dirs(values: &ValidatedConfigValues) -> Result<Vec<PathBuf>, ConfigError> {
    let given = values.given().get("log.dirs").cloned();
    let text = given.or_else(|| values.text("log.dir")).unwrap_or_default();
    let dirs: Vec<PathBuf> = comma_separated(&text).map(PathBuf::from).collect();
    if dirs.is_empty() {
        return reject("At least one log directory must be defined via log.dirs or log.dir.");
    }
    let distinct: BTreeSet<_> = dirs.iter().collect();
    match distinct.len() == dirs.len() {
        true => Ok(dirs),
        false => reject(format!("log.dirs={text} names a directory twice")),
    }
}

/// A number; `None` if it is negative, which means the system's default or no limit.
fn unless_negative(values: &ValidatedConfigValues, name: &str) -> Option<usize> {
    usize::try_from(values.whole(name)).ok()
}

/// A duration; `None` if it is negative, which means no limit.
fn unless_forever(values: &ValidatedConfigValues, name: &str) -> Option<Duration> {
    let ms = u64::try_from(values.whole(name)).ok()?;
    Some(Duration::from_millis(ms))
}

/// `node.id`, which is checked to equal `broker.id`. `None` if it is not set.
pub(super) fn configured_id(values: &ValidatedConfigValues) -> Option<BrokerId> {
    let id = values.whole("node.id");
    (id >= 0).then_some(BrokerId(id as i32))
}

fn pin_shards(values: &ValidatedConfigValues) -> ShardPinningMode {
    let mode = values.text("chiplog.pin.shards").unwrap_or_default();
    match &*mode.to_ascii_lowercase() {
        "true" => ShardPinningMode::Always,
        "false" => ShardPinningMode::Never,
        _ => ShardPinningMode::Auto,
    }
}

fn kernel_interface(values: &ValidatedConfigValues) -> Option<ring::KernelIoInterfaceKind> {
    match &*values.text("chiplog.io")? {
        "io_uring" => Some(ring::KernelIoInterfaceKind::IoUring),
        "epoll" => Some(ring::KernelIoInterfaceKind::Epoll),
        _ => None,
    }
}

fn validation(values: &ValidatedConfigValues) -> BatchValidationLevel {
    match values.value("chiplog.validation") {
        ConfigValue::Text(mode) if mode == "none" => BatchValidationLevel::None,
        ConfigValue::Text(mode) if mode == "relaxed" => BatchValidationLevel::Relaxed,
        _ => BatchValidationLevel::Strict,
    }
}

fn journal(values: &ValidatedConfigValues) -> journal::Setting {
    match values.value("chiplog.journal") {
        ConfigValue::Text(mode) if mode == "on" => journal::Setting::On,
        ConfigValue::Text(mode) if mode == "off" => journal::Setting::Off,
        _ => journal::Setting::Auto,
    }
}

fn build(
    values: ValidatedConfigValues,
    listeners: Vec<ListenerEndpoint>,
    advertised_listeners: Vec<ListenerEndpoint>,
    connections: ConnectionLimitSettings,
    replication: ReplicationSettings,
) -> Result<ServerConfig, ConfigError> {
    let v = &values;
    let log_dirs = log_dirs(v)?;
    let inter_broker = &replication.inter_broker_listener;
    let mut warnings = warnings::all(v, &log_dirs, inter_broker);
    warnings.extend(listener_security::warnings(v, &listeners));
    let listener_security = listener_security::read(v, &listeners, inter_broker)?;
    unapplied_security::check(v, &listener_security)?;
    let tiering = super::TieringConfig::of(v)?;
    Ok(ServerConfig {
        warnings,
        origins: ConfigKeySourceLocations::default(),
        listener_security,
        http: HttpPortSettings::of(v, &listeners)?,
        node_id: configured_id(v).unwrap_or(BrokerId(0)),
        zookeeper: ZooKeeperSettings::of(v, &replication.inter_broker_listener)?,
        kraft: None,
        password_codec: DynamicConfigPasswordCodec::of(v),
        delegation_tokens: DelegationTokenSettings::of(v),
        audit: AuditSettings::of(v, &log_dirs)?,
        cluster_id: cluster_id::configured(v)?,
        rack: v.text("broker.rack"),
        authorizer: AuthorizerSettings::of(v)?,
        listeners,
        advertised_listeners,
        metadata_log_dir: v.text("metadata.log.dir").map(PathBuf::from),
        cordoned_log_dirs: super::cordons::read(v, &log_dirs)?,
        lost_log_dirs: lost_log_dirs(v)?,
        num_replica_alter_log_dirs_threads: v
            .whole_if_set("num.replica.alter.log.dirs.threads")
            .map_or(log_dirs.len(), |threads| threads.max(1) as usize),
        log_dirs,
        metadata_log: MetadataLogSettings::of(v),
        num_shards: v.whole_if_set("num.shards").map(|shards| shards as usize),
        pin_shards: pin_shards(v),
        kernel_interface: kernel_interface(v),
        inline_segment_writes: matches!(v.value("chiplog.segment.writes"), ConfigValue::Text(how) if how == "inline"),
        journal: journal(v),
        has_durable_acks: v.flag("chiplog.durable.acks"),
        validation: validation(v),
        queued_max_request_bytes: unless_negative(v, "queued.max.request.bytes"),
        socket_request_max_bytes: v.count("socket.request.max.bytes"),
        is_send_buffer_fixed: v.given().contains_key("socket.send.buffer.bytes"),
        socket_send_buffer_bytes: unless_negative(v, "socket.send.buffer.bytes"),
        socket_receive_buffer_bytes: unless_negative(v, "socket.receive.buffer.bytes"),
        socket_listen_backlog_size: v.whole("socket.listen.backlog.size") as u32,
        connections_max_idle: unless_forever(v, "connections.max.idle.ms"),
        connections,
        quota_windows: QuotaWindowDurations::of(v),
        fetch_max_bytes: v.count("fetch.max.bytes"),
        max_incremental_fetch_session_cache_slots: v
            .count("max.incremental.fetch.session.cache.slots"),
        request_timeout: v.millis("request.timeout.ms"),
        num_partitions: v.whole("num.partitions") as i32,
        default_replication_factor: v.whole("default.replication.factor") as i16,
        auto_create_topics_enable: v.flag("auto.create.topics.enable"),
        delete_topic_enable: v.flag("delete.topic.enable"),
        internal_topics: coordinators::internal_topics(v, tiering.as_ref()),
        tiering,
        num_recovery_threads_per_data_dir: v.count("num.recovery.threads.per.data.dir"),
        log_retention_check_interval: v.millis("log.retention.check.interval.ms"),
        log_initial_task_delay: v.millis("log.initial.task.delay.ms"),
        log_cleaner_enable: v.flag("log.cleaner.enable"),
        log_cleaner_dedupe_buffer_size: v.count("log.cleaner.dedupe.buffer.size"),
        log_cleaner_threads: v.count("log.cleaner.threads").max(1),
        log_cleaner_io_buffer_size: v.count("log.cleaner.io.buffer.size"),
        log_cleaner_io_buffer_load_factor: v.ratio("log.cleaner.io.buffer.load.factor"),
        log_cleaner_backoff: v.millis("log.cleaner.backoff.ms"),
        log_cleaner_io_max_bytes_per_second: v.ratio("log.cleaner.io.max.bytes.per.second"),
        replica_high_watermark_checkpoint_interval: v
            .millis("replica.high.watermark.checkpoint.interval.ms"),
        replica_alter_log_dirs_io_max_bytes_per_second: set_at_run_time(
            v,
            "replica.alter.log.dirs.io.max.bytes.per.second",
        ),
        controller: ZkControllerSettings::of(v, &replication.inter_broker_listener),
        replication,
        groups: ConsumerGroupAndOffsetSettings::of(v),
        transactions: TransactionSettings::of(v),
        producer_id_expiration_check_interval: v.millis("producer.id.expiration.check.interval.ms"),
        values,
    })
}

fn lost_log_dirs(values: &ValidatedConfigValues) -> Result<Vec<Uuid>, ConfigError> {
    let key = "chiplog.lost.log.dirs";
    let id = |text: &String| {
        let parsed = text.parse();
        parsed.or_else(|error| reject(format!("{key}: {text}: {error}")))
    };
    values.words(key).iter().map(id).collect()
}

/// Returns a limit in bytes per second that can only be set at run time.
pub(super) fn set_at_run_time(values: &ValidatedConfigValues, name: &str) -> u64 {
    let key = keys::find_dynamic_only(name).expect("a key that is only set at run time");
    let given = values.given().get(name).map(|text| key.parse(text));
    match given {
        Some(Ok(ConfigValue::Whole(limit))) => limit.unsigned_abs(),
        _ => u64::MAX,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::replication::ReadReplicaSelectionPolicy;

    fn rejected(overrides: &[(&str, &str)]) -> String {
        match ServerConfig::local(overrides.iter().copied()) {
            Ok(_) => panic!("{overrides:?} was not refused"),
            Err(error) => error.to_string(),
        }
    }

    #[test]
    fn a_node_without_a_file_is_local() {
        let config = ServerConfig::local([]).unwrap();
        assert_eq!(config.node_id, BrokerId(0));
        assert_eq!(
            config.listeners[0].to_string(),
            "PLAINTEXT://127.0.0.1:9092"
        );
        assert_eq!(config.advertised_listeners, config.listeners);
        assert_eq!(config.log_dirs, [PathBuf::from("./data")]);
        assert_eq!(config.metadata_log_dir, None);
        assert_eq!(config.socket_request_max_bytes, 104_857_600);
        assert_eq!(config.connections_max_idle, Some(Duration::from_secs(600)));
        assert_eq!(config.internal_topics.offsets_replication_factor, 1);
        assert!(config.warnings.is_empty());
    }

    #[test]
    fn a_fetch_grows_with_the_distance_unless_its_size_is_set() {
        let sizes = |overrides: &[(&str, &str)]| {
            let config = ServerConfig::local(overrides.iter().copied()).unwrap();
            let distances = [100, 2000, 30_000].map(Duration::from_micros);
            distances.map(|it| config.replication.partition_bytes_max(it))
        };
        assert_eq!(sizes(&[]), [1 << 20, 5_000_000, 10 << 20]);
        assert_eq!(
            sizes(&[("replica.fetch.max.bytes", "1048576")]),
            [1 << 20; 3]
        );
    }

    #[test]
    fn an_empty_list_of_zookeeper_servers_is_none() {
        let config = ServerConfig::local([("zookeeper.connect", " ")]).unwrap();
        assert_eq!(config.node_id, BrokerId(0));
    }

    #[test]
    fn files_use_kafkas_defaults_and_overrides_take_precedence() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("server.properties");
        std::fs::write(&path, "broker.id=7\nnum.partitions=3\nno.such.key=1\nqueued.max.requests=9\nnum.io.threads=8\n").unwrap();
        let overrides = [("num.partitions".to_owned(), "5".to_owned())];
        let config = ServerConfig::load(Some(&path), overrides).unwrap();
        assert_eq!(config.node_id, BrokerId(7));
        assert_eq!(config.num_partitions, 5);
        assert_eq!(config.listeners[0].to_string(), "PLAINTEXT://:9092");
        assert_eq!(config.log_dirs, [PathBuf::from("/tmp/kafka-logs")]);
        assert!(config.warnings[0].contains("no.such.key"));
        assert_eq!(
            config.warnings[1..],
            ["These settings are accepted without effect: num.io.threads, queued.max.requests."]
        );
        let missing = ServerConfig::load(Some(&dir.path().join("no")), []).unwrap_err();
        assert!(missing.to_string().starts_with("cannot read "));
    }

    #[test]
    fn internal_topics_of_a_standalone_node_have_one_replica_unless_set() {
        let replicas = |text: &str| {
            let file = tempfile::NamedTempFile::new().unwrap();
            std::fs::write(&file, text).unwrap();
            let config = ServerConfig::load(Some(file.path()), []).unwrap();
            let of = config.internal_topics;
            let factors = (
                of.offsets_replication_factor,
                of.transaction_replication_factor,
            );
            (factors, of.transaction_min_isr)
        };
        assert_eq!(replicas("node.id=1"), ((1, 1), 1));
        assert_eq!(replicas("offsets.topic.replication.factor=2"), ((2, 1), 1));
        assert_eq!(replicas("zookeeper.connect=a:2181"), ((3, 3), 2));
    }

    #[test]
    fn members_are_refused_what_keeps_brokers_from_each_other() {
        let member = ("zookeeper.connect", "a:2181");
        let text = rejected(&[member, ("control.plane.listener.name", "CONTROL")]);
        assert!(text.starts_with("control.plane.listener.name must be a listener name"));
        let text = rejected(&[member, ("replica.socket.timeout.ms", "100")]);
        assert!(text.starts_with("replica.socket.timeout.ms should always be at least"));
    }

    #[test]
    fn the_former_setting_of_active_shards_is_ignored() {
        let given = [("num.shards", "4"), ("chiplog.active.shards", "1")];
        let config = ServerConfig::local(given).unwrap();
        assert_eq!(config.num_shards, Some(4));
        let warning = warnings::unknown_key("chiplog.active.shards");
        assert!(config.warnings.contains(&warning), "{:?}", config.warnings);
        assert!(warning.ends_with("is ignored."), "{warning}");
    }

    #[test]
    fn controller_listeners_are_ignored() {
        let config = ServerConfig::local([
            ("process.roles", "broker,controller"),
            ("node.id", "1"),
            ("controller.quorum.voters", "1@localhost:9093"),
            ("controller.listener.names", "CONTROLLER"),
            (
                "listeners",
                "PLAINTEXT://localhost:9092,CONTROLLER://localhost:9093",
            ),
        ])
        .unwrap();
        assert_eq!(config.listeners.len(), 1);
        assert_eq!(
            config.listeners[0].to_string(),
            "PLAINTEXT://localhost:9092"
        );
        assert!(config.warnings[0].contains("process.roles"));
    }

    #[test]
    fn the_rack_aware_replica_selector_is_built_in_and_others_cause_a_warning() {
        let class = "org.apache.kafka.common.replica.RackAwareReplicaSelector";
        let with_space = format!("{class} ");
        let cases = [
            ("", ReadReplicaSelectionPolicy::Leader, 0),
            (class, ReadReplicaSelectionPolicy::RackAware, 0),
            (&with_space, ReadReplicaSelectionPolicy::RackAware, 0),
            ("com.example.Nearest", ReadReplicaSelectionPolicy::Leader, 1),
        ];
        for (value, selector, warnings) in cases {
            let config = ServerConfig::local([("replica.selector.class", value)]).unwrap();
            assert_eq!(config.replication.replica_selector, selector, "{value:?}");
            assert_eq!(config.warnings.len(), warnings, "{:?}", config.warnings);
            assert!(config.warnings.iter().all(|it| it.contains(value)));
        }
    }

    #[test]
    fn shell_syntax_in_directories_causes_a_warning() {
        for name in ["~/data", "$HOME/data", "\"/data\""] {
            let config = ServerConfig::local([("log.dirs", name)]).unwrap();
            assert!(config.warnings[0].contains(name), "{:?}", config.warnings);
        }
    }

    #[test]
    fn only_the_effective_retention_is_checked() {
        let of = |pairs: &[(&str, &str)]| ServerConfig::local(pairs.iter().copied());
        let hours = ("log.retention.hours", "0");
        assert!(of(&[hours, ("log.retention.minutes", "5")]).is_ok());
        assert!(of(&[hours, ("log.retention.ms", "-1")]).is_ok());
        assert!(rejected(&[hours]).starts_with("log.retention.hours must be unlimited"));
    }

    #[test]
    fn errors_name_the_key_and_its_allowed_values() {
        assert_eq!(
            rejected(&[("num.partitions", "0")]),
            "Invalid value 0 for configuration num.partitions: Value must be at least 1"
        );
        assert_eq!(
            rejected(&[("log.message.timestamp.type", "Never")]),
            "Invalid value Never for configuration log.message.timestamp.type: \
             String must be one of: CreateTime, LogAppendTime"
        );
        let builder = "org.apache.kafka.common.security.authenticator.DefaultKafkaPrincipalBuilder";
        assert_eq!(
            rejected(&[("principal.builder.class", "no.such.Builder")]),
            format!(
                "Invalid value no.such.Builder for configuration principal.builder.class: Class \
                 no.such.Builder could not be found. Java classes cannot be loaded; allowed: {builder}"
            )
        );
        ServerConfig::local([("principal.builder.class", builder)]).expect("it is Kafka's own");
        let together: [(&[(&str, &str)], &str); 12] = [
            (
                &[("broker.id", "1"), ("node.id", "2")],
                "You must set `node.id`",
            ),
            (
                &[("log.retention.ms", "0")],
                "log.retention.ms must be unlimited",
            ),
            (
                &[("advertised.listeners", "OTHER://a:1")],
                "No security protocol",
            ),
            (
                &[("advertised.listeners", "SSL://a:1")],
                "advertised.listeners listener names",
            ),
            (
                &[("listeners", "SSL://:9093")],
                "inter.broker.listener.name must be",
            ),
            (
                &[("process.roles", "controller"), ("node.id", "1")],
                "must name the controllers",
            ),
            (
                &[
                    ("node.id", "1"),
                    ("controller.quorum.voters", "1@a:1,2@b:1"),
                ],
                "controller.quorum.voters=1@a:1,2@b:1",
            ),
            (&[("authorizer.class.name", "x")], "authorizer.class.name=x"),
            (&[("log.dirs", "a,a")], "names a directory twice"),
            (
                &[("config.providers", "env"), ("log.dirs", "${env:DATA}")],
                "log.dirs: ${env:DATA} has no value",
            ),
            (
                &[("chiplog.lost.log.dirs", "/b")],
                "chiplog.lost.log.dirs: /b",
            ),
            (
                &[("inter.broker.listener.name", "SSL")],
                "inter.broker.listener.name must be",
            ),
        ];
        for (overrides, expected) in together {
            let text = rejected(overrides);
            assert!(text.contains(expected), "{text}");
        }
    }
}
