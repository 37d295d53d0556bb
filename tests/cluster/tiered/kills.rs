//! A node is killed at each step of copying and deleting, while the proxy holds that step's request.

use chiplog_tests::node::Node;
use chiplog_tests::tiered::{
    self, Fault, LATEST_TIERED, Log, Request, SEGMENT_RECORDS, SUFFIXES, Store,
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
    let local_start = log.tier(&node, 4);
    let steps = [
        (Fault::Stall, 0),
        (Fault::Stall, 1),
        (Fault::StallResponse, 0),
    ];
    for ((fault, deleted_objects), expired) in steps.into_iter().zip(1..) {
        println!("{fault:?} with {deleted_objects} objects deleted");
        store.proxy().fail(deletions(fault));
        tiered::alter(
            &node,
            "t",
            &format!("retention.bytes={}", (4 - expired) * 1_000_000),
        );
        kill_at_stalled_request(&mut node, &store);
        for key in &store.keys()[..deleted_objects] {
            store.remove(key);
        }
        node.start_again();
        let start = expired * SEGMENT_RECORDS;
        store.wait_for_segments("t", start..local_start);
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
