//! A deleted topic leaves no object, whatever its leader and the store do meanwhile.

use chiplog_tests::tiered::{self, Fault, Log, Store};

#[test]
fn only_the_objects_of_the_deleted_topic_go() {
    let store = Store::directory();
    let node = tiered::node(&store);
    let mut kept = Log::create(&node, "t-kept");
    kept.tier(&node, 1);
    let keys = store.keys();
    node.create_topic_with("t", 3, tiered::TOPIC);
    for partition in 0..3 {
        Log::new("t", partition).tier(&node, 1);
    }
    tiered::delete(&node, "t");
    store.wait_until_deleted("t");
    assert_eq!(store.keys(), keys);
    kept.assert_complete(&node);
}

#[test]
fn a_topic_is_deleted_and_created_again_during_an_outage() {
    let store = Store::s3();
    let node = tiered::node(&store);
    let mut old = Log::create(&node, "t");
    old.tier(&node, 3);
    old.assert_complete(&node);
    store.proxy().fail_all(Fault::Unavailable);
    tiered::delete(&node, "t");
    store.wait_for_faults(3);
    let mut new = Log::create(&node, "t");
    new.write_segments(&node, 2);
    store.proxy().repair();
    let local_start = new.wait_until_tiered(&node);
    store.wait_for_segments("t", 0..local_start);
    new.assert_complete(&node);
}

#[test]
fn a_topic_is_deleted_during_an_upload() {
    let store = Store::s3();
    let node = tiered::node(&store);
    let mut log = Log::create(&node, "t");
    store
        .proxy()
        .fail(|it| it.uploads(".indexes").then_some(Fault::StallResponse));
    log.write_segments(&node, 2);
    store.wait_until_stalled();
    tiered::delete(&node, "t");
    store.proxy().repair();
    store.wait_until_deleted("t");
    // By the end of another copy, the interrupted one would have continued.
    Log::create(&node, "later").tier(&node, 1);
    assert_eq!(store.keys(), store.keys_of("later", ""));
}

#[test]
fn a_topic_is_deleted_while_its_only_replica_is_down() {
    let store = Store::directory();
    let mut cluster = tiered::cluster(&store, 2);
    Log::create_on(&cluster, "t", &[2]).tier(&cluster[2], 2);
    cluster[2].stop();
    tiered::delete(&cluster[1], "t");
    store.wait_until_deleted("t");
}

#[test]
fn an_upload_that_takes_effect_after_the_deletion_is_deleted_too() {
    let store = Store::s3();
    let mut node = tiered::node(&store);
    let mut log = Log::create(&node, "t");
    store
        .proxy()
        .fail(|it| it.uploads(".indexes").then_some(Fault::StallResponse));
    log.write_segments(&node, 2);
    store.wait_until_stalled();
    let late = store.keys_of("t", ".indexes").remove(0);
    node.kill();
    store.proxy().repair();
    node.start_again();
    tiered::delete(&node, "t");
    store.wait_until_deleted("t");
    // The metadata tells a broker that starts.
    node.stop();
    store.write(&late, b"late");
    node.start_again();
    store.wait_until_deleted("t");
}
