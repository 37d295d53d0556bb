//! The scenario sustained: minutes at half of a broker's highest rate, while retention deletes segments.
//!
//! The bare loop gets the rate of the first broker, and deletes files too. A pause that it has as well is the
//! machine's.

use std::sync::atomic::AtomicBool;

use benches::floor::receive::MinimalBenchServerReceiveOptions;
use benches::floor::segments::MinimalBenchServerRetention;
use generator::admin_client::BenchOffsetSpec;
use generator::clock::Nanos;
use generator::driver::{
    self, BenchProducerRate, BenchProducersPlan, BenchRecordValues, BenchRunPlan,
};
use generator::process_cost::{BenchCpuAndMemoryCost, ProcessResourceUsage};
use generator::produce::ProduceBenchOptions;
use generator::results::BenchRunPhase;
use generator::{BenchError, IoErrorContextExt, Result, client_properties};

use super::BenchScenarioRunner;
use crate::broker::BenchBrokerExtraConfig;
use crate::compared_server::BenchServerUnderTest;
use crate::load_client::{self, ComparedLoadClient, ComparedProduceResult};
use crate::machine;
use crate::scenario::BenchScenario::{OpenLoop, ProduceMax, Sustained};
use crate::workloads::{self, NamedMetrics, PARTITIONS};

/// With the defaults a broker would write for minutes before it deletes anything.
pub(super) const BROKER_SETTINGS: &str =
    "log.retention.check.interval.ms=1000\nlog.initial.task.delay.ms=1000\n";
/// The number of segments that retention keeps in each partition.
const RETAINED_SEGMENTS: u64 = 4;
/// Kafka 4 allows no smaller segments.
const SEGMENT_BYTES_MIN: u64 = 1 << 20;
/// Kafka's default.
const SEGMENT_BYTES_MAX: u64 = 1 << 30;
/// The free space that is required, as a multiple of what is retained. Deletion lags by seconds.
const FREE_SPACE_FACTOR: f64 = 4.0;
/// The highest rate is measured for this share of the scenario's duration.
const HIGHEST_RATE_SHARE: f64 = 0.1;
/// Intervals with a longer latency are counted.
const PAUSE_MS: f64 = 100.0;

impl BenchScenarioRunner<'_> {
    /// Runs the scenario once for each side, with one server at a time.
    pub(super) fn sustained(&mut self) -> Result<()> {
        let options = self.options;
        self.require_free_space()?;
        let additions = BenchBrokerExtraConfig {
            settings: BROKER_SETTINGS.to_owned(),
            ..BenchBrokerExtraConfig::default()
        };
        let mut first_rate = None;
        for side in options.sides() {
            let server = BenchServerUnderTest::start_with(side, options, &self.dir, &additions)?;
            self.warm_up_jvms(Sustained, side, server.pid().as_slice(), |name| {
                let (result, _) = self.with_retention(&server, name, None, options.seconds)?;
                Ok(workloads::produce_figures(ProduceMax, &result))
            })?;
            let (seconds, mut figures) = (options.sustained_minutes * 60.0, Vec::new());
            let of_first_broker = first_rate.filter(|_| server.pid().is_none());
            let rate = match options.sustained_rate.or(of_first_broker) {
                Some(rate) => rate,
                None => {
                    let seconds = seconds * HIGHEST_RATE_SHARE;
                    let (highest, _) = self.with_retention(&server, "highest", None, seconds)?;
                    figures.push(("highest rate, records/s", highest.records_per_second));
                    (highest.records_per_second / 2.0).ceil().max(1.0) as u64
                }
            };
            first_rate.get_or_insert(rate);
            eprintln!(
                "sustained {}: {rate} records/s for {seconds} s",
                side.name()
            );
            let stolen_before = machine::steal_seconds();
            let (result, deleted) = self.with_retention(&server, "paced", Some(rate), seconds)?;
            if deleted == Some(0) {
                eprintln!(
                    "sustained {} deleted NO segment: raise --sustained-minutes or lower --retained-gb",
                    side.name()
                );
            }
            figures.push(("intended records/s", rate as f64));
            figures.extend(workloads::produce_figures(OpenLoop, &result));
            figures.extend(pause_figures(&result.longest_ms_over_time));
            figures.extend(deleted.map(|it| ("records that retention deleted", it as f64)));
            let stolen = machine::steal_seconds() - stolen_before;
            figures.push(("steal time of the machine, s", stolen));
            self.keep(Sustained, side, 0, figures);
            self.pauses.push((side, result.longest_ms_over_time));
            server.remove()?;
        }
        Ok(())
    }

    fn require_free_space(&self) -> Result<()> {
        let disk = rustix::fs::statvfs(&self.dir).context("reading the free space")?;
        let free_gb = disk.f_bavail as f64 * disk.f_frsize as f64 / 1e9;
        let needed_gb = FREE_SPACE_FACTOR * self.options.retained_gb;
        match free_gb >= needed_gb {
            true => Ok(()),
            false => Err(BenchError::Unusable(format!(
                "sustained needs {needed_gb:.1} GB in --data-dir, and {free_gb:.1} are free: lower --retained-gb"
            ))),
        }
    }

    /// Produces to a new topic with retention, and deletes it. Also returns the number of records that a broker's
    /// retention deleted.
    fn with_retention(
        &self,
        server: &BenchServerUnderTest,
        name: &str,
        rate: Option<u64>,
        seconds: f64,
    ) -> Result<(ComparedProduceResult, Option<i64>)> {
        let retention_bytes = (self.options.retained_gb * 1e9) as u64 / u64::from(PARTITIONS);
        let segment_bytes =
            (retention_bytes / RETAINED_SEGMENTS).clamp(SEGMENT_BYTES_MIN, SEGMENT_BYTES_MAX);
        let load = ProduceBenchOptions {
            rate,
            topic_config: vec![
                format!("retention.bytes={retention_bytes}"),
                format!("segment.bytes={segment_bytes}"),
            ],
            ..workloads::load(OpenLoop, self.options, seconds)
        };
        let bare_loop = MinimalBenchServerReceiveOptions {
            has_whole_responses: true,
            retention: Some(MinimalBenchServerRetention {
                segment_bytes,
                retention_bytes,
            }),
        };
        self.settle((self.options.retained_gb * 2e9) as u64);
        let topic = format!("sustained-{name}");
        let outcome = server.direct(&topic, load, bare_loop, |mut load| {
            let topic = load_client::prepare_topic(&load)?;
            load.create_topic = false;
            let result = match self.client {
                ComparedLoadClient::Generator => produce_in_intervals(&load)?,
                ComparedLoadClient::Java(_) => self.client.produce(load)?,
            };
            let deleted = |_| load_client::offset_sum(&topic, BenchOffsetSpec::Earliest);
            Ok((result, server.pid().map(deleted).transpose()?))
        })?;
        server.delete(&topic).map(|()| outcome)
    }
}

/// Runs a load with the generator of workloads, which keeps the latencies of each interval.
fn produce_in_intervals(load: &ProduceBenchOptions) -> Result<ComparedProduceResult> {
    let (warm_up, duration) = load.spans();
    let plan = BenchRunPlan {
        topics: vec![load.topic.clone()],
        values: BenchRecordValues::Random {
            bytes: load.record_size,
            random_ratio: load.random_ratio,
        },
        producers: BenchProducersPlan {
            rate: (load.rate).map_or(BenchProducerRate::Highest, BenchProducerRate::Fixed),
            batch_bytes: load.batch_bytes,
            linger: Nanos::from_millis(load.linger_ms),
            is_idempotent: false,
            ..BenchProducersPlan::default()
        },
        warm_up,
        duration,
        broker_pids: load.broker_pid.clone(),
        ..BenchRunPlan::default()
    };
    let (connector, stop) = (client_properties::connector(None)?, AtomicBool::new(false));
    let run = driver::run(
        &plan,
        &load.bootstrap_server,
        &connector,
        &stop,
        &mut |_| (),
    )?;
    if run.has_failed() {
        return Err(BenchError::Unusable(run.warnings().join(" ")));
    }
    for warning in run.warnings() {
        eprintln!("sustained: {warning}");
    }
    for error in &run.errors {
        eprintln!(
            "sustained: retried {} times: {}",
            error.count, error.message
        );
    }
    let used = ProcessResourceUsage {
        cpu_seconds: run.brokers.unwrap_or_default().cpu_seconds,
        rss_peak_kib: (run.brokers.unwrap_or_default().rss_peak_mib * 1024.0) as u64,
        ..ProcessResourceUsage::default()
    };
    let (unused, produced) = (ProcessResourceUsage::default(), run.produced);
    let all = run.publish_latency.percentiles();
    let intervals = (run.intervals.iter()).skip_while(|it| it.phase != BenchRunPhase::Measured);
    let begin = intervals.clone().next().map_or(0.0, |it| it.start_seconds);
    Ok(ComparedProduceResult {
        broker: BenchCpuAndMemoryCost::between(
            unused,
            used,
            run.seconds,
            produced.records,
            produced.bytes,
        ),
        java: None,
        records_per_second: produced.records_per_second(run.seconds),
        mb_per_second: produced.mb_per_second(run.seconds),
        latencies_ms: [all.p50_ns, all.p99_ns, all.p99_9_ns, all.max_ns].map(Nanos::millis),
        longest_ms_over_time: intervals
            .map(|it| (it.start_seconds - begin, it.publish_latency.max().millis()))
            .collect(),
    })
}

/// When the longest latency ended, and how often one was long.
fn pause_figures(longest_ms_over_time: &[(f64, f64)]) -> NamedMetrics {
    let all = longest_ms_over_time.iter();
    let longest = all.clone().max_by(|one, other| one.1.total_cmp(&other.1));
    let pauses = all.filter(|(_, ms)| *ms > PAUSE_MS).count();
    let when = longest.map(|(second, _)| ("that max ended in second", second.round()));
    let count = ("seconds with a latency above 100 ms", pauses as f64);
    when.into_iter().chain([count]).collect()
}
