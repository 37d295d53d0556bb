//! Scrapes the brokers' endpoints at both ends of the measured phase.
//!
//! A scrape of jmx_exporter can take seconds, so each has a thread, and the phases do not wait for it.

use std::sync::Arc;
use std::sync::mpsc::{Receiver, RecvTimeoutError, channel};

use super::phases::CHECK_INTERVAL;
use super::thread_services::spawn;
use crate::broker_metrics::{BrokerMetricsEndpoint, BrokerMetricsReading};
use crate::clock::Nanos;
use crate::results::BenchBrokerUsage;

/// How long a run that was stopped or has failed waits for a scrape.
const WAIT_IN_A_HURRY: Nanos = Nanos(1_000_000_000);

/// A scrape of each endpoint, all begun at the same time.
pub struct BenchBrokerScrapes(Vec<BenchPendingScrape>);

struct BenchPendingScrape {
    url: String,
    begin: Nanos,
    /// With the time that the scrape took.
    result: Receiver<Result<(BrokerMetricsReading, Nanos), String>>,
}

impl BenchBrokerScrapes {
    pub fn start(endpoints: &[Arc<BrokerMetricsEndpoint>]) -> Self {
        let begin = Nanos::now();
        let start = |endpoint: &Arc<BrokerMetricsEndpoint>| {
            let (url, endpoint) = (endpoint.url.clone(), Arc::clone(endpoint));
            let (sender, result) = channel();
            let scrape = move || drop(sender.send(endpoint.read().map(|it| (it, begin.elapsed()))));
            // A thread that cannot start drops the sender, which `wait` reports.
            drop(spawn("bench-scrape", scrape));
            BenchPendingScrape { url, begin, result }
        };
        Self(endpoints.iter().map(start).collect())
    }

    /// Waits for these scrapes and the later ones. Returns what the brokers used between them, and the time of the
    /// slowest scrape.
    pub fn usage_until(
        &self,
        later: &Self,
        is_in_a_hurry: &dyn Fn() -> bool,
    ) -> Result<(BenchBrokerUsage, Nanos), String> {
        let (mut usage, mut slowest) = (BenchBrokerUsage::default(), Nanos(0));
        for (first, second) in self.0.iter().zip(&later.0) {
            let (before, first_took) = first.wait(is_in_a_hurry)?;
            let (after, second_took) = second.wait(is_in_a_hurry)?;
            let restarted = || format!("{}: the broker has restarted", first.url);
            usage.cpu_seconds += after.cpu_seconds_since(&before).ok_or_else(restarted)?;
            usage.rss_peak_mib += before.rss_bytes.max(after.rss_bytes) / f64::from(1 << 20);
            slowest = slowest.max(first_took).max(second_took);
        }
        Ok((usage, slowest))
    }
}

impl BenchPendingScrape {
    fn wait(
        &self,
        is_in_a_hurry: &dyn Fn() -> bool,
    ) -> Result<(BrokerMetricsReading, Nanos), String> {
        let cause = loop {
            match self.result.recv_timeout(CHECK_INTERVAL.into()) {
                Ok(result) => return result,
                Err(RecvTimeoutError::Disconnected) => break "no thread could scrape it",
                Err(RecvTimeoutError::Timeout) => {
                    if is_in_a_hurry() && self.begin.elapsed() >= WAIT_IN_A_HURRY {
                        break "the run ended before its response";
                    }
                }
            }
        };
        Err(format!("{}: {cause}", self.url))
    }
}
