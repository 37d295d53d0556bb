//! Clients that work all the time while a test disturbs a cluster.
//!
//! Idempotent and transactional writers, consumers, and groups that commit offsets each run in a thread with
//! librdkafka; [`LoadOptions`] adds others. They record a `history`, which `checker` examines at the end. `progress`
//! shows that none of them is stuck.

mod checker;
mod committer;
mod copier;
mod group;
mod history;
mod progress;
mod reader;
mod timeline;
mod word_count;
mod writer;

use std::collections::BTreeMap;
use std::sync::{Arc, Condvar, Mutex, MutexGuard, OnceLock};
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant};

use rdkafka::config::ClientConfig;
use rdkafka::error::{KafkaError, RDKafkaErrorCode};
use rdkafka::message::Message;

use self::copier::{COPIERS, Copier};
use self::history::{History, Partition, Record};
use self::progress::ClientActivity;
use self::word_count::WordCount;
use crate::batch::FetchedBatch;
use crate::cluster::{BrokerKind, Cluster, POLL, stored_batches};
use crate::node::KafkaRelease;
use crate::state::{SOON, reach_in_steps};

pub use progress::{IntervalStatistics, LoadProgress};
pub use word_count::APPLICATION;

/// The topic without transactions, which is read up to its high watermarks.
pub const PLAIN: &str = "plain";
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
/// The consumer group with two members.
const GROUP: &str = "readers";
/// The same with `group.protocol=consumer`.
const NEW_GROUP: &str = "new-readers";

/// The timeout of a call that waits for brokers.
const CALL_TIMEOUT: Duration = Duration::from_secs(10);

/// The replicas that must have a record without a transaction before it is acknowledged.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Acks {
    /// All that are in sync.
    All,
    /// This loses records, and so tests the faults and the checker together.
    Leader,
}

/// The clients of a load beyond those that always run.
#[derive(Clone, Copy, Debug)]
pub struct LoadOptions {
    /// Of the writers without transactions.
    pub acks: Acks,
    /// Whether clients leave a broker that does not respond after three seconds instead of ten.
    pub short_timeouts: bool,
    /// Whether librdkafka refreshes its metadata each second, and so forgets a broker while it restarts. In ZooKeeper
    /// mode Kafka's names no broker at first, after which librdkafka may never connect again (its issue 5301).
    /// If it does connect, it takes its topics for deleted, and learns of new leaders only by this refresh.
    pub frequent_metadata: bool,
    /// Whether a group of two members reads and commits the records of [`PLAIN`].
    pub consumer_group: bool,
    /// The release of the Java clients that copy these records in transactions, if any do.
    pub copiers: Option<KafkaRelease>,
    /// Whether Kafka Streams counts words.
    pub streams: bool,
}

/// How often the clients write and commit.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LoadPace {
    /// Often enough to measure how long they wait.
    Full,
    /// A third as often, which saves processor time while a test waits for brokers.
    Reduced,
}

impl LoadPace {
    /// The pace of a test that every check runs.
    pub fn of_this_check() -> LoadPace {
        match crate::is_full_check() {
            true => LoadPace::Full,
            false => LoadPace::Reduced,
        }
    }

    /// How many times longer the clients pause than at the full pace.
    pub fn slowdown(self) -> u32 {
        match self {
            LoadPace::Full => 1,
            LoadPace::Reduced => 3,
        }
    }
}

/// The running clients.
pub struct Load {
    context: Arc<LoadContext>,
    writers: Vec<JoinHandle<()>>,
    readers: Vec<JoinHandle<()>>,
    members: Vec<JoinHandle<()>>,
    copier: Option<Copier>,
    word_count: Option<WordCount>,
}

/// What the clients share.
struct LoadContext {
    began: Instant,
    bootstrap: String,
    options: LoadOptions,
    pace: LoadPace,
    history: Mutex<History>,
    progress: LoadProgress,
    is_stopped: Mutex<bool>,
    stop: Condvar,
    /// The end offsets of [`PLAIN`], once they are final.
    ends: OnceLock<BTreeMap<i32, i64>>,
}

impl Load {
    /// Creates the topics, starts the clients, and waits until each has succeeded. The cluster has three brokers.
    pub fn start(cluster: &Cluster, options: LoadOptions) -> Load {
        Load::start_with(cluster, options, LoadPace::Full, &[])
    }

    /// Like [`Load::start`], with a pace, and with properties of the copiers' clients that replace their own. Those that begin
    /// with `java.` are for their JVM.
    pub fn start_with(
        cluster: &Cluster,
        options: LoadOptions,
        pace: LoadPace,
        settings: &[(String, String)],
    ) -> Load {
        for topic in TOPICS {
            cluster.create_topic(topic, PARTITIONS);
        }
        cluster.wait_until_settled();
        let work = partitions(PLAIN)
            .map(ClientActivity::Produce)
            .chain(COORDINATED.map(ClientActivity::Transact))
            .chain(COORDINATED.map(ClientActivity::Commit))
            .chain(all_partitions().map(ClientActivity::Read))
            .chain(
                COPIERS
                    .map(ClientActivity::Copy)
                    .into_iter()
                    .filter(|_| options.copiers.is_some()),
            )
            .chain(options.streams.then_some(ClientActivity::Count));
        let context = Arc::new(LoadContext {
            began: Instant::now(),
            bootstrap: cluster.bootstrap(),
            options,
            pace,
            history: Mutex::default(),
            progress: LoadProgress::new(work),
            is_stopped: Mutex::new(false),
            stop: Condvar::new(),
            ends: OnceLock::new(),
        });
        let mut load = Load {
            writers: Vec::new(),
            readers: Vec::new(),
            members: Vec::new(),
            copier: options
                .copiers
                .map(|release| Copier::start(cluster, &context, release, settings)),
            word_count: options
                .streams
                .then(|| WordCount::start(cluster, &context, KafkaRelease::V3_9)),
            context: Arc::clone(&context),
        };
        for name in PLAIN_WRITERS {
            load.writers
                .push(context.spawn(move |it| writer::write_plain(name, it)));
        }
        for name in COORDINATED {
            load.writers
                .push(context.spawn(move |it| writer::write_transactions(name, it)));
            load.writers
                .push(context.spawn(move |it| committer::run(name, it)));
        }
        for name in READERS {
            load.readers.push(context.spawn(move |it| {
                reader::run(it, |read| {
                    it.history().reads.entry(name).or_default().push(read)
                });
            }));
        }
        if options.consumer_group {
            load.add_group(GROUP, "classic");
        }
        // On a busy machine Java compiles and starts the copiers slowly.
        load.progress().wait_for_all(3 * SOON);
        cluster.wait_until_settled();
        load
    }

    /// Adds a group with the protocol of KIP-848, and waits until it commits.
    pub fn add_group_of_kafka_4(&mut self) {
        self.add_group(NEW_GROUP, "consumer");
        self.progress().wait_for_all(2 * SOON);
    }

    /// Adds Kafka Streams with the protocol of KIP-1071, and waits until it counts.
    pub fn add_streams_group(&mut self, cluster: &Cluster) {
        assert!(self.word_count.is_none(), "a load has one word count");
        self.progress().expect(ClientActivity::Count);
        self.word_count = Some(WordCount::start(cluster, &self.context, KafkaRelease::V4_4));
        self.progress().wait_for_all(3 * SOON);
    }

    /// Lets the run pass although producers were told since `begin` that their topic does not exist.
    pub fn accept_unknown_topics_since(&self, begin: Instant) {
        self.context.history().fatal_errors.retain(|(time, error)| {
            *time < begin || error.rdkafka_error_code() != Some(RDKafkaErrorCode::UnknownTopic)
        });
    }

    /// Measures gaps and errors from the beginning of a fault until all clients succeed again after it.
    pub fn measure(&self, fault: impl FnOnce()) -> IntervalStatistics {
        self.progress().wait_for_all(2 * SOON);
        let begin = Instant::now();
        fault();
        self.progress().wait_for_all(2 * SOON);
        self.progress().figures_since(begin)
    }

    /// Ends the clients, and checks that their history has no anomaly and that all replicas are equal.
    pub fn finish(&mut self, cluster: &Cluster) {
        self.read_to_the_end();
        cluster.wait_until_settled();
        let id = cluster.controller();
        let log = |topic: &str, number: i32| {
            stored_batches(&cluster.log(id, &format!("{topic}-{number}")))
        };
        let mut history = self.context.history().clone();
        for partition @ (topic, number) in all_partitions() {
            for batch in FetchedBatch::all(&log(topic, number).concat()) {
                for offset in batch.base_offset()..=batch.last_offset() {
                    let place = (partition, offset);
                    history.leader_epochs.insert(place, batch.leader_epoch());
                    if topic == PLAIN {
                        history
                            .producer_epochs
                            .insert(place, batch.producer_epoch());
                    }
                }
            }
        }
        println!("{}", history.summary());
        for &(time, id, writer) in &history.sequence_errors {
            let kind = cluster.kind_at(id, time);
            println!("OUT_OF_ORDER_SEQUENCE_NUMBER for {writer} from broker {id}, {kind:?}");
            *history.is_kafka_at_fault.entry(writer).or_insert(true) &= kind != BrokerKind::Chiplog;
        }
        checker::assert_no_anomaly(&history);
        assert!(
            history.fatal_errors.is_empty(),
            "{:?}",
            history.fatal_errors
        );
        cluster.assert_replicas_are_equal();
        for topic in [
            PLAIN,
            TRANSACTIONAL,
            "__consumer_offsets",
            "__transaction_state",
        ] {
            assert!(
                (0..PARTITIONS).all(|it| !log(topic, it).is_empty()),
                "{topic} has records"
            );
        }
    }

    /// The observations so far, one in each line.
    pub fn history(&self) -> String {
        self.context.history().to_string()
    }

    /// The operations with their times, once all records were read to the end.
    pub fn timeline(&self) -> Option<String> {
        self.context.ends.get()?;
        Some(timeline::lines(&self.context.history(), self.context.began))
    }

    /// The successes of the clients.
    pub fn progress(&self) -> &LoadProgress {
        &self.context.progress
    }

    fn add_group(&mut self, name: &'static str, protocol: &'static str) {
        self.progress().expect(ClientActivity::Commit(name));
        let member = move |context: &Arc<LoadContext>| group::run_member(context, name, protocol);
        self.members
            .extend([member; 2].map(|it| self.context.spawn(it)));
    }

    /// Stops the writers, and lets all consumers and a new one read to the end.
    fn read_to_the_end(&mut self) {
        let context = &self.context;
        context.stop_writers();
        join("the writers end", &mut self.writers);
        if let Some(word_count) = self.word_count.take() {
            word_count.finish();
        }
        writer::write_last_records(context);
        let last = context.spawn(|it| reader::run(it, |read| it.history().final_reads.push(read)));
        self.readers.push(last);
        join("the consumers reach the last records", &mut self.readers);
        let ends = context.ends.get_or_init(|| context.history().plain_ends());
        join("the group reads and commits all records", &mut self.members);
        if let Some(_running) = self.copier.take() {
            copier::read_copies(context, ends);
        }
    }
}

impl Drop for Load {
    fn drop(&mut self) {
        self.context.stop_writers();
    }
}

impl LoadContext {
    fn spawn(self: &Arc<Self>, client: impl FnOnce(&Arc<Self>) + Send + 'static) -> JoinHandle<()> {
        let context = Arc::clone(self);
        thread::spawn(move || client(&context))
    }

    fn history(&self) -> MutexGuard<'_, History> {
        self.history.lock().expect("lock poisoned")
    }

    fn stop_writers(&self) {
        *self.is_stopped.lock().expect("lock poisoned") = true;
        self.stop.notify_all();
    }

    /// Paces a writer. Returns false once the writers are stopped.
    fn goes_on_after(&self, pause: Duration) -> bool {
        let pause = pause * self.pace.slowdown();
        let is_stopped = self.is_stopped.lock().expect("lock poisoned");
        let waited = self.stop.wait_timeout_while(is_stopped, pause, |it| !*it);
        !*waited.expect("lock poisoned").0
    }

    fn count_error(&self, operation: &str, error: &KafkaError) {
        let code = error.rdkafka_error_code();
        let name = code.map_or_else(|| error.to_string(), |code| format!("{code:?}"));
        self.progress.fail(operation, &name);
    }

    /// The settings of all clients.
    fn settings(&self) -> ClientConfig {
        let mut settings = ClientConfig::new();
        settings
            .set("bootstrap.servers", &self.bootstrap)
            .set("socket.timeout.ms", "10000")
            .set("reconnect.backoff.max.ms", "500");
        if self.options.short_timeouts {
            settings
                .set("socket.timeout.ms", "3000")
                .set("socket.connection.setup.timeout.ms", "3000")
                .set("topic.metadata.refresh.interval.ms", "2000")
                .set("metadata.max.age.ms", "900000");
        }
        if self.options.frequent_metadata {
            settings
                .set("topic.metadata.refresh.interval.ms", "1000")
                .set("metadata.max.age.ms", "900000");
        }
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
    let topic = TOPICS.into_iter().find(|it| *it == message.topic());
    let topic = topic.expect("a topic of the writers");
    decode_value(&text(message), (topic, message.partition()))
}

fn decode_value(value: &str, partition: Partition) -> Record {
    let decoded = value.split_once(':').and_then(|(writer, number)| {
        let mut writers = PLAIN_WRITERS
            .into_iter()
            .chain(COORDINATED)
            .chain([LAST_WRITER]);
        Some(Record {
            partition,
            writer: writers.find(|it| *it == writer)?,
            number: number.parse().ok()?,
        })
    });
    decoded.unwrap_or_else(|| panic!("no writer sends {value:?}"))
}

fn text(message: &impl Message) -> String {
    String::from_utf8_lossy(message.payload().unwrap_or_default()).into_owned()
}
