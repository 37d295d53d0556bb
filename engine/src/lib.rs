//! One partition's log on disk, byte for byte compatible with Apache Kafka 3.9: segments, indexes,
//! leader epochs, producer states, recovery, and log directories.
//!
//! Knows nothing of the network or of replicas. A [`log::Log`] belongs to one
//! core. Operations on files are either plans that own what they need (`PlannedLogWrite`, `LogRead`, `PlannedLogFlush`,
//! `ReadyOrPendingOffsetLookup`) and run on the core's ring, or blocking functions, named or documented as such,
//! for start-up and `ring::offload`.
//!
//! - An append: `append` (types) → `append/check_batches_and_enqueue` (first checks) → `append/validate_and_convert` (only if
//!   records must be checked or encoded again) → `append/assign_offsets_and_plan_write` (sequence numbers, offsets,
//!   one write of everything queued) → `append/write` (and `roll`) → `append/finish`.
//! - Small appends of many logs: `append/route` → `journal`. Large ones of a busy log: `direct`.
//! - A read: `read/tail`, or `read` → `read/recent_batches`, or an index (`index/active`, `index/mapped`) and
//!   `read/search` → `read/log_slice`.
//! - A start: `directory` → `journal/replay` → `open/load` → `open/leftover_files`, `select_segments_to_recover`, `recover_one_segment`,
//!   `producers/load`. `lost_end` has the rule for a log that is shorter than it was.
//! - A move into another log directory: `move_log/future_log` (the copy) → `move_log/exchange`
//!   (replaces the log).
//! - Tiered storage: `tiered` (the two starts), `tiered/copy`, `tiered/restart`, and `index_bytes` for remote segments.
//! - Damage: `verify` finds it, and `repair` rewrites a stopped partition.
//! - Records that are cut for damage or divergence: `set_aside`.

pub mod append;
mod close;
pub mod compact;
pub mod config;
mod direct;
pub mod directory;
mod disk;
mod index;
pub mod index_bytes;
pub mod journal;
mod leader_epochs;
pub mod log;
pub mod lost_end;
pub mod metadata_log_files;
mod move_log;
mod open;
mod producers;
mod random;
mod read;
pub mod repair;
mod retention;
mod segment;
pub mod set_aside;
mod standalone_tail;
#[cfg(test)]
mod tests;
mod tiered;
mod truncate;
pub mod verify;

pub use append::check_batches_and_enqueue::{AppendCheckOutcome, QueuedAppend};
pub use append::copies::{expire_copies, free_written_copies};
pub use append::finish::CompletedAppend;
pub use append::flush::{LogFlushResult, LogFlushScope, PlannedLogFlush};
pub use append::validate_and_convert::UnvalidatedAppend;
pub use append::write::{LogWriteResult, PlannedLogWrite, RunningLogWrite};
pub use close::ClosedLogCheckpoint;
pub use direct::{ReaderId, expire_direct_buffers};
pub use directory::contents::{
    LogDirectoryContentsSummary, MetadataLogPresenceOnDisk, identity_file,
};
pub use directory::cut_segments::PlannedCutCheck;
pub use directory::health::LogDirectoryHealth;
pub use directory::meta_properties::{MetaProperties, MetaPropertiesVersion};
pub use directory::partition_name::{PartitionDirectoryKind, TopicPartition};
pub use directory::replica_checkpoint::ReplicaCompletenessCheckpoint;
pub use directory::run_checkpoint::{FoundRunCheckpoint, KraftBrokerRunCheckpoint};
pub use directory::scan_partitions::PartitionOnDisk;
pub use directory::space::DiskSpace;
pub use directory::zookeeper_checkpoint::ZkBrokerChangeCountCheckpoint;
pub use disk::error::DiskError;
pub use disk::reserves;
pub use index::transactions::{AbortedTransaction, PlannedTxnIndexLookup};
pub use leader_epochs::LeaderEpochEnd;
pub use metadata_log_files::quorum_state::QuorumStateFileContents;
pub use move_log::exchange::{CompletedFutureLogSwap, FutureLogSwapError, PlannedFutureLogSwap};
pub use move_log::future_log::{
    FutureLogChunk, FutureLogCopyError, FutureLogOnDisk, PlannedReadForFutureLogCopy,
};
pub use open::error::LogOpenError;
pub use producers::describe::ActiveProducer;
pub use producers::restored::RestoredProducers;
pub use producers::verification::{BatchToVerify, VerificationGuard};
pub use read::log_slice::LogSlice;
pub use read::offset_lookup::{ListOffsetsQuery, ReadyOrPendingOffsetLookup, TimestampAndOffset};
pub use read::segment_offsets::SegmentListView;
pub use read::slice_batches::SliceBatch;
pub use read::tail::TailSlice;
pub use read::unsynced::OfferedWrite;
pub use read::{LogRead, LogReadError, LogReadRange, PendingLogRead};
pub use retention::{ExpiredSegmentRange, PlannedLogRetentionCheck, SegmentsPendingDeletion};
pub use segment::open_files::set_open_segments_max;
pub use segment::removal::DelayedFileRemoval;
pub use tiered::Untiered;
pub use tiered::copy::{CopySource, PlannedCopy, SegmentIndexes, SegmentToCopy};
pub use tiered::restart::{PlannedTieredStart, TieredStart};
