//! Sends the log directories of a KRaft broker's replicas to the controller (AssignReplicasToDirs, KIP-858): one
//! request at a time, until each assignment is accepted or replaced by a newer one.

use std::collections::BTreeMap;
use std::rc::Rc;

use broker::outbound::backoff::RetryBackoff;
use broker::outbound::connection::error_of;
use broker::shard::Shard;
use config::request_versions::ASSIGN_REPLICAS_TO_DIRS;
use controller::replica_directories::AssignedDirectory;
use protocol::api::ApiKey;
use protocol::error::ErrorCode;
use protocol::ids::Uuid;
use protocol::messages::assign_replicas_to_dirs::{
    AssignReplicasToDirsRequest, AssignReplicasToDirsResponse, RequestDirectoryData,
    RequestPartitionData, RequestTopicData,
};

use super::{ControllerClient, ControllerRequestError, PAUSE_MAX};
use crate::metadata::assign_directories::UnsentReplicaDirectoryAssignments;

/// The most replicas that a controller accepts in one request.
const REPLICAS_MAX: usize = 2250;

/// Sends assignments for as long as the metadata shard runs. Returns at once on other shards.
pub async fn send_forever(shard: Rc<Shard>) {
    let Some(unsent) = shard.service::<Option<UnsentReplicaDirectoryAssignments>>() else {
        return;
    };
    let mut controller = None;
    let mut retry = RetryBackoff::default();
    loop {
        let assigned = unsent.take(REPLICAS_MAX).await;
        let Err(error) = send(&shard, &assigned, &mut controller).await else {
            retry.on_success();
            continue;
        };
        let pause = retry.on_failure(PAUSE_MAX);
        if retry.is_first_failure() && !shard.is_stopping() {
            tracing::warn!(
                partitions = assigned.len(),
                %error,
                "could not report the log directories of replicas to the controller; retrying"
            );
        }
        unsent.put_back(&assigned);
        controller = None;
        let status = shard.node.kraft_control().map(|it| &**it);
        retry.pause_for_controller(status, pause).await;
    }
}

async fn send(
    shard: &Shard,
    assigned: &[AssignedDirectory],
    controller: &mut Option<ControllerClient>,
) -> Result<(), ControllerRequestError> {
    let controller = ControllerClient::reuse_or_connect(shard, controller).await?;
    let request = AssignReplicasToDirsRequest {
        broker_id: shard.node.broker_id.0,
        broker_epoch: shard.node.broker_epoch(&shard.image()).0,
        directories: by_directory(assigned),
    };
    let encode = |encoder: &mut _, version| request.encode(encoder, version);
    let api = ApiKey::AssignReplicasToDirs;
    let received = controller.send_request(shard, api, ASSIGN_REPLICAS_TO_DIRS, encode);
    let received = received.await?;
    match error_to_retry(&received.decode(AssignReplicasToDirsResponse::decode)?) {
        Some(error) => Err(ControllerRequestError::Rejected(error)),
        None => Ok(()),
    }
}

fn by_directory(assigned: &[AssignedDirectory]) -> Vec<RequestDirectoryData> {
    let mut directories: BTreeMap<Uuid, BTreeMap<Uuid, Vec<_>>> = BTreeMap::new();
    for one in assigned {
        let topics = directories.entry(one.directory).or_default();
        let partitions = topics.entry(one.partition.topic).or_default();
        partitions.push(RequestPartitionData {
            partition_index: one.partition.index.0,
        });
    }
    let topic = |(topic_id, partitions)| RequestTopicData {
        topic_id,
        partitions,
    };
    let directories = directories.into_iter();
    directories
        .map(|(id, topics)| RequestDirectoryData {
            id,
            topics: topics.into_iter().map(topic).collect(),
        })
        .collect()
}

/// A replica that was deleted or moved away meanwhile needs no directory.
fn error_to_retry(response: &AssignReplicasToDirsResponse) -> Option<ErrorCode> {
    let topics = response.directories.iter().flat_map(|it| &it.topics);
    let of_replicas = topics.flat_map(|it| &it.partitions).map(|it| it.error_code);
    let errors = std::iter::once(response.error_code).chain(of_replicas);
    errors.map(error_of).find(|error| {
        !matches!(
            error,
            ErrorCode::None
                | ErrorCode::UnknownTopicId
                | ErrorCode::UnknownTopicOrPartition
                | ErrorCode::NotLeaderOrFollower
        )
    })
}

#[cfg(test)]
mod tests {
    use protocol::messages::assign_replicas_to_dirs::{
        ResponseDirectoryData, ResponsePartitionData, ResponseTopicData,
    };

    use super::*;

    #[test]
    fn replicas_that_are_gone_are_not_sent_again() {
        let retried = |of_request: ErrorCode, of_replica: ErrorCode| {
            let topic = ResponseTopicData {
                topic_id: Uuid([1; 16]),
                partitions: vec![ResponsePartitionData {
                    partition_index: 0,
                    error_code: of_replica.code(),
                }],
            };
            error_to_retry(&AssignReplicasToDirsResponse {
                throttle_time_ms: 0,
                error_code: of_request.code(),
                directories: vec![ResponseDirectoryData {
                    id: Uuid([2; 16]),
                    topics: vec![topic],
                }],
            })
        };
        let (none, moved) = (ErrorCode::None, ErrorCode::NotController);
        assert_eq!(retried(none, none), None);
        assert_eq!(retried(none, ErrorCode::UnknownTopicId), None);
        assert_eq!(retried(none, ErrorCode::NotLeaderOrFollower), None);
        assert_eq!(retried(none, moved), Some(moved));
        assert_eq!(retried(moved, none), Some(moved));
    }
}
