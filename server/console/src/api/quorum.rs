//! The KRaft quorum as its leader describes it.

use client::{ClientResult, ToolClientError};
use protocol::messages::describe_quorum::{
    DescribeQuorumRequest, ReplicaState, RequestPartitionData, RequestTopicData,
};
use protocol::topic_name::CLUSTER_METADATA;
use serde_json::{Value, json};
use status::WebConsoleClusterMode;

use super::WebConsoleApiCall;
use crate::cluster::{WebConsoleClusterAccessContext, only};
use crate::error::WebConsoleApiResult;
use crate::response::long_as_text;

/// Both members are null in a cluster without a quorum. A quorum that cannot be described is no error of the page.
pub(super) fn describe(call: &WebConsoleApiCall<'_>) -> WebConsoleApiResult<Value> {
    call.parameters(&[])?;
    let described = match call.cluster.listener.mode {
        WebConsoleClusterMode::Kraft { .. } => of_leader(&call.cluster),
        WebConsoleClusterMode::Standalone | WebConsoleClusterMode::ZooKeeper => Ok(Value::Null),
    };
    let reason = described.as_ref().err().map(ToString::to_string);
    Ok(json!({ "quorum": described.ok(), "unavailableReason": reason }))
}

fn of_leader(cluster: &WebConsoleClusterAccessContext<'_>) -> ClientResult<Value> {
    let request = DescribeQuorumRequest {
        topics: vec![RequestTopicData {
            topic_name: CLUSTER_METADATA.into(),
            partitions: vec![RequestPartitionData { partition_index: 0 }],
        }],
    };
    let response = cluster.send(cluster.controller()?, &request)?;
    ToolClientError::check(response.error_code, response.error_message)?;
    let quorum = only(only(response.topics)?.partitions)?;
    ToolClientError::check(quorum.error_code, quorum.error_message)?;
    // A leader that has removed itself is an observer until it resigns.
    let mut all = quorum.current_voters.iter().chain(&quorum.observers);
    let leader = only(all.find(|it| it.replica_id == quorum.leader_id))?;
    let rows = |replicas: &[ReplicaState]| -> Value {
        replicas.iter().map(|it| row(it, leader)).collect()
    };
    Ok(json!({
        "leaderId": quorum.leader_id,
        "epoch": quorum.leader_epoch,
        "highWatermark": long_as_text(known(quorum.high_watermark)),
        "voters": rows(&quorum.current_voters),
        "observers": rows(&quorum.observers),
    }))
}

/// Times are by the leader's clock: its own last fetch is the time of the response.
fn row(replica: &ReplicaState, leader: &ReplicaState) -> Value {
    let behind =
        |of: fn(&ReplicaState) -> i64| Some((known(of(leader))? - known(of(replica))?).max(0));
    json!({
        "id": replica.replica_id,
        "logEndOffset": long_as_text(known(replica.log_end_offset)),
        "lag": long_as_text(behind(|it| it.log_end_offset)),
        "sinceFetchMs": behind(|it| it.last_fetch_timestamp),
        "sinceCaughtUpMs": behind(|it| it.last_caught_up_timestamp),
    })
}

fn known(value: i64) -> Option<i64> {
    (value >= 0).then_some(value)
}
