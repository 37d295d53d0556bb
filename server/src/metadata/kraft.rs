//! A KRaft metadata log with its snapshots. A standalone node writes it as a quorum of one (`log`, `quorum`); a
//! KRaft broker replays its copy, and writes snapshots of it.

pub(crate) mod batches;
pub(crate) mod bootstrap;
pub(crate) mod format_files;
pub(super) mod log;
pub(super) mod quorum;
pub(crate) mod replay;
pub(crate) mod snapshots;
