//! Tests of workload files, their errors and the options that change them.

use std::fs;

use clap::Parser;
use tempfile::TempDir;

use super::*;
use crate::clock::Nanos;
use crate::driver::{BenchGroupRead, BenchRecordKeys, BenchRecordValues};

const ORDERS: &str = r#"description = "Bestellungen, größere"
duration = "1.5 s"
warmup = "100ms"
backlog = "1MiB"

[topics]
count = 2
partitions = 6
config = { retention.ms = 60_000, "segment.bytes" = "1048576" }

[records]
payload_file = 'data\values.txt'
keys = "random"

[producers]
rate = 1_000
compression = "zstd"

[transactions]

[[groups]]
members = 3

[[groups]]
read = "catch-up"
"#;

#[derive(Parser)]
struct WorkloadAdjustmentsParser {
    #[command(flatten)]
    adjustments: BenchWorkloadAdjustments,
}

fn adjustments(options: &str) -> BenchWorkloadAdjustments {
    let words = ["run"].into_iter().chain(options.split_whitespace());
    let parsed = WorkloadAdjustmentsParser::try_parse_from(words);
    parsed.unwrap().adjustments
}

/// Loads `w.toml` beside `data/values.txt`. Errors lack the directory.
fn load_with(toml: &[u8], values: &[u8], options: &str) -> Result<BenchWorkload, String> {
    let directory = TempDir::new().unwrap();
    fs::create_dir(directory.path().join("data")).unwrap();
    fs::write(directory.path().join("data/values.txt"), values).unwrap();
    let path = directory.path().join("w.toml");
    fs::write(&path, toml).unwrap();
    let loaded = BenchWorkload::load(path.to_str().unwrap(), &adjustments(options));
    loaded.map_err(|error| error.replace(&format!("{}/", directory.path().display()), ""))
}

fn load(toml: &str) -> Result<BenchWorkload, String> {
    load_with(toml.as_bytes(), b"one\n\ntwo\n", "")
}

/// Each case is a file with `|` for its line breaks, and the start of its error.
fn assert_errors(cases: &[(&str, &str)]) {
    let wrong = cases.iter().filter_map(|(toml, expected)| {
        let error = load(&toml.replace('|', "\n")).err().unwrap_or_default();
        (!error.starts_with(&format!("w.toml:{expected}"))).then(|| format!("{toml}: {error}"))
    });
    assert_eq!(wrong.collect::<Vec<_>>().join("\n"), "");
}

#[test]
fn a_file_becomes_a_plan() {
    let BenchWorkload {
        name, topics, plan, ..
    } = load(ORDERS).unwrap();
    assert_eq!((&*name, topics.count, topics.partitions), ("w", 2, 6));
    let config = topics.config.iter().map(|(k, v)| format!("{k}={v}"));
    let config: Vec<String> = config.collect();
    assert_eq!(config, ["retention.ms=60000", "segment.bytes=1048576"]);
    assert_eq!(plan.duration, Some(Nanos(1_500_000_000)));
    assert_eq!(plan.backlog_bytes, 1 << 20);
    assert!(matches!(&plan.values, BenchRecordValues::Listed(it) if **it == [b"one", b"two"]));
    assert_eq!(plan.keys, BenchRecordKeys::Random(10_000));
    assert_eq!(plan.producers.rate, BenchProducerRate::Fixed(1000));
    assert!(plan.producers.transactions.is_some() && plan.groups[0].is_read_committed);
    let groups: Vec<_> = plan.groups.iter().map(|it| (it.members, it.read)).collect();
    let (tail, catch_up) = (BenchGroupRead::Tail, BenchGroupRead::CatchUp);
    assert_eq!(groups, [(3, tail), (1, catch_up)]);
}

#[test]
fn files_saved_by_windows_give_the_same_workload() {
    let windows = |text: &str| format!("\u{feff}{}", text.replace('\n', "\r\n"));
    let utf16 = |text: &str| -> Vec<u8> {
        let text = windows(text);
        text.encode_utf16().flat_map(u16::to_le_bytes).collect()
    };
    let (clean, values) = (format!("{:?}", load(ORDERS).unwrap()), "one\ntwo");
    for (toml, values) in [
        (windows(ORDERS).into_bytes(), windows(values).into_bytes()),
        (utf16(ORDERS), utf16(values)),
    ] {
        let loaded = load_with(&toml, &values, "").unwrap();
        assert_eq!(format!("{loaded:?}"), clean);
    }
    let error = load_with(&utf16("\n\nwarmup = 3\n"), b"", "").unwrap_err();
    assert!(error.starts_with("w.toml:3: warmup must be"), "{error}");
}

#[test]
fn unknown_keys_get_a_suggestion() {
    let meant =
        |line, key, meant| format!("{line}: {key} is not a known key; did you mean {meant}?");
    assert_errors(&[
        ("|duraton = \"1s\"", &meant(2, "duraton", "duration")),
        ("[producer]|rate = 1", &meant(1, "producer", "producers")),
        ("|[[group]]", &meant(2, "group", "groups")),
        ("rate = 5", &meant(1, "rate", "producers.rate")),
        (
            "[producers]|linger_ms = 1",
            &meant(2, "producers.linger_ms", "producers.linger"),
        ),
        (
            "[topics]|backlog = 1",
            &meant(2, "topics.backlog", "backlog"),
        ),
        (
            "[[groups]]|[[groups]]|Member = 1",
            &meant(3, "groups.2.Member", "groups.2.members"),
        ),
        ("zz = 1|aa = 1", "1: zz is not a known key"),
        (
            "\"groups.#.read\" = 1",
            "1: groups.#.read is not a known key",
        ),
    ]);
}

#[test]
fn keys_must_fit_the_protocol_of_their_group() {
    assert_errors(&[
        (
            "[[groups]]|reject_every = 5",
            "2: groups.1.reject_every needs protocol",
        ),
        (
            "[[groups]]|protocol = 'share'|commit_interval = '1s'",
            "3: groups.1.commit_interval cannot be used",
        ),
        (
            "[[groups]]|protocol = 'share'|isolation_level = 'read_committed'",
            "3: groups.1.isolation_level must be",
        ),
    ]);
}

#[test]
fn wrong_values_are_refused_with_their_line() {
    assert_errors(&[
        ("|[topics", "2: "),
        ("warmup = \"1s\"|warmup = \"2s\"", "2: duplicate key"),
        ("|duration = 5s", "2: "),
        ("duration = 5", "1: duration must be a duration with a unit"),
        (
            "duration = \"5 days\"",
            "1: duration is invalid: \"5 days\"",
        ),
        ("duration = \"0s\"", "1: duration must be from 1ms to 168h"),
        ("[duration]", "1: duration must be a value"),
        ("topics = 3", "1: topics must be a table, not 3"),
        ("[groups]|members = 1", "1: groups is a list"),
        ("groups = [1]", "1: groups.1 must be a table"),
        (
            "description = 2026-01-01",
            "1: description must be a string",
        ),
        ("[topics]|count = -1", "2: topics.count must be an integer"),
        (
            "[topics]|count = \"2\"",
            "2: topics.count must be an integer",
        ),
        ("topics.count = 99999999999999999999", "1: "),
        (
            "topics.config.a = [1]",
            "1: topics.config.a must be a string",
        ),
        (
            "[topics.config]|a.b = 1|\"a.b\" = 2",
            "3: topics.config.a.b is set twice",
        ),
        ("records.size = \"1GiB\"", "1: records.size must be a size"),
        ("records.random_ratio = nan", "1: records.random_ratio must"),
        ("producers.rate = 0", "1: producers.rate must be 1 to"),
        (
            "producers.acks = 2",
            "1: producers.acks must be one of all, -1, 1, 0, not 2",
        ),
        (&"[[groups]]|".repeat(101), "101: groups.101 is not allowed"),
        (&"#".repeat(65 << 10), " the file is larger than 64KiB"),
        (&format!("a = {}", "[".repeat(30_000)), ""),
        (&format!("[{}a]", "a.".repeat(30_000)), ""),
    ]);
}

#[test]
fn common_slips_get_a_hint() {
    for (toml, hint) in [
        ("producers.rate=20,000", "; write 20_000"),
        ("records.random_ratio = 0,5", "; write 0.5"),
        ("duration = 30s # long", "; write \"30s\" with its quotes"),
        ("duration = \u{201c}30s\u{201d}", "; replace curly quotes"),
        (
            "duration\u{a0}= '30s'",
            "; column 9 has the invisible character U+00A0",
        ),
        ("producers.rate = '500'", "; drop the quotes"),
    ] {
        let error = load(toml).unwrap_err();
        assert!(error.contains(hint), "{toml}: {error}");
    }
    assert!(!load("producers.acks = '2'").unwrap_err().contains("quotes"));
}

#[test]
fn impossible_combinations_are_refused_with_a_line() {
    assert_errors(&[
        (
            "[producers]|acks = 1|idempotence = true",
            "2: producers.acks must be \"all\" with producers.idempotence",
        ),
        (
            "[transactions]|[producers]|in_flight = 6",
            "3: producers.in_flight must be at most 5 with [transactions]",
        ),
        (
            "[records]|payload_file = 'data/values.txt'|size = 1",
            "3: records.size cannot be used with",
        ),
        ("records.key_count = 5", "1: records.key_count needs"),
        (
            "records.payload_format = 'whole'",
            "1: records.payload_format needs",
        ),
        (
            "records.size = '2MiB'",
            "1: records.size gives a value of 2MiB",
        ),
        ("backlog = 1|records.size = 0", "2: records.size is 0"),
        (
            "[[groups]]|read = 'catch-up'",
            "2: groups.1.read is \"catch-up\"",
        ),
        (
            "request_timeout = '1ms'|[[groups]]",
            "1: request_timeout must be above",
        ),
        ("producers.rate = 'idle'", "1: producers.rate is \"idle\""),
        (
            "warmup = '1s'|[producers]|rate = 10|records = 10",
            "4: producers.records are all sent during the warm-up",
        ),
        (
            "[topics]|count = 4096|[[groups]]",
            "2: topics.count gives 8192",
        ),
        (
            "[topics]|count = 3|partitions = 100_000",
            "3: topics.partitions gives 300000",
        ),
        (
            "[topics.config]|min.insync.replicas = 2",
            "2: topics.config.min.insync.replicas is above",
        ),
        (
            "topics.config.cleanup.policy = 'compact'",
            "1: topics.config.cleanup.policy compacts",
        ),
    ]);
    let plan = load("producers.acks = 1").unwrap().plan;
    assert!(!plan.producers.is_idempotent);
}

#[test]
fn unusable_payload_files_are_explained() {
    for (path, values, cause) in [
        (r#""data\values.txt""#, &b"a"[..], "in single quotes"),
        (r#""C:\Users\values.txt""#, b"a", "in single quotes"),
        (r#""data\new.txt""#, b"a", "in single quotes"),
        (r"'C:\data\values.txt'", b"a", "names a drive of Windows"),
        ("'other.txt'", b"a", "other.txt: No such file"),
        ("'data/values.txt'", b"\r\n", "the file is empty"),
        ("'data/values.txt'", b"ab\xff", "= \"whole\" for one binary"),
    ] {
        let toml = format!("[records]\npayload_file = {path}");
        let error = load_with(toml.as_bytes(), values, "").unwrap_err();
        let is_explained = error.starts_with("w.toml:2: ") && error.contains(cause);
        assert!(is_explained, "{path}: {error}");
    }
    let whole = "--set records.payload_format=whole";
    let loaded = load_with(ORDERS.as_bytes(), b"\xff\r\n", whole).unwrap();
    assert!(matches!(&loaded.plan.values, BenchRecordValues::Listed(it) if **it == [b"\xff\r\n"]));
}

#[test]
fn options_change_a_workload_and_are_noted() {
    let load =
        |options| BenchWorkload::load("omb-backlog-1-topic-1-partition-1kb", &adjustments(options));
    assert_eq!(load("--replication-factor 3").unwrap().notes, [""; 0]);
    let options = "--scale 0.01 --duration 10 --replication-factor 1 --set groups.2.members=4 \
                   --set producers.linger=";
    let changed = load(options).unwrap();
    assert_eq!(
        changed.notes,
        [
            "Options changed the workload: producers.rate 1000 instead of 100000; backlog 1GiB \
             instead of 100GiB; duration 10s instead of 5min; warmup 2s instead of 1min; \
             topics.replication_factor 1 instead of 3; topics.config.min.insync.replicas 1 instead \
             of 2; groups.2.members 4; no producers.linger."
        ]
    );
    assert_eq!(changed.plan.warm_up, Nanos::from_seconds(2.0));
    assert_eq!(changed.plan.groups[1].members, 4);
    let plan = load("--scale 0.5 --rate 7 --duration 5m").unwrap().plan;
    assert_eq!(plan.producers.rate, BenchProducerRate::Fixed(7));
    assert_eq!(plan.duration, Some(Nanos::from_seconds(300.0)));
    for (options, expected) in [
        ("--rate fast", "--rate: producers.rate must be"),
        ("--set topics.partition=2", "--set: topics.partition is not"),
        ("--set backlog", "--set backlog: write KEY=VALUE"),
        ("--set transactions=", "--set: the workload has no"),
    ] {
        let error = load(options).unwrap_err();
        assert!(error.starts_with(expected), "{error}");
    }
}

#[test]
fn every_file_of_the_folder_is_built_in_and_valid() {
    let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("../workloads");
    assert_eq!(
        fs::read_dir(folder).unwrap().count(),
        built_in::names().count()
    );
    for name in built_in::names() {
        let workload = BenchWorkload::load(name, &adjustments("")).unwrap();
        assert!(!workload.description.is_empty(), "{name}");
    }
    let error = BenchWorkload::load("simple-workload", &adjustments("")).unwrap_err();
    assert!(error.ends_with("mean omb-simple-workload?"), "{error}");
}

#[test]
fn the_manual_has_every_key_and_a_valid_example() {
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../docs/bench.md");
    let manual = fs::read_to_string(path).unwrap();
    for key in settings::KEYS {
        let name = key.rsplit('.').next().unwrap();
        assert!(manual.contains(&format!("`{name}`")), "{key}");
    }
    let (_, example) = manual.split_once("```toml\n").unwrap();
    let (example, _) = example.split_once("```").unwrap();
    assert_eq!(load(example).unwrap().plan.groups.len(), 2);
}

#[test]
fn a_workload_beyond_the_limits_can_be_scaled_and_reduced() {
    let toml = b"topics.count = 100_000\nproducers.rate = 1000";
    let plan = load_with(toml, b"", "--scale 0.1 --set topics.count=2")
        .unwrap()
        .plan;
    assert_eq!(
        (plan.topics.len(), plan.producers.rate),
        (2, BenchProducerRate::Fixed(100))
    );
}
