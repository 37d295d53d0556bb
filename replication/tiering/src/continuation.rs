//! Decides whether a log that ends before the one in the store may continue after it.
//!
//! Leader epochs do not show that, since a node that starts from a backup uses them again. The log's last batch does, and
//! the order of the uploads.

use protocol::ids::Offset;

/// How a log relates to a longer one in the store.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Relation {
    /// The store has all its records.
    Stored,
    /// It is an earlier state of that log, with records that the store no longer has.
    Earlier,
    /// It has other records at the same offsets.
    Diverged,
}

/// What the stored log has at the offset of a log's last local batch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LastBatch {
    /// The log has no local batch.
    None,
    /// The same batch, and all local offsets before it.
    Equal,
    /// The same batch, or else nothing and a last segment with later timestamps.
    Earlier,
    /// Another batch, or else nothing and only earlier timestamps.
    Other,
}

impl Relation {
    /// `last_upload_end` is the end of the segment that was uploaded last, of whichever history.
    pub fn of(log_end: Offset, last_upload_end: Offset, last_batch: LastBatch) -> Relation {
        match last_batch {
            // This log has uploaded records of its own since.
            _ if last_upload_end <= log_end => Relation::Diverged,
            LastBatch::None | LastBatch::Equal => Relation::Stored,
            LastBatch::Earlier => Relation::Earlier,
            LastBatch::Other => Relation::Diverged,
        }
    }
}
