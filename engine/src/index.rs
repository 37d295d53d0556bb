//! A segment's indexes: by offset, by timestamp, and of aborted transactions.

pub(crate) mod active;
pub(crate) mod entry;
pub(crate) mod indexing_rule;
pub(crate) mod mapped;
pub(crate) mod repair;
pub(crate) mod transactions;
