//! Shows: while the file system of one log directory is frozen, the node does everything that needs no write to
//! it. The waiting appends are stored when it thaws.

use std::fs;
use std::io;
use std::path::Path;
use std::time::Duration;

use chiplog_tests::fetched::{Isolation, fetch};
use chiplog_tests::loop_disk::LoopDisk;
use chiplog_tests::node::{Node, Setup, Target};
use chiplog_tests::raw::{Body, Connection, PRODUCE, batch, end_offset, produce, produce_to};
use chiplog_tests::state::{SOON, reach};

const REQUEST_TIMED_OUT: i16 = 7;
const DELETE_RECORDS: i16 = 21;
const DESCRIBE_LOG_DIRS: i16 = 35;
/// The time after which a request is taken to wait for the frozen disk.
const PATIENCE: Duration = Duration::from_secs(20);

/// A node whose first log directory, which has the metadata log, can be frozen.
fn setup(disk: &LoopDisk) -> Setup {
    Setup::new()
        .of(Target::Chiplog)
        .set("log.dirs", &disk.log_dirs())
        .set("num.shards", "2")
}

fn connect(node: &Node) -> io::Result<Connection> {
    let mut client = node.connect();
    client.set_timeout(PATIENCE)?;
    Ok(client)
}

/// Creates topics of one partition. Returns those on the disk, and the others.
fn create_topics(
    node: &Node,
    disk: &LoopDisk,
    count: usize,
    settings: &[(&str, &str)],
) -> (Vec<String>, Vec<String>) {
    let topics = (0..count).map(|number| format!("t{number}"));
    let (on_disk, others): (Vec<_>, Vec<_>) = topics.partition(|topic| {
        node.create_topic_with(topic, 1, settings);
        disk.log_directory().join(format!("{topic}-0")).exists()
    });
    assert_eq!(on_disk.len(), others.len());
    (on_disk, others)
}

/// An append whose response is not read yet.
struct Sent(Connection, i32);

impl Sent {
    fn to(node: &Node, topic: &str, records: &[u8]) -> io::Result<Sent> {
        let mut client = node.connect();
        let correlation = client.send(PRODUCE, 7, &produce(topic, -1, records))?;
        Ok(Sent(client, correlation))
    }

    /// The error code and the offset.
    fn outcome(mut self) -> io::Result<(i16, i64)> {
        let mut response = self.0.receive_response(self.1)?;
        let _ = (
            response.i32(),
            response.string(),
            response.i32(),
            response.i32(),
        );
        Ok((response.i16(), response.i64()))
    }
}

fn wait_for_line(node: &Node, text: &str) {
    reach(text, SOON, || node.output().contains(text).then_some(()));
}

fn segments_of(log_directory: &Path, topic: &str) -> usize {
    let files = fs::read_dir(log_directory.join(format!("{topic}-0"))).expect("the log exists");
    let paths = files.map(|file| file.expect("an entry").path());
    paths
        .filter(|path| path.extension().is_some_and(|it| it == "log"))
        .count()
}

#[test]
fn a_frozen_disk_delays_only_its_own_appends() -> io::Result<()> {
    const BEFORE: i64 = 3;
    const AFTER: i64 = 12;
    let Some(mut disk) = LoopDisk::mount() else {
        return Ok(());
    };
    let setup = setup(&disk)
        // Hundreds of appends to the other disk must end before those to the frozen one time out.
        .set("chiplog.durable.acks", "false")
        .set("replica.high.watermark.checkpoint.interval.ms", "100")
        .set("log.initial.task.delay.ms", "0")
        .set("log.retention.check.interval.ms", "100");
    let node = Node::start_with(setup);
    // Two batches fill a segment, and five segments are kept. With this many logs, files of both disks get the
    // same hash in the kernel's queue of writes.
    let settings = [("segment.bytes", "2500"), ("retention.bytes", "9000")];
    let (on_disk, others) = create_topics(&node, &disk, 60, &settings);
    let (records, mut client) = (batch(&[&[7; 1000]]), connect(&node)?);
    for topic in on_disk.iter().chain(&others) {
        for offset in 0..BEFORE {
            assert_eq!(produce_to(&mut client, topic, &records)?, (0, offset));
        }
    }
    let other_directory = disk.other_log_directory();

    let frozen = disk.freeze();
    // Every fourth append needs a new segment.
    let large = batch(&[&[7; 2000]]);
    let sizes = [&records, &records, &records, &large].into_iter().cycle();
    let sent = on_disk.iter().zip(sizes);
    let sent = sent.map(|(topic, records)| Sent::to(&node, topic, records));
    let sent = sent.collect::<io::Result<Vec<_>>>()?;
    for offset in BEFORE..AFTER {
        for topic in &others {
            let appended = produce_to(&mut client, topic, &records);
            assert_eq!(appended.expect("the other disk is written"), (0, offset));
        }
    }
    wait_for_line(&node, "a write hangs");
    for topic in &others {
        assert_eq!(produce_to(&mut client, topic, &records)?, (0, AFTER));
    }
    assert_eq!(node.describe().expect("Metadata").partitions.len(), 60);
    client.try_ask(DESCRIBE_LOG_DIRS, 1, &Body::new().i32(-1))?;
    for topic in &on_disk {
        assert_eq!(end_offset(&mut client, topic), BEFORE);
        // From a closed segment through its index, and from the active one.
        for offset in [1, 2] {
            let fetched = fetch(&mut client, topic, offset, Isolation::ReadUncommitted, 1);
            assert_eq!((fetched.error, fetched.records.len()), (0, records.len()));
        }
    }
    reach(
        "the other disk gets checkpoints and retention",
        SOON,
        || {
            let checkpoint = other_directory.join("replication-offset-checkpoint");
            let checkpoint = fs::read_to_string(checkpoint).ok()?;
            let is_current = |topic: &String| {
                checkpoint.contains(&format!("\n{topic} 0 {}\n", AFTER + 1))
                    && segments_of(&other_directory, topic) == 5
            };
            others.iter().all(is_current).then_some(())
        },
    );

    drop(frozen);
    for append in sent {
        assert_eq!(append.outcome()?, (0, BEFORE));
    }
    wait_for_line(&node, "a write that hung has ended");
    Ok(())
}

#[test]
fn appends_to_a_frozen_disk_leave_memory_for_others() -> io::Result<()> {
    let Some(mut disk) = LoopDisk::mount() else {
        return Ok(());
    };
    // With one shard all requests share one limit.
    let setup = setup(&disk)
        .set("num.shards", "1")
        .set("socket.request.max.bytes", "8000000")
        .set("queued.max.request.bytes", "8000000");
    let node = Node::start_with(setup);
    let (on_disk, others) = create_topics(&node, &disk, 2, &[]);
    let (records, mut client) = (batch(&[&vec![7; 500_000]]), connect(&node)?);

    let frozen = disk.freeze();
    let mut sent = Vec::new();
    for offset in 0..60 {
        sent.push(Sent::to(&node, &on_disk[0], &records)?);
        let appended = produce_to(&mut client, &others[0], &records);
        assert_eq!(appended.expect("the other disk is written"), (0, offset));
    }
    wait_for_line(
        &node,
        "its disk stalls, and the memory for requests is used up",
    );

    drop(frozen);
    let mut stored = 0;
    for append in sent {
        let (error, _) = append.outcome()?;
        assert!([0, REQUEST_TIMED_OUT].contains(&error), "{error}");
        stored += i64::from(error == 0);
    }
    assert!((1..60).contains(&stored), "{stored} appends were stored");
    assert_eq!(end_offset(&mut client, &on_disk[0]), stored);
    Ok(())
}

#[test]
fn delete_records_succeeds_only_with_its_own_checkpoint() -> io::Result<()> {
    let Some(mut disk) = LoopDisk::mount() else {
        return Ok(());
    };
    let node = Node::start_with(setup(&disk));
    let (on_disk, others) = create_topics(&node, &disk, 2, &[]);
    let (records, mut client) = (batch(&[b"deleted", b"kept"]), connect(&node)?);
    for topic in [&on_disk[0], &others[0]] {
        assert_eq!(produce_to(&mut client, topic, &records)?, (0, 0));
    }
    let checkpoint = disk
        .other_log_directory()
        .join("log-start-offset-checkpoint");
    let mut delete_first = |topic: &str| {
        let body = Body::new().i32(1).string(topic).i32(1).i32(0).i64(1);
        let mut response = client.ask(DELETE_RECORDS, 0, &body.i32(30_000));
        let _ = (response.i32(), response.i32(), response.string());
        let _ = (response.i32(), response.i32(), response.i64());
        response.i16()
    };

    let frozen = disk.freeze();
    assert_eq!(delete_first(&on_disk[0]), REQUEST_TIMED_OUT);
    assert_eq!(delete_first(&others[0]), 0);
    assert!(fs::read_to_string(checkpoint)?.contains(&format!("{} 0 1", others[0])));
    drop(frozen);
    assert_eq!(delete_first(&on_disk[0]), 0);
    Ok(())
}

#[test]
fn new_logs_avoid_a_frozen_disk() -> io::Result<()> {
    let Some(mut disk) = LoopDisk::mount() else {
        return Ok(());
    };
    let (on_disk, other) = (disk.log_directory(), disk.other_log_directory());
    let metadata = other.to_str().expect("a path of text");
    let node = Node::start_with(setup(&disk).set("metadata.log.dir", metadata));
    let (topics, _) = create_topics(&node, &disk, 2, &[]);

    let frozen = disk.freeze();
    let sent = Sent::to(&node, &topics[0], &batch(&[b"waits"]))?;
    wait_for_line(&node, "a write hangs");
    node.create_topic("new", 4);
    for partition in 0..4 {
        assert!(!on_disk.join(format!("new-{partition}")).exists());
    }
    assert_eq!(
        produce_to(&mut connect(&node)?, "new", &batch(&[b"stored"]))?,
        (0, 0)
    );

    drop(frozen);
    assert_eq!(sent.outcome()?, (0, 0));
    Ok(())
}

#[test]
fn inline_writes_need_no_other_thread() -> io::Result<()> {
    let Some(disk) = LoopDisk::mount() else {
        return Ok(());
    };
    for (writes, expects_helper) in [("async", true), ("inline", false)] {
        let directory = disk.log_directory().with_file_name(writes);
        let setup = setup(&disk)
            .set("log.dirs", directory.to_str().expect("a path of text"))
            .set("chiplog.io", "epoll")
            .set("chiplog.segment.writes", writes);
        let mut node = Node::start_with(setup);
        node.create_topic("t", 1);
        // Only the first write of a process is inline for certain: those after a slow one are not.
        node.stop();
        node.start_again();
        assert_eq!(
            produce_to(&mut node.connect(), "t", &batch(&[b"one"]))?,
            (0, 0)
        );
        let threads = fs::read_dir(format!("/proc/{}/task", node.process_id()))?;
        let mut names = threads.flat_map(|thread| fs::read_to_string(thread?.path().join("comm")));
        assert_eq!(names.any(|name| name == "file-writes\n"), expects_helper);
    }
    Ok(())
}
