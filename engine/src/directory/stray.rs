//! Renames stray partition directories: those of topics that were deleted while the directory was
//! unavailable, or deleted and created again since.
//!
//! Blocking. The new name is Kafka's (`<topic>-<partition>.<32 hex>-stray`). Stray directories are
//! never removed: only an operator can decide that their records are not needed.

use crate::directory::partition_name::{PartitionDirectoryKind, TopicPartition};
use crate::directory::scan_partitions::partition_of;
use crate::directory::{LogDirectory, partition_files};
use crate::disk;
use crate::disk::atomic_file::sync_directory;
use protocol::ids::Uuid;
use std::ffi::OsString;
use std::fs::DirEntry;
use std::io;

impl LogDirectory {
    /// Renames every partition directory for which `is_stray` returns true; it gets the topic id
    /// found in the directory. Directories that cannot be read or renamed are left as they are.
    /// Must run before the logs are loaded.
    pub fn rename_strays(
        &self,
        is_stray: &dyn Fn(&TopicPartition, Option<Uuid>) -> bool,
    ) -> io::Result<()> {
        for entry in disk::list(self.path())? {
            let Some(partition) = partition_of(&entry, PartitionDirectoryKind::Current)? else {
                continue;
            };
            let Ok(topic_id) = partition_files::read_topic_id(&entry.path()) else {
                continue; // Reported when the log is opened.
            };
            if is_stray(&partition, topic_id)
                && let Err(error) = self.rename_stray(&partition)
            {
                let path = entry.path();
                tracing::error!(path = %path.display(), %error, "cannot rename a stray log");
            }
        }
        Ok(())
    }

    /// Renames an existing directory with the name of a partition's log.
    pub fn rename_stray(&self, partition: &TopicPartition) -> io::Result<()> {
        let name = partition.new_directory_name(PartitionDirectoryKind::Stray);
        let (from, to) = (self.directory_of(partition), self.path().join(name));
        match disk::target_of_link(&from) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(()),
            found => drop(found?),
        }
        let entries = disk::list(self.path())?;
        let names: Vec<_> = entries.iter().map(DirEntry::file_name).collect();
        if let Some(other) = same_but_for_case(&names, &partition.to_string()) {
            let what = format!(
                "the file system ignores case and returns {other}, the log of another topic"
            );
            return Err(io::Error::new(io::ErrorKind::AlreadyExists, what));
        }
        disk::rename(&from, &to)?;
        tracing::warn!(
            %partition, to = %to.display(),
            "renamed a log that does not belong to the current topic"
        );
        sync_directory(self.path())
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
