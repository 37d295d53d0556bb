//! The measured part of a run, from the end of the warm-up to the last response.

use crate::clock::Nanos;
use crate::process_cost::{BenchCpuAndMemoryCost, ProcessResourceUsage};
use crate::{BenchError, IoErrorContextExt, Result};

/// The start of the measurement, and the costs of the processes at that time.
pub struct BenchMeasurementWindow {
    opened_at: Nanos,
    broker_pids: Vec<u32>,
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
    pub fn open(broker_pids: &[u32]) -> Result<Self> {
        let doing = || format!("reading the cost of processes {broker_pids:?}");
        Ok(Self {
            broker_pids: broker_pids.to_vec(),
            brokers: ProcessResourceUsage::of_all(broker_pids).context(doing())?,
            own: ProcessResourceUsage::of_self().context(doing())?,
            opened_at: Nanos::now(),
        })
    }

    /// Ends the measurement at `until`, with the number of processed records.
    pub fn close(
        &self,
        until: Nanos,
        records: u64,
        payload_bytes: u64,
    ) -> Result<BenchBrokerAndClientUsage> {
        if records == 0 {
            let said = "nothing was counted: the topic is empty or the run too short";
            return Err(BenchError::Unusable(said.to_owned()));
        }
        let after = Self::open(&self.broker_pids)?;
        let seconds = until.since(self.opened_at).seconds();
        let cost = |before, after| {
            BenchCpuAndMemoryCost::between(before, after, seconds, records, payload_bytes)
        };
        Ok(BenchBrokerAndClientUsage {
            seconds,
            broker: (!self.broker_pids.is_empty()).then(|| cost(self.brokers, after.brokers)),
            generator: cost(self.own, after.own),
        })
    }
}
