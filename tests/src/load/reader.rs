//! A `read_committed` consumer of all partitions.

use std::collections::BTreeMap;
use std::sync::Mutex;
use std::time::Instant;

use rdkafka::consumer::{BaseConsumer, Consumer, ConsumerContext};
use rdkafka::message::Message;
use rdkafka::{ClientContext, Offset, Statistics, TopicPartitionList};

use super::history::{ConsumedRecord, Partition};
use super::progress::ClientActivity;
use super::{CALL_TIMEOUT, LAST_WRITER, LoadContext, TOPICS, all_partitions, decode, partitions};
use crate::state::SOON;

/// The last statistics of a consumer, which show why it gets no records.
#[derive(Default)]
pub struct LastStatistics(Mutex<Statistics>);

impl LastStatistics {
    /// The state of a partition, and of the broker that it is fetched from.
    fn describe(&self, (topic, number): Partition) -> String {
        let all = self.0.lock().expect("lock poisoned");
        let partition = all
            .topics
            .get(topic)
            .and_then(|it| it.partitions.get(&number));
        let id = partition.map(|it| it.broker);
        let broker = all.brokers.values().find(|it| Some(it.nodeid) == id);
        format!("{partition:?} from {broker:?}")
    }
}

impl ClientContext for LastStatistics {
    fn stats(&self, statistics: Statistics) {
        *self.0.lock().expect("lock poisoned") = statistics;
    }
}

impl ConsumerContext for LastStatistics {}

/// A consumer of all partitions of these topics, from offset 0. It reports their ends as errors if `reports_ends`.
pub fn consumer(
    context: &LoadContext,
    topics: &[&'static str],
    reports_ends: bool,
) -> BaseConsumer<LastStatistics> {
    let consumer: BaseConsumer<_> = context
        .settings()
        .set("group.id", "unused")
        .set("enable.auto.commit", "false")
        .set("enable.partition.eof", reports_ends.to_string())
        .set("isolation.level", "read_committed")
        .set("check.crcs", "true")
        // A position that no longer exists then appears in the history as a read that went back.
        .set("auto.offset.reset", "earliest")
        .set("statistics.interval.ms", "10000")
        .create_with_context(LastStatistics::default())
        .expect("valid settings");
    let mut assignment = TopicPartitionList::new();
    for (topic, number) in topics.iter().copied().flat_map(partitions) {
        let added = assignment.add_partition_offset(topic, number, Offset::Offset(0));
        added.expect("a valid offset");
    }
    consumer.assign(&assignment).expect("a valid assignment");
    consumer
}

/// Passes all records to `observe`, from offset 0 to the last record of each partition.
pub fn run(context: &LoadContext, observe: impl Fn(ConsumedRecord)) {
    let consumer = consumer(context, &TOPICS, false);
    // With the time of the last record or report.
    let mut unfinished: BTreeMap<_, _> = all_partitions().map(|it| (it, Instant::now())).collect();
    let mut last_error = None;
    while !unfinished.is_empty() {
        for (partition, since) in unfinished.iter_mut().filter(|(_, it)| it.elapsed() > SOON) {
            *since = Instant::now();
            let state = consumer.context().describe(*partition);
            println!("a consumer waits for {partition:?}, after {last_error:?}: {state}");
        }
        match consumer.poll(CALL_TIMEOUT) {
            Some(Ok(message)) => {
                let (record, offset) = (decode(&message), message.offset());
                unfinished
                    .entry(record.partition)
                    .and_modify(|it| *it = Instant::now());
                let read = ConsumedRecord { record, offset };
                observe(read);
                context
                    .history()
                    .timeline
                    .reads
                    .push((read, Instant::now()));
                context
                    .progress
                    .succeed(ClientActivity::Read(record.partition));
                if record.writer == LAST_WRITER {
                    unfinished.remove(&record.partition);
                }
            }
            Some(Err(error)) => {
                context.count_error("consume", &error);
                last_error = Some(error);
            }
            None => {}
        }
    }
}
