//! Tests a KRaft cluster in simulated time: the voters and observers of `raft`, the decisions, images and records of
//! `controller`, and the leaders and followers of `replication`, with producers that use acks=all or acks=1.
//!
//! The quorum, its network and its faults are those of `raft`'s simulation (`quorum`), and the replicas are those of
//! this one. The invariants of both hold at each step, and `metadata` adds those of the images. `active_controller`,
//! `lifecycle` and `replicas` do what the server does around the decisions. Once the faults end, all nodes must have the
//! same image, and all replicas must be in sync.

mod active_controller;
mod backups;
mod balancer;
mod cluster;
mod comparison;
mod copies;
mod fail_over;
mod failed_disks;
mod lifecycle;
mod longer_logs;
mod metadata;
mod network;
mod progress;
mod quorum;
mod random_schedule;
mod replicas;
mod schedules;
mod slow_nodes;

use std::collections::BTreeMap;
use std::thread;

use test_rng::with_seed;

use self::cluster::KraftCoverage;
use crate::cluster::StepPrinting;

const SEEDS: u64 = 40;

#[test]
fn random_schedules_keep_the_invariants() {
    let (seeds, printing) = (test_rng::seeds(SEEDS, SEEDS), crate::step_printing());
    let mut seen: BTreeMap<KraftCoverage, u64> = BTreeMap::new();
    let cores = thread::available_parallelism().map_or(1, usize::from);
    // The command that replays a seed has the name of its thread.
    let test = thread::current().name().unwrap_or_default().to_owned();
    thread::scope(|scope| {
        let threads = Vec::from_iter((0..cores).map(|core| {
            let share = seeds.clone().skip(core).step_by(cores);
            let events_of = move |seed| random_schedule::play(seed, printing).seen;
            let play = move || Vec::from_iter(share.flat_map(|seed| with_seed(seed, events_of)));
            let thread = thread::Builder::new().name(test.clone());
            thread.spawn_scoped(scope, play).expect("a thread starts")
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

#[test]
fn random_schedules_are_repeatable() {
    let play = || {
        let mut cluster = random_schedule::play(7, StepPrinting::Silent);
        (cluster.quorum.rng.bits(), cluster.committed().clone())
    };
    assert_eq!(play(), play());
}
