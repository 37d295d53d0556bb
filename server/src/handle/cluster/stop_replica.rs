//! StopReplica: the controller stops or deletes replicas of a broker in ZooKeeper mode.

use std::borrow::Cow;
use std::rc::Rc;
use std::sync::Arc;

use broker::request::{ApiRequest, RequestOutcome};
use broker::shard::{METADATA_SHARD, Shard};
use controller::zk_broker::{ControlRequestEpochs, PartitionToStop, stopped_partitions};
use protocol::error::ErrorCode;
use protocol::messages::stop_replica::{
    StopReplicaPartitionError, StopReplicaRequest, StopReplicaResponse,
};
use zk_mode::control_requests::QueueStopReplicaShardRequest;

/// Handles a StopReplica request. If the whole request is rejected, no partition is named.
pub async fn handle(shard: Rc<Shard>, request: ApiRequest) -> RequestOutcome {
    let decoded = request.body_from_peer(|decoder, version| {
        let body = StopReplicaRequest::decode(decoder, version)?;
        Ok((ControlRequestEpochs::from(&body), stopped_partitions(&body)))
    });
    let (epochs, partitions) = decoded.await?;
    let partitions: Arc<[PartitionToStop]> = partitions.into();
    let stop = QueueStopReplicaShardRequest {
        epochs,
        partitions: partitions.clone(),
    };
    let results = shard.send_request(METADATA_SHARD, stop).await;
    let errors = partitions.iter().zip(results.iter().flatten());
    let errors = errors.map(|(partition, error)| StopReplicaPartitionError {
        topic_name: Cow::Borrowed(&partition.topic),
        partition_index: partition.index.0,
        error_code: error.code(),
    });
    let response = StopReplicaResponse {
        error_code: results.as_ref().err().unwrap_or(&ErrorCode::None).code(),
        partition_errors: errors.collect(),
    };
    request.respond(&response, StopReplicaResponse::encode)
}
