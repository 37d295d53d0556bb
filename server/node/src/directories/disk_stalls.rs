//! The file systems of the log directories, and whether they stall. No disk access.

use std::time::{Duration, Instant};

use protocol::ids::Uuid;
use ring::MountedFileSystem;

use super::LogDirectories;

/// A disk that completes no write for this long is reported, and gets no new logs.
pub const STALL: Duration = Duration::from_secs(2);

/// How long a stalled disk may keep the memory that appends to other disks need.
const MEMORY_WAIT_MAX: Duration = Duration::from_millis(50);
/// A disk that completes no write for less than this may only be busy. Such pauses last up to 800 ms.
const BUSY_MAX: Duration = Duration::from_secs(1);

impl LogDirectories {
    /// The file system of the directory with this id.
    pub fn disk_of(&self, directory: Uuid) -> MountedFileSystem {
        self.disk_at(self.index_of_own(directory))
    }

    /// The file system of the directory with this index.
    pub fn disk_at(&self, n: usize) -> MountedFileSystem {
        self.all[n].disk()
    }

    /// The ids of the directories that are open, with their file systems.
    pub fn disks(&self) -> impl Iterator<Item = (Uuid, MountedFileSystem)> {
        let disks = self.all.iter().map(|directory| directory.disk());
        self.ids.iter().copied().zip(disks)
    }

    /// After this time of a stall, requests get a reserve of memory that is as large as their limit.
    pub fn memory_wait_max(&self) -> Duration {
        let mut pairs = self.all[..self.for_partitions].windows(2);
        match pairs.all(|two| two[0].disk() == two[1].disk()) {
            true => BUSY_MAX,
            false => MEMORY_WAIT_MAX,
        }
    }

    /// After this time of a stall a disk gets no more appends. `None` while the node is within
    /// its memory limit.
    #[inline]
    pub fn stall_max(&self) -> Option<Duration> {
        let pool = ring::buffer::pool();
        if !pool.is_over_limit() {
            return None;
        }
        // The second half of the reserve is kept for the other disks.
        match pool.in_use_bytes() / 3 < pool.limit_bytes() / 2 {
            true => Some(BUSY_MAX),
            false => Some(self.memory_wait_max()),
        }
    }

    /// Whether a disk has been stalled for [`LogDirectories::memory_wait_max`].
    pub fn is_memory_held_by_a_stall(&self, now: Instant) -> bool {
        let wait_max = self.memory_wait_max();
        self.disks()
            .any(|(_, disk)| disk.stalled_for(now) >= wait_max)
    }

    pub(super) fn is_stalled(&self, n: usize) -> bool {
        self.all[n].disk().stalled_for(Instant::now()) >= STALL
    }
}
