//! Small files that are replaced atomically: the new content is written to a temporary file, synced
//! and renamed, and the directory is synced.
//!
//! Blocking system calls: for start-up and `ring::offload`.

use crate::disk;
use crate::disk::error::{if_found, invalid_file};
use std::collections::BTreeMap;
use std::fs::File;
use std::io;
use std::path::Path;
use std::str::FromStr;

/// Suffix of the temporary file.
pub(crate) const BESIDE: &str = ".tmp";

/// The values of a file in the format of Java's properties.
pub(crate) struct Properties(BTreeMap<String, String>);

impl Properties {
    /// `None` if the file does not exist. A malformed one has no values.
    pub(crate) fn read(path: &Path) -> io::Result<Option<Self>> {
        let parse = |bytes: Vec<u8>| text::properties::parse(&bytes).unwrap_or_default();
        Ok(read_bytes(path)?.map(parse).map(Self))
    }

    /// `None` if the value is missing or malformed.
    pub(crate) fn get<T: FromStr>(&self, key: &str) -> Option<T> {
        self.0.get(key)?.trim().parse().ok()
    }
}

/// Replaces the file at `path` so that after a crash it has either the old or the new content.
pub(crate) fn replace(path: &Path, content: &[u8]) -> io::Result<()> {
    replace_with(path, |_| Ok(content))
}

/// Like [`replace`], for a content that depends on the new file. `content` gets its temporary path.
pub(crate) fn replace_with<T: AsRef<[u8]>>(
    path: &Path,
    content: impl FnOnce(&Path) -> io::Result<T>,
) -> io::Result<()> {
    beside(path, |file, temporary| {
        disk::write_at(file, content(temporary)?.as_ref(), 0)?;
        disk::sync_all(file)
    })?;
    sync_directory(path.parent().expect("a file has a directory"))
}

/// Replaces a file that can be rebuilt from others, without a sync: readers see the old or the new
/// content, but a crash may leave anything.
pub(crate) fn replace_derived(path: &Path, content: &[u8]) -> io::Result<()> {
    replace_derived_with(path, |_| Ok(content))
}

/// Like [`replace_derived`], for a content that depends on the new file. `content` gets its temporary path.
pub(crate) fn replace_derived_with<T: AsRef<[u8]>>(
    path: &Path,
    content: impl FnOnce(&Path) -> io::Result<T>,
) -> io::Result<()> {
    beside(path, |file, temporary| {
        disk::write_at(file, content(temporary)?.as_ref(), 0)
    })
}

fn beside(path: &Path, write: impl FnOnce(&File, &Path) -> io::Result<()>) -> io::Result<()> {
    let mut beside = path.as_os_str().to_owned();
    beside.push(BESIDE);
    let beside = Path::new(&beside);
    let written = disk::create(beside)
        .and_then(|file| write(&file, beside))
        .and_then(|()| disk::rename(beside, path));
    if written.is_err() {
        // Removes it, since the disk may be full.
        let _ = disk::remove_file(beside);
    }
    written
}

/// Makes created, renamed and removed names of a directory durable.
pub(crate) fn sync_directory(directory: &Path) -> io::Result<()> {
    disk::sync_all(&disk::open_to_read(directory)?)
}

/// The file's content; `None` if it does not exist.
pub(crate) fn read_bytes(path: &Path) -> io::Result<Option<Vec<u8>>> {
    if_found(disk::read(path))
}

/// The file's text, without the byte-order mark that editors may add.
pub(crate) fn read(path: &Path) -> io::Result<Option<String>> {
    let Some(content) = read_bytes(path)? else {
        return Ok(None);
    };
    match String::from_utf8(content) {
        Ok(text) => Ok(Some(text.trim_start_matches('\u{feff}').to_owned())),
        Err(_) => Err(invalid_file(path, "not valid UTF-8")),
    }
}

/// Removes a file if it exists.
pub(crate) fn remove(path: &Path) -> io::Result<()> {
    if_found(disk::remove_file(path)).map(drop)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn unsupported_directory_syncs_are_ignored() {
        // `/proc` does not support them.
        let process = Path::new("/proc/self");
        assert!(File::open(process).unwrap().sync_all().is_err());
        sync_directory(process).unwrap();
    }
}
