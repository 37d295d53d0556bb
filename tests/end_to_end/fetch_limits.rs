//! Shows: with any fetch limits, responses never start with an incomplete batch, all records are
//! returned, and all partitions get their turn.
//!
//! With `--nocapture`, the tests print how long partitions waited, which can be compared with Kafka
//! (`CHIPLOG_TEST_TARGET=kafka`).

use chiplog_tests::java::run_client;
use chiplog_tests::node::{Node, Setup};
use chiplog_tests::raw::try_end_offset;
use chiplog_tests::session_reader::{FetchLimits, SessionReader};
use chiplog_tests::state::{SOON, reach};
use chiplog_tests::uneven::{self, LIMITS};
use rdkafka::Offset;
use rdkafka::message::Message;

use crate::librdkafka::{consumer, read_to_ends};

#[test]
fn fetch_sessions_rotate_partitions() {
    for shards in ["1", "3"] {
        let mut node = Node::start_with(Setup::new().set("num.shards", shards));
        let ends = uneven::create(&node, "uneven", uneven::PARTITIONS);
        if shards == "3" {
            // After this, no log has cached records.
            node.stop();
            node.start_again();
            let mut client = node.connect();
            for partition in 0..uneven::PARTITIONS {
                reach("the partition has its leader", SOON, || {
                    try_end_offset(&mut client, "uneven", partition).ok()
                });
            }
        }
        for (max_bytes, partition_max_bytes) in LIMITS {
            let limits = FetchLimits {
                max_bytes,
                partition_max_bytes,
            };
            let course = SessionReader::new(&node, "uneven", ends.len(), limits).read_to(&ends);
            println!("{shards} shards, {limits:?}: {course:?}");
            assert!(course.longest_wait <= ends.len(), "{limits:?}: {course:?}");
        }
    }
}

#[test]
fn java_reads_all_records_at_any_fetch_limit() {
    let node = Node::start();
    let ends = uneven::create(&node, "uneven", uneven::PARTITIONS);
    let words = uneven::arguments(&node, "uneven", &ends);
    let words: Vec<&str> = words.iter().map(String::as_str).collect();
    run_client("UnevenPartitions", &words).succeeded();
}

#[test]
fn librdkafka_reads_all_records_at_any_fetch_limit() {
    let node = Node::start();
    let ends = uneven::create(&node, "uneven", uneven::PARTITIONS);
    for (max_bytes, partition_max_bytes) in LIMITS {
        let settings = [
            // This is the minimum of librdkafka.
            ("message.max.bytes", "1000"),
            ("fetch.max.bytes", &max_bytes.max(1000).to_string()),
            ("fetch.message.max.bytes", &partition_max_bytes.to_string()),
        ];
        let consumer = consumer(&node, &settings);
        let partitions = i32::try_from(ends.len()).expect("few partitions");
        let mut next = vec![0; ends.len()];
        read_to_ends(
            &consumer,
            "uneven",
            partitions,
            Offset::Beginning,
            |message| {
                let partition = usize::try_from(message.partition()).expect("not negative");
                assert_eq!(message.offset(), next[partition], "{settings:?}");
                next[partition] += 1;
            },
        );
        assert_eq!(next, ends, "{settings:?}");
    }
}
