//! Encodes Fetch requests.

use protocol::messages::fetch::{FetchPartition, FetchRequest, FetchTopic, ForgottenTopic};
use protocol::wire::EncodedFrame;

use crate::Result;
use crate::admin_client::BenchTopicWithLeaders;
use crate::frames::VersionedApi;

/// The properties of requests.
pub struct BenchFetchSettings {
    pub topic: BenchTopicWithLeaders,
    pub api: VersionedApi,
    /// The maximum size of a response.
    pub max_bytes: i32,
    /// The maximum size of a partition in a response.
    pub partition_max_bytes: i32,
    /// How long the broker may wait for `min_bytes`, in milliseconds.
    pub max_wait_ms: i32,
    pub min_bytes: i32,
    pub is_read_committed: bool,
}

/// What the next request says about its session. With the epoch 0 it must contain all partitions.
#[derive(Clone, Copy, Default)]
pub struct BenchFetchSessionPosition {
    /// 0 while the broker has no session.
    pub id: i32,
    pub epoch: i32,
}

impl BenchFetchSessionPosition {
    pub const WITHOUT_SESSION: Self = Self { id: 0, epoch: -1 };

    /// Follows a response with this session id.
    pub fn advance(&mut self, id: i32) {
        self.id = id;
        self.epoch = match id {
            0 => 0,
            _ => self.epoch.checked_add(1).unwrap_or(1),
        };
    }
}

/// Encodes a request that names partitions with their offsets, and removes others from the session.
pub fn encode(
    wire: &BenchFetchSettings,
    session: BenchFetchSessionPosition,
    named: impl Iterator<Item = (usize, i64)>,
    forgotten: Vec<i32>,
    correlation: i32,
) -> Result<EncodedFrame> {
    let partitions = named.map(|(partition, fetch_offset)| FetchPartition {
        partition: partition as i32,
        fetch_offset,
        partition_max_bytes: wire.partition_max_bytes,
        ..FetchPartition::default()
    });
    let name = || wire.topic.name.as_str().into();
    let fetched = FetchTopic {
        topic: name(),
        topic_id: wire.topic.id,
        partitions: partitions.collect(),
    };
    let forgotten_topic = ForgottenTopic {
        topic: name(),
        topic_id: wire.topic.id,
        partitions: forgotten,
    };
    let mut request = FetchRequest {
        max_wait_ms: wire.max_wait_ms,
        min_bytes: wire.min_bytes,
        max_bytes: wire.max_bytes,
        isolation_level: wire.is_read_committed.into(),
        session_id: session.id,
        session_epoch: session.epoch,
        topics: vec![fetched],
        forgotten_topics_data: vec![forgotten_topic],
        ..FetchRequest::default()
    };
    request.topics.retain(|it| !it.partitions.is_empty());
    request
        .forgotten_topics_data
        .retain(|it| !it.partitions.is_empty());
    let api = wire.api;
    api.write_request(correlation, |out| request.encode(out, api.version))
}
