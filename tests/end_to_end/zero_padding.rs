//! Shows: after `kill -9`, zeros follow the records of a log that was flushed in small steps.
//! `chiplog dump-log` and Kafka 3.9.1 ignore them.

use std::fs;
use std::path::Path;
use std::process::Command;

use chiplog_tests::is_full_check;
use chiplog_tests::node::{Node, Setup, Target};
use chiplog_tests::paths::chiplog_command;
use rdkafka::producer::BaseRecord;

use crate::dump_log::{assert_clean, data_files, kafka_dump_log};
use crate::librdkafka::{Sender, assert_all_delivered};

const RECORDS: usize = 300;

/// Sends one record per batch and one batch per request, so that flushes are small.
fn write(node: &Node) {
    let settings = [
        ("batch.num.messages", "1"),
        ("max.in.flight.requests.per.connection", "1"),
    ];
    let sender = Sender::to(node, &settings);
    for number in 0..RECORDS {
        let value = format!("record {number}");
        sender.send(
            BaseRecord::to("t")
                .key("k".as_bytes())
                .payload(value.as_bytes()),
        );
    }
    assert_all_delivered(&sender.finish(), RECORDS);
}

fn dumped(file: &Path) -> String {
    let output = Command::new(chiplog_command())
        .args(["dump-log", "--print-data-log", "--files"])
        .arg(file)
        .output()
        .expect("chiplog can be started");
    assert!(output.status.success(), "{output:?}");
    String::from_utf8(output.stdout).expect("text")
}

fn offsets(dumped: &str) -> usize {
    let lines = dumped.lines();
    lines.filter(|line| line.starts_with("| offset: ")).count()
}

#[test]
fn zero_padding_is_harmless_after_a_kill() {
    let setup = Setup::new().set("node.id", "1").of(Target::Chiplog);
    let mut node = Node::start_with(setup.for_kafka_3());
    node.create_topic_with("t", 1, &[("flush.messages", "1")]);
    write(&node);
    node.kill();

    let files = data_files(&node, "log");
    let file = files.first().expect("one segment");
    let left = fs::read(file).expect("it is readable");
    let zeroes = left.iter().rev().take_while(|byte| **byte == 0).count();
    assert!(zeroes > 500, "{zeroes} zeroes at the end");
    assert_eq!(offsets(&dumped(file)), RECORDS, "{}", dumped(file));

    // The check's second run, with epoll, leaves the same bytes for Kafka.
    match is_full_check() || std::env::var_os("CHIPLOG_IO").is_none() {
        true => node.start_again_as(Target::Kafka),
        false => node.start_again(),
    }
    node.stop();
    let by_kafka = kafka_dump_log(&files, &["--print-data-log"]);
    assert_clean(&by_kafka);
    assert_eq!(offsets(&by_kafka), RECORDS);

    node.start_again_as(Target::Chiplog);
    write(&node);
    node.stop();
    let by_chiplog = kafka_dump_log(&files, &["--print-data-log"]);
    assert_clean(&by_chiplog);
    assert_eq!(offsets(&by_chiplog), 2 * RECORDS);
}
