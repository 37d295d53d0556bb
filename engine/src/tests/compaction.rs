//! Compacts random histories and compares the result with a model, and injects a crash at every
//! step of the swap.

use super::*;
use crate::compact::{
    CompactionFailureRetryability, CompactionResources, CompactionStats, CompactionStepResult,
    CompactionStopSignal, CompactionThrottler, PlannedCleanedSegmentSwap,
};
use crate::config::CleanupPolicy;
use crate::disk::fault;
use crate::disk::fault::InjectedDiskCallFault;
use crate::segment::removal::DelayedFileRemoval;
use protocol::batch::control::{EndTransactionMarker, TransactionResult};
use protocol::batch::{Compression, RecordView};
use rustix::io::Errno;
use std::collections::{BTreeMap, BTreeSet};
use std::io;
use test_rng::Rng;

const PRODUCERS: i64 = 3;
const DAY_MS: i64 = 24 * 60 * 60 * 1000;

/// A record as a `read_committed` consumer sees it.
#[derive(Clone, Debug, PartialEq, Eq)]
struct Seen {
    key: Vec<u8>,
    value: Option<Vec<u8>>,
    timestamp: i64,
}

pub(super) fn compacted() -> TestLog {
    TestLog::new(LogConfig {
        cleanup: CleanupPolicy {
            delete: false,
            compact: true,
        },
        segment_bytes_max: 1500,
        index_interval_bytes: 200,
        cleanable_ratio_min: 0.0,
        ..LogConfig::default()
    })
}

fn limits() -> CompactionResources {
    CompactionResources {
        key_map_bytes: 1 << 16,
        load_factor: 0.9,
        io_buffer_bytes: 8192,
        throttle: Arc::new(CompactionThrottler::new(f64::MAX)),
        stop_signal: Arc::new(CompactionStopSignal::default()),
    }
}

/// Compacts a log; `swap` replaces a group of segments.
fn compact_with(
    log: &mut Log,
    now: i64,
    limits: CompactionResources,
    mut swap: impl FnMut(&mut Log, PlannedCleanedSegmentSwap) -> io::Result<()>,
) -> io::Result<Option<CompactionStats>> {
    let check = log
        .check_dirty(log.log_end_offset())
        .expect("the topic is compacted");
    let Some(cleanable) = check.run_blocking(TimestampMs(now))? else {
        return Ok(None);
    };
    let mut compaction = log
        .start_compaction(cleanable, limits, TimestampMs(now))
        .expect("the log can be compacted");
    loop {
        match compaction.step_blocking()? {
            CompactionStepResult::Group(group) => {
                let planned = log.start_swap(group).expect("nothing else has changed");
                swap(log, planned)?;
            }
            CompactionStepResult::Finished(cleaned) => {
                log.finish_compaction(&cleaned);
                return Ok(Some(cleaned));
            }
        }
    }
}

fn replace(log: &mut Log, swap: PlannedCleanedSegmentSwap) -> io::Result<()> {
    let (swapped, removal) = swap.run_blocking()?;
    log.finish_swap(swapped);
    removal.run_blocking();
    Ok(())
}

pub(super) fn compact(log: &mut Log, now: i64) -> Option<CompactionStats> {
    compact_with(log, now, limits(), replace).unwrap()
}

fn random_history(rng: &mut Rng, log: &mut Log, batches: i64) {
    let mut sequences = BTreeMap::new();
    let mut open = BTreeSet::new();
    for at in 0..batches {
        let producer = rng.below(PRODUCERS + 1);
        if open.contains(&producer) && rng.one_in(3) {
            end(log, producer, rng.one_in(2), at);
            open.remove(&producer);
            continue;
        }
        let mut options = BatchOptions {
            compression: Compression::ALL[rng.below(5) as usize],
            ..BatchOptions::default()
        };
        let records = 1 + rng.below(5);
        if producer > 0 {
            let sequence = sequences.entry(producer).or_insert(0);
            options.producer_id = ProducerId(producer);
            options.producer_epoch = ProducerEpoch(0);
            options.base_sequence = *sequence;
            *sequence += records;
            // Producer 1 is idempotent, but not transactional.
            options.transactional = producer > 1;
            if options.transactional {
                open.insert(producer);
            }
        }
        let mut builder = BatchBuilder::new(options);
        for _ in 0..records {
            let key = [rng.below(12) as u8];
            let value = vec![at as u8; rng.below(60) as usize];
            builder.append(&NewRecord {
                timestamp: TimestampMs(NOW.0 + at),
                key: Some(&key),
                value: (!rng.one_in(5)).then_some(&value[..]),
                headers: &[("h", Some(b"x"))],
            });
        }
        let append = AppendRequest {
            origin: AppendOrigin::VerifiedClient,
            ..of_client(builder.finish().into())
        };
        append_all(log, [append]).pop().unwrap().unwrap();
    }
    for producer in open {
        end(log, producer, rng.one_in(2), batches);
    }
    let write = log.start_roll(NOW).unwrap();
    let written = run(write.run());
    log.finish_write(written, &mut Vec::new());
}

fn end(log: &mut Log, producer: i64, commits: bool, at: i64) {
    let result = match commits {
        true => TransactionResult::Commit,
        false => TransactionResult::Abort,
    };
    let marker = EndTransactionMarker {
        result,
        coordinator_epoch: 0,
    };
    let time = TimestampMs(NOW.0 + at);
    let batches = marker.batch(ProducerId(producer), ProducerEpoch(0), time);
    let append = AppendRequest {
        origin: AppendOrigin::Coordinator,
        ..of_client(batches.into())
    };
    append_all(log, [append]).pop().unwrap().unwrap();
}

/// Every record that a `read_committed` consumer sees, by offset.
fn committed(log: &Log) -> BTreeMap<i64, Seen> {
    let aborted = log.aborted_transactions(Offset(0), log.log_end_offset());
    let mut aborted = run(aborted.run()).unwrap();
    let mut skipping = BTreeSet::new();
    let mut seen = BTreeMap::new();
    let mut scratch = Vec::new();
    log.replay(Offset(0), &mut |batch| {
        let header = &batch.header;
        let producer = header.producer_id;
        aborted.retain(|a| {
            let begins = a.first_offset <= header.last_offset();
            if begins {
                skipping.insert(a.producer_id.0);
            }
            !begins
        });
        if header.attributes.is_control() {
            skipping.remove(&producer.0);
            return std::ops::ControlFlow::Continue(());
        }
        if header.attributes.is_transactional() && skipping.contains(&producer.0) {
            return std::ops::ControlFlow::Continue(());
        }
        for record in batch.records_in(&mut scratch, 1 << 20).unwrap() {
            let RecordView {
                offset,
                timestamp,
                key,
                value,
                headers,
            } = record.unwrap();
            assert_eq!(headers.collect::<Vec<_>>(), [("h", Some(&b"x"[..]))]);
            let record = Seen {
                key: key.unwrap().to_vec(),
                value: value.map(<[u8]>::to_vec),
                timestamp: timestamp.0,
            };
            seen.insert(offset.0, record);
        }
        std::ops::ControlFlow::Continue(())
    })
    .unwrap();
    seen
}

/// The newest record of each key, by offset.
fn newest(records: &BTreeMap<i64, Seen>) -> BTreeMap<i64, Seen> {
    let mut offsets = BTreeMap::new();
    for (offset, record) in records {
        offsets.insert(&record.key, *offset);
    }
    let newest: BTreeSet<i64> = offsets.into_values().collect();
    let mut left = records.clone();
    left.retain(|offset, _| newest.contains(offset));
    left
}

fn seeds() -> std::ops::Range<u64> {
    test_rng::seeds(5, 30)
}

#[test]
fn the_newest_committed_record_of_each_key_is_kept() {
    for seed in seeds() {
        let rng = &mut Rng(seed);
        let dir = compacted();
        let mut log = dir.open(Shutdown::Closed);
        random_history(rng, &mut log, 150);
        let (all, end) = (committed(&log), log.log_end_offset());
        let cleaned = compact(&mut log, NOW.0).unwrap();
        assert_eq!(cleaned.end, end, "seed {seed}");
        let expected = newest(&all);
        assert_eq!(committed(&log), expected, "seed {seed}");
        verify_indexes(&dir.directory);
        assert_eq!(
            compact(&mut log, NOW.0).unwrap().keys,
            0,
            "nothing is dirty"
        );
        assert_eq!(committed(&log), expected, "seed {seed}");

        // More records with the same keys, and a later day, on which the tombstones have expired.
        let values: BTreeMap<_, _> = expected
            .iter()
            .filter(|(_, record)| record.value.is_some())
            .map(|(offset, record)| (*offset, record.clone()))
            .collect();
        compact(&mut log, NOW.0 + DAY_MS).unwrap();
        assert_eq!(committed(&log), values, "seed {seed}");
        assert_eq!(log.log_end_offset(), end);
        log.close().unwrap();
        let log = dir.open(Shutdown::Closed);
        assert_eq!(committed(&log), values, "seed {seed}");
        assert_eq!(log.log_end_offset(), end);
        assert!(dir.bases().len() < 12, "small segments are merged");
    }
}

#[test]
fn groups_that_do_not_fit_are_passed_over_without_bringing_values_back() {
    let values = |log: &Log| {
        let mut values = newest(&committed(log));
        values.retain(|_, it| it.value.is_some());
        values
    };
    let mut shrunk = 0;
    for seed in seeds() {
        let (rng, dir) = (&mut Rng(seed), compacted());
        let mut log = dir.open(Shutdown::Closed);
        random_history(rng, &mut log, 100);
        let (expected, bytes) = (values(&log), log.size_bytes());
        // Each day the horizons of the day before have passed.
        for day in 0..4 {
            let segment = log.segments.sealed[0].clone();
            let check = log.check_dirty(log.log_end).unwrap();
            let now = TimestampMs(NOW.0 + day * DAY_MS);
            let cleanable = check.run_blocking(now).unwrap().unwrap();
            let limits = CompactionResources {
                io_buffer_bytes: 128,
                ..limits()
            };
            let mut compaction = log.start_compaction(cleanable, limits, now).unwrap();
            // The first is the head of the list of batches.
            fault::fail_copy_after(1);
            let error = loop {
                match compaction.step_blocking() {
                    Ok(CompactionStepResult::Group(group)) => {
                        let swap = log.start_swap(group).unwrap();
                        replace(&mut log, swap).unwrap();
                    }
                    Ok(CompactionStepResult::Finished(_)) => panic!("seed {seed}: it is repeated"),
                    Err(error) => break error,
                }
            };
            assert_eq!(
                log.fail_compaction(&error),
                CompactionFailureRetryability::Shortage
            );
            assert!(Arc::ptr_eq(&segment, &log.segments.sealed[0]));
            assert_eq!(values(&log), expected, "seed {seed}");
            verify_indexes(&dir.directory);
        }
        shrunk += usize::from(log.size_bytes() < bytes / 2);
        compact(&mut log, NOW.0 + 4 * DAY_MS).unwrap();
        assert_eq!(values(&log), expected, "seed {seed}");
    }
    assert!(shrunk > 0, "later groups are compacted");
}

#[test]
fn sequence_numbers_survive_compaction_and_replay() {
    let dir = compacted();
    let mut log = dir.open(Shutdown::Closed);
    for sequence in 0..4 {
        let sent = idempotent(9, 0, sequence, 1);
        append(&mut log, sent).unwrap();
    }
    append(&mut log, batch(1, NOW.0)).unwrap();
    let write = log.start_roll(NOW).unwrap();
    let written = run(write.run());
    log.finish_write(written, &mut Vec::new());
    compact(&mut log, NOW.0).unwrap();
    assert_eq!(
        offsets(&log),
        [(3, 3), (4, 4)],
        "the last batch is kept without records"
    );
    log.close().unwrap();
    for file in crate::open::leftover_files::list(&dir.directory).unwrap() {
        if file.kind == SegmentFileKind::Snapshot {
            std::fs::remove_file(file.within(&dir.directory)).unwrap();
        }
    }
    let recovery_point = Offset(0);
    let mut log = dir.open(Shutdown::Crashed { recovery_point });
    let again = append(&mut log, idempotent(9, 0, 3, 1)).unwrap();
    assert!(again.duplicate);
    append(&mut log, idempotent(9, 0, 4, 1)).unwrap();
}

#[test]
fn a_crash_during_the_swap_loses_nothing() {
    for seed in 0..if test_rng::is_full_check() { 2 } else { 1 } {
        let mut steps = 0;
        loop {
            let dir = compacted();
            let mut log = dir.open(Shutdown::Closed);
            random_history(&mut Rng(seed), &mut log, 40);
            let all = committed(&log);
            let end = log.log_end_offset();
            let mut left = steps;
            let done = compact_with(&mut log, NOW.0, limits(), |log, swap| {
                let (swapped, removal) = swap.run_with(&mut || {
                    left -= 1;
                    match left {
                        0 => Err(io::Error::other("simulated power loss")),
                        _ => Ok(()),
                    }
                })?;
                log.finish_swap(swapped);
                drop(removal);
                Ok(())
            });
            drop(log);
            let mut log = dir.open(Shutdown::Crashed {
                recovery_point: end,
            });
            assert_eq!(log.log_end_offset(), end);
            let found = committed(&log);
            assert_eq!(newest(&found), newest(&all), "seed {seed}, step {steps}");
            assert!(found.iter().all(|(at, record)| all.get(at) == Some(record)));
            verify_indexes(&dir.directory);
            let settled = crate::open::leftover_files::list(&dir.directory).unwrap();
            assert!(
                settled
                    .iter()
                    .all(|file| file.stage == SegmentFileStage::Current)
            );
            compact(&mut log, NOW.0).unwrap();
            assert_eq!(committed(&log), newest(&all), "seed {seed}, step {steps}");
            if done.is_ok() && steps > 0 {
                break;
            }
            steps += 1;
        }
        assert!(steps > 10, "the swap has several steps");
    }
}

#[test]
fn a_full_key_map_limits_the_compaction() {
    let dir = compacted();
    let mut log = dir.open(Shutdown::Closed);
    random_history(&mut Rng(1), &mut log, 200);
    let all = committed(&log);
    let small = || CompactionResources {
        key_map_bytes: 24 * 9,
        ..limits()
    };
    let mut rounds = 0;
    while log.cleaned_to() != Some(log.log_end_offset()) {
        compact_with(&mut log, NOW.0, small(), |log, swap| {
            let (swapped, removal) = swap.run_blocking()?;
            log.finish_swap(swapped);
            removal.run_blocking();
            Ok(())
        })
        .unwrap();
        assert_eq!(newest(&committed(&log)), newest(&all));
        rounds += 1;
        assert!(rounds < 500, "each round makes progress");
    }
    assert!(rounds > 2);
}

#[test]
fn young_open_and_active_segments_are_not_compacted() {
    let dir = TestLog::new(LogConfig {
        compaction_lag_ms_min: 1000,
        ..(*compacted().config).clone()
    });
    let mut log = dir.open(Shutdown::Closed);
    let roll = |log: &mut Log| {
        let write = log.start_roll(NOW).unwrap();
        let written = run(write.run());
        log.finish_write(written, &mut Vec::new());
    };
    for at in 0..3 {
        append(&mut log, batch(2, NOW.0 + at * 1000)).unwrap();
        roll(&mut log);
    }
    append(&mut log, batch(2, NOW.0)).unwrap();
    compact(&mut log, NOW.0 + 2500);
    assert_eq!(
        log.cleaned_to(),
        Some(Offset(4)),
        "the third segment is too young"
    );
    assert_eq!(offsets(&log), [(2, 3), (4, 5), (6, 7)]);
}

#[test]
fn damaged_segments_are_not_compacted() {
    let dir = compacted();
    let mut log = dir.open(Shutdown::Closed);
    random_history(&mut Rng(3), &mut log, 60);
    let path = dir.path(dir.bases()[1], SegmentFileKind::Log);
    let mut content = std::fs::read(&path).unwrap();
    let last = content.len() - 1;
    content[last] ^= 1;
    std::fs::write(&path, &content).unwrap();
    let before = dir.bases();
    let failed = compact_with(&mut log, NOW.0, limits(), |_, _| unreachable!());
    let error = failed.unwrap_err();
    assert_eq!(error.kind(), io::ErrorKind::InvalidData);
    assert_eq!(dir.bases(), before);
    assert_eq!(
        log.fail_compaction(&error),
        CompactionFailureRetryability::Uncleanable
    );
    assert!(log.check_dirty(log.log_end_offset()).is_none());
}

/// Lets each call of the disk fail because it is full. Only a failure between the renames of a
/// replacement is permanent.
#[test]
fn compactions_can_be_repeated_after_a_shortage() {
    let full = InjectedDiskCallFault::Error(Errno::NOSPC.raw_os_error());
    let mut repeated = 0;
    for call in 0.. {
        let dir = compacted();
        let mut log = dir.open(Shutdown::Closed);
        random_history(&mut Rng(5), &mut log, 40);
        let all = committed(&log);
        fault::watch(Some((call, full)));
        let compacted = compact_with(&mut log, NOW.0, limits(), replace);
        let site = fault::injected_site();
        fault::unwatch();
        let Some((file, _)) = site else {
            break;
        };
        match compacted.map_err(|error| log.fail_compaction(&error)) {
            Ok(_) => {}
            Err(CompactionFailureRetryability::Uncleanable) => {
                let replaces = ["compact/swap.rs", "segment/removal.rs"];
                assert!(replaces.iter().any(|end| file.ends_with(end)), "{file}");
                continue;
            }
            Err(CompactionFailureRetryability::Shortage) => {
                repeated += 1;
                compact(&mut log, NOW.0).unwrap();
            }
        }
        assert_eq!(committed(&log), newest(&all), "call {call}");
    }
    assert!(repeated > 20, "{repeated}");
}

#[test]
fn a_stopped_compaction_leaves_no_files() {
    let dir = compacted();
    let mut log = dir.open(Shutdown::Closed);
    random_history(&mut Rng(4), &mut log, 60);
    let limits = limits();
    limits.stop_signal.stop();
    let stopped = compact_with(&mut log, NOW.0, limits, |_, _| unreachable!());
    assert_eq!(stopped.unwrap_err().kind(), io::ErrorKind::Interrupted);
    let files = crate::open::leftover_files::list(&dir.directory).unwrap();
    assert!(
        files
            .iter()
            .all(|file| file.stage == SegmentFileStage::Current)
    );
}

/// A reader rebuilds a damaged index while a compacted segment replaces its segment: the new
/// segment must keep its own index.
#[test]
fn an_index_repair_during_the_swap_does_not_affect_the_new_segment() {
    let dir = compacted();
    let mut log = dir.open(Shutdown::Closed);
    random_history(&mut Rng(6), &mut log, 60);
    let damaged = log.segments.sealed[0].clone();
    let (path, bytes) = (
        damaged.path(SegmentFileKind::OffsetIndex),
        damaged.index_bytes().0,
    );
    assert!(bytes > 0);
    compact_with(&mut log, NOW.0, limits(), |log, swap| {
        let (swapped, done) = std::sync::mpsc::channel();
        let elsewhere = Arc::new(std::sync::Mutex::new(None));
        let theirs = elsewhere.clone();
        let start = move || {
            let thread = std::thread::spawn(move || {
                let outcome = swap.run_blocking();
                let _ = swapped.send(());
                outcome
            });
            // The swap finishes now only if it is not blocked.
            let _ = done.recv_timeout(std::time::Duration::from_millis(300));
            *theirs.lock().unwrap() = Some(thread);
        };
        match damaged.file_state.is_in_use() {
            true => {
                damaged.close_files();
                std::fs::write(&path, vec![255; bytes])?;
                crate::disk::fault::before_next_rename(start);
                damaged.floor_position_blocking(Offset(3))?;
            }
            false => start(),
        }
        let thread = elsewhere.lock().unwrap().take().unwrap();
        let (swapped, removal) = thread.join().unwrap()?;
        log.finish_swap(swapped);
        removal.run_blocking();
        Ok(())
    })
    .unwrap();
    log.close().unwrap();
    verify_indexes(&dir.directory);
}

/// All records of a log in any format: offset, key, value.
fn of_any_format(log: &Log) -> Vec<(i64, Vec<u8>, Option<Vec<u8>>)> {
    use crate::segment::scan::SegmentBatchScanner;
    use protocol::log_entry::BatchOrLegacyMessage;
    let mut found = Vec::new();
    let mut scratch = Vec::new();
    for segment in log.segments.sealed.iter() {
        let file = segment.file_blocking().unwrap();
        let mut scan = SegmentBatchScanner::new(file, protocol::ids::Position::ZERO, segment.end);
        while let Some(next) = scan.next_of_any_format().unwrap() {
            match next {
                BatchOrLegacyMessage::Batch(batch) => {
                    for record in batch.records_in(&mut scratch, 1 << 20).unwrap() {
                        let record = record.unwrap();
                        let value = record.value.map(<[u8]>::to_vec);
                        found.push((record.offset.0, record.key.unwrap().to_vec(), value));
                    }
                }
                BatchOrLegacyMessage::Message(_) => {
                    let mut each = |record: protocol::legacy_record_set::LegacyRecord<'_>| {
                        let value = record.value.map(<[u8]>::to_vec);
                        found.push((record.offset.0, record.key.unwrap_or(b"-").to_vec(), value));
                    };
                    protocol::legacy_record_set::read(next.bytes(), 1 << 20, &mut each).unwrap();
                }
            }
        }
    }
    found
}

/// Segments of every old format and codec; later ones have newer records of the same keys.
#[test]
fn old_formats_are_kept_by_compaction() {
    use protocol::legacy_record_set::{LegacyMagic, LegacyRecordSetBuilder};
    let dir = compacted();
    dir.open(Shutdown::Closed).close().unwrap();
    let sets = [LegacyMagic::V0, LegacyMagic::V1]
        .into_iter()
        .flat_map(|magic| {
            Compression::ALL[..4]
                .iter()
                .map(move |codec| (magic, *codec))
        });
    let mut next = 0;
    for (magic, codec) in sets {
        let mut set = LegacyRecordSetBuilder::new(magic, codec, None);
        let base = next;
        for (key, value) in [(0, Some(b"v")), (1, None), (2, Some(b"v"))] {
            // A key of this set, a key common to all sets, and no key.
            let key = [[base as u8, 0], [77, 77], [0, 0]][key];
            let key = (key != [0, 0] || next % 6 != 5).then_some(&key[..]);
            let time = TimestampMs(NOW.0 + next);
            set.append(Offset(next), time, key, value.map(|value| &value[..]));
            next += 1;
        }
        std::fs::write(dir.path(base, SegmentFileKind::Log), set.finish()).unwrap();
        for index in [SegmentFileKind::OffsetIndex, SegmentFileKind::TimeIndex] {
            std::fs::write(dir.path(base, index), "").unwrap();
        }
    }
    let mut log = dir.open(Shutdown::Closed);
    append(&mut log, batch(2, NOW.0)).unwrap();
    let write = log.start_roll(NOW).unwrap();
    log.finish_write(run(write.run()), &mut Vec::new());
    let before = of_any_format(&log);
    let mut newest = BTreeMap::new();
    for (offset, key, _) in &before {
        newest.insert(key.clone(), *offset);
    }
    compact(&mut log, NOW.0).unwrap();
    let left = of_any_format(&log);
    let expected: Vec<_> = before
        .iter()
        .filter(|(offset, key, _)| newest[key] == *offset && key != b"-")
        .cloned()
        .collect();
    assert_eq!(left, expected);
    assert!(left.len() < before.len() / 2 && left.iter().any(|(_, _, value)| value.is_none()));
    // Later, when the clean part is old enough, tombstones are removed.
    let first = log.segments.sealed[0].clone();
    let file = std::fs::File::open(first.path(SegmentFileKind::Log)).unwrap();
    file.set_modified(std::time::UNIX_EPOCH).unwrap();
    append(&mut log, batch(1, NOW.0)).unwrap();
    let write = log.start_roll(NOW).unwrap();
    log.finish_write(run(write.run()), &mut Vec::new());
    let config = LogConfig {
        delete_retention_ms: -1,
        ..(*dir.config).clone()
    };
    log.set_config(Arc::new(config));
    compact(&mut log, NOW.0).unwrap();
    let left = of_any_format(&log);
    assert!(left.iter().all(|(_, _, value)| value.is_some()), "{left:?}");
    log.close().unwrap();
    assert_eq!(of_any_format(&dir.open(Shutdown::Closed)), left);
}

#[test]
fn readers_skip_aborted_records_across_the_swap() {
    let dir = compacted();
    let mut log = dir.open(Shutdown::Closed);
    random_history(&mut Rng(5), &mut log, 100);
    let ask = |log: &Log| log.aborted_transactions(Offset(0), log.log_end_offset());
    let all = run(ask(&log).run()).unwrap();
    let begun = ask(&log);
    let mut removals = Vec::new();
    compact_with(&mut log, NOW.0, limits(), |log, swap| {
        let (swapped, removal) = swap.run_blocking()?;
        log.finish_swap(swapped);
        removals.push(removal);
        Ok(())
    })
    .unwrap();
    assert!(!all.is_empty());
    assert_eq!(run(begun.run()).unwrap(), all, "the files were renamed");
    removals
        .into_iter()
        .for_each(DelayedFileRemoval::run_blocking);
}

/// The offsets that a `read_committed` consumer gets from one read, and its next offset.
fn handed_out(log: &Log, from: Offset) -> (Vec<i64>, Offset) {
    let slice = log.read(LogReadRange {
        offset: from,
        upper_bound: log.log_end_offset(),
        bytes_max: 500,
        min_one_batch: true,
    });
    let slice = run(slice.unwrap().run()).unwrap();
    let bytes = run(slice.bytes()).unwrap();
    let aborted = log.aborted_transactions(from, log.log_end_offset());
    let mut aborted = run(aborted.below(slice.segment_end).run()).unwrap();
    let (mut skipping, mut offsets, mut next) = (BTreeSet::new(), Vec::new(), from);
    let mut scratch = Vec::new();
    for batch in BatchIter::new(&bytes).map_while(Result::ok) {
        let header = &batch.header;
        aborted.retain(|aborted| {
            let begins = aborted.first_offset <= header.last_offset();
            begins.then(|| skipping.insert(aborted.producer_id));
            !begins
        });
        next = header.last_offset().next();
        assert!(header.last_offset() < slice.segment_end);
        if header.attributes.is_control() {
            skipping.remove(&header.producer_id);
        } else if !(header.attributes.is_transactional() && skipping.contains(&header.producer_id))
        {
            let records = batch.records_in(&mut scratch, 1 << 20).unwrap();
            let all = records.map(|record| record.unwrap().offset);
            offsets.extend(all.filter(|at| *at >= from).map(|at| at.0));
        }
    }
    (offsets, next)
}

#[test]
fn aborted_records_are_skipped_from_any_offset() {
    for seed in seeds() {
        let dir = compacted();
        let mut log = dir.open(Shutdown::Closed);
        random_history(&mut Rng(seed), &mut log, 90);
        // A small key map: after its end, aborted records are still present.
        let few = CompactionResources {
            key_map_bytes: 24 * 9,
            ..limits()
        };
        compact_with(&mut log, NOW.0, few, |log, swap| {
            let (swapped, removal) = swap.run_blocking()?;
            log.finish_swap(swapped);
            removal.run_blocking();
            Ok(())
        })
        .unwrap();
        let expected = committed(&log);
        for from in 0..log.log_end_offset().0 {
            let (seen, next) = handed_out(&log, Offset(from));
            assert!(
                next.0 > from,
                "seed {seed}: a reader at {from} makes progress"
            );
            let expected = expected.range(from..next.0).map(|(at, _)| *at);
            assert_eq!(
                seen,
                expected.collect::<Vec<_>>(),
                "seed {seed} from {from}"
            );
        }
    }
}
