//! Completes a tiered log whose checkpoints were lost or are out of date: its local epochs from the
//! batches, and its remote epochs and its start from what the caller has found in the metadata of the segments.

use crate::directory::checkpoint::EpochStart;
use crate::disk::error::if_valid;
use crate::log::Log;
use crate::read::batch_walk::find_blocking;
use protocol::ids::{LeaderEpoch, Offset, Position};
use std::io;

impl Log {
    /// Adds the epochs before the first known one, oldest first. Returns whether anything changed.
    pub fn prepend_epochs(&mut self, earlier: &[(LeaderEpoch, Offset)]) -> bool {
        let offsets = self.log_start..self.log_end;
        if let Some(staged) = self.in_flight.as_mut().and_then(|it| it.epochs.as_mut()) {
            staged.prepend(earlier, offsets.clone());
        }
        let is_changed = self.epochs.prepend(earlier, offsets);
        self.epochs_dirty |= is_changed;
        is_changed
    }

    /// Ends the doubt about the log start: the log has no remote record before `first`. Returns whether it rose.
    pub fn confirm_start(&mut self, first: Offset) -> bool {
        let by_epochs = self
            .epoch_starts()
            .next()
            .filter(|_| !self.is_start_guessed);
        self.is_start_guessed = false;
        let start = by_epochs.map_or(first, |(_, start)| start.min(first));
        self.advance_log_start(start.min(self.local_start_offset()))
    }

    /// Whether the log start had no checkpoint, or the epochs do not reach back to it. Either a file was lost, or the
    /// start is too low, as when the topic became tiered while the node was down.
    pub fn is_start_in_doubt(&self) -> bool {
        self.is_start_guessed
            || (self.has_remote_part() && self.epochs.epoch_of(self.log_start).is_none())
    }

    /// The last step of opening a tiered log whose checkpoint had `stored`. Epochs that only the batches show are
    /// written at once, since retention may delete those before the next append. Blocking.
    pub(crate) fn complete_local_epochs(&mut self, stored: &[EpochStart]) -> io::Result<()> {
        // Damage is left to `repair`.
        let earlier = if_valid(self.unlisted_local_epochs())?.unwrap_or_default();
        if self.prepend_epochs(&earlier) || self.epochs.latest() > stored.last().map(|it| it.epoch)
        {
            self.store_epochs()?;
        }
        Ok(())
    }

    /// The epochs of the batches before the first known epoch; none if a batch has an old format.
    fn unlisted_local_epochs(&self) -> io::Result<Vec<(LeaderEpoch, Offset)>> {
        let start = self.local_start_offset();
        let listed = self
            .epoch_starts()
            .next()
            .map_or(self.log_end, |(_, at)| at);
        let mut found = Vec::new();
        if listed <= start {
            return Ok(found);
        }
        self.journaling.write_pending()?;
        for at in self.segments.floor(start)..=self.segments.floor(listed) {
            let (file, end) = self.segments.file_blocking(at)?;
            let last = find_blocking(file, Position::ZERO..end, |batch| {
                let Some(header) = batch.header else {
                    found.clear();
                    return true;
                };
                match found.last() {
                    None => found.push((header.leader_epoch, start.min(header.base_offset))),
                    Some((epoch, _)) if *epoch == header.leader_epoch => {}
                    Some(_) => found.push((header.leader_epoch, header.base_offset)),
                }
                batch.last_offset >= listed
            })?;
            if last.is_some() {
                break;
            }
        }
        Ok(found)
    }
}
