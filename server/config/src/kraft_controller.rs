//! Decides whether a node is a controller of a KRaft quorum, and reads the settings of that role.

use std::collections::BTreeMap;
use std::path::Path;
use std::time::Duration;

use engine::QuorumStateFileContents;
use protocol::config_values::ValidatedConfigValues;
use protocol::ids::BrokerId;
use protocol::topic_name::CLUSTER_METADATA;

use super::kraft::{
    BOOTSTRAP_SERVERS, KraftControllerAddress, LISTENER_NAMES, VOTERS, parse_address,
};
use super::listeners::comma_separated;
use super::load::{ConfigError, reject};
use super::{ListenerEndpoint, ServerConfig};

const STANDALONE: &str = "chiplog.standalone";

/// The keys that only a controller of a quorum reads.
pub(super) const ONLY_OF_CONTROLLERS: [&str; 7] = [
    "chiplog.quorum.rejoin.enable",
    "controller.quorum.auto.join.enable",
    "controller.quorum.election.backoff.max.ms",
    "controller.quorum.election.timeout.ms",
    "controller.quorum.fetch.timeout.ms",
    "metadata.max.idle.interval.ms",
    "unclean.leader.election.interval.ms",
];

/// How late a voter's last messages may arrive, as in the simulation of the quorum.
const MESSAGE_DELAY_MAX: Duration = Duration::from_secs(3);

/// The settings of the controller role.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct KraftControllerSettings {
    /// Whether the node is a broker too.
    pub is_combined: bool,
    /// `controller.quorum.auto.join.enable`.
    pub joins_by_itself: bool,
    /// `chiplog.quorum.rejoin.enable`.
    pub rejoins: bool,
    pub election_timeout: Duration,
    pub election_backoff_max: Duration,
    pub fetch_timeout: Duration,
    /// `None` if no no-op records are written.
    pub no_op_interval: Option<Duration>,
    /// `None` without `auto.leader.rebalance.enable`.
    pub preferred_election_interval: Option<Duration>,
    pub unclean_election_interval: Duration,
}

impl KraftControllerSettings {
    /// For how long after a voter's stop an election or a leader may count on it.
    pub fn lifetime_of_votes(&self) -> Duration {
        let (election, leader_without_fetches) =
            (2 * self.election_timeout, self.fetch_timeout * 3 / 2);
        MESSAGE_DELAY_MAX + election + leader_without_fetches
    }

    /// `None` unless the node is a controller of a quorum.
    pub(super) fn of(values: &ValidatedConfigValues) -> Result<Option<Self>, ConfigError> {
        if !is_controller(values.given()) {
            return Ok(None);
        }
        let positive = |name: &str| match values.whole(name) {
            1.. => Ok(values.millis(name)),
            _ => reject(format!("{name} must be greater than or equal to 1")),
        };
        let rebalance = Duration::from_secs(
            values
                .whole("leader.imbalance.check.interval.seconds")
                .unsigned_abs(),
        );
        Ok(Some(Self {
            is_combined: !is_only_controller(values.given()),
            joins_by_itself: values.flag("controller.quorum.auto.join.enable"),
            rejoins: values.flag("chiplog.quorum.rejoin.enable"),
            election_timeout: positive("controller.quorum.election.timeout.ms")?,
            election_backoff_max: positive("controller.quorum.election.backoff.max.ms")?,
            fetch_timeout: positive("controller.quorum.fetch.timeout.ms")?,
            no_op_interval: Some(values.millis("metadata.max.idle.interval.ms"))
                .filter(|it| !it.is_zero()),
            preferred_election_interval: values
                .flag("auto.leader.rebalance.enable")
                .then_some(rebalance),
            unclean_election_interval: values.millis("unclean.leader.election.interval.ms"),
        }))
    }
}

impl ServerConfig {
    /// Whether the node is a controller of a quorum, alone or beside its broker.
    pub fn is_kraft_controller(&self) -> bool {
        self.kraft
            .as_ref()
            .is_some_and(|it| it.controller.is_some())
    }

    /// Whether the node is a controller and no broker. It has no console then.
    pub fn is_only_kraft_controller(&self) -> bool {
        self.is_kraft_controller() && is_only_controller(self.values.given())
    }

    /// The configuration of this node's controller, whose only listeners are the controller listeners.
    pub fn of_own_controller(&self) -> Result<ServerConfig, ConfigError> {
        let mut given = self.values.given().clone();
        given.insert("process.roles".into(), "controller".into());
        given.insert("num.shards".into(), "1".into());
        // The console belongs to the broker, and its settings name the broker's listeners.
        given.insert("chiplog.console.enable".into(), "false".into());
        let config = Self::from_given(given).map_err(|error| error.with_origin(&self.origins))?;
        Ok(Self {
            origins: self.origins.clone(),
            ..config
        })
    }
}

/// The address of each controller listener, in the order of their `names`. As in Kafka, one that is not advertised has
/// the address that is bound, and the machine's name in place of all addresses.
pub(super) fn advertised_by_controller(
    names: &[String],
    bound: &[ListenerEndpoint],
    advertised: &[ListenerEndpoint],
) -> Result<Vec<ListenerEndpoint>, ConfigError> {
    let listener = |name: &String| {
        let find = |among: &[ListenerEndpoint]| among.iter().find(|it| it.name == *name).cloned();
        let Some(bound) = find(bound) else {
            return reject(format!(
                "listeners must have the listener {name} of {LISTENER_NAMES}, since this node has the controller role"
            ));
        };
        let mut listener = find(advertised).unwrap_or(bound);
        if ["0.0.0.0", "::"].contains(&listener.host.as_str()) {
            listener.host.clear();
        }
        Ok(listener)
    };
    names.iter().map(listener).collect()
}

/// Whether the node is a controller of a quorum. With both roles it is standalone as long as its settings name no
/// other controller, unless `chiplog.standalone` says otherwise.
pub(super) fn is_controller(given: &BTreeMap<String, String>) -> bool {
    if !has_role(given, "controller") || is_only_controller(given) {
        return has_role(given, "controller");
    }
    match text(given, STANDALONE).to_ascii_lowercase().as_str() {
        _ if names_other_voter(given) => true,
        "" => names_other_bootstrap_server(given),
        standalone => standalone == "false",
    }
}

/// A node that has run standalone with settings that name other controllers stays standalone. It would otherwise lead a
/// second quorum beside theirs. Returns the warning. Reads `quorum-state`.
pub(super) fn keep_standalone(given: &mut BTreeMap<String, String>) -> Option<String> {
    let is_by_default = text(given, STANDALONE).is_empty()
        && !names_other_voter(given)
        && !is_only_controller(given);
    if !is_by_default || !is_controller(given) {
        return None;
    }
    let own = BrokerId(text(given, "node.id").parse().ok()?);
    let directories =
        ["metadata.log.dir", "log.dirs", "log.dir"].map(|key| comma_separated(text(given, key)));
    let logs = directories
        .into_iter()
        .flatten()
        .map(|it| Path::new(it).join(format!("{CLUSTER_METADATA}-0")));
    let state = logs
        .filter_map(|log| QuorumStateFileContents::read(&log).ok()?)
        .max_by_key(|it| it.leader_epoch)?;
    (state.voters == [own]).then(|| {
        given.insert(STANDALONE.into(), "true".into());
        format!(
            "{BOOTSTRAP_SERVERS} has no effect, since the node has run standalone. Set {STANDALONE}=false to make it the \
             first voter of a quorum. It can only join another quorum with new log directories."
        )
    })
}

/// Whether a standalone node's settings could also be those of a controller that joins a quorum.
pub fn may_mean_to_join(given: &BTreeMap<String, String>) -> bool {
    has_role(given, "controller")
        && text(given, STANDALONE).is_empty()
        && !text(given, BOOTSTRAP_SERVERS).is_empty()
}

pub(super) fn is_only_controller(given: &BTreeMap<String, String>) -> bool {
    has_role(given, "controller") && !has_role(given, "broker")
}

pub(super) fn names_other_voter(given: &BTreeMap<String, String>) -> bool {
    let own = text(given, "node.id")
        .parse::<i32>()
        .ok()
        .map(|id| id.to_string());
    comma_separated(text(given, VOTERS)).any(|voter| voter.split('@').next() != own.as_deref())
}

/// A single server may be this node under another name, unless its port or its own host name shows otherwise.
fn names_other_bootstrap_server(given: &BTreeMap<String, String>) -> bool {
    let servers: Vec<_> = comma_separated(text(given, BOOTSTRAP_SERVERS))
        .filter_map(parse_address)
        .collect();
    let [server] = &servers[..] else {
        return servers.len() > 1;
    };
    let name = comma_separated(text(given, LISTENER_NAMES))
        .next()
        .unwrap_or_default();
    let listeners =
        ["advertised.listeners", "listeners"].map(|key| comma_separated(text(given, key)));
    let own = listeners.into_iter().flatten().filter_map(|listener| {
        let (host, port) = listener
            .split_once("://")
            .filter(|(of, _)| of.eq_ignore_ascii_case(name))?
            .1
            .rsplit_once(':')?;
        let host = host.trim_matches(['[', ']']).to_owned();
        Some(KraftControllerAddress {
            host,
            port: port.parse().ok()?,
        })
    });
    let own: Vec<_> = own.collect();
    let is_local =
        |host: &str| ["", "0.0.0.0", "::", "localhost", "127.0.0.1", "::1"].contains(&host);
    let named: Vec<_> = own.iter().filter(|it| !is_local(&it.host)).collect();
    let has_other_port = !own.is_empty() && own.iter().all(|it| it.port != server.port);
    let has_other_host = !named.is_empty()
        && named
            .iter()
            .all(|it| !it.host.eq_ignore_ascii_case(&server.host));
    has_other_port || (has_other_host && !is_local(&server.host))
}

fn has_role(given: &BTreeMap<String, String>, role: &str) -> bool {
    comma_separated(text(given, "process.roles")).any(|it| it == role)
}

fn text<'a>(given: &'a BTreeMap<String, String>, key: &str) -> &'a str {
    given.get(key).map_or("", |text| text.trim())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn load(changes: &[(&str, &str)]) -> Result<ServerConfig, ConfigError> {
        let combined = [
            ("process.roles", "broker,controller"),
            ("node.id", "1"),
            ("controller.listener.names", "CONTROLLER"),
            ("listeners", "PLAINTEXT://a:9092,CONTROLLER://a:9093"),
        ];
        ServerConfig::local(combined.into_iter().chain(changes.iter().copied()))
    }

    #[test]
    fn a_combined_node_is_standalone_until_it_names_another_controller() {
        let standalone = "chiplog.standalone";
        for (changes, expected) in [
            (&[(VOTERS, "1@a:9093")][..], false),
            (&[(BOOTSTRAP_SERVERS, "localhost:9093")], false),
            (&[(BOOTSTRAP_SERVERS, "a:9093")], false),
            (
                &[(BOOTSTRAP_SERVERS, "a:9093,b:9093"), (standalone, "true")],
                false,
            ),
            (
                &[(BOOTSTRAP_SERVERS, "a:9093"), (standalone, "false")],
                true,
            ),
            (&[(BOOTSTRAP_SERVERS, "b:9093")], true),
            (&[(BOOTSTRAP_SERVERS, "localhost:9094")], true),
            (&[(BOOTSTRAP_SERVERS, "a:9093,b:9093")], true),
            (&[(VOTERS, "1@a:9093,2@b:9093")], true),
        ] {
            assert_eq!(
                load(changes).unwrap().is_kraft_controller(),
                expected,
                "{changes:?}"
            );
        }
    }

    #[test]
    fn a_node_that_has_run_standalone_stays_standalone_by_default() {
        let directory = tempfile::tempdir().unwrap();
        let log = directory.path().join("__cluster_metadata-0");
        std::fs::create_dir(&log).unwrap();
        let state =
            r#"{"leaderId":1,"leaderEpoch":1,"currentVoters":[{"voterId":1}],"data_version":0}"#;
        std::fs::write(log.join("quorum-state"), state).unwrap();
        let settings = [
            ("log.dirs", directory.path().to_str().unwrap()),
            (BOOTSTRAP_SERVERS, "a:9093,b:9093"),
            (STANDALONE, "false"),
        ];
        assert!(!load(&settings[..2]).unwrap().is_kraft_controller());
        assert!(load(&settings).unwrap().is_kraft_controller());
    }

    #[test]
    fn every_controller_listener_needs_its_protocol() {
        let rejected = load(&[
            (VOTERS, "1@a:9093,2@b:9093"),
            (LISTENER_NAMES, "CONTROLLER,OTHER"),
            (
                "listener.security.protocol.map",
                "PLAINTEXT:PLAINTEXT,CONTROLLER:SSL",
            ),
        ]);
        let rejected = rejected.unwrap_err().to_string();
        assert!(rejected.contains("with name OTHER"), "{rejected}");
    }

    #[test]
    fn broker_and_controller_have_their_own_listeners() {
        let config = load(&[(VOTERS, "1@a:9093,2@b:9093")]).unwrap();
        let names =
            |it: &ServerConfig| Vec::from_iter(it.listeners.iter().map(|it| it.name.clone()));
        assert_eq!(names(&config), ["PLAINTEXT"]);
        assert_eq!(names(&config.of_own_controller().unwrap()), ["CONTROLLER"]);
        let absent = load(&[(VOTERS, "2@b:9093")]).unwrap_err().to_string();
        assert!(absent.contains("must be included"), "{absent}");
    }
}
