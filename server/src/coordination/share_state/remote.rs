//! Sends requests to share coordinators on other brokers. Such a request has partitions of one group.

use std::sync::Arc;

use broker::peers::Peers;
use broker::shard::Shard;
use coordinator::share::state::Request;
use coordinator::share::wire::Codec;
use logging::rate_limit::LineLimit;
use protocol::api::ApiKey;
use protocol::ids::{BrokerId, PartitionIndex, Uuid};

use super::Outcome;
use crate::coordination::ShardCoordinators;
use crate::coordination::peer_queue::{Element, Queues, Results};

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
        let outcomes = received.ok()?.decode(codec.decode_response).inspect_err(|error| {
            static LINES: LineLimit = LineLimit::few();
            if let Some(more) = LINES.due(broker) {
                tracing::warn!(%broker, %error, "a share coordinator's response is invalid; retrying{more}");
            }
        });
        let with_key = |(topic, partition, outcome)| ((topic, partition), outcome);
        Some(outcomes.ok()?.into_iter().map(with_key).collect())
    }
}
