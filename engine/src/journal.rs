//! The journal: one write, or one sync, for the small batches that all shards have for a log directory.
//!
//! A batch counts as written when the journal has it. It stays in memory as *pending*, and reaches its segment within about
//! a second. A journal is never needed for a write: one that does not fit goes to its segment, as large ones do.
//!
//! - On a shard: `senders` chooses the journal, `append/route` decides for the log, and `sender` collects the entries of a turn.
//! - Between the threads: `queue` has those entries, and `positions` says what fits.
//! - On the journal's threads: `writer` writes all that is queued as one record (`format`). `passes` moves pending bytes
//!   into the segments, so that the journal's space can be used again.
//! - `attachment` ties an active segment to a journal, and has its pending bytes.
//! - `life` begins a journal when it is first needed, and ends it at a stop or a failure. `files` creates and removes it,
//!   `marks` keeps other brokers away meanwhile, and `replay` applies the journals that a crash has left.
//!
//! Invariants: an entry is replayed only while its marker is in the partition's directory; a segment with a marker is only
//! appended to; a marker is removed only when its segment has all of its entries; a journal outlives its markers.

pub(crate) mod attachment;
pub(crate) mod files;
pub(crate) mod format;
mod life;
mod marks;
pub(crate) mod passes;
mod positions;
pub(crate) mod queue;
pub(crate) mod replay;
pub(crate) mod sender;
mod senders;
pub(crate) mod writer;

pub use files::{DirectoryJournals, Setting, configure};
pub use life::stop;
pub use replay::{
    Loss, Replayed, may_lack_batches, replay_offline, require_journals, unmark_offline,
};
pub use senders::Senders;

/// No record is larger, with its padding.
const RECORD_BYTES_MAX: u64 = 2 << 20;

/// What the entries of a journal survive. Each kind has its own journal, so that logs without syncs wait for none.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Durability {
    /// The end of the process.
    Written,
    /// Also a power loss: for topics with `flush.messages=1`, and for acks=all without an in-sync follower.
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
            record_bytes_max: RECORD_BYTES_MAX,
        }
    }

    /// No record is split at the end of the ring.
    pub(crate) const fn file_bytes(self) -> u64 {
        self.ring_bytes + self.record_bytes_max
    }
}
