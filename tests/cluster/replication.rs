//! Replication between Kafka and chiplog. Shows: a follower has the same bytes as its leader, whichever of
//! the two leads; a broker that was away catches up and is in sync again; no acknowledged record is lost when
//! either one is killed.

mod long;

use std::fs;

use chiplog_tests::cluster::Cluster;
use chiplog_tests::java::{Tool, run};
use chiplog_tests::node::Node;

use super::{CHIPLOG, CONTROLLER, KAFKA, ask, kafka_in_full_check, pair};

/// Creates a topic whose only partition is on these brokers. The first one leads.
pub fn create(broker: &Node, topic: &str, replicas: &str) {
    let create = [
        "--create",
        "--topic",
        topic,
        "--replica-assignment",
        replicas,
    ];
    ask(Tool::Topics, broker, &create);
}

/// Writes records with acks=all, so that all in-sync replicas have them afterwards.
pub fn produce(broker: &Node, topic: &str, compression: &str) {
    let servers = format!("bootstrap.servers={}", broker.bootstrap());
    let compression = format!("compression.type={compression}");
    let arguments = [
        &[
            "--topic",
            topic,
            "--num-records",
            "3000",
            "--record-size",
            "1000",
        ][..],
        &[
            "--throughput",
            "-1",
            "--producer-props",
            &servers,
            &compression,
            "acks=all",
        ],
    ];
    run(Tool::ProducerPerfTest, &arguments.concat()).succeeded();
}

/// All records of a topic as they are stored. Leader and follower may begin segments at different offsets.
fn stored(node: &Node, topic: &str) -> Vec<u8> {
    let directory = format!("{topic}-0");
    let files = node.files("log").into_iter();
    let files = files.filter(|path| path.parent().is_some_and(|it| it.ends_with(&directory)));
    files
        .flat_map(|path| fs::read(path).expect("segments are readable"))
        .collect()
}

pub fn assert_same(one: &Node, other: &Node, topic: &str) {
    let [one, other] = [one, other].map(|node| stored(node, topic));
    assert!(!one.is_empty(), "{topic} has records");
    assert!(
        one == other,
        "{topic}: {} and {} bytes",
        one.len(),
        other.len()
    );
}

#[test]
fn followers_have_the_leaders_bytes() {
    let cluster = super::start();
    for (topic, replicas) in [("of-kafka", "1:2"), ("of-chiplog", "2:1")] {
        create(&cluster[KAFKA], topic, replicas);
        for compression in ["none", "lz4", "zstd"] {
            produce(&cluster[KAFKA], topic, compression);
        }
        assert_same(&cluster[KAFKA], &cluster[CHIPLOG], topic);
    }
}

#[test]
fn a_broker_that_was_away_is_in_sync_again() {
    let mut cluster = Cluster::start(pair(kafka_in_full_check()));
    create(&cluster[CONTROLLER], "t", "2:1");
    produce(&cluster[CONTROLLER], "t", "none");
    cluster[CHIPLOG].stop();
    cluster.wait_for_isr(&[CONTROLLER], "t", 1, &[1]);
    produce(&cluster[CONTROLLER], "t", "none");
    cluster[CHIPLOG].start_again();
    cluster.wait_for_isr(&[CONTROLLER, CHIPLOG], "t", 1, &[1, 2]);
    produce(&cluster[CONTROLLER], "t", "none");
    assert_same(&cluster[CONTROLLER], &cluster[CHIPLOG], "t");
}
