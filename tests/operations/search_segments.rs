//! `dump-log` searches the files of a running node by their indexes, and decodes records with a registry.

use std::process::Command;

use chiplog_tests::batch::{Batch, Record};
use chiplog_tests::command_line::chiplog;
use chiplog_tests::node::Node;
use chiplog_tests::paths::chiplog_command;
use chiplog_tests::raw::{batch, produce_to};
use serde_json::Value;

use crate::schema_registry::{SAMPLES, TestRegistry, produce_samples, sample_schema};

/// Returns the offsets of the matches, and all bytes that the kernel has read for the command.
fn search_and_count(node: &Node, options: &str) -> (Vec<i64>, u64) {
    // The figures of a process include those of its children that have ended.
    let script = format!(
        r#""$0" dump-log --files "$1" --topic t --output json {options} && grep rchar /proc/$$/io"#
    );
    let mut shell = Command::new("sh");
    shell.args(["-c", &script]).arg(chiplog_command());
    let output = shell.arg(node.log_directory()).output().unwrap();
    assert!(output.status.success(), "{output:?}");
    let output = String::from_utf8(output.stdout).unwrap();
    let (records, count) = output.rsplit_once("rchar: ").unwrap();
    let offset = |line| {
        serde_json::from_str::<Value>(line).unwrap()["offset"]
            .as_i64()
            .unwrap()
    };
    (
        records.lines().map(offset).collect(),
        count.trim().parse().unwrap(),
    )
}

#[test]
fn a_search_by_offset_or_time_reads_under_one_percent() {
    const RECORDS: i64 = 80_000;
    const FIRST_MS: i64 = 1_700_000_000_000;
    let mut node = Node::start();
    node.create_topic_with(
        "t",
        1,
        &[("segment.bytes", "30000000"), ("retention.ms", "-1")],
    );
    let (mut client, value) = (node.connect(), [b'x'; 1000]);
    for first in (0..RECORDS).step_by(20) {
        let records = Vec::from_iter((first..first + 20).map(|offset| Record {
            timestamp_ms: FIRST_MS + offset,
            ..Record::now(&value)
        }));
        assert_eq!(
            produce_to(&mut client, "t", &Batch::PLAIN.of(&records))
                .unwrap()
                .0,
            0
        );
    }
    let total = RECORDS as u64 * value.len() as u64;
    let check = |node: &Node| {
        for offset in [7, 44_444, RECORDS - 500] {
            let time = FIRST_MS + offset;
            for options in [
                format!("--from-offset {offset} --to-offset {}", offset + 1),
                format!("--from-time {time} --to-time {}", time + 1),
            ] {
                let (found, bytes) = search_and_count(node, &options);
                assert_eq!(found, [offset, offset + 1], "{options}");
                assert!(bytes < total / 100, "{options} has read {bytes} bytes");
            }
        }
    };
    check(&node);
    node.stop();
    check(&node);
    assert!(search_and_count(&node, "--with-key k").1 > total);
}

#[test]
fn a_record_that_does_not_fit_its_schema_is_found() {
    let mut node = Node::start();
    produce_samples(&node);
    let poisoned = produce_to(
        &mut node.connect(),
        "encoded",
        &batch(&[b"\0\0\0\0\x02\x01"]),
    );
    node.stop();
    let directory = node.log_directory().join("encoded-0");
    let search = |url: &str, option: &str| {
        let files = ["dump-log", "--files", directory.to_str().unwrap()];
        chiplog(
            &[
                &files[..],
                &["--registry-url", url, "--output", "json", option],
            ]
            .concat(),
        )
    };
    let parse = |text: &str| serde_json::from_str::<Value>(text).expect(text);
    let registry = TestRegistry::start("http", sample_schema);
    let all = search(&registry.url, "--threads=2").succeeded();
    let samples = SAMPLES["records"].as_array().unwrap();
    assert_eq!(all.lines().count(), samples.len() + 1);
    for (line, sample) in all.lines().zip(samples) {
        assert_eq!(
            parse(line)["value"],
            parse(sample["json"].as_str().unwrap())
        );
    }
    let found = parse(&search(&registry.url, "--undecodable").succeeded());
    assert_eq!(found["offset"], poisoned.unwrap().1);
    assert!(
        found["valueError"]
            .to_string()
            .contains("as Avro with schema 2"),
        "{found}"
    );

    let broken = TestRegistry::start("http", |_| ("503".into(), String::new()));
    let failed = search(&broken.url, "--undecodable");
    assert!(
        failed.exit == 1 && failed.output.is_empty() && failed.errors.contains("status 503"),
        "{failed:?}"
    );
}
