//! A librdkafka producer that writes to all partitions of three nodes at a fixed rate, while a scenario disturbs them. A
//! wait lasts from sending a record until its acknowledgement.

use std::path::Path;
use std::sync::{Arc, Mutex, MutexGuard};
use std::thread;

use generator::admin_client::BenchTopicSpec;
use generator::clock::Nanos;
use generator::{BenchError, Result};
use rdkafka::error::KafkaError;
use rdkafka::producer::{BaseRecord, DeliveryResult, Producer, ProducerContext, ThreadedProducer};
use rdkafka::util::Timeout;
use rdkafka::{ClientConfig, ClientContext, Message};

use crate::broker::{Broker, Setup};
use crate::cluster::{self, NODES, reach};
use crate::side::Side;
use crate::topic;

pub const TOPIC: &str = "disturbed";
pub const PARTITIONS: usize = 30;
/// Each round has a record of one byte for each partition.
pub const TINY_RECORDS: Records = Records {
    bytes: [1; PARTITIONS],
    per_round: PARTITIONS,
};
const BACKLOG_RECORD_BYTES: usize = 100_000;
/// The time between two rounds of records. A wait is measured too short by up to this time.
pub const RECORD_INTERVAL: Nanos = Nanos(20_000_000);
/// A Kafka that has just started falls behind at the higher rate, and that would count as the effect of a disturbance.
const KAFKA_RECORD_INTERVAL: Nanos = Nanos(200_000_000);
const POLL_INTERVAL: Nanos = Nanos(10_000_000);

/// What the producer sends.
#[derive(Clone, Copy)]
pub struct Records {
    /// The size of a record in each partition.
    pub bytes: [usize; PARTITIONS],
    /// The partitions take turns, and this many get a record in a round.
    pub per_round: usize,
}

/// Starts the nodes, and creates the producer's topic.
pub fn start_cluster(side: &Side, mut setup: Setup, dir: &Path) -> Result<Vec<Broker>> {
    setup.settings += "min.insync.replicas=2\n";
    let nodes = cluster::start(side, &setup, &dir.join(side.name))?;
    let spec = BenchTopicSpec {
        name: TOPIC.to_owned(),
        partitions: PARTITIONS as u32,
        replication_factor: NODES as i16,
        settings: Vec::new(),
    };
    topic::create(&nodes[0], &spec)?;
    cluster::restore_leaders(&nodes)?;
    Ok(nodes)
}

/// librdkafka's defaults, with the addresses of the nodes.
pub fn config(nodes: &[Broker]) -> ClientConfig {
    let addresses = Vec::from_iter(nodes.iter().map(|it| it.address.to_string()));
    let mut config = ClientConfig::new();
    config.set("bootstrap.servers", addresses.join(","));
    config
}

/// Writes about this many bytes to each partition.
pub fn write_backlog(config: &ClientConfig, bytes: [usize; PARTITIONS]) -> Result<()> {
    let (waits, payload) = (Waits::default(), vec![b'x'; BACKLOG_RECORD_BYTES]);
    let producer = waits.producer(config)?;
    for (partition, bytes) in (0..).zip(bytes) {
        for _ in 0..bytes / BACKLOG_RECORD_BYTES {
            waits.send(&producer, partition, &payload);
        }
        producer.flush(Timeout::Never).map_err(of_producer)?;
    }
    let error = waits.lock().error.take();
    error.map_or(Ok(()), |it| Err(of_producer(it)))
}

/// Produces until `disturb` returns.
pub fn beside<T: Send>(
    side: &Side,
    config: &ClientConfig,
    records: Records,
    disturb: impl FnOnce(&Waits) -> Result<T> + Send,
) -> Result<T> {
    let interval = match side.is_kafka() {
        true => KAFKA_RECORD_INTERVAL,
        false => RECORD_INTERVAL,
    };
    let (waits, payloads) = (Waits::default(), records.bytes.map(|it| vec![b'x'; it]));
    let producer = waits.producer(config)?;
    thread::scope(|scope| {
        let disturbing = scope.spawn(|| disturb(&waits));
        let mut turns = (0..).zip(&payloads).cycle();
        while !disturbing.is_finished() {
            for (partition, payload) in turns.by_ref().take(records.per_round) {
                waits.send(&producer, partition, payload);
            }
            interval.pause();
        }
        disturbing.join().expect("it does not panic")
    })
}

fn of_producer(error: KafkaError) -> BenchError {
    BenchError::Unusable(format!("the producer: {error}"))
}

/// What the producer's acknowledgements have shown.
#[derive(Clone, Default)]
pub struct Waits(Arc<Mutex<Acknowledged>>);

#[derive(Default)]
struct Acknowledged {
    /// For each partition, when its newest acknowledged record was sent.
    sent_at: [Nanos; PARTITIONS],
    /// Those since the last [`Waits::until`], each with the time at which it began.
    waits: Vec<(Nanos, Nanos)>,
    error: Option<KafkaError>,
}

impl Waits {
    /// Waits until each partition has acknowledged a later record. Returns the waits since the last call, each
    /// after the time at which it began.
    pub fn until(&self, time: Nanos) -> Result<Vec<(Nanos, Nanos)>> {
        reach("all partitions take records", POLL_INTERVAL, || {
            let mut state = self.lock();
            if let Some(error) = state.error.take() {
                return Some(Err(of_producer(error)));
            }
            let has_all = state.sent_at.iter().all(|it| *it > time);
            has_all.then(|| Ok(std::mem::take(&mut state.waits)))
        })?
    }

    /// The longest of those waits.
    pub fn longest_until(&self, time: Nanos) -> Result<Nanos> {
        let waits = self.until(time)?.into_iter();
        Ok(waits.map(|it| it.1).max().unwrap_or_default())
    }

    /// The p99 of the records that are sent within `time` after `from`.
    pub fn p99_ms(&self, from: Nanos, time: Nanos) -> Result<f64> {
        let mut all = self.until(from.plus(time))?;
        all.retain(|(sent_at, _)| (from..from.plus(time)).contains(sent_at));
        all.sort_unstable_by_key(|it| it.1);
        let p99 = all.get(all.len() * 99 / 100);
        Ok(p99.map_or(f64::NAN, |it| it.1.millis()))
    }

    fn producer(&self, config: &ClientConfig) -> Result<ThreadedProducer<Self>> {
        config
            .create_with_context(self.clone())
            .map_err(of_producer)
    }

    fn send(&self, producer: &ThreadedProducer<Self>, partition: i32, payload: &[u8]) {
        let record = BaseRecord::<(), _, _>::with_opaque_to(TOPIC, Box::new(Nanos::now()));
        if let Err((error, _)) = producer.send(record.partition(partition).payload(payload)) {
            self.lock().error = Some(error);
        }
    }

    fn lock(&self) -> MutexGuard<'_, Acknowledged> {
        self.0.lock().expect("lock poisoned")
    }
}

impl ClientContext for Waits {}

impl ProducerContext for Waits {
    type DeliveryOpaque = Box<Nanos>;

    fn delivery(&self, result: &DeliveryResult<'_>, sent_at: Box<Nanos>) {
        let mut state = self.lock();
        match result {
            Ok(record) => {
                state.sent_at[record.partition() as usize] = *sent_at;
                state.waits.push((*sent_at, sent_at.elapsed()));
            }
            Err((error, _)) => state.error = Some(error.clone()),
        }
    }
}
