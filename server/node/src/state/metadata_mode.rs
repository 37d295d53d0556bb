//! Whether the node is standalone, a broker in ZooKeeper mode or a broker in a KRaft cluster, what follows from
//! that, and its state as a broker in ZooKeeper mode.

use std::borrow::Cow;
use std::sync::atomic::{AtomicBool, AtomicI32, AtomicI64, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Instant;

use controller::image::{LeaderRecoveryState, MetadataImage, PartitionEpoch, PartitionImage};
use controller::zk_broker::{ReceivedLeaderAndIsrTopic, UnreportedLosses};
use controller::zookeeper::BrokerLogDataLossStatuses;
use protocol::ids::{BrokerEpoch, BrokerId, LeaderEpoch};

use super::event_counters::ZkControllerStatistics;
use super::kraft_controller_status::KraftControllerStatus;
use super::kraft_status::KraftBrokerStatus;
use super::waiters::Waiters;

/// Where the metadata is kept, and so who assigns the roles of this node's partitions.
#[derive(Debug)]
pub enum MetadataMode {
    /// The node is a cluster of its own: its partitions have the roles that the image says.
    Standalone,
    /// The node is in a cluster with ZooKeeper: its partitions have the roles of
    /// the controller's LeaderAndIsr requests, whatever the image says.
    ZooKeeper(ZkBrokerStatus),
    /// The node is a broker under a quorum of KRaft controllers: its partitions have the roles that the image says,
    /// and the image follows the quorum's metadata log.
    Kraft(Arc<KraftBrokerStatus>),
    /// The node is a controller of a KRaft quorum. It has no partitions: a broker in the same process is a node of its own.
    KraftController(Arc<KraftControllerStatus>),
}

impl MetadataMode {
    /// Whether replicas are opened, given roles and removed as the image says, and not at a controller's request.
    pub fn roles_come_from_image(&self) -> bool {
        match self {
            MetadataMode::Standalone | MetadataMode::Kraft(_) => true,
            MetadataMode::ZooKeeper(_) | MetadataMode::KraftController(_) => false,
        }
    }

    /// Whether other brokers may lead partitions, or have replicas of them.
    pub fn has_other_brokers(&self) -> bool {
        match self {
            MetadataMode::ZooKeeper(_)
            | MetadataMode::Kraft(_)
            | MetadataMode::KraftController(_) => true,
            MetadataMode::Standalone => false,
        }
    }

    /// Whether this node decides and stores changes of the metadata. Otherwise it asks the active controller.
    pub fn decides_changes(&self) -> bool {
        match self {
            MetadataMode::Standalone
            | MetadataMode::ZooKeeper(_)
            | MetadataMode::KraftController(_) => true,
            MetadataMode::Kraft(_) => false,
        }
    }

    /// Whether a stored change of a topic may not be carried out yet.
    pub fn applies_changes_later(&self) -> bool {
        matches!(self, MetadataMode::ZooKeeper(_))
    }

    /// Whether admin requests are checked and answered as by Kafka's brokers before KRaft, where the two differ.
    pub fn has_old_admin_rules(&self) -> bool {
        matches!(self, MetadataMode::ZooKeeper(_))
    }

    /// The state in which a partition is opened that is `recorded` in the image.
    pub fn initial_state<'a>(&self, recorded: &'a PartitionImage) -> Cow<'a, PartitionImage> {
        match self.roles_come_from_image() {
            true => Cow::Borrowed(recorded),
            false => Cow::Owned(unassigned_partition()),
        }
    }
}

/// The state of this broker in a ZooKeeper cluster: its epoch, the controller, and whether it is shutting
/// down.
#[derive(Debug)]
pub struct ZkBrokerStatus {
    epoch: AtomicI64,
    controller: AtomicI32,
    is_elected: AtomicBool,
    is_leaving: AtomicBool,
    /// The registration with the KRaft quorum, during a migration (KIP-866).
    migration: Option<Arc<KraftBrokerStatus>>,
    has_kraft_controller: AtomicBool,
    /// The conditions of the logs, until a controller knows them.
    unreported: Mutex<UnreportedLosses>,
    has_early_acks: AtomicBool,
    early_acks_waiters: Waiters,
    /// When the process first registered.
    pub joined_at: Instant,
    pub controller_statistics: Box<ZkControllerStatistics>,
}

const NO_CONTROLLER: i32 = -1;

impl ZkBrokerStatus {
    /// A broker with the epoch of its first registration.
    pub fn new(epoch: BrokerEpoch) -> ZkBrokerStatus {
        ZkBrokerStatus {
            epoch: AtomicI64::new(epoch.0),
            controller: AtomicI32::new(NO_CONTROLLER),
            is_elected: AtomicBool::new(false),
            is_leaving: AtomicBool::new(false),
            migration: None,
            has_kraft_controller: AtomicBool::new(false),
            unreported: Mutex::default(),
            has_early_acks: AtomicBool::new(false),
            early_acks_waiters: Waiters::default(),
            joined_at: Instant::now(),
            controller_statistics: Box::default(),
        }
    }

    /// The same for a broker that registers with a KRaft quorum too, if `migration` is given.
    pub fn with_migration(self, migration: Option<Arc<KraftBrokerStatus>>) -> ZkBrokerStatus {
        ZkBrokerStatus { migration, ..self }
    }

    /// The broker's state in the KRaft quorum, if `zookeeper.metadata.migration.enable` is set.
    pub fn migration(&self) -> Option<&Arc<KraftBrokerStatus>> {
        self.migration.as_ref()
    }

    /// The same while a KRaft controller controls the cluster.
    pub fn kraft_control(&self) -> Option<&Arc<KraftBrokerStatus>> {
        self.migration()
            .filter(|_| self.has_kraft_controller.load(Ordering::Acquire))
    }

    /// The epoch of the newest registration in ZooKeeper, which the controller names in its requests.
    pub fn epoch(&self) -> BrokerEpoch {
        BrokerEpoch(self.epoch.load(Ordering::Acquire))
    }

    /// The node was registered again, because its session had expired.
    pub fn registered(&self, epoch: BrokerEpoch) {
        self.epoch.store(epoch.0, Ordering::Release);
    }

    /// The broker that is the controller, if it is known.
    pub fn controller(&self) -> Option<BrokerId> {
        let id = self.controller.load(Ordering::Relaxed);
        (id != NO_CONTROLLER).then_some(BrokerId(id))
    }

    /// The logs were found in these conditions.
    pub fn on_logs_assessed(&self, logs: BrokerLogDataLossStatuses) {
        *self.unreported.lock().expect("lock poisoned") = UnreportedLosses::new(logs);
    }

    /// A controller has assigned these roles to broker `me`, and so has stored the conditions of their logs.
    pub fn on_roles(
        &self,
        topics: &[ReceivedLeaderAndIsrTopic],
        image: &MetadataImage,
        me: BrokerId,
    ) {
        let mut unreported = self.unreported.lock().expect("lock poisoned");
        for topic in topics {
            for partition in &topic.partitions {
                unreported.on_role(&topic.name, partition.index);
            }
        }
        unreported.remaining_in(image, me);
    }

    /// What the next registration of broker `me` says about its logs, also that of its next process.
    pub fn unreported_logs(
        &self,
        image: &MetadataImage,
        me: BrokerId,
    ) -> BrokerLogDataLossStatuses {
        let mut unreported = self.unreported.lock().expect("lock poisoned");
        unreported.remaining_in(image, me)
    }

    /// A producer does not wait for the followers. Only the first call after [`Self::take_early_acks`] writes.
    #[inline]
    pub fn on_early_acks(&self) {
        if !self.has_early_acks.load(Ordering::Relaxed) {
            self.has_early_acks.store(true, Ordering::Relaxed);
            self.early_acks_waiters.wake();
        }
    }

    /// Whether there was a request with acks=0 or acks=1 since the last call.
    pub fn take_early_acks(&self) -> bool {
        self.has_early_acks.swap(false, Ordering::Relaxed)
    }

    /// Ends when [`Self::take_early_acks`] would return true.
    pub async fn early_acks(&self) {
        let has_any = || self.has_early_acks.load(Ordering::Relaxed).then_some(());
        self.early_acks_waiters.until(has_any).await;
    }

    /// The broker hands its leaderships over, and stops afterwards.
    pub fn begin_leaving(&self) {
        self.is_leaving.store(true, Ordering::Release);
    }

    /// Whether the broker is about to stop.
    pub fn is_leaving(&self) -> bool {
        self.is_leaving.load(Ordering::Acquire)
    }

    /// Whether this broker is the controller.
    pub fn is_elected(&self) -> bool {
        self.is_elected.load(Ordering::Acquire)
    }

    /// This broker is the controller.
    pub fn begin_term(&self) {
        self.is_elected.store(true, Ordering::Release);
    }

    /// This broker is no longer the controller.
    pub fn end_term(&self) {
        self.is_elected.store(false, Ordering::Release);
    }

    /// This broker controls the cluster.
    pub fn follow_controller(&self, id: BrokerId) {
        self.controller.store(id.0, Ordering::Relaxed);
        self.has_kraft_controller.store(false, Ordering::Release);
    }

    /// The leader of the KRaft quorum controls the cluster, and so no broker does.
    pub fn follow_kraft_controller(&self) {
        self.has_kraft_controller.store(true, Ordering::Release);
        self.controller.store(NO_CONTROLLER, Ordering::Relaxed);
    }
}

/// A partition before the controller has assigned a role to this node. Every leader epoch is newer.
pub fn unassigned_partition() -> PartitionImage {
    PartitionImage {
        replicas: Vec::new(),
        directories: Vec::new(),
        isr: Vec::new(),
        removing: Vec::new(),
        adding: Vec::new(),
        leader: None,
        recovery: LeaderRecoveryState::Recovered,
        leader_epoch: LeaderEpoch(-1),
        partition_epoch: PartitionEpoch(-1),
        eligible_leaders: Vec::new(),
        unclean: Vec::new(),
        elr: Vec::new(),
        last_eligible_leaders: Vec::new(),
        restored_end: None,
        move_rate: 0,
    }
}
