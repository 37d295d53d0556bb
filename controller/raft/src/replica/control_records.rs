//! Builds the leader's control batches. Kafka reads their records in version 0 only, and ends at a batch whose records
//! have different timestamps.

use protocol::batch::control::ControlRecordType;
use protocol::batch::{BatchBuilder, BatchOptions, NewRecord};
use protocol::ids::{BrokerId, Uuid};
use protocol::records::raft::{
    KRaftVersionRecord, LeaderChangeMessage, LeaderChangeMessageVoter, VotersRecord,
};
use protocol::wire::{EncodeError, WireEncoder};

use super::RaftReplica;
use crate::voter_set::{KRAFT_VERSIONS, RaftVoterEntry};

type RaftControlRecord = (ControlRecordType, Vec<u8>);

impl RaftReplica {
    /// The change of the leader. In a dynamic quorum the voters follow, since they may so far be only in the snapshot
    /// at offset 0, which is never fetched. A quorum without static voters becomes dynamic here.
    pub(super) fn first_batch_of_epoch(&self, granted: &[BrokerId]) -> Vec<u8> {
        let voter = |id: BrokerId| LeaderChangeMessageVoter {
            voter_id: id.0,
            voter_directory_id: Uuid::ZERO,
        };
        let change = LeaderChangeMessage {
            version: 0,
            leader_id: self.key().id.0,
            voters: self.voters.iter().map(|it| voter(it.key.id)).collect(),
            granting_voters: granted.iter().copied().map(voter).collect(),
        };
        let mut records = vec![record(ControlRecordType::LeaderChange, |out| {
            change.encode(out, 0)
        })];
        let level = self.log().voter_set().kraft_version;
        if level > 0 || self.settings.node.static_voters.is_empty() {
            records.push(version_record(level.max(1)));
            let voters = self
                .voters
                .iter()
                .map(|it| match it.key.matches(self.key()) {
                    true => self.own_entry(),
                    false => it.clone(),
                });
            records.push(voters_record(&voters.collect::<Vec<_>>()));
        }
        self.control_batch(&records)
    }

    /// The first voters in the log of a static quorum come with the level that allows them.
    pub(super) fn batch_of_voters(&self, voters: &[RaftVoterEntry]) -> Vec<u8> {
        let mut records = Vec::from_iter(self.is_static().then(|| version_record(1)));
        records.push(voters_record(voters));
        self.control_batch(&records)
    }

    pub(super) fn own_entry(&self) -> RaftVoterEntry {
        RaftVoterEntry {
            key: self.key(),
            listeners: self.settings.listeners.clone(),
            kraft_versions: KRAFT_VERSIONS,
        }
    }

    fn control_batch(&self, records: &[RaftControlRecord]) -> Vec<u8> {
        let mut batch = BatchBuilder::new(BatchOptions {
            base_offset: self.log_end().offset,
            leader_epoch: self.state.epoch,
            control: true,
            ..BatchOptions::default()
        });
        for (kind, value) in records {
            batch.append(&NewRecord {
                timestamp: self.wall_clock,
                key: Some(&kind.key()),
                value: Some(value),
                ..NewRecord::default()
            });
        }
        batch.finish()
    }
}

fn version_record(kraft_version: i16) -> RaftControlRecord {
    let version = KRaftVersionRecord {
        version: 0,
        kraft_version,
    };
    record(ControlRecordType::KraftVersion, |out| {
        version.encode(out, 0)
    })
}

fn voters_record(voters: &[RaftVoterEntry]) -> RaftControlRecord {
    let voters = VotersRecord {
        version: 0,
        voters: voters.iter().map(RaftVoterEntry::record).collect(),
    };
    record(ControlRecordType::KraftVoters, |out| voters.encode(out, 0))
}

fn record(
    kind: ControlRecordType,
    encode: impl FnOnce(&mut WireEncoder) -> Result<(), EncodeError>,
) -> RaftControlRecord {
    let mut out = WireEncoder::new();
    encode(&mut out).expect("the record has only the fields of its version");
    (kind, out.finish().bytes)
}
