//! Tracks the names of a sealed segment's files. Reads that began before the segment was deleted,
//! compacted or moved must never open the files of its replacement.
//!
//! A segment is deleted in this order: it is marked as being renamed; its files are renamed to
//! `.deleted` (with a number if needed: `removal`); it is marked as renamed. Only then may a
//! replacement get the old names, and may the renamed files be removed. When a log moves to another
//! log directory, its whole directory is renamed in the same order (`exchange`).
//!
//! Invariant: an index file is replaced under the segment's name only while the segment has that
//! name. A lock excludes a rename between the check and the replacement; both run on helper
//! threads.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Mutex;
use std::sync::atomic::{AtomicBool, AtomicU8, AtomicU32, Ordering};

const IN_USE: u8 = 0;
const RENAMING: u8 = 1;
const RENAMED: u8 = 2;

/// The state of one segment's files.
#[derive(Debug, Default)]
pub(crate) struct SegmentRenameTracker {
    state: AtomicU8,
    /// The number in the `.deleted` names; set before the renames.
    number: AtomicU32,
    /// Files must not be replaced any more.
    fixed: Mutex<bool>,
    is_discarded: AtomicBool,
}

impl SegmentRenameTracker {
    /// Whether the segment is part of the log.
    pub(crate) fn is_in_use(&self) -> bool {
        self.state.load(Ordering::Acquire) == IN_USE
    }

    /// Fails if the segment was deleted, moved or discarded.
    pub(crate) fn require_in_log(&self) -> io::Result<()> {
        match self.is_in_use() && !self.is_discarded() {
            true => Ok(()),
            false => Err(io::Error::other(
                "the segment was deleted, moved or truncated meanwhile",
            )),
        }
    }

    /// Marks that other records may take the offsets and the file names of the segment.
    pub(crate) fn discard(&self) {
        self.is_discarded.store(true, Ordering::SeqCst);
        self.forbid_replacement();
    }

    pub(crate) fn is_discarded(&self) -> bool {
        self.is_discarded.load(Ordering::SeqCst)
    }

    /// Calls `replace` to replace one of the segment's files, unless that is no longer allowed.
    pub(crate) fn replace(&self, replace: impl FnOnce() -> io::Result<()>) -> io::Result<()> {
        let fixed = self.fixed.lock().expect("lock poisoned");
        match *fixed {
            true => Ok(()),
            false => replace(),
        }
    }

    /// Forbids replacements, because the files will be changed or renamed.
    pub(crate) fn forbid_replacement(&self) {
        *self.fixed.lock().expect("lock poisoned") = true;
    }

    /// Marks the start of renaming the files to `.deleted` with this number.
    pub(crate) fn begin_rename(&self, number: u32) {
        self.forbid_replacement();
        self.number.store(number, Ordering::Relaxed);
        self.state.store(RENAMING, Ordering::Release);
    }

    /// Reverts [`SegmentRenameTracker::begin_rename`]: the files keep their names.
    pub(crate) fn cancel_rename(&self) {
        *self.fixed.lock().expect("lock poisoned") = false;
        self.state.store(IN_USE, Ordering::Release);
    }

    /// Marks the end of renaming.
    pub(crate) fn finish_rename(&self) {
        self.state.store(RENAMED, Ordering::Release);
    }

    /// Opens one of the segment's own files with `open`, whichever of the two names it has. The
    /// state is checked after opening: a file opened before the renames began is the right one.
    pub(crate) fn open<T>(
        &self,
        path: &Path,
        deleted: impl Fn(u32) -> PathBuf,
        open: impl Fn(&Path) -> io::Result<T>,
    ) -> io::Result<T> {
        let opened = open(path);
        let state = || self.state.load(Ordering::Acquire);
        let open_deleted = || open(&deleted(self.number.load(Ordering::Relaxed)));
        match state() {
            IN_USE => opened,
            RENAMING => match open_deleted() {
                // The file had not been renamed yet. It may have been since.
                Err(_) if state() == RENAMED => open_deleted(),
                Err(_) => opened,
                renamed => renamed,
            },
            _ => open_deleted(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::fs;

    #[test]
    fn readers_never_open_a_replacement() {
        let directory = tempfile::tempdir().unwrap();
        let (path, deleted) = (
            directory.path().join("a"),
            directory.path().join("a.1.deleted"),
        );
        let file_state = SegmentRenameTracker::default();
        let read = || {
            let deleted = |number| directory.path().join(format!("a.{number}.deleted"));
            file_state.open(&path, deleted, |path| fs::read_to_string(path))
        };
        fs::write(&path, "old").unwrap();
        assert_eq!(read().unwrap(), "old");
        file_state.begin_rename(1);
        assert_eq!(read().unwrap(), "old");
        fs::rename(&path, &deleted).unwrap();
        assert_eq!(read().unwrap(), "old");
        fs::write(&path, "new").unwrap();
        assert_eq!(read().unwrap(), "old");
        file_state.finish_rename();
        assert_eq!(read().unwrap(), "old");
        fs::remove_file(&deleted).unwrap();
        assert_eq!(read().unwrap_err().kind(), io::ErrorKind::NotFound);
        file_state.replace(|| unreachable!()).unwrap();
    }

    #[test]
    fn a_reader_finds_the_file_whenever_the_rename_ends() {
        for opens_before in 1..=2 {
            let directory = tempfile::tempdir().unwrap();
            let (path, deleted) = (directory.path().join("a"), directory.path().join("b"));
            fs::write(&path, "old").unwrap();
            let file_state = SegmentRenameTracker::default();
            file_state.begin_rename(0);
            let opens = std::cell::Cell::new(0);
            let open = |name: &Path| {
                let content = fs::read_to_string(name);
                opens.set(opens.get() + 1);
                if opens.get() == opens_before {
                    fs::rename(&path, &deleted).unwrap();
                    file_state.finish_rename();
                    fs::write(&path, "new").unwrap();
                }
                content
            };
            let read = file_state.open(&path, |_| deleted.clone(), open);
            assert_eq!(read.unwrap(), "old");
        }
    }
}
