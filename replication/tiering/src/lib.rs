//! The decisions of tiered storage (KIP-405): which remote segments belong to a log, and which may be deleted.
//!
//! ```text
//! log start         local start       tiered end         log end
//!     | only in the store | in both places  | only on disks  |
//! ```
//!
//! Leaders write [`Event`]s to `__remote_log_metadata`, and each broker builds an [`Index`] of them for each partition.
//! Nothing fences a former leader, so a replica judges the segments by its own [`History`] of leader epochs.

mod continuation;
mod event;
mod expiry;
mod history;
mod index;
mod lost_epochs;
mod segment;
#[cfg(test)]
mod tests;
mod unlisted;

pub use continuation::{LastBatch, Relation};
pub use event::{Event, EventError, State, metadata_partition};
pub use expiry::{Expiry, LeaderLog, Retention};
pub use history::{EpochStart, History};
pub use index::{Index, Span};
pub use segment::{PartitionId, Segment, SegmentId};
pub use unlisted::{Correction, gaps, without_abandoned};
