//! Periodic work on all logs: retention, compaction, reserved space, checkpoints, expiry of producers, cut segments, failed and vanished
//! log directories; the expiry of delegation tokens; and the counts of the audit log.

pub(crate) mod audit_minutes;
pub(crate) mod balance;
pub(crate) mod busy_logs;
pub(crate) mod checkpoints;
pub(crate) mod cleaner;
pub(crate) mod cut_segments;
pub(crate) mod directory_presence;
pub(crate) mod failed_directories;
pub(crate) mod full_disks;
mod patch_segments;
pub(crate) mod producer_expiry;
pub(crate) mod reopen_logs;
pub(crate) mod retention;
pub(crate) mod set_aside;
pub(crate) mod shard_checks;
pub(crate) mod token_expiry;
pub(crate) mod verify_segments;
