//! A busy log prepares its next segment and reserves blocks for it; a quiet one has neither.

use super::world::{Stop, World, config};
use super::*;
use crate::append::flush::LogFlushScope;
use crate::append::write_rate::QUIET_MS;
use crate::disk::fault;
use std::os::unix::fs::MetadataExt;

/// Three of them fill a segment of the topic "busy".
fn large_batch() -> AppendRequest {
    let mut builder = BatchBuilder::new(BatchOptions::default());
    builder.append(&NewRecord {
        timestamp: NOW,
        value: Some(&vec![7; 800_000]),
        ..NewRecord::default()
    });
    of_client(builder.finish().into())
}

fn release(log: &mut Log) {
    if let Some(write) = log.start_release(NOW) {
        log.finish_write(run(write.run()), &mut Vec::new());
    }
}

/// The scenario in which calls fail.
pub(super) fn roll_and_release(world: &mut World) -> Result<(), Stop> {
    world.open()?;
    let mut log = world.create("busy")?;
    for _ in 0..7 {
        world.append(&mut log, &large_batch())?;
        // A later write loads the directory again.
        log.prepare_next_segment(0, 1 << 20, TimestampMs(NOW.0 + 4000));
        run(ring::yield_now());
    }
    world.flush(&mut log, LogFlushScope::WholeLog)?;
    release(&mut log);
    crate::append::reserve_blocks::release_all(world.path("busy").parent().unwrap());
    let mut reserve = crate::reserves::space::Blocks::default();
    reserve.create_in(log.directory());
    // A log does not depend on it.
    let _ = reserve.resize(1 << 16);
    world.close(log).map(drop)
}

#[test]
fn space_is_reserved_only_while_a_log_is_busy() {
    let mut world = World::new();
    // Helpers' calls then run at once.
    fault::watch(None);
    world.open().unwrap();
    let mut log = world.create("busy").unwrap();
    let directory = world.path("busy");
    let unused = |base: i64| {
        let file = std::fs::metadata(directory.join(format!("{base:020}.log"))).unwrap();
        file.blocks() * 512 - file.len()
    };
    let names = || std::fs::read_dir(&directory).unwrap().count();
    world.append(&mut log, &large_batch()).unwrap();
    assert!(unused(0) < 100_000 && !log.has_reserved_space());
    let names_before = names();
    for _ in 0..2 {
        world.append(&mut log, &large_batch()).unwrap();
    }
    assert_eq!(names(), names_before, "prepared files have no names");
    assert!(log.has_reserved_blocks());
    world.append(&mut log, &large_batch()).unwrap();
    assert!(unused(3) + 800_100 >= config("busy").segment_bytes_max.into());
    assert!(
        unused(0) < 100_000,
        "nothing is reserved in an active segment"
    );
    for _ in 0..3 {
        world.append(&mut log, &large_batch()).unwrap();
    }
    assert!(unused(3) > 500_000, "the roll frees nothing");
    world
        .flush(&mut log, LogFlushScope::SealedSegments)
        .unwrap();
    assert!(unused(3) < 100_000);
    assert!(!log.is_quiet(NOW) && log.is_quiet(TimestampMs(NOW.0 + QUIET_MS)));
    release(&mut log);
    assert!(unused(6) < 100_000 && !log.has_reserved_space());
    world.close(log).unwrap();
    fault::unwatch();
    verify_indexes(&directory);
    world.check();
}

#[test]
fn a_fast_log_rolls_early_but_not_for_each_burst() {
    let mut world = World::new();
    fault::watch(None);
    world.open().unwrap();
    let mut log = world.create("fast").unwrap();
    let mut base_after = |log: &mut Log, batches| {
        for _ in 0..batches {
            world.append(log, &large_batch()).unwrap();
        }
        log.segments.active.base_offset.0
    };
    // 21 batches are 16 MiB, and 42 a quarter of a segment.
    assert_eq!(base_after(&mut log, 21), 0);
    assert_eq!(base_after(&mut log, 1), 21);
    assert!(log.segments.active.file.has_reserved_blocks());
    release(&mut log);
    assert_eq!(base_after(&mut log, 40), 21);
    assert_eq!(base_after(&mut log, 1), 62);
    world.close(log).unwrap();
    fault::unwatch();
    verify_indexes(&world.path("fast"));
    world.check();
}
