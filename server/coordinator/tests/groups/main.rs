//! Tests the group coordinator with random schedules: members join, sync, commit, expire, crash and
//! return; appends are delayed or fail; the node crashes and loads its log again. The invariants
//! are in `invariants` and `step_checker`.
//!
//! `CHIPLOG_COORDINATOR_SEED=<seed> cargo test -p chiplog-coordinator --test groups` replays a
//! failed seed; `CHIPLOG_COORDINATOR_SEEDS=<n>` sets the number of seeds.

mod client;
mod invariants;
mod log;
mod requests;
mod responses;
mod simulation;
mod step_checker;

use simulation::GroupSimulation;

/// Default number of schedules.
const SEEDS: u64 = 200;
/// Number of steps in one schedule.
const STEPS: usize = 250;

#[test]
fn invariants_hold_under_random_schedules() {
    let seeds = match number("CHIPLOG_COORDINATOR_SEED") {
        Some(seed) => seed..seed + 1,
        None => 0..number("CHIPLOG_COORDINATOR_SEEDS").unwrap_or(SEEDS),
    };
    let mut seen = simulation::EventCoverage::default();
    for seed in seeds {
        let played = std::panic::catch_unwind(|| {
            let mut simulation = GroupSimulation::new(seed);
            for _ in 0..STEPS {
                simulation.step();
            }
            simulation.end()
        });
        match played {
            Ok(simulation) => seen.add(&simulation),
            Err(panic) => {
                eprintln!(
                    "seed {seed} failed: CHIPLOG_COORDINATOR_SEED={seed} cargo test -p \
                     chiplog-coordinator --test groups"
                );
                std::panic::resume_unwind(panic);
            }
        }
    }
    eprintln!("{seen:?}");
    seen.assert_all_happened();
}

fn number(variable: &str) -> Option<u64> {
    let text = std::env::var(variable).ok()?;
    Some(text.parse().expect("a number"))
}
