//! Tests the observer against a model of Kafka's quorum: three voters with elections, leaders that have not heard of
//! their successor, truncations, snapshots that are deleted, and voters that change their address. Messages are
//! lost and late, and the broker crashes between any two actions, also with a loss of power.
//!
//! `broker` checks the invariants at each action; without further faults, the broker must reach the leader's log.
//! `schedules` has single cases by name.
//!
//! A seed that is replayed with `CHIPLOG_SEED` prints its requests.

mod batches;
mod broker;
mod cluster;
mod quorum;
mod responses;
mod schedules;

use std::collections::BTreeMap;

use broker::RaftCoverageEvent;
use cluster::SimulatedKraftCluster;
use quorum::ModelQuorum;

const SEEDS: u64 = 100;
const ROUNDS: usize = 200;

/// Plays all seeds, and checks that each of `expected` has happened.
fn play_seeds(play: fn(u64) -> SimulatedKraftCluster, expected: &[RaftCoverageEvent]) {
    let seeds = test_rng::seeds(SEEDS, 5_000);
    let mut seen: BTreeMap<RaftCoverageEvent, u64> = BTreeMap::new();
    for seed in seeds.clone() {
        let cluster = test_rng::with_seed(seed, play);
        for event in cluster.broker.events {
            *seen.entry(event).or_default() += 1;
        }
    }
    println!("{seeds:?}: {seen:?}");
    if seeds.end - seeds.start >= SEEDS {
        for event in expected {
            assert!(seen.contains_key(event), "{event:?} never happened");
        }
    }
}

#[test]
fn random_schedules_keep_the_invariants() {
    let play = |seed| {
        let mut cluster = SimulatedKraftCluster::new(seed);
        cluster.play_with_faults(ROUNDS);
        cluster.converge();
        assert!(!cluster.broker.has_seen(RaftCoverageEvent::Refusal));
        assert!(!cluster.broker.has_seen(RaftCoverageEvent::InvalidResponse));
        cluster
    };
    let expected = [
        RaftCoverageEvent::Truncation,
        RaftCoverageEvent::SnapshotInstalled,
        RaftCoverageEvent::SnapshotDiscarded,
        RaftCoverageEvent::ControllerIsBehind,
        RaftCoverageEvent::Restart,
    ];
    play_seeds(play, &expected);
}

#[test]
fn random_quorums_that_were_formatted_again_or_restored_change_nothing() {
    let play = |seed| {
        let mut cluster = SimulatedKraftCluster::new(seed);
        let rounds = cluster.rng.below(ROUNDS / 4);
        cluster.play_with_faults(rounds);
        let mut wrong = match cluster.rng.one_in(2) {
            true => ModelQuorum::new(cluster.quorum.kind),
            false => cluster.quorum.clone(),
        };
        wrong.clock_ms += 1_000_000;
        // A snapshot beyond the local log cannot be compared with it.
        wrong.writes_snapshots = false;
        cluster.converge();
        cluster.append_and_converge();
        cluster.broker.checkpoint_high_watermark();

        let before = cluster.broker.disk.clone();
        let right = cluster.replace_quorum(wrong);
        cluster.broker.writes_snapshots = false;
        cluster.play_with_faults(ROUNDS);
        assert_eq!(cluster.broker.disk, before);

        cluster.replace_quorum(right);
        cluster.append_and_converge();
        cluster
    };
    let expected = [
        RaftCoverageEvent::Refusal,
        RaftCoverageEvent::ControllerIsBehind,
    ];
    play_seeds(play, &expected);
}
