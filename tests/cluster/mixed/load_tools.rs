//! Shows: the tools that measure, verify and dump records work on three brokers with three replicas, through a
//! broker that is not the controller. Their output has times, so they are not in the transcript of `operations`.

use chiplog_tests::cluster::BrokerKind;
use chiplog_tests::command_line::{assert_same, chiplog};
use chiplog_tests::java::{Tool, run, run_alone, run_until};
use serde_json::Value;

#[test]
fn tools_write_read_and_compare_replicas() {
    let cluster = crate::start([BrokerKind::selected(); 3], |_, setup| {
        // The harness does not follow a leader that moves.
        setup.set("zookeeper.session.timeout.ms", "18000")
    });
    let server = cluster[cluster.controller() % 3 + 1].bootstrap();
    write_900_records(&server);
    read_900_records(&server);
    cluster.assert_replicas_are_equal();

    let verify =
        format!("--broker-list {server} --topics-include t --time -2 --report-interval-ms 100");
    let is_complete = |output: &str| output.contains("max lag is 0");
    let output = run_until(Tool::ReplicaVerification, &words(&verify), is_complete);
    assert!(!output.contains("match"), "{output}");

    for id in 1..=3 {
        let segment = cluster.log(id, "t-0").join("00000000000000000000.log");
        let arguments = ["--deep-iteration", "--files", &segment.to_string_lossy()];
        let dumped = assert_same(Tool::DumpLog, "dump-log", &arguments).succeeded();
        assert!(dumped.contains("| offset: 0 "), "{dumped}");
    }

    let versions = run(Tool::BrokerApiVersions, &["--bootstrap-server", &server]).succeeded();
    assert_eq!(versions.matches("\tProduce(0): ").count(), 3, "{versions}");

    let reset = format!("--bootstrap-server {server} --application-id perf --input-topics t");
    let reset = run(Tool::StreamsReset, &words(&reset)).succeeded();
    assert_eq!(reset.matches(" Offset: 0\n").count(), 3, "{reset}");
}

fn write_900_records(server: &str) {
    let topic = format!("--bootstrap-server {server} --topic t");
    let create = "--create-topic --partitions 3 --replication-factor 3";
    let load = "--records 300 --batch-bytes 10000 --idempotent --verify-offsets";
    assert_eq!(bench(&format!("produce {topic} {create} {load}")), 300);

    let perf = format!(
        "--topic t --num-records 300 --record-size 100 --throughput -1 \
         --producer-props bootstrap.servers={server} acks=all"
    );
    let printed = run(Tool::ProducerPerfTest, &words(&perf)).succeeded();
    assert!(printed.contains("300 records sent, "), "{printed}");

    let verifiable = format!("{topic} --max-messages 300");
    let printed = run_alone(Tool::VerifiableProducer, &words(&verifiable)).succeeded();
    assert!(printed.contains(r#""sent":300,"acked":300"#), "{printed}");
}

fn read_900_records(server: &str) {
    let topic = format!("--bootstrap-server {server} --topic t");
    assert_eq!(bench(&format!("consume {topic} --check-crc")), 900);

    let perf = format!("{topic} --messages 900 --group perf --timeout 60000 --hide-header");
    let printed = run(Tool::ConsumerPerfTest, &words(&perf)).succeeded();
    assert_eq!(printed.split(", ").nth(4), Some("900"), "{printed}");

    let verifiable =
        format!("{topic} --group-id verify --reset-policy earliest --max-messages 900");
    let printed = run(Tool::VerifiableConsumer, &words(&verifiable)).succeeded();
    let events = printed.lines().flat_map(serde_json::from_str::<Value>);
    let consumed: u64 = events.filter_map(|event| event["count"].as_u64()).sum();
    assert_eq!(consumed, 900, "{printed}");
}

/// Runs `chiplog bench`, and returns its number of records.
fn bench(arguments: &str) -> Value {
    let report = chiplog(&words(&format!("bench {arguments} --json"))).succeeded();
    serde_json::from_str::<Value>(&report).expect("it is JSON")["records"].take()
}

fn words(command: &str) -> Vec<&str> {
    command.split(' ').collect()
}
