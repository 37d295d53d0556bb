//! Tests quorums of real `RaftReplica`s, with one broker, in simulated time: 1 to 5 voters, static and dynamic, some
//! with the versions of older Kafka releases. Leaders append and change the voters, and nodes replace their logs by
//! snapshots. Messages are lost, late and doubled, links fail in one direction, and the power fails between any two
//! actions. Voters doubt their logs as in the server, and return with an empty disk or from a backup (`lost_records`).
//!
//! `invariants` is checked at each step; without further faults, all nodes must reach the log of one lasting leader.
//! `faults` has the random schedules, and `schedules` has single cases by name. The simulation of `replication` includes
//! the other modules, so they name each other with `super`.
//!
//! A seed that is replayed with `CHIPLOG_SEED` prints its actions.

mod broker;
mod cluster;
mod coverage;
mod disk;
mod faults;
mod invariants;
mod lost_record_schedules;
mod lost_records;
mod network;
mod node;
mod schedules;

use std::collections::BTreeMap;

use coverage::RaftQuorumCoverage;

const SEEDS: u64 = 120;

#[test]
fn random_schedules_keep_the_invariants() {
    let seeds = test_rng::seeds(SEEDS, 5_000);
    let mut seen: BTreeMap<RaftQuorumCoverage, u64> = BTreeMap::new();
    for seed in seeds.clone() {
        let cluster = test_rng::with_seed(seed, faults::play);
        for event in cluster.seen {
            *seen.entry(event).or_default() += 1;
        }
    }
    println!("{seeds:?}: {seen:?}");
    let expected = [
        RaftQuorumCoverage::Truncation,
        RaftQuorumCoverage::UnsyncedRecordsLost,
        RaftQuorumCoverage::SnapshotInstalled,
        RaftQuorumCoverage::SnapshotDiscarded,
        RaftQuorumCoverage::VotersChanged,
        RaftQuorumCoverage::VotersTruncated,
        RaftQuorumCoverage::LeaderRemoved,
        RaftQuorumCoverage::DiskReplaced,
        RaftQuorumCoverage::DiskEmptied,
        RaftQuorumCoverage::BackupRestored,
        RaftQuorumCoverage::ShorterLogRefused,
    ];
    if seeds.end - seeds.start >= SEEDS {
        for event in expected {
            assert!(seen.contains_key(&event), "{event:?} never happened");
        }
    }
}
