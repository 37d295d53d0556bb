//! The settings of a broker under KRaft controllers: where the quorum is, how to connect to it, and the times
//! of registration and heartbeats.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::time::Duration;

use controller::fail_over::EarlyFencing;
use protocol::ids::BrokerId;

use super::kraft_controller::{self, KraftControllerSettings, ONLY_OF_CONTROLLERS};
use super::listener_security::ListenerSecuritySettings;
use super::listeners::{SecurityProtocol, comma_separated, parse_protocol_map};
use super::load::{configured_id, joins, reject};
use super::{ConfigError, ListenerEndpoint, ValidatedConfigValues, misspelled_keys};

pub(super) const VOTERS: &str = "controller.quorum.voters";
pub(super) const BOOTSTRAP_SERVERS: &str = "controller.quorum.bootstrap.servers";
pub(super) const LISTENER_NAMES: &str = "controller.listener.names";
const PROTOCOL_MAP: &str = "listener.security.protocol.map";

/// The keys that only a broker with controllers reads.
const ONLY_WITH_CONTROLLERS: [&str; 7] = [
    "broker.heartbeat.interval.ms",
    "broker.session.timeout.ms",
    "controller.quorum.request.timeout.ms",
    "controller.quorum.retry.backoff.ms",
    "initial.broker.registration.timeout.ms",
    "log.dir.failure.timeout.ms",
    "sasl.mechanism.controller.protocol",
];

/// Where a controller listens.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct KraftControllerAddress {
    /// The host name or address, IPv6 without brackets.
    pub host: String,
    pub port: u16,
}

/// An entry of `controller.quorum.voters`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct KraftStaticVoter {
    pub id: BrokerId,
    pub address: KraftControllerAddress,
}

/// The settings of a broker under KRaft controllers. It has voters, bootstrap servers or both.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct KraftBrokerSettings {
    pub voters: Vec<KraftStaticVoter>,
    /// `controller.quorum.bootstrap.servers`. Without any, the voters are asked for the leader.
    pub bootstrap_servers: Vec<KraftControllerAddress>,
    /// The first of `controller.listener.names`, in upper case.
    pub controller_listener: String,
    /// The TLS and SASL settings of connections to that listener.
    pub controller_security: ListenerSecuritySettings,
    /// `controller.quorum.request.timeout.ms`.
    pub request_timeout: Duration,
    /// `controller.quorum.retry.backoff.ms`.
    pub retry_backoff: Duration,
    /// `broker.heartbeat.interval.ms`.
    pub heartbeat_interval: Duration,
    /// `broker.session.timeout.ms`. The controller fences by its own value.
    pub session_timeout: Duration,
    /// From `chiplog.fast.failover`. Silence shortens no session whose timeout the operator has set.
    pub early_fencing: EarlyFencing,
    /// `initial.broker.registration.timeout.ms`.
    pub registration_timeout: Duration,
    /// `log.dir.failure.timeout.ms`.
    pub failed_directory_timeout: Duration,
    /// `None` unless the node has the controller role.
    pub controller: Option<KraftControllerSettings>,
}

impl KraftBrokerSettings {
    /// Reads the settings; `None` unless the node is a broker in KRaft mode.
    pub(super) fn of(values: &ValidatedConfigValues) -> Result<Option<Self>, ConfigError> {
        if !is_in_kraft_mode(values.given()) {
            return Ok(None);
        }
        if let Some(name) = values.text("control.plane.listener.name") {
            return reject(format!(
                "control.plane.listener.name={name} is not supported in KRaft mode, where controllers \
                 send no requests to brokers: remove it"
            ));
        }
        Self::read(values).map(Some)
    }

    /// Reads the settings of a broker that connects to controllers, in any mode.
    pub(super) fn read(values: &ValidatedConfigValues) -> Result<Self, ConfigError> {
        let Some(own) = configured_id(values) else {
            return reject("node.id must be set to 0 or more on a broker with KRaft controllers");
        };
        let voters = read_voters(values, own)?;
        let bootstrap_servers = read_list(values, BOOTSTRAP_SERVERS, "host:port", parse_address)?;
        if voters.is_empty() && bootstrap_servers.is_empty() {
            return reject(format!(
                "either {VOTERS} or {BOOTSTRAP_SERVERS} must name the controllers"
            ));
        }
        let listener = controller_listener(values)?;
        let positive = |name: &str| match values.whole(name) {
            1.. => Ok(values.millis(name)),
            _ => reject(format!("{name} must be greater than or equal to 1")),
        };
        Ok(Self {
            voters,
            bootstrap_servers,
            controller: KraftControllerSettings::of(values)?,
            controller_security: ListenerSecuritySettings::for_controllers(values, &listener)?,
            controller_listener: listener.name,
            request_timeout: positive("controller.quorum.request.timeout.ms")?,
            retry_backoff: values.millis("controller.quorum.retry.backoff.ms"),
            heartbeat_interval: positive("broker.heartbeat.interval.ms")?,
            session_timeout: positive("broker.session.timeout.ms")?,
            early_fencing: early_fencing(values),
            registration_timeout: positive("initial.broker.registration.timeout.ms")?,
            failed_directory_timeout: values.millis("log.dir.failure.timeout.ms"),
        })
    }

    /// The setting by which the broker looks for the quorum, as `key=value`.
    pub fn describe_quorum_setting(&self) -> String {
        let voter = |it: &KraftStaticVoter| format!("{}@{}", it.id, it.address);
        let (key, entries): (_, Vec<String>) = match &self.bootstrap_servers[..] {
            [] => (VOTERS, self.voters.iter().map(voter).collect()),
            servers => (
                BOOTSTRAP_SERVERS,
                servers.iter().map(ToString::to_string).collect(),
            ),
        };
        format!("{key}={}", entries.join(","))
    }

    /// The setting from which the broker has this address of a controller.
    pub fn origin_of(&self, address: &KraftControllerAddress) -> &'static str {
        if self.voters.iter().any(|voter| voter.address == *address) {
            VOTERS
        } else if self.bootstrap_servers.contains(address) {
            BOOTSTRAP_SERVERS
        } else {
            "the controllers' own settings"
        }
    }
}

impl fmt::Display for KraftControllerAddress {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.host.contains(':') {
            true => write!(f, "[{}]:{}", self.host, self.port),
            false => write!(f, "{}:{}", self.host, self.port),
        }
    }
}

/// Whether the node is in KRaft mode: it is a controller of a quorum, or only a broker of one.
pub fn is_in_kraft_mode(given: &BTreeMap<String, String>) -> bool {
    is_only_broker(given) || kraft_controller::is_controller(given)
}

/// Whether the node has the role `broker` alone, and names controllers other than itself. As in Kafka,
/// `zookeeper.connect` does not count then.
fn is_only_broker(given: &BTreeMap<String, String>) -> bool {
    let text = |key: &str| given.get(key).map_or("", |text| text.trim());
    text("process.roles") == "broker"
        && (!text(BOOTSTRAP_SERVERS).is_empty() || kraft_controller::names_other_voter(given))
}

/// Removes the keys that would put a broker in KRaft mode into ZooKeeper mode, and returns a warning about each.
pub(super) fn remove_zookeeper_keys(given: &mut BTreeMap<String, String>) -> Vec<String> {
    if !is_only_broker(given) || !joins(given) {
        return Vec::new();
    }
    let keys = ["zookeeper.connect", "zookeeper.metadata.migration.enable"].into_iter();
    let removed = keys.filter(|key| given.remove(*key).is_some());
    removed
        .map(|key| format!("{key} is ignored: process.roles=broker selects KRaft mode."))
        .collect()
}

/// For a node with the role `broker` alone that is not in KRaft mode: what its settings lack.
pub fn why_no_controllers(values: &ValidatedConfigValues) -> Option<String> {
    if values.words("process.roles") != ["broker"] || is_in_kraft_mode(values.given()) {
        return None;
    }
    let voters = values.given().get(VOTERS).map_or("", |text| text.trim());
    if comma_separated(voters).next().is_some() {
        return Some(format!(
            "{VOTERS}={voters} names only this node's own node.id, which no controller may have"
        ));
    }
    let misspelt = values.unknown().find(|name| {
        matches!(
            misspelled_keys::nearest(name),
            Some(VOTERS | BOOTSTRAP_SERVERS)
        )
    });
    let hint = misspelt.map(|key| format!(" (the unknown key '{key}' seems to be meant for one)"));
    Some(format!(
        "neither {VOTERS} nor {BOOTSTRAP_SERVERS} is set{}",
        hint.unwrap_or_default()
    ))
}

/// Checks, as Kafka does before it formats, that a node which is only a broker names controllers other than itself.
pub(super) fn check_quorum_of_broker(
    values: &ValidatedConfigValues,
    own: BrokerId,
) -> Result<(), ConfigError> {
    if let Some(why) = why_no_controllers(values) {
        return reject(format!("process.roles=broker needs controllers, but {why}"));
    }
    if is_only_broker(values.given()) {
        read_voters(values, own)?;
        read_list(values, BOOTSTRAP_SERVERS, "host:port", parse_address)?;
    }
    Ok(())
}

/// Whether the node connects to KRaft controllers: in KRaft mode, or during a migration from ZooKeeper.
pub(super) fn has_controllers(values: &ValidatedConfigValues) -> bool {
    is_in_kraft_mode(values.given())
        || (joins(values.given()) && values.flag("zookeeper.metadata.migration.enable"))
}

/// Whether a key has no effect because the node has no KRaft controllers.
pub(super) fn is_unused_key(values: &ValidatedConfigValues, name: &str) -> bool {
    (ONLY_WITH_CONTROLLERS.contains(&name) && !has_controllers(values))
        || (ONLY_OF_CONTROLLERS.contains(&name) && !kraft_controller::is_controller(values.given()))
}

/// The name and the protocol of the controllers' listener. It has no address on this node.
pub(super) fn controller_listener(
    values: &ValidatedConfigValues,
) -> Result<ListenerEndpoint, ConfigError> {
    let names = values.text(LISTENER_NAMES).unwrap_or_default();
    let Some(name) = comma_separated(&names).next().map(str::to_uppercase) else {
        return reject(format!(
            "{LISTENER_NAMES} must have the name of the listener of the controllers, as in their \
             own settings"
        ));
    };
    // A controller opens the others too, so none may be left unsecured by an omission.
    let opened =
        comma_separated(&names).filter(|_| kraft_controller::is_controller(values.given()));
    for other in opened {
        listener_named(values, other.to_uppercase())?;
    }
    listener_named(values, name)
}

fn early_fencing(values: &ValidatedConfigValues) -> EarlyFencing {
    if !values.flag("chiplog.fast.failover") || !is_in_kraft_mode(values.given()) {
        EarlyFencing::Never
    } else if values.is_given("broker.session.timeout.ms") {
        EarlyFencing::IfEnded
    } else {
        EarlyFencing::IfEndedOrSilent
    }
}

fn listener_named(
    values: &ValidatedConfigValues,
    name: String,
) -> Result<ListenerEndpoint, ConfigError> {
    let map = parse_protocol_map(&values.text(PROTOCOL_MAP).unwrap_or_default());
    let map = map.map_err(ConfigError::Rejected)?;
    // As in Kafka, PLAINTEXT is assumed only where nothing is secured.
    let listeners = values.text("listeners").unwrap_or_default();
    let is_secured = |listener: &str| {
        let name = listener.split("://").next().unwrap_or_default();
        let protocol = map.get(&name.to_uppercase());
        protocol.is_some_and(|it| *it != SecurityProtocol::Plaintext)
    };
    let may_assume = !values.is_given(PROTOCOL_MAP) && !comma_separated(&listeners).any(is_secured);
    let protocol = match map.get(&name) {
        Some(protocol) => *protocol,
        None if may_assume => SecurityProtocol::Plaintext,
        None => {
            return reject(format!(
                "Controller listener with name {name} defined in {LISTENER_NAMES} not found in \
                 {PROTOCOL_MAP}: add it with the security protocol that the controllers have for it"
            ));
        }
    };
    Ok(ListenerEndpoint {
        name,
        host: String::new(),
        port: 0,
        protocol,
    })
}

fn read_voters(
    values: &ValidatedConfigValues,
    own: BrokerId,
) -> Result<Vec<KraftStaticVoter>, ConfigError> {
    let voters = read_list(values, VOTERS, "id@host:port", |entry| {
        let (id, address) = entry.split_once('@')?;
        Some(KraftStaticVoter {
            id: BrokerId(id.parse().ok().filter(|id: &i32| *id >= 0)?),
            address: parse_address(address)?,
        })
    })?;
    let mut ids = BTreeSet::new();
    if let Some(again) = voters.iter().find(|voter| !ids.insert(voter.id)) {
        return reject(format!("{VOTERS} has the id {} twice", again.id));
    }
    let is_controller = kraft_controller::is_controller(values.given());
    if is_controller && !ids.is_empty() && !ids.contains(&own) {
        return reject(format!(
            "the node id {own} must be included in {VOTERS}, since this node has the controller role"
        ));
    }
    if !is_controller && ids.contains(&own) {
        return reject(format!(
            "the node id {own} must not be included in {VOTERS}, since this node is only a broker: \
             brokers and controllers need different ids"
        ));
    }
    Ok(voters)
}

fn read_list<T>(
    values: &ValidatedConfigValues,
    key: &str,
    form: &str,
    parse: impl Fn(&str) -> Option<T>,
) -> Result<Vec<T>, ConfigError> {
    let parse = |entry: &String| match parse(entry) {
        Some(parsed) => Ok(parsed),
        None => reject(format!("{key}: '{entry}' is not of the form {form}")),
    };
    let entries = values.words(key);
    let entries = entries.iter().filter(|entry| !entry.is_empty());
    entries.map(parse).collect()
}

/// Parses `host:port`. Like Kafka, it ignores a listener's name before it.
pub(super) fn parse_address(text: &str) -> Option<KraftControllerAddress> {
    let text = text.split_once("://").map_or(text, |(_, address)| address);
    let (host, port) = text.rsplit_once(':')?;
    let host = match host.strip_prefix('[') {
        Some(inner) => inner.strip_suffix(']')?,
        None => host,
    };
    let is_allowed = |letter: char| letter.is_ascii_alphanumeric() || "-%._:".contains(letter);
    let port = port.parse().ok()?;
    (!host.is_empty() && host.chars().all(is_allowed)).then(|| KraftControllerAddress {
        host: host.to_owned(),
        port,
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::ServerConfig;

    const BROKER: &str = "process.roles=broker\nnode.id=1\ncontroller.listener.names=controller\n";
    const STATIC: &str = "controller.quorum.voters=100@a:9093, 101@[::1]:9094\n";

    fn load(lines: &[&str]) -> Result<ServerConfig, String> {
        let file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(&file, lines.join("\n")).unwrap();
        ServerConfig::load(Some(file.path()), []).map_err(|error| error.to_string())
    }

    #[test]
    fn only_a_broker_that_names_other_controllers_is_in_kraft_mode() {
        for (quorum, expected) in [
            (STATIC, true),
            ("controller.quorum.bootstrap.servers=a:9093", true),
            ("controller.quorum.voters=1@a:9093", false),
            ("", false),
        ] {
            let config = load(&[BROKER, quorum]).unwrap();
            assert_eq!(config.is_in_kraft_mode(), expected, "{quorum}");
        }
    }

    #[test]
    fn zookeeper_connect_is_ignored_only_beside_a_quorum() {
        let left = "zookeeper.connect=a:2181\nzookeeper.metadata.migration.enable=true";
        let config = load(&[BROKER, STATIC, left]).unwrap();
        assert!(config.is_in_kraft_mode() && config.zookeeper.is_none());
        assert_eq!(config.warnings.len(), 2, "{:?}", config.warnings);
        assert!(config.warnings[0].starts_with("zookeeper.connect is ignored"));
        let rejected = load(&[BROKER, left]).unwrap_err();
        assert!(rejected.contains(VOTERS), "{rejected}");
    }

    #[test]
    fn a_broker_has_kafkas_defaults_and_no_warnings() {
        let several = "default.replication.factor=3\nbroker.heartbeat.interval.ms=500";
        let config = load(&[BROKER, STATIC, several]).unwrap();
        assert_eq!(config.warnings, [""; 0]);
        assert_eq!(config.internal_topics.offsets_replication_factor, 3);
        assert!(config.listener_security["PLAINTEXT"].is_between_brokers);
        let kraft = config.kraft.unwrap();
        assert_eq!(
            kraft.describe_quorum_setting(),
            "controller.quorum.voters=100@a:9093,101@[::1]:9094"
        );
        assert_eq!(kraft.voters[1].address.host, "::1");
        assert_eq!(kraft.controller_listener, "CONTROLLER");
        assert_eq!(kraft.heartbeat_interval, Duration::from_millis(500));
        assert_eq!(kraft.session_timeout, Duration::from_secs(9));
    }

    #[test]
    fn the_keys_of_kraft_mode_have_no_effect_on_a_standalone_node() {
        for key in ONLY_WITH_CONTROLLERS {
            let config = ServerConfig::local([(key, "1")]).unwrap();
            let expected = format!("These settings are accepted without effect: {key}.");
            assert_eq!(config.warnings, [expected]);
        }
    }

    #[test]
    fn the_controller_listener_has_its_own_login_and_stores() {
        let secured = "listener.security.protocol.map=PLAINTEXT:PLAINTEXT,CONTROLLER:SASL_SSL\n\
            listener.name.controller.ssl.truststore.location=/trusted\n\
            listener.name.controller.plain.sasl.jaas.config=\
            org.apache.kafka.common.security.plain.PlainLoginModule required username=\"b\" password=\"p\";";
        let rejected = load(&[BROKER, STATIC, secured]).unwrap_err();
        assert!(
            rejected.contains("sasl.mechanism.controller.protocol"),
            "{rejected}"
        );
        let mechanism = "sasl.mechanism.controller.protocol=PLAIN";
        let config = load(&[BROKER, STATIC, secured, mechanism]).unwrap();
        assert_eq!(config.warnings, [""; 0]);
        let security = config.kraft.unwrap().controller_security;
        assert!(security.tls.unwrap().trust_store.is_some());
        assert_eq!(security.sasl_client.unwrap().mechanism().name(), "PLAIN");
    }

    #[test]
    fn mistakes_are_named() {
        for (line, expected) in [
            (
                "controller.quorum.voters=a:9093",
                "'a:9093' is not of the form id@host:port",
            ),
            ("controller.quorum.voters=7@a", "'7@a' is not of the form"),
            ("controller.quorum.voters=7@a:1,7@b:1", "the id 7 twice"),
            (
                "controller.quorum.voters=7@a:1,1@b:1",
                "node id 1 must not be included",
            ),
            (
                "controller.quorum.bootstrap.servers=7@a:1",
                "not of the form host:port",
            ),
            (
                "controller.listener.names=",
                "must have the name of the listener",
            ),
            (
                "listener.security.protocol.map=PLAINTEXT:PLAINTEXT",
                "CONTROLLER defined in",
            ),
            (
                "control.plane.listener.name=PLAINTEXT",
                "not supported in KRaft mode",
            ),
            (
                "broker.heartbeat.interval.ms=0",
                "broker.heartbeat.interval.ms must be",
            ),
            ("process.roles=broker,controller", "must be included"),
        ] {
            let rejected = load(&[BROKER, STATIC, line]).unwrap_err();
            assert!(rejected.contains(expected), "{line}: {rejected}");
        }
        let without_id = load(&["process.roles=broker", STATIC]).unwrap_err();
        assert!(
            without_id.starts_with("node.id must be set"),
            "{without_id}"
        );
    }
}
