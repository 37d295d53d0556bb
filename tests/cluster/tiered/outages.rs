//! A store that returns 503, stalls or cuts bodies short, and settings that name the wrong one.

use std::collections::HashSet;

use chiplog_tests::cluster::POLL;
use chiplog_tests::node::Node;
use chiplog_tests::paths::free_port;
use chiplog_tests::state::{SOON, reach_in_steps};
use chiplog_tests::tiered::{self, EARLIEST, EARLIEST_LOCAL, Fault, Log, SECRET_KEY, Store};

/// Asserts what holds while the store cannot be used.
fn assert_only_local_part_is_served(node: &Node, log: &Log, local_start: i64) {
    let fetched = log.fetch(&mut node.connect(), 0);
    assert_ne!(fetched.error, tiered::OFFSET_OUT_OF_RANGE);
    assert!(fetched.records.is_empty());
    assert_eq!(log.offset(node, EARLIEST), 0);
    assert_eq!(log.offset(node, EARLIEST_LOCAL), local_start);
    log.assert_readable(node, local_start..log.end());
}

fn assert_nothing_is_lost(fault: Fault) {
    let store = Store::s3();
    let node = tiered::node(&store);
    let mut log = Log::create(&node, "t");
    let local_start = log.tier(&node, 2);
    store.proxy().fail_all(fault);
    log.write_segments(&node, 2);
    store.wait_for_faults(1);
    store.proxy().take_requests();
    reach_in_steps(POLL, "a download has met the fault", SOON, || {
        assert_only_local_part_is_served(&node, &log, local_start);
        store
            .proxy()
            .take_requests()
            .into_iter()
            .find(|it| it.method == "GET")
    });
    store.proxy().repair();
    let local_start = log.wait_until_tiered(&node);
    log.assert_complete(&node);
    store.wait_for_segments("t", 0..local_start);
}

#[test]
fn nothing_is_lost_while_the_store_returns_503() {
    assert_nothing_is_lost(Fault::Unavailable);
}

#[test]
fn nothing_is_lost_while_the_store_stalls() {
    assert_nothing_is_lost(Fault::Stall);
}

#[test]
fn a_node_stops_and_starts_while_the_store_stalls() {
    let store = Store::s3();
    let mut node = tiered::node(&store);
    let mut log = Log::create(&node, "t");
    let local_start = log.tier(&node, 1);
    store.proxy().fail_all(Fault::Stall);
    log.write_segments(&node, 1);
    store.wait_until_stalled();
    node.stop();
    node.start_again();
    assert_only_local_part_is_served(&node, &log, local_start);
    store.proxy().discard_and_repair();
    log.wait_until_tiered(&node);
    log.assert_complete(&node);
}

#[test]
fn cut_bodies_give_no_wrong_record() {
    let store = Store::s3();
    let node = tiered::node(&store);
    let mut log = Log::create(&node, "t");
    // The first upload and the first download of each object are cut.
    let mut seen = HashSet::new();
    store.proxy().fail(move |request| {
        seen.insert((request.method.clone(), request.target.clone()))
            .then_some(Fault::CutBody)
    });
    log.write_aborted(&node, &node, 25);
    log.tier(&node, 1);
    log.assert_complete(&node);
    log.assert_found_by_time(&node);
    let requests = store.proxy().take_requests();
    for method in ["PUT", "GET"] {
        for suffix in tiered::SUFFIXES {
            let alike = Vec::from_iter(
                requests
                    .iter()
                    .filter(|it| it.method == method && it.target.ends_with(suffix)),
            );
            let repeats = alike.iter().filter(|it| it.target == alike[0].target);
            assert!(repeats.count() > 1, "{method} of {suffix} is repeated");
        }
    }
}

/// Restarts a node with a wrong value, of which a log line must have `named`, and then with the right one.
fn assert_mistake_is_named(key: &str, wrong: &str, named: &str) {
    let store = Store::s3();
    let mut node = tiered::node(&store);
    let mut log = Log::create(&node, "t");
    let local_start = log.tier(&node, 1);
    let key = format!("rsm.config.storage.{key}");
    let right = node.setting(&key).unwrap().to_owned();
    node.stop();
    node.start_again_with(&key, wrong);
    log.write_segments(&node, 1);
    println!("{}", node.wait_for_line(&["t-0", named]));
    assert_only_local_part_is_served(&node, &log, local_start);
    node.stop();
    node.start_again_with(&key, &right);
    log.wait_until_tiered(&node);
    log.assert_complete(&node);
    assert!(!node.output().contains(SECRET_KEY));
}

#[test]
fn a_wrong_bucket_is_named_and_loses_nothing() {
    assert_mistake_is_named("s3.bucket.name", "misspelt", "misspelt");
}

#[test]
fn a_wrong_secret_is_named_and_loses_nothing() {
    assert_mistake_is_named(
        "aws.secret.access.key",
        &format!("{SECRET_KEY}2"),
        "secret.access.key",
    );
}

#[test]
fn a_wrong_endpoint_is_named_and_loses_nothing() {
    let unused = format!("http://127.0.0.1:{}", free_port());
    assert_mistake_is_named("s3.endpoint.url", &unused, &unused);
}

mod long {
    use super::*;

    #[test]
    fn nothing_is_lost_while_the_store_holds_its_responses() {
        assert_nothing_is_lost(Fault::StallResponse);
    }

    #[test]
    fn a_wrong_key_is_named_and_loses_nothing() {
        assert_mistake_is_named("aws.access.key.id", "unknown", "access.key.id");
    }
}
