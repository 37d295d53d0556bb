//! The voters of a quorum, and how they change along the log (KIP-853).
//!
//! A `VotersRecord` takes effect when it is appended, not when it is committed, so a truncation can undo it.

use std::fmt;

use protocol::batch::BatchView;
use protocol::batch::control::ControlRecordType;
use protocol::ids::{BrokerId, Offset};
use protocol::records::raft::{KRaftVersionRecord, VotersRecord};
use protocol::wire::WireDecoder;

use crate::log_summary::RaftBatchError;

/// The address of a controller's listener.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct RaftEndpoint {
    /// A name or an IP address, without brackets.
    pub host: String,
    /// The TCP port.
    pub port: u16,
}

impl fmt::Display for RaftEndpoint {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.host.contains(':') {
            true => write!(f, "[{}]:{}", self.host, self.port),
            false => write!(f, "{}:{}", self.host, self.port),
        }
    }
}

/// A voter with its address on the listener that this node connects to.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RaftVoter {
    /// Its node id.
    pub id: BrokerId,
    /// Its address.
    pub endpoint: RaftEndpoint,
}

/// What the control records up to some offset say about the quorum.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct RaftVoterSet {
    pub kraft_version: i16,
    /// `None` in a static quorum.
    record: Option<VotersRecord<'static>>,
}

impl RaftVoterSet {
    /// The voters that have a listener of this name; `None` in a static quorum.
    pub fn voters_on(&self, listener_name: &str) -> Option<Vec<RaftVoter>> {
        let voters = self.record.as_ref()?.voters.iter().filter_map(|voter| {
            let mut endpoints = voter.endpoints.iter();
            let found = endpoints.find(|it| it.name.eq_ignore_ascii_case(listener_name))?;
            Some(RaftVoter {
                id: BrokerId(voter.voter_id),
                endpoint: RaftEndpoint {
                    host: found.host.to_string(),
                    port: found.port,
                },
            })
        });
        Some(voters.collect())
    }

    /// The set after a batch, if the batch changes it.
    fn changed_by(&self, batch: &BatchView<'_>) -> Result<Option<RaftVoterSet>, RaftBatchError> {
        if !batch.header.attributes.is_control() {
            return Ok(None);
        }
        let offset = batch.header.base_offset;
        let damaged = |source| RaftBatchError::Damaged { offset, source };
        let undecodable = |source| RaftBatchError::ControlRecord { offset, source };
        let mut next = self.clone();
        for record in batch.records().map_err(damaged)? {
            let record = record.map_err(damaged)?;
            let mut value = WireDecoder::new(record.value.unwrap_or_default());
            let record_type = record.key.and_then(ControlRecordType::from_key);
            if record_type == Some(ControlRecordType::KraftVersion) {
                let version = KRaftVersionRecord::decode(&mut value, 0).map_err(undecodable)?;
                next.kraft_version = version.kraft_version;
            } else if record_type == Some(ControlRecordType::KraftVoters) {
                let voters = VotersRecord::decode(&mut value, 0).map_err(undecodable)?;
                next.record = Some(voters.into_owned());
            }
        }
        Ok((next != *self).then_some(next))
    }
}

/// The committed voter set, and the changes that a truncation may still undo.
#[derive(Clone, Debug, Default)]
pub(crate) struct RaftVoterSetHistory {
    committed: RaftVoterSet,
    /// Each with the end offset of its batch, in ascending order.
    uncommitted: Vec<(Offset, RaftVoterSet)>,
}

impl RaftVoterSetHistory {
    pub fn read_snapshot_batch(&mut self, batch: &BatchView<'_>) -> Result<(), RaftBatchError> {
        if let Some(changed) = self.committed.changed_by(batch)? {
            self.committed = changed;
        }
        Ok(())
    }

    pub fn append(&mut self, batch: &BatchView<'_>) -> Result<(), RaftBatchError> {
        if let Some(changed) = self.latest().changed_by(batch)? {
            self.uncommitted.push((batch.header.next_offset(), changed));
        }
        Ok(())
    }

    pub fn truncate_to(&mut self, log_end: Offset) {
        self.uncommitted.retain(|(end, _)| *end <= log_end);
    }

    pub fn commit_to(&mut self, offset: Offset) {
        let count = self.uncommitted.partition_point(|(end, _)| *end <= offset);
        if let Some((_, set)) = self.uncommitted.drain(..count).next_back() {
            self.committed = set;
        }
    }

    pub fn latest(&self) -> &RaftVoterSet {
        let newest = self.uncommitted.last();
        newest.map_or(&self.committed, |(_, set)| set)
    }
}
