//! Repeats a load until a JVM's cost for it no longer changes.
//!
//! Rounds can also agree while the JIT compiler adds the same to each, so its share must be small too.

use benches::clock::Nanos;
use benches::process_cost::ProcessResourceUsage;
use benches::thread_cpu::ThreadCpuMeter;
use benches::{IoErrorContextExt, Result};

use crate::workloads::{self, NamedMetrics};

/// The number of rounds in a row that must agree.
const STEADY_ROUNDS: usize = 3;
/// The limit on the highest of their costs, divided by the lowest.
const STEADY_RATIO_MAX: f64 = 1.1;
/// The limit on the compiler's share of the CPU time in the last round.
const COMPILER_PERCENT_MAX: f64 = 5.0;
/// In the names of HotSpot's compiler threads.
const COMPILER_THREADS: &str = "CompilerThre";

/// The warm-up of brokers for one scenario.
pub struct JvmWarmUp<'a> {
    pub scenario: &'a str,
    pub pids: &'a [u32],
    /// No round is the last before this time.
    pub seconds_min: f64,
    /// No round begins after this time, unless `seconds_min` requires it.
    pub seconds_max: f64,
}

impl JvmWarmUp<'_> {
    /// Calls `round` with a new name each time, and prints its values. Those with "CPU" in their names must agree.
    pub fn run(&self, mut round: impl FnMut(&str) -> Result<NamedMetrics>) -> Result<()> {
        let (scenario, begun) = (self.scenario, Nanos::now());
        let mut rounds = Vec::new();
        loop {
            let name = format!("warm-{}", rounds.len());
            let (figures, compiler_percent) = self.with_compiler_percent(|| round(&name))?;
            let text = workloads::text(&figures);
            eprintln!("{scenario} Kafka {name}: {text}; JIT compiler, % {compiler_percent:.1}");
            rounds.push(figures);
            let seconds = begun.elapsed().seconds();
            if seconds < self.seconds_min {
                continue;
            }
            if last_rounds_agree(&rounds) && compiler_percent <= COMPILER_PERCENT_MAX {
                eprintln!("{scenario} Kafka is warm after {seconds:.0} s");
                return Ok(());
            }
            if seconds >= self.seconds_max {
                eprintln!(
                    "{scenario} Kafka is NOT steady after {seconds:.0} s, so its costs may be too high; \
                     raise --warmup-max"
                );
                return Ok(());
            }
        }
    }

    fn with_compiler_percent(
        &self,
        round: impl FnOnce() -> Result<NamedMetrics>,
    ) -> Result<(NamedMetrics, f64)> {
        let doing = "reading a broker's cost";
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

fn last_rounds_agree(rounds: &[NamedMetrics]) -> bool {
    let Some(last) = rounds.last_chunk::<STEADY_ROUNDS>() else {
        return false;
    };
    let mut costs = (0..last[0].len()).filter(|&at| last[0][at].0.contains("CPU"));
    costs.all(|at| {
        let mut values = last.each_ref().map(|round| round[at].1);
        values.sort_by(f64::total_cmp);
        values[STEADY_ROUNDS - 1] <= values[0] * STEADY_RATIO_MAX
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_cost_of_the_last_three_rounds_must_agree() {
        let agree = |costs: &[(f64, f64)]| {
            let round = |&(a, b): &(f64, f64)| vec![("a CPU", a), ("p99", a * a), ("b CPU", b)];
            last_rounds_agree(&costs.iter().map(round).collect::<Vec<_>>())
        };
        assert!(agree(&[(9.0, 9.0), (2.15, 1.0), (2.0, 1.0), (2.1, 1.05)]));
        assert!(!agree(&[(2.0, 1.0), (2.0, 1.0)]));
        assert!(!agree(&[(2.3, 1.0), (2.15, 1.0), (2.0, 1.0)]));
        assert!(!agree(&[(2.0, 1.0), (2.0, 1.2), (2.0, 1.0)]));
    }
}
