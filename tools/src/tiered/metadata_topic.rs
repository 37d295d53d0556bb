//! Reads and writes `__remote_log_metadata` as a client.

use std::collections::{BTreeMap, VecDeque};

use client::{ClientResult, ClientTopicPartition, ToolClientError, ToolClusterClient};
use protocol::batch::{BatchBuilder, BatchOptions, NewRecord};
use protocol::error::ErrorCode;
use protocol::ids::{TimestampMs, Uuid};
use protocol::messages::fetch::{FetchPartition, FetchRequest, FetchTopic, PartitionData};
use protocol::messages::produce::{PartitionProduceData, ProduceRequest, TopicProduceData};
use protocol::topic_name::REMOTE_LOG_METADATA;
use protocol::wire::Records;
use tiering::{Event, Index, metadata_partition};

use crate::clock;
use crate::connection_options::controller_timeout_ms;
use crate::console_consumer::records::RecordReader;
use crate::tool_error::{ToolError, ToolResult};

const FETCH_BYTES_MAX: i32 = 1 << 20;
const BATCH_EVENTS_MAX: usize = 128;

/// The result of the records that were read so far.
pub struct MetadataTopic {
    positions: BTreeMap<ClientTopicPartition, i64>,
    /// By topic id and partition.
    pub indexes: BTreeMap<(Uuid, i32), Index>,
}

impl MetadataTopic {
    pub fn new(starts: BTreeMap<ClientTopicPartition, i64>) -> MetadataTopic {
        MetadataTopic {
            positions: starts,
            indexes: BTreeMap::new(),
        }
    }

    /// Fails at a record that it cannot decode, whose segment would look like an orphan.
    pub fn read_to(
        &mut self,
        client: &mut ToolClusterClient,
        ends: &BTreeMap<ClientTopicPartition, i64>,
    ) -> ToolResult {
        for (at, end) in ends {
            let position = self.positions.entry(at.clone()).or_default();
            while *position < *end {
                let (data, mut records) = (
                    client.retry(|it| fetch(it, at, *position))?,
                    VecDeque::new(),
                );
                RecordReader {
                    at,
                    position,
                    ready: &mut records,
                }
                .read(data.records.as_ref(), Vec::new())?;
                for record in records {
                    let Some(value) = record.value.filter(|it| !it.is_empty()) else {
                        continue;
                    };
                    let invalid = |error| {
                        ToolError::message(format!(
                            "Cannot read record {} of {at}: {error}",
                            record.offset
                        ))
                    };
                    let event = Event::decode(&value).map_err(invalid)?;
                    let of = event.partition();
                    self.indexes
                        .entry((of.topic_id, of.index.0))
                        .or_default()
                        .apply(&event);
                }
            }
        }
        Ok(())
    }
}

fn fetch(
    client: &mut ToolClusterClient,
    at: &ClientTopicPartition,
    offset: i64,
) -> ClientResult<PartitionData<'static>> {
    let leader = client
        .topic(&at.topic)?
        .partition(at.partition)
        .and_then(|it| it.leader);
    let partition = FetchPartition {
        partition: at.partition,
        fetch_offset: offset,
        partition_max_bytes: FETCH_BYTES_MAX,
        ..Default::default()
    };
    let topic = FetchTopic {
        topic: at.topic.as_str().into(),
        partitions: vec![partition],
        ..Default::default()
    };
    let request = FetchRequest {
        topics: vec![topic],
        ..Default::default()
    };
    let mut response = client.send_to_broker(leader.ok_or_else(unavailable)?, &request)?;
    ToolClientError::check(response.error_code, None)?;
    let data = response
        .responses
        .pop()
        .and_then(|mut it| it.partitions.pop())
        .ok_or_else(unavailable)?;
    ToolClientError::check(data.error_code, None)?;
    match data.high_watermark > offset {
        true => Ok(data),
        false => Err(unavailable()),
    }
}

/// Appends the events of one partition. Brokers ignore those that a retry repeats.
pub fn write(client: &mut ToolClusterClient, events: &[Event]) -> ClientResult {
    events
        .chunks(BATCH_EVENTS_MAX)
        .try_for_each(|events| client.retry(|it| produce(it, events)))
}

fn produce(client: &mut ToolClusterClient, events: &[Event]) -> ClientResult {
    let (mut batch, timestamp) = (
        BatchBuilder::new(BatchOptions::default()),
        TimestampMs(clock::now_millis()),
    );
    for event in events {
        batch.append(&NewRecord {
            timestamp,
            value: Some(&event.encode()),
            ..Default::default()
        });
    }
    let (topic, of, batch) = (
        client.topic(REMOTE_LOG_METADATA)?,
        events[0].partition(),
        batch.finish(),
    );
    let index = metadata_partition(of.topic_id, of.index, topic.partitions.len().max(1)).0;
    let leader = topic
        .partition(index)
        .and_then(|it| it.leader)
        .ok_or_else(unavailable)?;
    let partition_data = vec![PartitionProduceData {
        index,
        records: Some(Records::Bytes(batch.into())),
    }];
    let topic_data = vec![TopicProduceData {
        name: REMOTE_LOG_METADATA.into(),
        partition_data,
        ..Default::default()
    }];
    let request = ProduceRequest {
        transactional_id: None,
        acks: -1,
        timeout_ms: controller_timeout_ms(client),
        topic_data,
    };
    let topic = client.send_to_broker(leader, &request)?.responses.pop();
    let result = topic
        .and_then(|mut it| it.partition_responses.pop())
        .ok_or_else(unavailable)?;
    ToolClientError::check(result.error_code, result.error_message)
}

fn unavailable() -> ToolClientError {
    ToolClientError::of(ErrorCode::LeaderNotAvailable)
}
