//! A log with two starts, and what it gives to an upload.

pub(super) mod faults;

use super::producers::{marker, transactional};
use super::*;
use crate::config::Tiering;
use crate::directory::partition_files::EPOCHS;
use crate::{ListOffsetsQuery, LogReadError, SegmentToCopy, TieredStart, index_bytes};
use protocol::batch::control::TransactionResult;
use std::{fs, io};

const CRASHED: Shutdown = Shutdown::Crashed {
    recovery_point: Offset::ZERO,
};
const ALL_EPOCHS: [(i32, i64); 4] = [(0, 0), (1, 10), (2, 20), (3, 30)];
const LOCAL_LIMITS: Tiering = Tiering {
    local_retention_ms_max: None,
    local_retention_bytes_max: Some(1),
    is_copy_disabled: false,
    copy_lag: None,
};

fn config() -> LogConfig {
    LogConfig {
        tiering: Some(LOCAL_LIMITS),
        retention_ms_max: None,
        ..small_segments()
    }
}

/// Four segments of ten offsets and one epoch each. Producer 5 has a transaction from offset 3, aborted at 25.
fn fill(test: &TestLog) -> Log {
    let mut log = fill_unflushed(test);
    log.flush_blocking().unwrap();
    log
}

fn fill_unflushed(test: &TestLog) -> Log {
    let mut log = test.open(Shutdown::Closed);
    for offset in 0..40 {
        if offset % 10 == 0 {
            roll(&mut log);
        }
        let append = match offset {
            3 => transactional(5, 0, AppendOrigin::VerifiedClient),
            25 => marker(5, TransactionResult::Abort),
            _ => of_client(batch(1, NOW.0 + i64::from(offset))),
        };
        log.append_now(
            AppendRequest {
                leader_epoch: LeaderEpoch(offset / 10),
                ..append
            },
            NOW,
        )
        .unwrap();
    }
    log
}

fn tiered_to(end: i64) -> (TestLog, Log) {
    let test = TestLog::new(config());
    let mut log = fill(&test);
    log.set_tiered_end(Some(Offset(end)));
    expire(&mut log, NOW).unwrap();
    (test, log)
}

fn roll(log: &mut Log) {
    if let Some(write) = log.start_roll(NOW) {
        log.finish_write(write.run_blocking(), &mut Vec::new());
    }
}

fn expire(log: &mut Log, now: TimestampMs) -> io::Result<()> {
    if let Some(expired) = log
        .check_retention(log.log_end)
        .unwrap()
        .run_blocking(now)?
    {
        if expired.takes_active() {
            roll(log);
        }
        if let Some(dropped) = log.drop_expired(expired) {
            dropped.run_blocking()?.run_blocking();
        }
    }
    Ok(())
}

fn copy(log: &Log, from: i64) -> SegmentToCopy {
    log.plan_copy(Offset(from), log.log_end)
        .unwrap()
        .run()
        .unwrap()
}

fn start_after(copy: &SegmentToCopy) -> TieredStart {
    TieredStart::parse(
        Offset::ZERO..copy.end,
        &copy.indexes.epochs,
        &copy.indexes.snapshot,
    )
    .unwrap()
}

/// The log start, the local start and the end.
fn bounds(log: &Log) -> [i64; 3] {
    [log.log_start.0, log.local_start_offset().0, log.log_end.0]
}

fn epochs(log: &Log) -> Vec<(i32, i64)> {
    log.epoch_starts()
        .map(|(epoch, start)| (epoch.0, start.0))
        .collect()
}

/// The first offsets of the aborted transactions among the first ten records.
fn aborted(log: &Log) -> Vec<i64> {
    let found = run(log.aborted_transactions(Offset(0), Offset(10)).run()).unwrap();
    found.iter().map(|it| it.first_offset.0).collect()
}

fn remove_snapshots(test: &TestLog, log: &mut Log) {
    log.snapshots
        .remove_where(&test.directory, |_| true)
        .unwrap();
}

#[test]
fn local_retention_waits_for_the_flush_of_the_epochs() {
    let test = TestLog::new(config());
    let mut log = fill_unflushed(&test);
    log.set_tiered_end(Some(Offset(30)));
    expire(&mut log, NOW).unwrap();
    assert_eq!(bounds(&log), [0, 0, 40]);
    log.flush_blocking().unwrap();
    expire(&mut log, NOW).unwrap();
    assert_eq!(bounds(&log), [0, 30, 40]);
    drop(log);
    assert_eq!(epochs(&test.open(CRASHED)), ALL_EPOCHS);
}

#[test]
fn local_retention_takes_only_tiered_segments() {
    let (test, mut log) = tiered_to(29);
    assert_eq!((bounds(&log), test.bases()), ([0, 20, 40], vec![20, 30]));
    assert_eq!(log.checkpointed_start(), Some(Offset(0)));
    assert!(matches!(
        log.read_for_copy(Offset(19), 1),
        Err(LogReadError::Tiered { .. })
    ));
    use ListOffsetsQuery::*;
    let found = [Earliest, EarliestLocal, LatestTiered, EarliestPendingUpload].map(|it| {
        log.offset_for_timestamp(it)
            .run_blocking()
            .unwrap()
            .unwrap()
            .offset
            .0
    });
    assert_eq!(found, [0, 20, 28, 29]);
    let untiered = log.untiered(Offset(29));
    assert_eq!(
        (untiered.bytes, untiered.closed_segments, untiered.oldest),
        (log.size_bytes(), 1, Some(NOW))
    );
    log.set_tiered_end(None);
    log.advance_log_start(Offset(15));
    expire(&mut log, NOW).unwrap();
    assert_eq!((bounds(&log), epochs(&log)[0]), ([15, 20, 40], (1, 15)));
    log.advance_log_start(Offset(32));
    expire(&mut log, NOW).unwrap();
    assert_eq!((bounds(&log), test.bases()), ([32, 32, 40], vec![30]));
}

#[test]
fn an_old_active_segment_is_closed_and_waits_for_its_copy() {
    let (test, mut log) = tiered_to(30);
    let tiering = Some(Tiering {
        local_retention_ms_max: Some(1),
        ..Tiering::default()
    });
    log.set_config(Arc::new(LogConfig {
        tiering,
        ..config()
    }));
    for (tiered_end, bases) in [(30, &[30, 40][..]), (30, &[30, 40]), (40, &[40])] {
        log.set_tiered_end(Some(Offset(tiered_end)));
        expire(&mut log, TimestampMs(NOW.0 + 100)).unwrap();
        assert_eq!(test.bases(), bases);
    }
    let log = test.open(CRASHED);
    assert_eq!(
        (bounds(&log), epochs(&log)),
        ([0, 40, 40], ALL_EPOCHS.to_vec())
    );
}

#[test]
fn the_limits_of_the_whole_log_need_no_copy() {
    let (test, mut log) = tiered_to(10);
    let limited = |log: &mut Log, retention_ms_max, retention_bytes_max| {
        log.set_config(Arc::new(LogConfig {
            retention_ms_max,
            retention_bytes_max,
            ..config()
        }));
        expire(log, TimestampMs(NOW.0 + 100)).unwrap();
        bounds(log)
    };
    // The records in the store may be younger.
    assert_eq!(limited(&mut log, Some(75), None), [0, 10, 40]);
    log.advance_log_start(Offset(10));
    assert_eq!(limited(&mut log, Some(75), None), [20, 20, 40]);
    assert_eq!(limited(&mut log, Some(1), None), [40, 40, 40]);
    assert_eq!(test.bases(), [40]);

    let (_test, mut log) = tiered_to(10);
    let bytes = log.untiered(Offset(20)).bytes;
    assert_eq!(limited(&mut log, None, Some(bytes + 1)), [0, 10, 40]);
    assert_eq!(limited(&mut log, None, Some(bytes)), [20, 20, 40]);
}

#[test]
fn local_limits_never_raise_the_log_start() {
    let (_test, mut log) = tiered_to(10);
    log.set_tiered_end(Some(Offset(30)));
    let check = log.check_retention(Offset(40)).unwrap();
    let tiering = Some(Tiering {
        is_copy_disabled: true,
        ..LOCAL_LIMITS
    });
    log.set_config(Arc::new(LogConfig {
        tiering,
        ..config()
    }));
    assert!(
        log.drop_expired(check.run_blocking(NOW).unwrap().unwrap())
            .is_none()
    );
    assert!(log.plan_copy(Offset(10), Offset(40)).is_none());
    expire(&mut log, NOW).unwrap();
    assert_eq!(bounds(&log), [0, 10, 40]);
    log.set_config(Arc::new(LogConfig {
        tiering,
        retention_bytes_max: Some(1),
        ..config()
    }));
    expire(&mut log, NOW).unwrap();
    assert_eq!(bounds(&log), [30, 30, 40]);

    let (_test, mut log) = tiered_to(10);
    log.set_config(Arc::new(LogConfig {
        deletes_remote_records: true,
        ..small_segments()
    }));
    log.set_config(Arc::new(config()));
    assert_eq!((bounds(&log), log.tiered_end()), ([10, 10, 40], None));
}

#[test]
fn a_log_whose_topic_has_lost_its_tiering_keeps_its_start() {
    let (mut test, log) = tiered_to(20);
    log.close().unwrap();
    test.config = Arc::new(LogConfig {
        retention_bytes_max: Some(1),
        ..small_segments()
    });
    let mut log = test.open(Shutdown::Closed);
    log.set_config(test.config.clone());
    expire(&mut log, NOW).unwrap();
    assert_eq!(
        (bounds(&log), epochs(&log)),
        ([0, 20, 40], ALL_EPOCHS.to_vec())
    );
    assert!(log.has_lost_tiering() && log.plan_copy(Offset(20), Offset(40)).is_none());

    log.advance_log_start(Offset(20));
    expire(&mut log, NOW).unwrap();
    assert_eq!(bounds(&log), [30, 30, 40]);
    assert_eq!(bounds(&test.open(CRASHED)), [30, 30, 40]);
}

#[test]
fn recovery_keeps_epochs_and_transactions_of_the_remote_part() {
    let (test, mut log) = tiered_to(0);
    remove_snapshots(&test, &mut log);
    log.set_tiered_end(Some(Offset(20)));
    expire(&mut log, NOW).unwrap();
    for shutdown in [CRASHED, Shutdown::Closed, CRASHED] {
        let log = test.open(shutdown);
        assert_eq!(
            (bounds(&log), epochs(&log), aborted(&log)),
            ([0, 20, 40], ALL_EPOCHS.to_vec(), vec![3])
        );
        log.close().unwrap();
    }
}

#[test]
fn lost_epochs_are_completed() {
    for content in [None, Some("?"), Some("0\n1\n3 35\n")] {
        let (test, log) = tiered_to(20);
        let all = Vec::from_iter(log.epoch_starts());
        log.close().unwrap();
        let file = test.directory.join(EPOCHS);
        content
            .map_or_else(|| fs::remove_file(&file), |it| fs::write(&file, it))
            .unwrap();
        let mut log = test.open(Shutdown::Closed);
        assert_eq!(
            (bounds(&log), epochs(&log)),
            ([0, 20, 40], ALL_EPOCHS[2..].to_vec())
        );
        assert!(log.is_start_in_doubt() && log.prepend_epochs(&all));
        log.close().unwrap();
        assert_eq!(epochs(&test.open(Shutdown::Closed)), ALL_EPOCHS);
    }
}

#[test]
fn a_truncation_never_raises_the_log_start() {
    let (test, mut log) = tiered_to(20);
    log.set_tiered_end(Some(Offset(30)));
    log.truncate_to(Offset(20), NOW).unwrap();
    assert_eq!((bounds(&log), log.tiered_end()), ([0, 20, 20], None));
    assert_eq!(log.last_stable_offset(Offset(20)), Offset(3));
    log.truncate_to(Offset(19), NOW).unwrap();
    assert_eq!([bounds(&log), bounds(&test.open(CRASHED))], [[0; 3]; 2]);
}

#[test]
fn a_copy_has_the_files_of_its_segment() {
    let (test, mut log) = tiered_to(0);
    assert!(
        log.plan_copy(Offset(20), Offset(29)).is_none()
            && log.plan_copy(Offset(30), Offset(40)).is_none()
    );
    let file = |base, kind| fs::read(test.path(base, kind)).unwrap();
    let expected = crate::SegmentIndexes {
        offsets: file(20, SegmentFileKind::OffsetIndex),
        times: file(20, SegmentFileKind::TimeIndex),
        snapshot: file(30, SegmentFileKind::Snapshot),
        epochs: b"0\n3\n0 0\n1 10\n2 20\n".to_vec(),
        transactions: Some(file(20, SegmentFileKind::TxnIndex)),
    };
    remove_snapshots(&test, &mut log);
    fs::remove_file(test.path(20, SegmentFileKind::OffsetIndex)).unwrap();
    let copied = copy(&log, 24);
    assert_eq!(
        (copied.start.0, copied.end.0, copied.max_timestamp.0),
        (20, 30, NOW.0 + 29)
    );
    assert_eq!(
        (copied.indexes, copied.epochs),
        (expected, vec![(LeaderEpoch(2), Offset(20))])
    );
    log.truncate_to(Offset(24), NOW).unwrap();
    assert!(
        !test.path(30, SegmentFileKind::Snapshot).exists(),
        "the rebuilt snapshot"
    );
    log.epochs.remove_through(Offset(0));
    let error = log
        .plan_copy(Offset(0), Offset(24))
        .unwrap()
        .run()
        .unwrap_err();
    assert!(
        error.to_string().contains("without a leader epoch"),
        "{error}"
    );
}

#[test]
fn a_copy_outlasts_retention_but_no_truncation() {
    let (_test, mut log) = tiered_to(0);
    let copies = [0, 10, 20].map(|from| copy(&log, from));
    let plans = [0, 20].map(|from| log.plan_copy(Offset(from), Offset(40)).unwrap());
    log.advance_log_start(Offset(10));
    expire(&mut log, NOW).unwrap();
    log.truncate_to(Offset(29), NOW).unwrap();
    assert_eq!(
        copies.each_ref().map(|it| it.source.is_intact()),
        [true, true, false]
    );
    assert_eq!(
        io::copy(&mut &copies[0].log, &mut io::sink()).unwrap(),
        u64::from(copies[0].size)
    );
    assert!(plans.into_iter().all(|it| it.run().is_err()));
    log.delete().unwrap().run_blocking();
    assert!(!copies[1].source.is_intact());
}

#[test]
fn indexes_are_searched_in_memory() {
    let (test, log) = tiered_to(0);
    let SegmentToCopy {
        start,
        size,
        indexes,
        ..
    } = copy(&log, 20);
    let (offsets, times, aborts) = (
        &indexes.offsets,
        &indexes.times,
        &indexes.transactions.unwrap(),
    );
    index_bytes::check(offsets, times, aborts, start, size).unwrap();
    let (bytes, time) = (
        fs::read(test.path(20, SegmentFileKind::Log)).unwrap(),
        TimestampMs(NOW.0 + 28),
    );
    for position in [
        index_bytes::position(offsets, start, Offset(28)),
        index_bytes::position_of_time(offsets, times, start, time),
    ] {
        let position = position.unwrap().0 as usize;
        let found = BatchIter::new(&bytes[position..])
            .find_map(|it| index_bytes::record_since(it.unwrap().bytes, start, time).unwrap());
        assert!(position > 0 && found.unwrap().offset == Offset(28));
    }
    let mut found = Vec::new();
    assert!(
        index_bytes::aborted(aborts, Offset(0), Offset(4), &mut found)
            .unwrap()
            .is_break()
    );
    assert_eq!(found[0].first_offset, Offset(3));
    assert_eq!(
        index_bytes::producers(&indexes.snapshot).unwrap()[0].id,
        ProducerId(5)
    );
    for damaged in [&[0xff; 408][..], &[0; 408], b"0\n2\n1 5\n0 6\n\n"] {
        assert!(index_bytes::check(damaged, times, aborts, start, size).is_err());
        assert!(index_bytes::check(offsets, damaged, aborts, start, size).is_err());
        assert!(index_bytes::aborted(damaged, start, start, &mut found).is_err());
        assert!(index_bytes::record_since(damaged, start, time).is_err());
        assert!(index_bytes::epochs(damaged).is_err() && index_bytes::producers(damaged).is_err());
    }
}

#[test]
fn a_repair_keeps_epochs_and_transactions_of_the_remote_part() {
    let damages: [fn(&TestLog); 3] = [
        |test| fs::remove_file(test.path(20, SegmentFileKind::TxnIndex)).unwrap(),
        |test| fs::write(test.path(20, SegmentFileKind::Log), [1; 800]).unwrap(),
        |test| fs::write(test.directory.join(EPOCHS), "0\n4\n0 0\n1 10\n2 20\n3 35\n").unwrap(),
    ];
    for damage in damages {
        let (test, log) = tiered_to(20);
        log.close().unwrap();
        fs::write(
            test.directory.with_file_name(crate::directory::LOG_STARTS),
            "0\n1\nt 0 0\n",
        )
        .unwrap();
        let repair = || {
            crate::repair::Plan::new(&test.directory, None, &mut drop)
                .unwrap()
                .execute(&mut drop)
                .unwrap()
        };
        assert_eq!(repair(), None);
        damage(&test);
        assert!(repair().is_some());
        let log = test.open(CRASHED);
        assert_eq!(
            (bounds(&log), epochs(&log), aborted(&log)),
            ([0, 20, 40], ALL_EPOCHS.to_vec(), vec![3])
        );
        assert_eq!(log.last_stable_offset(Offset(40)), Offset(40));
    }
}

#[test]
fn a_copy_is_delayed_until_either_lag_is_reached() {
    let is_delayed = |ms, bytes, later_ms| {
        let tiering = Some(Tiering {
            copy_lag: Some(crate::config::CopyLag { ms, bytes }),
            ..LOCAL_LIMITS
        });
        let test = TestLog::new(LogConfig {
            tiering,
            ..config()
        });
        let log = fill(&test);
        let closed_at = log.untiered(Offset(0)).oldest.unwrap();
        [0, 20].map(|from| log.is_copy_delayed(Offset(from), TimestampMs(closed_at.0 + later_ms)))
    };
    let (hour_ms, bytes) = (3_600_000, 15 * batch(1, NOW.0).len() as u64);
    assert_eq!(is_delayed(Some(hour_ms), None, 60_000), [true; 2]);
    assert_eq!(is_delayed(Some(hour_ms), None, 2 * hour_ms), [false; 2]);
    assert_eq!(is_delayed(Some(hour_ms), None, -60_000), [false; 2]);
    assert_eq!(
        is_delayed(Some(hour_ms), Some(bytes), 60_000),
        [false, true]
    );
    assert_eq!(is_delayed(None, None, 2 * hour_ms), [true; 2]);
}
