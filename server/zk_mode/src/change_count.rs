//! Raises this broker's change count after its start and after each change of the cluster's metadata: first in
//! ZooKeeper, then in the log directories. `detect_wrong_zookeeper` recognizes an older ZooKeeper by it.
//!
//! Runs on the metadata shard. Only a shutdown waits for it (`directory_change_count`).

use std::rc::Rc;
use std::sync::Arc;
use std::time::{Duration, Instant};

use broker::shard::Shard;
use controller::zk_broker::LastSeenZkClusterAndCounter;
use controller::zookeeper::{ZkRestoreDetectionCounter, ZnodeContent, ZnodePath};
use logging::repeated;
use ring::event::{LocalNotify, first_of};
use zookeeper::{ZkRejectionReason, ZkResult, ZkWriteOp, ZooKeeperClient};

use super::live_image::LiveMetadataImage;
use super::metadata_reader::ZkMetadataReader;
use super::{PAUSE_AFTER_ERROR, ZkModeBrokerComponents, cluster_and_broker_id};

/// The average time between counts while the metadata keeps changing. Changes in between share the next count.
const INTERVAL: Duration = Duration::from_millis(100);
/// The counts that may follow each other without a pause. One act of an operator causes several changes, and a backup
/// that is taken right after it must have the count of the last one.
const BURST: u32 = 20;

/// Counts until the node stops. The broker must be registered: another process may have its id until then.
pub async fn count_forever(
    shard: Rc<Shard>,
    broker: Rc<ZkModeBrokerComponents>,
    live: Arc<LiveMetadataImage>,
) {
    // A task for each directory: a disk that hangs does not hold up the others.
    let raised = Rc::new(LocalNotify::default());
    for directory in 0..shard.node.directories.count() {
        let (shard, broker) = (shard.clone(), broker.clone());
        ring::spawn(store_forever(shard, directory, broker, raised.clone()));
    }
    let (of_task, directories) = (broker.clone(), shard.node.directories.count());
    ring::spawn(async move { of_task.stored_count.publish_forever(directories).await });
    let (stored, verifier) = (&broker.stored_count, &broker.verifier);
    let mut paced_until = ring::timer::now();
    loop {
        let (image, seen) = (live.newest(), stored.raised_from());
        match raise(&*broker.session, &seen).await {
            Ok(count) => {
                verifier.on_counted(count, image.clone());
                raised.notify();
                let pause = pause_after_count(&mut paced_until, ring::timer::now());
                let changed = async {
                    ring::timer::sleep(pause).await;
                    live.changed_from(&image).await;
                };
                first_of(changed, stored.needs_count()).await;
            }
            Err(error) => {
                if error.rejected().is_some() && repeated::due(error.to_string()).is_some() {
                    tracing::error!(
                        znode = %ZnodePath::ChangeCount(seen.broker),
                        %error,
                        "could not write this broker's change count to ZooKeeper; retrying. Until then it would not \
                         notice if ZooKeeper were restored from a backup"
                    );
                }
                ring::timer::sleep(PAUSE_AFTER_ERROR).await;
            }
        }
    }
}

/// `paced_until` is when the counts so far would have been done, at one for each [`INTERVAL`].
fn pause_after_count(paced_until: &mut Instant, now: Instant) -> Duration {
    *paced_until = (*paced_until).clamp(now, now + INTERVAL * BURST) + INTERVAL;
    (*paced_until - now).saturating_sub(INTERVAL * BURST)
}

/// Reads each new block of producer ids, which is a change that no request reports to the other brokers.
pub async fn follow_producer_ids(reader: ZkMetadataReader<'_>) {
    loop {
        let watched = reader.zookeeper.watch(&ZnodePath::ProducerIds).await;
        match (watched, reader.read_producer_ids().await) {
            (Ok((_, changed)), Ok(())) => changed.await,
            _ => ring::timer::sleep(PAUSE_AFTER_ERROR).await,
        }
    }
}

async fn raise(
    zookeeper: &dyn ZooKeeperClient,
    seen: &LastSeenZkClusterAndCounter,
) -> ZkResult<ZkRestoreDetectionCounter> {
    let (znode, count) = (ZnodePath::ChangeCount(seen.broker), seen.count.next());
    let replace = ZkWriteOp::overwrite(znode.clone(), count.to_bytes());
    let written = match zookeeper.write(vec![replace]).await {
        // After the znodes of the whole cluster were deleted, the count must not suggest that they are complete.
        Err(error)
            if error.rejected() == Some(&ZkRejectionReason::Missing)
                && cluster_and_broker_id::read_cluster_id(zookeeper)
                    .await?
                    .as_ref()
                    == Some(&seen.cluster_id) =>
        {
            zookeeper.create_parents(&znode).await?;
            let create = ZkWriteOp::put(znode, count.to_bytes(), None);
            zookeeper.write(vec![create]).await
        }
        written => written,
    };
    written.map(|_| count)
}

async fn store_forever(
    shard: Rc<Shard>,
    directory: usize,
    broker: Rc<ZkModeBrokerComponents>,
    raised: Rc<LocalNotify>,
) {
    let verifier = &broker.verifier;
    let mut stored = verifier.last_seen();
    loop {
        while verifier.last_seen() == stored {
            raised.wait().await;
        }
        stored = verifier.last_seen();
        let (directories, seen) = (shard.node.directories.clone(), stored.clone());
        let disk = directories.disk_at(directory);
        let write = move || directories.write_last_seen(directory, &seen);
        if disk.offload(ring::DiskCallKind::Sync, write).await {
            broker.stored_count.on_stored(directory, stored.count);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_burst_of_changes_is_counted_at_once_and_later_ones_at_the_interval() {
        let mut now = Instant::now();
        let mut paced_until = now;
        for _ in 0..2 {
            for _ in 0..BURST {
                assert_eq!(pause_after_count(&mut paced_until, now), Duration::ZERO);
            }
            for _ in 0..3 {
                assert_eq!(pause_after_count(&mut paced_until, now), INTERVAL);
                now += INTERVAL;
            }
            // A long time without changes allows one burst, not more.
            now += Duration::from_secs(3600);
        }
    }
}
