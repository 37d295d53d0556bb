//! The file `chiplog.unverified` in the metadata log's directory: where a broker's copy of the log ended before a
//! start fetched more. That end can show the directory to be a backup, so it is kept until a start has accepted
//! the directory. Kafka ignores the file. Blocking.

use super::committed_offset::read_offset;
use crate::disk::atomic_file;
use protocol::ids::Offset;
use std::io;
use std::path::{Path, PathBuf};

/// The path of the file in the metadata log's `directory`.
pub fn path(directory: &Path) -> PathBuf {
    directory.join("chiplog.unverified")
}

/// Returns the offset in the file. If it has none, that is `log_end`, which is then stored durably.
pub fn read_or_write(directory: &Path, log_end: Offset) -> io::Result<Offset> {
    let stored = read_offset(&path(directory))?;
    if stored.is_none() {
        let text = format!("version=1\noffset={log_end}\n");
        atomic_file::replace(&path(directory), text.as_bytes())?;
    }
    Ok(stored.unwrap_or(log_end))
}

/// Removes the file durably.
pub fn remove(directory: &Path) -> io::Result<()> {
    atomic_file::remove(&path(directory))?;
    atomic_file::sync_directory(directory)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_first_end_is_kept_until_it_is_removed() {
        let directory = tempfile::tempdir().unwrap();
        let at = directory.path();
        assert_eq!(read_or_write(at, Offset(7)).unwrap(), Offset(7));
        assert_eq!(read_or_write(at, Offset(9)).unwrap(), Offset(7));
        remove(at).unwrap();
        assert_eq!(read_or_write(at, Offset(9)).unwrap(), Offset(9));
    }
}
