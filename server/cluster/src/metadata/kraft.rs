//! A KRaft metadata log with its snapshots. A standalone node writes it as a quorum of one (`log`, `quorum`); a
//! KRaft broker replays its copy, and writes snapshots of it.
//!
//! A standalone node has no voter, which would end when it cannot write: on a full disk it has to keep serving reads.
//! It rejects a log that is damaged before its end, since topics created later would lose their logs.

pub mod batches;
pub mod bootstrap;
pub mod format_files;
pub(super) mod log;
pub(super) mod quorum;
pub mod replay;
pub(crate) mod snapshots;
