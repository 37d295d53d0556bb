//! Single schedules by name. The invariants are checked in them too.

use protocol::api::ApiKey;
use protocol::error::ErrorCode;
use raft::{RaftReplica, RaftVoterChange};

use crate::cluster::SimulatedQuorumKind::{Dynamic, Grown, Static};
use crate::cluster::{SimulatedPowerLoss, SimulatedQuorumKind, SimulatedRaftCluster};
use crate::coverage::RaftQuorumCoverage;
use crate::node::SimulatedRelease;

/// A quorum that has converged, its leader, and its other controllers.
pub fn quorum(
    kind: SimulatedQuorumKind,
    voters: usize,
    controllers: usize,
) -> (SimulatedRaftCluster, usize, Vec<usize>) {
    let mut cluster = SimulatedRaftCluster::new(1, kind, voters, controllers);
    let leader = cluster.converge();
    (
        cluster,
        leader,
        (0..controllers).filter(|it| *it != leader).collect(),
    )
}

impl SimulatedRaftCluster {
    #[track_caller]
    fn await_leader_among(&mut self, nodes: &[usize]) -> usize {
        self.run_until(|it| it.leader().is_some_and(|it| nodes.contains(&it)));
        self.leader().unwrap()
    }

    fn addition(&self, node: usize) -> RaftVoterChange {
        RaftVoterChange::Add(self.nodes[node].entry())
    }

    fn removal(&self, node: usize) -> RaftVoterChange {
        RaftVoterChange::Remove(self.nodes[node].key)
    }

    fn refusal(&self, leader: usize, change: &RaftVoterChange) -> Option<ErrorCode> {
        self.replica(leader)
            .voters_after(change)
            .err()
            .map(|it| it.code)
    }

    /// Returns the leader after the change.
    #[track_caller]
    fn commit_change(&mut self, change: &RaftVoterChange) -> usize {
        self.run_until(|it| {
            it.leader()
                .is_some_and(|leader| it.refusal(leader, change).is_none())
        });
        self.change_voters(self.leader().unwrap(), change);
        self.converge()
    }

    fn voter_ids(&self, node: usize) -> Vec<usize> {
        self.replica(node)
            .voters()
            .iter()
            .map(|it| it.key.id.0 as usize)
            .collect()
    }
}

#[test]
fn a_leader_that_refuses_all_is_replaced_at_once() {
    for voters in [3, 5] {
        let (mut cluster, leader, others) = quorum(Static, voters, voters);
        cluster.network.has_fast_fail_over = true;
        cluster.run_for(100);
        let (epoch, crashed_ms) = (cluster.replica(leader).epoch(), cluster.now_ms);
        cluster.crash(leader);
        let next = cluster.await_leader_among(&others);
        assert!(cluster.now_ms - crashed_ms < 200);
        assert_eq!(cluster.replica(next).epoch().0, epoch.0 + 1);
    }
}

#[test]
fn a_leader_that_refuses_one_voter_stays() {
    let mut quorums = (0..).map(|seed| SimulatedRaftCluster::new(seed, Static, 3, 3));
    let mut cluster = quorums
        .find_map(|mut it| (it.converge() == 0).then_some(it))
        .unwrap();
    cluster.network.has_fast_fail_over = true;
    let epoch = cluster.replica(0).epoch();
    cluster.network.cuts.insert((1, 0));
    assert!(cluster.is_refused(1, 0));
    cluster.run_for(20_000);
    assert_eq!((cluster.converge(), cluster.replica(0).epoch()), (0, epoch));
}

/// Otherwise the new controller would fence its broker, which has 250 ms for its first heartbeat.
#[test]
fn a_leader_whose_proxy_fails_soon_follows_its_successor() {
    for seed in (2..80).step_by(4) {
        let mut cluster = SimulatedRaftCluster::new(seed, Static, 3, 3);
        let former = cluster.converge();
        cluster.run_for(seed);
        cluster.network.failed_proxy = Some(former);
        cluster.await_leader_among(&[(former + 1) % 3, (former + 2) % 3]);
        cluster.run_for(200);
        let followed = cluster.replica(former).leader().map(|it| it.id.0 as usize);
        assert_eq!(followed, cluster.leader(), "seed {seed}");
    }
}

/// Figure 8 of the Raft paper.
#[test]
fn a_record_of_an_earlier_epoch_on_a_majority_is_not_committed() {
    let (mut cluster, first, others) = quorum(Static, 3, 3);
    cluster.isolate(&[first]);
    cluster.network.blocked = Some(ApiKey::Fetch);
    let record = cluster.append(first).unwrap();
    let second = cluster.await_leader_among(&others);
    let third = others[0] + others[1] - second;
    cluster.crash(second);
    cluster.run_until(|it| !it.leads(first));
    cluster.network.cuts.clear();
    cluster.await_leader_among(&[first]);

    (cluster.network.blocked, cluster.response_units_max) = (None, 1);
    cluster.run_until(|it| {
        it.replica(first).describe().unwrap().voters[third].log_end == Some(record.end.offset)
    });
    cluster.isolate(&[first]);
    cluster.crash(first);
    assert_eq!(cluster.nodes[third].disk.end(), &record);

    cluster.start(second);
    cluster.await_leader_among(&[second]);
    cluster.converge();
    assert!(!cluster.history.is_committed(&record));
}

#[test]
fn the_power_may_fail_before_any_write() {
    for writes in 0.. {
        let (mut cluster, leader, others) = quorum(Dynamic, 3, 3);
        cluster.crash(cluster.broker());
        cluster.power_loss = Some(SimulatedPowerLoss::AfterWrites(writes));
        // The first leader must truncate, and then one voter needs a snapshot.
        cluster.isolate(&[leader]);
        cluster.append(leader);
        let leader = cluster.await_leader_among(&others);
        cluster.network.cuts.clear();
        cluster.run_for(1500);
        let behind = others[0] + others[1] - leader;
        cluster.crash(behind);
        for _ in 0..2 {
            if cluster.leads(leader) && cluster.append(leader).is_some() {
                cluster.run_for(50);
            }
        }
        if cluster.leads(leader) {
            cluster.write_snapshot(leader, 0);
        }
        cluster.start(behind);
        cluster.run_for(200);
        if cluster.power_loss.is_some() {
            assert!(cluster.seen.contains(&RaftQuorumCoverage::Truncation));
            assert!(
                cluster
                    .seen
                    .contains(&RaftQuorumCoverage::SnapshotInstalled)
            );
            return;
        }
        cluster.converge();
    }
}

#[test]
fn a_leader_that_is_cut_off_with_a_broker_resigns() {
    let (mut cluster, leader, others) = quorum(Static, 3, 3);
    cluster.isolate(&[leader, cluster.broker()]);
    assert!(cluster.run_until(|it| !it.leads(leader)) <= 3000);
    let next = cluster.await_leader_among(&others);
    cluster.network.cuts.clear();
    cluster.isolate(&[leader]);
    let record = cluster.append(next).unwrap();
    cluster.run_until(|it| it.nodes[it.broker()].disk.end() == &record);
}

#[test]
fn a_leader_that_receives_nothing_resigns() {
    let (mut cluster, leader, others) = quorum(Static, 3, 3);
    cluster.network.cuts.extend((0..4).map(|it| (it, leader)));
    assert!(cluster.run_until(|it| !it.leads(leader)) <= 3000);
    let next = cluster.await_leader_among(&others);
    let record = cluster.append(next).unwrap();
    cluster.run_until(|it| it.nodes[it.broker()].disk.end() == &record);
}

#[test]
fn the_first_fetch_timer_begins_the_election() {
    let (mut cluster, leader, others) = quorum(Static, 3, 3);
    cluster.append(leader);
    cluster.run_for(100);
    cluster.crash(leader);
    let is_in =
        |it: &SimulatedRaftCluster, node: usize, state| it.replica(node).state_name() == state;
    cluster.run_until(|it| others.iter().any(|node| !is_in(it, *node, "follower")));
    let first = others.iter().find(|it| !is_in(&cluster, **it, "follower"));
    let first = *first.unwrap();
    assert_eq!(cluster.await_leader_among(&others), first);
}

#[test]
fn a_voter_that_returns_causes_no_election() {
    let (mut cluster, leader, others) = quorum(Static, 3, 3);
    let epoch = cluster.replica(leader).epoch();
    cluster.isolate(&[others[0]]);
    cluster.run_for(60_000);
    // At first it reaches only the other follower, whose log is no longer than its own.
    cluster
        .network
        .cuts
        .retain(|(from, to)| *from == leader || *to == leader);
    cluster.run_for(10_000);
    assert_eq!(cluster.converge(), leader);
    assert_eq!(cluster.replica(leader).epoch(), epoch);
}

#[test]
fn a_voter_returns_to_voters_without_pre_vote() {
    for old in [
        [false, true, true],
        [false, false, true],
        [true, false, false],
    ] {
        let (mut cluster, leader, others) = quorum(Dynamic, 3, 3);
        for (node, _) in [others[0], others[1], leader]
            .into_iter()
            .zip(old)
            .filter(|it| it.1)
        {
            cluster.nodes[node].release = SimulatedRelease::Kafka39;
        }
        cluster.isolate(&[others[0]]);
        let record = cluster.append(leader).unwrap();
        cluster.run_for(60_000);
        assert!(cluster.history.is_committed(&record));
        cluster.converge();
    }
}

/// A voter has a longer log of an older epoch than the leader's snapshot, and has fetched a part of that snapshot.
/// Returns the leader and the third voter too.
fn quorum_in_a_transfer() -> (SimulatedRaftCluster, usize, usize) {
    let (mut cluster, behind, others) = quorum(Dynamic, 3, 3);
    cluster.isolate(&[behind]);
    (0..20).for_each(|_| _ = cluster.append(behind));
    let leader = cluster.await_leader_among(&others);
    let record = cluster.append(leader).unwrap();
    cluster.run_until(|it| {
        others
            .iter()
            .all(|node| it.replica(*node).committed() == record.end.offset)
    });
    others
        .iter()
        .for_each(|node| cluster.write_snapshot(*node, 0));
    assert!(cluster.replica(behind).log_end().offset > record.end.offset);
    cluster.response_units_max = 1;
    cluster.network.cuts.clear();
    cluster.run_until(|it| !it.nodes[behind].disk.download.is_empty());
    cluster.isolate(&[behind]);
    (cluster, leader, others[0] + others[1] - leader)
}

#[test]
fn a_snapshot_is_deleted_during_its_transfer() {
    let (mut cluster, leader, _) = quorum_in_a_transfer();
    let record = cluster.append(leader).unwrap();
    cluster.run_until(|it| it.history.is_committed(&record));
    cluster.write_snapshot(leader, 0);
    cluster.converge();
    assert!(
        cluster
            .seen
            .contains(&RaftQuorumCoverage::SnapshotDiscarded)
    );
}

#[test]
fn the_leader_changes_during_the_transfer_of_a_snapshot() {
    let (mut cluster, leader, next) = quorum_in_a_transfer();
    cluster.step(leader, RaftReplica::begin_stop);
    cluster.await_leader_among(&[next]);
    cluster.converge();
    assert!(
        cluster
            .seen
            .contains(&RaftQuorumCoverage::SnapshotDiscarded)
    );
}

#[test]
fn truncated_voters_revert_and_the_next_change_waits_for_a_commit() {
    let (mut cluster, first, mut others) = quorum(Dynamic, 3, 4);
    others.pop();
    cluster.isolate(&[first, 3]);
    cluster.change_voters(first, &cluster.addition(3));
    cluster.run_until(|it| it.voter_ids(3) == [0, 1, 2, 3]);
    cluster.crash(first);

    let next = cluster.await_leader_among(&others);
    assert_eq!(
        cluster.refusal(next, &cluster.removal(first)),
        Some(ErrorCode::RequestTimedOut)
    );
    cluster.run_until(|it| it.replica(next).established_epoch().is_some());
    assert_eq!(cluster.refusal(next, &cluster.removal(first)), None);
    cluster.converge();
    assert!((0..4).all(|node| cluster.voter_ids(node) == [0, 1, 2]));
}

#[test]
fn a_static_quorum_becomes_dynamic_only_when_all_voters_have_reported() {
    let (mut cluster, leader, others) = quorum(Static, 3, 3);
    let change = RaftVoterChange::MakeDynamic;
    cluster.run_until(|it| it.refusal(leader, &change).is_none());
    cluster.crash(leader);
    let next = cluster.await_leader_among(&others);
    cluster.run_for(5000);
    assert_eq!(
        cluster.refusal(next, &change),
        Some(ErrorCode::InvalidUpdateVersion)
    );
    cluster.start(leader);
    cluster.run_until(|it| it.refusal(next, &change).is_none());
    let voters = cluster.replica(next).voters_after(&change).unwrap();
    assert!((0..3).all(|node| voters.contains(&cluster.nodes[node].entry())));
}

#[test]
fn a_leader_removes_itself() {
    let (mut cluster, leader, others) = quorum(Dynamic, 3, 3);
    cluster.isolate(&[others[0]]);
    cluster.change_voters(leader, &cluster.removal(leader));
    cluster.run_for(1000);
    assert!(cluster.leads(leader), "its own copy does not count");
    assert!(others.contains(&cluster.converge()));
    assert_eq!(cluster.voter_ids(leader), others);
    assert_eq!(cluster.replica(leader).state_name(), "observer");
}

/// The other voter needs its vote, and does not get it with a shorter log.
#[test]
fn a_leader_that_restarts_with_its_uncommitted_removal_stands_again() {
    let (mut cluster, _, _) = quorum(Grown, 1, 3);
    cluster.commit_change(&cluster.addition(1));
    cluster.commit_change(&cluster.addition(2));
    let leader = cluster.commit_change(&cluster.removal(0));
    cluster.isolate(&[leader]);
    cluster.change_voters(leader, &cluster.removal(leader));
    cluster.crash(leader);
    cluster.run_for(100);
    assert_eq!(cluster.converge(), 3 - leader);
}

#[test]
fn a_voter_that_never_hears_of_its_removal_does_not_lead() {
    let (mut cluster, leader, others) = quorum(Dynamic, 3, 3);
    let (removed, epoch) = (others[0], cluster.replica(leader).epoch());
    cluster
        .network
        .cuts
        .extend([(leader, removed), (others[1], removed)]);
    cluster.change_voters(leader, &cluster.removal(removed));
    cluster.run_for(20_000);
    assert_eq!(cluster.voter_ids(removed).len(), 3);
    assert_eq!(cluster.replica(leader).established_epoch(), Some(epoch));
    cluster.converge();
    assert_eq!(cluster.replica(removed).state_name(), "observer");
}

#[test]
fn a_voter_with_a_new_disk_counts_only_after_it_was_added_again() {
    let (mut cluster, leader, others) = quorum(Dynamic, 3, 3);
    let removal = cluster.removal(others[0]);
    cluster.nodes[others[0]].replace_disk();
    cluster.start(others[0]);
    cluster.crash(others[1]);
    let record = cluster.append(leader).unwrap();
    cluster.run_for(10_000);
    assert_eq!(cluster.nodes[others[0]].disk.end(), &record);
    assert!(!cluster.history.is_committed(&record));
    assert_eq!(cluster.leader(), None);

    let leader = cluster.converge();
    let addition = cluster.addition(others[0]);
    assert_eq!(
        cluster.refusal(leader, &addition),
        Some(ErrorCode::DuplicateVoter)
    );
    cluster.commit_change(&removal);
    cluster.commit_change(&addition);
    assert_eq!(cluster.replica(others[0]).state_name(), "follower");
}

#[test]
fn two_voters_stop_until_the_second_returns() {
    let (mut cluster, leader, _) = quorum(Grown, 1, 2);
    cluster.commit_change(&cluster.addition(1));
    cluster.crash(1);
    let record = cluster.append(leader).unwrap();
    cluster.run_for(10_000);
    assert_eq!(cluster.leader(), None);
    assert!(!cluster.history.is_committed(&record));
    assert_eq!(
        cluster.refusal(leader, &cluster.removal(1)),
        Some(ErrorCode::NotLeaderOrFollower)
    );
    cluster.converge();
}

#[test]
fn an_observer_leaves_the_epoch_of_a_candidate_that_is_gone() {
    let (mut cluster, leader, others) = quorum(Dynamic, 3, 4);
    let (candidate, epoch) = (others[0], cluster.replica(leader).epoch());
    cluster.nodes[candidate].release = SimulatedRelease::Kafka39;
    cluster.isolate(&[candidate, 3]);
    cluster.run_until(|it| it.replica(3).epoch() > epoch);
    cluster.crash(candidate);
    cluster.network.cuts.clear();
    let record = cluster.append(leader).unwrap();
    cluster.run_until(|it| it.replica(3).committed() >= record.end.offset);
}

#[test]
fn a_node_without_pre_vote_finds_the_quorum_after_all_its_voters_were_removed() {
    let (mut cluster, _, _) = quorum(Dynamic, 3, 4);
    cluster.nodes[1].release = SimulatedRelease::Kafka39;
    cluster.crash(1);
    for change in [
        cluster.addition(3),
        cluster.removal(1),
        cluster.removal(0),
        cluster.removal(2),
    ] {
        cluster.run_for(5000);
        cluster.change_voters(cluster.leader().unwrap(), &change);
    }
    cluster.run_for(5000);
    cluster.isolate(&[3]);
    cluster.start(1);
    cluster.run_for(20_000);
    assert!(cluster.replica(1).epoch() > cluster.replica(3).epoch());
    assert_eq!(cluster.converge(), 3);
}

#[test]
fn a_removed_voter_searches_past_a_controller_that_never_responds() {
    for silent in 0..5 {
        let (mut cluster, leader, others) = quorum(Dynamic, 4, 5);
        let Some(&removed) = others.iter().find(|it| **it != silent && silent != leader) else {
            continue;
        };
        cluster.crash(removed);
        cluster.change_voters(leader, &cluster.removal(removed));
        cluster.run_for(100);
        cluster.isolate(&[silent]);
        // Only its fetches can find the leader.
        cluster.network.blocked = Some(ApiKey::Vote);
        cluster.nodes[removed].disk.state.leader = None;
        cluster.start(removed);
        cluster.run_until(|it| it.replica(removed).state_name() == "observer");
    }
}
