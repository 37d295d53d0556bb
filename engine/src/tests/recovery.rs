//! Recovery after unclean shutdowns: complete batches stay, everything else is removed.

use super::*;
use crate::index::entry::{IndexEntry, OffsetIndexEntry};
use protocol::batch::BatchHeader;
use test_rng::Rng;

fn crash(recovery_point: i64) -> Shutdown {
    Shutdown::Crashed {
        recovery_point: Offset(recovery_point),
    }
}

fn filled(dir: &TestLog, batches: i64) -> Log {
    let mut log = dir.open(Shutdown::Closed);
    for at in 0..batches {
        let append = AppendRequest {
            leader_epoch: LeaderEpoch(at as i32 / 7),
            ..of_client(batch(3, 1000 + at))
        };
        append_all(&mut log, [append]).pop().unwrap().unwrap();
    }
    log
}

fn copy(from: &Path, to: &Path) {
    std::fs::create_dir_all(to).unwrap();
    for entry in std::fs::read_dir(from).unwrap() {
        let entry = entry.unwrap();
        std::fs::copy(entry.path(), to.join(entry.file_name())).unwrap();
    }
}

#[test]
fn truncation_at_any_byte_keeps_complete_batches() {
    let original = TestLog::new(LogConfig {
        index_interval_bytes: 200,
        ..LogConfig::default()
    });
    drop(filled(&original, 12));
    let size = std::fs::metadata(original.path(0, SegmentFileKind::Log))
        .unwrap()
        .len();
    let one = size / 12;
    for cut in size - 3 * one..=size {
        let dir = TestLog::new((*original.config).clone());
        copy(&original.directory, &dir.directory);
        std::fs::File::options()
            .write(true)
            .open(dir.path(0, SegmentFileKind::Log))
            .unwrap()
            .set_len(cut)
            .unwrap();
        let mut log = dir.open(crash(0));
        let whole = (cut / one) as i64;
        assert_eq!(log.log_end_offset(), Offset(whole * 3), "cut at {cut}");
        assert_eq!(offsets(&log).len() as i64, whole);
        assert_eq!(
            std::fs::metadata(dir.path(0, SegmentFileKind::Log))
                .unwrap()
                .len(),
            whole as u64 * one
        );
        assert_eq!(
            append(&mut log, batch(2, 5000)).unwrap().first_offset,
            Offset(whole * 3)
        );
        log.close().unwrap();
        verify_indexes(&dir.directory);
    }
}

#[test]
fn a_flipped_bit_truncates_the_log_before_its_batch() {
    let original = TestLog::new(small_segments());
    drop(filled(&original, 60));
    let bases = original.bases();
    let mut rng = Rng::new(1);
    for _ in 0..60 {
        let dir = TestLog::new((*original.config).clone());
        copy(&original.directory, &dir.directory);
        let base = rng.one_of(&bases);
        let path = dir.path(base, SegmentFileKind::Log);
        let mut bytes = std::fs::read(&path).unwrap();
        let bit = rng.below(bytes.len() * 8);
        bytes[bit / 8] ^= 1 << (bit % 8);
        // Base offset and leader epoch are not covered by the CRC, so their damage may not be
        // detected.
        std::fs::write(&path, &bytes).unwrap();
        let log = dir.open(crash(0));
        let read = offsets(&log);
        assert!(read.windows(2).all(|w| w[0].1 < w[1].0), "{read:?}");
        assert!(read.iter().take_while(|(first, _)| *first < base).count() as i64 * 3 >= base);
        log.close().unwrap();
        let again = dir.open(Shutdown::Closed);
        assert_eq!(offsets(&again), read);
    }
}

#[test]
fn only_segments_from_the_recovery_point_on_are_checked() {
    let dir = TestLog::new(small_segments());
    drop(filled(&dir, 60));
    let bases = dir.bases();
    let path = dir.path(bases[0], SegmentFileKind::Log);
    let mut bytes = std::fs::read(&path).unwrap();
    let at = bytes.len() - 3;
    bytes[at] ^= 1;
    std::fs::write(&path, &bytes).unwrap();
    let log = dir.open(crash(bases[1]));
    assert_eq!(
        log.log_end_offset(),
        Offset(180),
        "the damaged segment is not checked"
    );
    assert_eq!(log.recovery_point(), Offset(bases[1]));
    drop(log);
    let log = dir.open(crash(bases[1] - 1));
    assert!(log.log_end_offset() < Offset(bases[1]));
    assert_eq!(dir.bases(), [0], "segments after the damage are removed");
}

/// A power loss removed the last batch of the second segment, whose other batches are valid.
fn with_a_gap(dir: &TestLog) -> Vec<i64> {
    drop(filled(dir, 60));
    let bases = dir.bases();
    let path = dir.path(bases[1], SegmentFileKind::Log);
    let content = std::fs::read(&path).unwrap();
    let last = BatchIter::new(&content).map(Result::unwrap).last().unwrap();
    let kept = content.len() - last.bytes.len();
    std::fs::write(&path, &content[..kept]).unwrap();
    bases
}

#[test]
fn a_log_is_truncated_before_a_gap() {
    let dir = TestLog::new(small_segments());
    let bases = with_a_gap(&dir);
    let (mut log, said) = super::captured_log::during(|| dir.open(crash(bases[1])));
    let end = bases[2] - 3;
    assert_eq!(log.log_end_offset(), Offset(end));
    assert_eq!(dir.bases(), bases[..2]);
    let aside = |base: i64, kind: SegmentFileKind| {
        let mut path = dir.path(base, kind).into_os_string();
        path.push(".deleted");
        PathBuf::from(path)
    };
    for base in &bases[2..] {
        let path = dir.path(*base, SegmentFileKind::Log).display().to_string();
        assert!(said.contains(&path), "{path} is not reported: {said}");
        assert!(
            std::fs::metadata(aside(*base, SegmentFileKind::Log))
                .unwrap()
                .len()
                > 0
        );
    }
    assert!(said.contains(&format!("end={end}")), "{said}");
    // The log continues with the same file names.
    for at in 0..20 {
        append(&mut log, batch(3, 5000 + at)).unwrap();
    }
    let expected: Vec<_> = (0..end / 3 + 20).map(|at| (3 * at, 3 * at + 2)).collect();
    assert_eq!(offsets(&log), expected);
    log.take_removed_files().unwrap().run_blocking();
    assert!(log.take_removed_files().is_none());
    assert!(
        !aside(bases[2], SegmentFileKind::Log).exists()
            && !aside(bases[2], SegmentFileKind::OffsetIndex).exists()
    );
    log.close().unwrap();
    assert_eq!(offsets(&dir.open(Shutdown::Closed)), expected);
    verify_indexes(&dir.directory);
}

#[test]
fn legitimate_gaps_are_kept() {
    let compacted = LogConfig {
        cleanup: crate::config::CleanupPolicy {
            delete: false,
            compact: true,
        },
        ..small_segments()
    };
    let end = Offset(180);
    let dir = TestLog::new(compacted);
    let bases = with_a_gap(&dir);
    assert_eq!(dir.open(crash(bases[1])).log_end_offset(), end);
    let dir = TestLog::new(small_segments());
    let bases = with_a_gap(&dir);
    let durable = dir.open(crash(bases[2]));
    assert_eq!(durable.log_end_offset(), end, "below the recovery point");
    durable.close().unwrap();
    assert_eq!(
        dir.open(Shutdown::Closed).log_end_offset(),
        end,
        "clean stop"
    );
    std::fs::remove_file(dir.directory.join("leader-epoch-checkpoint")).unwrap();
    assert_eq!(
        dir.open(Shutdown::Closed).log_end_offset(),
        end,
        "every segment is checked"
    );
}

#[test]
fn leader_epochs_are_recovered_from_batches() {
    let dir = TestLog::new(small_segments());
    let log = filled(&dir, 60);
    let expected = log.epochs.clone();
    drop(log);
    std::fs::write(dir.directory.join("leader-epoch-checkpoint"), "0\n1\n0 0\n").unwrap();
    let log = dir.open(crash(0));
    assert_eq!(log.epochs, expected);
    drop(log);
    std::fs::write(
        dir.directory.join("leader-epoch-checkpoint"),
        "0\n2\n0 0\n99 180\n",
    )
    .unwrap();
    let log = dir.open(Shutdown::Closed);
    assert_eq!(
        log.latest_epoch(),
        Some(LeaderEpoch(0)),
        "an epoch beyond the log's end is removed"
    );
}

#[test]
fn unflushed_batches_correct_the_epochs_that_an_earlier_run_has_left() {
    let cases = [
        ("4 0\n5 2", [4, 4, 4], vec![(4, 0)]),
        ("4 0\n5 3", [4, 4, 4], vec![(4, 0)]),
        ("4 0\n7 2", [4, 5, 6], vec![(4, 0), (5, 2), (6, 4)]),
        ("4 0\n5 4", [4, 5, 5], vec![(4, 0), (5, 2)]),
        ("4 0\n5 2", [4, 5, 1], vec![(4, 0), (5, 2)]),
    ];
    for (listed, epochs, expected) in cases {
        let dir = TestLog::new(LogConfig::default());
        let mut log = dir.open(Shutdown::Closed);
        for epoch in epochs {
            let append = AppendRequest {
                leader_epoch: LeaderEpoch(epoch),
                ..of_client(batch(2, 1))
            };
            log.append_now(append, NOW).unwrap();
        }
        drop(log);
        let path = dir.directory.join("leader-epoch-checkpoint");
        std::fs::write(path, format!("0\n2\n{listed}\n")).unwrap();
        let log = dir.open(crash(2));
        let found = Vec::from_iter(log.epoch_starts().map(|(epoch, at)| (epoch.0, at.0)));
        assert_eq!(found, expected, "{listed}");
    }
}

#[test]
fn missing_indexes_are_rebuilt_and_orphans_removed() {
    let dir = TestLog::new(small_segments());
    filled(&dir, 60).close().unwrap();
    let bases = dir.bases();
    std::fs::remove_file(dir.path(bases[1], SegmentFileKind::OffsetIndex)).unwrap();
    std::fs::remove_file(dir.path(bases[2], SegmentFileKind::TimeIndex)).unwrap();
    std::fs::write(dir.path(bases[3], SegmentFileKind::OffsetIndex), [0; 13]).unwrap();
    std::fs::write(dir.path(7777, SegmentFileKind::TimeIndex), [0; 12]).unwrap();
    let log = dir.open(Shutdown::Closed);
    assert_eq!(offsets(&log).len(), 60);
    assert!(!dir.path(7777, SegmentFileKind::TimeIndex).exists());
    log.close().unwrap();
    verify_indexes(&dir.directory);
}

#[test]
fn a_clean_start_changes_no_file() {
    let dir = TestLog::new(small_segments());
    filled(&dir, 60).close().unwrap();
    let contents = || {
        let entries = std::fs::read_dir(&dir.directory)
            .unwrap()
            .map(|e| e.unwrap().path());
        let mut contents: Vec<_> = entries
            .map(|path| (std::fs::read(&path).unwrap(), path))
            .collect();
        contents.sort();
        contents
    };
    let before = contents();
    let log = dir.open(Shutdown::Closed);
    assert_eq!(log.recovery_point(), Offset(180));
    assert_eq!(contents(), before);
    log.close().unwrap();
    assert_eq!(contents(), before);
    dir.open(crash(0)).close().unwrap();
    assert_eq!(contents(), before, "recovery does not change valid files");
}

#[test]
fn a_log_that_ends_before_its_start_is_emptied() {
    let dir = TestLog::new(small_segments());
    filled(&dir, 20).close().unwrap();
    let mut log = dir.open_from(Shutdown::Closed, Offset(100));
    assert_eq!(
        (log.log_start_offset(), log.log_end_offset()),
        (Offset(100), Offset(100))
    );
    assert_eq!(dir.bases(), [100]);
    assert_eq!(
        append(&mut log, batch(1, 1)).unwrap().first_offset,
        Offset(100)
    );
}

#[test]
fn records_before_the_log_start_offset_are_hidden() {
    let dir = TestLog::new(small_segments());
    filled(&dir, 20).close().unwrap();
    let log = dir.open_from(Shutdown::Closed, Offset(31));
    assert_eq!(log.log_start_offset(), Offset(31));
    let from = LogReadRange {
        offset: Offset(30),
        upper_bound: Offset(60),
        bytes_max: 1,
        min_one_batch: true,
    };
    assert!(log.read(from).is_err());
    assert_eq!(
        offsets(&log).first(),
        Some(&(30, 32)),
        "complete batches are returned"
    );
    assert_eq!(log.epoch_of(Offset(31)), Some(LeaderEpoch(1)));
}

#[test]
fn advancing_the_log_start_truncates_epochs() {
    let dir = TestLog::new(small_segments());
    let mut log = filled(&dir, 20);
    assert!(log.advance_log_start(Offset(31)));
    assert!(!log.advance_log_start(Offset(30)));
    assert_eq!(
        (log.log_start_offset(), log.recovery_point()),
        (Offset(31), Offset(31))
    );
    assert_eq!(log.epochs.entries()[0].start_offset, Offset(31));
    assert_eq!(log.first_segment_offset(), Offset(0));
    assert_eq!(log.close().unwrap().checkpointed_start, Some(Offset(31)));
    let checkpoint = std::fs::read_to_string(dir.directory.join("leader-epoch-checkpoint"));
    assert_eq!(checkpoint.unwrap(), "0\n2\n1 31\n2 42\n");
}

/// Two messages of format 0, two of format 1, a compressed message with three inside, and a batch
/// of three records.
fn log_of_all_formats() -> (TestLog, Vec<u8>) {
    use protocol::batch::Compression;
    use protocol::legacy_record_set::{LegacyMagic, LegacyRecordSetBuilder};
    let dir = TestLog::new(LogConfig {
        index_interval_bytes: 1,
        ..LogConfig::default()
    });
    dir.open(Shutdown::Closed).close().unwrap();
    let set = |magic, compression, offsets: std::ops::Range<i64>| {
        let mut set = LegacyRecordSetBuilder::new(magic, compression, None);
        for at in offsets {
            set.append(Offset(at), TimestampMs(1000 + at), Some(b"k"), Some(b"v"));
        }
        set.finish()
    };
    let old = [
        set(LegacyMagic::V0, Compression::None, 0..2),
        set(LegacyMagic::V1, Compression::None, 2..4),
        set(LegacyMagic::V1, Compression::Gzip, 4..7),
    ];
    std::fs::write(dir.path(0, SegmentFileKind::Log), old.concat()).unwrap();
    let mut log = dir.open(crash(0));
    assert_eq!(log.log_end_offset(), Offset(7));
    append_all(&mut log, [of_client(batch(3, 2000))])
        .pop()
        .unwrap()
        .unwrap();
    drop(log);
    let content = std::fs::read(dir.path(0, SegmentFileKind::Log)).unwrap();
    (dir, content)
}

#[test]
fn messages_of_old_formats_are_recovered_like_batches() {
    let (dir, content) = log_of_all_formats();
    for recovery_point in [0, 3, 6, 7, 10] {
        let torn = [&content[..], &content[..20]].concat();
        std::fs::write(dir.path(0, SegmentFileKind::Log), torn).unwrap();
        let log = dir.open(crash(recovery_point));
        assert_eq!(log.log_end_offset(), Offset(10), "from {recovery_point}");
        drop(log);
        assert_eq!(
            std::fs::read(dir.path(0, SegmentFileKind::Log)).unwrap(),
            content
        );
        let index = std::fs::read(dir.path(0, SegmentFileKind::OffsetIndex)).unwrap();
        let entries = index.as_chunks::<{ OffsetIndexEntry::BYTES }>().0.iter();
        let entries = entries.map(|entry| OffsetIndexEntry::decode(entry).relative_offset);
        assert_eq!(entries.collect::<Vec<_>>(), [1, 2, 3, 6, 9]);
    }
}

#[test]
fn a_damaged_message_of_an_old_format_truncates_the_log() {
    let (dir, content) = log_of_all_formats();
    // The last byte of the message at offset 2, which is as long as the next one.
    let one_of_format_1 = 12 + 22 + 2;
    let two_of_format_0 = 2 * (12 + 14 + 2);
    let mut damaged = content.clone();
    damaged[two_of_format_0 + one_of_format_1 - 1] ^= 1;
    std::fs::write(dir.path(0, SegmentFileKind::Log), damaged).unwrap();
    let log = dir.open(crash(0));
    assert_eq!(log.log_end_offset(), Offset(2));
    drop(log);
    let left = std::fs::read(dir.path(0, SegmentFileKind::Log)).unwrap();
    assert_eq!(left, content[..two_of_format_0]);
}

/// Fifty batches in one segment, of two leader epochs, flushed completely.
fn flushed_log(dir: &TestLog) -> Offset {
    let mut log = dir.open(Shutdown::Closed);
    log.begin_leader_epoch(LeaderEpoch(0));
    for at in 0..50 {
        if at == 30 {
            log.begin_leader_epoch(LeaderEpoch(4));
        }
        let append = AppendRequest {
            leader_epoch: log.latest_epoch().unwrap(),
            ..of_client(batch(2, 1000 + at))
        };
        append_all(&mut log, [append]).pop().unwrap().unwrap();
    }
    let end = log.log_end_offset();
    log.close().unwrap();
    end
}

#[test]
fn records_below_the_recovery_point_are_not_checked() {
    let dir = TestLog::new(LogConfig {
        index_interval_bytes: 200,
        ..LogConfig::default()
    });
    let end = flushed_log(&dir);
    let path = dir.path(0, SegmentFileKind::Log);
    let sound = std::fs::read(&path).unwrap();
    let indexes =
        [SegmentFileKind::OffsetIndex, SegmentFileKind::TimeIndex].map(|kind| dir.path(0, kind));
    let before = indexes.each_ref().map(|path| std::fs::read(path).unwrap());
    assert!(before[0].len() > 10 * OffsetIndexEntry::BYTES);
    for (lost, recovery_point) in [
        (false, 100),
        (false, 61),
        (true, 100),
        (true, 0),
        (false, 0),
    ] {
        // Zeroes after the end, as in a preallocated file.
        let mut torn = sound.clone();
        torn.resize(1 << 20, 0);
        std::fs::write(&path, &torn).unwrap();
        if lost {
            indexes
                .iter()
                .for_each(|path| std::fs::remove_file(path).unwrap());
        }
        let recovery_point = Offset(recovery_point);
        let log = dir.open(Shutdown::Crashed { recovery_point });
        assert_eq!(log.log_end_offset(), end);
        assert_eq!(log.recovery_point(), recovery_point);
        assert_eq!(std::fs::read(&path).unwrap(), sound);
        let after = indexes.each_ref().map(|path| std::fs::read(path).unwrap());
        assert_eq!(after, before, "recovered from {recovery_point}");
        log.close().unwrap();
    }
    let first_batch_end = BatchHeader::parse(&sound).unwrap().size();
    let mut damaged = sound.clone();
    damaged[first_batch_end - 1] ^= 1;
    std::fs::write(&path, &damaged).unwrap();
    let log = dir.open(Shutdown::Crashed {
        recovery_point: end,
    });
    assert_eq!(log.log_end_offset(), end, "no CRC below the recovery point");
    drop(log);
    let log = dir.open(Shutdown::Crashed {
        recovery_point: Offset(0),
    });
    assert_eq!(log.log_end_offset(), Offset(0), "every CRC above it");
}

#[test]
fn indexes_of_the_segment_that_ends_at_the_recovery_point_are_completed() {
    let original = TestLog::new(small_segments());
    drop(filled(&original, 60));
    let bases = original.bases();
    let (closed, active) = (bases[bases.len() - 2], bases[bases.len() - 1]);
    for kind in [SegmentFileKind::OffsetIndex, SegmentFileKind::TimeIndex] {
        let whole = std::fs::read(original.path(closed, kind)).unwrap();
        let entry = match kind {
            SegmentFileKind::OffsetIndex => OffsetIndexEntry::BYTES,
            _ => TimeIndexEntry::BYTES,
        };
        assert!(whole.len() > entry);
        for left in [0, entry, whole.len() - entry] {
            let dir = TestLog::new((*original.config).clone());
            copy(&original.directory, &dir.directory);
            std::fs::write(dir.path(closed, kind), &whole[..left]).unwrap();
            dir.open(crash(active)).close().unwrap();
            verify_indexes(&dir.directory);
            assert_eq!(std::fs::read(dir.path(closed, kind)).unwrap(), whole);
        }
    }
}

#[test]
fn a_damaged_epoch_checkpoint_is_rebuilt() {
    for damage in [&b""[..], b"0\n2\n0 0\n", b"7\n", b"\xff\xff"] {
        let dir = TestLog::new(LogConfig::default());
        flushed_log(&dir);
        let path = dir.directory.join("leader-epoch-checkpoint");
        let sound = std::fs::read(&path).unwrap();
        std::fs::write(&path, damage).unwrap();
        let log = dir.open(Shutdown::Closed);
        assert_eq!(log.epoch_of(Offset(59)), Some(LeaderEpoch(0)), "{damage:?}");
        assert_eq!(log.epoch_of(Offset(60)), Some(LeaderEpoch(4)));
        log.close().unwrap();
        assert_eq!(std::fs::read(&path).unwrap(), sound);
    }
}

/// The CRC does not cover base offsets, and after a clean shutdown sealed segments are not checked.
#[test]
fn impossible_base_offsets_are_errors() {
    for (offset, what) in [
        (i64::MAX - 2, "beyond all"),
        (-5, "negative"),
        (1 << 40, "far"),
    ] {
        for damaged in [0, 1] {
            let dir = TestLog::new(small_segments());
            filled(&dir, 60).close().unwrap();
            let bases = dir.bases();
            let base = [bases[0], *bases.last().unwrap()][damaged];
            let path = dir.path(base, SegmentFileKind::Log);
            let mut bytes = std::fs::read(&path).unwrap();
            bytes[..8].copy_from_slice(&i64::to_be_bytes(offset));
            std::fs::write(&path, bytes).unwrap();
            for kind in [SegmentFileKind::OffsetIndex, SegmentFileKind::TimeIndex] {
                std::fs::write(dir.path(bases[0], kind), [255; 24]).unwrap();
            }
            let Ok(mut log) = dir.try_open(Shutdown::Closed) else {
                continue;
            };
            for from in [0, 50, 170] {
                if from >= log.log_end_offset().0 {
                    continue;
                }
                let from = LogReadRange {
                    offset: Offset(from),
                    upper_bound: log.log_end_offset(),
                    bytes_max: 500,
                    min_one_batch: true,
                };
                let _ = run(log.read(from).unwrap().run());
            }
            let end = log.log_end_offset();
            assert!(end <= Offset(180), "{what}: {end}");
            assert_eq!(append(&mut log, batch(1, 9000)).unwrap().first_offset, end);
            log.close().unwrap();
        }
    }
}

#[test]
fn reserved_blocks_are_released_after_a_crash() {
    use rustix::fs::{FallocateFlags, fallocate};
    use std::os::unix::fs::MetadataExt;
    const RESERVED_BYTES: u64 = 4 << 20;
    let dir = TestLog::new(LogConfig::default());
    let mut log = dir.open(Shutdown::Closed);
    append(&mut log, batch(3, 1)).unwrap();
    drop(log);
    let path = dir.path(0, SegmentFileKind::Log);
    let file = std::fs::OpenOptions::new().write(true).open(&path).unwrap();
    let before = file.metadata().unwrap();
    fallocate(
        &file,
        FallocateFlags::KEEP_SIZE,
        before.len(),
        RESERVED_BYTES,
    )
    .unwrap();
    let taken = || std::fs::metadata(&path).unwrap().blocks() * 512;
    assert!(taken() >= RESERVED_BYTES);
    let recovery_point = Offset(0);
    let log = dir.open(Shutdown::Crashed { recovery_point });
    assert!(taken() < RESERVED_BYTES / 8, "{} bytes", taken());
    assert_eq!(std::fs::metadata(&path).unwrap().len(), before.len());
    assert_eq!(offsets(&log), [(0, 2)]);
}
