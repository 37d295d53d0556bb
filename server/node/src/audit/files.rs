//! Appends to the file of the audit log, and rotates it. Only the thread `audit-log` calls this.
//!
//! The file is opened for each write, so an operator may move, truncate or delete it at any time.

use std::fs::{self, File, TryLockError};
use std::io::{self, ErrorKind, Write};
use std::os::unix::fs::{FileExt, OpenOptionsExt};
use std::path::{Path, PathBuf};

use config::audit::AuditSettings;

const WRITE_BYTES_MAX: u64 = 1 << 20;
/// More than two lines can have.
const TAIL_BYTES: u64 = 256 << 10;
/// The lines name users and addresses.
const MODE: u32 = 0o640;

pub(super) struct Files {
    settings: AuditSettings,
    lock: Option<File>,
}

impl Files {
    pub fn new(settings: AuditSettings) -> Files {
        let lock = None;
        Files { settings, lock }
    }

    /// Takes the file for this process, and returns its last lines. A full disk is no error.
    pub fn open(&mut self) -> io::Result<String> {
        let tail = self.open_current().and_then(|file| {
            self.lock()?;
            let bytes = file.metadata()?.len();
            let mut tail = vec![0; bytes.min(TAIL_BYTES) as usize];
            file.read_exact_at(&mut tail, bytes.saturating_sub(TAIL_BYTES))?;
            Ok(String::from_utf8_lossy(&tail).into_owned())
        });
        tail.or_else(|error| match error.kind() {
            ErrorKind::StorageFull | ErrorKind::QuotaExceeded => Ok(String::new()),
            _ => Err(error),
        })
    }

    fn lock(&mut self) -> io::Result<()> {
        let lock = self.lock.insert(open(&self.with_suffix("lock"))?);
        lock.try_lock().map_err(|error| match error {
            TryLockError::WouldBlock => io::Error::other("another node writes to it"),
            TryLockError::Error(error) => error,
        })
    }

    pub fn path(&self) -> &Path {
        &self.settings.file
    }

    /// The size from which lines should be appended, so that files are filled.
    pub fn write_bytes(&self) -> usize {
        WRITE_BYTES_MAX.min(self.settings.file_bytes_max / 8) as usize
    }

    /// Appends and syncs whole lines. After an error the file has none of them.
    pub fn append(&self, lines: &str) -> io::Result<()> {
        let mut file = self.open_current()?;
        let mut bytes = file.metadata()?.len();
        if bytes > 0 && bytes + lines.len() as u64 > self.settings.file_bytes_max {
            self.rotate()?;
            (file, bytes) = (self.open_current()?, 0);
        }
        let mut last = *b"\n";
        if bytes > 0 {
            file.read_exact_at(&mut last, bytes - 1)?;
        }
        // A crash may have left a part of a line.
        let separator = if last == *b"\n" { "" } else { "\n" };
        let written = file.write_all([separator, lines].concat().as_bytes());
        written.and_then(|()| file.sync_data()).inspect_err(|_| {
            // If this fails too, some lines are written twice.
            let _ = file.set_len(bytes);
        })
    }

    /// Moves only the files below the first free number, so that repeating it after an error deletes nothing more.
    fn rotate(&self) -> io::Result<()> {
        let oldest = self.settings.files_max - 1;
        let is_free = |number: &usize| !self.with_suffix(number).exists();
        let free = (1..oldest).find(is_free).unwrap_or(oldest);
        for number in (1..free).rev() {
            fs::rename(self.with_suffix(number), self.with_suffix(number + 1))?;
        }
        fs::rename(self.path(), self.with_suffix(1))
    }

    fn open_current(&self) -> io::Result<File> {
        if fs::metadata(self.path()).is_ok_and(|it| !it.is_file()) {
            return Err(io::Error::other("it is not a regular file"));
        }
        self.path().parent().map_or(Ok(()), fs::create_dir_all)?;
        open(self.path())
    }

    fn with_suffix(&self, suffix: impl ToString) -> PathBuf {
        self.path().with_added_extension(suffix.to_string())
    }
}

fn open(path: &Path) -> io::Result<File> {
    let mut options = File::options();
    options.read(true).append(true).create(true).mode(MODE);
    options.open(path)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn files_in(directory: &Path) -> Files {
        Files::new(AuditSettings {
            file: directory.join("new/audit.jsonl"),
            file_bytes_max: 5,
            files_max: 3,
        })
    }

    #[test]
    fn rotation_keeps_the_newest_files() {
        let directory = tempfile::tempdir().unwrap();
        let files = files_in(directory.path());
        (1..=7).for_each(|it| files.append(&format!("{it}\n")).unwrap());
        let read = |path: PathBuf| fs::read_to_string(path).unwrap_or_default();
        assert_eq!(read(files.path().into()), "7\n");
        let older = [1, 2, 3].map(|number| read(files.with_suffix(number)));
        assert_eq!(older, ["5\n6\n", "3\n4\n", ""]);
    }

    #[test]
    fn a_line_does_not_continue_an_incomplete_one() {
        let directory = tempfile::tempdir().unwrap();
        let mut files = files_in(directory.path());
        files.open().unwrap();
        fs::write(files.path(), "{").unwrap();
        files.append("1\n").unwrap();
        assert_eq!(fs::read_to_string(files.path()).unwrap(), "{\n1\n");
    }
}
