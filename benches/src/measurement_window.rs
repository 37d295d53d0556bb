//! The measured part of a run, from the end of the warm-up to the last response.
//!
//! The first load thread that notices the end of the warm-up reads the processes' costs, so that
//! work and cost are measured from the same time.

use std::io;
use std::sync::OnceLock;

use crate::clock::Nanos;
use crate::process_cost::{BenchCpuAndMemoryCost, ProcessResourceUsage};
use crate::{BenchError, IoErrorContextExt, Result};

/// The start of the measurement, and the costs of the processes at that time.
pub struct BenchMeasurementWindow {
    opens_at: Nanos,
    broker_pids: Vec<u32>,
    opened: OnceLock<Result<ResourceUsageAtMeasurementStart, io::ErrorKind>>,
}

#[derive(Clone, Copy)]
struct ResourceUsageAtMeasurementStart {
    at: Nanos,
    brokers: ProcessResourceUsage,
    own: ProcessResourceUsage,
}

/// The costs of the measured part.
pub struct BenchBrokerAndClientUsage {
    pub seconds: f64,
    /// The cost of all brokers whose process ids were given.
    pub broker: Option<BenchCpuAndMemoryCost>,
    pub generator: BenchCpuAndMemoryCost,
}

impl BenchMeasurementWindow {
    pub fn new(opens_at: Nanos, broker_pids: Vec<u32>) -> Self {
        Self {
            opens_at,
            broker_pids,
            opened: OnceLock::new(),
        }
    }

    pub fn opens_at(&self) -> Nanos {
        self.opens_at
    }

    /// Whether the window is open at `now`. The first call after the opening reads the costs.
    pub fn is_open(&self, now: Nanos) -> bool {
        if now < self.opens_at {
            return false;
        }
        self.opened
            .get_or_init(|| self.read(now).map_err(|error| error.kind()));
        true
    }

    /// Ends the measurement at `until`, with the number of processed records.
    pub fn close(
        &self,
        until: Nanos,
        records: u64,
        payload_bytes: u64,
    ) -> Result<BenchBrokerAndClientUsage> {
        let doing = || format!("reading the cost of processes {:?}", self.broker_pids);
        if records == 0 {
            let said = "nothing was counted: the topic is empty or the run too short";
            return Err(BenchError::Unusable(said.to_owned()));
        }
        let after = self.read(until).context(doing())?;
        let before = match self.opened.get() {
            Some(Ok(before)) => *before,
            Some(Err(kind)) => return Err(BenchError::io(doing(), (*kind).into())),
            None => after,
        };
        let seconds = until.since(before.at).seconds();
        let cost = |before, after| {
            BenchCpuAndMemoryCost::between(before, after, seconds, records, payload_bytes)
        };
        Ok(BenchBrokerAndClientUsage {
            seconds,
            broker: (!self.broker_pids.is_empty()).then(|| cost(before.brokers, after.brokers)),
            generator: cost(before.own, after.own),
        })
    }

    fn read(&self, at: Nanos) -> io::Result<ResourceUsageAtMeasurementStart> {
        Ok(ResourceUsageAtMeasurementStart {
            at,
            brokers: ProcessResourceUsage::of_all(&self.broker_pids)?,
            own: ProcessResourceUsage::of_self()?,
        })
    }
}
