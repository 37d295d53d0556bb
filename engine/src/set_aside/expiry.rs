//! Removes a file that was set aside when the topic would have deleted a segment with its records: when the log start has
//! passed its last offset, or its newest record is older than `retention.ms`.
//!
//! Compaction never sees these files, so they would keep the values of deleted keys for ever. Those of a compacted topic
//! therefore go after a fixed time.

use super::{DIRECTORY, SetAsideFile, list};
use crate::config::LogConfig;
use crate::directory::health::LogDirectoryHealth;
use crate::directory::partition_name::TopicPartition;
use crate::disk::atomic_file;
use crate::disk::error::if_found;
use crate::log::Log;
use crate::verify::Reader;
use protocol::ids::{Offset, TimestampMs};
use std::io;
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::Arc;

/// The default of `segment.ms`: for this long a deleted value can also stay in an active segment.
const COMPACTED_MS_MAX: i64 = 7 * 24 * 3_600_000;

/// A planned check of the files of one partition.
#[derive(Debug)]
#[must_use = "a check must be run"]
pub struct PlannedExpiry {
    partition: TopicPartition,
    directory: PathBuf,
    config: Arc<LogConfig>,
    log_start: Offset,
    health: Arc<LogDirectoryHealth>,
}

/// How far the intact batches of a file reach.
#[derive(Clone, Copy, Debug)]
pub(super) struct Extent {
    end: Offset,
    /// `None` if no record has a timestamp.
    newest: Option<TimestampMs>,
}

impl Extent {
    fn of(file: &SetAsideFile) -> io::Result<Self> {
        let segment = file.segment();
        let mut reader = Reader::new(&segment)?;
        let mut extent = Self {
            end: Offset(file.first.0.saturating_add(1)),
            newest: None,
        };
        while let Some(batch) = reader.next_batch(&mut drop)? {
            let timestamp = Some(batch.header.max_timestamp).filter(|it| it.0 >= 0);
            (extent.end, extent.newest) = (batch.offsets().end, extent.newest.max(timestamp));
        }
        Ok(extent)
    }
}

/// The newest timestamp of what was set aside from these offsets of the log in this directory. The empty batch that takes their
/// place gets it. Otherwise retention would move the log start past them early, and so remove the files.
pub(crate) fn newest_timestamp(
    log: &Path,
    offsets: &Range<Offset>,
) -> io::Result<Option<TimestampMs>> {
    let mut newest = None;
    for file in list(&log.join(DIRECTORY))? {
        if offsets.contains(&file.first) {
            newest = newest.max(Extent::of(&file)?.newest);
        }
    }
    Ok(newest)
}

impl Log {
    /// Plans a check of the records that were set aside; `None` if there are none.
    pub fn check_set_aside(&self) -> Option<PlannedExpiry> {
        let has_files = self.health.set_aside.has(&self.topic_partition);
        (has_files && !self.is_offline()).then(|| PlannedExpiry {
            partition: self.topic_partition.clone(),
            directory: self.directory.join(DIRECTORY),
            config: self.config.clone(),
            log_start: self.log_start,
            health: self.health.clone(),
        })
    }
}

impl PlannedExpiry {
    /// Removes the expired files. The first check of a file reads all of it.
    pub fn run_blocking(self, now: TimestampMs) -> io::Result<()> {
        for file in list(&self.directory)? {
            let Some(why) = if_found(self.why_expired(&file, now))?.flatten() else {
                continue;
            };
            atomic_file::remove(&file.path)?;
            tracing::info!(partition = %self.partition, file = %file.path.display(), why, "removed records that were set aside");
            self.health.set_aside.add(self.partition.clone());
        }
        Ok(())
    }

    fn why_expired(
        &self,
        file: &SetAsideFile,
        now: TimestampMs,
    ) -> io::Result<Option<&'static str>> {
        let (config, age_ms) = (&self.config, |it: TimestampMs| now.0.saturating_sub(it.0));
        if config.cleanup.compact
            && age_ms(file.cut_at) > COMPACTED_MS_MAX.min(config.compaction_lag_ms_max)
        {
            return Ok(Some(
                "the topic is compacted, and their keys may have been deleted",
            ));
        }
        let extent = self.extent_of(file)?;
        if extent.end <= self.log_start {
            return Ok(Some("they are before the log start offset"));
        }
        let retention_ms = config.retention_ms_max.filter(|_| config.cleanup.delete);
        let is_old =
            retention_ms.is_some_and(|ms| age_ms(extent.newest.unwrap_or(file.cut_at)) > ms);
        Ok(is_old.then_some("they are older than retention.ms"))
    }

    fn extent_of(&self, file: &SetAsideFile) -> io::Result<Extent> {
        if let Some(known) = self.health.set_aside.lock().extents.get(&file.path) {
            return Ok(*known);
        }
        let extent = Extent::of(file)?;
        let mut known = self.health.set_aside.lock();
        known.extents.insert(file.path.clone(), extent);
        Ok(extent)
    }
}
