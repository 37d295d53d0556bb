//! Runs a thread for each shard: creates its runtime, opens its partitions and starts its tasks.
//!
//! Shards keep the default scheduling policy. `SCHED_BATCH` saves CPU time with many small requests, but raises the p99
//! beside busy programs.

use std::borrow::Cow;
use std::rc::Rc;
use std::sync::{Arc, mpsc};
use std::thread;
use std::time::Instant;

use broker::listeners::accept::BoundListener;
use broker::partition::OpenPartitionArgs;
use broker::replica_fetcher::FetcherHook;
use broker::shard::messaging::{MAILBOX_MESSAGES_MAX, ShardMessage, ShardOutbox};
use broker::shard::role_change_hooks::ReplicaRoleChangeListener;
use broker::shard::{METADATA_SHARD, Shard, ShardId};
use cluster::inter_broker;
use cluster::metadata::store::MetadataStore;
use controller::image::MetadataImage;
use node::SharedNodeState;
use node::state::metadata_mode::unassigned_partition;
use protocol::ids::Offset;
use ring::buffer::PoolGroup;
use ring::mailbox::MailboxReceiver;
use zk_mode::control_requests::ControlRequestQueue;
use zk_mode::join_cluster::OwnZkSessionAndRegistration;
use zk_mode::reregister_and_reload;

use super::kraft_broker::KraftThreadHandles;
use super::load_logs::{self, ShardAssignedLog};
use super::pin_shards::{self, ShardCpuAssignment};
use super::{
    BrokerStartOrRunError, BrokerStateBeforeShardsStart, run_node, shard_service_list,
    shortened_logs,
};
use crate::coordination::CoordinatorLeadershipListener;
use crate::log_dir_moves::{self, LogDirMoveCanceller};
use crate::maintenance::{producer_expiry, reopen_logs, retention, shard_checks, token_expiry};
use crate::monitor::NodeHealthAndMetricsSource;

/// The parts of the server that follow changes to a shard's partitions.
const OBSERVERS: &[&dyn ReplicaRoleChangeListener] = &[
    &CoordinatorLeadershipListener,
    &crate::share::LeadershipListener,
    &crate::tiered::LeadershipListener,
    &crate::tiered::restore::LeadershipListener,
    &FetcherHook,
    &LogDirMoveCanceller,
];

/// The initial state of a shard, passed to its thread.
pub(super) struct ShardThreadStartArgs {
    pub id: ShardId,
    pub node: Arc<SharedNodeState>,
    pub image: Arc<MetadataImage>,
    pub logs: Vec<ShardAssignedLog>,
    pub senders: Vec<ring::mailbox::MailboxSender<ShardMessage>>,
    pub mailbox: MailboxReceiver<ShardMessage>,
    /// The metadata store, for [`METADATA_SHARD`].
    pub store: Option<Box<dyn MetadataStore + Send>>,
    /// The ZooKeeper session and registration, in ZooKeeper mode, for [`METADATA_SHARD`].
    pub joined: Option<OwnZkSessionAndRegistration>,
    /// In KRaft mode and during a migration, for [`METADATA_SHARD`].
    pub kraft: Option<KraftThreadHandles>,
    /// For [`METADATA_SHARD`], which accepts all connections.
    pub listeners: Option<Vec<BoundListener>>,
}

/// Divides the state of the node among its shards, once its logs are safe from older disks and older metadata.
pub(super) fn setups(
    mut prepared: BrokerStateBeforeShardsStart,
    image: Arc<MetadataImage>,
    monitor: &NodeHealthAndMetricsSource,
) -> Vec<ShardThreadStartArgs> {
    let (node, mut store) = (prepared.node, prepared.store);
    let offset = match node.kraft_broker() {
        Some(status) => {
            shortened_logs::compare_in_cluster(&node, &image, &mut prepared.logs);
            status.installed_offset()
        }
        None => (store.as_ref().and_then(|it| it.quorum_end())).map_or(Offset::ZERO, |it| it.1 - 1),
    };
    load_logs::resume_retention(&node, (&image, offset), &mut prepared.logs);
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
pub(super) fn run_shards(
    setups: Vec<ShardThreadStartArgs>,
    cpus: Option<ShardCpuAssignment>,
    interface: ring::KernelIoInterfaceKind,
    began: Instant,
    monitor: &Arc<NodeHealthAndMetricsSource>,
) -> Result<(), BrokerStartOrRunError> {
    let (ended, ends) = mpsc::channel();
    let (mut threads, buffers) = (Vec::new(), PoolGroup::new(setups.len()));
    // The metadata shard reports the start, so it is the last one.
    for setup in setups.into_iter().rev() {
        let (ended, cpus, monitor) = (ended.clone(), cpus.clone(), monitor.clone());
        let thread = thread::Builder::new()
            .name(format!("shard-{}", setup.id.0))
            .spawn(move || {
                let result = run_shard(setup, cpus, interface, buffers, began, monitor);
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

fn run_shard(
    mut setup: ShardThreadStartArgs,
    cpus: Option<ShardCpuAssignment>,
    interface: ring::KernelIoInterfaceKind,
    buffers: PoolGroup,
    began: Instant,
    monitor: Arc<NodeHealthAndMetricsSource>,
) -> Result<(), BrokerStartOrRunError> {
    // First, so that the ring and the buffers get memory of the CPU's NUMA node.
    if let Some(cpus) = &cpus {
        pin_shards::pin(cpus, setup.id);
    }
    let budget = &setup.node.memory_budget;
    let mut runtime = ring::Runtime::new(ring::RuntimeOptions {
        interface,
        buffer_group: Some(buffers),
        buffer_bytes_max: budget.requests_bytes,
        buffer_bytes_cached_max: budget.cached_bytes,
        heartbeat: monitor.heartbeat_of(setup.id),
        on_turn: Some(node::metrics::record_turn),
        ..ring::RuntimeOptions::default()
    })?;
    runtime.block_on(async move {
        let (joined, listeners) = (setup.joined.take(), setup.listeners.take());
        let (kraft, mut result) = (setup.kraft.take(), Ok(()));
        let (shard, mailbox) = build(setup, joined.as_ref());
        ring::spawn(drain(shard.clone(), mailbox));
        ring::spawn(shard_checks::check_forever(shard.clone()));
        ring::spawn(producer_expiry::expire_producers_forever(shard.clone()));
        ring::spawn(retention::enforce_forever(shard.clone()));
        ring::spawn(reopen_logs::reopen_forever(shard.clone()));
        inter_broker::start(&shard);
        crate::tiered::start(&shard);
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

/// Creates a shard and opens its partitions.
pub(super) fn build(
    setup: ShardThreadStartArgs,
    joined: Option<&OwnZkSessionAndRegistration>,
) -> (Rc<Shard>, MailboxReceiver<ShardMessage>) {
    let outbox = ShardOutbox::new(setup.id, setup.senders);
    let store = setup.store.map(|it| it as Box<dyn MetadataStore>);
    let parts = shard_service_list::of_shard(setup.id, store, joined, None);
    let image = setup.image.clone();
    let shard = Shard::new(setup.id, setup.node, outbox, setup.image, parts, OBSERVERS);
    for ShardAssignedLog {
        key,
        log,
        copy,
        is_put_back,
        ..
    } in setup.logs
    {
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
        if is_put_back {
            partition.assume_all_committed();
        }
        if let Some((copy, to)) = copy {
            log_dir_moves::resume(&shard, &partition, copy, to);
        }
    }
    (shard, setup.mailbox)
}

/// Handles the messages of other threads.
pub(super) async fn drain(shard: Rc<Shard>, mut mailbox: MailboxReceiver<ShardMessage>) {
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
