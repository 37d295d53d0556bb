//! A run of a [`StrictPlan`](super::StrictPlan) with one topic. Its caller gives the orders and takes the samples.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use security::connector::ClientSecurityConnector;

use super::plan::BenchRunPlan;
use super::record_source::BenchProduceOrder;
use super::run_context::BenchRunContext;
use super::running_load::BenchRunningLoad;
pub use super::thread_sample::BenchThreadSample;
use crate::admin_client::BenchOffsetSpec;
use crate::clock::Nanos;
use crate::results::BenchRecordAccounting;
use crate::{BenchError, Result};

/// How often errors and the progress are looked at.
const CHECK_INTERVAL: Nanos = Nanos(100_000_000);
const TAIL_CHECK_INTERVAL: Nanos = Nanos(1_000_000);

/// Gets the completed share of a run, from 0 to 1.
pub type ProgressObserver<'a> = Option<&'a dyn Fn(f64)>;

/// Connected clients, which end when this is dropped.
pub struct StrictRun {
    run: Arc<BenchRunContext>,
    load: BenchRunningLoad,
    /// The acknowledged records of all samples.
    produced: u64,
}

impl StrictRun {
    pub fn start(
        plan: &BenchRunPlan,
        bootstrap_servers: &str,
        connector: &ClientSecurityConnector,
    ) -> Result<Self> {
        let started = super::start(plan, bootstrap_servers, connector, &AtomicBool::new(false))?;
        let (run, load) = started.expect("nothing stops the start");
        Ok(Self {
            run,
            load,
            produced: 0,
        })
    }

    pub fn produce(&mut self, begin: Nanos, stop_at: Nanos) {
        let plan = &self.run.plan.producers;
        self.load.produce(BenchProduceOrder {
            rate: plan.rate,
            records: plan.records.unwrap_or(u64::MAX),
            begin,
            stop_at,
        });
    }

    pub fn read(&mut self) {
        self.load.read();
    }

    /// Waits until the clients have finished, at most until `deadline`, and calls `observe` in intervals.
    pub fn wait(&mut self, deadline: Nanos, observe: impl Fn(&Self)) -> Result<()> {
        loop {
            self.run.errors.check()?;
            observe(self);
            let left = deadline.since(Nanos::now());
            if self.load.has_reached_goal() || left == Nanos(0) {
                return Ok(());
            }
            self.load.wait(left.min(CHECK_INTERVAL));
        }
    }

    /// Waits until the consumer has received the records of all samples.
    pub fn wait_for_tail(&self) -> Result<()> {
        let (mut came, mut came_at) = (self.fetched(), Nanos::now());
        while came < self.produced && came_at.elapsed() < self.run.plan.request_timeout {
            self.run.errors.check()?;
            TAIL_CHECK_INTERVAL.pause();
            if self.fetched() > came {
                (came, came_at) = (self.fetched(), Nanos::now());
            }
        }
        require(
            came == self.produced,
            format!("{came} records came where {} were sent", self.produced),
        )
    }

    /// What all threads have counted since the last call.
    pub fn take_sample(&mut self) -> BenchThreadSample {
        let mut samples = self.load.take_samples();
        let mut sum = samples.pop().unwrap_or_default();
        samples.iter().for_each(|sample| sum.add(sample));
        self.produced += sum.produced.records;
        sum
    }

    pub fn partitions(&self) -> usize {
        self.run.topics[0].partitions()
    }

    /// The records of the current read.
    pub fn fetched(&self) -> u64 {
        self.run.fetched.load(Ordering::Relaxed)
    }

    /// The number of offsets that a read covers.
    pub fn stored(&self) -> u64 {
        let topic = &self.run.topics[0];
        offsets_between(&topic.start_offsets, &topic.first_offsets) as u64
    }

    /// The number of offsets up to the highest acknowledged ones; `None` if no response had an offset.
    pub fn acknowledged(&self) -> Option<i64> {
        let topic = &self.run.topics[0];
        let of = |index| Some(topic.ledger(index).acknowledged_end()? - topic.first_offsets[index]);
        (0..topic.partitions())
            .filter_map(of)
            .reduce(|sum, it| sum + it)
    }

    /// Checks that the acknowledged offsets have no gaps or overlaps.
    pub fn check_acknowledged(&self) -> Result<()> {
        let mut accounting = BenchRecordAccounting::default();
        for index in 0..self.partitions() {
            self.run.topics[0]
                .ledger(index)
                .settle(None, &mut accounting);
            require(
                accounting.lost == 0,
                format!("partition {index} acknowledged an offset twice"),
            )?;
        }
        let (records, offsets) = (self.produced as i64, self.acknowledged());
        let offsets = offsets.unwrap_or(records);
        require(
            offsets == records,
            format!("{records} acknowledged records span {offsets} offsets"),
        )
    }

    /// Checks that the logs contain all records.
    pub fn check_logs(&self) -> Result<()> {
        let ends = self.run.offsets(0, BenchOffsetSpec::Latest)?;
        let (records, stored) = (
            self.produced as i64,
            offsets_between(&self.run.topics[0].first_offsets, &ends),
        );
        require(
            stored == records || self.run.plan.producers.acks == 0,
            format!("{records} records were acknowledged, and the logs grew by {stored}"),
        )
    }
}

fn offsets_between(from: &[i64], to: &[i64]) -> i64 {
    to.iter().zip(from).map(|(to, from)| to - from).sum()
}

fn require(holds: bool, otherwise: String) -> Result<()> {
    holds.then_some(()).ok_or(BenchError::Broken(otherwise))
}
