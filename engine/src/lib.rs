//! One partition's log on disk, byte for byte compatible with Apache Kafka 3.9: segments, indexes,
//! leader epochs, producer states, recovery, and log directories.
//!
//! Knows nothing of the network, of replicas or of other partitions. A [`log::Log`] belongs to one
//! core. Operations on files are either plans that own what they need (`LogWrite`, `LogRead`, `LogFlush`,
//! `OffsetLookup`) and run on the core's ring, or blocking functions, named or documented as such,
//! for start-up and `ring::offload`.
//!
//! - An append: `append` (types) → `append/enqueue` (first checks) → `append/validate_records` (only if
//!   records must be checked or encoded again) → `append/assign_offsets` (sequence numbers, offsets,
//!   one write of everything queued) → `append/write` (and `roll`) → `append/finish`.
//! - A read: `read` → `read/recent_batches`, or an index (`index/active`, `index/mapped`) and
//!   `read/search` → `read/log_slice`.
//! - A start: `directory` → `open/load` → `open/leftover_files`, `repair`, `recovery`,
//!   `producers/load`.
//! - A move into another log directory: `move_log/future_log` (the copy) → `move_log/exchange`
//!   (replaces the log).

pub mod append;
mod close;
pub mod compact;
pub mod config;
pub mod directory;
mod disk;
mod index;
mod leader_epochs;
pub mod log;
mod log_end;
pub mod metadata;
mod moving;
mod open;
mod producers;
mod random;
mod read;
mod retention;
mod segment;
#[cfg(test)]
mod tests;
mod truncate;

pub use append::enqueue::{Checked, Queued};
pub use append::finish::Done;
pub use append::flush::{Flush, FlushTo, Flushed};
pub use append::prepare::Preparation;
pub use append::write::{Write, Written};
pub use close::Closed;
pub use directory::contents::{DirectoryContents, MetadataLogFiles, identity_file};
pub use directory::health::DirectoryHealth;
pub use directory::meta_properties::{MetaProperties, MetaVersion};
pub use directory::partition_name::{DirectoryKind, TopicPartition};
pub use directory::replica_checkpoint::ReplicaCheckpoint;
pub use directory::space::DiskSpace;
pub use directory::survey::FoundPartition;
pub use directory::zookeeper_checkpoint::ZooKeeperCheckpoint;
pub use disk::error::DiskError;
pub use index::transactions::{AbortedLookup, AbortedTransaction};
pub use leader_epochs::EpochEnd;
pub use metadata::quorum_state::QuorumState;
pub use moving::exchange::{Exchange, ExchangeError, Exchanged};
pub use moving::future_log::{CopyError, CopyPiece, CopyRead, FutureLog};
pub use open::error::OpenError;
pub use producers::active::ActiveProducer;
pub use producers::verification::VerificationGuard;
pub use read::log_slice::LogSlice;
pub use read::offset_lookup::{FoundOffset, OffsetLookup, OffsetQuery};
pub use read::segment_offsets::SegmentOffsets;
pub use read::{PendingRead, Read, ReadError, ReadFrom};
pub use retention::{Expired, ExpiredSegments, RetentionCheck};
pub use segment::open_files::set_open_segments_max;
pub use segment::removal::Removal;
