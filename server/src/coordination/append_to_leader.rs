//! Appends a batch of the broker itself to a partition of any topic, on this node or by a Produce request to its leader.

use std::rc::Rc;
use std::time::Instant;

use broker::outbound::connection::error_of;
use broker::partition::Acks;
use broker::peers::{PeerError, Peers};
use broker::shard::Shard;
use broker::shard_requests::append_records::{AppendParams, AppendShardRequest, PartitionToAppend};
use bytes::Bytes;
use engine::append::AppendOrigin;
use node::TopicIdPartition;
use protocol::api::ApiKey;
use protocol::error::ErrorCode;
use protocol::ids::{BrokerId, Offset};
use protocol::messages::produce::{
    PartitionProduceData, ProduceRequest, ProduceResponse, TopicProduceData,
};
use protocol::wire::{Records, WireEncoder};

/// One attempt to append with acks=all.
pub struct Append<'a> {
    pub leader: BrokerId,
    pub topic: &'a str,
    pub key: TopicIdPartition,
    pub batch: Bytes,
    /// For the replicas.
    pub deadline: Instant,
}

impl Append<'_> {
    /// Returns the leader's response: the offset of the committed batch, or an error. Another broker checks the ACLs of this one.
    pub async fn send(
        self,
        shard: &Rc<Shard>,
        peers: Peers,
    ) -> Result<Result<Offset, ErrorCode>, PeerError> {
        let (error, base) = match self.leader == shard.node.broker_id {
            true => self.append_here(shard).await,
            false => self.produce(shard, peers).await?,
        };
        Ok((error == ErrorCode::None).then_some(base).ok_or(error))
    }

    async fn append_here(self, shard: &Rc<Shard>) -> (ErrorCode, Offset) {
        let request = AppendShardRequest {
            params: AppendParams {
                acks: Acks::All,
                deadline: self.deadline,
                stall_max: None,
            },
            partitions: vec![PartitionToAppend {
                key: self.key,
                batches: self.batch,
                origin: AppendOrigin::Client,
            }],
        };
        let outcome = &shard.send_request(shard.owner(&self.key), request).await[0];
        (outcome.error, outcome.base_offset)
    }

    async fn produce(
        self,
        shard: &Rc<Shard>,
        peers: Peers,
    ) -> Result<(ErrorCode, Offset), PeerError> {
        let (topic, batch) = (self.topic.to_owned(), self.batch);
        let encode = move |encoder: &mut WireEncoder, version| {
            let data = PartitionProduceData {
                index: self.key.partition.0,
                records: Some(Records::Bytes(batch[..].into())),
            };
            let timeout = self.deadline.saturating_duration_since(ring::timer::now());
            let request = ProduceRequest {
                transactional_id: None,
                acks: -1,
                timeout_ms: timeout.as_millis() as i32,
                topic_data: vec![TopicProduceData {
                    name: topic.into(),
                    partition_data: vec![data],
                    ..Default::default()
                }],
            };
            request.encode(encoder, version)
        };
        let response = peers
            .send_request(shard, self.leader, (ApiKey::Produce, 3..=9), encode)
            .await?;
        let response = response.decode(ProduceResponse::decode)?;
        let outcome = response
            .responses
            .first()
            .and_then(|it| it.partition_responses.first());
        Ok(
            outcome.map_or((ErrorCode::UnknownServerError, Offset(-1)), |it| {
                (error_of(it.error_code), Offset(it.base_offset))
            }),
        )
    }
}
