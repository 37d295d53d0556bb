//! Appends the batches of a produce request on the shard that owns the partitions.

use std::rc::Rc;
use std::time::{Duration, Instant};

use bytes::Bytes;
use engine::append::AppendOrigin;
use logging::repeated;
use node::TopicIdPartition;
use node::metrics::topics::{ProducedRecordSetSize, TopicCounterKind, count_without_topic};
use node::state::rejected_first_batches::{ProducedBatch, ProducedTopic};
use protocol::error::ErrorCode;

use crate::partition::result_collector::ResultCollector;
use crate::partition::{Acks, AppendOutcome, AppendOutcomes, DelayedProduce, Partition};
use crate::shard::Shard;
use crate::shard::messaging::{Responder, ShardRequest};

/// One partition of a produce request.
pub struct PartitionToAppend {
    pub key: TopicIdPartition,
    /// The record set as received; formats 0 and 1 only below Produce version 3.
    pub batches: Bytes,
    /// Determines which batches are allowed.
    pub origin: AppendOrigin,
}

/// What all appends of a request have in common.
#[derive(Clone, Copy)]
pub struct AppendParams {
    /// When an append is acknowledged.
    pub acks: Acks,
    /// The deadline for replication with acks=all.
    pub deadline: Instant,
    /// How long a partition's disk may have stalled, if the node is at its memory limit.
    pub stall_max: Option<Duration>,
}

/// One produce request's partitions on one shard. The response has an outcome for each, in order.
pub struct AppendShardRequest {
    pub params: AppendParams,
    pub partitions: Vec<PartitionToAppend>,
}

impl ShardRequest for AppendShardRequest {
    type Response = Vec<AppendOutcome>;

    fn serve(self, shard: &Rc<Shard>, done: Responder<Vec<AppendOutcome>>) {
        let gather = ResultCollector::new(self.partitions.len(), |outcomes| done.put(outcomes));
        for (slot, requested) in self.partitions.into_iter().enumerate() {
            requested.append(shard, self.params, gather.clone(), slot);
        }
    }
}

impl PartitionToAppend {
    /// Appends on the shard that owns the partition. The outcome goes into a `slot` of `gather`.
    pub fn append(
        self,
        shard: &Shard,
        params: AppendParams,
        gather: Rc<dyn AppendOutcomes>,
        slot: usize,
    ) {
        let wait = DelayedProduce {
            acks: params.acks,
            deadline: params.deadline,
            gather,
            slot,
        };
        match self.partition(shard, params) {
            Ok(partition) => partition.append(self.batches, self.origin, wait),
            Err(error) => {
                self.count_rejection(shard, error);
                wait.reject(error);
            }
        }
    }

    /// The partition, if this node can append to it now.
    fn partition(&self, shard: &Shard, params: AppendParams) -> Result<Rc<Partition>, ErrorCode> {
        let (first_batches, now) = (&shard.node.first_batches, ring::timer::now());
        let reject = |topic: &str, error| {
            first_batches.on_rejected(self.of_topic(ProducedTopic::Name(topic)), error, now);
            error
        };
        let partition = shard.hosted(&self.key).map_err(|error| {
            match shard.image().topic_by_id(self.key.topic_id) {
                Some(topic) => reject(&topic.name, error),
                // The sender had an image from before the deletion.
                None => ErrorCode::UnknownTopicOrPartition,
            }
        })?;
        if params.acks == Acks::All {
            let in_sync = partition.require_in_sync();
            in_sync.map_err(|error| reject(&partition.topic, error))?;
        }
        if (params.stall_max).is_some_and(|max| partition.disk_stalled_for(now) >= max) {
            report_stall(&partition);
            partition.on_rejected(ErrorCode::RequestTimedOut);
            return Err(reject(&partition.topic, ErrorCode::RequestTimedOut));
        }
        let is_known = |id| partition.log().is_ok_and(|log| log.knows_producer(id));
        let name = ProducedTopic::Name(&partition.topic);
        for topic in [name, ProducedTopic::Id(self.key.topic_id)] {
            first_batches.admit(self.of_topic(topic), now, is_known)?;
        }
        Ok(partition)
    }

    fn count_rejection(&self, shard: &Shard, error: ErrorCode) {
        let Some(partition) = shard.partition(&self.key) else {
            return count_without_topic(TopicCounterKind::TotalProduceRequests, 1);
        };
        let size = ProducedRecordSetSize::of(&self.batches);
        partition
            .counters
            .add(TopicCounterKind::TotalProduceRequests, 1);
        partition.counters.on_append_failed(size, error);
    }

    fn of_topic<'a>(&'a self, topic: ProducedTopic<'a>) -> ProducedBatch<'a> {
        ProducedBatch {
            topic,
            partition: self.key.partition,
            bytes: &self.batches,
        }
    }
}

fn report_stall(partition: &Partition) {
    if let Some(more) = repeated::due("appends to a stalled disk".to_owned()) {
        tracing::warn!(
            partition = %partition.name(),
            "refused an append: its disk stalls, and the memory for requests is used up{more}"
        );
    }
}
