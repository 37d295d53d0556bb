//! Starts the controller of a node with that role, and runs a node that is only a controller.
//!
//! The controller is a node of its own within the process: one shard on the thread `controller`, with the controller
//! listeners and without partitions. So connections, logins, ACLs and admin handlers are the broker's code. A broker in
//! the same process gets its images from the controller's voter, and sends its requests like any other broker.

use std::path::Path;
use std::rc::Rc;
use std::sync::{Arc, mpsc};

use broker::connection::registry;
use broker::listeners::accept::{self, BoundListener};
use broker::listeners::advertised;
use broker::shard::messaging::{MAILBOX_MESSAGES_MAX, ShardOutbox};
use broker::shard::{METADATA_SHARD, Shard};
use broker::transport::reload_stores;
use cluster::kraft::quorum_store::{KraftBootstrapRecords, KraftQuorumStore};
use cluster::kraft::voter::{KraftVoter, KraftVoterHandle, KraftVoterIdentity};
use cluster::kraft::{controller_timers, reload_controller_stores};
use cluster::metadata::kraft::bootstrap;
use cluster::metadata::store::MetadataStoreStartupError;
use config::kraft_controller::KraftControllerSettings;
use config::{KraftBrokerSettings, ServerConfig};
use controller::MetadataRecord;
use controller::elr::{MIN_INSYNC_REPLICAS, with_first_minimum};
use controller::image::AdvertisedEndpoint;
use controller::kraft_control::SessionSettings;
use engine::log::Log;
use node::SharedNodeState;
use node::directories::{KraftLogDirOpener, LogDirectories};
use node::state::kraft_controller_status::KraftControllerStatus;
use node::state::kraft_status::KraftBrokerStatus;
use node::state::listener_security::ListenerSecurity;
use node::state::metadata_mode::MetadataMode;
use protocol::ids::{BrokerEpoch, Uuid};
use raft::RaftListener;
use ring::event::{First, first_of};
use status::BrokerLifecycleState;

use super::kraft_broker::{KraftThreadHandles, close_directories, new_status};
use super::{BrokerStartOrRunError, shard_service_list, shard_threads};
use crate::maintenance::{audit_minutes, directory_presence, full_disks, token_expiry};
use crate::monitor::NodeHealthAndMetricsSource;

/// What the thread `controller` begins with.
struct KraftControllerThreadArgs {
    node: Arc<SharedNodeState>,
    voter: KraftVoter,
    settings: KraftControllerSettings,
    bootstrap: KraftBootstrapRecords,
    listeners: Vec<BoundListener>,
    endpoints: Vec<AdvertisedEndpoint>,
}

/// Runs a node that is only a controller, until a signal or an error ends it.
pub(super) fn run_alone(
    config: &ServerConfig,
    settings: (&KraftBrokerSettings, &KraftControllerSettings),
    interface: ring::KernelIoInterfaceKind,
    monitor: &NodeHealthAndMetricsSource,
) -> Result<(), BrokerStartOrRunError> {
    let opener = KraftLogDirOpener::begin(config)?;
    let log = opener.open_metadata_log(Arc::new(config.metadata_log.log_config()));
    let log = (
        log.map_err(MetadataStoreStartupError::from)?,
        opener.metadata_directory_id(),
    );
    let status = new_status(config, settings.0, opener.cluster_id())?;
    let (kraft, node) = match start(config, settings, interface, log, status) {
        Ok(started) => started,
        Err(error) => {
            close_directories(opener, None);
            return Err(error);
        }
    };
    let id = config.node_id;
    let (metadata_directory, directories) =
        (opener.metadata_directory_id(), Arc::new(opener.finish()));
    monitor.attach_controller(node, directories.clone());
    monitor.attach_voter(kraft.controller.clone().expect("it has the role"));
    monitor.set_state(BrokerLifecycleState::Running);
    tracing::info!("[KafkaServer id={id}] started (only as a controller)");
    let (result, log) = new_runtime(interface, 0, None)?.block_on(async {
        full_disks::start(&directories);
        ring::spawn(directory_presence::check_for_controller(
            directories.clone(),
            metadata_directory,
            kraft.status.clone(),
        ));
        let failed = kraft.status.wait_until(KraftBrokerStatus::fatal_error);
        let result = match first_of(failed, ring::signal::terminated()).await {
            First::A(reason) => Err(BrokerStartOrRunError::Kraft(reason)),
            First::B(signal) => signal
                .map(|signal| tracing::info!(?signal, "shutting down"))
                .map_err(|source| BrokerStartOrRunError::System {
                    what: "could not wait for signals",
                    source,
                }),
        };
        monitor.set_state(BrokerLifecycleState::ShuttingDown);
        (result, kraft.log_copy.take_log().await)
    });
    let closed = log.map(Log::close).transpose();
    if let Err(error) = closed.and_then(|_| directories.mark_clean(BrokerEpoch::NONE)) {
        tracing::error!(%error, "could not close the metadata log; the next start recovers it");
    }
    tracing::info!("[KafkaServer id={id}] shut down completed");
    result
}

/// Opens the controller listeners, and joins the quorum with `log`, which is in the directory with that id.
pub(super) fn start(
    config: &ServerConfig,
    settings: (&KraftBrokerSettings, &KraftControllerSettings),
    interface: ring::KernelIoInterfaceKind,
    (log, directory_id): (Log, Uuid),
    status: Arc<KraftBrokerStatus>,
) -> Result<(KraftThreadHandles, Arc<SharedNodeState>), BrokerStartOrRunError> {
    let invalid = |error| BrokerStartOrRunError::ListenerSecurity {
        error,
        is_dynamic: false,
    };
    let config = config.of_own_controller().map_err(invalid)?;
    let security = config
        .listeners
        .iter()
        .map(|it| ListenerSecurity::load(&config, &it.name));
    let security = security.collect::<Result<Vec<_>, _>>();
    let security = security.map_err(|error| invalid(error.with_origin(&config.origins)))?;
    let listeners = accept::bind(&config)?;
    let endpoints = advertised::endpoints(
        &config,
        &listeners.iter().map(BoundListener::port).collect(),
    );
    let identity = KraftVoterIdentity {
        directory_id,
        listeners: endpoints
            .iter()
            .map(|it| RaftListener::new(&it.name, &it.host, it.port))
            .collect(),
    };
    let minimum = config.values.count(MIN_INSYNC_REPLICAS);
    let bootstrap = KraftBootstrapRecords {
        records: with_first_minimum(read_bootstrap(log.directory())?, minimum),
        are_missing_in_log: bootstrap::are_missing_in(&log).into(),
    };
    let unclean = config.values.flag("unclean.leader.election.enable");
    let controller = Arc::new(KraftControllerStatus::new(
        status.clone(),
        SessionSettings {
            controller: config.node_id,
            timeout: settings.0.session_timeout,
            early_fencing: settings.0.early_fencing,
        },
        unclean,
        &bootstrap.records,
    ));
    let voter = KraftVoter::open(log, identity, controller.clone(), &config, settings);
    let voter = voter.map_err(|error| BrokerStartOrRunError::Kraft(error.to_string()))?;
    let mode = MetadataMode::KraftController(controller.clone());
    let node = SharedNodeState::new(config, mode, LogDirectories::default(), &voter.image());
    node.listener_security.set_all(security);
    let node = Arc::new(node);
    let handles = KraftThreadHandles {
        status,
        feed: voter.feed(),
        log_copy: voter.log_copy(),
        controller: Some(controller.clone()),
    };
    let args = KraftControllerThreadArgs {
        node: node.clone(),
        voter,
        settings: settings.1.clone(),
        bootstrap,
        listeners,
        endpoints,
    };
    spawn_thread(args, interface, controller.heartbeat.clone())?;
    Ok((handles, node))
}

fn read_bootstrap(log_directory: &Path) -> Result<Vec<MetadataRecord>, BrokerStartOrRunError> {
    bootstrap::records(log_directory).map_err(|(file, cause)| {
        BrokerStartOrRunError::Kraft(format!(
            "{} cannot be read: {cause}. It is only needed for the first start of a quorum: format the directory again, \
             or remove the file if the quorum has run",
            file.display()
        ))
    })
}

fn spawn_thread(
    args: KraftControllerThreadArgs,
    interface: ring::KernelIoInterfaceKind,
    heartbeat: ring::RuntimeHeartbeat,
) -> Result<(), BrokerStartOrRunError> {
    let (started, start) = mpsc::channel();
    let spawned = ring::affinity::spawn_unpinned("controller", move || {
        // The receiver waits for the result.
        match new_runtime(
            interface,
            args.node.memory_budget.requests_bytes,
            Some(heartbeat),
        ) {
            Ok(mut runtime) => runtime.block_on(async {
                let _ = started.send(Ok(()));
                run_shard(args).await;
            }),
            Err(error) => drop(started.send(Err(error))),
        }
    });
    spawned.map_err(|source| BrokerStartOrRunError::System {
        what: "could not start a thread",
        source,
    })?;
    start.recv().expect("the thread reports its start")
}

pub(super) fn new_runtime(
    interface: ring::KernelIoInterfaceKind,
    buffer_bytes: usize,
    heartbeat: Option<ring::RuntimeHeartbeat>,
) -> Result<ring::Runtime, BrokerStartOrRunError> {
    const CACHED_BYTES_MAX: usize = 1 << 20;
    Ok(ring::Runtime::new(ring::RuntimeOptions {
        interface,
        entries: 256,
        heartbeat,
        buffer_bytes_max: buffer_bytes.max(CACHED_BYTES_MAX),
        buffer_bytes_cached_max: CACHED_BYTES_MAX,
        ..ring::RuntimeOptions::default()
    })?)
}

/// Ends with the process.
async fn run_shard(args: KraftControllerThreadArgs) {
    let (image, node) = (args.voter.image(), args.node);
    let voter = args.voter.start();
    let store = Box::new(KraftQuorumStore::new(voter.clone(), args.bootstrap));
    let services = shard_service_list::of_shard(METADATA_SHARD, Some(store), None, Some(voter));
    let (sender, mailbox) = ring::mailbox::channel(MAILBOX_MESSAGES_MAX);
    let outbox = ShardOutbox::new(METADATA_SHARD, vec![sender]);
    let shard: Rc<Shard> = Shard::new(METADATA_SHARD, node, outbox, image, services, &[]);
    ring::spawn(registry::close_forever(shard.clone()));
    ring::spawn(audit_minutes::collect_forever(shard.clone()));
    ring::spawn(token_expiry::remove_tokens_forever(shard.clone()));
    ring::spawn(reload_stores::reload_forever(shard.clone()));
    if !args.settings.is_combined {
        let node = KraftVoterHandle::of(&shard).status.node.clone();
        ring::spawn(reload_controller_stores::reload_forever(
            shard.clone(),
            node,
        ));
    }
    controller_timers::start(&shard, &args.settings, args.endpoints);
    for bound in args.listeners {
        let name = &bound.listener.name;
        if let Ok(address) = bound.socket.local_addr() {
            tracing::info!("the controller listens on {name}://{address}");
        }
        accept::start_accepting(&shard, shard.node.listener_names.number(name), bound.socket);
    }
    shard_threads::drain(shard, mailbox).await;
}
