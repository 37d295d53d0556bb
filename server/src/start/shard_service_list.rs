//! Lists the services of a shard: the state that each component of the server keeps there.

use std::cell::RefCell;
use std::rc::Rc;

use crate::authorizer::shard_acls::ShardAcls;
use crate::connection::registry::ConnectionRegistry;
use crate::coordination::ShardCoordinators;
use crate::handle::records::fetch::follower_session::FollowerSessionCache;
use crate::handle::records::fetch::session::{FetchSessionCache, FetchSessionIdAllocator};
use crate::inter_broker::controller_client::alter_partition::AlterPartitionManager;
use crate::inter_broker::replica_fetcher::ReplicaFetcherManager;
use crate::log_dir_moves::LogDirMoves;
use crate::maintenance::checkpoints::CheckpointWriters;
use crate::metadata::change::MetadataChangeQueue;
use crate::metadata::producer_ids::ProducerIdManager;
use crate::metadata::store::MetadataStore;
use crate::node::Node;
use crate::shard::ShardId;
use crate::shard::services::{ShardService, ShardServiceRegistry};
use crate::shard_requests::fetch_wakeups::FetchWakeups;
use crate::shard_requests::fetch_watchers::FetchWatchers;
use crate::shard_requests::follower_fetch_sessions::ShardFetchSessions;
use crate::shard_requests::isr_changes::ProposedIsrChanges;
use crate::transport::reload_stores::StoreReloader;
use crate::zk::ZkServices;
use crate::zk::control_requests::ControlRequestQueue;
use crate::zk::isr_notification;
use crate::zk::join_cluster::RegisteredZkBroker;

/// Makes each type a [`ShardService`] and adds its value, so that neither can be forgotten.
macro_rules! services {
    ($($service:ty = $value:expr;)*) => {{
        $(#[allow(non_local_definitions)] impl ShardService for $service {})*
        ShardServiceRegistry::default()$(.with::<$service>($value))*
    }};
}

/// Only the metadata shard has a `store`, and in a cluster `joined`.
pub fn of_shard(
    id: ShardId,
    node: &Node,
    store: Option<Box<dyn MetadataStore>>,
    joined: Option<&RegisteredZkBroker>,
) -> ShardServiceRegistry {
    let slots = node.config.max_incremental_fetch_session_cache_slots;
    let slots = slots.div_ceil(node.shards);
    let ids = |cache| FetchSessionIdAllocator::new(2 * id.0 + cache, 2 * node.shards);
    let is_metadata_shard = store.is_some();
    let notifier = joined.map(|joined| isr_notification::notifier(joined.session.clone()));
    services! {
        ConnectionRegistry = ConnectionRegistry::default();
        ShardAcls = ShardAcls::default();
        ShardCoordinators = ShardCoordinators::default();
        FetchWakeups = FetchWakeups::default();
        ReplicaFetcherManager = ReplicaFetcherManager::default();
        ProposedIsrChanges = ProposedIsrChanges::default();
        LogDirMoves = LogDirMoves::default();
        ProducerIdManager = ProducerIdManager::default();
        FetchWatchers = FetchWatchers::default();
        ShardFetchSessions = ShardFetchSessions::default();
        RefCell<FetchSessionCache> = RefCell::new(FetchSessionCache::new(slots, ids(0)));
        RefCell<FollowerSessionCache> = RefCell::new(FollowerSessionCache::new(slots, ids(1)));
        // On the metadata shard.
        Option<AlterPartitionManager> = is_metadata_shard.then(|| AlterPartitionManager::new(notifier));
        Option<StoreReloader> = is_metadata_shard.then(StoreReloader::default);
        Option<CheckpointWriters> = is_metadata_shard.then(CheckpointWriters::default);
        Option<Rc<MetadataChangeQueue>> = store.map(MetadataChangeQueue::new);
        // On the metadata shard of a broker with ZooKeeper.
        Option<ControlRequestQueue> = joined.map(RegisteredZkBroker::control_queue);
        Option<Rc<ZkServices>> = joined.map(RegisteredZkBroker::broker_state);
    }
}
