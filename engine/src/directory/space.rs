//! The free space of a log directory's file system.
//!
//! Blocking.

use crate::append::reservation;
use crate::directory::LogDirectory;
use crate::disk;
use std::io;
use std::os::unix::fs::MetadataExt;
use std::path::Path;

/// Size and free space of a file system, in bytes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct DiskSpace {
    /// Size of the file system.
    pub total_bytes: u64,
    /// Free space for this process.
    pub usable_bytes: u64,
}

impl LogDirectory {
    /// Size and free space of this directory's file system.
    pub fn disk_space(&self) -> io::Result<DiskSpace> {
        DiskSpace::of(self.path())
    }

    /// The same with the blocks that logs have reserved as free space, since records get them.
    pub fn space_for_records(&self) -> io::Result<DiskSpace> {
        let mut space = self.disk_space()?;
        let reserved = reservation::unused_bytes(self.disk());
        space.usable_bytes = (space.usable_bytes.saturating_add(reserved)).min(space.total_bytes);
        Ok(space)
    }

    /// The number of its file system.
    pub fn device(&self) -> io::Result<u64> {
        Ok(disk::metadata(self.path())?.dev())
    }
}

impl DiskSpace {
    /// That of the file system that contains `path`.
    pub fn of(path: &Path) -> io::Result<Self> {
        let (total_bytes, usable_bytes) = disk::free_space(path)?;
        Ok(DiskSpace {
            total_bytes,
            usable_bytes,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn usable_space_is_at_most_the_total() {
        let place = tempfile::tempdir().unwrap();
        let directory = LogDirectory::open(place.path()).unwrap();
        let space = directory.disk_space().unwrap();
        assert!(0 < space.usable_bytes && space.usable_bytes <= space.total_bytes);
    }
}
