//! The KRaft controllers of a cluster, Kafka's or chiplog's, and the settings with which brokers find them.

use std::collections::BTreeMap;
use std::fs;
use std::net::Ipv4Addr;
use std::ops::{Index, IndexMut};
use std::path::{Path, PathBuf};
use std::thread;

use super::waits::is_running;
use super::{BrokerKind, Host, Network, POLL, TcpProxy};
use crate::node::{KafkaRelease, Node, Setup, Target};
use crate::paths::free_port;
use crate::state::{SOON, reach_in_steps};

/// The directory of the metadata log in a log directory.
pub const METADATA_LOG: &str = "__cluster_metadata-0";

const FIRST_CONTROLLER_ID: i32 = 101;
const SELECTION: &str = "CHIPLOG_TEST_KRAFT";
const PROTOCOL_MAP: &str = "listener.security.protocol.map";
const DEFAULT_PROTOCOLS: &str =
    "PLAINTEXT:PLAINTEXT,SSL:SSL,SASL_PLAINTEXT:SASL_PLAINTEXT,SASL_SSL:SASL_SSL";

/// The settings that count in the controllers' files, although tests give them to brokers.
const DECIDED_BY_CONTROLLERS: [&str; 8] = [
    "auto.leader.rebalance.enable",
    "broker.session.timeout.ms",
    "default.replication.factor",
    "delete.topic.enable",
    "leader.imbalance.check.interval.seconds",
    "min.insync.replicas",
    "num.partitions",
    "unclean.leader.election.enable",
];

/// Where the nodes of a quorum find its voters.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum KraftVoterSource {
    /// In `controller.quorum.voters`.
    Static,
    /// In the metadata log (KIP-853).
    Dynamic,
}

/// Which processes are the controllers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum KraftRoles {
    /// Processes that are no brokers.
    Separate,
    /// The brokers with which the cluster starts. They determine the ids and kinds of the controllers.
    Combined,
}

/// What a quorum consists of. The default is one controller with static voters: Kafka 3.9.1, or chiplog if
/// `CHIPLOG_TEST_KRAFT` names it.
#[derive(Clone, Debug)]
pub struct KraftQuorumOptions {
    /// The programs of the controllers in the order of their ids. The list is repeated if it is too short.
    pub kinds: Vec<BrokerKind>,
    /// Separate or combined.
    pub roles: KraftRoles,
    /// The release of the controllers that are Kafka.
    pub release: KafkaRelease,
    /// Static or dynamic.
    pub voters: KraftVoterSource,
    /// The number of controllers. Their ids begin at 101.
    pub controllers: usize,
    /// The `--release-version` with which they are formatted.
    pub release_version: &'static str,
    /// The id of the cluster, unless it is a new one.
    pub cluster_id: Option<String>,
    /// More arguments of `kafka-storage format`.
    pub format_arguments: Vec<String>,
    /// Changes the log directory of each controller after that.
    pub after_format: Option<fn(&Path)>,
    /// More lines of the controllers' `server.properties`.
    pub properties: String,
}

/// The controllers. `quorum[id]` is the [`Node`] of one, which can be stopped, killed and started again.
/// With [`KraftRoles::Combined`] the cluster has the nodes, and the quorum has none.
#[derive(Debug)]
pub struct KraftQuorum {
    controllers: BTreeMap<i32, Node>,
    addresses: BTreeMap<i32, KraftControllerAddress>,
    /// It interrupts the connections to all controllers.
    proxy: Option<TcpProxy>,
    cluster_id: String,
    options: KraftQuorumOptions,
}

#[derive(Debug)]
struct KraftControllerAddress {
    host: Ipv4Addr,
    port: u16,
    /// The host and port that other nodes connect to.
    advertised: String,
}

impl Default for KraftQuorumOptions {
    fn default() -> Self {
        let kind = match std::env::var(SELECTION).is_ok_and(|it| it.contains("chiplog")) {
            true => BrokerKind::Chiplog,
            false => BrokerKind::Kafka,
        };
        KraftQuorumOptions {
            kinds: vec![kind],
            roles: KraftRoles::Separate,
            release: KafkaRelease::V3_9,
            voters: KraftVoterSource::Static,
            controllers: 1,
            release_version: "3.9",
            cluster_id: None,
            format_arguments: Vec::new(),
            after_format: None,
            properties: String::new(),
        }
    }
}

impl KraftQuorumOptions {
    /// Three controllers of Kafka 4.4.0 with dynamic voters, which is the opposite of the default in each respect.
    pub fn three_dynamic_of_kafka_4() -> Self {
        KraftQuorumOptions {
            release: KafkaRelease::V4_4,
            voters: KraftVoterSource::Dynamic,
            controllers: 3,
            ..KraftQuorumOptions::default()
        }
    }

    /// Combined nodes of Kafka 4.4.0, with its default features.
    pub fn combined_of_kafka_4() -> Self {
        KraftQuorumOptions {
            roles: KraftRoles::Combined,
            release: KafkaRelease::V4_4,
            release_version: "4.4",
            properties: "broker.session.timeout.ms=10000\nlog.cleaner.backoff.ms=1000\n".into(),
            ..KraftQuorumOptions::default()
        }
    }

    /// One controller of Kafka 4.4.0 at `metadata.version` 34, which it has as a draft.
    pub fn beyond_chiplog() -> Self {
        KraftQuorumOptions {
            kinds: vec![BrokerKind::Kafka],
            release: KafkaRelease::V4_4,
            release_version: "4.5-IV0",
            properties: "unstable.feature.versions.enable=true\n".into(),
            ..KraftQuorumOptions::default()
        }
    }

    /// Three controllers of chiplog.
    pub fn three_of_chiplog(roles: KraftRoles, voters: KraftVoterSource) -> Self {
        KraftQuorumOptions {
            kinds: vec![BrokerKind::Chiplog],
            roles,
            voters,
            controllers: 3,
            ..KraftQuorumOptions::default()
        }
    }

    /// The quorum that `CHIPLOG_TEST_KRAFT` selects, such as `3.9`, `4.4,dynamic,three` or `chiplog,combined`.
    pub fn selected() -> Option<Self> {
        let mut options = KraftQuorumOptions::default();
        for word in std::env::var(SELECTION).ok()?.split(',') {
            match word {
                "3.9" => options.release = KafkaRelease::V3_9,
                "4.4" => options.release = KafkaRelease::V4_4,
                "chiplog" => options.kinds = vec![BrokerKind::Chiplog],
                "combined" => options.roles = KraftRoles::Combined,
                "dynamic" => options.voters = KraftVoterSource::Dynamic,
                "three" => options.controllers = 3,
                _ => panic!(
                    "{SELECTION}: {word:?} is not 3.9, 4.4, chiplog, combined, dynamic or three"
                ),
            }
        }
        Some(options)
    }
}

impl KraftQuorum {
    /// Formats and starts the controllers on the loopback interface, and waits until they have a leader.
    pub fn start(options: KraftQuorumOptions) -> KraftQuorum {
        let mut quorum = KraftQuorum::reserve_addresses(options, Network::Loopback, &[]);
        quorum.start_controllers(&Setup::new());
        quorum
    }

    /// A quorum without processes, from which the settings of brokers can be taken already.
    pub(super) fn reserve_addresses(
        options: KraftQuorumOptions,
        network: Network,
        brokers: &[i32],
    ) -> KraftQuorum {
        let ids = match options.roles {
            KraftRoles::Separate => (FIRST_CONTROLLER_ID..).take(options.controllers).collect(),
            KraftRoles::Combined => brokers.to_vec(),
        };
        let (mut addresses, mut proxy) = (BTreeMap::new(), None::<TcpProxy>);
        for &id in &ids {
            let host = match (network, options.roles) {
                (Network::Namespaces, KraftRoles::Separate) => Host::MetadataService.address(),
                (Network::Namespaces, KraftRoles::Combined) => Host::Broker(id).address(),
                (Network::Loopback | Network::Proxies, _) => Ipv4Addr::LOCALHOST,
            };
            let port = free_port();
            if network == Network::Proxies {
                proxy = Some(match &proxy {
                    Some(other) => other.with_same_interruptions(port),
                    None => TcpProxy::to(port),
                });
            }
            let advertised = format!("{host}:{}", proxy.as_ref().map_or(port, TcpProxy::port));
            let address = KraftControllerAddress {
                host,
                port,
                advertised,
            };
            addresses.insert(id, address);
        }
        // No other running quorum has this port.
        let new_id = || format!("cluster{:014}A", addresses[&ids[0]].port);
        KraftQuorum {
            controllers: BTreeMap::new(),
            cluster_id: options.cluster_id.clone().unwrap_or_else(new_id),
            addresses,
            proxy,
            options,
        }
    }

    /// Starts the controllers with those settings of a broker that they decide by. By default its session lasts as
    /// long as it would in ZooKeeper, so that a test's setup serves both modes.
    pub(super) fn start_controllers(&mut self, broker: &Setup) {
        if self.is_combined() {
            return;
        }
        let renamed = [("zookeeper.session.timeout.ms", "broker.session.timeout.ms")].into_iter();
        let keys = renamed.chain(DECIDED_BY_CONTROLLERS.map(|key| (key, key)));
        let lines = keys.filter_map(|(from, to)| Some(format!("{to}={}\n", broker.value(from)?)));
        let inherited: String = lines.collect();
        let ids = self.addresses.keys();
        let setups: Vec<_> = ids.map(|id| (*id, self.setup(*id, &inherited))).collect();
        self.controllers.extend(Node::start_all(setups));
        self.active();
    }

    /// Starts all controllers that have ended, and waits until they have a leader.
    pub fn start_again(&mut self) {
        thread::scope(|scope| {
            for controller in self.controllers.values_mut() {
                if !controller.is_running() {
                    scope.spawn(|| controller.start_again());
                }
            }
        });
        self.active();
    }

    /// Starts this program in the place of a controller that has ended, with its port and directory.
    pub fn replace(&mut self, id: i32, kind: BrokerKind) {
        let target = self.target(kind);
        self[id].start_again_as(target);
    }

    /// Kills all controllers that run.
    pub fn kill(&mut self) {
        for controller in self.controllers.values_mut() {
            if controller.is_running() {
                controller.kill();
            }
        }
    }

    /// The id of the leader, once it runs and a majority of running controllers has stored that it leads.
    pub fn active(&self) -> i32 {
        assert!(!self.is_combined(), "use Cluster::active_controller");
        self.active_among(&self.controllers)
    }

    /// Like [`KraftQuorum::active`], with the nodes that run the controllers.
    pub(super) fn active_among(&self, nodes: &BTreeMap<i32, Node>) -> i32 {
        reach_in_steps(POLL, "the controllers have a leader", 2 * SOON, || {
            let voters = self.addresses.keys().filter_map(|id| nodes.get(id));
            let running = voters.filter(|it| is_running(it));
            let states: Vec<_> = running.filter_map(stored_epoch_and_leader).collect();
            let newest @ (_, leader) = *states.iter().max()?;
            let agreeing = states.iter().filter(|state| **state == newest).count();
            let is_alive = is_running(nodes.get(&leader)?);
            (is_alive && 2 * agreeing > self.addresses.len()).then_some(leader)
        })
    }

    /// Whether the brokers are the controllers.
    pub fn is_combined(&self) -> bool {
        self.options.roles == KraftRoles::Combined
    }

    /// The release of Kafka's nodes, if the brokers are the controllers.
    pub(super) fn combined_release(&self) -> Option<KafkaRelease> {
        self.is_combined().then_some(self.options.release)
    }

    /// The host and port of a controller's listener.
    pub fn address(&self, id: i32) -> &str {
        &self.addresses[&id].advertised
    }

    /// The ids of all controllers.
    pub fn ids(&self) -> Vec<i32> {
        self.addresses.keys().copied().collect()
    }

    /// The id of the cluster.
    pub fn cluster_id(&self) -> &str {
        &self.cluster_id
    }

    /// The directory of a controller's metadata log.
    pub fn metadata_log(&self, id: i32) -> PathBuf {
        self[id].log_directory().join(METADATA_LOG)
    }

    /// The key and the value with which a node finds the controllers.
    pub fn address_setting(&self) -> (&'static str, String) {
        match self.options.voters {
            KraftVoterSource::Static => (
                "controller.quorum.voters",
                self.list(|id, address| format!("{id}@{address}")),
            ),
            KraftVoterSource::Dynamic => (
                "controller.quorum.bootstrap.servers",
                self.list(|_, address| address.to_owned()),
            ),
        }
    }

    /// The proxy in front of the controllers, in [`Network::Proxies`].
    pub(super) fn proxy(&self) -> &TcpProxy {
        self.proxy.as_ref().expect("the network has proxies")
    }

    /// Makes a node the broker `id` of this quorum, whose directories are formatted before its first start.
    pub(super) fn connect(&self, id: i32, setup: Setup) -> Setup {
        let (key, addresses) = self.address_setting();
        let setup = setup
            .without("zookeeper.connect")
            .with("process.roles", "broker")
            .with("node.id", &id.to_string())
            .with(key, &addresses)
            .with("controller.listener.names", "CONTROLLER")
            // The sessions of tests are short, and a busy machine starts slowly.
            .with("broker.heartbeat.interval.ms", "500")
            .with("initial.broker.registration.timeout.ms", "150000")
            .formatted(&["--cluster-id", &self.cluster_id]);
        KraftQuorum::map_listener(setup)
    }

    /// Adds to the setup of a first broker what depends on the listeners that the test has given to it.
    pub(super) fn complete(&self, id: i32, setup: Setup) -> Setup {
        let mut setup = KraftQuorum::map_listener(setup);
        if !self.is_combined() {
            return setup;
        }
        let address = &self.addresses[&id];
        let own = setup
            .value("listeners")
            .unwrap_or("PLAINTEXT://127.0.0.1:{port}");
        let listeners = format!("{own},CONTROLLER://{}:{}", address.host, address.port);
        let advertised = setup.value("advertised.listeners").unwrap_or(own);
        let advertised = format!("{advertised},CONTROLLER://{}", address.advertised);
        let session = setup.value("broker.session.timeout.ms");
        if let Some(timeout) = session
            .or(setup.value("zookeeper.session.timeout.ms"))
            .map(str::to_owned)
        {
            setup = setup.with("broker.session.timeout.ms", &timeout);
        }
        let lines = self.options.properties.lines();
        let more = lines.filter_map(|line| line.split_once('='));
        let setup = more.fold(setup, |setup, (key, value)| setup.with(key, value));
        self.formatted(setup)
            .with("process.roles", "broker,controller")
            .with("chiplog.standalone", "false")
            .with("listeners", &listeners)
            .with("advertised.listeners", &advertised)
    }

    /// Adds the controllers' listener to a broker's security protocols, unless they have it.
    fn map_listener(setup: Setup) -> Setup {
        let protocols = setup.value(PROTOCOL_MAP).unwrap_or(DEFAULT_PROTOCOLS);
        if protocols.contains("CONTROLLER:") {
            return setup;
        }
        let protocols = format!("{protocols},CONTROLLER:PLAINTEXT");
        setup.with(PROTOCOL_MAP, &protocols)
    }

    fn setup(&self, id: i32, inherited: &str) -> Setup {
        let (options, address) = (&self.options, &self.addresses[&id]);
        let listener = format!("CONTROLLER://{}:{{port}}", address.host);
        let node = launch::kraft_node(id, &listener, &self.address_setting());
        let properties = format!(
            "{node}advertised.listeners=CONTROLLER://{}\n\
             log.dirs={{directory}}/data\n\
             num.io.threads=2\n\
             num.network.threads=2\n\
             {inherited}{}\n",
            address.advertised, options.properties
        );
        let mut kinds = self.addresses.keys().zip(options.kinds.iter().cycle());
        let (_, kind) = kinds.find(|(it, _)| **it == id).expect("it has a kind");
        self.formatted(Setup::new())
            .of(self.target(*kind))
            .at(address.host)
            .on_port(address.port)
            .properties(&properties)
    }

    fn target(&self, kind: BrokerKind) -> Target {
        match kind {
            BrokerKind::Chiplog => Target::Chiplog,
            BrokerKind::Kafka => Target::KafkaController(self.options.release),
        }
    }

    /// Has a node formatted as one of the first voters.
    fn formatted(&self, setup: Setup) -> Setup {
        let options = &self.options;
        let voters = self.list(|id, address| format!("{id}@{address}:controller{id:011}A"));
        // An id that Kafka has created in ZooKeeper may begin with a dash.
        let cluster_id = format!("--cluster-id={}", self.cluster_id);
        let mut format = vec![cluster_id.as_str()];
        format.extend(["--release-version", options.release_version]);
        if options.voters == KraftVoterSource::Dynamic {
            format.extend(["--initial-controllers", &voters]);
        }
        format.extend(options.format_arguments.iter().map(String::as_str));
        setup.formatted(&format).after_format(options.after_format)
    }

    /// Joins an entry for each controller's id and advertised address by commas.
    fn list(&self, entry: impl Fn(i32, &str) -> String) -> String {
        let entries = self.addresses.iter();
        let entries: Vec<_> = entries.map(|(id, it)| entry(*id, &it.advertised)).collect();
        entries.join(",")
    }
}

fn stored_epoch_and_leader(node: &Node) -> Option<(i32, i32)> {
    let own = node
        .setting("metadata.log.dir")
        .map(PathBuf::from)
        .filter(|it| it.exists());
    let directory = own.unwrap_or_else(|| node.log_directory());
    let file = directory.join(METADATA_LOG).join("quorum-state");
    let json = fs::read_to_string(file).ok()?;
    let number = |field: &str| {
        let (_, rest) = json.split_once(&format!("\"{field}\":"))?;
        rest.split([',', '}']).next()?.parse::<i32>().ok()
    };
    Some((number("leaderEpoch")?, number("leaderId")?))
}

impl Index<i32> for KraftQuorum {
    type Output = Node;

    fn index(&self, id: i32) -> &Node {
        &self.controllers[&id]
    }
}

impl IndexMut<i32> for KraftQuorum {
    fn index_mut(&mut self, id: i32) -> &mut Node {
        let controller = self.controllers.get_mut(&id);
        controller.expect("the controller exists")
    }
}
