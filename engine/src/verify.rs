//! Checks the files of logs without changing them. They may be Kafka's, and a broker may be using them.
//!
//! Blocking. `layout` lists a partition, with what `log_dir` knows about it. `frames` cuts a segment into batches and
//! invalid bytes, and `segment` checks their offsets. `partition` passes the batches to `indexes`, `epochs` and
//! `transactions`. `compare` reads two replicas side by side, `closed` serves a running node,
//! and `range` reads a part of a segment for a search. Only `patch` writes: it mends what `closed` has found.
//!
//! A CRC does not cover a batch's offset, length, leader epoch and format. Those are checked against its neighbours,
//! and offsets in compacted segments against the cleaner's list (`listed`).

pub mod closed;
pub(crate) mod compare;
pub(crate) mod epochs;
mod finding;
pub(crate) mod frames;
mod indexes;
mod journals;
pub(crate) mod layout;
mod listed;
pub(crate) mod log_dir;
pub(crate) mod partition;
mod patch;
mod range;
pub(crate) mod rest;
pub(crate) mod segment;
mod spacing;
mod tiered;
pub(crate) mod transactions;
mod window;

pub use compare::{Comparison, Difference, compare};
pub use finding::{Finding, Kind, Offsets};
pub use frames::Batch;
pub use journals::Journals;
pub use layout::{Partition, Segment, Selection};
pub use partition::{Report, verify};
pub use patch::Patch;
pub use range::{BatchRange, RangeEnd};
pub use segment::{Event, Reader};

/// Called with the number of bytes that were read since the last call.
pub type Progress<'a> = &'a mut dyn FnMut(u64);
