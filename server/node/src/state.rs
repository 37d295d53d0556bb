//! The state that all shards of the node share: configuration, identity, log directories and
//! limits.

pub mod balance;
pub mod connection_limits;
pub mod demotion;
pub mod event_counters;
pub mod fail_over;
pub mod fetch_sessions;
pub mod integer_hash_map;
mod internal_topics;
pub mod kept_retention;
pub mod kraft_controller_status;
pub mod kraft_statistics;
pub mod kraft_status;
pub(crate) mod listener_names;
pub mod listener_security;
pub(crate) mod memory_budget;
pub mod metadata_mode;
pub(crate) mod move_slots;
pub mod moved_producers;
pub mod offline;
pub(crate) mod partition_key;
pub mod partition_owners;
pub(crate) mod published_metadata;
pub mod recent_traffic;
pub mod rejected_first_batches;
pub mod remote_counters;
pub mod remote_logs;
pub mod replica_comparisons;
pub mod shard_placement;
pub mod share_sessions;
pub(crate) mod traffic_history;
pub mod uncompared_logs;
mod waiters;

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::path::Path;
use std::sync::{Arc, Mutex};
use std::thread;

use config::ServerConfig;
use config::describe::BrokerConfigDescriber;
use config::topic_log::TopicSettings;
use controller::image::{MetadataImage, PartitionImage, RegisteredBroker};
use controller::topics::create::NewTopicDefaults;
use protocol::demotion::Demotion;
use protocol::ids::{BrokerEpoch, BrokerId};
use replication::throttle::ReplicationThrottle;
use ring::rate_limiter::RateLimiter;

use crate::directories::LogDirectories;
use crate::quota::address_rates::PerIpConnectionRateLimiter;
use crate::quota::bucket_registry::QuotaBucketRegistry;
use crate::state::connection_limits::ConnectionLimiter;
use crate::state::event_counters::NodeReplicaEventCounters;
use crate::state::kraft_status::KraftBrokerStatus;
use crate::state::listener_names::ListenerNames;
use crate::state::listener_security::ListenerSecurityRegistry;
use crate::state::memory_budget::NodeMemoryLimits;
use crate::state::metadata_mode::{MetadataMode, ZkBrokerStatus};
use crate::state::move_slots::LogDirMoveSlots;
use crate::state::moved_producers::MovedProducerCountsByShard;
use crate::state::offline::OfflinePartitions;
use crate::state::partition_owners::PartitionOwnerTable;
use crate::state::published_metadata::Published;
use crate::state::rejected_first_batches::RejectedFirstProducerBatchTracker;
use crate::state::replica_comparisons::ReplicaComparisons;
use crate::state::shard_placement::{ReplicasToPlaceOnShards, ShardPlacementPlanner};

pub struct SharedNodeState {
    started_at: std::time::Instant,
    pub config: Arc<ServerConfig>,
    /// The number of shards.
    pub shards: usize,
    /// Which shard owns each replica. Requests do not take this lock: shards have their own tables.
    placement: Mutex<ShardPlacementPlanner>,
    pub broker_id: BrokerId,
    /// Standalone, ZooKeeper or KRaft mode, which decides who assigns the roles of partitions.
    pub metadata_mode: MetadataMode,
    /// The current metadata, for threads that are no shards.
    pub published: Published,
    pub directories: Arc<LogDirectories>,
    /// The partitions whose logs are unavailable.
    pub offline: OfflinePartitions,
    pub comparisons: ReplicaComparisons,
    pub first_batches: RejectedFirstProducerBatchTracker,
    pub listener_names: ListenerNames,
    /// The addresses that the open listeners are bound to, by name.
    pub listener_addresses: Mutex<BTreeMap<String, SocketAddr>>,
    /// The certificates and logins of the open listeners.
    pub listener_security: Arc<ListenerSecurityRegistry>,
    /// The rate of moves between log directories.
    pub move_rate: Mutex<RateLimiter>,
    /// The number of concurrent moves.
    pub move_slots: LogDirMoveSlots,
    /// Limits what throttled partitions send to followers.
    pub leader_throttle: Mutex<ReplicationThrottle>,
    /// Limits what throttled partitions fetch from leaders.
    pub follower_throttle: Mutex<ReplicationThrottle>,
    pub connection_limits: Arc<ConnectionLimiter>,
    pub moved_producers: MovedProducerCountsByShard,
    pub console_tickets: status::console_tickets::ConsoleTickets,
    pub fetch_sessions: fetch_sessions::FetchSessionCounts,
    pub share_sessions: share_sessions::ShareSessions,
    /// Set at the start of a broker with tiered storage.
    pub remote: Option<remote_logs::RemoteLogs>,
    pub retention: kept_retention::KeptRetention,
    pub address_rates: Arc<PerIpConnectionRateLimiter>,
    /// What users and client ids have used of their quotas.
    pub quota_buckets: Arc<QuotaBucketRegistry>,
    /// The memory that requests may use.
    pub memory_budget: NodeMemoryLimits,
    pub events: NodeReplicaEventCounters,
    pub traffic: recent_traffic::RecentTraffic,
}

/// The address of a broker for the clients of one listener.
pub struct AdvertisedBrokerAddress {
    pub id: BrokerId,
    /// The advertised host.
    pub host: String,
    /// The advertised port.
    pub port: u16,
    pub rack: Option<String>,
}

impl SharedNodeState {
    /// A node with these directories. `image` has its dynamic settings.
    pub fn new(
        config: ServerConfig,
        metadata_mode: MetadataMode,
        directories: LogDirectories,
        image: &MetadataImage,
    ) -> SharedNodeState {
        let cores = thread::available_parallelism().map_or(1, |n| n.get());
        let shards = shard_count(config.num_shards, cores);
        let live = Arc::new(config.with_dynamic(image));
        directories.cordon(&live.cordoned_log_dirs);
        SharedNodeState {
            started_at: std::time::Instant::now(),
            shards,
            placement: Mutex::new(ShardPlacementPlanner::new(config.node_id, shards)),
            broker_id: config.node_id,
            metadata_mode,
            memory_budget: NodeMemoryLimits::new(config.queued_max_request_bytes, Path::new("/")),
            directories: Arc::new(directories),
            offline: OfflinePartitions::default(),
            comparisons: ReplicaComparisons::default(),
            first_batches: RejectedFirstProducerBatchTracker::default(),
            listener_names: ListenerNames::new(&config),
            listener_addresses: Mutex::default(),
            listener_security: ListenerSecurityRegistry::new(&config).into(),
            move_rate: Mutex::default(),
            leader_throttle: Mutex::default(),
            follower_throttle: Mutex::default(),
            move_slots: LogDirMoveSlots::new(config.num_replica_alter_log_dirs_threads),
            connection_limits: ConnectionLimiter::new(&live.connections).into(),
            published: Published::new(Arc::new(image.clone()), live),
            address_rates: PerIpConnectionRateLimiter::new(config.quota_windows, image),
            moved_producers: MovedProducerCountsByShard::new(shards),
            quota_buckets: Arc::default(),
            fetch_sessions: Default::default(),
            share_sessions: Default::default(),
            remote: None,
            retention: Default::default(),
            traffic: Default::default(),
            console_tickets: Default::default(),
            events: NodeReplicaEventCounters::default(),
            config: Arc::new(config),
        }
    }

    /// Changes the placement, and returns the owners after that. Running shards do not learn of them: see
    /// `shard/partition_ownership`.
    pub fn change_placement(
        &self,
        change: impl FnOnce(&mut ShardPlacementPlanner),
    ) -> PartitionOwnerTable {
        let mut planner = self.placement.lock().expect("lock poisoned");
        change(&mut planner);
        planner.owners()
    }

    /// An empty set of replicas to place, in the node's cluster.
    pub fn no_replicas_to_place(&self, image: &MetadataImage) -> ReplicasToPlaceOnShards {
        match self.metadata_mode.has_other_brokers() {
            true => ReplicasToPlaceOnShards::in_cluster_of(image),
            false => ReplicasToPlaceOnShards::default(),
        }
    }

    /// The assignment by which a replica is placed. On a standalone node the metadata of a former cluster may name
    /// other replicas.
    pub fn replicas_for_placement<'a>(&'a self, state: &'a PartitionImage) -> &'a [BrokerId] {
        match self.metadata_mode.has_other_brokers() {
            true => &state.replicas,
            false => std::slice::from_ref(&self.broker_id),
        }
    }

    /// The newest owners, for a shard that starts and for threads that are no shards. Waits for a change in progress.
    pub fn partition_owners(&self) -> PartitionOwnerTable {
        self.placement.lock().expect("lock poisoned").owners()
    }

    /// Returns the unfenced brokers that have an endpoint for the listener with this number.
    pub fn brokers_for(
        &self,
        image: &MetadataImage,
        listener: usize,
    ) -> Vec<AdvertisedBrokerAddress> {
        self.addresses_of(image.brokers().filter(|broker| !broker.fenced), listener)
    }

    /// Returns the addresses of those brokers that have an endpoint for the listener with this number.
    pub fn addresses_of<'a>(
        &self,
        brokers: impl Iterator<Item = &'a Arc<RegisteredBroker>>,
        listener: usize,
    ) -> Vec<AdvertisedBrokerAddress> {
        let name = self.listener_names.name(listener);
        brokers
            .filter_map(|broker| {
                let endpoint = broker.endpoint(&name)?;
                Some(AdvertisedBrokerAddress {
                    id: broker.id,
                    host: endpoint.host.clone(),
                    port: endpoint.port,
                    rack: broker.rack.clone(),
                })
            })
            .collect()
    }

    /// The node's state as a broker in ZooKeeper mode; `None` in the other modes.
    pub fn zk_broker(&self) -> Option<&ZkBrokerStatus> {
        match &self.metadata_mode {
            MetadataMode::Standalone
            | MetadataMode::Kraft(_)
            | MetadataMode::KraftController(_) => None,
            MetadataMode::ZooKeeper(member) => Some(member),
        }
    }

    /// The demotion that the controller has last named to this broker.
    pub fn demotion(&self) -> Option<Demotion> {
        self.kraft_broker()?.demotion.present()
    }

    /// What the controller has last said of its balancer.
    pub fn balancer(&self) -> protocol::balancer::Status {
        let status = self.kraft_broker().map(|it| it.balance.balancer());
        status.unwrap_or_default()
    }

    /// The node's state as a broker in a KRaft cluster; `None` in the other modes.
    pub fn kraft_broker(&self) -> Option<&Arc<KraftBrokerStatus>> {
        match &self.metadata_mode {
            MetadataMode::Standalone
            | MetadataMode::ZooKeeper(_)
            | MetadataMode::KraftController(_) => None,
            MetadataMode::Kraft(status) => Some(status),
        }
    }

    /// See [`KraftBrokerStatus::is_cut_off`].
    pub fn is_cut_off(&self) -> bool {
        self.kraft_broker().is_some_and(|it| it.is_cut_off())
    }

    /// The node's state as a KRaft controller's broker: always in a KRaft cluster, and in ZooKeeper mode while such a
    /// controller has taken over in a migration. Requests for the controller go to the quorum then.
    pub fn kraft_control(&self) -> Option<&Arc<KraftBrokerStatus>> {
        match &self.metadata_mode {
            MetadataMode::Standalone | MetadataMode::KraftController(_) => None,
            MetadataMode::ZooKeeper(member) => member.kraft_control(),
            MetadataMode::Kraft(status) => Some(status),
        }
    }

    /// Whether the broker hands its leaderships over, and stops afterwards.
    pub fn is_leaving(&self) -> bool {
        match &self.metadata_mode {
            MetadataMode::Standalone | MetadataMode::KraftController(_) => false,
            MetadataMode::ZooKeeper(member) => member.is_leaving(),
            MetadataMode::Kraft(status) => status.is_leaving(),
        }
    }

    /// The epoch of this node's registration, as its controller knows it.
    pub fn broker_epoch(&self, image: &MetadataImage) -> BrokerEpoch {
        match &self.metadata_mode {
            MetadataMode::Standalone => image
                .broker(self.broker_id)
                .map_or(BrokerEpoch(-1), |broker| broker.epoch),
            MetadataMode::ZooKeeper(member) => match member.kraft_control() {
                Some(status) => status.epoch(),
                None => member.epoch(),
            },
            MetadataMode::Kraft(status) => status.epoch(),
            MetadataMode::KraftController(_) => BrokerEpoch::NONE,
        }
    }

    /// Whether this node is the controller. A standalone node always is.
    pub fn is_controller(&self) -> bool {
        match &self.metadata_mode {
            MetadataMode::Standalone => true,
            MetadataMode::ZooKeeper(member) => member.is_elected(),
            MetadataMode::Kraft(_) => false,
            MetadataMode::KraftController(status) => status.led_epoch().is_some(),
        }
    }

    /// The broker that is the controller, if it is known. The controllers of a KRaft cluster are no brokers.
    pub fn controller(&self) -> Option<BrokerId> {
        match &self.metadata_mode {
            MetadataMode::Standalone => Some(self.broker_id),
            MetadataMode::ZooKeeper(member) => member.controller(),
            MetadataMode::Kraft(_) | MetadataMode::KraftController(_) => None,
        }
    }

    /// Whether this is the state of a KRaft controller, and not that of a broker.
    pub fn is_kraft_controller(&self) -> bool {
        matches!(self.metadata_mode, MetadataMode::KraftController(_))
    }

    /// The effective settings of a topic.
    pub fn topic_settings(&self, image: &MetadataImage, topic: &str) -> TopicSettings {
        let broker = BrokerConfigDescriber::new(&self.config, image);
        let mut settings = TopicSettings::of(&broker, image, topic);
        self.retention.apply(image, topic, &mut settings.log);
        settings
    }

    /// Calls `decide` with the defaults for new topics.
    pub fn with_topic_defaults<T>(
        &self,
        image: &MetadataImage,
        decide: impl FnOnce(&NewTopicDefaults<'_>) -> T,
    ) -> T {
        let broker = BrokerConfigDescriber::new(&self.config, image);
        decide(&NewTopicDefaults {
            partitions: self.config.num_partitions,
            replication_factor: self.config.default_replication_factor,
            sources: broker.sources(),
        })
    }
}

/// `num.shards` within its limit. Each shard has a thread, a ring and buffers, so that a mistyped number would take
/// all memory before the node starts.
fn shard_count(configured: Option<usize>, cores: usize) -> usize {
    const SHARDS_MAX: usize = 1024;
    let (wanted, limit) = (configured.unwrap_or(cores), SHARDS_MAX.max(cores));
    if wanted > limit {
        tracing::warn!(
            "num.shards is {wanted}, but the node uses the limit of {limit}; lower or remove the setting"
        );
    }
    wanted.min(limit)
}

#[cfg(test)]
mod tests {
    use super::shard_count;

    #[test]
    fn the_number_of_shards_is_limited() {
        assert_eq!(shard_count(None, 2), 2);
        assert_eq!(shard_count(Some(7), 2), 7);
        assert_eq!(shard_count(Some(100_000), 2), 1024);
        assert_eq!(shard_count(Some(100_000), 2000), 2000);
    }
}
