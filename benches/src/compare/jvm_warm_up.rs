//! Repeats a load until a JVM's cost for it no longer changes, as `generator::steadiness` judges.
//!
//! Rounds can also agree while the JIT compiler adds the same to each, so its share must be small too.

use benches::thread_cpu::ThreadCpuMeter;
use generator::clock::Nanos;
use generator::process_cost::ProcessResourceUsage;
use generator::steadiness::{AGREEING_GROUPS, steady_group_size};
use generator::{IoErrorContextExt, Result};
use serde::Serialize;

use crate::workloads::{self, NamedMetrics};

/// The limit on the compiler's share of the CPU time, in each of the last three rounds.
const COMPILER_PERCENT_MAX: f64 = 5.0;
/// In the names of HotSpot's compiler threads.
const COMPILER_THREADS: &str = "CompilerThre";

/// The warm-up of a side's brokers, or of Java's client, for one scenario.
pub struct JvmWarmUp<'a> {
    pub scenario: &'static str,
    /// The name of the side or of the client.
    pub jvm: &'static str,
    pub pids: &'a [u32],
    /// In the names of the values that must agree.
    pub cost: &'static str,
    /// No round is the last before this time.
    pub seconds_min: f64,
    /// No round begins after this time, unless `seconds_min` requires it.
    pub seconds_max: f64,
}

/// How a warm-up ended.
#[derive(Clone, Debug, Serialize)]
pub struct JvmWarmUpOutcome {
    pub scenario: &'static str,
    pub jvm: &'static str,
    pub rounds: usize,
    pub seconds: f64,
    /// The number of rounds in each of the three groups that agreed; `None` if the JVM was not steady.
    pub steady_group_size: Option<usize>,
}

impl JvmWarmUp<'_> {
    /// Calls `round` with a new name each time, and prints its values.
    pub fn run(
        &self,
        mut round: impl FnMut(&str) -> Result<NamedMetrics>,
    ) -> Result<JvmWarmUpOutcome> {
        let (scenario, jvm, begun) = (self.scenario, self.jvm, Nanos::now());
        let (mut rounds, mut compiler_percents) = (Vec::new(), Vec::new());
        loop {
            let name = format!("warm-{}", rounds.len());
            let (figures, compiler_percent) = self.with_compiler_percent(|| round(&name))?;
            let text = workloads::text(&figures);
            eprintln!("{scenario} {jvm} {name}: {text}; JIT compiler, % {compiler_percent:.1}");
            let costs = figures.iter().filter(|(name, _)| name.contains(self.cost));
            rounds.push(costs.map(|(_, value)| *value).collect());
            compiler_percents.push(compiler_percent);
            let seconds = begun.elapsed().seconds();
            if seconds < self.seconds_min {
                continue;
            }
            let steady_group_size = judge(&rounds, &compiler_percents);
            match steady_group_size {
                Some(1) => eprintln!("{scenario} {jvm} is warm after {seconds:.0} s"),
                Some(size) => eprintln!(
                    "{scenario} {jvm} is warm after {seconds:.0} s, by the medians of {size} rounds"
                ),
                None if seconds < self.seconds_max => continue,
                None => eprintln!(
                    "{scenario} {jvm} is NOT steady after {seconds:.0} s, so its costs may be too high; \
                     raise --warmup-max"
                ),
            }
            return Ok(JvmWarmUpOutcome {
                scenario,
                jvm,
                rounds: rounds.len(),
                seconds,
                steady_group_size,
            });
        }
    }

    fn with_compiler_percent(
        &self,
        round: impl FnOnce() -> Result<NamedMetrics>,
    ) -> Result<(NamedMetrics, f64)> {
        let doing = "reading a JVM's cost";
        let usage = || ProcessResourceUsage::of_all(self.pids).context(doing);
        let start =
            |pid: &u32| ThreadCpuMeter::start_for_threads(*pid, COMPILER_THREADS).context(doing);
        let meters: Vec<_> = self.pids.iter().map(start).collect::<Result<_>>()?;
        let before = usage()?;
        let figures = round()?;
        let mut compiler_seconds = 0.0;
        for mut meter in meters {
            compiler_seconds += meter.take().context(doing)?.seconds();
        }
        let cpu_seconds = usage()?.cpu_seconds - before.cpu_seconds;
        Ok((figures, 100.0 * compiler_seconds / cpu_seconds))
    }
}

/// The largest group size that one of the rounds' costs needs to be steady; `None` if the JVM is not warm.
fn judge(rounds: &[Vec<f64>], compiler_percents: &[f64]) -> Option<usize> {
    let last = compiler_percents.last_chunk::<AGREEING_GROUPS>()?;
    if !last.iter().all(|percent| *percent <= COMPILER_PERCENT_MAX) {
        return None;
    }
    let sizes = (0..rounds[0].len()).map(|cost| {
        let values: Vec<f64> = rounds.iter().map(|round| round[cost]).collect();
        steady_group_size(&values)
    });
    sizes.collect::<Option<Vec<_>>>()?.into_iter().max()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_cost_must_be_steady_and_the_compiler_done() {
        let rounds = |second: f64| [vec![2.1, 1.0], vec![2.0, second], vec![2.1, 1.0]];
        assert_eq!(judge(&rounds(1.05), &[4.0, 1.0, 2.0]), Some(1));
        assert_eq!(judge(&rounds(1.2), &[4.0, 1.0, 2.0]), None);
        assert_eq!(judge(&rounds(1.05), &[9.0, 1.0, 2.0]), None);
        assert_eq!(judge(&[vec![], vec![], vec![]], &[0.0; 3]), None);
    }
}
