//! The voters of a quorum, and how they change along the log (KIP-853).
//!
//! A `VotersRecord` takes effect when it is appended, not when it is committed, so a truncation can undo it.

use std::fmt;

use protocol::batch::BatchView;
use protocol::batch::control::ControlRecordType;
use protocol::ids::{BrokerId, Offset, Uuid};
use protocol::records::raft::{
    Endpoint, KRaftVersionFeature, KRaftVersionRecord, VotersRecord, VotersRecordVoter,
};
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

/// The lowest and highest level of kraft.version that this crate implements.
pub(crate) const KRAFT_VERSIONS: (i16, i16) = (0, 1);

/// Identifies a node's copy of the log. A node with a new disk has another key, and has made none of the old one's promises.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct RaftReplicaKey {
    /// `node.id`.
    pub id: BrokerId,
    /// The id of the directory with the metadata log; zero where a static quorum or an old version lacks it.
    pub directory: Uuid,
}

impl RaftReplicaKey {
    pub(crate) fn without_directory(id: BrokerId) -> Self {
        Self {
            id,
            directory: Uuid::ZERO,
        }
    }

    /// Whether `replica` is the node that this key names. Without a directory it names any of the id.
    pub(crate) fn matches(self, replica: RaftReplicaKey) -> bool {
        let is_any = self.directory.is_zero() || cfg!(feature = "bug-any-directory");
        self.id == replica.id && (is_any || self.directory == replica.directory)
    }
}

impl fmt::Display for RaftReplicaKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "ReplicaKey(id={}, directoryId={})",
            self.id, self.directory
        )
    }
}

/// An advertised controller listener.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RaftListener {
    /// Its name, in upper case.
    pub name: String,
    /// Its address.
    pub endpoint: RaftEndpoint,
}

impl RaftListener {
    /// A listener from the fields of a message.
    pub fn new(name: &str, host: &str, port: u16) -> Self {
        let host = host.to_owned();
        Self {
            name: name.to_uppercase(),
            endpoint: RaftEndpoint { host, port },
        }
    }
}

pub(crate) fn address_on<'a>(
    listeners: &'a [RaftListener],
    name: &str,
) -> Option<&'a RaftEndpoint> {
    let found = listeners
        .iter()
        .find(|it| it.name.eq_ignore_ascii_case(name));
    found.map(|it| &it.endpoint)
}

/// A voter with all that a `VotersRecord` has of it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RaftVoterEntry {
    /// Its node and directory.
    pub key: RaftReplicaKey,
    /// Its controller listeners.
    pub listeners: Vec<RaftListener>,
    /// The lowest and highest level of kraft.version that it supports.
    pub kraft_versions: (i16, i16),
}

impl RaftVoterEntry {
    pub(crate) fn of_static(id: BrokerId, listeners: Vec<RaftListener>) -> Self {
        Self {
            key: RaftReplicaKey::without_directory(id),
            listeners,
            kraft_versions: (0, 0),
        }
    }

    /// Its address on a listener.
    pub fn address(&self, listener_name: &str) -> Option<&RaftEndpoint> {
        address_on(&self.listeners, listener_name)
    }

    pub(crate) fn record(&self) -> VotersRecordVoter<'_> {
        let endpoints = self.listeners.iter().map(|it| Endpoint {
            name: it.name.as_str().into(),
            host: it.endpoint.host.as_str().into(),
            port: it.endpoint.port,
        });
        let (min_supported_version, max_supported_version) = self.kraft_versions;
        VotersRecordVoter {
            voter_id: self.key.id.0,
            voter_directory_id: self.key.directory,
            endpoints: endpoints.collect(),
            kraft_version_feature: KRaftVersionFeature {
                min_supported_version,
                max_supported_version,
            },
        }
    }

    fn of_record(voter: &VotersRecordVoter<'_>) -> Self {
        let listeners = voter
            .endpoints
            .iter()
            .map(|it| RaftListener::new(&it.name, &it.host, it.port));
        let range = &voter.kraft_version_feature;
        Self {
            key: RaftReplicaKey {
                id: BrokerId(voter.voter_id),
                directory: voter.voter_directory_id,
            },
            listeners: listeners.collect(),
            kraft_versions: (range.min_supported_version, range.max_supported_version),
        }
    }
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
        let voters = self.entries()?.into_iter().filter_map(|voter| {
            let endpoint = voter.address(listener_name)?.clone();
            Some(RaftVoter {
                id: voter.key.id,
                endpoint,
            })
        });
        Some(voters.collect())
    }

    /// All voters; `None` in a static quorum.
    pub fn entries(&self) -> Option<Vec<RaftVoterEntry>> {
        let voters = self.record.as_ref()?.voters.iter();
        Some(voters.map(RaftVoterEntry::of_record).collect())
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

    /// Whether any of the sets has the node. After a start, those since the snapshot all count as uncommitted.
    pub fn may_include(&self, replica: RaftReplicaKey) -> bool {
        let uncommitted = self.uncommitted.iter().map(|(_, set)| set);
        let sets = uncommitted.chain([&self.committed]);
        let mut voters = sets.filter_map(RaftVoterSet::entries).flatten();
        voters.any(|voter| voter.key.matches(replica))
    }

    pub fn has_uncommitted(&self) -> bool {
        !self.uncommitted.is_empty()
    }

    pub fn latest(&self) -> &RaftVoterSet {
        let newest = self.uncommitted.last();
        newest.map_or(&self.committed, |(_, set)| set)
    }
}
