//! The `.txnindex` of a segment: the transactions that were aborted by a marker in this segment
//! (KIP-98). Consumers with `read_committed` skip their records.
//!
//! An entry consists of a version (int16, 0), and the producer id, first offset, offset of the
//! marker, and last stable offset after the marker (int64 each). A segment without aborted
//! transactions has no file. This module has the format and the look-up; `append/write` writes the
//! entries with the batches.

use crate::disk;
use crate::disk::error::if_found;
use crate::log::Log;
use crate::producers::table::ProducerStateTable;
use crate::segment::file_name;
use crate::segment::file_name::SegmentFileKind::TxnIndex;
use crate::segment::sealed::SealedSegment;
use protocol::ids::{Offset, ProducerId};
use std::fs::OpenOptions;
use std::io;
use std::ops::{ControlFlow, Range};
use std::path::{Path, PathBuf};
use std::sync::Arc;

/// Size of an entry.
pub(crate) const ENTRY_BYTES: usize = 34;

const VERSION: i16 = 0;

/// A transaction whose records are to be skipped.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct AbortedTransaction {
    /// Id of the producer.
    pub producer_id: ProducerId,
    /// Offset of its first record in this log.
    pub first_offset: Offset,
}

#[derive(Clone, Copy, Debug)]
pub(crate) struct TxnIndexEntry {
    pub(crate) aborted: AbortedTransaction,
    /// Offset of the marker.
    pub(crate) last_offset: Offset,
    pub(crate) last_stable_offset: Offset,
}

/// A look-up of aborted transactions.
#[derive(Debug)]
pub struct PlannedTxnIndexLookup {
    disk: ring::MountedFileSystem,
    /// May be deleted before the look-up runs.
    sealed: Vec<Arc<SealedSegment>>,
    active: Option<PathBuf>,
    from: Offset,
    upper_bound: Offset,
}

/// Entries for the end of a segment's file.
#[derive(Debug)]
pub(crate) struct PendingTxnIndexEntries {
    pub(crate) base_offset: Offset,
    pub(crate) position: u64,
    pub(crate) bytes: Vec<u8>,
}

impl Log {
    /// The aborted transactions with records in the range `from..upper_bound`.
    pub fn aborted_transactions(&self, from: Offset, upper_bound: Offset) -> PlannedTxnIndexLookup {
        let first = self.segments.floor(from);
        let sealed = self.segments.sealed.iter().skip(first);
        let sealed = sealed.filter(|s| s.txn_index_bytes > 0).cloned().collect();
        let active = &self.segments.active;
        let active = (active.txn_index_bytes > 0)
            .then(|| file_name::path(&self.directory, active.base_offset, TxnIndex));
        PlannedTxnIndexLookup {
            disk: self.disk(),
            sealed,
            active,
            from,
            upper_bound,
        }
    }
}

impl PlannedTxnIndexLookup {
    /// Limits the look-up to records below `end`.
    #[must_use]
    pub fn below(self, end: Offset) -> PlannedTxnIndexLookup {
        PlannedTxnIndexLookup {
            upper_bound: self.upper_bound.min(end),
            ..self
        }
    }

    /// Whether no segment in the range has aborted transactions.
    pub fn is_empty(&self) -> bool {
        self.sealed.is_empty() && self.active.is_none()
    }

    /// Runs the look-up. Reads files only if a segment has aborted transactions.
    pub async fn run(self) -> io::Result<Vec<AbortedTransaction>> {
        if self.is_empty() {
            return Ok(Vec::new());
        }
        let on = self.disk;
        disk::offload(on, ring::DiskCallKind::Read, move || self.run_blocking()).await
    }

    fn run_blocking(&self) -> io::Result<Vec<AbortedTransaction>> {
        let mut found = Vec::new();
        let sealed = self.sealed.iter();
        let sealed = sealed.map(|s| s.open_blocking(TxnIndex, |path| disk::read(path)));
        for content in sealed.chain(self.active.iter().map(|path| disk::read(path))) {
            if collect(&content?, self.from..self.upper_bound, &mut found).is_break() {
                break;
            }
        }
        Ok(found)
    }
}

/// Adds the transactions of one index that have records among `offsets`. `Break` if later indexes have none.
pub(crate) fn collect(
    content: &[u8],
    offsets: Range<Offset>,
    found: &mut Vec<AbortedTransaction>,
) -> ControlFlow<()> {
    for entry in TxnIndexEntry::decode_all(content) {
        if entry.last_offset >= offsets.start && entry.aborted.first_offset < offsets.end {
            found.push(entry.aborted);
        }
        if entry.last_stable_offset >= offsets.end {
            return ControlFlow::Break(());
        }
    }
    ControlFlow::Continue(())
}

impl TxnIndexEntry {
    /// The complete entries of a file.
    pub(crate) fn decode_all(content: &[u8]) -> impl Iterator<Item = Self> {
        content.as_chunks().0.iter().map(Self::decode)
    }

    fn decode(bytes: &[u8; ENTRY_BYTES]) -> Self {
        let i64_at = |at: usize| i64::from_be_bytes(bytes[at..at + 8].try_into().expect("8 bytes"));
        Self {
            aborted: AbortedTransaction {
                producer_id: ProducerId(i64_at(2)),
                first_offset: Offset(i64_at(10)),
            },
            last_offset: Offset(i64_at(18)),
            last_stable_offset: Offset(i64_at(26)),
        }
    }

    pub(crate) fn encode(&self, out: &mut Vec<u8>) {
        out.extend_from_slice(&VERSION.to_be_bytes());
        let aborted = &self.aborted;
        for number in [
            aborted.producer_id.0,
            aborted.first_offset.0,
            self.last_offset.0,
            self.last_stable_offset.0,
        ] {
            out.extend_from_slice(&number.to_be_bytes());
        }
    }
}

/// Encodes entries for the staged markers that abort a transaction.
pub(crate) fn encode_staged(producers: &ProducerStateTable) -> Vec<u8> {
    let mut entries = Vec::new();
    let staged = producers.staged_completions().iter();
    for ended in staged.filter(|it| it.aborted) {
        let entry = TxnIndexEntry {
            aborted: AbortedTransaction {
                producer_id: ended.producer,
                first_offset: ended.first_offset,
            },
            last_offset: ended.last_offset,
            last_stable_offset: producers.last_stable_after(ended),
        };
        entry.encode(&mut entries);
    }
    entries
}

impl PendingTxnIndexEntries {
    /// Writes the entries. On failure, truncates the file to its old length.
    pub(crate) fn store_blocking(&self, directory: &Path) -> io::Result<()> {
        let path = file_name::path(directory, self.base_offset, TxnIndex);
        let mut options = OpenOptions::new();
        options.write(true).create(true).truncate(false);
        let file = disk::open(&options, &path)?;
        disk::write_at(&file, &self.bytes, self.position).inspect_err(|_| {
            let _ = disk::set_length(&file, self.position);
        })
    }
}

/// Whether the content is valid: complete entries of this version, in the order of their markers,
/// which are in the segment. The last stable offset may be before the transaction, since an older
/// one may still be open.
pub(crate) fn is_valid(content: &[u8], base_offset: Offset) -> bool {
    let is_stable_behind = |it: TxnIndexEntry| it.last_stable_offset.0 - 1 <= it.last_offset.0;
    is_ordered(content, base_offset) && TxnIndexEntry::decode_all(content).all(is_stable_behind)
}

/// Like [`is_valid`], for an index that cannot be rebuilt: a Kafka follower may write a last stable offset beyond the
/// marker.
pub(crate) fn is_ordered(content: &[u8], base_offset: Offset) -> bool {
    let mut least = base_offset;
    let is_next = |bytes: &[u8; ENTRY_BYTES]| {
        let entry = TxnIndexEntry::decode(bytes);
        let aborted = entry.aborted;
        let sound = bytes.starts_with(&VERSION.to_be_bytes())
            && aborted.producer_id.0 >= 0
            && aborted.first_offset >= Offset::ZERO
            && aborted.first_offset < entry.last_offset
            && entry.last_offset >= least
            && entry.last_stable_offset >= Offset::ZERO;
        least = entry.last_offset;
        sound
    };
    let (entries, rest) = content.as_chunks::<ENTRY_BYTES>();
    rest.is_empty() && entries.iter().all(is_next)
}

/// Removes the transactions that ended at or after `target`, and returns the new length.
pub(crate) fn truncate(path: &Path, target: Offset) -> io::Result<usize> {
    let content = if_found(disk::read(path))?.unwrap_or_default();
    let entries = TxnIndexEntry::decode_all(&content);
    let kept = entries.take_while(|it| it.last_offset < target).count() * ENTRY_BYTES;
    if kept < content.len() {
        let file = disk::open(OpenOptions::new().write(true), path)?;
        disk::set_length(&file, kept as u64)?;
    }
    Ok(kept)
}
