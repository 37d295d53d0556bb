//! Shows: `top` names who loads a cluster, a partition's keys and a stuck group, as far as ACLs let its user see them.

mod tmux;

use std::time::Duration;

use chiplog_tests::cluster::{
    BrokerKind, Cluster, ClusterOptions, KraftQuorumOptions, KraftRoles, KraftVoterSource,
    MetadataService,
};
use chiplog_tests::command_line::chiplog_with_input;
use chiplog_tests::node::{Node, Setup, Target};
use chiplog_tests::paths::free_port;
use chiplog_tests::raw::{batch, produce_to};
use chiplog_tests::secured_node::login_module;
use chiplog_tests::state::{SOON, reach_in_steps};
use serde_json::{Value, json};

use self::tmux::Terminal;
use super::{create, file};

const STEP: Duration = Duration::from_millis(500);
const HOSTILE_ID: &str = "noisy\x1b[2J-日本語";

/// Runs a tool that must succeed. Spaces separate its arguments.
fn run(server: &str, command: &str, input: &str) -> String {
    let mut words: Vec<_> = command.split(' ').collect();
    words.extend(["--bootstrap-server", server]);
    chiplog_with_input(&words, input.as_bytes()).succeeded()
}

/// Writes 100 records, of which 90 have the key `hot`, and one is large.
fn produce(server: &str, topic: &str, options: &str) {
    let rare = (0..9).map(|it| format!("rare-{it}\tv\n"));
    let large = format!("large\t{}\n", "x".repeat(5000));
    let input = "hot\tv\n".repeat(90) + &String::from_iter(rare) + &large;
    let command = format!("console-producer --topic {topic} --property parse.key=true {options}");
    run(server, &command, &input);
}

/// Calls `load` until `top` has reported something that `is_met` accepts. It fails before a broker's first interval.
fn top_when(
    server: &str,
    options: &str,
    load: impl Fn(),
    is_met: impl Fn(&Value) -> bool,
) -> Value {
    let command = format!("top --output json --bootstrap-server {server} {options}");
    reach_in_steps(STEP, "top has the expected rows", SOON, || {
        load();
        let output = chiplog_with_input(&Vec::from_iter(command.split_whitespace()), b"").output;
        serde_json::from_str(&output).ok().filter(&is_met)
    })
}

fn row<'a>(top: &'a Value, table: &str, key: &str, name: &str) -> Option<&'a Value> {
    top[table].as_array()?.iter().find(|it| it[key] == name)
}

fn number(row: &Value, name: &str) -> f64 {
    row[name].as_f64().unwrap()
}

fn combined() -> Cluster {
    let quorum =
        KraftQuorumOptions::three_of_chiplog(KraftRoles::Combined, KraftVoterSource::Static);
    Cluster::start(ClusterOptions {
        metadata: MetadataService::Kraft(quorum),
        adapt: &|_, setup| setup.set("auto.leader.rebalance.enable", "false"),
        ..ClusterOptions::replicated([BrokerKind::Chiplog; 3])
    })
}

fn standalone(setup: Setup) -> Node {
    let setup = setup.of(Target::Chiplog).set("num.shards", "2");
    Node::start_with(setup.set("offsets.topic.num.partitions", "1"))
}

#[test]
fn a_noisy_client_its_hot_key_and_a_stuck_group_are_found_in_a_cluster() {
    let mut cluster = combined();
    create(&cluster, "orders", "2:3:1", "");
    let server = cluster[1].bootstrap();
    let reset =
        "consumer-groups --reset-offsets --group stuck --topic orders --to-latest --execute";
    run(&server, reset, "");
    top_when(&server, "", || (), |it| it["groups"][0]["lag"] == 0);
    let load = || {
        produce(&server, "orders", "--producer-property client.id=noisy");
        let read = "console-consumer --topic orders --from-beginning --max-messages 1";
        run(
            &server,
            &format!("{read} --consumer-property client.id=reader"),
            "",
        );
    };
    let top = top_when(&server, "", load, |it| {
        let has =
            |id, rate| row(it, "clients", "clientId", id).is_some_and(|it| number(it, rate) > 0.0);
        has("noisy", "recordsIn")
            && has("reader", "recordsOut")
            && it["groups"][0]["writeRate"] != 0.0
    });
    let (partition, stuck) = (&top["partitions"][0], &top["groups"][0]);
    assert_eq!(
        [&partition["topic"], &partition["broker"]],
        [&json!("orders"), &json!(2)]
    );
    assert_eq!(top["brokers"][0]["broker"], 2, "{top}");
    assert!(
        top["clients"]
            .as_array()
            .unwrap()
            .iter()
            .all(|it| !it["clientId"].to_string().contains("fetcher"))
    );
    assert!(
        number(stuck, "lagSeconds") >= 0.0 && number(stuck, "lag") >= 100.0,
        "{stuck}"
    );
    assert_eq!(
        [&stuck["isLowerBound"], &stuck["catchUpSeconds"]],
        [&json!(false), &Value::Null]
    );
    let described = run(
        &server,
        "consumer-groups --describe --group stuck --rates",
        "",
    );
    assert!(
        described.contains("LOG-END-OFFSET") && described.contains(" never "),
        "{described}"
    );

    let keys = run(&server, "top --keys orders-0 --output json", "");
    let keys: Value = serde_json::from_str(&keys).unwrap();
    assert_eq!(keys["mostFrequent"][0]["key"], "hot");
    assert_eq!(
        number(&keys["mostFrequent"][0], "records") * 10.0,
        number(&keys, "records") * 9.0
    );
    assert_eq!(keys["largest"][0], json!({"key": "large", "bytes": 5005}));

    cluster[3].kill();
    let text = run(&server, "top --once", "");
    assert!(
        text.contains("Broker 3 does not respond, so its share is missing."),
        "{text}"
    );
}

#[test]
fn a_user_sees_only_what_it_may_describe() {
    let address = format!("127.0.0.1:{}", free_port());
    let listeners = format!("PLAINTEXT://127.0.0.1:{{port}},SASL_PLAINTEXT://{address}");
    let module = login_module("PLAIN");
    let node = standalone(
        Setup::new()
            .set("listeners", &listeners)
            .set("advertised.listeners", &listeners)
            .set("sasl.enabled.mechanisms", "PLAIN")
            .set(
                "listener.name.sasl_plaintext.plain.sasl.jaas.config",
                &format!(r#"{module} required user_alice="secret";"#),
            )
            .set(
                "authorizer.class.name",
                "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
            )
            .set("super.users", "User:ANONYMOUS"),
    );
    let (_file, login) = file(&format!(
        "security.protocol=SASL_PLAINTEXT\nsasl.mechanism=PLAIN\n\
         sasl.jaas.config={module} required username=\"alice\" password=\"secret\";\n"
    ));
    let server = node.bootstrap();
    let allow = "acls --add --allow-principal User:alice --operation Describe";
    run(&server, &format!("{allow} --topic open --group open"), "");
    for topic in ["open", "payroll"] {
        node.create_topic(topic, 1);
        for group in ["open", "payroll"] {
            let reset = format!("consumer-groups --reset-offsets --group {group} --topic {topic}");
            run(&server, &format!("{reset} --to-latest --execute"), "");
        }
    }
    let load = || {
        ["open", "payroll"]
            .into_iter()
            .for_each(|it| produce(&server, it, "--producer-property client.id=payroll"))
    };
    top_when(&server, "", load, |it| {
        it["groups"][3].is_object() && row(it, "topics", "topic", "payroll").is_some()
    });
    let options = format!("--command-config {login}");
    let seen = top_when(&address, &options, load, |it| {
        it["users"][0].is_object() && it["topics"][0].is_object()
    });
    assert!(
        !seen.to_string().contains("payroll") && !seen.to_string().contains("ANONYMOUS"),
        "{seen}"
    );
    assert_eq!(
        [&seen["groups"][0]["group"], &seen["users"][0]["user"]],
        ["open", "alice"]
    );
    assert_eq!(seen["hidesOtherUsers"], true);
    let keys = format!("top --keys open-0 --bootstrap-server {address} {options}");
    let refused = chiplog_with_input(&Vec::from_iter(keys.split(' ')), b"");
    assert!(
        refused.errors.contains("uthoriz") && refused.output.is_empty(),
        "{refused:?}"
    );
}

#[test]
fn a_throttled_client_stays_listed_while_it_waits_and_errors_are_counted() {
    let node = standalone(Setup::new());
    node.create_topic("t", 1);
    node.create_topic_with("small", 1, &[("max.message.bytes", "100")]);
    let (server, large) = (node.bootstrap(), batch(&[&[0; 100_000]]));
    let rejected = || {
        assert_ne!(
            produce_to(&mut node.connect(), "small", &large).unwrap().0,
            0
        )
    };
    top_when(&server, "", rejected, |it| {
        let rows = [
            row(it, "topics", "topic", "small"),
            row(it, "clients", "clientId", "chiplog-tests"),
        ];
        rows.iter()
            .all(|it| it.is_some_and(|it| number(it, "errors") > 0.0 && it["bytesIn"] == 0.0))
    });
    run(
        &server,
        "configs --alter --client chiplog-tests --add-config producer_byte_rate=100",
        "",
    );
    let mut delayed = node.connect();
    assert_eq!(produce_to(&mut delayed, "t", &large).unwrap().0, 0);
    let top = top_when(
        &server,
        "--sort throttling",
        || (),
        |it| it["clients"][0]["requests"] == 0.0,
    );
    assert_eq!(top["clients"][0]["clientId"], "chiplog-tests");
    assert!(
        (900.0..1100.0).contains(&number(&top["clients"][0], "throttleMs")),
        "{top}"
    );
}

#[test]
fn a_terminal_of_any_size_leads_from_a_topic_to_its_keys() {
    let node = standalone(Setup::new());
    node.create_topic("orders", 1);
    let server = node.bootstrap();
    let load = || {
        produce(
            &server,
            "orders",
            &format!("--producer-property client.id={HOSTILE_ID}"),
        )
    };
    let terminal = Terminal::start(&format!("top --bootstrap-server {server}"), (160, 50));
    terminal.wait_for(
        &[
            "overview",
            "THROTTLE-ms/s",
            "noisy\\u001b[2J-日本語",
            "orders-0",
        ],
        load,
    );
    terminal.resize((40, 8));
    let small = terminal.wait_for(&["IN-B/s  OUT-B/s\n", "noisy", "q quit"], load);
    assert!(!small.contains("PARTITION"), "{small}");
    terminal.resize((3, 1));
    terminal.wait_for(&["q q"], || ());
    terminal.resize((80, 24));
    terminal.press("3");
    terminal.wait_for(&["topics by bytes", "\norders "], load);
    terminal.press("Enter");
    terminal.wait_for(&["partitions by bytes, topic orders", "\norders-0 "], load);
    terminal.press("Enter");
    terminal.wait_for(&["MOST-FREQUENT-KEY", "\nhot ", "90.0%", "5005"], || ());
    terminal.press("Escape");
    terminal.wait_for(&["partitions by bytes"], || ());
    (0..4).for_each(|_| terminal.press("s"));
    terminal.wait_for(&["partitions by requests", "PARTITION  REQ/s"], || ());
    terminal.press("q");
    let ended = terminal.wait_for(&["status 0, icanon"], || ());
    assert!(!ended.contains("chiplog top"), "{ended}");
}

mod long {
    use std::process::{Command, Stdio};

    use chiplog_tests::paths::chiplog_command;

    use super::*;

    #[test]
    fn a_broker_of_kafka_is_named() {
        let kinds = [BrokerKind::Chiplog, BrokerKind::Kafka, BrokerKind::Chiplog];
        let cluster = Cluster::start(ClusterOptions::replicated(kinds));
        let missing = json!([{"broker": 2, "cause": "unsupported", "error": null}]);
        top_when(
            &cluster[2].bootstrap(),
            "",
            || (),
            |it| it["missing"] == missing,
        );
    }

    #[test]
    fn rates_are_those_of_the_load_while_leaders_move() {
        const RATE: f64 = 3000.0;
        let cluster = combined();
        let server = cluster[1].bootstrap();
        let load = format!(
            "bench run omb-1-topic-16-partitions-1kb --bootstrap-server {server} --rate {RATE} \
             --set topics.partitions=3 --set producers.linger=20ms --warmup 0s --duration 40s"
        );
        let mut load = Command::new(chiplog_command())
            .args(load.split(' '))
            .stdout(Stdio::null())
            .spawn()
            .unwrap();
        let is_bench = |it: &Value| it["topics"][0]["topic"].to_string().contains("bench");
        let mut top = top_when(&server, "", || (), is_bench);
        let topic = top["topics"][0]["topic"].as_str().unwrap().to_owned();
        let expected = [
            ("recordsIn", RATE),
            ("recordsOut", RATE),
            ("bytesIn", RATE * 1024.0),
            ("bytesOut", RATE * 1024.0),
        ];
        for leader in [2, 3, 1, 2] {
            let replicas = [leader, leader % 3 + 1, (leader + 1) % 3 + 1];
            let (_file, plan) = file(&super::super::plan(&[(&topic, 0, &replicas)]));
            run(
                &server,
                &format!("reassign-partitions --execute --reassignment-json-file {plan}"),
                "",
            );
            run(
                &server,
                "leader-election --election-type preferred --all-topic-partitions",
                "",
            );
            cluster.wait_until_all_say("the leader has moved", |it| {
                it.leader(&topic, 0) == Some(leader)
            });
            top = top_when(&server, "", || (), |it| it["endMs"] != top["endMs"]);
            for table in [
                "brokers",
                "shards",
                "topics",
                "partitions",
                "clients",
                "users",
            ] {
                let rows = top[table].as_array().unwrap().iter();
                let shares = expected.map(|(name, rate)| {
                    rows.clone().map(|it| number(it, name)).sum::<f64>() / rate
                });
                println!("{table}: {shares:.3?} of the load");
                assert!(
                    shares.iter().all(|it| (it - 1.0).abs() < 0.05),
                    "{table}: {top}"
                );
            }
        }
        assert!(load.wait().unwrap().success());
    }
}
