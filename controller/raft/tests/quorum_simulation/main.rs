//! Tests quorums of real `RaftReplica`s, with one broker, in simulated time: 1 to 5 voters, static and dynamic, some
//! with the versions of older Kafka releases. Leaders append and change the voters, and nodes replace their logs by
//! snapshots. Messages are lost, late and doubled, links fail in one direction, and the power fails between any two
//! actions. Voters doubt their logs as in the server, and return with an empty disk or from a backup (`lost_records`).
//!
//! `invariants` is checked at each step; without further faults, all nodes must reach the log of one lasting leader.
//! `faults` has the random schedules, and `schedules` has single cases by name. The simulation of `replication` includes
//! the other modules, so they name each other with `super`.
//!
//! `CHIPLOG_RAFT_SEED=<seed> cargo test -p chiplog-raft --test quorum_simulation -- random --nocapture` replays a
//! failed seed and prints its actions; `CHIPLOG_RAFT_SEEDS=<n>` sets the number of seeds.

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
use std::panic::catch_unwind;

use coverage::RaftQuorumCoverage;

const SEEDS: u64 = 120;

fn number(name: &str) -> Option<u64> {
    let value = std::env::var(name).ok()?;
    Some(value.parse().expect("a number"))
}

#[test]
fn random_schedules_keep_the_invariants() {
    let count = number("CHIPLOG_RAFT_SEEDS").unwrap_or(SEEDS);
    let seeds = number("CHIPLOG_RAFT_SEED").map_or(0..count, |seed| seed..seed + 1);
    let mut seen: BTreeMap<RaftQuorumCoverage, u64> = BTreeMap::new();
    for seed in seeds.clone() {
        let Ok(cluster) = catch_unwind(|| faults::play(seed)) else {
            panic!(
                "seed {seed} failed: CHIPLOG_RAFT_SEED={seed} cargo test -p chiplog-raft --test \
                 quorum_simulation -- random --nocapture"
            );
        };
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
