//! The thread that writes a journal. It takes what all shards have queued, writes that as one record, makes its batches
//! pending, and wakes those shards. Meanwhile the entries of the next record collect, so a slow sync covers more of them.

use super::Durability;
use super::attachment::Batches;
use super::format::{HEADER_BYTES, Header, PAGE_BYTES};
use super::queue::{Entries, Journal};
use crate::append::write::LogWriteFailure;
use crate::append::zeroes::ZEROES;
use crate::disk;
use bytes::BufMut;
use ring::buffer::{AlignedBuffer, aligned};
use std::fs::File;
use std::io::{self, IoSlice};
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::task::Waker;
use std::time::Instant;

pub(crate) struct Writer {
    pub(crate) journal: Arc<Journal>,
    file: File,
    record: Vec<Entries>,
    /// The memory of a synced record, which a direct write needs in one piece.
    aligned: Option<AlignedBuffer>,
}

impl Writer {
    pub(super) fn new(journal: Journal, file: File) -> io::Result<Self> {
        let is_synced = journal.durability() == Durability::Synced;
        Ok(Self {
            aligned: is_synced
                .then(|| aligned(journal.limits.record_bytes_max as usize))
                .transpose()?,
            journal: Arc::new(journal),
            file,
            record: Vec::new(),
        })
    }

    /// Ends when the journal is closed, and no entry is on its way.
    pub(super) fn run(mut self) {
        while self.journal.wait_for_entries() {
            self.write_queued();
        }
    }

    /// Writes one record. After a failed one it only wakes the shards.
    pub(crate) fn write_queued(&mut self) {
        if let Some((position, checkpoint)) = self.journal.begin_record(&mut self.record) {
            match self.write(position, checkpoint) {
                Ok(next) => {
                    self.make_pending();
                    self.journal.on_record_written(&self.record, next);
                }
                Err(error) => {
                    (self.journal).on_record_failed(LogWriteFailure::before_a_byte(&error))
                }
            }
        }
        for entries in &mut self.record {
            entries.waker.take().into_iter().for_each(Waker::wake);
            entries.list.clear();
            entries.copies.clear();
        }
        self.journal.recycle(&mut self.record);
    }

    /// Returns the position of the next record.
    fn write(&mut self, position: u64, checkpoint: u64) -> io::Result<u64> {
        let (journal, began) = (&*self.journal, Instant::now());
        let header = Header {
            durability: journal.durability(),
            file_bytes: journal.limits.file_bytes() as u32,
            position,
            checkpoint,
        };
        let copies = self
            .record
            .iter()
            .flat_map(|it| &it.copies)
            .map(|it| &it[..]);
        let first = header.encode(journal.id, copies.clone());
        let bytes = HEADER_BYTES + copies.clone().map(<[u8]>::len).sum::<usize>();
        let next = header.next(bytes);
        // The first write to a page fills it. The kernel would otherwise read it from the device if it was evicted.
        let padded = match next > position.next_multiple_of(PAGE_BYTES) {
            true => (next.next_multiple_of(PAGE_BYTES) - position) as usize,
            false => bytes,
        };
        let pieces = [&first[..]]
            .into_iter()
            .chain(copies)
            .chain([&ZEROES[..padded - bytes]]);
        let mut slices = match &mut self.aligned {
            None => pieces.map(IoSlice::new).collect(),
            Some(memory) => {
                let mut rest = &mut memory[..padded];
                pieces.for_each(|it| rest.put_slice(it));
                vec![IoSlice::new(&memory[..padded])]
            }
        };
        disk::write_vectored_at(
            &self.file,
            &mut slices,
            position % journal.limits.ring_bytes,
        )?;
        if journal.durability() == Durability::Synced {
            (journal.sync_nanos).store(began.elapsed().as_nanos() as u64, Relaxed);
        }
        Ok(next)
    }

    fn make_pending(&self) {
        let totals = &self.journal.health.journals;
        totals.writes.fetch_add(1, Relaxed);
        for Entries { copies, list, .. } in &self.record {
            totals.entries.fetch_add(list.len() as u64, Relaxed);
            for added in list {
                added.attachment.push(Batches {
                    position: added.position,
                    offset: added.offset,
                    bytes: copies[added.copy].slice(added.bytes.clone()),
                });
            }
        }
    }
}
