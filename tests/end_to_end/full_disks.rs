//! Shows: compaction, moves between log directories and the state of share groups run on a full disk.

use std::io;

use chiplog_tests::ballast::Ballast;
use chiplog_tests::batch::{Batch, Record};
use chiplog_tests::loop_disk::LoopDisk;
use chiplog_tests::node::{Disk, Node, Setup, Target};
use chiplog_tests::raw::produce_to;
use chiplog_tests::share::{self, SharePartition, ShareState};
use chiplog_tests::state::{SOON, reach};
use chiplog_tests::tiered::{EARLIEST, Log, alter, run_with_file};
use rdkafka::Offset;
use rdkafka::message::Message;

use crate::librdkafka::{consumer, read_to_ends};

const SMALL: Disk = Disk::Small { bytes: 64 << 20 };

/// Kafka takes a full log directory offline.
fn setup() -> Setup {
    Setup::new().of(Target::Chiplog)
}

#[test]
fn compaction_passes_over_a_segment_whose_copy_does_not_fit() -> io::Result<()> {
    let node = Node::start_with(setup().set("log.cleaner.backoff.ms", "100").on(SMALL));
    let settings = [
        ("cleanup.policy", "compact"),
        ("segment.bytes", "5100000"),
        ("min.cleanable.dirty.ratio", "1"),
    ];
    node.create_topic_with("t", 1, &settings);
    let (mut client, value) = (node.connect(), vec![7; 500_000]);
    // A segment of different keys, three of one key, and the active one.
    for number in 0..41 {
        let key = [number.min(10)];
        let record = Record {
            key: Some(&key),
            ..Record::now(&value)
        };
        let stored = produce_to(&mut client, "t", &Batch::PLAIN.of(&[record]))?;
        assert_eq!(stored, (0, number.into()));
    }
    Ballast::fill(&node, &node.log_directory());
    alter(&node, "t", "min.cleanable.dirty.ratio=0");
    node.wait_for_line(&["takes records again"]);
    node.wait_for_line(&["compacted a log"]);
    let mut offsets = Vec::new();
    read_to_ends(&consumer(&node, &[]), "t", 1, Offset::Beginning, |it| {
        offsets.push(it.offset())
    });
    assert_eq!(offsets, Vec::from_iter((0..10).chain([39, 40])));
    Ok(())
}

#[test]
fn a_partition_moves_to_another_log_directory() {
    let Some(disk) = LoopDisk::mount() else {
        return;
    };
    let other = disk.other_log_directory().display().to_string();
    let setup = setup().set("log.segment.delete.delay.ms", "100");
    let node = Node::start_with(setup.set("log.dirs", &disk.log_dirs()));
    node.create_topic("t", 2);
    let is_on_disk = |it: &i32| disk.log_directory().join(format!("t-{it}")).exists();
    let partition = (0..2).find(is_on_disk).expect("each directory has one");
    let mut log = Log::new("t", partition);
    log.write_segments(&node, 9);
    Ballast::fill_completely(&node, &disk.log_directory());
    let id = node
        .describe()
        .expect("the node responds")
        .leader("t", partition);
    let plan = format!(
        r#"{{"version":1,"partitions":[{{"topic":"t","partition":{partition},"replicas":[{}],"log_dirs":["{other}"]}}]}}"#,
        id.expect("the node leads")
    );
    run_with_file(
        &node,
        "reassign-partitions --execute --reassignment-json-file",
        &plan,
    )
    .succeeded();
    node.wait_for_line(&["takes records again"]);
    log.write(&node, 1);
    log.assert_complete(&node);
}

#[test]
fn the_state_of_share_groups_is_created_written_and_pruned() {
    let setup = share::unreplicated(share::quick(setup()))
        .with("share.coordinator.state.topic.num.partitions", "1")
        .with("share.coordinator.state.topic.prune.interval.ms", "100");
    let node = Node::start_with(setup.on(SMALL));
    node.create_topic("t", 1);
    Ballast::fill(&node, &node.log_directory());
    let partition = SharePartition::first(&node, "g", "t");
    partition.share_coordinator(&node);
    let state = ShareState(&node, &partition);
    reach("the state is created", SOON, || state.initialize(1, 0).ok());
    assert_eq!(state.initialize(2, 5), Ok(()));
    Log::new("__share_group_state", 0).wait_for_offset(&node, EARLIEST, 1);
    assert_eq!(state.summary().map(|it| it.1), Ok(5));
}
