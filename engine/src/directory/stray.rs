//! Renames stray partition directories: those of topics that were deleted while the directory was
//! unavailable, or deleted and created again since.
//!
//! Blocking. The new name is Kafka's (`<topic>-<partition>.<32 hex>-stray`). Stray directories are
//! never removed: only an operator can decide that their records are not needed. One whose digits
//! are its topic id is a whole log, and can be restored.

use crate::directory::partition_name::{PartitionDirectoryKind, TopicPartition};
use crate::directory::{
    CLEANED, HIGH_WATERMARKS, LOG_STARTS, LogDirectory, RECOVERY_POINTS, checkpoint,
    partition_files,
};
use crate::disk;
use crate::disk::atomic_file::sync_directory;
use crate::disk::error::if_found;
use protocol::ids::{PartitionIndex, Uuid};
use std::ffi::OsString;
use std::fs::DirEntry;
use std::io;
use std::path::PathBuf;

impl LogDirectory {
    /// From now on the logs that [`LogDirectory::rename_strays`] renames can be restored.
    pub fn keep_strays_restorable(&mut self) {
        self.keeps_strays_restorable = true;
    }

    /// Gives these [`LogDirectory::restorable_strays`] the names of their partitions, which must be
    /// free. Must run before the logs are loaded.
    ///
    /// The checkpoints and the marker of a clean shutdown say nothing about them, and may be of
    /// another topic with that name. So they are recovered from their beginning.
    pub fn restore_strays(&mut self, strays: &[(TopicPartition, Uuid)]) -> io::Result<()> {
        self.begin_use()?;
        self.clean = false;
        let known = self.opened.get_mut().expect("the checkpoints are read");
        known.in_doubt = true;
        for (file, offsets) in [
            (RECOVERY_POINTS, &mut known.recovery_points),
            (LOG_STARTS, &mut known.log_starts),
            (HIGH_WATERMARKS, &mut known.high_watermarks),
            (CLEANED, &mut known.cleaned),
        ] {
            for (partition, _) in strays {
                offsets.remove(partition);
            }
            let kept: Vec<_> = offsets.clone().into_iter().collect();
            checkpoint::write_offsets(&self.path.join(file), &kept)?;
        }
        for (partition, topic_id) in strays {
            let from = self.restorable_stray(partition, *topic_id);
            disk::rename(&from, &self.directory_of(partition))?;
            tracing::warn!(
                %partition, from = %from.display(),
                "restored a stray log: the metadata assigns its replica to this broker again"
            );
        }
        sync_directory(self.path())
    }

    /// The stray logs that can be restored, by topic id: a long name of a topic is cut.
    pub fn restorable_strays(&self) -> io::Result<Vec<(Uuid, PartitionIndex)>> {
        let mut found = Vec::new();
        for (partition, path) in self.logs_of(PartitionDirectoryKind::Stray)? {
            if let Ok(Some(topic_id)) = partition_files::read_topic_id(&path)
                && path == self.restorable_stray(&partition, topic_id)
            {
                found.push((topic_id, partition.partition));
            }
        }
        Ok(found)
    }

    /// Renames every partition directory for which `is_stray` returns true; it gets the topic id
    /// found in the directory. Directories that cannot be read or renamed are left as they are.
    /// Must run before the logs are loaded.
    pub fn rename_strays(
        &self,
        is_stray: &dyn Fn(&TopicPartition, Option<Uuid>) -> bool,
    ) -> io::Result<()> {
        for (partition, path) in self.logs_of(PartitionDirectoryKind::Current)? {
            let Ok(topic_id) = partition_files::read_topic_id(&path) else {
                continue; // Reported when the log is opened.
            };
            let restorable_as = topic_id.filter(|_| self.keeps_strays_restorable);
            if is_stray(&partition, topic_id)
                && let Err(error) = self.rename_stray_as(&partition, restorable_as)
            {
                tracing::error!(path = %path.display(), %error, "cannot rename a stray log");
            }
        }
        Ok(())
    }

    /// Renames an existing directory with the name of a partition's log.
    pub fn rename_stray(&self, partition: &TopicPartition) -> io::Result<()> {
        self.rename_stray_as(partition, None)
    }

    /// With a topic id the log can be restored, instead of an earlier stray log of the partition.
    fn rename_stray_as(
        &self,
        partition: &TopicPartition,
        topic_id: Option<Uuid>,
    ) -> io::Result<()> {
        let name = partition.new_directory_name(PartitionDirectoryKind::Stray);
        let (from, mut to) = (self.directory_of(partition), self.path().join(name));
        if if_found(disk::target_of_link(&from))?.is_none() {
            return Ok(());
        }
        let entries = disk::list(self.path())?;
        let names: Vec<_> = entries.iter().map(DirEntry::file_name).collect();
        if let Some(other) = same_but_for_case(&names, &partition.to_string()) {
            let what = format!(
                "the file system ignores case and returns {other}, the log of another topic"
            );
            return Err(io::Error::new(io::ErrorKind::AlreadyExists, what));
        }
        if let Some(topic_id) = topic_id {
            let restorable = self.restorable_stray(partition, topic_id);
            if disk::is_directory(&restorable)? {
                disk::rename(&restorable, &to)?;
            }
            to = restorable;
        }
        disk::rename(&from, &to)?;
        tracing::warn!(
            %partition, to = %to.display(),
            "renamed a log that does not belong to the current topic"
        );
        sync_directory(self.path())
    }

    fn restorable_stray(&self, partition: &TopicPartition, topic_id: Uuid) -> PathBuf {
        let name = partition.directory_name_as(PartitionDirectoryKind::Stray, topic_id.0);
        self.path().join(name)
    }
}

/// The existing name that differs from `wanted` only in case, if `wanted` itself does not exist.
/// File systems that ignore case return such a file.
fn same_but_for_case<'a>(names: &'a [OsString], wanted: &str) -> Option<&'a str> {
    let mut names = names.iter().filter_map(|name| name.to_str());
    match names.clone().any(|name| name == wanted) {
        true => None,
        false => names.find(|name| name.eq_ignore_ascii_case(wanted)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_log_that_differs_in_case_is_not_a_stray() {
        let names = ["Orders-0", "orders-1", "ORDERS-1"].map(OsString::from);
        assert_eq!(same_but_for_case(&names, "orders-0"), Some("Orders-0"));
        assert_eq!(same_but_for_case(&names, "orders-1"), None);
        assert_eq!(same_but_for_case(&names, "orders-2"), None);
    }

    #[test]
    fn only_strays_are_renamed() {
        let place = tempfile::tempdir().unwrap();
        let at = |name: &str| place.path().join(name);
        let ids = [("t-0", 1), ("t-1", 2), ("__cluster_metadata-0", 1)];
        for (name, id) in ids {
            std::fs::create_dir(at(name)).unwrap();
            partition_files::write_topic_id(&at(name), Uuid([id; 16])).unwrap();
        }
        std::fs::create_dir(at("u-0")).unwrap();
        std::fs::create_dir(at("notes")).unwrap();
        let directory = LogDirectory::open(place.path()).unwrap();
        directory
            .rename_strays(&|_, id| id == Some(Uuid([1; 16])))
            .unwrap();
        for stays in ["t-1", "__cluster_metadata-0", "u-0", "notes"] {
            assert!(at(stays).is_dir(), "{stays}");
        }
        assert!(!at("t-0").exists());
        let names = std::fs::read_dir(place.path()).unwrap();
        let strays: Vec<_> = names
            .map(|entry| entry.unwrap().file_name().into_string().unwrap())
            .filter(|name| name.starts_with("t-0.") && name.ends_with("-stray"))
            .collect();
        assert_eq!(strays.len(), 1);
        let kept = partition_files::read_topic_id(&at(&strays[0])).unwrap();
        assert_eq!(kept, Some(Uuid([1; 16])));
    }
}
