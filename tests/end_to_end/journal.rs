//! Shows: what a journal has acknowledged survives kills, power losses and full disks, and no other broker starts without it.

mod coordinators;
mod direct;
mod shards;

use std::fs;
use std::path::Path;

use chiplog_tests::ballast::Ballast;
use chiplog_tests::command_line::chiplog;
use chiplog_tests::fetched::{Isolation, fetch_partition};
use chiplog_tests::journal_load::{Load, PARTITIONS, SMALL, Shape, TOPIC, journal_files};
use chiplog_tests::loop_disk::LoopDisk;
use chiplog_tests::node::{KafkaRelease, Node, Setup, Target};
use chiplog_tests::raw::{PRODUCE, batch, produce, produce_to, try_end_offset};
use chiplog_tests::state::{SOON, reach};
use test_rng::Rng;

const KAFKA_STORAGE_ERROR: i16 = 56;
const DISK_BYTES: u64 = 2 << 30;
/// Segments roll during most loads.
const WRITTEN: &[(&str, &str)] = &[("segment.bytes", "1500000")];
const SYNCED: &[(&str, &str)] = &[WRITTEN[0], ("flush.messages", "1")];

#[test]
fn a_kill_loses_nothing_with_another_number_of_shards() {
    kills(2);
}

#[test]
fn a_power_loss_costs_only_records_without_a_flush() {
    assert!(power_losses("ext4", Syncs::ByDefault, 1).is_none_or(|lost| lost == 0));
    assert!(power_losses("ext4", Syncs::ByTopic, 1).is_none_or(|lost| lost == 0));
    assert!(power_losses("ext4", Syncs::Never, 1).is_none_or(|lost| lost > 0));
}

#[test]
fn kafka_starts_only_after_the_replay() {
    assert_refused_until_replay(setup().for_kafka_3(), Target::Kafka);
}

#[test]
fn a_journal_keeps_kafka_from_the_other_directories_too() {
    let mut node = Node::start_with(setup().for_kafka_3());
    node.create_topic("first", PARTITIONS);
    assert!(node.stop().success());
    // The new directory has fewer partitions, and so gets all new ones.
    let (first, second) = (
        node.log_directory(),
        node.log_directory().with_file_name("second"),
    );
    let both = format!("{},{}", first.display(), second.display());
    node.start_again_with("log.dirs", &both);
    node.create_topic(TOPIC, PARTITIONS);
    let load = Load::start(&node, &second);
    node.kill();
    let acknowledged = load.stop();
    assert!(journal_files(&first).is_empty());
    node.select(Target::Kafka);
    node.try_start_again().expect_err("Kafka refuses the node");
    chiplog(&["segments", "replay", &both]).succeeded();
    node.start_again();
    assert_eq!(acknowledged.count_lost(&node), 0);
}

#[test]
fn a_replay_reads_its_journal_in_parts() {
    let mut node = start(setup(), SYNCED);
    let without_replay = node.peak_bytes();
    let load = Load::start(&node, &node.log_directory());
    node.kill();
    load.stop();
    node.start_again();
    node.wait_for_line(&["bytes of batches"]);
    let more = node.peak_bytes().saturating_sub(without_replay);
    assert!(
        more < 24 << 20,
        "a journal of at least 64 MiB has taken {more} bytes"
    );
}

#[test]
fn an_overlay_of_two_file_systems_gets_a_journal() {
    if !rustix::process::geteuid().is_root() {
        return test_support::skip("mounting an overlay needs root");
    }
    let mount = "mkdir lower upper work && mount -t tmpfs none lower && \
                 mount -t overlay -o lowerdir=lower,upperdir=upper,workdir=work,xino=off none data && exec \"$@\"";
    let node = start(
        setup().through(&["unshare", "--mount", "sh", "-c", mount, "sh"]),
        &[],
    );
    let upper = node.log_directory().with_file_name("upper");
    assert_eq!(Load::start(&node, &upper).stop().count_lost(&node), 0);
}

#[test]
fn a_synced_write_that_waits_for_the_device_delays_no_other_topic() {
    const WAITING: &str = "waiting";
    let Some(mut device) = LoopDisk::mount_of("ext4", 2 * DISK_BYTES) else {
        return;
    };
    // The journal of ext4 would make all writes wait sooner or later.
    let disk = device.mount_inner("ext2", DISK_BYTES).unwrap();
    let node = start(on(&disk).set("num.shards", "1"), &[]);
    node.create_topic_with(WAITING, PARTITIONS, &SYNCED[1..]);
    let waiting = Load::start_on(WAITING, &node, &disk.log_directory());
    let running = Load::start(&node, &disk.log_directory());
    for _ in 0..10 {
        waiting.wait_for_requests(3);
        let _stalled = device.freeze();
        running.wait_for_requests(5);
    }
    for acknowledged in [waiting, running].map(Load::stop) {
        assert_eq!(acknowledged.count_lost(&node), 0);
    }
}

#[test]
fn acks_1_waits_for_no_sync_on_a_partition_that_has_had_acks_all() {
    const SYNCED_BEFORE: &str = "synced-before";
    let Some(mut device) = LoopDisk::mount_of("ext4", 2 * DISK_BYTES) else {
        return;
    };
    let disk = device.mount_inner("ext2", DISK_BYTES).unwrap();
    let node = start(with_defaults_on(&disk), &[]);
    node.create_topic(SYNCED_BEFORE, PARTITIONS);
    // The partition can change to the journal of this load.
    Load::start_with(Shape { acks: 1, ..SMALL }, &node, &disk.log_directory()).stop();
    Load::start_on(SYNCED_BEFORE, &node, &disk.log_directory()).stop();
    let (mut client, _stalled) = (node.connect(), device.freeze());
    let before = try_end_offset(&mut client, SYNCED_BEFORE, 0).unwrap();
    for _ in 0..3 {
        client.ask(
            PRODUCE,
            3,
            &produce(SYNCED_BEFORE, 1, &batch(&[b"unsynced"])),
        );
    }
    assert_eq!(
        try_end_offset(&mut client, SYNCED_BEFORE, 0),
        Ok(before + 3)
    );
}

#[test]
fn the_replay_command_gives_up_no_missing_journal_by_itself() {
    let mut node = start(setup(), WRITTEN);
    let directory = node.log_directory();
    let load = Load::start(&node, &directory);
    node.kill();
    let acknowledged = load.stop();
    let journal = journal_files(&directory).remove(0);
    let away = journal.with_file_name("away");
    fs::rename(&journal, &away).unwrap();
    let refused = chiplog(&["segments", "replay", directory.to_str().unwrap()]);
    assert!(refused.errors.contains("--accept-missing"), "{refused:?}");
    let verified = chiplog(&["segments", "verify", directory.to_str().unwrap()]);
    assert!(verified.output.contains("More may be lost"), "{verified:?}");
    fs::rename(away, journal).unwrap();
    node.start_again();
    assert_eq!(acknowledged.count_lost(&node), 0);
}

#[test]
fn a_clean_stop_leaves_no_journal() {
    let mut node = start(setup(), WRITTEN);
    let directory = node.log_directory();
    let identity = || fs::read_to_string(directory.join("meta.properties")).unwrap();
    let before = identity();
    assert!(journal_files(&directory).is_empty());
    let load = Load::start(&node, &directory);
    assert!(identity().contains("version=1+chiplog-journal-1"));
    assert!(node.stop().success());
    let acknowledged = load.stop();
    assert_eq!((journal_files(&directory), identity()), (vec![], before));
    assert!(journal_files(&directory.join(format!("{TOPIC}-0"))).is_empty());
    node.start_again();
    assert_eq!(acknowledged.count_lost(&node), 0);
}

#[test]
fn a_running_node_gives_up_a_journal_that_was_deleted() {
    assert_given_up_after(|journal| fs::remove_file(journal).unwrap());
}

#[test]
fn a_running_node_gives_up_a_journal_that_was_replaced() {
    assert_given_up_after(|journal| {
        let copy = journal.with_file_name("copy");
        fs::copy(journal, &copy).unwrap();
        fs::rename(copy, journal).unwrap();
    });
}

fn assert_given_up_after(act: fn(&Path)) {
    let mut node = start(setup().set("num.shards", "1"), WRITTEN);
    let load = Load::start(&node, &node.log_directory());
    act(&journal_files(&node.log_directory())[0]);
    node.wait_for_line(&["removed a journal"]);
    load.wait_for_requests(5);
    node.kill();
    let acknowledged = load.stop();
    node.start_again();
    assert_eq!(acknowledged.count_lost(&node), 0);
}

#[test]
fn a_full_disk_gets_the_acknowledged_records() {
    let Some(disk) = LoopDisk::mount_of("ext4", DISK_BYTES) else {
        return;
    };
    let (mut node, directory) = (start(on(&disk), WRITTEN), disk.log_directory());
    let load = Load::start(&node, &directory);
    let _ballast = Ballast::fill_completely(&node, &directory);
    let acknowledged = load.stop();
    let refused = produce_to(&mut node.connect(), TOPIC, &batch(&[b"new"]));
    assert_eq!(refused.unwrap().0, KAFKA_STORAGE_ERROR);
    reach("no journal", SOON, || {
        journal_files(&directory).is_empty().then_some(())
    });
    node.kill();
    node.start_again();
    assert_eq!(acknowledged.count_lost(&node), 0);
}

#[test]
fn acknowledged_records_are_read_while_their_disk_is_frozen() {
    let Some(mut disk) = LoopDisk::mount_of("ext4", DISK_BYTES) else {
        return;
    };
    let node = start(on(&disk), &[]);
    let (load, mut client) = (Load::start(&node, &disk.log_directory()), node.connect());
    let frozen = disk.freeze();
    for partition in 0..PARTITIONS {
        for offset in [
            0,
            try_end_offset(&mut client, TOPIC, partition).unwrap() - 1,
        ] {
            let read = fetch_partition(
                &mut client,
                (TOPIC, partition),
                offset,
                Isolation::ReadUncommitted,
                50 << 20,
            );
            assert_eq!(read.records[..8], offset.to_be_bytes());
        }
    }
    drop(frozen);
    assert_eq!(load.stop().count_lost(&node), 0);
}

#[test]
fn a_frozen_disk_stalls_no_journal_of_another() {
    const STALLED: &str = "stalled";
    let Some(mut disk) = LoopDisk::mount_of("ext4", DISK_BYTES) else {
        return;
    };
    let (frozen, other) = (disk.log_directory(), disk.other_log_directory());
    let one_disk = setup().set("log.dirs", other.to_str().unwrap());
    let mut node = start(one_disk.set("num.shards", "1"), WRITTEN);
    assert!(node.stop().success());
    // The new directory has fewer partitions, and so gets all new ones.
    let both = format!("{},{}", other.display(), frozen.display());
    node.start_again_with("log.dirs", &both);
    node.create_topic(STALLED, PARTITIONS);
    let stalled = Load::start_on(STALLED, &node, &frozen);
    let running = Load::start(&node, &other);
    let freeze = disk.freeze();
    // More than a journal holds.
    running.wait_for_requests(1200);
    drop(freeze);
    for acknowledged in [stalled, running].map(Load::stop) {
        assert_eq!(acknowledged.count_lost(&node), 0);
    }
}

#[test]
fn tools_name_a_journal_until_its_replay() {
    let mut node = start(setup(), &[]);
    let directory = node.log_directory();
    let partition = directory.join(format!("{TOPIC}-0"));
    let segment = partition.join("00000000000000000000.log");
    let [all, partition, segment] =
        [&directory, &partition, &segment].map(|it| it.to_str().unwrap());
    let name_a_journal = |commands: &[&[&str]]| {
        Vec::from_iter(commands.iter().map(|command| {
            let run = chiplog(command);
            let errors = run.errors.clone();
            (run.succeeded() + &errors).contains("`chiplog segments replay`")
        }))
    };
    let commands: [&[&str]; 3] = [
        &["segments", "verify", all],
        &["segments", "compare", partition, partition],
        &["dump-log", "--files", segment],
    ];
    let load = Load::start(&node, &directory);
    assert_eq!(name_a_journal(&commands[..1]), [true]);
    node.kill();
    load.stop();
    assert_eq!(name_a_journal(&commands), [true; 3]);
    chiplog(&["segments", "replay", all]).succeeded();
    assert_eq!(name_a_journal(&commands), [false; 3]);
}

mod long {
    use super::*;

    #[test]
    fn many_kills_lose_nothing() {
        kills(200);
    }

    #[test]
    fn many_power_losses_of_ext4_lose_no_flushed_record() {
        assert!(power_losses("ext4", Syncs::ByDefault, 100).is_none_or(|lost| lost == 0));
    }

    #[test]
    fn many_power_losses_of_xfs_lose_no_flushed_record() {
        assert!(power_losses("xfs", Syncs::ByDefault, 100).is_none_or(|lost| lost == 0));
        assert!(power_losses("xfs", Syncs::Never, 1).is_none_or(|lost| lost > 0));
    }

    #[test]
    fn kafka_4_starts_only_after_the_replay() {
        let setup = crate::segments::kafka_4()
            .of(Target::Chiplog)
            .more_properties("num.shards=2\n");
        assert_refused_until_replay(setup, Target::KafkaController(KafkaRelease::V4_4));
    }
}

fn kills(rounds: u64) {
    let mut node = start(setup(), WRITTEN);
    for round in 0..rounds {
        let load = Load::start(&node, &node.log_directory());
        load.wait_for_requests(Rng::scrambled(round).below(600));
        node.kill();
        let acknowledged = load.stop();
        node.start_again_with("num.shards", &(1 + round % 3).to_string());
        assert_eq!(acknowledged.count_lost(&node), 0, "round {round}");
        create_again(&node, WRITTEN);
    }
    assert_eq!(
        node.output().matches("bytes of batches").count() as u64,
        rounds
    );
    assert!(!node.output().contains("lost here"));
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Syncs {
    Never,
    /// With `flush.messages=1`.
    ByTopic,
    /// For acks=all.
    ByDefault,
}

/// Returns the number of acknowledged records that were lost; `None` if the test is skipped.
fn power_losses(file_system: &str, syncs: Syncs, rounds: u64) -> Option<usize> {
    let mut disk = LoopDisk::mount_of(file_system, DISK_BYTES)?;
    let (setup, settings) = match syncs {
        Syncs::Never => (on(&disk), WRITTEN),
        Syncs::ByTopic => (on(&disk), SYNCED),
        Syncs::ByDefault => (with_defaults_on(&disk), WRITTEN),
    };
    let (mut node, mut lost) = (start(setup, settings), 0);
    for round in 0..rounds {
        let load = Load::start(&node, &disk.log_directory());
        load.wait_for_requests(Rng::scrambled(round).below(600));
        disk.lose_power();
        node.kill();
        let acknowledged = load.stop();
        disk.mount_again();
        node.start_again();
        lost += acknowledged.count_lost(&node);
        create_again(&node, settings);
    }
    let replays = node.output().matches("bytes of batches").count();
    assert!(
        syncs == Syncs::Never
            || (replays as u64, node.output().contains("lost here")) == (rounds, false)
    );
    println!("{file_system} with {syncs:?}: {rounds} power losses cost {lost} records");
    Some(lost)
}

fn assert_refused_until_replay(setup: Setup, kafka: Target) {
    let mut node = start(setup, WRITTEN);
    let load = Load::start(&node, &node.log_directory());
    node.kill();
    let acknowledged = load.stop();
    let logs = |node: &Node| {
        Vec::from_iter(
            node.files("log")
                .into_iter()
                .map(|it| (fs::read(&it).unwrap(), it)),
        )
    };
    let before = logs(&node);
    node.select(kafka);
    let refused = node
        .try_start_again()
        .expect_err("Kafka refuses the directory");
    assert!(
        refused.output.contains("chiplog-journal-1"),
        "{}",
        refused.output
    );
    assert!(logs(&node) == before);
    chiplog(&["segments", "replay", node.log_directory().to_str().unwrap()]).succeeded();
    node.start_again();
    assert_eq!(acknowledged.count_lost(&node), 0);
}

/// The load has acks=all, so its topic's settings choose the kind of journal.
fn setup() -> Setup {
    with_defaults().set("chiplog.durable.acks", "false")
}

fn with_defaults_on(disk: &LoopDisk) -> Setup {
    with_defaults().set("log.dirs", disk.log_directory().to_str().unwrap())
}

fn with_defaults() -> Setup {
    Setup::new()
        .of(Target::Chiplog)
        .set("node.id", "1")
        .set("num.shards", "2")
}

fn on(disk: &LoopDisk) -> Setup {
    setup().set("log.dirs", disk.log_directory().to_str().unwrap())
}

fn start(setup: Setup, settings: &[(&str, &str)]) -> Node {
    let node = Node::start_with(setup);
    node.create_topic_with(TOPIC, PARTITIONS, settings);
    node
}

fn create_again(node: &Node, settings: &[(&str, &str)]) {
    chiplog(&[
        "topics",
        "--bootstrap-server",
        &node.bootstrap(),
        "--delete",
        "--topic",
        TOPIC,
    ])
    .succeeded();
    node.create_topic_with(TOPIC, PARTITIONS, settings);
}
