//! Measures a difference between two brokers that is far smaller than the drift of a machine's speed. The load
//! alternates between them in short slices, in blocks of the order A B B A, which cancels a steady drift.

use benches::thread_cpu::ThreadCpuMeter;
use generator::clock::Nanos;
use generator::process_cost::ProcessResourceUsage;
use generator::produce::{PausableProduceBenchRun, ProduceBenchOptions};
use generator::{IoErrorContextExt, Result};

use crate::compared_server::BenchServerUnderTest;

/// About fifty requests of each connection.
const SLICE: Nanos = Nanos(50_000_000);
/// The load of each broker before the first slice that counts.
const SETTLE: Nanos = Nanos(300_000_000);
/// The maximum error of a difference of CPU times in clock ticks.
const TICKS_ERROR_SECONDS: f64 = 0.02;
const READING_COST: &str = "reading a broker's cost";

/// The costs of one load at a broker without a feature and at a broker with it.
pub struct BenchFeatureOverheadResult {
    pub without: BenchRecordsAndCpuTime,
    pub with: BenchRecordsAndCpuTime,
    /// The standard error of `added_percent`, from the blocks of slices.
    pub standard_error_percent: f64,
}

impl BenchFeatureOverheadResult {
    /// The CPU time for a record that the feature adds.
    pub fn added_percent(&self) -> f64 {
        100.0 * (self.with.cpu_us_per_record() / self.without.cpu_us_per_record() - 1.0)
    }
}

/// Calls both functions, in an order that alternates between runs, so that neither broker is always the first.
pub fn in_order_of_run<A, B>(
    run: usize,
    without: impl FnOnce() -> Result<A>,
    with: impl FnOnce() -> Result<B>,
) -> Result<(A, B)> {
    if run.is_multiple_of(2) {
        return Ok((without()?, with()?));
    }
    let with = with()?;
    Ok((without()?, with))
}

/// Connects each load to its broker, runs it for `seconds` in all, and checks the offsets of its records. The
/// brokers exchange the places A and B between runs. At the end `check` gets the load of `with`.
pub fn alternate(
    run: usize,
    without: (&BenchServerUnderTest, ProduceBenchOptions),
    with: (&BenchServerUnderTest, ProduceBenchOptions),
    seconds: f64,
    check: impl FnOnce(&mut PausableProduceBenchRun) -> Result<()>,
) -> Result<BenchFeatureOverheadResult> {
    let is_exchanged = !run.is_multiple_of(2);
    let ((a, load_a), (b, load_b)) = match is_exchanged {
        true => (with, without),
        false => (without, with),
    };
    let to_a = &mut PausableProduceBenchRun::start(load_a)?;
    let to_b = &mut PausableProduceBenchRun::start(load_b)?;
    let mut costs = run_blocks((a, to_a), (b, to_b), seconds)?;
    if is_exchanged {
        std::mem::swap(&mut costs.without, &mut costs.with);
        check(to_a)?;
    } else {
        check(to_b)?;
    }
    Ok(costs)
}

/// In the result, A is the broker without the feature.
fn run_blocks(
    (a, to_a): (&BenchServerUnderTest, &mut PausableProduceBenchRun),
    (b, to_b): (&BenchServerUnderTest, &mut PausableProduceBenchRun),
    seconds: f64,
) -> Result<BenchFeatureOverheadResult> {
    to_a.run_for(SETTLE)?;
    to_b.run_for(SETTLE)?;
    let mut a = BenchBrokerCpuMeter::start(a)?;
    let mut b = BenchBrokerCpuMeter::start(b)?;
    let blocks = (seconds / SLICE.seconds() / 2.0).max(2.0) as usize;
    let mut ratios = Vec::with_capacity(blocks);
    for _ in 0..blocks {
        let first = a.run_slice(to_a)?;
        let middle = b.run_slice(to_b)?.plus(b.run_slice(to_b)?);
        let outer = first.plus(a.run_slice(to_a)?);
        ratios.push(middle.cpu_us_per_record() / outer.cpu_us_per_record());
    }
    let costs = BenchFeatureOverheadResult {
        without: a.finish()?,
        with: b.finish()?,
        standard_error_percent: 100.0 * standard_error(&ratios),
    };
    to_a.check_offsets()?;
    to_b.check_offsets()?;
    Ok(costs)
}

/// The work and the cost of one or more slices.
#[derive(Clone, Copy, Default)]
pub struct BenchRecordsAndCpuTime {
    records: u64,
    seconds: f64,
    cpu_seconds: f64,
}

impl BenchRecordsAndCpuTime {
    fn plus(self, other: Self) -> Self {
        Self {
            records: self.records + other.records,
            seconds: self.seconds + other.seconds,
            cpu_seconds: self.cpu_seconds + other.cpu_seconds,
        }
    }

    pub fn cpu_us_per_record(self) -> f64 {
        self.cpu_seconds * 1e6 / self.records as f64
    }

    pub fn records_per_second(self) -> f64 {
        self.records as f64 / self.seconds
    }
}

/// Measures one broker. What it uses between its slices counts for the next one.
struct BenchBrokerCpuMeter {
    pid: u32,
    threads: ThreadCpuMeter,
    at_start: ProcessResourceUsage,
    total: BenchRecordsAndCpuTime,
}

impl BenchBrokerCpuMeter {
    fn start(server: &BenchServerUnderTest) -> Result<Self> {
        let pid = server.pid().expect("the server is a broker");
        Ok(Self {
            pid,
            threads: ThreadCpuMeter::start(pid).context(READING_COST)?,
            at_start: ProcessResourceUsage::of(pid).context(READING_COST)?,
            total: BenchRecordsAndCpuTime::default(),
        })
    }

    fn run_slice(
        &mut self,
        producer: &mut PausableProduceBenchRun,
    ) -> Result<BenchRecordsAndCpuTime> {
        let begun = Nanos::now();
        let slice = BenchRecordsAndCpuTime {
            records: producer.run_for(SLICE)?,
            seconds: begun.elapsed().seconds(),
            cpu_seconds: self.threads.take().context(READING_COST)?.seconds(),
        };
        self.total = self.total.plus(slice);
        Ok(slice)
    }

    /// The sum of all slices. If the process's clock ticks show more, threads that have ended used the rest.
    fn finish(self) -> Result<BenchRecordsAndCpuTime> {
        let at_end = ProcessResourceUsage::of(self.pid).context(READING_COST)?;
        let at_least = at_end.cpu_seconds - self.at_start.cpu_seconds - TICKS_ERROR_SECONDS;
        Ok(BenchRecordsAndCpuTime {
            cpu_seconds: self.total.cpu_seconds.max(at_least),
            ..self.total
        })
    }
}

/// The standard error of the mean of at least two values.
fn standard_error(values: &[f64]) -> f64 {
    let count = values.len() as f64;
    let mean = values.iter().sum::<f64>() / count;
    let squares: f64 = values.iter().map(|value| (value - mean).powi(2)).sum();
    (squares / (count - 1.0) / count).sqrt()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_standard_error_is_that_of_the_mean() {
        assert!((standard_error(&[1.0, 3.0]) - 1.0).abs() < 1e-9);
        assert!((standard_error(&[1.0, 1.0, 1.0, 5.0]) - 1.0).abs() < 1e-9);
    }
}
