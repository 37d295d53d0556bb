//! Sends requests to share coordinators on other brokers. Such a request has partitions of one group.

use std::sync::Arc;

use broker::peers::Peers;
use broker::shard::Shard;
use coordinator::share::state::Request;
use coordinator::share::wire::Codec;
use protocol::api::ApiKey;
use protocol::ids::{BrokerId, PartitionIndex, Uuid};

use super::Outcome;
use crate::coordination::ShardCoordinators;
use crate::coordination::peer_queue::{self, Element, Queues, Results};

impl Element for Request {
    /// The group.
    type Queue = Arc<str>;
    type Key = (Uuid, PartitionIndex);
    type Result = Outcome;

    const COUNT_MAX: usize = 1_000;

    fn queues(coordinators: &ShardCoordinators) -> &Queues<Self> {
        &coordinators.share_requests
    }

    fn queue(&self) -> (ApiKey, Arc<str>) {
        (Codec::of(&self.operation).api, self.key.group.clone())
    }

    fn key(&self) -> Self::Key {
        (self.key.topic, self.key.partition)
    }

    fn partitions(&self) -> usize {
        1
    }

    async fn send(shard: &Shard, broker: BrokerId, requests: Vec<Self>) -> Option<Results<Self>> {
        let codec = Codec::of(&requests.first()?.operation);
        let api = (codec.api, 0..=codec.api.spec().version_max);
        let encode = |encoder: &mut _, version| (codec.encode_request)(&requests, encoder, version);
        let received = Peers::send_for_coordinator(shard, broker, api, encode).await;
        let decoded = received.ok()?.decode(codec.decode_response);
        let outcomes = peer_queue::valid(broker, codec.api, decoded)?;
        let with_key = |(topic, partition, outcome)| ((topic, partition), outcome);
        Some(outcomes.into_iter().map(with_key).collect())
    }
}
