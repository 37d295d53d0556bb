//! Reserves blocks ahead of a segment's end, on disks where that is quick.
//!
//! `fallocate` holds the file's lock, so the next append waits for it. On ext4 it may have to read a bitmap of free
//! blocks, behind all that the disk has to write and flush. Without it, writeback allocates the blocks, and appends
//! wait much less often.

use crate::disk;
use ring::MountedFileSystem;
use ring::file::File;
use std::ops::Range;
use std::sync::{Mutex, MutexGuard};
use std::time::{Duration, Instant};

/// A reservation that takes longer has waited for the disk.
const SLOW: Duration = Duration::from_millis(50);
/// No blocks are reserved on a disk for this time after a slow reservation.
const PAUSE: Duration = Duration::from_secs(3600);

/// The disks with a slow reservation, and when their last one ended.
struct SlowBlockReservationsByDisk<D>(Vec<(D, Instant)>);

impl<D: PartialEq> SlowBlockReservationsByDisk<D> {
    fn is_paused(&self, disk: &D, now: Instant) -> bool {
        let mut all = self.0.iter();
        all.any(|(slow, ended)| slow == disk && now < *ended + PAUSE)
    }

    /// Returns whether a pause begins.
    fn on_reserved(&mut self, disk: D, begun: Instant, now: Instant) -> bool {
        if now <= begun + SLOW || self.is_paused(&disk, now) {
            return false;
        }
        self.0.retain(|(slow, _)| *slow != disk);
        self.0.push((disk, now));
        true
    }
}

fn slow_reservations() -> MutexGuard<'static, SlowBlockReservationsByDisk<MountedFileSystem>> {
    static ALL: Mutex<SlowBlockReservationsByDisk<MountedFileSystem>> =
        Mutex::new(SlowBlockReservationsByDisk(Vec::new()));
    ALL.lock().expect("lock poisoned")
}

/// Runs in the background. Where no blocks are reserved, writes allocate them themselves.
pub(super) async fn reserve_blocks(file: File, ahead: Range<u64>) {
    let begun = Instant::now();
    // Tests share a disk, and must make the same calls in each run.
    if !cfg!(test) && slow_reservations().is_paused(&file.disk(), begun) {
        return;
    }
    let len = ahead.end - ahead.start;
    if let Err(error) = disk::reserve_in_ring(&file, ahead.start, len).await {
        tracing::debug!(%error, "no blocks reserved ahead");
    }
    if slow_reservations().on_reserved(file.disk(), begun, Instant::now()) {
        tracing::info!(
            took_ms = begun.elapsed().as_millis() as u64,
            "reserving blocks ahead of a segment has delayed its appends; none are reserved on that disk for an hour"
        );
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_slow_reservation_pauses_those_of_its_disk() {
        let (mut slow, begun) = (SlowBlockReservationsByDisk(Vec::new()), Instant::now());
        assert!(!slow.on_reserved('a', begun, begun + SLOW));
        assert!(!slow.is_paused(&'a', begun + SLOW));
        let ended = begun + 2 * SLOW;
        assert!(slow.on_reserved('a', begun, ended));
        assert!(!slow.on_reserved('a', begun, ended), "another log's");
        assert!(slow.is_paused(&'a', ended + PAUSE / 2));
        assert!(!slow.is_paused(&'b', ended) && !slow.is_paused(&'a', ended + PAUSE));
        assert!(slow.on_reserved('a', ended + PAUSE, ended + PAUSE + 2 * SLOW));
        assert_eq!(slow.0.len(), 1);
    }
}
