//! Tests the rules of leaders and followers in a simulated cluster: four replicas, a controller, a network that
//! loses, delays and reorders messages, pauses, crashes that lose records, failed writes, elections,
//! reassignments, brokers that return with older copies of their logs, and a ZooKeeper that goes back in time.
//!
//! What must always hold is in `promises`; without further faults, all replicas must get in sync. `schedules`
//! has the known defects of Kafka's replication by name, and the random schedules must find the same defects
//! if a rule is missing (`fault`). The controller is a model of Kafka's (`model`), or chiplog's own with a simulated
//! ZooKeeper (`real`, `controller_schedules`).
//!
//! `CHIPLOG_REPLICATION_SEED=<seed> cargo test -p chiplog-replication --test simulation random_schedules_keep`
//! replays a failed seed and prints its steps; `CHIPLOG_REPLICATION_SEEDS=<n>` sets the number of seeds.

mod broker;
mod cluster;
mod control;
mod controller_schedules;
mod disk;
mod disk_schedules;
mod fault;
mod fetcher;
mod following;
mod leading;
mod log;
mod model;
mod network;
mod office;
mod promises;
mod random;
mod real;
mod schedules;
mod zookeeper;

use std::collections::BTreeMap;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::time::{Duration, Instant};

use cluster::{Event, Steps};
use control::Kind;
use fault::Fault;

const SEEDS: u64 = 300;
/// Without most of the rules, one of these seeds fails.
const SEEDS_WITH_FAULT: u64 = 500;

fn number(name: &str) -> Option<u64> {
    let value = std::env::var(name).ok()?;
    Some(value.parse().expect("a number"))
}

#[test]
fn random_schedules_keep_all_promises() {
    play_seeds(Kind::Model);
}

#[test]
fn random_schedules_keep_all_promises_with_the_real_controller() {
    play_seeds(Kind::Real);
}

fn play_seeds(kind: Kind) {
    let (seeds, steps) = match number("CHIPLOG_REPLICATION_SEED") {
        Some(seed) => (seed..seed + 1, Steps::Printed),
        None => {
            let count = number("CHIPLOG_REPLICATION_SEEDS").unwrap_or(SEEDS);
            (0..count, Steps::Silent)
        }
    };
    let count = seeds.end - seeds.start;
    let (start, mut simulated) = (Instant::now(), Duration::ZERO);
    let mut seen: BTreeMap<Event, u64> = BTreeMap::new();
    for seed in seeds {
        let Ok(played) = catch_unwind(|| random::play(kind, seed, None, steps)) else {
            panic!(
                "seed {seed} failed: CHIPLOG_REPLICATION_SEED={seed} cargo test -p \
                 chiplog-replication --test simulation random_schedules_keep"
            );
        };
        simulated += played.simulated;
        for (event, times) in played.events {
            *seen.entry(event).or_default() += times;
        }
    }
    let rate = count as f64 / start.elapsed().as_secs_f64();
    let hours = simulated.as_secs() / 3_600;
    println!("{kind:?}: {count} seeds, {rate:.0} a second, {hours} simulated hours: {seen:?}");
    // Ensures that the schedules cover all events.
    if count >= SEEDS {
        for event in Event::all(kind) {
            let times = seen.get(&event).copied().unwrap_or(0);
            assert!(times >= count / 50, "{event:?} happened {times} times");
        }
    }
}

#[test]
fn random_schedules_find_a_broker_that_trusts_an_older_zookeeper() {
    let fault = Some(Fault::TrustsOlderZooKeeper);
    let fails =
        |seed| catch_unwind(|| random::play(Kind::Real, seed, fault, Steps::Silent)).is_err();
    assert!((0..SEEDS).any(fails));
}

#[test]
fn random_schedules_are_repeatable() {
    for (seed, kind) in (0..).zip([Kind::Model, Kind::Real].repeat(4)) {
        let play = || random::play(kind, seed, None, Steps::Silent);
        assert_eq!(play(), play());
    }
}

#[test]
fn random_schedules_find_missing_rules() {
    let seeds = number("CHIPLOG_REPLICATION_SEEDS").unwrap_or(SEEDS_WITH_FAULT);
    let finds = |fault: &Fault| {
        let fails = |seed: &u64| {
            let play = || random::play(Kind::Model, *seed, Some(*fault), Steps::Silent);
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
