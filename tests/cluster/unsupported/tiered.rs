//! Replicas of topics with `remote.storage.enable=true`, at a start and on a running broker without tiered storage.

use std::fs;

use chiplog_tests::cluster::{Cluster, METADATA_LOG, MetadataService};
use chiplog_tests::node::Node;
use chiplog_tests::raw::{Body, batch, produce_to};
use chiplog_tests::records::{count_missing, write};
use chiplog_tests::state::{SOON, reach};

use super::{
    CONTROLLER, append_metadata, assert_refused, assert_unchanged, compact, contents,
    own_controller, standalone, start,
};

const REFUSAL: &[&str] = &[
    "tiered storage",
    "remote.storage.enable=true",
    "remote.log.storage.system.enable=true",
    "history",
    "reassign",
];
const DISABLE: &str = "configs --alter --topic history --add-config remote.storage.enable=false";

fn tier_in_log(node: &Node, topic: &str) {
    const CONFIG_RECORD: i8 = 4;
    const TOPIC: i8 = 2;
    let fields = [topic, "remote.storage.enable", "TRUE"].into_iter();
    append_metadata(
        node,
        CONFIG_RECORD,
        &fields.fold(Body::new().i8(TOPIC), compact),
    );
}

/// Makes the topic `history` tiered, which no node without tiered storage does on request.
fn tier(cluster: &mut Cluster) {
    if let Some(quorum) = &mut cluster.quorum {
        quorum[CONTROLLER].stop();
        tier_in_log(&quorum[CONTROLLER], "history");
        return quorum.start_again();
    }
    let settings = r#"{"version":1,"config":{"remote.storage.enable":"true"}}"#;
    cluster.zookeeper.write("/config/topics/history", settings);
    let change = r#"{"version":2,"entity_path":"topics/history"}"#;
    cluster
        .zookeeper
        .write("/config/changes/config_change_0000009999", change);
}

fn disable_and_delete(cluster: &Cluster) {
    cluster
        .run(1, &format!("{DISABLE},remote.log.delete.on.disable=true"))
        .succeeded();
}

/// Two brokers, of which the second has the topics `history` and `plain`.
fn with_topics(metadata: MetadataService) -> Cluster {
    let cluster = start(metadata, 2);
    for topic in ["history", "plain"] {
        cluster.create_topic_on(topic, &[2], 1);
        write(&cluster[2], topic, 0..3);
    }
    cluster
}

/// Broker 2 gives up the topic when `tier` has run, and broker 1 refuses a new replica of it.
fn assert_replicas_go_offline(cluster: &mut Cluster, tier: impl FnOnce(&mut Cluster)) {
    let log = cluster[2].log_directory().join("history-0");
    let before = contents(&log);
    tier(cluster);
    cluster.wait_until_all_say("there is no leader", |it| {
        it.first_of("history").is_some_and(|it| it.leader == -1)
    });
    cluster[2].wait_for_line(REFUSAL);
    let (error, _) = produce_to(&mut cluster[2].connect(), "history", &batch(&[b"x"])).unwrap();
    assert_ne!(error, 0);
    cluster
        .run(
            1,
            "topics --alter --topic history --partitions 2 --replica-assignment 2,1",
        )
        .succeeded();
    cluster[1].wait_for_line(REFUSAL);
    cluster.wait_until_all_say("the new partition has no leader", |it| {
        it.partitions
            .iter()
            .any(|it| it.number == 1 && it.leader == -1)
    });
    assert_eq!(count_missing(&cluster[2], "plain", 3), 0);
    assert!(!cluster[1].log_directory().join("history-1").exists());
    assert_unchanged(&log, &before);
}

fn assert_replicas_return(cluster: &Cluster) {
    disable_and_delete(cluster);
    assert_eq!(count_missing(&cluster[2], "history", 3), 0);
    cluster.wait_until_all_say("the new partition has a leader", |it| {
        it.leader("history", 1) == Some(1)
    });
}

#[test]
fn a_standalone_node_is_refused() {
    let mut node = Node::start_with(standalone());
    for topic in ["history", "__remote_log_metadata"] {
        node.create_topic(topic, 1);
    }
    node.stop();
    // The setting has no effect there.
    tier_in_log(&node, "__remote_log_metadata");
    node.start_again();
    node.stop();
    tier_in_log(&node, "history");
    assert_refused(&mut node, REFUSAL);
}

#[test]
fn a_standalone_node_finds_tiered_logs_of_a_zookeeper_broker() {
    let mut cluster = start(MetadataService::SharedZooKeeper, 1);
    cluster.create_topic_on("history", &[1], 1);
    let node = &mut cluster[1];
    write(node, "history", 0..3);
    node.stop();
    node.unset("zookeeper.connect");
    node.set("chiplog.standalone", "true");
    let starts = node.log_directory().join("log-start-offset-checkpoint");
    fs::create_dir(starts.with_file_name("remote-log-index-cache")).unwrap();
    fs::write(&starts, "0\n1\nhistory 0 0\n").unwrap();
    assert_refused(node, REFUSAL);
    // The entry of a log that is not tiered, after DeleteRecords.
    fs::write(&starts, "0\n1\nhistory 0 1\n").unwrap();
    node.start_again();
}

#[test]
fn only_a_zookeeper_broker_with_a_replica_is_refused() {
    let mut cluster = with_topics(MetadataService::SharedZooKeeper);
    cluster[2].stop();
    cluster[1].stop();
    tier(&mut cluster);
    assert_refused(&mut cluster[2], REFUSAL);
    cluster[1].start_again();
    assert_ne!(cluster.run(1, DISABLE).exit, 0);
}

#[test]
fn a_kraft_broker_is_refused_for_what_only_the_controller_knows() {
    let mut cluster = with_topics(own_controller());
    cluster[2].stop();
    let interval = "metadata.log.max.record.bytes.between.snapshots";
    cluster.quorum_mut()[CONTROLLER].set(interval, "1");
    tier(&mut cluster);
    // The controller is active again.
    let create = "topics --create --topic later --replication-factor 1";
    cluster.run(1, create).succeeded();
    assert_refused(&mut cluster[2], REFUSAL);
    // Without a copy of the log, the broker reads the snapshot.
    reach("the controller has a snapshot", SOON, || {
        cluster.quorum()[CONTROLLER].files("checkpoint").pop()
    });
    fs::remove_dir_all(cluster[2].log_directory().join(METADATA_LOG)).unwrap();
    assert_refused(&mut cluster[2], REFUSAL);
}

#[test]
fn a_kraft_broker_starts_once_the_cause_is_gone() {
    let mut cluster = with_topics(own_controller());
    tier(&mut cluster);
    cluster.create_topic_on("later", &[1], 1);
    cluster[2].stop();
    assert_refused(&mut cluster[2], REFUSAL);
    disable_and_delete(&cluster);
    cluster[2].start_again();
    assert_eq!(count_missing(&cluster[2], "history", 3), 0);
}

#[test]
fn a_controller_ends_tiering_only_with_the_deletion() {
    let mut cluster = with_topics(own_controller());
    tier(&mut cluster);
    assert_ne!(cluster.run(1, DISABLE).exit, 0);
    let limit = "configs --alter --topic history --add-config local.retention.ms=1";
    cluster.run(1, limit).succeeded();
    disable_and_delete(&cluster);
}

#[test]
fn replicas_of_running_kraft_brokers_go_offline() {
    let mut cluster = with_topics(own_controller());
    assert_replicas_go_offline(&mut cluster, tier);
    assert_replicas_return(&cluster);
}

#[test]
fn replicas_of_running_zookeeper_brokers_go_offline() {
    let mut cluster = with_topics(MetadataService::SharedZooKeeper);
    assert_replicas_go_offline(&mut cluster, tier);
    cluster
        .run(1, "topics --delete --topic history")
        .succeeded();
    // The controller that knows the replicas as offline does not delete them.
    cluster.zookeeper.delete("/controller");
    let log = cluster[2].log_directory().join("history-0");
    reach("the log is deleted", SOON, || (!log.exists()).then_some(()));
}

mod long {
    use chiplog_tests::cluster::{BrokerKind, KraftQuorumOptions};

    use super::*;

    #[test]
    fn replicas_go_offline_under_kafkas_controller() {
        // A controller does not load the class.
        let properties =
            "remote.log.storage.system.enable=true\nremote.log.storage.manager.class.name=None";
        let mut cluster = with_topics(MetadataService::Kraft(KraftQuorumOptions {
            kinds: vec![BrokerKind::Kafka],
            properties: properties.into(),
            ..KraftQuorumOptions::default()
        }));
        let enable =
            |it: &mut Cluster| drop(it.run(1, &DISABLE.replace("false", "true")).succeeded());
        assert_replicas_go_offline(&mut cluster, enable);
        cluster[2].stop();
        assert_refused(&mut cluster[2], REFUSAL);
        disable_and_delete(&cluster);
        cluster[2].start_again();
        assert_replicas_return(&cluster);
    }
}
