//! The last step of an append: updates the log after a write and returns the result of each append.

use crate::append::in_flight::InFlightWrite;
use crate::append::index_writes::IndexWrites;
use crate::append::roll::PlannedSegmentRoll;
use crate::append::write::{LogWriteFailure, LogWriteResult};
use crate::append::{AppendError, AppendRequest, LogAppendInfo};
use crate::index::mapped::MappedIndex;
use crate::journal::Kind;
use crate::log::Log;
use crate::segment::active::ActiveSegment;
use crate::segment::sealed::SealedSegment;
use protocol::ids::{Position, TimestampMs};
use ring::file::File;
use std::sync::Arc;

/// An append's token and its result.
pub type CompletedAppend = (u64, Result<LogAppendInfo, AppendError>);

impl Log {
    /// Takes back a write that ran. Adds to `done` the token and the result of each append that was
    /// part of it, in queue order. If the write failed, the log is unchanged; if the state of its
    /// file is unknown, the log goes offline. Returns the number of appended bytes.
    ///
    /// # Panics
    /// If no write was in flight.
    pub fn finish_write(
        &mut self,
        written: LogWriteResult,
        done: &mut Vec<CompletedAppend>,
    ) -> u64 {
        let mut in_flight = self.in_flight.take().expect("a write was in flight");
        assert_eq!(
            in_flight.first_offset, self.log_end,
            "only writes move the log end"
        );
        if let Some(found) = written.found {
            self.finish_search(found, done);
        }
        if in_flight.journal.is_none() {
            self.update_attachment(written.attached, in_flight.now);
        }
        if let Some((roll, file)) = written.rolled {
            self.finish_roll(*roll, file, &in_flight);
        }
        if let Some(entries) = written.entries {
            self.finish_entries(&entries);
        }
        let bytes = written.outcome.as_ref().map_or(0, |()| in_flight.bytes());
        match written.outcome {
            Ok(()) => self.accept(&mut in_flight),
            Err(failure) => self.reject(&mut in_flight, &failure),
        }
        self.assert_order();
        if let Some(reason) = self.health.failure() {
            // The directory failed during the write: the data on disk may differ from what was
            // written.
            for (_, outcome) in in_flight.outcomes.iter_mut().filter(|(_, it)| it.is_ok()) {
                *outcome = Err(AppendError::Offline(reason.to_string()));
            }
        }
        in_flight.end(done);
        bytes.into()
    }

    /// Appends and writes on the calling thread: for start-up and for logs that are rarely written.
    ///
    /// # Panics
    /// If a write is in flight.
    pub fn append_now(
        &mut self,
        append: AppendRequest,
        now: TimestampMs,
    ) -> Result<LogAppendInfo, AppendError> {
        let token = append.token;
        self.enqueue(append)?;
        let mut done = Vec::new();
        loop {
            let write = self.start_write(now).expect("no write is in flight");
            self.finish_write(write.run_blocking(), &mut done);
            if let Some(at) = done.iter().position(|(of, _)| *of == token) {
                return done.swap_remove(at).1;
            }
        }
    }

    fn accept(&mut self, in_flight: &mut InFlightWrite) {
        let mut kept = in_flight.kept;
        for batch in &in_flight.batches {
            self.segments.active.add_batch(batch, kept);
            kept = kept.map(|it| it.after(batch.bytes));
        }
        if let Some(first) = in_flight
            .batches
            .first()
            .filter(|_| in_flight.has_unchecked)
        {
            let active = &self.segments.active;
            active
                .record_times
                .add_unchecked(first.position..active.file.end());
        }
        self.segments.active.txn_index_bytes += in_flight.aborted_bytes;
        self.flush.new_names |= in_flight.aborted_bytes > 0;
        if in_flight.has_txn_marker {
            self.segments.active.file.on_marker();
        }
        self.producers.commit();
        if let Some(epochs) = in_flight.epochs.take() {
            (self.epochs, self.epochs_dirty) = (epochs, true);
        }
        self.log_end = in_flight.next_offset;
        let active = &mut self.segments.active;
        let end = (self.log_end, active.file.end());
        (active.producer_states).on_written(end, &self.producers, &self.config);
        self.direct.on_written(in_flight);
        if in_flight.journal == Some(Kind::Synced) {
            self.on_synced_entry(in_flight.first_offset);
        }
    }

    #[cold]
    fn reject(&mut self, in_flight: &mut InFlightWrite, failure: &LogWriteFailure) {
        self.segments.active.file.undo_write();
        self.producers.drop_staged();
        let error = match failure {
            LogWriteFailure::Undone(why) if !in_flight.is_offered => {
                tracing::warn!(
                    partition = %self.topic_partition,
                    directory = %self.directory.display(),
                    why,
                    "write failed and was undone; the next append will retry"
                );
                AppendError::WriteFailed(why.clone())
            }
            // Followers may have offered batches, and would not notice others at their offsets.
            LogWriteFailure::Undone(why) | LogWriteFailure::InDoubt(why) => {
                self.go_offline(why);
                AppendError::Offline(why.clone())
            }
        };
        for (_, outcome) in &mut in_flight.outcomes {
            // A duplicate of a batch from an earlier write keeps its result.
            let is_earlier_duplicate =
                |a: &LogAppendInfo| a.duplicate && a.first_offset < in_flight.first_offset;
            if outcome.as_ref().is_ok_and(|it| !is_earlier_duplicate(it)) {
                *outcome = Err(error.clone());
            }
        }
    }

    #[cold]
    fn finish_roll(&mut self, roll: PlannedSegmentRoll, file: File, in_flight: &InFlightWrite) {
        let config = &self.config;
        let mut active = ActiveSegment::new(roll.to, file, in_flight.now, config);
        active
            .file
            .on_rolled(roll.reservation, Position(in_flight.bytes()));
        let old = std::mem::replace(&mut self.segments.active, active);
        let sealed = SealedSegment::new(
            self.directory.clone(),
            old.base_offset,
            roll.old.lengths,
            config.index_interval_bytes,
        )
        .with_record_times(old.record_times)
        .with_closed_at(Some(in_flight.now));
        let sealed = match roll.place {
            Some(place) => {
                sealed.hold(old.file.reservation());
                Arc::new(sealed.with_file(old.file.shared().clone(), place))
            }
            None => {
                let sealed = Arc::new(sealed);
                sealed.set_durable();
                sealed
            }
        };
        Arc::make_mut(&mut self.segments.sealed).push(sealed.clone());
        self.flush.unsynced.push(sealed);
        self.flush.directory_changed = true;
        if roll.snapshot.is_some() {
            self.snapshots.offsets.insert(roll.to);
            self.snapshots.covered = roll.to;
        }
        tracing::info!(partition = %self.topic_partition, base_offset = %roll.to, "created a new segment");
    }

    #[cold]
    fn finish_entries(&mut self, entries: &IndexWrites) {
        let active = &mut self.segments.active;
        debug_assert_eq!(active.base_offset, entries.base_offset);
        active.offset_index.mark_stored(&entries.offsets);
        active.time_index.mark_stored(&entries.times);
        let bytes = active.offset_index.bytes_only_in_file();
        if bytes != active.index_in_file.bytes() {
            active.index_in_file = Arc::new(MappedIndex::new(bytes));
        }
    }
}
