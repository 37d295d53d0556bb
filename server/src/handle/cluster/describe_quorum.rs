//! DescribeQuorum: returns the state of the metadata quorum, whose only voter is this node
//! (KIP-595, 642, 853).

use std::borrow::Cow;
use std::rc::Rc;

use broker::request::{ApiRequest, RequestOutcome};
use broker::shard::messaging::{Responder, ShardRequest};
use broker::shard::{METADATA_SHARD, Shard};
use cluster::metadata::change::MetadataChangeQueue;
use controller::image::RegisteredBroker;
use node::clock;
use protocol::error::ErrorCode;
use protocol::ids::{LeaderEpoch, Offset};
use protocol::messages::describe_quorum::{
    DescribeQuorumRequest, DescribeQuorumResponse, Listener, Node, ReplicaState,
    RequestPartitionData, ResponsePartitionData, ResponseTopicData,
};
use protocol::topic_name;

/// The first version with the addresses of the voters (KIP-853).
pub const NODES_SINCE: i16 = 2;

/// Requests the leader epoch and the end offset of the metadata log.
struct MetadataLogEndShardRequest;

impl ShardRequest for MetadataLogEndShardRequest {
    type Response = Option<(LeaderEpoch, Offset)>;

    fn serve(self, shard: &Rc<Shard>, done: Responder<Self::Response>) {
        let changes = MetadataChangeQueue::of(shard);
        done.put(changes.and_then(|changes| changes.quorum_end()));
    }
}

pub async fn handle(shard: Rc<Shard>, request: ApiRequest) -> RequestOutcome {
    let body = request.body(DescribeQuorumRequest::decode)?;
    if let Some(response) = response_for_other_partitions(&body) {
        return request.respond(&response, DescribeQuorumResponse::encode);
    }
    let end = shard
        .send_request(METADATA_SHARD, MetadataLogEndShardRequest)
        .await;
    let image = shard.image();
    let me = image.broker(shard.node.broker_id);
    let me = me.filter(|_| request.version() >= NODES_SINCE);
    let response = DescribeQuorumResponse {
        topics: vec![ResponseTopicData {
            topic_name: Cow::Borrowed(topic_name::CLUSTER_METADATA),
            partitions: vec![partition(&shard, end, request.version())],
        }],
        nodes: me.map(|broker| node(broker)).into_iter().collect(),
        ..Default::default()
    };
    request.respond(&response, DescribeQuorumResponse::encode)
}

/// `None` if the request names the metadata log alone.
pub fn response_for_other_partitions<'a>(
    body: &DescribeQuorumRequest<'a>,
) -> Option<DescribeQuorumResponse<'a>> {
    let is_valid = matches!(&body.topics[..], [topic]
        if topic.topic_name == topic_name::CLUSTER_METADATA
            && matches!(&topic.partitions[..], [part] if part.partition_index == 0));
    let unknown = |part: &RequestPartitionData| ResponsePartitionData {
        partition_index: part.partition_index,
        error_code: ErrorCode::UnknownTopicOrPartition.code(),
        ..Default::default()
    };
    let topics = body.topics.iter().map(|topic| ResponseTopicData {
        topic_name: topic.topic_name.clone(),
        partitions: topic.partitions.iter().map(unknown).collect(),
    });
    (!is_valid).then(|| DescribeQuorumResponse {
        topics: topics.collect(),
        ..Default::default()
    })
}

fn partition(
    shard: &Shard,
    end: Option<(LeaderEpoch, Offset)>,
    version: i16,
) -> ResponsePartitionData<'static> {
    let Some((epoch, end)) = end else {
        return ResponsePartitionData {
            error_code: ErrorCode::NotLeaderOrFollower.code(),
            ..Default::default()
        };
    };
    let me = shard.node.broker_id.0;
    let now = if version == 0 { -1 } else { clock::now_ms().0 };
    ResponsePartitionData {
        leader_id: me,
        leader_epoch: epoch.0,
        // A record is applied after it is flushed on the only voter.
        high_watermark: end.0,
        current_voters: vec![ReplicaState {
            replica_id: me,
            log_end_offset: end.0,
            last_fetch_timestamp: now,
            last_caught_up_timestamp: now,
            ..Default::default()
        }],
        ..Default::default()
    }
}

fn node(broker: &RegisteredBroker) -> Node<'_> {
    let listeners = broker.endpoints.iter().map(|endpoint| Listener {
        name: Cow::Borrowed(&endpoint.name),
        host: Cow::Borrowed(&endpoint.host),
        port: endpoint.port,
    });
    Node {
        node_id: broker.id.0,
        listeners: listeners.collect(),
    }
}
