//! Java's clients wait for the throttle time by themselves; librdkafka is limited because it is held. Both deliver
//! all records.

use std::time::{Duration, Instant};

use chiplog_tests::java::{self, Tool};
use chiplog_tests::node::Node;
use chiplog_tests::raw::end_offset;
use chiplog_tests::state::{SOON, reach};
use rdkafka::config::ClientConfig;
use rdkafka::consumer::{BaseConsumer, Consumer};
use rdkafka::message::Message;
use rdkafka::producer::{BaseProducer, BaseRecord, Producer};
use rdkafka::{Offset, TopicPartitionList};

use super::requests::{ANONYMOUS, set_quota};
use super::{assert_rate, sharded};

const RATE: f64 = 1e5;
const RECORDS: usize = 50;
const RECORD_BYTES: usize = 10_000;
/// The burst of one second, the last request, and in Kafka the window that is not complete.
const FREE_S: f64 = 2.5;

fn start() -> Node {
    let node = Node::start_with(sharded().set("quota.window.num", "2"));
    node.create_topic("t", 1);
    for key in ["producer_byte_rate", "consumer_byte_rate"] {
        set_quota(&mut node.connect(), &[ANONYMOUS], key, Some(RATE));
    }
    node
}

#[test]
fn librdkafka_keeps_to_its_quotas() {
    let node = start();
    let mut config = ClientConfig::new();
    config.set("bootstrap.servers", node.bootstrap());
    let producer = config.clone().set("batch.size", "25000").create();
    let producer: BaseProducer = producer.expect("valid settings");
    let (value, began) = (vec![7_u8; RECORD_BYTES], Instant::now());
    for _ in 0..RECORDS {
        let record = BaseRecord::<(), [u8]>::to("t").payload(&value);
        assert!(producer.send(record).is_ok());
    }
    producer.flush(SOON).expect("all records are sent");
    assert_rate(RECORDS * RECORD_BYTES, began, RATE, FREE_S);
    assert_eq!(end_offset(&mut node.connect(), "t"), RECORDS as i64);

    config
        .set("group.id", "g")
        .set("enable.auto.commit", "false");
    let consumer = config.set("max.partition.fetch.bytes", "45000").create();
    let consumer: BaseConsumer = consumer.expect("valid settings");
    let mut partitions = TopicPartitionList::new();
    let added = partitions.add_partition_offset("t", 0, Offset::Offset(0));
    added.expect("the offset is valid");
    let began = Instant::now();
    consumer.assign(&partitions).expect("it is assigned");
    for offset in 0..RECORDS as i64 {
        let message = reach("a record", SOON, || {
            consumer.poll(Duration::from_millis(100))
        });
        assert_eq!(message.expect("no error").offset(), offset);
    }
    assert_rate(RECORDS * RECORD_BYTES, began, RATE, FREE_S);
}

#[test]
fn javas_clients_keep_to_their_quotas() {
    let node = start();
    let run = |tool, arguments: String| {
        let began = Instant::now();
        let output = java::run(tool, &arguments.split(' ').collect::<Vec<_>>()).succeeded();
        assert_rate(RECORDS * RECORD_BYTES, began, RATE, FREE_S);
        output
    };
    let servers = node.bootstrap();
    let produced = run(
        Tool::ProducerPerfTest,
        format!(
            "--topic t --num-records {RECORDS} --record-size {RECORD_BYTES} --throughput -1 \
             --producer-props bootstrap.servers={servers}"
        ),
    );
    assert!(
        produced.contains(&format!("{RECORDS} records sent")),
        "{produced}"
    );
    assert_eq!(end_offset(&mut node.connect(), "t"), RECORDS as i64);
    let consumed = run(
        Tool::ConsoleConsumer,
        format!(
            "--bootstrap-server {servers} --topic t --partition 0 --offset earliest \
             --max-messages {RECORDS} --consumer-property max.partition.fetch.bytes=45000"
        ),
    );
    assert_eq!(consumed.lines().count(), RECORDS);
}
