//! Tests a KRaft cluster in simulated time: the voters and observers of `raft`, the decisions, images and records of
//! `controller`, and the leaders and followers of `replication`, with producers that use acks=all.
//!
//! The quorum, its network and its faults are those of `raft`'s simulation (`quorum`), and the replicas are those of
//! this one. The invariants of both hold at each step, and `metadata` adds those of the images. `active_controller`,
//! `lifecycle` and `replicas` do what the server does around the decisions. Once the faults end, all nodes must have the
//! same image, and all replicas must be in sync.

mod active_controller;
mod backups;
mod cluster;
mod lifecycle;
mod metadata;
mod network;
mod progress;
mod quorum;
mod random_schedule;
mod replicas;
mod schedules;

use std::collections::BTreeMap;
use std::panic::catch_unwind;
use std::thread;

use self::cluster::KraftCoverage;
use crate::cluster::StepPrinting;
use crate::number;

const SEEDS: u64 = 40;

#[test]
fn random_schedules_keep_the_invariants() {
    let first = number("CHIPLOG_REPLICATION_FIRST_SEED").unwrap_or(0);
    let count = number("CHIPLOG_REPLICATION_SEEDS").unwrap_or(SEEDS);
    let (seeds, printing) = match number("CHIPLOG_REPLICATION_SEED") {
        Some(seed) => (seed..seed + 1, StepPrinting::PrintSteps),
        None => (first..first + count, StepPrinting::Silent),
    };
    let mut seen: BTreeMap<KraftCoverage, u64> = BTreeMap::new();
    let cores = thread::available_parallelism().map_or(1, usize::from);
    thread::scope(|scope| {
        let threads = Vec::from_iter((0..cores).map(|core| {
            let share = seeds.clone().skip(core).step_by(cores);
            scope.spawn(move || Vec::from_iter(share.flat_map(|seed| events_of(seed, printing))))
        }));
        for thread in threads {
            for event in thread.join().expect("no seed fails") {
                *seen.entry(event).or_default() += 1;
            }
        }
    });
    println!("KRaft, seeds {seeds:?}: {seen:?}");
    if seeds.end - seeds.start >= SEEDS {
        for event in KraftCoverage::EXPECTED {
            assert!(seen.contains_key(&event), "{event:?} never happened");
        }
    }
}

fn events_of(seed: u64, printing: StepPrinting) -> impl IntoIterator<Item = KraftCoverage> {
    let Ok(cluster) = catch_unwind(|| random_schedule::play(seed, printing)) else {
        panic!(
            "seed {seed} failed: CHIPLOG_REPLICATION_SEED={seed} cargo test -p chiplog-replication --test \
             simulation kraft::random_schedules_keep"
        );
    };
    cluster.seen
}

#[test]
fn random_schedules_are_repeatable() {
    let play = || {
        let mut cluster = random_schedule::play(7, StepPrinting::Silent);
        (cluster.quorum.rng.bits(), cluster.committed().clone())
    };
    assert_eq!(play(), play());
}
