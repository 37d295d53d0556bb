//! Starts a node: opens the directories, reads the metadata and loads the logs (`standalone`,
//! `zk_broker` or `kraft_broker`, by its mode), then runs a thread for each shard.

mod kernel_interface;
mod kraft_broker;
mod load_listener_security;
mod load_logs;
pub(crate) mod log_loss_check;
mod pin_shards;
mod reconcile_standalone_logs;
pub(crate) mod recover_zookeeper_command;
#[cfg(test)]
mod replication_tests;
mod shard_service_list;
mod standalone;
mod zk_broker;
mod zk_migration;

use std::borrow::Cow;
use std::rc::Rc;
use std::sync::{Arc, mpsc};
use std::thread;
use std::time::Instant;

use controller::image::MetadataImage;
use ring::event::{FirstFinishedFutureOutput, first_of};
use ring::mailbox::MailboxReceiver;
use ring::signal::TerminationSignal;

use crate::config::ServerConfig;
use crate::connection::registry;
use crate::coordination::CoordinatorLeadershipListener;
use crate::directories::LogDirectoriesError;
use crate::inter_broker;
use crate::inter_broker::replica_fetcher::ReplicaFetcherLeadershipListener;
use crate::listeners::accept::{BoundListener, ListenerBindError};
use crate::listeners::reconfigure;
use crate::log_dir_moves;
use crate::log_dir_moves::LogDirMoveCanceller;
use crate::maintenance::{
    checkpoints, cleaner, directory_presence, expire_delayed_operations, producer_expiry,
    reopen_logs, retention, token_expiry,
};
use crate::metadata::bootstrap_credentials::BootstrapScramCredentials;
use crate::metadata::store::{MetadataStore, MetadataStoreStartupError};
use crate::monitor::{BrokerLifecycleState, NodeHealthAndMetricsSource};
use crate::node::SharedNodeState;
use crate::node::kraft_status::KraftBrokerStatus;
use crate::node::metadata_mode::unassigned_partition;
use crate::partition::OpenPartitionArgs;
use crate::shard::messaging::{MAILBOX_MESSAGES_MAX, ShardMessage, ShardOutbox};
use crate::shard::role_change_hooks::ReplicaRoleChangeListener;
use crate::shard::{METADATA_SHARD, Shard, ShardId};
use crate::start::kraft_broker::KraftThreadHandles;
use crate::start::load_logs::ShardAssignedLog;
use crate::start::pin_shards::ShardCpuAssignment;
use crate::stop;
use crate::transport::reload_stores;
use crate::zk::control_requests::ControlRequestQueue;
use crate::zk::join_cluster::{JoinClusterError, OwnZkSessionAndRegistration};
use crate::zk::{migration, reregister_and_reload};

/// The parts of the server that follow changes to a shard's partitions.
const OBSERVERS: &[&dyn ReplicaRoleChangeListener] = &[
    &CoordinatorLeadershipListener,
    &ReplicaFetcherLeadershipListener,
    &LogDirMoveCanceller,
];

const DYNAMIC_SECURITY_HINT: &str =
    ". Settings of this listener were set at run time, and take precedence over the file";

/// Why the node could not start, or ended early.
#[derive(Debug, thiserror::Error)]
pub enum BrokerStartOrRunError {
    /// The configured kernel interface is not available.
    #[error(transparent)]
    Ring(#[from] ring::UringSetupError),
    /// An address cannot be bound.
    #[error(transparent)]
    Bind(#[from] ListenerBindError),
    /// The stores or logins of a listener cannot be loaded.
    #[error("{error}{}", if *.is_dynamic { DYNAMIC_SECURITY_HINT } else { "" })]
    ListenerSecurity {
        /// The listener, the key and the cause.
        error: crate::config::ConfigError,
        /// Whether some of the listener's settings are not those of the file.
        is_dynamic: bool,
    },
    /// The listeners that were set at run time cannot be opened.
    #[error(
        "{error}. It was set at run time, and is in ZooKeeper at /config/brokers/{broker}. To use the \
         listeners of the file, remove it there: kafka-configs.sh --zookeeper SERVERS --entity-type brokers \
         --entity-name {broker} --alter --delete-config {keys}"
    )]
    DynamicListener {
        /// The id of this broker.
        broker: protocol::ids::BrokerId,
        /// The dynamic settings of its listeners, separated by commas.
        keys: String,
        /// Why the dynamic listener settings are refused.
        error: crate::config::ConfigError,
    },
    /// A password in ZooKeeper that a listener needs cannot be decrypted.
    #[error(transparent)]
    StoredPassword(crate::config::ConfigError),
    /// A log directory cannot be used.
    #[error(transparent)]
    Directories(#[from] LogDirectoriesError),
    /// The cluster's metadata cannot be read or written.
    #[error(transparent)]
    Metadata(#[from] MetadataStoreStartupError),
    /// The node cannot join its cluster.
    #[error(transparent)]
    Join(#[from] JoinClusterError),
    /// The broker cannot join its KRaft cluster, or cannot stay in it.
    #[error("{0}")]
    Kraft(String),
    /// Signals or threads are not available.
    #[error("{what}: {source}")]
    System {
        /// The operation that failed, as the error message names it.
        what: &'static str,
        /// The error of the operating system.
        source: std::io::Error,
    },
}

/// The node, logs and metadata store that startup passes to the shards.
struct BrokerStateBeforeShardsStart {
    node: Arc<SharedNodeState>,
    /// The logs of each shard.
    logs: Vec<Vec<ShardAssignedLog>>,
    /// `None` in KRaft mode, where the controllers change the metadata.
    store: Option<Box<dyn MetadataStore>>,
    /// The ZooKeeper session and registration, in ZooKeeper mode.
    joined: Option<OwnZkSessionAndRegistration>,
    kraft: Option<KraftThreadHandles>,
    listeners: Vec<BoundListener>,
}

/// The initial state of a shard, passed to its thread.
struct ShardThreadStartArgs {
    id: ShardId,
    node: Arc<SharedNodeState>,
    image: Arc<MetadataImage>,
    logs: Vec<ShardAssignedLog>,
    senders: Vec<ring::mailbox::MailboxSender<ShardMessage>>,
    mailbox: MailboxReceiver<ShardMessage>,
    /// The metadata store, for [`METADATA_SHARD`].
    store: Option<Box<dyn MetadataStore>>,
    /// The ZooKeeper session and registration, in ZooKeeper mode, for [`METADATA_SHARD`].
    joined: Option<OwnZkSessionAndRegistration>,
    /// In KRaft mode and during a migration, for [`METADATA_SHARD`].
    kraft: Option<KraftThreadHandles>,
    /// For [`METADATA_SHARD`], which accepts all connections.
    listeners: Option<Vec<BoundListener>>,
}

/// Sets the signals and limits of the process. To be called before [`serve`], and before any thread is started:
/// threads inherit blocked signals, and make it slow to reserve descriptors.
pub fn prepare_process() -> Result<(), BrokerStartOrRunError> {
    ring::signal::block().map_err(|source| BrokerStartOrRunError::System {
        what: "could not block signals",
        source,
    })?;
    ring::signal::ignore_file_size_limit();
    if std::process::id() == 1 {
        ring::signal::reap_children();
    }
    abort_on_panic();
    raise_file_limit();
    Ok(())
}

/// Runs a node until SIGTERM, SIGINT or SIGHUP. Other threads follow it through `monitor`.
pub fn serve(
    config: ServerConfig,
    credentials: &BootstrapScramCredentials,
    monitor: &Arc<NodeHealthAndMetricsSource>,
) -> Result<(), BrokerStartOrRunError> {
    let ended = start_and_run(config, credentials, monitor);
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
    monitor.set_kernel_interface(interface);
    if config.inline_segment_writes {
        ring::file::prefer_inline_writes();
    }
    let prepared = match (config.zookeeper.clone(), config.kraft.clone()) {
        (None, None) => standalone::prepare(config, credentials, monitor)?,
        (None, Some(settings)) => {
            match kraft_broker::prepare(config, &settings, interface, credentials, monitor)? {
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
    run_shards(setups(prepared, monitor), cpus, interface, began, monitor)
}

fn setups(
    prepared: BrokerStateBeforeShardsStart,
    monitor: &NodeHealthAndMetricsSource,
) -> Vec<ShardThreadStartArgs> {
    let (node, mut store) = (prepared.node, prepared.store);
    let image = store
        .as_ref()
        .map_or_else(|| node.published.image(), |it| it.image());
    let authorizer = node.config.authorizer.as_ref();
    if authorizer.is_some_and(|it| it.allows_everything(image.acls())) {
        tracing::warn!(
            "there are no ACLs and allow.everyone.if.no.acl.found is true: every client may do \
             everything. After a recovery or a migration, add the ACLs again"
        );
    }
    let (senders, mailboxes): (Vec<_>, Vec<_>) = (0..node.shards)
        .map(|_| ring::mailbox::channel(MAILBOX_MESSAGES_MAX))
        .unzip();
    // A standalone node has added its registration since `node` was created.
    node.published
        .replace(image.clone(), node.published.config());
    monitor.attach(node.clone(), senders.clone());
    let mut listeners = Some(prepared.listeners);
    let (mut joined, mut kraft) = (prepared.joined, prepared.kraft);
    let setups = mailboxes.into_iter().zip(prepared.logs).enumerate();
    setups
        .map(|(n, (mailbox, logs))| ShardThreadStartArgs {
            id: ShardId(n),
            node: node.clone(),
            image: image.clone(),
            logs,
            senders: senders.clone(),
            mailbox,
            store: store.take_if(|_| ShardId(n) == METADATA_SHARD),
            joined: joined.take_if(|_| ShardId(n) == METADATA_SHARD),
            kraft: kraft.take_if(|_| ShardId(n) == METADATA_SHARD),
            listeners: listeners.take_if(|_| ShardId(n) == METADATA_SHARD),
        })
        .collect()
}

/// Runs a thread for each shard until all have ended, or one has failed.
fn run_shards(
    setups: Vec<ShardThreadStartArgs>,
    cpus: Option<ShardCpuAssignment>,
    interface: ring::KernelIoInterfaceKind,
    began: Instant,
    monitor: &Arc<NodeHealthAndMetricsSource>,
) -> Result<(), BrokerStartOrRunError> {
    let (ended, ends) = mpsc::channel();
    let mut threads = Vec::new();
    for setup in setups {
        let (ended, cpus, monitor) = (ended.clone(), cpus.clone(), monitor.clone());
        let thread = thread::Builder::new()
            .name(format!("shard-{}", setup.id.0))
            .spawn(move || {
                let result = run_shard(setup, cpus, interface, began, monitor);
                let _ = ended.send(result); // The main thread may have returned with an error.
            })
            .map_err(|source| BrokerStartOrRunError::System {
                what: "could not start a thread",
                source,
            })?;
        threads.push(thread);
    }
    drop(ended);
    ends.into_iter()
        .collect::<Result<(), BrokerStartOrRunError>>()?;
    for thread in threads {
        thread.join().expect("a panic ends the process");
    }
    Ok(())
}

/// Raises the limit on open files, and reserves a quarter of it for closed segments. Their number
/// is limited further, since the kernel also limits the memory maps of a process.
fn raise_file_limit() {
    const OPEN_SEGMENTS_MAX: u64 = 16_384;
    const OPEN_SEGMENTS_MIN: u64 = 16;
    /// The kernel needs 8 bytes for each.
    const RESERVED_DESCRIPTORS: u64 = 16_384;
    match ring::file_limit::raise() {
        Ok(files) => {
            let reserved = ring::file_limit::reserve_descriptors(files.min(RESERVED_DESCRIPTORS));
            if let Err(error) = reserved {
                tracing::info!(%error, "could not reserve descriptors; accepting may pause briefly");
            }
            let segments = (files / 4).clamp(OPEN_SEGMENTS_MIN, OPEN_SEGMENTS_MAX);
            engine::set_open_segments_max(segments as usize);
            tracing::debug!(
                files,
                segments,
                "limits on open files and closed segments kept open"
            );
        }
        Err(error) => tracing::warn!(%error, "could not raise the limit on open files"),
    }
}

/// Ends the process after a panic, since an invariant is broken.
fn abort_on_panic() {
    let print = std::panic::take_hook();
    std::panic::set_hook(Box::new(move |panic| {
        print(panic);
        std::process::abort();
    }));
}

fn run_shard(
    mut setup: ShardThreadStartArgs,
    cpus: Option<ShardCpuAssignment>,
    interface: ring::KernelIoInterfaceKind,
    began: Instant,
    monitor: Arc<NodeHealthAndMetricsSource>,
) -> Result<(), BrokerStartOrRunError> {
    // First, so that the ring and the buffers get memory of the CPU's NUMA node.
    if let Some(cpus) = &cpus {
        pin_shards::pin(cpus, setup.id);
    }
    let budget = setup.node.memory_budget;
    let mut runtime = ring::Runtime::new(ring::RuntimeOptions {
        interface,
        buffer_bytes_max: budget.requests_bytes / setup.node.shards,
        buffer_bytes_cached_max: budget.cached_bytes / setup.node.shards,
        heartbeat: monitor.heartbeat_of(setup.id),
        on_turn: Some(crate::metrics::record_turn),
        ..ring::RuntimeOptions::default()
    })?;
    runtime.block_on(async move {
        let (joined, listeners) = (setup.joined.take(), setup.listeners.take());
        let (kraft, mut result) = (setup.kraft.take(), Ok(()));
        let (shard, mailbox) = build(setup, joined.as_ref());
        ring::spawn(drain(shard.clone(), mailbox));
        ring::spawn(expire_delayed_operations::expire_forever(shard.clone()));
        ring::spawn(registry::close_forever(shard.clone()));
        ring::spawn(producer_expiry::expire_producers_forever(shard.clone()));
        ring::spawn(retention::enforce_forever(shard.clone()));
        ring::spawn(reopen_logs::reopen_forever(shard.clone()));
        inter_broker::start(&shard);
        monitor.start_timers(&shard);
        if let Some(listeners) = listeners {
            if let Some(joined) = joined {
                ring::spawn(reregister_and_reload::watch_cluster(shard.clone(), joined));
                ring::spawn(await_controller(shard.clone(), monitor.clone()));
            }
            if let Some(cpus) = cpus {
                ring::spawn(pin_shards::follow_cpus_forever(
                    shard.clone(),
                    cpus.of_process,
                ));
            }
            ring::spawn(token_expiry::remove_tokens_forever(shard.clone()));
            result = run_node(&shard, listeners, kraft, began, &monitor).await;
            for to in shard.ids() {
                shard.post_to(to, |there| there.ended.notify());
            }
        }
        shard.ended.wait().await;
        result
    })
}

fn build(
    setup: ShardThreadStartArgs,
    joined: Option<&OwnZkSessionAndRegistration>,
) -> (Rc<Shard>, MailboxReceiver<ShardMessage>) {
    let outbox = ShardOutbox::new(setup.id, setup.senders);
    let parts = shard_service_list::of_shard(setup.id, &setup.node, setup.store, joined);
    let image = setup.image.clone();
    let shard = Shard::new(setup.id, setup.node, outbox, setup.image, parts, OBSERVERS);
    for ShardAssignedLog { key, log, copy } in setup.logs {
        let topic = log.topic_partition().topic.clone();
        let settings = shard.node.topic_settings(&image, &topic);
        let opening = OpenPartitionArgs {
            topic,
            key,
            high_watermark: shard.node.directories.initial_high_watermark(&log),
            log,
            settings: &settings,
        };
        // In ZooKeeper mode a broker also has the logs of topics whose znodes are missing or not valid.
        let topic = image.topic_by_id(key.topic_id);
        let state = match topic.and_then(|topic| topic.partition(key.partition)) {
            Some(state) => shard.node.metadata_mode.initial_state(state),
            None => Cow::Owned(unassigned_partition()),
        };
        let partition = shard.open_partition(opening, &state);
        if let Some((copy, to)) = copy {
            log_dir_moves::resume(&shard, &partition, copy, to);
        }
    }
    (shard, setup.mailbox)
}

async fn drain(shard: Rc<Shard>, mut mailbox: MailboxReceiver<ShardMessage>) {
    let mut messages = Vec::new();
    loop {
        mailbox.recv_batch(&mut messages).await;
        for message in messages.drain(..) {
            message(&shard);
        }
    }
}

async fn await_controller(shard: Rc<Shard>, monitor: Arc<NodeHealthAndMetricsSource>) {
    ControlRequestQueue::first_metadata(&shard).await;
    monitor.on_controller_metadata();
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
    checkpoints::start(shard);
    cleaner::start(shard);
    directory_presence::start(shard);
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
        reconfigure::start(shard, listeners);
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
    let (FirstFinishedFutureOutput::A(result) | FirstFinishedFutureOutput::B(result)) =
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
        FirstFinishedFutureOutput::A(reason) => {
            tracing::error!("shutting down: {reason}");
            return Err(BrokerStartOrRunError::Kraft(reason));
        }
        FirstFinishedFutureOutput::B(signal) => signal,
    };
    match signal {
        Ok(TerminationSignal::Terminate) => tracing::info!("SIGTERM: shutting down"),
        Ok(TerminationSignal::Interrupt) => tracing::info!("Ctrl-C: shutting down"),
        Ok(TerminationSignal::HangUp) => tracing::info!("the terminal was closed: shutting down"),
        Err(error) => tracing::error!(%error, "could not wait for signals; shutting down"),
    }
    Ok(())
}
