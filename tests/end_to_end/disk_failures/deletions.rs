//! Shows: a deleted topic frees its reserved blocks at once, and a segment that another program deletes or cuts takes no more appends.

use std::os::unix::fs::MetadataExt;
use std::{fs, io};

use chiplog_tests::loop_disk::LoopDisk;
use chiplog_tests::node::{Node, Setup, Target};
use chiplog_tests::raw::{Body, batch, produce_to};
use chiplog_tests::state::{SOON, reach};

use super::MIB;

#[test]
fn reserved_blocks_have_one_limit_and_return_when_their_topic_is_deleted() -> io::Result<()> {
    const DISK_BYTES: u64 = 4 << 30;
    const DELETE_TOPICS: i16 = 20;
    let Some(disk) = LoopDisk::mount_of("ext4", DISK_BYTES) else {
        return Ok(());
    };
    let setup = Setup::new()
        .of(Target::Chiplog)
        .set("num.shards", "2")
        // Only a fast log reserves blocks.
        .set("chiplog.durable.acks", "false")
        .set("log.segment.bytes", &(256 * MIB).to_string())
        .set("log.segment.delete.delay.ms", "3600000")
        .set("log.dirs", &disk.log_directory().display().to_string());
    let node = Node::start_with(setup);
    let reserved_bytes = |topic: &str| -> u64 {
        let list = |path| fs::read_dir(path).into_iter().flatten().flatten();
        let logs = list(disk.log_directory())
            .filter(|it| it.file_name().to_string_lossy().starts_with(topic));
        let files = logs
            .flat_map(|it| list(it.path()))
            .filter_map(|it| it.metadata().ok());
        files
            .map(|it| (it.blocks() * 512).saturating_sub(it.len()))
            .sum()
    };
    let (mut client, records) = (node.connect(), batch(&[&vec![7; 1_000_000]]));
    for topic in ["fast-a", "fast-b"] {
        node.create_topic(topic, 1);
        while reserved_bytes(topic) < 16 * MIB as u64 {
            assert_eq!(produce_to(&mut client, topic, &records)?.0, 0);
        }
    }
    let sum = reserved_bytes("fast");
    assert!(sum <= DISK_BYTES / 20, "{sum} bytes are reserved");

    let body = Body::new().i32(1).string("fast-b").i32(30_000);
    assert!(
        client
            .ask(DELETE_TOPICS, 1, &body)
            .rest()
            .ends_with(&[0, 0])
    );
    reach("the blocks are free", SOON, || {
        let is_renamed = !disk.log_directory().join("fast-b-0").exists();
        (is_renamed && reserved_bytes("fast-b") < MIB as u64).then_some(())
    });
    Ok(())
}

#[test]
fn a_deleted_active_segment_takes_no_more_appends() -> io::Result<()> {
    let places = tempfile::tempdir()?;
    let directories = ["a", "b", "c", "d"].map(|name| places.path().join(name));
    let setup = Setup::new().of(Target::Chiplog).set(
        "log.dirs",
        &directories
            .each_ref()
            .map(|it| it.to_string_lossy())
            .join(","),
    );
    let node = Node::start_with(setup);
    node.create_topic_with("kept", 1, &[("segment.bytes", "1048576")]);
    node.create_topic("file", 1);
    node.create_topic("tree", 1);
    node.create_topic("replaced", 1);
    let (mut client, records) = (node.connect(), batch(&[&vec![7; 600_000]]));
    let mut error_of = |topic| produce_to(&mut client, topic, &records).map(|it| it.0);
    for topic in ["kept", "kept", "file", "tree", "replaced"] {
        assert_eq!(error_of(topic)?, 0);
    }

    let first_segment = format!("{:020}.log", 0);
    fs::remove_file(directories[0].join("kept-0").join(&first_segment))?;
    fs::remove_file(directories[1].join("file-0").join(&first_segment))?;
    fs::remove_dir_all(directories[2].join("tree-0"))?;
    let (replaced, copy) = (
        directories[3].join("replaced-0").join(&first_segment),
        places.path().join("copy"),
    );
    fs::copy(&replaced, &copy)?;
    fs::rename(&copy, &replaced)?;
    for topic in ["file", "tree", "replaced"] {
        let segment = format!("{topic}-0/{first_segment}");
        node.wait_for_line(&[
            "log directory is offline",
            "has deleted the active segment",
            &segment,
        ]);
        assert_ne!(error_of(topic)?, 0, "{topic}");
    }
    assert_eq!(error_of("kept")?, 0, "its deleted segment was closed");
    Ok(())
}

#[test]
fn an_emptied_active_segment_takes_its_directory_offline() -> io::Result<()> {
    let places = tempfile::tempdir()?;
    let directories = ["a", "b"].map(|name| places.path().join(name));
    let names = directories.each_ref().map(|it| it.to_string_lossy());
    let setup = Setup::new()
        .of(Target::Chiplog)
        .set("log.dirs", &names.join(","))
        .set("replica.high.watermark.checkpoint.interval.ms", "100");
    let node = Node::start_with(setup);
    node.create_topic("kept", 1);
    node.create_topic("emptied", 1);
    let (mut client, records) = (node.connect(), batch(&[b"value"]));
    let mut error_of = |topic| produce_to(&mut client, topic, &records).map(|it| it.0);
    assert_eq!((error_of("kept")?, error_of("emptied")?), (0, 0));

    let segment = format!("{:020}.log", 0);
    fs::File::create(directories[1].join("emptied-0").join(&segment))?;
    error_of("emptied")?;
    node.wait_for_line(&[
        "log directory is offline",
        "has cut the active segment",
        &segment,
    ]);
    assert_ne!(error_of("emptied")?, 0);
    assert_eq!(error_of("kept")?, 0);
    Ok(())
}
