//! Locks a log directory with its `.lock` file: one process at a time may use it, including Kafka's
//! brokers.
//!
//! Uses a POSIX record lock, as Kafka does, without an additional `flock`: on NFS and SMB the two
//! exclude each other. A record lock belongs to the process. It does not exclude a second user in
//! the same process, and it is released when the process closes any descriptor of the file.
//! Therefore a table holds the locked files of this process, and a file in the table is never
//! opened again. The kernel releases the lock when the process ends, even after a crash.
//!
//! An operator whose start is refused may delete that file, so the directory itself has a `flock` too.

use super::LogDirectoryError;
use crate::disk;
use crate::disk::error::{DiskError, if_found};
use rustix::fs::{FlockOperation, fcntl_lock};
use rustix::io::Errno;
use rustix::process::{Flock, FlockType, fcntl_getlk};
use std::collections::BTreeMap;
use std::fs::{File, OpenOptions, TryLockError};
use std::io;
use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::sync::{Arc, Mutex, MutexGuard};

pub(crate) const FILE: &str = ".lock";

/// Identifies a file: device and inode.
type FileId = (u64, u64);

static LOCKED: Mutex<BTreeMap<FileId, Arc<File>>> = Mutex::new(BTreeMap::new());

/// A locked directory. Dropping it unlocks.
#[derive(Debug)]
pub(crate) struct LogDirectoryLock {
    file: FileId,
    directory: File,
}

impl LogDirectoryLock {
    /// Locks a directory, or reports the current holder.
    pub(crate) fn take(directory: &Path) -> Result<Self, LogDirectoryError> {
        let path = directory.to_owned();
        match Self::try_take(directory) {
            Ok(Ok(lock)) => Ok(lock),
            Ok(Err(pid)) => Err(LogDirectoryError::InUse { path, pid }),
            Err(source) => Err(LogDirectoryError::Io { path, source }),
        }
    }

    /// The same for a tool, which may run as root. A new lock file gets the owner of the directory `like`.
    pub(crate) fn take_offline(directory: &Path, like: &Path) -> io::Result<Self> {
        let (path, file) = (directory.to_owned(), directory.join(FILE));
        let is_new = !disk::exists(&file)?;
        let in_use = |pid| io::Error::other(LogDirectoryError::InUse { path, pid });
        let lock = Self::try_take(directory)?.map_err(in_use)?;
        if is_new {
            disk::copy_access(&disk::metadata(like)?, &file)?;
        }
        Ok(lock)
    }

    /// The inner error has the id of the process that has the lock, if known.
    fn try_take(directory: &Path) -> io::Result<Result<Self, Option<i32>>> {
        let path = directory.join(FILE);
        let mut locked = locked();
        if if_found(id_of(&path))?.is_some_and(|id| locked.contains_key(&id)) {
            return Ok(Err(i32::try_from(std::process::id()).ok()));
        }
        let mut options = OpenOptions::new();
        options.read(true).write(true).create(true).truncate(false);
        let file = disk::open(&options, &path)?;
        match fcntl_lock(&file, FlockOperation::NonBlockingLockExclusive) {
            Err(Errno::WOULDBLOCK | Errno::ACCESS) => return Ok(Err(holder_of(&file))),
            taken => taken.map_err(DiskError::of("lock", &file))?,
        }
        let directory = disk::open_to_read(directory)?;
        // Network file systems cannot lock a directory.
        if let Err(TryLockError::WouldBlock) = directory.try_lock() {
            return Ok(Err(None));
        }
        let id = id_of(&path)?;
        locked.insert(id, Arc::new(file));
        Ok(Ok(Self {
            file: id,
            directory,
        }))
    }

    /// Whether the locked file was deleted. A rename or an unmount does not delete it.
    pub(crate) fn is_deleted(&self) -> io::Result<bool> {
        // The table is not locked during the call, in which a disk may stall.
        let file = locked().get(&self.file).cloned();
        file.map_or(Ok(false), |file| disk::is_unlinked(&file))
    }
}

impl Drop for LogDirectoryLock {
    fn drop(&mut self) {
        // A child process that is being started has a copy of the descriptor.
        let _ = self.directory.unlock();
        locked().remove(&self.file);
    }
}

fn locked() -> MutexGuard<'static, BTreeMap<FileId, Arc<File>>> {
    LOCKED.lock().expect("lock poisoned")
}

fn id_of(path: &Path) -> io::Result<FileId> {
    let found = disk::metadata(path)?;
    Ok((found.dev(), found.ino()))
}

fn holder_of(file: &File) -> Option<i32> {
    let held = fcntl_getlk(file, &Flock::from(FlockType::WriteLock)).ok()??;
    Some(held.pid?.as_raw_nonzero().get())
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::process::Command;

    /// Environment variable with the directory that a second process of this test locks.
    const SECOND: &str = "ENGINE_SECOND_LOCK";

    #[test]
    fn a_second_process_is_refused_and_given_the_holders_id() {
        if let Some(directory) = std::env::var_os(SECOND) {
            println!(
                "{:?}",
                LogDirectoryLock::try_take(Path::new(&directory)).unwrap()
            );
            return;
        }
        let directory = tempfile::tempdir().unwrap();
        let in_other_process = || {
            let name =
                "directory::lock::tests::a_second_process_is_refused_and_given_the_holders_id";
            let mut second = Command::new(std::env::current_exe().unwrap());
            second
                .args(["--exact", name, "--nocapture"])
                .env(SECOND, directory.path());
            String::from_utf8(second.output().unwrap().stdout).unwrap()
        };
        let rejected = format!("Err(Some({}))", std::process::id());
        let lock = LogDirectoryLock::take(directory.path()).unwrap();
        // A failed attempt must not release the lock.
        for _ in 0..2 {
            let again = LogDirectoryLock::try_take(directory.path()).unwrap();
            assert_eq!(format!("{again:?}"), rejected);
            let other = in_other_process();
            assert!(other.contains(&rejected), "{other}");
        }
        drop(lock);
        assert!(in_other_process().contains("Ok("));
        LogDirectoryLock::take(directory.path()).unwrap();
    }

    #[test]
    fn deleting_the_file_admits_no_second_user() {
        let directory = tempfile::tempdir().unwrap();
        let lock = LogDirectoryLock::take(directory.path()).unwrap();
        std::fs::remove_file(directory.path().join(FILE)).unwrap();
        let second = LogDirectoryLock::take(directory.path());
        assert!(matches!(
            second,
            Err(LogDirectoryError::InUse { pid: None, .. })
        ));
        drop(lock);
        LogDirectoryLock::take(directory.path()).unwrap();
    }

    /// NFS and SMB treat a `flock` as another owner's record lock on the whole file.
    #[test]
    fn no_flock_is_held_beside_the_record_lock() {
        let directory = tempfile::tempdir().unwrap();
        let _lock = LogDirectoryLock::take(directory.path()).unwrap();
        let mut flock = Command::new("flock");
        flock
            .arg("--nonblock")
            .arg(directory.path().join(FILE))
            .arg("true");
        assert!(flock.status().unwrap().success());
    }
}
