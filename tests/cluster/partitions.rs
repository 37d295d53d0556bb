//! Partitions that Kafka's controller assigns to a chiplog broker. Shows: they are created with the
//! settings of their topic, written, read, led again after a crash, and deleted, with Kafka's tools and
//! either broker; groups have coordinators on both.

use std::fs;

use chiplog_tests::cluster::Cluster;
use chiplog_tests::java::{Tool, run, run_with_input};
use chiplog_tests::node::Node;
use chiplog_tests::raw::{batch, produce_to};
use chiplog_tests::state::{SOON, reach, reach_sparingly};

use super::{CHIPLOG, CONTROLLER, KAFKA, ask, kafka_in_full_check, pair, reach_same};

const MESSAGE_TOO_LARGE: i16 = 10;

fn create(cluster: &Cluster, topic: &str, arguments: &[&str]) {
    let create = [&["--create", "--topic", topic], arguments].concat();
    ask(Tool::Topics, &cluster[CONTROLLER], &create);
    let describe = ["--describe", "--topic", topic];
    reach_same(cluster, Tool::Topics, &describe, &["Leader: 2"]);
}

fn produce(broker: &Node, topic: &str, records: &str) {
    let bootstrap = broker.bootstrap();
    let arguments = ["--bootstrap-server", &*bootstrap, "--topic", topic];
    run_with_input(Tool::ConsoleProducer, &arguments, records.as_bytes()).succeeded();
}

/// Reads records of a topic as the only member of a group, which goes on after those it read before.
fn consume(broker: &Node, topic: &str, group: &str, count: usize) -> String {
    let count = count.to_string();
    let records = [
        "--topic",
        topic,
        "--from-beginning",
        "--max-messages",
        &*count,
    ];
    let group = ["--group", group, "--timeout-ms", "60000"];
    ask(
        Tool::ConsoleConsumer,
        broker,
        &[&records[..], &group].concat(),
    )
}

#[test]
fn a_topic_is_created_written_read_and_deleted() {
    let cluster = super::start();
    let alone = [
        "--replica-assignment",
        "2",
        "--config",
        "max.message.bytes=500",
    ];
    create(&cluster, "t", &alone);
    let large = produce_to(&mut cluster[CHIPLOG].connect(), "t", &batch(&[&[7; 600]]));
    assert_eq!(large.unwrap().0, MESSAGE_TOO_LARGE);
    produce(&cluster[KAFKA], "t", "a\nb\n");
    produce(&cluster[CHIPLOG], "t", "c\n");
    // Neighbouring partitions of the offsets topic, one on each broker.
    for group in ["g", "h"] {
        assert_eq!(consume(&cluster[KAFKA], "t", group, 2), "a\nb\n");
        assert_eq!(consume(&cluster[CHIPLOG], "t", group, 1), "c\n");
    }

    ask(
        Tool::Topics,
        &cluster[CHIPLOG],
        &["--delete", "--topic", "t"],
    );
    let log = cluster[CHIPLOG].log_directory().join("t-0");
    reach("the log is deleted", SOON, || (!log.exists()).then_some(()));
    reach_sparingly("the controller forgets the topic", SOON, || {
        let znodes = cluster.zookeeper.znodes();
        (!znodes.contains_key("/admin/delete_topics/t")).then_some(())
    });
    assert_eq!(
        ask(Tool::Topics, &cluster[CHIPLOG], &["--list"]).trim(),
        "__consumer_offsets"
    );
    create(&cluster, "t", &["--replica-assignment", "2"]);
    let first = produce_to(&mut cluster[CHIPLOG].connect(), "t", &batch(&[&[7; 600]]));
    assert_eq!(
        first.unwrap(),
        (0, 0),
        "it has neither the records nor the settings of the former"
    );

    produce(&cluster[CHIPLOG], "on-demand", "a\n");
    assert_eq!(consume(&cluster[KAFKA], "on-demand", "i", 1), "a\n");
}

#[test]
fn partitions_are_led_again_after_a_crash() {
    let mut cluster = Cluster::start(pair(kafka_in_full_check()));
    create(&cluster, "t", &["--replica-assignment", "2,2,1"]);
    produce(&cluster[CONTROLLER], "t", "a\nb\nc\nd\n");
    cluster[CHIPLOG].kill();
    cluster[CHIPLOG].start_again();
    produce(&cluster[CHIPLOG], "t", "e\n");
    let read = consume(&cluster[CONTROLLER], "t", "g", 5);
    let mut read: Vec<&str> = read.lines().collect();
    read.sort_unstable();
    assert_eq!(read, ["a", "b", "c", "d", "e"]);
}

#[test]
fn partitions_are_served_while_there_is_no_controller() {
    let mut cluster = Cluster::start(pair(kafka_in_full_check()));
    create(&cluster, "t", &["--replica-assignment", "2,2"]);
    cluster[CONTROLLER].kill();
    produce(&cluster[CHIPLOG], "t", "a\nb\n");
    cluster[CONTROLLER].start_again();
    // The tool may ask either broker, and Kafka knows no topic until there is a controller.
    cluster.wait_until_all_say("the topic is known", |described| {
        described.partitions.len() == 2
    });
    // The next controller repeats what its predecessor has assigned.
    let grow = [
        "--alter",
        "--topic",
        "t",
        "--partitions",
        "3",
        "--replica-assignment",
        "2,2,2",
    ];
    ask(Tool::Topics, &cluster[CHIPLOG], &grow);
    let describe = ["--describe", "--topic", "t"];
    reach_same(&cluster, Tool::Topics, &describe, &["PartitionCount: 3"]);
    let read = consume(&cluster[CHIPLOG], "t", "g", 2);
    assert_eq!(read, "a\nb\n");
}

#[test]
fn a_partition_is_led_again_once_its_log_can_be_opened() {
    let mut cluster = Cluster::start(pair(kafka_in_full_check()));
    create(&cluster, "t", &["--replica-assignment", "2"]);
    produce(&cluster[CONTROLLER], "t", "a\n");
    cluster[CHIPLOG].stop();
    let log = cluster[CHIPLOG].log_directory().join("t-0");
    let index = log.join("00000000000000000000.index");
    let aside = log.join("aside");
    fs::rename(&index, &aside).expect("the index exists");
    fs::create_dir(&index).expect("nothing has this name");
    cluster[CHIPLOG].start_again();
    let describe = ["--describe", "--topic", "t"];
    reach_same(&cluster, Tool::Topics, &describe, &["Leader: none"]);
    fs::remove_dir(&index).expect("it is empty");
    fs::rename(&aside, &index).expect("nothing has this name");
    // By itself the controller elects a leader every five minutes.
    let elect = [
        "--election-type",
        "preferred",
        "--topic",
        "t",
        "--partition",
        "0",
    ];
    let bootstrap = cluster[CHIPLOG].bootstrap();
    let elect = [&["--bootstrap-server", &*bootstrap], &elect[..]].concat();
    reach_sparingly("the replica can lead", SOON, || {
        (run(Tool::LeaderElection, &elect).exit == 0).then_some(())
    });
    reach_same(&cluster, Tool::Topics, &describe, &["Leader: 2"]);
    assert_eq!(consume(&cluster[CONTROLLER], "t", "g", 1), "a\n");
}
