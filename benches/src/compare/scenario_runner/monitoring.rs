//! The scenarios that measure what chiplog's metrics cost: counting, and a scrape of many replicas.

use std::net::SocketAddr;
use std::time::Duration;

use generator::admin_client::BenchTopicSpec;
use generator::process_cost::ProcessResourceUsage;
use generator::{BenchError, IoErrorContextExt, Result};

use super::alternating_slices::{alternate, in_order_of_run};
use super::probes::during_probes;
use super::{BenchScenarioRunner, IDLE};
use crate::broker::{BenchBrokerExtraConfig, free_address};
use crate::compared_server::BenchServerUnderTest;
use crate::options::BrokerComparisonBenchParticipant::{Baseline, Chiplog};
use crate::scenario::BenchScenario::{Counting, ProduceMax, Scrape, Small, SmallPaced};
use crate::scrape::scrape;
use crate::workloads::{self, NamedMetrics, p99_ms};

const PARTITIONS_PER_TOPIC: u32 = 100;
/// Far shorter than Prometheus's, so that scrapes take more than 1% of the time and show in a 99th percentile.
const SCRAPE_INTERVAL: Duration = Duration::from_secs(1);
/// Each second of produce-max writes more than a GB at each broker.
const LARGE_SECONDS_MAX: f64 = 1.0;
/// The start of a sample that each replica has.
const SAMPLE_OF_A_REPLICA: &str = "kafka_log_log_size{";

impl BenchScenarioRunner<'_> {
    pub(super) fn monitoring(&mut self) -> Result<()> {
        if self.options.wants(Counting) {
            for run in 0..self.options.runs {
                let figures = self.counting(run)?;
                self.keep(Counting, Chiplog, run, figures);
            }
        }
        if self.options.wants(Scrape) {
            let (server, http) = self.start_with_http_port()?;
            create_replicas(&server, self.options.scraped_replicas)?;
            for run in 0..self.options.runs {
                rustix::fs::sync();
                let figures = self.scrapes(&server, http, run)?;
                self.keep(Scrape, Chiplog, run, figures);
            }
            server.remove()?;
        }
        Ok(())
    }

    fn start_with_http_port(&self) -> Result<(BenchServerUnderTest, SocketAddr)> {
        let (http, dir) = (free_address()?, self.dir.join("with-http"));
        let additions = BenchBrokerExtraConfig {
            settings: format!("chiplog.http.listener={http}\n"),
            ..BenchBrokerExtraConfig::default()
        };
        let server = BenchServerUnderTest::start_with(Chiplog, self.options, &dir, &additions)?;
        Ok((server, http))
    }

    /// Compares a new broker that has the HTTP port with the baseline, or else with one that has no such port.
    fn counting(&self, run: usize) -> Result<NamedMetrics> {
        let options = self.options;
        let other = options.baseline.as_ref().map_or(Chiplog, |_| Baseline);
        let (without, (with, http)) = in_order_of_run(
            run,
            || BenchServerUnderTest::start(other, options, &self.dir.join("without-http")),
            || self.start_with_http_port(),
        )?;
        let idle_mib = || {
            IDLE.pause();
            let usage = ProcessResourceUsage::of(with.pid().expect("the server is a broker"));
            let usage = usage.context("reading a broker's cost");
            usage.map(|it| it.rss_kib as f64 / 1024.0)
        };
        let before_scrape_mib = idle_mib()?;
        scrape(http, "identity")?;
        let after_scrape_mib = idle_mib()?;

        let compare = |scenario, topic: &str, seconds| {
            let load = workloads::load(scenario, options, seconds);
            let load = |it: &BenchServerUnderTest| it.load_by(&it.plain(), topic, load.clone());
            rustix::fs::sync();
            let sides = ((&without, load(&without)), (&with, load(&with)));
            alternate(run, sides.0, sides.1, seconds, |_| Ok(()))
        };
        let costs = compare(Small, "small", options.seconds)?;
        let large = compare(ProduceMax, "large", options.seconds.min(LARGE_SECONDS_MAX))?;
        without.remove()?;
        with.remove()?;
        Ok(vec![
            ("resident when idle, MiB", before_scrape_mib),
            ("resident when idle after a scrape, MiB", after_scrape_mib),
            (
                "broker CPU-us/record without",
                costs.without.cpu_us_per_record(),
            ),
            (
                "broker CPU-us/record with metrics",
                costs.with.cpu_us_per_record(),
            ),
            ("added by metrics to produce-max, %", large.added_percent()),
            ("added by metrics, %", costs.added_percent()),
            (
                "its standard error within a run",
                costs.standard_error_percent,
            ),
        ])
    }

    /// Runs small-paced without and with scrapes, in an order that alternates with the runs.
    fn scrapes(
        &self,
        server: &BenchServerUnderTest,
        http: SocketAddr,
        run: usize,
    ) -> Result<NamedMetrics> {
        let options = self.options;
        let text_bytes = require_all_replicas(http, options.scraped_replicas)?;
        let client_p99_ms = |part: &str| {
            let topic = format!("paced-{run}-{part}");
            let load = workloads::load(SmallPaced, options, options.seconds);
            let report = server.produce(&topic, load)?;
            server.delete(&topic).map(|()| p99_ms(&report))
        };
        let alone_first = run.is_multiple_of(2).then(|| client_p99_ms("alone"));
        let probe = |_| scrape(http, "gzip").map(drop);
        let (beside, scrape_ms) =
            during_probes(SCRAPE_INTERVAL, probe, || client_p99_ms("beside"))?;
        let alone = alone_first.unwrap_or_else(|| client_p99_ms("alone"))?;
        Ok(vec![
            ("text of a scrape, MB", text_bytes as f64 / 1e6),
            ("a scrape with gzip, median, ms", scrape_ms.median),
            ("the slowest scrape, ms", scrape_ms.max),
            ("a client's p99 alone, ms", alone),
            ("its p99 with a scrape each second, ms", beside),
            ("rise of that p99, ms", beside - alone),
        ])
    }
}

fn create_replicas(server: &BenchServerUnderTest, replicas: u32) -> Result<()> {
    let mut admin = server.admin()?;
    for first in (0..replicas).step_by(PARTITIONS_PER_TOPIC as usize) {
        admin.create_topic(&BenchTopicSpec {
            name: format!("scraped-{first}"),
            partitions: PARTITIONS_PER_TOPIC.min(replicas - first),
            replication_factor: 1,
            replicas: Vec::new(),
            settings: Vec::new(),
        })?;
    }
    Ok(())
}

/// Returns the size of a scrape's text. Fails if it does not list all replicas.
fn require_all_replicas(http: SocketAddr, replicas: u32) -> Result<usize> {
    let response = scrape(http, "identity")?;
    let listed = String::from_utf8_lossy(&response)
        .matches(SAMPLE_OF_A_REPLICA)
        .count();
    if listed < replicas as usize {
        return Err(BenchError::Unusable(format!(
            "a scrape lists {listed} of {replicas} replicas"
        )));
    }
    Ok(response.len())
}
