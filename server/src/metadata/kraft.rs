//! The store of a standalone node: a KRaft metadata log with its snapshots, and a quorum of one.

mod batches;
mod bootstrap;
pub(super) mod log;
pub(super) mod quorum;
pub(super) mod replay;
mod snapshots;
