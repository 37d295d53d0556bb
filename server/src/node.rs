//! The state that all shards of the node share: configuration, identity, log directories and
//! limits.

pub(crate) mod connection_limits;
pub(crate) mod first_batches;
pub(crate) mod listener_names;
pub(crate) mod membership;
pub(crate) mod memory_budget;
pub(crate) mod move_slots;

use std::path::Path;
use std::sync::{Arc, Mutex};
use std::thread;

use controller::config_source::Sources;
use controller::image::{Endpoint, Image};
use controller::topics::create::Defaults;
use protocol::ids::{BrokerEpoch, BrokerId};
use replication::throttle::Throttle;
use ring::rate_limiter::RateLimiter;

use crate::config::ServerConfig;
use crate::config::describe::BrokerConfig;
use crate::config::topic_log::{TopicSettings, topic_settings};
use crate::directories::Directories;
use crate::node::connection_limits::ConnectionLimits;
use crate::node::first_batches::FirstBatches;
use crate::node::listener_names::ListenerNames;
use crate::node::membership::{Member, Membership};
use crate::node::memory_budget::MemoryBudget;
use crate::node::move_slots::MoveSlots;
use crate::partition::offline::OfflinePartitions;

/// The shared state of the node.
pub struct Node {
    /// The configuration.
    pub config: Arc<ServerConfig>,
    /// The number of shards.
    pub shards: usize,
    /// This node's id.
    pub broker_id: BrokerId,
    /// Standalone or ZooKeeper mode, which decides who assigns the roles of partitions.
    pub membership: Membership,
    /// The log directories.
    pub directories: Arc<Directories>,
    /// The partitions whose logs are unavailable.
    pub offline: OfflinePartitions,
    /// The producers whose first batch was rejected.
    pub first_batches: FirstBatches,
    /// The names of the listeners.
    pub listener_names: ListenerNames,
    /// The rate of moves between log directories.
    pub move_rate: Mutex<RateLimiter>,
    /// The number of concurrent moves.
    pub move_slots: MoveSlots,
    /// Limits what throttled partitions send to followers.
    pub leader_throttle: Mutex<Throttle>,
    /// Limits what throttled partitions fetch from leaders.
    pub follower_throttle: Mutex<Throttle>,
    /// The limits on connections.
    pub connection_limits: Arc<ConnectionLimits>,
    /// The memory that requests may use.
    pub memory_budget: MemoryBudget,
}

/// The address of a broker for the clients of one listener.
pub struct BrokerAddress {
    /// The broker's id.
    pub id: BrokerId,
    /// The advertised host.
    pub host: String,
    /// The advertised port.
    pub port: u16,
    /// The broker's rack.
    pub rack: Option<String>,
}

impl Node {
    /// A node with these directories. `image` has its dynamic settings.
    pub fn new(
        config: ServerConfig,
        membership: Membership,
        directories: Directories,
        image: &Image,
    ) -> Node {
        let cores = thread::available_parallelism().map_or(1, |n| n.get());
        Node {
            shards: config.num_shards.unwrap_or(cores),
            broker_id: config.node_id,
            membership,
            memory_budget: MemoryBudget::new(config.queued_max_request_bytes, Path::new("/")),
            directories: Arc::new(directories),
            offline: OfflinePartitions::default(),
            first_batches: FirstBatches::default(),
            listener_names: ListenerNames::new(&config),
            move_rate: Mutex::default(),
            leader_throttle: Mutex::default(),
            follower_throttle: Mutex::default(),
            move_slots: MoveSlots::new(config.num_replica_alter_log_dirs_threads),
            connection_limits: ConnectionLimits::new(&config.with_dynamic(image).connections)
                .into(),
            config: Arc::new(config),
        }
    }

    /// Returns the brokers that have an endpoint for the listener with this number.
    pub fn brokers_for(&self, image: &Image, listener: usize) -> Vec<BrokerAddress> {
        let name = self.listener_names.name(listener);
        let address = |id, endpoint: &Endpoint, rack: &Option<String>| BrokerAddress {
            id,
            host: endpoint.host.clone(),
            port: endpoint.port,
            rack: rack.clone(),
        };
        let brokers = image.brokers().filter(|broker| !broker.fenced);
        brokers
            .filter_map(|broker| {
                let endpoint = broker.endpoint(&name)?;
                Some(address(broker.id, endpoint, &broker.rack))
            })
            .collect()
    }

    /// The node's state as a broker in ZooKeeper mode; `None` if it is standalone.
    pub fn member(&self) -> Option<&Member> {
        match &self.membership {
            Membership::Standalone => None,
            Membership::Member(member) => Some(member),
        }
    }

    /// The epoch of this node's registration.
    pub fn broker_epoch(&self, image: &Image) -> BrokerEpoch {
        match &self.membership {
            Membership::Standalone => image
                .broker(self.broker_id)
                .map_or(BrokerEpoch(-1), |broker| broker.epoch),
            Membership::Member(member) => member.epoch(),
        }
    }

    /// Whether this node is the controller. A standalone node always is.
    pub fn is_controller(&self) -> bool {
        self.member().is_none_or(Member::is_elected)
    }

    /// The broker that is the controller, if it is known.
    pub fn controller(&self) -> Option<BrokerId> {
        match &self.membership {
            Membership::Standalone => Some(self.broker_id),
            Membership::Member(member) => member.controller(),
        }
    }

    /// The effective settings of a topic.
    pub fn topic_settings(&self, image: &Image, topic: &str) -> TopicSettings {
        let broker = BrokerConfig::new(&self.config, image);
        topic_settings(&broker, &image.topic_overrides(topic))
    }

    /// Calls `decide` with the defaults for new topics.
    pub fn with_topic_defaults<T>(
        &self,
        image: &Image,
        decide: impl FnOnce(&Defaults<'_>) -> T,
    ) -> T {
        let broker = BrokerConfig::new(&self.config, image);
        let sources: Sources<'_> = broker.sources();
        decide(&Defaults {
            partitions: self.config.num_partitions,
            replication_factor: self.config.default_replication_factor,
            sources,
        })
    }
}
