//! Two recent copies of a log's producer states, in memory, for its active segment.
//!
//! Most changes of the leader cut a few batches from some replica, and producers with `acks=all` wait for that. Snapshot
//! files are written only when a segment begins, so without a copy the truncation reads the whole active segment.

use crate::config::LogConfig;
use crate::producers::load::replay_segment;
use crate::producers::snapshot;
use crate::producers::table::ProducerStateTable;
use protocol::ids::{Offset, Position};
use std::collections::BTreeMap;
use std::io;
use std::os::fd::AsFd;

/// With the default size of a segment, there are 4 MiB between two copies.
const COPIES_PER_SEGMENT: u64 = 256;
/// A log with many producers grows by at least this many times the size of a copy before the next one.
const BYTES_PER_COPIED_BYTE: u64 = 64;

#[derive(Debug, Default)]
pub(crate) struct RecentProducerStates {
    /// The size of the segment at which the next copy is made.
    due_at: u64,
    /// Oldest first. The newest may be among the batches that are cut.
    copies: Vec<StatesCopy>,
}

/// The states before the batch that begins at `offset` and `position`.
#[derive(Debug)]
struct StatesCopy {
    offset: Offset,
    position: Position,
    snapshot: Vec<u8>,
    /// A snapshot lacks these, but the last stable offset depends on them.
    unreplicated: BTreeMap<Offset, Offset>,
}

impl RecentProducerStates {
    pub(crate) fn new(config: &LogConfig) -> Self {
        Self {
            due_at: step_min(config),
            copies: Vec::new(),
        }
    }

    /// The segment now ends at `offset` and `position`.
    pub(crate) fn on_written(
        &mut self,
        (offset, position): (Offset, Position),
        producers: &ProducerStateTable,
        config: &LogConfig,
    ) {
        let end = u64::from(position.0);
        if end < self.due_at {
            return;
        }
        let snapshot = snapshot::encode(producers.iter());
        self.due_at = end + step_min(config).max(snapshot.len() as u64 * BYTES_PER_COPIED_BYTE);
        self.copies.drain(..self.copies.len().saturating_sub(1));
        self.copies.push(StatesCopy {
            offset,
            position,
            snapshot,
            unreplicated: producers.unreplicated.clone(),
        });
    }

    /// Forgets the copies that include records from `target` on.
    pub(crate) fn truncate(&mut self, target: Offset) {
        self.copies.retain(|it| it.offset <= target);
        if self.copies.is_empty() {
            self.due_at = 0;
        }
    }

    /// The states at `end` of the segment's file, or `None` without a copy. Blocking.
    pub(crate) fn replay(
        &self,
        file: &impl AsFd,
        end: Position,
    ) -> io::Result<Option<ProducerStateTable>> {
        let Some(copy) = self.copies.last() else {
            return Ok(None);
        };
        let entries = snapshot::decode(&copy.snapshot).expect("it was encoded here");
        let mut producers = ProducerStateTable::of(entries);
        producers.unreplicated.clone_from(&copy.unreplicated);
        replay_segment(file, copy.position..end, copy.offset, &mut producers)?;
        Ok(Some(producers))
    }
}

fn step_min(config: &LogConfig) -> u64 {
    u64::from(config.segment_bytes_max) / COPIES_PER_SEGMENT
}
