//! A node is killed at each step of copying and deleting, while the proxy holds that step's request.

use chiplog_tests::node::Node;
use chiplog_tests::state::{SOON, reach};
use chiplog_tests::tiered::{
    self, EARLIEST, Fault, LATEST_TIERED, Log, Request, SEGMENT_RECORDS, SUFFIXES, Store,
};

const BEFORE_AND_AFTER: [Fault; 2] = [Fault::Stall, Fault::StallResponse];

fn kill_at_stalled_request(node: &mut Node, store: &Store) {
    store.wait_until_stalled();
    node.kill();
    store.proxy().discard_and_repair();
}

#[test]
fn a_kill_at_each_step_of_copying_loses_nothing() {
    let store = Store::s3();
    let mut node = tiered::node(&store);
    let mut log = Log::create(&node, "t");
    for suffix in SUFFIXES {
        for fault in BEFORE_AND_AFTER {
            println!("{fault:?} at {suffix}");
            store
                .proxy()
                .fail(move |it| it.uploads(suffix).then_some(fault));
            log.write_segments(&node, 1);
            kill_at_stalled_request(&mut node, &store);
            node.start_again();
            let local_start = log.wait_until_tiered(&node);
            // The objects of the interrupted copy are deleted.
            store.wait_for_segments("t", 0..local_start);
        }
    }
    log.assert_complete(&node);
    log.assert_found_by_time(&node);
}

/// Closes one segment that is uploaded in several parts. Returns its log.
fn write_large_segment(node: &Node) -> Log {
    let mut log = Log::create(node, "t");
    tiered::alter(node, "t", "segment.bytes=12050000");
    log.write_segments(node, 12);
    log
}

fn assert_large_segment_is_copied_again(mut node: Node, store: &Store, log: &Log) {
    node.start_again();
    log.wait_until_tiered(&node);
    store.wait_until("t", "one copy is left", |starts| starts == [0; 3]);
    log.assert_complete(&node);
}

#[test]
fn a_kill_between_the_parts_of_an_upload_loses_nothing() {
    let store = Store::s3();
    let part_size = "rsm.config.storage.s3.multipart.upload.part.size";
    let mut node = Node::start_with(tiered::setup(&store).set(part_size, "5242880"));
    store
        .proxy()
        .fail(|it| it.target.contains("partNumber=3").then_some(Fault::Stall));
    let log = write_large_segment(&node);
    kill_at_stalled_request(&mut node, &store);
    assert_large_segment_is_copied_again(node, &store, &log);
}

#[test]
fn a_kill_before_the_finish_is_replicated_loses_nothing() {
    let store = Store::s3();
    let mut cluster = tiered::cluster(&store, 2);
    let mut log = Log::create_on(&cluster, "t", &[1]);
    store
        .proxy()
        .fail(|it| it.uploads(".rsm-manifest").then_some(Fault::StallResponse));
    log.write_segments(&cluster[1], 1);
    store.wait_until_stalled();
    // From here on broker 1 leads all partitions of the metadata topic.
    cluster[2].stop();
    cluster[2].start_again();
    cluster.wait_until_all_say("all replicas are in sync", |it| {
        it.partitions
            .iter()
            .all(|it| it.in_sync.len() == it.replicas.len())
    });
    let before = metadata_bytes(&cluster[1]);
    cluster[2].kill();
    store.proxy().repair();
    reach("the finish is appended", SOON, || {
        (metadata_bytes(&cluster[1]) > before).then_some(())
    });
    assert_eq!(log.offset(&cluster[1], LATEST_TIERED), -1);
    cluster[1].kill();
    cluster.start_all_again();
    let local_start = log.tier(&cluster[1], 1);
    store.wait_for_segments("t", 0..local_start);
    log.assert_complete(&cluster[1]);
}

fn metadata_bytes(node: &Node) -> u64 {
    let mut files = node.files("log");
    files.retain(|it| it.to_string_lossy().contains(tiered::METADATA_TOPIC));
    files.iter().map(|it| it.metadata().unwrap().len()).sum()
}

#[test]
fn recorded_copies_are_not_repeated_after_a_kill() {
    let store = Store::directory();
    let mut node = tiered::node(&store);
    let mut log = Log::create(&node, "t");
    tiered::alter(&node, "t", "local.retention.bytes=-2");
    log.write_segments(&node, 2);
    log.wait_for_offset(&node, LATEST_TIERED, 2 * SEGMENT_RECORDS - 1);
    let keys = store.keys();
    node.kill();
    node.start_again();
    tiered::alter(&node, "t", "local.retention.bytes=1");
    log.wait_until_tiered(&node);
    // No checkpoint was written since the local segments were deleted.
    node.kill();
    node.start_again();
    log.assert_complete(&node);
    assert_eq!(store.keys(), keys);
}

#[test]
fn a_kill_at_each_step_of_expiry_leaves_no_object_and_no_gap() {
    let store = Store::s3();
    let mut node = tiered::node(&store);
    let mut log = Log::create(&node, "t");
    let local_start = log.tier(&node, 5);
    let steps = [
        (Fault::Stall, 0),
        (Fault::Stall, 1),
        (Fault::Stall, 2),
        (Fault::StallResponse, 2),
    ];
    for ((fault, passed), expired) in steps.into_iter().zip(1..) {
        println!("{fault:?} after {passed} deletions");
        let mut faults = std::iter::repeat_n(None, passed).chain([Some(fault)]);
        store
            .proxy()
            .fail(move |it| it.is_deletion().then(|| faults.next())??);
        let size = format!("retention.bytes={}", (5 - expired) * 1_000_000);
        tiered::alter(&node, "t", &size);
        kill_at_stalled_request(&mut node, &store);
        node.start_again();
        let start = expired * SEGMENT_RECORDS;
        store.wait_for_segments("t", start..local_start);
        // After the last step no object is left whose deletion would show that the node has found the log start.
        log.wait_for_offset(&node, EARLIEST, start);
        log.assert_starts_at(&node, start);
    }
}

#[test]
fn the_deletion_of_a_topic_continues_after_a_kill() {
    let store = Store::s3();
    let mut node = tiered::node(&store);
    for fault in BEFORE_AND_AFTER {
        Log::create(&node, "t").tier(&node, 2);
        store.proxy().fail(deletions(fault));
        tiered::delete(&node, "t");
        kill_at_stalled_request(&mut node, &store);
        node.start_again();
        store.wait_until_deleted("t");
    }
}

#[test]
fn disabling_continues_after_a_kill() {
    let store = Store::s3();
    let mut node = tiered::node(&store);
    let mut log = Log::create(&node, "t");
    let local_start = log.tier(&node, 2);
    store.proxy().fail(deletions(Fault::Stall));
    tiered::alter(&node, "t", tiered::DISABLE);
    kill_at_stalled_request(&mut node, &store);
    node.start_again();
    store.wait_until_deleted("t");
    log.assert_starts_at(&node, local_start);
}

fn deletions(fault: Fault) -> impl Fn(&Request) -> Option<Fault> {
    move |request| request.is_deletion().then_some(fault)
}

mod long {
    use super::*;

    #[test]
    fn a_kill_leaves_no_partial_file_in_a_directory() {
        let store = Store::directory();
        let rate = "remote.log.manager.copy.max.bytes.per.second";
        let mut node = Node::start_with(tiered::setup(&store).set(rate, "1500000"));
        let log = write_large_segment(&node);
        store.wait_until("t", "the copy has begun", |starts| !starts.is_empty());
        node.kill();
        assert!(store.keys_of("t", ".rsm-manifest").is_empty());
        node.unset(rate);
        assert_large_segment_is_copied_again(node, &store, &log);
    }
}
