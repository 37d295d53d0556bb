//! Tiered storage (KIP-405): carries out the decisions of the crate `tiering` with the store of the crate `remote`.
//!
//! Every broker reads all of `__remote_log_metadata` (`reader`) into `node/state/remote_logs`. In each round a shard gives its logs
//! their tiered end, below which local retention may delete, and queues the partitions that it leads for `copy` and
//! `expire`. Both first `compare` a new leader's log with the store, and record each step with `writer`. The tiered end covers only
//! the segments of `writers` that are known to use this broker's store. `demand` sets the rate of uploads. `deleted_topics` removes what no
//! partition is left to remove. `restore` and `shortened` let a log continue after its records in the store.

mod compare;
mod copy;
mod deleted_topics;
mod demand;
mod expire;
pub(crate) mod longer_log;
mod queue;
mod reader;
pub(crate) mod restore;
mod same_store;
pub(crate) mod shortened;
pub(crate) mod writer;
mod writers;

use std::cell::RefCell;
use std::collections::HashMap;
use std::rc::Rc;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use broker::outbound::connection::OutboundError;
use broker::partition::Partition;
use broker::peers::PeerError;
use broker::shard::role_change_hooks::ReplicaRoleChangeListener;
use broker::shard::services::PerShardService;
use broker::shard::task_lock::TaskLock;
use broker::shard::{METADATA_SHARD, Shard};
use config::TieringConfig;
use logging::rate_limit::LineLimit;
use logging::repeated;
use node::TopicIdPartition;
use node::state::remote_logs::{Failure, RemoteLogs, Status};
use protocol::error::ErrorCode;
use protocol::ids::{BrokerId, Offset};
use ring::event::LocalNotify;
use tiering::{Index, Segment};

use queue::Queue;

/// The state of one shard.
#[derive(Default)]
pub struct Tiered {
    copies: Queue,
    expiries: Queue,
    /// Those that are compared with the store.
    followers: Queue,
    restores: [TaskLock; restore::PARTITIONS_MAX],
    /// The segments that this shard has begun to copy, and has not tried to record as finished.
    unfinished: RefCell<HashMap<TopicIdPartition, Arc<Segment>>>,
    same_store: same_store::SameStore,
    comparisons: compare::Comparisons,
    writers: writers::Writers,
    topic_deleted: LocalNotify,
}

impl PerShardService for Tiered {}

/// Why a step has failed. It is repeated in the next round.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    #[error(transparent)]
    Store(#[from] remote::Error),
    #[error(
        "the store lacks the newest segments of the cluster: {0}. Correct the bucket, root or key prefix, or mount the directory. \
         If the objects are lost, give them up with delete-records"
    )]
    OtherStore(remote::Error),
    #[error(
        "the store lacks the segments that broker {0} has copied: {1}. All brokers need the same bucket and key prefix, or one shared \
         directory. If the objects are lost, give them up with delete-records"
    )]
    OtherWriter(BrokerId, remote::Error),
    #[error("cannot read a local segment: {0}")]
    Local(#[from] std::io::Error),
    #[error(
        "the segment at offset {0} has no leader epoch: records of formats 0 and 1 cannot be tiered"
    )]
    NoEpochs(Offset),
    #[error("__remote_log_metadata: {}{}", .0.name(), remedy(*.0))]
    Metadata(ErrorCode),
    #[error("the leader of __remote_log_metadata does not respond: {0}")]
    Leader(#[from] PeerError),
    #[error("cannot read __remote_log_metadata at offset {0}: {1}")]
    Record(Offset, String),
}

impl From<OutboundError> for Error {
    fn from(error: OutboundError) -> Error {
        Error::Leader(error.into())
    }
}

fn succeeded(error: ErrorCode) -> Result<(), Error> {
    match error {
        ErrorCode::None => Ok(()),
        error => Err(Error::Metadata(error)),
    }
}

fn remedy(error: ErrorCode) -> &'static str {
    match error {
        ErrorCode::TopicAuthorizationFailed => {
            "; the login between brokers needs Read and Write on this topic"
        }
        _ => "",
    }
}

/// Starts the tasks of a shard, if tiered storage is on.
pub fn start(shard: &Rc<Shard>) {
    if shard.node.remote.is_none() {
        return;
    }
    if shard.id == METADATA_SHARD {
        shard.set_remote_limits();
        ring::spawn(probe(shard.clone()));
        ring::spawn(reader::follow_forever(shard.clone()));
        ring::spawn(deleted_topics::mark_forever(shard.clone()));
        ring::spawn(deleted_topics::delete_forever(shard.clone()));
    }
    ring::spawn(run_rounds(shard.clone()));
    ring::spawn(writers::confirm_forever(shard.clone()));
    ring::spawn(demand::report_forever(shard.clone()));
}

/// Reports a wrong bucket, key or endpoint before the first segment is closed.
async fn probe(shard: Rc<Shard>) {
    let store = &remote(&shard).store;
    match store.probe().await {
        Ok(()) => tracing::info!("tiered storage uses {store}"),
        Err(error) => {
            tracing::error!(%error, "tiered storage is not available; segments stay on the disks until it is")
        }
    }
}

async fn run_rounds(shard: Rc<Shard>) {
    while !shard.is_stopping() {
        let listed = remote(&shard).partitions();
        for partition in shard.partitions_of_known_topics() {
            if is_tiered(&partition) || listed.contains(&partition.key) {
                begin_round(&shard, &partition);
                ring::yield_to_end_of_turn().await;
            }
        }
        copy::discard_abandoned(&shard);
        if shard.id == METADATA_SHARD {
            remote(&shard)
                .counters
                .retain(|id| shard.image().topic_by_id(id).is_some());
            record_uncompared(&shard).await;
        }
        ring::timer::sleep(settings(&shard).task_interval).await;
    }
}

async fn record_uncompared(shard: &Shard) {
    if remote(shard).uncompared.is_changed() {
        let node = shard.node.clone();
        let write = ring::offload_concurrent(move || {
            let logs = node.remote.as_ref().expect("tiered storage is on");
            logs.uncompared.write(&node.directories);
        });
        // One disk may stall.
        let _ = ring::timer::timeout(settings(shard).task_interval, write).await;
    }
}

fn begin_round(shard: &Rc<Shard>, partition: &Rc<Partition>) {
    update_tiered_end(shard, partition);
    if leads(shard, partition) {
        report_lost_tiering(shard, partition);
        // The disks are freed by the log start, which must not wait in the queue for a store that is down.
        expire::apply_retention(shard, partition);
        let uploads_max = remote(shard).store.statistics().uploads_max as usize;
        queue::push(
            shard,
            |it| &it.copies,
            uploads_max,
            partition,
            copy::next_segment,
        );
        queue::push(
            shard,
            |it| &it.expiries,
            expire::PARTITIONS_MAX,
            partition,
            expire::due_segments,
        );
    } else if shortened::doubt(shard, partition).is_some() && is_in_sync(shard, partition) {
        queue::push(
            shard,
            |it| &it.followers,
            restore::PARTITIONS_MAX,
            partition,
            shortened::compare_follower,
        );
    }
}

/// Returns the tiered end of a tiered log, if its metadata is loaded. The log gets it as far as the store is known to have it.
fn update_tiered_end(shard: &Shard, partition: &Partition) -> Option<Offset> {
    let index = remote(shard).index(&partition.key);
    if let Some(index) = &index {
        partition.complete_history(index);
    }
    let (history, from) = (
        partition.history().ok()?,
        partition.remote_offsets().ok()?.end,
    );
    let (index, writers) = (
        index.filter(|_| is_tiered(partition)),
        &shard.service::<Tiered>().writers,
    );
    let confirmed =
        |it: &Arc<Index>| it.confirmed_end(&history, from, |it| writers.is_confirmed(it));
    partition.set_tiered_end(index.as_ref().map(confirmed));
    index.map(|it| it.tiered_end(&history, from))
}

fn report_shortened_log(shard: &Shard, partition: &Partition) {
    if let (Some(index), Ok(end)) = (remote(shard).index(&partition.key), partition.written_end())
        && leads(shard, partition)
    {
        compare::report_other_records(partition, end, index.finished_after(end));
    }
}

fn report_lost_tiering(shard: &Shard, partition: &Partition) {
    static LINES: LineLimit = LineLimit::few();
    if !partition.log().is_ok_and(|log| log.has_lost_tiering()) {
        return;
    }
    if let Some(remote) = &shard.node.remote {
        remote.has_lost_tiering.store(true, Ordering::Relaxed);
    }
    if let Some(more) = LINES.due(&partition.topic) {
        tracing::warn!(
            partition = %partition.name(),
            "the log has records in tiered storage, but its topic lacks remote.storage.enable=true, as after older metadata was put \
             back. Nothing is copied or expires. Set the topic's retention again, and then that key; or delete the remote \
             records with remote.log.delete.on.disable=true (if that is set already, remove it and set it again){more}"
        );
    }
}

/// What follows the key prefix in the keys of a partition's objects.
pub fn folder(topic: &str, key: TopicIdPartition) -> String {
    format!("{topic}-{}/{}/", key.topic_id, key.partition)
}

/// Why a shard keeps local segments that are recorded as copied.
pub fn store_failure(shard: &Shard) -> Option<Failure> {
    shard.service::<Tiered>().writers.failure()
}

fn is_tiered(partition: &Partition) -> bool {
    partition
        .log()
        .is_ok_and(|log| log.config().tiering.is_some())
}

fn is_in_sync(shard: &Shard, partition: &Partition) -> bool {
    let (image, me) = (shard.image(), shard.node.broker_id);
    let state = partition.key.state_in(&image);
    partition.followed_leader().is_some() && state.is_some_and(|it| it.isr.contains(&me))
}

/// A broker that is cut off from the controller may have been replaced, and may have old settings.
fn leads(shard: &Shard, partition: &Partition) -> bool {
    partition.leader().is_ok()
        && partition.log().is_ok()
        && !shard.node.is_cut_off()
        && !shard.is_stopping()
}

/// Logs an error, and returns it for the partition's status.
fn report(what: &str, partition: &impl std::fmt::Display, error: &Error) -> Failure {
    if let Some(more) = repeated::due(format!("{what} {:?}", std::mem::discriminant(error))) {
        tracing::warn!(%partition, %error, "could not {what}; retrying{more}");
    }
    Failure::now(error)
}

fn remote(shard: &Shard) -> &RemoteLogs {
    shard.node.remote.as_ref().expect("tiered storage is on")
}

fn settings(shard: &Shard) -> &TieringConfig {
    shard.config.tiering.as_ref().expect("tiered storage is on")
}

pub struct LeadershipListener;

impl ReplicaRoleChangeListener for LeadershipListener {
    /// A new leader does not wait for the next round: its log start may be too low, and clients ask for its tiered end.
    fn leadership_began(&self, shard: &Rc<Shard>, partition: &Rc<Partition>) {
        report_lost_tiering(shard, partition);
        if shard.node.remote.is_none() || !is_tiered(partition) {
            return;
        }
        let (shard, partition) = (shard.clone(), partition.clone());
        ring::spawn(async move {
            let loaded =
                remote(&shard).wait_until(|| remote(&shard).index(&partition.key).map(drop));
            if ring::timer::timeout(settings(&shard).task_interval, loaded)
                .await
                .is_ok()
            {
                report_shortened_log(&shard, &partition);
                begin_round(&shard, &partition);
            }
        });
    }

    fn leadership_ended(&self, shard: &Shard, partition: &Partition) {
        if let Some(remote) = &shard.node.remote {
            remote.change_status(partition.key, |it| *it = Status::default());
            shard.service::<Tiered>().comparisons.forget(&partition.key);
        }
    }

    fn topics_deleted(&self, shard: &Shard, _names: &[String]) {
        shard.service::<Tiered>().topic_deleted.notify();
    }
}
