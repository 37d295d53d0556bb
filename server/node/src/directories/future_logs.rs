//! Future logs (KIP-113): the copies of logs that are being moved to another directory.
//!
//! At startup a copy beside its log continues to be filled. If the log is missing, the copy becomes
//! the log, provided that the metadata names its directory or the log was just deleted by the move.
//! Other copies without a log may be incomplete and are renamed to `-stray`. While a directory is
//! missing it may contain the log, and the copy is left unchanged.

use std::collections::{BTreeMap, HashSet};
use std::io;
use std::sync::Arc;

use engine::config::LogConfig;
use engine::directory::PartitionCheckpoint;
use engine::log::Log;
use engine::{FutureLogOnDisk, LogOpenError, PartitionDirectoryKind, TopicPartition};
use protocol::ids::Uuid;

use super::{LogDirectories, PartitionCheckpointOffsets};
use crate::clock;

/// The limit of requested directories for partitions that do not exist yet.
const REQUESTED_MAX: usize = 10_000;

/// Copies that continue to be filled, with the indexes of their directories.
pub type ResumableFutureLogs = Vec<(usize, FutureLogOnDisk)>;

impl LogDirectories {
    /// Creates the copy of a log in the directory with the id `to`.
    pub fn create_future(
        &self,
        partition: &TopicPartition,
        topic_id: Uuid,
        to: Uuid,
        config: Arc<LogConfig>,
    ) -> Result<Log, LogOpenError> {
        let n = self.index_of_own(to);
        let now = clock::now_ms();
        let copy = self.all[n].create_future(partition, topic_id, config, now)?;
        self.loads()[n] += 1;
        Ok(copy)
    }

    /// Writes the checkpoint of a copy in its directory, before the copy replaces the log.
    pub fn write_checkpoint_of(&self, copy: &PartitionCheckpointOffsets) -> io::Result<()> {
        let n = self.index_of_own(copy.directory);
        let checkpoint = PartitionCheckpoint {
            recovery_point: Some(copy.recovery_point),
            log_start: copy.log_start,
            high_watermark: Some(copy.high_watermark),
            cleaned_to: copy.cleaned_to,
        };
        self.all[n].write_checkpoint_of(&copy.partition, checkpoint)
    }

    /// Whether a configured directory is unusable.
    pub fn is_one_unavailable(&self) -> bool {
        self.incomplete || self.failed_count() > 0
    }

    /// Requests that a partition which does not exist yet is created in the directory with the id
    /// `to`.
    pub fn request_directory(&self, partition: TopicPartition, to: Uuid) {
        let mut requested = self.requested.lock().expect("lock poisoned");
        if requested.len() < REQUESTED_MAX || requested.contains_key(&partition) {
            requested.insert(partition, to);
        }
    }

    /// Removes the request for a partition's directory and returns its index, if the directory is
    /// usable.
    pub(super) fn take_requested(&self, partition: &TopicPartition) -> Option<usize> {
        let mut requested = self.requested.lock().expect("lock poisoned");
        let n = self.index_of(requested.remove(partition)?)?;
        self.is_usable(n).then_some(n)
    }

    /// Decides about the copies found at startup, before any log is loaded. `recorded` returns the
    /// directory of a replica in the metadata. Returns the copies that continue to be filled.
    pub fn resolve_futures(
        &self,
        is_stray: &dyn Fn(&TopicPartition, Option<Uuid>) -> bool,
        recorded: &dyn Fn(&TopicPartition) -> Option<Uuid>,
    ) -> ResumableFutureLogs {
        let mut by_partition: BTreeMap<TopicPartition, ResumableFutureLogs> = BTreeMap::new();
        for (n, directory) in self.all.iter().enumerate() {
            let found = directory.future_logs().unwrap_or_else(|error| {
                tracing::error!(
                    directory = %directory.path().display(),
                    %error,
                    "could not find the copies of logs that were being moved"
                );
                Vec::new()
            });
            for copy in found {
                if is_stray(&copy.partition, copy.topic_id) {
                    self.rename(n, &copy, PartitionDirectoryKind::Stray);
                    continue;
                }
                let copies = by_partition.entry(copy.partition.clone()).or_default();
                copies.push((n, copy));
            }
        }
        if by_partition.is_empty() {
            return Vec::new();
        }
        let mut is_complete = !self.is_one_unavailable();
        let mut logs = HashSet::new();
        for directory in &self.all {
            let renamed = directory.rename_strays(is_stray);
            let here = renamed.and_then(|()| directory.partitions());
            is_complete &= here.is_ok();
            logs.extend(here.unwrap_or_default());
        }
        let mut kept = Vec::new();
        for (partition, mut copies) in by_partition {
            let recorded = recorded(&partition);
            let is_recorded = |n: usize| recorded == Some(self.ids[n]);
            let chosen = copies.iter().position(|(n, _)| is_recorded(*n));
            let (n, chosen) = copies.swap_remove(chosen.unwrap_or(0));
            let others = if logs.contains(&partition) {
                kept.push((n, chosen));
                PartitionDirectoryKind::Deleted
            } else if is_complete {
                let kind = match is_recorded(n) || self.was_deleted(&partition) {
                    true => PartitionDirectoryKind::Current,
                    false => PartitionDirectoryKind::Stray,
                };
                self.rename(n, &chosen, kind);
                PartitionDirectoryKind::Stray
            } else {
                continue;
            };
            for (n, copy) in &copies {
                self.rename(*n, copy, others);
            }
        }
        kept
    }

    /// Opens copies that continue to be filled. One that cannot be opened is deleted: its log is
    /// complete.
    pub fn open_futures(
        &self,
        found: ResumableFutureLogs,
        config: &dyn Fn(&str) -> Arc<LogConfig>,
    ) -> Vec<(Log, Uuid)> {
        let mut opened = Vec::new();
        for (n, copy) in found {
            let of_topic = config(&copy.partition.topic);
            match self.all[n].open_future(&copy, of_topic, clock::now_ms()) {
                Ok(log) => {
                    self.loads()[n] += 1;
                    opened.push((log, self.ids[n]));
                }
                Err(error) => {
                    tracing::error!(
                        copy = %copy.path.display(),
                        %error,
                        "could not open the copy of a log; the move to its directory is cancelled"
                    );
                    self.rename(n, &copy, PartitionDirectoryKind::Deleted);
                }
            }
        }
        opened
    }

    fn was_deleted(&self, partition: &TopicPartition) -> bool {
        let mut all = self.all.iter();
        all.any(|directory| directory.has_deleted(partition).unwrap_or(false))
    }

    fn rename(&self, n: usize, copy: &FutureLogOnDisk, kind: PartitionDirectoryKind) {
        if let Err(error) = self.all[n].rename_future(copy, kind) {
            tracing::error!(
                copy = %copy.path.display(),
                ?kind,
                %error,
                "could not rename the copy of a log; retrying at the next start"
            );
        }
    }
}
