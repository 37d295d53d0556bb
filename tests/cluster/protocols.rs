//! A cluster in the middle of an upgrade, with an older `inter.broker.protocol.version`. Shows: chiplog leads,
//! follows, coordinates transactions and hands its leaderships over as with the newest one.

use chiplog_tests::java::Tool;
use chiplog_tests::node::{Node, Setup, Target};
use chiplog_tests::paths::free_port;
use chiplog_tests::state::{SOON, reach};
use chiplog_tests::zookeeper::ZooKeeper;

use super::coordinators::{check_transactions, start_with};
use super::replication::{assert_same, create, produce, reach_in_sync};
use super::tools::reassignment;
use super::{Cluster, ask, member};

/// Each broker leads a partition that the other one follows.
fn check_replication(cluster: &mut Cluster) {
    create(&cluster.kafka, "r", "2");
    produce(&cluster.kafka, "r", "none");
    // The leader has the controller add the new follower to the in-sync replicas.
    let file = reassignment("r", "[2,1]");
    let file = file.path().display().to_string();
    let execute = ["--execute", "--reassignment-json-file", &file];
    ask(Tool::ReassignPartitions, &cluster.kafka, &execute);
    reach_in_sync(&[&cluster.kafka, &cluster.chiplog], "r", 2, &[1, 2]);
    cluster.chiplog.stop();
    let output = cluster.chiplog.output();
    let handed_over = "the controller has moved the leaderships of this node";
    assert!(output.contains(handed_over), "{output}");
    produce(&cluster.kafka, "r", "none");
    cluster.chiplog.start_again();
    reach_in_sync(&[&cluster.kafka], "r", 1, &[1, 2]);
    produce(&cluster.kafka, "r", "none");
    assert_same(&cluster.kafka, &cluster.chiplog, "r");
}

/// Fetches name their topics, and the controller's requests have the ids too.
#[test]
fn chiplog_is_a_full_member_with_the_protocol_of_2_8() {
    let mut cluster = start_with("2.8");
    check_transactions(&cluster);
    check_replication(&mut cluster);
}

#[test]
fn chiplog_replicates_topics_whose_ids_the_controller_does_not_send() {
    check_replication(&mut start_with("2.8-IV0"));
}

#[test]
fn chiplog_controls_kafka_with_the_oldest_protocol_and_a_control_plane() {
    let zookeeper = ZooKeeper::start();
    let start = |setup: Setup| {
        let listeners = format!(
            "PLAINTEXT://127.0.0.1:{{port}},CONTROL://127.0.0.1:{}",
            free_port()
        );
        Node::start_with(
            setup
                .set("inter.broker.protocol.version", "2.8-IV0")
                .set("listeners", &listeners)
                .set("advertised.listeners", &listeners)
                .set(
                    "listener.security.protocol.map",
                    "PLAINTEXT:PLAINTEXT,CONTROL:PLAINTEXT",
                )
                .set("control.plane.listener.name", "CONTROL"),
        )
    };
    let chiplog = start(member(&zookeeper).set("chiplog.controller.enable", "true"));
    let features = reach("chiplog is elected", SOON, || {
        zookeeper.znodes().remove("/feature")
    });
    assert_eq!(features, r#"{"features":{},"version":1,"status":1}"#);
    let port = zookeeper.port();
    let kafka = start(Setup::new().of(Target::KafkaWithZooKeeper { port }));
    check_replication(&mut Cluster {
        chiplog,
        kafka,
        zookeeper,
    });
}
