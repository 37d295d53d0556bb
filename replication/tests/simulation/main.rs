//! Tests the rules of leaders and followers in a simulated cluster: four replicas, a controller, a network that
//! loses, delays and reorders messages, pauses, crashes that lose records, failed writes, elections,
//! reassignments, brokers that return with older copies of their logs, and a ZooKeeper that goes back in time.
//!
//! What must always hold is in `invariants`; without further faults, all replicas must get in sync. `schedules`
//! has the known defects of Kafka's replication by name, and the random schedules must find the same defects
//! if a rule is missing (`fault`). The controller is a model of Kafka's (`model_controller`), or chiplog's own with a
//! simulated ZooKeeper (`chiplog_controller`, `controller_schedules`). `kraft` has the same replicas in a cluster
//! with chiplog's own quorum.
//!
//! A schedule ends early if no replica with all committed records is left, or if a former leader's uncommitted records
//! may pass for the newest ones: in a comparison of logs that have all lost records, or in a recovery of ZooKeeper. No
//! more replicas lose records unnoticed than `min.insync.replicas` allows for, and no ZooKeeper is accepted by only some
//! brokers. Logs without leader epochs occur only in one fixed schedule.
//!
//! Disks, logs, the sending of records, the replica fetcher's loop and the server's loop around the controller are
//! simplified models. `tests/traps.md` names the tests that find defects in their real code.
//!
//! A seed that is replayed with `CHIPLOG_SEED` prints its steps. A full check runs more seeds in an optimised build.

mod broker;
mod chiplog_controller;
mod cluster;
mod controller_driver;
mod controller_interface;
mod controller_schedules;
mod disk;
mod disk_schedules;
mod fault;
mod fetcher;
mod follower;
mod invariants;
mod kraft;
mod leader;
mod log;
mod model_controller;
mod network;
mod random_schedule;
mod schedules;
mod zookeeper;

use std::collections::BTreeMap;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::time::{Duration, Instant};

use cluster::{CoverageEvent, StepPrinting};
use controller_interface::ControllerKind;
use fault::Fault;

const SEEDS: u64 = 300;
/// Without most of the rules, one of these seeds fails.
const SEEDS_WITH_FAULT: u64 = 1_000;

fn step_printing() -> StepPrinting {
    match test_rng::replayed_seed() {
        Some(_) => StepPrinting::PrintSteps,
        None => StepPrinting::Silent,
    }
}

#[test]
fn random_schedules_keep_the_invariants() {
    play_seeds(ControllerKind::Model);
}

#[test]
fn random_schedules_keep_the_invariants_with_chiplogs_controller() {
    play_seeds(ControllerKind::Chiplog);
}

fn play_seeds(kind: ControllerKind) {
    let (seeds, printing) = (test_rng::seeds(SEEDS, SEEDS), step_printing());
    let count = seeds.end - seeds.start;
    let (start, mut simulated) = (Instant::now(), Duration::ZERO);
    let mut seen: BTreeMap<CoverageEvent, u64> = BTreeMap::new();
    for seed in seeds {
        let play = |seed| random_schedule::play(kind, seed, None, printing);
        let summary = test_rng::with_seed(seed, play);
        simulated += summary.simulated;
        for (event, times) in summary.events {
            *seen.entry(event).or_default() += times;
        }
    }
    let rate = count as f64 / start.elapsed().as_secs_f64();
    let hours = simulated.as_secs() / 3_600;
    println!("{kind:?}: {count} seeds, {rate:.0} a second, {hours} simulated hours: {seen:?}");
    // Ensures that the schedules cover all events.
    if count >= SEEDS {
        for event in CoverageEvent::all(kind) {
            let times = seen.get(&event).copied().unwrap_or(0);
            assert!(times >= count / 50, "{event:?} happened {times} times");
        }
    }
}

#[test]
fn random_schedules_find_a_broker_that_trusts_an_older_zookeeper() {
    let fault = Some(Fault::TrustsOlderZooKeeper);
    let fails = |seed| {
        catch_unwind(|| {
            random_schedule::play(ControllerKind::Chiplog, seed, fault, StepPrinting::Silent)
        })
        .is_err()
    };
    assert!((0..SEEDS).any(fails));
}

#[test]
fn random_schedules_are_repeatable() {
    for (seed, kind) in (0..).zip([ControllerKind::Model, ControllerKind::Chiplog].repeat(4)) {
        let play = || random_schedule::play(kind, seed, None, StepPrinting::Silent);
        assert_eq!(play(), play());
    }
}

#[test]
fn random_schedules_find_missing_rules() {
    let seeds = test_rng::seed_count(SEEDS_WITH_FAULT, SEEDS_WITH_FAULT);
    let finds = |fault: &Fault| {
        let fails = |seed: &u64| {
            let play = || {
                random_schedule::play(
                    ControllerKind::Model,
                    *seed,
                    Some(*fault),
                    StepPrinting::Silent,
                )
            };
            catch_unwind(AssertUnwindSafe(play)).is_err()
        };
        let seed = (0..seeds).find(fails);
        println!("{fault:?}: seed {seed:?}");
        seed.is_some()
    };
    let is_expected = |fault: &&Fault| fault.seeds_needed().is_some_and(|needed| needed <= seeds);
    let faults = Fault::ALL.iter().filter(is_expected);
    let unnoticed: Vec<_> = faults.filter(|fault| !finds(fault)).collect();
    assert!(unnoticed.is_empty(), "not found: {unnoticed:?}");
}
