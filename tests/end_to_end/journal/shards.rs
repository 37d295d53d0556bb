//! Shows: journals and threads stay within a node's limits with many shards.

use std::io::{Read, Write};
use std::process::{Command, Stdio};

use chiplog_tests::journal_load::SMALL;
use chiplog_tests::raw::{Body, PRODUCE};

use super::*;

/// The pools of a disk, the journal's threads, and those that every node has.
const OTHER_THREADS_MAX: usize = 80;

#[test]
fn all_shards_share_one_journal() {
    let cores = u64::from(rustix::thread::sched_getaffinity(None).unwrap().count());
    for shards in ["16", "64"] {
        let node = start(with_shards(shards), SYNCED);
        let load = Load::start(&node, &node.log_directory());
        let journals = journal_files(&node.log_directory());
        let sizes = Vec::from_iter(
            journals
                .iter()
                .map(|it| fs::metadata(it).unwrap().len() >> 20),
        );
        assert!(
            matches!(sizes[..], [mib] if (64..=64 * cores.min(8)).contains(&mib)),
            "{shards} shards have {sizes:?} MiB"
        );
        assert_eq!(load.stop().count_lost(&node), 0);
    }
}

#[test]
fn journals_leave_a_small_disk_to_the_topics() {
    let Some(disk) = LoopDisk::mount_of("ext4", 900 << 20) else {
        return;
    };
    let (directory, free_bytes) = (disk.log_directory(), disk.available_bytes());
    let setup = with_shards("16").set("log.dirs", directory.to_str().unwrap());
    let node = start(setup, SYNCED);
    node.create_topic("other", 1);
    let load = Load::spawn(TOPIC, SMALL, &node);
    reach("all partitions use a journal", SOON, || {
        let taken_bytes = free_bytes - disk.available_bytes();
        assert!(taken_bytes < free_bytes / 4, "{taken_bytes} bytes");
        let has_marker = |it| !journal_files(&directory.join(format!("{TOPIC}-{it}"))).is_empty();
        (0..SMALL.partitions).all(has_marker).then_some(())
    });
    let acknowledged = load.stop();
    let produced = produce_to(&mut node.connect(), "other", &batch(&[b"value"]));
    assert_eq!(produced.unwrap(), (0, 0));
    assert_eq!(acknowledged.count_lost(&node), 0);
}

/// Set `CHIPLOG_OLDER_COMMAND` to a release in which each shard has its own.
#[test]
fn the_journals_of_an_older_release_are_replayed() {
    let mut node = start(with_shards("16").older(), SYNCED);
    let load = Load::start(&node, &node.log_directory());
    load.wait_for_requests(100);
    node.kill();
    let acknowledged = load.stop();
    let journals = journal_files(&node.log_directory()).len();
    node.upgrade();
    node.start_again();
    node.wait_for_line(&[&format!("replayed {journals} journal")]);
    println!("{journals} journals");
    assert_eq!(acknowledged.count_lost(&node), 0);
}

#[test]
fn syncs_take_no_threads_for_each_shard() {
    const PARTITIONS: i32 = 1024;
    let Some(setup) = limited(61_001, "--nproc=512") else {
        return;
    };
    let node = Node::start_with(setup.set("num.shards", "64").set("chiplog.journal", "off"));
    node.create_topic_with(TOPIC, PARTITIONS, SYNCED);
    (0..3).for_each(|_| produce_to_all(&node, PARTITIONS));
    // Each shard has up to two workers for its writes.
    let threads = threads_of(&node);
    let pools = std::thread::available_parallelism().unwrap().get() * 4;
    assert!(
        threads <= 3 * 64 + OTHER_THREADS_MAX + pools,
        "{threads} threads"
    );
}

#[test]
fn a_node_that_can_start_no_further_thread_goes_on() {
    let Some(setup) = limited(61_002, "--nproc=32") else {
        return;
    };
    let mut node = Node::start_with(setup);
    let others = [(); 32].map(|()| {
        let mut command = Command::new("setpriv");
        command
            .args(["--ruid=61002", "cat"])
            .stdin(Stdio::piped())
            .stdout(Stdio::piped());
        let mut cat = command.spawn().unwrap();
        cat.stdin.as_mut().unwrap().write_all(b".").unwrap();
        cat.stdout.as_mut().unwrap().read_exact(&mut [0]).unwrap();
        cat
    });
    node.create_topic_with(TOPIC, PARTITIONS, SYNCED);
    produce_to_all(&node, PARTITIONS);
    node.wait_for_line(&["cannot start a thread"]);
    assert!(node.stop().success());
    assert!(
        others
            .into_iter()
            .all(|mut it| it.wait().unwrap().success())
    );
}

/// An older release uses all of them only with the second setting, which this one ignores.
fn with_shards(count: &str) -> Setup {
    setup()
        .set("num.shards", count)
        .set("chiplog.active.shards", count)
}

/// A node with a limit of `prlimit`, which counts for a user that no other process has.
fn limited(user: u32, limit: &str) -> Option<Setup> {
    if !rustix::process::geteuid().is_root() {
        test_support::skip("running as another user needs root");
        return None;
    }
    let (user, rights) = (
        format!("--ruid={user}"),
        "--bounding-set=-sys_resource,-sys_admin,-ipc_lock",
    );
    Some(setup().through(&["prlimit", limit, "setpriv", &user, rights]))
}

fn produce_to_all(node: &Node, partitions: i32) {
    let records = batch(&[b"ship"]);
    let head = Body::new()
        .i16(-1)
        .i16(-1)
        .i32(60_000)
        .i32(1)
        .string(TOPIC)
        .i32(partitions);
    let body = (0..partitions).fold(head, |body, it| body.i32(it).bytes(&records));
    let mut response = node.connect().try_ask(PRODUCE, 3, &body).unwrap();
    let (_, _, count) = (response.i32(), response.string(), response.i32());
    assert_eq!(count, partitions);
    for _ in 0..count {
        let (_, error, _, _) = (
            response.i32(),
            response.i16(),
            response.i64(),
            response.i64(),
        );
        assert_eq!(error, 0);
    }
}

fn threads_of(node: &Node) -> usize {
    fs::read_dir(format!("/proc/{}/task", node.process_id()))
        .unwrap()
        .count()
}
