//! Measures the longest wait of a librdkafka producer while each of three combined nodes fails in turn.
//!
//! The nodes have their default timeouts. The producer writes to all partitions at a fixed rate, and a wait lasts from
//! sending a record until its acknowledgement.

use std::path::Path;
use std::sync::{Arc, Mutex, MutexGuard};
use std::thread;

use generator::admin_client::BenchTopicSpec;
use generator::clock::Nanos;
use generator::{BenchError, Result};
use rdkafka::error::KafkaError;
use rdkafka::producer::{BaseRecord, DeliveryResult, ProducerContext, ThreadedProducer};
use rdkafka::{ClientConfig, ClientContext, Message};
use rustix::process::Signal;

use crate::broker::Broker;
use crate::cluster::{self, NODES, reach};
use crate::results::Figures;
use crate::side::Side;
use crate::topic;

pub const AFTER_KILL: &str = "longest wait after kill -9, s";
pub const AFTER_FREEZE: &str = "longest wait after SIGSTOP, s";
pub const AFTER_STOP: &str = "longest wait after SIGTERM, s";

const TOPIC: &str = "fail-over";
const PARTITIONS: usize = 30;
/// The time between two records of a partition. A wait is measured too short by up to this time.
const RECORD_INTERVAL: Nanos = Nanos(20_000_000);
/// A Kafka that has just started falls behind at the higher rate, and that would count as its fail-over.
const KAFKA_RECORD_INTERVAL: Nanos = Nanos(200_000_000);
/// How long all partitions take records before a failure, and how long a node that has ended stays away at least.
const QUIET: Nanos = Nanos(1_000_000_000);
/// The default session timeout. A node that returns earlier was suspected falsely, and later suspicions would back off.
const FROZEN_MIN: Nanos = Nanos(9_000_000_000);
const POLL_INTERVAL: Nanos = Nanos(10_000_000);

/// Lets a node fail `runs` times in each way, and passes each result to `keep`.
pub fn measure(
    side: &Side,
    runs: u32,
    dir: &Path,
    mut keep: impl FnMut(Figures) + Send,
) -> Result<()> {
    let mut nodes = cluster::start(side, "min.insync.replicas=2\n", &dir.join(side.name))?;
    let spec = BenchTopicSpec {
        name: TOPIC.to_owned(),
        partitions: PARTITIONS as u32,
        replication_factor: NODES as i16,
        settings: Vec::new(),
    };
    topic::create(&nodes[0], &spec)?;
    cluster::restore_leaders(&nodes)?;
    let interval = match side.is_kafka() {
        true => KAFKA_RECORD_INTERVAL,
        false => RECORD_INTERVAL,
    };
    for (name, signal) in [
        (AFTER_KILL, Signal::KILL),
        (AFTER_FREEZE, Signal::STOP),
        (AFTER_STOP, Signal::TERM),
    ] {
        let waits = Waits::default();
        let producer = producer(&nodes, signal, waits.clone())?;
        thread::scope(|scope| {
            let failures = scope.spawn(|| {
                (0..runs as usize).try_for_each(|run| {
                    let longest = fail(&mut nodes, run % NODES, signal, &waits)?;
                    keep(vec![(name, longest.seconds())]);
                    Ok::<_, BenchError>(())
                })
            });
            while !failures.is_finished() {
                for partition in 0..PARTITIONS as i32 {
                    let record =
                        BaseRecord::<(), _, _>::with_opaque_to(TOPIC, Box::new(Nanos::now()));
                    if let Err((error, _)) = producer.send(record.partition(partition).payload("x"))
                    {
                        waits.lock().error = Some(error);
                    }
                }
                interval.pause();
            }
            failures.join().expect("it does not panic")
        })?;
    }
    nodes.into_iter().try_for_each(Broker::remove)
}

/// A frozen node keeps its connections, so only a producer with the manual's short timeouts leaves it in time.
fn producer(nodes: &[Broker], signal: Signal, waits: Waits) -> Result<ThreadedProducer<Waits>> {
    let addresses = Vec::from_iter(nodes.iter().map(|it| it.address.to_string()));
    let mut config = ClientConfig::new();
    config.set("bootstrap.servers", addresses.join(","));
    if signal == Signal::STOP {
        let mut blocks = include_str!("../../../docs/fail_over.md").split("```properties\n");
        let lines = blocks.nth(1).expect("the page has them").lines();
        for (key, value) in lines.map_while(|it| it.split_once('=')) {
            config.set(key, value);
        }
    }
    config.create_with_context(waits).map_err(of_producer)
}

/// Sends a signal to a node, and brings the node back once the others have taken over. Returns the longest wait.
fn fail(nodes: &mut [Broker], index: usize, signal: Signal, waits: &Waits) -> Result<Nanos> {
    waits.longest_until(Nanos::now().plus(QUIET))?;
    let (node, begun) = (&mut nodes[index], Nanos::now());
    node.process.signal(signal);
    let longest;
    if signal == Signal::STOP {
        longest = waits.longest_until(begun.plus(FROZEN_MIN))?;
        node.process.signal(Signal::CONT);
    } else {
        reach("the node has ended", POLL_INTERVAL, || {
            node.process.has_ended().then_some(())
        })?;
        longest = waits.longest_until(Nanos::now().max(begun.plus(QUIET)))?;
        node.start_again()?;
    }
    cluster::restore_leaders(nodes)?;
    Ok(longest)
}

fn of_producer(error: KafkaError) -> BenchError {
    BenchError::Unusable(format!("the producer of fail-over: {error}"))
}

/// What the producer's acknowledgements have shown.
#[derive(Clone, Default)]
struct Waits(Arc<Mutex<Acknowledged>>);

#[derive(Default)]
struct Acknowledged {
    /// For each partition, when its newest acknowledged record was sent.
    sent_at: [Nanos; PARTITIONS],
    longest: Nanos,
    error: Option<KafkaError>,
}

impl Waits {
    /// Waits until each partition has acknowledged a later record. Returns the longest wait since the last call.
    fn longest_until(&self, time: Nanos) -> Result<Nanos> {
        reach("all partitions take records", POLL_INTERVAL, || {
            let mut state = self.lock();
            if let Some(error) = state.error.take() {
                return Some(Err(of_producer(error)));
            }
            let has_all = state.sent_at.iter().all(|it| *it > time);
            has_all.then(|| Ok(std::mem::take(&mut state.longest)))
        })?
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
                state.longest = state.longest.max(sent_at.elapsed());
            }
            Err((error, _)) => state.error = Some(error.clone()),
        }
    }
}
