//! Small reads at the end of a log are served from memory. All other tests compare such copies with the file too.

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
    log.cached_copy(&run(log.read(from).unwrap().run()).unwrap())
        .is_some()
}

#[test]
fn small_batches_are_cached_while_they_are_read() {
    let place = TestLog::new(LogConfig::default());
    let mut log = place.open(Shutdown::Closed);
    assert!(!is_cached(&mut log, 9));
    for round in 0..100 {
        assert!(is_cached(&mut log, 1 + round % 9));
        log.drop_unused_cache();
    }
    assert!(!is_cached(&mut log, 5000));
    assert!(is_cached(&mut log, 1));
    log.drop_unused_cache();
    log.drop_unused_cache();
    assert!(!is_cached(&mut log, 1));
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
