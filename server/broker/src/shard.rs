//! One core's share of the node: its partitions, its connections and its copy of the metadata.
//!
//! A shard runs on one thread, where it is shared by `Rc`. Other shards reach it by messages only (see
//! `messaging`). The configuration and the image are immutable and shared by all shards.
//!
//! Invariant: a partition is on the shard that owns it (`partition_ownership`), and on no other.

pub(crate) mod acl_cache;
pub mod coordinator_partition;
mod demotion;
pub mod isr_changes;
pub(crate) mod lists;
pub(crate) mod memory_admission;
pub mod messaging;
pub mod partition_lifecycle;
mod partition_ownership;
pub mod role_change_hooks;
pub(crate) mod routes;
pub mod services;
mod take_role;
pub mod task_lock;
pub mod tiered_replicas;
pub mod unwritable_partitions;

use std::any::type_name;
use std::cell::{Cell, Ref, RefCell};
use std::rc::Rc;
use std::sync::Arc;

use config::{ReplicaFetcherRequestVersions, ServerConfig};
use controller::MetadataImage;
use controller::acls::AclIndex;
use controller::image::METADATA_VERSION;
use node::metrics::topics::forget_deleted_topics;
use node::quota::shard_quotas::ShardQuotas;
use node::state::integer_hash_map::TrustedKeyMap;
use node::state::metadata_mode::MetadataMode;
use node::state::partition_owners::PartitionOwnerTable;
use node::{SharedNodeState, TopicIdPartition};
use protocol::error::ErrorCode;
use protocol::ids::{BrokerEpoch, BrokerId, Offset};
use ring::event::LocalNotify;

use crate::partition::Partition;
use crate::partition::log_writer::LogWriter;
use crate::shard::acl_cache::AclCache;
use crate::shard::demotion::ShardDemotion;
use crate::shard::isr_changes::ProposedIsrChanges;
use crate::shard::memory_admission::MemoryQueues;
use crate::shard::messaging::ShardOutbox;
use crate::shard::role_change_hooks::ReplicaRoleChangeListener;
use crate::shard::routes::Routes;
use crate::shard::services::{OptionalService, PerShardService, PerShardServiceRegistry};
use crate::shard::task_lock::TaskLock;

/// The number of a shard, from 0.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct ShardId(pub usize);

/// The shard that changes the cluster's metadata.
pub const METADATA_SHARD: ShardId = ShardId(0);

/// The number of steps of a request that are planned together, and that run in one turn of the
/// shard.
pub const STEPS_MAX: usize = 4096;

pub struct Shard {
    pub id: ShardId,
    /// The state that all shards share.
    pub node: Arc<SharedNodeState>,
    /// The configuration at startup; [`Shard::live`] is the current one.
    pub config: Arc<ServerConfig>,
    pub outbox: Rc<ShardOutbox>,
    /// The requests that wait for memory.
    pub(crate) admission: MemoryQueues,
    pub quotas: Rc<ShardQuotas>,
    pub isr_changes: ProposedIsrChanges,
    pub(crate) acl_cache: AclCache,
    /// Held while a task creates, opens or closes logs, so that a partition's directory is used by
    /// one task at a time.
    pub log_creation: TaskLock,
    /// The partitions have the roles of an image that is not current yet, so none may get one from the current
    /// image. Changed under [`Shard::log_creation`].
    pub is_image_pending: Cell<bool>,
    /// The offset of the image's last record, or of an earlier one. It never decreases.
    pub metadata_offset: Cell<Offset>,
    /// Notified by the shard's periodic checks, which go on while the node has offline partitions.
    pub checked: LocalNotify,
    /// Notified when the shard's thread may end.
    pub ended: LocalNotify,
    image: RefCell<Arc<MetadataImage>>,
    live: RefCell<Arc<ServerConfig>>,
    /// The brokers that are neither fenced nor shutting down, with the epochs of their registrations.
    live_brokers: RefCell<Rc<[(BrokerId, BrokerEpoch)]>>,
    demotion: ShardDemotion,
    partitions: RefCell<TrustedKeyMap<TopicIdPartition, Rc<Partition>>>,
    owners: RefCell<PartitionOwnerTable>,
    routes: RefCell<Routes>,
    pub log_writer: Rc<LogWriter>,
    services: PerShardServiceRegistry,
    hooks: &'static [&'static dyn ReplicaRoleChangeListener],
    stopping: Cell<bool>,
    stop_began: LocalNotify,
}

impl Shard {
    /// A shard without partitions and connections.
    pub fn new(
        id: ShardId,
        node: Arc<SharedNodeState>,
        outbox: Rc<ShardOutbox>,
        image: Arc<MetadataImage>,
        services: PerShardServiceRegistry,
        hooks: &'static [&'static dyn ReplicaRoleChangeListener],
    ) -> Rc<Shard> {
        let config = node.config.clone();
        let metadata_offset = match &node.metadata_mode {
            MetadataMode::Standalone => node.broker_epoch(&image).0,
            MetadataMode::ZooKeeper(_) => 0,
            MetadataMode::KraftController(_) => -1,
            MetadataMode::Kraft(status) => status.installed_offset().0,
        };
        let quotas = ShardQuotas::new(node.quota_buckets.clone(), config.quota_windows, &image);
        Rc::new(Shard {
            id,
            owners: RefCell::new(node.partition_owners()),
            admission: MemoryQueues::new(&node.memory_budget.exceeding),
            node,
            config: config.clone(),
            outbox,
            quotas: Rc::new(quotas),
            isr_changes: ProposedIsrChanges::default(),
            acl_cache: AclCache::default(),
            routes: RefCell::default(),
            log_writer: Rc::default(),
            log_creation: TaskLock::default(),
            is_image_pending: Cell::new(false),
            metadata_offset: Cell::new(Offset(metadata_offset)),
            checked: LocalNotify::new(),
            ended: LocalNotify::new(),
            live: RefCell::new(Arc::new(config.with_dynamic(&image))),
            live_brokers: RefCell::new(live_brokers(&image)),
            image: RefCell::new(own_image(id, image)),
            demotion: ShardDemotion::default(),
            partitions: RefCell::default(),
            services,
            hooks,
            stopping: Cell::new(false),
            stop_began: LocalNotify::new(),
        })
    }

    /// The partitions that are in the image with their topics' settings. Nothing may be removed from other logs.
    pub fn partitions_of_known_topics(&self) -> Vec<Rc<Partition>> {
        let (image, mut partitions) = (self.image(), self.partitions());
        partitions.retain(|it| {
            it.key.state_in(&image).is_some() && image.knows_settings(it.key.topic_id)
        });
        partitions
    }

    pub fn topics_deleted(&self, names: &[String]) {
        for hook in self.hooks {
            hook.topics_deleted(self, names);
        }
    }

    /// The service of this type, which another module of the server keeps on this shard.
    pub fn service<T: PerShardService>(&self) -> &T {
        self.services.get()
    }

    /// A service that only [`METADATA_SHARD`] has. Panics on other shards, and if the service belongs to
    /// another [`MetadataMode`].
    pub fn metadata_service<T: OptionalService>(&self) -> &T {
        let service = self.service::<Option<T>>().as_ref();
        service.unwrap_or_else(|| panic!("shard {} has no {}", self.id.0, type_name::<T>()))
    }

    /// Replaces the image; `live` is the configuration in it.
    pub fn set_image(&self, image: Arc<MetadataImage>, live: Arc<ServerConfig>) {
        let live_brokers = live_brokers(&image);
        self.quotas.set_image(&image);
        forget_deleted_topics(|id| image.topic_by_id(id).is_some());
        *self.image.borrow_mut() = own_image(self.id, image);
        self.forget_routes();
        if live_brokers != *self.live_brokers.borrow() {
            for partition in self.partitions() {
                partition.set_live_brokers(&live_brokers);
            }
            *self.live_brokers.borrow_mut() = live_brokers;
        }
        *self.live.borrow_mut() = live;
        if self.id == METADATA_SHARD {
            self.set_remote_limits();
            self.report_settings();
        }
    }

    /// Lets the heartbeats have the current settings of demotions and of the balancer.
    pub fn report_settings(&self) {
        if let Some(status) = self.node.kraft_broker() {
            let settings = &self.live.borrow().replication;
            status.demotion.set_allowed(settings.allows_demotions);
            status.balance.set_settings(settings.balance);
        }
    }

    /// Gives the store of tiered storage its current limits.
    pub fn set_remote_limits(&self) {
        if let (Some(remote), Some(settings)) = (&self.node.remote, &self.live.borrow().tiering) {
            remote.store.set_rates(settings.rates);
            remote.store.set_uploads_max(settings.store.uploads_max);
        }
    }

    /// Makes the shard reject new work, and ends the waits of fetches.
    pub fn stop(&self) {
        self.stopping.set(true);
        self.stop_began.notify();
    }

    pub async fn until_stopping(&self) {
        while !self.is_stopping() {
            self.stop_began.wait().await;
        }
    }

    /// Waits until the node has an offline partition.
    pub async fn until_any_is_offline(&self) {
        while self.node.offline.is_empty() {
            self.checked.wait().await;
        }
    }

    /// Runs `work` on shard `to`: at once if that is this shard, otherwise when its mailbox is
    /// read.
    pub fn post_to(self: &Rc<Self>, to: ShardId, work: impl FnOnce(&Rc<Shard>) + Send + 'static) {
        if to == self.id {
            work(self);
        } else {
            self.outbox.post(to, Box::new(work));
        }
    }

    /// Whether appends to a partition would take the memory that requests for other disks need.
    pub fn is_stalled_for_memory(&self, partition: &Partition) -> bool {
        partition.disk_stalled_for(ring::timer::now()) >= self.node.directories.memory_wait_max()
    }

    /// The current metadata on this shard.
    pub fn image(&self) -> Arc<MetadataImage> {
        self.image.borrow().clone()
    }

    /// The ACLs of the current metadata, without a change of the image's reference count.
    pub fn acls(&self) -> Ref<'_, AclIndex> {
        Ref::map(self.image.borrow(), |image| image.acls())
    }

    /// The current configuration, including dynamic settings.
    pub fn live(&self) -> Arc<ServerConfig> {
        self.live.borrow().clone()
    }

    /// The same for the paths of records, without a change of the reference count, which all shards share.
    pub fn borrow_live(&self) -> Ref<'_, ServerConfig> {
        Ref::map(self.live.borrow(), |live| &**live)
    }

    /// The versions of requests that all brokers of the cluster know.
    pub fn request_versions(&self) -> ReplicaFetcherRequestVersions {
        let level = || self.image.borrow().feature(METADATA_VERSION);
        match self.node.kraft_broker().and_then(|_| level()) {
            Some(level) => ReplicaFetcherRequestVersions::of_level(level),
            None => self.config.replication.request_versions,
        }
    }

    /// The number of shards of the node.
    pub fn count(&self) -> usize {
        self.node.shards
    }

    /// All shards of the node, including this one.
    pub fn ids(&self) -> impl Iterator<Item = ShardId> + use<> {
        (0..self.count()).map(ShardId)
    }

    pub fn partition(&self, key: &TopicIdPartition) -> Option<Rc<Partition>> {
        self.partitions.borrow().get(key).cloned()
    }

    /// A partition of this shard, or the error for a request that expects it here.
    pub fn hosted(&self, key: &TopicIdPartition) -> Result<Rc<Partition>, ErrorCode> {
        self.partition(key)
            .ok_or_else(|| match self.node.offline.contains(key) {
                true => ErrorCode::KafkaStorageError,
                false => ErrorCode::NotLeaderOrFollower,
            })
    }

    pub fn partitions(&self) -> Vec<Rc<Partition>> {
        self.partitions.borrow().values().cloned().collect()
    }

    /// Whether the shard rejects new work.
    pub fn is_stopping(&self) -> bool {
        self.stopping.get()
    }
}

/// Most requests take a reference to the image, so each shard needs a reference count of its own. A copy shares all
/// tables. The metadata shard keeps the original, whose address shows whether it was published.
fn own_image(id: ShardId, image: Arc<MetadataImage>) -> Arc<MetadataImage> {
    match id {
        METADATA_SHARD => image,
        _ => Arc::new(MetadataImage::clone(&image)),
    }
}

fn live_brokers(image: &MetadataImage) -> Rc<[(BrokerId, BrokerEpoch)]> {
    let live = image.brokers().filter(|broker| broker.is_active());
    live.map(|broker| (broker.id, broker.epoch)).collect()
}
