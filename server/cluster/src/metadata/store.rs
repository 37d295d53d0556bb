//! The interface of the store that holds the cluster's metadata. Its caller makes decisions on the
//! newest image; the store writes their records, or reports that the image was out of date.
//!
//! Invariant: everything in an image is stored.

use std::pin::Pin;
use std::sync::Arc;

use config::ServerConfig;
use controller::image::MetadataRecordReplayError;
use controller::standalone_bootstrap::StandaloneBrokerRegistration;
use controller::zookeeper::ConfigEntity;
use controller::{ApiError, MetadataImage, MetadataRecord};
use engine::LogOpenError;
use engine::append::AppendError;
use engine::log::Log;
use node::directories::StandaloneLogDirOpener;
use protocol::ids::{LeaderEpoch, Offset};

use crate::metadata::kraft::log::KraftMetadataLog;
use crate::metadata::kraft::quorum::StandaloneQuorumTakeoverError;
use crate::metadata::kraft::replay::MetadataReplayError;

/// Why the metadata cannot be read or written at startup. The node does not start.
#[derive(Debug, thiserror::Error)]
pub enum MetadataStoreStartupError {
    #[error("the metadata log cannot be opened: {0}")]
    Open(#[from] LogOpenError),
    #[error("the metadata log cannot be replayed: {0}")]
    Replay(#[from] MetadataReplayError),
    #[error("this node cannot lead the metadata quorum: {0}")]
    Quorum(#[from] StandaloneQuorumTakeoverError),
    #[error("the metadata log cannot be written: {0}")]
    Append(#[from] AppendError),
    /// A record does not apply to the image it was decided on, which is a defect of chiplog.
    #[error("a metadata record written at startup does not apply: {0}")]
    Apply(#[from] MetadataRecordReplayError),
    /// Concurrent changes by others came first each time.
    #[error(
        "could not change the cluster's metadata because of concurrent changes: start the node again"
    )]
    Outdated,
}

/// How often a change is decided before it fails.
pub const DECISIONS_MAX: usize = 100;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[must_use]
pub enum MetadataWriteOutcome {
    /// The records are stored and in the image.
    Stored,
    /// Nothing is stored, because the metadata was changed elsewhere since the decision. The image
    /// is now up to date.
    Outdated,
}

/// A pending operation of a store, on the metadata shard.
pub type MetadataStoreFuture<'a, T> = Pin<Box<dyn Future<Output = T> + 'a>>;

/// A store of metadata. Writes run one after another; the records of each were decided on the image that
/// [`MetadataStore::image`] returned when the write began.
pub trait MetadataStore {
    fn image(&self) -> Arc<MetadataImage>;

    /// Stores all of the records, or none if it returns an error.
    fn write<'a>(
        &'a self,
        records: &'a [MetadataRecord],
    ) -> MetadataStoreFuture<'a, Result<MetadataWriteOutcome, ApiError>>;

    /// Brings the settings of these entities in the image up to date. A store without other writers has
    /// nothing to do.
    fn refresh<'a>(
        &'a self,
        _entities: &'a [ConfigEntity],
    ) -> MetadataStoreFuture<'a, Result<(), ApiError>> {
        Box::pin(async { Ok(()) })
    }

    /// Does what is due after a change, such as a snapshot, before the next change.
    fn maintain(&self) -> MetadataStoreFuture<'_, ()>;

    /// The leader epoch and the end of the metadata quorum's log; `None` without a quorum, or once
    /// the store is closed.
    fn quorum_end(&self) -> Option<(LeaderEpoch, Offset)>;

    /// Rejects later writes. Returns the log that holds the metadata, if it is one of this node's, for the
    /// caller to close.
    fn close(&self) -> Option<Log>;
}

/// The store of a standalone node, which is also written at startup, before any shard runs.
pub trait StandaloneMetadataStore: MetadataStore + Send {
    /// Registers the node with an epoch greater than all earlier ones, and unfences it. Blocking;
    /// called once, before any write.
    fn register(
        &mut self,
        registration: StandaloneBrokerRegistration,
    ) -> Result<(), MetadataStoreStartupError>;

    /// Stores records. Blocking.
    fn write_blocking(
        &mut self,
        records: &[MetadataRecord],
    ) -> Result<MetadataWriteOutcome, MetadataStoreStartupError>;
}

/// Opens and reads the store of a standalone node. Blocking.
pub fn open(
    config: &ServerConfig,
    opening: &StandaloneLogDirOpener,
) -> Result<Box<KraftMetadataLog>, MetadataStoreStartupError> {
    let settings = config.metadata_log.clone();
    let log = opening.open_metadata_log(Arc::new(settings.log_config()))?;
    let store = KraftMetadataLog::open(opening.cluster_id(), log, settings)?;
    Ok(Box::new(store))
}
