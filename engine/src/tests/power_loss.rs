//! Injects a power loss at every file system call, in scenarios that do more than write to a log:
//! flushed records must survive, whatever else is lost.
//!
//! Every seventh call gets one loss. With `CHIPLOG_FULL=1` every call gets losses, one for every 50 seeds.
//! `CHIPLOG_FAULT="<scenario>/<call>/<seed>"` replays one.

use super::scenarios::{ALL, Scenario};
use super::world::World;
use crate::disk::fault;
use crate::disk::fault::{DiskCallSite, InjectedDiskCallFault};
use test_rng::Rng;

/// Excludes scenarios that damage files, and truncations, which no flush makes durable.
const SCENARIOS: [&str; 10] = [
    "journal",
    "direct",
    "write and come back",
    "large",
    "transactions and a kill",
    "too many closed segments",
    "retention",
    "compact",
    "strays and deletion",
    "move",
];

/// Prints how to replay a run that panics.
struct Context(&'static str, u64, u64, Option<DiskCallSite>);

impl Drop for Context {
    fn drop(&mut self) {
        if std::thread::panicking() {
            let Self(name, at, seed, site) = self;
            eprintln!(
                "replay with: CHIPLOG_FAULT=\"{name}/{at}/{seed}\" cargo test -p chiplog-engine --lib power_loss; lost at {site:?}"
            );
            fault::abort_watch();
        }
    }
}

/// Runs a scenario until the given call, and loses power there. Returns the number of calls.
fn lose(scenario: &Scenario, at: u64, seed: u64) -> u64 {
    let mut world = World::new();
    (scenario.before)(&mut world).unwrap();
    world.all_is_flushed();
    let mut context = Context(scenario.name, at, seed, None);
    fault::watch(Some((at, InjectedDiskCallFault::Crash)));
    fault::is_durable(world.root.path());
    let _ = (scenario.steps)(&mut world);
    context.3 = fault::injected_site();
    let seen = fault::unwatch();
    let mut rng = Rng(seed);
    world.lose_power(&seen.durable, &mut |end| rng.below(end as i64) as usize);
    world.check();
    seen.calls
}

#[test]
fn a_power_loss_at_any_call_keeps_flushed_records() {
    if let Ok(replay) = std::env::var("CHIPLOG_FAULT") {
        let words: Vec<_> = replay.split('/').collect();
        let scenario = ALL.iter().find(|s| s.name == words[0]).unwrap();
        lose(
            scenario,
            words[1].parse().unwrap(),
            words[2].parse().unwrap(),
        );
        return;
    }
    let step = if test_rng::is_full_check() { 1 } else { 7 };
    let losses = test_rng::seed_count(50, 100).div_ceil(50);
    let mut failed = Vec::new();
    for name in SCENARIOS {
        let scenario = ALL.iter().find(|scenario| scenario.name == name).unwrap();
        let calls = lose(scenario, u64::MAX, 0);
        for at in (0..calls).step_by(step) {
            for seed in at * losses..(at + 1) * losses {
                let lost = std::panic::catch_unwind(|| lose(scenario, at, seed));
                failed.extend(lost.is_err().then_some((name, at, seed)));
            }
        }
    }
    assert_eq!(failed, [], "runs that lost flushed records");
}
