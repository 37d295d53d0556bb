//! Why the observer stops, in the words with which the broker ends.

use std::io;
use std::path::{Path, PathBuf};

use engine::append::AppendError;
use protocol::ids::{BrokerId, Offset};
use raft::{RaftBatchError, RaftEndpoint};

use crate::kraft::registration::unsupported_features;
use crate::metadata::kraft::replay::MetadataReplayError;

/// Why the broker cannot follow the metadata log.
#[derive(Debug, thiserror::Error)]
pub enum KraftObserverError {
    #[error(
        "this broker's copy of the metadata log cannot be used: {source}. The controllers have the original: \
         remove {}, and the next start fetches it",
        .directory.display()
    )]
    UnusableCopy {
        directory: PathBuf,
        source: KraftMetadataLogCopyError,
    },
    #[error(
        "this controller's metadata log in {} cannot be used: {source}. Nothing was changed. A voter must not go on \
         without what it has acknowledged: if the other voters have a leader, run \
         `chiplog storage recover-quorum --config FILE --discard-log`",
        .directory.display()
    )]
    UnusableVoterLog {
        directory: PathBuf,
        source: KraftMetadataLogCopyError,
    },
    #[error(
        "the metadata quorum was recovered without this controller, or this one was formatted as a second quorum. It \
         must not run with its log in {}. To join the others, run `chiplog storage recover-quorum --config FILE --discard-log`, \
         start the node, and add it as a voter: see docs/recover.md",
        .0.display()
    )]
    Superseded(PathBuf),
    #[error(
        "neither controller.quorum.voters nor controller.quorum.bootstrap.servers names a controller"
    )]
    NoController,
    #[error(
        "the controller at {endpoint} names node {id} as the leader of the quorum, and that is this broker's \
         node.id: brokers and controllers need different ids. Give the broker another id, and directories that \
         are formatted with it"
    )]
    IdOfController {
        endpoint: RaftEndpoint,
        id: BrokerId,
    },
    #[error("this broker cannot follow the metadata log: {0}")]
    Copy(KraftMetadataLogCopyError),
    #[error(
        "the metadata log has records that this broker cannot read, because of the cluster's features: {}. See \
         docs/cluster.md for the levels with which chiplog can join",
        .0.join("; ")
    )]
    Features(Vec<String>),
    /// The quorum is not the one that the copy was made from.
    #[error(
        "the metadata log of the controller at {endpoint} does not continue this broker's copy: {conflict}. The \
         quorum was formatted again or restored from a backup, and nothing was changed here. {}",
        remedy_for_other_history(.directory)
    )]
    OtherHistory {
        endpoint: RaftEndpoint,
        conflict: String,
        directory: PathBuf,
    },
}

/// Why an operation on the local copy of the metadata log failed.
#[derive(Debug, thiserror::Error)]
pub enum KraftMetadataLogCopyError {
    #[error(transparent)]
    Io(#[from] io::Error),
    #[error(transparent)]
    Append(#[from] AppendError),
    #[error(transparent)]
    Batch(#[from] RaftBatchError),
    #[error(transparent)]
    Replay(#[from] MetadataReplayError),
    #[error("the copy has no committed batch that begins at offset {0}")]
    MissingBatch(Offset),
    /// The broker stops.
    #[error("the copy is closed")]
    Closed,
}

impl From<KraftMetadataLogCopyError> for KraftObserverError {
    /// A record that cannot be decoded is explained by the cluster's features, if they are beyond the broker's.
    fn from(error: KraftMetadataLogCopyError) -> Self {
        if let KraftMetadataLogCopyError::Replay(MetadataReplayError::Record { features, .. }) =
            &error
        {
            let in_the_way = unsupported_features(None, features);
            if !in_the_way.is_empty() {
                return Self::Features(in_the_way);
            }
        }
        Self::Copy(error)
    }
}

/// What an operator can do about a quorum that is not the one which the copy in `directory` was made from.
pub fn remedy_for_other_history(directory: &Path) -> String {
    format!(
        "Start the controllers with their former directories. Or, to join this quorum, remove {} while the \
         broker is stopped: logs of partitions that the quorum does not assign to it are then renamed to *-stray",
        directory.display()
    )
}
