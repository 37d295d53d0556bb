//! The journal: one write, or one sync, for the batches that all shards have for a log directory.
//!
//! A batch can be acknowledged when the journal has it. It stays in memory as *pending*, and reaches its segment within about
//! a second. No write waits for room in a journal: one that does not fit goes to its segment.
//!
//! A *marker* is a file beside a segment, and names the journal that has entries for it. A log creates it with a write that
//! still goes to the segment. A *mark* is a line in `meta.properties`, and shows that the node has journals.
//!
//! - On a shard: `choice` and `senders` choose the journal, `append/route` decides for the log, and `sender` collects the entries of a turn.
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
mod choice;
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

/// What the entries of a journal survive.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Durability {
    /// The end of the process.
    Written,
    /// Also a power loss: for topics with `flush.messages=1`, and for acks=all without an in-sync follower.
    Synced,
}

/// A log directory has up to one journal of each kind, so that no write waits for a sync or for a much larger write.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    /// For small writes without a sync.
    Small,
    /// For writes with a sync.
    Synced,
    /// For the large writes of busy logs without a sync, whose segments are written directly (`direct`).
    Large,
}

/// The sizes of one journal.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Limits {
    /// Records begin within this many bytes of the file, and then at its start again.
    pub(crate) ring_bytes: u64,
    pub(crate) record_bytes_max: u64,
    /// Fewer pending bytes of a segment go through the page cache.
    pub(crate) direct_bytes_min: usize,
}

impl Kind {
    pub(crate) fn durability(self) -> Durability {
        match self {
            Self::Small | Self::Large => Durability::Written,
            Self::Synced => Durability::Synced,
        }
    }
}

impl Limits {
    /// For a directory with this share of the memory for requests, and this much free space.
    pub(crate) fn of(kind: Kind, memory_bytes: u64, free_bytes: u64) -> Self {
        // A node with more cores receives more.
        let by_cores = (64 * ring::cores() as u64).min(512);
        let file_mib = match kind {
            Kind::Small => 32,
            // Each segment is synced about three times for each round through the file. A small disk must still get a journal.
            Kind::Synced => by_cores.min((free_bytes >> 20) / 64).max(64),
            // It must hold what arrives while the disk pauses. The kernel writes dirty pages back all the time when they
            // reach a tenth of the memory, and this is at most a third of that.
            Kind::Large => by_cores.min((memory_bytes >> 20) / 4).max(32),
        };
        Self {
            ring_bytes: (file_mib << 20) - RECORD_BYTES_MAX,
            record_bytes_max: RECORD_BYTES_MAX,
            direct_bytes_min: crate::direct::WRITE_BYTES_MIN,
        }
    }

    /// No record is split at the end of the ring.
    pub(crate) const fn file_bytes(self) -> u64 {
        self.ring_bytes + self.record_bytes_max
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_synced_journal_follows_the_cores_and_the_free_space() {
        let mib = |free_mib: u64| Limits::of(Kind::Synced, 0, free_mib << 20).file_bytes() >> 20;
        let by_cores = 64 * ring::cores().min(8) as u64;
        assert_eq!([mib(600), mib(4096), mib(1 << 20)], [64, 64, by_cores]);
        assert_eq!(mib(6400), by_cores.min(100));
    }
}
