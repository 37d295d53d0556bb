//! Clients that work all the time: idempotent producers with acks=all, a consumer group that commits, and
//! transactional copiers; with `CHIPLOG_STREAMS=1` also Kafka Streams. At the end all records are read and checked.

mod copier;
mod group;
mod producer;
mod word_count;

use std::collections::BTreeSet;
use std::sync::mpsc::{Sender, channel};
use std::sync::{Arc, OnceLock};
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant};

use chiplog_tests::state::SOON;
use rdkafka::config::ClientConfig;
use rdkafka::consumer::{BaseConsumer, Consumer};
use rdkafka::error::KafkaError;
use rdkafka::message::Message;
use rdkafka::{Offset, TopicPartitionList};

use self::copier::Copier;
use self::word_count::WordCount;
use super::brokers::Cluster;
use super::contents::{Contents, assert_complete, assert_copied};
use super::observed::{Figures, Observed, Work};

/// The topic that producers write to.
pub const NUMBERED: &str = "numbered";
/// The topic with the copies.
const COPIED: &str = "copied";
/// The transactional ids of the copiers, which are also the names of their groups. Each one is in another
/// partition of the internal topics, and each broker leads one of those.
const COPIERS: &[&str] = &["a", "b", "c"];
/// The partitions of each topic. Each broker leads one.
const PARTITIONS: i32 = 3;
const PRODUCERS: usize = 2;
const MEMBERS: usize = 2;

/// The end of each partition of [`NUMBERED`], which is known once the producers have finished.
type Ends = OnceLock<Vec<usize>>;

/// The running clients.
pub struct Load {
    bootstrap: String,
    observed: Arc<Observed>,
    ends: Arc<Ends>,
    producers: Vec<(Sender<()>, JoinHandle<()>)>,
    members: Vec<JoinHandle<()>>,
    copier: Copier,
    word_count: Option<WordCount>,
}

impl Load {
    /// Creates the topics and starts the clients.
    pub fn start(cluster: &Cluster) -> Load {
        cluster.create_topic(NUMBERED, PARTITIONS);
        cluster.create_topic(COPIED, PARTITIONS);
        cluster.wait_until_in_sync();
        let bootstrap = cluster.bootstrap();
        let observed = Arc::new(Observed::default());
        let ends = Arc::new(Ends::new());
        let producers = (0..PRODUCERS).map(|number| {
            let (stop, stopped) = channel();
            let (bootstrap, observed) = (bootstrap.clone(), Arc::clone(&observed));
            let run = move || producer::run(number, &bootstrap, &stopped, &observed);
            (stop, thread::spawn(run))
        });
        let producers = producers.collect();
        let progress = Arc::new(group::Progress::default());
        let mut members = Vec::new();
        for _ in 0..MEMBERS {
            let (bootstrap, observed) = (bootstrap.clone(), Arc::clone(&observed));
            let (progress, ends) = (Arc::clone(&progress), Arc::clone(&ends));
            let run = move || group::run_member(&bootstrap, &progress, &ends, &observed);
            members.push(thread::spawn(run));
        }
        let load = Load {
            copier: Copier::start(&bootstrap, &observed),
            word_count: std::env::var_os("CHIPLOG_STREAMS")
                .map(|_| WordCount::start(cluster, &observed)),
            bootstrap,
            observed,
            ends,
            producers,
            members,
        };
        // On a busy machine Java compiles and starts the copiers slowly.
        load.wait_for_progress(3 * SOON);
        load
    }

    fn wait_for_progress(&self, deadline: Duration) {
        let producing = (0..index(PARTITIONS)).map(Work::Produce);
        let copying = (0..COPIERS.len()).map(Work::Copy);
        let counting = self.word_count.as_ref().map(|_| Work::Count);
        let works = producing
            .chain([Work::Commit])
            .chain(copying)
            .chain(counting);
        self.observed.wait_for_progress(works, deadline);
    }

    /// Measures gaps and errors from the begin of a fault until all clients succeed again after it.
    pub fn measure(&self, fault: impl FnOnce()) -> Figures {
        self.wait_for_progress(SOON);
        let begin = Instant::now();
        fault();
        self.wait_for_progress(SOON);
        self.observed.figures(begin, Instant::now())
    }

    /// Stops the producers, waits until the readers have reached the end, and checks all records.
    pub fn finish(self) {
        if let Some(word_count) = self.word_count {
            word_count.finish();
        }
        for (stop, producer) in self.producers {
            drop(stop);
            producer.join().expect("the producer has no fatal error");
        }
        let acknowledged = self.observed.acknowledged();
        let mut lengths = vec![0; index(PARTITIONS)];
        for record in &acknowledged {
            let length = &mut lengths[record.partition];
            *length = record.offset.map_or(0, |offset| offset + 1).max(*length);
        }
        let numbered = read(&self.bootstrap, NUMBERED, &lengths);
        assert_complete(&numbered, &acknowledged);
        let ends: Vec<_> = numbered.iter().map(Vec::len).collect();
        self.ends.set(ends.clone()).expect("set once");
        for member in self.members {
            member
                .join()
                .expect("the group reads and commits all records");
        }
        let lengths: Vec<_> = ends.iter().map(|end| COPIERS.len() * end).collect();
        let copied = read(&self.bootstrap, COPIED, &lengths);
        drop(self.copier);
        for id in COPIERS {
            assert_copied(id, &numbered, &copied);
        }
    }
}

/// The settings of all clients.
fn client(bootstrap: &str) -> ClientConfig {
    let mut config = ClientConfig::new();
    config
        .set("bootstrap.servers", bootstrap)
        .set("socket.timeout.ms", "10000")
        .set("reconnect.backoff.max.ms", "500");
    config
}

/// Reads the committed records of a topic up to the ends of its partitions, which have at least these lengths.
fn read(bootstrap: &str, topic: &str, lengths: &[usize]) -> Contents {
    let consumer = reader(bootstrap, topic);
    let mut contents = vec![Vec::new(); lengths.len()];
    let mut ended = BTreeSet::new();
    while ended.len() < lengths.len() {
        match consumer.poll(SOON).expect("a record or an end") {
            Ok(message) => {
                let partition = index(message.partition());
                contents[partition].push(text(&message));
                ended.remove(&partition);
            }
            Err(KafkaError::PartitionEOF(partition)) => {
                let partition = index(partition);
                if contents[partition].len() >= lengths[partition] {
                    ended.insert(partition);
                }
            }
            Err(error) => panic!("{topic}: {error}"),
        }
    }
    contents
}

/// A consumer of all committed records of a topic.
fn reader(bootstrap: &str, topic: &str) -> BaseConsumer {
    let consumer: BaseConsumer = client(bootstrap)
        .set("group.id", "unused")
        .set("enable.auto.commit", "false")
        .set("enable.partition.eof", "true")
        .set("isolation.level", "read_committed")
        .create()
        .expect("valid settings");
    let mut assignment = TopicPartitionList::new();
    for partition in 0..PARTITIONS {
        let added = assignment.add_partition_offset(topic, partition, Offset::Beginning);
        added.expect("a valid offset");
    }
    consumer.assign(&assignment).expect("a valid assignment");
    consumer
}

/// A partition or an offset as an index of [`Contents`].
fn index(number: impl TryInto<usize>) -> usize {
    number
        .try_into()
        .ok()
        .expect("a number from the broker is not negative")
}

/// The name of an error's code.
fn code(error: &KafkaError) -> String {
    let code = error.rdkafka_error_code();
    code.map_or_else(|| error.to_string(), |code| format!("{code:?}"))
}

fn text(message: &impl Message) -> String {
    let value = message.payload().expect("all records have values");
    String::from_utf8(value.to_vec()).expect("values are text")
}
