//! Tests transactions with random schedules: producers of both versions that replace each other,
//! levels that change, timeouts, appends and markers that fail or are delayed, crashes and reloads.
//!
//! Each schedule ends without faults, and all transactions must end. The invariants are in
//! `simulation/invariants` and `partition`. `CHIPLOG_COORDINATOR_SEED=<seed> cargo test -p
//! chiplog-coordinator --test transactions` replays a failed seed; `CHIPLOG_COORDINATOR_SEEDS=<n>`
//! sets the number of seeds.

mod partition;
mod producer;
mod simulation;

use std::collections::BTreeMap;

use simulation::{CoverageEvent, TxnSimulation};

const SEEDS: u64 = 2_000;
const STEPS: u32 = 600;

fn number(name: &str) -> Option<u64> {
    let value = std::env::var(name).ok()?;
    Some(value.parse().expect("a number"))
}

#[test]
fn transaction_invariants_hold_under_random_schedules() {
    let seeds = match number("CHIPLOG_COORDINATOR_SEED") {
        Some(seed) => seed..seed + 1,
        None => 0..number("CHIPLOG_COORDINATOR_SEEDS").unwrap_or(SEEDS),
    };
    let mut seen: BTreeMap<CoverageEvent, u64> = BTreeMap::new();
    let count = seeds.end - seeds.start;
    for seed in seeds {
        let played = std::panic::catch_unwind(|| {
            let mut simulation = TxnSimulation::new(seed);
            simulation.run(STEPS);
            simulation.come_to_an_end();
            simulation.seen
        });
        match played {
            Ok(events) => {
                for (event, times) in events {
                    *seen.entry(event).or_default() += times;
                }
            }
            Err(_) => panic!(
                "seed {seed} failed: CHIPLOG_COORDINATOR_SEED={seed} cargo test -p \
                 chiplog-coordinator --test transactions"
            ),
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
