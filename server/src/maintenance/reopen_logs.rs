//! Retries logs that could not be created or opened, for example because the disk was full, no file
//! descriptors were left, or a directory was not writable.
//!
//! Each shard retries its own partitions.

use std::rc::Rc;
use std::time::Duration;

use broker::shard::Shard;
use broker::shard::partition_lifecycle::MissingLogReason;
use cluster::metadata::assign_directories::{report_directories, unreported_directory};
use engine::{LogOpenError, TopicPartition};
use node::TopicIdPartition;

/// The pause between two rounds.
const INTERVAL: Duration = Duration::from_secs(1);
/// The number of failures that end a round. The next round continues after them.
const FAILURES_MAX: usize = 16;

/// Retries for as long as the shard runs.
pub async fn reopen_forever(shard: Rc<Shard>) {
    let mut begin = 0;
    loop {
        shard.until_any_is_offline().await;
        ring::timer::sleep(INTERVAL).await;
        let mut keys = shard.node.offline.keys();
        keys.retain(|key| shard.owns(key) && shard.partition(key).is_none());
        if keys.is_empty() {
            continue;
        }
        keys.sort_by_key(|key| (key.topic_id.0, key.partition));
        begin %= keys.len();
        keys.rotate_left(begin);
        let mut failures = 0;
        for key in keys {
            let _lock = shard.log_creation.lock().await;
            if shard.is_stopping() {
                return;
            }
            if let Err(error) = reopen(&shard, key).await {
                tracing::debug!(?key, %error, "could not open a partition; retrying");
                failures += 1;
                begin += 1;
            }
            if failures == FAILURES_MAX {
                break;
            }
        }
    }
}

/// Creates or opens the log of a partition, unless the partition was deleted or is no longer offline: other tasks
/// get the lock between two partitions of a round.
async fn reopen(shard: &Rc<Shard>, key: TopicIdPartition) -> Result<(), LogOpenError> {
    if !shard.owns(&key) || !shard.node.offline.contains(&key) || shard.partition(&key).is_some() {
        return Ok(());
    }
    if shard.node.offline.is_refused(&key) {
        return Ok(());
    }
    if shard.is_image_pending.get() {
        return Ok(()); // It would keep the role and settings of the former image.
    }
    let image = shard.image();
    let Some(topic) = image.topic_by_id(key.topic_id) else {
        return Ok(());
    };
    let Some(state) = topic.partition(key.partition) else {
        return Ok(());
    };
    let settings = shard.node.topic_settings(&image, &topic.name);
    let opening = shard.prepare_log(&topic.name, key, &settings, MissingLogReason::Failed);
    let opening = opening.await?;
    let directory = unreported_directory(&shard.node, key, state, &opening.log);
    report_directories(shard, directory.into_iter().collect());
    shard.open_partition(opening, &shard.node.metadata_mode.initial_state(state));
    shard.node.offline.remove(&key);
    tracing::info!(partition = %TopicPartition::new(&topic.name, key.partition), "partition is online again");
    Ok(())
}

#[cfg(test)]
mod tests {
    use protocol::ids::PartitionIndex;

    use super::*;
    use crate::coordination::tests::with_broker;

    #[test]
    fn a_log_is_retried_only_while_its_partition_is_offline() {
        with_broker(async |broker| {
            let shard = &broker.shard;
            let key = TopicIdPartition {
                topic_id: shard.image().topic("t").unwrap().id,
                partition: PartitionIndex(0),
            };
            shard.place_on_only_shard(key);
            reopen(shard, key).await.unwrap();
            assert!(shard.partition(&key).is_none());
            shard.node.offline.add(key);
            reopen(shard, key).await.unwrap();
            assert!(shard.partition(&key).is_some());
        });
    }
}
