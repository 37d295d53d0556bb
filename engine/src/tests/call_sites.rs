//! Injects a failure into every file system call of every scenario: a full disk, a broken disk, no
//! free descriptors, and the end of the process.
//!
//! The calls are not listed by hand: a run without failures counts them, and the test searches the
//! source for call sites, so that none is missing. With `CHIPLOG_FULL=1` each call gets
//! every failure, otherwise every fifth call and the first of each site get one of them.
//! `CHIPLOG_FAULT="<scenario>/<call>/<failure>"` replays one.

use super::scenarios::{ALL, Scenario};
use super::world::World;
use crate::disk::fault;
use crate::disk::fault::{DiskCallSite, DiskFaultInjectorReport, InjectedDiskCallFault};
use rustix::io::Errno;
use std::collections::BTreeSet;
use std::path::Path;
use std::sync::Mutex;

const FAULTS: [InjectedDiskCallFault; 4] = [
    InjectedDiskCallFault::Error(Errno::NOSPC.raw_os_error()),
    InjectedDiskCallFault::Error(Errno::IO.raw_os_error()),
    InjectedDiskCallFault::Error(Errno::MFILE.raw_os_error()),
    InjectedDiskCallFault::Crash,
];

/// Prints how to replay a run that panics.
struct Context(&'static str, u64, usize);

impl Drop for Context {
    fn drop(&mut self) {
        if std::thread::panicking() {
            let injected = fault::injected_site();
            let Self(name, at, index) = self;
            eprintln!(
                "replay with: CHIPLOG_FAULT=\"{name}/{at}/{index}\" cargo test -p chiplog-engine --lib call_sites; failed at {injected:?} with {:?}",
                FAULTS[*index]
            );
            fault::abort_watch();
        }
    }
}

fn run_scenario(scenario: &Scenario, injected: Option<(u64, usize)>) -> DiskFaultInjectorReport {
    let mut world = World::new();
    (scenario.before)(&mut world).unwrap();
    let _context = injected.map(|(at, index)| Context(scenario.name, at, index));
    fault::watch(injected.map(|(at, index)| (at, FAULTS[index])));
    let outcome = (scenario.steps)(&mut world);
    if injected.is_none() {
        outcome.unwrap();
        assert_eq!(world.errors, [] as [&str; 0]);
    }
    world.directory = None;
    world.second = None;
    let seen = fault::unwatch();
    world.check();
    seen
}

/// The places in the source that make file system calls.
fn sites_in_source() -> BTreeSet<(String, u32)> {
    let mut sites = BTreeSet::new();
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("src");
    let mut folders = vec![root.clone()];
    while let Some(folder) = folders.pop() {
        for entry in std::fs::read_dir(folder).unwrap() {
            let path = entry.unwrap().path();
            if path.is_dir() && !path.ends_with("tests") {
                folders.push(path);
                continue;
            }
            let name = path.strip_prefix(&root).unwrap().display().to_string();
            if !name.ends_with(".rs") || ["disk.rs", "fault.rs", "tests.rs"].contains(&&*name) {
                continue;
            }
            let text = std::fs::read_to_string(&path).unwrap();
            let code = text.split("#[cfg(test)]\nmod tests").next().unwrap();
            for (line, code) in code.lines().enumerate() {
                let code = code.split("//").next().unwrap();
                let calls = code.matches("disk::").count()
                    - code.matches("disk::offload").count()
                    - code.matches("disk::invalid").count()
                    - code.matches("crate::disk::").count();
                if calls > 0 {
                    sites.insert((name.clone(), line as u32 + 1));
                }
            }
        }
    }
    sites
}

#[test]
fn no_failing_call_loses_acknowledged_records() {
    if let Ok(replay) = std::env::var("CHIPLOG_FAULT") {
        let words: Vec<_> = replay.split('/').collect();
        let scenario = ALL.iter().find(|s| s.name == words[0]).unwrap();
        run_scenario(
            scenario,
            Some((words[1].parse().unwrap(), words[2].parse().unwrap())),
        );
        return;
    }
    let thorough = test_rng::is_full_check();
    let mut work = Vec::new();
    let mut reached: BTreeSet<DiskCallSite> = BTreeSet::new();
    for scenario in ALL {
        let seen = run_scenario(scenario, None);
        let new_sites = seen
            .sites
            .into_iter()
            .filter(|(site, _)| reached.insert(*site));
        work.extend(new_sites.map(|(_, at)| (scenario, at, 0)));
        for at in (0..seen.calls).step_by(if thorough { 1 } else { 5 }) {
            let injected =
                (0..FAULTS.len()).filter(|s| thorough || at as usize % FAULTS.len() == *s);
            work.extend(injected.map(|index| (scenario, at, index)));
        }
    }
    let (work, reached) = (Mutex::new(work.into_iter()), Mutex::new(reached));
    let failed = Mutex::new(Vec::new());
    std::thread::scope(|scope| {
        for _ in 0..2 {
            scope.spawn(|| {
                loop {
                    let next = work.lock().unwrap().next();
                    let Some((scenario, at, which)) = next else {
                        break;
                    };
                    let injected =
                        std::panic::catch_unwind(|| run_scenario(scenario, Some((at, which))));
                    match injected {
                        Ok(seen) => reached.lock().unwrap().extend(seen.sites.into_keys()),
                        Err(_) => failed.lock().unwrap().push((scenario.name, at, which)),
                    }
                }
            });
        }
    });
    assert_eq!(*failed.lock().unwrap(), [], "runs that panicked");
    let reached = reached.into_inner().unwrap();
    let is_reached = |name: &str, line: u32| {
        reached
            .iter()
            .any(|(file, at)| *at == line && file.ends_with(&format!("engine/src/{name}")))
    };
    let left_out: Vec<_> = sites_in_source()
        .into_iter()
        .filter(|(name, line)| !is_reached(name, *line))
        .collect();
    assert!(left_out.is_empty(), "no scenario reaches {left_out:?}");
}
