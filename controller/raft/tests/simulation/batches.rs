//! Real batches for the simulated logs and snapshots.

use protocol::batch::control::ControlRecordType;
use protocol::batch::{BatchBuilder, BatchOptions, BatchView, NewRecord};
use protocol::ids::{BrokerId, LeaderEpoch, Offset, TimestampMs};
use protocol::records::raft::{Endpoint, KRaftVersionRecord, VotersRecord, VotersRecordVoter};
use protocol::wire::{WireDecoder, WireEncoder};
use raft::{RaftEndpoint, RaftOffsetAndEpoch, RaftVoter};

pub const LISTENER: &str = "CONTROLLER";
pub const VOTER_COUNT: usize = 3;

/// The port of a voter is its index, so every host name reaches it.
pub fn voters(host: &str) -> Vec<RaftVoter> {
    let voter = |index| RaftVoter {
        id: BrokerId(index as i32),
        endpoint: RaftEndpoint {
            host: host.to_owned(),
            port: index as u16,
        },
    };
    (0..VOTER_COUNT).map(voter).collect()
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SimulatedMetadataBatch {
    pub base_offset: Offset,
    pub end: RaftOffsetAndEpoch,
    pub bytes: Vec<u8>,
}

impl SimulatedMetadataBatch {
    pub fn of(batch: &BatchView<'_>) -> Self {
        SimulatedMetadataBatch {
            base_offset: batch.header.base_offset,
            end: RaftOffsetAndEpoch {
                offset: batch.header.next_offset(),
                epoch: batch.header.leader_epoch,
            },
            bytes: batch.bytes.to_vec(),
        }
    }

    pub fn with_records(offset: Offset, epoch: LeaderEpoch, time_ms: i64, count: usize) -> Self {
        Self::build(offset, epoch, time_ms, &vec![(None, vec![1]); count])
    }

    pub fn with_voters(offset: Offset, epoch: LeaderEpoch, time_ms: i64, host: &str) -> Self {
        let voter = |voter: RaftVoter| VotersRecordVoter {
            voter_id: voter.id.0,
            endpoints: vec![Endpoint {
                name: LISTENER.into(),
                host: voter.endpoint.host.into(),
                port: voter.endpoint.port,
            }],
            ..VotersRecordVoter::default()
        };
        let voters = VotersRecord {
            version: 0,
            voters: voters(host).into_iter().map(voter).collect(),
        };
        let version = KRaftVersionRecord {
            version: 0,
            kraft_version: 1,
        };
        let (mut first, mut second) = (WireEncoder::new(), WireEncoder::new());
        version.encode(&mut first, 0).unwrap();
        voters.encode(&mut second, 0).unwrap();
        let records = [
            (Some(ControlRecordType::KraftVersion), first.finish().bytes),
            (Some(ControlRecordType::KraftVoters), second.finish().bytes),
        ];
        Self::build(offset, epoch, time_ms, &records)
    }

    fn build(
        base_offset: Offset,
        leader_epoch: LeaderEpoch,
        time_ms: i64,
        records: &[(Option<ControlRecordType>, Vec<u8>)],
    ) -> Self {
        let mut builder = BatchBuilder::new(BatchOptions {
            base_offset,
            leader_epoch,
            control: records[0].0.is_some(),
            ..BatchOptions::default()
        });
        for (control_type, value) in records {
            let key = control_type.map(ControlRecordType::key);
            builder.append(&NewRecord {
                timestamp: TimestampMs(time_ms),
                key: key.as_ref().map(|key| &key[..]),
                value: Some(value),
                headers: &[],
            });
        }
        Self::of(&BatchView::first_of(&builder.finish()).unwrap())
    }

    pub fn view(&self) -> BatchView<'_> {
        BatchView::first_of(&self.bytes).unwrap()
    }

    /// The host of the voters, if the batch has a `VotersRecord`.
    pub fn voters_host(&self) -> Option<String> {
        let view = self.view();
        if !view.header.attributes.is_control() {
            return None;
        }
        let value = view.records().unwrap().last()?.unwrap().value?;
        let record = VotersRecord::decode(&mut WireDecoder::new(value), 0).unwrap();
        Some(record.voters[0].endpoints[0].host.to_string())
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SimulatedMetadataSnapshot {
    pub id: RaftOffsetAndEpoch,
    pub bytes: Vec<u8>,
}

impl SimulatedMetadataSnapshot {
    /// A snapshot of these batches, which begin at offset 0. Its bytes depend on the time.
    pub fn of(log: &[SimulatedMetadataBatch], time_ms: i64) -> Self {
        let id = log.last().unwrap().end;
        let mut bytes = Vec::new();
        if let Some(host) = log.iter().rev().find_map(|batch| batch.voters_host()) {
            bytes = SimulatedMetadataBatch::with_voters(Offset(0), id.epoch, time_ms, &host).bytes;
        }
        bytes.extend(SimulatedMetadataBatch::with_records(Offset(2), id.epoch, time_ms, 9).bytes);
        SimulatedMetadataSnapshot { id, bytes }
    }
}
