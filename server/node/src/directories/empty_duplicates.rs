//! Removes the empty logs that a KRaft broker has created while a directory was not in `log.dirs`, when that
//! directory is back. Two logs of a partition would otherwise end the start.
//!
//! All functions block on the disk. They are called at startup, before the logs are loaded.

use std::collections::BTreeMap;

use engine::TopicPartition;
use engine::directory::LogDirectory;
use protocol::ids::Uuid;

use super::{LogDirectories, LogDirectoriesError, at};

impl LogDirectories {
    /// Of the logs with the same partition and topic id, removes those without a record. If all are empty, one stays.
    pub fn remove_empty_duplicates(&self) -> Result<(), LogDirectoriesError> {
        // A directory that cannot be read is handled when its logs are loaded.
        let names = self.all.iter().filter_map(|it| it.partitions().ok());
        let mut names: Vec<_> = names.flatten().collect();
        names.sort();
        if !names.windows(2).any(|pair| pair[0] == pair[1]) {
            return Ok(());
        }
        let mut found: BTreeMap<(TopicPartition, [u8; 16]), Vec<&LogDirectory>> = BTreeMap::new();
        for directory in &self.all {
            for log in directory.survey().unwrap_or_default() {
                if let Some(Uuid(topic_id)) = log.topic_id {
                    found
                        .entry((log.partition, topic_id))
                        .or_default()
                        .push(directory);
                }
            }
        }
        for ((partition, _), holders) in found.iter().filter(|(_, it)| it.len() > 1) {
            let is_empty = |it: &&LogDirectory| it.has_empty_log(partition).unwrap_or(false);
            let (empty, others): (Vec<_>, Vec<_>) = holders.iter().copied().partition(is_empty);
            let kept = others.first().unwrap_or(&holders[0]).path();
            for directory in empty.into_iter().filter(|it| it.path() != kept) {
                let removed = directory.remove_closed_log(partition);
                removed.map_err(at(directory.path()))?;
                tracing::warn!(
                    %partition,
                    removed_in = %directory.path().display(),
                    kept_in = %kept.display(),
                    "a partition had two logs: removed the one without records"
                );
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use std::fs;
    use std::sync::Arc;

    use config::ServerConfig;
    use protocol::ids::PartitionIndex;

    use super::*;
    use crate::clock;
    use crate::directories::KraftLogDirOpener;

    const FIRST_SEGMENT: &str = "00000000000000000000.log";

    #[test]
    fn only_a_log_without_records_gives_way_to_one_of_its_topic() {
        let (empty, used) = ((1, FIRST_SEGMENT, ""), (1, FIRST_SEGMENT, "records"));
        let (expired, of_other_topic) = ((1, "00000000000000000007.log", ""), (2, used.1, used.2));
        for (logs, expected) in [
            ([empty, used], [false, true]),
            ([used, empty], [true, false]),
            ([empty, empty], [true, false]),
            ([empty, expired], [false, true]),
            ([expired, used], [true, true]),
            ([used, used], [true, true]),
            ([empty, of_other_topic], [true, true]),
        ] {
            let place = tempfile::tempdir().unwrap();
            let paths = ["a", "b"].map(|name| place.path().join(name));
            for path in &paths {
                fs::create_dir(path).unwrap();
                let identity = "version=1\nnode.id=1\ncluster.id=c\n";
                fs::write(path.join("meta.properties"), identity).unwrap();
            }
            let both = format!("{},{}", paths[0].display(), paths[1].display());
            let config = ServerConfig::local([("node.id", "1"), ("log.dirs", both.as_str())]);
            let directories = KraftLogDirOpener::begin(&config.unwrap()).unwrap().finish();
            let partition = TopicPartition::new("t", PartitionIndex(0));
            for (directory, (id, segment, content)) in directories.all.iter().zip(logs) {
                let (id, now) = (Uuid([id; 16]), clock::now_ms());
                let log = directory.create_log(&partition, id, Arc::default(), now);
                log.unwrap().close().unwrap();
                fs::write(directory.path().join("t-0").join(segment), content).unwrap();
            }
            directories.remove_empty_duplicates().unwrap();
            assert_eq!(
                paths.map(|it| it.join("t-0").exists()),
                expected,
                "{logs:?}"
            );
        }
    }
}
