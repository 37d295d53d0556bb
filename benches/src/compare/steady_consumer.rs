//! A librdkafka consumer that reads the new records of the steady producer.

use std::thread;
use std::time::Duration;

use generator::{BenchError, Result};
use rdkafka::consumer::{BaseConsumer, Consumer};
use rdkafka::error::KafkaError;
use rdkafka::{ClientConfig, Message, Offset, TopicPartitionList};

use crate::steady_producer::{PARTITIONS, TOPIC};

const POLL_TIMEOUT: Duration = Duration::from_millis(100);

/// Reads the partitions that are `wanted` until `work` returns. Fails unless each of them had records, without a gap.
pub fn beside<T: Send>(
    config: &ClientConfig,
    wanted: fn(i32) -> bool,
    work: impl FnOnce() -> Result<T> + Send,
) -> Result<T> {
    let partitions = Vec::from_iter((0..PARTITIONS as i32).filter(|it| wanted(*it)));
    let consumer = assigned(config, &partitions).map_err(of_consumer)?;
    let mut next_offsets = [None; PARTITIONS];
    let result = thread::scope(|scope| {
        let working = scope.spawn(work);
        while !working.is_finished() {
            let polled = consumer.poll(POLL_TIMEOUT).transpose();
            if let Some(record) = polled.map_err(of_consumer)? {
                let next = &mut next_offsets[record.partition() as usize];
                if next
                    .replace(record.offset() + 1)
                    .is_some_and(|it| it != record.offset())
                {
                    return Err(of_consumer("it has skipped or repeated records"));
                }
            }
        }
        working.join().expect("it does not panic")
    })?;
    match partitions
        .iter()
        .find(|it| next_offsets[**it as usize].is_none())
    {
        Some(partition) => Err(of_consumer(format!("partition {partition} had no records"))),
        None => Ok(result),
    }
}

fn assigned(config: &ClientConfig, partitions: &[i32]) -> Result<BaseConsumer, KafkaError> {
    let consumer: BaseConsumer = config.clone().set("group.id", TOPIC).create()?;
    let mut list = TopicPartitionList::new();
    for partition in partitions {
        list.add_partition_offset(TOPIC, *partition, Offset::End)?;
    }
    consumer.assign(&list)?;
    Ok(consumer)
}

fn of_consumer(cause: impl std::fmt::Display) -> BenchError {
    BenchError::Unusable(format!("the consumer: {cause}"))
}
