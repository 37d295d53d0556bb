//! Tests which appends are accepted, and what is written to disk.

use super::*;
use crate::append::write_buffers::COPY_BELOW_BYTES;
use crate::config::{BatchValidationLevel, CleanupPolicy, MessageTimestampType};
use protocol::batch::{Compression, TimestampType as BatchTimestampType};
use protocol::error::ErrorCode;

fn code(result: &Result<LogAppendInfo, AppendError>) -> ErrorCode {
    result.as_ref().unwrap_err().code()
}

#[test]
fn only_offsets_and_epochs_are_changed() {
    let dir = TestLog::new(LogConfig::default());
    let mut log = dir.open(Shutdown::Closed);
    // One write of small batches, which are copied side by side, and a large one, which is not
    // copied.
    let sent = [batch(3, 100), batch(500, 150), batch(2, 200), batch(1, 250)];
    let is_copied = sent.each_ref().map(|b| b.len() < COPY_BELOW_BYTES);
    assert_eq!(is_copied, [true, false, true, true]);
    let appends = sent.clone().map(|batch| AppendRequest {
        leader_epoch: LeaderEpoch(7),
        ..of_client(batch)
    });
    let results = append_all(&mut log, appends);
    let expected = [(0, 2), (3, 502), (503, 504), (505, 505)].map(|(first, last)| {
        Ok(LogAppendInfo {
            first_offset: Offset(first),
            last_offset: Offset(last),
            log_append_time: TimestampMs::NONE,
            log_start_offset: Offset(0),
            duplicate: false,
        })
    });
    assert_eq!(results, expected);
    let stored = std::fs::read(dir.path(0, SegmentFileKind::Log)).unwrap();
    let mut rest = &stored[..];
    for (sent, base) in sent.iter().zip([0i64, 3, 503, 505]) {
        assert_eq!(rest[..8], base.to_be_bytes());
        assert_eq!(rest[8..12], sent[8..12]);
        assert_eq!(rest[12..16], 7i32.to_be_bytes());
        assert_eq!(rest[16..sent.len()], sent[16..]);
        rest = &rest[sent.len()..];
    }
    assert!(rest.is_empty());
    assert_eq!(log.latest_epoch(), Some(LeaderEpoch(7)));
    let flush = log.start_flush(log.flush_due().unwrap()).unwrap();
    log.finish_flush(run(flush.run())).unwrap();
    assert_eq!((log.recovery_point(), log.flush_due()), (Offset(0), None));
    let checkpoint = std::fs::read_to_string(dir.directory.join("leader-epoch-checkpoint"));
    assert_eq!(checkpoint.unwrap(), "0\n1\n7 0\n");
}

fn assert_rejected(cases: impl IntoIterator<Item = (Bytes, ErrorCode)>) {
    let dir = TestLog::new(LogConfig {
        batch_bytes_max: 500,
        ..LogConfig::default()
    });
    let mut log = dir.open(Shutdown::Closed);
    for (at, (bytes, expected)) in cases.into_iter().enumerate() {
        assert_eq!(code(&append(&mut log, bytes)), expected, "case {at}");
    }
    assert_eq!(log.log_end_offset(), Offset(0));
    assert_eq!(
        std::fs::metadata(dir.path(0, SegmentFileKind::Log))
            .unwrap()
            .len(),
        0
    );
}

#[test]
fn damaged_batches_are_refused() {
    let good = batch(2, 100);
    let changed = |at: usize, bytes: &[u8]| {
        let mut changed = good.to_vec();
        changed[at..at + bytes.len()].copy_from_slice(bytes);
        Bytes::from(changed)
    };
    let resealed = |at: usize, bytes: &[u8]| {
        let mut sealed = changed(at, bytes).to_vec();
        let crc = protocol::checksum::crc32c(&sealed[21..]);
        sealed[17..21].copy_from_slice(&crc.to_be_bytes());
        Bytes::from(sealed)
    };
    assert_rejected([
        (Bytes::new(), ErrorCode::InvalidRecord),
        (changed(0, &9i64.to_be_bytes()), ErrorCode::InvalidRecord),
        (changed(16, &[1]), ErrorCode::CorruptMessage),
        (changed(16, &[9]), ErrorCode::CorruptMessage),
        (changed(17, &[1, 2, 3, 4]), ErrorCode::CorruptMessage),
        (good.slice(..good.len() - 1), ErrorCode::CorruptMessage),
        (good.slice(..30), ErrorCode::CorruptMessage),
        (changed(8, &3i32.to_be_bytes()), ErrorCode::CorruptMessage),
        (changed(23, &7i32.to_be_bytes()), ErrorCode::CorruptMessage),
        (changed(57, &7i32.to_be_bytes()), ErrorCode::CorruptMessage),
        (resealed(57, &7i32.to_be_bytes()), ErrorCode::InvalidRecord),
        (resealed(57, &1i32.to_be_bytes()), ErrorCode::InvalidRecord),
        (
            Bytes::from([&good[..], &good[..]].concat()),
            ErrorCode::InvalidRecord,
        ),
    ]);
}

#[test]
fn invalid_client_batches_are_refused() {
    let plain = BatchOptions::default();
    let (producer_id, producer_epoch) = (ProducerId(1), ProducerEpoch(0));
    let producer = BatchOptions {
        producer_id,
        producer_epoch,
        ..plain
    };
    let cases = [
        (
            BatchOptions {
                control: true,
                ..plain
            },
            ErrorCode::InvalidRecord,
        ),
        (producer, ErrorCode::InvalidRecord),
        (
            BatchOptions {
                transactional: true,
                base_sequence: 0,
                ..producer
            },
            ErrorCode::InvalidTxnState,
        ),
        (
            BatchOptions {
                log_append_time: Some(TimestampMs::NONE),
                ..plain
            },
            ErrorCode::InvalidTimestamp,
        ),
    ];
    assert_rejected(cases.map(|(options, code)| (batch_with(1, 100, options), code)));
    assert_rejected([(batch(30, 100), ErrorCode::MessageTooLarge)]);
}

#[test]
fn a_record_set_larger_than_a_segment_is_refused() {
    let dir = TestLog::new(LogConfig {
        segment_bytes_max: 300,
        ..LogConfig::default()
    });
    let mut log = dir.open(Shutdown::Closed);
    assert_eq!(
        code(&append(&mut log, batch(20, 1))),
        ErrorCode::RecordListTooLarge
    );
}

#[test]
fn timestamps_are_checked_against_limits() {
    let config = LogConfig {
        timestamp_before_ms_max: 1000,
        timestamp_after_ms_max: 50,
        ..LogConfig::default()
    };
    let dir = TestLog::new(config);
    let mut log = dir.open(Shutdown::Closed);
    for (distance, accepted) in [
        (0, true),
        (50, true),
        (51, false),
        (-1000, true),
        (-1001, false),
    ] {
        let result = append(&mut log, batch(1, NOW.0 + distance));
        assert_eq!(result.is_ok(), accepted, "{distance}: {result:?}");
        if !accepted {
            assert_eq!(code(&result), ErrorCode::InvalidTimestamp);
        }
    }
    assert!(
        append(&mut log, batch(1, -1)).is_ok(),
        "without a timestamp"
    );
}

#[test]
fn log_append_time_replaces_the_producers() {
    let config = LogConfig {
        timestamp_type: MessageTimestampType::LogAppendTime,
        ..LogConfig::default()
    };
    let dir = TestLog::new(config);
    let mut log = dir.open(Shutdown::Closed);
    let options = BatchOptions {
        compression: Compression::Lz4,
        ..BatchOptions::default()
    };
    for bytes in [batch(3, 100), batch_with(3, 100, options)] {
        assert_eq!(append(&mut log, bytes).unwrap().log_append_time, NOW);
    }
    for stored in BatchIter::new(&read_bytes(&log, Offset(0), 10_000)) {
        let stored = stored.unwrap();
        stored.validate_relaxed().unwrap();
        assert_eq!(stored.header.max_timestamp, NOW);
        let kind = stored.header.attributes.timestamp_type();
        assert_eq!(kind, BatchTimestampType::LogAppendTime);
        for record in stored.records_in(&mut Vec::new(), 10_000).unwrap() {
            record.unwrap();
        }
    }
}

#[test]
fn only_records_of_compressed_batches_have_a_limit() {
    let dir = TestLog::new(LogConfig {
        decompressed_record_bytes_max: 50,
        validation: BatchValidationLevel::None,
        ..LogConfig::default()
    });
    let mut log = dir.open(Shutdown::Closed);
    for compression in Compression::ALL {
        // A record has six bytes besides its value.
        let results = [44, 45].map(|len| {
            let mut batch = BatchBuilder::new(BatchOptions {
                compression,
                ..BatchOptions::default()
            });
            for len in [1, len, 1] {
                batch.append(&NewRecord {
                    value: Some(&vec![0; len]),
                    ..NewRecord::default()
                });
            }
            append(&mut log, batch.finish().into())
                .err()
                .map(|it| it.code())
        });
        let refusal = (compression != Compression::None).then_some(ErrorCode::InvalidRecord);
        assert_eq!(results, [None, refusal], "{compression:?}");
    }
}

#[test]
fn compacted_topics_refuse_records_without_keys() {
    let cleanup = CleanupPolicy {
        delete: false,
        compact: true,
    };
    let dir = TestLog::new(LogConfig {
        cleanup,
        ..LogConfig::default()
    });
    let mut log = dir.open(Shutdown::Closed);
    for compression in Compression::ALL {
        let options = BatchOptions {
            compression,
            ..BatchOptions::default()
        };
        assert!(
            append(&mut log, batch_with(3, 100, options)).is_ok(),
            "{compression:?}"
        );
        let mut keyless = BatchBuilder::new(options);
        keyless.append(&NewRecord {
            key: Some(b"k"),
            ..NewRecord::default()
        });
        keyless.append(&NewRecord {
            value: Some(b"v"),
            ..NewRecord::default()
        });
        match append(&mut log, keyless.finish().into()) {
            Err(AppendError::InvalidRecords { errors }) => {
                assert_eq!(
                    errors.iter().map(|e| e.batch_index).collect::<Vec<_>>(),
                    [1]
                );
            }
            other => panic!("{other:?}"),
        }
    }
}

#[test]
fn validation_depends_on_the_configured_level() {
    let crc_at = 17;
    let wrong_crc = |bytes: &Bytes| {
        let mut bytes = bytes.to_vec();
        bytes[crc_at] ^= 1;
        Bytes::from(bytes)
    };
    // The second record's length is wrong by one; the CRC is correct.
    let mut damaged = batch(2, 100).to_vec();
    let second = damaged.len() - (damaged.len() - 61) / 2;
    damaged[second] += 2;
    let crc = protocol::checksum::crc32c(&damaged[21..]);
    damaged[crc_at..crc_at + 4].copy_from_slice(&crc.to_be_bytes());
    let damaged = Bytes::from(damaged);
    for (validation, takes_wrong_crc, takes_damaged_record) in [
        (BatchValidationLevel::None, true, true),
        (BatchValidationLevel::Relaxed, false, true),
        (BatchValidationLevel::Strict, false, false),
    ] {
        let dir = TestLog::new(LogConfig {
            validation,
            ..LogConfig::default()
        });
        let mut log = dir.open(Shutdown::Closed);
        assert_eq!(
            append(&mut log, wrong_crc(&batch(1, 1))).is_ok(),
            takes_wrong_crc
        );
        assert_eq!(
            append(&mut log, damaged.clone()).is_ok(),
            takes_damaged_record
        );
        assert!(append(&mut log, batch(5, 1)).is_ok());
    }
}

#[test]
fn segments_are_closed_by_size_and_age() {
    let config = LogConfig {
        segment_bytes_max: 1000,
        segment_age_ms_max: 500,
        index_interval_bytes: 100,
        ..LogConfig::default()
    };
    let dir = TestLog::new(config);
    let mut log = dir.open(Shutdown::Closed);
    for at in 0..40 {
        append(&mut log, batch(2, 1000 + at)).unwrap();
    }
    let by_size = dir.bases();
    assert!(by_size.len() > 4, "{by_size:?}");
    for base in &by_size {
        assert!(
            std::fs::metadata(dir.path(*base, SegmentFileKind::Log))
                .unwrap()
                .len()
                <= 1000
        );
    }
    append(&mut log, batch(1, 2000)).unwrap();
    assert_eq!(
        dir.bases().last(),
        Some(&80),
        "the timestamps are too far apart"
    );
    append(&mut log, batch(1, 2500)).unwrap();
    assert_eq!(dir.bases().last(), Some(&80));
    log.close().unwrap();
    verify_indexes(&dir.directory);
}

#[test]
fn a_segment_is_closed_when_its_index_is_full() {
    let config = LogConfig {
        index_bytes_max: 40,
        index_interval_bytes: 0,
        ..LogConfig::default()
    };
    let dir = TestLog::new(config);
    let mut log = dir.open(Shutdown::Closed);
    append_all(&mut log, (0..50).map(|at| of_client(batch(1, at))))
        .iter()
        .for_each(|r| assert!(r.is_ok()));
    assert!(dir.bases().len() > 10, "{:?}", dir.bases());
    log.close().unwrap();
    verify_indexes(&dir.directory);
    for base in dir.bases() {
        assert!(
            std::fs::metadata(dir.path(base, SegmentFileKind::OffsetIndex))
                .unwrap()
                .len()
                <= 40
        );
        assert!(
            std::fs::metadata(dir.path(base, SegmentFileKind::TimeIndex))
                .unwrap()
                .len()
                <= 40
        );
    }
}

#[test]
fn follower_appends_keep_offsets_and_epochs() {
    let leader = TestLog::new(small_segments());
    let mut log = leader.open(Shutdown::Closed);
    for at in 0..30 {
        let append = AppendRequest {
            leader_epoch: LeaderEpoch(at / 10),
            ..of_client(batch(3, at.into()))
        };
        append_all(&mut log, [append]);
    }
    let follower = TestLog::new(LogConfig {
        segment_bytes_max: 3000,
        ..small_segments()
    });
    let mut copy = follower.open(Shutdown::Closed);
    while copy.log_end_offset() < log.log_end_offset() {
        let fetched = read_bytes(&log, copy.log_end_offset(), 700);
        let whole: usize = BatchIter::new(&fetched)
            .map_while(Result::ok)
            .map(|b| b.bytes.len())
            .sum();
        let batches = Bytes::from(fetched).slice(..whole);
        let origin = AppendOrigin::Leader;
        let append = AppendRequest {
            token: 0,
            batches,
            leader_epoch: LeaderEpoch(9),
            origin,
        };
        append_all(&mut copy, [append]).pop().unwrap().unwrap();
    }
    assert_eq!(offsets(&copy), offsets(&log));
    assert_eq!(copy.epochs, log.epochs);
    let again = read_bytes(&log, Offset(0), 1);
    let append = AppendRequest {
        origin: AppendOrigin::Leader,
        ..of_client(again.into())
    };
    let rejected = append_all(&mut copy, [append]).pop().unwrap();
    assert!(
        matches!(rejected, Err(AppendError::UnexpectedOffset { .. })),
        "{rejected:?}"
    );
}

#[test]
fn followers_accept_gaps_and_roll_for_large_ones() {
    let dir = TestLog::new(LogConfig::default());
    let mut log = dir.open(Shutdown::Closed);
    let far = i64::from(i32::MAX) + 100;
    for base in [0, 50, far] {
        let options = BatchOptions {
            base_offset: Offset(base),
            ..BatchOptions::default()
        };
        let append = AppendRequest {
            origin: AppendOrigin::Leader,
            ..of_client(batch_with(2, 1, options))
        };
        append_all(&mut log, [append]).pop().unwrap().unwrap();
    }
    assert_eq!(dir.bases(), [0, far]);
    assert_eq!(offsets(&log), [(0, 1), (50, 51), (far, far + 1)]);
    let in_gap = read_bytes(&log, Offset(20), 10_000);
    assert_eq!(in_gap[..8], 50i64.to_be_bytes());
    let behind_gap = read_bytes(&log, Offset(1000), 10_000);
    assert_eq!(
        behind_gap[..8],
        far.to_be_bytes(),
        "the first batch of the next segment"
    );
}

#[test]
fn a_full_queue_refuses_appends() {
    let dir = TestLog::new(LogConfig {
        queued_bytes_max: 400,
        ..LogConfig::default()
    });
    let mut log = dir.open(Shutdown::Closed);
    let one = batch(5, 1);
    assert!(one.len() < 300 && one.len() > 200);
    assert_eq!(log.enqueue(of_client(one.clone())), Ok(()));
    assert_eq!(
        log.enqueue(of_client(one.clone())),
        Err(AppendError::QueueFull)
    );
    assert_eq!(log.queue.bytes(), one.len());
    let write = log.start_write(NOW).unwrap();
    assert_eq!(log.queue.bytes(), 0);
    assert_eq!(
        log.enqueue(of_client(one)),
        Ok(()),
        "the write has emptied the queue"
    );
    assert!(log.start_write(NOW).is_none(), "one write at a time");
    let mut done = Vec::new();
    log.finish_write(run(write.run()), &mut done);
    assert_eq!(done.len(), 1);
}

#[test]
fn a_write_takes_queued_appends_up_to_its_limit() {
    let dir = TestLog::new(LogConfig {
        write_bytes_max: 1000,
        ..LogConfig::default()
    });
    let mut log = dir.open(Shutdown::Closed);
    let one = batch(5, 1);
    for token in 0..10 {
        log.enqueue(AppendRequest {
            token,
            ..of_client(one.clone())
        })
        .unwrap();
    }
    let mut per_write = Vec::new();
    while let Some(write) = log.start_write(NOW) {
        let mut done = Vec::new();
        log.finish_write(run(write.run()), &mut done);
        per_write.push(done.len());
    }
    assert_eq!(per_write, [4, 4, 2]);
    assert_eq!(log.log_end_offset(), Offset(50));
}

#[test]
fn blocking_appends_work_like_others() {
    let dir = TestLog::new(small_segments());
    let mut log = dir.open(Shutdown::Closed);
    let raft = |batches| AppendRequest {
        origin: AppendOrigin::Raft,
        ..of_client(batches)
    };
    for at in 0..30 {
        let two = Bytes::from([batch(2, at), batch(3, at)].map(|b| b.to_vec()).concat());
        let done = log.append_now(raft(two), NOW).unwrap();
        assert_eq!(done.first_offset, Offset(at * 5));
        assert_eq!(done.last_offset, Offset(at * 5 + 4));
    }
    assert!(dir.bases().len() > 2);
    let mut seen = Vec::new();
    log.replay(Offset(13), &mut |batch| {
        seen.push(batch.header.base_offset.0);
        std::ops::ControlFlow::Continue(())
    })
    .unwrap();
    assert_eq!(seen[..4], [12, 15, 17, 20]);
    assert_eq!(seen.last(), Some(&147));
    log.close().unwrap();
    verify_indexes(&dir.directory);
}
