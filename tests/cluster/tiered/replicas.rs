//! Replicas with two starts: new and returning followers, moves between directories, and lost checkpoints.

use std::fs;
use std::path::Path;

use chiplog_tests::batch::Batch;
use chiplog_tests::node::{Node, Target};
use chiplog_tests::state::{SOON, reach};
use chiplog_tests::tiered::{
    self, EARLIEST_LOCAL, Fault, LATEST_TIERED, Log, METADATA_TOPIC, Store,
};

const EPOCHS: &str = "t-0/leader-epoch-checkpoint";
const STARTS: &str = "log-start-offset-checkpoint";
const SKIPPED: &str = "continuing a log after the records";

fn read(directory: &Path, file: &str) -> String {
    fs::read_to_string(directory.join(file)).unwrap()
}

fn begin_reassignment(node: &Node, target: &str) {
    let plan = format!(r#"{{"version":1,"partitions":[{{"topic":"t","partition":0,{target}}}]}}"#);
    tiered::run_with_file(
        node,
        "reassign-partitions --execute --reassignment-json-file",
        &plan,
    )
    .succeeded();
}

#[test]
fn a_new_replica_knows_the_producers_of_remote_records() {
    let store = Store::directory();
    let mut cluster = tiered::cluster(&store, 2);
    let mut log = Log::create_on(&cluster, "t", &[1]);
    log.write_batch(
        &mut cluster[1].connect(),
        Batch {
            producer: 7000,
            epoch: 0,
            sequence: 0,
            ..Batch::PLAIN
        },
        None,
    );
    cluster.create_topic_on("__transaction_state", &[1], 1);
    // The marker stays in the active segment.
    log.write_aborted(&cluster[1], &cluster[1], 45);
    assert_eq!(log.wait_until_tiered(&cluster[1]), 200);
    tiered::reassign(&cluster, "t", &[2]);
    cluster[2].wait_for_line(&[SKIPPED, "to=200"]);
    log.assert_complete(&cluster[2]);
    assert_eq!(
        log.send(&mut cluster[2].connect(), &log.batches[0].bytes, None),
        0,
        "a duplicate"
    );
    cluster[2].stop();
    assert!(read(&cluster[2].log_directory(), STARTS).contains("t 0 0\n"));
}

#[test]
fn a_follower_returns_behind_the_log_start() {
    let store = Store::directory();
    let mut cluster = tiered::cluster(&store, 2);
    let mut log = Log::create_on(&cluster, "t", &[1, 2]);
    log.tier(&cluster[1], 1);
    cluster[2].stop();
    log.tier(&cluster[1], 3);
    log.delete_records(&cluster[1], 250);
    cluster[2].start_again();
    tiered::reassign(&cluster, "t", &[2, 1]);
    cluster[2].wait_for_line(&[SKIPPED, "to=400"]);
    log.assert_starts_at(&cluster[2], 250);
}

#[test]
fn an_empty_replica_may_skip_all_that_is_tiered() {
    let store = Store::directory();
    let cluster = tiered::cluster_of(&store, &[Target::Chiplog; 3], &|id, setup| {
        setup.with(
            "follower.fetch.last.tiered.offset.enable",
            &(id == 3).to_string(),
        )
    });
    let mut log = Log::create_on(&cluster, "t", &[1]);
    log.tier(&cluster[1], 1);
    tiered::alter(&cluster[1], "t", "local.retention.bytes=-2");
    log.write_segments(&cluster[1], 3);
    log.wait_for_offset(&cluster[1], LATEST_TIERED, 399);
    for (id, local_start) in [(2, 100), (3, 400)] {
        tiered::reassign(&cluster, "t", &[id]);
        assert_eq!(log.offset(&cluster[id], EARLIEST_LOCAL), local_start);
        log.assert_complete(&cluster[id]);
    }
}

#[test]
fn a_stalled_store_delays_no_other_partition_of_a_follower() {
    let store = Store::s3();
    let cluster = tiered::cluster(&store, 2);
    let mut log = Log::create_on(&cluster, "t", &[1]);
    log.tier(&cluster[1], 1);
    // Several, so that one shares the fetcher.
    let others = ["a", "b", "c"];
    others
        .iter()
        .for_each(|it| cluster.create_topic_on(it, &[1, 2], 2));
    store.proxy().fail_all(Fault::Stall);
    begin_reassignment(&cluster[1], r#""replicas":[1,2]"#);
    store.wait_until_stalled();
    others
        .iter()
        .for_each(|it| Log::new(it, 0).write(&cluster[1], 3));
    assert!(!cluster[2].output().contains(SKIPPED));
    store.proxy().repair();
    cluster.wait_for_isr(&[1, 2], "t", 1, &[1, 2]);
}

#[test]
fn a_move_between_directories_keeps_the_remote_part() {
    let (store, root) = (Store::directory(), tempfile::tempdir().unwrap());
    let directories = ["a", "b"].map(|it| root.path().join(it));
    let both = format!("{},{}", directories[0].display(), directories[1].display());
    let mut node = Node::start_with(tiered::setup(&store).with("log.dirs", &both));
    let mut log = Log::create(&node, "t");
    log.write_aborted(&node, &node, 45);
    log.wait_until_tiered(&node);
    let to = directories
        .iter()
        .find(|it| !it.join("t-0").exists())
        .unwrap();
    let id = node.describe().unwrap().leader("t", 0).unwrap();
    begin_reassignment(
        &node,
        &format!(r#""replicas":[{id}],"log_dirs":["{}"]"#, to.display()),
    );
    reach("the log has moved", SOON, || {
        to.join("t-0").exists().then_some(())
    });
    log.assert_complete(&node);
    node.kill();
    node.start_again();
    log.tier(&node, 1);
    log.assert_complete(&node);
}

#[test]
fn lost_checkpoints_lose_no_remote_record() {
    let store = Store::directory();
    let mut node = tiered::node(&store);
    let (mut log, directory) = (Log::create(&node, "t"), node.log_directory());
    for lost in [&[STARTS][..], &[EPOCHS], &[STARTS, EPOCHS]] {
        log.tier(&node, 2);
        node.stop();
        lost.iter()
            .for_each(|it| fs::remove_file(directory.join(it)).unwrap());
        node.start_again();
        log.assert_complete(&node);
    }
    log.tier(&node, 1);
    log.assert_complete(&node);
    node.stop();
    assert!(read(&directory, EPOCHS).contains("\n0 0\n"));
}

#[test]
fn an_old_topic_is_tiered_without_its_snapshots() {
    let store = Store::directory();
    let mut node = tiered::node(&store);
    node.create_topic_with("t", 1, &tiered::TOPIC[1..]);
    let mut log = Log::new("t", 0);
    log.write_aborted(&node, &node, 65);
    node.files("snapshot")
        .iter()
        .for_each(|it| fs::remove_file(it).unwrap());
    tiered::alter(&node, "t", "remote.storage.enable=true");
    log.wait_until_tiered(&node);
    node.kill();
    node.start_again();
    log.assert_complete(&node);
}

#[test]
fn changes_that_would_lose_records_are_refused() {
    let store = Store::directory();
    let mut node = tiered::node(&store);
    let mut log = Log::create(&node, "t");
    log.tier(&node, 1);
    for change in [
        "cleanup.policy=compact",
        "retention.bytes=0",
        "remote.log.copy.disable=true",
        "remote.storage.enable=false",
    ] {
        assert_ne!(
            tiered::run(
                &node,
                &format!("configs --alter --topic t --add-config {change}")
            )
            .exit,
            0,
            "{change}"
        );
    }
    assert_ne!(
        tiered::run(
            &node,
            &format!("topics --alter --topic {METADATA_TOPIC} --partitions 9")
        )
        .exit,
        0
    );
    tiered::run(
        &node,
        "configs --alter --broker-defaults --add-config log.cleanup.policy=compact",
    )
    .succeeded();
    node.stop();
    node.set("remote.log.storage.system.enable", "false");
    assert!(node.try_start_again().is_err());
    node.start_again_with("remote.log.storage.system.enable", "true");
    log.assert_complete(&node);
}

#[test]
fn a_log_keeps_its_start_if_it_becomes_tiered_while_its_broker_is_down() {
    let store = Store::directory();
    let mut cluster = tiered::cluster(&store, 2);
    cluster
        .run(
            2,
            "topics --create --topic t --replica-assignment 2 --config segment.bytes=1048576",
        )
        .succeeded();
    let mut log = Log::new("t", 0);
    log.write_segments(&cluster[2], 2);
    log.delete_records(&cluster[2], 100);
    cluster[2].wait_for_line(&["deleting expired segments"]);
    cluster[2].stop();
    tiered::alter(
        &cluster[1],
        "t",
        "remote.storage.enable=true,local.retention.bytes=1",
    );
    cluster[2].start_again();
    log.wait_until_tiered(&cluster[2]);
    log.assert_starts_at(&cluster[2], 100);
}

#[test]
fn records_that_expired_without_a_copy_stay_deleted_after_a_kill() {
    let store = Store::directory();
    let interval = "replica.high.watermark.checkpoint.interval.ms";
    let mut node = Node::start_with(tiered::setup(&store).with(interval, "3600000"));
    let mut log = Log::create(&node, "t");
    log.tier(&node, 1);
    // This writes the checkpoints.
    log.delete_records(&node, 5);
    tiered::alter(
        &node,
        "t",
        "remote.log.copy.disable=true,local.retention.bytes=-2",
    );
    log.write_segments(&node, 1);
    tiered::alter(&node, "t", "retention.bytes=1");
    let segment = node.log_directory().join("t-0/00000000000000000100.log");
    reach("the segment is deleted", SOON, || {
        (!segment.exists()).then_some(())
    });
    node.kill();
    node.start_again();
    log.assert_starts_at(&node, 200);
}

#[test]
fn tiered_logs_of_other_programs_are_not_opened_without_their_metadata_log() {
    let store = Store::directory();
    let mut node = tiered::node(&store);
    Log::create(&node, "t").tier(&node, 1);
    node.stop();
    fs::remove_dir_all(node.log_directory().join("__cluster_metadata-0")).unwrap();
    fs::remove_file(node.log_directory().join("t-0/chiplog.tiered")).unwrap();
    assert!(node.try_start_again().is_err());
    assert!(node.output().contains("docs/topics_from_bucket.md"));
}
