//! The calls that make data durable. One that has failed is never repeated.

use super::error::DiskError;
#[cfg(test)]
use super::fault;
use std::fs::File;
use std::io;
use std::os::fd::AsFd;
#[cfg(test)]
use std::panic::Location;

/// Makes a file's data durable, and the metadata needed to read it.
#[track_caller]
pub(crate) fn sync_data(file: impl AsFd) -> io::Result<()> {
    #[cfg(test)]
    if fault::sync(Location::caller(), &file).map_err(DiskError::of("sync", &file))? {
        return Ok(());
    }
    rustix::fs::fdatasync(&file).map_err(|errno| DiskError::of("sync", &file)(errno.into()))
}

/// Like `sync_data`, on the ring.
#[track_caller]
pub(crate) fn sync_data_in_ring(file: &ring::file::File) -> impl Future<Output = io::Result<()>> {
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
    rustix::fs::syncfs(file).map_err(|errno| DiskError::of("sync all with", file)(errno.into()))
}
