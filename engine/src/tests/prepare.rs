//! Appends whose records are checked one by one, or whose batches are encoded again.

use super::*;
use crate::append::check_batches_and_enqueue::AppendCheckOutcome;
use crate::config::{
    BatchValidationLevel, CleanupPolicy, MessageTimestampType, TopicCompressionConfig,
};
use proptest::prelude::*;
use protocol::batch::{BatchView, Compression, TimestampType as BatchTimestampType};
use protocol::compression::CodecAndLevel;
use protocol::error::ErrorCode;
use protocol::legacy_record_set::{LegacyMagic, LegacyRecordSetBuilder};

/// Offset, timestamp, key and value.
type Record = (i64, i64, Option<Vec<u8>>, Option<Vec<u8>>);

fn always(compression: Compression) -> LogConfig {
    LogConfig {
        compression: TopicCompressionConfig::Always(compression.into()),
        ..LogConfig::default()
    }
}

/// An open log and its directory.
fn open(config: LogConfig) -> (TestLog, Log) {
    let dir = TestLog::new(config);
    let log = dir.open(Shutdown::Closed);
    (dir, log)
}

/// The log's batches from the start: headers and records.
fn stored(log: &Log) -> Vec<(protocol::batch::BatchHeader, Vec<Record>)> {
    let bytes = read_bytes(log, Offset(0), 1 << 30);
    let batches = BatchIter::new(&bytes).map(|batch| {
        let batch = batch.unwrap();
        batch.validate_relaxed().unwrap();
        (batch.header, records_of(&batch))
    });
    batches.collect()
}

fn records_of(batch: &BatchView<'_>) -> Vec<Record> {
    let mut scratch = Vec::new();
    let records = batch.records_in(&mut scratch, usize::MAX >> 1).unwrap();
    let record = |record: Result<protocol::batch::RecordView<'_>, _>| {
        let record = record.unwrap();
        let owned = |bytes: Option<&[u8]>| bytes.map(<[u8]>::to_vec);
        let (key, value) = (owned(record.key), owned(record.value));
        (record.offset.0, record.timestamp.0, key, value)
    };
    records.map(record).collect()
}

fn error_of(result: Result<LogAppendInfo, AppendError>) -> (ErrorCode, Vec<i32>) {
    let error = result.unwrap_err();
    let indexes = error.record_errors().iter().map(|e| e.batch_index);
    (error.code(), indexes.collect())
}

#[test]
fn topic_compression_replaces_the_producers() {
    for target in Compression::ALL {
        let (_place, mut log) = open(always(target));
        for (at, came) in Compression::ALL.into_iter().enumerate() {
            let options = BatchOptions {
                compression: came,
                producer_id: ProducerId(7),
                producer_epoch: ProducerEpoch(1),
                base_sequence: 50 * at as i32,
                ..BatchOptions::default()
            };
            let sent = batch_with(50, 1000, options);
            let appended = append(&mut log, sent.clone()).unwrap();
            assert_eq!(appended.first_offset, Offset(50 * at as i64));
            let (header, records) = stored(&log).pop().unwrap();
            assert_eq!(header.attributes.compression(), Ok(target));
            let sent = BatchIter::new(&sent).next().unwrap().unwrap();
            let expected: Vec<Record> = records_of(&sent)
                .into_iter()
                .map(|(offset, time, key, value)| (offset + 50 * at as i64, time, key, value))
                .collect();
            assert_eq!(records, expected, "{came:?} to {target:?}");
            assert_eq!(
                (header.producer_id, header.base_sequence),
                (ProducerId(7), 50 * at as i32)
            );
            assert_eq!(header.max_timestamp, sent.header.max_timestamp);
            if came == target {
                assert_eq!(
                    header.crc, sent.header.crc,
                    "a batch with the right codec is stored unchanged"
                );
            }
        }
    }
}

#[test]
fn compression_levels_reach_the_codec() {
    let text: Vec<u8> = (0..200_000u32)
        .flat_map(|n| (n.wrapping_mul(n) % 9973).to_be_bytes())
        .collect();
    for (compression, weak, strong) in [(Compression::Gzip, 1, 9), (Compression::Zstd, -5, 19)] {
        let sizes = [weak, strong].map(|level| {
            let mut config = always(compression);
            config.compression = TopicCompressionConfig::Always(CodecAndLevel {
                compression,
                level: Some(level),
            });
            let (_place, mut log) = open(config);
            let mut sent = BatchBuilder::new(BatchOptions::default());
            sent.append(&NewRecord {
                value: Some(&text),
                ..NewRecord::default()
            });
            append(&mut log, sent.finish().into()).unwrap();
            stored(&log)[0].0.size()
        });
        assert!(sizes[1] < sizes[0], "{compression:?}: {sizes:?}");
    }
}

#[test]
fn max_message_bytes_applies_before_and_after_recompression() {
    let mut sent = BatchBuilder::new(BatchOptions::default());
    sent.append(&NewRecord {
        value: Some(&[b'x'; 5_000]),
        ..NewRecord::default()
    });
    let plain = sent.finish();
    let compressed = batch_with(
        200,
        1000,
        BatchOptions {
            compression: Compression::Zstd,
            ..BatchOptions::default()
        },
    );
    let config = |compression| LogConfig {
        batch_bytes_max: 2_000,
        ..always(compression)
    };
    let (_place, mut log) = open(config(Compression::Zstd));
    let rejected = append(&mut log, plain.into());
    assert_eq!(error_of(rejected).0, ErrorCode::MessageTooLarge, "before");
    assert!(append(&mut log, compressed.clone()).is_ok());
    let (_place, mut log) = open(config(Compression::None));
    let rejected = append(&mut log, compressed);
    assert_eq!(error_of(rejected).0, ErrorCode::MessageTooLarge, "after");
    let (_place, mut log) = open(LogConfig {
        segment_bytes_max: 1_000,
        ..always(Compression::None)
    });
    let large = batch_with(
        200,
        1000,
        BatchOptions {
            compression: Compression::Gzip,
            ..BatchOptions::default()
        },
    );
    let rejected = append(&mut log, large);
    assert_eq!(error_of(rejected).0, ErrorCode::RecordListTooLarge);
}

#[test]
fn batches_that_decompress_to_too_much_are_refused() {
    // Decompressed, these exceed 128 times the largest batch.
    let zeroes = vec![0; 4 << 20];
    let config = |stored| LogConfig {
        compression: stored,
        ..LogConfig::default()
    };
    let mut sent = BatchBuilder::new(BatchOptions {
        compression: Compression::Zstd,
        ..BatchOptions::default()
    });
    let mut old = LegacyRecordSetBuilder::new(LegacyMagic::V1, Compression::Gzip, None);
    for at in 0..33 {
        sent.append(&NewRecord {
            value: Some(&zeroes),
            ..NewRecord::default()
        });
        old.append(Offset(at), TimestampMs(1), None, Some(&zeroes));
    }
    let (sent, old) = (Bytes::from(sent.finish()), Bytes::from(old.finish()));
    let always = |target: Compression| TopicCompressionConfig::Always(target.into());
    for (sent, stored) in [
        (&sent, TopicCompressionConfig::Producer),
        (&sent, always(Compression::Gzip)),
        (&sent, always(Compression::None)),
        (&old, TopicCompressionConfig::Producer),
    ] {
        assert!(sent.len() < 1 << 20);
        let (_place, mut log) = open(config(stored));
        let rejected = append(&mut log, sent.clone());
        assert_eq!(error_of(rejected).0, ErrorCode::MessageTooLarge);
        assert_eq!(log.log_end_offset(), Offset(0));
    }
}

#[test]
fn records_with_invalid_timestamps_are_listed() {
    let config = LogConfig {
        timestamp_before_ms_max: 1000,
        ..LogConfig::default()
    };
    let times = [0, -5000, 1, -1001, -1000].map(|distance| TimestampMs(NOW.0 + distance));
    for compression in Compression::ALL {
        let mut sent = BatchBuilder::new(BatchOptions {
            compression,
            ..BatchOptions::default()
        });
        for timestamp in times {
            sent.append(&NewRecord {
                timestamp,
                ..NewRecord::default()
            });
        }
        let sent = of_client(sent.finish().into());
        let (_place, log) = open(config.clone());
        let error = log.check(sent.clone(), Some(NOW)).unwrap_err();
        let indexes: Vec<i32> = error
            .record_errors()
            .iter()
            .map(|e| e.batch_index)
            .collect();
        assert_eq!(
            (error.code(), indexes),
            (ErrorCode::InvalidTimestamp, vec![1, 3])
        );
        assert!(log.check(sent, Some(TimestampMs(NOW.0 - 4000))).is_ok());
    }
}

#[test]
fn claimed_append_time_becomes_create_time() {
    let claimed = BatchOptions {
        log_append_time: Some(TimestampMs(777)),
        ..BatchOptions::default()
    };
    let (_place, mut log) = open(LogConfig::default());
    append(&mut log, batch_with(2, 5, claimed)).unwrap();
    let (header, _) = stored(&log).pop().unwrap();
    assert_eq!(
        header.attributes.timestamp_type(),
        BatchTimestampType::CreateTime
    );
    assert_eq!(header.max_timestamp, TimestampMs(777));
    let (_place, mut log) = open(LogConfig {
        timestamp_type: MessageTimestampType::LogAppendTime,
        ..LogConfig::default()
    });
    let rejected = append(&mut log, batch_with(2, 5, claimed));
    assert_eq!(error_of(rejected).0, ErrorCode::InvalidTimestamp);
}

#[test]
fn every_validation_corrects_the_maximum_timestamp() {
    let mut sent = batch(3, 500).to_vec();
    sent[35..43].copy_from_slice(&9_i64.to_be_bytes());
    let crc = protocol::checksum::crc32c(&sent[21..]);
    sent[17..21].copy_from_slice(&crc.to_be_bytes());
    for validation in [
        BatchValidationLevel::Strict,
        BatchValidationLevel::Relaxed,
        BatchValidationLevel::None,
    ] {
        let (_place, mut log) = open(LogConfig {
            validation,
            ..LogConfig::default()
        });
        append(&mut log, sent.clone().into()).unwrap();
        assert_eq!(stored(&log)[0].0.max_timestamp, TimestampMs(500));
    }
}

#[test]
fn lz4_is_stored_with_independent_blocks() {
    let compression = Compression::Lz4;
    let independent = batch_with(
        3,
        500,
        BatchOptions {
            compression,
            ..BatchOptions::default()
        },
    );
    let mut sent = independent.to_vec();
    // The frame's flags, block size and header checksum.
    sent[65..68].copy_from_slice(&[0x40, 0x40, 0xc0]);
    let crc = protocol::checksum::crc32c(&sent[21..]);
    sent[17..21].copy_from_slice(&crc.to_be_bytes());
    let (_place, mut log) = open(LogConfig::default());
    append(&mut log, sent.into()).unwrap();
    assert_eq!(read_bytes(&log, Offset(0), 1000)[16..], independent[16..]);
}

/// A record set of an old format: three records, the second without a key.
fn old_set(magic: LegacyMagic, compression: Compression) -> Vec<u8> {
    let mut old = LegacyRecordSetBuilder::new(magic, compression, None);
    old.append(Offset(10), TimestampMs(1000), Some(b"k"), Some(b"one"));
    old.append(Offset(12), TimestampMs(900), None, Some(b"two"));
    old.append(Offset(13), TimestampMs(1100), Some(b"gone"), None);
    old.finish()
}

const OLD_CODECS: [Compression; 4] = [
    Compression::None,
    Compression::Gzip,
    Compression::Snappy,
    Compression::Lz4,
];

#[test]
fn old_record_sets_are_stored_as_one_batch() {
    for (magic, times) in [
        (LegacyMagic::V0, [-1, -1, -1]),
        (LegacyMagic::V1, [1000, 900, 1100]),
    ] {
        for compression in OLD_CODECS {
            let (_place, mut log) = open(LogConfig::default());
            append(&mut log, batch(4, 1)).unwrap();
            let mut sent = old_set(magic, compression);
            // A truncated message at the end, as old clients may send.
            sent.extend_from_within(..20);
            let appended = append(&mut log, sent.into()).unwrap();
            assert_eq!(
                (appended.first_offset, appended.last_offset),
                (Offset(4), Offset(6))
            );
            let (header, records) = stored(&log).pop().unwrap();
            assert_eq!(header.attributes.compression(), Ok(compression));
            assert_eq!(
                header.max_timestamp,
                TimestampMs(*times.iter().max().unwrap())
            );
            let bytes = |text: &str| Some(text.as_bytes().to_vec());
            assert_eq!(
                records,
                [
                    (4, times[0], bytes("k"), bytes("one")),
                    (5, times[1], None, bytes("two")),
                    (6, times[2], bytes("gone"), None),
                ]
            );
        }
    }
}

#[test]
fn old_record_sets_follow_the_topic_configuration() {
    let compacted = LogConfig {
        cleanup: CleanupPolicy {
            delete: false,
            compact: true,
        },
        ..LogConfig::default()
    };
    let stamped = LogConfig {
        timestamp_type: MessageTimestampType::LogAppendTime,
        ..always(Compression::Zstd)
    };
    for compression in OLD_CODECS {
        let sent = Bytes::from(old_set(LegacyMagic::V1, compression));
        let (_place, mut log) = open(compacted.clone());
        let rejected = append(&mut log, sent.clone());
        assert_eq!(error_of(rejected), (ErrorCode::InvalidRecord, vec![1]));
        let (_place, mut log) = open(stamped.clone());
        assert_eq!(append(&mut log, sent).unwrap().log_append_time, NOW);
        let (header, records) = stored(&log).pop().unwrap();
        assert_eq!(header.attributes.compression(), Ok(Compression::Zstd));
        assert!(records.iter().all(|record| record.1 == NOW.0));
    }
}

#[test]
fn damaged_old_record_sets_are_refused() {
    let (_place, mut log) = open(LogConfig::default());
    let plain = old_set(LegacyMagic::V1, Compression::None);
    let wrapped = old_set(LegacyMagic::V1, Compression::Gzip);
    let other = old_set(LegacyMagic::V0, Compression::None);
    let mut wrong_crc = plain.clone();
    wrong_crc[14] ^= 1;
    let mut wrong_size = plain.clone();
    wrong_size[8..12].copy_from_slice(&3_i32.to_be_bytes());
    for (sent, code) in [
        (wrong_crc, ErrorCode::CorruptMessage),
        (wrong_size, ErrorCode::CorruptMessage),
        (plain[..20].to_vec(), ErrorCode::CorruptMessage),
        ([&wrapped[..], &wrapped].concat(), ErrorCode::InvalidRecord),
        ([&wrapped[..], &plain].concat(), ErrorCode::InvalidRecord),
        ([&plain[..], &other].concat(), ErrorCode::InvalidRecord),
    ] {
        assert_eq!(error_of(append(&mut log, sent.into())).0, code);
    }
    assert_eq!(log.log_end_offset(), Offset(0));
    assert_eq!(
        append_all(
            &mut log,
            [AppendRequest {
                origin: AppendOrigin::Coordinator,
                ..of_client(plain.into())
            }]
        )
        .pop()
        .unwrap()
        .unwrap_err()
        .code(),
        ErrorCode::UnsupportedForMessageFormat,
        "a coordinator writes batches"
    );
}

#[test]
fn expensive_preparation_is_deferred() {
    let (_place, log) = open(always(Compression::Zstd));
    let preparation = |sent| match log.check(of_client(sent), None).unwrap() {
        AppendCheckOutcome::Unprepared(preparation) => Some(preparation),
        AppendCheckOutcome::Ready(_) => None,
    };
    assert!(preparation(batch(50, 1)).is_none());
    assert!(preparation(batch(1000, 1)).is_some());
    let small_but_deep = batch_with(
        5000,
        1,
        BatchOptions {
            compression: Compression::Gzip,
            ..BatchOptions::default()
        },
    );
    assert!(small_but_deep.len() < 16 << 10);
    assert!(preparation(small_but_deep).unwrap().run(None).is_ok());
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 300, ..ProptestConfig::default() })]

    /// Arbitrary bytes cause no panic, and everything stored is valid.
    #[test]
    fn damaged_input_is_refused_or_stored_as_a_valid_batch(
        old in any::<bool>(),
        codec in 0..4_usize,
        target in 0..5_usize,
        damage in prop::collection::vec((any::<prop::sample::Index>(), any::<u8>()), 1..4),
        resealed in any::<bool>(),
    ) {
        let codec = OLD_CODECS[codec];
        let mut sent = if old {
            old_set(LegacyMagic::V1, codec)
        } else {
            batch_with(5, 77, BatchOptions { compression: codec, ..BatchOptions::default() }).to_vec()
        };
        for (at, byte) in damage {
            let at = at.index(sent.len());
            sent[at] = byte;
        }
        if resealed {
            let (at, crc) = if old {
                (12, protocol::checksum::crc32(&sent[16..]))
            } else {
                (17, protocol::checksum::crc32c(&sent[21..]))
            };
            sent[at..at + 4].copy_from_slice(&crc.to_be_bytes());
        }
        let (_place, mut log) = open(always(Compression::ALL[target]));
        if append(&mut log, sent.into()).is_ok() && old {
            prop_assert_eq!(stored(&log).len(), 1);
        }
    }
}
