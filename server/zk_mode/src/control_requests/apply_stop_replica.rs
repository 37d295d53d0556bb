//! StopReplica: partitions fetch nothing more from their leader, or are deleted.

use std::collections::HashSet;
use std::rc::Rc;
use std::sync::Arc;

use broker::shard::messaging::{Responder, ShardRequest};
use broker::shard::{Shard, tiered_replicas};
use broker::shard_requests::split_by_shard::PartitionsByShard;
use controller::zk_broker::PartitionToStop;
use node::TopicIdPartition;
use protocol::error::ErrorCode;

use super::{ControlRequestQueue, replica};

impl ControlRequestQueue {
    /// Returns an error code for each partition.
    pub(super) async fn stop(
        &self,
        shard: &Rc<Shard>,
        partitions: &Arc<[PartitionToStop]>,
    ) -> Vec<ErrorCode> {
        self.topics.load(shard).await;
        let (mut seen, mut keys) = (HashSet::new(), Vec::new());
        let mut scatter = PartitionsByShard::default();
        for (at, stopped) in partitions.iter().enumerate() {
            let found = self.topics.find(&stopped.topic, stopped.index);
            let found = found.filter(|key| seen.insert(*key));
            keys.push(found);
            match found {
                Some(key) => scatter.add(shard.owner(&key), (at, key)),
                None => scatter.add_result(ErrorCode::None),
            }
        }
        let shard_request = |stopped| StopPartitionsShardRequest {
            partitions: partitions.clone(),
            stopped,
        };
        let results = scatter.gather(shard, shard_request).await;
        let mut deleted = Vec::new();
        for ((stopped, key), result) in partitions.iter().zip(keys).zip(&results) {
            if let Some(key) = key
                && stopped.is_deleted
                && *result == ErrorCode::None
            {
                self.topics.remove(&stopped.topic, stopped.index);
                deleted.push(key);
            }
        }
        shard.release_replicas(deleted).await;
        results
    }
}

/// Requests a shard to stop its partitions. Returns an error code for each, in order.
struct StopPartitionsShardRequest {
    partitions: Arc<[PartitionToStop]>,
    /// The places in the request, with the partitions there.
    stopped: Vec<(usize, TopicIdPartition)>,
}

impl ShardRequest for StopPartitionsShardRequest {
    type Response = Vec<ErrorCode>;

    fn serve(self, shard: &Rc<Shard>, done: Responder<Vec<ErrorCode>>) {
        let shard = shard.clone();
        ring::spawn(async move {
            let _lock = shard.log_creation.lock().await;
            let mut results = Vec::with_capacity(self.stopped.len());
            for (at, key) in &self.stopped {
                let stopped = stop(&shard, &self.partitions[*at], key).await;
                results.push(stopped.err().unwrap_or(ErrorCode::None));
            }
            done.put(results);
        });
    }
}

async fn stop(
    shard: &Rc<Shard>,
    stopped: &PartitionToStop,
    key: &TopicIdPartition,
) -> Result<(), ErrorCode> {
    if stopped.is_deleted {
        tiered_replicas::forget(shard, key);
    }
    replica(shard, key).on_stop(stopped.epoch)?;
    if stopped.is_deleted {
        return shard.delete_partition(key).await;
    }
    if let Some(partition) = shard.partition(key) {
        shard.stop_following(&partition);
    }
    Ok(())
}
