//! What the commands that read the store alone say about objects that are gone, and about what only looks so.

use chiplog_tests::batch::{Batch, Record};
use chiplog_tests::java::ToolOutput;
use chiplog_tests::node::Node;
use chiplog_tests::state::{SOON, reach};
use chiplog_tests::tiered::{self, Fault, Log, SUFFIXES, Store};

use crate::repair;
use crate::tools::{assert_prints, offline};

const VERIFY: &str = "segments verify t";
const SOUND: &str = "No damage found";

#[track_caller]
fn assert_reports(output: &ToolOutput, exit: i32, part: &str) {
    assert!(
        output.exit == exit && output.errors.contains(part),
        "{output:?}"
    );
}

/// Runs `check` while the segment with this number lacks these objects.
fn without(store: &Store, segment: usize, suffixes: &[&str], check: impl FnOnce()) {
    let keys = suffixes
        .iter()
        .map(|it| store.keys_of("t", it).remove(segment));
    let objects = Vec::from_iter(keys.map(|key| (store.read(&key), key)));
    objects.iter().for_each(|(_, key)| store.remove(key));
    check();
    objects
        .iter()
        .for_each(|(bytes, key)| store.write(key, bytes));
}

#[test]
fn a_segment_or_a_manifest_that_is_gone_is_reported() {
    let store = Store::directory();
    let node = tiered::node(&store);
    Log::create(&node, "t").tier(&node, 3);
    drop(node);
    let (run, logs) = (
        |command: &str| offline(&store, command),
        store.keys_of("t", ".log"),
    );
    for gone in [&SUFFIXES[..], &[".rsm-manifest"], &[".log"]] {
        without(&store, 1, gone, || {
            let lost = "lost: offsets 100 to 199";
            assert_prints(
                &run(VERIFY),
                2,
                &["segments: 2", lost, "lost offsets: 100."],
            );
            let dump = run("dump-log --files t");
            assert_prints(&dump, 1, &["baseOffset: 295 "]);
            assert_reports(&dump, 1, lost);
            assert_reports(&run("dump-log --read-past-damage --files t"), 2, lost);
            assert_prints(&run(&format!("segments verify {}", logs[2])), 0, &[SOUND]);
        });
    }
    for end in [0, 2] {
        without(&store, end, &[".rsm-manifest"], || {
            assert_reports(&run(VERIFY), 1, "rsm-manifest is missing");
            assert_reports(&run("dump-log --files t"), 1, "rsm-manifest is missing");
            assert_reports(&run("tiered list --topic t"), 0, "lack an object: 1");
        });
        without(&store, end, &[".indexes"], || {
            assert_prints(
                &run(VERIFY),
                2,
                &[".indexes is missing", "lost offsets: 100."],
            );
        });
        without(&store, end, &SUFFIXES, || {
            assert_prints(&run(VERIFY), 0, &["oldest or the newest segments"]);
        });
    }

    // A failed upload that was repeated, and one in progress.
    let (folder, id) = (
        logs[0].rsplit_once('/').unwrap().0,
        "b3RoZXItb3RoZXItb3RoZQ",
    );
    for (start, suffix) in [(100, "log"), (100, "indexes"), (300, "log")] {
        store.write(&format!("{folder}/{start:020}-{id}.{suffix}"), b"x");
    }
    assert_prints(&run(VERIFY), 0, &["NOTE", SOUND]);
    assert_prints(&run("dump-log --files t"), 0, &["baseOffset: 295 "]);
    assert_prints(
        &run("segments verify u t"),
        1,
        &["segments: 3", "Not verified"],
    );
}

#[test]
fn segments_that_retention_deletes_meanwhile_are_no_damage() {
    let store = Store::s3();
    let node = tiered::node(&store);
    let mut log = Log::create(&node, "t");
    log.tier(&node, 2);
    store.proxy().fail(|it| {
        let is_read = it.method == "GET" && it.target.ends_with(".log");
        is_read.then_some(Fault::Stall)
    });
    std::thread::scope(|scope| {
        let verified = scope.spawn(|| offline(&store, VERIFY));
        store.wait_until_stalled();
        log.delete_records(&node, 100);
        store.wait_for_segments("t", 100..200);
        store.proxy().repair();
        assert_prints(&verified.join().unwrap(), 0, &["segments: 1", SOUND]);
    });
}

#[test]
fn the_gaps_of_a_topic_that_was_compacted_are_no_damage() {
    let store = Store::directory();
    let mut node = Node::start_with(tiered::setup(&store).with("log.cleaner.backoff.ms", "50"));
    let settings = [
        ("cleanup.policy", "compact"),
        ("segment.bytes", "1048576"),
        ("min.cleanable.dirty.ratio", "0"),
    ];
    node.create_topic_with("t", 1, &settings);
    // Of each segment's ten batches, the cleaner removes the first two and the last two.
    let (log, mut client, value) = (Log::new("t", 0), node.connect(), vec![0; 100_000]);
    for number in 0..41 {
        let key = [if (2..8).contains(&(number % 10)) {
            number
        } else {
            0
        }];
        let record = Record {
            key: Some(&key),
            ..Record::now(&value)
        };
        log.send(&mut client, &Batch::PLAIN.of(&[record]), None);
    }
    let cleaned = node.log_directory().join("cleaner-offset-checkpoint");
    reach("the log is compacted", SOON, || {
        std::fs::read_to_string(&cleaned)
            .ok()?
            .contains("t 0 40")
            .then_some(())
    });
    tiered::alter(
        &node,
        "t",
        "cleanup.policy=delete,remote.storage.enable=true",
    );
    log.wait_for_offset(&node, tiered::LATEST_TIERED, 39);
    assert_prints(&offline(&store, VERIFY), 0, &["batches: 25,", SOUND]);

    // A repair does not take those gaps for lost records either.
    node.stop();
    let segment = repair::segment(&node, 0);
    let original = repair::zero(&segment, 0..usize::MAX);
    let repaired = offline(&store, &format!("{} --execute", repair::command(&node)));
    assert_prints(&repaired, 0, &["Take offsets 0 to "]);
    assert!(std::fs::read(&segment).unwrap().len() >= original.len());
}
