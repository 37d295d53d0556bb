//! Copies the files of the metadata log into its subdirectory `before-recovery`, which neither chiplog nor Kafka reads.
//! Kafka would not start with such a directory beside the logs. Blocking.

use std::io;
use std::path::{Path, PathBuf};

use super::damaged_files::copy;
use crate::disk;
use crate::disk::atomic_file::sync_directory;

/// The path of the copy in the metadata log's `directory`.
pub fn path(directory: &Path) -> PathBuf {
    directory.join("before-recovery")
}

/// Writes the copy durably, in place of an earlier one. A directory with the final name is complete.
pub fn write(directory: &Path) -> io::Result<()> {
    let complete = path(directory);
    let partial = complete.with_extension("part");
    if disk::exists(&partial)? {
        disk::remove_tree(&partial)?;
    }
    if disk::exists(&complete)? {
        disk::rename(&complete, &partial)?;
        disk::remove_tree(&partial)?;
    }
    disk::make_directory(&partial)?;
    for entry in disk::list(directory)? {
        if !disk::is_directory(&entry.path())? {
            let to = partial.join(entry.file_name());
            copy(&entry.path(), &to)?;
            disk::sync_all(&disk::open_to_read(&to)?)?;
        }
    }
    sync_directory(&partial)?;
    disk::rename(&partial, &complete)?;
    sync_directory(directory)
}
