//! Interrupted moves are completed or undone at the next start, by chiplog and by Kafka.

use std::collections::BTreeMap;
use std::fs;
use std::io;

use chiplog_tests::is_full_check;
use chiplog_tests::java::{Tool, run};
use chiplog_tests::node::{Node, Setup, Target};
use chiplog_tests::raw::{Body, LIST_OFFSETS, batch, produce_to, try_end_offset};
use chiplog_tests::state::{SOON, reach};

use super::{
    alter, assert_in_order, directories_of, directory, elsewhere, node, places, send, throttle,
    wait_until_in,
};
use crate::librdkafka::{Sender, assert_all_delivered};

const DELETE_RECORDS: i16 = 21;

/// Creates the state after a crash between the two renames of a move.
#[test]
fn an_interrupted_rename_is_completed_at_start() -> io::Result<()> {
    if Target::selected() == Target::Kafka {
        return Ok(());
    }
    let mut node = node();
    node.create_topic("t", 1);
    let to = elsewhere(&node, "t");
    let (from, _) = places(&node, "t");
    let (error, _) = produce_to(&mut node.connect(), "t", &batch(&[b"acknowledged"]))?;
    assert_eq!(error, 0);
    assert_eq!(alter(&node, to, "t"), 0);
    wait_until_in(&node, to, "t");
    node.kill();
    let digits = "0".repeat(32);
    let [there, here] = [to, &from].map(|name| directory(&node, name));
    let future = there.join(format!("t-0.{digits}-future"));
    fs::rename(there.join("t-0"), &future)?;
    node.start_again();
    assert_eq!(places(&node, "t"), (to.to_owned(), None));
    assert_eq!(try_end_offset(&mut node.connect(), "t", 0), Ok(1));
    node.stop();

    // A copy in a directory that was never assigned to the log is set aside, and a new log is
    // created.
    fs::rename(there.join("t-0"), here.join(format!("t-0.{digits}-future")))?;
    for entry in fs::read_dir(&here)? {
        let path = entry?.path();
        if path.display().to_string().ends_with("-delete") {
            fs::remove_dir_all(path)?;
        }
    }
    node.start_again();
    assert_eq!(try_end_offset(&mut node.connect(), "t", 0), Ok(0));
    let kinds = directories_of(&node, "t");
    assert!(kinds.contains(&format!("{from}/stray")), "{kinds:?}");
    Ok(())
}

/// DeleteRecords may set the log start offset within a batch, which only a checkpoint records.
#[test]
fn deleted_records_stay_deleted_after_a_move_and_a_kill() -> io::Result<()> {
    if Target::selected() == Target::Kafka {
        return Ok(()); // Kafka writes only the checkpoint of the old directory.
    }
    let settings = Setup::new()
        .set("log.dirs", "data,more,most")
        .set("replica.high.watermark.checkpoint.interval.ms", "3600000");
    let mut node = Node::start_with(settings);
    node.create_topic("t", 1);
    let records: [&[u8]; 10] = [b"record"; 10];
    let (error, _) = produce_to(&mut node.connect(), "t", &batch(&records))?;
    assert_eq!(error, 0);
    let body = Body::new().i32(1).string("t").i32(1).i32(0).i64(4);
    let mut response = node.connect().ask(DELETE_RECORDS, 1, &body.i32(30_000));
    let _ = (
        response.i32(),
        response.i32(),
        response.string(),
        response.i32(),
    );
    assert_eq!((response.i32(), response.i64(), response.i16()), (0, 4, 0));
    for _ in 0..2 {
        let to = elsewhere(&node, "t");
        assert_eq!(alter(&node, to, "t"), 0);
        wait_until_in(&node, to, "t");
        node.kill();
        node.start_again();
        assert_eq!(places(&node, "t"), (to.to_owned(), None));
        assert_eq!(start_offset(&node, "t"), 4);
        assert_eq!(try_end_offset(&mut node.connect(), "t", 0), Ok(10));
    }
    Ok(())
}

fn start_offset(node: &Node, topic: &str) -> i64 {
    const EARLIEST: i64 = -2;
    let body = Body::new().i32(-1).i32(1).string(topic).i32(1).i32(0);
    let mut response = node.connect().ask(LIST_OFFSETS, 1, &body.i64(EARLIEST));
    let _ = (response.i32(), response.string(), response.i32());
    assert_eq!((response.i32(), response.i16()), (0, 0));
    response.i64(); // timestamp
    response.i64()
}

/// Checks that the last change of the partition in the metadata assigns its replica to a directory.
fn assert_directory_is_recorded(node: &Node, name: &str) {
    let said = recorded_directories(node, "PARTITION_CHANGE_RECORD");
    let (_, last) = said.last().expect("there is one");
    assert_eq!(*last, directory_id(node, name));
}

fn directory_id(node: &Node, name: &str) -> String {
    let identity = fs::read_to_string(directory(node, name).join("meta.properties"));
    let identity = identity.expect("it exists");
    let mut lines = identity.lines();
    let id = lines.find_map(|line| line.strip_prefix("directory.id="));
    id.expect("an id").to_owned()
}

/// Returns the directories and partitions in all metadata records of this type, in order.
fn recorded_directories(node: &Node, kind: &str) -> Vec<(u64, String)> {
    let log = "__cluster_metadata-0/00000000000000000000.log";
    let path = directory(node, "data").join(log).display().to_string();
    let words = ["--cluster-metadata-decoder", "--files", &path];
    let printed = run(Tool::DumpLog, &words).succeeded();
    let lines = printed.lines().filter_map(|line| {
        let (_, payload) = line.split_once("payload: ")?;
        let record: serde_json::Value = serde_json::from_str(payload).expect("JSON");
        (record["type"] == kind).then_some(record)
    });
    let said = lines.filter_map(|record| {
        let data = &record["data"];
        let directory = data["directories"].as_array()?[0].as_str()?.to_owned();
        Some((data["partitionId"].as_u64().expect("a number"), directory))
    });
    said.collect()
}

/// Returns the ids of the directories of the partitions of `t`.
fn places_of(node: &Node, partitions: u64) -> BTreeMap<u64, String> {
    let place = |partition| {
        let is_there = |name: &&str| {
            directory(node, name)
                .join(format!("t-{partition}"))
                .exists()
        };
        let name = ["data", "more", "most"].into_iter().find(is_there);
        (
            partition,
            directory_id(node, name.expect("it is somewhere")),
        )
    };
    (0..partitions).map(place).collect()
}

/// Returns the latest directory of each partition in the metadata, and the number of changes.
fn recorded(node: &Node) -> (BTreeMap<u64, String>, usize) {
    let changes = recorded_directories(node, "PARTITION_CHANGE_RECORD");
    let count = changes.len();
    let begun = recorded_directories(node, "PARTITION_RECORD");
    (begun.into_iter().chain(changes).collect(), count)
}

#[test]
fn the_metadata_records_the_directory_of_each_log() -> io::Result<()> {
    let settings = Setup::new()
        .set("log.dirs", "data,more,most")
        .set("node.id", "1");
    let mut node = Node::start_with(settings.for_kafka_3());
    node.create_topic("t", 6);
    if node.target() == Target::Chiplog {
        node.stop();
    } else {
        reach("the directories are recorded", SOON, || {
            (recorded(&node).1 == 6).then_some(())
        });
        node.stop();
    }
    assert_eq!(recorded(&node), (places_of(&node, 6), 6));

    let find = |name: &str| (0..6).find(|n| directory(&node, name).join(format!("t-{n}")).exists());
    let moved = find("more").expect("one exists");
    let log = |name: &str| directory(&node, name).join(format!("t-{moved}"));
    fs::rename(log("more"), log("most"))?;
    node.start_again();
    if node.target() == Target::Kafka {
        reach("the directories are recorded", SOON, || {
            (recorded(&node).1 == 7).then_some(())
        });
    }
    node.stop();
    let said = (places_of(&node, 6), 7);
    assert_eq!(recorded(&node), said);
    if Target::selected() == Target::Chiplog && is_full_check() {
        node.start_again_as(Target::Kafka);
        node.create_topic("later", 1);
        reach("Kafka records its own directories", SOON, || {
            (recorded(&node).1 == 8).then_some(())
        });
        node.stop();
        assert_eq!(
            recorded(&node).1,
            8,
            "the directories of our logs are already recorded"
        );
    }
    Ok(())
}

mod long {
    use super::*;

    /// Starts a node with log directories that Kafka can use.
    #[test]
    fn kafka_opens_moved_logs() {
        if Target::selected() == Target::Kafka {
            return;
        }
        let settings = Setup::new()
            .set("log.dirs", "data,more")
            .set("node.id", "1");
        let mut node = Node::start_with(settings.for_kafka_3());
        node.create_topic("swapped", 1);
        let sender = Sender::to(&node, &[("enable.idempotence", "true")]);
        (0..1_000).for_each(|number| send(&sender, "swapped", number));
        assert_all_delivered(&sender.finish(), 1_000);
        let (from, _) = places(&node, "swapped");
        let to = if from == "data" { "more" } else { "data" };
        assert_eq!(alter(&node, to, "swapped"), 0);
        wait_until_in(&node, to, "swapped");
        assert_directory_is_recorded(&node, to);
        node.stop();
        node.start_again_as(Target::Kafka);
        assert_eq!(places(&node, "swapped"), (to.to_owned(), None));
        assert_in_order(&node, "swapped", 1_000);
        let second = Sender::to(&node, &[("enable.idempotence", "true")]);
        // Each broker may copy 1 MiB before a throttle applies, and that must not complete the move.
        (1_000..8_000).for_each(|number| send(&second, "swapped", number));
        assert_all_delivered(&second.finish(), 7_000);
        assert_eq!(alter(&node, &from, "swapped"), 0);
        wait_until_in(&node, &from, "swapped");
        throttle(&node, Some(1));
        assert_eq!(alter(&node, to, "swapped"), 0);
        assert_eq!(
            places(&node, "swapped"),
            (from.clone(), Some(to.to_owned()))
        );
        node.stop();
        node.start_again_as(Target::Chiplog);
        assert_in_order(&node, "swapped", 8_000);
        assert_eq!(places(&node, "swapped"), (from, Some(to.to_owned())));
        throttle(&node, None);
        wait_until_in(&node, to, "swapped");
        assert_in_order(&node, "swapped", 8_000);
    }
}
