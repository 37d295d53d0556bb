//! Keeps the file `chiplog.voter` as the server does, and lets a voter return under its old identity without some of
//! its records.

use protocol::ids::{LeaderEpoch, Offset};
use raft::RaftLogDoubt;

use super::cluster::{SimulatedQuorumKind, SimulatedRaftCluster};
use super::coverage::RaftQuorumCoverage;
use super::disk::{SimulatedLogImage, SimulatedQuorumDisk};
use super::network::SimulatedRaftEvent;
use super::node::{SimulatedRaftNode, SimulatedRelease};

/// A voter forgets its epoch and its vote with its records. So it stays away until its messages have arrived (3 s), and
/// the elections (2 s) and leaders (3 s) that have counted on them have ended.
pub const ABSENCE_MS_MIN: u64 = 8000;

/// What `chiplog.voter` says.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum SimulatedVoterFile {
    #[default]
    Missing,
    Complete,
    Doubted(RaftLogDoubt),
}

impl SimulatedQuorumDisk {
    /// Reads `chiplog.voter` at a start, and creates it if it is missing.
    pub fn doubt_at_start(&mut self) -> Option<RaftLogDoubt> {
        if self.voter_file == SimulatedVoterFile::Missing {
            let is_new =
                (self.state.epoch, self.end().end.offset) == (LeaderEpoch(0), Offset::ZERO);
            self.voter_file = match is_new {
                true => SimulatedVoterFile::Doubted(RaftLogDoubt::Empty),
                false => SimulatedVoterFile::Complete,
            };
        }
        match self.voter_file {
            SimulatedVoterFile::Doubted(cause) => Some(cause),
            SimulatedVoterFile::Missing | SimulatedVoterFile::Complete => None,
        }
    }

    /// A copy of the files, in which `chiplog.voter` has another birth time.
    pub fn backup(&self) -> Self {
        let mut copy = self.clone();
        if copy.voter_file == SimulatedVoterFile::Complete {
            copy.voter_file = SimulatedVoterFile::Doubted(RaftLogDoubt::Copied);
        }
        copy
    }
}

impl SimulatedRaftNode {
    /// Whether the file is behind the process, whose doubt has ended.
    pub fn has_doubt_ended(&self) -> bool {
        matches!(self.disk.voter_file, SimulatedVoterFile::Doubted(_))
            && self.replica().is_some_and(|it| !it.doubts_log())
    }

    pub fn store_end_of_doubt(&mut self) {
        self.disk.voter_file = SimulatedVoterFile::Complete;
        self.lost_disk = None;
    }

    fn is_in_doubt(&self) -> bool {
        self.release == SimulatedRelease::Chiplog
            && self.disk.voter_file != SimulatedVoterFile::Complete
    }
}

impl SimulatedRaftCluster {
    /// The directory of one of the first controllers, formatted again with the same arguments.
    pub fn formatted_disk(&self, node: usize) -> SimulatedQuorumDisk {
        let mut disk = SimulatedQuorumDisk::default();
        if self.kind == SimulatedQuorumKind::Dynamic && node < self.first_voters {
            let entry = |index| SimulatedRaftNode::new(index).entry();
            let entries: Vec<_> = (0..self.first_voters).map(entry).collect();
            disk.write_snapshot(SimulatedLogImage::of_voters(&entries), node, &[]);
        }
        disk
    }

    /// Whether another controller doubts its log.
    pub fn is_another_in_doubt(&self, node: usize) -> bool {
        let mut others = (0..self.controllers)
            .filter(|it| *it != node)
            .map(|it| &self.nodes[it]);
        others.any(SimulatedRaftNode::is_in_doubt)
    }

    /// Whether the rule for a doubted log covers the return of a controller with this disk.
    pub fn may_return_with(&self, node: usize, disk: &SimulatedQuorumDisk) -> bool {
        let controllers = &self.nodes[..self.controllers];
        let mut others = controllers
            .iter()
            .filter(|it| it.key != self.nodes[node].key);
        // It asks the voters of its own log, so no other voters may have committed anything since.
        let end = disk.end().end;
        let voters = disk.end().voter_keys();
        let has_same_voters = |it: &SimulatedRaftNode| it.disk.end().voter_keys() == voters;
        let voter_count = match (&voters, self.kind) {
            (Some(voters), _) => voters.len(),
            (None, SimulatedQuorumKind::Static) => self.first_voters,
            (None, _) => 0,
        };
        // With another empty log it would begin a new quorum.
        let is_empty = |disk: &SimulatedQuorumDisk| disk.end().end.offset == Offset::ZERO;
        self.nodes[node].release == SimulatedRelease::Chiplog
            && self.nodes[node].lost_disk.is_none()
            && voter_count > 1
            && Some((end.epoch, end.offset)) >= self.history.last_voter_change
            && controllers.iter().all(has_same_voters)
            && !others.any(|it| it.is_in_doubt() || (is_empty(disk) && is_empty(&it.disk)))
    }

    /// Ends the process, and starts it with this disk after [`ABSENCE_MS_MIN`].
    pub fn return_with(&mut self, node: usize, disk: SimulatedQuorumDisk) {
        let (end, file) = (disk.end().end, disk.voter_file);
        self.trace(node, format_args!("gets a log up to {end}, {file:?}"));
        self.seen.insert(match file {
            SimulatedVoterFile::Missing => RaftQuorumCoverage::DiskEmptied,
            _ => RaftQuorumCoverage::BackupRestored,
        });
        let voter = &mut self.nodes[node];
        voter.process = None;
        voter.lost_disk = Some(std::mem::replace(&mut voter.disk, disk));
        voter.absent_until_ms = self.now_ms + ABSENCE_MS_MIN;
        self.schedule(ABSENCE_MS_MIN, SimulatedRaftEvent::Start(node));
    }
}
