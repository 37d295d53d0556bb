//! How far the checkpoints of a log directory show that a log had come.
//!
//! Blocking. Their entries have no topic id. After a crash they may be those of a deleted log with the same name, so they
//! count only if they are newer than the log. The node may have collected them before the deletion and written them
//! after the creation, so they also do not count while the deleted log's directory exists.

use super::power_loss;
use crate::directory::contents::partition_names;
use crate::directory::{HIGH_WATERMARKS, RECOVERY_POINTS, partition_files};
use crate::segment::sealed::modified;
use crate::{PartitionDirectoryKind, TopicPartition};
use protocol::ids::{Offset, TimestampMs};
use std::collections::HashSet;
use std::io;
use std::path::Path;

/// What is known of a log's end before the log is read.
#[derive(Clone, Copy, Debug)]
pub(crate) struct CheckpointedEnd {
    pub(crate) recovery_point: Offset,
    pub(crate) high_watermark: Offset,
    /// What followed the recovery point may be gone without any damage.
    pub(crate) may_have_lost_power: bool,
}

/// What a log directory shows of the crash of its last user.
#[derive(Debug)]
pub(crate) struct Crash {
    recovery_points_at: Option<TimestampMs>,
    high_watermarks_at: Option<TimestampMs>,
    deleted: HashSet<TopicPartition>,
    may_have_lost_power: bool,
}

impl Crash {
    pub(crate) fn of(log_dir: &Path) -> io::Result<Self> {
        let logs = partition_names(log_dir)?;
        let deleted = logs.filter(|(_, kind)| *kind == PartitionDirectoryKind::Deleted);
        Ok(Self {
            recovery_points_at: modified(&log_dir.join(RECOVERY_POINTS)).ok(),
            high_watermarks_at: modified(&log_dir.join(HIGH_WATERMARKS)).ok(),
            deleted: deleted.map(|(partition, _)| partition).collect(),
            may_have_lost_power: power_loss::is_possible(log_dir),
        })
    }
}

impl CheckpointedEnd {
    /// What is left of the entries after a crash, for the log of `partition` in the directory `log`.
    pub(crate) fn after(self, crash: &Crash, partition: &TopicPartition, log: &Path) -> Self {
        let created = modified(&log.join(partition_files::METADATA)).ok();
        let created = created.filter(|_| !crash.deleted.contains(partition));
        let if_own = |offset, written_at| match created.is_some() && created < written_at {
            true => offset,
            false => Offset::ZERO,
        };
        Self {
            recovery_point: if_own(self.recovery_point, crash.recovery_points_at),
            high_watermark: if_own(self.high_watermark, crash.high_watermarks_at),
            may_have_lost_power: crash.may_have_lost_power,
        }
    }
}
