//! Periodic work on all logs: retention, compaction, checkpoints, expiry of producers, failed log
//! directories.

pub(crate) mod checkpoints;
pub(crate) mod cleaner;
pub(crate) mod expire_delayed_operations;
pub(crate) mod failed_directories;
pub(crate) mod producer_expiry;
pub(crate) mod reopen_logs;
pub(crate) mod retention;
