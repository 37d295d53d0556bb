//! Zeroes written ahead of a log that is flushed a little at a time (`append/zeroes`): they exist while
//! the segment is active, and are never mistaken for data.

use super::*;
use crate::append::flush::LogFlushScope;

/// Appends and flushes, like a topic with `flush.messages=1`.
fn append_flushed(log: &mut Log, batches: usize) {
    for n in 0..batches {
        append(log, batch(2, n as i64)).unwrap();
        let flush = log.start_flush(LogFlushScope::WholeLog).unwrap();
        let flushed = run(flush.run());
        log.finish_flush(flushed).unwrap();
    }
}

fn length(dir: &TestLog, base: i64) -> u64 {
    std::fs::metadata(dir.path(base, SegmentFileKind::Log))
        .unwrap()
        .len()
}

fn set_length(dir: &TestLog, base: i64, bytes: u64) {
    let path = dir.path(base, SegmentFileKind::Log);
    let file = std::fs::OpenOptions::new().write(true).open(path).unwrap();
    file.set_len(bytes).unwrap();
}

fn roll(log: &mut Log) {
    let write = log.start_roll(TimestampMs(1)).unwrap();
    let mut done = Vec::new();
    log.finish_write(run(write.run()), &mut done);
}

#[test]
fn closing_a_segment_removes_the_zeroes() {
    let dir = TestLog::new(LogConfig::default());
    let mut log = dir.open(Shutdown::Closed);
    append_flushed(&mut log, 5);
    let first = log.size_bytes();
    let bytes = std::fs::read(dir.path(0, SegmentFileKind::Log)).unwrap();
    let behind = &bytes[first as usize..];
    assert!(!behind.is_empty() && behind.iter().all(|byte| *byte == 0));
    assert_eq!(offsets(&log).len(), 5);
    roll(&mut log);
    assert_eq!(length(&dir, 0), first);
    append_flushed(&mut log, 5);
    let second = log.size_bytes() - first;
    assert!(length(&dir, 10) > second);
    log.close().unwrap();
    assert_eq!((length(&dir, 0), length(&dir, 10)), (first, second));
    let log = dir.open(Shutdown::Closed);
    assert_eq!(offsets(&log).len(), 10);
}

#[test]
fn recovery_removes_the_zeroes() {
    let dir = TestLog::new(LogConfig::default());
    let mut log = dir.open(Shutdown::Closed);
    append_flushed(&mut log, 20);
    let (size, end) = (log.size_bytes(), log.log_end_offset());
    drop(log);
    for recovery_point in [Offset(0), Offset(7), end] {
        assert!(length(&dir, 0) > size);
        let log = dir.open(Shutdown::Crashed { recovery_point });
        assert_eq!((log.log_end_offset(), length(&dir, 0)), (end, size));
        assert_eq!(offsets(&log).len(), 20);
        set_length(&dir, 0, size + 4000);
    }
}

#[test]
fn few_zeroes_are_reported_as_damage() {
    let dir = TestLog::new(LogConfig::default());
    let mut log = dir.open(Shutdown::Closed);
    append_flushed(&mut log, 3);
    let size = log.size_bytes();
    drop(log);
    let recovery_point = Offset(0);
    for (zeroes, named) in [(11, true), (12, false)] {
        set_length(&dir, 0, size);
        set_length(&dir, 0, size + zeroes);
        let (end, logged) = captured_log::during(|| {
            let log = dir.open(Shutdown::Crashed { recovery_point });
            log.log_end_offset()
        });
        assert_eq!((end, length(&dir, 0)), (Offset(6), size));
        assert_eq!(logged.contains(".log"), named, "{zeroes}: {logged}");
    }
}

#[test]
fn zeroes_restored_after_a_closed_segment_are_removed() {
    let dir = TestLog::new(LogConfig::default());
    let mut log = dir.open(Shutdown::Closed);
    append_flushed(&mut log, 5);
    let (first, longer) = (log.size_bytes(), length(&dir, 0));
    roll(&mut log);
    append_flushed(&mut log, 5);
    drop(log);
    // The truncation of a sealed segment is durable only after the next flush.
    set_length(&dir, 0, longer);
    let recovery_point = Offset(0);
    let log = dir.open(Shutdown::Crashed { recovery_point });
    assert_eq!(length(&dir, 0), first);
    assert_eq!(
        (log.log_end_offset(), offsets(&log).len()),
        (Offset(20), 10)
    );
}

#[test]
fn zeroes_instead_of_batches_are_damage() {
    let dir = TestLog::new(LogConfig::default());
    let mut log = dir.open(Shutdown::Closed);
    append_flushed(&mut log, 4);
    let sound = log.size_bytes();
    append_flushed(&mut log, 1);
    let first = log.size_bytes();
    roll(&mut log);
    append_flushed(&mut log, 5);
    drop(log);
    set_length(&dir, 0, sound);
    set_length(&dir, 0, first);
    // The recovery point is after the hole, which does not make the hole legitimate.
    let recovery_point = Offset(10);
    let log = dir.open(Shutdown::Crashed { recovery_point });
    assert_eq!(log.log_end_offset(), Offset(8));
    assert_eq!(offsets(&log).len(), 4);
}
