//! WriteTxnMarkers: writes transaction markers to partitions of this node, for another coordinator
//! or for a tool that aborts a hanging transaction (KIP-98, KIP-664).

use std::rc::Rc;

use protocol::batch::control::TransactionResult;
use protocol::ids::PartitionIndex;
use protocol::messages::write_txn_markers::{
    WritableTxnMarker, WritableTxnMarkerPartitionResult, WritableTxnMarkerResult,
    WritableTxnMarkerTopicResult, WriteTxnMarkersRequest, WriteTxnMarkersResponse,
};

use crate::authorizer::{AclOperation, AclResource, RequestAuthorizer};
use crate::coordination::append_markers;
use crate::coordination::append_markers::TxnMarker;
use crate::handle::request_fields::txn_producer;
use crate::request::{ApiRequest, RequestOutcome};
use crate::shard::{STEPS_MAX, Shard};

/// Handles a WriteTxnMarkers request. The coordinator sends its next markers after the response, so
/// all markers are written at the same time.
pub async fn handle(
    shard: Rc<Shard>,
    request: ApiRequest,
    authorizer: RequestAuthorizer,
) -> RequestOutcome {
    let body = request.body(WriteTxnMarkersRequest::decode)?;
    let wanted = body.markers.iter().flat_map(|requested| {
        let marker = marker_of(requested);
        requested.topics.iter().flat_map(move |topic| {
            let indexes = topic.partition_indexes.iter();
            indexes.map(move |index| (marker, &*topic.name, PartitionIndex(*index)))
        })
    });
    let wanted: Vec<_> = wanted.collect();
    // Brokers have ClusterAction, and operators who abort a transaction Alter.
    let authorizer = authorizer.unless_cluster_allows(AclOperation::Alter);
    let authorized = authorizer.check(AclOperation::ClusterAction, AclResource::Cluster);
    let mut errors = Vec::with_capacity(wanted.len());
    for some in wanted.chunks(STEPS_MAX) {
        match authorized {
            Ok(()) => errors.extend(append_markers::write(&shard, some.iter().copied()).await),
            Err(denied) => errors.extend(some.iter().map(|_| denied)),
        }
    }
    let mut errors = errors.into_iter();
    let mut result_of = |index: &i32| WritableTxnMarkerPartitionResult {
        partition_index: *index,
        error_code: errors.next().expect("one for each partition").code(),
    };
    let markers = body.markers.iter().map(|requested| {
        let topics = requested.topics.iter();
        let topics = topics.map(|topic| WritableTxnMarkerTopicResult {
            name: topic.name.clone(),
            partitions: topic.partition_indexes.iter().map(&mut result_of).collect(),
        });
        WritableTxnMarkerResult {
            producer_id: requested.producer_id,
            topics: topics.collect(),
        }
    });
    let response = WriteTxnMarkersResponse {
        markers: markers.collect(),
    };
    request.respond(&response, WriteTxnMarkersResponse::encode)
}

fn marker_of(requested: &WritableTxnMarker<'_>) -> TxnMarker {
    TxnMarker {
        producer: txn_producer(requested.producer_id, requested.producer_epoch),
        result: match requested.transaction_result {
            true => TransactionResult::Commit,
            false => TransactionResult::Abort,
        },
        coordinator_epoch: requested.coordinator_epoch,
    }
}
