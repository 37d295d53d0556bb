//! Searches and summarizes the segments of logs on all cores, for `chiplog dump-log`.
//!
//! `pieces` cuts a `log` into parts, and leaves out those that the indexes exclude. `in_order` gives them to
//! threads. `search` applies the `filter` there, and passes what matches to a printer such as `json_lines`, or to
//! the `summary`. `period` turns times into offsets, `outcomes` reads ahead to learn how transactions end, and
//! `field` decodes keys and values.
//!
//! Must not know where segments and schemas come from, or where the output goes. Invariant: memory depends on the
//! number of threads and on the largest batch, and not on the size of a log.

mod field;
mod filter;
mod in_order;
mod json_lines;
pub mod key_ranking;
mod log;
mod outcomes;
mod period;
mod pieces;
mod search;
pub mod summary;

pub use field::{Content, Field, FieldDecoder, Format, Schemas};
pub use filter::{Bounds, Filter, SearchedKey, SearchedText, Skipping};
pub use json_lines::JsonLines;
pub use log::{Log, Segment, SegmentFiles};
pub use outcomes::Outcome;
pub use search::{Event, FoundBatch, Printer, Search, Unit};
