//! Leads the load through the phases of a run, on the caller's thread, and takes a sample in each interval.

use std::ops::ControlFlow::{self, Break, Continue};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::mpsc::{Receiver, TryRecvError};

use super::plan::BenchProducerRate;
use super::record_source::BenchProduceOrder;
use super::run_context::BenchRunContext;
use super::run_recorder::BenchRunRecorder;
use super::running_load::BenchRunningLoad;
use crate::clock::Nanos;
use crate::results::{BenchIntervalSample, BenchRunEnd, BenchRunPhase};

/// How often the stop flag and the end of a phase are checked.
pub const CHECK_INTERVAL: Nanos = Nanos(20_000_000);

pub struct BenchRunPhases<'a, 'run> {
    pub run: &'run BenchRunContext,
    pub load: &'a mut BenchRunningLoad,
    pub recorder: &'a mut BenchRunRecorder<'run>,
    pub stop: &'a AtomicBool,
    pub observe: &'a mut dyn FnMut(&BenchIntervalSample),
}

impl BenchRunPhases<'_, '_> {
    /// Breaks if the run is stopped or fails.
    pub fn run_all(&mut self) -> ControlFlow<BenchRunEnd> {
        let run = self.run;
        if run.plan.backlog_bytes > 0 {
            self.write_backlog()?;
        }
        match run.plan.producers.rate {
            BenchProducerRate::Idle => self.read_backlog()?,
            rate => self.produce(rate)?,
        }
        // Even without a lag, consumers may have counted records since the last sample.
        if !run.plan.groups.is_empty() {
            let deadline = Nanos::now().plus(run.plan.drain_timeout);
            let is_over = |_: &_, now| now >= deadline || run.is_drained();
            self.run_phase(BenchRunPhase::Drain, deadline, is_over)?;
        }
        Continue(())
    }

    /// Groups at the tail read all of the backlog in this phase, so that they begin the next one without a lag.
    fn write_backlog(&mut self) -> ControlFlow<BenchRunEnd> {
        let run = self.run;
        let records = run.plan.backlog_bytes as f64 / run.batches.mean_payload_bytes();
        self.load.produce(BenchProduceOrder {
            rate: BenchProducerRate::Highest,
            records: records.ceil() as u64,
            begin: Nanos::now(),
            stop_at: Nanos::NEVER,
        });
        let mut deadline = None;
        let mut replication: Option<Receiver<()>> = None;
        self.run_phase(BenchRunPhase::Backlog, Nanos::NEVER, |load, now| {
            if !load.has_reached_goal() {
                return false;
            }
            let is_late = now >= *deadline.get_or_insert(now.plus(run.plan.drain_timeout));
            // With acks=1 a catch-up read would otherwise end at a high watermark within the backlog.
            let replication = replication.get_or_insert_with(|| load.watch_replication());
            replication.try_recv() == Err(TryRecvError::Disconnected)
                && (is_late || run.tail_lag() == 0)
        })
    }

    fn produce(&mut self, rate: BenchProducerRate) -> ControlFlow<BenchRunEnd> {
        let plan = &self.run.plan;
        let begin = Nanos::now();
        let measure_at = begin.plus(plan.warm_up);
        let stop_at = measure_at.plus(plan.duration.unwrap_or(Nanos::NEVER));
        let order = BenchProduceOrder {
            rate,
            records: plan.producers.records.unwrap_or(u64::MAX),
            begin,
            stop_at,
        };
        self.load.produce(order);
        if let BenchProducerRate::Fixed(rate) = rate {
            self.recorder.begin_schedule(order.schedule(rate, (0, 1)));
        }
        if plan.warm_up > Nanos(0) {
            let is_over =
                |load: &BenchRunningLoad, now| now >= measure_at || load.has_reached_goal();
            self.run_phase(BenchRunPhase::WarmUp, measure_at, is_over)?;
            if self.recorder.interval_begin() < measure_at && plan.producers.records.is_some() {
                let text = "all records were sent before the end of the warm-up";
                return Break(BenchRunEnd::Failed(text.to_owned()));
            }
        }
        // At a low rate the last record is acknowledged before the end of its share of the time.
        let schedule_end = match (rate, plan.producers.records) {
            (BenchProducerRate::Fixed(rate), Some(records)) => {
                stop_at.min(begin.plus(Nanos::from_seconds(records as f64 / rate as f64)))
            }
            (BenchProducerRate::Fixed(_), None) => stop_at,
            _ => begin,
        };
        let planned_end = if schedule_end > begin {
            schedule_end
        } else {
            stop_at
        };
        self.measure(planned_end, |load, now| {
            load.has_reached_goal() && now >= schedule_end
        })
    }

    fn read_backlog(&mut self) -> ControlFlow<BenchRunEnd> {
        let run = self.run;
        let stop_at = Nanos::now().plus(run.plan.duration.unwrap_or(Nanos::NEVER));
        let timeout = run.plan.producers.delivery_timeout;
        let (mut lag, mut check_at) = (run.lag(), Nanos::now().plus(timeout));
        self.measure(stop_at, |_, now| {
            if now >= check_at {
                check_at = now.plus(timeout);
                if std::mem::replace(&mut lag, run.lag()) == lag {
                    let text = format!("no record was read for {} s", timeout.seconds());
                    run.errors.fail_after_timeout(text);
                }
            }
            now >= stop_at || run.caught_up_at.get().is_some()
        })
    }

    fn measure(
        &mut self,
        planned_end: Nanos,
        is_over: impl FnMut(&BenchRunningLoad, Nanos) -> bool,
    ) -> ControlFlow<BenchRunEnd> {
        self.recorder.begin_measurement();
        self.load.begin_catch_up();
        let flow = self.run_phase(BenchRunPhase::Measured, planned_end, is_over);
        self.recorder.end_measurement();
        flow
    }

    /// Takes samples until `is_over`, which is checked at `planned_end` too, and a last one then.
    fn run_phase(
        &mut self,
        phase: BenchRunPhase,
        planned_end: Nanos,
        mut is_over: impl FnMut(&BenchRunningLoad, Nanos) -> bool,
    ) -> ControlFlow<BenchRunEnd> {
        loop {
            let now = Nanos::now();
            let flow = early_end(self.run, self.stop).map(Break);
            let flow = flow.or_else(|| is_over(self.load, now).then_some(Continue(())));
            let (begin, length) = (
                self.recorder.interval_begin(),
                self.recorder.interval_length(),
            );
            let sample_at = interval_end(begin, length, planned_end);
            if flow.is_some() || now >= sample_at {
                let samples = self.load.take_samples();
                (self.observe)(self.recorder.end_interval(phase, Nanos::now(), samples));
            } else {
                let planned_end = if planned_end > now {
                    planned_end
                } else {
                    Nanos::NEVER
                };
                (self.load).wait(sample_at.min(planned_end).since(now).min(CHECK_INTERVAL));
            }
            if let Some(flow) = flow {
                return flow;
            }
        }
    }
}

/// Why the run must end now, if it must.
pub fn early_end(run: &BenchRunContext, stop: &AtomicBool) -> Option<BenchRunEnd> {
    let failure = run.errors.failure().cloned().map(BenchRunEnd::Failed);
    failure.or_else(|| {
        stop.load(Ordering::Relaxed)
            .then_some(BenchRunEnd::Interrupted)
    })
}

/// An interval near the planned end of its phase is extended beyond it, since the rate of a very short last one would
/// be noise.
fn interval_end(begin: Nanos, length: Nanos, planned_end: Nanos) -> Nanos {
    let (end, half) = (begin.plus(length), Nanos(length.0 / 2));
    match begin < planned_end && planned_end < end.plus(half) {
        true => end.max(planned_end.plus(half)),
        false => end,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_short_interval_is_left_before_the_end_of_a_phase() {
        let end = |begin| interval_end(Nanos(begin), Nanos(10), Nanos(100)).0;
        assert_eq!(
            [0, 85, 86, 91, 99, 105].map(end),
            [10, 95, 105, 105, 109, 115]
        );
    }
}
