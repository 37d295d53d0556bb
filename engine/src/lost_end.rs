//! A log that is shorter than it was. Its only copy must not give out an offset twice.
//!
//! Blocking. A replay of journals, the recovery (`open/find_lost_end`) or `missing_logs` notes the loss in the file `chiplog.lost`.
//! `power_loss` tells an ordinary loss of unsynced writes from damage, and `checkpoints` says how far a log had come.
//! The node then decides, since only it knows the replicas: one of several fetches its records again, and the only one
//! continues after the highest offset that it had. If that is unknown, it is not opened until a `repair` removes the file.
//!
//! Invariant: the file is durable before the evidence of the loss is removed, and stays until the log has passed its offset.

pub(crate) mod checkpoints;
mod missing_logs;
pub(crate) mod power_loss;

use crate::append::{AppendOrigin, AppendRequest};
use crate::disk::atomic_file::{self, Properties};
use crate::log::Log;
use crate::open::error::LogOpenError;
use crate::set_aside;
use crate::verify::{Offsets, layout};
use protocol::batch::{BatchBuilder, BatchOptions};
use protocol::ids::{LeaderEpoch, Offset, TimestampMs};
use std::io;
use std::path::{Path, PathBuf};

/// The name of the file in a partition's directory.
pub(crate) const FILE: &str = "chiplog.lost";

/// What is known of the end that a log had.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct LostEnd {
    /// The log had at least reached this offset.
    pub(crate) reached: Offset,
    pub(crate) extent: Extent,
}

/// Whether a log may have gone beyond [`LostEnd::reached`]. Of two findings the later variant applies.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Extent {
    /// It may, but a power loss explains that, and nothing promised that these records would survive one.
    Unsynced,
    /// It has not.
    Known,
    /// It may.
    Unknown,
}

impl Extent {
    const fn name(self) -> &'static str {
        match self {
            Self::Unsynced => "unsynced",
            Self::Known => "known",
            Self::Unknown => "unknown",
        }
    }
}

impl LostEnd {
    /// Of a log whose last writes are gone without a trace.
    pub(crate) const UNKNOWN: Self = Self {
        reached: Offset::ZERO,
        extent: Extent::Unknown,
    };

    /// Of a log that has lost its last writes to the log directory `written_in`, although a crash keeps them.
    pub(crate) fn of_unsynced_writes(written_in: &Path, reached: Offset) -> Self {
        let extent = match power_loss::is_possible(written_in) {
            true => Extent::Unsynced,
            false => Extent::Unknown,
        };
        Self { reached, extent }
    }

    /// The loss that is noted in a partition's directory. A damaged file still shows that there was one.
    pub(crate) fn read(log: &Path) -> io::Result<Option<Self>> {
        let parse = |values: Properties| {
            let name: String = values.get("extent")?;
            let mut extents = [Extent::Unsynced, Extent::Known, Extent::Unknown].into_iter();
            Some(Self {
                reached: Offset(values.get("reached").filter(|it| *it >= 0)?),
                extent: extents.find(|it| it.name() == name)?,
            })
        };
        let values = Properties::read(&log.join(FILE))?;
        Ok(values.map(|it| parse(it).unwrap_or(Self::UNKNOWN)))
    }

    /// Adds this loss durably to what is noted in a partition's directory, and returns the sum.
    pub(crate) fn note(self, log: &Path) -> io::Result<Self> {
        let earlier = Self::read(log)?.unwrap_or(self);
        let (reached, extent) = (
            self.reached.max(earlier.reached),
            self.extent.max(earlier.extent),
        );
        let text = format!("version=1\nreached={reached}\nextent={}\n", extent.name());
        atomic_file::replace(&log.join(FILE), text.as_bytes())?;
        Ok(Self { reached, extent })
    }

    /// Whether a log that ends at `end` may still give out an offset twice.
    pub(crate) fn applies_to(self, end: Offset) -> bool {
        self.reached > end || self.extent == Extent::Unknown
    }
}

/// The partitions of a log directory in which a loss is noted.
pub fn partitions_in(log_dir: &Path) -> io::Result<Vec<PathBuf>> {
    let mut found = Vec::new();
    for log in layout::partitions_in(log_dir)? {
        found.extend(LostEnd::read(&log)?.map(|_| log));
    }
    Ok(found)
}

impl Log {
    /// The offset that the log had reached, if it has lost its end and has not skipped those offsets yet.
    pub fn lost_end(&self) -> Option<Offset> {
        self.lost_end.map(|it| it.reached)
    }

    /// The offset at which the log is known to have ended, if it was opened shorter and left that loss to other replicas.
    pub fn former_end(&self) -> Option<Offset> {
        self.former_end
    }

    /// For a log that was just opened, and gets what it has lost from other replicas.
    pub fn leave_loss_to_replicas(&mut self) -> Result<(), LogOpenError> {
        let known = self.lost_end.filter(|it| it.extent == Extent::Known);
        self.former_end = known.map(|it| it.reached);
        match self.lost_end.take() {
            Some(_) => atomic_file::remove(&self.directory.join(FILE))
                .map_err(LogOpenError::at(&self.directory)),
            None => Ok(()),
        }
    }

    /// For a log that was just opened, and has no other replica. Closes it if the operator has to accept a loss first.
    ///
    /// On a node with tiered storage it keeps its [`Log::lost_end`] until it was compared with the store, which may have the records.
    pub fn continue_as_only_copy(mut self, now: TimestampMs) -> Result<Self, LogOpenError> {
        let path = self.directory.to_path_buf();
        if let Some(doubt) = self.doubt() {
            self.close().map_err(LogOpenError::at(&path))?;
            return Err(LogOpenError::LostEnd { path, doubt });
        }
        if self.config.tiering.is_none() && !self.config.has_store {
            (self.skip_lost_offsets(now)).map_err(LogOpenError::at(&path))?;
        }
        Ok(self)
    }

    /// Continues at the [`Log::lost_end`], if there is one. An empty batch, such as compaction leaves, covers the offsets
    /// before it. So consumers and followers pass them, and the log has no gap that a recovery would take for damage.
    ///
    /// # Panics
    /// If a write or a flush is in flight.
    pub fn skip_lost_offsets(&mut self, now: TimestampMs) -> io::Result<()> {
        let Some(reached) = self.lost_end() else {
            return Ok(());
        };
        self.skip_to(reached, self.latest_epoch().unwrap_or(LeaderEpoch(0)), now)?;
        atomic_file::remove(&self.directory.join(FILE))?;
        self.lost_end = None;
        Ok(())
    }

    /// The same for any offset that the log had `reached`. The empty batch gets `leader_epoch`.
    ///
    /// # Panics
    /// If a write or a flush is in flight.
    pub fn skip_to(
        &mut self,
        reached: Offset,
        leader_epoch: LeaderEpoch,
        now: TimestampMs,
    ) -> io::Result<()> {
        let lost = self.log_end..reached;
        while self.log_end < lost.end {
            let mut empty = BatchBuilder::new(BatchOptions {
                base_offset: self.log_end,
                leader_epoch,
                log_append_time: set_aside::newest_timestamp(&self.directory, &lost)?,
                ..BatchOptions::default()
            });
            empty.extend_to(lost.end.min(self.log_end + i64::from(i32::MAX)) - 1);
            let append = AppendRequest {
                token: 0,
                batches: empty.finish().into(),
                leader_epoch,
                origin: AppendOrigin::Leader,
            };
            self.append_now(append, now).map_err(io::Error::other)?;
            self.flush_blocking().map_err(io::Error::other)?;
        }
        if !lost.is_empty() {
            self.report_skipped(Offsets(&lost));
        }
        Ok(())
    }

    /// Why the log cannot continue by itself.
    fn doubt(&self) -> Option<String> {
        let (LostEnd { reached, extent }, end) = (self.lost_end?, self.log_end);
        let lost = end..reached;
        // More offsets than one batch spans rather come from a damaged checkpoint.
        if extent == Extent::Unknown || reached - end > i64::from(i32::MAX) {
            return Some(format!(
                "may have lost records from offset {end} on, and no file shows its highest offset"
            ));
        }
        // The producer's next marker would end the transaction, and could commit records that were aborted.
        let first = self.first_open_transaction();
        let first = first.filter(|_| extent == Extent::Known)?;
        Some(format!(
            "has lost {}, which may have ended the transaction that is open from offset {first} on",
            Offsets(&lost)
        ))
    }

    fn first_open_transaction(&self) -> Option<Offset> {
        let producers = self.active_producers();
        producers.filter_map(|it| it.transaction_start).min()
    }

    fn report_skipped(&self, lost: Offsets<'_>) {
        let partition = &self.topic_partition;
        let which = self.lost_end.map_or("longest available", |_| "only");
        tracing::error!(
            %partition,
            "the {which} copy of this log has lost {lost}; it continues at offset {}",
            lost.0.end
        );
        if let Some(first) = self.first_open_transaction() {
            tracing::warn!(
                %partition, %first,
                "a transaction is open, and its marker may be lost; see `chiplog transactions find-hanging`"
            );
        }
    }
}
