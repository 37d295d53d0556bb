//! The calls that only checks and repairs make.

use super::error::DiskError;
use rustix::fs::{CWD, OFlags, RenameFlags};
use rustix::io::Errno;
use std::fs::{File, Metadata, Permissions};
use std::io;
use std::os::unix::fs::{MetadataExt, PermissionsExt};
use std::path::Path;

/// Opens a file for aligned reads that bypass the page cache, where the file system allows that.
#[track_caller]
pub(crate) fn open_uncached(path: &Path) -> io::Result<File> {
    let file = super::open_to_read(path)?;
    let _ = rustix::fs::fcntl_setfl(&file, OFlags::DIRECT);
    Ok(file)
}

#[track_caller]
pub(crate) fn hard_link(from: &Path, to: &Path) -> io::Result<()> {
    super::at("link", from, || std::fs::hard_link(from, to))
}

/// Exchanges two names atomically.
#[track_caller]
pub(crate) fn exchange(one: &Path, other: &Path) -> io::Result<()> {
    let exchange = || rustix::fs::renameat_with(CWD, one, CWD, other, RenameFlags::EXCHANGE);
    super::at("replace", other, || match exchange() {
        Err(Errno::INVAL) => Err(io::Error::other(
            "this file system cannot exchange directories; repair a copy on a local disk",
        )),
        exchanged => Ok(exchanged?),
    })
}

/// Gives a file or a directory the owner and the permissions of a `directory`.
#[track_caller]
pub(crate) fn copy_access(directory: &Metadata, path: &Path) -> io::Result<()> {
    let mask = if super::is_directory(path)? {
        0o7777
    } else {
        0o666
    };
    // Only root can give files away. Another user who may write here has that right through the group.
    let _ = std::os::unix::fs::chown(path, Some(directory.uid()), None);
    let _ = std::os::unix::fs::chown(path, None, Some(directory.gid()));
    std::fs::set_permissions(path, Permissions::from_mode(directory.mode() & mask))
        .map_err(DiskError::at("set the permissions of", path))
}
