//! The voters of this node's settings, and reports about where those settings and the quorum disagree.

use protocol::batch::BatchIter;
use protocol::batch::control::ControlRecordType;
use protocol::ids::BrokerId;
use protocol::records::raft::LeaderChangeMessage;
use protocol::wire::WireDecoder;

use super::{RaftReplica, RaftReplicaReport, RaftReplicaSettings};
use crate::quorum_state::RaftQuorumState;
use crate::voter_set::{RaftListener, RaftVoter, RaftVoterEntry};

/// The voters of the settings. Without any, a node that has been the only voter stays that: it was standalone.
pub(super) fn static_voters(
    settings: &RaftReplicaSettings,
    stored: &RaftQuorumState,
) -> Vec<RaftVoterEntry> {
    let node = &settings.node;
    if node.static_voters.is_empty() && stored.voters == [node.node_id] {
        return vec![RaftVoterEntry::of_static(
            node.node_id,
            settings.listeners.clone(),
        )];
    }
    let entry = |voter: &RaftVoter| {
        let (name, endpoint) = (node.listener_name.clone(), voter.endpoint.clone());
        RaftVoterEntry::of_static(voter.id, vec![RaftListener { name, endpoint }])
    };
    node.static_voters.iter().map(entry).collect()
}

impl RaftReplica {
    /// Compares the settings with the files. Hosts are left out, since one machine has many names.
    pub(super) fn check_settings_at_start(&mut self) {
        let own = self.voters.iter().find(|it| it.key.matches(self.key()));
        let listed = own.and_then(|it| it.address(&self.settings.node.listener_name));
        if let Some((listed, own)) = listed.zip(self.settings.listeners.first())
            && listed.port != own.endpoint.port
        {
            let (listed, own) = (listed.clone(), own.endpoint.clone());
            self.report(RaftReplicaReport::OtherPort { listed, own });
        }
        if !self.stored.voters.is_empty() {
            let former = self.stored.voters.iter().map(|id| id.0).collect();
            self.compare_static_voters("this node has last run with", former);
        }
    }

    /// Compares the static voters with those in the first batch of the present epoch, if that is among `batches`.
    pub(super) fn check_voters_of_leader(&mut self, batches: &[u8]) {
        let epoch = self.state.epoch;
        let batches = BatchIter::new(batches).flatten();
        let mut control = batches
            .filter(|it| it.header.attributes.is_control() && it.header.leader_epoch == epoch);
        let change = control.find_map(|batch| {
            let record = batch.records().ok()?.next()?.ok()?;
            ControlRecordType::from_key(record.key?)
                .filter(|it| *it == ControlRecordType::LeaderChange)?;
            let change = LeaderChangeMessage::decode(&mut WireDecoder::new(record.value?), 0);
            Some(change.ok()?.voters.iter().map(|it| it.voter_id).collect())
        });
        if let Some(voters) = change {
            self.compare_static_voters("the leader has", voters);
        }
    }

    pub(super) fn check_candidate(&mut self, candidate: BrokerId) {
        let is_known = self.voters.iter().any(|it| it.key.id == candidate);
        if self.has_static_voters() && !is_known {
            self.report(RaftReplicaReport::UnknownCandidate(candidate));
        }
    }

    /// Reports that this node's id is a voter with another directory. To be called after a leader has served a fetch.
    pub(super) fn check_own_directory(&mut self) {
        let is_caught_up = self.fetcher.leader_high_watermark() == Some(self.committed());
        let same_id = self.voters.iter().find(|it| it.key.id == self.key().id);
        if let Some(voter) = same_id.filter(|it| is_caught_up && !it.key.matches(self.key())) {
            self.report(RaftReplicaReport::OtherDirectory(voter.key));
        }
    }

    fn has_static_voters(&self) -> bool {
        self.log().voter_set().kraft_version == 0 && !self.settings.node.static_voters.is_empty()
    }

    fn compare_static_voters(&mut self, source: &'static str, mut others: Vec<i32>) {
        let mut own: Vec<_> = self.static_voters.iter().map(|it| it.key.id.0).collect();
        own.sort_unstable();
        others.sort_unstable();
        if self.has_static_voters() && own != others {
            self.report(RaftReplicaReport::OtherStaticVoters {
                own,
                whose: source,
                others,
            });
        }
    }
}
