//! Shows: data in log directories is never lost or mixed up. A log that cannot be opened is not
//! replaced by an empty one, and the remains of a deleted topic do not affect a new topic with the
//! same name.

use std::fs;
use std::io;
use std::os::unix::fs::symlink;
use std::path::Path;
use std::process::Command;

use chiplog_tests::node::{Node, Setup, Target};
use chiplog_tests::raw::{Body, CREATE_TOPICS, DELETE_TOPICS, batch, produce_to, try_end_offset};
use chiplog_tests::state::{SOON, reach};

const CREATE_PARTITIONS: i16 = 37;
const KAFKA_STORAGE_ERROR: i16 = 56;

fn delete_topic(node: &Node, topic: &str) {
    let body = Body::new().i32(1).string(topic).i32(30_000);
    let mut response = node.connect().ask(DELETE_TOPICS, 1, &body);
    response.i32(); // throttle time
    assert_eq!(
        (response.i32(), response.string().as_deref()),
        (1, Some(topic))
    );
    assert_eq!(response.i16(), 0, "{topic} is deleted");
}

fn add_partition(node: &Node, topic: &str, partitions: i32) {
    let body = Body::new().i32(1).string(topic).i32(partitions).i32(-1);
    let mut response = node
        .connect()
        .ask(CREATE_PARTITIONS, 0, &body.i32(30_000).i8(0));
    response.i32(); // throttle time
    assert_eq!(
        (response.i32(), response.string().as_deref()),
        (1, Some(topic))
    );
    assert_eq!(response.i16(), 0, "{topic} has {partitions} partitions");
}

fn copy_directory(from: &Path, to: &Path) -> io::Result<()> {
    fs::create_dir(to)?;
    for entry in fs::read_dir(from)? {
        let entry = entry?;
        fs::copy(entry.path(), to.join(entry.file_name()))?;
    }
    Ok(())
}

fn strays(directory: &Path, topic: &str) -> io::Result<usize> {
    let mut count = 0;
    for entry in fs::read_dir(directory)? {
        let name = entry?.file_name().into_string().expect("a plain name");
        count += usize::from(name.starts_with(topic) && name.ends_with("-stray"));
    }
    Ok(count)
}

#[test]
fn logs_that_cannot_be_opened_are_not_recreated() -> io::Result<()> {
    if Target::selected() == Target::Kafka {
        return Ok(()); // Kafka takes the whole directory offline, with the metadata.
    }
    let places = [tempfile::tempdir()?, tempfile::tempdir()?];
    let paths = places
        .each_ref()
        .map(|place| place.path().display().to_string());
    let mut node = Node::start_with(Setup::new().set("log.dirs", &paths.join(",")));
    for topic in ["a", "b", "c", "d"] {
        node.create_topic(topic, 1);
        let (error, _) = produce_to(&mut node.connect(), topic, &batch(&[b"acknowledged"]))?;
        assert_eq!(error, 0);
    }
    let within = |place: usize, topic: &str| places[place].path().join(format!("{topic}-0"));
    let (full, victim) = (1, "b");
    assert!(within(full, victim).is_dir(), "directories take turns");
    // A new log would be created in the other directory.
    delete_topic(&node, "a");
    delete_topic(&node, "c");
    node.stop();
    let index = within(full, victim).join("00000000000000000000.index");
    fs::rename(&index, places[full].path().join("index"))?;
    fs::create_dir(&index)?;

    node.start_again();
    let rejected = |node: &Node| produce_to(&mut node.connect(), victim, &batch(&[b"no"]));
    assert_eq!(rejected(&node)?.0, KAFKA_STORAGE_ERROR);
    add_partition(&node, victim, 2);
    assert_eq!(rejected(&node)?.0, KAFKA_STORAGE_ERROR);
    assert!(!within(0, victim).exists(), "there is no second log");
    node.stop();
    let marker = ".kafka_cleanshutdown";
    assert!(places[0].path().join(marker).exists());
    assert!(
        !places[full].path().join(marker).exists(),
        "a log in it was not looked at"
    );

    node.start_again();
    assert_eq!(rejected(&node)?.0, KAFKA_STORAGE_ERROR);
    fs::remove_dir(&index)?;
    fs::rename(places[full].path().join("index"), &index)?;
    let mut client = node.connect();
    let end = reach("the log is opened once it can be", SOON, || {
        try_end_offset(&mut client, victim, 0).ok()
    });
    assert_eq!(end, 1);
    let (error, offset) = produce_to(&mut client, victim, &batch(&[b"on"]))?;
    assert_eq!((error, offset), (0, 1));
    Ok(())
}

#[test]
fn remains_of_deleted_topics_are_set_aside() -> io::Result<()> {
    if Target::selected() == Target::Kafka {
        return Ok(());
    }
    let mut node = Node::start();
    let topic = "x";
    node.create_topic(topic, 1);
    let place = node.log_directory().join("x-0");
    let (error, _) = produce_to(&mut node.connect(), topic, &batch(&[b"old"]))?;
    assert_eq!(error, 0);
    let kept = tempfile::tempdir()?;
    let kept = kept.path().join("kept");
    copy_directory(&place, &kept)?;
    delete_topic(&node, topic);
    node.kill();

    copy_directory(&kept, &place)?;
    node.start_again();
    assert!(!place.exists(), "no topic has this log");
    assert_eq!(strays(&node.log_directory(), topic)?, 1);

    copy_directory(&kept, &place)?;
    node.create_topic(topic, 1);
    assert_eq!(strays(&node.log_directory(), topic)?, 2);
    let (error, offset) = produce_to(&mut node.connect(), topic, &batch(&[b"new"]))?;
    assert_eq!((error, offset), (0, 0), "the new topic begins at 0");

    node.kill();
    fs::rename(&place, node.log_directory().join("aside"))?;
    copy_directory(&kept, &place)?;
    node.start_again();
    assert_eq!(strays(&node.log_directory(), topic)?, 3);
    let (error, offset) = produce_to(&mut node.connect(), topic, &batch(&[b"new"]))?;
    assert_eq!(
        (error, offset),
        (0, 0),
        "the old topic's records do not come back"
    );
    Ok(())
}

#[test]
fn partitions_are_created_when_their_directory_returns() -> io::Result<()> {
    if Target::selected() == Target::Kafka {
        return Ok(());
    }
    let places = tempfile::tempdir()?;
    let [first, second, away] = ["first", "second", "away"].map(|name| places.path().join(name));
    let paths = format!("{},{}", first.display(), second.display());
    let node = Node::start_with(Setup::new().set("log.dirs", &paths));
    node.create_topic("near", 1);
    assert!(first.join("near-0").is_dir());

    fs::rename(&second, &away)?;
    let topic = "far";
    let body = Body::new().i32(1).string(topic).i32(1).i16(1).i32(0);
    let created = body.i32(0).i32(30_000).i8(0);
    node.connect().ask(CREATE_TOPICS, 2, &created);
    let mut client = node.connect();
    let (error, _) = produce_to(&mut client, topic, &batch(&[b"no"]))?;
    assert_eq!(error, KAFKA_STORAGE_ERROR);
    let output = node.output();
    assert!(
        output.contains("could not create the log of a partition"),
        "{output}"
    );

    fs::rename(&away, &second)?;
    let offset = reach("the partition exists", SOON, || {
        let produced = produce_to(&mut client, topic, &batch(&[b"yes"]));
        let (error, offset) = produced.expect("a response");
        (error == 0).then_some(offset)
    });
    assert_eq!(offset, 0);
    assert!(second.join("far-0").is_dir());
    Ok(())
}

#[test]
fn a_partition_in_two_directories_prevents_the_start() -> io::Result<()> {
    let places = tempfile::tempdir()?;
    let [first, second] = ["first", "second"].map(|name| places.path().join(name));
    let setup = || {
        let paths = format!("{},{}", first.display(), second.display());
        Setup::new().set("log.dirs", &paths)
    };
    let mut node = Node::start_with(setup());
    node.create_topic("twice", 1);
    let (error, _) = produce_to(&mut node.connect(), "twice", &batch(&[b"acknowledged"]))?;
    assert_eq!(error, 0);
    node.stop();
    let target = node.target();
    drop(node);
    let [there, elsewhere] = match first.join("twice-0").is_dir() {
        true => [&first, &second],
        false => [&second, &first],
    };
    copy_directory(&there.join("twice-0"), &elsewhere.join("twice-0"))?;
    let Err(rejected) = Node::try_start_with(setup()) else {
        panic!("it serves one of two logs of a partition");
    };
    let output = rejected.output;
    if target == Target::Chiplog {
        for directory in [&first, &second] {
            let path = directory.join("twice-0").display().to_string();
            assert!(output.contains(&path), "{output}");
        }
    }
    fs::remove_dir_all(elsewhere.join("twice-0"))?;
    let node = Node::start_with(setup());
    assert_eq!(try_end_offset(&mut node.connect(), "twice", 0), Ok(1));
    Ok(())
}

#[test]
fn lost_topic_ids_are_restored_from_the_metadata() -> io::Result<()> {
    let mut node = Node::start();
    node.create_topic("lost", 1);
    let path = node.log_directory().join("lost-0/partition.metadata");
    let written = fs::read_to_string(&path)?;
    node.stop();
    fs::remove_file(&path)?;
    node.start_again();
    let again = reach("the id is written again", SOON, || {
        fs::read_to_string(&path).ok()
    });
    assert_eq!(again, written);
    Ok(())
}

/// On NFS and SMB, a node with both kinds of locks would exclude itself.
#[test]
fn log_directories_are_locked_without_flock() -> io::Result<()> {
    let node = Node::start();
    let lock = node.log_directory().join(".lock");
    let taken = Command::new("flock")
        .arg("--nonblock")
        .arg(lock)
        .arg("true")
        .status()?;
    assert!(taken.success(), "the file has a flock");
    Ok(())
}

#[test]
fn deleting_a_topic_deletes_the_files_of_linked_partitions() -> io::Result<()> {
    let setup = Setup::new().set("log.segment.delete.delay.ms", "0");
    let mut node = Node::start_with(setup);
    node.create_topic("linked", 1);
    node.stop();
    let (place, elsewhere) = (node.log_directory().join("linked-0"), tempfile::tempdir()?);
    let files = elsewhere.path().join("files");
    copy_directory(&place, &files)?;
    fs::remove_dir_all(&place)?;
    symlink(&files, &place)?;
    node.start_again();
    delete_topic(&node, "linked");
    let log = files.join("00000000000000000000.log");
    reach("its log is deleted", SOON, || (!log.exists()).then_some(()));
    Ok(())
}
