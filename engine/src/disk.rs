//! All file system calls of the engine. Tests use this single place to count the calls and to
//! inject an error or a crash at each of them (`fault`), and every error names the operation and
//! the path ([`DiskError`]).
//!
//! Blocking functions are for start-up and `disk::offload`; those that return a future do not
//! block their thread. A `tidy` test checks that the rest of the engine makes no file system calls.

#![allow(
    clippy::manual_async_fn,
    reason = "tests record the caller, which async functions cannot"
)]

pub(crate) mod atomic_file;
pub(crate) mod error;
#[cfg(test)]
pub(crate) mod fault;
mod repairs;
pub mod reserves;
mod ring_write;
pub(crate) mod stamp;
mod syncs;
pub(crate) mod watch;

pub(crate) use repairs::{copy_access, exchange, hard_link, open_uncached};
pub(crate) use ring_write::{RingWrite, write_in_ring};
pub(crate) use syncs::{
    open_direct, open_for_synced_writes, sync_all, sync_data, sync_data_async, sync_file_system,
};

use crate::disk::error::{DiskError, if_found, path_of};
use crate::disk::reserves::retry;
use ring::MappedFile;
use ring::buffer::PooledBuffer;
use rustix::fs::{AtFlags, CWD, FallocateFlags, Mode, OFlags};
use std::fs::{DirEntry, File, Metadata, OpenOptions};
use std::io::{self, IoSlice};
use std::ops::Range;
use std::os::fd::{AsFd, AsRawFd};
use std::os::unix::fs::{FileExt, MetadataExt};
#[cfg(test)]
use std::panic::Location;
use std::path::{Path, PathBuf};
use std::time::SystemTime;

/// Like `MountedFileSystem::offload`, but on the calling thread while a test watches the disk.
#[cfg(test)]
pub(crate) use crate::disk::fault::offload;

/// Runs a blocking call on a helper thread of `disk`.
#[cfg(not(test))]
pub(crate) fn offload<T: Send + 'static>(
    disk: ring::MountedFileSystem,
    work: ring::DiskCallKind,
    call: impl FnOnce() -> T + Send + 'static,
) -> impl Future<Output = T> {
    disk.offload(work, call)
}

#[track_caller]
pub(crate) fn open(options: &OpenOptions, path: &Path) -> io::Result<File> {
    retried_at("open", path, || options.open(path))
}

#[track_caller]
pub(crate) fn open_to_read(path: &Path) -> io::Result<File> {
    open(OpenOptions::new().read(true), path)
}

#[track_caller]
pub(crate) fn open_to_change(path: &Path) -> io::Result<File> {
    open(OpenOptions::new().read(true).write(true), path)
}

/// Creates an empty file, or truncates an existing one.
#[track_caller]
pub(crate) fn create(path: &Path) -> io::Result<File> {
    retried_at("create", path, || File::create(path))
}

/// Creates a file on the file system of `directory` that has no name until [`link`].
#[track_caller]
pub(crate) fn create_unnamed(directory: &Path) -> io::Result<File> {
    let flags = OFlags::TMPFILE | OFlags::RDWR | OFlags::CLOEXEC;
    let create = || rustix::fs::open(directory, flags, Mode::from(0o666));
    at("create a file in", directory, create).map(File::from)
}

/// Gives an open file a name that does not exist yet.
#[track_caller]
pub(crate) fn link(file: impl AsFd, path: &Path) -> io::Result<()> {
    let open = format!("/proc/self/fd/{}", file.as_fd().as_raw_fd());
    let link = || rustix::fs::linkat(CWD, &open, CWD, path, AtFlags::SYMLINK_FOLLOW);
    retried_at("create", path, link)
}

/// Reads a whole file.
#[track_caller]
pub(crate) fn read(path: &Path) -> io::Result<Vec<u8>> {
    retried_at("read", path, || std::fs::read(path))
}

/// Reads once at a position, and returns the number of bytes: 0 at the end of the file.
#[track_caller]
pub(crate) fn read_at(file: impl AsFd, into: &mut [u8], position: u64) -> io::Result<usize> {
    let read = || rustix::io::pread(&file, &mut *into, position);
    on("read", &file, || rustix::io::retry_on_intr(read))
}

/// Fills `into` from a position in a file.
#[track_caller]
pub(crate) fn read_exact_at(file: impl AsFd, into: &mut [u8], position: u64) -> io::Result<()> {
    let mut done = 0;
    while done < into.len() {
        match read_at(&file, &mut into[done..], position + done as u64)? {
            0 => {
                let ends = io::Error::from(io::ErrorKind::UnexpectedEof);
                return Err(DiskError::of("read", &file)(ends));
            }
            read => done += read,
        }
    }
    Ok(())
}

/// Maps the first `bytes` of a file into memory.
#[track_caller]
pub(crate) fn map(file: &File, bytes: usize) -> io::Result<MappedFile> {
    on("map", file, || MappedFile::new(file, bytes))
}

/// Reads from the page cache without blocking. `None` if the data is not cached.
#[track_caller]
pub(crate) fn try_read_at(
    file: &ring::file::File,
    into: &mut [u8],
    position: u64,
) -> io::Result<Option<usize>> {
    on("read", file, || {
        #[cfg(test)]
        if fault::is_cold() {
            return Ok(None);
        }
        file.try_read_at(into, position)
    })
}

/// Reads `len` bytes from a position in a file, without blocking.
#[track_caller]
pub(crate) fn read_async(
    file: &ring::file::File,
    len: usize,
    position: u64,
) -> impl Future<Output = io::Result<PooledBuffer>> {
    #[cfg(test)]
    let injected = fault::before(Location::caller());
    async move {
        #[cfg(test)]
        injected.map_err(DiskError::of("read", file))?;
        let buffer = PooledBuffer::with_capacity(len);
        let (read, buffer) = file.read_exact_at(buffer, len, position).await;
        read.map_err(DiskError::of("read", file))?;
        Ok(buffer)
    }
}

#[track_caller]
pub(crate) fn metadata(path: &Path) -> io::Result<Metadata> {
    at("inspect", path, || std::fs::metadata(path))
}

/// The size of the file system a path is in, and its free space, in bytes.
#[track_caller]
pub(crate) fn free_space(path: &Path) -> io::Result<(u64, u64)> {
    let found = at("inspect", path, || rustix::fs::statvfs(path))?;
    let bytes = |blocks: u64| found.f_frsize.saturating_mul(blocks);
    Ok((bytes(found.f_blocks), bytes(found.f_bavail)))
}

/// An absolute path without symbolic links.
#[track_caller]
pub(crate) fn resolve(path: &Path) -> io::Result<PathBuf> {
    at("inspect", path, || std::fs::canonicalize(path))
}

/// Whether the path exists and is a directory.
#[track_caller]
pub(crate) fn is_directory(path: &Path) -> io::Result<bool> {
    Ok(if_found(metadata(path))?.is_some_and(|found| found.is_dir()))
}

/// The link to a block device.
pub(crate) fn path_in_sysfs(device: u64) -> PathBuf {
    let (major, minor) = (rustix::fs::major(device), rustix::fs::minor(device));
    format!("/sys/dev/block/{major}:{minor}").into()
}

/// The target of a symbolic link; `None` if `path` is not one.
#[track_caller]
pub(crate) fn target_of_link(path: &Path) -> io::Result<Option<PathBuf>> {
    match at("inspect", path, || std::fs::read_link(path)) {
        Err(error) if error.kind() == io::ErrorKind::InvalidInput => Ok(None),
        target => Ok(Some(path.with_file_name(target?))),
    }
}

#[track_caller]
pub(crate) fn exists(path: &Path) -> io::Result<bool> {
    Ok(if_found(metadata(path))?.is_some())
}

#[track_caller]
pub(crate) fn length(file: &File) -> io::Result<u64> {
    Ok(on("inspect", file, || file.metadata())?.len())
}

/// Whether an open file has lost its last name.
#[track_caller]
pub(crate) fn is_unlinked(file: &File) -> io::Result<bool> {
    Ok(on("inspect", file, || file.metadata())?.nlink() == 0)
}

/// Whether blocks are allocated beyond an open file's end. May also return true for a fragmented
/// file.
#[track_caller]
pub(crate) fn has_blocks_behind_end(file: &File) -> io::Result<bool> {
    /// Unit of `st_blocks`.
    const UNIT_BYTES: u64 = 512;
    let found = on("inspect", file, || file.metadata())?;
    let content = found.len().next_multiple_of(found.blksize().max(1));
    Ok(found.blocks() * UNIT_BYTES > content)
}

#[track_caller]
pub(crate) fn list(directory: &Path) -> io::Result<Vec<DirEntry>> {
    let list = || std::fs::read_dir(directory).and_then(Iterator::collect);
    retried_at("list", directory, list)
}

/// Loads the blocks that a new name changes: those of a directory's names and, by setting its access time, of its inode.
#[track_caller]
pub(crate) fn load_directory(directory: &Path, names_max: usize) -> io::Result<()> {
    let accessed = std::fs::FileTimes::new().set_accessed(SystemTime::now());
    let opened = open_to_read(directory)?;
    std::fs::read_dir(directory)
        .map(|names| names.take(names_max).for_each(drop))
        .and_then(|()| opened.set_times(accessed))
        .map_err(DiskError::at("list", directory))
}

/// Writes all of `bytes` at a position.
#[track_caller]
pub(crate) fn write_at(file: &File, bytes: &[u8], position: u64) -> io::Result<()> {
    #[cfg(test)]
    fault::before_bytes(Location::caller(), file, bytes, position)
        .map_err(DiskError::of("write", file))?;
    retry(|| {
        file.write_all_at(bytes, position)
            .map_err(DiskError::of("write", file))
    })
}

/// Writes all of `slices` consecutively, starting at a position.
#[track_caller]
pub(crate) fn write_vectored_at(
    file: impl AsFd,
    mut slices: &mut [IoSlice<'_>],
    mut position: u64,
) -> io::Result<()> {
    #[cfg(test)]
    fault::before_slices(Location::caller(), &file, slices, position)
        .map_err(DiskError::of("write", &file))?;
    // Removes empty slices.
    IoSlice::advance_slices(&mut slices, 0);
    while !slices.is_empty() {
        let bytes = retry(|| {
            match rustix::io::retry_on_intr(|| rustix::io::pwritev(&file, slices, position)) {
                Ok(0) => Err(io::ErrorKind::WriteZero.into()),
                written => written.map_err(io::Error::from),
            }
            .map_err(DiskError::of("write", &file))
        })?;
        IoSlice::advance_slices(&mut slices, bytes);
        position += bytes as u64;
    }
    #[cfg(test)]
    fault::after_write(&file).map_err(DiskError::of("write", &file))?;
    Ok(())
}

/// Like [`write_at`], for copies of segments, which would use up the disk's reserve.
#[track_caller]
pub(crate) fn write_copy_at(file: &File, bytes: &[u8], position: u64) -> io::Result<()> {
    #[cfg(test)]
    fault::before_bytes(Location::caller(), file, bytes, position)
        .and_then(|()| fault::before_copy())
        .map_err(DiskError::of("write", file))?;
    file.write_all_at(bytes, position)
        .map_err(DiskError::of("write", file))
}

#[track_caller]
pub(crate) fn set_length(file: &impl AsFd, bytes: u64) -> io::Result<()> {
    let truncate = || rustix::io::retry_on_intr(|| rustix::fs::ftruncate(file, bytes));
    on("set the length of", file, truncate)
}

/// Sets a file's length, without blocking.
#[track_caller]
pub(crate) fn set_length_async(
    file: &ring::file::File,
    bytes: u64,
) -> impl Future<Output = io::Result<()>> {
    #[cfg(test)]
    let injected = fault::before_truncate(Location::caller());
    async move {
        #[cfg(test)]
        injected.map_err(DiskError::of("set the length of", file))?;
        file.truncate(bytes)
            .await
            .map_err(DiskError::of("set the length of", file))
    }
}

/// Reserves blocks for a range beyond a file's end.
#[track_caller]
pub(crate) fn reserve(file: &impl AsFd, range: Range<u64>) -> io::Result<()> {
    let bytes = range.end - range.start;
    let reserve = || rustix::fs::fallocate(file, FallocateFlags::KEEP_SIZE, range.start, bytes);
    on("reserve blocks for", file, reserve)
}

/// Starts the writeback of a range, without blocking.
#[track_caller]
pub(crate) fn write_back_async(
    file: &ring::file::File,
    range: Range<u64>,
) -> impl Future<Output = io::Result<()>> {
    #[cfg(test)]
    let injected = fault::before(Location::caller());
    async move {
        #[cfg(test)]
        injected.map_err(DiskError::of("write back", file))?;
        let started = file.sync_range(range.start, (range.end - range.start) as u32);
        started.await.map_err(DiskError::of("write back", file))
    }
}

/// Removes what follows a segment's last record, and keeps the file's modification time: that is the
/// age of records without timestamps.
#[track_caller]
pub(crate) fn trim(file: &File, bytes: u64) -> io::Result<()> {
    let modified = file.metadata().and_then(|found| found.modified());
    set_length(file, bytes)?;
    // Only the file's owner may set the time. The records are then kept longer.
    let _ = modified.and_then(|modified| file.set_modified(modified));
    Ok(())
}

#[track_caller]
pub(crate) fn set_modified(file: &File, modified: SystemTime) -> io::Result<()> {
    on("set the time of", file, || file.set_modified(modified))
}

#[track_caller]
pub(crate) fn set_read_only(file: &File) -> io::Result<()> {
    on("protect", file, || {
        let mut permissions = file.metadata()?.permissions();
        permissions.set_readonly(true);
        file.set_permissions(permissions)
    })
}

#[track_caller]
pub(crate) fn second_descriptor(file: &ring::file::File) -> io::Result<File> {
    #[cfg(test)]
    fault::before(Location::caller()).map_err(DiskError::of("open again", file))?;
    retry(|| {
        file.try_clone_std()
            .map_err(DiskError::of("open again", file))
    })
}

/// Renames a file or a directory.
#[track_caller]
pub(crate) fn rename(from: &Path, to: &Path) -> io::Result<()> {
    #[cfg(test)]
    fault::before_rename(Location::caller()).map_err(DiskError::at("rename", from))?;
    retry(|| {
        watch::own_removal(to, || std::fs::rename(from, to)).map_err(DiskError::at("rename", from))
    })
}

#[track_caller]
pub(crate) fn remove_file(path: &Path) -> io::Result<()> {
    let remove = || watch::own_removal(path, || std::fs::remove_file(path));
    at("remove", path, remove)
}

/// Removes an empty directory.
#[track_caller]
pub(crate) fn remove_directory(path: &Path) -> io::Result<()> {
    at("remove", path, || std::fs::remove_dir(path))
}

/// Removes a directory and its content.
#[track_caller]
pub(crate) fn remove_tree(path: &Path) -> io::Result<()> {
    at("remove", path, || std::fs::remove_dir_all(path))
}

#[track_caller]
pub(crate) fn make_directory(path: &Path) -> io::Result<()> {
    retried_at("create the directory", path, || std::fs::create_dir(path))
}

/// Creates a directory and its missing parents.
#[track_caller]
pub(crate) fn make_directories(path: &Path) -> io::Result<()> {
    let create = || std::fs::create_dir_all(path);
    at("create the directory", path, create)
}

/// An error for invalid content of a file.
pub(crate) fn invalid(file: impl AsFd, what: impl std::fmt::Display) -> io::Error {
    error::invalid_file(&path_of(file), what)
}

/// Makes a call for a path. A test may let it fail instead.
#[track_caller]
fn at<T, E: Into<io::Error>>(
    operation: &'static str,
    path: &Path,
    call: impl FnOnce() -> Result<T, E>,
) -> io::Result<T> {
    #[cfg(test)]
    fault::before(Location::caller()).map_err(DiskError::at(operation, path))?;
    call().map_err(DiskError::at(operation, path))
}

/// The same for a call that may get space or a descriptor from the reserves.
#[track_caller]
fn retried_at<T, E: Into<io::Error>>(
    operation: &'static str,
    path: &Path,
    call: impl Fn() -> Result<T, E>,
) -> io::Result<T> {
    #[cfg(test)]
    fault::before(Location::caller()).map_err(DiskError::at(operation, path))?;
    retry(|| call().map_err(DiskError::at(operation, path)))
}

/// Makes a call for an open file. A test may let it fail instead.
#[track_caller]
fn on<T, E: Into<io::Error>>(
    operation: &'static str,
    file: impl AsFd,
    call: impl FnOnce() -> Result<T, E>,
) -> io::Result<T> {
    #[cfg(test)]
    fault::before(Location::caller()).map_err(DiskError::of(operation, &file))?;
    call().map_err(DiskError::of(operation, file))
}
