//! Shows: a disk of the audit log that is frozen or full delays no client, and what is lost is recorded as a gap.

use std::io::Write;

use chiplog_tests::loop_disk::LoopDisk;
use chiplog_tests::raw::{DELETE_TOPICS, batch, produce_to};

use super::*;

const GAP: &str = "lines are missing";
/// Their lines are more than may wait in memory.
const REQUESTS: u64 = 100;
const NAMES: u64 = 100;

fn start_on(disk: &LoopDisk) -> (Audit, Node) {
    let audit = Audit {
        file: disk.log_directory().join("audit.jsonl"),
        ..Audit::new()
    };
    let node = audit.standalone(Setup::new());
    node.create_topic("t", 1);
    audit.wait_for("create a topic");
    (audit, node)
}

/// Each request must get its response.
fn overflow_the_queue(node: &Node) {
    let mut client = node.connect();
    let names = (0..NAMES).map(|it| format!("{it:01000}"));
    let request = names.fold(Body::new().i32(NAMES as i32), |body, name| {
        body.string(&name)
    });
    let request = request.i32(1000);
    for _ in 0..REQUESTS {
        client.ask(DELETE_TOPICS, 0, &request);
        assert_eq!(produce_to(&mut client, "t", &batch(&[b"x"])).unwrap().0, 0);
    }
    node.wait_for_line(&["ERROR", "the audit log has a gap"]);
}

fn assert_all_are_written_or_counted(audit: &Audit, mut node: Node) {
    audit.wait_for(GAP);
    node.stop();
    let missing = audit.lines(GAP).into_iter();
    let missing: u64 = missing.map(|it| it["count"].as_u64().unwrap()).sum();
    let written = audit.lines("delete a topic").len() as u64;
    assert_eq!(written + missing, REQUESTS * NAMES);
    assert!(written > missing, "{written} lines have waited in memory");
}

#[test]
fn a_frozen_disk_delays_nobody() {
    let Some(mut disk) = LoopDisk::mount() else {
        return;
    };
    let (audit, node) = start_on(&disk);
    let frozen = disk.freeze();
    overflow_the_queue(&node);
    drop(frozen);
    assert_all_are_written_or_counted(&audit, node);
}

#[test]
fn a_full_disk_delays_nobody() {
    let Some(disk) = LoopDisk::mount_of("ext4", 32 << 20) else {
        return;
    };
    let (audit, node) = start_on(&disk);
    let ballast = audit.file.with_file_name("ballast");
    let mut file = fs::File::create(&ballast).unwrap();
    while file.write_all(&[1; 4096]).is_ok() {}
    drop(file);
    overflow_the_queue(&node);
    node.wait_for_line(&["could not write the audit log", "No space left"]);
    fs::remove_file(ballast).unwrap();
    assert_all_are_written_or_counted(&audit, node);
}

#[test]
fn a_crash_is_a_gap_and_a_stop_is_none() {
    let audit = Audit::new();
    let mut node = audit.standalone(Setup::new());
    audit.wait_for("the node starts");
    node.kill();
    node.start_again();
    node.stop();
    node.start_again();
    node.stop();
    let lines = audit.lines("");
    let (starts, stops) = ("the node starts", "the node has stopped");
    assert_eq!(
        Vec::from_iter(lines.iter().map(|it| members(it, &["/message"]))),
        [starts, GAP, starts, stops, starts, stops]
    );
    let last_ms = lines[0]["time"].as_i64().unwrap();
    assert_eq!(lines[1]["start_time"], last_ms - last_ms % 60_000);
}

#[test]
fn a_file_that_is_moved_away_is_created_again() {
    let audit = Audit::new();
    let node = audit.standalone(Setup::new());
    audit.wait_for("the node starts");
    fs::rename(&audit.file, audit.file.with_file_name("moved")).unwrap();
    node.create_topic("t", 1);
    audit.wait_for("create a topic");
}

#[test]
fn a_node_does_not_start_with_a_file_that_it_cannot_use() {
    let audit = Audit::new();
    let running = audit.standalone(Setup::new());
    let data = running.log_directory().with_file_name("other");
    for (file, cause) in [
        (audit.file.clone(), "another node writes to it"),
        (audit.file.with_file_name(""), "not a regular file"),
        (audit.file.join("below"), "chiplog.audit.log.file="),
        (data.join("audit/lines"), "outside the log directory"),
    ] {
        let setup = Setup::new()
            .of(Target::Chiplog)
            .set(FILE, file.to_str().unwrap());
        let failed = Node::try_start_with(setup.set("log.dirs", data.to_str().unwrap()));
        let output = failed.expect_err("the start fails").output;
        assert!(output.contains(cause), "{output}");
    }
    assert_eq!(audit.lines("the node").len(), 1);
}
