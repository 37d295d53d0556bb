//! Knows the files that are set aside in one log directory, and removes the oldest when they exceed its limit.
//!
//! Only the first check looks at every partition. The lock is never held during a system call, so shards may take it.

use super::expiry::Extent;
use super::{Cause, DIRECTORY, SetAsideFile, list, unfinished};
use crate::directory::contents::partition_names;
use crate::directory::partition_name::{PartitionDirectoryKind, TopicPartition};
use crate::directory::space::DiskSpace;
use crate::disk::atomic_file;
use crate::disk::error::if_found;
use crate::segment::sealed::modified;
use protocol::ids::TimestampMs;
use std::collections::{BTreeMap, BTreeSet, HashMap, HashSet};
use std::io;
use std::path::{Path, PathBuf};
use std::sync::{Mutex, MutexGuard};

/// Without a setting, the files may take this part of the file system.
const DISK_DIVISOR: u64 = 10;
/// A copy that has not grown for this long was left by a crash.
const UNFINISHED_MS_MAX: i64 = 3_600_000;

/// What is set aside in a log directory.
#[derive(Debug, Default)]
pub struct Inventory(Mutex<Known>);

#[derive(Debug, Default)]
pub(super) struct Known {
    is_listed: bool,
    /// The partitions whose files have changed since the last check.
    changed: BTreeSet<TopicPartition>,
    /// The result of the last check.
    files: BTreeMap<TopicPartition, Vec<SetAsideFile>>,
    /// Saves reading a file for each check of retention.
    pub(super) extents: HashMap<PathBuf, Extent>,
}

impl Inventory {
    /// Lists the files again, and removes the oldest until the others take at most `bytes_max`, or a tenth of the
    /// file system. Blocking; one check runs at a time.
    pub fn check(
        &self,
        log_dir: &Path,
        bytes_max: Option<u64>,
        now: TimestampMs,
    ) -> io::Result<()> {
        if !self.lock().is_listed {
            let names = partition_names(log_dir)?;
            let current = names.filter(|(_, kind)| *kind == PartitionDirectoryKind::Current);
            let mut known = self.lock();
            known.changed.extend(current.map(|(name, _)| name));
            known.is_listed = true;
        }
        let partitions = {
            let mut known = self.lock();
            let mut partitions = std::mem::take(&mut known.changed);
            partitions.extend(known.files.keys().cloned());
            partitions
        };
        let (mut files, mut listed) = (BTreeMap::new(), Ok(()));
        for partition in partitions {
            match list_and_clean(&log_dir.join(partition.to_string()).join(DIRECTORY), now) {
                Ok(found) if found.is_empty() => {}
                Ok(found) => drop(files.insert(partition, found)),
                Err(error) => {
                    self.add(partition);
                    listed = Err(error);
                }
            }
        }
        let limited = remove_oldest(&mut files, log_dir, bytes_max);
        files.retain(|_, it| !it.is_empty());
        let paths: HashSet<_> = files.values().flatten().map(|it| &it.path).collect();
        let mut known = self.lock();
        known.extents.retain(|path, _| paths.contains(path));
        known.files = files;
        listed.and(limited)
    }

    /// Whether the node has added or removed files since the last check.
    pub fn has_changed(&self) -> bool {
        let known = self.lock();
        !known.is_listed || !known.changed.is_empty()
    }

    /// The size of the files of each partition that has some, as of the last check.
    pub fn bytes_by_partition(&self) -> Vec<(TopicPartition, u64)> {
        let known = self.lock();
        let bytes = |files: &[SetAsideFile]| files.iter().map(|it| it.bytes).sum();
        let files = known.files.iter();
        files.map(|(name, it)| (name.clone(), bytes(it))).collect()
    }

    pub(crate) fn add(&self, partition: TopicPartition) {
        self.lock().changed.insert(partition);
    }

    pub(super) fn has(&self, partition: &TopicPartition) -> bool {
        self.lock().files.contains_key(partition)
    }

    pub(super) fn lock(&self) -> MutexGuard<'_, Known> {
        self.0.lock().expect("lock poisoned")
    }
}

fn list_and_clean(directory: &Path, now: TimestampMs) -> io::Result<Vec<SetAsideFile>> {
    let copy = unfinished(directory);
    match modified(&copy) {
        // The partition's name is that of a file.
        Err(error) if error.kind() == io::ErrorKind::NotADirectory => return Ok(Vec::new()),
        Ok(written) if now.0.saturating_sub(written.0) > UNFINISHED_MS_MAX => {
            atomic_file::remove(&copy)?;
        }
        found => drop(if_found(found)?),
    }
    list(directory)
}

fn remove_oldest(
    files: &mut BTreeMap<TopicPartition, Vec<SetAsideFile>>,
    log_dir: &Path,
    bytes_max: Option<u64>,
) -> io::Result<()> {
    let all = files.iter().flat_map(|(name, files)| {
        let limited = files.iter().filter(|it| it.cause == Cause::Divergence);
        limited.map(move |it| (name.clone(), it.clone()))
    });
    let mut limited: Vec<_> = all.collect();
    let mut bytes: u64 = limited.iter().map(|(_, it)| it.bytes).sum();
    let bytes_max = match bytes_max {
        Some(bytes_max) => bytes_max,
        None => DiskSpace::of(log_dir)?.total_bytes / DISK_DIVISOR,
    };
    limited.sort_by_key(|(_, it)| (it.cut_at, it.first));
    for (partition, file) in limited {
        if bytes <= bytes_max {
            break;
        }
        atomic_file::remove(&file.path)?;
        tracing::warn!(
            %partition, file = %file.path.display(), bytes_max,
            "removed the oldest records that were set aside, since they exceed chiplog.set.aside.bytes"
        );
        bytes -= file.bytes;
        files.entry(partition).or_default().retain(|it| *it != file);
    }
    Ok(())
}
