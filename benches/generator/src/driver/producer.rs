//! One producer: it moves records from its source through its accumulator to the leaders, and retries as Kafka's Java
//! producer does. An error that is not retriable, or the delivery timeout, ends the run.

use std::io;

use protocol::error::ErrorCode;
use protocol::ids::TimestampMs;

use super::broker_link::{BenchBrokerLink, BenchInFlightRequest};
use super::mailbox::BenchTransactionResponse;
use super::offset_ranges::BenchTimedOffsetRange;
use super::partition_ledger::BenchBatchOutcome;
use super::produce_request::{self, BenchProduceSettings, ProduceBenchPartitionResponse};
use super::record_accumulator::{
    BenchPartitionAdmission, BenchPendingBatch, BenchRecordAccumulator,
};
use super::record_source::{BenchProduceOrder, BenchProducerRecordSource};
use super::run_context::RETRY_BACKOFF;
use super::thread_services::{BenchConnectionToken, BenchLoadThreadServices};
use super::transactions::BenchProducerTransactions;
use crate::batch_template::BenchBatchProducerFields;
use crate::clock::{Nanos, unix_millis};
use crate::connection::BenchConnection;
use crate::poller::ReadySocket;
use crate::{BenchError, Result};

const DELIVERY_CHECK_INTERVAL: Nanos = Nanos(500_000_000);

pub struct BenchWorkloadProducer {
    /// The index among the clients of its thread.
    client: usize,
    topic: usize,
    wire: BenchProduceSettings,
    /// The id and epoch of an idempotent producer.
    identity: Option<(i64, i16)>,
    source: BenchProducerRecordSource,
    accumulator: BenchRecordAccumulator,
    links: Vec<BenchBrokerLink<Vec<BenchPendingBatch>>>,
    transactions: Option<BenchProducerTransactions>,
    responses: Vec<ProduceBenchPartitionResponse>,
    /// The time that the last `poll` returned.
    planned_at: Nanos,
    delivery_check_at: Nanos,
}

impl BenchWorkloadProducer {
    /// Creates producer `number` of the run. Consecutive ones write to different topics.
    pub fn new(number: usize, client: usize, services: &BenchLoadThreadServices) -> Result<Self> {
        let (run, plan) = (&services.run, &services.run.plan);
        let topic = number % run.topics.len();
        let partitions = run.topics[topic].partitions();
        let id = format!("{}-producer-{number}", plan.id_prefix);
        let start =
            |it| BenchProducerTransactions::start(it, id.clone(), (topic, client), services);
        let transactions = plan.producers.transactions.map(start).transpose()?;
        let admission = match transactions {
            Some(_) => BenchPartitionAdmission::OutsideTransaction,
            None => BenchPartitionAdmission::Admitted,
        };
        let mut producer = Self {
            client,
            topic,
            wire: BenchProduceSettings {
                topic: run.topics[topic].name.clone(),
                transactional_id: transactions.is_some().then_some(id),
                acks: plan.producers.acks,
                timeout_ms: plan.request_timeout.millis() as i32,
                api: run.produce_api,
            },
            identity: run.producer_ids.get(number).copied(),
            source: BenchProducerRecordSource::new(plan, number, partitions),
            accumulator: BenchRecordAccumulator::new(partitions, &run.batches, admission),
            links: Vec::new(),
            transactions,
            responses: Vec::new(),
            planned_at: Nanos::NEVER,
            delivery_check_at: Nanos(0),
        };
        producer.follow_leaders(services);
        Ok(producer)
    }

    pub fn begin(&mut self, order: BenchProduceOrder, services: &BenchLoadThreadServices) {
        let run = &services.run;
        self.source
            .begin(order, &run.plan, &run.batches, self.links.len());
        self.planned_at = order.begin;
    }

    pub fn follow_leaders(&mut self, services: &BenchLoadThreadServices) {
        self.links.iter_mut().for_each(|it| it.is_needed = false);
        let leaders = (0..self.accumulator.partitions()).map(|partition| {
            let broker = services.leaders.leader(self.topic, partition)?;
            let known = self.links.iter().position(|link| link.broker == broker);
            let link = known.unwrap_or_else(|| {
                let (client, link) = (self.client, self.links.len());
                let token = BenchConnectionToken { client, link };
                self.links.push(BenchBrokerLink::new(broker, token));
                link
            });
            self.links[link].is_needed = true;
            Some(link)
        });
        self.accumulator.set_leaders(leaders);
    }

    pub fn on_opened(
        &mut self,
        link: usize,
        connection: io::Result<Box<BenchConnection>>,
        services: &BenchLoadThreadServices,
    ) {
        let opened = self.links[link].opened(connection, services);
        self.close_on_error(link, opened, services);
    }

    pub fn on_socket(
        &mut self,
        link: usize,
        event: ReadySocket,
        services: &mut BenchLoadThreadServices,
    ) {
        let received = self.receive(link, event, services);
        self.close_on_error(link, received, services);
    }

    pub fn on_transaction(
        &mut self,
        response: BenchTransactionResponse,
        services: &mut BenchLoadThreadServices,
    ) {
        let Some(transactions) = &mut self.transactions else {
            return;
        };
        match response {
            BenchTransactionResponse::Initialized(id, epoch) => self.identity = Some((id, epoch)),
            BenchTransactionResponse::PartitionsAdded(partitions) => {
                transactions.on_partitions_added(Nanos::now());
                self.accumulator.admit(&partitions);
            }
            BenchTransactionResponse::Ended => {
                let (outcome, batches) = transactions.on_ended();
                for (partition, batch) in &batches {
                    self.settle(*partition, batch, outcome, services);
                }
            }
        }
    }

    /// Does what is due, and returns when to call again unless an event comes earlier.
    pub fn poll(&mut self, now: Nanos, services: &mut BenchLoadThreadServices) -> Nanos {
        let (accumulator, factory) = (&mut self.accumulator, &services.run.batches);
        let times = (self.planned_at, now);
        (self.source).append_due(accumulator, factory, times, &mut services.sample);
        for link in 0..self.links.len() {
            let sent = self.send_due(link, now, services);
            self.close_on_error(link, sent, services);
        }
        let mut wake_at = self.check_delivery_timeout(now, services);
        if let Some(transactions) = &mut self.transactions {
            let is_last = self.source.is_finished() && self.accumulator.buffered() == 0;
            wake_at = wake_at.min(transactions.advance(&mut self.accumulator, is_last, now));
        }
        let (plan, mut can_send) = (&services.run.plan, false);
        for (at, link) in self.links.iter().enumerate() {
            wake_at = wake_at.min(link.wake_at(plan.request_timeout));
            if link.has_room(now, plan.producers.in_flight) {
                can_send = true;
                wake_at = wake_at.min(self.accumulator.ready_at(at));
            }
        }
        self.planned_at = now.max(wake_at.min(self.source.wake_at(&self.accumulator, can_send)));
        self.planned_at
    }

    /// Whether the producer can begin.
    pub fn is_ready(&self) -> bool {
        (self.identity.is_some() || self.transactions.is_none())
            && self.links.iter().all(BenchBrokerLink::is_ready)
    }

    /// Whether all records of its order are acknowledged, and their transactions ended.
    pub fn is_finished(&self) -> bool {
        self.source.is_finished()
            && self.accumulator.buffered() == 0
            && self.transactions.as_ref().is_none_or(|it| it.is_idle())
    }

    fn send_due(
        &mut self,
        at: usize,
        now: Nanos,
        services: &mut BenchLoadThreadServices,
    ) -> Result<()> {
        let link = &mut self.links[at];
        link.maintain(now, services)?;
        let (plan, factory) = (&services.run.plan.producers, &services.run.batches);
        let is_stamped = services.run.plan.strict.is_some() && !services.run.plan.groups.is_empty();
        let mut has_queued = false;
        while link.has_room(now, plan.in_flight) {
            let mut batches = (self.accumulator).drain(at, now, plan.request_bytes as u64, factory);
            if batches.is_empty() {
                break;
            }
            let timestamp = TimestampMs(unix_millis() as i64);
            for batch in batches.iter_mut().filter(|it| it.sent_at.is_none()) {
                (batch.sent_at, batch.timestamp) = (Some(now), timestamp);
                self.source.add_keys(&mut batch.content);
                services.sample.accounting.sent += u64::from(batch.content.records);
            }
            let build = |batch: &BenchPendingBatch| {
                let fields = self.identity.map(|(id, epoch)| BenchBatchProducerFields {
                    id,
                    epoch,
                    base_sequence: batch.base_sequence,
                    is_transactional: self.transactions.is_some(),
                    timestamp: batch.timestamp,
                });
                let fields =
                    fields.unwrap_or(BenchBatchProducerFields::without_id(batch.timestamp));
                let Some(template) = factory.template().filter(|_| is_stamped) else {
                    return (batch.partition, factory.build(&batch.content, fields));
                };
                let (records, times) = (batch.content.records, batch.times());
                let stamp = |record| times.of(record, records.into());
                (
                    batch.partition,
                    template.stamped_batch(records, fields, stamp),
                )
            };
            link.queue(batches, now, |connection, batches, correlation| {
                let built: Vec<_> = batches.iter().map(build).collect();
                for (batch, (_, built)) in batches.iter_mut().zip(&built) {
                    batch.sent_bytes = built.bytes();
                }
                produce_request::queue_batches(connection, &self.wire, &built, correlation)
            })?;
            has_queued = true;
        }
        if has_queued {
            link.flush(services)?;
        }
        while self.wire.acks == 0
            && let Some(sent) = self.links[at].take_written()
        {
            let now = Nanos::now();
            services.sample.add_exchange(sent.wire_bytes, None);
            count_request(&sent, now, services);
            (sent.content.into_iter()).for_each(|batch| self.acknowledge(batch, 0, now, services));
        }
        Ok(())
    }

    fn receive(
        &mut self,
        link: usize,
        event: ReadySocket,
        services: &mut BenchLoadThreadServices,
    ) -> Result<()> {
        self.links[link].transfer(event, services)?;
        let now = Nanos::now();
        while let Some((sent, frame)) = self.links[link].next_response()? {
            services.sample.add_exchange(sent.wire_bytes, Some(frame));
            let responses = &mut self.responses;
            if produce_request::read_response(frame, &self.wire, sent.correlation, responses)?
                > Nanos(0)
            {
                services.run.errors.count("producing: throttled by a quota");
            }
            responses.sort_unstable_by_key(|it| it.partition);
            count_request(&sent, now, services);
            for batch in sent.content {
                let found =
                    (self.responses).binary_search_by_key(&batch.partition, |it| it.partition);
                let Ok(found) = found else {
                    let text = format!("partition {} is missing after Produce", batch.partition);
                    return Err(BenchError::Broken(text));
                };
                self.complete(batch, self.responses[found], now, services)?;
            }
        }
        Ok(())
    }

    fn complete(
        &mut self,
        batch: BenchPendingBatch,
        response: ProduceBenchPartitionResponse,
        now: Nanos,
        services: &mut BenchLoadThreadServices,
    ) -> Result<()> {
        let code = response.error_code;
        if !services.run.retries() {
            BenchError::rejected(
                || format!("producing to partition {}", batch.partition),
                code,
            )?;
        }
        let Err(error) = BenchError::rejected(|| "producing".to_owned(), code) else {
            if !(0..i64::MAX / 2).contains(&response.base_offset) {
                let text = format!("a batch got the offset {}", response.base_offset);
                return Err(BenchError::Broken(text));
            }
            self.acknowledge(batch, response.base_offset, now, services);
            return Ok(());
        };
        let is_out_of_order = matches!(
            ErrorCode::from_code(code),
            Some(ErrorCode::OutOfOrderSequenceNumber | ErrorCode::UnknownProducerId)
        );
        if !(error.is_retriable() || is_out_of_order && self.accumulator.follows_a_retry(&batch)) {
            return Err(error);
        }
        services.run.errors.count(error);
        services.refresh_leaders();
        self.accumulator.retry(batch, now.plus(RETRY_BACKOFF));
        Ok(())
    }

    fn acknowledge(
        &mut self,
        batch: BenchPendingBatch,
        base_offset: i64,
        now: Nanos,
        services: &mut BenchLoadThreadServices,
    ) {
        self.accumulator.acknowledge(&batch);
        let (partition, records) = (batch.partition, batch.content.records);
        let (sample, factory) = (&mut services.sample, &services.run.batches);
        sample.produced.records += u64::from(records);
        sample.produced.bytes += factory.payload_bytes(batch.content.first_value, records);
        sample.transferred.batches += 1;
        sample.transferred.batch_bytes += batch.sent_bytes as u64;
        let batch = BenchTimedOffsetRange {
            offsets: base_offset..base_offset + i64::from(records),
            times: batch.times(),
        };
        batch.record_latencies(now, &mut sample.publish_latency);
        match &mut self.transactions {
            Some(transactions) => transactions.on_acknowledged(partition, batch),
            None => self.settle(partition, &batch, BenchBatchOutcome::Committed, services),
        }
    }

    fn settle(
        &self,
        partition: usize,
        batch: &BenchTimedOffsetRange,
        outcome: BenchBatchOutcome,
        services: &mut BenchLoadThreadServices,
    ) {
        let sample = &mut services.sample;
        match outcome {
            BenchBatchOutcome::Committed => sample.accounting.acknowledged += batch.records(),
            BenchBatchOutcome::Aborted => sample.accounting.aborted += batch.records(),
        }
        let mut ledger = services.run.topics[self.topic].ledger(partition);
        ledger.acknowledge(batch, outcome, &mut sample.end_to_end_latency);
    }

    fn close_on_error(
        &mut self,
        link: usize,
        result: Result<()>,
        services: &BenchLoadThreadServices,
    ) {
        let Err(error) = result else {
            return;
        };
        let now = Nanos::now();
        let requests = self.links[link].close(error, now, services);
        for batch in requests.into_iter().flatten() {
            self.accumulator.retry(batch, now.plus(RETRY_BACKOFF));
        }
    }

    /// Returns the time of the next check. Batches in flight are queued again after the request timeout.
    fn check_delivery_timeout(&mut self, now: Nanos, services: &BenchLoadThreadServices) -> Nanos {
        if now < self.delivery_check_at {
            return self.delivery_check_at;
        }
        let timeout = services.run.plan.producers.delivery_timeout;
        if let Some((created_at, partition)) = self.accumulator.oldest()
            && now.since(created_at) >= timeout
        {
            let (topic, seconds) = (&self.wire.topic, timeout.seconds());
            services.run.errors.fail_after_timeout(format_args!(
                "records for {topic}-{partition} were not acknowledged within {seconds} s"
            ));
        }
        self.delivery_check_at = now.plus(DELIVERY_CHECK_INTERVAL);
        self.delivery_check_at
    }
}

fn count_request(
    sent: &BenchInFlightRequest<Vec<BenchPendingBatch>>,
    now: Nanos,
    services: &mut BenchLoadThreadServices,
) {
    let (Some(_), Some(template)) = (services.run.plan.strict, services.run.batches.template())
    else {
        return;
    };
    let totals = &mut services.sample.produces;
    totals.requests += 1;
    totals.bytes += sent.wire_bytes as u64;
    for batch in &sent.content {
        let records = batch.content.records;
        totals.add_produced(batch.partition, records, template.payload_crc(records));
        totals.add_latency(sent.sent_at, now, records.into());
    }
}
