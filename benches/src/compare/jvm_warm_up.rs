//! Repeats a load until a JVM's cost for it no longer changes, as `generator::steadiness` judges.
//!
//! Rounds can also agree while the JIT compiler adds the same to each, so its share must be small too.

use generator::clock::Nanos;
use generator::process_cost::ProcessResourceUsage;
use generator::steadiness::{AGREEING_GROUPS, steady_group_size};
use generator::{IoErrorContextExt, Result};
use serde::Serialize;

use crate::results::{self, Figures};
use crate::scenario::Scenario;
use crate::servers::Servers;
use crate::thread_cpu::ThreadCpuMeter;

/// The limit on the compiler's share of the CPU time, in each of the last three rounds.
const COMPILER_PERCENT_MAX: f64 = 5.0;
/// In the names of HotSpot's compiler threads.
const COMPILER_THREADS: &str = "CompilerThre";

/// How the warm-up of a side's brokers for one scenario ended.
#[derive(Serialize)]
pub struct WarmUp {
    pub scenario: Scenario,
    pub side: &'static str,
    pub rounds: usize,
    pub seconds: f64,
    /// The number of rounds in each of the three groups that agreed; `None` if the JVM was not steady.
    pub steady_group_size: Option<usize>,
}

/// Calls `round` with a new name each time, and judges its first figure. No round begins after `seconds_max`.
pub fn run(
    scenario: Scenario,
    servers: &Servers<'_>,
    seconds_max: u32,
    mut round: impl FnMut(&str) -> Result<Figures>,
) -> Result<WarmUp> {
    let (side, begun) = (servers.side.name, Nanos::now());
    let subject = format!("{} {side}", scenario.name());
    let (mut costs, mut compiler_percents, mut steady_group_size) = (Vec::new(), Vec::new(), None);
    while steady_group_size.is_none() && begun.elapsed().seconds() < f64::from(seconds_max) {
        let name = format!("warm-{}", costs.len());
        let (figures, compiler_percent) = with_compiler_percent(&servers.pids(), || round(&name))?;
        let text = results::text(&figures);
        eprintln!("{subject} {name}: {text}; JIT compiler, % {compiler_percent:.1}");
        costs.push(figures[0].1);
        compiler_percents.push(compiler_percent);
        steady_group_size = judge(&costs, &compiler_percents);
    }
    let seconds = begun.elapsed().seconds();
    match steady_group_size {
        Some(_) => eprintln!("{subject} is warm after {seconds:.0} s"),
        None => eprintln!(
            "{subject} is NOT steady after {seconds:.0} s, so its costs may be too high; raise --warmup-max"
        ),
    }
    Ok(WarmUp {
        scenario,
        side,
        rounds: costs.len(),
        seconds,
        steady_group_size,
    })
}

fn with_compiler_percent(
    pids: &[u32],
    round: impl FnOnce() -> Result<Figures>,
) -> Result<(Figures, f64)> {
    let doing = "reading a JVM's cost";
    let usage = || ProcessResourceUsage::of_all(pids).context(doing);
    let start = |pid: &u32| ThreadCpuMeter::start(*pid, COMPILER_THREADS).context(doing);
    let meters: Vec<_> = pids.iter().map(start).collect::<Result<_>>()?;
    let before = usage()?;
    let figures = round()?;
    let mut compiler_seconds = 0.0;
    for mut meter in meters {
        compiler_seconds += meter.take().context(doing)?.seconds();
    }
    let cpu_seconds = usage()?.cpu_seconds - before.cpu_seconds;
    Ok((figures, 100.0 * compiler_seconds / cpu_seconds))
}

/// The group size with which the rounds' costs are steady; `None` if the JVM is not warm.
fn judge(costs: &[f64], compiler_percents: &[f64]) -> Option<usize> {
    let last = compiler_percents.last_chunk::<AGREEING_GROUPS>()?;
    let is_compiled = last.iter().all(|percent| *percent <= COMPILER_PERCENT_MAX);
    steady_group_size(costs).filter(|_| is_compiled)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_cost_must_be_steady_and_the_compiler_done() {
        assert_eq!(judge(&[1.0, 1.05, 1.0], &[4.0, 1.0, 2.0]), Some(1));
        assert_eq!(judge(&[1.0, 1.2, 1.0], &[4.0, 1.0, 2.0]), None);
        assert_eq!(judge(&[1.0, 1.05, 1.0], &[9.0, 1.0, 2.0]), None);
    }
}
