//! The requests between the nodes of a quorum, and those that describe it.

use std::borrow::Cow;
use std::rc::Rc;
use std::time::Duration;

use broker::authorizer::{AclOperation, AclResource, RequestAuthorizer};
use broker::request::{ApiRequest, CloseReason, RequestOutcome};
use broker::shard::Shard;
use cluster::kraft::voter::KraftVoterHandle;
use node::clock;
use protocol::error::ErrorCode;
use protocol::ids::Uuid;
use protocol::messages::describe_cluster::{
    DescribeClusterBroker, DescribeClusterRequest, DescribeClusterResponse,
};
use protocol::messages::describe_quorum::{
    DescribeQuorumRequest, DescribeQuorumResponse, Listener, Node, ReplicaState,
    ResponsePartitionData, ResponseTopicData,
};
use protocol::topic_name::CLUSTER_METADATA;
use raft::{RaftQuorumDescription, RaftReplicaDescription, RaftRequest, RaftVoterEntry};

use crate::handle::cluster::describe_quorum::{NODES_SINCE, response_for_other_partitions};
use crate::handle::{authorized_operations, error_responses};

/// The endpoint types of brokers and of controllers (KIP-919).
const BROKERS: i8 = 1;
const CONTROLLERS: i8 = 2;

/// Vote, BeginQuorumEpoch, EndQuorumEpoch, Fetch, FetchSnapshot and UpdateRaftVoter.
pub async fn raft_request(shard: Rc<Shard>, request: ApiRequest) -> RequestOutcome {
    request.quotas.exempt_follower();
    let Some(decoded) =
        request.body(|body, version| RaftRequest::decode(request.api, body, version))?
    else {
        return error_responses::raft_request(&request, ErrorCode::InvalidRequest);
    };
    let (response, content) = KraftVoterHandle::of(&shard)
        .serve(decoded)
        .await
        .ok_or_else(stopped)?;
    request.respond(&response, |it, out, version| {
        it.encode(&content, out, version)
    })
}

pub async fn describe_quorum(shard: Rc<Shard>, request: ApiRequest) -> RequestOutcome {
    let body = request.body(DescribeQuorumRequest::decode)?;
    if let Some(response) = response_for_other_partitions(&body) {
        return request.respond(&response, DescribeQuorumResponse::encode);
    }
    let inspected =
        KraftVoterHandle::of(&shard).inspect(|raft| (raft.describe(), raft.voters().to_vec()));
    let (quorum, voters) = inspected.await.ok_or_else(stopped)?;
    let version = request.version();
    let partition = match &quorum {
        Some(quorum) => partition(&shard, quorum, version),
        None => ResponsePartitionData {
            error_code: ErrorCode::NotLeaderOrFollower.code(),
            ..Default::default()
        },
    };
    let response = DescribeQuorumResponse {
        topics: vec![ResponseTopicData {
            topic_name: CLUSTER_METADATA.into(),
            partitions: vec![partition],
        }],
        nodes: voters
            .iter()
            .filter(|_| quorum.is_some() && version >= NODES_SINCE)
            .map(node)
            .collect(),
        ..Default::default()
    };
    request.respond(&response, DescribeQuorumResponse::encode)
}

/// Lists the registered controllers, with the quorum's leader as the controller.
pub async fn describe_cluster(
    shard: Rc<Shard>,
    request: ApiRequest,
    authorizer: RequestAuthorizer,
) -> RequestOutcome {
    let body = request.body(DescribeClusterRequest::decode)?;
    let refusal = match body.endpoint_type {
        _ if !authorizer.allows(AclOperation::Alter, AclResource::Cluster) => {
            Some((ErrorCode::ClusterAuthorizationFailed, None))
        }
        CONTROLLERS => None,
        BROKERS => Some((
            ErrorCode::MismatchedEndpointType,
            Some(
                "The request was sent to an endpoint of type CONTROLLER, but we wanted an endpoint of type BROKER",
            ),
        )),
        _ => Some((ErrorCode::UnsupportedEndpointType, None)),
    };
    if let Some((code, message)) = refusal {
        let response = DescribeClusterResponse {
            error_code: code.code(),
            error_message: message.map(Cow::Borrowed),
            ..Default::default()
        };
        return request.respond(&response, DescribeClusterResponse::encode);
    }
    let (image, listener) = (
        shard.image(),
        shard.node.listener_names.name(request.listener),
    );
    let controllers = image.controllers().filter_map(|controller| {
        let endpoint = controller
            .end_points
            .iter()
            .find(|it| it.name == *listener)?;
        Some(DescribeClusterBroker {
            broker_id: controller.controller_id,
            host: endpoint.host.clone(),
            port: endpoint.port.into(),
            rack: None,
            ..Default::default()
        })
    });
    let brokers: Vec<_> = controllers.collect();
    let leader = KraftVoterHandle::of(&shard)
        .status
        .node
        .active_controller()
        .map(|it| it.id.0);
    let response = DescribeClusterResponse {
        endpoint_type: CONTROLLERS,
        cluster_id: Cow::Borrowed(image.cluster_id()),
        controller_id: leader
            .filter(|id| brokers.iter().any(|it| it.broker_id == *id))
            .unwrap_or(-1),
        brokers,
        cluster_authorized_operations: match body.include_cluster_authorized_operations {
            true => authorized_operations::of_cluster(&authorizer),
            false => authorized_operations::NOT_REQUESTED,
        },
        ..Default::default()
    };
    request.respond(&response, DescribeClusterResponse::encode)
}

pub(super) fn stopped() -> CloseReason {
    CloseReason("the controller is shutting down".to_owned())
}

fn partition(
    shard: &Shard,
    quorum: &RaftQuorumDescription,
    version: i16,
) -> ResponsePartitionData<'static> {
    let now = clock::now_ms().0;
    let time = |since: Option<Duration>| {
        since
            .filter(|_| version > 0)
            .map_or(-1, |it| now - it.as_millis() as i64)
    };
    let state = |replica: &RaftReplicaDescription| ReplicaState {
        replica_id: replica.key.id.0,
        replica_directory_id: if version >= NODES_SINCE {
            replica.key.directory
        } else {
            Uuid::ZERO
        },
        log_end_offset: replica.log_end.map_or(-1, |it| it.0),
        last_fetch_timestamp: time(replica.since_fetch),
        last_caught_up_timestamp: time(replica.since_caught_up),
    };
    ResponsePartitionData {
        leader_id: shard.node.broker_id.0,
        leader_epoch: quorum.epoch.0,
        high_watermark: quorum.high_watermark.map_or(-1, |it| it.0),
        current_voters: quorum.voters.iter().map(state).collect(),
        observers: quorum.observers.iter().map(state).collect(),
        ..Default::default()
    }
}

fn node(voter: &RaftVoterEntry) -> Node<'_> {
    let listeners = voter.listeners.iter().map(|it| Listener {
        name: Cow::Borrowed(&it.name),
        host: Cow::Borrowed(&it.endpoint.host),
        port: it.endpoint.port,
    });
    Node {
        node_id: voter.key.id.0,
        listeners: listeners.collect(),
    }
}
