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

use crate::disk;
use crate::disk::error::DiskError;
use rustix::fs::{FlockOperation, fcntl_lock};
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

/// Why a directory could not be locked.
#[derive(Debug)]
pub(crate) enum LogDirectoryLockError {
    /// Another user has the lock: the process with this id, if known.
    Held(Option<i32>),
    /// The file could not be created or locked.
    Io(io::Error),
}

impl LogDirectoryLock {
    /// Locks a directory, or reports the current holder.
    pub(crate) fn take(directory: &Path) -> Result<Self, LogDirectoryLockError> {
        let path = directory.join(FILE);
        let mut locked = locked();
        match id_of(&path) {
            Ok(id) if locked.contains_key(&id) => {
                let own = i32::try_from(std::process::id()).ok();
                return Err(LogDirectoryLockError::Held(own));
            }
            Err(error) if error.kind() != io::ErrorKind::NotFound => {
                return Err(LogDirectoryLockError::Io(error));
            }
            _ => {}
        }
        let mut options = OpenOptions::new();
        options.read(true).write(true).create(true).truncate(false);
        let file = disk::open(&options, &path).map_err(LogDirectoryLockError::Io)?;
        fcntl_lock(&file, FlockOperation::NonBlockingLockExclusive)
            .map_err(|error| to_lock_error(&file, error))?;
        let directory = disk::open_to_read(directory).map_err(LogDirectoryLockError::Io)?;
        // Network file systems cannot lock a directory.
        if let Err(TryLockError::WouldBlock) = directory.try_lock() {
            return Err(LogDirectoryLockError::Held(None));
        }
        let id = id_of(&path).map_err(LogDirectoryLockError::Io)?;
        locked.insert(id, Arc::new(file));
        Ok(Self {
            file: id,
            directory,
        })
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

fn to_lock_error(file: &File, error: rustix::io::Errno) -> LogDirectoryLockError {
    use rustix::io::Errno;
    if !matches!(error, Errno::WOULDBLOCK | Errno::ACCESS) {
        return LogDirectoryLockError::Io(DiskError::of("lock", file)(error));
    }
    let wanted = Flock::from(FlockType::WriteLock);
    let holder = fcntl_getlk(file, &wanted).ok().flatten();
    let pid = holder.and_then(|held| held.pid);
    LogDirectoryLockError::Held(pid.map(|pid| pid.as_raw_nonzero().get()))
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
            println!("{:?}", LogDirectoryLock::take(Path::new(&directory)));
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
        let rejected = format!("Err(Held(Some({})))", std::process::id());
        let lock = LogDirectoryLock::take(directory.path()).unwrap();
        // A failed attempt must not release the lock.
        for _ in 0..2 {
            let again = LogDirectoryLock::take(directory.path());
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
        assert!(matches!(second, Err(LogDirectoryLockError::Held(None))));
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
