//! Reads and writes `__remote_log_metadata` as a client.

use std::collections::{BTreeMap, VecDeque};

use client::{
    ClientIsolationLevel, ClientResult, ClientTopicPartition, OffsetSpec, ToolClientError,
    ToolClusterClient, note,
};
use protocol::batch::{BatchBuilder, BatchOptions, NewRecord};
use protocol::error::ErrorCode;
use protocol::ids::{PartitionIndex, TimestampMs, Uuid};
use protocol::messages::fetch::{FetchPartition, FetchRequest, FetchTopic, PartitionData};
use protocol::messages::produce::{PartitionProduceData, ProduceRequest, TopicProduceData};
use protocol::topic_name::REMOTE_LOG_METADATA;
use protocol::wire::Records;
use tiering::{Event, EventError, Index, metadata_partition};

use crate::clock;
use crate::connection_options::controller_timeout_ms;
use crate::console_consumer::records::RecordReader;
use crate::tool_error::{ToolError, ToolResult};

const FETCH_BYTES_MAX: i32 = 1 << 20;
const BATCH_EVENTS_MAX: usize = 128;

/// The result of the records that were read so far.
#[derive(Default)]
pub struct MetadataTopic {
    partitions: Vec<ClientTopicPartition>,
    positions: BTreeMap<ClientTopicPartition, i64>,
    /// Why partitions could not be read to their ends.
    failures: BTreeMap<i32, String>,
    /// By topic id and partition.
    pub indexes: BTreeMap<(Uuid, i32), Index>,
}

impl MetadataTopic {
    /// Reads each partition that is available to its present end. A cluster that has never tiered has none.
    pub fn read(&mut self, client: &mut ToolClusterClient) -> ToolResult {
        if self.partitions.is_empty() {
            self.partitions = match client.topic(REMOTE_LOG_METADATA) {
                Err(error) if error.code() == Some(ErrorCode::UnknownTopicOrPartition) => {
                    return Ok(());
                }
                topic => topic?.all_partitions().collect(),
            };
            self.positions = self.offsets(client, OffsetSpec::Earliest)?;
        }
        for (at, end) in self.offsets(client, OffsetSpec::Latest)? {
            if let Err(error) = self.read_to(client, &at, end) {
                self.failures.insert(at.partition, format!("{at}: {error}"));
            }
        }
        Ok(())
    }

    /// Why the segments of a partition are not known.
    pub fn failure_of(&self, (id, partition): (Uuid, i32)) -> Option<&String> {
        let count = self.partitions.len().max(1);
        self.failures
            .get(&metadata_partition(id, PartitionIndex(partition), count).0)
    }

    fn offsets(
        &mut self,
        client: &mut ToolClusterClient,
        spec: OffsetSpec,
    ) -> ClientResult<BTreeMap<ClientTopicPartition, i64>> {
        let all = self.partitions.iter();
        let sound = all.filter(|at| !self.failures.contains_key(&at.partition));
        let wanted = sound.map(|at| (at.clone(), spec)).collect();
        let mut found = BTreeMap::new();
        for (at, offset) in client.list_offsets(&wanted, ClientIsolationLevel::ReadUncommitted)? {
            match offset {
                Ok(offset) => found.extend([(at, offset)]),
                Err(error) => self
                    .failures
                    .extend([(at.partition, format!("{at}: {error}"))]),
            }
        }
        Ok(found)
    }

    /// Skips what brokers skip. Fails at a record of a newer release, whose segment would look like an orphan.
    fn read_to(
        &mut self,
        client: &mut ToolClusterClient,
        at: &ClientTopicPartition,
        end: i64,
    ) -> ToolResult {
        let position = self.positions.entry(at.clone()).or_default();
        while *position < end {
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
                let (offset, value) = (record.offset, record.value.filter(|it| !it.is_empty()));
                match value.map(|it| Event::decode(&it)) {
                    None => {}
                    Some(Ok(event)) => {
                        let of = event.partition();
                        let index = self.indexes.entry((of.topic_id, of.index.0));
                        index.or_default().apply(&event);
                    }
                    Some(Err(error @ EventError::Unknown(..))) => {
                        return Err(ToolError::message(format!(
                            "cannot read record {offset}: {error}"
                        )));
                    }
                    Some(Err(error)) => {
                        note!("WARN Skipping record {offset} of {at}, as brokers do: {error}");
                    }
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
