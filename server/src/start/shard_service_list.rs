//! Lists the services of a shard: the state that each component of the server keeps there.

use std::cell::OnceCell;
use std::rc::Rc;

use broker::connection::registry::ConnectionRegistry;
use broker::fetch::Fetches;
use broker::handlers::Handlers;
use broker::peers::PeerConnections;
use broker::produce::Produces;
use broker::replica_fetcher::ReplicaFetcherManager;
use broker::shard::services::PerShardServiceRegistry;
use broker::shard::{METADATA_SHARD, ShardId};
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
use zk_mode::isr_notification;
use zk_mode::join_cluster::OwnZkSessionAndRegistration;

use crate::coordination::ShardCoordinators;
use crate::coordination::producer_ids::ProducerIdManager;
use crate::handle::ServerHandlers;
use crate::handle::audit::groups::SimpleConsumers;
use crate::log_dir_moves::LogDirMoves;
use crate::maintenance::checkpoints::CheckpointWritersByLogDir;
use crate::share::SharePartitions;
use crate::share::dead_letter_topic::Writers;
use crate::tiered::Tiered;

/// Only the metadata shard has a `store`, except in KRaft mode, and in ZooKeeper mode `joined`. A KRaft controller's
/// shard has a `store` and a `voter`.
pub fn of_shard(
    id: ShardId,
    store: Option<Box<dyn MetadataStore>>,
    joined: Option<&OwnZkSessionAndRegistration>,
    voter: Option<Rc<KraftVoterHandle>>,
) -> PerShardServiceRegistry {
    let is_metadata_shard = id == METADATA_SHARD;
    let notifier = joined.map(|joined| isr_notification::notifier(joined.session.clone()));
    PerShardServiceRegistry::default()
        // The first, since each list from another shard looks one up.
        .with(OnceCell::<Rc<Produces>>::new())
        .with(OnceCell::<Rc<Fetches>>::new())
        .with::<&dyn Handlers>(&ServerHandlers)
        .with(PeerConnections::default())
        .with(ConnectionRegistry::default())
        .with(ShardCoordinators::default())
        .with(SharePartitions::default())
        .with(Writers::default())
        .with(Tiered::default())
        .with(ReplicaFetcherManager::default())
        .with(LogDirMoves::default())
        .with(ProducerIdManager::default())
        .with(KraftRequestForwarder::default())
        .with(PendingAutoTopicCreations::default())
        .with(RemoteReads::default())
        .with(SimpleConsumers::default())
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
