//! A record with acks=all is committed when it is on two nodes, or on the device (`chiplog.durable.acks`). This is the
//! second case: how far a leader without an in-sync follower may commit.
//!
//! The high watermark waits, and not only the response. Otherwise a group could durably commit an offset that a power
//! loss gives out again. Other records wait only while they are behind such a record.

use protocol::ids::Offset;

/// What a leader has to sync, and has synced.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct DurableAcks {
    /// The end of the last record that may have been sent with acks=all.
    pub(crate) required_end: Offset,
    /// The records below it are on the leader's device.
    pub(crate) synced_end: Offset,
}

impl DurableAcks {
    /// For a broker that begins to lead. The records that it finds may have been acknowledged, so they are not hidden
    /// until a sync. Only the response to a producer that repeats one of them waits for it.
    pub fn new(synced_end: Offset) -> DurableAcks {
        DurableAcks {
            required_end: Offset::ZERO,
            synced_end,
        }
    }

    pub(crate) fn needs_sync(&self) -> bool {
        self.synced_end < self.required_end
    }

    /// The limit of a high watermark that is at `present`. Records below that were on two nodes when they were committed.
    pub(crate) fn limit(&self, present: Offset) -> Option<Offset> {
        (self.needs_sync() && present < self.required_end).then_some(self.synced_end)
    }
}
