//! A load that runs in slices of time and keeps its connections in between, so that it can alternate with another.

use super::load::ProduceBenchThread;
use super::{PreparedProduceBenchRun, ProduceBenchOptions, check_offsets, loads, set_up};
use crate::Result;
use crate::clock::Nanos;

/// Connected producers without a rate, which the calling thread serves.
pub struct PausableProduceBenchRun<'a> {
    options: &'a ProduceBenchOptions,
    setup: &'a PreparedProduceBenchRun,
    thread: ProduceBenchThread<'a>,
}

impl PausableProduceBenchRun<'_> {
    /// Creates the topic if that option is set, connects, and calls `body`. The options' rate, threads and limits on
    /// time and records do not apply.
    pub fn with<T>(
        options: ProduceBenchOptions,
        body: impl FnOnce(&mut PausableProduceBenchRun<'_>) -> Result<T>,
    ) -> Result<T> {
        let options = &ProduceBenchOptions {
            rate: None,
            threads: 1,
            ..options
        };
        let (setup, producers) = set_up(options)?;
        let thread = loads(options, &setup.plan, &setup.topic, producers)?.remove(0);
        body(&mut PausableProduceBenchRun {
            options,
            setup: &setup,
            thread,
        })
    }

    /// Sends for `span`, waits for all responses, and returns the number of acknowledged records.
    pub fn run_for(&mut self, span: Nanos) -> Result<u64> {
        self.thread.run_slice(span)
    }

    /// Checks the offsets of all slices so far, as at the end of a run.
    pub fn check_offsets(&self) -> Result<()> {
        check_offsets(self.options, self.setup, self.thread.stats())
    }
}
