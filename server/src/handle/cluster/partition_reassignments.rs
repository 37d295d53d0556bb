//! AlterPartitionReassignments and ListPartitionReassignments (KIP-455).

use std::borrow::Cow;
use std::rc::Rc;

use broker::request::{ApiRequest, RequestOutcome};
use broker::shard::Shard;
use controller::reassignments::{ReassignmentTarget, ReplicationFactorChange};
use controller::zookeeper::ReplicaAssignment;
use protocol::error::ErrorCode;
use protocol::ids::{BrokerId, PartitionIndex};
use protocol::messages::alter_partition_reassignments::{
    AlterPartitionReassignmentsRequest, AlterPartitionReassignmentsResponse,
    ReassignablePartitionResponse, ReassignableTopicResponse,
};
use protocol::messages::list_partition_reassignments::{
    ListPartitionReassignmentsRequest, ListPartitionReassignmentsResponse,
    OngoingPartitionReassignment, OngoingTopicReassignment,
};

use crate::admin;
use crate::handle::error_fields::{code_of, message_of};

pub async fn alter(shard: Rc<Shard>, request: ApiRequest) -> RequestOutcome {
    let body = request.body(AlterPartitionReassignmentsRequest::decode)?;
    let requests = body.topics.iter().map(|topic| {
        let requests = topic.partitions.iter().map(|part| {
            let replicas = part.replicas.as_ref();
            let replicas = replicas.map(|ids| ids.iter().copied().map(BrokerId).collect());
            (part.partition_index, replicas)
        });
        (topic.name.to_string(), requests.collect())
    });
    let requests: Vec<(String, Vec<ReassignmentTarget>)> = requests.collect();
    let factor = match body.allow_replication_factor_change {
        true => ReplicationFactorChange::Allowed,
        false => ReplicationFactorChange::Forbidden,
    };
    let results = admin::reassign(&shard, requests, factor).await;
    let mut response = AlterPartitionReassignmentsResponse {
        allow_replication_factor_change: body.allow_replication_factor_change,
        error_message: None,
        ..Default::default()
    };
    match results {
        Err(rejection) => {
            response.error_code = rejection.code.code();
            response.error_message = rejection.message.map(Cow::Owned);
        }
        Ok(results) => {
            let partition = |(partition_index, result)| ReassignablePartitionResponse {
                partition_index,
                error_code: code_of(&result),
                error_message: message_of(result),
            };
            for (name, partitions) in results {
                response.responses.push(ReassignableTopicResponse {
                    name: Cow::Owned(name),
                    partitions: partitions.into_iter().map(partition).collect(),
                });
            }
        }
    }
    request.respond(&response, AlterPartitionReassignmentsResponse::encode)
}

pub async fn list(shard: Rc<Shard>, request: ApiRequest) -> RequestOutcome {
    let body = request.body(ListPartitionReassignmentsRequest::decode)?;
    let requested: Option<Vec<(String, Vec<i32>)>> = body.topics.as_ref().map(|topics| {
        let topics = topics.iter();
        topics
            .map(|topic| (topic.name.to_string(), topic.partition_indexes.clone()))
            .collect()
    });
    let found = admin::reassignments(&shard, requested).await;
    let error_code = found.as_ref().err().unwrap_or(&ErrorCode::None).code();
    let raw = |ids: &[BrokerId]| ids.iter().map(|id| id.0).collect::<Vec<i32>>();
    let image = shard.image();
    let partition = |name: &str, (index, assignment): (i32, ReplicaAssignment)| {
        let now = (image.topic(name)).and_then(|it| it.partition(PartitionIndex(index)));
        OngoingPartitionReassignment {
            partition_index: index,
            replicas: raw(&assignment.replicas),
            adding_replicas: raw(&assignment.adding),
            removing_replicas: raw(&assignment.removing),
            chiplog_move_rate: now.map_or(0, |it| it.move_rate.cast_signed()),
        }
    };
    let topics = found.unwrap_or_default().into_iter();
    let topics = topics.map(|(name, partitions)| OngoingTopicReassignment {
        partitions: Vec::from_iter(partitions.into_iter().map(|it| partition(&name, it))),
        name: Cow::Owned(name),
    });
    let response = ListPartitionReassignmentsResponse {
        error_code,
        error_message: None,
        topics: topics.collect(),
        ..Default::default()
    };
    request.respond(&response, ListPartitionReassignmentsResponse::encode)
}
