//! Searches logs that the tests write, and those that Kafka has written for `fixtures/dump_log`.

use std::fs::{self, OpenOptions};
use std::io::{self, Write};
use std::path::PathBuf;

use protocol::batch::control::{EndTransactionMarker, TransactionResult};
use protocol::batch::{BatchBuilder, BatchHeader, BatchOptions, Compression, NewRecord};
use protocol::ids::{Offset, ProducerEpoch, ProducerId, TimestampMs};
use serde_json::{Value, json};
use tempfile::TempDir;
use test_rng::{Rng, seeds, with_seed};

use crate::dump_log::tests::{options_of, run};

const FIXTURES: &str = "fixtures/dump_log";

/// Writes the partition `t-0` of a log directory, with an entry in both indexes for each batch but the first.
struct TestLog {
    directory: TempDir,
    base: i64,
    end: i64,
    position: u32,
    max_time: i64,
}

impl TestLog {
    fn new() -> Self {
        let directory = tempfile::tempdir().unwrap();
        fs::create_dir(directory.path().join("t-0")).unwrap();
        Self {
            directory,
            base: 0,
            end: 0,
            position: 0,
            max_time: -1,
        }
    }

    fn with_values(values: &[&[u8]]) -> Self {
        let mut log = Self::new();
        for value in values {
            log.write(BatchOptions::default(), &[record(b"k", Some(value))]);
        }
        log
    }

    fn write(&mut self, options: BatchOptions, records: &[NewRecord<'_>]) {
        let mut builder = BatchBuilder::new(options);
        records.iter().for_each(|it| builder.append(it));
        self.append(builder.finish());
    }

    fn end_transaction(&mut self, producer: i64, result: TransactionResult) {
        let marker = EndTransactionMarker {
            result,
            coordinator_epoch: 0,
        };
        self.append(marker.batch(ProducerId(producer), ProducerEpoch(0), TimestampMs(0)));
    }

    fn append(&mut self, mut batch: Vec<u8>) {
        batch[..8].copy_from_slice(&self.end.to_be_bytes());
        let header = BatchHeader::parse(&batch).unwrap();
        let relative = ((header.last_offset() - Offset(self.base)) as u32).to_be_bytes();
        if self.position > 0 {
            self.add("index", &[relative, self.position.to_be_bytes()].concat());
            if header.max_timestamp.0 > self.max_time {
                self.add(
                    "timeindex",
                    &[&header.max_timestamp.0.to_be_bytes()[..], &relative].concat(),
                );
            }
        }
        self.add("log", &batch);
        self.max_time = self.max_time.max(header.max_timestamp.0);
        self.position += batch.len() as u32;
        self.end = header.next_offset().0;
    }

    fn roll(&mut self) {
        (self.base, self.position, self.max_time) = (self.end, 0, -1);
    }

    fn file(&self, extension: &str) -> PathBuf {
        (self.directory.path()).join(format!("t-0/{:020}.{extension}", self.base))
    }

    fn add(&self, extension: &str, bytes: &[u8]) {
        let file = OpenOptions::new()
            .create(true)
            .append(true)
            .open(self.file(extension));
        file.unwrap().write_all(bytes).unwrap();
    }

    fn run(&self, options: &str) -> String {
        run(&format!(
            "--files {} {options}",
            self.directory.path().display()
        ))
    }

    #[track_caller]
    fn json(&self, options: &str) -> Vec<Value> {
        json_of(&self.run(&format!("--output json {options}")))
    }

    #[track_caller]
    fn offsets(&self, options: &str) -> Vec<i64> {
        let records = self.json(options);
        Vec::from_iter(records.iter().map(|it| it["offset"].as_i64().unwrap()))
    }
}

fn record<'a>(key: &'a [u8], value: Option<&'a [u8]>) -> NewRecord<'a> {
    NewRecord {
        timestamp: TimestampMs(1000),
        key: Some(key),
        value,
        headers: &[],
    }
}

fn in_transaction(producer: i64) -> BatchOptions {
    BatchOptions {
        producer_id: ProducerId(producer),
        producer_epoch: ProducerEpoch(0),
        base_sequence: 0,
        transactional: true,
        ..BatchOptions::default()
    }
}

#[track_caller]
fn json_of(output: &str) -> Vec<Value> {
    let lines = output.strip_suffix("EXIT 0\n").expect(output).lines();
    let hints = [
        "ERR No record matches.",
        "ERR NOTE In t-0",
        "ERR To find records",
    ];
    let lines = lines.filter(|it| !hints.iter().any(|hint| it.starts_with(hint)));
    lines
        .map(|it| serde_json::from_str(it).expect(it))
        .collect()
}

/// A record of a random log. Markers have no outcome.
struct Written {
    time: i64,
    key: u64,
    producer: i64,
    outcome: &'static str,
}

/// Has several segments and pieces, times out of order, transactions, and indexes that are cut, padded or damaged.
fn random_log(rng: &mut Rng) -> (TestLog, Vec<Written>) {
    let (mut log, mut written) = (TestLog::new(), Vec::<Written>::new());
    for step in 1..=600 {
        let producer = rng.one_of(&[-1, 1, 2, 3]);
        if producer > 0 && rng.one_in(3) {
            let ends = [
                (TransactionResult::Commit, "committed"),
                (TransactionResult::Abort, "aborted"),
            ];
            let (result, outcome) = rng.one_of(&ends);
            log.end_transaction(producer, result);
            let open = written
                .iter_mut()
                .filter(|it| (it.producer, it.outcome) == (producer, "open"));
            open.for_each(|it| it.outcome = outcome);
            written.push(Written {
                time: 0,
                key: u64::MAX,
                producer,
                outcome: "",
            });
        } else {
            let options = if producer > 0 {
                in_transaction(producer)
            } else {
                BatchOptions::default()
            };
            let compression = rng.one_of(&[Compression::None, Compression::Lz4]);
            let mut builder = BatchBuilder::new(BatchOptions {
                compression,
                ..options
            });
            for _ in 0..=rng.below(3) {
                let (time, key) = (step * 10 + rng.below(300), rng.below(20u64));
                let (text, value) = (format!("k{key}"), rng.bytes(700));
                builder.append(&NewRecord {
                    timestamp: TimestampMs(time),
                    ..record(text.as_bytes(), Some(&value))
                });
                let outcome = if producer > 0 { "open" } else { "none" };
                written.push(Written {
                    time,
                    key,
                    producer,
                    outcome,
                });
            }
            log.append(builder.finish());
        }
        if step % 200 == 0 {
            let mut index = fs::read(log.file("index")).unwrap();
            match rng.below(4) {
                0 => index.truncate(rng.below(index.len())),
                1 => drop(rng.damage(&mut index)),
                _ => log.add("timeindex", &[0; 1200]),
            }
            fs::write(log.file("index"), [index, vec![0; 800]].concat()).unwrap();
            log.roll();
        }
    }
    (log, written)
}

#[test]
fn random_searches_find_what_was_written() {
    for seed in seeds(4, 100) {
        with_seed(seed, |seed| {
            let rng = &mut Rng::scrambled(seed);
            let (log, written) = random_log(rng);
            for _ in 0..25 {
                let mut options = format!("--threads {}", 1 + rng.below(4));
                let mut wanted = Vec::from_iter((0i64..).zip(&written));
                let (offset, time, key) =
                    (rng.below(log.end), rng.below(6300i64), rng.below(20u64));
                let outcome = rng.one_of(&["committed", "aborted", "open", "none"]);
                let mut filter = |option: String, holds: &dyn Fn(i64, &Written) -> bool| {
                    if rng.one_in(3) {
                        options = format!("{options} {option}");
                        wanted.retain(|it| holds(it.0, it.1));
                    }
                };
                filter(format!("--from-offset {offset}"), &|at, _| at >= offset);
                filter(format!("--to-offset {}", offset + 200), &|at, _| {
                    at <= offset + 200
                });
                let offset_for = |time| {
                    let first = written
                        .iter()
                        .position(|it| !it.outcome.is_empty() && it.time >= time);
                    first.unwrap_or(written.len()) as i64
                };
                let period = offset_for(time)..offset_for(time + 1000);
                filter(format!("--from-time {time}"), &|at, _| at >= period.start);
                filter(format!("--to-time {}", time + 999), &|at, _| {
                    at < period.end
                });
                filter(format!("--min-timestamp {time}"), &|_, it| it.time >= time);
                filter(format!("--max-timestamp {}", time + 999), &|_, it| {
                    it.time <= time + 999
                });
                filter("--read-all".into(), &|_, _| true);
                filter(format!("--with-key k{key}"), &|_, it| it.key == key);
                filter("--producer-id -1,2".into(), &|_, it| {
                    [-1, 2].contains(&it.producer)
                });
                filter(format!("--outcome {outcome}"), &|_, it| {
                    it.outcome == outcome
                });
                let offsets = Vec::from_iter(wanted.iter().map(|it| it.0));
                assert_eq!(
                    log.offsets(&format!("--skip-values {options}")),
                    offsets,
                    "{options}"
                );
                let summary = &log.json(&format!("--summary {options}"))[0];
                let count = |outcome| wanted.iter().filter(|it| it.1.outcome == outcome).count();
                assert_eq!(
                    summary["partitions"][0]["records"],
                    wanted.len() - count(""),
                    "{options}"
                );
                for outcome in ["committed", "aborted", "open"] {
                    assert_eq!(
                        summary[format!("{outcome}Records")],
                        count(outcome),
                        "{options}"
                    );
                }
            }
        });
    }
}

#[test]
fn times_stand_for_offsets_and_timestamps_are_found_anywhere() {
    let mut log = TestLog::new();
    for time in [1, 3, 2, 5, 4, 6] {
        let record = NewRecord {
            timestamp: TimestampMs(time),
            ..record(b"k", None)
        };
        log.write(BatchOptions::default(), &[record]);
    }
    for (options, offsets) in [
        ("--to-time 2", &[0][..]),
        ("--from-time 3 --to-time 4", &[1, 2]),
        ("--from-time 5", &[3, 4, 5]),
        ("--from-time 7", &[]),
        ("--min-timestamp 3 --max-timestamp 4", &[1, 4]),
    ] {
        assert_eq!(log.offsets(options), offsets, "{options}");
    }
    let output = log.run("--from-time 3 --to-time 4");
    let note = "offset 3 is the first after --to-time, but offset 4 is older";
    assert!(
        output.contains(note) && output.contains("--max-timestamp"),
        "{output}"
    );
    assert!(!log.run("--to-time 5").contains("ERR"));
}

#[test]
fn a_marker_among_older_events_ends_no_period() {
    let mut log = TestLog::new();
    log.write(in_transaction(7), &[record(b"k", None)]);
    let marker = EndTransactionMarker {
        result: TransactionResult::Commit,
        coordinator_epoch: 0,
    };
    log.append(marker.batch(ProducerId(7), ProducerEpoch(0), TimestampMs(9000)));
    log.write(in_transaction(7), &[record(b"k", None)]);
    assert_eq!(log.offsets("--from-time 1000 --to-time 1000"), [0, 1, 2]);
}

#[test]
fn segments_are_one_log_however_they_are_named() {
    let mut log = TestLog::new();
    log.write(in_transaction(7), &[record(b"k", None)]);
    let first = log.file("log").display().to_string();
    log.roll();
    log.end_transaction(7, TransactionResult::Abort);
    let (second, all) = (log.file("log"), log.directory.path().display());
    for files in [
        format!("{},{first},{first}", second.display()),
        format!("{first},{all},{all}/t-0/"),
    ] {
        let options = "--outcome aborted,open --output json";
        let found = json_of(&run(&format!("--files {files} {options}")));
        assert!(
            found.len() == 1 && found[0]["outcome"] == "aborted",
            "{found:?}"
        );
    }
}

/// Collects the output, and acts before its first line.
struct Interrupted<F>(Option<F>, Vec<u8>);

impl<F: FnOnce()> Write for Interrupted<F> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        if let Some(act) = self.0.take() {
            act();
        }
        self.1.write(bytes)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

#[test]
fn compaction_during_a_search_hides_no_record() {
    let (mut log, mut files) = (TestLog::new(), Vec::new());
    for _ in 0..20 {
        log.roll();
        log.write(BatchOptions::default(), &[record(b"k", Some(b"v"))]);
        files.push(log.file("log"));
    }
    let merge = || {
        let merged = Vec::from_iter(files.iter().flat_map(|it| fs::read(it).unwrap()));
        files.iter().for_each(|it| fs::remove_file(it).unwrap());
        fs::write(&files[0], merged).unwrap();
    };
    let directory = log.directory.path().display();
    let options = options_of(&format!("--files {directory} --output json"));
    let mut out = Interrupted(Some(merge), Vec::new());
    assert_eq!(super::run(&options, &mut out, &mut io::sink()).unwrap(), 0);
    assert_eq!(String::from_utf8(out.1).unwrap().lines().count(), 20);

    fs::rename(&files[0], files[0].with_extension("log.swap")).unwrap();
    let output = log.run("--summary");
    assert!(
        output.contains("compaction has not finished") && output.ends_with("EXIT 1\n"),
        "{output}"
    );
}

#[test]
fn a_wrong_length_is_reported_and_its_records_are_found() {
    let log = TestLog::with_values(&[b"first", b"second"]);
    let mut bytes = fs::read(log.file("log")).unwrap();
    bytes[9] ^= 1;
    fs::write(log.file("log"), &bytes).unwrap();
    for options in ["--from-offset 0", "--from-time 0 --to-time 1000"] {
        let output = log.run(options);
        let counts =
            ["has a wrong length", "payload:", "EXIT 2"].map(|it| output.matches(it).count());
        assert_eq!(counts, [1, 2, 1], "{output}");
    }
}

#[test]
fn a_directory_prints_as_its_files_and_a_filter_keeps_kafkas_lines() {
    let expected = fs::read_to_string(format!("{FIXTURES}/expected/transactions.txt")).unwrap();
    assert_eq!(
        run(&format!("--files {FIXTURES}/txn-0 --print-data-log")),
        expected
    );
    let searched = run(&format!("--files {FIXTURES} --topic txn --from-offset 0"));
    assert_eq!(searched, expected.replace("Log starting offset: 0\n", ""));
    let checked = run(&format!(
        "--files {FIXTURES}/codec-none-0 --index-sanity-check"
    ));
    assert_eq!(
        checked.matches("passed sanity check").count(),
        2,
        "{checked}"
    );
}

#[test]
fn all_codecs_and_formats_are_searched() {
    let legacy = ["v0-lz4", "v1-gzip", "v1-none", "v1-snappy"].map(|it| format!("legacy-{it}"));
    let current = Compression::ALL.map(|it| format!("codec-{}-0", it.name()));
    for name in legacy.iter().chain(&current) {
        let files = format!("--files {FIXTURES}/{name}");
        let dumped = run(&format!("{files} --print-data-log"));
        let line = dumped
            .lines()
            .find(|it| it.starts_with("| offset: 1 "))
            .expect(name);
        let found = json_of(&run(&format!(
            "{files} --from-offset 1 --to-offset 1 --output json"
        )));
        let value = found[0]["value"].as_str().expect(name);
        assert!(
            found.len() == 1 && line.ends_with(value),
            "{name}: {found:?}"
        );
    }
}

#[test]
fn records_and_batches_are_lines_of_json() {
    let mut log = TestLog::new();
    let headers = &[("trace", Some(&b"\xff"[..])), ("flag", None)];
    let records = [NewRecord {
        headers,
        ..record(&[0, 0, 0, 42], Some(b"{\n\"a\": 1}"))
    }];
    log.write(in_transaction(7), &records);
    log.end_transaction(7, TransactionResult::Abort);
    let wanted = json!({
        "topic": "t", "partition": 0, "offset": 0, "timestamp": 1000, "timestampType": "CreateTime",
        "producerId": 7, "producerEpoch": 0, "isTransactional": true, "outcome": "aborted", "sequence": 0,
        "keySize": 4, "key": 42, "keyFormat": "int32", "valueSize": 9, "value": {"a": 1}, "valueFormat": "JSON",
        "headers": [{"key": "trace", "value": "/w==", "valueFormat": "base64"}, {"key": "flag", "value": null}],
    });
    assert_eq!(log.json("--outcome aborted"), [wanted]);
    let records = log.json("--skip-values");
    assert_eq!(
        (records[0].get("value"), &records[1]["control"]),
        (None, &json!("Abort"))
    );
    let batches = log.json("--batches");
    assert_eq!(
        (&batches[1]["position"], &batches[1]["isControl"]),
        (&batches[0]["size"], &json!(true))
    );
}

#[test]
fn keys_headers_and_texts_are_found_as_stored_and_as_printed() {
    let mut log = TestLog::new();
    let records = [
        record(b"42", Some(b"red apple")),
        record(&[0, 0, 0, 42], None),
        NewRecord {
            headers: &[("color", Some(b"red"))],
            ..record(b"\xff", Some(b"pear"))
        },
        NewRecord {
            headers: &[("color", None)],
            ..record(b"421", Some(&[b'x'; 100]))
        },
    ];
    log.write(BatchOptions::default(), &records);
    for (options, offsets) in [
        ("--with-key 42", &[0, 1][..]),
        ("--with-key 42 --key-format text", &[0]),
        ("--with-key base64:/w== --with-key 421", &[2, 3]),
        ("--with-header color", &[2, 3]),
        ("--with-header color=red", &[2]),
        ("--with-text red", &[0, 2]),
        ("--with-text red --with-text pear", &[2]),
        ("--with-text 42", &[0, 1, 3]),
        ("--min-size 108", &[3]),
        ("--min-size 109", &[]),
    ] {
        assert_eq!(log.offsets(options), offsets, "{options}");
    }
}

#[test]
fn a_poisoned_record_is_found_with_its_reason() {
    let log = TestLog::with_values(&[
        b"{}",
        b"{\"a\":",
        b"[INFO] up",
        b"\xff\x1b[2J",
        b"\0\0\0\0\x01\x02",
        b"12",
    ]);
    for (format, offsets) in [
        ("auto", &[1, 3, 4][..]),
        ("json", &[1, 2, 3, 4]),
        ("text", &[3]),
        ("schema", &[0, 1, 2, 3, 5]),
        ("integer", &[1, 2, 3, 4]),
        ("bytes", &[]),
    ] {
        assert_eq!(
            log.offsets(&format!("--undecodable --value-format {format}")),
            offsets,
            "{format}"
        );
    }
    let text = log.run("--undecodable");
    assert!(
        text.contains("payload: {\"a\": payloadError: it is not JSON: EOF"),
        "{text}"
    );
    assert!(text.contains("payload: base64:/xtbMko=\n"), "{text}");
    assert!(
        log.run("--value-format text")
            .contains("\\u0000\\u0001\\u0002\n")
    );
    let kinds = log.json("--summary").remove(0)["values"].take();
    let binary = json!({"kind": "binary", "records": 1, "firstPartition": 0, "firstOffset": 3});
    assert_eq!(kinds[4], binary, "{kinds}");
}

#[test]
fn a_binary_key_is_not_poisoned_unless_it_should_have_a_format() {
    let mut log = TestLog::new();
    log.write(
        BatchOptions::default(),
        &[record(b"\0\x01\x02\x03\x04\xff", Some(b"v"))],
    );
    assert!(log.offsets("--undecodable").is_empty());
    assert_eq!(log.offsets("--undecodable --key-format uuid"), [0]);
}

#[test]
fn internal_topics_are_decoded_by_their_name_or_by_kafkas_option() {
    let search = |files: &str| json_of(&run(&format!("--output json --files {FIXTURES}/{files}")));
    let commits = search("__consumer_offsets-0 --with-text commitTimestamp");
    assert_eq!(commits[0]["valueSchema"], "OffsetCommitValue");
    let features = search(
        "metadata/bootstrap.checkpoint --cluster-metadata-decoder --with-text FEATURE_LEVEL",
    );
    assert_eq!(features[0]["value"]["data"]["name"], "metadata.version");
}

#[test]
fn damage_is_reported_once_and_the_search_goes_on() {
    let mut log = TestLog::with_values(&[b"first", b"second", b"third"]);
    let mut bytes = fs::read(log.file("log")).unwrap();
    bytes[140] ^= 1;
    fs::write(log.file("log"), &bytes).unwrap();
    let mut malformed = BatchBuilder::new(BatchOptions::default());
    malformed.append(&record(b"k", None));
    let header = BatchHeader::parse(&malformed.finish()).unwrap();
    log.append(protocol::batch::encode_batch(
        &header,
        &[0xff; 9],
        Compression::None.into(),
    ));
    log.write(in_transaction(7), &[record(b"k", Some(b"last"))]);
    for options in ["--outcome none,open", "--summary"] {
        let output = log.run(options);
        let damage = Vec::from_iter(output.lines().filter(|it| it.starts_with("ERR DAMAGED")));
        assert!(
            damage.len() == 2 && output.ends_with("EXIT 2\n"),
            "{output}"
        );
        assert!(
            damage[0].ends_with("the CRC is wrong; lost: offset 1"),
            "{output}"
        );
        assert!(
            damage[1].contains("the batch at offset 3 of producer -1"),
            "{output}"
        );
        assert!(
            output.matches("payload:").count() == 3 || output.contains(": 3 records"),
            "{output}"
        );
    }
}

#[test]
fn the_end_of_a_log_that_is_written_is_no_damage() {
    let log = TestLog::with_values(&[b"first"]);
    let batch = fs::read(log.file("log")).unwrap();
    log.add("log", &[0; 5000]);
    assert_eq!(log.offsets(""), [0]);
    fs::write(log.file("log"), [&batch[..], &batch[..65]].concat()).unwrap();
    let output = log.run("--with-text first");
    assert!(
        output.contains("ERR NOTE") && output.ends_with("EXIT 0\n"),
        "{output}"
    );
}

#[test]
fn the_summary_counts_keys_transactions_and_what_compaction_frees() {
    let (mut log, large) = (TestLog::new(), [b'x'; 999]);
    let small = Some(&b"v"[..]);
    let compressed = BatchOptions {
        compression: Compression::Zstd,
        ..BatchOptions::default()
    };
    log.write(
        compressed,
        &[
            record(b"a", small),
            record(b"b", Some(&large)),
            record(b"a", small),
        ],
    );
    log.write(
        BatchOptions::default(),
        &[
            record(b"b", None),
            NewRecord {
                key: None,
                ..record(b"", small)
            },
        ],
    );
    log.write(in_transaction(8), &[record(b"a", small)]);
    log.write(in_transaction(7), &[record(b"a", None)]);
    log.roll();
    log.end_transaction(7, TransactionResult::Abort);
    let summary = log.json("--summary").remove(0);
    let open = json!([{"producerId": 8, "producerEpoch": 0, "firstOffset": 5, "firstTimestamp": 1000, "records": 1}]);
    for (path, wanted) in [
        ("/partitions/0/lastOffset", json!(7)),
        ("/partitions/0/openTransactions", open),
        ("/partitions/0/compaction/keys", json!(2)),
        ("/partitions/0/compaction/freedRecords", json!(5)),
        ("/codecs/1/codec", json!("zstd")),
        ("/codecs/1/uncompressedBytes", json!(1088)),
        ("/sizes/1/max", json!(1000)),
        ("/sizes/1/median", json!(2)),
        ("/producerCount", json!(3)),
        ("/producers/0/records", json!(5)),
        ("/frequentKeys/0/key", json!("a")),
        ("/frequentKeys/0/records", json!(4)),
        (
            "/largestKeys/0",
            json!({"key": "b", "keySize": 1, "recordBytes": 1000}),
        ),
    ] {
        assert_eq!(summary.pointer(path), Some(&wanted), "{path}");
    }
    let text = log.run("--summary");
    for part in [
        "Topic t: 7 records in 5 batches",
        "0 committed, 1 aborted, 1 open",
        "would free 5 records",
    ] {
        assert!(text.contains(part), "{text}");
    }
}

#[test]
fn mistakes_are_named() {
    let log = TestLog::with_values(&[b"v"]);
    for (options, error) in [
        ("--topic u --partition 3", "Found no partition 3 of u"),
        ("--from-offset 2 --to-offset 1", "is after --to-offset"),
        ("--from-time 2 --to-time 1", "is after --to-time"),
        (
            "--min-timestamp 2 --max-timestamp 1",
            "is after --max-timestamp",
        ),
        ("--summary --max-bytes 5", "cannot be used in a search"),
        ("--key k", "use --with-key"),
        ("--key k --from-offset 0", "use --with-key"),
        ("--registry-url localhost", "begins with http://"),
        (
            "--summary --files Cargo.toml",
            "Cargo.toml: a search reads segments",
        ),
        ("--summary --files src", "src: no segment and no partition"),
        ("--summary --files nowhere", "nowhere: No such file"),
    ] {
        let output = log.run(options);
        assert!(
            output.contains(error) && output.ends_with("EXIT 1\n"),
            "{options}: {output}"
        );
    }
}
