//! A standalone node is a KRaft quorum of one. At every start it becomes the leader in a new epoch,
//! which it records in `quorum-state` and in the log.
//!
//! Invariants: an epoch is in `quorum-state` before its first record is written, and a log with
//! other voters is not modified.

use std::path::Path;

use controller::MetadataRecord;
use controller::image::MetadataImage;
use controller::kraft_control::activation;
use controller::replica_directories;
use controller::standalone_bootstrap::{self, RegisteredBrokerState, StandaloneBrokerRegistration};
use engine::QuorumStateFileContents;
use node::clock;
use protocol::batch::control::ControlRecordType;
use protocol::ids::{BrokerEpoch, BrokerId, LeaderEpoch, Offset, Uuid};
use protocol::records::raft::{LeaderChangeMessage, LeaderChangeMessageVoter, VotersRecord};
use protocol::wire::WireDecoder;

use crate::metadata::kraft::batches::{control_batch, encoded, in_epoch};
use crate::metadata::kraft::replay::KraftVersionAndVoters;

/// Why the node cannot lead the quorum.
#[derive(Debug, thiserror::Error)]
pub enum StandaloneQuorumTakeoverError {
    /// The quorum has other voters, which may have newer records.
    #[error(
        "its quorum has the voters {voters:?}, but a standalone node ({node}) must be the only voter. \
         A node of that quorum needs process.roles, and all controllers in controller.quorum.voters \
         or controller.quorum.bootstrap.servers"
    )]
    OtherVoters { voters: Vec<i32>, node: i32 },
    #[error("its quorum-state file: {0}")]
    State(#[from] std::io::Error),
}

/// Records in `quorum-state` that the node leads in an epoch greater than all earlier ones. Returns
/// the epoch and the batch to append first. Blocking.
pub fn begin_epoch(
    directory: &Path,
    last_epoch: LeaderEpoch,
    kraft: &KraftVersionAndVoters,
    node: BrokerId,
) -> Result<(LeaderEpoch, Vec<u8>), StandaloneQuorumTakeoverError> {
    let former = QuorumStateFileContents::read(directory)?;
    check_voters(node, former.as_ref(), kraft)?;
    let seen = former.map_or(LeaderEpoch(0), |state| state.leader_epoch);
    let epoch = LeaderEpoch(seen.max(last_epoch).0 + 1);
    let state = QuorumStateFileContents {
        version: u8::from(kraft.level > 0),
        leader: Some(node),
        leader_epoch: epoch,
        voted: None,
        voters: vec![node],
    };
    state.write(directory)?;
    tracing::info!(
        epoch = epoch.0,
        "leading the metadata quorum, of which this node is the only voter"
    );
    Ok((epoch, leader_change(node, epoch)))
}

/// Returns the node's registration, preceded in a new log by the first records, with `bootstrap`
/// inside their transaction.
pub fn start_records(
    image: &MetadataImage,
    log_end: Offset,
    mut registration: StandaloneBrokerRegistration,
    bootstrap: Vec<MetadataRecord>,
) -> Vec<MetadataRecord> {
    let mut records = activation::first_records(image, &bootstrap);
    if !replica_directories::are_recorded(image) {
        registration.log_dirs.clear();
    }
    let epoch = BrokerEpoch(log_end.0 + records.len() as i64);
    registration.epoch = epoch;
    let ready = standalone_bootstrap::advance(registration.id, epoch, RegisteredBrokerState::Ready);
    records.extend([standalone_bootstrap::register(&registration), ready]);
    records
}

fn check_voters(
    node: BrokerId,
    state: Option<&QuorumStateFileContents>,
    kraft: &KraftVersionAndVoters,
) -> Result<(), StandaloneQuorumTakeoverError> {
    let in_log = kraft.voters.as_deref().map(|body| {
        let voters = VotersRecord::decode(&mut WireDecoder::new(body), 0);
        voters.map_or(Vec::new(), |v| {
            v.voters.iter().map(|v| v.voter_id).collect()
        })
    });
    let in_state = state.map(|state| state.voters.iter().map(|voter| voter.0).collect());
    let voters: Vec<i32> = in_log.or(in_state).unwrap_or_default();
    if voters.is_empty() || voters == [node.0] {
        return Ok(());
    }
    Err(StandaloneQuorumTakeoverError::OtherVoters {
        voters,
        node: node.0,
    })
}

/// The control batch that begins an epoch. Kafka 3.9 reads version 0 only, whatever kraft.version.
fn leader_change(node: BrokerId, epoch: LeaderEpoch) -> Vec<u8> {
    let voter = LeaderChangeMessageVoter {
        voter_id: node.0,
        voter_directory_id: Uuid::ZERO,
    };
    let message = LeaderChangeMessage {
        version: 0,
        leader_id: node.0,
        voters: vec![voter.clone()],
        granting_voters: vec![voter],
    };
    let value = encoded(|out| message.encode(out, 0));
    let records = [(ControlRecordType::LeaderChange, value)];
    control_batch(&records, clock::now_ms(), in_epoch(epoch))
}
