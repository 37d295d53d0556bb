//! Keeps the directories of a broker in KRaft mode from a standalone node, and those of a standalone node from such
//! a broker. The first would acknowledge records that the cluster never gets; the second would set all logs aside.
//!
//! A standalone node records itself in `quorum-state` as the leader and the only voter. Blocks on the disk, and
//! changes nothing.

use std::ops::ControlFlow;

use config::ValidatedConfigValues;
use config::kraft::why_no_controllers;
use config::kraft_controller::may_mean_to_join;
use engine::MetadataLogPresenceOnDisk;
use engine::directory::format::BOOTSTRAP_CHECKPOINT;
use engine::directory::preview;
use engine::metadata_log_files::snapshot::{self, MetadataSnapshotId};
use protocol::batch::control::ControlRecordType;
use protocol::ids::BrokerId;

use super::locate_metadata_log::{
    LogDirLayoutError, LogDirsScanResult, MetadataLogLocation, ScannedLogDir,
};
use super::quorum_copy::quorum_state_in;

/// Why the settings and the directories are of different modes.
#[derive(Debug, thiserror::Error)]
pub enum StandaloneOrKraftLogDirError {
    #[error(
        "process.roles=broker is set, but {why}, and {path} is formatted for a cluster. Nothing was changed. \
         Name the controllers to start a broker of that cluster. To start a standalone node, whose records no \
         cluster gets, set chiplog.standalone=true"
    )]
    Formatted { path: String, why: String },
    #[error(
        "process.roles=broker is set, but {why}. Name the controllers to start a broker of a KRaft cluster, \
         which fetches the metadata log from them. As a standalone node it cannot start: {source}"
    )]
    NoMetadataLog {
        why: String,
        source: LogDirLayoutError,
    },
    #[error(
        "{path} belongs to a broker under the KRaft controller {leader}, but {why}. Nothing was changed. Restore \
         the broker's settings: process.roles=broker (or zookeeper.connect during a migration), and the \
         controllers in controller.quorum.voters or controller.quorum.bootstrap.servers. If the node was a controller \
         too, keep that role, and name all controllers"
    )]
    QuorumCopy {
        path: String,
        leader: BrokerId,
        why: String,
    },
    #[error(
        "the metadata log in {0} was written by a standalone node, whose topics the controllers do not know. \
         Nothing was changed. To join the cluster, keep these directories, and set log.dirs (and \
         metadata.log.dir) to new ones that are formatted for it. To read the records, start a standalone node \
         on these, without controller.quorum.voters and controller.quorum.bootstrap.servers"
    )]
    StandaloneLog(String),
    #[error(
        "{0} is formatted to join a quorum, but controller.quorum.bootstrap.servers may name only this node. Nothing \
         was changed. Set chiplog.standalone=false to join the quorum, or true to start a standalone node, whose \
         records no cluster gets"
    )]
    FormattedToJoin(String),
}

impl LogDirsScanResult {
    /// For a standalone start: fails if the directories are those of a broker in KRaft mode.
    pub(super) fn reject_kraft_broker(
        &self,
        decision: &Result<MetadataLogLocation, LogDirLayoutError>,
        values: &ValidatedConfigValues,
    ) -> Result<(), StandaloneOrKraftLogDirError> {
        let why = why_no_controllers(values);
        if let Ok(location) = decision {
            let directory = &self.directories[location.metadata];
            if is_formatted_without_voters(directory) && may_mean_to_join(values.given()) {
                return Err(StandaloneOrKraftLogDirError::FormattedToJoin(
                    directory.name(),
                ));
            }
            let observed = quorum_state_in(directory).filter(|it| !it.voters.contains(&self.node));
            let leader = observed.and_then(|it| it.leader);
            if let Some(leader) = leader.filter(|it| *it != self.node) {
                return Err(StandaloneOrKraftLogDirError::QuorumCopy {
                    path: directory.name(),
                    leader,
                    why: why
                        .unwrap_or_else(|| "the settings are those of a standalone node".into()),
                });
            }
        }
        let Some(why) = why.filter(|_| !values.flag("chiplog.standalone")) else {
            return Ok(());
        };
        let formatted = self.directories.iter().find(|it| it.identity().is_some());
        match (decision, formatted) {
            (Ok(location), Some(directory)) if location.is_new => {
                let path = directory.name();
                Err(StandaloneOrKraftLogDirError::Formatted { path, why })
            }
            (Err(error @ LogDirLayoutError::NoMetadataLog(_)), _) => {
                let source = error.clone();
                Err(StandaloneOrKraftLogDirError::NoMetadataLog { why, source })
            }
            _ => Ok(()),
        }
    }

    /// For a start in KRaft mode: fails if a standalone node has written the metadata log.
    pub(super) fn reject_standalone_metadata_log(
        &self,
    ) -> Result<(), StandaloneOrKraftLogDirError> {
        let mut directories = self.directories.iter();
        let led_alone = directories.find(|directory| {
            let state = quorum_state_in(directory);
            state.is_some_and(|it| it.leader == Some(self.node) && it.voters == [self.node])
        });
        led_alone.map_or(Ok(()), |it| {
            Err(StandaloneOrKraftLogDirError::StandaloneLog(it.name()))
        })
    }
}

/// Whether no node has run in a directory whose formatting has named no first voters.
fn is_formatted_without_voters(directory: &ScannedLogDir) -> bool {
    let found = directory.found();
    if found.is_none_or(|it| it.metadata_log == MetadataLogPresenceOnDisk::None) {
        return directory.path.join(BOOTSTRAP_CHECKPOINT).exists();
    }
    // Kafka 4.4 writes the snapshot at offset 0 also without voters.
    let (log, mut has_voters) = (preview::metadata_log(&directory.path), false);
    let read = snapshot::read(&log, MetadataSnapshotId::FIRST, &mut |batch| {
        let records = batch.records().into_iter().flatten().map_while(Result::ok);
        let mut kinds = records.filter_map(|it| ControlRecordType::from_key(it.key?));
        has_voters |= kinds.any(|it| it == ControlRecordType::KraftVoters);
        ControlFlow::Continue(())
    });
    read.is_ok() && !has_voters && quorum_state_in(directory).is_none()
}
