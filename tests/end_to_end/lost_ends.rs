//! Shows: the only copy of a partition gives out no offset twice after damage, unless the operator accepts the loss.

use std::fs;
use std::path::{Path, PathBuf};

use chiplog_tests::cluster::stored_batches;
use chiplog_tests::command_line::chiplog;
use chiplog_tests::java::{self, Tool};
use chiplog_tests::journal_load::{Load, PARTITIONS, TOPIC, journal_files};
use chiplog_tests::loop_disk::LoopDisk;
use chiplog_tests::node::{Node, Setup, Target};
use chiplog_tests::raw::{batch, batch_by, produce_to, try_end_offset};
use chiplog_tests::state::{SOON, reach};
use rdkafka::producer::Producer;

use crate::librdkafka::consumer;
use crate::transactions::{initialised, seen, send};

const OUT_OF_ORDER_SEQUENCE_NUMBER: i16 = 45;
const PRODUCER: i64 = 7;

#[test]
fn records_behind_an_invalid_batch_are_kept_and_their_offsets_skipped() {
    let mut node = with_skipped_offsets(setup());
    let aside = log(&node).join("set-aside");
    let kept = fs::read_dir(aside).unwrap().next().unwrap().unwrap().path();
    let files = kept.to_str().unwrap();
    let dump = chiplog(&[
        "dump-log",
        "--files",
        files,
        "--print-data-log",
        "--read-past-damage",
    ]);
    assert!(dump.output.contains("payload: 9"), "{dump:?}");
    assert!(node.stop().success());
    chiplog(&["segments", "verify", log(&node).to_str().unwrap()]).succeeded();
}

#[test]
fn a_log_that_was_stopped_continues_after_its_removed_files() {
    let mut node = written(setup());
    assert!(node.stop().success());
    fs::remove_file(segment(&node)).unwrap();
    node.start_again();
    assert_eq!(produce(&node, "new"), (0, 10));
    assert!(node.stop().success());
    fs::remove_dir_all(log(&node)).unwrap();
    node.start_again();
    assert_eq!(produce(&node, "newer"), (0, 11));
    assert_eq!(read(&node), ["newer"]);
}

#[test]
fn removing_an_offline_log_stops_no_other() {
    let mut node = written(setup());
    node.create_topic("last", 1);
    wait_for_checkpoint(&node.log_directory());
    node.kill();
    fs::write(segment(&node), "").unwrap();
    node.start_again();
    fs::remove_dir_all(log(&node)).unwrap();
    // The removals are examined in their order, and only the first that matters is reported.
    fs::remove_dir_all(node.log_directory().join("last-0")).unwrap();
    node.wait_for_line(&["has deleted the active segment", "last-0"]);
}

#[test]
fn a_log_below_its_checkpoint_is_offline_until_the_loss_is_accepted() {
    let mut node = written(setup());
    node.create_topic("other", 1);
    wait_for_checkpoint(&node.log_directory());
    node.kill();
    fs::write(segment(&node), stored_batches(&log(&node))[..2].concat()).unwrap();
    let path = log(&node).display().to_string();
    for _ in 0..2 {
        node.start_again();
        assert_ne!(produce(&node, "refused").0, 0);
        assert_eq!(try_end_offset(&mut node.connect(), "other", 0), Ok(0));
        assert!(node.stop().success());
    }
    node.wait_for_line(&[&format!(
        "`chiplog segments repair {path} --accept-loss --execute`"
    )]);
    assert_eq!(chiplog(&["segments", "repair", &path, "--execute"]).exit, 2);
    accept_loss(&path);
    node.start_again();
    assert_eq!(produce(&node, "new"), (0, 10));
    assert_eq!(read(&node), ["0", "1", "new"]);
}

#[test]
fn a_power_loss_needs_no_operator() {
    let Some(mut disk) = LoopDisk::mount() else {
        return;
    };
    let mut node = written(setup().set("log.dirs", disk.log_directory().to_str().unwrap()));
    wait_for_checkpoint(&disk.log_directory());
    disk.sync();
    disk.lose_power();
    node.kill();
    disk.mount_again();
    // The kernel may have written the records, so the test removes them.
    fs::write(disk.log_directory().join("t-0").join(SEGMENT), "").unwrap();
    node.start_again();
    assert_eq!(produce(&node, "new"), (0, 10));
}

#[test]
fn the_partitions_of_a_damaged_journal_are_offline_until_the_loss_is_accepted() {
    let mut node = Node::start_with(setup().set("num.shards", "1"));
    node.create_topic(TOPIC, PARTITIONS);
    let directory = node.log_directory();
    let load = Load::start(&node, &directory);
    node.kill();
    load.stop();
    let journal = fs::File::options()
        .write(true)
        .open(&journal_files(&directory)[0]);
    journal.unwrap().set_len(4096).unwrap();
    let online = |node: &Node| {
        let mut client = node.connect();
        (0..PARTITIONS)
            .filter(|it| try_end_offset(&mut client, TOPIC, *it).is_ok())
            .count()
    };
    node.start_again();
    assert_eq!(online(&node), 0);
    assert!(node.stop().success());
    accept_loss(directory.to_str().unwrap());
    node.start_again();
    assert_eq!(online(&node), PARTITIONS as usize);
}

#[test]
fn a_repair_asks_about_a_transaction_whose_marker_and_index_entry_are_lost() {
    let mut node = Node::start_with(setup());
    node.create_topic("t", 1);
    let producer = initialised(&node, "id");
    for (value, batches) in [("aborted", 2), ("committed", 4)] {
        producer.begin_transaction().unwrap();
        send(&producer, "t", 0, value);
        producer.flush(SOON).unwrap();
        match value {
            "aborted" => producer.abort_transaction(SOON).unwrap(),
            _ => producer.commit_transaction(SOON).unwrap(),
        }
        reach("the marker is written", SOON, || {
            (try_end_offset(&mut node.connect(), "t", 0) == Ok(batches)).then_some(())
        });
    }
    drop(producer);
    assert!(node.stop().success());
    damage_batch(&node, 1);
    fs::remove_file(segment(&node).with_extension("txnindex")).unwrap();
    let path = log(&node).display().to_string();
    let repair = |more: &[&str]| {
        chiplog(
            &[
                &["segments", "repair", &path, "--accept-loss", "--execute"],
                more,
            ]
            .concat(),
        )
    };
    let refused = repair(&[]);
    let asks = [
        "at offset 0 may have been aborted",
        "--in-doubt",
        "Nothing was changed",
    ];
    assert!(
        refused.exit == 2 && asks.iter().all(|it| refused.output.contains(it)),
        "{refused:?}"
    );
    for (wrong, error) in [
        ("2=abort", "no records in doubt begin at offset 2"),
        ("0=abort,0=commit", "two decisions"),
        ("commit", "expected OFFSET=commit"),
    ] {
        let refused = repair(&["--in-doubt", wrong]);
        assert!(
            refused.exit != 0 && refused.errors.contains(error),
            "{refused:?}"
        );
    }
    repair(&["--in-doubt", "0=abort"]).succeeded();
    node.start_again();
    assert_eq!(read(&node), ["committed"]);
}

mod long {
    use super::*;

    #[test]
    fn kafka_recovers_and_serves_a_log_with_skipped_offsets() {
        let mut node = with_skipped_offsets(setup().for_kafka_3());
        node.kill();
        node.start_again_as(Target::Kafka);
        let arguments = format!(
            "--bootstrap-server {} --topic t --partition 0 --offset 0 --timeout-ms 60000 --max-messages 3",
            node.bootstrap()
        );
        let printed = java::run(Tool::ConsoleConsumer, &Vec::from_iter(arguments.split(' ')));
        assert_eq!(printed.succeeded(), "0\n1\nnew\n");
        assert_eq!(produce(&node, "newer"), (0, 11));
    }
}

const SEGMENT: &str = "00000000000000000000.log";

fn setup() -> Setup {
    crate::transactions::setup()
        .of(Target::Chiplog)
        .set("node.id", "1")
        // A recovery checks only the records that are not synced.
        .set("chiplog.durable.acks", "false")
        .set("replica.high.watermark.checkpoint.interval.ms", "100")
}

/// An idempotent producer has written the values 0 to 9.
fn written(setup: Setup) -> Node {
    let node = Node::start_with(setup);
    node.create_topic("t", 1);
    for n in 0..10 {
        assert_eq!(produce_by(&node, 0, n, &n.to_string()), (0, n.into()));
    }
    node
}

/// The offsets 2 to 9 are skipped, and 10 has the value "new".
fn with_skipped_offsets(setup: Setup) -> Node {
    let mut node = written(setup);
    node.kill();
    damage_batch(&node, 2);
    node.start_again();
    assert_eq!(try_end_offset(&mut node.connect(), "t", 0), Ok(10));
    assert_eq!(read(&node), ["0", "1"]);
    // The producer learns of the loss, and continues with its next epoch.
    assert_eq!(
        produce_by(&node, 0, 10, "new").0,
        OUT_OF_ORDER_SEQUENCE_NUMBER
    );
    assert_eq!(produce_by(&node, 1, 0, "new"), (0, 10));
    assert_eq!(read(&node), ["0", "1", "new"]);
    node
}

fn damage_batch(node: &Node, index: usize) {
    let mut batches = stored_batches(&log(node));
    batches[index][65] ^= 1;
    fs::write(segment(node), batches.concat()).unwrap();
}

fn wait_for_checkpoint(log_directory: &Path) {
    let file = log_directory.join("replication-offset-checkpoint");
    reach("the high watermark is in the checkpoint", SOON, || {
        let text = fs::read_to_string(&file).ok()?;
        text.contains("\nt 0 10\n").then_some(())
    });
}

fn accept_loss(path: &str) {
    chiplog(&["segments", "repair", path, "--accept-loss", "--execute"]).succeeded();
}

fn produce(node: &Node, value: &str) -> (i16, i64) {
    produce_to(&mut node.connect(), "t", &batch(&[value.as_bytes()])).unwrap()
}

fn produce_by(node: &Node, epoch: i16, sequence: i32, value: &str) -> (i16, i64) {
    let records = batch_by(PRODUCER, epoch, sequence, &[value.as_bytes()]);
    produce_to(&mut node.connect(), "t", &records).unwrap()
}

fn read(node: &Node) -> Vec<String> {
    let consumer = consumer(node, &[("isolation.level", "read_committed")]);
    seen(&consumer, "t", 1).remove(0)
}

fn log(node: &Node) -> PathBuf {
    node.log_directory().join("t-0")
}

fn segment(node: &Node) -> PathBuf {
    log(node).join(SEGMENT)
}
