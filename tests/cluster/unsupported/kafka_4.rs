//! Features beyond those of chiplog, and the groups that they leave behind.

use std::fs;

use chiplog_tests::batch::Record;
use chiplog_tests::node::Node;
use chiplog_tests::raw::{API_VERSIONS, Body, FIND_COORDINATOR};
use chiplog_tests::records::{count_missing, write};
use chiplog_tests::state::{SOON, reach};

use super::{
    CONTROLLER, append, append_metadata, assert_refused, compact, own_controller, standalone, start,
};

const REGISTER_BROKER_RECORD: i8 = 0;
const FEATURE_LEVEL_RECORD: i8 = 12;
const UNREGISTER_CONTROLLER_RECORD: i8 = 29;

fn finalize(node: &Node, feature: &str, level: i16) {
    append_metadata(
        node,
        FEATURE_LEVEL_RECORD,
        &compact(Body::new(), feature).i16(level),
    );
}

fn stopped_with_records() -> Node {
    let mut node = Node::start_with(standalone().set("node.id", "1"));
    node.create_topic("orders", 1);
    write(&node, "orders", 0..3);
    node.stop();
    node
}

#[test]
fn a_standalone_node_refuses_each_feature_until_it_is_lowered() {
    let mut node = stopped_with_records();
    for (feature, level, lowered) in [
        ("metadata.version", 31, 30),
        ("transaction.version", 3, 0),
        ("share.version", 1, 0),
        ("streams.version", 1, 0),
        ("future.version", 1, 0),
    ] {
        finalize(&node, feature, level);
        assert_refused(&mut node, &[&format!("{feature} is {level}")]);
        finalize(&node, feature, lowered);
    }
    node.start_again();
    assert_eq!(count_missing(&node, "orders", 3), 0);
}

#[test]
fn unknown_records_and_the_remains_of_a_crash_are_left_alone() {
    let mut node = stopped_with_records();
    finalize(&node, "metadata.version", 33);
    append_metadata(&node, UNREGISTER_CONTROLLER_RECORD, &Body::new().i32(2));
    finalize(&node, "share.version", 1);
    let log = node.files("log").remove(0);
    fs::write(&log, [fs::read(&log).unwrap(), vec![7; 20]].concat()).unwrap();
    let partial = "00000000000000000005-0000000001.checkpoint.part";
    fs::write(log.with_file_name(partial), "x").unwrap();
    fs::remove_file(node.log_directory().join(".kafka_cleanshutdown")).unwrap();
    assert_refused(&mut node, &["metadata.version is 33", "share.version is 1"]);
}

#[test]
fn a_controller_and_a_broker_refuse_by_their_own_logs() {
    let mut cluster = start(own_controller(), 1);
    cluster[1].stop();
    let controller = &mut cluster.quorum_mut()[CONTROLLER];
    controller.stop();
    finalize(controller, "metadata.version", 33);
    assert_refused(controller, &["metadata.version is 33"]);
    finalize(&cluster[1], "metadata.version", 33);
    assert_refused(&mut cluster[1], &["metadata.version is 33"]);
}

#[test]
fn a_directory_that_an_earlier_release_took_over_still_opens() {
    let mut node = stopped_with_records();
    finalize(&node, "share.version", 1);
    // Broker 1 with an incarnation and an epoch, without listeners, features or a rack, and fenced.
    let registration = Body::new().i32(1).raw(&[9; 16]).i64(9).raw(&[1, 1, 0, 1]);
    append_metadata(&node, REGISTER_BROKER_RECORD, &registration);
    node.start_again();
    let client = compact(compact(Body::new().i8(0), "test"), "1").i8(0);
    let response = node.connect().ask(API_VERSIONS, 3, &client);
    let announced = String::from_utf8_lossy(response.rest());
    assert!(announced.contains("metadata.version") && !announced.contains("share.version"));
    node.wait_for_line(&["an earlier release", "share.version is 1"]);
    node.stop();
    node.start_again();
    assert_eq!(count_missing(&node, "orders", 3), 0);
}

/// The error code of a new member's JoinGroup.
fn join(node: &Node, group: &str) -> i16 {
    const JOIN_GROUP: i16 = 11;
    let member = Body::new().string(group).i32(30_000).string("");
    let request = member.string("other").i32(1).string("range").bytes(&[]);
    let mut client = node.connect();
    reach("the coordinator has loaded", SOON, || {
        client.ask(FIND_COORDINATOR, 0, &Body::new().string(group));
        Some(client.ask(JOIN_GROUP, 0, &request).i16()).filter(|it| !(14..=16).contains(it))
    })
}

#[test]
fn a_share_group_is_not_replaced_or_deleted() {
    const DELETE_GROUPS: i16 = 42;
    const INCONSISTENT_GROUP_PROTOCOL: i16 = 23;
    const NON_EMPTY_GROUP: i16 = 68;
    let setup = standalone().set("offsets.topic.num.partitions", "1");
    let mut node = Node::start_with(setup.set("group.initial.rebalance.delay.ms", "0"));
    assert_eq!(join(&node, "classic"), 0);
    node.stop();
    let epoch = Body::new().i16(0).i32(1).i8(0).0;
    for (group, value) in [
        ("new", Some(&*epoch)),
        ("deleted", Some(&*epoch)),
        ("deleted", None),
    ] {
        let key = Body::new().i16(11).string(group).0;
        let record = Record {
            key: Some(&key),
            value,
            ..Record::now(&[])
        };
        append(&node, "__consumer_offsets-0", record);
    }
    let log = node
        .log_directory()
        .join("__consumer_offsets-0/00000000000000000000.log");
    let before = fs::read(&log).unwrap();
    node.start_again();
    assert_eq!(join(&node, "new"), INCONSISTENT_GROUP_PROTOCOL);
    let mut deleted = node
        .connect()
        .ask(DELETE_GROUPS, 0, &Body::new().i32(1).string("new"));
    let _throttle_count_and_id = (deleted.i32(), deleted.i32(), deleted.string());
    assert_eq!(deleted.i16(), NON_EMPTY_GROUP);
    node.wait_for_line(&["group of Kafka 4", "use another group.id"]);
    assert_eq!(fs::read(&log).unwrap(), before);
    assert_eq!(join(&node, "deleted"), 0);
}

mod long {
    use chiplog_tests::cluster::{BrokerKind, KraftQuorumOptions, MetadataService};
    use chiplog_tests::command_line::chiplog;
    use chiplog_tests::node::{KafkaRelease, Setup, Target};
    use chiplog_tests::paths::free_port;

    use super::*;
    use crate::unsupported::assert_refused_in;

    /// A stopped node of Kafka 4.3.1 with records, which is its own controller.
    fn kafka_formatted_as(release: &str) -> Node {
        let controller = format!("127.0.0.1:{}", free_port());
        let properties = format!(
            "process.roles=broker,controller\nnode.id=1\ncontroller.quorum.voters=1@{controller}\n\
             controller.listener.names=CONTROLLER\nlog.dirs={{directory}}/data\n\
             listeners=PLAINTEXT://127.0.0.1:{{port}},CONTROLLER://{controller}\n"
        );
        let setup = Setup::new().of(Target::KafkaController(KafkaRelease::V4_3));
        let format = [
            "--cluster-id",
            "AAAAAAAAAAAAAAAAAAAAAg",
            "--release-version",
            release,
        ];
        let mut node = Node::start_with(setup.properties(&properties).formatted(&format));
        node.create_topic("orders", 1);
        write(&node, "orders", 0..3);
        node.stop();
        node
    }

    fn refusal(setup: Setup) -> String {
        Node::try_start_with(setup)
            .expect_err("the start is refused")
            .output
    }

    #[test]
    fn directories_of_kafka_4_are_refused() {
        for release in ["4.2", "4.3"] {
            let kafka = kafka_formatted_as(release);
            let directory = kafka.log_directory();
            let setup = standalone().file(&directory.with_file_name("server.properties"));
            let parts = ["share.version is 1", "streams.version is 1"];
            assert_refused_in(&directory, &parts, || refusal(setup));
        }
    }

    #[test]
    fn a_directory_of_kafka_4_with_the_features_of_3_9_is_served() {
        let mut node = kafka_formatted_as("3.9");
        node.start_again_as(Target::Chiplog);
        assert_eq!(count_missing(&node, "orders", 3), 0);
    }

    #[test]
    fn a_new_broker_and_a_controller_of_a_kafka_4_cluster_are_refused() {
        let quorum = KraftQuorumOptions {
            kinds: vec![BrokerKind::Kafka],
            release: KafkaRelease::V4_3,
            release_version: "4.3",
            ..KraftQuorumOptions::default()
        };
        let mut cluster = start(MetadataService::Kraft(quorum), 0);
        let parts = ["share.version is 1", "streams.version is 1"];
        let place = tempfile::tempdir().unwrap();
        let (file, data) = (place.path().join("properties"), place.path().join("data"));
        let (key, voters) = cluster.quorum().address_setting();
        let properties = format!(
            "process.roles=broker\nnode.id=1\n{key}={voters}\ncontroller.listener.names=CONTROLLER\n\
             controller.quorum.request.timeout.ms=30000\nlog.dirs={}\n",
            data.display()
        );
        fs::write(&file, properties).unwrap();
        let id = format!("--cluster-id={}", cluster.quorum().cluster_id());
        chiplog(&["storage", "format", "--config", file.to_str().unwrap(), &id]).succeeded();
        let log = cluster.quorum()[CONTROLLER].files("log").remove(0);
        reach("the controller has finalized the features", SOON, || {
            String::from_utf8_lossy(&fs::read(&log).ok()?)
                .contains("streams.version")
                .then_some(())
        });
        assert_refused_in(&data, &parts, || refusal(standalone().file(&file)));

        let controller = &mut cluster.quorum_mut()[CONTROLLER];
        controller.kill();
        let data = controller.log_directory();
        let properties = fs::read_to_string(data.with_file_name("server.properties")).unwrap();
        let setup = standalone()
            .properties(&properties)
            .on_port(controller.port());
        assert_refused_in(&data, &parts, || refusal(setup));
    }
}
