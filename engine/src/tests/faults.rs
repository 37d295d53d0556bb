//! Failing writes: nothing incomplete stays, nothing is acknowledged, and the log continues if it
//! can.

use super::*;
use crate::disk::fault;
use crate::disk::fault::{InjectedDiskCallFault, InjectedDiskWriteFault};
use protocol::error::ErrorCode;
use rustix::io::Errno;

fn no_space(bytes_written: usize) -> InjectedDiskWriteFault {
    InjectedDiskWriteFault {
        bytes_written,
        errno: Errno::NOSPC.raw_os_error(),
        truncate_errno: None,
    }
}

fn length(dir: &TestLog) -> u64 {
    std::fs::metadata(dir.path(0, SegmentFileKind::Log))
        .unwrap()
        .len()
}

#[test]
fn a_write_to_a_full_disk_is_undone_and_retried() {
    let dir = TestLog::new(LogConfig::default());
    let mut log = dir.open(Shutdown::Closed);
    append(&mut log, idempotent(1, 0, 0, 2)).unwrap();
    let before = length(&dir);
    let sent = || {
        [
            idempotent(1, 0, 2, 2),
            idempotent(1, 0, 4, 2),
            idempotent(1, 0, 2, 2),
        ]
        .map(of_client)
    };
    for bytes_written in [0, 5, 100, 200] {
        fault::inject(no_space(bytes_written));
        let results = append_all(&mut log, sent());
        for result in results {
            let error = result.unwrap_err();
            assert!(matches!(error, AppendError::WriteFailed(_)), "{error:?}");
            assert_eq!(error.code(), ErrorCode::KafkaStorageError);
        }
        assert_eq!(length(&dir), before, "truncated to the old length");
        assert_eq!(log.log_end_offset(), Offset(2));
        assert!(!log.is_offline());
    }
    fault::inject(no_space(10));
    let mixed = [idempotent(1, 0, 0, 2), idempotent(1, 0, 2, 2)].map(of_client);
    let results = append_all(&mut log, mixed);
    assert!(
        results[0].as_ref().unwrap().duplicate,
        "the duplicate of an earlier write"
    );
    assert!(results[1].is_err());
    let results = append_all(&mut log, sent());
    let firsts: Vec<_> = results
        .iter()
        .map(|r| r.as_ref().unwrap().first_offset.0)
        .collect();
    assert_eq!(firsts, [2, 4, 2]);
    log.close().unwrap();
    verify_indexes(&dir.directory);
    assert_eq!(
        offsets(&dir.open(Shutdown::Closed)),
        [(0, 1), (2, 3), (4, 5)]
    );
}

/// Appends on this thread, whose disk is watched.
fn append_here(log: &mut Log) -> Result<LogAppendInfo, AppendError> {
    log.enqueue(of_client(batch(1, 1)))?;
    let write = log.start_write(NOW).unwrap();
    let mut done = Vec::new();
    log.finish_write(write.run_blocking(), &mut done);
    done.pop().unwrap().1
}

#[test]
fn missing_permission_keeps_the_old_segment_active() {
    let config = LogConfig {
        index_interval_bytes: 1 << 20,
        ..small_segments()
    };
    let rolling = {
        let dir = TestLog::new(config.clone());
        let mut log = dir.open(Shutdown::Closed);
        while log.segment_count() == 1 {
            append_here(&mut log).unwrap();
        }
        log.log_end_offset().0
    };
    // The first calls of the append that rolls: closing the old segment and creating the new files.
    for at in 0..10 {
        let dir = TestLog::new(config.clone());
        let mut log = dir.open(Shutdown::Closed);
        for _ in 1..rolling {
            append_here(&mut log).unwrap();
        }
        fault::watch(Some((
            at,
            InjectedDiskCallFault::Error(Errno::PERM.raw_os_error()),
        )));
        let error = append_here(&mut log).expect_err("an error was injected");
        fault::unwatch();
        assert!(
            matches!(error, AppendError::WriteFailed(_)),
            "{at}: {error:?}"
        );
        assert!(!log.is_offline());
        assert_eq!(log.segment_count(), 1);
        assert_eq!(append_here(&mut log).unwrap().first_offset.0, rolling - 1);
        assert_eq!(log.segment_count(), 2);
        log.close().unwrap();
        verify_indexes(&dir.directory);
        assert_eq!(offsets(&dir.open(Shutdown::Closed)).len() as i64, rolling);
    }
}

#[test]
fn an_io_error_or_failed_truncation_takes_the_log_offline() {
    let faults = [
        InjectedDiskWriteFault {
            bytes_written: 7,
            errno: Errno::IO.raw_os_error(),
            truncate_errno: None,
        },
        InjectedDiskWriteFault {
            truncate_errno: Some(Errno::IO.raw_os_error()),
            ..no_space(7)
        },
    ];
    for fault in faults {
        let dir = TestLog::new(LogConfig::default());
        let mut log = dir.open(Shutdown::Closed);
        append(&mut log, batch(1, 1)).unwrap();
        fault::inject(fault);
        log.enqueue(of_client(batch(1, 2))).unwrap();
        let write = log.start_write(NOW).unwrap();
        log.enqueue(AppendRequest {
            token: 2,
            ..of_client(batch(1, 3))
        })
        .unwrap();
        let mut done = Vec::new();
        log.finish_write(run(write.run()), &mut done);
        assert!(log.is_offline());
        let write = log.start_write(NOW).expect("queued appends get responses");
        log.finish_write(run(write.run()), &mut done);
        assert_eq!(
            done.iter().map(|(token, _)| *token).collect::<Vec<_>>(),
            [1, 2]
        );
        assert!(
            done.iter()
                .all(|(_, r)| matches!(r, Err(AppendError::Offline(_)))),
            "{done:?}"
        );
        let rejected = log.enqueue(of_client(batch(1, 4)));
        assert!(matches!(rejected, Err(AppendError::Offline(_))));
        assert_eq!(offsets(&log), [(0, 0)], "existing records can be read");
        assert!(log.start_flush(crate::LogFlushScope::WholeLog).is_none());
        assert!(
            log.close().is_err(),
            "the directory must not be marked clean"
        );
        let log = dir.open(Shutdown::Crashed {
            recovery_point: Offset(0),
        });
        assert_eq!(offsets(&log), [(0, 0)]);
    }
}

#[test]
fn a_failed_roll_keeps_the_old_segment_active() {
    let dir = TestLog::new(small_segments());
    let mut log = dir.open(Shutdown::Closed);
    let mut at = 0;
    while log.segment_count() < 3 {
        append(&mut log, idempotent(1, 0, at, 1)).unwrap();
        at += 1;
    }
    // Files cannot be created in a missing directory.
    let moved = dir.directory.with_file_name("elsewhere");
    std::fs::rename(&dir.directory, &moved).unwrap();
    let segments = log.segment_count();
    let mut failed = None;
    for _ in 0..40 {
        match append(&mut log, idempotent(1, 0, at, 1)) {
            Ok(_) => at += 1,
            Err(error) => {
                failed = Some(error);
                break;
            }
        }
    }
    assert!(
        matches!(failed, Some(AppendError::Offline(_))),
        "{failed:?}"
    );
    assert_eq!(
        (log.segment_count(), log.log_end_offset()),
        (segments, Offset(at.into()))
    );
}

#[test]
fn a_failure_in_one_log_takes_every_log_of_its_directory_offline() {
    let health = Arc::new(crate::LogDirectoryHealth::default());
    let places = [(); 2].map(|()| TestLog::new(LogConfig::default()));
    let [mut failing, mut other] = places.each_ref().map(|dir| Log {
        health: health.clone(),
        ..dir.open(Shutdown::Closed)
    });
    append(&mut other, batch(1, 1)).unwrap();
    let flush = other.start_flush(crate::LogFlushScope::WholeLog).unwrap();
    other.enqueue(of_client(batch(1, 2))).unwrap();
    let write = other.start_write(NOW).unwrap();
    fault::inject(InjectedDiskWriteFault {
        bytes_written: 0,
        errno: Errno::IO.raw_os_error(),
        truncate_errno: None,
    });
    assert!(append(&mut failing, batch(1, 1)).is_err());
    let flushed = run(flush.run());
    assert!(matches!(
        other.finish_flush(flushed),
        Err(AppendError::Offline(_))
    ));
    assert_eq!(other.recovery_point(), Offset(0), "the sync does not count");
    let mut done = Vec::new();
    other.finish_write(run(write.run()), &mut done);
    assert!(
        matches!(done[..], [(1, Err(AppendError::Offline(_)))]),
        "the write in flight is not acknowledged: {done:?}"
    );
    assert!(other.enqueue(of_client(batch(1, 3))).is_err());
    assert_eq!((other.flush_due(), other.is_offline()), (None, true));
    assert!(other.close().is_err());
}

#[test]
fn writes_continue_during_a_flush() {
    let dir = TestLog::new(LogConfig {
        flush_records: 1,
        ..LogConfig::default()
    });
    let mut log = dir.open(Shutdown::Closed);
    append(&mut log, batch(2, 1)).unwrap();
    assert_eq!(log.flush_due(), Some(crate::LogFlushScope::WholeLog));
    let first = log.start_flush(crate::LogFlushScope::WholeLog).unwrap();
    assert_eq!(
        log.flush_due(),
        None,
        "the flush in flight covers the log end"
    );
    append(&mut log, batch(3, 1)).unwrap();
    assert_eq!(log.flush_due(), Some(crate::LogFlushScope::WholeLog));
    assert!(
        log.start_flush(crate::LogFlushScope::WholeLog).is_none(),
        "one flush at a time"
    );
    let flushed = run(first.run());
    log.finish_flush(flushed).unwrap();
    assert_eq!(log.recovery_point(), Offset(2));
    let second = log.start_flush(crate::LogFlushScope::WholeLog).unwrap();
    let flushed = run(second.run());
    log.finish_flush(flushed).unwrap();
    assert_eq!((log.recovery_point(), log.flush_due()), (Offset(5), None));
}
