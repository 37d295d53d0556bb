//! The calls that bring data to the device. A sync that has failed is never repeated.

use super::error::DiskError;
#[cfg(test)]
use super::fault;
use rustix::fs::{Advice, OFlags};
use std::fs::File;
use std::io;
use std::os::fd::{AsFd, AsRawFd};
use std::os::unix::fs::{MetadataExt, OpenOptionsExt};
#[cfg(test)]
use std::panic::Location;
use std::path::Path;

/// Opens a file so that each write is durable when it ends. Writes must be whole pages, in the file and in memory: they
/// bypass the page cache where the file system allows that.
#[track_caller]
pub(crate) fn open_for_synced_writes(path: &Path) -> io::Result<File> {
    let mut options = File::options();
    let file = super::open(options.write(true).custom_flags(ring::file::O_DSYNC), path)?;
    if file.metadata().is_ok_and(|it| it.blksize() <= 4096) {
        let _ = rustix::fs::fcntl_setfl(&file, OFlags::DIRECT);
        let _ = rustix::fs::fadvise(&file, 0, None, Advice::DontNeed);
    }
    Ok(file)
}

/// Opens a file again, for writes of whole blocks that bypass the page cache. Its name may have changed.
#[track_caller]
pub(crate) fn open_direct(file: impl AsFd) -> io::Result<File> {
    let path = format!("/proc/self/fd/{}", file.as_fd().as_raw_fd());
    let (mut options, direct) = (File::options(), OFlags::DIRECT.bits().cast_signed());
    super::open(options.write(true).custom_flags(direct), path.as_ref())
}

/// Makes a file's data durable, and the metadata needed to read it.
#[track_caller]
pub(crate) fn sync_data(file: impl AsFd) -> io::Result<()> {
    #[cfg(test)]
    if fault::sync(Location::caller(), &file).map_err(DiskError::of("sync", &file))? {
        return Ok(());
    }
    rustix::fs::fdatasync(&file).map_err(DiskError::of("sync", &file))
}

/// Like `sync_data`, without blocking.
#[track_caller]
pub(crate) fn sync_data_async(file: &ring::file::File) -> impl Future<Output = io::Result<()>> {
    #[cfg(test)]
    let injected = fault::sync(Location::caller(), file);
    async move {
        #[cfg(test)]
        if injected.map_err(DiskError::of("sync", file))? {
            return Ok(());
        }
        file.fdatasync().await.map_err(DiskError::of("sync", file))
    }
}

/// Makes a file with its metadata, or a directory's names, durable. Some file systems, such as
/// shared folders of virtual machines, cannot sync directories (EINVAL); that error is ignored.
#[track_caller]
pub(crate) fn sync_all(file: &File) -> io::Result<()> {
    #[cfg(test)]
    if fault::sync(Location::caller(), file).map_err(DiskError::of("sync", file))? {
        return Ok(());
    }
    match file.sync_all() {
        Err(error) if error.kind() == io::ErrorKind::InvalidInput => Ok(()),
        synced => synced.map_err(DiskError::of("sync", file)),
    }
}

/// Makes everything on a file's file system durable.
#[track_caller]
pub(crate) fn sync_file_system(file: &File) -> io::Result<()> {
    #[cfg(test)]
    if fault::sync_tree(Location::caller(), file).map_err(DiskError::of("sync all with", file))? {
        return Ok(());
    }
    rustix::fs::syncfs(file).map_err(DiskError::of("sync all with", file))
}
