//! Schedules by name in which a voter doubts its log. The invariants are checked in them too.

use raft::RaftVoterChange;

use crate::cluster::SimulatedQuorumKind::{Dynamic, Grown, Static};
use crate::cluster::SimulatedRaftCluster;
use crate::coverage::RaftQuorumCoverage;
use crate::lost_records::{ABSENCE_MS_MIN, SimulatedVoterFile};
use crate::schedules::quorum;

/// Only the leader has a committed record, and is down, when the other voter that had it returns. Returns the leader,
/// that voter and the third one too.
fn quorums_after_a_loss() -> impl Iterator<Item = (SimulatedRaftCluster, [usize; 3])> {
    let cases = [
        (Static, true),
        (Static, false),
        (Dynamic, true),
        (Dynamic, false),
    ];
    cases.into_iter().map(|(kind, has_backup)| {
        let (mut cluster, leader, others) = quorum(kind, 3, 3);
        let (returning, behind) = (others[0], others[1]);
        let disk = match has_backup {
            true => cluster.nodes[returning].disk.backup(),
            false => cluster.formatted_disk(returning),
        };
        cluster.isolate(&[behind]);
        let record = cluster.append(leader).unwrap();
        cluster.run_until(|it| it.history.is_committed(&record));
        cluster.crash(leader);
        assert!(cluster.may_return_with(returning, &disk));
        cluster.return_with(returning, disk);
        cluster.network.cuts.clear();
        cluster.run_for(ABSENCE_MS_MIN + 20_000);
        (cluster, [leader, returning, behind])
    })
}

#[test]
fn a_voter_returns_with_an_empty_disk_or_from_a_backup() {
    for (mut cluster, [leader, returning, _]) in quorums_after_a_loss() {
        assert_eq!(cluster.leader(), None);
        cluster.crash(returning);
        cluster.start(returning);
        cluster.run_for(20_000);
        assert_eq!(cluster.leader(), None, "the doubt outlasts a restart");

        assert_eq!(cluster.converge(), leader);
        let file = cluster.nodes[returning].disk.voter_file;
        assert_eq!(file, SimulatedVoterFile::Complete);
        cluster.crash(leader);
        cluster.run_until(|it| it.leader().is_some());
    }
}

#[test]
fn a_voter_in_doubt_reports_the_voter_with_the_longer_log() {
    for (mut cluster, [leader, returning, behind]) in quorums_after_a_loss() {
        // The former leader's requests arrive, but it gets no votes.
        let cuts = [(returning, leader), (behind, leader), (leader, behind)];
        cluster.network.cuts.extend(cuts);
        cluster.start(leader);
        cluster.run_for(20_000);
        assert_eq!(cluster.leader(), None);
        assert!(
            cluster
                .seen
                .contains(&RaftQuorumCoverage::ShorterLogRefused)
        );
        cluster.converge();
    }
}

#[test]
fn a_new_quorum_needs_only_a_majority() {
    for kind in [Static, Dynamic] {
        let mut cluster = SimulatedRaftCluster::new(1, kind, 3, 3);
        cluster.isolate(&[2]);
        cluster.run_until(|it| it.leader().is_some());
        assert!(cluster.replica(2).doubts_log());
        cluster.converge();
        assert!((0..3).all(|node| !cluster.replica(node).doubts_log()));
    }
}

/// The new voter does not know that it is one, so it never asks for votes.
#[test]
fn a_copied_leader_is_elected_by_a_voter_that_lacks_its_addition() {
    let (mut cluster, leader, _) = quorum(Grown, 1, 2);
    cluster.isolate(&[leader]);
    cluster.change_voters(leader, &RaftVoterChange::Add(cluster.nodes[1].entry()));
    assert_eq!(cluster.replica(leader).voters().len(), 2);
    let copy = cluster.nodes[leader].disk.backup();
    cluster.return_with(leader, copy);
    assert_eq!(cluster.converge(), leader);
}
