//! Sends the commit or abort markers of a transaction to the leaders of its partitions.

use std::collections::{BTreeMap, HashMap};
use std::rc::Rc;

use broker::outbound::connection::error_of;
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
    WritableTxnMarker, WritableTxnMarkerResult, WritableTxnMarkerTopic, WriteTxnMarkersRequest,
    WriteTxnMarkersResponse,
};

use super::ShardCoordinators;
use super::append_markers::{self, TxnMarker};
use super::internal_topic::leader_of;
use super::peer_queue::{self, Element, Queues, Results};

/// The markers of a transaction for the partitions that another broker leads.
pub struct MarkersOfLeader {
    marker: TxnMarker,
    partitions: Vec<TxnTopicPartition>,
}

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
        let element = MarkersOfLeader {
            marker,
            partitions: partitions.clone(),
        };
        pending.push((partitions, peer_queue::send(shard, leader, element)));
    }
    let targets = own.iter().map(|it| (marker, &*it.topic, it.partition));
    let errors = append_markers::write(shard, targets).await;
    results.extend(own.into_iter().zip(errors));
    for (partitions, errors) in pending {
        // Without a response, there may be another leader soon.
        let unanswered = || vec![ErrorCode::NotLeaderOrFollower; partitions.len()];
        let errors = errors.await.unwrap_or_else(unanswered);
        results.extend(partitions.into_iter().zip(errors));
    }
    for (partition, error) in &results {
        log(marker, partition, *error);
    }
    results
}

impl Element for MarkersOfLeader {
    type Queue = ();
    /// The producer id.
    type Key = i64;
    /// One for each partition, in their order.
    type Result = Vec<ErrorCode>;

    const COUNT_MAX: usize = 1_000;

    fn queues(coordinators: &ShardCoordinators) -> &Queues<Self> {
        &coordinators.markers
    }

    fn queue(&self) -> (ApiKey, ()) {
        (ApiKey::WriteTxnMarkers, ())
    }

    fn key(&self) -> i64 {
        self.marker.producer.id.0
    }

    fn partitions(&self) -> usize {
        self.partitions.len()
    }

    async fn send(shard: &Shard, leader: BrokerId, elements: Vec<Self>) -> Option<Results<Self>> {
        let request = WriteTxnMarkersRequest {
            markers: elements.iter().map(Self::requested).collect(),
        };
        let api = (ApiKey::WriteTxnMarkers, WRITE_TXN_MARKERS);
        let encode = |encoder: &mut _, version| request.encode(encoder, version);
        let received = Peers::send_for_coordinator(shard, leader, api, encode).await;
        let received = received.ok()?;
        let decoded = received.decode(WriteTxnMarkersResponse::decode);
        let response = peer_queue::valid(leader, ApiKey::WriteTxnMarkers, decoded)?;
        let errors = errors_in(&response.markers);
        let error_for = |producer, of: &TxnTopicPartition| {
            match errors.get(&(producer, &*of.topic, of.partition.0)) {
                // The leader may not know of its new partition yet.
                Some(ErrorCode::UnknownTopicOrPartition) => ErrorCode::NotLeaderOrFollower,
                error => error.copied().unwrap_or(ErrorCode::UnknownServerError),
            }
        };
        let results = elements.iter().map(|element| {
            let (producer, partitions) = (element.key(), element.partitions.iter());
            (
                producer,
                partitions.map(|it| error_for(producer, it)).collect(),
            )
        });
        Some(results.collect())
    }
}

impl MarkersOfLeader {
    fn requested(&self) -> WritableTxnMarker<'_> {
        let of_topics = self.partitions.chunk_by(|a, b| a.topic == b.topic);
        let topics = of_topics.map(|partitions| WritableTxnMarkerTopic {
            name: (&*partitions[0].topic).into(),
            partition_indexes: partitions.iter().map(|it| it.partition.0).collect(),
        });
        WritableTxnMarker {
            producer_id: self.marker.producer.id.0,
            producer_epoch: self.marker.producer.epoch.0,
            transaction_result: self.marker.result == TransactionResult::Commit,
            topics: topics.collect(),
            coordinator_epoch: self.marker.coordinator_epoch,
            transaction_version: self.marker.version.level(),
        }
    }
}

/// The error codes by producer id, topic and partition.
fn errors_in<'a>(
    results: &'a [WritableTxnMarkerResult<'_>],
) -> HashMap<(i64, &'a str, i32), ErrorCode> {
    let mut errors = HashMap::new();
    for result in results {
        for topic in &result.topics {
            for partition in &topic.partitions {
                let key = (result.producer_id, &*topic.name, partition.partition_index);
                errors.insert(key, error_of(partition.error_code));
            }
        }
    }
    errors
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
