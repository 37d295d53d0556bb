//! Reads the partitions of the metadata topic that another broker leads: as a consumer, with the listener and the login between brokers.

use std::collections::HashMap;
use std::rc::Rc;
use std::time::Instant;

use broker::outbound::connection::error_of;
use broker::peers::Peers;
use broker::shard::Shard;
use node::TopicIdPartition;
use node::state::remote_logs::Cursor;
use protocol::api::ApiKey;
use protocol::error::ErrorCode;
use protocol::ids::{BrokerId, LeaderEpoch, Offset};
use protocol::messages::fetch::{
    FetchPartition, FetchRequest, FetchResponse, FetchTopic, PartitionData,
};
use protocol::messages::list_offsets::{
    ListOffsetsPartition, ListOffsetsRequest, ListOffsetsResponse, ListOffsetsTopic,
};
use protocol::topic_name::REMOTE_LOG_METADATA;
use protocol::wire::{Records, WireEncoder};

use super::{CHUNK_BYTES, INTERVAL, on_batches, on_error, on_log_start, on_truncation};
use crate::coordination::internal_topic;
use crate::tiered::{Error, remote, succeeded};

const LATEST: i64 = -1;
const EARLIEST: i64 = -2;
const WAIT_MS_MAX: i32 = 500;
const RESPONSE_BYTES_MAX: i32 = 4 << 20;

struct Source {
    key: TopicIdPartition,
    leader_epoch: LeaderEpoch,
}

struct Reader<'a> {
    shard: &'a Rc<Shard>,
    leader: BrokerId,
    /// A partition with an error would end each fetch at once.
    paused_until: HashMap<TopicIdPartition, Instant>,
}

/// Returns when there is nothing to read from this broker, or it does not respond.
pub async fn follow(shard: &Rc<Shard>, leader: BrokerId) {
    let mut reader = Reader {
        shard,
        leader,
        paused_until: HashMap::new(),
    };
    loop {
        let mut sources = reader.sources();
        if sources.is_empty() || shard.is_stopping() {
            return;
        }
        let read = async {
            for (key, start) in reader.list_offsets(&mut sources, EARLIEST).await? {
                on_log_start(shard, key, start);
            }
            // A leader refuses this while its high watermark may be too low.
            reader.list_offsets(&mut sources, LATEST).await?;
            reader.fetch(&sources).await
        };
        if let Err(error) = read.await {
            return reader
                .sources()
                .iter()
                .for_each(|it| on_error(shard, it.key, &error));
        }
    }
}

impl Reader<'_> {
    /// Asks for the partitions that are not loaded, and removes those with an error from `sources`.
    async fn list_offsets(
        &mut self,
        sources: &mut Vec<Source>,
        timestamp: i64,
    ) -> Result<Vec<(TopicIdPartition, Offset)>, Error> {
        let new = sources
            .iter()
            .filter(|it| !remote(self.shard).is_loaded(it.key));
        let query = |it: &Source| ListOffsetsPartition {
            partition_index: it.key.partition.0,
            current_leader_epoch: it.leader_epoch.0,
            timestamp,
            ..Default::default()
        };
        let partitions: Vec<_> = new.map(query).collect();
        if partitions.is_empty() {
            return Ok(Vec::new());
        }
        let topics = vec![ListOffsetsTopic {
            name: REMOTE_LOG_METADATA.into(),
            partitions,
        }];
        let request = ListOffsetsRequest {
            replica_id: -1,
            topics,
            ..Default::default()
        };
        let encode = move |encoder: &mut WireEncoder, version| request.encode(encoder, version);
        let response = Peers::Tiered
            .send_request(
                self.shard,
                self.leader,
                (ApiKey::ListOffsets, 5..=7),
                encode,
            )
            .await?;
        let topics = response.decode(ListOffsetsResponse::decode)?.topics;
        let (topic_id, mut offsets) = (sources[0].key.topic_id, Vec::new());
        for found in topics.iter().flat_map(|it| &it.partitions) {
            let key = TopicIdPartition::new(topic_id, found.partition_index.into());
            match succeeded(error_of(found.error_code)) {
                Ok(()) => offsets.push((key, Offset(found.offset))),
                Err(error) => {
                    self.pause(key, &error);
                    sources.retain(|it| it.key != key);
                }
            }
        }
        Ok(offsets)
    }

    async fn fetch(&mut self, sources: &[Source]) -> Result<(), Error> {
        let with_cursor = sources
            .iter()
            .filter_map(|it| Some((it, remote(self.shard).cursor(it.key)?)));
        let sources: Vec<_> = with_cursor.collect();
        let Some((first, _)) = sources.first() else {
            ring::timer::sleep(INTERVAL).await;
            return Ok(());
        };
        let partitions = sources.iter().map(|(source, from)| FetchPartition {
            partition: source.key.partition.0,
            current_leader_epoch: source.leader_epoch.0,
            fetch_offset: from.next.0,
            last_fetched_epoch: from.last_epoch.0,
            partition_max_bytes: CHUNK_BYTES as i32,
            ..Default::default()
        });
        let topic = FetchTopic {
            topic_id: first.key.topic_id,
            partitions: partitions.collect(),
            ..Default::default()
        };
        let request = FetchRequest {
            max_wait_ms: WAIT_MS_MAX,
            min_bytes: 1,
            max_bytes: RESPONSE_BYTES_MAX,
            topics: vec![topic],
            ..Default::default()
        };
        let encode = move |encoder: &mut WireEncoder, version| request.encode(encoder, version);
        let response = Peers::Tiered
            .send_request(self.shard, self.leader, (ApiKey::Fetch, 13..=13), encode)
            .await?;
        let response = response.decode(FetchResponse::decode)?;
        succeeded(error_of(response.error_code))?;
        for data in response.responses.iter().flat_map(|it| &it.partitions) {
            if let Some((source, from)) = sources
                .iter()
                .find(|it| it.0.key.partition.0 == data.partition_index)
                && let Err(error) = self.apply(source.key, *from, data)
            {
                self.pause(source.key, &error);
            }
            ring::yield_to_end_of_turn().await;
        }
        Ok(())
    }

    fn pause(&mut self, source: TopicIdPartition, error: &Error) {
        on_error(self.shard, source, error);
        self.paused_until
            .insert(source, ring::timer::now() + INTERVAL);
    }

    fn apply(
        &self,
        source: TopicIdPartition,
        from: Cursor,
        data: &PartitionData<'_>,
    ) -> Result<(), Error> {
        let error = error_of(data.error_code);
        if error == ErrorCode::OffsetOutOfRange || data.diverging_epoch.end_offset >= 0 {
            on_truncation(self.shard, source, from);
            return succeeded(ErrorCode::OffsetOutOfRange);
        }
        succeeded(error)?;
        let bytes: &[u8] = match &data.records {
            Some(Records::Bytes(bytes)) => bytes,
            _ => &[],
        };
        on_batches(self.shard, source, from, bytes, Offset(data.high_watermark))
    }

    fn sources(&self) -> Vec<Source> {
        let (image, now) = (self.shard.image(), ring::timer::now());
        let all = internal_topic::partitions(self.shard, REMOTE_LOG_METADATA).into_iter();
        let led = |key: TopicIdPartition| {
            let state = key
                .state_in(&image)
                .filter(|it| it.leader == Some(self.leader))?;
            Some(Source {
                key,
                leader_epoch: state.leader_epoch,
            })
        };
        all.filter(|key| self.paused_until.get(key).is_none_or(|until| *until <= now))
            .filter_map(led)
            .collect()
    }
}
