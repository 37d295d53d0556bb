//! The bare broker's storage for large batches, which bypasses the page cache.
//!
//! A batch is copied once, into its partition's tail. The journal, the file and the responses take it from there. Files have
//! their length in advance, and segments end at a block and not at a batch.

use std::cell::RefCell;
use std::collections::VecDeque;
use std::ops::Range;
use std::path::Path;
use std::rc::Rc;

use generator::{BenchError, IoErrorContextExt, Result};
use protocol::batch::BASE_OFFSET_AT;
use rustix::fs::{FallocateFlags, OFlags};

use super::Options;
use super::journal::{Journal, JournalKind};
use super::storage::{FoundBatch, Storage, unknown};
use super::wire::{FileSlice, Memory, Responses};
use super::write_ring::{DirectRing, DirectWrite, WriteRing};
use crate::floor::segments::Log;

const BLOCK_BYTES: u64 = 4096;
const TAIL_BYTES: u64 = 16 << 20;
const JOURNAL_BYTES: u64 = 32 << 20;
const PIECE_BYTES: u64 = 1 << 20;
const ALLOCATED_BYTES: u64 = 256 << 20;

/// When a batch is written to its file.
#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
pub enum DirectMode {
    /// After the response, in pieces of 1 MiB. Meanwhile a journal in the page cache has it.
    Behind,
    /// Before the response, with a sync. The last block is padded, and written again.
    Synced,
}

pub struct Direct {
    partitions: Vec<Partition>,
    batches_appended: u64,
    ring: DirectRing,
    /// With its ring and its next position. Only for [`DirectMode::Behind`].
    journal: Option<(Journal, WriteRing, u64)>,
}

/// Positions count all its bytes. The whole blocks before the end of `log` are in its files, or on their way.
struct Partition {
    end_offset: i64,
    /// The base offset and the position of each batch that retention has kept.
    batches: VecDeque<(i64, u64)>,
    /// Circular, from its index `first_block` on.
    tail: Memory,
    first_block: usize,
    end: u64,
    /// Responses may be sent for the batches before it.
    written: u64,
    /// The tail must keep all from here on.
    stored: u64,
    log: Log,
    /// The length of the active segment's file.
    allocated: u64,
}

impl Direct {
    pub fn create(dir: &Path, options: Options, mode: DirectMode) -> Result<Self> {
        let create = |index| {
            // Not zeros, so that the page faults happen before the load.
            let tail = vec![1_u8; (TAIL_BYTES + BLOCK_BYTES) as usize];
            Ok(Partition {
                end_offset: 0,
                batches: VecDeque::new(),
                first_block: tail.as_ptr().align_offset(BLOCK_BYTES as usize),
                tail: Rc::new(RefCell::new(tail)),
                end: 0,
                written: 0,
                stored: 0,
                log: Log::create(dir, index, options.retention)?,
                allocated: 0,
            })
        };
        let journal = (mode == DirectMode::Behind)
            .then(|| Journal::create(dir, JournalKind::Written, JOURNAL_BYTES as usize));
        let journal = journal.transpose().context("creating the journal")?;
        Ok(Self {
            partitions: (0..options.partitions).map(create).collect::<Result<_>>()?,
            batches_appended: 0,
            ring: DirectRing::new(options.partitions),
            journal: journal.map(|it| (it, WriteRing::new(), 0)),
        })
    }

    fn write_journal(&mut self) -> std::io::Result<()> {
        let Some((journal, ring, position)) = &mut self.journal else {
            return Ok(());
        };
        let mut slices = Vec::new();
        let tails = Vec::from_iter(self.partitions.iter().map(|it| it.tail.borrow()));
        for (it, tail) in self.partitions.iter().zip(&tails) {
            slices.extend(it.places(it.written..it.end).map(|at| &tail[at]));
        }
        let placed = slices.into_iter().map(|bytes| {
            if *position + bytes.len() as u64 > JOURNAL_BYTES {
                *position = 0;
            }
            *position += bytes.len() as u64;
            (bytes, *position - bytes.len() as u64)
        });
        journal.write_all(ring, placed)?;
        drop(tails);
        (self.partitions.iter_mut()).for_each(|it| it.written = it.end);
        Ok(())
    }

    /// Begins the partition's next write, if one is due and none is in flight.
    fn begin_write(&mut self, number: usize) -> Result<()> {
        let (it, is_synced) = (&mut self.partitions[number], self.journal.is_none());
        if self.ring.is_writing(number) {
            return Ok(());
        }
        it.stored = it.log.end_position();
        if it.written == it.end && (is_synced || it.end - it.stored < PIECE_BYTES) {
            return Ok(());
        }
        if it.log.is_full() {
            it.roll()?;
        }
        // A write ends where the tail begins again.
        let end = it.end.min((it.stored + 1).next_multiple_of(TAIL_BYTES));
        let whole = end - end % BLOCK_BYTES;
        let position = it.log.reserve((whole - it.stored) as usize);
        it.allocate(position + TAIL_BYTES)?;
        it.written = it.written.max(end);
        let to = if is_synced {
            end.next_multiple_of(BLOCK_BYTES)
        } else {
            whole
        };
        let write = DirectWrite {
            file: it.log.active(),
            memory: &it.tail,
            bytes: it.places(it.stored..to).next().expect("it is not empty"),
            position,
            is_synced,
        };
        self.ring.begin(number, write).context("writing batches")
    }
}

impl Storage for Direct {
    fn append(&mut self, partition: i32, batch: &[u8], records: u32) -> Result<i64> {
        let (base_offset, number) = (self.end_offset(partition)?, partition as usize);
        if batch.len() as u64 > TAIL_BYTES / 4 {
            let said = format!("a batch of {} bytes exceeds the memory", batch.len());
            return Err(BenchError::Unusable(said));
        }
        while self.partitions[number].end - self.partitions[number].stored > TAIL_BYTES / 2 {
            self.ring.wait_for_all().context("writing batches")?;
            self.write_appended()?;
        }
        let it = &mut self.partitions[number];
        it.batches.push_back((base_offset, it.end));
        it.copy(it.end, batch);
        it.copy(it.end + BASE_OFFSET_AT as u64, &base_offset.to_be_bytes());
        it.end += batch.len() as u64;
        it.end_offset += i64::from(records);
        self.batches_appended += 1;
        Ok(base_offset)
    }

    fn write_appended(&mut self) -> Result<()> {
        self.write_journal().context("writing the journal")?;
        loop {
            (0..self.partitions.len()).try_for_each(|it| self.begin_write(it))?;
            let ended = match self.journal {
                Some(_) => self.ring.submit(),
                None => self.ring.wait_for_all(),
            };
            ended.context("writing batches")?;
            if self.partitions.iter().all(|it| it.written == it.end) {
                return Ok(());
            }
        }
    }

    fn find(&self, partition: i32, offset: i64) -> Option<FoundBatch> {
        let partition = partition as usize;
        let it = (self.partitions.get(partition)).filter(|it| offset < it.end_offset)?;
        let index = (it.batches.partition_point(|it| it.0 <= offset)).checked_sub(1)?;
        Some(FoundBatch { partition, index })
    }

    fn read(&mut self, first: FoundBatch, bytes_max: usize, out: &mut Responses) -> Result<()> {
        let it = &mut self.partitions[first.partition];
        let mut start = it.batches[first.index].1;
        let later = it.batches.range(first.index + 1..).map(|it| it.1);
        let mut ends = later.chain([it.end]);
        let least = ends.next().expect("the chain has one");
        let fitting = ends.take_while(|end| end - start <= bytes_max as u64);
        let end = fitting.last().unwrap_or(least);
        // The appends of this round must not overwrite the response.
        let in_tail = it.stored.min(it.end.saturating_sub(TAIL_BYTES / 2));
        while start < in_tail.min(end) {
            let (file, segment) = it.log.open_segment(start)?;
            let to = segment.end.min(in_tail).min(end);
            out.put_slice(FileSlice {
                file,
                position: start - segment.start,
                bytes: (to - start) as usize,
            });
            start = to;
        }
        (it.places(start..end)).for_each(|at| out.put_memory(it.tail.clone(), at));
        Ok(())
    }

    fn end_offset(&self, partition: i32) -> Result<i64> {
        let found = self.partitions.get(partition as usize);
        Ok(found.ok_or_else(|| unknown(partition))?.end_offset)
    }

    fn offsets(&self) -> Vec<Range<i64>> {
        let of =
            |it: &Partition| it.batches.front().map_or(it.end_offset, |it| it.0)..it.end_offset;
        self.partitions.iter().map(of).collect()
    }

    fn batches_appended(&self) -> u64 {
        self.batches_appended
    }
}

impl Partition {
    /// The up to two parts of the tail that have these positions.
    fn places(&self, positions: Range<u64>) -> impl Iterator<Item = Range<usize>> + use<> {
        let (start, first) = (positions.start % TAIL_BYTES, self.first_block);
        let end = start + (positions.end - positions.start);
        let parts = [
            start..end.min(TAIL_BYTES),
            0..end.saturating_sub(TAIL_BYTES),
        ];
        let parts = parts.into_iter().filter(|it| !it.is_empty());
        parts.map(move |it| first + it.start as usize..first + it.end as usize)
    }

    fn copy(&self, position: u64, mut bytes: &[u8]) {
        for place in self.places(position..position + bytes.len() as u64) {
            let part = bytes.split_off(..place.len()).expect("the places fit");
            self.tail.borrow_mut()[place].copy_from_slice(part);
        }
    }

    fn allocate(&mut self, end: u64) -> Result<()> {
        if self.allocated < end {
            let (file, mode) = (self.log.active(), FallocateFlags::empty());
            rustix::fs::fcntl_setfl(file, OFlags::DIRECT).context("bypassing the page cache")?;
            self.allocated = end + ALLOCATED_BYTES;
            rustix::fs::fallocate(file, mode, 0, self.allocated).context("allocating a file")?;
        }
        Ok(())
    }

    fn roll(&mut self) -> Result<()> {
        self.log.roll_and_delete()?;
        let deleted = (self.batches).partition_point(|it| it.1 < self.log.start_position());
        self.batches.drain(..deleted);
        self.allocated = 0;
        Ok(())
    }
}
