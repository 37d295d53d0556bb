//! The journal: one write for the small batches of all logs that a shard has in a log directory.
//!
//! A batch is acknowledged when the journal has it. It stays in memory as *pending*, and reaches its segment within about
//! a second. A journal is never needed for a write: one that does not fit goes to its segment, as large ones do.
//!
//! - A write: `shard` chooses the journal, `append/route` decides for the log, and `writer` writes one record (`format`).
//! - Behind the writes: `passes` moves pending bytes into the segments, so that the journal's space can be used again.
//! - `attachment` ties an active segment to a journal, and has its pending bytes.
//! - `files` creates and removes journals, `removed` lists them afterwards, and `replay` applies those that a crash has left.
//!
//! Invariants: an entry is replayed only while its marker is in the partition's directory; a segment with a marker is only
//! appended to; a marker is removed only when its segment has all of its entries; a journal outlives its markers.

pub(crate) mod attachment;
pub(crate) mod files;
pub(crate) mod format;
pub(crate) mod passes;
mod removed;
pub(crate) mod replay;
pub(crate) mod shard;
pub(crate) mod writer;

pub use files::{DirectoryJournals, Setting};
pub use replay::{Loss, Replayed, may_lack_batches, replay_offline, require_journals};
pub use shard::Journals;

/// What the entries of a journal survive. Each kind has its own journal, so that no log waits for the sync of another.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Durability {
    /// The end of the process.
    Written,
    /// Also a power loss: for topics with `flush.messages=1`.
    Synced,
}

/// The sizes of one journal.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Limits {
    /// Records begin within this many bytes of the file, and then at its start again.
    pub(crate) ring_bytes: u64,
    pub(crate) record_bytes_max: u64,
}

impl Limits {
    pub(crate) const fn of(durability: Durability) -> Self {
        Self {
            ring_bytes: match durability {
                Durability::Written => 30 << 20,
                // Each segment is synced about three times for each round through the file.
                Durability::Synced => 62 << 20,
            },
            record_bytes_max: 2 << 20,
        }
    }

    /// No record is split at the end of the ring.
    pub(crate) const fn file_bytes(self) -> u64 {
        self.ring_bytes + self.record_bytes_max
    }
}
