//! Stores in ZooKeeper the last change count that all log directories of this broker have on disk. A
//! directory with a lower one is an older copy of itself, which the marker of a clean shutdown cannot show.
//!
//! ```text
//!                                      directory   stored count
//! a backup is taken                        7            7
//! records are written; the broker stops    8            8
//! the backup is restored                   7            8       its logs are incomplete
//! ```
//!
//! Lives on the metadata shard. Invariant: the stored count is written after the directories.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use controller::zk_broker::{LastSeenZkClusterAndCounter, is_older_copy};
use controller::zookeeper::{ZkRestoreDetectionCounter, ZnodeContent, ZnodePath};
use logging::repeated;
use protocol::ids::BrokerId;
use ring::event::LocalNotify;
use ring::timer::{sleep, timeout};
use zookeeper::{ZkResult, ZkWriteOp, ZooKeeperClient, read_valid};

use super::PAUSE_AFTER_ERROR;
use super::detect_wrong_zookeeper::WrongOrStaleZkDetector;

/// How long a shutdown waits for its count.
const SHUTDOWN_WAIT_MAX: Duration = Duration::from_secs(5);

/// Tracks the change count of each log directory, and stores in ZooKeeper the count that all have reached.
pub struct LogDirMetadataChangeCounter {
    zookeeper: Arc<dyn ZooKeeperClient>,
    verifier: Arc<WrongOrStaleZkDetector>,
    /// What this process has written to each directory.
    of_directories: RefCell<BTreeMap<usize, ZkRestoreDetectionCounter>>,
    published: Cell<ZkRestoreDetectionCounter>,
    /// The change count has to exceed this, even if the metadata does not change.
    to_exceed: Cell<Option<ZkRestoreDetectionCounter>>,
    changed: LocalNotify,
}

/// Returns the stored count of a broker, if it has a valid one.
pub async fn read(
    zookeeper: &dyn ZooKeeperClient,
    broker: BrokerId,
) -> ZkResult<Option<ZkRestoreDetectionCounter>> {
    read_valid(zookeeper, &ZnodePath::StoredCount(broker)).await
}

impl LogDirMetadataChangeCounter {
    /// For the broker whose change count `verifier` has.
    pub fn new(zookeeper: Arc<dyn ZooKeeperClient>, verifier: Arc<WrongOrStaleZkDetector>) -> Self {
        LogDirMetadataChangeCounter {
            zookeeper,
            verifier,
            of_directories: RefCell::default(),
            published: Cell::default(),
            to_exceed: Cell::default(),
            changed: LocalNotify::default(),
        }
    }

    /// The directory with this index has a count on disk, or has failed.
    pub fn on_stored(&self, directory: usize, count: ZkRestoreDetectionCounter) {
        self.of_directories.borrow_mut().insert(directory, count);
        self.changed.notify();
    }

    /// Writes each count to ZooKeeper that this number of directories has stored.
    pub async fn publish_forever(&self, directories: usize) {
        loop {
            let of_directory = |n| self.of_directories.borrow().get(&n).copied();
            let stored = (0..directories).map(of_directory).min().flatten();
            let Some(count) = stored.filter(|count| *count > self.published.get()) else {
                self.changed.wait().await;
                continue;
            };
            match self.publish(count).await {
                Ok(true) => {
                    self.published.set(count);
                    self.changed.notify();
                    continue;
                }
                Err(error)
                    if error.rejected().is_some()
                        && repeated::due(format!("stored count: {error}")).is_some() =>
                {
                    tracing::error!(
                        %error,
                        "could not write this broker's stored count to ZooKeeper; retrying. Until then it would not \
                         notice if its logs were restored from a backup"
                    );
                }
                Ok(false) | Err(_) => {}
            }
            sleep(PAUSE_AFTER_ERROR).await;
        }
    }

    /// Stores one more count after the logs are closed, so that every earlier backup is older.
    pub async fn count_shutdown(&self) {
        let before = self.raised_from().count;
        self.exceed(before);
        let published = async {
            while self.published.get() <= before {
                self.changed.wait().await;
            }
        };
        let is_connected = self.zookeeper.away_for().is_zero();
        if !is_connected || timeout(SHUTDOWN_WAIT_MAX, published).await.is_err() {
            tracing::warn!(
                "could not record the shutdown in ZooKeeper; a recent copy of the log directories would be taken for \
                 a crash"
            );
        }
    }

    /// Whether a later process of this broker has run, or a later state of this one: a snapshot of a virtual machine
    /// was resumed. Must be called before the broker registers again.
    pub async fn is_resumed_copy(&self) -> ZkResult<bool> {
        let own = self.verifier.last_seen();
        let stored = read(&*self.zookeeper, own.broker).await?;
        let is_older =
            |stored: &ZkRestoreDetectionCounter| is_older_copy(Some(own.count.0), Some(stored.0));
        let Some(stored) = stored.filter(is_older) else {
            return Ok(false);
        };
        tracing::warn!(
            own = own.count.0,
            stored = stored.0,
            "this broker has had a higher change count than this process knows: it was resumed from a snapshot, or \
             another process had its id. Its logs lead only after a comparison with the other replicas"
        );
        self.published.set(stored);
        self.exceed(stored);
        Ok(true)
    }

    /// What the next change count follows.
    pub fn raised_from(&self) -> LastSeenZkClusterAndCounter {
        let mut seen = self.verifier.last_seen();
        seen.count = seen.count.max(self.to_exceed.get().unwrap_or_default());
        seen
    }

    /// Ends when the change count has to be raised without a change of metadata.
    pub async fn needs_count(&self) {
        while self.to_exceed.get() < Some(self.verifier.last_seen().count) {
            self.changed.wait().await;
        }
    }

    fn exceed(&self, count: ZkRestoreDetectionCounter) {
        self.to_exceed.set(Some(count));
        self.changed.notify();
    }

    /// Returns false, and writes nothing, while this process is not registered: it may be a resumed copy.
    async fn publish(&self, count: ZkRestoreDetectionCounter) -> ZkResult<bool> {
        let broker = self.verifier.last_seen().broker;
        let znode = ZnodePath::StoredCount(broker);
        let registration = self.zookeeper.read(&ZnodePath::Broker(broker));
        let found = self.zookeeper.read(&znode).await?;
        if registration.await?.and_then(|it| it.owner) != Some(self.zookeeper.session()) {
            return Ok(false);
        }
        if found.is_none() {
            self.zookeeper.create_parents(&znode).await?;
        }
        let step = ZkWriteOp::put(znode, count.to_bytes(), found.map(|it| it.version));
        self.zookeeper.write(vec![step]).await.map(|_| true)
    }
}

#[cfg(test)]
mod tests {
    use controller::MetadataImage;
    use ring::event::first_of;
    use zookeeper::ZnodeCreateMode;
    use zookeeper::in_memory::InMemoryZooKeeper;

    use super::super::live_image::LiveMetadataImage;
    use super::*;

    const ME: BrokerId = BrokerId(1);

    fn with_count(count: i64, zookeeper: &InMemoryZooKeeper) -> LogDirMetadataChangeCounter {
        let seen = LastSeenZkClusterAndCounter {
            cluster_id: "a".into(),
            broker: ME,
            count: ZkRestoreDetectionCounter(count),
        };
        let verifier = WrongOrStaleZkDetector::new(
            seen,
            Arc::new(LiveMetadataImage::new(MetadataImage::new("a"))),
        );
        LogDirMetadataChangeCounter::new(Arc::new(zookeeper.clone()), Arc::new(verifier))
    }

    #[test]
    fn the_count_of_all_directories_reveals_a_resumed_copy() {
        let mut runtime = ring::Runtime::new(ring::RuntimeOptions::default()).unwrap();
        runtime.block_on(async {
            let zookeeper = InMemoryZooKeeper::new();
            let (copy, later) = (with_count(5, &zookeeper), with_count(9, &zookeeper));
            assert_eq!(later.publish(ZkRestoreDetectionCounter(9)).await, Ok(false));
            assert_eq!(copy.is_resumed_copy().await, Ok(false));
            let registration = ZkWriteOp::Create {
                znode: ZnodePath::Broker(ME),
                data: Vec::new(),
                lifetime: ZnodeCreateMode::Ephemeral,
            };
            zookeeper.write(vec![registration]).await.unwrap();
            later.on_stored(0, ZkRestoreDetectionCounter(9));
            later.on_stored(1, ZkRestoreDetectionCounter(8));
            let published = async {
                while later.published.get() == ZkRestoreDetectionCounter(0) {
                    later.changed.wait().await;
                }
            };
            first_of(published, later.publish_forever(2)).await;
            assert_eq!(
                read(&zookeeper, ME).await,
                Ok(Some(ZkRestoreDetectionCounter(8)))
            );
            assert_eq!(later.is_resumed_copy().await, Ok(false));
            assert_eq!(copy.is_resumed_copy().await, Ok(true));
            copy.needs_count().await;
            assert_eq!(copy.raised_from().count, ZkRestoreDetectionCounter(8));
        });
    }
}
