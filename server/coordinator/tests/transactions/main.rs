//! Tests transactions with random schedules: producers of both versions that replace each other,
//! levels that change, timeouts, appends and markers that fail or are delayed, crashes and reloads.
//!
//! Each schedule ends without faults, and all transactions must end. The invariants are in
//! `simulation/invariants` and `partition`.

mod partition;
mod producer;
mod simulation;

use std::collections::BTreeMap;

use simulation::{CoverageEvent, TxnSimulation};

const SEEDS: u64 = 2_000;
const STEPS: u32 = 600;

#[test]
fn transaction_invariants_hold_under_random_schedules() {
    let seeds = test_rng::seeds(SEEDS, SEEDS);
    let mut seen: BTreeMap<CoverageEvent, u64> = BTreeMap::new();
    let count = seeds.end - seeds.start;
    for seed in seeds {
        let events = test_rng::with_seed(seed, |seed| {
            let mut simulation = TxnSimulation::new(seed);
            simulation.run(STEPS);
            simulation.come_to_an_end();
            simulation.seen
        });
        for (event, times) in events {
            *seen.entry(event).or_default() += times;
        }
    }
    println!("{seen:?}");
    // Ensures that the schedules cover all events.
    if count >= SEEDS {
        for event in CoverageEvent::ALL {
            let times = seen.get(&event).copied().unwrap_or(0);
            assert!(times >= count / 20, "{event:?} happened {times} times");
        }
    }
}
