//! The end of a log that was written outside of its cluster: how it is found, copied and given an epoch.

use super::world::{Stop, World, partition};
use super::*;
use crate::directory::LogDirectory;
use std::fs;
use std::time::{Duration, SystemTime};

/// A log with 60 batches of three records in several segments, all of epoch 0.
fn filled(dir: &TestLog) -> Log {
    let mut log = dir.open(Shutdown::Closed);
    for _ in 0..60 {
        append(&mut log, batch(3, 1000)).unwrap();
    }
    log
}

/// The base offset and the epoch of each batch in the segments of a directory.
fn batches_in(directory: &Path) -> Vec<(i64, i32)> {
    let mut found = Vec::new();
    for file in crate::open::leftover_files::list(directory).unwrap() {
        if file.kind == SegmentFileKind::Log {
            let bytes = fs::read(file.within(directory)).unwrap();
            let headers = BatchIter::new(&bytes).map(|batch| batch.unwrap().header);
            found.extend(headers.map(|it| (it.base_offset.0, it.leader_epoch.0)));
        }
    }
    found.sort_unstable();
    found
}

#[test]
fn the_end_is_copied_and_gets_an_epoch() {
    let dir = TestLog::new(small_segments());
    let mut log = filled(&dir);
    let old = log.latest_epoch().unwrap().0;
    let copy = log.copy_end(Offset(30)).unwrap();
    let end: Vec<_> = (10..60).map(|at| (at * 3, old)).collect();
    assert_eq!(batches_in(&copy), end);
    log.set_epoch_of_end(Offset(30), LeaderEpoch(9)).unwrap();
    log.close().unwrap();
    let epoch = |at| if at < 10 { old } else { 9 };
    let all: Vec<_> = (0..60).map(|at| (at * 3, epoch(at))).collect();
    assert_eq!(batches_in(&dir.directory), all);
    let log = dir.open(Shutdown::Closed);
    let epochs = [29, 30].map(|offset| log.epoch_of(Offset(offset)).unwrap().0);
    assert_eq!(epochs, [old, 9]);
}

#[test]
fn times_of_files_show_which_records_are_old() {
    let dir = TestLog::new(small_segments());
    filled(&dir).close().unwrap();
    let directory = LogDirectory::open(dir.directory.parent().unwrap()).unwrap();
    let written_before = || directory.written_before(&partition("t"), NOW).unwrap().0;
    let set_old = |base, kind| {
        let file = fs::File::open(dir.path(base, kind)).unwrap();
        let old = SystemTime::UNIX_EPOCH + Duration::from_secs(1);
        file.set_modified(old).unwrap();
    };
    let bases = dir.bases();
    assert_eq!(written_before(), 0);
    set_old(bases[0], SegmentFileKind::Log);
    assert_eq!(written_before(), bases[1]);
    set_old(180, SegmentFileKind::Snapshot);
    assert_eq!(written_before(), 180);
    set_old(*bases.last().unwrap(), SegmentFileKind::Log);
    assert_eq!(written_before(), i64::MAX);
    assert_eq!(directory.metadata_log_began().unwrap(), None);
}

/// The scenario in which each call fails.
pub(super) fn copy_and_set_epoch(world: &mut World) -> Result<(), Stop> {
    world.open()?;
    let first = "00000000000000000000.log";
    let metadata = world.path(crate::directory::METADATA_TOPIC);
    fs::create_dir(&metadata).unwrap();
    fs::write(metadata.join(first), batch(1, 7)).unwrap();
    let began = world.step(|world| world.directory().metadata_log_began())?;
    assert_eq!(began, Some(TimestampMs(7)));
    world.step(|world| world.directory().written_before(&partition("t"), NOW))?;
    let mut log = world.load_one("t")?;
    let from = Offset(log.log_end_offset().0 - 6);
    world.step(|_| log.copy_end(from))?;
    world.step(|_| log.set_epoch_of_end(from, LeaderEpoch(0)))?;
    world.close(log).map(drop)
}
