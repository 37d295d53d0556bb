//! Lists the services of a shard: the state that each component of the server keeps there.

use std::cell::RefCell;
use std::rc::Rc;

use broker::authorizer::shard_acls::ShardAclCache;
use broker::connection::registry::ConnectionRegistry;
use broker::fetch::follower_session::FollowerSessions;
use broker::fetch::session::{FetchSessionCache, SessionIds};
use broker::handlers::Handlers;
use broker::peers::Peers;
use broker::replica_fetcher::ReplicaFetcherManager;
use broker::shard::services::PerShardServiceRegistry;
use broker::shard::{METADATA_SHARD, ShardId};
use broker::shard_requests::fetch_wakeups::FetchWakeups;
use broker::shard_requests::fetch_watchers::FetchWatchers;
use broker::shard_requests::follower_fetch_sessions::ShardSessions;
use broker::shard_requests::isr_changes::ProposedIsrChanges;
use broker::shard_requests::remote_reads::RemoteReads;
use broker::transport::reload_stores::TlsKeystoreReloader;
use cluster::inter_broker::controller_client::allocate_producer_ids::KraftProducerIdBlocks;
use cluster::inter_broker::controller_client::alter_partition::AlterPartitionManager;
use cluster::inter_broker::forwarding::KraftRequestForwarder;
use cluster::inter_broker::forwarding::auto_topic_creation::PendingAutoTopicCreations;
use cluster::kraft::voter::KraftVoterHandle;
use cluster::metadata::assign_directories::UnsentReplicaDirectoryAssignments;
use cluster::metadata::change::MetadataChangeQueue;
use cluster::metadata::store::MetadataStore;
use node::SharedNodeState;
use zk_mode::isr_notification;
use zk_mode::join_cluster::OwnZkSessionAndRegistration;

use crate::coordination::ShardCoordinators;
use crate::coordination::producer_ids::ProducerIdManager;
use crate::handle::ServerHandlers;
use crate::log_dir_moves::LogDirMoves;
use crate::maintenance::checkpoints::CheckpointWritersByLogDir;
use crate::share::SharePartitions;
use crate::tiered::Tiered;

/// Only the metadata shard has a `store`, except in KRaft mode, and in ZooKeeper mode `joined`. A KRaft controller's
/// shard has a `store` and a `voter`.
pub fn of_shard(
    id: ShardId,
    node: &SharedNodeState,
    store: Option<Box<dyn MetadataStore>>,
    joined: Option<&OwnZkSessionAndRegistration>,
    voter: Option<Rc<KraftVoterHandle>>,
) -> PerShardServiceRegistry {
    // Each shard of a follower has a session, so the sessions of followers on a shard do not get fewer with more shards.
    let follower_slots = node.config.max_incremental_fetch_session_cache_slots;
    let slots = follower_slots.div_ceil(node.shards);
    let ids = |cache| SessionIds::new(2 * id.0 + cache, 2 * node.shards);
    let is_metadata_shard = id == METADATA_SHARD;
    let notifier = joined.map(|joined| isr_notification::notifier(joined.session.clone()));
    PerShardServiceRegistry::default()
        // The first, since each request looks it up.
        .with::<&dyn Handlers>(&ServerHandlers)
        .with(Peers::default())
        .with(ConnectionRegistry::default())
        .with(ShardAclCache::default())
        .with(ShardCoordinators::default())
        .with(SharePartitions::default())
        .with(Tiered::default())
        .with(FetchWakeups::default())
        .with(ReplicaFetcherManager::default())
        .with(ProposedIsrChanges::default())
        .with(LogDirMoves::default())
        .with(ProducerIdManager::default())
        .with(KraftRequestForwarder::default())
        .with(PendingAutoTopicCreations::default())
        .with(FetchWatchers::default())
        .with(ShardSessions::default())
        .with(RefCell::new(FetchSessionCache::new(slots, ids(0))))
        .with(RefCell::new(FollowerSessions::new(follower_slots, ids(1))))
        .with(RemoteReads::default())
        // On the metadata shard.
        .with(is_metadata_shard.then(|| AlterPartitionManager::new(notifier)))
        .with(is_metadata_shard.then(KraftProducerIdBlocks::default))
        .with(is_metadata_shard.then(UnsentReplicaDirectoryAssignments::default))
        .with(is_metadata_shard.then(TlsKeystoreReloader::default))
        .with(is_metadata_shard.then(CheckpointWritersByLogDir::default))
        .with(store.map(MetadataChangeQueue::new))
        .with(voter)
        // On the metadata shard of a broker with ZooKeeper.
        .with(joined.map(OwnZkSessionAndRegistration::control_queue))
        .with(joined.map(OwnZkSessionAndRegistration::broker_state))
}
