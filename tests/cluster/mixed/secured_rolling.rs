//! Shows: the brokers of a Kafka cluster with SASL_SSL between them, ACLs and quotas become chiplog one after another
//! with unchanged files, and become Kafka again, and clients lose no record. At each step, every broker applies an ACL,
//! a password and a quota that were written through the broker that is new, and their changes through the next one.
//!
//! With ZooKeeper the controller writes all passwords. When broker 1 has been replaced, that is a broker of the other
//! kind. Under a KRaft controller, to which brokers log in over SASL_SSL, they are forwarded like the rest. The test
//! ends by asserting that each kind has obeyed each of the three as written by the other.
//!
//! With `CHIPLOG_ROLLING_ROUNDS` it measures the gaps beside Kafka's own rolling restart instead, as `rolling` does.

use std::collections::BTreeMap;
use std::fs;
use std::path::PathBuf;
use std::time::Duration;

use chiplog_tests::certificates::path;
use chiplog_tests::cluster::{
    BrokerKind, Cluster, ClusterOptions, KraftQuorumOptions, KraftRoles, MetadataService,
};
use chiplog_tests::command_line::chiplog;
use chiplog_tests::java::{self, Tool, ToolOutput};
use chiplog_tests::load::{Load, LoadOptions, LoadPace};
use chiplog_tests::paths::free_port;
use chiplog_tests::raw::{PRODUCE, batch, produce};
use chiplog_tests::secured_node::SecuredClient;
use chiplog_tests::state::{SOON, reach_in_steps};
use chiplog_tests::zookeeper::ZooKeeper;
use tempfile::TempDir;

use super::rolling;

const BROKERS: [i32; 3] = [1, 2, 3];
const USERS: [&str; 3] = ["kafka", "admin", "copier"];
const KEY_STORE: &str = "broker.jks";
const TRUST_STORE: &str = "trust.p12";
const MECHANISM: &str = "SCRAM-SHA-512";
const PASSWORD: &str = "first";
const NEW_PASSWORD: &str = "second";
/// The client id of raw requests. It is the only one whose quota is small.
const RAW_CLIENT: &str = "--entity-type clients --entity-name chiplog-tests";
/// The topic whose visibility shows an ACL.
const PROBED_TOPIC: &str = "probed-1";
/// Each look starts a process, and most log in.
const PAUSE: Duration = Duration::from_millis(200);

/// What was written, the kind of the broker that wrote it, and the kind of one that obeyed it.
type ObeyedChange = (&'static str, BrokerKind, BrokerKind);

struct SecuredCluster {
    cluster: Cluster,
    /// The ports of the listener CLIENTS.
    client_ports: BTreeMap<i32, u16>,
    /// The properties of clients.
    files: TempDir,
}

impl SecuredCluster {
    fn with_zookeeper() -> SecuredCluster {
        let zookeeper = ZooKeeper::start();
        let connect = zookeeper.connect();
        for user in USERS {
            let command = format!("--zookeeper {connect} {}", set_password(user, PASSWORD));
            java::run(Tool::Configs, &words(&command)).succeeded();
        }
        SecuredCluster::start(MetadataService::ZooKeeper(zookeeper), "")
    }

    /// The controller authorizes the requests that brokers forward, with the principal of their clients.
    fn with_kraft(mut quorum: KraftQuorumOptions) -> SecuredCluster {
        let both = include_str!("secured_kraft.properties");
        let add_user = |user: &str| {
            let credential = format!("{MECHANISM}=[name={user},password={PASSWORD}]");
            ["--add-scram".to_owned(), credential]
        };
        quorum.format_arguments.extend(USERS.map(add_user).concat());
        if quorum.roles == KraftRoles::Separate {
            quorum.properties += &fill_in_secrets(both);
        }
        SecuredCluster::start(MetadataService::Kraft(quorum), both)
    }

    /// Starts three Kafka brokers with more lines in their files, and sets them up with Kafka's tools.
    fn start(metadata: MetadataService, more_properties: &str) -> SecuredCluster {
        let client_ports = BTreeMap::from(BROKERS.map(|id| (id, free_port())));
        let properties = |id: i32| {
            fill_in_secrets(&[include_str!("secured.properties"), more_properties].concat())
                .replace("{brokers_port}", &free_port().to_string())
                .replace("{clients_port}", &client_ports[&id].to_string())
        };
        let cluster = Cluster::start(ClusterOptions {
            brokers: BrokerKind::Kafka.with_ids(BROKERS),
            properties: Some(include_str!("server.properties")),
            adapt: &|id, setup| setup.more_properties(&properties(id)),
            metadata,
            ..ClusterOptions::default()
        });
        let secured = SecuredCluster {
            cluster,
            client_ports,
            files: TempDir::new().expect("a temporary directory can be created"),
        };
        secured.create_rights_and_topics();
        secured
    }

    /// Of the clusters here, only the one whose brokers are Kafka 4.4 has combined nodes.
    fn has_kafka_4(&self) -> bool {
        self.cluster
            .quorum
            .as_ref()
            .is_some_and(|it| it.is_combined())
    }

    fn create_rights_and_topics(&self) {
        let as_admin = |tool: Tool, command: &str| {
            let file = self.properties("admin", PASSWORD);
            let (bootstrap, file) = (self.bootstrap(1), file.display());
            let all = format!("--bootstrap-server {bootstrap} --command-config {file} {command}");
            java::run(tool, &words(&all)).succeeded();
        };
        let (acls, configs) = (Tool::Acls, Tool::Configs);
        let both = "--add --allow-principal User:ANONYMOUS --allow-principal User:copier";
        // Brokers apply ACLs in the order of their creation, and only that of the topics is waited for.
        for resources in ["--group * --transactional-id *", "--topic *"] {
            as_admin(acls, &format!("{both} --operation All {resources}"));
        }
        as_admin(
            configs,
            "--alter --user-defaults --client-defaults --add-config request_percentage=200",
        );
        as_admin(
            configs,
            "--alter --user copier --add-config producer_byte_rate=1000000,consumer_byte_rate=1000000",
        );
        // The test's own requests are anonymous. A broker shows that it has the ACLs by listing a topic.
        for id in BROKERS {
            let create = format!("topics --create --topic probed-{id} --replica-assignment {id}");
            self.administer(1, &format!("{create}:{}:{}", id % 3 + 1, (id + 1) % 3 + 1));
        }
        self.cluster
            .wait_until_all_say("the topics are visible", |it| {
                it.partitions.len() == BROKERS.len()
            });
    }

    /// The contents of each broker's `server.properties`, and of the stores.
    fn broker_files(&self) -> Vec<Vec<u8>> {
        let properties = BROKERS.map(|id| {
            self.cluster[id]
                .log_directory()
                .with_file_name("server.properties")
        });
        let stores = [KEY_STORE, TRUST_STORE].map(|file| PathBuf::from(path(file)));
        let files = properties.iter().chain(&stores);
        files
            .map(|file| fs::read(file).expect("it exists"))
            .collect()
    }

    /// Creates a password, an ACL and quotas through the first broker, and changes them through the second.
    fn assert_changes_apply(&self, user: &str, [first, second]: [i32; 2]) -> Vec<ObeyedChange> {
        let acl =
            format!("--allow-principal User:{user} --operation Describe --topic {PROBED_TOPIC}");
        let topics = |id, password| self.run(id, user, password, "topics --list");
        let controller = self.cluster.controller();
        self.administer(first, &format!("configs {}", set_password(user, PASSWORD)));
        // After an election it is unknown which broker has written the password.
        let password_writer = match self.cluster.quorum {
            Some(_) => Some(first),
            None => Some(controller).filter(|id| *id == self.cluster.controller()),
        };
        self.administer(
            first,
            "configs --alter --user admin --add-config producer_byte_rate=100",
        );
        self.administer(first, &format!("acls --add {acl}"));
        self.administer(
            first,
            &format!("configs --alter {RAW_CLIENT} --add-config producer_byte_rate=100"),
        );
        reach_at_all("the password and the ACL count", |id| {
            topics(id, PASSWORD).output.trim() == PROBED_TOPIC
        });
        reach_at_all("the quota counts", |id| self.throttle_time_ms(id) > Some(0));
        reach_in_steps(PAUSE, "the user's quota counts", SOON, || {
            (self.admins_throttle_time_ms(second) > 1000).then_some(())
        });
        let kind = |id| self.cluster.kind(id);
        let mut obeyed = vec![("user quota", kind(first), kind(second))];
        for id in BROKERS {
            obeyed.extend(["ACL", "client quota"].map(|what| (what, kind(first), kind(id))));
            obeyed.extend(password_writer.map(|writer| ("password", kind(writer), kind(id))));
        }

        self.administer(
            second,
            "configs --alter --user admin --delete-config producer_byte_rate",
        );
        self.administer(
            second,
            &format!("configs {}", set_password(user, NEW_PASSWORD)),
        );
        self.administer(second, &format!("acls --remove --force {acl}"));
        self.administer(
            second,
            &format!("configs --alter {RAW_CLIENT} --delete-config producer_byte_rate"),
        );
        reach_at_all("the new password counts, and the ACL does not", |id| {
            let listed = topics(id, NEW_PASSWORD);
            listed.exit == 0 && listed.output.trim().is_empty()
        });
        let unauthorized = self.run(
            first,
            user,
            NEW_PASSWORD,
            "topics --create --topic forbidden",
        );
        let printed = unauthorized.output + &unauthorized.errors;
        assert!(printed.to_lowercase().contains("authoriz"), "{printed}");
        for id in BROKERS {
            let refused = topics(id, PASSWORD);
            assert!(
                refused.output.contains("failed authentication"),
                "{id}: {refused:?}"
            );
        }
        reach_at_all("the quota is gone", |id| {
            self.throttle_time_ms(id) == Some(0)
        });
        obeyed
    }

    /// Java's producer writes 30 seconds of the small quota over SASL_SSL, to the topic that a broker leads.
    fn admins_throttle_time_ms(&self, id: i32) -> u32 {
        let (bootstrap, file) = (self.bootstrap(id), self.properties("admin", PASSWORD));
        let command = format!(
            "--topic probed-{id} --num-records 1 --record-size 3000 --throughput -1 --print-metrics \
             --producer.config {} --producer-props bootstrap.servers={bootstrap}",
            file.display()
        );
        let metrics = java::run(Tool::ProducerPerfTest, &words(&command)).succeeded();
        let line = metrics
            .lines()
            .find(|it| it.contains("produce-throttle-time-max"));
        let mut numbers = line.expect("it is printed").split([' ', '.', ',']);
        // The metric is NaN without a response.
        numbers.find_map(|it| it.parse().ok()).unwrap_or(0)
    }

    /// Writes more than ten seconds of the small quota to the topic that a broker leads. `None` while it does not lead.
    fn throttle_time_ms(&self, id: i32) -> Option<i32> {
        let request = produce(&format!("probed-{id}"), 1, &batch(&[&[0; 1500]]));
        let mut response = self.cluster[id].connect().ask(PRODUCE, 3, &request);
        response.i32(); // topics
        response.string(); // name
        response.i64(); // partitions, index
        let error = response.i16();
        response.i64(); // offset
        response.i64(); // time of the append
        (error == 0).then(|| response.i32())
    }

    fn administer(&self, id: i32, command: &str) {
        self.run(id, "admin", PASSWORD, command).succeeded();
    }

    /// Runs a tool of chiplog. Unlike Kafka's, they send what any broker can serve to their bootstrap server.
    fn run(&self, id: i32, user: &str, password: &str, command: &str) -> ToolOutput {
        let (bootstrap, file) = (self.bootstrap(id), self.properties(user, password));
        let file = file.display();
        chiplog(&words(&format!(
            "{command} --bootstrap-server {bootstrap} --command-config {file}"
        )))
    }

    fn bootstrap(&self, id: i32) -> String {
        format!("127.0.0.1:{}", self.client_ports[&id])
    }

    /// Writes the properties of a client, and returns their path.
    fn properties(&self, user: &str, password: &str) -> PathBuf {
        let path = self.files.path().join(format!("{user}-{password}"));
        let client = SecuredClient::with_login(MECHANISM, user, password);
        fs::write(&path, client.java_properties()).expect("it can be written");
        path
    }
}

/// The Java clients that copy all records in transactions use SASL_SSL, as a user with ACLs and quotas. The check of the
/// history compares their copies with the originals.
fn start_load(secured: &SecuredCluster) -> Load {
    let mut settings = SecuredClient::with_login(MECHANISM, "copier", PASSWORD).java_settings();
    let bootstrap = BROKERS.map(|id| secured.bootstrap(id)).join(",");
    settings.push(("bootstrap.servers".to_owned(), bootstrap));
    if secured.has_kafka_4() {
        let mut load = super::start_load_of_kafka_4(&secured.cluster, &settings);
        load.add_group_of_kafka_4();
        return load;
    }
    let options = LoadOptions {
        streams: false,
        ..super::all_clients(&secured.cluster)
    };
    Load::start_with(&secured.cluster, options, LoadPace::Full, &settings)
}

fn fill_in_secrets(properties: &str) -> String {
    properties
        .replace("{key_store}", &path(KEY_STORE))
        .replace("{trust_store}", &path(TRUST_STORE))
        .replace("{password}", PASSWORD)
}

fn set_password(user: &str, password: &str) -> String {
    format!(
        "--alter --entity-type users --entity-name {user} --add-config {MECHANISM}=[password={password}]"
    )
}

fn reach_at_all(what: &str, is_met: impl Fn(i32) -> bool) {
    for id in BROKERS {
        let what = format!("at broker {id} {what}");
        reach_in_steps(PAUSE, &what, SOON, || is_met(id).then_some(()));
    }
}

fn words(command: &str) -> Vec<&str> {
    command.split_whitespace().collect()
}

fn assert_brokers_become_chiplog_and_return(mut secured: SecuredCluster) {
    let files = secured.broker_files();
    let mut load = start_load(&secured);
    if let Some(rounds) = rolling::rounds() {
        return rolling::measure_rounds(secured.cluster, load, rounds);
    }
    let ids =
        [BrokerKind::selected(), BrokerKind::Kafka].map(|kind| [1, 2, 3].map(|id| (id, kind)));
    let mut obeyed = Vec::new();
    for (step, (id, next)) in ids.concat().into_iter().enumerate() {
        if secured.has_kafka_4() && step == BROKERS.len() {
            secured.cluster.compact("__consumer_offsets");
        }
        let cluster = &mut secured.cluster;
        let figures = load.measure(|| {
            match id {
                2 => cluster[id].kill(),
                _ => _ = cluster[id].stop(),
            }
            if id == 1 && cluster.quorum.is_none() {
                // Otherwise broker 1 could return in time to win the election.
                cluster.wait_until_others_say(id, "another broker is the controller", |it| {
                    it.controller > id
                });
            }
            cluster.replace(id, next);
            cluster.wait_until_settled();
        });
        let controller = match cluster.quorum {
            Some(ref quorum) if !quorum.is_combined() => BrokerKind::Kafka,
            _ => cluster.kind(cluster.active_controller()),
        };
        println!("broker {id} became {next:?}, under {controller:?}: {figures}");
        obeyed.extend(secured.assert_changes_apply(&format!("user-{step}"), [id, id % 3 + 1]));
    }
    for what in ["ACL", "password", "client quota", "user quota"] {
        let selected = BrokerKind::selected();
        for change in [
            (what, selected, BrokerKind::Kafka),
            (what, BrokerKind::Kafka, selected),
        ] {
            assert!(obeyed.contains(&change), "{change:?} is not in {obeyed:?}");
        }
    }
    load.finish(&secured.cluster);
    super::assert_kafka_loads_all(&secured.cluster);
    let are_unchanged = secured.broker_files() == files;
    assert!(are_unchanged, "the files are unchanged");
}

mod long {
    use chiplog_tests::cluster::KraftQuorumOptions;
    use chiplog_tests::node::KafkaRelease;

    use super::{SecuredCluster, assert_brokers_become_chiplog_and_return};

    #[test]
    fn secured_kafka_brokers_become_chiplog_and_return() {
        assert_brokers_become_chiplog_and_return(SecuredCluster::with_zookeeper());
    }

    #[test]
    fn secured_brokers_become_chiplog_and_return_under_a_kraft_controller_of_kafka_3() {
        let quorum = KraftQuorumOptions::default();
        assert_brokers_become_chiplog_and_return(SecuredCluster::with_kraft(quorum));
    }

    #[test]
    fn secured_brokers_become_chiplog_and_return_under_a_kraft_controller_of_kafka_4() {
        let quorum = KraftQuorumOptions {
            release: KafkaRelease::V4_4,
            ..KraftQuorumOptions::default()
        };
        assert_brokers_become_chiplog_and_return(SecuredCluster::with_kraft(quorum));
    }

    #[test]
    fn secured_nodes_of_kafka_4_become_chiplog_and_return() {
        let quorum = KraftQuorumOptions::combined_of_kafka_4();
        assert_brokers_become_chiplog_and_return(SecuredCluster::with_kraft(quorum));
    }
}
