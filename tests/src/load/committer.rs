//! The only client of a group, which commits rising offsets.
//!
//! It fetches the committed offset before each commit, because that would hide the loss of the previous one.

use std::time::{Duration, Instant};

use rdkafka::consumer::{BaseConsumer, CommitMode, Consumer};
use rdkafka::error::KafkaResult;
use rdkafka::{Offset, TopicPartitionList};

use super::history::GroupEvent;
use super::progress::ClientActivity;
use super::{CALL_TIMEOUT, LoadContext, PLAIN};

const BETWEEN_COMMITS: Duration = Duration::from_millis(200);

/// Fetches and commits until the load is stopped.
pub fn run(group: &'static str, context: &LoadContext) {
    let consumer: BaseConsumer = context
        .settings()
        .set("group.id", group)
        .set("enable.auto.commit", "false")
        .create()
        .expect("valid settings");
    let mut call = Instant::now();
    let mut record = |event| {
        let (mut history, end) = (context.history(), Instant::now());
        history.groups.entry(group).or_default().push(event);
        history.timeline.groups.push((group, event, [call, end]));
        call = Instant::now();
    };
    for offset in (1..).take_while(|_| context.goes_on_after(BETWEEN_COMMITS)) {
        match fetch(&consumer) {
            Ok(found) => record(GroupEvent::Fetched(found)),
            Err(error) => {
                context.count_error("fetch offsets", &error);
                continue;
            }
        }
        match consumer.commit(&position(Offset::Offset(offset)), CommitMode::Sync) {
            Ok(()) => {
                record(GroupEvent::Committed(offset));
                context.progress.succeed(ClientActivity::Commit(group));
            }
            Err(error) => {
                record(GroupEvent::CommitUnknown(offset));
                context.count_error("commit", &error);
            }
        }
    }
}

fn fetch(consumer: &BaseConsumer) -> KafkaResult<Option<i64>> {
    let response = consumer.committed_offsets(position(Offset::Invalid), CALL_TIMEOUT)?;
    let partition = &response.elements()[0];
    partition.error()?;
    Ok(partition.offset().to_raw().filter(|offset| *offset >= 0))
}

fn position(offset: Offset) -> TopicPartitionList {
    let mut list = TopicPartitionList::new();
    list.add_partition_offset(PLAIN, 0, offset)
        .expect("a valid offset");
    list
}
