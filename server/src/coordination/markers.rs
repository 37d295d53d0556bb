//! Appends the markers that end a transaction to its partitions.
//!
//! This is requested by the transaction coordinator and by WriteTxnMarkers. A marker in a partition
//! of `__consumer_offsets` also ends the transaction for the group coordinator there.

use std::rc::Rc;
use std::time::Instant;

use bytes::Bytes;
use coordinator::machine::Producer;
use engine::append::Origin;
use protocol::batch::control::{EndMarker, TransactionResult};
use protocol::error::ErrorCode;
use protocol::ids::PartitionIndex;

use crate::clock;
use crate::coordination::groups;
use crate::partition::gather::Gather;
use crate::partition::{Acks, AppendOutcome, AppendWait, PartitionKey};
use crate::routing::scatter::Scatter;
use crate::shard::Shard;
use crate::shard::mail::{AnswerSender, Question};

/// The end of a producer's transaction.
#[derive(Clone, Copy, Debug)]
pub struct Marker {
    pub producer: Producer,
    /// Whether the transaction was committed or aborted.
    pub result: TransactionResult,
    /// The epoch of the transaction coordinator.
    pub coordinator_epoch: i32,
}

/// Appends markers to the partitions of one shard. Returns an error code for each.
struct MarkerQuestion {
    deadline: Instant,
    markers: Vec<(Marker, PartitionKey)>,
}

/// Appends markers, each to the partition of a topic with this name, and waits for all in-sync
/// replicas. Returns an error code for each, UNKNOWN_TOPIC_OR_PARTITION if the partition does not
/// exist. A partition whose replicas are slow does not delay the markers of the others.
pub async fn write<'a>(
    shard: &Rc<Shard>,
    markers: impl Iterator<Item = (Marker, &'a str, PartitionIndex)>,
) -> Vec<ErrorCode> {
    let deadline = ring::timer::now() + shard.config.request_timeout;
    let image = shard.image();
    let mut scatter = Scatter::new(shard.count());
    for (marker, topic, partition) in markers {
        let known = image.topic(topic);
        match known.filter(|known| known.partition(partition).is_some()) {
            None => scatter.answered(ErrorCode::UnknownTopicOrPartition),
            Some(known) => {
                let key = PartitionKey {
                    topic_id: known.id,
                    partition,
                };
                scatter.ask(shard.owner(&key), (marker, key));
            }
        }
    }
    let question = |markers| MarkerQuestion { deadline, markers };
    scatter.gather(shard, question).await
}

impl Question for MarkerQuestion {
    type Answer = Vec<ErrorCode>;

    fn serve(self, shard: &Rc<Shard>, done: AnswerSender<Vec<ErrorCode>>) {
        let gather = Gather::new(self.markers.len(), |errors| done.put(errors));
        for (slot, (marker, key)) in self.markers.into_iter().enumerate() {
            let ready = shard.hosted(&key).and_then(|partition| {
                partition.require_in_sync()?;
                Ok(partition)
            });
            match ready {
                Err(error) => gather.put(slot, error),
                Ok(partition) => {
                    let (home, gather) = (shard.clone(), gather.clone());
                    let written = move |outcomes: Vec<AppendOutcome>| {
                        let outcome = &outcomes[0];
                        if outcome.error == ErrorCode::None {
                            let Marker {
                                producer, result, ..
                            } = marker;
                            let at = outcome.base_offset;
                            groups::marker_appended(&home, &key, producer, result, at);
                        }
                        gather.put(slot, outcome.error);
                    };
                    let wait = AppendWait {
                        acks: Acks::All,
                        deadline: self.deadline,
                        gather: Gather::new(1, written),
                        slot: 0,
                    };
                    partition.append(marker.batch(), Origin::Coordinator, wait);
                }
            }
        }
    }
}

impl Marker {
    fn batch(&self) -> Bytes {
        let end = EndMarker {
            result: self.result,
            coordinator_epoch: self.coordinator_epoch,
        };
        let Producer { id, epoch } = self.producer;
        Bytes::from(end.batch(id, epoch, clock::now_ms()))
    }
}
