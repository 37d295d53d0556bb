//! StopReplica: partitions fetch nothing more from their leader, or are deleted.

use std::collections::HashSet;
use std::rc::Rc;
use std::sync::Arc;

use controller::member::StoppedPartition;
use protocol::error::ErrorCode;

use super::{ControlLane, replica};
use crate::partition::PartitionKey;
use crate::routing::scatter::Scatter;
use crate::shard::Shard;
use crate::shard::mail::{AnswerSender, Question};

impl ControlLane {
    /// Returns an error code for each partition.
    pub(super) async fn stop(
        &self,
        shard: &Rc<Shard>,
        partitions: &Arc<[StoppedPartition]>,
    ) -> Vec<ErrorCode> {
        self.topics.load(shard).await;
        let mut seen = HashSet::new();
        let mut scatter = Scatter::new(shard.count());
        for (at, stopped) in partitions.iter().enumerate() {
            let found = self.topics.find(&stopped.topic, stopped.index);
            match found.filter(|key| seen.insert(*key)) {
                Some(key) => scatter.ask(shard.owner(&key), (at, key)),
                None => scatter.answered(ErrorCode::None),
            }
        }
        let question = |stopped| StopQuestion {
            partitions: partitions.clone(),
            stopped,
        };
        let answers = scatter.gather(shard, question).await;
        for (stopped, answer) in partitions.iter().zip(&answers) {
            if stopped.is_deleted && *answer == ErrorCode::None {
                self.topics.remove(&stopped.topic, stopped.index);
            }
        }
        answers
    }
}

/// Requests a shard to stop its partitions. Returns an error code for each, in order.
struct StopQuestion {
    partitions: Arc<[StoppedPartition]>,
    /// The places in the request, with the partitions there.
    stopped: Vec<(usize, PartitionKey)>,
}

impl Question for StopQuestion {
    type Answer = Vec<ErrorCode>;

    fn serve(self, shard: &Rc<Shard>, done: AnswerSender<Vec<ErrorCode>>) {
        let shard = shard.clone();
        ring::spawn(async move {
            let _lock = shard.log_creation.lock().await;
            let mut answers = Vec::with_capacity(self.stopped.len());
            for (at, key) in &self.stopped {
                let stopped = stop(&shard, &self.partitions[*at], key).await;
                answers.push(stopped.err().unwrap_or(ErrorCode::None));
            }
            done.put(answers);
        });
    }
}

async fn stop(
    shard: &Rc<Shard>,
    stopped: &StoppedPartition,
    key: &PartitionKey,
) -> Result<(), ErrorCode> {
    replica(shard, key).on_stop(stopped.epoch)?;
    if stopped.is_deleted {
        return shard.delete_partition(key).await;
    }
    if let Some(partition) = shard.partition(key) {
        shard.stop_following(&partition);
    }
    Ok(())
}
