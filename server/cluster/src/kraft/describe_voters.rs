//! Asks the quorum's leader how far the voters are, and a voter for its disk: for the probe `safe-to-stop` and for the console.

use std::sync::Arc;
use std::time::Duration;

use broker::outbound::connection::{VersionedConnection, error_of};
use controller::image::AdvertisedEndpoint;
use node::state::kraft_controller_status::KraftControllerStatus;
use node::state::kraft_status::KraftBrokerStatus;
use protocol::api::ApiKey;
use protocol::error::ErrorCode;
use protocol::messages::describe_log_dirs::{
    DescribeLogDirsRequest, DescribeLogDirsResponse, DescribeLogDirsResult,
};
use protocol::messages::describe_quorum::{
    DescribeQuorumRequest, DescribeQuorumResponse, Node, RequestPartitionData, RequestTopicData,
    ResponsePartitionData,
};
use protocol::topic_name::CLUSTER_METADATA;

use crate::inter_broker::controller_client::ControllerRequestError;
use crate::inter_broker::kraft_controller_connection::KraftControllerConnection;

pub const TIMEOUT: Duration = Duration::from_secs(3);
/// The first version with directory ids.
const VERSION: i16 = 2;
/// The first version of DescribeLogDirs with the space of a disk.
const DISK_VERSION: i16 = 4;

/// Runs on the controller's shard.
pub async fn serve_forever(status: Arc<KraftControllerStatus>) {
    loop {
        let query = status.next_voters_query().await;
        let described = describe_quorum(&status.node, TIMEOUT).await;
        let voters = described.map(|it| it.0.current_voters);
        // The probe may have timed out.
        let _ = query.send(voters.map_err(|it| it.to_string()));
    }
}

/// Also returns the addresses of the voters. `timeout` is for each step.
pub async fn describe_quorum(
    node: &KraftBrokerStatus,
    timeout: Duration,
) -> Result<(ResponsePartitionData<'static>, Vec<Node<'static>>), ControllerRequestError> {
    let request = DescribeQuorumRequest {
        topics: vec![RequestTopicData {
            topic_name: CLUSTER_METADATA.into(),
            partitions: vec![RequestPartitionData { partition_index: 0 }],
        }],
    };
    let connection = KraftControllerConnection::open(node, timeout).await?;
    let encode = |out: &mut _, version| request.encode(out, version);
    let received = connection
        .send_request(node, ApiKey::DescribeQuorum, VERSION, timeout, encode)
        .await?;
    let response = received
        .decode(DescribeQuorumResponse::decode)?
        .into_owned();
    let partition = response
        .topics
        .into_iter()
        .flat_map(|it| it.partitions)
        .next();
    let partition = partition.ok_or(ControllerRequestError::Rejected(error_of(
        response.error_code,
    )))?;
    match error_of(partition.error_code) {
        ErrorCode::None => Ok((partition, response.nodes)),
        code => Err(ControllerRequestError::Rejected(code)),
    }
}

/// Only chiplog's controllers describe their directory. `timeout` is for each step.
pub async fn describe_disk(
    node: &KraftBrokerStatus,
    controller: &AdvertisedEndpoint,
    timeout: Duration,
) -> Result<Vec<DescribeLogDirsResult<'static>>, ControllerRequestError> {
    let peer = VersionedConnection::open_to_controller(node, controller, timeout).await?;
    let Some(version) = peer.newest_version(ApiKey::DescribeLogDirs, DISK_VERSION) else {
        return Ok(Vec::new());
    };
    let encode = |out: &mut _, version| DescribeLogDirsRequest::default().encode(out, version);
    let pending = (peer.connection).send_request(ApiKey::DescribeLogDirs, version, encode)?;
    let received = pending.response(timeout).await?;
    let response = received.decode(DescribeLogDirsResponse::decode)?;
    match error_of(response.error_code) {
        ErrorCode::None => Ok(response.into_owned().results),
        code => Err(ControllerRequestError::Rejected(code)),
    }
}
