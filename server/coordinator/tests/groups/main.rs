//! Tests the group coordinator with random schedules: members join, sync, commit, expire, crash and
//! return; appends are delayed or fail; the node crashes and loads its log again. The invariants
//! are in `invariants` and `step_checker`.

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
    let mut seen = simulation::EventCoverage::default();
    for seed in test_rng::seeds(SEEDS, 2_000) {
        let played = test_rng::with_seed(seed, |seed| {
            let mut simulation = GroupSimulation::new(seed);
            for _ in 0..STEPS {
                simulation.step();
            }
            simulation.end()
        });
        seen.add(&played);
    }
    eprintln!("{seen:?}");
    if test_rng::replayed_seed().is_none() {
        seen.assert_all_happened();
    }
}
