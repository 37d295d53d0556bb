//! Shows: `reassign-partitions`, `leader-election` and `delegation-tokens` do and print what Kafka's tools do;
//! brokers are drained and balanced; a terminal gets progress bars, and no control characters of clients.

mod controllers;
mod drain;
mod like_kafka;
mod pty;
mod terminal;
mod tokens;
mod top;

use std::fs;

use chiplog_tests::cluster::Cluster;
use chiplog_tests::state::{SOON, reach_in_steps};
use tempfile::NamedTempFile;

/// Automatic elections would hide those of the tools. Small fetches let a throttle hold back small topics.
const SETTINGS: &[(&str, &str)] = &[
    ("auto.leader.rebalance.enable", "false"),
    ("replica.fetch.max.bytes", "100000"),
    ("replica.fetch.wait.max.ms", "50"),
    ("replica.fetch.backoff.ms", "50"),
];

/// A file with this text, and its path.
fn file(text: &str) -> (NamedTempFile, String) {
    let file = NamedTempFile::new().unwrap();
    fs::write(file.path(), text).unwrap();
    let path = file.path().display().to_string();
    (file, path)
}

/// A reassignment of these topics, partitions and replicas.
fn plan(entries: &[(&str, i32, &[i32])]) -> String {
    let entries = entries.iter().map(|(topic, partition, replicas)| {
        serde_json::json!({"topic": topic, "partition": partition, "replicas": replicas})
    });
    serde_json::json!({"version": 1, "partitions": Vec::from_iter(entries)}).to_string()
}

/// Creates a topic with a `--replica-assignment`, and waits until it has leaders.
fn create(cluster: &Cluster, topic: &str, assignment: &str, options: &str) {
    let command =
        format!("topics --create --topic {topic} --replica-assignment {assignment} {options}");
    cluster.run(1, &command).succeeded();
    cluster.wait_until_all_say("the topic has leaders", |it| {
        let mut partitions = (0..).zip(assignment.split(','));
        partitions.all(|(number, _)| it.leader(topic, number).is_some())
    });
}

/// Creates a topic with 2 MB in partition 0, whose copies are throttled before any tool says so.
fn create_throttled(cluster: &Cluster, topic: &str, assignment: &str) {
    create(
        cluster,
        topic,
        assignment,
        "--config leader.replication.throttled.replicas=*",
    );
    let leader = cluster.leader_in_sync(topic);
    for _ in 0..20 {
        cluster.produce(leader, topic, &[&[7; 100_000]]);
    }
}

/// Stops the copying of throttled topics from a broker, until a tool sets another rate. A broker applies the rate
/// of a tool a moment after the response, and a small topic could be copied by then.
fn hold_copies_from(cluster: &Cluster, id: i32) {
    let rate = "leader.replication.throttled.rate";
    let command = format!("configs --alter --broker {id} --add-config {rate}=1000");
    cluster.run(id, &command).succeeded();
    wait_for_settings(cluster, id, &format!("--broker {id}"), |it| {
        it.contains(&format!("{rate}=1000 "))
    });
}

/// Waits until what a broker says about the settings of an entity meets a condition, and returns it.
fn wait_for_settings(
    cluster: &Cluster,
    id: i32,
    entity: &str,
    is_met: impl Fn(&str) -> bool,
) -> String {
    let what = format!("the settings of {entity}");
    reach_in_steps(chiplog_tests::cluster::POLL, &what, SOON, || {
        let described = cluster.run(id, &format!("configs --describe {entity}"));
        Some(described.succeeded()).filter(|it| is_met(it))
    })
}

fn wait_until_unthrottled(cluster: &Cluster, id: i32, topic: &str) {
    for entity in [format!("--broker {id}"), format!("--topic {topic}")] {
        wait_for_settings(cluster, id, &entity, |it| !it.contains("throttled"));
    }
}
