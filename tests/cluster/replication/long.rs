//! Kafka's verifiable producer, which is not idempotent, while the brokers of a partition are killed in turn.

use std::collections::BTreeMap;
use std::thread;

use chiplog_tests::cluster::BrokerKind;
use chiplog_tests::java::{Tool, run_alone};
use chiplog_tests::node::Node;
use serde_json::Value;

use super::{assert_same, create};
use crate::{CHIPLOG, KAFKA, ask, in_pair};

/// A Kafka broker beside the controller.
const THIRD: i32 = 3;

/// Writes numbered records until there are `count`, whatever fails meanwhile. Returns the value and the
/// offset of each acknowledged one.
fn produce_numbers(brokers: &str, topic: &str, count: &str) -> BTreeMap<i64, String> {
    let arguments = [
        &["--bootstrap-server", brokers, "--topic", topic][..],
        &[
            "--max-messages",
            count,
            "--throughput",
            "500",
            "--acks",
            "-1",
        ],
    ];
    let output = run_alone(Tool::VerifiableProducer, &arguments.concat()).output;
    let events = output
        .lines()
        .filter_map(|line| serde_json::from_str(line).ok());
    events
        .filter(|event: &Value| event["name"] == "producer_send_success")
        .map(|event| {
            let value = event["value"].as_str().expect("it has a value").to_owned();
            (event["offset"].as_i64().expect("it has an offset"), value)
        })
        .collect()
}

/// The values of a topic by offset.
fn read_numbers(broker: &Node, topic: &str) -> BTreeMap<i64, String> {
    let arguments = [
        &[
            "--topic",
            topic,
            "--from-beginning",
            "--timeout-ms",
            "10000",
        ][..],
        &["--property", "print.offset=true"],
    ];
    let output = ask(Tool::ConsoleConsumer, broker, &arguments.concat());
    let records = output.lines().filter_map(|line| {
        let (offset, value) = line.strip_prefix("Offset:")?.split_once('\t')?;
        Some((offset.parse().ok()?, value.to_owned()))
    });
    records.collect()
}

#[test]
fn acknowledged_records_survive_when_either_broker_is_killed() {
    let mut cluster = crate::start();
    let third = in_pair(THIRD, cluster.setup(THIRD, BrokerKind::Kafka));
    cluster.add(vec![(THIRD, third)]);
    create(&cluster[KAFKA], "t", "2:3");
    cluster.wait_for_isr(&[KAFKA], "t", 2, &[2, 3]);
    let brokers = cluster.bootstrap();
    let acknowledged = thread::scope(|scope| {
        let writing = scope.spawn(|| produce_numbers(&brokers, "t", "20000"));
        cluster[CHIPLOG].kill();
        cluster.wait_for_isr(&[KAFKA], "t", 3, &[3]);
        cluster[CHIPLOG].start_again();
        cluster.wait_for_isr(&[KAFKA], "t", 3, &[2, 3]);
        cluster[THIRD].kill();
        cluster.wait_for_isr(&[KAFKA], "t", 2, &[2]);
        cluster[THIRD].start_again();
        cluster.wait_for_isr(&[KAFKA], "t", 2, &[2, 3]);
        writing.join().expect("the producer ends")
    });
    assert!(acknowledged.len() > 1000, "{} were", acknowledged.len());
    let found = read_numbers(&cluster[KAFKA], "t");
    for (offset, value) in &acknowledged {
        assert_eq!(found.get(offset), Some(value), "offset {offset}");
    }
    assert_same(&cluster[CHIPLOG], &cluster[THIRD], "t");
}
