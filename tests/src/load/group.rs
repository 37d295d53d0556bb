//! A member of a consumer group, which reads the topic without transactions and commits its positions.

use std::time::{Duration, Instant};

use rdkafka::consumer::{BaseConsumer, CommitMode, Consumer};
use rdkafka::error::KafkaError;
use rdkafka::message::Message;
use rdkafka::{Offset, TopicPartitionList};

use super::history::MemberEvent;
use super::progress::ClientActivity;
use super::{LoadContext, PLAIN};

/// The time in which a member reads records before it commits.
const BETWEEN_COMMITS: Duration = Duration::from_millis(100);

/// Reads and commits until the group has reached the ends.
pub fn run_member(context: &LoadContext, group: &'static str, protocol: &str) {
    let consumer: BaseConsumer = context
        .settings()
        .set("group.id", group)
        .set("group.protocol", protocol)
        .set("enable.auto.commit", "false")
        .set("auto.offset.reset", "earliest")
        .create()
        .expect("valid settings");
    consumer.subscribe(&[PLAIN]).expect("a valid topic");
    let between_commits = BETWEEN_COMMITS * context.pace.slowdown();
    let mut is_committed = true;
    let note = |event| {
        context
            .history()
            .members
            .entry(group)
            .or_default()
            .push(event)
    };
    while !has_reached_the_ends(context, group) {
        let begin = Instant::now();
        while let Some(rest) = between_commits.checked_sub(begin.elapsed()) {
            match consumer.poll(rest) {
                None => break,
                Some(Ok(message)) => {
                    note(MemberEvent::Read(message.partition(), message.offset()));
                    is_committed = false;
                }
                Some(Err(error)) => context.count_error("consume", &error),
            }
        }
        if !is_committed {
            match commit(&consumer) {
                Ok(offsets) => {
                    for element in offsets.elements() {
                        let offset = element.offset().to_raw().expect("an offset");
                        note(MemberEvent::Committed(element.partition(), offset));
                    }
                    context.progress.succeed(ClientActivity::Commit(group));
                    is_committed = true;
                }
                Err(error) => context.count_error("commit", &error),
            }
        }
    }
}

fn has_reached_the_ends(context: &LoadContext, group: &str) -> bool {
    context.ends.get().is_some_and(|ends| {
        let mut commits = ends
            .iter()
            .map(|(partition, end)| MemberEvent::Committed(*partition, *end));
        commits.all(|commit| context.history().members[group].contains(&commit))
    })
}

/// Commits the positions in all assigned partitions.
fn commit(consumer: &BaseConsumer) -> Result<TopicPartitionList, KafkaError> {
    let mut offsets = TopicPartitionList::new();
    for element in consumer.position()?.elements() {
        if let position @ Offset::Offset(_) = element.offset() {
            offsets.add_partition_offset(PLAIN, element.partition(), position)?;
        }
    }
    consumer.commit(&offsets, CommitMode::Sync)?;
    Ok(offsets)
}
