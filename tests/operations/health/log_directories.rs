//! The readiness of a node whose log directories disappear while it runs.

use std::fs;

use chiplog_tests::cluster::POLL;
use chiplog_tests::node::Node;
use chiplog_tests::raw::{batch, produce_to};
use chiplog_tests::state::{SOON, reach_in_steps};

use super::{assert_health, setup, wait_for_probe};
use crate::http::HttpTestClient;

const GONE: &str = "was deleted, emptied or unmounted";

#[test]
fn a_node_without_its_only_log_directory_is_not_ready() {
    let node = Node::start_with(setup());
    let port = HttpTestClient::of(&node);
    wait_for_probe(port, "/readyz", 200, "ready");
    let directory = node.log_directory();
    let away = directory.with_file_name("away");
    // An unmounted file system leaves an empty directory.
    fs::rename(&directory, &away).unwrap();
    fs::create_dir(&directory).unwrap();
    wait_for_probe(
        port,
        "/readyz",
        503,
        &format!("{} {GONE}", directory.display()),
    );
    assert_health(&format!("ready --url {}", port.address), 1, GONE);
    assert_eq!(port.get("/livez").text_with_status(200), "live\n");
    node.wait_for_line(&["ERROR", GONE]);

    fs::rename(&directory, directory.with_file_name("mount point")).unwrap();
    fs::rename(&away, &directory).unwrap();
    wait_for_probe(port, "/readyz", 200, "ready");
}

#[test]
fn a_log_directory_that_does_not_return_goes_offline_and_the_last_ends_the_node() {
    const KAFKA_STORAGE_ERROR: i16 = 56;
    let places = tempfile::tempdir().unwrap();
    let [first, second] = ["first", "second"].map(|name| places.path().join(name));
    let setup = setup()
        .set(
            "log.dirs",
            &format!("{},{}", first.display(), second.display()),
        )
        .set("replica.high.watermark.checkpoint.interval.ms", "50");
    let mut node = Node::start_with(setup);
    node.create_topic("near", 1);
    node.create_topic("far", 1);
    assert!(second.join("far-0").is_dir());
    let error_of = |topic| {
        produce_to(&mut node.connect(), topic, &batch(&[b"a"]))
            .unwrap()
            .0
    };

    fs::rename(&second, places.path().join("second is gone")).unwrap();
    node.wait_for_line(&["log directory is offline", "second", GONE]);
    assert_eq!(
        (error_of("near"), error_of("far")),
        (0, KAFKA_STORAGE_ERROR)
    );
    wait_for_probe(HttpTestClient::of(&node), "/readyz", 200, "ready");

    fs::rename(&first, places.path().join("first is gone")).unwrap();
    reach_in_steps(POLL, "the node has ended", SOON, || {
        (!node.is_running()).then_some(())
    });
    node.wait_for_line(&["ends: ", "first", GONE]);
}

#[test]
fn a_deleted_log_directory_goes_offline_at_the_first_check() {
    let places = tempfile::tempdir().unwrap();
    let [first, second] = ["first", "second"].map(|name| places.path().join(name));
    let directories = format!("{},{}", first.display(), second.display());
    let setup = setup()
        .set("log.dirs", &directories)
        .set("replica.high.watermark.checkpoint.interval.ms", "200");
    let node = Node::start_with(setup);
    // A check may come in the middle of the deletion, and the node may write a checkpoint.
    fs::remove_file(second.join(".lock")).unwrap();
    reach_in_steps(POLL, "the directory is deleted", SOON, || {
        fs::remove_dir_all(&second).ok()
    });
    node.wait_for_line(&["log directory is offline", "second"]);
    let output = node.output();
    assert!(!output.contains("unless it returns"), "{output}");
}
