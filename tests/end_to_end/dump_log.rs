//! Shows: kafka-dump-log reads all files of the data directory and finds no errors after a clean
//! stop and after `kill -9`, with `--verify-index-only`, `--deep-iteration` and
//! `--cluster-metadata-decoder`. `chiplog dump-log` prints the same lines for files of chiplog and
//! of Kafka.

use std::path::{Path, PathBuf};
use std::process::Command;

use chiplog_tests::is_full_check;
use chiplog_tests::java::{Tool, run};
use chiplog_tests::node::{Node, Setup, Target};
use chiplog_tests::paths::chiplog_command;
use chiplog_tests::state::SOON;
use rdkafka::config::ClientConfig;
use rdkafka::message::{Header, OwnedHeaders};
use rdkafka::producer::{BaseProducer, BaseRecord, Producer};

use crate::librdkafka::{Sender, assert_all_delivered};

const CODECS: [&str; 5] = ["none", "gzip", "snappy", "lz4", "zstd"];
const RECORDS: usize = 3_000;

/// Settings for small segments and dense indexes, so that little data creates many files and
/// entries.
const SMALL: [(&str, &str); 2] = [("segment.bytes", "20000"), ("index.interval.bytes", "1024")];

/// The records of each topic where the two tools are compared, which print all of them several times.
fn compared_records() -> usize {
    if is_full_check() {
        RECORDS
    } else {
        RECORDS / 4
    }
}

/// Creates a topic for each codec, with several segments and all kinds of records.
fn fill(node: &Node, records: usize) {
    for codec in CODECS {
        let topic = format!("dump-{codec}");
        node.create_topic_with(&topic, 1, &SMALL);
        write(node, &topic, codec, records);
    }
}

fn write(node: &Node, topic: &str, codec: &str, records: usize) {
    let settings = [("compression.codec", codec), ("batch.num.messages", "50")];
    let idempotent = [("enable.idempotence", "true")];
    let sender = Sender::to(node, &[&settings[..], &idempotent].concat());
    for number in 0..records {
        let value = format!(
            "{{\"number\":{number},\"text\":\"Δ {}\"}}",
            "x".repeat(number % 97)
        );
        let key = format!("key {}", number % 13);
        let mut record = BaseRecord::to(topic).timestamp(1_700_000_000_000 + number as i64 * 7);
        if number % 5 > 0 {
            record = record.key(key.as_bytes());
        }
        if number % 7 > 0 {
            record = record.payload(value.as_bytes());
        }
        if number % 3 == 0 {
            let header = Header {
                key: "number",
                value: Some(&key),
            };
            let null = Header::<&str> {
                key: "null",
                value: None,
            };
            record = record.headers(OwnedHeaders::new().insert(header).insert(null));
        }
        sender.send(record);
    }
    assert_all_delivered(&sender.finish(), records);
}

/// Returns the files with `extension`, without those of the metadata log.
pub fn data_files(node: &Node, extension: &str) -> Vec<PathBuf> {
    let mut files = node.files(extension);
    files.retain(|file| !is_metadata(file));
    files
}

/// Returns the files of the metadata log with `extension`.
pub fn metadata_files(node: &Node, extension: &str) -> Vec<PathBuf> {
    let mut files = node.files(extension);
    files.retain(|file| is_metadata(file));
    files
}

fn is_metadata(file: &Path) -> bool {
    file.parent()
        .is_some_and(|folder| folder.ends_with("__cluster_metadata-0"))
}

fn comma_separated(files: &[PathBuf]) -> String {
    let files: Vec<String> = files
        .iter()
        .map(|file| file.display().to_string())
        .collect();
    files.join(",")
}

/// Runs kafka-dump-log for these files.
pub fn kafka_dump_log(files: &[PathBuf], flags: &[&str]) -> String {
    let files = comma_separated(files);
    run(Tool::DumpLog, &[&["--files", &files], flags].concat()).succeeded()
}

/// Checks that the output has no errors.
pub fn assert_clean(output: &str) {
    let signs = [
        "Found ",
        "Mismatch",
        "ismatches",
        "out of order",
        "invalid",
        "failed",
    ];
    let damage = output.lines().find(|line| {
        // The content of records may contain any words.
        !line.starts_with('|') && signs.iter().any(|sign| line.contains(sign))
    });
    assert_eq!(damage, None, "kafka-dump-log finds no damage");
}

/// Checks all files in the data directory with Kafka's tool.
fn assert_all_files_are_clean(node: &Node, records: usize) {
    let logs = data_files(node, "log");
    assert!(
        logs.len() > 2 * CODECS.len(),
        "several segments in each partition: {logs:?}"
    );
    let dumped = kafka_dump_log(&logs, &["--deep-iteration", "--print-data-log"]);
    assert_clean(&dumped);
    let found = dumped
        .lines()
        .filter(|line| line.starts_with("| offset: "))
        .count();
    assert_eq!(found, records, "kafka-dump-log prints every record");

    for extension in ["index", "timeindex"] {
        let files = data_files(node, extension);
        assert_eq!(files.len(), logs.len(), "one .{extension} for each segment");
        assert_clean(&kafka_dump_log(&files, &["--verify-index-only"]));
        let sane = kafka_dump_log(&files, &["--index-sanity-check"]);
        let passed = sane
            .lines()
            .filter(|line| line.ends_with("passed sanity check."))
            .count();
        assert_eq!(passed, files.len(), "{sane}");
        assert!(
            kafka_dump_log(&files, &[]).contains(":"),
            "there are entries"
        );
    }

    let snapshots = data_files(node, "snapshot");
    assert!(
        !snapshots.is_empty(),
        "a clean stop leaves snapshots of the producers"
    );
    let dumped = kafka_dump_log(&snapshots, &[]);
    assert!(dumped.contains("producerId: "), "{dumped}");

    let logs = metadata_files(node, "log");
    let dumped = kafka_dump_log(&logs, &["--cluster-metadata-decoder"]);
    assert_clean(&dumped);
    for codec in CODECS {
        let topic =
            format!("\"type\":\"TOPIC_RECORD\",\"version\":0,\"data\":{{\"name\":\"dump-{codec}\"");
        assert!(
            dumped.contains(&topic),
            "the metadata log has the topic dump-{codec}: {dumped}"
        );
    }
    for extension in ["index", "timeindex"] {
        let files = metadata_files(node, extension);
        assert_clean(&kafka_dump_log(&files, &["--verify-index-only"]));
    }
}

#[test]
fn kafka_dump_log_reports_no_damage() {
    let mut node = Node::start();
    fill(&node, RECORDS);
    node.stop();
    assert_all_files_are_clean(&node, CODECS.len() * RECORDS);

    node.start_again();
    write(&node, "dump-none", "none", RECORDS);
    node.kill();
    node.start_again();
    write(&node, "dump-zstd", "zstd", RECORDS);
    node.stop();
    assert_all_files_are_clean(&node, (CODECS.len() + 2) * RECORDS);
}

/// Checks that `chiplog dump-log` has the same output and exit code as kafka-dump-log.
fn assert_same_dump(files: &[PathBuf], flags: &[&str]) {
    assert!(!files.is_empty(), "there are files to dump with {flags:?}");
    let files = comma_separated(files);
    let arguments = [&["--files", &files], flags].concat();
    let kafka = run(Tool::DumpLog, &arguments);
    let chiplog = Command::new(chiplog_command())
        .arg("dump-log")
        .args(&arguments)
        .output()
        .expect("the chiplog command can be started");
    let output = String::from_utf8(chiplog.stdout).expect("the output is UTF-8");
    let mut lines = kafka.output.lines().zip(output.lines()).enumerate();
    if let Some((number, (wanted, found))) = lines.find(|(_, (wanted, found))| wanted != found) {
        panic!("dump-log {arguments:?}\nline {number}\nwanted: {wanted}\nfound:  {found}");
    }
    let counts = (kafka.output.lines().count(), output.lines().count());
    assert_eq!(counts.0, counts.1, "lines of dump-log {arguments:?}");
    let errors = String::from_utf8_lossy(&chiplog.stderr);
    assert_eq!(
        chiplog.status.code(),
        Some(kafka.exit),
        "dump-log {arguments:?}: {errors}"
    );
}

/// Compares the two tools for all files of a stopped node.
fn assert_same_dumps(node: &Node) {
    let logs = data_files(node, "log");
    assert_same_dump(&logs, &[]);
    assert_same_dump(&logs, &["--deep-iteration"]);
    assert_same_dump(&logs, &["--print-data-log"]);
    assert_same_dump(&logs, &["--print-data-log", "--skip-record-metadata"]);
    assert_same_dump(&logs[..1], &["--max-bytes", "20000"]);
    for extension in ["index", "timeindex"] {
        let files = data_files(node, extension);
        assert_same_dump(&files, &[]);
        assert_same_dump(&files, &["--verify-index-only"]);
        assert_same_dump(&files, &["--index-sanity-check"]);
        assert_same_dump(&metadata_files(node, extension), &[]);
    }
    assert_same_dump(&data_files(node, "snapshot"), &[]);
    let metadata = metadata_files(node, "log");
    assert_same_dump(&metadata, &[]);
    assert_same_dump(&metadata, &["--cluster-metadata-decoder"]);
    assert_same_dump(
        &metadata,
        &["--cluster-metadata-decoder", "--skip-record-metadata"],
    );
}

#[test]
fn output_for_chiplog_files_matches_kafka() {
    let mut node = Node::start_with(Setup::new().for_kafka_3().of(Target::Chiplog));
    fill(&node, compared_records());
    node.stop();
    assert_same_dumps(&node);

    // After a crash, indexes are not trimmed and snapshots may be missing.
    node.start_again();
    write(&node, "dump-none", "none", compared_records());
    node.kill();
    let logs = data_files(&node, "log");
    assert_same_dump(&logs, &["--deep-iteration"]);
    for extension in ["index", "timeindex"] {
        assert_same_dump(&data_files(&node, extension), &["--index-sanity-check"]);
    }
}

/// Creates a committed and an aborted transaction, for control batches and a transaction index.
fn write_transactions(node: &Node) {
    let producer: BaseProducer = ClientConfig::new()
        .set("bootstrap.servers", node.bootstrap())
        .set("transactional.id", "dump")
        .create()
        .expect("valid settings");
    producer
        .init_transactions(SOON)
        .expect("the coordinator responds");
    for end_of_transaction in [
        BaseProducer::commit_transaction,
        BaseProducer::abort_transaction,
    ] {
        producer
            .begin_transaction()
            .expect("no transaction is open");
        let record = BaseRecord::to("dump-none")
            .key("k")
            .payload("in a transaction");
        producer.send(record).expect("the queue is not full");
        producer.flush(SOON).expect("the message is delivered");
        end_of_transaction(&producer, SOON).expect("the transaction ends");
    }
}

mod long {
    use super::*;

    #[test]
    fn output_for_kafka_files_matches_kafka() {
        let setup = Setup::new()
            .of(Target::Kafka)
            .set("transaction.state.log.replication.factor", "1")
            .set("transaction.state.log.min.isr", "1")
            .set("transaction.state.log.num.partitions", "1");
        let mut node = Node::start_with(setup);
        fill(&node, compared_records());
        write_transactions(&node);
        node.stop();
        assert_same_dumps(&node);
    }
}
