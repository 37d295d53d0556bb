//! Prepares a broker in KRaft mode, and runs its tasks on the metadata shard.
//!
//! 1. `directories/open_kraft` checks and locks the formatted directories.
//! 2. The thread `kraft` begins to observe the metadata log, and registers the broker, which stays fenced. With the
//!    controller role, `kraft_controller` has the log instead.
//! 3. The start waits for an image with that registration. Older ones may name the former process as a leader, or
//!    lack topics whose logs are here, so no log is loaded or renamed before.
//! 4. The logs are loaded and the listeners bound; then `start` starts the shards, with their roles.
//! 5. Last in-sync replicas are compared with their followers (`compare_replicas`).
//! 6. The controller unfences the broker, and the listeners accept connections.
//!
//! Ports are bound late, because clients would wait in the backlog instead of trying another broker.

use std::collections::HashMap;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use broker::listeners::accept::{self, BindError, BoundListener};
use broker::listeners::advertised;
use broker::shard::Shard;
use cluster::inter_broker::dedicated_thread::DedicatedNonShardThread;
use cluster::kraft::observer::{KraftMetadataObserver, SharedKraftMetadataLogCopy};
use cluster::kraft::registration::KraftBrokerRegistration;
use cluster::kraft::{
    isolation, lifecycle, probe_suspects, publish_images, reload_controller_stores,
    report_log_ends, watch_registrations,
};
use cluster::metadata::assign_directories::record_deleted_logs;
use cluster::metadata::bootstrap_credentials::BootstrapScramCredentials;
use cluster::metadata::committed_image_feed::{CommittedMetadataImage, CommittedMetadataImageFeed};
use cluster::metadata::store::MetadataStoreStartupError;
use config::{KraftBrokerSettings, ServerConfig};
use engine::TopicPartition;
use engine::log::Log;
use node::SharedNodeState;
use node::directories::KraftLogDirOpener;
use node::entropy::new_incarnation;
use node::state::kraft_controller_status::KraftControllerStatus;
use node::state::kraft_status::KraftBrokerStatus;
use node::state::listener_security::ListenerSecurity;
use node::state::metadata_mode::MetadataMode;
use node::state::remote_logs::RemoteLogs;
use protocol::ids::{BrokerEpoch, Offset, Uuid};
use ring::event::{First, first_of};
use ring::signal::TerminationSignal;

use super::load_logs::{self, is_kept_by_kraft_broker};
use super::{
    BrokerStartOrRunError, BrokerStateBeforeShardsStart, compare_replicas, kraft_controller,
    load_listener_security, restored_directories, unsupported,
};
use crate::monitor::NodeHealthAndMetricsSource;

/// How often a start that waits says for what.
const REPORT_INTERVAL: Duration = Duration::from_secs(10);

/// What the other threads have of the thread `kraft`.
#[derive(Clone)]
pub struct KraftThreadHandles {
    pub status: Arc<KraftBrokerStatus>,
    pub feed: Arc<CommittedMetadataImageFeed>,
    pub log_copy: SharedKraftMetadataLogCopy,
    /// With the controller role.
    pub controller: Option<Arc<KraftControllerStatus>>,
}

/// What the thread `kraft` begins with.
pub(super) struct KraftThreadStartArgs<'a> {
    pub cluster_id: &'a str,
    /// The local copy of the metadata log.
    pub log: Log,
    /// The id of that log's directory.
    pub directory_id: Uuid,
    pub registration: KraftBrokerRegistration,
}

/// Why the start ends before the logs are loaded.
enum KraftStartInterruption {
    Signal(TerminationSignal),
    Failure(String),
}

/// Joins the cluster, and opens everything that the shards need. Returns `None` if a signal has ended the start.
pub fn prepare(
    config: ServerConfig,
    remote: Option<RemoteLogs>,
    settings: &KraftBrokerSettings,
    interface: ring::KernelIoInterfaceKind,
    credentials: &BootstrapScramCredentials,
    monitor: &NodeHealthAndMetricsSource,
) -> Result<Option<BrokerStateBeforeShardsStart>, BrokerStartOrRunError> {
    if !credentials.is_empty() {
        tracing::warn!(
            "users given at the start are not added in KRaft mode: format the controllers with \
             --add-scram, or add them with `chiplog configs --alter`"
        );
    }
    let mut listeners = accept::bind(&config)?;
    let ports: HashMap<_, _> = listeners.iter().map(BoundListener::port).collect();
    // Clients would wait in the backlog for the whole start, instead of trying another broker. Only a port that
    // the kernel has chosen must be kept.
    listeners.retain(|bound| bound.listener.port == 0);
    let opener = KraftLogDirOpener::begin(&config)?;
    let last_run = restored_directories::LastRun::read(&opener);
    let log_dirs = opener.directories().usable_ids();
    let registration = KraftBrokerRegistration {
        incarnation: new_incarnation(opener.directories().path_of(opener.metadata_directory_id())),
        endpoints: advertised::endpoints(&config, &ports),
        rack: config.rack.clone(),
        log_dirs,
        min_insync_replicas: config.values.count("min.insync.replicas") as i32,
        previous_epoch: opener.previous_broker_epoch(),
        migrating_zk_level: None,
    };
    let incarnation = registration.incarnation;
    let log = opener.open_metadata_log(Arc::new(config.metadata_log.log_config()));
    let log = log.map_err(MetadataStoreStartupError::from)?;
    let copy_end = restored_directories::MetadataLogEndAtStart::record(&opener, &log);
    let args = KraftThreadStartArgs {
        cluster_id: opener.cluster_id(),
        log,
        directory_id: opener.metadata_directory_id(),
        registration,
    };
    let (thread, kraft) = match start_thread(&config, settings, interface, args) {
        Ok(started) => started,
        Err(error) => {
            close_directories(opener, None);
            return Err(error);
        }
    };
    if let Some(controller) = &kraft.controller {
        monitor.attach_voter(controller.clone());
    }
    let (handles, grace) = (kraft.clone(), settings.request_timeout);
    let joined = thread.block_on(move || await_own_registration(handles, incarnation, grace));
    let CommittedMetadataImage { image, offset } = match joined {
        Ok(first) => first,
        Err(interruption) => {
            abandon(&thread, &kraft, opener);
            return match interruption {
                KraftStartInterruption::Failure(why) => Err(BrokerStartOrRunError::Kraft(why)),
                KraftStartInterruption::Signal(signal) => {
                    tracing::info!(?signal, "ended before the node has joined its cluster");
                    Ok(None)
                }
            };
        }
    };
    // The quorum may have had no leader at the first check.
    if let Err(reason) = unsupported::check(&config, &image, config.node_id) {
        abandon(&thread, &kraft, opener);
        let reason = format!("{reason}. No partition's log was changed");
        return Err(BrokerStartOrRunError::Kraft(reason));
    }
    kraft.status.set_installed_offset(offset);
    config.report_ignored(&image);
    let log_copy = kraft.log_copy.clone();
    let served = thread.block_on(async move || log_copy.last_served_registration().await);
    let checked = served.map(|it| restored_directories::check(&opener, &image, &it, &copy_end));
    let put_back = match checked.transpose() {
        Ok(put_back) => put_back.unwrap_or_default(),
        Err(error) => {
            abandon(&thread, &kraft, opener);
            return Err(BrokerStartOrRunError::Kraft(error.to_string()));
        }
    };
    let is_compared = image
        .broker(config.node_id)
        .is_some_and(|it| it.compares_logs);
    copy_end.accept(if is_compared { &put_back } else { &[] });
    restored_directories::begin_run(&opener, kraft.status.epoch(), offset);
    let security = match load_listener_security::load_named(&config, &image, ports.keys()) {
        Ok(security) => security,
        Err(error) => {
            abandon(&thread, &kraft, opener);
            return Err(error);
        }
    };
    let mut directories = opener.finish();
    let is_own = |partition: &TopicPartition, topic_id: Option<Uuid>| {
        is_kept_by_kraft_broker(&image, config.node_id, partition, topic_id)
    };
    directories.remove_empty_duplicates()?;
    directories.restore_strays(&image, config.node_id, &is_own)?;
    let found = load_logs::load(&config, &directories, &image, &is_own, monitor)?;
    let mode = MetadataMode::Kraft(kraft.status.clone());
    let mut node = SharedNodeState::new(config, mode, directories, &image);
    node.remote = remote;
    node.listener_security.set_all(security);
    let mut logs = found.assign_replicas(&node, &image);
    for assigned in logs.iter_mut().flatten() {
        assigned.is_put_back = put_back.contains(&node.directories.id_of(&assigned.log));
    }
    compare_replicas::note_log_ends(&node, &image, &logs, &last_run);
    let loaded = logs.iter().flatten().map(|it| (it.key, &it.log));
    report_log_ends::report_newer(&kraft.status, &image, loaded);
    Ok(Some(BrokerStateBeforeShardsStart {
        listeners: bind_others(&node.config, listeners)?,
        node: Arc::new(node),
        logs,
        store: None,
        joined: None,
        kraft: Some(kraft),
    }))
}

/// Starts the observer and the broker's session with the controller.
pub(super) fn start_thread(
    config: &ServerConfig,
    settings: &KraftBrokerSettings,
    interface: ring::KernelIoInterfaceKind,
    args: KraftThreadStartArgs<'_>,
) -> Result<(DedicatedNonShardThread, KraftThreadHandles), BrokerStartOrRunError> {
    let status = new_status(config, settings, args.cluster_id)?;
    let thread = DedicatedNonShardThread::start("kraft", interface);
    let thread = thread.map_err(|source| BrokerStartOrRunError::System {
        what: "could not start a thread",
        source,
    })?;
    let (log, directory, registration) = (args.log, args.directory_id, args.registration);
    let handles = match &settings.controller {
        Some(own) => {
            kraft_controller::start(
                config,
                (settings, own),
                interface,
                (log, directory),
                status.clone(),
            )?
            .0
        }
        None => {
            let observer = KraftMetadataObserver::open(
                log,
                directory,
                status.clone(),
                settings,
                config.metadata_log.clone(),
            );
            let observer =
                observer.map_err(|error| BrokerStartOrRunError::Kraft(error.to_string()))?;
            let handles = KraftThreadHandles {
                status: status.clone(),
                feed: observer.feed(),
                log_copy: observer.log_copy(),
                controller: None,
            };
            thread.spawn(move || observer.run());
            handles
        }
    };
    let settings = settings.clone();
    thread.spawn(move || lifecycle::run(status, settings, registration));
    Ok((thread, handles))
}

/// The state of a node that begins to join its quorum, with the certificates and the login for controllers.
pub(super) fn new_status(
    config: &ServerConfig,
    settings: &KraftBrokerSettings,
    cluster: &str,
) -> Result<Arc<KraftBrokerStatus>, BrokerStartOrRunError> {
    let security = ListenerSecurity::load_for_controllers(settings);
    let security = security.map_err(|error| BrokerStartOrRunError::ListenerSecurity {
        error: error.with_origin(&config.origins),
        is_dynamic: false,
    })?;
    tracing::info!(
        cluster,
        "joining the KRaft cluster of {}",
        settings.describe_quorum_setting()
    );
    Ok(Arc::new(KraftBrokerStatus::new(
        config.node_id,
        cluster.to_owned(),
        security,
    )))
}

/// Waits for the first image in which this process is registered. After a failure of the observer, the
/// registration gets the time `grace` for a refusal, which may name the cause.
async fn await_own_registration(
    kraft: KraftThreadHandles,
    incarnation: Uuid,
    grace: Duration,
) -> Result<CommittedMetadataImage, KraftStartInterruption> {
    let status = &kraft.status;
    let registered = async {
        // The image can be faster than the response with the epoch.
        let has_epoch = |status: &KraftBrokerStatus| status.epoch() != BrokerEpoch::NONE;
        status.wait_until(|now| has_epoch(now).then_some(())).await;
        let mut offset = Offset(-1);
        loop {
            let newest = kraft.feed.newer_than(offset).await;
            let own = newest.image.broker(status.broker_id);
            if own.is_some_and(|own| own.incarnation == incarnation) {
                return newest;
            }
            offset = newest.offset;
        }
    };
    let failed = async {
        let first = status.wait_until(KraftBrokerStatus::fatal_error).await;
        let decided = status.wait_until(|now| {
            (now.may_shut_down() || now.epoch() != BrokerEpoch::NONE).then_some(())
        });
        let _ = ring::timer::timeout(grace, decided).await;
        KraftStartInterruption::Failure(status.fatal_error().unwrap_or(first))
    };
    let signalled = async {
        match ring::signal::terminated().await {
            Ok(signal) => KraftStartInterruption::Signal(signal),
            Err(error) => {
                KraftStartInterruption::Failure(format!("could not wait for signals: {error}"))
            }
        }
    };
    let registered = reporting(
        status,
        "the metadata log to reach its registration",
        registered,
    );
    match first_of(first_of(failed, signalled), registered).await {
        First::A(First::A(interruption) | First::B(interruption)) => Err(interruption),
        First::B(first) => Ok(first),
    }
}

/// Awaits a step of the start, and says in the log what it waits for while that takes long.
async fn reporting<T>(status: &KraftBrokerStatus, what: &str, step: impl Future<Output = T>) -> T {
    let mut step = std::pin::pin!(step);
    loop {
        match ring::timer::timeout(REPORT_INTERVAL, &mut step).await {
            Ok(result) => return result,
            // Until then the registration reports its attempts.
            Err(_) if status.epoch() == BrokerEpoch::NONE => {}
            Err(_) => tracing::info!("the broker is registered, and waits for {what}"),
        }
    }
}

/// Ends the session and the observer of a start that has not touched the partitions' logs.
fn abandon(
    thread: &DedicatedNonShardThread,
    kraft: &KraftThreadHandles,
    opener: KraftLogDirOpener,
) {
    engine::reserves::begin_stop();
    kraft.status.allow_shutdown();
    let log_copy = kraft.log_copy.clone();
    let log = thread.block_on(async move || log_copy.take_log().await);
    close_directories(opener, log);
}

pub(super) fn close_directories(opener: KraftLogDirOpener, metadata_log: Option<Log>) {
    if let Err(error) = opener.abandon(metadata_log) {
        tracing::error!(%error, "could not close the metadata log; the next start recovers the logs");
    }
}

/// Binds the configured listeners that are not among `kept`, and returns all in their order.
fn bind_others(
    config: &ServerConfig,
    mut kept: Vec<BoundListener>,
) -> Result<Vec<BoundListener>, BindError> {
    let all = config.listeners.iter().map(|listener| {
        match kept.iter().position(|it| it.listener == *listener) {
            Some(at) => Ok(kept.remove(at)),
            None => accept::bind_one(listener, config),
        }
    });
    all.collect()
}

/// Runs on the metadata shard: follows the images from now on, and returns when the controller has unfenced the
/// broker. The image must show that too, or the broker would be missing in its own responses to Metadata.
pub async fn follow_and_unfence(shard: &Rc<Shard>, kraft: &KraftThreadHandles) {
    let status = &kraft.status;
    ring::spawn(publish_images::publish_forever(
        shard.clone(),
        kraft.feed.clone(),
    ));
    ring::spawn(watch_registrations::watch_forever(
        shard.clone(),
        status.clone(),
    ));
    ring::spawn(report_log_ends::report_forever(
        shard.clone(),
        status.clone(),
    ));
    shard.report_settings();
    ring::spawn(crate::maintenance::balance::measure_forever(
        shard.clone(),
        status.clone(),
    ));
    ring::spawn(cluster::kraft::demotions::follow_forever(
        shard.clone(),
        status.clone(),
    ));
    ring::spawn(probe_suspects::probe_forever(shard.clone(), status.clone()));
    ring::spawn(reload_controller_stores::reload_forever(
        shard.clone(),
        status.clone(),
    ));
    // The replicas in a directory that failed while the logs were loaded must not be elected.
    for directory in shard.node.directories.failed_ids() {
        status.add_failed_directory(directory);
    }
    let recorded = record_deleted_logs(shard, status);
    reporting(status, "the controller to record its lost logs", recorded).await;
    let compared = compare_replicas::compare_with_followers(shard, status);
    reporting(
        status,
        "the controller to record its incomplete logs",
        compared,
    )
    .await;
    kraft.log_copy.remove_unverified_end().await;
    // A reason to stop may have come up while the logs were loaded. The caller finds it.
    if status.fatal_error().is_none() {
        status.set_ready_to_unfence();
    }
    let unfenced = status.wait_until(|status| {
        let image = shard.image();
        let own = image.broker(status.broker_id)?;
        (own.epoch == status.epoch() && !own.fenced).then_some(())
    });
    reporting(status, "the controller to unfence it", unfenced).await;
    ring::spawn(isolation::watch_forever(shard.clone(), status.clone()));
}
