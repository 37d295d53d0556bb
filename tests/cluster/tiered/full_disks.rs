//! Whatever frees the disk of a tiered topic runs while that disk is full.

use chiplog_tests::ballast::Ballast;
use chiplog_tests::loop_disk::LoopDisk;
use chiplog_tests::node::{Disk, Node, Setup, Target};
use chiplog_tests::raw::{Body, INIT_PRODUCER_ID};
use chiplog_tests::tiered::{
    self, EARLIEST, EARLIEST_LOCAL, Fault, LATEST_TIERED, Log, SEGMENT_BATCHES, Store,
};

const DAY_MS: i64 = 86_400_000;
/// Their space lets a disk take records again.
const SEGMENTS: usize = 9;

fn small_node(store: &Store) -> Node {
    Node::start_with(tiered::setup(store).on(Disk::Small { bytes: 64 << 20 }))
}

/// Unlike a small disk, it outlasts its node.
fn on(disk: &LoopDisk, setup: Setup) -> Setup {
    setup.with("log.dirs", &disk.log_directory().display().to_string())
}

fn fill(node: &Node) -> Ballast {
    Ballast::fill_completely(node, &node.log_directory())
}

fn wait_for_space(node: &Node) {
    node.wait_for_line(&["takes records again"]);
}

#[test]
fn copying_resumes_after_an_outage_and_a_restart() {
    let Some(disk) = LoopDisk::mount() else {
        return;
    };
    let store = Store::s3();
    let mut node = Node::start_with(on(&disk, tiered::setup(&store)));
    let mut log = Log::create(&node, "t");
    log.tier(&node, 1);
    store.proxy().fail_all(Fault::Unavailable);
    log.write_segments(&node, SEGMENTS);
    Ballast::fill_completely(&node, &disk.log_directory());
    node.kill();
    node.start_again();
    store.proxy().repair();
    log.wait_until_tiered(&node);
    wait_for_space(&node);
    log.write(&node, 1);
    log.assert_complete(&node);
}

#[test]
fn the_first_topic_becomes_tiered_with_its_active_segment() {
    let store = Store::directory();
    let node = small_node(&store);
    node.create_topic("t", 1);
    let mut log = Log::new("t", 0);
    log.write_segments(&node, SEGMENTS);
    fill(&node);
    tiered::alter(
        &node,
        "t",
        "remote.storage.enable=true,local.retention.ms=1000",
    );
    log.wait_for_offset(&node, EARLIEST_LOCAL, log.end());
    wait_for_space(&node);
    log.assert_complete(&node);
}

#[test]
fn new_transactions_leave_an_open_one_the_space_to_end() {
    let store = Store::directory();
    let node = small_node(&store);
    let mut log = Log::create(&node, "t");
    let producer = log.begin_transaction(&node, &node);
    log.write_segments(&node, SEGMENTS);
    Ballast::fill(&node, &node.log_directory());
    let (mut client, initialise) = (node.connect(), Body::new().string(&"x".repeat(30_000)));
    let initialise = initialise.i32(60_000);
    let is_refused = |_| {
        let mut response = client.ask(INIT_PRODUCER_ID, 0, &initialise);
        (response.i32(), response.i16()).1 != 0
    };
    assert!((0..1000).any(is_refused), "the disk has no room for 30 MB");
    producer.end(&mut client, false);
    log.batches[0].is_aborted = true;
    log.wait_until_tiered(&node);
    wait_for_space(&node);
    log.assert_complete(&node);
}

#[test]
fn followers_store_markers_and_the_metadata_of_uploads() {
    let (Some(first), Some(second)) = (LoopDisk::mount(), LoopDisk::mount()) else {
        return;
    };
    let (disks, store) = ([first, second], Store::directory());
    let cluster = tiered::cluster_of(&store, &[Target::Chiplog; 2], &|id, setup| {
        on(&disks[id as usize - 1], setup)
            .with("rlmm.config.remote.log.metadata.topic.min.isr", "2")
            .with("transaction.state.log.min.isr", "2")
            .with("min.insync.replicas", "2")
    });
    let mut log = Log::create_on(&cluster, "t", &[1, 2]);
    log.tier(&cluster[1], 1);
    let coordinator = chiplog_tests::share::find_coordinator(&cluster[1], 1, "any");
    let producer = log.begin_transaction(&cluster[1], &cluster[coordinator]);
    log.write_segments(&cluster[1], SEGMENTS);
    for (node, disk) in cluster.brokers().zip(&disks) {
        Ballast::fill_completely(node, &disk.log_directory());
    }
    producer.end(&mut cluster[coordinator].connect(), true);
    cluster.brokers().for_each(wait_for_space);
    log.assert_complete(&cluster[1]);
}

#[test]
fn a_replica_is_reassigned_to_another_broker() {
    let Some(disk) = LoopDisk::mount() else {
        return;
    };
    let store = Store::s3();
    let cluster = tiered::cluster_of(&store, &[Target::Chiplog; 2], &|id, setup| match id {
        1 => on(&disk, setup),
        _ => setup,
    });
    store.proxy().fail_all(Fault::Unavailable);
    let mut log = Log::create_on(&cluster, "t", &[1]);
    log.write_segments(&cluster[1], SEGMENTS);
    Ballast::fill_completely(&cluster[1], &disk.log_directory());
    tiered::reassign(&cluster, "t", &[2]);
    wait_for_space(&cluster[1]);
    log.assert_complete(&cluster[2]);
}

#[test]
fn a_topic_is_deleted_with_its_objects() {
    let store = Store::s3();
    let node = small_node(&store);
    Log::create(&node, "t").tier(&node, 1);
    node.create_topic("other", 1);
    Log::new("other", 0).write_segments(&node, SEGMENTS);
    fill(&node);
    tiered::delete(&node, "t");
    store.wait_until_deleted("t");
    tiered::delete(&node, "other");
    wait_for_space(&node);
}

/// Two segments are in the store and nine are not. They are two days old, unlike the two and a bit after them.
fn log_in_outage(node: &Node, store: &Store, fault: Fault) -> Log {
    let mut log = Log::create(node, "t");
    log.next_time_ms -= 2 * DAY_MS;
    log.tier(node, 2);
    store.proxy().fail_all(fault);
    log.write(node, SEGMENTS * SEGMENT_BATCHES - 1);
    log.next_time_ms += 2 * DAY_MS;
    log.write_segments(node, 2);
    log
}

fn assert_only_the_old_records_go(node: &Node, store: &Store, mut log: Log) {
    wait_for_space(node);
    log.wait_for_offset(node, EARLIEST, 1100);
    log.write(node, 1);
    store.proxy().discard_and_repair();
    log.wait_for_offset(node, LATEST_TIERED, 1299);
    store.wait_for_segments("t", 1100..1300);
    log.assert_starts_at(node, 1100);
}

#[test]
fn retention_by_time_needs_no_store_also_after_a_restart() {
    let Some(disk) = LoopDisk::mount() else {
        return;
    };
    let store = Store::s3();
    let mut node = Node::start_with(on(&disk, tiered::setup(&store)));
    let log = log_in_outage(&node, &store, Fault::Unavailable);
    Ballast::fill_completely(&node, &disk.log_directory());
    node.kill();
    node.start_again();
    tiered::alter(&node, "t", &format!("retention.ms={DAY_MS}"));
    wait_for_space(&node);
    // Only the checkpoint has the new log start.
    tiered::alter(&node, "t", "retention.ms=-1");
    node.kill();
    node.start_again();
    log.assert_starts_at(&node, 1100);
}

#[test]
fn delete_records_needs_no_store() {
    let store = Store::s3();
    let node = small_node(&store);
    let log = log_in_outage(&node, &store, Fault::Stall);
    fill(&node);
    log.delete_records(&node, 1100);
    assert_only_the_old_records_go(&node, &store, log);
}

#[test]
fn retention_waits_for_no_stalled_request_and_ends_expired_uploads() {
    let store = Store::s3();
    let node = Node::start_with(tiered::setup(&store).with("num.shards", "1"));
    // More than delete at once.
    node.create_topic_with("t", 5, tiered::TOPIC);
    let mut logs = Vec::from_iter((0..5).map(|it| Log::new("t", it)));
    for log in &mut logs {
        log.tier(&node, 1);
    }
    store.proxy().fail_all(Fault::Stall);
    logs[0].write_segments(&node, 1);
    store.wait_until_stalled();
    tiered::alter(&node, "t", "retention.ms=1000");
    for log in &logs {
        log.wait_for_offset(&node, EARLIEST, log.end());
    }
    store.proxy().repair();
    store.wait_until_deleted("t");
    let output = node.output();
    for line in ["timed out", "copied offsets 100"] {
        assert!(!output.contains(line), "{output}");
    }
}

mod long {
    use super::*;

    #[test]
    fn retention_by_size_needs_no_store() {
        let store = Store::s3();
        let node = small_node(&store);
        let log = log_in_outage(&node, &store, Fault::Stall);
        fill(&node);
        tiered::alter(&node, "t", "retention.bytes=2000000");
        log.wait_for_offset(&node, EARLIEST, 1100);
        tiered::alter(&node, "t", "retention.bytes=-1");
        assert_only_the_old_records_go(&node, &store, log);
    }
}
