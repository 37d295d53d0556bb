//! Asks the quorum's leader how far the voters are, for the probe `safe-to-stop`. Runs on the controller's shard.

use std::sync::Arc;
use std::time::Duration;

use broker::outbound::connection::error_of;
use node::state::kraft_controller_status::KraftControllerStatus;
use node::state::kraft_status::KraftBrokerStatus;
use protocol::api::ApiKey;
use protocol::error::ErrorCode;
use protocol::messages::describe_quorum::{
    DescribeQuorumRequest, DescribeQuorumResponse, ReplicaState, RequestPartitionData,
    RequestTopicData,
};
use protocol::topic_name::CLUSTER_METADATA;

use crate::inter_broker::controller_client::ControllerRequestError;
use crate::inter_broker::kraft_controller_connection::KraftControllerConnection;

pub const TIMEOUT: Duration = Duration::from_secs(3);
/// The first version with directory ids.
const VERSION: i16 = 2;

pub async fn serve_forever(status: Arc<KraftControllerStatus>) {
    loop {
        let query = status.next_voters_query().await;
        // The probe may have timed out.
        let _ = query.send(describe(&status.node).await.map_err(|it| it.to_string()));
    }
}

async fn describe(node: &KraftBrokerStatus) -> Result<Vec<ReplicaState>, ControllerRequestError> {
    let request = DescribeQuorumRequest {
        topics: vec![RequestTopicData {
            topic_name: CLUSTER_METADATA.into(),
            partitions: vec![RequestPartitionData { partition_index: 0 }],
        }],
    };
    let connection = KraftControllerConnection::open(node, TIMEOUT).await?;
    let encode = |out: &mut _, version| request.encode(out, version);
    let received = connection
        .send_request(node, ApiKey::DescribeQuorum, VERSION, TIMEOUT, encode)
        .await?;
    let response = received.decode(DescribeQuorumResponse::decode)?;
    let partition = response
        .topics
        .into_iter()
        .flat_map(|it| it.partitions)
        .next();
    let partition = partition.ok_or(ControllerRequestError::Rejected(error_of(
        response.error_code,
    )))?;
    match error_of(partition.error_code) {
        ErrorCode::None => Ok(partition.current_voters),
        code => Err(ControllerRequestError::Rejected(code)),
    }
}
