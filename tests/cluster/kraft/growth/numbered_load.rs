//! An idempotent producer and a consumer that work while a cluster changes its size. `chiplog_tests::load` needs three
//! brokers from start to end. The consumer expects the numbers of each partition once and in order.

use std::sync::Arc;
use std::sync::atomic::Ordering::SeqCst;
use std::sync::atomic::{AtomicBool, AtomicU64};
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant};

use chiplog_tests::cluster::POLL;
use chiplog_tests::state::{SOON, reach_in_steps};
use rdkafka::config::ClientConfig;
use rdkafka::consumer::{BaseConsumer, Consumer};
use rdkafka::producer::{BaseProducer, BaseRecord, Producer};
use rdkafka::{Message, Offset, TopicPartitionList};

pub const TOPIC: &str = "numbers";
pub const PARTITIONS: i32 = 3;
/// The time between two numbers.
const PACE: Duration = Duration::from_millis(10);

/// The running clients.
pub struct NumberedLoad {
    bootstrap: String,
    counts: Arc<NumberedLoadCounts>,
    clients: Option<JoinHandle<()>>,
}

/// How many numbers were sent to, and read from, every partition.
#[derive(Default)]
struct NumberedLoadCounts {
    sent: AtomicU64,
    read: AtomicU64,
    is_stopped: AtomicBool,
}

struct NumberReader {
    consumer: BaseConsumer,
    next: [u64; PARTITIONS as usize],
}

impl NumberedLoad {
    /// Starts the clients. The topic exists, and is empty.
    pub fn start(bootstrap: &str) -> NumberedLoad {
        let counts = Arc::new(NumberedLoadCounts::default());
        let (servers, shared) = (bootstrap.to_owned(), Arc::clone(&counts));
        NumberedLoad {
            bootstrap: bootstrap.to_owned(),
            counts,
            clients: Some(thread::spawn(move || write_and_read(&servers, &shared))),
        }
    }

    /// Waits until numbers that are sent from now on have been read.
    pub fn wait_for_progress(&self, when: &str) {
        let goal = self.counts.sent.load(SeqCst) + 20;
        reach_in_steps(POLL, &format!("clients work {when}"), 2 * SOON, || {
            let clients = self.clients.as_ref().expect("they run");
            assert!(!clients.is_finished(), "the clients have failed {when}");
            (self.counts.read.load(SeqCst) >= goal).then_some(())
        });
    }

    /// Ends the clients, and checks that a new consumer finds all numbers and nothing else.
    pub fn finish(mut self) {
        self.counts.is_stopped.store(true, SeqCst);
        let clients = self.clients.take().expect("they run");
        clients.join().expect("the clients succeed");
        let sent = self.counts.sent.load(SeqCst);
        let mut reader = NumberReader::new(&self.bootstrap);
        reach_in_steps(POLL, "all numbers are read again", SOON, || {
            (reader.read_for(PACE) == sent).then_some(())
        });
        for partition in 0..PARTITIONS {
            let offsets = reader.consumer.fetch_watermarks(TOPIC, partition, SOON);
            assert_eq!(offsets, Ok((0, sent as i64)));
        }
        println!("{sent} numbers in each partition");
    }
}

impl Drop for NumberedLoad {
    fn drop(&mut self) {
        self.counts.is_stopped.store(true, SeqCst);
    }
}

fn write_and_read(bootstrap: &str, counts: &NumberedLoadCounts) {
    let mut idempotent = settings(bootstrap);
    idempotent
        .set("enable.idempotence", "true")
        .set("message.timeout.ms", "0");
    let producer: BaseProducer = idempotent.create().unwrap();
    let mut reader = NumberReader::new(bootstrap);
    while !counts.is_stopped.load(SeqCst) {
        let number = counts.sent.fetch_add(1, SeqCst).to_string();
        for partition in 0..PARTITIONS {
            let record = BaseRecord::<(), _>::to(TOPIC).partition(partition);
            producer.send(record.payload(&number)).unwrap();
        }
        producer.poll(Duration::ZERO);
        counts.read.store(reader.read_for(PACE), SeqCst);
    }
    producer.flush(SOON).unwrap();
}

impl NumberReader {
    fn new(bootstrap: &str) -> NumberReader {
        let mut settings = settings(bootstrap);
        settings
            .set("group.id", "numbers")
            .set("enable.auto.commit", "false");
        let consumer: BaseConsumer = settings.create().unwrap();
        let mut all = TopicPartitionList::new();
        all.add_partition_range(TOPIC, 0, PARTITIONS - 1);
        all.set_all_offsets(Offset::Beginning).unwrap();
        consumer.assign(&all).unwrap();
        let next = [0; PARTITIONS as usize];
        NumberReader { consumer, next }
    }

    /// Returns how many numbers it has read from every partition so far. Errors are those of nodes that are down.
    fn read_for(&mut self, time: Duration) -> u64 {
        let end = Instant::now() + time;
        while let Some(left) = end.checked_duration_since(Instant::now()) {
            if let Some(Ok(record)) = self.consumer.poll(left) {
                let next = &mut self.next[record.partition() as usize];
                let found = (record.offset(), record.payload_view::<str>());
                assert_eq!(found, (*next as i64, Some(Ok(&*next.to_string()))));
                *next += 1;
            }
        }
        self.next.into_iter().min().expect("there are partitions")
    }
}

/// A librdkafka client that knows only the first node does not return to its bootstrap servers when that one is lost. So
/// these clients learn of new nodes at once, not after five minutes.
pub fn settings(bootstrap: &str) -> ClientConfig {
    let mut settings = ClientConfig::new();
    settings
        .set("bootstrap.servers", bootstrap)
        .set("topic.metadata.refresh.interval.ms", "100")
        .set("metadata.max.age.ms", "900000")
        .set("reconnect.backoff.max.ms", "500");
    settings
}
