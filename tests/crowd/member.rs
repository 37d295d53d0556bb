//! A member of the group. It consumes and commits records, and writes a journal of its partitions
//! and commits to standard output. It leaves the group when its standard input is closed.
//!
//! usage: crowd-member BOOTSTRAP GROUP NAME commits|transactions
//!
//! Invariant: the member consumes no more records, and releases no partition, before it has
//! committed or discarded the consumed ones.

use std::collections::BTreeMap;
use std::io::{Read, Write};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use rdkafka::config::RDKafkaLogLevel;
use rdkafka::consumer::{BaseConsumer, CommitMode, Consumer, ConsumerContext};
use rdkafka::error::{KafkaError, KafkaResult, RDKafkaErrorCode};
use rdkafka::message::Message;
use rdkafka::producer::{BaseRecord, DeliveryResult, Producer, ProducerContext, ThreadedProducer};
use rdkafka::types::RDKafkaRespErr;
use rdkafka::{ClientConfig, ClientContext, Offset, TopicPartitionList};

use journal::{Event, Range};

/// The maximum number of records in a commit.
const RECORDS_PER_COMMIT_MAX: usize = 200;
const TIMEOUT: Duration = Duration::from_secs(60);

type Copier = ThreadedProducer<Copying>;

fn main() {
    let words: Vec<String> = std::env::args().collect();
    let [_, bootstrap, group, name, how] = &words[..] else {
        panic!("usage: crowd-member BOOTSTRAP GROUP NAME commits|transactions");
    };
    exit_on_panic();
    let copier = (how == "transactions").then(|| copier(bootstrap, name));
    let pending = Pending {
        records: Mutex::default(),
        copier,
        closing: AtomicBool::new(false),
    };
    let consumer = consumer(bootstrap, group, name, pending);
    consumer.subscribe(&["crowd"]).expect("a valid topic");
    let leave = Arc::new(AtomicBool::new(false));
    let leave_at_end = Arc::clone(&leave);
    std::thread::spawn(move || {
        // Input is ignored until the stream ends.
        let _ = std::io::stdin().read_to_end(&mut Vec::new());
        leave_at_end.store(true, Ordering::Relaxed);
    });
    while !leave.load(Ordering::Relaxed) {
        consume(&consumer);
        consumer.context().commit(&consumer);
    }
    consumer.context().closing.store(true, Ordering::Relaxed);
    drop(consumer);
    log_event(&Event::Left);
}

/// Exits at the first panic. Unwinding would leave the group, or block.
fn exit_on_panic() {
    let print = std::panic::take_hook();
    std::panic::set_hook(Box::new(move |panic| {
        print(panic);
        std::process::exit(1);
    }));
}

fn copier(bootstrap: &str, name: &str) -> Copier {
    let copier: Copier = ClientConfig::new()
        .set("bootstrap.servers", bootstrap)
        .set("transactional.id", name)
        // The open transaction of a crashed member blocks its partitions until this timeout. A busy
        // machine may delay even live members for longer.
        .set("transaction.timeout.ms", "10000")
        .create_with_context(Copying)
        .expect("valid settings");
    copier
        .init_transactions(TIMEOUT)
        .expect("the transaction coordinator is available");
    copier
}

fn consumer(bootstrap: &str, group: &str, name: &str, pending: Pending) -> BaseConsumer<Pending> {
    ClientConfig::new()
        .set("bootstrap.servers", bootstrap)
        .set("group.id", group)
        .set("client.id", name)
        .set("enable.auto.commit", "false")
        .set("auto.offset.reset", "error")
        .set("partition.assignment.strategy", "cooperative-sticky")
        .set("session.timeout.ms", "6000")
        .set("heartbeat.interval.ms", "500")
        .create_with_context(pending)
        .expect("valid settings")
}

/// Writes an event with a single call, so that only the last line can be incomplete.
fn log_event(event: &Event) {
    let line = format!("{} {event}\n", journal::now());
    let mut out = std::io::stdout().lock();
    out.write_all(line.as_bytes()).expect("the journal is open");
    out.flush().expect("the journal is open");
}

/// The first offset of some records of a partition, and their values.
type Run = (i64, Vec<Vec<u8>>);

/// The consumed records that are not committed yet, by partition.
struct Pending {
    records: Mutex<BTreeMap<i32, Run>>,
    copier: Option<Copier>,
    /// Whether the consumer is being closed.
    closing: AtomicBool,
}

fn consume(consumer: &BaseConsumer<Pending>) {
    let mut wait = Duration::from_millis(100);
    for _ in 0..RECORDS_PER_COMMIT_MAX {
        // This call also runs rebalances.
        let Some(polled) = consumer.poll(wait) else {
            break;
        };
        wait = Duration::ZERO;
        let message = match polled {
            Ok(message) => message,
            Err(KafkaError::MessageConsumption(code)) if is_temporary(code) => continue,
            Err(error) => panic!("poll: {error}"),
        };
        let mut records = consumer.context().records.lock().expect("one thread");
        let (from, values) = records
            .entry(message.partition())
            .or_insert((message.offset(), Vec::new()));
        let next = *from + i64::try_from(values.len()).expect("few records");
        assert_eq!(message.offset(), next, "no record is skipped");
        let value = message.payload().expect("a value").to_vec();
        let expected = format!("{}:{next}", message.partition());
        assert_eq!(value, expected.as_bytes(), "the record's content");
        values.push(value);
    }
}

/// Returns whether librdkafka recovers from the error by itself.
fn is_temporary(code: RDKafkaErrorCode) -> bool {
    matches!(
        code,
        RDKafkaErrorCode::AllBrokersDown
            | RDKafkaErrorCode::BrokerTransportFailure
            | RDKafkaErrorCode::OperationTimedOut
            | RDKafkaErrorCode::TimedOutQueue
    )
}

impl Pending {
    /// Commits all consumed records. After an error they are kept for the next commit, unless their
    /// partition is released.
    fn commit(&self, consumer: &BaseConsumer<Pending>) {
        let mut records = self.records.lock().expect("one thread");
        if records.is_empty() {
            return;
        }
        let ranges: Vec<Range> = records
            .iter()
            .map(|(partition, (from, values))| Range {
                partition: *partition,
                from: *from,
                to: from + i64::try_from(values.len()).expect("few records"),
            })
            .collect();
        let mut offsets = TopicPartitionList::new();
        for range in &ranges {
            offsets
                .add_partition_offset("crowd", range.partition, Offset::Offset(range.to))
                .expect("a valid offset");
        }
        log_event(&Event::Commits(ranges));
        let result = match &self.copier {
            None => consumer.commit(&offsets, CommitMode::Sync),
            Some(copier) => {
                let values = records.values().flat_map(|(_, values)| values);
                copy(copier, consumer, values, &offsets)
            }
        };
        match result {
            Ok(()) => {
                records.clear();
                log_event(&Event::Committed);
            }
            // The transaction was aborted.
            Err(error) if self.copier.is_some() => {
                log_event(&Event::Rejected(format!(
                    "{:?}",
                    error.rdkafka_error_code()
                )));
            }
            Err(error) => match error.rdkafka_error_code() {
                // The coordinator has refused the commit.
                Some(
                    code @ (RDKafkaErrorCode::IllegalGeneration
                    | RDKafkaErrorCode::UnknownMemberId
                    | RDKafkaErrorCode::FencedInstanceId
                    | RDKafkaErrorCode::RebalanceInProgress),
                ) => log_event(&Event::Rejected(format!("{code:?}"))),
                // The outcome is unknown, so no event is written.
                Some(code) if is_temporary(code) => {}
                _ => panic!("commit: {error}"),
            },
        }
    }
}

/// Copies `values` and commits `offsets` in one transaction. After an error, the transaction is
/// aborted.
fn copy<'a>(
    copier: &Copier,
    consumer: &BaseConsumer<Pending>,
    values: impl Iterator<Item = &'a Vec<u8>>,
    offsets: &TopicPartitionList,
) -> KafkaResult<()> {
    copier.begin_transaction().expect("none is open");
    for value in values {
        let text = std::str::from_utf8(value).expect("values are text");
        let partition = text.split(':').next().and_then(|p| p.parse().ok());
        let record = BaseRecord::<(), [u8]>::to("copies")
            .partition(partition.expect("a partition"))
            .payload(value.as_slice());
        let sent = copier.send(record).map_err(|(error, _)| error);
        sent.expect("the queue has room");
    }
    let member = consumer.group_metadata().expect("a member of a group");
    let sent = copier.send_offsets_to_transaction(offsets, &member, TIMEOUT);
    let sent = sent.and_then(|()| copier.commit_transaction(TIMEOUT));
    if let Err(error) = &sent {
        exit_if_fenced(error);
        let aborted = copier.abort_transaction(TIMEOUT);
        aborted.unwrap_or_else(|cause| {
            exit_if_fenced(&cause);
            panic!("abort after {error}: {cause}");
        });
    }
    sent
}

/// Exits if the producer was fenced because its transaction timed out.
fn exit_if_fenced(error: &KafkaError) {
    if let KafkaError::Transaction(cause) = error
        && cause.is_fatal()
    {
        eprintln!("fenced: {cause}");
        std::process::exit(journal::FENCED);
    }
}

/// Prints librdkafka's errors, which explain why a transaction failed.
struct Copying;

impl ClientContext for Copying {
    fn log(&self, level: RDKafkaLogLevel, facility: &str, message: &str) {
        use RDKafkaLogLevel::{Alert, Critical, Emerg, Error};
        if matches!(level, Emerg | Alert | Critical | Error) {
            eprintln!("{facility}: {message}");
        }
    }
}

impl ProducerContext for Copying {
    type DeliveryOpaque = ();

    fn delivery(&self, _: &DeliveryResult<'_>, (): ()) {}
}

impl ClientContext for Pending {}

impl ConsumerContext for Pending {
    fn rebalance(
        &self,
        consumer: &BaseConsumer<Pending>,
        what: RDKafkaRespErr,
        partitions: &mut TopicPartitionList,
    ) {
        match what {
            RDKafkaRespErr::RD_KAFKA_RESP_ERR__ASSIGN_PARTITIONS => {
                // A consumer that is being closed cannot fetch offsets, and consumes nothing.
                if !self.closing.load(Ordering::Relaxed) {
                    start_at_committed_offsets(consumer, partitions);
                }
                let assigned = consumer.incremental_assign(partitions);
                assigned.expect("the assignment is valid");
                log_event(&Event::Assigned(numbers(partitions)));
            }
            RDKafkaRespErr::RD_KAFKA_RESP_ERR__REVOKE_PARTITIONS => {
                self.release(consumer, &numbers(partitions));
                let revoked = consumer.incremental_unassign(partitions);
                revoked.expect("they were assigned");
            }
            other => panic!("rebalance: {other:?}"),
        }
    }
}

impl Pending {
    fn release(&self, consumer: &BaseConsumer<Pending>, partitions: &[i32]) {
        if consumer.assignment_lost() {
            log_event(&Event::Lost(partitions.into()));
        } else {
            self.commit(consumer);
            log_event(&Event::Revoked(partitions.into()));
        }
        let mut records = self.records.lock().expect("one thread");
        records.retain(|partition, _| !partitions.contains(partition));
    }
}

/// Sets the start offset of each partition to the committed one. librdkafka (2.12) does not retry
/// fetching an offset that is pending in a transaction if another partition is assigned in the
/// meantime, and uses `auto.offset.reset` instead.
fn start_at_committed_offsets(
    consumer: &BaseConsumer<Pending>,
    partitions: &mut TopicPartitionList,
) {
    let committed = loop {
        let offsets = match consumer.committed_offsets(partitions.clone(), TIMEOUT) {
            Ok(offsets) => offsets,
            Err(error) if error.rdkafka_error_code().is_some_and(is_temporary) => continue,
            Err(error) => panic!("the committed offsets: {error}"),
        };
        let mut errors = offsets
            .elements()
            .into_iter()
            .filter_map(|e| e.error().err());
        match errors.next() {
            None => break offsets,
            Some(error) => assert_eq!(
                error.rdkafka_error_code(),
                Some(RDKafkaErrorCode::UnstableOffsetCommit),
                "a committed offset: {error}"
            ),
        }
    };
    for element in committed.elements() {
        let begin = match element.offset() {
            Offset::Offset(offset) => Offset::Offset(offset),
            _ => Offset::Beginning,
        };
        let set = partitions.set_partition_offset("crowd", element.partition(), begin);
        set.expect("the partition is in the list");
    }
}

fn numbers(partitions: &TopicPartitionList) -> Vec<i32> {
    let elements = partitions.elements();
    elements.iter().map(|element| element.partition()).collect()
}
