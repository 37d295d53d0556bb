//! One partition on the shard that owns it: its log, this node's role for it, and the requests that wait for
//! it.
//!
//! The steps of a produce with acks=all, after `shard_requests/append_records`:
//! 1. `admit_acks_all` rejects it unless enough replicas are in sync.
//! 2. `append_as_leader` validates the batches and queues them.
//! 3. The shard's `log_writer` writes them with those of other partitions (`write_appends`); with `flush.messages` they then wait for `flush_log`.
//! 4. The append waits in `pending_appends`, while `waiting_fetches` wakes the followers' fetches.
//! 5. Their next fetches reach `advance_high_watermark`, which acknowledges it. Without an in-sync follower,
//!    the high watermark waits for `flush_log` in their place (`replication/durable_acks`).
//!
//! Invariants: `log_start <= last_stable <= high_watermark <= log_end`; no borrow of the state is held across
//! an await; at most one write and one flush are in flight.

mod admit_acks_all;
mod advance_high_watermark;
pub mod append_as_follower;
mod append_as_leader;
pub mod changes;
mod compaction;
mod delete_records;
mod flush_log;
pub(crate) mod follower_next_step;
mod hand_over_high_watermark;
pub mod kafka_error;
mod log_ownership;
pub mod log_writer;
mod offer_unsynced;
mod pending_appends;
pub mod record_slice;
mod replace_log;
pub mod replica_metrics;
pub mod restoration;
pub mod result_collector;
mod retention;
mod role;
mod stalled_disk;
mod task_states;
#[cfg(test)]
mod tests;
mod throttled_replicas;
mod tiered;
pub mod truncate_log;
pub(crate) mod unflushed_writes;
mod waiting_fetches;
pub mod watched;
mod write_appends;
mod write_failures;

use std::cell::{Ref, RefCell};
use std::rc::{Rc, Weak};
use std::sync::Arc;
use std::time::{Duration, Instant};

use crate::partition::result_collector::ResultCollector;
use crate::partition::unflushed_writes::UnflushedWrites;
use admit_acks_all::LastAppendRejection;
use append_as_leader::ValidationQueue;
use config::topic_log::{DownConversionSettings, TopicSettings};
use controller::image::PartitionImage;
use engine::TopicPartition;
use engine::append::RecordError;
use engine::log::Log;
use log_ownership::PartitionLogHolder;
use log_writer::LogWriter;
use node::TopicIdPartition;
use node::metrics::topics::TopicCounters;
use pending_appends::PendingAppends;
use protocol::error::ErrorCode;
use protocol::ids::{BrokerEpoch, BrokerId, Offset, TimestampMs};
pub use replace_log::FilesGuard;
use replica_metrics::Reassignment;
use replication::ReplicaRole;
use ring::event::LocalNotify;
use stalled_disk::DiskOperations;
use status::traffic::Traffic;
use task_states::{Cleaner, Flusher, Writer};
use throttled_replicas::ReplicaThrottleFlags;
use waiting_fetches::WaitingFetches;
use write_failures::WriteFailures;

/// The acknowledgements that a producer requests.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Acks {
    /// acks=0: no response.
    None,
    /// acks=1: written to the leader's log.
    Leader,
    /// acks=-1: written by every in-sync replica, and by default synced if the leader is the only one.
    All,
}

/// The result of appending one partition's batches.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct AppendOutcome {
    /// NONE, or the reason why nothing was stored.
    pub error: ErrorCode,
    /// Details of the error, for errors where Kafka returns them. Boxed to keep outcomes small.
    pub details: Option<Box<AppendErrorDetails>>,
    /// The offset of the first record; -1 with an error.
    pub base_offset: Offset,
    /// The time of the append if the topic has `message.timestamp.type=LogAppendTime`, else -1.
    pub log_append_time: TimestampMs,
    /// The log start offset; -1 if unknown.
    pub log_start_offset: Offset,
    /// How long the append has waited for replicas, and for the verification of its transaction.
    pub remote_time_us: u32,
    /// The received size of what was appended, and the number of its records. Both are 0 for a duplicate, and stay
    /// after an error that leaves the batches in the log.
    pub bytes: u32,
    pub records: u32,
}

/// Details of a rejection in addition to the error code.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct AppendErrorDetails {
    pub message: Option<String>,
    /// The rejected records, if records were validated one by one (KIP-467).
    pub record_errors: Vec<RecordError>,
}

impl AppendOutcome {
    /// The outcome if nothing was stored because of `error`.
    pub fn rejected(error: ErrorCode) -> AppendOutcome {
        AppendOutcome {
            error,
            details: None,
            base_offset: Offset(-1),
            log_append_time: TimestampMs(-1),
            log_start_offset: Offset(-1),
            remote_time_us: 0,
            bytes: 0,
            records: 0,
        }
    }

    /// What the append counts for its partition and for its client.
    pub fn traffic(&self) -> Traffic {
        Traffic {
            bytes_in: self.bytes.into(),
            records_in: self.records.into(),
            requests: 1.0,
            ..Traffic::default()
        }
    }

    /// Adds a wait for other brokers.
    #[must_use]
    pub fn after_remote_wait(mut self, time: Duration) -> AppendOutcome {
        let time_us = u32::try_from(time.as_micros()).unwrap_or(u32::MAX);
        self.remote_time_us = self.remote_time_us.saturating_add(time_us);
        self
    }
}

/// One partition of a produce request that waits for its outcome.
pub struct DelayedProduce {
    /// Whether the wait ends when the batches are written, or when they are committed.
    pub acks: Acks,
    /// When an acks=all wait ends with REQUEST_TIMED_OUT.
    pub deadline: Instant,
    pub gather: Rc<dyn AppendOutcomes>,
    /// Identifies the append there.
    pub slot: usize,
}

impl DelayedProduce {
    /// Nothing was stored because of `error`.
    pub fn reject(self, error: ErrorCode) {
        self.gather.put(self.slot, AppendOutcome::rejected(error));
    }
}

/// What gets the outcomes of appends. It may use their partitions again at once.
pub trait AppendOutcomes {
    fn put(self: Rc<Self>, slot: usize, outcome: AppendOutcome);
}

impl AppendOutcomes for ResultCollector<AppendOutcome> {
    fn put(self: Rc<Self>, slot: usize, outcome: AppendOutcome) {
        ResultCollector::put(&self, slot, outcome);
    }
}

/// The arguments of [`Partition::open`] that do not come from the metadata.
pub struct OpenPartitionArgs<'a> {
    pub topic: Arc<str>,
    pub key: TopicIdPartition,
    pub log: Log,
    /// The high watermark in `replication-offset-checkpoint`, if there is one.
    pub high_watermark: Option<Offset>,
    pub settings: &'a TopicSettings,
}

/// A replica that this node hosts. Owned by one shard, shared on it by `Rc`.
pub struct Partition {
    this: Weak<Partition>,
    pub topic: Arc<str>,
    pub key: TopicIdPartition,
    /// Those of its topic on this shard.
    pub counters: Rc<TopicCounters>,
    pub restoration: restoration::Restoration,
    state: RefCell<PartitionState>,
    log_writer: Rc<LogWriter>,
    /// Notified when a task has ended its turn, and after each [`Partition::update`].
    changed: LocalNotify,
    /// Notified when the number of waiting appends reaches that in [`Flusher::Lingering`].
    linger_ended: LocalNotify,
    watch: RefCell<Option<watched::Watch>>,
}

struct PartitionState {
    log: PartitionLogHolder,
    role: ReplicaRole,
    reassignment: Reassignment,
    min_insync_replicas: usize,
    /// The brokers that may join the in-sync replicas, with the epochs of their registrations.
    live_brokers: Rc<[(BrokerId, BrokerEpoch)]>,
    /// The broker that the controller has demoted.
    demoted: Option<BrokerId>,
    /// This broker, if the metadata does not have it in the ISR.
    outside_isr: Option<BrokerId>,
    allows_unclean_elections: bool,
    /// See [`Partition::replicate_before_sync`].
    replicates_before_sync: bool,
    /// `Some` while writes fail.
    write_failures: Option<WriteFailures>,
    /// As a follower the replica fetches nothing before this time.
    fetches_from: Option<Instant>,
    /// See [`Partition::assume_all_committed`].
    possibly_committed_below: Offset,
    disk_waits: DiskOperations,
    rejection: Option<LastAppendRejection>,
    conversion: DownConversionSettings,
    throttled: ReplicaThrottleFlags,
    arriving: ValidationQueue,
    writer: Writer,
    flusher: Flusher,
    cleaner: Cleaner,
    /// `flush.ms` has passed since a write.
    flush_wanted: bool,
    /// A flush could not begin, and a timer repeats it.
    awaits_flush_retry: bool,
    /// See [`Partition::release_space`].
    release_wanted: bool,
    /// A timer for `flush.ms` is running.
    flush_timer: bool,
    /// The log is being moved to another directory.
    moving: bool,
    /// Writes whose appends are acknowledged after a flush.
    unflushed: UnflushedWrites,
    appends: PendingAppends,
    fetches: WaitingFetches,
}

impl Partition {
    /// Opens a partition in the role that the metadata gives `me`. Records above the high watermark of
    /// the checkpoint are committed when all in-sync replicas have them: at once if `me` is the only
    /// one.
    pub fn open(
        opening: OpenPartitionArgs<'_>,
        me: BrokerId,
        metadata: &PartitionImage,
        log_writer: Rc<LogWriter>,
    ) -> Rc<Partition> {
        let (key, settings, mut log) = (opening.key, opening.settings, opening.log);
        if let Some(removal) = log.take_removed_files() {
            ring::spawn(removal.run());
        }
        if metadata.leader == Some(me) {
            log.begin_leader_epoch(metadata.leader_epoch);
        }
        let (start, end) = (log.local_start_offset(), log.log_end_offset());
        let high_watermark = opening.high_watermark.unwrap_or(start).clamp(start, end);
        let min_insync_replicas = settings.min_insync_replicas;
        let counters = TopicCounters::of(key.topic_id);
        let role = role::role_of(
            me,
            metadata,
            high_watermark,
            end,
            role::durable_acks(&log),
            min_insync_replicas,
        );
        let state = PartitionState {
            log: PartitionLogHolder::new(log),
            role,
            min_insync_replicas,
            reassignment: Reassignment::of(me, metadata),
            live_brokers: Rc::default(),
            demoted: None,
            outside_isr: Some(me).filter(|it| !metadata.isr.contains(it)),
            allows_unclean_elections: settings.allows_unclean_elections,
            replicates_before_sync: false,
            write_failures: None,
            fetches_from: None,
            possibly_committed_below: Offset::ZERO,
            disk_waits: DiskOperations::default(),
            rejection: None,
            conversion: settings.conversion,
            throttled: ReplicaThrottleFlags::new(&settings.throttled, &key),
            arriving: ValidationQueue::default(),
            writer: Writer::default(),
            flusher: Flusher::default(),
            cleaner: Cleaner::default(),
            flush_wanted: false,
            awaits_flush_retry: false,
            release_wanted: false,
            flush_timer: false,
            moving: false,
            unflushed: UnflushedWrites::default(),
            appends: PendingAppends::new(key, counters.clone()),
            fetches: WaitingFetches::default(),
        };
        let partition = Rc::new_cyclic(|this| Partition {
            this: this.clone(),
            topic: opening.topic,
            key,
            counters,
            restoration: restoration::Restoration::of(metadata),
            state: RefCell::new(state),
            log_writer,
            changed: LocalNotify::new(),
            linger_ended: LocalNotify::new(),
            watch: RefCell::default(),
        });
        partition.flush_if_awaited();
        partition
    }

    /// Applies changed settings of the topic.
    pub fn configure(&self, settings: &TopicSettings) {
        let mut state = self.state.borrow_mut();
        state.min_insync_replicas = settings.min_insync_replicas;
        state.allows_unclean_elections = settings.allows_unclean_elections;
        state.conversion = settings.conversion;
        state.throttled = ReplicaThrottleFlags::new(&settings.throttled, &self.key);
        state.log.set_config(settings.log.clone());
        // The end of tiering raises the log start, and old clients may be refused now.
        state.fetches.mark_changed();
        let demoted = state.demoted_replica();
        drop(state);
        self.on_replica_progress(|leader| {
            leader.require(settings.min_insync_replicas);
            leader.on_demotion(demoted);
        });
    }

    /// The log, for reading.
    pub fn log(&self) -> Result<Ref<'_, Log>, ErrorCode> {
        let log = Ref::filter_map(self.state.borrow(), |state| state.log.get())
            .map_err(|_| ErrorCode::NotLeaderOrFollower)?;
        match log.is_offline() {
            true => Err(ErrorCode::KafkaStorageError),
            false => Ok(log),
        }
    }

    pub fn with_log<T>(&self, call: impl FnOnce(&mut Log) -> T) -> Result<T, ErrorCode> {
        match &mut self.state.borrow_mut().log.on_shard {
            Some(log) => Ok(call(log)),
            None => Err(ErrorCode::NotLeaderOrFollower),
        }
    }

    /// The topic's name and the partition's index, for log lines.
    pub fn name(&self) -> TopicPartition {
        TopicPartition::new(&self.topic, self.key.partition)
    }

    /// Whether and how records are converted for old clients.
    pub fn conversion(&self) -> DownConversionSettings {
        self.state.borrow().conversion
    }

    /// The offset below which all records are committed, as far as this node knows.
    pub fn high_watermark(&self) -> Offset {
        self.state.borrow().role.high_watermark()
    }

    /// The offset below which all records are committed and belong to no open transaction (KIP-98).
    pub fn last_stable_offset(&self) -> Result<Offset, ErrorCode> {
        let high_watermark = self.high_watermark();
        Ok(self.log()?.last_stable_offset(high_watermark))
    }

    /// Whether the log directory is offline.
    pub fn is_offline(&self) -> bool {
        self.log().err() == Some(ErrorCode::KafkaStorageError)
    }

    /// Waits until `holds` returns true. It may depend on the writer, the flusher, the cleaner, the preparation
    /// of appends, and on whether the log is lent.
    async fn wait_until(&self, mut holds: impl FnMut(&mut PartitionState) -> bool) {
        while !holds(&mut self.state.borrow_mut()) {
            self.changed.wait().await;
        }
    }
}
