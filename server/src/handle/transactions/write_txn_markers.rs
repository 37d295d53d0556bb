//! WriteTxnMarkers: writes transaction markers to partitions of this node, for another coordinator
//! or for a tool that aborts a hanging transaction (KIP-98, KIP-664, KIP-1228).

use std::collections::HashMap;
use std::rc::Rc;

use broker::authorizer::{AclOperation, AclResource, RequestAuthorizer};
use broker::request::{ApiRequest, RequestOutcome};
use broker::request_fields::txn_producer;
use broker::shard::{STEPS_MAX, Shard};
use coordinator::transaction::TransactionVersion;
use logging::rate_limit::LineLimit;
use logging::text::Quoted;
use protocol::batch::control::TransactionResult;
use protocol::error::ErrorCode;
use protocol::ids::PartitionIndex;
use protocol::messages::write_txn_markers::{
    WritableTxnMarker, WritableTxnMarkerPartitionResult, WritableTxnMarkerResult,
    WritableTxnMarkerTopicResult, WriteTxnMarkersRequest, WriteTxnMarkersResponse,
};

use crate::coordination::append_markers;
use crate::coordination::append_markers::TxnMarker;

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
            Ok(()) => {
                let written = append_markers::write(&shard, some.iter().copied()).await;
                log_failure(some, &written);
                errors.extend(written);
            }
            Err(denied) => errors.extend(some.iter().map(|_| denied)),
        }
    }
    let response = WriteTxnMarkersResponse {
        markers: results_by_producer(&body.markers, errors),
    };
    request.respond(&response, WriteTxnMarkersResponse::encode)
}

/// Returns one result for each producer, with its partitions in the order of the request.
///
/// Kafka's coordinator has several markers of a producer in a request when partitions of several
/// leaders have moved to one. It reads only the producer's last result, and a partition that is
/// missing there keeps the transaction from ending.
fn results_by_producer<'a>(
    markers: &[WritableTxnMarker<'a>],
    errors: Vec<ErrorCode>,
) -> Vec<WritableTxnMarkerResult<'a>> {
    let mut errors = errors.into_iter();
    let mut result_of = |index: &i32| WritableTxnMarkerPartitionResult {
        partition_index: *index,
        error_code: errors.next().expect("one for each partition").code(),
    };
    let mut results = Vec::with_capacity(markers.len());
    let mut positions = HashMap::with_capacity(markers.len());
    for requested in markers {
        let position = *positions.entry(requested.producer_id).or_insert_with(|| {
            results.push(WritableTxnMarkerResult {
                producer_id: requested.producer_id,
                topics: Vec::with_capacity(requested.topics.len()),
            });
            results.len() - 1
        });
        let topics = requested.topics.iter();
        let topics = topics.map(|topic| WritableTxnMarkerTopicResult {
            name: topic.name.clone(),
            partitions: topic.partition_indexes.iter().map(&mut result_of).collect(),
        });
        results[position].topics.extend(topics);
    }
    results
}

/// Logs the first marker that has failed. Its coordinator may repeat it without a pause.
fn log_failure(markers: &[(TxnMarker, &str, PartitionIndex)], errors: &[ErrorCode]) {
    static LINES: LineLimit = LineLimit::few();
    let mut results = markers.iter().zip(errors);
    if let Some(((marker, topic, partition), error)) =
        results.find(|(_, error)| **error != ErrorCode::None)
        && let Some(more) = LINES.due((topic, error))
    {
        tracing::info!(
            topic = %Quoted(topic),
            partition = partition.0,
            producer = marker.producer.id.0,
            error = error.name(),
            "responding with an error to a transaction marker{more}"
        );
    }
}

fn marker_of(requested: &WritableTxnMarker<'_>) -> TxnMarker {
    TxnMarker {
        producer: txn_producer(requested.producer_id, requested.producer_epoch),
        result: match requested.transaction_result {
            true => TransactionResult::Commit,
            false => TransactionResult::Abort,
        },
        coordinator_epoch: requested.coordinator_epoch,
        version: TransactionVersion::of_level(requested.transaction_version.into()),
    }
}
