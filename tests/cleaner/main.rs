//! Shows: compaction has the same result as Kafka's cleaner. Random histories with tombstones,
//! transactions and all codecs are written as segment files, copied, and compacted by both cleaners
//! with the same settings and clock. The remaining segments, batches, records, control records and
//! aborted transactions must be equal.
//!
//! Only these differences are allowed:
//! - the bytes of compressed records, because the compressors differ. Their content is compared;
//!   for uncompressed batches also the CRC;
//! - records below the log start offset, where Kafka keeps aborted ones;
//! - a pass that resumes within a segment because the key map was full. Kafka 3.9 treats
//!   transactions that were aborted earlier in the segment as open, ignores the next commits of
//!   their producers, and so keeps older records of these keys. Such a pass, and those after a
//!   difference, are compared only with the model;
//! - the entries of indexes, because Kafka writes one per buffer. Kafka's tool checks the engine's
//!   indexes.
//!
//! A failing history prints its seed. With `CHIPLOG_FULL=1` each history has at least 100,000 records.

mod dump;
mod engine_cleaner;
mod history;
mod legacy_messages;
mod model;

use std::fs;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::path::{Path, PathBuf};

use chiplog_tests::java::{Tool, run};
use chiplog_tests::{is_full_check, rng};
use dump::{Cleaning, Pass, clean_with_kafka};
use history::{BEGIN_MS, Begins, History, Size, topic_partition};
use model::{Cleaner, Model};

const FULL: Size = Size {
    records: 100_000,
    segment_bytes: 1 << 20,
};
const SMALL: Size = Size {
    records: 12_000,
    segment_bytes: 128 << 10,
};
const SMALL_HISTORIES: u64 = 4;
const FULL_HISTORIES: u64 = 6;

/// The start of the keys of most records, `key`. No control record has it.
const KEY_DIGITS: &str = " \"6b6579";

const DAY_MS: i64 = 24 * 60 * 60 * 1000;
/// The size of a slot in Kafka's key map: an MD5 hash and an offset.
const SLOT_BYTES: usize = 16 + 8;

/// Returns the seeds to run and the size of their histories.
fn histories() -> (Vec<u64>, Size) {
    let size = if is_full_check() { FULL } else { SMALL };
    (rng::seeds(SMALL_HISTORIES, FULL_HISTORIES).collect(), size)
}

/// Returns how to compact the history of a seed: in one pass, in several passes as records become
/// old enough, or in several passes because the key map is too small.
fn cleaning(seed: u64, history: &History, size: Size) -> Cleaning {
    let span_ms = history.end_ms - BEGIN_MS;
    let retention_ms = span_ms / 2;
    let in_thirds = |from_ms: i64| [1, 2, 3].map(|third| from_ms + third * span_ms / 3);
    let (compaction_lag_ms, slots, first_passes_ms) = match seed % 3 {
        0 => (0, 100_000, vec![history.end_ms]),
        1 => (span_ms, 100_000, in_thirds(BEGIN_MS + span_ms).to_vec()),
        _ => (0, 1_000, in_thirds(history.end_ms).to_vec()),
    };
    let mut passes_ms = first_passes_ms;
    // Only with a single pass: the cleaners may keep different records below the start, whose size
    // determines which segments the next pass merges.
    let log_start = match seed % 12 {
        3 => history.log_end / 7,
        _ => 0,
    };
    if seed % 6 == 1 {
        // The rest is compacted by the last pass.
        passes_ms.pop();
    }
    // All producers have expired then.
    passes_ms.push(history.end_ms + 3 * span_ms + 2 * DAY_MS);
    Cleaning {
        segment_bytes: size.segment_bytes,
        delete_retention_ms: retention_ms,
        compaction_lag_ms,
        dedupe_buffer_bytes: slots * SLOT_BYTES,
        producer_expiration_ms: DAY_MS,
        log_start,
        passes_ms,
    }
}

/// Writes the history of a seed to a new directory.
fn write(seed: u64, size: Size, begins: Begins) -> (tempfile::TempDir, History) {
    println!("{}", rng::replay_command(seed));
    let root = tempfile::tempdir().expect("a temporary directory");
    let history = History::write(seed, size, begins, &root.path().join("written"));
    (root, history)
}

/// Copies a log directory.
fn copy(from: &Path, to: &Path) {
    fs::create_dir_all(to).expect("the directory is writable");
    for entry in fs::read_dir(from).expect("the directory exists") {
        let entry = entry.expect("the directory exists");
        let (from, to) = (entry.path(), to.join(entry.file_name()));
        if from.is_dir() {
            copy(&from, &to);
        } else {
            fs::copy(&from, &to).expect("the disk has room");
            let modified = from.metadata().and_then(|found| found.modified());
            let copy = fs::File::open(to).expect("it was just written");
            copy.set_modified(modified.expect("the file exists"))
                .expect("the file is writable");
        }
    }
}

#[test]
fn compaction_matches_kafka_and_the_model() {
    compare(Begins::New);
}

/// Messages of formats 0 and 1 keep their format.
#[test]
fn compaction_of_old_formats_matches_kafka() {
    let (_, size) = histories();
    compare(Begins::Old(size.records / 3));
}

fn compare(begins: Begins) {
    let (seeds, size) = histories();
    for seed in seeds {
        let (root, history) = write(seed, size, begins);
        let cleaning = cleaning(seed, &history, size);
        let model = |cleaner| Model::new(&history, cleaner, &cleaning);
        let (mut of_ours, mut of_kafka) = (model(Cleaner::Ours), model(Cleaner::Kafka));
        let written = dump::records(&dump::read(&history.directory));
        assert_eq!(of_ours.records(), &written, "Kafka reads what was written");

        let our_place = root.path().join("ours");
        copy(&root.path().join("written"), &our_place);
        let ours = engine_cleaner::clean(&our_place, &cleaning);
        let kafkas = clean_with_kafka(&history.directory, &cleaning);
        let mut is_same_input = true;
        for ((ours, kafkas), now_ms) in ours.iter().zip(&kafkas).zip(&cleaning.passes_ms) {
            of_ours.step(ours, *now_ms);
            let forgets_transactions = of_kafka.step(kafkas, *now_ms);
            if is_same_input && !forgets_transactions {
                assert_same(ours, kafkas, cleaning.log_start);
            }
            is_same_input &= ours == kafkas;
        }
        assert_indexes_are_valid(&our_place.join(topic_partition().to_string()));
        engine_cleaner::assert_indexes_are_accepted(&root.path().join("written"), &cleaning);
    }
}

/// Checks that a pass of both cleaners had the same result, except below the log start offset.
fn assert_same(ours: &Pass, kafkas: &Pass, log_start: i64) {
    let our_lines = dump::from(&ours.lines, log_start);
    let kafkas_lines = dump::from(&kafkas.lines, log_start);
    let mut lines = our_lines.iter().zip(&kafkas_lines).enumerate();
    if let Some((at, (our, kafka))) = lines.find(|(_, (our, kafka))| our != kafka) {
        let from = ours.from;
        panic!("pass from {from}, line {at}\nKafka: {kafka}\nours:  {our}");
    }
    assert_eq!(our_lines.len(), kafkas_lines.len());
    assert_eq!(
        (ours.from, ours.uncleanable, ours.next),
        (kafkas.from, kafkas.uncleanable, kafkas.next)
    );
}

/// Checks the indexes with Kafka's tool.
fn assert_indexes_are_valid(directory: &Path) {
    let files = fs::read_dir(directory).expect("the directory exists");
    let files = files.map(|entry| entry.expect("the directory exists").path());
    let is_index = |file: &PathBuf| {
        let extension = file.extension().and_then(|extension| extension.to_str());
        matches!(extension, Some("index" | "timeindex"))
    };
    let names: Vec<String> = files
        .filter(is_index)
        .map(|file| file.display().to_string())
        .collect();
    let files = names.join(",");
    let found = run(Tool::DumpLog, &["--verify-index-only", "--files", &files]).succeeded();
    let faults = ["ismatch", "out of order", "Found "];
    let fault = found
        .lines()
        .find(|line| faults.iter().any(|fault| line.contains(fault)));
    assert_eq!(fault, None);
}

/// Removes and restores single records, and checks that the model detects it.
#[test]
fn the_model_detects_wrong_compaction() {
    let (_root, history) = write(0, SMALL, Begins::New);
    let cleaning = cleaning(0, &history, SMALL);
    let written = dump::read(&history.directory);
    let pass = clean_with_kafka(&history.directory, &cleaning).swap_remove(0);
    let is_accepted = |lines: Vec<String>| {
        let pass = Pass { lines, ..pass };
        let mut model = Model::new(&history, Cleaner::Kafka, &cleaning);
        let step = AssertUnwindSafe(|| model.step(&pass, cleaning.passes_ms[0]));
        catch_unwind(step).is_ok()
    };
    assert!(
        is_accepted(pass.lines.clone()),
        "the result of Kafka is accepted"
    );

    let is_record = |line: &str| line.starts_with("record ") && line.contains(KEY_DIGITS);
    let records: Vec<usize> = (0..pass.lines.len())
        .filter(|at| is_record(&pass.lines[*at]))
        .collect();
    let value = records
        .iter()
        .find(|at| !pass.lines[**at].contains(" null"));
    let tombstone = records
        .iter()
        .find(|at| pass.lines[**at].contains("\" null"));
    for at in [value, tombstone] {
        let at = *at.expect("the pass kept one");
        let mut lines = pass.lines.clone();
        let lost = lines.remove(at);
        assert!(!is_accepted(lines), "lost: {lost}");
    }

    let is_batch = |line: &String| line.contains(" control=false ");
    let first_batch = pass.lines.iter().position(is_batch);
    let removed = written
        .iter()
        .find(|line| is_record(line) && !pass.lines.contains(line));
    let mut lines = pass.lines.clone();
    let removed = removed.expect("the pass removed some").clone();
    lines.insert(
        first_batch.expect("the pass kept some") + 1,
        removed.clone(),
    );
    assert!(!is_accepted(lines), "kept: {removed}");
}
