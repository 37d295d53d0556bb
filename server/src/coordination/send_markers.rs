//! Sends the commit or abort markers of a transaction to the leaders of its partitions.

use std::collections::BTreeMap;
use std::rc::Rc;

use broker::peers::Peers;
use broker::shard::Shard;
use config::request_versions::WRITE_TXN_MARKERS;
use coordinator::transaction::{TxnMarkersToWrite, TxnTopicPartition};
use logging::rate_limit::LineLimit;
use protocol::api::ApiKey;
use protocol::batch::control::TransactionResult;
use protocol::error::ErrorCode;
use protocol::ids::BrokerId;
use protocol::messages::write_txn_markers::{
    WritableTxnMarker, WritableTxnMarkerTopic, WriteTxnMarkersRequest, WriteTxnMarkersResponse,
};

use super::append_markers::{self, TxnMarker};
use super::internal_topic::leader_of;

/// Writes markers. Returns the error code of each partition, in any order.
pub async fn write_markers(
    shard: &Rc<Shard>,
    markers: &TxnMarkersToWrite,
) -> Vec<(TxnTopicPartition, ErrorCode)> {
    let marker = TxnMarker {
        producer: markers.producer,
        result: markers.result,
        coordinator_epoch: markers.coordinator_epoch.0,
        version: markers.version,
    };
    let mut results = Vec::with_capacity(markers.partitions.len());
    let mut by_leader: BTreeMap<BrokerId, Vec<TxnTopicPartition>> = BTreeMap::new();
    for partition in &markers.partitions {
        match leader_of(shard, &partition.topic, partition.partition) {
            Ok(leader) => by_leader.entry(leader).or_default().push(partition.clone()),
            // A coordinator begins before the image that elects it is current. That image may have the partition.
            Err(ErrorCode::UnknownTopicOrPartition) if shard.is_image_pending.get() => {
                results.push((partition.clone(), ErrorCode::NotLeaderOrFollower));
            }
            Err(error) => results.push((partition.clone(), error)),
        }
    }
    let own = by_leader.remove(&shard.node.broker_id).unwrap_or_default();
    let mut pending = Vec::with_capacity(by_leader.len());
    for (leader, partitions) in by_leader {
        let (sender, received) = ring::event::oneshot();
        let shard = shard.clone();
        ring::spawn(async move {
            sender.send(send_request(&shard, leader, marker, partitions).await);
        });
        pending.push(received);
    }
    let targets = own.iter().map(|it| (marker, &*it.topic, it.partition));
    let errors = append_markers::write(shard, targets).await;
    results.extend(own.into_iter().zip(errors));
    for received in pending {
        let received = received.await;
        results.extend(received.expect("each broker's task sends its results"));
    }
    for (partition, error) in &results {
        log(marker, partition, *error);
    }
    results
}

/// Sends WriteTxnMarkers to another broker for the partitions that it leads.
async fn send_request(
    shard: &Rc<Shard>,
    leader: BrokerId,
    marker: TxnMarker,
    partitions: Vec<TxnTopicPartition>,
) -> Vec<(TxnTopicPartition, ErrorCode)> {
    let request = request(marker, &partitions);
    let peers = shard.service::<Peers>();
    let api = (ApiKey::WriteTxnMarkers, WRITE_TXN_MARKERS);
    let encode = |encoder: &mut _, version| request.encode(encoder, version);
    let received = peers.send_request(shard, leader, api, encode).await;
    let response = received
        .as_ref()
        .map(|it| it.decode(WriteTxnMarkersResponse::decode));
    let error_of = |partition: &TxnTopicPartition| {
        // Without a response, there may be another leader soon.
        let Ok(Ok(response)) = &response else {
            return ErrorCode::NotLeaderOrFollower;
        };
        match error_in(response, partition) {
            // The leader may not know of its new partition yet.
            ErrorCode::UnknownTopicOrPartition => ErrorCode::NotLeaderOrFollower,
            error => error,
        }
    };
    let errors: Vec<_> = partitions.iter().map(error_of).collect();
    partitions.into_iter().zip(errors).collect()
}

fn request(marker: TxnMarker, partitions: &[TxnTopicPartition]) -> WriteTxnMarkersRequest<'_> {
    let of_topics = partitions.chunk_by(|a, b| a.topic == b.topic);
    let topics = of_topics.map(|partitions| WritableTxnMarkerTopic {
        name: (&*partitions[0].topic).into(),
        partition_indexes: partitions.iter().map(|it| it.partition.0).collect(),
    });
    WriteTxnMarkersRequest {
        markers: vec![WritableTxnMarker {
            producer_id: marker.producer.id.0,
            producer_epoch: marker.producer.epoch.0,
            transaction_result: marker.result == TransactionResult::Commit,
            topics: topics.collect(),
            coordinator_epoch: marker.coordinator_epoch,
            transaction_version: marker.version.level(),
        }],
    }
}

fn error_in(response: &WriteTxnMarkersResponse<'_>, of: &TxnTopicPartition) -> ErrorCode {
    let mut topics = response.markers.iter().flat_map(|marker| &marker.topics);
    let topic = topics.find(|topic| topic.name == *of.topic);
    let mut partitions = topic.into_iter().flat_map(|topic| &topic.partitions);
    let partition = partitions.find(|it| it.partition_index == of.partition.0);
    let error = partition.and_then(|it| ErrorCode::from_code(it.error_code));
    error.unwrap_or(ErrorCode::UnknownServerError)
}

fn log(marker: TxnMarker, partition: &TxnTopicPartition, error: ErrorCode) {
    let partition = engine::TopicPartition::new(&partition.topic, partition.partition);
    let producer = marker.producer.id.0;
    match error {
        ErrorCode::None => {}
        // Every election causes this for a moment, so it is no warning.
        ErrorCode::NotLeaderOrFollower => {
            static LINES: LineLimit = LineLimit::few();
            if let Some(more) = LINES.due(partition.to_string()) {
                tracing::info!(
                    %partition,
                    producer,
                    "a transaction marker waits: the partition's leader has changed or does not \
                     respond; retrying{more}"
                );
            }
        }
        ErrorCode::UnknownTopicOrPartition => tracing::info!(
            %partition,
            producer,
            "skipped the transaction marker for a partition that was deleted"
        ),
        ErrorCode::InvalidProducerEpoch | ErrorCode::TransactionCoordinatorFenced => {
            tracing::warn!(
                %partition,
                producer,
                "skipped a transaction marker: the partition has one of a later producer or \
                 coordinator epoch"
            );
        }
        error => {
            static LINES: LineLimit = LineLimit::few();
            if let Some(more) = LINES.due((partition.to_string(), error)) {
                tracing::warn!(
                    %partition,
                    producer,
                    error = error.name(),
                    "could not append a transaction marker; retrying. Until then its producer cannot begin \
                     the next transaction{more}"
                );
            }
        }
    }
}
