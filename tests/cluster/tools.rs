//! Kafka's own tools with chiplog as their bootstrap server. Shows: every command prints the same, and ends with
//! the same status, as with a Kafka broker.

use std::io::Write;
use std::time::Instant;

use chiplog_tests::cluster::{BrokerKind, Cluster, ClusterOptions};
use chiplog_tests::java::{Tool, ToolOutput, run, run_until};
use chiplog_tests::node::{Node, Setup};
use chiplog_tests::paths::free_port;
use chiplog_tests::state::SOON;
use tempfile::NamedTempFile;

use super::replication::produce;
use super::{CHIPLOG, KAFKA, ask, member, pair};

/// Commands in their order. `$` is the name of a topic, group or user that each broker has for itself, `#` the id
/// of that broker. `{[2],[1,2]}` is a file that assigns these replicas to the partitions of `$`, `{}` one that
/// names `$`. The topic `t` has records and exists once.
#[rustfmt::skip]
const COMMANDS: &[(Tool, &[&str])] = &[
    (Tool::Topics, &[
        "--create --topic $ --replica-assignment 1:2 --config flush.ms=60000",
        "--describe --topic $",
        "--create --topic $",
        "--create --topic $ --if-not-exists",
        "--create --topic $-more --replication-factor 3 --partitions 1",
        "--create --topic $-more --partitions 0",
        "--create --topic $/more",
        "--create --topic $-more --config retention.ms=x",
        "--alter --topic $ --partitions 3 --replica-assignment 1:2,2:1,2:1",
        "--describe --topic $",
        "--alter --topic $ --partitions 1",
        "--alter --topic $-missing --partitions 1",
        "--describe --topic $-missing",
        "--delete --topic $-missing",
        "--list",
        "--describe",
        "--describe --topics-with-overrides",
        "--describe --under-replicated-partitions",
        "--describe --unavailable-partitions",
        "--describe --at-min-isr-partitions",
        "--describe --under-min-isr-partitions",
    ]),
    (Tool::Configs, &[
        "--describe --entity-type topics",
        "--describe --entity-type topics --entity-name $",
        "--describe --entity-type topics --entity-name $-missing",
        "--alter --entity-type topics --entity-name $ --add-config retention.ms=7,cleanup.policy=[compact,delete]",
        "--alter --entity-type topics --entity-name $ --add-config retention.ms=x",
        "--alter --entity-type topics --entity-name $ --add-config no.such.key=1",
        "--alter --entity-type topics --entity-name $-missing --add-config retention.ms=1",
        "--describe --entity-type topics --entity-name $ --all",
        "--alter --entity-type topics --entity-name $ --delete-config flush.ms,retention.ms",
        "--alter --entity-type topics --entity-name $ --delete-config flush.ms",
        "--describe --entity-type topics --entity-name $",
        "--alter --entity-type brokers --entity-default --add-config log.cleaner.backoff.ms=16000",
        "--describe --entity-type brokers --entity-default",
        "--alter --entity-type brokers --entity-name # --add-config log.cleaner.backoff.ms=17000",
        "--describe --entity-type brokers --entity-name #",
        "--describe --entity-type brokers",
        "--alter --entity-type brokers --entity-name # --delete-config log.cleaner.backoff.ms",
        // Kafka responds before it has applied a broker's setting.
        "--describe --entity-type brokers --entity-name #",
        "--alter --entity-type brokers --entity-name # --delete-config log.cleaner.backoff.ms",
        "--alter --entity-type brokers --entity-name # --add-config log.dirs=/x",
        "--alter --entity-type users --entity-name $ --add-config producer_byte_rate=9,SCRAM-SHA-256=[password=x]",
        "--alter --entity-type users --entity-name $ --add-config SCRAM-SHA-256=[iterations=4096,password=x]",
        "--alter --entity-type users --entity-name $ --add-config producer_byte_rate=9",
        "--describe --entity-type users --entity-name $",
        "--alter --entity-type users --entity-name $ --delete-config SCRAM-SHA-256",
        "--alter --entity-type users --entity-name $ --delete-config SCRAM-SHA-256",
        "--alter --entity-type clients --entity-name $ --add-config request_percentage=50",
        "--alter --entity-type clients --entity-name $ --add-config no_such_quota=50",
        "--alter --entity-type ips --entity-name 127.0.0.9 --add-config connection_creation_rate=50",
        "--describe --entity-type users",
        "--describe --entity-type clients",
        "--describe --entity-type ips",
    ]),
    (Tool::ConsumerGroups, &[
        "--reset-offsets --group $ --topic t --to-latest --execute",
        "--reset-offsets --group $ --topic t:0 --shift-by -5 --execute",
        "--reset-offsets --group $ --all-topics --to-earliest --dry-run",
        "--list",
        "--list --state",
        "--describe --group $",
        "--describe --group $ --members --verbose",
        "--describe --group $ --state",
        "--describe --all-groups",
        "--describe --group $-missing",
        "--delete-offsets --group $ --topic t:1",
        "--delete-offsets --group $ --topic $-missing",
        "--delete --group $",
        "--delete --group $-missing",
    ]),
    (Tool::GetOffsets, &["--topic t"]),
    (Tool::LogDirs, &[
        "--describe",
        "--describe --topic-list t",
        "--describe --topic-list t --broker-list 2",
        "--describe --topic-list $-missing",
        "--describe --broker-list 9",
    ]),
    (Tool::LeaderElection, &[
        "--election-type preferred --topic $ --partition 0",
        "--election-type preferred --topic $ --partition 9",
        "--election-type unclean --topic $ --partition 0",
        "--election-type unclean --path-to-json-file {}",
        "--election-type preferred --all-topic-partitions",
    ]),
    (Tool::ReassignPartitions, &[
        "--list",
        "--generate --broker-list 2 --topics-to-move-json-file {}",
        // The first partition leaves Kafka, the last one chiplog.
        "--execute --reassignment-json-file {[2],[1,2],[1]}",
        "--verify --reassignment-json-file {[2],[1,2],[1]}",
        "--execute --reassignment-json-file {[1,9]}",
        "--cancel --reassignment-json-file {[2],[1,2],[1]}",
    ]),
    (Tool::Topics, &["--describe --topic $"]),
    (Tool::LeaderElection, &["--election-type preferred --topic $ --partition 1"]),
    (Tool::Topics, &["--describe --topic $"]),
    // A copy that hardly advances. Its leader has the throttle before the copy begins.
    (Tool::Configs, &[
        "--alter --entity-type topics --entity-name $ --add-config leader.replication.throttled.replicas=0:2",
        "--alter --entity-type brokers --entity-name 2 --add-config leader.replication.throttled.rate=1",
        "--describe --entity-type brokers --entity-name 2",
    ]),
    (Tool::ReassignPartitions, &[
        "--execute --additional --throttle 1 --reassignment-json-file {[1,2]}",
        "--list",
        "--execute --throttle 2 --reassignment-json-file {[1,2]}",
        "--execute --additional --throttle 2 --reassignment-json-file {[1,2]}",
        "--verify --preserve-throttles --reassignment-json-file {[1,2]}",
    ]),
    (Tool::Configs, &[
        "--describe --entity-type topics --entity-name $",
        "--describe --entity-type brokers --entity-name 2",
    ]),
    (Tool::ReassignPartitions, &[
        "--cancel --reassignment-json-file {[1,2]}",
        "--list",
    ]),
    (Tool::Configs, &[
        "--describe --entity-type topics --entity-name $",
        "--describe --entity-type brokers --entity-name 2",
    ]),
    (Tool::Topics, &[
        "--describe --topic $",
        "--delete --topic $",
        "--list",
    ]),
];

/// The names that stand for `$`. Java's hash codes of both are the same, so that the tools print their partitions
/// in the same order, and they have the same group coordinator.
const NAMES: [&str; 2] = ["ofAa", "ofBB"];

/// Runs a command with a broker. Returns its status and output without what differs from run to run.
fn result(tool: Tool, command: &str, address: &str, id: usize) -> String {
    let name = NAMES[id - 1];
    let (mut words, mut file) = (Vec::new(), None);
    for word in command.split(' ') {
        let replicas = word.strip_prefix('{').and_then(|it| it.strip_suffix('}'));
        words.push(match replicas {
            None => word.replace('$', name).replace('#', &id.to_string()),
            Some(replicas) => {
                let file = file.insert(reassignment(name, replicas));
                file.path().display().to_string()
            }
        });
    }
    if tool == Tool::ConsumerGroups {
        // Its default of 5 s includes the creation of the offsets topic.
        words.extend(["--timeout".to_owned(), SOON.as_millis().to_string()]);
    }
    let words = words.iter().map(|word| &**word);
    let words: Vec<_> = ["--bootstrap-server", address]
        .into_iter()
        .chain(words)
        .collect();
    let ToolOutput {
        exit,
        output,
        errors,
    } = run(tool, &words);
    let is_own = command.contains(['$', '{', '#']);
    let mut lines = Vec::new();
    let all = output.lines().chain(errors.lines());
    // Log lines, stack traces, and an error with all arguments.
    for line in all.filter(|line| !line.starts_with(['[', '\t']) && !line.contains(" with args ")) {
        let line = match is_own {
            true => line
                .replace(name, "$")
                .replace(&format!("broker {id}"), "broker #"),
            false => line.to_owned(),
        };
        let line = match line.split_once("TopicId: ") {
            Some((before, after)) if is_own => format!("{before}{}", &after[22..]),
            _ => line,
        };
        lines.push(
            DETAILS
                .iter()
                .fold(line, |line, detail| line.replace(detail, "")),
        );
    }
    // Kafka prints lists in the order of hash maps.
    lines.sort();
    format!("status {exit}\n{}\n", lines.join("\n"))
}

/// The file for `kafka-reassign-partitions` and `kafka-leader-election`, see [`COMMANDS`].
pub fn reassignment(topic: &str, replicas: &str) -> NamedTempFile {
    let replicas = replicas.split("],").filter(|it| !it.is_empty());
    let partitions = replicas.enumerate().map(|(partition, replicas)| {
        let replicas = replicas.trim_end_matches(']');
        format!(r#"{{"topic":"{topic}","partition":{partition},"replicas":{replicas}]}}"#)
    });
    let partitions: Vec<_> = partitions.collect();
    let json = match partitions.is_empty() {
        true => format!(
            r#"{{"version":1,"topics":[{{"topic":"{topic}"}}],"partitions":[{{"topic":"{topic}","partition":0}}]}}"#
        ),
        false => format!(r#"{{"version":1,"partitions":[{}]}}"#, partitions.join(",")),
    };
    let mut file = NamedTempFile::new().expect("a temporary file can be created");
    file.write_all(json.as_bytes())
        .expect("the file is writable");
    file
}

/// The name of a listener that only one broker has. Its clients know no other broker, while those of the other
/// listeners ask any broker.
const ONLY: &str = "ONLY";

/// Gives a broker a listener of its own, at the returned address.
fn with_own_listener(setup: Setup, id: i32) -> (Setup, String) {
    let port = free_port();
    let listeners = format!("PLAINTEXT://127.0.0.1:{{port}},{ONLY}{id}://127.0.0.1:{port}");
    let setup = setup
        .set("listeners", &listeners)
        .set("advertised.listeners", &listeners)
        .set(
            "listener.security.protocol.map",
            &format!("PLAINTEXT:PLAINTEXT,{ONLY}{id}:PLAINTEXT"),
        );
    (setup, format!("127.0.0.1:{port}"))
}

/// Whether any broker can respond. Then each is asked alone.
fn is_for_any_broker(tool: Tool, command: &str) -> bool {
    let is_for_controller = command.contains("--entity-type users");
    let is_for_all = command.contains("--entity-type brokers") && !command.contains('#');
    tool == Tool::Configs && !is_for_controller && !is_for_all
}

/// Texts that only one of the two includes in its errors.
const DETAILS: [&str; 2] = [
    "Invalid config value for resource ConfigResource(type=TOPIC, name='$'): ",
    "This server does not host this topic-partition.",
];

#[test]
fn tools_print_the_same_with_chiplog_as_with_kafka() {
    let mut cluster = Cluster::start(ClusterOptions {
        brokers: Vec::new(),
        ..pair(BrokerKind::Kafka)
    });
    let (kafka, kafka_only) = with_own_listener(cluster.setup(KAFKA, BrokerKind::Kafka), KAFKA);
    let (chiplog, chiplog_only) = with_own_listener(member(&cluster), CHIPLOG);
    // Any throttle lets one fetch pass every 11 s, and the throttled copy must not be complete after a few of them.
    let kafka = kafka.set("replica.fetch.max.bytes", "65536");
    // chiplog registers first, since it refuses to start without a listener that all others have. It responds once
    // Kafka is the controller.
    cluster.add(vec![(CHIPLOG, chiplog), (KAFKA, kafka)]);
    let (kafka, chiplog) = (&cluster[KAFKA], &cluster[CHIPLOG]);
    let create = [
        "--create",
        "--topic",
        "t",
        "--replica-assignment",
        "1:2,2:1",
    ];
    ask(Tool::Topics, kafka, &create);
    produce(kafka, "t", "none");
    verify_replicas(&cluster);
    let commands = COMMANDS.iter();
    let commands = commands.flat_map(|(tool, all)| all.iter().map(|command| (*tool, *command)));
    let mut differences = Vec::new();
    for (number, (tool, command)) in commands.enumerate() {
        let addresses = match is_for_any_broker(tool, command) {
            true => [kafka_only.clone(), chiplog_only.clone()],
            false => [kafka, chiplog].map(Node::bootstrap),
        };
        let is_query = ["--describe", "--list", "--verify"];
        let is_query = is_query.iter().any(|it| command.contains(it));
        let begin = Instant::now();
        loop {
            let of_kafka = result(tool, command, &addresses[0], 1);
            let of_chiplog = result(tool, command, &addresses[1], 2);
            let is_early = command.starts_with("--verify --reassignment-json-file")
                && of_kafka.contains("still in progress");
            if of_kafka == of_chiplog && !is_early {
                break;
            }
            // Changes take a moment to reach all brokers.
            if !is_query || begin.elapsed() > SOON / 2 {
                differences.push(format!(
                    "{tool:?} {command}\nKafka: {of_kafka}\nchiplog: {of_chiplog}"
                ));
                break;
            }
        }
        if number == 0 {
            for _ in 0..2 {
                for topic in NAMES {
                    produce(kafka, topic, "none");
                }
            }
        }
    }
    assert!(differences.is_empty(), "{}", differences.join("\n"));
}

/// `kafka-replica-verification` never ends, so it is not among the commands.
fn verify_replicas(cluster: &Cluster) {
    cluster.wait_for_isr(&[KAFKA, CHIPLOG], "t", 1, &[1, 2]);
    let servers = cluster[CHIPLOG].bootstrap();
    let words = [
        "--broker-list",
        &servers,
        "--topics-include",
        "t",
        "--time",
        "-2",
        "--report-interval-ms",
        "100",
    ];
    let is_complete = |output: &str| output.contains("max lag is 0");
    let output = run_until(Tool::ReplicaVerification, &words, is_complete);
    assert!(!output.contains("match"), "{output}");
}
