//! Consumers that read from the replica in their rack (KIP-392), with a broker in rack `a` and chiplog in rack `b`.
//! Shows: either one sends consumers to the other as its follower, which returns committed records only; without
//! a replica in their rack they read from the leader, also when their follower is gone. The first broker is Kafka in a full check.

use std::sync::atomic::{AtomicI32, Ordering};

use chiplog_tests::cluster::{Cluster, ClusterOptions, POLL};
use chiplog_tests::state::{SOON, reach};
use rdkafka::config::ClientConfig;
use rdkafka::consumer::{BaseConsumer, Consumer, ConsumerContext};
use rdkafka::producer::{BaseProducer, BaseRecord, Producer};
use rdkafka::{ClientContext, Message, Offset, Statistics, TopicPartitionList};

use super::replication::create;
use super::{CHIPLOG, KAFKA, in_pair, kafka_in_full_check, pair};

fn start() -> Cluster {
    let selector = "org.apache.kafka.common.replica.RackAwareReplicaSelector";
    Cluster::start(ClusterOptions {
        adapt: &|id, setup| {
            in_pair(id, setup)
                .set("broker.rack", if id == KAFKA { "a" } else { "b" })
                .set("replica.selector.class", selector)
                .set("transaction.state.log.num.partitions", "1")
        },
        ..pair(kafka_in_full_check())
    })
}

/// The settings of a client that knows both brokers.
fn client(cluster: &Cluster) -> ClientConfig {
    let mut config = ClientConfig::new();
    config.set("bootstrap.servers", cluster.bootstrap());
    config
}

/// The broker that a consumer reads from.
#[derive(Default)]
struct Source(AtomicI32);

impl ClientContext for Source {
    fn stats(&self, statistics: Statistics) {
        let topic = statistics.topics.values().next();
        let partition = topic.and_then(|topic| topic.partitions.get(&0));
        let broker = partition.map_or(-1, |partition| partition.broker);
        self.0.store(broker, Ordering::Relaxed);
    }
}

impl ConsumerContext for Source {}

struct Reader {
    consumer: BaseConsumer<Source>,
    name: String,
    values: Vec<String>,
}

impl Reader {
    /// Begins to read the only partition of `topic`, in this rack.
    fn start(cluster: &Cluster, topic: &str, rack: &str) -> Reader {
        let mut config = client(cluster);
        config
            .set("group.id", "unused")
            .set("client.rack", rack)
            .set("isolation.level", "read_committed")
            .set("statistics.interval.ms", "100");
        let consumer: BaseConsumer<_> = config
            .create_with_context(Source::default())
            .expect("valid settings");
        let mut partitions = TopicPartitionList::new();
        let added = partitions.add_partition_offset(topic, 0, Offset::Beginning);
        added.expect("a valid offset");
        consumer.assign(&partitions).expect("valid partitions");
        Reader {
            consumer,
            name: format!("the consumer of {topic} in rack {rack}"),
            values: Vec::new(),
        }
    }

    /// Reads until `last`, from this broker.
    fn reach(&mut self, last: &str, broker: i32) {
        let name = format!("{} reads {last} from {broker}", self.name);
        reach(&name, SOON, || {
            if let Some(Ok(message)) = self.consumer.poll(POLL) {
                let value = message.payload().unwrap_or_default();
                self.values.push(String::from_utf8_lossy(value).into());
            }
            let has_last = self.values.last().is_some_and(|value| value == last);
            let source = self.consumer.context().0.load(Ordering::Relaxed);
            (has_last && source == broker).then_some(())
        });
    }
}

fn send(producer: &BaseProducer, topic: &str, value: &str) {
    let record: BaseRecord<'_, [u8], str> = BaseRecord::to(topic).partition(0).payload(value);
    producer.send(record).expect("the queue is not full");
    producer.flush(SOON).expect("it is delivered");
}

#[test]
fn consumers_read_from_the_replica_in_their_rack() {
    let mut cluster = start();
    let topics = [("of-kafka", "1:2", KAFKA), ("of-chiplog", "2:1", CHIPLOG)];
    for (topic, replicas, leader) in topics {
        create(&cluster[KAFKA], topic, replicas);
        cluster.wait_for_isr(&[KAFKA], topic, leader, &[KAFKA, CHIPLOG]);
    }
    let mut config = client(&cluster);
    let plain: BaseProducer = config.create().expect("valid settings");
    let transactional: BaseProducer = config
        .set("transactional.id", "t")
        .create()
        .expect("valid settings");
    let initialised = transactional.init_transactions(SOON);
    initialised.expect("it is initialised");
    let transact = |value: &str| {
        transactional.begin_transaction().expect("none is open");
        for (topic, ..) in topics {
            send(&transactional, topic, value);
        }
    };
    transact("aborted");
    let aborted = transactional.abort_transaction(SOON);
    aborted.expect("it is aborted");
    transact("first");
    let committed = transactional.commit_transaction(SOON);
    committed.expect("it is committed");

    // The topic, the rack of the consumer, and the broker that it reads from.
    let cases = [
        ("of-kafka", "b", CHIPLOG),
        ("of-chiplog", "a", KAFKA),
        ("of-chiplog", "c", CHIPLOG),
    ];
    let mut readers = cases.map(|(topic, rack, _)| Reader::start(&cluster, topic, rack));
    for value in ["first", "second"] {
        if value == "second" {
            for (topic, ..) in topics {
                send(&plain, topic, value);
            }
        }
        for (reader, (_, _, broker)) in readers.iter_mut().zip(cases) {
            reader.reach(value, broker);
        }
    }

    let [reader, ..] = &mut readers;
    cluster[CHIPLOG].stop();
    send(&plain, "of-kafka", "without chiplog");
    reader.reach("without chiplog", KAFKA);
    cluster[CHIPLOG].start_again();
    cluster.wait_for_isr(&[KAFKA], "of-kafka", KAFKA, &[KAFKA, CHIPLOG]);
    send(&plain, "of-kafka", "with chiplog");
    reader.reach("with chiplog", CHIPLOG);
    let expected = ["first", "second", "without chiplog", "with chiplog"];
    assert_eq!(reader.values, expected);
}
