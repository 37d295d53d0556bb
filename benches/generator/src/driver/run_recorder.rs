//! Turns the samples of the threads into the intervals and totals of a run.

use super::broker_scrapes::BenchBrokerScrapes;
use super::plan::BenchProducerRate;
use super::run_context::BenchRunContext;
use super::thread_sample::BenchThreadSample;
use crate::Result;
use crate::clock::{Nanos, unix_millis};
use crate::process_cost::ProcessResourceUsage;
use crate::results::{
    BenchBrokerUsage, BenchCatchUpRead, BenchDiskUsage, BenchGeneratorLoad, BenchIntervalSample,
    BenchRunEnd, BenchRunMeasurements, BenchRunPhase,
};
use crate::schedule::OpenLoopSchedule;

/// Intervals become twice as long after this number of them, which bounds the memory of a long run.
const INTERVALS_PER_LENGTH: usize = 1800;
/// A broker reads its CPU time at some point of a scrape, so a scrape that takes more of the measured time gets a warning.
const SCRAPE_SHARE_MAX: f64 = 0.1;

pub struct BenchRunRecorder<'a> {
    run: &'a BenchRunContext,
    measurements: BenchRunMeasurements,
    begin: Nanos,
    interval_begin: Nanos,
    errors_before: u64,
    /// At the ends of measured intervals. The kernel's own peak is that of a broker's whole life.
    brokers_rss_kib_max: u64,
    measured_from: Option<Nanos>,
    measured: BenchThreadSample,
    /// For each thread, in the measured phase.
    busy: Vec<Nanos>,
    brokers_before: Option<ProcessResourceUsage>,
    /// Those at the begin and at the end of the measured phase.
    scrapes: Vec<BenchBrokerScrapes>,
    /// The schedule of all producers together, and the number of records that were sent before it.
    schedule: Option<(OpenLoopSchedule, u64)>,
}

impl<'a> BenchRunRecorder<'a> {
    /// The first interval begins now.
    pub fn new(run: &'a BenchRunContext) -> Self {
        let begin = Nanos::now();
        Self {
            run,
            measurements: BenchRunMeasurements {
                started_unix_ms: unix_millis(),
                ..BenchRunMeasurements::default()
            },
            begin,
            interval_begin: begin,
            errors_before: 0,
            brokers_rss_kib_max: 0,
            measured_from: None,
            measured: BenchThreadSample::default(),
            busy: Vec::new(),
            brokers_before: None,
            scrapes: Vec::new(),
            schedule: None,
        }
    }

    pub fn begin_schedule(&mut self, schedule: OpenLoopSchedule) {
        self.schedule = Some((schedule, self.measurements.accounting.sent));
    }

    pub fn begin_measurement(&mut self) {
        self.measured_from = Some(self.interval_begin);
        self.brokers_before = self.read_brokers();
        self.start_scrapes();
    }

    pub fn end_measurement(&mut self) {
        self.start_scrapes();
        let after = self.brokers_before.and_then(|_| self.read_brokers());
        let usage =
            |(before, after): (ProcessResourceUsage, ProcessResourceUsage)| BenchBrokerUsage {
                cpu_seconds: after.cpu_seconds - before.cpu_seconds,
                rss_peak_mib: self.brokers_rss_kib_max as f64 / 1024.0,
            };
        self.measurements.brokers = self.brokers_before.zip(after).map(usage);
    }

    /// Waits for the brokers' endpoints, but only briefly once `is_in_a_hurry`.
    pub fn add_scrapes(&mut self, is_in_a_hurry: &dyn Fn() -> bool) {
        let [before, after] = &self.scrapes[..] else {
            return;
        };
        let run = &mut self.measurements;
        match before.usage_until(after, is_in_a_hurry) {
            Ok((usage, slowest)) => {
                run.brokers = Some(usage);
                if slowest.seconds() > run.seconds * SCRAPE_SHARE_MAX {
                    let warning = "The brokers' CPU time is imprecise, because a scrape took over a \
                                   tenth of the measured time. Raise --duration.";
                    run.measuring_problems.push(warning.to_owned());
                }
            }
            Err(cause) => {
                let warning = format!("The brokers' CPU time is not known: {cause}.");
                run.measuring_problems.push(warning);
            }
        }
    }

    pub fn add_disk_usage(&mut self, usage: Result<BenchDiskUsage>) {
        let run = &mut self.measurements;
        run.disk = usage.as_ref().ok().copied();
        run.measuring_problems.extend(match usage {
            Ok(usage) if usage.has_all_records => None,
            Ok(_) => Some(
                "The bytes on disk for each record are not known: retention has deleted records."
                    .to_owned(),
            ),
            Err(cause) => Some(format!("The bytes on disk are not known: {cause}.")),
        });
    }

    /// Ends the current interval at `end`, when the samples were taken.
    pub fn end_interval(
        &mut self,
        phase: BenchRunPhase,
        end: Nanos,
        samples: Vec<BenchThreadSample>,
    ) -> &BenchIntervalSample {
        self.busy.resize(samples.len(), Nanos(0));
        for (sample, busy) in samples.iter().zip(&mut self.busy) {
            sample.add_accounting_to(&mut self.measurements.accounting);
            if phase == BenchRunPhase::Measured {
                *busy = busy.plus(sample.busy);
            }
        }
        let sum = samples.into_iter().reduce(|mut sum, sample| {
            sum.add(&sample);
            sum
        });
        let sum = sum.unwrap_or_default();
        let seconds = end.since(self.interval_begin).seconds();
        match phase {
            BenchRunPhase::Backlog | BenchRunPhase::WarmUp => {}
            BenchRunPhase::Measured => {
                self.measured.add(&sum);
                self.measurements.seconds += seconds;
                let brokers = super::broker_usage(&self.run.plan.broker_pids).unwrap_or_default();
                self.brokers_rss_kib_max = self.brokers_rss_kib_max.max(brokers.rss_kib);
            }
            // The records that arrive last are the slowest ones.
            BenchRunPhase::Drain => {
                (self.measured.end_to_end_latency).merge(&sum.end_to_end_latency)
            }
        }
        let errors = self.run.errors.total();
        let has_errors = errors > self.errors_before;
        let intervals = &mut self.measurements.intervals;
        intervals.push(BenchIntervalSample {
            phase,
            start_seconds: self.interval_begin.since(self.begin).seconds(),
            seconds,
            produced: sum.produced,
            consumed: sum.consumed,
            caught_up: sum.caught_up,
            lag_records: self.run.lag(),
            errors: errors - std::mem::replace(&mut self.errors_before, errors),
            last_error: self.run.errors.last().filter(|_| has_errors),
            publish_latency: (&sum.publish_latency).into(),
            end_to_end_latency: (&sum.end_to_end_latency).into(),
        });
        self.interval_begin = end;
        &intervals[intervals.len() - 1]
    }

    /// The start of the current interval.
    pub fn interval_begin(&self) -> Nanos {
        self.interval_begin
    }

    pub fn interval_length(&self) -> Nanos {
        let doublings = self.measurements.intervals.len() / INTERVALS_PER_LENGTH;
        Nanos(
            self.run
                .plan
                .interval
                .0
                .saturating_mul(1 << doublings.min(32)),
        )
    }

    /// `log_ends` has the end offsets of each topic, if they were read after the load.
    pub fn finish(self, end: BenchRunEnd, log_ends: Option<Vec<Vec<i64>>>) -> BenchRunMeasurements {
        let (run, measured, mut measurements) = (self.run, self.measured, self.measurements);
        let accounting = &mut measurements.accounting;
        for (at, topic) in run.topics.iter().enumerate() {
            for partition in 0..topic.partitions() {
                let mut ledger = topic.ledger(partition);
                ledger.settle(log_ends.as_ref().map(|it| it[at][partition]), accounting);
                if end == BenchRunEnd::Completed {
                    accounting.duplicated += ledger.received_without_acknowledgement();
                }
            }
        }
        if matches!(end, BenchRunEnd::Failed(_)) {
            accounting.failed = accounting.sent - accounting.acknowledged - accounting.aborted;
            // Producers count only what has not fitted into their buffers at the planned end.
            if let Some((schedule, sent_before)) = self.schedule {
                let due = schedule.due(self.interval_begin);
                accounting.unsent = due.saturating_sub(accounting.sent - sent_before);
            }
        }
        let caught_up_at = run.caught_up_at.get().copied();
        let catch_up_from = self
            .measured_from
            .filter(|_| run.plan.catch_up_groups() > 0);
        let busiest = self.busy.iter().max().map_or(0.0, |busy| busy.seconds());
        BenchRunMeasurements {
            end,
            intended_records_per_second: match run.plan.producers.rate {
                BenchProducerRate::Fixed(rate) => Some(rate as f64),
                _ => None,
            },
            produced: measured.produced,
            consumed: measured.consumed,
            transferred: measured.transferred,
            publish_latency: (&measured.publish_latency).into(),
            end_to_end_latency: (&measured.end_to_end_latency).into(),
            catch_up: catch_up_from.map(|from| {
                // During the drain no producer competes with the read, and no broker's CPU time is counted.
                let took = caught_up_at.map(|at| at.since(from).seconds());
                let took = took.filter(|took| *took <= measurements.seconds);
                BenchCatchUpRead {
                    read: measured.caught_up,
                    seconds: took.unwrap_or(measurements.seconds),
                    is_complete: took.is_some(),
                }
            }),
            errors: run.errors.counts(),
            generator: BenchGeneratorLoad {
                threads: self.busy.len() as u32,
                cpu_seconds: measured.cpu.seconds(),
                busiest_thread_share: (busiest / measurements.seconds.max(1e-9)).min(1.0),
                lateness: (&measured.lateness).into(),
            },
            ..measurements
        }
    }

    fn start_scrapes(&mut self) {
        let endpoints = &self.run.plan.broker_metrics;
        if !endpoints.is_empty() {
            self.scrapes.push(BenchBrokerScrapes::start(endpoints));
        }
    }

    fn read_brokers(&self) -> Option<ProcessResourceUsage> {
        let pids = &self.run.plan.broker_pids;
        let usage = (!pids.is_empty()).then(|| super::broker_usage(pids))?;
        usage.inspect_err(|error| self.run.errors.count(error)).ok()
    }
}
