//! Starts a node: opens the directories, reads the metadata and loads the logs (`standalone`,
//! `zk_broker` or `kraft_broker`, by its mode), runs a thread for each shard (`shard_threads`), and
//! serves until there is a reason to stop.

mod compare_replicas;
mod errors;
mod kernel_interface;
mod kraft_broker;
mod kraft_controller;
mod load_listener_security;
mod load_logs;
pub(crate) mod log_loss_check;
mod lost_logs;
mod pin_shards;
mod process_setup;
mod reconcile_standalone_logs;
pub(crate) mod recover_quorum_command;
pub(crate) mod recover_zookeeper_command;
#[cfg(test)]
mod replication_tests;
mod restored_directories;
mod shard_service_list;
mod shard_threads;
mod shortened_logs;
mod standalone;
#[cfg(test)]
mod test_images;
mod unsupported;
mod zk_broker;
mod zk_migration;

use std::rc::Rc;
use std::sync::Arc;
use std::time::Instant;

use broker::listeners::accept::BoundListener;
use broker::shard::Shard;
use broker::transport::reload_stores;
use cluster::metadata::bootstrap_credentials::BootstrapScramCredentials;
use cluster::metadata::store::MetadataStore;
use config::ServerConfig;
use node::state::kraft_status::KraftBrokerStatus;
use node::state::remote_logs::RemoteLogs;
use node::{SharedNodeState, audit};
use ring::event::{First, first_of};
use ring::signal::TerminationSignal;
use status::BrokerLifecycleState;
use zk_mode::join_cluster::{JoinClusterError, OwnZkSessionAndRegistration};
use zk_mode::migration;

use crate::maintenance::{
    audit_minutes, checkpoints, cleaner, directory_presence, full_disks, set_aside, verify_segments,
};
use crate::monitor::NodeHealthAndMetricsSource;
use crate::reconfigure_listeners;
use crate::start::kraft_broker::KraftThreadHandles;
use crate::start::load_logs::ShardAssignedLog;
use crate::stop;

pub use errors::BrokerStartOrRunError;
pub use process_setup::prepare_process;

/// The node, logs and metadata store that startup passes to the shards.
struct BrokerStateBeforeShardsStart {
    node: Arc<SharedNodeState>,
    /// The logs of each shard.
    logs: Vec<Vec<ShardAssignedLog>>,
    /// `None` in KRaft mode, where the controllers change the metadata.
    store: Option<Box<dyn MetadataStore + Send>>,
    /// The ZooKeeper session and registration, in ZooKeeper mode.
    joined: Option<OwnZkSessionAndRegistration>,
    kraft: Option<KraftThreadHandles>,
    listeners: Vec<BoundListener>,
}

/// Runs a node until SIGTERM, SIGINT or SIGHUP. Other threads follow it through `monitor`.
pub fn serve(
    config: ServerConfig,
    credentials: &BootstrapScramCredentials,
    monitor: &Arc<NodeHealthAndMetricsSource>,
) -> Result<(), BrokerStartOrRunError> {
    if let Some(settings) = &config.audit {
        // With ZooKeeper the id may be generated later.
        if config.zookeeper.is_none() {
            audit::set_node_id(config.node_id);
        }
        let file = settings.file.clone();
        audit::start(settings).map_err(|source| BrokerStartOrRunError::Audit { file, source })?;
    }
    let ended = start_and_run(config, credentials, monitor);
    audit::stop();
    monitor.set_state(BrokerLifecycleState::NotRunning);
    ended
}

fn start_and_run(
    config: ServerConfig,
    credentials: &BootstrapScramCredentials,
    monitor: &Arc<NodeHealthAndMetricsSource>,
) -> Result<(), BrokerStartOrRunError> {
    let began = Instant::now();
    for warning in &config.warnings {
        tracing::warn!("{warning}");
    }
    let interface = kernel_interface::choose(config.kernel_interface)?;
    ring::start_spare_thread();
    monitor.set_kernel_interface(interface);
    if config.inline_segment_writes {
        ring::file::prefer_inline_writes();
    }
    let remote = RemoteLogs::start(&config)?;
    let prepared = match (config.zookeeper.clone(), config.kraft.clone()) {
        (None, None) => standalone::prepare(config, remote, credentials, monitor)?,
        (None, Some(settings)) => {
            unsupported::check_kraft(&config, &settings, interface)?;
            if let Some(own) = settings.controller.as_ref().filter(|it| !it.is_combined) {
                return kraft_controller::run_alone(&config, (&settings, own), interface, monitor);
            }
            match kraft_broker::prepare(config, remote, &settings, interface, credentials, monitor)?
            {
                Some(prepared) => prepared,
                None => return Ok(()),
            }
        }
        (Some(settings), _) => {
            match zk_broker::prepare(&config, &settings, interface, credentials, monitor) {
                Err(BrokerStartOrRunError::Join(JoinClusterError::Ended(signal))) => {
                    tracing::info!(?signal, "ended before the node has joined its cluster");
                    return Ok(());
                }
                prepared => prepared?,
            }
        }
    };
    let cpus = pin_shards::plan(&prepared.node);
    let (node, store) = (&prepared.node, prepared.store.as_ref());
    let image = store.map_or_else(|| node.published.image(), |it| it.image());
    let authorizer = node.config.authorizer.as_ref();
    if authorizer.is_some_and(|it| it.allows_everything(image.acls())) {
        tracing::warn!(
            "there are no ACLs and allow.everyone.if.no.acl.found is true: every client may do \
             everything. After a recovery or a migration, add the ACLs again"
        );
    }
    let setups = shard_threads::setups(prepared, image, monitor);
    shard_threads::run_shards(setups, cpus, interface, began, monitor)
}

/// Runs on the metadata shard: starts the listeners, waits for a signal or a fatal error, and stops the node.
async fn run_node(
    shard: &Rc<Shard>,
    listeners: Vec<BoundListener>,
    kraft: Option<KraftThreadHandles>,
    began: Instant,
    monitor: &NodeHealthAndMetricsSource,
) -> Result<(), BrokerStartOrRunError> {
    let id = shard.node.broker_id.0;
    audit::set_node_id(shard.node.broker_id);
    ring::spawn(audit_minutes::collect_forever(shard.clone()));
    checkpoints::start(shard);
    cleaner::start(shard);
    directory_presence::start(shard);
    full_disks::start(&shard.node.directories);
    set_aside::start(&shard.node);
    verify_segments::start(shard);
    if shard.node.metadata_mode.has_other_brokers() {
        ring::spawn(broker::outbound::endpoint::prefetch_forever(shard.clone()));
    }
    let serving = async {
        match kraft.clone() {
            Some(kraft) if shard.node.zk_broker().is_some() => {
                ring::spawn(migration::report_offsets(
                    shard.clone(),
                    kraft.status,
                    kraft.feed,
                ));
            }
            Some(kraft) => kraft_broker::follow_and_unfence(shard, &kraft).await,
            None => {}
        }
        ring::spawn(shard.node.directories.clone().forget_journal_losses());
        reconfigure_listeners::start(shard, listeners);
        ring::spawn(reload_stores::reload_forever(shard.clone()));
        monitor.set_state(BrokerLifecycleState::Running);
        tracing::info!(
            "[KafkaServer id={id}] started ({} shards, {} topics, {:.0} ms)",
            shard.count(),
            shard.image().topics().len(),
            began.elapsed().as_secs_f64() * 1000.0
        );
        std::future::pending().await
    };
    let (First::A(result) | First::B(result)) =
        first_of(serving, await_reason_to_stop(shard)).await;
    stop::stop_node(shard, kraft.map(|it| it.log_copy), monitor).await;
    tracing::info!("[KafkaServer id={id}] shut down completed");
    result
}

/// Waits for a signal, or for an error with which a broker under a KRaft controller cannot go on.
async fn await_reason_to_stop(shard: &Shard) -> Result<(), BrokerStartOrRunError> {
    let failed = async {
        match shard.node.kraft_broker() {
            Some(status) => status.wait_until(KraftBrokerStatus::fatal_error).await,
            None => migration::await_reason_to_stop(shard).await,
        }
    };
    let signal = match first_of(failed, ring::signal::terminated()).await {
        First::A(reason) => {
            tracing::error!("shutting down: {reason}");
            return Err(BrokerStartOrRunError::Kraft(reason));
        }
        First::B(signal) => signal,
    };
    match signal {
        Ok(TerminationSignal::Terminate) => tracing::info!("SIGTERM: shutting down"),
        Ok(TerminationSignal::Interrupt) => tracing::info!("Ctrl-C: shutting down"),
        Ok(TerminationSignal::HangUp) => tracing::info!("the terminal was closed: shutting down"),
        Err(error) => tracing::error!(%error, "could not wait for signals; shutting down"),
    }
    Ok(())
}
