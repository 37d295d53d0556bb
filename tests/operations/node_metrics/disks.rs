//! Log directories that fill up, fail or stall, and the cleaner.

use std::fs;
use std::os::unix::fs::FileExt;

use chiplog_tests::journal_load::{Load, PARTITIONS, TOPIC, journal_files};
use chiplog_tests::loop_disk::LoopDisk;
use chiplog_tests::node::{Disk, Node, Setup, Target};
use chiplog_tests::raw::{self, PRODUCE, batch, produce_to};
use chiplog_tests::state::{SOON, reach};
use tempfile::TempDir;

use super::{monitored, run, standalone, value, wait_for_more_than, wait_for_values};
use crate::http::HttpTestClient;
use crate::metrics_page::MetricsPage;

const SMALL_SEGMENTS: [(&str, &str); 1] = [("segment.bytes", "10000")];

/// Each batch begins a segment of [`SMALL_SEGMENTS`]. Returns the error code.
fn fill_a_segment(node: &Node, topic: &str) -> i16 {
    produce_to(&mut node.connect(), topic, &batch(&[&[7; 6000]]))
        .unwrap()
        .0
}

#[test]
fn the_space_is_that_of_the_file_system() {
    const BYTES: u64 = 64 << 20;
    let setup = Setup::new()
        .of(Target::Chiplog)
        .on(Disk::Small { bytes: BYTES });
    let node = Node::start_with(monitored(setup));
    let page = reach("the space is measured", SOON, || {
        let page = MetricsPage::of(&node);
        (page.sum("chiplog_log_directory_size_bytes", &[]) > 0.0).then_some(page)
    });
    assert_eq!(
        page.sum("chiplog_log_directory_size_bytes", &[]),
        BYTES as f64
    );
    // The metadata log takes some.
    let free = page.sum("chiplog_log_directory_free_bytes", &[]);
    assert!(0.0 < free && free < BYTES as f64, "{free}");
}

#[test]
fn a_journal_is_counted_while_it_is_used() {
    let node = standalone(&[("num.shards", "1")]);
    node.create_topic(TOPIC, PARTITIONS);
    let figures = || {
        let page = MetricsPage::of(&node);
        ["size_bytes", "used_bytes", "pending_bytes", "entries_total"]
            .map(|it| page.sum(&format!("chiplog_journal_{it}"), &[]) as u64)
    };
    assert_eq!(figures(), [0; 4]);
    let load = Load::start(&node, &node.log_directory());
    let [size, used, pending, entries] = reach("pending bytes", SOON, || {
        Some(figures()).filter(|it| !it.contains(&0))
    });
    let file = journal_files(&node.log_directory()).remove(0);
    // Released markers add single bytes to the file.
    assert_eq!(size >> 20, std::fs::metadata(file).unwrap().len() >> 20);
    assert!(used < size && pending < size);
    load.stop();
    reach("the segments have all batches", SOON, || {
        matches!(figures(), [kept, 0, 0, more] if kept == size && more >= entries).then_some(())
    });
}

#[test]
fn a_node_finds_a_damaged_segment() {
    const DAMAGED: &str = "chiplog_log_directory_damaged_segments";
    let setup = Setup::new()
        .of(Target::Chiplog)
        .set("chiplog.verify.bytes.per.second", "100000");
    let node = Node::start_with(monitored(setup.set("chiplog.verify.interval.ms", "100")));
    node.create_topic_with("t", 1, &SMALL_SEGMENTS);
    assert_eq!([(); 3].map(|()| fill_a_segment(&node, "t")), [0; 3]);
    let sum = |name| MetricsPage::of(&node).sum(name, &[]);
    reach("the segments are read", SOON, || {
        (sum("chiplog_log_directory_verified_bytes_total") > 30_000.0).then_some(())
    });
    assert_eq!(sum(DAMAGED), 0.0);

    let segment = node.log_directory().join("t-0/00000000000000000001.log");
    let segment = fs::File::options().write(true).open(segment).unwrap();
    for (byte, damaged) in [(8, 1.0), (7, 0.0)] {
        segment.write_all_at(&[byte], 3000).unwrap();
        reach("the change is noticed", SOON, || {
            (sum(DAMAGED) == damaged).then_some(())
        });
    }
    node.wait_for_line(&["a segment is damaged", "the CRC is wrong; lost: offset 1"]);
}

#[test]
fn replicas_of_a_failed_directory_are_offline() {
    let places = [(); 2].map(|()| TempDir::new().unwrap());
    let [first, second] = places.each_ref().map(|it| it.path().display().to_string());
    let node = standalone(&[("log.dirs", &format!("{first},{second}"))]);
    let topics = ["a", "b", "c", "d"];
    for topic in topics {
        node.create_topic_with(topic, 1, &SMALL_SEGMENTS);
    }
    let log_of = |topic: &str| places[1].path().join(format!("{topic}-0"));
    let lost: Vec<_> = topics
        .into_iter()
        .filter(|it| log_of(it).exists())
        .collect();
    assert_eq!(fill_a_segment(&node, lost[0]), 0);
    fs::rename(log_of(lost[0]), places[1].path().join("taken away")).unwrap();
    assert_ne!(fill_a_segment(&node, lost[0]), 0);
    let offline = lost.len() as i64;
    let page = wait_for_values(
        &node,
        &[
            ("kafka_log_logmanager_offlinelogdirectorycount", 1),
            (
                &format!("chiplog_log_directory_offline directory={first}"),
                0,
            ),
            (
                &format!("chiplog_log_directory_offline directory={second}"),
                1,
            ),
            ("replicas:partitioncount", 4),
            ("replicas:offlinereplicacount", offline),
            ("replicas:leadercount", 4 - offline),
            ("controller:offlinepartitionscount", offline),
            ("chiplog_cluster_leaderless_partitions", offline),
        ],
    );
    assert_eq!(page.samples("kafka_log_log_size").len(), 4 - lost.len());
}

#[test]
fn a_frozen_disk_delays_no_scrape() {
    let Some(mut disk) = LoopDisk::mount() else {
        return;
    };
    let directory = disk.log_directory().display().to_string();
    let node = standalone(&[("log.dirs", &directory)]);
    node.create_topic("t", 1);
    let sample = format!("chiplog_log_directory_stalled_seconds directory={directory}");
    let (mut client, frozen) = (node.connect(), disk.freeze());
    let sent = client.send(PRODUCE, 7, &raw::produce("t", -1, &batch(&[b"waits"])));
    wait_for_more_than(&node, &sample, 0.2);
    drop(frozen);
    client.receive_response(sent.unwrap()).unwrap();
    wait_for_values(
        &node,
        &[(&sample, 0), ("log:logendoffset topic=t partition=0", 1)],
    );
}

#[test]
fn a_stalled_shard_ends_a_scrape_with_its_name() {
    let Some(mut disk) = LoopDisk::mount() else {
        return;
    };
    // The shard itself then waits for the disk.
    let node = standalone(&[
        ("chiplog.segment.writes", "inline"),
        ("num.shards", "1"),
        ("log.dirs", &disk.log_directory().display().to_string()),
    ]);
    node.create_topic("t", 1);
    assert_eq!(fill_a_segment(&node, "t"), 0);
    let (mut client, frozen) = (node.connect(), disk.freeze());
    let sent = client.send(PRODUCE, 7, &raw::produce("t", -1, &batch(&[b"waits"])));
    let failed = reach("a scrape fails", SOON, || {
        Some(HttpTestClient::of(&node).get("/metrics")).filter(|it| it.status != 200)
    });
    drop(frozen);
    assert!(
        failed
            .text_with_status(503)
            .contains("shard 0 has not responded"),
        "{}",
        failed.text()
    );
    client.receive_response(sent.unwrap()).unwrap();
    node.wait_for_line(&["could not collect metrics"]);
    wait_for_values(&node, &[("log:logendoffset topic=t partition=0", 2)]);
}

#[test]
fn the_cleaner_reports_its_checks_and_the_logs_that_it_gives_up() {
    let node = standalone(&[("log.cleaner.backoff.ms", "50")]);
    let success = "chiplog_cleaner_last_success_timestamp_seconds";
    let first = wait_for_more_than(&node, success, 0.0);
    wait_for_more_than(&node, success, first);

    node.create_topic_with("t", 1, &SMALL_SEGMENTS);
    assert_eq!([(); 3].map(|()| fill_a_segment(&node, "t")), [0; 3]);
    let uncleanable = "chiplog_cleaner_uncleanable_partitions";
    assert_eq!(value(&MetricsPage::of(&node), uncleanable), Some(0.0));
    let segment = node.log_directory().join(format!("t-0/{:020}.log", 0));
    let segment = fs::File::options().write(true).open(segment).unwrap();
    segment.write_all_at(&[0xff; 100], 61).unwrap();
    run(
        &node,
        "configs --alter --topic t --add-config cleanup.policy=compact",
    );
    wait_for_values(&node, &[(uncleanable, 1)]);
}
