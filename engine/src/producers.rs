//! A log's state of idempotent and transactional producers, in memory and in its snapshots.

pub(crate) mod describe;
pub(crate) mod earlier_batches;
pub(crate) mod entry;
pub(crate) mod load;
mod map;
pub(crate) mod recent;
pub(crate) mod restored;
pub(crate) mod snapshot;
pub(crate) mod table;
pub(crate) mod verification;
