//! The bare broker's storage in the page cache: the newest batches are in one circular buffer, and all in their partitions' files.
//!
//! A batch is copied once, into the buffer. Its write and the responses to consumers take it from there. With a
//! `journal`, a partition's file gets its batches later, in one write.

use std::collections::VecDeque;
use std::io::IoSlice;
use std::ops::Range;
use std::path::Path;

use generator::{BenchError, IoErrorContextExt, Result};
use protocol::batch::BASE_OFFSET_AT;

use super::Options;
use super::journal::Journal;
use super::storage::{FoundBatch, Storage, unknown};
use super::wire::{FileSlice, Responses};
use super::write_ring::{Write, WriteRing};
use crate::floor::segments::Log;

/// A partition with this much pending is written before its turn.
const PENDING_BYTES_MAX: u64 = 256 << 10;

pub struct Cached {
    partitions: Vec<Partition>,
    memory: Vec<u8>,
    /// The index in `memory` for the next batch.
    head: usize,
    /// How often `head` has returned to 0.
    lap: u64,
    batches_appended: u64,
    unwritten: Vec<UnwrittenBatch>,
    ring: WriteRing,
    journal: Option<Journal>,
}

struct Partition {
    end_offset: i64,
    /// All batches that retention has kept.
    batches: VecDeque<Batch>,
    log: Log,
    /// Only the journal has them.
    pending: Vec<UnwrittenBatch>,
}

struct Batch {
    base_offset: i64,
    /// In the partition's log.
    position: u64,
    lap: u64,
    /// Its place in memory, until the head passes it in the next lap.
    at: u32,
    bytes: u32,
}

struct UnwrittenBatch {
    partition: usize,
    memory: Range<usize>,
    /// In the active segment.
    position: u64,
}

impl Cached {
    pub fn create(dir: &Path, options: Options) -> Result<Self> {
        assert!(u32::try_from(options.memory_bytes).is_ok());
        let create = |index| {
            Ok(Partition {
                end_offset: 0,
                batches: VecDeque::new(),
                pending: Vec::new(),
                log: Log::create(dir, index, options.retention)?,
            })
        };
        let journal = options
            .journal
            .map(|kind| Journal::create(dir, kind, options.memory_bytes));
        Ok(Self {
            journal: journal.transpose().context("creating the journal")?,
            partitions: (0..options.partitions).map(create).collect::<Result<_>>()?,
            // Not zeros, so that the page faults happen before the load.
            memory: vec![1; options.memory_bytes],
            head: 0,
            lap: 0,
            batches_appended: 0,
            unwritten: Vec::new(),
            ring: WriteRing::new(),
        })
    }

    /// Also writes the partitions that are due.
    fn write_journal(&mut self) -> Result<()> {
        let (journal, count) = (
            self.journal.as_mut().expect("it has one"),
            self.partitions.len(),
        );
        if let Some(start) = self.unwritten.first().map(|it| it.memory.start) {
            let written =
                journal.write(&mut self.ring, &self.memory[start..self.head], start as u64);
            written.context("writing the journal")?;
        }
        let mut large = Vec::new();
        for batch in self.unwritten.drain(..) {
            let state = &mut self.partitions[batch.partition];
            let bytes = state
                .pending
                .first()
                .map_or(0, |it| batch.position - it.position);
            large.extend(
                (bytes >= PENDING_BYTES_MAX || state.log.is_full()).then_some(batch.partition),
            );
            state.pending.push(batch);
        }
        for number in journal.due(count).chain(large) {
            let state = &mut self.partitions[number % count];
            state.write_pending(&mut self.ring, &self.memory)?;
            if state.log.is_full() {
                journal
                    .on_roll(state.log.active())
                    .context("closing a segment")?;
                state.roll()?;
            }
        }
        Ok(())
    }

    /// Gives the partitions' files all batches, before the other half of the memory is used again.
    fn write_all(&mut self) -> Result<()> {
        self.write_appended()?;
        let Some(journal) = &mut self.journal else {
            return Ok(());
        };
        for state in &mut self.partitions {
            state.write_pending(&mut self.ring, &self.memory)?;
        }
        let active = self.partitions.iter().map(|it| it.log.active());
        journal.begin_checkpoint(active).context("syncing segments")
    }
}

impl Storage for Cached {
    fn append(&mut self, partition: i32, batch: &[u8], records: u32) -> Result<i64> {
        let base_offset = self.end_offset(partition)?;
        if self.head + batch.len() > self.memory.len() {
            if batch.len() > self.memory.len() {
                let said = format!("a batch of {} bytes exceeds the memory", batch.len());
                return Err(BenchError::Unusable(said));
            }
            // The next lap would overwrite them.
            self.write_all()?;
            (self.head, self.lap) = (0, self.lap + 1);
        } else if (self.head..self.head + batch.len()).contains(&(self.memory.len() / 2)) {
            self.write_all()?;
        }
        let memory = self.head..self.head + batch.len();
        let copy = &mut self.memory[memory.clone()];
        copy.copy_from_slice(batch);
        copy[BASE_OFFSET_AT..][..8].copy_from_slice(&base_offset.to_be_bytes());
        let state = &mut self.partitions[partition as usize];
        state.end_offset += i64::from(records);
        state.batches.push_back(Batch {
            base_offset,
            position: state.log.end_position(),
            lap: self.lap,
            at: memory.start as u32,
            bytes: batch.len() as u32,
        });
        self.head = memory.end;
        self.batches_appended += 1;
        self.unwritten.push(UnwrittenBatch {
            partition: partition as usize,
            memory,
            position: state.log.reserve(batch.len()),
        });
        Ok(base_offset)
    }

    fn write_appended(&mut self) -> Result<()> {
        if self.journal.is_some() {
            return self.write_journal();
        }
        let writes = self.unwritten.iter().map(|batch| Write {
            file: self.partitions[batch.partition].log.active(),
            bytes: &self.memory[batch.memory.clone()],
            position: batch.position,
        });
        if let Err(error) = self.ring.write_all(writes) {
            return Err(error).context("writing batches");
        }
        for batch in self.unwritten.drain(..) {
            let state = &mut self.partitions[batch.partition];
            if state.log.is_full() {
                state.roll()?;
            }
        }
        Ok(())
    }

    fn read(&mut self, first: FoundBatch, bytes_max: usize, out: &mut Responses) -> Result<()> {
        let start = &self.partitions[first.partition].batches[first.index];
        let is_in_memory =
            start.lap == self.lap || (start.lap + 1 == self.lap && start.at as usize >= self.head);
        let state = &mut self.partitions[first.partition];
        if !is_in_memory {
            state.write_pending(&mut self.ring, &self.memory)?;
        }
        let Partition { batches, log, .. } = state;
        let (start, batches) = (&batches[first.index], batches.range(first.index..));
        let end = |batch: &Batch| batch.position + u64::from(batch.bytes);
        let limit = end(start).max(start.position + bytes_max as u64);
        if is_in_memory {
            for batch in batches.take_while(|it| end(it) <= limit) {
                out.put(&self.memory[batch.at as usize..][..batch.bytes as usize]);
            }
            return Ok(());
        }
        let (file, segment) = log.open_segment(start.position)?;
        let ends = batches.map(end);
        let last_end = ends.take_while(|it| *it <= limit.min(segment.end)).last();
        out.put_slice(FileSlice {
            file,
            position: start.position - segment.start,
            bytes: (last_end.expect("the first batch fits") - start.position) as usize,
        });
        Ok(())
    }

    fn find(&self, partition: i32, offset: i64) -> Option<FoundBatch> {
        let partition = partition as usize;
        let state = self.partitions.get(partition)?;
        if offset >= state.end_offset {
            return None;
        }
        let after = match state.batches.back()?.base_offset <= offset {
            true => state.batches.len(),
            false => state.batches.partition_point(|it| it.base_offset <= offset),
        };
        let index = after.checked_sub(1)?;
        Some(FoundBatch { partition, index })
    }

    fn end_offset(&self, partition: i32) -> Result<i64> {
        let state = self.partitions.get(partition as usize);
        Ok(state.ok_or_else(|| unknown(partition))?.end_offset)
    }

    fn offsets(&self) -> Vec<Range<i64>> {
        Vec::from_iter(self.partitions.iter().map(|it| {
            let first = it.batches.front();
            first.map_or(it.end_offset, |first| first.base_offset)..it.end_offset
        }))
    }

    fn batches_appended(&self) -> u64 {
        self.batches_appended
    }
}

impl Partition {
    fn write_pending(&mut self, ring: &mut WriteRing, memory: &[u8]) -> Result<()> {
        let Some(position) = self.pending.first().map(|it| it.position) else {
            return Ok(());
        };
        let slices = Vec::from_iter(
            self.pending
                .drain(..)
                .map(|it| IoSlice::new(&memory[it.memory])),
        );
        (ring.write_vectored(self.log.active(), &slices, position)).context("writing batches")
    }

    fn roll(&mut self) -> Result<()> {
        self.log.roll_and_delete()?;
        let deleted = self
            .batches
            .partition_point(|it| it.position < self.log.start_position());
        self.batches.drain(..deleted);
        Ok(())
    }
}
