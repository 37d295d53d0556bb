//! Small reads at the end of a log are served from memory. All other tests compare such reads with the file too.

use super::*;
use crate::disk::fault::{self, InjectedDiskWriteFault};

/// Appends a batch and reads it. Returns whether it was cached.
fn is_cached(log: &mut Log, records: usize) -> bool {
    let timestamp = log.log_end_offset().0;
    let offset = append(log, batch(records, timestamp)).unwrap().first_offset;
    let from = LogReadRange {
        offset,
        upper_bound: log.log_end_offset(),
        bytes_max: 1 << 20,
        min_one_batch: true,
    };
    read(log, from);
    log.read_tail(&from).is_some()
}

#[test]
fn small_batches_are_cached_while_they_are_read() {
    let place = TestLog::new(LogConfig::default());
    let mut log = place.open(Shutdown::Closed);
    assert!(!is_cached(&mut log, 9));
    for round in 0..100 {
        assert!(is_cached(&mut log, 1 + round % 9));
        crate::expire_copies();
    }
    assert!(!is_cached(&mut log, 5000));
    assert!(is_cached(&mut log, 1));
    for _ in 0..2000 {
        append(&mut log, batch(9, 0)).unwrap();
    }
    assert!(!is_cached(&mut log, 9), "the last read was long ago");
}

#[test]
fn a_slice_of_several_writes_is_narrowed_and_listed_by_batch() {
    let place = TestLog::new(LogConfig::default());
    let mut log = place.open(Shutdown::Closed);
    for records in [1, 2, 3, 4] {
        is_cached(&mut log, records);
    }
    let from = LogReadRange {
        offset: Offset(1),
        upper_bound: log.log_end_offset(),
        bytes_max: 1 << 20,
        min_one_batch: true,
    };
    let (mut slice, all) = (log.read_tail(&from).unwrap(), read(&log, from));
    let batches = Vec::from_iter(slice.batches());
    assert_eq!(
        Vec::from_iter(batches.iter().map(|it| it.last_offset.0)),
        [2, 5, 9]
    );
    let kept = batches[1].bytes.start..batches[2].bytes.end - 1;
    slice.narrow(kept.clone());
    assert_eq!(slice.batches().count(), 1);
    let narrowed = Vec::from_iter(slice.into_pieces()).concat();
    assert_eq!(narrowed, all[kept.start as usize..kept.end as usize]);
    crate::expire_copies();
    crate::expire_copies();
    assert!(log.read_tail(&from).is_none());
}

#[test]
fn failed_and_truncated_writes_leave_nothing_in_the_cache() {
    let place = TestLog::new(LogConfig::default());
    let mut log = place.open(Shutdown::Closed);
    is_cached(&mut log, 9);
    let errno = rustix::io::Errno::NOSPC.raw_os_error();
    fault::inject(InjectedDiskWriteFault {
        errno,
        ..Default::default()
    });
    append(&mut log, batch(3, 77)).unwrap_err();
    assert!(is_cached(&mut log, 3));
    log.truncate_to(Offset(9), NOW).unwrap();
    assert!(!is_cached(&mut log, 2));
    assert!(is_cached(&mut log, 2));
}
