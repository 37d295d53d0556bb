//! Shows: what older releases of clients write with each of their codecs has the same batch headers
//! and offsets by time in chiplog as in Kafka, and retention keeps the same records.
//!
//! The programs in `releases/` take the bootstrap server, a prefix, a list of codecs, and a list of
//! timestamps for each batch. They write all batches with each codec to the topic that is named by
//! the prefix and the codec. A batch has 90 kB, which is more than a block of snappy or lz4.

mod observe;

use std::collections::BTreeMap;
use std::process::Command;

use chiplog_tests::batch::{Batch, Record};
use chiplog_tests::node::{Node, Setup, Target};
use chiplog_tests::paths::tests_directory;
use chiplog_tests::raw::produce_to;

use crate::program::{Program, fetched};
use observe::Log;

/// In the order of their numbers.
const CODECS: &[&str] = &["none", "gzip", "snappy", "lz4", "zstd"];
const MINUTE_MS: i64 = 60_000;
const SEGMENT_MS: i64 = 300 * MINUTE_MS;
const RETENTION_MS: i64 = 60 * MINUTE_MS;

/// The age of a log's first record, whose header is right. A segment with no timestamp at all would
/// be kept by the time of its file.
const FIRST_AGE_MINUTES: i64 = 720;
/// The ages of the clients' records. The second batch begins a segment, which is kept only for the
/// record in the middle of the third.
const AGES_MINUTES: [[i64; 5]; 4] = [
    [665, 664, 663, 662, 661],
    [180, 181, 182, 183, 184],
    [120, 125, 10, 110, 115],
    [240, 240, 240, 240, 240],
];
const SECOND_SEGMENT_OFFSET: i64 = 6;

struct Client {
    prefix: String,
    command: Command,
    codecs: &'static [&'static str],
}

#[test]
fn older_clients_write_the_same_logs_as_at_kafka() {
    let now_ms = Record::now(b"").timestamp_ms;
    let chiplog = logs_at(Target::Chiplog, now_ms);
    let mut different = Vec::new();
    for (topic, expected) in logs_at(Target::Kafka, now_ms) {
        assert_eq!(expected.kept_from, SECOND_SEGMENT_OFFSET, "{topic}");
        let found = &chiplog[&topic];
        if *found != expected {
            eprintln!("{topic}\n  Kafka:   {expected:?}\n  chiplog: {found:?}");
            different.push(topic);
        }
    }
    assert!(different.is_empty(), "these logs differ: {different:?}");
}

/// Lets all clients write to one new node, and returns the log of each topic.
fn logs_at(target: Target, now_ms: i64) -> BTreeMap<String, Log> {
    let node = Node::start_with(
        Setup::new()
            .of(target)
            .set("log.roll.ms", &SEGMENT_MS.to_string())
            .set("log.retention.check.interval.ms", "50")
            .set("log.initial.task.delay.ms", "0"),
    );
    let mut connection = node.connect();
    let first = Batch::PLAIN.of(&[Record {
        timestamp_ms: now_ms - FIRST_AGE_MINUTES * MINUTE_MS,
        ..Record::now(b"first")
    }]);
    let times = AGES_MINUTES.map(|batch| batch.map(|age| now_ms - age * MINUTE_MS));
    let mut logs = BTreeMap::new();
    for mut client in ["2020", "2023"].into_iter().flat_map(clients_of) {
        let topic_of = |codec| format!("{}{codec}", client.prefix);
        let topics: Vec<_> = client.codecs.iter().map(topic_of).collect();
        for topic in &topics {
            node.create_topic(topic, 1);
            assert_eq!(produce_to(&mut connection, topic, &first).unwrap(), (0, 0));
        }
        let words = [node.bootstrap(), client.prefix, client.codecs.join(",")];
        let batches = times.map(|batch| batch.map(|ms| ms.to_string()).join(","));
        Program::run(client.command.args(words).args(batches));
        for (codec, topic) in (0..).zip(topics) {
            let log = Log::observe(&mut connection, &topic, times.as_flattened(), RETENTION_MS);
            // Some clients silently leave a batch uncompressed, and some do not report a refusal.
            let written = log.headers[1..].iter();
            let written: Vec<_> = written.map(|it| (it["attributes"], it["count"])).collect();
            assert_eq!(written, [(codec, 5); 4], "{topic} at {target:?}");
            logs.insert(topic, log);
        }
    }
    logs
}

/// The clients whose versions the folder `releases/{year}` selects.
fn clients_of(year: &str) -> [Client; 6] {
    let downloaded = |path| fetched(&format!("releases/{year}/{path}"));
    let client = |name: &str, command| Client {
        prefix: format!("{name}-{year}-"),
        command,
        codecs: match (name, year) {
            ("kafka-python", "2020") => &CODECS[..4],
            _ => CODECS,
        },
    };
    let go = |name| {
        let mut command = Command::new(downloaded("go/produce"));
        command.arg(name);
        client(name, command)
    };
    let mut kafka_python = script("python3", "produce_kafka_python.py");
    kafka_python.env("PYTHONPATH", downloaded("python/site"));
    let mut librdkafka = script("python3", "produce_librdkafka.py");
    librdkafka.arg(downloaded("librdkafka/site"));
    let mut kafkajs = script("node", "produce_kafkajs.js");
    kafkajs.env("NODE_PATH", downloaded("node/node_modules"));
    [
        go("sarama"),
        go("kafka-go-writer"),
        go("kafka-go-conn"),
        client("kafka-python", kafka_python),
        client("kafkajs", kafkajs),
        client("librdkafka", librdkafka),
    ]
}

fn script(interpreter: &str, name: &str) -> Command {
    let mut command = Command::new(interpreter);
    command.arg(tests_directory().join("clients/releases").join(name));
    command
}
