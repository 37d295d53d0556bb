//! Truncation of a log's end.

use super::*;
use crate::read::offset_lookup::ListOffsetsQuery;

fn filled(dir: &TestLog) -> Log {
    let mut log = dir.open(Shutdown::Closed);
    for at in 0..60 {
        let append = AppendRequest {
            leader_epoch: LeaderEpoch(at / 7),
            ..of_client(batch(3, 1000 + i64::from(at)))
        };
        append_all(&mut log, [append]).pop().unwrap().unwrap();
    }
    log
}

#[test]
fn truncation_works_at_every_offset() {
    for target in (0..180).step_by(7) {
        let dir = TestLog::new(small_segments());
        let mut log = filled(&dir);
        let removals = log.truncate_to(Offset(target), NOW).unwrap();
        assert_eq!(log.log_end_offset(), Offset(target));
        let whole = target / 3;
        let expected: Vec<_> = (0..whole).map(|at| (at * 3, at * 3 + 2)).collect();
        assert_eq!(offsets(&log), expected);
        assert!(
            log.epochs
                .entries()
                .iter()
                .all(|e| e.start_offset < Offset(target))
        );
        let latest = run(log
            .offset_for_timestamp(ListOffsetsQuery::MaxTimestamp)
            .run())
        .unwrap();
        assert_eq!(
            latest.map(|f| f.timestamp.0),
            (whole > 0).then_some(999 + whole),
            "{target}"
        );
        removals
            .into_iter()
            .for_each(|removal| removal.run_blocking());
        let deleted = crate::open::leftover_files::list(&dir.directory).unwrap();
        assert!(deleted.iter().all(|f| f.stage == SegmentFileStage::Current));
        let appended = append(&mut log, batch(3, 2000)).unwrap();
        assert_eq!(appended.first_offset, Offset(target));
        for at in 0..20 {
            append(&mut log, batch(3, 2001 + at)).unwrap();
        }
        let read = offsets(&log);
        assert_eq!(read.len() as i64, whole + 21);
        log.close().unwrap();
        verify_indexes(&dir.directory);
        assert_eq!(offsets(&dir.open(Shutdown::Closed)), read);
    }
}

#[test]
fn a_target_beyond_the_end_removes_only_unused_epochs() {
    let dir = TestLog::new(small_segments());
    let mut log = filled(&dir);
    log.begin_leader_epoch(LeaderEpoch(50));
    assert_eq!(log.latest_epoch(), Some(LeaderEpoch(50)));
    assert!(log.truncate_to(Offset(500), NOW).unwrap().is_empty());
    assert_eq!(log.log_end_offset(), Offset(180));
    assert_eq!(log.latest_epoch(), Some(LeaderEpoch(8)));
}

#[test]
fn a_log_can_restart_at_another_offset() {
    let dir = TestLog::new(small_segments());
    let mut log = filled(&dir);
    append(&mut log, idempotent(1, 0, 0, 1)).unwrap();
    for start in [1000, 1000, 5] {
        let removals = log.truncate_fully_and_start_at(Offset(start), NOW).unwrap();
        removals
            .into_iter()
            .for_each(|removal| removal.run_blocking());
        assert_eq!(
            (log.log_start_offset(), log.log_end_offset()),
            (Offset(start), Offset(start))
        );
        assert_eq!(dir.bases(), [start]);
        assert_eq!(log.active_producers().len(), 0);
        assert_eq!(log.latest_epoch(), None);
        assert_eq!(
            append(&mut log, batch(2, 1)).unwrap().first_offset,
            Offset(start)
        );
        assert_eq!(offsets(&log), [(start, start + 1)]);
    }
    drop(log);
    let log = dir.open(Shutdown::Crashed {
        recovery_point: Offset(0),
    });
    assert_eq!(offsets(&log), [(5, 6)]);
}

#[test]
fn a_target_before_the_first_segment_restarts_the_log() {
    let dir = TestLog::new(small_segments());
    let mut log = dir.open_from(Shutdown::Closed, Offset(100));
    append(&mut log, batch(2, 1)).unwrap();
    let _ = log.truncate_to(Offset(40), NOW).unwrap();
    assert_eq!(
        (log.log_start_offset(), log.log_end_offset()),
        (Offset(40), Offset(40))
    );
}

#[test]
fn producer_states_are_truncated() {
    let dir = TestLog::new(small_segments());
    let mut log = dir.open(Shutdown::Closed);
    for at in 0..60 {
        append(&mut log, idempotent(1, 0, at, 1)).unwrap();
    }
    for at in 0..5 {
        append(&mut log, idempotent(2, 0, at, 1)).unwrap();
    }
    let _ = log.truncate_to(Offset(50), NOW).unwrap();
    assert_eq!(log.active_producers().len(), 1);
    assert!(append(&mut log, idempotent(1, 0, 51, 1)).is_err());
    assert!(append(&mut log, idempotent(1, 0, 49, 1)).unwrap().duplicate);
    assert_eq!(
        append(&mut log, idempotent(1, 0, 50, 1))
            .unwrap()
            .first_offset,
        Offset(50)
    );
}

/// With 256 KiB for a segment, the states are copied every few KiB. With the default, they never are.
fn with_copies_of_states() -> LogConfig {
    LogConfig {
        segment_bytes_max: 256 << 10,
        ..LogConfig::default()
    }
}

#[test]
fn recent_copies_give_the_producer_states_of_a_whole_replay() {
    use super::producers::{marker, transactional};
    use protocol::batch::control::TransactionResult;
    let dirs = [with_copies_of_states(), LogConfig::default()].map(TestLog::new);
    let mut logs = dirs.each_ref().map(|dir| dir.open(Shutdown::Closed));
    let states = |log: &Log| {
        let mut producers = Vec::from_iter(log.active_producers());
        producers.sort_by_key(|it| it.id);
        let below = (0..=log.log_end_offset().0).map(Offset);
        let unstable = Vec::from_iter(below.map(|it| log.producers.first_unstable(it)));
        (producers, unstable)
    };
    let mut rng = test_rng::Rng::new(7);
    for _ in 0..30 {
        for _ in 0..rng.below(100) {
            let (producer, kind) = (rng.below(3) as i64, rng.below(8));
            let known = logs[0].active_producers().find(|it| it.id.0 == producer);
            let sequence = known.map_or(0, |it| it.last_sequence + 1);
            for log in &mut logs {
                let request = match (producer, kind) {
                    (0, _) => of_client(idempotent(0, 0, sequence, 2)),
                    (_, 0) => marker(producer, TransactionResult::Abort),
                    (_, 1) => marker(producer, TransactionResult::Commit),
                    _ => transactional(producer, sequence, AppendOrigin::Coordinator),
                };
                log.append_now(request, NOW).unwrap();
            }
        }
        let bounds = offsets(&logs[0]);
        let cut = rng.below(60) as usize;
        let target = (bounds.get(bounds.len().saturating_sub(cut))).map_or(i64::MAX, |it| it.0);
        for log in &mut logs {
            let _ = log.truncate_to(Offset(target), NOW).unwrap();
        }
        assert_eq!(states(&logs[0]), states(&logs[1]));
    }
    assert!(logs[0].size_bytes() > 20 << 10 && logs[0].segment_count() == 1);
}

#[test]
fn a_short_truncation_reads_only_the_end_of_the_segment() {
    let dir = TestLog::new(with_copies_of_states());
    let mut log = dir.open(Shutdown::Closed);
    let batch = |sequence| {
        let options = BatchOptions {
            producer_id: ProducerId(1),
            producer_epoch: ProducerEpoch(0),
            base_sequence: sequence,
            ..BatchOptions::default()
        };
        batch_with(1, NOW.0 + i64::from(sequence), options)
    };
    for sequence in 0..1000 {
        append(&mut log, batch(sequence)).unwrap();
    }
    // No walk gets past this.
    let mut bytes = std::fs::read(dir.path(0, SegmentFileKind::Log)).unwrap();
    bytes[10_000..20_000].fill(0xff);
    std::fs::write(dir.path(0, SegmentFileKind::Log), bytes).unwrap();
    for end in [997, 995] {
        let _ = log.truncate_to(Offset(end.into()), NOW).unwrap();
        assert!(append(&mut log, batch(end + 1)).is_err());
        for sequence in end - 5..end {
            assert!(append(&mut log, batch(sequence)).unwrap().duplicate);
        }
    }
}

/// Segments with the same base offset are deleted three times within the delay, by truncation and
/// retention. Each reader must get the segment it started with, even after files of the same name
/// were removed.
#[test]
fn deleted_files_of_the_same_name_are_kept_apart() {
    let dir = TestLog::new(small_segments());
    let mut log = dir.open(Shutdown::Closed);
    let mut reads = Vec::new();
    let mut removals = Vec::new();
    for generation in 0..3 {
        for at in 0..30 {
            append(&mut log, batch(3, 1000 * (generation + 1) + at)).unwrap();
        }
        let base = log.segments.sealed[1].base_offset;
        let from = |upper_bound: Offset| LogReadRange {
            offset: base,
            upper_bound,
            bytes_max: 1,
            min_one_batch: true,
        };
        // The file is closed, so the read must open the file and the index.
        log.segments.sealed[1].close_files();
        reads.push(log.read(from(base + 3)).unwrap());
        removals.extend(log.truncate_to(Offset(6), NOW).unwrap());
    }
    let deleted = || {
        let files = crate::open::leftover_files::list(&dir.directory).unwrap();
        files
            .iter()
            .filter(|f| matches!(f.stage, SegmentFileStage::Deleted(_)))
            .count()
    };
    let waiting = deleted();
    assert_eq!(waiting % 3, 0, "files of each generation exist");
    for (generation, read) in (1..).zip(reads) {
        let slice = run(read.run()).unwrap();
        let bytes = run(slice.bytes()).unwrap();
        let timestamp = BatchIter::new(&bytes).next().unwrap().unwrap();
        let timestamp = timestamp.header.max_timestamp.0;
        assert_eq!(timestamp / 1000, generation, "{timestamp}");
        let before = deleted();
        removals.remove(0).run_blocking();
        assert_eq!(before - deleted(), waiting / 3);
    }
    assert_eq!(deleted(), 0);
}

#[test]
fn slices_never_contain_records_that_replaced_others() {
    // Records stay in the segment, or none do.
    for target in [9, 0] {
        let dir = TestLog::new(LogConfig::default());
        let mut log = dir.open(Shutdown::Closed);
        for at in 0..6 {
            append(&mut log, batch(3, at)).unwrap();
        }
        let before = read_bytes(&log, Offset(12), 1 << 20);
        let from = LogReadRange {
            offset: Offset(12),
            upper_bound: log.log_end_offset(),
            bytes_max: 1 << 20,
            min_one_batch: true,
        };
        let slice = run(log.read(from).unwrap().run()).unwrap();
        assert_eq!(run(slice.bytes()).unwrap()[..], before);
        let _ = log.truncate_to(Offset(target), NOW).unwrap();
        log.continue_in_new_file(NOW).unwrap();
        for at in 0..20 {
            append(&mut log, batch(3, 100 + at)).unwrap();
        }
        assert!(run(slice.bytes()).is_err(), "{target}");
        let expected: Vec<_> = (0..target / 3 + 20)
            .map(|at| (at * 3, at * 3 + 2))
            .collect();
        assert_eq!(offsets(&log), expected);
        log.close().unwrap();
        verify_indexes(&dir.directory);
        assert_eq!(offsets(&dir.open(Shutdown::Closed)), expected);
    }
}
