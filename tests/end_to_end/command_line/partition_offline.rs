//! Shows: with one of three partitions offline, chiplog's tools process the others and name the
//! missing one. `--timeout-ms` limits all waits of `console-consumer`.

use std::fs;
use std::time::{Duration, Instant};

use chiplog_tests::command_line::{chiplog, chiplog_with_input};
use chiplog_tests::java::ToolOutput;
use chiplog_tests::node::{Node, Setup, Target};
use chiplog_tests::state::{SOON, reach_sparingly};

use crate::disk_failures::produce_until_rejected;

const LINES: usize = 60;

fn run(node: &Node, tool: &str, arguments: &[&str]) -> ToolOutput {
    let bootstrap = node.bootstrap();
    chiplog(&[&[tool, "--bootstrap-server", &bootstrap], arguments].concat())
}

/// Takes the log directory offline that has partition 1 of "words" but not the committed offsets.
fn take_partition_1_offline(node: &Node, places: &[tempfile::TempDir; 3]) {
    node.create_topic_with("victim", 1, &[("segment.bytes", "200000")]);
    let has = |name: &str| {
        places
            .iter()
            .position(|place| place.path().join(name).is_dir())
    };
    assert_eq!(
        has("victim-0"),
        has("words-1"),
        "new partitions go where the fewest are"
    );
    assert_ne!(has("__consumer_offsets-0"), has("words-1"));
    let place = places[has("victim-0").expect("it was created")].path();
    fs::remove_dir_all(place.join("victim-0")).expect("the directory can be removed");
    produce_until_rejected(node, "victim");
    reach_sparingly("the partition has no leader", SOON, || {
        let described = run(node, "topics", &["--describe", "--topic", "words"]).succeeded();
        described
            .contains("Partition: 1\tLeader: none")
            .then_some(())
    });
}

#[test]
fn tools_serve_the_partitions_that_have_a_leader() {
    if Target::selected() == Target::Kafka {
        // The process of a combined Kafka node ends if the directory with the metadata fails.
        return;
    }
    let places = [(); 3].map(|()| tempfile::tempdir().expect("a directory can be made"));
    let paths = places
        .each_ref()
        .map(|place| place.path().display().to_string());
    let setup = Setup::new()
        .set("log.dirs", &paths.join(","))
        // With two shards, the order in which directories are chosen would vary.
        .set("num.shards", "1")
        .set("offsets.topic.num.partitions", "1")
        .set("group.initial.rebalance.delay.ms", "0");
    let node = Node::start_with(setup);
    node.create_topic("words", 3);
    let input: String = (0..LINES)
        .map(|number| format!("{number}:value {number}\n"))
        .collect();
    let bootstrap = node.bootstrap();
    let to = [
        "console-producer",
        "--bootstrap-server",
        &bootstrap,
        "--topic",
        "words",
    ];
    let keys = [
        "--property",
        "parse.key=true",
        "--property",
        "key.separator=:",
    ];
    chiplog_with_input(&[&to[..], &keys].concat(), input.as_bytes()).succeeded();
    let of_words = ["--topic", "words"];
    let ends = run(&node, "get-offsets", &of_words).succeeded();
    let end_of_1 = ends.lines().find_map(|line| line.strip_prefix("words:1:"));
    let end_of_1: usize = end_of_1.expect("a line").parse().expect("an offset");
    let sound = (LINES - end_of_1).to_string();
    let in_group = ["--topic", "words", "--group", "readers", "--from-beginning"];
    let all = LINES.to_string();
    run(
        &node,
        "console-consumer",
        &[&in_group[..], &["--max-messages", &all]].concat(),
    )
    .succeeded();

    take_partition_1_offline(&node, &places);

    let missing = |run: &ToolOutput| assert!(run.errors.contains("words-1"), "{run:?}");
    let consume = [
        "--topic",
        "words",
        "--from-beginning",
        "--timeout-ms",
        "20000",
    ];
    let read = run(
        &node,
        "console-consumer",
        &[&consume[..], &["--max-messages", &sound]].concat(),
    );
    assert_eq!(read.clone().succeeded().lines().count().to_string(), sound);
    let late = [
        "--topic",
        "words",
        "--partition",
        "1",
        "--timeout-ms",
        "1000",
    ];
    missing(&run(&node, "console-consumer", &late));

    let unkeyed = chiplog_with_input(&to, "a\nb\nc\n".as_bytes());
    assert_eq!(
        (unkeyed.exit, unkeyed.errors.as_str()),
        (0, ""),
        "records without key avoid it"
    );

    let hurried = tempfile::NamedTempFile::new().expect("a file can be made");
    fs::write(hurried.path(), "default.api.timeout.ms=1000\n").expect("writable");
    let hurried = ["--command-config", hurried.path().to_str().expect("UTF-8")];
    let ends = run(&node, "get-offsets", &[&of_words[..], &hurried].concat());
    missing(&ends);
    assert_eq!((ends.exit, ends.output.lines().count()), (1, 2));

    let in_time = ["--group", "readers", "--timeout", "1000"];
    let described = run(
        &node,
        "consumer-groups",
        &[&["--describe"], &in_time[..]].concat(),
    );
    missing(&described);
    let rows = described
        .output
        .lines()
        .filter(|line| line.starts_with("readers "));
    assert_eq!(rows.count(), 3, "{described:?}");

    let to_start = [
        "--reset-offsets",
        "--to-earliest",
        "--topic",
        "words",
        "--execute",
    ];
    let reset = run(
        &node,
        "consumer-groups",
        &[&to_start[..], &in_time].concat(),
    );
    missing(&reset);
    assert_eq!(reset.output.matches(" words ").count(), 2, "{reset:?}");

    let plan = tempfile::NamedTempFile::new().expect("a file can be made");
    let before_1 = |partition| format!(r#"{{"topic":"words","partition":{partition},"offset":1}}"#);
    let wanted = [0, 1, 2].map(before_1).join(",");
    fs::write(
        plan.path(),
        format!(r#"{{"partitions":[{wanted}],"version":1}}"#),
    )
    .expect("writable");
    let plan = ["--offset-json-file", plan.path().to_str().expect("UTF-8")];
    let deleted = run(&node, "delete-records", &[&plan[..], &hurried].concat());
    assert_eq!(deleted.exit, 1);
    let deleted = deleted.output;
    assert_eq!(deleted.matches("low_watermark: 1").count(), 2, "{deleted}");
    assert!(deleted.contains("partition: words-1\terror: "), "{deleted}");
}

#[test]
fn timeouts_name_missing_partitions() {
    let node = Node::start();
    node.create_topic("words", 1);
    let begin = Instant::now();
    let late = [
        "--topic",
        "words",
        "--partition",
        "5",
        "--timeout-ms",
        "1500",
    ];
    let ended = run(&node, "console-consumer", &late);
    assert!(
        begin.elapsed() < Duration::from_secs(30),
        "{:?}",
        begin.elapsed()
    );
    assert!(ended.errors.contains("words-5"), "{ended:?}");
    assert!(
        ended.errors.contains("Processed a total of 0 messages"),
        "{ended:?}"
    );
    assert_eq!((ended.exit, ended.output.as_str()), (0, ""));
}
