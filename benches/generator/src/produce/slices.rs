//! A load that runs in slices of time and keeps its connections in between, so that it can alternate with another.

use super::{ProduceBenchOptions, check_offsets, start};
use crate::Result;
use crate::clock::Nanos;
use crate::driver::strict::StrictRun;

/// Connected producers without a rate, on one thread.
pub struct PausableProduceBenchRun {
    options: ProduceBenchOptions,
    run: StrictRun,
}

impl PausableProduceBenchRun {
    /// Creates the topic if that option is set, and connects. The options' limits on time and records do not apply.
    pub fn start(mut options: ProduceBenchOptions) -> Result<Self> {
        (options.rate, options.records, options.threads) = (None, None, 1);
        start(&options).map(|run| Self { options, run })
    }

    /// Sends for `span`, waits for all responses, and returns the number of acknowledged records.
    pub fn run_for(&mut self, span: Nanos) -> Result<u64> {
        let now = Nanos::now();
        self.run.produce(now, now.plus(span));
        self.run.wait(Nanos::NEVER, |_| {})?;
        Ok(self.run.take_sample().produced.records)
    }

    /// Checks the offsets of all slices so far, as at the end of a run.
    pub fn check_offsets(&self) -> Result<()> {
        check_offsets(&self.options, &self.run)
    }
}
