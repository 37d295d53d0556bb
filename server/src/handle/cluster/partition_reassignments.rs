//! AlterPartitionReassignments and ListPartitionReassignments (KIP-455).

use std::borrow::Cow;
use std::rc::Rc;

use controller::reassignments::{ReassignmentTarget, in_progress, reassign};
use controller::zookeeper::ReplicaAssignment;
use protocol::error::ErrorCode;
use protocol::ids::BrokerId;
use protocol::messages::alter_partition_reassignments::{
    AlterPartitionReassignmentsRequest, AlterPartitionReassignmentsResponse,
    ReassignablePartitionResponse, ReassignableTopicResponse,
};
use protocol::messages::list_partition_reassignments::{
    ListPartitionReassignmentsRequest, ListPartitionReassignmentsResponse,
    OngoingPartitionReassignment, OngoingTopicReassignment,
};

use crate::handle::error_fields::{code_of, message_of};
use crate::metadata::change::MetadataChangeShardRequest;
use crate::request::{ApiRequest, RequestOutcome};
use crate::shard::{METADATA_SHARD, Shard};
use crate::zk::controller::admin_operations::{self, PartitionValuesByTopic};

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
    let results = match shard.node.zk_broker() {
        Some(_) => admin_operations::reassign(&shard, requests).await,
        None => {
            let change = MetadataChangeShardRequest::new(move |image| reassign(image, &requests));
            shard.send_request(METADATA_SHARD, change).await
        }
    };
    let mut response = AlterPartitionReassignmentsResponse {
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
    let found = match shard.node.zk_broker() {
        Some(_) => admin_operations::reassignments(&shard, requested).await,
        None => Ok(of_standalone_node(&shard, requested.as_deref())),
    };
    let error_code = found.as_ref().err().unwrap_or(&ErrorCode::None).code();
    let raw = |ids: &[BrokerId]| ids.iter().map(|id| id.0).collect::<Vec<i32>>();
    let partition = |(index, assignment): (i32, ReplicaAssignment)| OngoingPartitionReassignment {
        partition_index: index,
        replicas: raw(&assignment.replicas),
        adding_replicas: raw(&assignment.adding),
        removing_replicas: raw(&assignment.removing),
    };
    let topics = found.unwrap_or_default().into_iter();
    let topics = topics.map(|(name, partitions)| OngoingTopicReassignment {
        name: Cow::Owned(name),
        partitions: partitions.into_iter().map(partition).collect(),
    });
    let response = ListPartitionReassignmentsResponse {
        error_code,
        error_message: None,
        topics: topics.collect(),
        ..Default::default()
    };
    request.respond(&response, ListPartitionReassignmentsResponse::encode)
}

fn of_standalone_node(
    shard: &Shard,
    requested: Option<&[(String, Vec<i32>)]>,
) -> PartitionValuesByTopic<ReplicaAssignment> {
    let image = shard.image();
    let topics = in_progress(&image, requested).into_iter();
    let topics = topics.map(|(name, partitions)| {
        let partitions = partitions.into_iter().map(|(index, partition)| {
            let replicas = ReplicaAssignment {
                replicas: partition.replicas.clone(),
                adding: partition.adding.clone(),
                removing: partition.removing.clone(),
            };
            (index, replicas)
        });
        (name.to_owned(), partitions.collect())
    });
    topics.collect()
}
