//! A cluster in the middle of an upgrade, with an older `inter.broker.protocol.version`. Shows: chiplog leads,
//! follows, coordinates transactions and hands its leaderships over as with the newest one.

use chiplog_tests::cluster::{BrokerKind, Cluster, ClusterOptions};
use chiplog_tests::java::Tool;
use chiplog_tests::node::Setup;
use chiplog_tests::paths::free_port;
use chiplog_tests::state::{SOON, reach};

use super::coordinators::{check_transactions, start_with};
use super::replication::{assert_same, create, produce};
use super::tools::reassignment;
use super::{CHIPLOG, KAFKA, ask, member};

/// Each broker leads a partition that the other one follows.
fn check_replication(cluster: &mut Cluster) {
    create(&cluster[KAFKA], "r", "2");
    produce(&cluster[KAFKA], "r", "none");
    // The leader has the controller add the new follower to the in-sync replicas.
    let file = reassignment("r", "[2,1]");
    let file = file.path().display().to_string();
    let execute = ["--execute", "--reassignment-json-file", &file];
    ask(Tool::ReassignPartitions, &cluster[KAFKA], &execute);
    cluster.wait_for_isr(&[KAFKA, CHIPLOG], "r", 2, &[1, 2]);
    cluster[CHIPLOG].stop();
    let output = cluster[CHIPLOG].output();
    let handed_over = "the controller has moved the leaderships of this node";
    assert!(output.contains(handed_over), "{output}");
    produce(&cluster[KAFKA], "r", "none");
    cluster[CHIPLOG].start_again();
    cluster.wait_for_isr(&[KAFKA], "r", 1, &[1, 2]);
    produce(&cluster[KAFKA], "r", "none");
    assert_same(&cluster[KAFKA], &cluster[CHIPLOG], "r");
}

#[test]
fn chiplog_controls_kafka_with_the_oldest_protocol_and_a_control_plane() {
    let mut cluster = Cluster::start(ClusterOptions::default());
    let with_control_plane = |setup: Setup| {
        let listeners = format!(
            "PLAINTEXT://127.0.0.1:{{port}},CONTROL://127.0.0.1:{}",
            free_port()
        );
        setup
            .set("inter.broker.protocol.version", "2.8-IV0")
            .set("listeners", &listeners)
            .set("advertised.listeners", &listeners)
            .set(
                "listener.security.protocol.map",
                "PLAINTEXT:PLAINTEXT,CONTROL:PLAINTEXT",
            )
            .set("control.plane.listener.name", "CONTROL")
    };
    let chiplog = member(&cluster).set("chiplog.controller.enable", "true");
    cluster.add(vec![(CHIPLOG, with_control_plane(chiplog))]);
    let features = reach("chiplog is elected", SOON, || {
        cluster.zookeeper.znodes().remove("/feature")
    });
    assert_eq!(features, r#"{"features":{},"version":1,"status":1}"#);
    let kafka = cluster.setup(KAFKA, BrokerKind::Kafka);
    cluster.add(vec![(KAFKA, with_control_plane(kafka))]);
    check_replication(&mut cluster);
}

mod long {
    use super::*;

    /// Fetches name their topics, and the controller's requests have the ids too.
    #[test]
    fn chiplog_is_a_full_member_with_the_protocol_of_2_8() {
        let mut cluster = start_with(BrokerKind::Kafka, "2.8");
        check_transactions(&cluster);
        check_replication(&mut cluster);
    }

    #[test]
    fn chiplog_replicates_topics_whose_ids_the_controller_does_not_send() {
        check_replication(&mut start_with(BrokerKind::Kafka, "2.8-IV0"));
    }
}
