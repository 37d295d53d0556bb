//! Logs from before Kafka 0.11: messages of formats 0 and 1 are copied unchanged, found by offset
//! and by time, and deleted by the age of their files.

use super::*;
use crate::read::offset_lookup::ListOffsetsQuery;
use protocol::batch::Compression;
use protocol::legacy_record_set::{LegacyMagic, LegacyRecordSetBuilder};
use protocol::log_entry::BatchOrLegacyMessage;
use std::time::{Duration, SystemTime};

const CODECS: [Compression; 4] = [
    Compression::None,
    Compression::Gzip,
    Compression::Snappy,
    Compression::Lz4,
];

/// Messages whose timestamps are ten times their offsets.
fn messages(magic: LegacyMagic, compression: Compression, offsets: &[i64]) -> Vec<u8> {
    let mut builder = LegacyRecordSetBuilder::new(magic, compression, None);
    for offset in offsets {
        let (timestamp, value) = (TimestampMs(10 * offset), [*offset as u8; 30]);
        builder.append(Offset(*offset), timestamp, Some(b"k"), Some(&value));
    }
    builder.finish()
}

fn batch_at(offset: i64, epoch: i32) -> Vec<u8> {
    let options = BatchOptions {
        base_offset: Offset(offset),
        leader_epoch: LeaderEpoch(epoch),
        ..BatchOptions::default()
    };
    batch_with(2, 10 * offset, options).to_vec()
}

/// Both old formats with each codec, three times, with gaps as after compaction; between them and at
/// the end a batch.
fn mixed_parts() -> Vec<Vec<u8>> {
    let mut parts = Vec::new();
    for epoch in 0..3 {
        for magic in [LegacyMagic::V0, LegacyMagic::V1] {
            for compression in CODECS {
                let at = 10 * parts.len() as i64;
                parts.push(messages(magic, compression, &[at + 1, at + 2, at + 7]));
            }
        }
        parts.push(batch_at(10 * parts.len() as i64, epoch));
    }
    parts
}

fn follow(log: &mut Log, entries: &[u8]) -> Result<LogAppendInfo, AppendError> {
    let append = AppendRequest {
        origin: AppendOrigin::Leader,
        ..of_client(Bytes::copy_from_slice(entries))
    };
    append_all(log, [append]).pop().unwrap()
}

fn mixed_log(dir: &TestLog) -> Log {
    let mut log = dir.open(Shutdown::Closed);
    for part in mixed_parts() {
        follow(&mut log, &part).unwrap();
    }
    log
}

fn content(dir: &TestLog) -> Vec<u8> {
    let read = |base| std::fs::read(dir.path(base, SegmentFileKind::Log)).unwrap();
    dir.bases().into_iter().flat_map(read).collect()
}

fn tiny_segments() -> LogConfig {
    LogConfig {
        segment_bytes_max: 400,
        index_interval_bytes: 100,
        ..LogConfig::default()
    }
}

fn assert_each_offset_is_found(log: &Log, all: &[u8]) {
    for offset in (log.log_start_offset().0..log.log_end_offset().0).map(Offset) {
        let mut entries = BatchOrLegacyMessage::all(all).map(Result::unwrap);
        let expected = entries.find(|entry| entry.header().last_offset() >= offset);
        assert_eq!(read_bytes(log, offset, 1), expected.unwrap().bytes());
    }
}

fn assert_segments_begin_below_their_records(dir: &TestLog) {
    for base in dir.bases() {
        let segment = std::fs::read(dir.path(base, SegmentFileKind::Log)).unwrap();
        let first = BatchOrLegacyMessage::first_of(&segment)
            .unwrap()
            .first_offset(1 << 20);
        assert!(base <= first.0, "segment {base} has offset {first}");
    }
}

#[test]
fn a_follower_stores_all_formats_unchanged() {
    let all = mixed_parts().concat();
    for config in [tiny_segments(), LogConfig::default()] {
        let dir = TestLog::new(config);
        let log = mixed_log(&dir);
        assert_each_offset_is_found(&log, &all);
        let (end, epochs) = (log.log_end_offset(), log.epochs.entries().to_vec());
        assert_eq!(
            (end, log.latest_epoch()),
            (Offset(262), Some(LeaderEpoch(2)))
        );
        assert_eq!(epochs.len(), 1, "old messages end the epochs before them");
        log.close().unwrap();
        assert_eq!(content(&dir), all);
        assert_segments_begin_below_their_records(&dir);
        let recovery_point = end;
        for left in [Shutdown::Closed, Shutdown::Crashed { recovery_point }] {
            let log = dir.open(left);
            assert_eq!(log.epochs.entries(), epochs);
            assert_each_offset_is_found(&log, &all);
        }
    }
}

#[test]
fn recovery_does_not_restore_epochs_before_old_messages() {
    let dir = TestLog::new(LogConfig::default());
    let mut log = dir.open(Shutdown::Closed);
    let old = messages(LegacyMagic::V1, Compression::None, &[2]);
    follow(&mut log, &[batch_at(0, 4), old].concat()).unwrap();
    assert_eq!(log.latest_epoch(), None);
    drop(log);
    let recovery_point = Offset::ZERO;
    let log = dir.open(Shutdown::Crashed { recovery_point });
    assert_eq!(
        (log.log_end_offset(), log.latest_epoch()),
        (Offset(3), None)
    );
}

#[test]
fn old_messages_far_beyond_the_end_get_a_segment() {
    let dir = TestLog::new(LogConfig::default());
    let mut log = dir.open(Shutdown::Closed);
    let far = 1 << 40;
    let parts = [[0, 1], [far, far + 1], [far + 2, far + 3]];
    let parts = parts.map(|offsets| messages(LegacyMagic::V0, Compression::Gzip, &offsets));
    for part in &parts {
        follow(&mut log, part).unwrap();
    }
    assert_eq!(read_bytes(&log, Offset(2), 1), parts[1]);
    log.close().unwrap();
    assert_eq!(content(&dir), parts.concat());
    assert_segments_begin_below_their_records(&dir);
}

#[test]
fn damaged_and_repeated_old_messages_are_refused() {
    let dir = TestLog::new(LogConfig::default());
    let mut log = dir.open(Shutdown::Closed);
    let message = messages(LegacyMagic::V1, Compression::Snappy, &[0, 1]);
    let mut damaged = message.clone();
    *damaged.last_mut().unwrap() ^= 1;
    let corrupt = AppendError::Corrupt("the CRC is wrong");
    assert_eq!(follow(&mut log, &damaged), Err(corrupt));
    follow(&mut log, &message).unwrap();
    let again = follow(&mut log, &message);
    assert!(matches!(again, Err(AppendError::UnexpectedOffset { .. })));
}

#[test]
fn a_copy_for_another_directory_has_all_formats() {
    // The second start is within a wrapper.
    for (start, skipped) in [(0, 0), (12, 1)] {
        let (dir, other) = (TestLog::new(tiny_segments()), TestLog::new(tiny_segments()));
        let mut log = mixed_log(&dir);
        log.advance_log_start(Offset(start));
        let mut copy = other.open(Shutdown::Closed);
        copy.restart_copy_at(Offset(start), NOW).unwrap();
        while copy.log_end_offset() < log.log_end_offset() {
            let read = log.read_for_copy(copy.log_end_offset(), 300).unwrap();
            let piece = run(read.run()).unwrap();
            copy.copy_blocking(&piece, Offset(start), NOW).unwrap();
        }
        assert_eq!(copy.log_start_offset(), Offset(start));
        copy.close().unwrap();
        assert_eq!(content(&other), mixed_parts()[skipped..].concat());
        assert_segments_begin_below_their_records(&other);
    }
}

#[test]
fn a_time_is_found_within_a_wrapper() {
    for compression in CODECS {
        let dir = TestLog::new(LogConfig::default());
        let mut log = dir.open(Shutdown::Closed);
        let without_times = messages(LegacyMagic::V0, compression, &[0, 1]);
        let with_times = messages(LegacyMagic::V1, compression, &[3, 4, 6, 9]);
        follow(&mut log, &[without_times, with_times].concat()).unwrap();
        let found = |log: &Log, query| {
            let found = log.offset_for_timestamp(query).run_blocking().unwrap();
            found.map(|found| (found.offset.0, found.timestamp.0))
        };
        let at = |time| ListOffsetsQuery::At(TimestampMs(time));
        assert_eq!(found(&log, at(0)), Some((3, 30)), "{compression:?}");
        assert_eq!(found(&log, at(41)), Some((6, 60)), "{compression:?}");
        assert_eq!(found(&log, at(91)), None);
        assert_eq!(found(&log, ListOffsetsQuery::MaxTimestamp), Some((9, 90)));
        log.advance_log_start(Offset(4));
        assert_eq!(found(&log, at(0)), Some((4, 40)), "{compression:?}");
    }
}

/// Two segments of format 0 as Kafka 0.9 leaves them: no other files than these and their offset
/// indexes, whose entries have the first offset of a wrapper. They are ten days and one day old.
fn log_of_kafka_0_9() -> (TestLog, Vec<u8>) {
    let dir = TestLog::new(LogConfig {
        retention_ms_max: Some(7 * DAY.as_millis() as i64),
        ..LogConfig::default()
    });
    std::fs::create_dir_all(&dir.directory).unwrap();
    for (base, days) in [(0, 10), (9, 1)] {
        let (mut segment, mut index) = (Vec::new(), Vec::new());
        for at in [base, base + 3, base + 6] {
            if at > base {
                index.extend(((at - base) as u32).to_be_bytes());
                index.extend((segment.len() as u32).to_be_bytes());
            }
            let offsets = [at, at + 1, at + 2];
            segment.extend(messages(LegacyMagic::V0, Compression::Gzip, &offsets));
        }
        std::fs::write(dir.path(base, SegmentFileKind::OffsetIndex), index).unwrap();
        std::fs::write(dir.path(base, SegmentFileKind::Log), segment).unwrap();
        let now = SystemTime::UNIX_EPOCH + Duration::from_millis(NOW.0 as u64);
        let file = std::fs::File::open(dir.path(base, SegmentFileKind::Log)).unwrap();
        file.set_modified(now - days * DAY).unwrap();
    }
    let all = content(&dir);
    (dir, all)
}

const DAY: Duration = Duration::from_secs(24 * 3600);

#[test]
fn restarts_keep_the_age_of_segments_without_timestamps() {
    let (dir, all) = log_of_kafka_0_9();
    let recovery_point = Offset::ZERO;
    for left in [Shutdown::Closed, Shutdown::Crashed { recovery_point }] {
        let log = dir.open(left);
        assert_each_offset_is_found(&log, &all);
        log.close().unwrap();
    }
    let mut log = dir.open(Shutdown::Closed);
    let expired = |log: &Log, days: u32| {
        let check = log.check_retention(log.log_end_offset()).unwrap();
        let now = TimestampMs(NOW.0 + (days * DAY).as_millis() as i64);
        check.run_blocking(now).unwrap().unwrap()
    };
    assert!(expired(&log, 7).takes_active());
    let first = expired(&log, 0);
    assert!(!first.takes_active());
    drop(log.drop_expired(first));
    assert_eq!(log.log_start_offset(), Offset(9));
}

#[test]
fn an_empty_epoch_checkpoint_is_rebuilt_once() {
    let (dir, _) = log_of_kafka_0_9();
    let path = dir.directory.join("leader-epoch-checkpoint");
    std::fs::write(&path, "").unwrap();
    dir.open(Shutdown::Closed).close().unwrap();
    assert_eq!(std::fs::read_to_string(path).unwrap(), "0\n0\n");
}
