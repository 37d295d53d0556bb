//! The file `chiplog.run`: the run of a KRaft broker that has last used a log directory, and how far it had come.
//! It also holds its own birth time, which no copy of the file keeps, and the machine's boot id. Kafka ignores it.
//!
//! Blocking.

use crate::directory::meta_properties::MetaProperties;
use crate::disk;
use crate::disk::atomic_file::{self, Properties};
use protocol::ids::{BrokerEpoch, Offset, Uuid};
use std::io;
use std::path::{Path, PathBuf};
use std::time::UNIX_EPOCH;

const DIRECTORY_ID: &str = "directory.id";

/// The content of the file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct KraftBrokerRunCheckpoint {
    /// The epoch of the run's registration.
    pub broker_epoch: BrokerEpoch,
    /// The offset of the last metadata record that the broker had applied.
    pub metadata_offset: Offset,
    /// A later offset at which the broker still ran, if a start has found one. A snapshot does not show it any more.
    pub ran_at: Option<Offset>,
}

/// The file as a start finds it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct FoundRunCheckpoint {
    /// Its content.
    pub run: KraftBrokerRunCheckpoint,
    /// Whether it is a copy of the file that was written.
    pub is_copy: bool,
    /// Whether the machine has not been started again since, so that no power loss has removed anything.
    pub is_of_this_boot: bool,
}

impl KraftBrokerRunCheckpoint {
    /// The path of the file in a log `directory`.
    pub fn path(directory: &Path) -> PathBuf {
        directory.join("chiplog.run")
    }

    /// Reads the file; `None` if it is missing, or a power loss has left it incomplete.
    pub fn read(directory: &Path) -> io::Result<Option<FoundRunCheckpoint>> {
        let path = Self::path(directory);
        let Some(values) = Properties::read(&path)? else {
            return Ok(None);
        };
        let number = |key| values.get::<i64>(key);
        let Some((epoch, offset)) = number("broker.epoch").zip(number("metadata.offset")) else {
            return Ok(None);
        };
        let run = Self {
            broker_epoch: BrokerEpoch(epoch),
            metadata_offset: Offset(offset),
            ran_at: number("ran.at").map(Offset),
        };
        Ok(Some(FoundRunCheckpoint {
            run,
            is_copy: is_copy(&path, number("birth.time.ns"))?,
            is_of_this_boot: boot_id().is_some_and(|id| number("boot.id") == Some(id)),
        }))
    }

    /// Replaces the file, without a sync. After a failure there is no file, since an old one would look like that of
    /// a backup.
    pub fn write(&self, directory: &Path) -> io::Result<()> {
        let path = Self::path(directory);
        let written = atomic_file::replace_derived_with(&path, |new_file| {
            let birth = birth_time_ns(new_file)?;
            let lines = [
                ("version", Some(1)),
                ("broker.epoch", Some(self.broker_epoch.0)),
                ("metadata.offset", Some(self.metadata_offset.0)),
                ("ran.at", self.ran_at.map(|offset| offset.0)),
                ("boot.id", boot_id()),
                ("birth.time.ns", birth),
            ];
            let lines = lines.into_iter();
            let lines = lines.filter_map(|(key, value)| Some(format!("{key}={}\n", value?)));
            let id = MetaProperties::read(directory)
                .ok()
                .flatten()
                .and_then(|it| it.directory_id);
            Ok(lines
                .chain(id.map(|id| format!("{DIRECTORY_ID}={id}\n")))
                .collect::<String>())
        });
        written.or_else(|error| atomic_file::remove(&path).and(Err(error)))
    }

    /// The id that the directory had in that run. Formatting it again gives it a new one, and keeps its logs.
    pub fn directory_id(directory: &Path) -> Option<Uuid> {
        let values = Properties::read(&Self::path(directory)).ok()??;
        values.get(DIRECTORY_ID)
    }

    /// Removes the file durably.
    pub fn remove(directory: &Path) -> io::Result<()> {
        atomic_file::remove(&Self::path(directory))?;
        atomic_file::sync_directory(directory)
    }
}

/// The last 48 bits of the kernel's random id of this boot.
pub(crate) fn boot_id() -> Option<i64> {
    let text = atomic_file::read(Path::new("/proc/sys/kernel/random/boot_id")).ok()??;
    i64::from_str_radix(text.trim().rsplit('-').next()?, 16).ok()
}

/// `None` on a file system without birth times.
pub(crate) fn birth_time_ns(path: &Path) -> io::Result<Option<i64>> {
    let birth = disk::metadata(path)?.created().ok();
    let since_epoch = birth.and_then(|birth| birth.duration_since(UNIX_EPOCH).ok());
    Ok(since_epoch.and_then(|it| it.as_nanos().try_into().ok()))
}

/// Whether a file has another birth time than the one that was `written` into it. Without one of them it is no copy.
pub(crate) fn is_copy(path: &Path, written: Option<i64>) -> io::Result<bool> {
    let births = written.zip(birth_time_ns(path)?);
    Ok(births.is_some_and(|(written, found)| written != found))
}

#[cfg(test)]
mod tests {
    use super::*;

    const CHECKPOINT: KraftBrokerRunCheckpoint = KraftBrokerRunCheckpoint {
        broker_epoch: BrokerEpoch(7),
        metadata_offset: Offset(20),
        ran_at: Some(Offset(90)),
    };

    #[test]
    fn a_moved_directory_is_no_copy() {
        let place = tempfile::tempdir().unwrap();
        let [first, moved] = ["first", "moved"].map(|name| place.path().join(name));
        std::fs::create_dir(&first).unwrap();
        assert_eq!(KraftBrokerRunCheckpoint::read(&first).unwrap(), None);
        CHECKPOINT.write(&first).unwrap();
        std::fs::rename(first, &moved).unwrap();
        let found = KraftBrokerRunCheckpoint::read(&moved).unwrap().unwrap();
        assert_eq!(found.run, CHECKPOINT);
        assert!(found.is_of_this_boot && !found.is_copy);
    }

    #[test]
    fn another_birth_time_shows_a_copy_and_an_incomplete_file_nothing() {
        let place = tempfile::tempdir().unwrap();
        let path = KraftBrokerRunCheckpoint::path(place.path());
        let is_copy = |text: &str| {
            std::fs::write(&path, text).unwrap();
            let read = KraftBrokerRunCheckpoint::read(place.path()).unwrap();
            read.map(|found| found.is_copy)
        };
        let start = "broker.epoch=7\nmetadata.offset=20\n";
        assert_eq!(is_copy(start), Some(false));
        let has_birth_time = birth_time_ns(&path).unwrap().is_some();
        let other = format!("{start}birth.time.ns=1\n");
        assert_eq!(is_copy(&other), Some(has_birth_time));
        assert_eq!(is_copy(""), None);
        assert_eq!(is_copy("\0\0\0"), None);
    }
}
