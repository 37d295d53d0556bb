//! Flips random bits and truncates files of every kind in a log directory. Opening must not panic,
//! no record may be returned that was not written, and the damaged file must be named in the log or
//! in an error. Damage that cannot be detected is listed with the reason.

use super::producers::{marker, transactional};
use super::*;
use crate::directory::meta_properties::{MetaProperties, MetaPropertiesVersion};
use crate::directory::{LogDirectory, LogLoadOptions};
use crate::metadata_log_files::quorum_state::QuorumStateFileContents;
use crate::metadata_log_files::snapshot;
use crate::metadata_log_files::snapshot::MetadataSnapshotId;
use crate::read::LogRead;
use crate::read::offset_lookup::ListOffsetsQuery;
use protocol::batch::control::TransactionResult;
use protocol::ids::{BrokerEpoch, BrokerId, Uuid};
use std::collections::BTreeSet;
use std::ops::ControlFlow;
use test_rng::Rng;

/// Size of the fields not covered by the CRC: base offset, length, leader epoch, format, and the
/// CRC itself.
const NOT_COVERED: usize = 21;

const SNAPSHOT: MetadataSnapshotId = MetadataSnapshotId {
    epoch: LeaderEpoch(1),
    offset: Offset(5),
};

fn quorum_state() -> QuorumStateFileContents {
    QuorumStateFileContents {
        voted: None,
        version: 0,
        leader: Some(BrokerId(1)),
        leader_epoch: LeaderEpoch(1),
        voters: vec![BrokerId(1)],
    }
}

fn topic_config(_: &str) -> Arc<LogConfig> {
    Arc::new(small_segments())
}

/// Creates a directory as a clean shutdown leaves it, with every kind of file. Returns the part of
/// each batch that its CRC covers.
fn intact(root: &Path) -> BTreeSet<Vec<u8>> {
    let directory = LogDirectory::open(root).unwrap();
    let identity = MetaProperties {
        version: MetaPropertiesVersion::V1,
        node_id: Some(BrokerId(1)),
        cluster_id: Some("c".to_owned()),
        directory_id: Some(Uuid([9; 16])),
        others: Default::default(),
    };
    directory.write_identity(&identity).unwrap();
    let tp = TopicPartition::new("t", PartitionIndex(0));
    let created = directory.create_log(&tp, Uuid([7; 16]), topic_config("t"), NOW);
    let mut log = created.unwrap();
    for round in 0..ROUNDS as i32 {
        log.begin_leader_epoch(LeaderEpoch(round));
        append_all(
            &mut log,
            [transactional(1, round * 2, AppendOrigin::Coordinator)],
        );
        append(&mut log, batch(3, NOW.0 + i64::from(round))).unwrap();
        let result = match round % 2 {
            0 => TransactionResult::Abort,
            _ => TransactionResult::Commit,
        };
        append_all(&mut log, [marker(1, result)]);
        for _ in 0..4 {
            append(&mut log, batch(4, NOW.0 + i64::from(round))).unwrap();
        }
    }
    assert!(log.segment_count() > 2);
    let batches = served(&log);
    let closed = log.close().unwrap();
    let point = [(tp.clone(), closed.recovery_point)];
    directory.write_recovery_points(&point).unwrap();
    directory.write_high_watermarks(&point).unwrap();
    directory
        .write_log_start_offsets(&[(tp, Offset(0))])
        .unwrap();
    directory
        .write_cleaned(&[(TopicPartition::new("t", PartitionIndex(0)), Offset(0))])
        .unwrap();
    directory.mark_clean(BrokerEpoch(3)).unwrap();
    let metadata = root.join("__cluster_metadata-0");
    std::fs::create_dir(&metadata).unwrap();
    quorum_state().write(&metadata).unwrap();
    snapshot::write(&metadata, SNAPSHOT, &batch(5, NOW.0)).unwrap();
    batches
        .into_iter()
        .map(|batch| batch[NOT_COVERED..].to_vec())
        .collect()
}

/// Every batch returned by reads. Errors are added to the captured log.
fn served(log: &Log) -> Vec<Vec<u8>> {
    let mut batches = Vec::new();
    let mut next = log.log_start_offset();
    while next < log.log_end_offset() {
        let before = next;
        let from = LogReadRange {
            offset: next,
            upper_bound: log.log_end_offset(),
            bytes_max: 1500,
            min_one_batch: true,
        };
        let slice = match log.read(from).map(|read| match read {
            LogRead::Ready(slice) => Ok(slice),
            LogRead::Pending(plan) => run(plan.run()),
        }) {
            Ok(Ok(slice)) => slice,
            Ok(Err(error)) => {
                captured_log::add(&error);
                break;
            }
            Err(error) => {
                captured_log::add(&error);
                break;
            }
        };
        let bytes = match run(slice.bytes()) {
            Ok(bytes) => bytes,
            Err(error) => {
                captured_log::add(&error);
                break;
            }
        };
        for batch in BatchIter::new(&bytes).map_while(Result::ok) {
            batches.push(batch.bytes.to_vec());
            next = batch.header.next_offset();
        }
        if next <= before {
            break;
        }
    }
    batches
}

fn copy(from: &Path, to: &Path) -> Vec<PathBuf> {
    std::fs::create_dir_all(to).unwrap();
    let mut files = Vec::new();
    for entry in std::fs::read_dir(from).unwrap() {
        let from = entry.unwrap().path();
        let to = to.join(from.file_name().unwrap());
        if from.is_dir() {
            files.extend(copy(&from, &to));
        } else if from.file_name() != Some(".lock".as_ref()) {
            std::fs::copy(&from, &to).unwrap();
            files.push(to);
        }
    }
    files.sort();
    files
}

fn damage(file: &Path, rng: &mut Rng) -> String {
    let mut content = std::fs::read(file).unwrap();
    let what = if content.is_empty() {
        content.push(rng.below(256) as u8);
        "a byte added".to_owned()
    } else if rng.one_in(3) {
        content.truncate(rng.below(content.len() as i64) as usize);
        format!("cut to {}", content.len())
    } else {
        let bit = rng.below(content.len() as i64 * 8) as usize;
        content[bit / 8] ^= 1 << (bit % 8);
        format!("bit {bit} flipped")
    };
    std::fs::write(file, content).unwrap();
    format!("{}: {what}", file.display())
}

/// Prints the damage and how to replay a run that panics.
struct Context(u64, String);

impl Drop for Context {
    fn drop(&mut self) {
        if std::thread::panicking() {
            let replay = test_rng::replay_command(self.0);
            eprintln!("{}; replay with: {replay}", self.1);
        }
    }
}

/// Uses a directory that may be damaged. Returns whether a batch with a wrong CRC was returned
/// after a clean shutdown.
fn use_directory(root: &Path, clean: bool, known: &BTreeSet<Vec<u8>>) -> bool {
    let metadata = root.join("__cluster_metadata-0");
    match QuorumStateFileContents::read(&metadata) {
        Ok(found) => assert!(found.is_some()),
        Err(error) => captured_log::add(&error),
    }
    let read = snapshot::read(&metadata, SNAPSHOT, &mut |_| ControlFlow::Continue(()));
    let _ = read.map_err(|error| captured_log::add(&error));
    let directory = match LogDirectory::open(root) {
        Ok(directory) => directory,
        Err(error) => {
            captured_log::add(&error);
            return false;
        }
    };
    let _ = directory
        .high_watermarks()
        .map_err(|error| captured_log::add(&error));
    let options = LogLoadOptions {
        threads: 1,
        now: NOW,
        config: &topic_config,
    };
    let loaded = directory.load_logs(&options).unwrap();
    for (_, error) in loaded.failed {
        captured_log::add(&error);
    }
    let mut client_sees = false;
    for mut log in loaded.logs {
        for batch in served(&log) {
            // After a clean shutdown the client detects a wrong CRC, as with Kafka.
            let sound = protocol::batch::BatchView::first_of(&batch)
                .is_ok_and(|batch| batch.validate_relaxed().is_ok());
            assert!(
                sound || clean,
                "a batch that recovery has checked is damaged"
            );
            client_sees |= !sound;
            assert!(
                !sound || known.contains(&batch[NOT_COVERED..]),
                "an unknown batch"
            );
        }
        for query in [ListOffsetsQuery::MaxTimestamp, ListOffsetsQuery::At(NOW)] {
            let found = run(log.offset_for_timestamp(query).run());
            let _ = found.map_err(|error| captured_log::add(&error));
        }
        let all = log.aborted_transactions(Offset(0), log.log_end_offset());
        let _ = run(all.run()).map_err(|error| captured_log::add(&error));
        match append(&mut log, batch(2, NOW.0)) {
            Ok(_) => drop(log.close().unwrap()),
            Err(error) => captured_log::add(&error),
        }
    }
    client_sees
}

/// The results of all look-ups that use an index.
#[derive(Debug, PartialEq, Eq)]
struct Responses {
    /// Offset, bound, and first offset returned by the read.
    reads: Vec<(i64, i64, Option<i64>)>,
    times: Vec<(i64, Option<(i64, i64)>)>,
    /// Time, and the result of the retention check.
    too_old: Vec<(i64, String)>,
}

const ROUNDS: i64 = 6;

impl Responses {
    fn of(log: &mut Log) -> Self {
        let end = log.log_end_offset().0;
        let bounds = |offset: i64| [offset + 1, offset + 9, end];
        let shard_requests = (0..end).flat_map(|at| bounds(at).map(|bound| (at, bound.min(end))));
        let reads = shard_requests.map(|(offset, bound)| {
            let from = LogReadRange {
                offset: Offset(offset),
                upper_bound: Offset(bound),
                bytes_max: 500,
                min_one_batch: true,
            };
            let slice = run(log.read(from).unwrap().run()).unwrap();
            let bytes = run(slice.bytes()).unwrap();
            let batches = BatchIter::new(&bytes).map_while(Result::ok);
            let firsts: Vec<_> = batches.map(|batch| batch.header.base_offset.0).collect();
            assert!(firsts.iter().all(|first| *first < bound), "beyond {bound}");
            (offset, bound, firsts.first().copied())
        });
        let reads = reads.collect();
        let look_up = |query| run(log.offset_for_timestamp(query).run()).unwrap();
        let times = (-1..=ROUNDS).map(|at| {
            let query = match at {
                -1 => ListOffsetsQuery::MaxTimestamp,
                at => ListOffsetsQuery::At(TimestampMs(NOW.0 + at)),
            };
            (
                at,
                look_up(query).map(|found| (found.offset.0, found.timestamp.0)),
            )
        });
        let times = times.collect();
        log.set_config(Arc::new(LogConfig {
            retention_ms_max: Some(0),
            ..(*topic_config("t")).clone()
        }));
        let too_old = (0..=ROUNDS).map(|at| {
            let check = log.check_retention(log.log_end_offset()).unwrap();
            let expired = check.run_blocking(TimestampMs(NOW.0 + at)).unwrap();
            (at, format!("{expired:?}"))
        });
        let too_old = too_old.collect();
        log.set_config(topic_config("t"));
        Self {
            reads,
            times,
            too_old,
        }
    }

    fn of_directory(root: &Path) -> Self {
        let directory = LogDirectory::open(root).unwrap();
        let options = LogLoadOptions {
            threads: 1,
            now: NOW,
            config: &topic_config,
        };
        let mut logs = directory.load_logs(&options).unwrap().logs;
        let mut log = logs.pop().unwrap();
        let first = Self::of(&mut log);
        // The second look-up must give the same results after the repair.
        assert_eq!(Self::of(&mut log), first);
        log.close().unwrap();
        first
    }
}

/// Flips every bit of an index after a clean shutdown. All look-ups must return the same results,
/// and damage that affects a look-up must be logged.
#[test]
fn flipped_index_bits_change_no_result() {
    let root = tempfile::tempdir_in("/dev/shm").unwrap_or_else(|_| tempfile::tempdir().unwrap());
    let intact_at = root.path().join("intact");
    intact(&intact_at);
    let dir = root.path().join("place");
    let files = copy(&intact_at, &dir);
    let expected = Responses::of_directory(&dir);
    let is_index = |file: &&PathBuf| file.display().to_string().ends_with("index");
    let indexes: Vec<_> = files.iter().filter(is_index).collect();
    let every = if test_rng::is_full_check() { 1 } else { 23 };
    let (mut all, mut named) = (0, 0);
    for file in indexes {
        let name = file.file_name().unwrap().to_str().unwrap();
        if name.ends_with(".txnindex") {
            continue;
        }
        let bits = std::fs::metadata(file).unwrap().len() * 8;
        for bit in (all % every..bits).step_by(every as usize) {
            copy(&intact_at, &dir);
            let mut content = std::fs::read(file).unwrap();
            content[bit as usize / 8] ^= 1 << (bit % 8);
            std::fs::write(file, content).unwrap();
            let context = Context(bit, format!("bit {bit} of {name}"));
            let (responses, logged) = captured_log::during(|| Responses::of_directory(&dir));
            assert_eq!(responses.reads, expected.reads, "{}: {logged}", context.1);
            assert_eq!(responses.times, expected.times, "{}: {logged}", context.1);
            assert_eq!(
                responses.too_old, expected.too_old,
                "{}: {logged}",
                context.1
            );
            all += 1;
            let segment = name.split('.').next().unwrap();
            named += u64::from(logged.contains(name) || logged.contains(&format!("{segment}.log")));
        }
    }
    println!("{named} of {all} reported; the others change no result");
    assert!(all > 50 && named > all / 2, "{named} of {all}");
}

/// Files in which some damage cannot be detected, and why that is harmless.
const UNSEEN: &[(&str, &str)] = &[
    (
        ".index",
        "recovery rebuilds it anyway, or the entry changes no result",
    ),
    (
        ".timeindex",
        "recovery rebuilds it anyway, or the entry changes no result",
    ),
    (
        ".txnindex",
        "no checksum: another producer id, or another offset in the right order",
    ),
    (
        ".snapshot",
        "only the newest one is read; older ones are a fallback",
    ),
    (
        "leader-epoch-checkpoint",
        "no checksum: another number in the right order",
    ),
    (
        "partition.metadata",
        "no checksum: another id, which is compared with the cluster metadata",
    ),
    (
        "-checkpoint",
        "no checksum: another number; recovery only uses it as its starting point",
    ),
    (
        "meta.properties",
        "no checksum: another id, which is compared with the other directories",
    ),
    (
        "quorum-state",
        "no checksum: another epoch, which only increases",
    ),
    (".kafka_cleanshutdown", "no checksum: another broker epoch"),
    (
        ".checkpoint",
        "the CRC does not cover offsets and epochs, which are unused there; readers detect missing batches by the missing footer",
    ),
    (
        ".log",
        "the CRC does not cover offsets and epochs; a segment without some of its batches looks compacted",
    ),
];

/// Damages one file. Returns its name and whether the damage was reported.
fn damaged_run(seed: u64, intact: &Path, known: &BTreeSet<Vec<u8>>) -> (String, bool) {
    let rng = &mut Rng(seed);
    let dir = tempfile::tempdir_in("/dev/shm").unwrap_or_else(|_| tempfile::tempdir().unwrap());
    let files = copy(intact, dir.path());
    let file = &files[rng.below(files.len() as i64) as usize];
    let before = std::fs::read(file).unwrap();
    let context = Context(seed, damage(file, rng));
    let clean = rng.one_in(2);
    if !clean {
        let _ = std::fs::remove_file(dir.path().join(".kafka_cleanshutdown"));
        let _ = std::fs::remove_file(dir.path().join("recovery-point-offset-checkpoint"));
    }
    let name = file.file_name().unwrap().to_str().unwrap().to_owned();
    let there = file.exists();
    let after = std::fs::read(file).unwrap_or_default();
    let (client_sees, logged) = captured_log::during(|| use_directory(dir.path(), clean, known));
    // An index may be reported by its segment.
    let segment = name.split('.').next().unwrap();
    let of_segment = name.ends_with("index") && logged.contains(&format!("{segment}.log"));
    let named = logged.contains(&name) || of_segment || client_sees;
    assert!(
        named || !there || may_go_unseen(&name, &before, &after),
        "{} is not reported in {logged:?}",
        context.1
    );
    (name, named)
}

/// Whether this damage cannot be detected in this kind of file.
fn may_go_unseen(name: &str, before: &[u8], after: &[u8]) -> bool {
    let kind = UNSEEN.iter().find(|(kind, _)| name.ends_with(kind));
    let Some((kind, _)) = kind else { return false };
    match *kind {
        // Detected by the CRC, except in fields that it does not cover and for whole missing
        // batches.
        ".log" | ".checkpoint" => {
            let positions = batch_starts(before);
            let differs = before.iter().zip(after).position(|(a, b)| a != b);
            match differs {
                Some(at) => {
                    let start = positions.iter().rev().find(|start| **start <= at).unwrap();
                    at - start < 8 || (12..16).contains(&(at - start))
                }
                None => positions.contains(&after.len()),
            }
        }
        ".txnindex" => after.len().is_multiple_of(34),
        ".index" | ".timeindex" | ".snapshot" => true,
        // A truncated text is detected, unless the rest is valid too.
        _ => std::str::from_utf8(after).is_ok(),
    }
}

fn batch_starts(content: &[u8]) -> Vec<usize> {
    let mut starts = vec![0];
    for batch in BatchIter::new(content) {
        starts.push(starts.last().unwrap() + batch.unwrap().bytes.len());
    }
    starts
}

#[test]
fn damage_is_reported_and_never_returned() {
    let root = tempfile::tempdir().unwrap();
    let intact_at = root.path().join("intact");
    let known = intact(&intact_at);
    let files = copy(&intact_at, &root.path().join("copy"));
    let is_of = |name: &str, kind: &str| name.ends_with(kind);
    for (kind, _) in UNSEEN {
        let there = files
            .iter()
            .any(|file| is_of(&file.display().to_string(), kind));
        assert!(there, "{kind} is among {files:?}");
    }
    let (_, logged) =
        captured_log::during(|| use_directory(&root.path().join("copy"), true, &known));
    assert_eq!(logged, "", "no damage, no warning");
    let found: Vec<_> = test_rng::seeds(150, 300)
        .map(|seed| damaged_run(seed, &intact_at, &known))
        .collect();
    for (kind, reason) in UNSEEN {
        let of_kind = || found.iter().filter(|(name, _)| is_of(name, kind));
        let (all, named) = (
            of_kind().count(),
            of_kind().filter(|(_, named)| *named).count(),
        );
        println!("{kind}: {named} of {all} reported; the others: {reason}");
        assert!(all < 8 || named > 0, "damage to {kind} is never reported");
    }
}
