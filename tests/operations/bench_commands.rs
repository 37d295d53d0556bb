//! Shows: `chiplog bench run` runs every built-in workload and users' files, accounts for every record, and leaves
//! nothing in the cluster, also after a signal; `bench compare` warms and interleaves its targets.

mod compare;
mod resources;
mod signals;

use std::fs;

use chiplog_tests::command_line::chiplog;
use chiplog_tests::java::ToolOutput;
use chiplog_tests::node::{Node, Setup, Target};
use chiplog_tests::paths::free_port;
use chiplog_tests::state::{SOON, reach};
use serde_json::Value;
use tempfile::TempDir;

/// Few records, so that a run ends soon on any machine, and the same number of them.
const SHORT: &str = "keyed-compressed --replication-factor 1 --set topics.partitions=2 --warmup 0 \
                     --set producers.records=100";

fn setup() -> Setup {
    Setup::new()
        .set("group.initial.rebalance.delay.ms", "0")
        .set("offsets.topic.num.partitions", "2")
        .set("transaction.state.log.num.partitions", "2")
}

fn bench(arguments: &str) -> ToolOutput {
    let words = ["bench"].into_iter().chain(arguments.split_whitespace());
    chiplog(&words.collect::<Vec<_>>())
}

fn results(arguments: &str) -> Value {
    serde_json::from_str(&bench(&format!("{arguments} --format json --quiet")).succeeded()).unwrap()
}

fn assert_fails(arguments: &str, cause: &str) {
    let ToolOutput { exit, errors, .. } = bench(arguments);
    assert!(exit == 1 && errors.contains(cause), "{arguments}: {errors}");
    assert!(!errors.contains("may remain"), "{arguments}: {errors}");
}

fn listed(node: &Node, tool: &str) -> String {
    chiplog(&[tool, "--list", "--bootstrap-server", &node.bootstrap()]).succeeded()
}

fn assert_nothing_remains(node: &Node) {
    reach("the run's topics and groups are deleted", SOON, || {
        let all = listed(node, "topics") + &listed(node, "consumer-groups");
        (!all.contains("chiplog-bench")).then_some(())
    });
}

#[test]
fn a_workload_of_the_open_messaging_benchmark_runs() {
    let (node, directory) = (Node::start_with(setup()), TempDir::new().unwrap());
    let yaml = "topics: 2\npartitionsPerTopic: 2\nmessageSize: 100\npayloadFile: absent.data\n\
                subscriptionsPerTopic: 1\nconsumerPerSubscription: 1\nproducersPerTopic: 1\n\
                producerRate: 1000\ntestDurationMinutes: 5\n";
    let path = directory.path().join("small.yaml");
    fs::write(&path, yaml).unwrap();
    let command = format!(
        "run {} --bootstrap-server {}",
        path.display(),
        node.bootstrap()
    );
    assert_fails(&command, "--replication-factor");
    let options = "--replication-factor 1 --warmup 0 --set producers.records=100";
    let run = &results(&format!("{command} {options}"))["runs"][0];
    assert_eq!(run["measurements"]["produced"]["bytes"], 10_000);
    assert!(run["notes"].to_string().contains("was not found"), "{run}");
}

#[test]
fn a_file_saved_by_windows_runs_with_its_payloads() {
    let (node, directory) = (Node::start_with(setup()), TempDir::new().unwrap());
    let toml = "\u{feff}[records]\r\npayload_file = 'data\\values.txt'\r\n\
                [producers]\r\nrecords = 100\r\n[[groups]]\r\n";
    let utf16: Vec<u8> = toml.encode_utf16().flat_map(u16::to_le_bytes).collect();
    let path = directory.path().join("orders.toml");
    fs::write(&path, utf16).unwrap();
    fs::create_dir(directory.path().join("data")).unwrap();
    let values = "\u{feff}12345\r\nabcde\r\n";
    fs::write(directory.path().join("data/values.txt"), values).unwrap();
    let (path, servers) = (path.display(), node.bootstrap());
    let run = &results(&format!("run {path} --bootstrap-server {servers} --name a"))["runs"][0];
    assert_eq!([&run["workload"], &run["target"]], ["orders", "a"]);
    assert_eq!(run["measurements"]["produced"]["bytes"], 500);
}

#[test]
fn mistakes_are_named_and_leave_nothing() {
    let node = Node::start_with(setup().of(Target::Chiplog));
    let directory = TempDir::new().unwrap();
    let path = directory.path().join("w.toml").display().to_string();
    fs::write(&path, "[topics]\n\npartitons = 3\n").unwrap();
    for (arguments, cause) in [
        (&*path, "w.toml:3: topics.partitons is not a known key"),
        ("omb-simple", "did you mean omb-simple-workload?"),
        ("transactions", "add --replication-factor 1"),
        ("linkedin-consumer --p99-limit 1ms", "that are not idle"),
        ("linkedin-three-producers --p99-limit 1ms", "add --duration"),
        (&format!("{SHORT} --broker-pid 4294967295"), "--broker-pid"),
        (&format!("{SHORT} --json {path}/a.json"), "a.json"),
        (&format!("{SHORT} --set topics.config.no.such=1"), "no.such"),
    ] {
        let servers = node.bootstrap();
        assert_fails(
            &format!("run {arguments} --bootstrap-server {servers}"),
            cause,
        );
    }
    let closed = format!("127.0.0.1:{}", free_port());
    assert_fails(&format!("run {SHORT} --bootstrap-server {closed}"), &closed);
    assert_nothing_remains(&node);
}

#[test]
fn a_missing_topic_is_named() {
    let node = Node::start_with(setup());
    let options = format!("--topic absent --bootstrap-server {}", node.bootstrap());
    let cause = "the topic absent does not exist";
    std::thread::scope(|scope| {
        scope.spawn(|| assert_fails(&format!("consume {options}"), cause));
        assert_fails(
            &format!("produce {options}"),
            &format!("{cause}; add --create-topic"),
        );
    });
}

#[test]
fn records_that_the_broker_rejects_fail_the_command() {
    let node = Node::start_with(setup());
    let limit = "--set topics.config.max.message.bytes=70";
    let servers = node.bootstrap();
    let ended = bench(&format!("run {SHORT} {limit} --bootstrap-server {servers}"));
    let said = ended.output + &ended.errors;
    assert!(
        ended.exit == 1 && said.contains("MESSAGE_TOO_LARGE"),
        "{said}"
    );
    assert_nothing_remains(&node);
}

#[test]
fn a_search_lowers_the_rate_and_says_if_none_is_within_the_limit() {
    let node = Node::start_with(setup());
    let results = results(&format!(
        "run linkedin-producer-no-replication --duration 20ms --p99-limit 1us --bootstrap-server {}",
        node.bootstrap()
    ));
    let search = &results["rate_searches"][0];
    let steps = search["steps"].as_array().unwrap().iter();
    let rates: Vec<_> = steps
        .map(|it| it["intended_records_per_second"].as_f64())
        .collect();
    assert!(
        rates[0].is_none() && rates.get(1) == rates.get(2),
        "{search}"
    );
    assert!(rates[1..].is_sorted_by(|a, b| a >= b), "{search}");
    assert!(search["highest_records_per_second"].is_null(), "{search}");
    assert_nothing_remains(&node);
}

mod long {
    use chiplog_tests::secured_node::{SecuredClient, SecuredNode, USER_PASSWORD};

    use super::*;

    /// Runs each built-in workload with few records, and with `options` for the connection.
    fn run_all_built_in(target: Target, options: &str) {
        let list = bench("workloads").succeeded();
        let names: Vec<&str> = list.lines().flat_map(|it| it.split(' ').next()).collect();
        assert!(names.len() > 30, "{list}");
        for name in names {
            let toml = bench(&format!("workloads {name}")).succeeded();
            let mut shortened = "--replication-factor 1 --warmup 0".to_owned();
            for (part, option) in [
                ("backlog = ", "--set backlog=100kB"),
                ("partitions = 10_000", "--set topics.partitions=50"),
                ("count = 100\n", "--set topics.count=10"),
                ("members = 100\n", "--set groups.1.members=10"),
            ] {
                if toml.contains(part) {
                    shortened = format!("{shortened} {option}");
                }
            }
            if !toml.contains("\"idle\"") {
                shortened += " --set producers.records=100";
            }
            let command = format!("run {name} {options} {shortened}");
            if name == "queue" && target == Target::Kafka {
                // Kafka 3.9 has no share groups.
                let refused = bench(&command);
                assert!(
                    refused.exit != 0 && refused.errors.contains("the cluster has none"),
                    "{refused:?}"
                );
                continue;
            }
            let run = &results(&command)["runs"][0];
            let (measured, notes) = (&run["measurements"], run["notes"].to_string());
            let count = |of: &str| measured["accounting"][of].as_u64().unwrap();
            let groups = toml.matches("[[groups]]").count() as u64;
            let said = format!("{name}: {} {}", measured["end"], measured["accounting"]);
            assert_eq!(measured["end"], "completed", "{said}");
            assert!(count("sent") >= 100 && count("acknowledged") > 0, "{said}");
            assert_eq!(
                count("sent"),
                count("acknowledged") + count("aborted"),
                "{said}"
            );
            assert_eq!(count("consumed"), groups * count("acknowledged"), "{said}");
            assert!(notes.contains("Options changed the workload"), "{notes}");
        }
    }

    fn run_all_plain_and_over_tls(target: Target) {
        let secured = SecuredNode::start_as(target, setup());
        let directory = TempDir::new().unwrap();
        let path = directory.path().join("client.properties");
        let client = SecuredClient::with_login("SCRAM-SHA-256", "alice", USER_PASSWORD);
        fs::write(&path, client.java_properties()).unwrap();
        let (plain, tls) = (secured.node.bootstrap(), secured.bootstrap("SASL_SSL"));
        run_all_built_in(target, &format!("--bootstrap-server {plain}"));
        let path = path.display();
        run_all_built_in(
            target,
            &format!("--bootstrap-server {tls} --command-config {path}"),
        );
        let compared = results(&format!(
            "compare {SHORT} --target plain={plain} --target tls={tls} --command-config tls={path} \
             --rounds 1 --warmup-rounds 0"
        ));
        assert_eq!(compared["comparisons"][0]["rounds"], 1);
        assert!(!compared.to_string().contains(USER_PASSWORD));
        assert_nothing_remains(&secured.node);
    }

    #[test]
    fn every_built_in_workload_runs_against_chiplog_with_tls_too() {
        run_all_plain_and_over_tls(Target::Chiplog);
    }

    #[test]
    fn every_built_in_workload_runs_against_kafka_with_tls_too() {
        run_all_plain_and_over_tls(Target::Kafka);
    }

    #[test]
    fn a_topic_gets_more_partitions_than_one_request_creates() {
        let node = Node::start_with(setup().set("log.index.size.max.bytes", "4096"));
        let results = results(&format!(
            "run {SHORT} --set topics.partitions=5100 --set producers.records=20000 \
             --bootstrap-server {}",
            node.bootstrap()
        ));
        let records = &results["runs"][0]["measurements"]["accounting"];
        assert_eq!(records["consumed"], 40_000, "{records}");
        assert_nothing_remains(&node);
    }

    #[test]
    fn a_search_finds_the_rate_that_a_quota_allows() {
        let node = Node::start_with(setup().set("quota.window.num", "2"));
        let servers = node.bootstrap();
        let quota = "configs --alter --entity-type clients --entity-default --add-config \
                     producer_byte_rate=1000000 --bootstrap-server";
        chiplog(&[quota.split(' ').collect(), vec![&*servers]].concat()).succeeded();
        let results = results(&format!(
            "run linkedin-record-size-1000 --replication-factor 1 --duration 2s --p99-limit 5s \
             --set producers.batch_size=16KiB --set producers.max_request_size=16KiB \
             --bootstrap-server {servers}"
        ));
        let highest = &results["rate_searches"][0]["highest_records_per_second"];
        // A run of two seconds may also use what the quota allows as a burst.
        let is_within_quota = highest.as_f64().is_some_and(|it| it < 3000.0);
        assert!(is_within_quota, "{}", results["rate_searches"]);
        let best = &results["runs"][0]["measurements"];
        assert_eq!(&best["intended_records_per_second"], highest);
    }
}
