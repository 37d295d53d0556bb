//! Compaction keeps only the newest record of each key (`cleanup.policy=compact`). Records keep
//! their offsets. The rules are those of Kafka 3.9's log cleaner.
//!
//! Step by step: `dirty_range` finds what needs compaction; `key_map` holds the newest offset of every
//! key in the dirty part; `group_segments` selects the segments that are merged; `filter_records`
//! decides which records of a batch stay, with `transactions`, and `old_format` does so for messages of
//! formats 0 and 1; `rewrite` writes them to new files beside the segments; `swap` replaces the
//! segments; `batch_list` notes what was kept. `run` calls these steps, `throttle` limits their speed.
//!
//! Records are read and written on the cleaner's threads, from immutable segments; the log itself
//! is only used to plan, to replace a group and to finish. Reads in progress continue on the old
//! files. Invariant: after a crash at any moment, the next start finds either the old segments or
//! their replacement.

pub(crate) mod batch_list;
mod dirty_range;
mod filter_records;
mod group_segments;
mod key_map;
mod old_format;
mod rewrite;
mod run;
mod swap;
mod throttle;
mod transactions;

use crate::append::write::is_transient;
use crate::log::Log;
use protocol::ids::Offset;
use std::error::Error;
use std::io;

#[cfg(test)]
pub(crate) use key_map::SLOT_BYTES as KEY_BYTES;

pub use dirty_range::{CleanableRange, PlannedCompactionDirtyRangeCheck};
pub use run::{
    CleanedSegmentGroup, CompactionResources, CompactionStats, CompactionStepResult,
    LogCompactionRun,
};
pub use swap::{CompletedCleanedSegmentSwap, PlannedCleanedSegmentSwap};
pub use throttle::{CompactionStopSignal, CompactionThrottler};

/// The consequence of a failed compaction.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CompactionFailureRetryability {
    /// Space, files or memory ran out. The compaction can be repeated later.
    Shortage,
    /// The log is not compacted until the next start.
    Uncleanable,
}

impl Log {
    /// The end of the compacted part; `None` if it never was.
    pub fn cleaned_to(&self) -> Option<Offset> {
        self.cleaned_to
    }

    /// Sets the end of the compacted part: from the cleaner checkpoint at start-up, or for a copy from its log.
    pub fn set_cleaned_to(&mut self, offset: Option<Offset>) {
        self.cleaned_to = offset;
    }

    /// Records a finished compaction.
    pub fn finish_compaction(&mut self, cleaned: &CompactionStats) {
        self.cleaned_to = Some(cleaned.end.min(self.log_end));
        tracing::info!(
            partition = %self.topic_partition, end = %cleaned.end, keys = cleaned.keys,
            read_bytes = cleaned.read_bytes, kept_bytes = cleaned.kept_bytes, "compacted a log"
        );
    }

    /// Whether compaction has failed, and is disabled for this log until the next start.
    pub fn is_uncleanable(&self) -> bool {
        self.is_uncleanable
    }

    /// Decides whether a compaction that failed with `error` can be repeated. If not, it disables
    /// compaction of this log until the next start.
    pub fn fail_compaction(&mut self, error: &io::Error) -> CompactionFailureRetryability {
        let partition = &self.topic_partition;
        if is_transient(error) {
            tracing::warn!(%partition, %error, "compaction failed; retrying later");
            return CompactionFailureRetryability::Shortage;
        }
        tracing::error!(
            %partition, %error,
            "compaction failed; this log will not be compacted until the next start"
        );
        self.is_uncleanable = true;
        CompactionFailureRetryability::Uncleanable
    }
}

/// The error of a segment whose content cannot be decoded.
fn damaged(error: impl Into<Box<dyn Error + Send + Sync>>) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, error)
}
