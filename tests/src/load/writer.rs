//! Producers that number their records, with and without transactions.
//!
//! Transactions commit no offsets: librdkafka 2.12 waits for ever in `send_offsets_to_transaction` if the
//! group's coordinator leaves the cluster.

use std::ops::RangeFrom;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::{Duration, Instant};

use crate::state::SOON;
use rdkafka::ClientContext;
use rdkafka::config::RDKafkaLogLevel;
use rdkafka::error::KafkaResult;
use rdkafka::message::Message;
use rdkafka::producer::{BaseRecord, DeliveryResult, Producer, ProducerContext, ThreadedProducer};

use super::history::{Partition, Record, SentRecord, WriteOutcome};
use super::progress::ClientActivity;
use super::{
    Acks, CALL_TIMEOUT, LAST_WRITER, LoadContext, PARTITIONS, PLAIN, TOPICS, TRANSACTIONAL, decode,
    encode, partitions,
};

const BETWEEN_RECORDS: Duration = Duration::from_millis(50);
/// How long a transaction stays open after its records, so that most faults find one open.
const TRANSACTION_TIME: Duration = Duration::from_millis(200);
const TRANSACTIONS_PER_ABORT: u64 = 4;
/// With this number of a partition's records in flight, librdkafka 2.12's idempotent producer holds back further ones,
/// and polls without a pause. That takes the CPU from the brokers for which it waits, so a writer holds them back instead.
const IN_FLIGHT_MAX: u64 = 5;

const IDEMPOTENT: (&str, &str) = ("enable.idempotence", "true");

/// Writes without transactions until the load is stopped.
pub fn write_plain(name: &'static str, context: &Arc<LoadContext>) {
    let setting = match context.options.acks {
        Acks::All => IDEMPOTENT,
        Acks::Leader => ("acks", "1"),
    };
    let (mut numbers, mut first) = (1.., 0);
    // A fatal error fails the run at its end, so that the checkers can show its cause.
    while let Err(error) = Writer::new(name, setting, context).write(first, &mut numbers) {
        context.history().fatal_errors.push((Instant::now(), error));
        first = numbers.start;
    }
}

/// Commits and aborts transactions until the load is stopped and none is open.
pub fn write_transactions(name: &'static str, context: &Arc<LoadContext>) {
    let mut numbers = 0..;
    // A new producer ends the transaction of the previous one.
    let start = || Writer::new(name, ("transactional.id", name), context);
    while let Err(error) = start().transact(&mut numbers) {
        context.count_error("transaction", &error);
    }
}

/// Writes the record that ends each partition.
pub fn write_last_records(context: &Arc<LoadContext>) {
    let writer = Writer::new(LAST_WRITER, IDEMPOTENT, context);
    for topic in TOPICS {
        writer.send(topic, 0).expect("the queue has room");
    }
    writer
        .producer
        .flush(SOON)
        .expect("all records have a delivery report");
}

struct Writer<'a> {
    name: &'static str,
    producer: ThreadedProducer<DeliveryRecorder>,
    context: &'a LoadContext,
}

impl<'a> Writer<'a> {
    fn new(name: &'static str, (key, value): (&str, &str), context: &'a Arc<LoadContext>) -> Self {
        let timeout_ms = if context.options.short_timeouts {
            "2000"
        } else {
            "5000"
        };
        let producer = context
            .settings()
            .set(key, value)
            .set("request.timeout.ms", timeout_ms)
            .set("debug", "eos")
            .set_log_level(RDKafkaLogLevel::Debug)
            .create_with_context(DeliveryRecorder {
                context: Arc::clone(context),
                writer: name,
                reports: Default::default(),
            })
            .expect("valid settings");
        Writer {
            name,
            producer,
            context,
        }
    }

    /// Sends the numbers from `first` on. In each step those below the next of `ends` are due.
    fn write(&self, first: u64, ends: &mut RangeFrom<u64>) -> KafkaResult<()> {
        let reports = &self.producer.context().reports;
        let mut sent = [first; PARTITIONS as usize];
        for due in ends.take_while(|_| self.context.goes_on_after(BETWEEN_RECORDS)) {
            for ((partition, sent), reports) in partitions(PLAIN).zip(&mut sent).zip(reports) {
                if *sent < first + reports.load(Relaxed) + IN_FLIGHT_MAX {
                    (*sent..due).try_for_each(|number| self.send_to(partition, number))?;
                    *sent = due;
                }
            }
        }
        self.producer.flush(SOON)
    }

    fn transact(&self, numbers: &mut RangeFrom<u64>) -> KafkaResult<()> {
        let Writer {
            name,
            producer,
            context,
        } = self;
        producer.init_transactions(CALL_TIMEOUT)?;
        for number in numbers {
            let record = |outcome| {
                context
                    .history()
                    .transactions
                    .insert((name, number), outcome)
            };
            record(WriteOutcome::Aborted);
            producer.begin_transaction()?;
            self.send(TRANSACTIONAL, number)?;
            let goes_on = context.goes_on_after(TRANSACTION_TIME);
            // An abort would discard records that are not sent yet.
            producer.flush(CALL_TIMEOUT)?;
            if number.is_multiple_of(TRANSACTIONS_PER_ABORT) {
                producer.abort_transaction(CALL_TIMEOUT)?;
            } else {
                record(WriteOutcome::Unknown);
                producer.commit_transaction(CALL_TIMEOUT)?;
                record(WriteOutcome::Succeeded);
                context.progress.succeed(ClientActivity::Transact(name));
            }
            if !goes_on {
                break;
            }
        }
        Ok(())
    }

    /// Sends the number to each partition of the topic.
    fn send(&self, topic: &'static str, number: u64) -> KafkaResult<()> {
        partitions(topic).try_for_each(|partition| self.send_to(partition, number))
    }

    fn send_to(&self, partition: Partition, number: u64) -> KafkaResult<()> {
        let record = Record {
            partition,
            writer: self.name,
            number,
        };
        let in_flight = SentRecord {
            outcome: WriteOutcome::Unknown,
            offset: None,
        };
        self.context.history().sent.insert(record, in_flight);
        self.context
            .history()
            .timeline
            .sent
            .insert(record, Instant::now());
        let value = encode(record);
        let message = BaseRecord::<(), str>::to(partition.0).partition(partition.1);
        self.producer
            .send(message.payload(&value))
            .map_err(|(error, _)| error)
    }
}

struct DeliveryRecorder {
    context: Arc<LoadContext>,
    writer: &'static str,
    /// The number of delivery reports, by the index of the partition.
    reports: [AtomicU64; PARTITIONS as usize],
}

impl ClientContext for DeliveryRecorder {
    /// Only its debug log says which broker has made librdkafka raise its epoch.
    fn log(&self, _: RDKafkaLogLevel, facility: &str, line: &str) {
        if facility == "ERRSEQ"
            && let Some((address, _)) = line.split_once(": ProduceRequest")
            && let Some(broker) = address.rsplit('/').next().and_then(|id| id.parse().ok())
        {
            let error = (Instant::now(), broker, self.writer);
            self.context.history().sequence_errors.push(error);
        }
    }
}

impl ProducerContext for DeliveryRecorder {
    type DeliveryOpaque = ();

    fn delivery(&self, result: &DeliveryResult<'_>, (): ()) {
        let (Ok(message) | Err((_, message))) = result;
        self.reports[message.partition() as usize].fetch_add(1, Relaxed);
        match result {
            Ok(message) => {
                let record = decode(message);
                let acknowledged = SentRecord {
                    outcome: WriteOutcome::Succeeded,
                    offset: Some(message.offset()).filter(|offset| *offset >= 0),
                };
                let mut history = self.context.history();
                history.sent.insert(record, acknowledged);
                history.timeline.acknowledged.insert(record, Instant::now());
                drop(history);
                self.context
                    .progress
                    .succeed(ClientActivity::Produce(record.partition));
            }
            Err((error, _)) => self.context.count_error("produce", error),
        }
    }
}
