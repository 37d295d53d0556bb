//! Clients that work all the time, each in a thread with librdkafka: idempotent and transactional writers,
//! consumers, and groups that commit offsets. They judge nothing, and record what they observe.

mod committer;
mod reader;
mod writer;

use std::sync::{Arc, Condvar, Mutex, MutexGuard};
use std::thread::{self, JoinHandle};
use std::time::Duration;

use chiplog_tests::batch::Stored;
use chiplog_tests::state::{SOON, reach_in_steps};
use rdkafka::config::ClientConfig;
use rdkafka::error::KafkaError;
use rdkafka::message::Message;

use crate::cluster::{Cluster, POLL, batches};
use crate::history::{History, Partition, Record};
use crate::progress::{Progress, Work};

/// The topic without transactions, which is read up to its high watermarks.
const PLAIN: &str = "plain";
const TRANSACTIONAL: &str = "transactional";
const TOPICS: [&str; 2] = [PLAIN, TRANSACTIONAL];
/// The partitions of each topic. Each broker leads one.
const PARTITIONS: i32 = 3;

const PLAIN_WRITERS: [&str; 2] = ["p", "q"];
/// Transactional ids and names of groups. Each one has another broker as its coordinator.
const COORDINATED: [&str; 3] = ["a", "b", "c"];
/// The writer of each partition's last record. Consumers reach it only if no transaction hangs.
const LAST_WRITER: &str = "last";
const READERS: [&str; 2] = ["r", "s"];

/// The timeout of a call that waits for brokers.
const CALL_TIMEOUT: Duration = Duration::from_secs(10);

/// The replicas that must have a record without a transaction before it is acknowledged.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Acks {
    All,
    /// This loses records, and so tests the faults and the checker together.
    Leader,
}

/// The running clients.
pub struct Load {
    context: Arc<Context>,
    writers: Vec<JoinHandle<()>>,
    readers: Vec<JoinHandle<()>>,
}

/// What the clients share.
struct Context {
    bootstrap: String,
    history: Mutex<History>,
    progress: Progress,
    is_stopped: Mutex<bool>,
    stop: Condvar,
}

impl Load {
    /// Creates the topics and starts the clients.
    pub fn start(cluster: &Cluster, acks: Acks) -> Load {
        for topic in TOPICS {
            cluster.create_topic(topic, PARTITIONS);
        }
        let work = partitions(PLAIN)
            .map(Work::Produce)
            .chain(COORDINATED.map(Work::Transact))
            .chain(COORDINATED.map(Work::Commit))
            .chain(all_partitions().map(Work::Read));
        let context = Arc::new(Context {
            bootstrap: cluster.bootstrap(),
            history: Mutex::default(),
            progress: Progress::new(work),
            is_stopped: Mutex::new(false),
            stop: Condvar::new(),
        });
        let (mut writers, mut readers) = (Vec::new(), Vec::new());
        for name in PLAIN_WRITERS {
            writers.push(context.spawn(move |it| writer::write_plain(name, acks, it)));
        }
        for name in COORDINATED {
            writers.push(context.spawn(move |it| writer::write_transactions(name, it)));
            writers.push(context.spawn(move |it| committer::run(name, it)));
        }
        for name in READERS {
            readers.push(context.spawn(move |it| {
                reader::run(it, |read| {
                    it.history().reads.entry(name).or_default().push(read)
                });
            }));
        }
        Load {
            context,
            writers,
            readers,
        }
    }

    /// Stops the writers, and lets the consumers and a new one read to the end.
    pub fn finish(&mut self, cluster: &Cluster) {
        let context = &self.context;
        *context.is_stopped.lock().expect("lock poisoned") = true;
        context.stop.notify_all();
        join("the writers end", &mut self.writers);
        writer::write_last_records(context);
        let last = context.spawn(|it| reader::run(it, |read| it.history().final_reads.push(read)));
        self.readers.push(last);
        join("the consumers reach the last records", &mut self.readers);
        for partition @ (topic, number) in partitions(PLAIN) {
            let log = batches(&cluster.brokers[0], &format!("{topic}-{number}"));
            for batch in Stored::all(&log) {
                let offsets = batch.base_offset()..=batch.last_offset();
                let epochs = offsets.map(|offset| ((partition, offset), batch.producer_epoch()));
                context.history().epochs.extend(epochs);
            }
        }
    }

    /// The observations so far.
    pub fn history(&self) -> History {
        self.context.history().clone()
    }

    /// The successes of the clients.
    pub fn progress(&self) -> &Progress {
        &self.context.progress
    }
}

impl Context {
    fn spawn(self: &Arc<Self>, client: impl FnOnce(&Arc<Self>) + Send + 'static) -> JoinHandle<()> {
        let context = Arc::clone(self);
        thread::spawn(move || client(&context))
    }

    fn history(&self) -> MutexGuard<'_, History> {
        self.history.lock().expect("lock poisoned")
    }

    /// Paces a writer. Returns false once the writers are stopped.
    fn goes_on_after(&self, pause: Duration) -> bool {
        let is_stopped = self.is_stopped.lock().expect("lock poisoned");
        let waited = self.stop.wait_timeout_while(is_stopped, pause, |it| !*it);
        !*waited.expect("lock poisoned").0
    }

    fn count_error(&self, operation: &str, error: &KafkaError) {
        let code = error.rdkafka_error_code();
        let name = code.map_or_else(|| error.to_string(), |code| format!("{code:?}"));
        *self
            .history()
            .errors
            .entry(format!("{operation}: {name}"))
            .or_default() += 1;
    }

    /// The settings of all clients, with which they leave a failed broker within seconds.
    fn settings(&self) -> ClientConfig {
        let mut settings = ClientConfig::new();
        settings
            .set("bootstrap.servers", &self.bootstrap)
            .set("socket.timeout.ms", "3000")
            .set("socket.connection.setup.timeout.ms", "3000")
            .set("reconnect.backoff.max.ms", "500")
            .set("topic.metadata.refresh.interval.ms", "2000")
            .set("metadata.max.age.ms", "900000");
        settings
    }
}

fn join(what: &str, clients: &mut Vec<JoinHandle<()>>) {
    for client in clients.drain(..) {
        reach_in_steps(POLL, what, 2 * SOON, || client.is_finished().then_some(()));
        client.join().expect(what);
    }
}

fn partitions(topic: &'static str) -> impl Iterator<Item = Partition> {
    (0..PARTITIONS).map(move |number| (topic, number))
}

fn all_partitions() -> impl Iterator<Item = Partition> {
    TOPICS.into_iter().flat_map(partitions)
}

fn encode(record: Record) -> String {
    format!("{}:{}", record.writer, record.number)
}

fn decode(message: &impl Message) -> Record {
    let value = String::from_utf8_lossy(message.payload().unwrap_or_default());
    let decoded = value.split_once(':').and_then(|(writer, number)| {
        let topic = TOPICS.into_iter().find(|it| *it == message.topic())?;
        let mut writers = PLAIN_WRITERS
            .into_iter()
            .chain(COORDINATED)
            .chain([LAST_WRITER]);
        Some(Record {
            partition: (topic, message.partition()),
            writer: writers.find(|it| *it == writer)?,
            number: number.parse().ok()?,
        })
    });
    decoded.unwrap_or_else(|| panic!("no writer sends {value:?}"))
}
