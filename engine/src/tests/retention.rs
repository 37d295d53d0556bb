//! Which segments are deleted, and which other files with them.

use super::{
    NOW, Shutdown, TestLog, append, batch, idempotent, offsets, read, run, small_segments,
};
use crate::config::LogConfig;
use crate::log::Log;
use crate::read::LogReadRange;
use crate::read::offset_lookup::ListOffsetsQuery;
use crate::segment::file_name::{SegmentFileKind, SegmentFileStage};
use crate::segment::removal::DelayedFileRemoval;
use protocol::ids::{LeaderEpoch, Offset, TimestampMs};

const HOUR_MS: i64 = 3_600_000;

/// Applies retention like the server: checks, closes the active segment if it expired, deletes.
fn expire(log: &mut Log, high_watermark: Offset, now: TimestampMs) -> Option<DelayedFileRemoval> {
    let check = log.check_retention(high_watermark)?;
    let expired = check.run_blocking(now).unwrap()?;
    assert!(!check.is_needless(now));
    if expired.takes_active()
        && let Some(write) = log.start_roll(now)
    {
        let written = run(write.run());
        log.finish_write(written, &mut Vec::new());
    }
    Some(log.drop_expired(expired)?.run_blocking().unwrap())
}

/// A log of several segments, a batch of ten records each, with timestamps one hour apart.
fn hourly(dir: &TestLog, batches: i64) -> Log {
    let mut log = dir.open(Shutdown::Closed);
    for at in 0..batches {
        append(&mut log, batch(40, NOW.0 + at * HOUR_MS)).unwrap();
    }
    assert_eq!(log.segment_count() as i64, batches);
    log
}

fn config() -> LogConfig {
    LogConfig {
        segment_age_ms_max: 1,
        retention_ms_max: None,
        ..small_segments()
    }
}

#[test]
fn one_segment_within_its_limits_needs_no_check() {
    for (retention_bytes_max, hours, is_needless) in [
        (None, 1, true),
        (None, 3, false),
        (None, -2, false),
        (Some(1 << 20), 1, true),
        (Some(1), 1, false),
    ] {
        let dir = TestLog::new(LogConfig {
            retention_ms_max: Some(2 * HOUR_MS),
            retention_bytes_max,
            ..config()
        });
        let log = hourly(&dir, 1);
        let check = log.check_retention(log.log_end_offset()).unwrap();
        assert_eq!(
            check.is_needless(TimestampMs(NOW.0 + hours * HOUR_MS)),
            is_needless
        );
    }
}

#[test]
fn segments_expire_by_age_including_the_active_one() {
    let retention_ms_max = Some(2 * HOUR_MS);
    let dir = TestLog::new(LogConfig {
        retention_ms_max,
        ..config()
    });
    let mut log = hourly(&dir, 5);
    let end = log.log_end_offset();
    let at = |hours: i64| TimestampMs(NOW.0 + hours * HOUR_MS);
    assert!(
        expire(&mut log, end, at(2)).is_none(),
        "exactly as old as the limit"
    );
    let _ = expire(&mut log, end, at(4)).unwrap();
    assert_eq!(dir.bases(), [80, 120, 160]);
    assert_eq!(log.log_start_offset(), Offset(80));
    let _ = expire(&mut log, end, at(9)).unwrap();
    assert_eq!(dir.bases(), [200], "only an empty segment is left");
    assert_eq!(log.log_start_offset(), end);
    assert!(
        expire(&mut log, end, at(99)).is_none(),
        "no segment is left to expire"
    );
    append(&mut log, batch(1, at(9).0)).unwrap();
    assert_eq!(offsets(&log), [(200, 200)]);
    drop(log);
    let log = dir.open_from(
        Shutdown::Crashed {
            recovery_point: end,
        },
        end,
    );
    assert_eq!(offsets(&log), [(200, 200)]);
}

#[test]
fn a_future_timestamp_prevents_deletion_and_is_reported() {
    let retention_ms_max = Some(2 * HOUR_MS);
    let dir = TestLog::new(LogConfig {
        retention_ms_max,
        ..config()
    });
    let mut log = dir.open(Shutdown::Closed);
    // The second timestamp is in microseconds by mistake.
    for timestamp in [NOW.0, NOW.0 * 1000, NOW.0 + 1] {
        append(&mut log, batch(40, timestamp)).unwrap();
    }
    let end = log.log_end_offset();
    let later = TimestampMs(NOW.0 + 9 * HOUR_MS);
    let (_, logged) = super::captured_log::during(|| {
        let _ = expire(&mut log, end, later).unwrap();
        assert!(expire(&mut log, end, later).is_none());
    });
    assert_eq!(dir.bases(), [40, 80]);
    let warnings: Vec<_> = logged.lines().collect();
    let [warning] = warnings[..] else {
        panic!("{logged}");
    };
    let time = (NOW.0 * 1000).to_string();
    let partition = log.topic_partition().to_string();
    assert!(
        warning.contains(&time) && warning.contains(&partition),
        "{warning}"
    );
}

#[test]
fn segments_expire_by_size() {
    let bytes = batch(40, NOW.0).len() as u64;
    let dir = TestLog::new(LogConfig {
        retention_bytes_max: Some(2 * bytes + 1),
        ..config()
    });
    let mut log = hourly(&dir, 5);
    let end = log.log_end_offset();
    let _ = expire(&mut log, end, NOW).unwrap();
    assert_eq!(dir.bases(), [80, 120, 160]);
    assert!(expire(&mut log, end, NOW).is_none());
}

#[test]
fn segments_above_the_high_watermark_are_kept() {
    let dir = TestLog::new(LogConfig {
        retention_bytes_max: Some(0),
        ..config()
    });
    let mut log = hourly(&dir, 5);
    let _ = expire(&mut log, Offset(119), NOW).unwrap();
    assert_eq!(dir.bases(), [80, 120, 160]);
    assert_eq!(log.log_start_offset(), Offset(80));
}

#[test]
fn segments_before_the_log_start_are_always_deleted() {
    let mut config = config();
    config.cleanup.delete = false;
    config.retention_bytes_max = Some(0);
    let dir = TestLog::new(config);
    let mut log = hourly(&dir, 4);
    let end = log.log_end_offset();
    assert!(expire(&mut log, end, NOW).is_none());
    log.advance_log_start(Offset(95));
    let _ = expire(&mut log, end, NOW).unwrap();
    assert_eq!(dir.bases(), [80, 120]);
    assert_eq!(
        log.log_start_offset(),
        Offset(95),
        "the log start offset does not change"
    );
}

#[test]
fn snapshots_and_epochs_of_expired_segments_are_deleted() {
    let dir = TestLog::new(LogConfig {
        retention_bytes_max: Some(0),
        ..config()
    });
    let mut log = dir.open(Shutdown::Closed);
    for sequence in 0..3 {
        append(&mut log, idempotent(7, 0, sequence * 40, 40)).unwrap();
        log.begin_leader_epoch(LeaderEpoch(sequence + 1));
        let write = log.start_roll(NOW).unwrap();
        let written = run(write.run());
        log.finish_write(written, &mut Vec::new());
    }
    let end = log.log_end_offset();
    let removal = expire(&mut log, end, NOW).unwrap();
    let files = || crate::open::leftover_files::list(&dir.directory).unwrap();
    let snapshots = |stage| {
        let found = files().into_iter().filter(move |f| f.stage == stage);
        let mut found: Vec<i64> = found
            .filter(|f| f.kind == SegmentFileKind::Snapshot)
            .map(|f| f.base_offset.0)
            .collect();
        found.sort_unstable();
        found
    };
    assert_eq!(snapshots(SegmentFileStage::Current), [120]);
    assert_eq!(snapshots(SegmentFileStage::Deleted(0)), [40, 80]);
    removal.run_blocking();
    assert!(files().iter().all(|f| f.stage == SegmentFileStage::Current));
    assert_eq!(log.epoch_of(end), Some(LeaderEpoch(3)));
    assert_eq!(log.epoch_of(Offset(0)), None);
}

#[test]
fn reads_continue_after_retention() {
    let dir = TestLog::new(LogConfig {
        retention_bytes_max: Some(0),
        ..config()
    });
    hourly(&dir, 4).close().unwrap();
    let log = dir.open(Shutdown::Closed);
    let from = LogReadRange {
        offset: Offset(40),
        upper_bound: log.log_end_offset(),
        bytes_max: 10_000,
        min_one_batch: true,
    };
    let whole = read(&log, from);
    let end = log.log_end_offset();
    drop(log);
    // Opens the log again, so that no file is open.
    let mut log = dir.open(Shutdown::Closed);
    let begun = log.read(from).unwrap();
    let removal = expire(&mut log, end, NOW).unwrap();
    assert!(
        log.read(from).is_err(),
        "the offset is below the log start offset"
    );
    let slice = run(begun.run()).unwrap();
    assert_eq!(run(slice.bytes()).unwrap().to_vec(), whole);
    removal.run_blocking();
}

#[test]
fn segments_are_found_by_modification_time() {
    let dir = TestLog::new(config());
    let mut log = hourly(&dir, 3);
    for (base, hours) in [(0, 1), (40, 2), (80, 3)] {
        let mut options = std::fs::File::options();
        let file = options
            .append(true)
            .open(dir.path(base, SegmentFileKind::Log))
            .unwrap();
        let since = std::time::Duration::from_millis((NOW.0 + hours * HOUR_MS) as u64);
        file.set_modified(std::time::UNIX_EPOCH + since).unwrap();
    }
    let now = TimestampMs(NOW.0 + 9 * HOUR_MS);
    let ask = |log: &Log, query, count_max| {
        let found = log.segment_offsets().run_blocking(query, now, count_max);
        found
            .unwrap()
            .into_iter()
            .map(|offset| offset.0)
            .collect::<Vec<_>>()
    };
    let at = |hours: i64| ListOffsetsQuery::At(TimestampMs(NOW.0 + hours * HOUR_MS));
    assert_eq!(ask(&log, ListOffsetsQuery::Latest, 9), [120, 80, 40, 0]);
    assert_eq!(ask(&log, ListOffsetsQuery::Latest, 2), [120, 80]);
    assert_eq!(ask(&log, ListOffsetsQuery::Earliest, 9), [0]);
    assert_eq!(ask(&log, at(2), 9), [40, 0]);
    assert_eq!(ask(&log, at(9), 1), [120]);
    assert!(ask(&log, at(0), 9).is_empty());
    log.advance_log_start(Offset(45));
    assert_eq!(ask(&log, at(2), 9), [45, 45]);
}

#[test]
fn retention_does_not_replace_the_checkpoint_of_the_epochs() {
    let dir = TestLog::new(LogConfig {
        retention_ms_max: Some(2 * HOUR_MS),
        ..config()
    });
    let path = dir.directory.join("leader-epoch-checkpoint");
    let stored = || std::fs::read_to_string(&path).unwrap();
    let mut log = hourly(&dir, 5);
    log.flush_blocking().unwrap();
    let (before, end) = (stored(), log.log_end_offset());
    let now = TimestampMs(NOW.0 + 4 * HOUR_MS);
    let _ = expire(&mut log, end, now).unwrap();
    append(&mut log, batch(1, now.0)).unwrap();
    log.flush_blocking().unwrap();
    assert_eq!(stored(), before);
    let start = log.checkpointed_start().expect("the epochs are not stored");
    drop(log);
    let recovery_point = end;
    let log = dir.open_from(Shutdown::Crashed { recovery_point }, start);
    assert_eq!(log.epochs.entries()[0].start_offset, Offset(80));
    log.close().unwrap();
    assert!(stored().ends_with(" 80\n"), "{}", stored());
}

#[test]
fn only_a_deletion_raises_the_recorded_start() {
    let dir = TestLog::new(config());
    hourly(&dir, 4).close().unwrap();
    let bases = dir.bases();
    for base in &bases[..2] {
        std::fs::remove_file(dir.path(*base, SegmentFileKind::Log)).unwrap();
    }
    let starts = |log: &Log| (log.recorded_start().0, log.log_start_offset().0);
    for _ in 0..2 {
        let log = dir.open(Shutdown::Closed);
        assert_eq!(starts(&log), (0, bases[2]));
        assert_eq!(log.close().unwrap().checkpointed_start, None);
    }

    let mut log = dir.open(Shutdown::Closed);
    assert!(log.record_start(Offset(7)) && !log.record_start(Offset(7)));
    assert_eq!(starts(&log), (7, bases[2]));
    log.record_start(Offset(bases[3]));
    let _ = expire(&mut log, Offset(bases[3]), NOW).expect("a segment is below the start");
    let checkpointed = log.checkpointed_start().expect("the epochs are not stored");
    drop(log);
    let recovery_point = Offset::ZERO;
    let log = dir.open_from(Shutdown::Crashed { recovery_point }, checkpointed);
    assert_eq!(starts(&log), (bases[3], bases[3]));
    assert_eq!(log.close().unwrap().checkpointed_start, None);
    assert_eq!(starts(&dir.open(Shutdown::Closed)), (bases[3], bases[3]));
}
