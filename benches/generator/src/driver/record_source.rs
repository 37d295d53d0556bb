//! Decides when a producer has records, and to which partitions they go.

use super::batch_factory::{BenchBatchContent, BenchBatchFactory};
use super::plan::{BenchProducerRate, BenchRecordKeys, BenchRunPlan, Partitioner, StrictPlan};
use super::record_accumulator::BenchRecordAccumulator;
use super::thread_sample::BenchThreadSample;
use crate::clock::Nanos;
use crate::payload::PayloadRng;
use crate::schedule::{OpenLoopSchedule, share_of};

/// Bounds the time for which one producer keeps its thread from the sockets.
const APPENDS_PER_TURN_MAX: usize = 4096;
/// While batches linger or wait for a connection, due records are appended at least this often.
const APPEND_INTERVAL_MAX: Nanos = Nanos(1_000_000);

/// What all producers together send in the backlog phase, or in the rest of a run.
#[derive(Clone, Copy, Debug)]
pub struct BenchProduceOrder {
    pub rate: BenchProducerRate,
    pub records: u64,
    pub begin: Nanos,
    pub stop_at: Nanos,
}

impl BenchProduceOrder {
    /// The schedule of producer `number` of `producers`, at `rate` records per second for all of them.
    pub fn schedule(self, rate: u64, (number, producers): (u64, u64)) -> OpenLoopSchedule {
        let span = u128::from(self.stop_at.since(self.begin).0);
        let due = u64::try_from(span * u128::from(rate) / 1_000_000_000);
        let records = self.records.min(due.unwrap_or(u64::MAX));
        OpenLoopSchedule::new(self.begin, rate, records, number, producers)
    }
}

/// The records of one producer.
pub struct BenchProducerRecordSource {
    /// The number of this producer, and of all.
    place: (u64, u64),
    keys: BenchRecordKeys,
    strict: Option<StrictPlan>,
    partitions: usize,
    key_next: u64,
    rng: PayloadRng,
    sticky_partition: usize,
    /// The records that go there before the next partition is chosen.
    sticky_left: u64,
    schedule: Option<OpenLoopSchedule>,
    records: u64,
    appended: u64,
    buffered_max: u64,
    linger: Nanos,
    stop_at: Nanos,
}

impl BenchProducerRecordSource {
    /// The source of producer `number` of the run. It is finished until it gets an order.
    pub fn new(plan: &BenchRunPlan, number: usize, partitions: usize) -> Self {
        let per_topic = plan.producers.per_topic;
        let mut rng = PayloadRng::new(number as u64);
        Self {
            place: (number as u64, (per_topic * plan.topics.len()) as u64),
            keys: plan.keys,
            strict: plan.strict,
            partitions,
            key_next: plan.strict.map_or(rng.next() >> 1, |_| 0),
            rng,
            sticky_partition: match plan.strict {
                Some(_) => number + partitions - 1,
                None => number / plan.topics.len() * partitions / per_topic,
            } % partitions,
            sticky_left: 0,
            schedule: None,
            records: 0,
            appended: 0,
            buffered_max: 0,
            linger: Nanos(0),
            stop_at: Nanos::NEVER,
        }
    }

    pub fn begin(
        &mut self,
        order: BenchProduceOrder,
        plan: &BenchRunPlan,
        factory: &BenchBatchFactory,
        leaders: usize,
    ) {
        let (number, producers) = self.place;
        (self.appended, self.stop_at) = (0, order.stop_at);
        (self.schedule, self.records) = (None, share_of(order.records, number, producers));
        self.buffered_max = factory.records_in(plan.producers.buffer_bytes);
        if self.strict.is_some() {
            // Whole batches, and enough of them to fill every connection.
            let batch_bytes = factory.batch_bytes(0, factory.records_max(0)) as usize;
            let of_requests =
                (plan.producers.request_bytes / batch_bytes + 1).saturating_mul(leaders);
            let batches = (plan.producers.in_flight + 1)
                .saturating_mul(of_requests.min(self.partitions)) as u64;
            self.buffered_max = self
                .buffered_max
                .max(batches.saturating_mul(factory.records_max(0).into()));
        }
        self.linger = plan.producers.linger;
        match order.rate {
            BenchProducerRate::Fixed(rate) => {
                let schedule = order.schedule(rate, self.place);
                (self.schedule, self.records) = (Some(schedule), schedule.records());
            }
            BenchProducerRate::Highest => {}
            BenchProducerRate::OneRecordInFlight => {
                (self.buffered_max, self.linger) = (1, Nanos(0))
            }
            BenchProducerRate::Idle => self.records = 0,
        }
    }

    /// Appends the records that are due, as far as the buffer has room. The thread meant to do so at `planned_at`.
    pub fn append_due(
        &mut self,
        accumulator: &mut BenchRecordAccumulator,
        factory: &BenchBatchFactory,
        (planned_at, now): (Nanos, Nanos),
        sample: &mut BenchThreadSample,
    ) {
        if now >= self.stop_at && self.schedule.is_none() {
            (self.records, self.stop_at) = (self.appended, Nanos::NEVER);
            accumulator.discard_unsent();
        }
        let due = self.schedule.map_or(self.records, |it| it.due(now));
        let room = self.buffered_max.saturating_sub(accumulator.buffered());
        let first = self.appended;
        let end = due.min(self.records).min(first.saturating_add(room));
        for _ in 0..APPENDS_PER_TURN_MAX {
            if self.appended >= end {
                break;
            }
            self.appended += self.append(accumulator, factory, end - self.appended, now);
        }
        if let (Some(schedule), None) = (self.schedule, self.strict) {
            record_lateness(schedule, first..self.appended, (planned_at, now), sample);
            if now >= self.stop_at && accumulator.buffered() >= self.buffered_max {
                sample.accounting.unsent += self.records - self.appended;
                self.records = self.appended;
            }
        }
        // No later record can fill a batch, so waiting would only add to the latency.
        accumulator.set_linger(if self.is_finished() {
            Nanos(0)
        } else {
            self.linger
        });
    }

    /// Gives a batch of a strict run its keys, in a scattered order.
    pub fn add_keys(&mut self, batch: &mut BenchBatchContent) {
        const STEP: u64 = 2_654_435_761;
        if let Some(StrictPlan {
            keys: keys @ 1.., ..
        }) = self.strict
        {
            let numbers = self.key_next..self.key_next + u64::from(batch.records);
            self.key_next = numbers.end;
            batch.keys = numbers.map(|it| it.wrapping_mul(STEP) % keys).collect();
        }
    }

    pub fn is_finished(&self) -> bool {
        self.appended >= self.records
    }

    /// When `append_due` has work, unless a response comes earlier. `can_send` says that a connection has room.
    pub fn wake_at(&self, accumulator: &BenchRecordAccumulator, can_send: bool) -> Nanos {
        let is_waiting = self.is_finished() || accumulator.buffered() >= self.buffered_max;
        match self.schedule {
            Some(_) if self.is_finished() => Nanos::NEVER,
            Some(_) if is_waiting && self.strict.is_some() => Nanos::NEVER,
            _ if is_waiting => self.stop_at,
            None => Nanos(0),
            Some(schedule) if can_send => {
                let next = schedule.intended(self.appended);
                let full = schedule.intended(self.appended + self.sticky_left.max(1) - 1);
                full.min(next.plus(self.linger.min(APPEND_INTERVAL_MAX)))
            }
            Some(schedule) => schedule.intended(self.appended).plus(APPEND_INTERVAL_MAX),
        }
    }

    /// Appends at least one record and at most `wanted`, and returns their number.
    fn append(
        &mut self,
        accumulator: &mut BenchRecordAccumulator,
        factory: &BenchBatchFactory,
        wanted: u64,
        now: Nanos,
    ) -> u64 {
        let (schedule, partitions) = (self.schedule, accumulator.partitions());
        let intended = |index| schedule.map(|it| it.intended(index));
        match self.strict.map(|it| it.partitioner) {
            Some(Partitioner::RoundRobin) => {
                self.append_in_turn(accumulator, factory, wanted, now);
                return wanted;
            }
            Some(Partitioner::Sticky) if !accumulator.has_open_batch(self.sticky_partition) => {
                self.sticky_left = 0
            }
            _ => {}
        }
        // With keys too: no batch that begins now is full before this number of records.
        if self.sticky_left == 0 {
            self.sticky_left = u64::from(factory.records_max(self.appended));
            let mut later =
                (1..=partitions).map(|step| (self.sticky_partition + step) % partitions);
            let next = later.find(|partition| accumulator.has_leader(*partition));
            self.sticky_partition = next.unwrap_or(self.sticky_partition);
        }
        let records = match self.next_key() {
            Some(key) => {
                let partition = client::partitioner::of_key(&key.to_be_bytes(), partitions);
                accumulator.append_keyed(partition, key, intended(self.appended), factory, now);
                1
            }
            None => {
                let wanted = (self.appended, wanted.min(self.sticky_left));
                accumulator.append_many(self.sticky_partition, wanted, intended, factory, now)
            }
        };
        self.sticky_left -= records;
        records
    }

    /// Appends each record to the next partition, with one step for each batch.
    fn append_in_turn(
        &mut self,
        accumulator: &mut BenchRecordAccumulator,
        factory: &BenchBatchFactory,
        records: u64,
        now: Nanos,
    ) {
        let (partitions, end) = (self.partitions as u64, self.appended + records);
        for first in self.appended..end.min(self.appended + partitions) {
            let (mut turn, place) = (first / partitions, first % partitions);
            let partition = ((self.place.0 + place) % partitions) as usize;
            let intended = |turn| {
                self.schedule
                    .map(|it| it.intended(turn * partitions + place))
            };
            let turns = share_of(end, place, partitions);
            while turn < turns {
                turn += accumulator.append_many(
                    partition,
                    (turn, turns - turn),
                    intended,
                    factory,
                    now,
                );
            }
        }
        self.sticky_left = factory.records_max(0).into();
    }

    fn next_key(&mut self) -> Option<u64> {
        match self.keys {
            BenchRecordKeys::None => None,
            BenchRecordKeys::RoundRobin(keys) => {
                self.key_next += 1;
                Some(self.key_next % keys)
            }
            BenchRecordKeys::Random(keys) => Some(self.rng.next() % keys),
        }
    }
}

/// A record is late by the time since it was due and the thread meant to run. A wait for a broker is not planned to
/// end, so it is no lateness of the generator.
fn record_lateness(
    schedule: OpenLoopSchedule,
    records: std::ops::Range<u64>,
    (planned_at, now): (Nanos, Nanos),
    sample: &mut BenchThreadSample,
) {
    let due_as_planned = schedule.due(planned_at.min(now));
    let due_as_planned = due_as_planned.clamp(records.start, records.end);
    if due_as_planned > records.start {
        let count = due_as_planned - records.start;
        sample.lateness.record_many(now.since(planned_at), count);
    }
    for index in due_as_planned..records.end {
        sample.lateness.record(now.since(schedule.intended(index)));
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::driver::record_accumulator::BenchPartitionAdmission;

    const SECOND: u64 = 1_000_000_000;

    /// Appends for 1,000 records/s over a second at these planned and actual times, while nothing is acknowledged.
    fn appended(buffer_bytes: u64, turns: &[(u64, u64)]) -> (u64, BenchThreadSample) {
        let mut plan = BenchRunPlan {
            topics: vec!["t".to_owned()],
            ..BenchRunPlan::default()
        };
        plan.producers.buffer_bytes = buffer_bytes;
        let factory = BenchBatchFactory::new(&plan);
        let mut accumulator =
            BenchRecordAccumulator::new(3, &factory, BenchPartitionAdmission::Admitted);
        let mut source = BenchProducerRecordSource::new(&plan, 0, 3);
        let order = BenchProduceOrder {
            rate: BenchProducerRate::Fixed(1000),
            records: u64::MAX,
            begin: Nanos(0),
            stop_at: Nanos(SECOND),
        };
        source.begin(order, &plan, &factory, 1);
        let mut sample = BenchThreadSample::default();
        for (planned_at, now) in turns {
            let times = (Nanos(*planned_at), Nanos(*now));
            source.append_due(&mut accumulator, &factory, times, &mut sample);
        }
        assert!(source.is_finished());
        (accumulator.buffered(), sample)
    }

    #[test]
    fn records_that_never_fit_the_buffer_are_counted() {
        let (buffered, sample) = appended(101_000, &[(0, SECOND / 2), (SECOND, SECOND)]);
        assert_eq!((buffered, sample.accounting.unsent), (100, 900));
    }

    #[test]
    fn only_a_late_thread_is_lateness() {
        let (buffered, stalled) = appended(1 << 30, &[(0, SECOND)]);
        let median = stalled.lateness.summary().p50_ns.seconds();
        assert!(buffered == 1000 && (median - 0.5).abs() < 0.01, "{median}");
        let (_, waiting) = appended(1 << 30, &[(u64::MAX, SECOND)]);
        let lateness = waiting.lateness.summary();
        assert_eq!((lateness.count, lateness.max_ns), (1000, Nanos(0)));
    }
}
