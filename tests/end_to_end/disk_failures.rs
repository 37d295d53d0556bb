//! Shows: full and read-only disks cause clear errors for clients and in the log. Acknowledged
//! records are always stored, and the node recovers when space is available again.

mod deletions;

use std::fs;
use std::io;
use std::os::unix::fs::{FileExt, MetadataExt};
use std::time::Duration;

use chiplog_tests::batch::{Batch, Record};
use chiplog_tests::command_line::chiplog;
use chiplog_tests::loop_disk::LoopDisk;
use chiplog_tests::node::{Disk, FailedStart, Node, Setup, Target};
use chiplog_tests::paths::remove_directory_atomically;
use chiplog_tests::raw::{batch, end_offset, produce_to};
use chiplog_tests::state::{SOON, reach};
use rdkafka::Offset;
use rdkafka::consumer::Consumer;
use rdkafka::message::Message;
use rustix::fs::{FallocateFlags, fallocate};
use rustix::process::{Pid, Resource, Rlimit, prlimit};

use crate::librdkafka::{consumer, read_to_ends};

const MIB: usize = 1024 * 1024;
const TOPIC: &str = "full";
const KAFKA_STORAGE_ERROR: i16 = 56;

/// Creates a value of 64 KiB that starts with its number.
fn value(number: i64) -> Vec<u8> {
    let mut value = number.to_be_bytes().to_vec();
    value.resize(64 * 1024, b'.');
    value
}

/// Reads partition 0 and checks that it has the values 0 to `count`.
fn assert_holds_values(node: &Node, count: i64) {
    let mut next = 0;
    read_to_ends(
        &consumer(node, &[]),
        TOPIC,
        1,
        Offset::Beginning,
        |message| {
            assert_eq!(message.offset(), next);
            assert!(
                message.payload() == Some(&value(next)),
                "value {next} is what was sent"
            );
            next += 1;
        },
    );
    assert_eq!(next, count, "all acknowledged records are stored");
}

#[test]
fn a_full_disk_loses_no_acknowledged_records() -> io::Result<()> {
    let node = Node::start_with(Setup::new().on(Disk::Small {
        bytes: 64 * MIB as u64,
    }));
    if node.target() == Target::Kafka {
        // Kafka ends when its only log directory fails.
        return Ok(());
    }
    let ballast = node.log_directory().join("ballast");
    fs::File::create(&ballast)?.write_all_at(&vec![0; 16 * MIB], 0)?;
    node.create_topic(TOPIC, 1);
    let mut client = node.connect();

    let mut acknowledged = 0;
    let rejected = loop {
        assert!(
            acknowledged < 1_000,
            "64 MiB cannot hold 1,000 batches of 64 KiB"
        );
        let (error, offset) = produce_to(&mut client, TOPIC, &batch(&[&value(acknowledged)]))?;
        if error != 0 {
            break error;
        }
        assert_eq!(offset, acknowledged);
        acknowledged += 1;
    };
    assert_eq!(rejected, KAFKA_STORAGE_ERROR);
    assert!(
        acknowledged > 0,
        "the disk takes something before it is full"
    );
    assert_eq!(
        end_offset(&mut client, TOPIC),
        acknowledged,
        "the refused batch is not there"
    );
    assert_holds_values(&node, acknowledged);
    let output = node.output();
    assert!(
        output.contains("No space left on device"),
        "the log has the reason:\n{output}"
    );

    // Produces again after the partition has detected the failure.
    let (error, _) = produce_to(&mut client, TOPIC, &batch(&[&value(acknowledged)]))?;
    assert_eq!(error, KAFKA_STORAGE_ERROR);

    fs::remove_file(&ballast)?;
    let offset = reach("writes succeed when space has returned", SOON, || {
        let batch = batch(&[&value(acknowledged)]);
        let (error, offset) = produce_to(&mut client, TOPIC, &batch).expect("a response");
        (error == 0).then_some(offset)
    });
    assert_eq!(offset, acknowledged, "offsets go on without a gap");
    assert_holds_values(&node, acknowledged + 1);
    Ok(())
}

#[test]
fn reserved_blocks_are_given_back_well_before_the_disk_is_full() -> io::Result<()> {
    // Fast producers could fill the rest in a second.
    reserved_blocks_are_given_back_after(|ballast| {
        fallocate(ballast, FallocateFlags::empty(), 0, 1300 * MIB as u64).expect("it fits");
    })
}

#[test]
fn reserved_blocks_are_given_back_when_the_disk_gets_full() -> io::Result<()> {
    reserved_blocks_are_given_back_after(|ballast| {
        // It keeps the blocks that it has got.
        let all = fallocate(ballast, FallocateFlags::empty(), 0, 4096 * MIB as u64);
        assert_eq!(all, Err(rustix::io::Errno::NOSPC));
    })
}

fn reserved_blocks_are_given_back_after(fill: fn(fs::File)) -> io::Result<()> {
    let Some(disk) = LoopDisk::mount_of("ext4", 2440 * MIB as u64) else {
        return Ok(());
    };
    let setup = Setup::new()
        .of(Target::Chiplog)
        // Only a fast log reserves blocks.
        .set("chiplog.durable.acks", "false")
        .set("log.segment.bytes", &(8 * MIB).to_string())
        .set("log.dirs", &disk.log_directory().display().to_string());
    let node = Node::start_with(setup);
    node.create_topic(TOPIC, 1);
    let mut client = node.connect();
    let directory = disk.log_directory().join(format!("{TOPIC}-0"));
    let has_reserved_blocks = || {
        let entries = fs::read_dir(&directory).expect("the log exists");
        let mut files = entries.filter_map(|entry| entry.ok()?.metadata().ok());
        files.any(|file| file.blocks() * 512 > file.len() + MIB as u64)
    };
    let mut acknowledged = 0;
    let mut produce = || {
        let response = produce_to(&mut client, TOPIC, &batch(&[&value(acknowledged)]));
        assert_eq!(response.expect("a response"), (0, acknowledged));
        acknowledged += 1;
    };
    while !has_reserved_blocks() {
        produce();
    }

    fill(fs::File::create(disk.log_directory().join("ballast"))?);
    // A log that is only quiet keeps its blocks for 30 s.
    reach("the blocks are free", Duration::from_secs(20), || {
        (!has_reserved_blocks()).then_some(())
    });
    assert_holds_values(&node, acknowledged);
    Ok(())
}

#[test]
fn a_start_on_a_full_disk_uses_the_blocks_that_a_crash_left_reserved() -> io::Result<()> {
    let Some(disk) = LoopDisk::mount() else {
        return Ok(());
    };
    let directory = disk.log_directory();
    let setup = Setup::new().of(Target::Chiplog);
    let mut node = Node::start_with(setup.set("log.dirs", &directory.display().to_string()));
    node.create_topic(TOPIC, 1);
    assert_eq!(
        produce_to(&mut node.connect(), TOPIC, &batch(&[&value(0)]))?,
        (0, 0)
    );
    node.kill();
    let segment = directory.join(format!("{TOPIC}-0/{:020}.log", 0));
    let segment = fs::File::options().write(true).open(segment)?;
    let mut reserved = 0;
    rustix::fs::syncfs(&segment)?;
    for step in [MIB as u64, 1024] {
        while fallocate(&segment, FallocateFlags::KEEP_SIZE, reserved, step).is_ok() {
            reserved += step;
        }
    }
    node.start_again();
    assert_holds_values(&node, 1);
    Ok(())
}

#[test]
fn busy_partitions_roll_under_a_low_limit_on_open_files() -> io::Result<()> {
    let limit = ["sh", "-c", "ulimit -n 128 && exec \"$0\" \"$@\""];
    let setup = Setup::new().of(Target::Chiplog).set("num.shards", "2");
    let node = Node::start_with(setup.through(&limit));
    let topics: Vec<_> = (0..30).map(|number| format!("t{number}")).collect();
    let (mut client, records) = (node.connect(), batch(&[&vec![7; 600_000]]));
    for topic in &topics {
        node.create_topic_with(topic, 1, &[("segment.bytes", "1500000")]);
        for offset in 0..2 {
            assert_eq!(produce_to(&mut client, topic, &records)?, (0, offset));
        }
    }
    for topic in &topics {
        assert_eq!(produce_to(&mut client, topic, &records)?, (0, 2));
    }
    Ok(())
}

#[test]
fn compaction_resumes_when_space_returns() -> io::Result<()> {
    let setup = Setup::new().set("log.cleaner.backoff.ms", "100");
    let node = Node::start_with(setup.on(Disk::Small {
        bytes: 64 * MIB as u64,
    }));
    if node.target() == Target::Kafka {
        // Kafka ends when its only log directory fails.
        return Ok(());
    }
    let settings = [
        ("cleanup.policy", "compact"),
        ("segment.bytes", "4000000"),
        ("min.cleanable.dirty.ratio", "1"),
    ];
    node.create_topic_with(TOPIC, 1, &settings);
    let mut client = node.connect();
    for number in 0..64 {
        let (key, value) = (i64::to_be_bytes(number), value(number));
        let record = Record {
            key: Some(&key),
            ..Record::now(&value)
        };
        let stored = produce_to(&mut client, TOPIC, &Batch::PLAIN.of(&[record]))?;
        assert_eq!(stored, (0, number));
    }
    // The space that is left is enough for the settings, but even with half of the reserve not for a compacted segment.
    let ballast = node.log_directory().join("ballast");
    let file = fs::File::create(&ballast)?;
    let mut bytes = 0;
    while file.write_all_at(&[0; 64 * 1024], bytes).is_ok() {
        bytes += 64 * 1024;
    }
    file.set_len(bytes - 256 * 1024)?;
    drop(file); // An open file would keep its space when it is removed.
    let bootstrap = node.bootstrap();
    let arguments = [
        &["configs", "--bootstrap-server", &bootstrap, "--alter"][..],
        &["--entity-type", "topics", "--entity-name", TOPIC],
        &["--add-config", "min.cleanable.dirty.ratio=0"],
    ];
    chiplog(&arguments.concat()).succeeded();
    let is_logged = |text| node.output().contains(text).then_some(());
    reach("a compaction fails", SOON, || {
        is_logged("compaction failed")
    });
    fs::remove_file(&ballast)?;
    reach("the log is compacted", SOON, || {
        is_logged("compacted a log")
    });
    assert_holds_values(&node, 64);
    Ok(())
}

/// Checks that the start failed with an output that contains each of `words`.
fn assert_rejected(start: Result<Node, FailedStart>, words: &[&str]) {
    let failed = start.expect_err("the node must not start");
    assert!(!failed.status.success(), "{failed:?}");
    for word in words {
        assert!(
            failed.output.contains(word),
            "{word} is missing in:\n{}",
            failed.output
        );
    }
}

#[test]
fn read_only_directories_are_reported_at_start() {
    if Target::selected() == Target::Kafka {
        return;
    }
    let start = Node::try_start_with(Setup::new().on(Disk::ReadOnly));
    assert_rejected(start, &["/data", "Read-only file system"]);
}

#[test]
fn a_file_as_log_directory_is_reported_at_start() -> io::Result<()> {
    if Target::selected() == Target::Kafka {
        return Ok(());
    }
    let file = tempfile::NamedTempFile::new()?;
    let path = file.path().display().to_string();
    let start = Node::try_start_with(Setup::new().set("log.dirs", &path));
    assert_rejected(start, &[&path]);
    Ok(())
}

#[test]
fn a_directory_in_use_is_refused() {
    let first = Node::start();
    if first.target() == Target::Kafka {
        return;
    }
    let directory = first.log_directory().display().to_string();
    let second = Node::try_start_with(Setup::new().set("log.dirs", &directory));
    assert_rejected(second, &[&directory]);
    first.create_topic(TOPIC, 1);
}

#[test]
fn a_port_in_use_is_reported_at_start() {
    let first = Node::start();
    if first.target() == Target::Kafka {
        return;
    }
    let listener = format!("PLAINTEXT://{}", first.bootstrap());
    // The second node must end without serving clients.
    let second = Node::try_start_with(Setup::new().set("listeners", &listener));
    assert_rejected(second, &[&first.port().to_string()]);
}

/// Produces until the node returns an error or ends. Returns the error, if any.
pub fn produce_until_rejected(node: &Node, topic: &str) -> Option<i16> {
    let mut client = node.connect();
    for number in 0..200 {
        match produce_to(&mut client, topic, &batch(&[&value(number)])) {
            Ok((0, _)) => {}
            Ok((error, _)) => return Some(error),
            Err(_) => return None,
        }
    }
    panic!("{topic} takes everything, though its directory is gone");
}

#[test]
fn the_file_size_limit_fails_only_the_append() -> io::Result<()> {
    let node = Node::start();
    if node.target() == Target::Kafka {
        return Ok(());
    }
    for topic in ["large", "small"] {
        node.create_topic(topic, 1);
    }
    let limit = |current| {
        let id = i32::try_from(node.process_id()).expect("process ids are positive");
        let maximum = None;
        prlimit(
            Pid::from_raw(id),
            Resource::Fsize,
            Rlimit { current, maximum },
        )
    };
    limit(Some(MIB as u64))?;
    let rejected = produce_until_rejected(&node, "large");
    assert_eq!(rejected, Some(KAFKA_STORAGE_ERROR));
    let output = node.output();
    assert!(output.contains("File too large"), "{output}");
    let mut client = node.connect();
    let (error, _) = produce_to(&mut client, "small", &batch(&[b"on"]))?;
    assert_eq!(error, 0, "what fits is taken");
    limit(None)?;
    let end = end_offset(&mut client, "large");
    let (error, offset) = produce_to(&mut client, "large", &batch(&[b"on"]))?;
    assert_eq!((error, offset), (0, end), "the log continues");
    Ok(())
}

#[test]
fn a_failing_directory_takes_only_its_partitions_offline() -> io::Result<()> {
    if Target::selected() == Target::Kafka {
        return Ok(());
    }
    let places = [tempfile::tempdir()?, tempfile::tempdir()?];
    let paths = places
        .each_ref()
        .map(|place| place.path().display().to_string());
    let mut node = Node::start_with(Setup::new().set("log.dirs", &paths.join(",")));
    let small_segments = [("segment.bytes", "200000")];
    for topic in ["one", "two"] {
        node.create_topic_with(topic, 1, &small_segments);
    }
    let holder = |topic: &str| {
        let name = format!("{topic}-0");
        places
            .iter()
            .position(|place| place.path().join(&name).is_dir())
    };
    let second = 1;
    let (near, far) = match holder("one") == Some(second) {
        true => ("two", "one"),
        false => ("one", "two"),
    };
    assert_eq!(
        (holder(near), holder(far)),
        (Some(0), Some(second)),
        "the second partition goes to the directory with fewer"
    );

    remove_directory_atomically(&places[second].path().join(format!("{far}-0")))?;
    assert_eq!(
        produce_until_rejected(&node, far),
        Some(KAFKA_STORAGE_ERROR)
    );
    let (error, _) = produce_to(&mut node.connect(), near, &batch(&[b"on"]))?;
    assert_eq!(error, 0, "the other directory stays available");
    let leader_of = |topic: &str| {
        let client = consumer(&node, &[]);
        let metadata = client.fetch_metadata(Some(topic), SOON).expect("metadata");
        metadata.topics()[0].partitions()[0].leader()
    };
    reach("the metadata shows no leader", SOON, || {
        (leader_of(far) == -1).then_some(())
    });
    assert_ne!(leader_of(near), -1);
    assert!(node.output().contains("log directory is offline"));

    remove_directory_atomically(&places[0].path().join(format!("{near}-0")))?;
    let _ = produce_until_rejected(&node, near);
    reach("the node ends with its last directory", SOON, || {
        (!node.is_running()).then_some(())
    });
    Ok(())
}
