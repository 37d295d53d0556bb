//! Encodes the two files in the format of a snapshot that `chiplog storage format` writes.

use controller::{MetadataImage, MetadataRecord};
use node::clock;
use protocol::ids::{LeaderEpoch, TimestampMs};
use protocol::records::raft::VotersRecord;
use protocol::wire::{EncodeError, WireEncoder};

use crate::metadata::bootstrap_credentials::BootstrapScramCredentials;
use crate::metadata::kraft::batches;
use crate::metadata::kraft::replay::KraftVersionAndVoters;

/// The content of `bootstrap.checkpoint`: the records with which the first leader of a quorum begins its log.
pub fn encode_bootstrap_checkpoint(
    features: &[MetadataRecord],
    credentials: &BootstrapScramCredentials,
) -> Vec<u8> {
    let mut records = features.to_vec();
    records.extend(credentials.records(&MetadataImage::new("")));
    let kraft = KraftVersionAndVoters {
        level: 0,
        voters: None,
    };
    batches::snapshot(&records, LeaderEpoch(0), TimestampMs(0), &kraft)
}

/// The content of the snapshot at offset 0, from which a dynamic quorum knows its first voters (KIP-853).
pub fn encode_initial_voters_snapshot(voters: &VotersRecord<'_>) -> Result<Vec<u8>, EncodeError> {
    let mut body = WireEncoder::new();
    voters.encode(&mut body, 0)?;
    let kraft = KraftVersionAndVoters {
        level: 1,
        voters: Some(body.finish().bytes),
    };
    Ok(batches::snapshot(
        &[],
        LeaderEpoch(0),
        clock::now_ms(),
        &kraft,
    ))
}
