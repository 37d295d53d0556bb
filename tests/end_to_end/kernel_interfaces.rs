//! Shows: the node runs where io_uring is forbidden or missing, and logs which interface it uses.

use std::fs::File;

use chiplog_tests::fetched::{Isolation, fetch};
use chiplog_tests::node::{Node, Setup, Target};
use chiplog_tests::paths::tests_directory;
use chiplog_tests::raw::{batch, produce_to};
use chiplog_tests::sandbox::Sandbox;
use rdkafka::Offset;
use rdkafka::producer::BaseRecord;
use rustix::fs::{Advice, fadvise};

use crate::librdkafka::{Sender, assert_all_delivered, consumer, read_to_ends};

/// Starts a node in `sandbox`, writes records, reads them from disk, and returns the log line that
/// names the interface.
fn interface_line(sandbox: Sandbox) -> String {
    const RECORDS: usize = 200;
    let setup = Setup::new().set("chiplog.io", "auto").of(Target::Chiplog);
    let mut node = Node::start_with(setup.inside(sandbox));
    node.create_topic("ships", 2);
    let sender = Sender::to(&node, &[]);
    for number in 0..RECORDS {
        let value = format!("ship {number}");
        let record = BaseRecord::to("ships").key(value.as_bytes());
        sender.send(record.payload(value.as_bytes()));
    }
    assert_all_delivered(&sender.finish(), RECORDS);
    for path in node.files("log") {
        let log = File::open(path).expect("the log can be read");
        log.sync_all().expect("the log can be written out");
        fadvise(&log, 0, None, Advice::DontNeed).expect("its pages can be dropped");
    }
    let mut read = 0;
    let consumer = consumer(&node, &[]);
    read_to_ends(&consumer, "ships", 2, Offset::Beginning, |_| read += 1);
    assert_eq!(read, RECORDS);
    node.stop();
    let output = node.output();
    let named = |line: &&str| line.contains("io=");
    let lines: Vec<&str> = output.lines().filter(named).collect();
    assert_eq!(lines.len(), 1, "{output}");
    lines[0].to_owned()
}

#[test]
fn epoll_is_used_where_io_uring_is_forbidden() {
    let line = interface_line(Sandbox::without_io_uring());
    assert!(line.contains("WARN io=epoll"), "{line}");
    assert!(line.contains("io_uring is forbidden"), "{line}");
}

#[test]
fn a_node_runs_with_the_system_calls_of_linux_4_18() {
    let line = interface_line(Sandbox::of_linux_4_18());
    assert!(line.contains("WARN io=epoll"), "{line}");
    assert!(line.contains("io_uring is not available"), "{line}");
}

#[test]
fn a_shard_that_gets_no_ring_uses_epoll() {
    let setup = Setup::new().set("chiplog.io", "auto").of(Target::Chiplog);
    let node = Node::start_with(setup.inside(Sandbox::with_little_locked_memory()));
    node.create_topic("ships", 1);
    let produced = produce_to(&mut node.connect(), "ships", &batch(&[b"ship"]));
    assert_eq!(produced.unwrap(), (0, 0));
    node.wait_for_line(&["WARN io=epoll", "ulimit -l", "shard-0"]);
}

#[test]
fn an_empty_read_that_must_not_wait_is_not_the_end_of_a_file() {
    let setup = Setup::new().set("chiplog.io", "epoll").of(Target::Chiplog);
    let node = Node::start_with(setup.inside(Sandbox::with_empty_reads()));
    // Each batch has its own segment, so a fetch reads the header of the first one from its file.
    node.create_topic_with("ships", 1, &[("segment.bytes", "100")]);
    let (records, mut client) = (batch(&[b"ship"]), node.connect());
    for offset in 0..2 {
        assert_eq!(
            produce_to(&mut client, "ships", &records).unwrap(),
            (0, offset)
        );
    }
    let fetched = fetch(&mut client, "ships", 0, Isolation::ReadUncommitted, 1);
    assert_eq!((fetched.error, fetched.records.len()), (0, records.len()));
}

#[test]
fn the_container_profile_allows_all_system_calls() {
    let path = tests_directory().join("../tools/deploy/seccomp.json");
    let profile = std::fs::read_to_string(path).expect("the profile can be read");
    let profile: serde_json::Value = serde_json::from_str(&profile).expect("it is JSON");
    let rules = profile["syscalls"].as_array().expect("a list of rules");
    let allowed = rules
        .iter()
        .filter(|rule| rule["action"] == "SCMP_ACT_ALLOW");
    let names = allowed.flat_map(|rule| rule["names"].as_array().expect("names"));
    let calls: Vec<&str> = names.map(|name| name.as_str().expect("a name")).collect();
    let line = interface_line(Sandbox::allowing(&calls));
    assert!(line.contains("INFO io=io_uring"), "{line}");
}

#[test]
fn the_start_fails_if_required_io_uring_is_forbidden() {
    let setup = Setup::new()
        .set("chiplog.io", "io_uring")
        .of(Target::Chiplog);
    let rejected = Node::try_start_with(setup.inside(Sandbox::without_io_uring()));
    let output = rejected.expect_err("there is no io_uring").output;
    assert!(output.contains("io_uring is forbidden"), "{output}");
}
