//! The two starts of a tiered log (KIP-405), and how far it is copied.
//!
//! The records from the *log start* to the *local start* are only in the remote store. Followers adopt the log start,
//! and leaders delete the remote segments below it, so neither local retention nor opening a log raises it. Remote
//! segments are found by leader epoch, so the epochs reach back to the log start. The producer snapshot at the local
//! start has the transactions that were open there.
//!
//! Must not know the store or its metadata. Invariant: `log_start <= local_start <= log_end`.

pub(crate) mod copy;
mod lost_checkpoints;
pub(crate) mod remote_part;
pub(crate) mod restart;
pub(crate) mod snapshots;

use crate::log::Log;
use crate::read::batch_walk::find_blocking;
use protocol::batch::BatchHeader;
use protocol::ids::{LeaderEpoch, Offset, Position, TimestampMs};
use std::io;

/// The local segments that have records which are not copied yet.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Untiered {
    /// Their size, with the active segment.
    pub bytes: u64,
    /// The size of the closed ones.
    pub closed_bytes: u64,
    /// The number of closed ones.
    pub closed_segments: usize,
    /// When the oldest of those was closed. For a segment of an earlier process, when it was last written.
    pub oldest: Option<TimestampMs>,
}

impl Log {
    /// Records that the store has this log up to `end`, so that local retention may delete those records. The caller
    /// must have derived it from the present epochs. No effect on a log that is not tiered.
    pub fn set_tiered_end(&mut self, end: Option<Offset>) {
        self.tiered_end = self.config.tiering.and(end).min(Some(self.log_end));
    }

    /// The offset after the last record that is known to be in the store. Unknown after a start.
    pub fn tiered_end(&self) -> Option<Offset> {
        self.tiered_end
    }

    /// The first offset that may be read from the local segments.
    pub fn local_start_offset(&self) -> Offset {
        match self.config.tiering {
            Some(_) => self.log_start.max(self.segments.first_base()),
            None => self.log_start,
        }
    }

    /// The entry for `log-start-offset-checkpoint`. As in Kafka, every tiered log has one, once its start is known.
    /// It stays after the end of tiering, so that a start after a crash finds no remote part. It also has the
    /// [recorded start](Self::recorded_start) while `leader-epoch-checkpoint` has an earlier one.
    pub fn checkpointed_start(&self) -> Option<Offset> {
        let is_listed = (self.was_tiered && !self.is_start_guessed)
            || self.log_start > self.segments.first_base()
            || (self.has_trimmed_epochs && self.config.tiering.is_none());
        is_listed.then(|| self.recorded_start())
    }

    /// The leader epochs with their first offsets, oldest first.
    pub fn epoch_starts(&self) -> impl Iterator<Item = (LeaderEpoch, Offset)> {
        self.epochs.starts()
    }

    /// The segments from the one that contains `from`.
    pub fn untiered(&self, from: Offset) -> Untiered {
        let closed = &self.segments.sealed[self.segments.floor(from.max(self.log_start))..];
        let closed_bytes = closed.iter().map(|it| u64::from(it.end.0)).sum();
        let active_bytes = if from < self.log_end {
            self.segments.active.file.end().0
        } else {
            0
        };
        Untiered {
            bytes: closed_bytes + u64::from(active_bytes),
            closed_bytes,
            closed_segments: closed.len(),
            oldest: closed.iter().find_map(|it| it.closed_at),
        }
    }

    /// How fast the log has grown in the last seconds.
    pub fn bytes_per_second(&self, now: TimestampMs) -> u64 {
        self.write_rate.bytes_per_second(now)
    }

    /// The base offset of the segment that takes the appends. No upload has begun at or after it.
    pub fn active_segment_offset(&self) -> Offset {
        self.segments.active.base_offset
    }

    /// The header of the last local batch, to compare the log with the store. Blocking, and reads all headers of a segment.
    pub fn last_batch_blocking(&self) -> io::Result<Option<BatchHeader>> {
        self.journaling.write_pending()?;
        let is_active_empty = self.segments.active.file.end() == Position::ZERO;
        let at = self
            .segments
            .sealed
            .len()
            .saturating_sub(is_active_empty.into());
        let ((file, end), mut last) = (self.segments.file_blocking(at)?, None);
        find_blocking(file, Position::ZERO..end, |batch| {
            last = batch.header;
            false
        })?;
        Ok(last)
    }

    /// Whether some records are only in the store.
    pub(crate) fn has_remote_part(&self) -> bool {
        self.log_start < self.local_start_offset()
    }
}
