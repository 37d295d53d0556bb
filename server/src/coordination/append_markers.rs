//! Appends the markers that end a transaction to its partitions.
//!
//! This is requested by the transaction coordinator and by WriteTxnMarkers. A marker in a partition
//! of `__consumer_offsets` also ends the transaction for the group coordinator there.

use std::rc::Rc;
use std::time::Instant;

use broker::partition::result_collector::ResultCollector;
use broker::shard::Shard;
use broker::shard::messaging::{Responder, ShardRequest};
use broker::shard_requests::split_by_shard::PartitionsByShard;
use bytes::Bytes;
use coordinator::state_machine::ProducerIdAndEpoch;
use coordinator::transaction::TransactionVersion;
use engine::append::AppendOrigin;
use node::{TopicIdPartition, clock};
use protocol::batch::control::{EndTransactionMarker, TransactionResult};
use protocol::error::ErrorCode;
use protocol::ids::PartitionIndex;

use crate::coordination::ShardCoordinators;
use crate::coordination::driver::on_replicated;

/// The end of a producer's transaction.
#[derive(Clone, Copy, Debug)]
pub struct TxnMarker {
    pub producer: ProducerIdAndEpoch,
    pub result: TransactionResult,
    pub coordinator_epoch: i32,
    /// The rules by which the transaction has ended, if the coordinator has sent them.
    pub version: TransactionVersion,
}

/// Appends markers to the partitions of one shard. Returns an error code for each.
struct AppendTxnMarkersShardRequest {
    deadline: Instant,
    markers: Vec<(TxnMarker, TopicIdPartition)>,
}

/// Appends markers, each to the partition of a topic with this name, and waits for all in-sync
/// replicas. Returns an error code for each, UNKNOWN_TOPIC_OR_PARTITION if the partition does not
/// exist. A partition whose replicas are slow does not delay the markers of the others.
pub async fn write<'a>(
    shard: &Rc<Shard>,
    markers: impl Iterator<Item = (TxnMarker, &'a str, PartitionIndex)>,
) -> Vec<ErrorCode> {
    let deadline = ring::timer::now() + shard.config.request_timeout;
    let image = shard.image();
    let mut scatter = PartitionsByShard::default();
    for (marker, topic, partition) in markers {
        let known = image.topic(topic);
        match known.filter(|known| known.partition(partition).is_some()) {
            None => scatter.add_result(ErrorCode::UnknownTopicOrPartition),
            Some(known) => {
                let key = TopicIdPartition {
                    topic_id: known.id,
                    partition,
                };
                scatter.add(shard.owner(&key), (marker, key));
            }
        }
    }
    let shard_request = |markers| AppendTxnMarkersShardRequest { deadline, markers };
    scatter.gather(shard, shard_request).await
}

impl ShardRequest for AppendTxnMarkersShardRequest {
    type Response = Vec<ErrorCode>;

    fn serve(self, shard: &Rc<Shard>, done: Responder<Vec<ErrorCode>>) {
        let gather = ResultCollector::new(self.markers.len(), |errors| done.put(errors));
        for (slot, (marker, key)) in self.markers.into_iter().enumerate() {
            let hosted = shard.hosted(&key);
            match hosted.and_then(|it| it.require_in_sync().map(|()| it)) {
                Err(error) => gather.put(slot, error),
                Ok(partition) => {
                    let (home, gather) = (shard.clone(), gather.clone());
                    let wait = on_replicated(self.deadline, move |appended| {
                        if let Ok(at) = appended
                            && let Some(driver) = ShardCoordinators::of(&home).groups.of(&key)
                        {
                            driver.marker_appended(marker.producer, marker.result, at);
                        }
                        gather.put(slot, appended.err().unwrap_or(ErrorCode::None));
                    });
                    partition.append(marker.batch(), marker.origin(), wait);
                }
            }
        }
    }
}

impl TxnMarker {
    fn origin(&self) -> AppendOrigin {
        match self.version.bumps_epoch() {
            true => AppendOrigin::NextEpochMarker,
            false => AppendOrigin::Coordinator,
        }
    }

    fn batch(&self) -> Bytes {
        let end = EndTransactionMarker {
            result: self.result,
            coordinator_epoch: self.coordinator_epoch,
        };
        let ProducerIdAndEpoch { id, epoch } = self.producer;
        Bytes::from(end.batch(id, epoch, clock::now_ms()))
    }
}
