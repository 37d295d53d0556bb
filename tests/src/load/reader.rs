//! A `read_committed` consumer of all partitions.

use std::collections::BTreeSet;
use std::time::Instant;

use rdkafka::consumer::{BaseConsumer, Consumer};
use rdkafka::message::Message;
use rdkafka::{Offset, TopicPartitionList};

use super::history::ConsumedRecord;
use super::progress::ClientActivity;
use super::{CALL_TIMEOUT, LAST_WRITER, LoadContext, TOPICS, all_partitions, decode, partitions};
use crate::state::SOON;

/// A consumer of all partitions of these topics, from offset 0. It reports their ends as errors if `reports_ends`.
pub fn consumer(
    context: &LoadContext,
    topics: &[&'static str],
    reports_ends: bool,
) -> BaseConsumer {
    let consumer: BaseConsumer = context
        .settings()
        .set("group.id", "unused")
        .set("enable.auto.commit", "false")
        .set("enable.partition.eof", reports_ends.to_string())
        .set("isolation.level", "read_committed")
        .set("check.crcs", "true")
        // A position that no longer exists then appears in the history as a read that went back.
        .set("auto.offset.reset", "earliest")
        .create()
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
    let mut unfinished: BTreeSet<_> = all_partitions().collect();
    let (mut last_read, mut last_error) = (Some(Instant::now()), None);
    while !unfinished.is_empty() {
        if last_read.take_if(|it| it.elapsed() > SOON).is_some() {
            let position = consumer.position();
            println!("a consumer waits for {unfinished:?} at {position:?}, after {last_error:?}");
        }
        match consumer.poll(CALL_TIMEOUT) {
            Some(Ok(message)) => {
                let (record, offset) = (decode(&message), message.offset());
                last_read = Some(Instant::now());
                observe(ConsumedRecord { record, offset });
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
