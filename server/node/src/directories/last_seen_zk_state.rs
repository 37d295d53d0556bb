//! Stores in each log directory what the broker last saw in ZooKeeper. Blocking.

use std::path::Path;

use controller::zk_broker::{LastSeenZkClusterAndCounter, is_older_copy};
use controller::zookeeper::ZkRestoreDetectionCounter;
use engine::ZkBrokerChangeCountCheckpoint;
use engine::directory::LogDirectory;
use engine::log::Log;
use logging::repeated;
use protocol::ids::BrokerId;

use super::LogDirectories;

/// Returns the latest that one of the directories has seen of this cluster.
pub(super) fn read<'a>(
    directories: impl Iterator<Item = &'a Path>,
    cluster_id: &str,
) -> Option<LastSeenZkClusterAndCounter> {
    let checkpoints = directories.filter_map(|path| {
        ZkBrokerChangeCountCheckpoint::read(path).unwrap_or_else(|error| {
            let file = path.join(ZkBrokerChangeCountCheckpoint::FILE);
            tracing::warn!(file = %file.display(), %error, "ignoring a file that cannot be read");
            None
        })
    });
    let own = checkpoints.filter(|checkpoint| checkpoint.cluster_id == cluster_id);
    let latest = own.max_by_key(|checkpoint| checkpoint.change_count)?;
    Some(LastSeenZkClusterAndCounter {
        cluster_id: latest.cluster_id,
        broker: latest.broker,
        count: ZkRestoreDetectionCounter(latest.change_count),
    })
}

impl LogDirectories {
    /// The number of directories, including those that have failed.
    pub fn count(&self) -> usize {
        self.all.len()
    }

    /// Whether each directory is older than this broker left it, given its stored count in ZooKeeper.
    pub fn older_copies(
        &self,
        cluster_id: &str,
        broker: BrokerId,
        stored: Option<ZkRestoreDetectionCounter>,
    ) -> Vec<bool> {
        let is_older = |directory: &LogDirectory| {
            // The start has reported a file that cannot be read.
            let found = ZkBrokerChangeCountCheckpoint::read(directory.path())
                .ok()
                .flatten();
            let own = found.filter(|it| it.cluster_id == cluster_id && it.broker == broker);
            is_older_copy(own.map(|it| it.change_count), stored.map(|it| it.0))
        };
        self.all.iter().map(is_older).collect()
    }

    /// Whether a log is in one of the directories that [`LogDirectories::older_copies`] has found.
    pub fn is_in_older_copy(&self, log: &Log, older_copies: &[bool]) -> bool {
        self.index_holding(log).is_some_and(|n| older_copies[n])
    }

    /// Whether only Kafka, or a version without change counts, has used the directories.
    pub(super) fn have_no_count(&self) -> bool {
        let mut paths = self.all.iter().map(LogDirectory::path);
        paths.all(|path| matches!(ZkBrokerChangeCountCheckpoint::read(path), Ok(None)))
    }

    /// Writes to the directory with this index, unless it has failed. Returns false after an error, which is logged.
    pub fn write_last_seen(&self, directory: usize, seen: &LastSeenZkClusterAndCounter) -> bool {
        if !self.is_usable(directory) {
            return true;
        }
        let directory = &self.all[directory];
        let written = directory.write_zookeeper_checkpoint(&ZkBrokerChangeCountCheckpoint {
            cluster_id: seen.cluster_id.clone(),
            broker: seen.broker,
            change_count: seen.count.0,
        });
        let file = directory.path().join(ZkBrokerChangeCountCheckpoint::FILE);
        if let Err(error) = &written
            && let Some(more) = repeated::due(file.display().to_string())
        {
            tracing::warn!(
                file = %file.display(),
                %error,
                "could not write a checkpoint; retrying after the next change of metadata{more}"
            );
        }
        written.is_ok()
    }
}
