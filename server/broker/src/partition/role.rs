//! Applies the role that the metadata assigns to this node for a partition: leader, follower, or none.
//!
//! When a leadership ends, the requests that wait for it get NOT_LEADER_OR_FOLLOWER, unless the next leader has
//! committed their records. `replication::role` defines the transitions.

use std::cell::Ref;
use std::rc::Rc;

use controller::image::PartitionImage;
use engine::log::Log;
use protocol::error::ErrorCode;
use protocol::ids::{BrokerEpoch, BrokerId, LeaderEpoch, Offset};
use replication::role_change_effects::ReplicaRoleKind;
use replication::{
    AfterFetch, AssignedReplicasAndIsr, DurableAcks, Follower, Leader, MakeLeaderParams,
    ReplicaRole,
};

use super::advance_high_watermark::Completed;
use super::changes::UNKNOWN_BYTES;
use super::replica_metrics::Reassignment;
use super::task_states::{Flusher, Writer};
use super::{Partition, PartitionState};

/// The role that the metadata gives `me` at the start of a leader epoch. Records below `log_end` can be
/// committed.
pub(super) fn role_of(
    me: BrokerId,
    metadata: &PartitionImage,
    high_watermark: Offset,
    log_end: Offset,
    durable_acks: Option<DurableAcks>,
    min_insync_replicas: usize,
) -> ReplicaRole {
    let (epoch, leader) = (metadata.leader_epoch, metadata.leader);
    if leader != Some(me) {
        return ReplicaRole::Following(Follower::new(epoch, leader, high_watermark, log_end));
    }
    ReplicaRole::Leading(Leader::new(&MakeLeaderParams {
        epoch,
        me,
        replicas: replicas_of(metadata),
        high_watermark,
        log_end,
        durable_acks,
        min_insync_replicas,
        now: ring::timer::now(),
    }))
}

/// For a broker that begins to lead this log.
pub(super) fn durable_acks(log: &Log) -> Option<DurableAcks> {
    (log.config().has_durable_acks).then(|| DurableAcks::new(log.recovery_point()))
}

fn update_live_brokers(leader: &mut Leader, live: &[(BrokerId, BrokerEpoch)]) {
    leader.on_brokers_change(|broker| {
        let known = live.iter().find(|(id, _)| *id == broker);
        known.map(|(_, epoch)| *epoch)
    });
}

fn replicas_of(metadata: &PartitionImage) -> AssignedReplicasAndIsr<'_> {
    AssignedReplicasAndIsr {
        assigned: &metadata.replicas,
        isr: &metadata.isr,
        partition_epoch: metadata.partition_epoch,
    }
}

impl Partition {
    /// The leader's state; NOT_LEADER_OR_FOLLOWER if this node does not lead.
    pub fn leader(&self) -> Result<Ref<'_, Leader>, ErrorCode> {
        let leader = Ref::filter_map(self.state.borrow(), |state| state.role.leader());
        leader.map_err(|_| ErrorCode::NotLeaderOrFollower)
    }

    /// The work that the role requires of the shard.
    pub fn role_kind(&self) -> ReplicaRoleKind {
        ReplicaRoleKind::of(&self.state.borrow().role)
    }

    /// The leader's state for a client that knows the leader epoch `known`, or none if that is negative:
    /// a client that knows an older epoch is fenced, one that knows a newer one must wait (KIP-320).
    pub fn leader_in(&self, known: LeaderEpoch) -> Result<Ref<'_, Leader>, ErrorCode> {
        self.check_epoch(known)?;
        self.leader()
    }

    /// Rejects a client that knows another leader epoch, whichever broker leads.
    pub fn check_epoch(&self, known: LeaderEpoch) -> Result<(), ErrorCode> {
        self.state.borrow().role.check_epoch(known)
    }

    /// The end of the records that are written.
    pub fn written_end(&self) -> Result<Offset, ErrorCode> {
        match self.leader() {
            Ok(leader) => Ok(leader.log_end()),
            Err(_) => Ok(self.log()?.log_end_offset()),
        }
    }

    /// The current leader epoch, whichever broker leads.
    pub fn leader_epoch(&self) -> LeaderEpoch {
        self.state.borrow().role.epoch()
    }

    /// Takes the role that the metadata gives `me`, if it is of a newer leader epoch. In the same epoch
    /// only the replicas and which of them are in sync may change.
    ///
    /// Returns when no write of the former role is under way.
    pub async fn follow_metadata(self: &Rc<Self>, me: BrokerId, metadata: &PartitionImage) {
        self.wait_until(|state| !state.log.is_lent).await;
        let epoch = self.state.borrow().role.epoch();
        if metadata.leader_epoch < epoch {
            return;
        }
        self.state.borrow_mut().outside_isr = Some(me).filter(|it| !metadata.isr.contains(it));
        if metadata.leader_epoch == epoch {
            self.state.borrow_mut().reassignment = Reassignment::of(me, metadata);
            let live_brokers = self.state.borrow().live_brokers.clone();
            let demoted = self.state.borrow().demoted_replica();
            self.on_replica_progress(|leader| {
                leader.on_replicas_change(replicas_of(metadata));
                update_live_brokers(leader, &live_brokers);
                leader.on_demotion(demoted);
            });
            return;
        }
        if metadata.leader == Some(me) {
            // The batches of a write are of the epoch in which they were accepted. Others wait, or a busy
            // partition would never take its role.
            let holds_back = self.hold_back_appends();
            let declines = |state: &PartitionState| state.disk_waits.declines_leadership;
            self.wait_until(|state| state.writer == Writer::Idle || declines(state))
                .await;
            if !declines(&self.state.borrow()) {
                self.update(|state, completed| state.begin_epoch(me, metadata, completed));
            }
            if holds_back {
                self.admit_held_back();
            }
        } else {
            // What was accepted before is still written; nothing more is accepted.
            self.update(|state, completed| state.begin_epoch(me, metadata, completed));
            self.reject_paused();
            self.wait_for_writes().await;
        }
    }

    /// Completes `taking`, a [`Partition::follow_metadata`] that waits for a write, without beginning to lead.
    /// Returns when that write has ended.
    pub async fn decline_leadership(&self, taking: impl Future<Output = ()>) {
        self.state.borrow_mut().disk_waits.declines_leadership = true;
        self.changed.notify();
        taking.await;
        self.state.borrow_mut().disk_waits.declines_leadership = false;
        self.wait_for_writes().await;
    }

    /// Replaces the set of brokers that may join the in-sync replicas.
    pub fn set_live_brokers(&self, brokers: &Rc<[(BrokerId, BrokerEpoch)]>) {
        self.state.borrow_mut().live_brokers = brokers.clone();
        self.on_replica_progress(|leader| update_live_brokers(leader, brokers));
    }

    /// The caller collects the change of the in-sync replicas that may follow.
    pub fn set_demoted(&self, demoted: Option<BrokerId>) {
        self.state.borrow_mut().demoted = demoted;
        let demoted = self.state.borrow().demoted_replica();
        self.on_replica_progress(|leader| leader.on_demotion(demoted));
    }

    /// Whether this replica is outside the ISR while its broker is demoted.
    pub fn is_demoted(&self) -> bool {
        let state = self.state.borrow();
        state.outside_isr.is_some() && state.outside_isr == state.demoted_replica()
    }

    async fn wait_for_writes(&self) {
        self.wait_until(|state| state.writer == Writer::Idle).await;
    }

    /// Whether producers get no response before the broker that has replaced this one leads.
    pub fn is_waiting_for_new_leader(&self) -> bool {
        self.state.borrow().appends.is_waiting_for_new_leader()
    }

    /// The broker that this one follows has responded to a fetch with this high watermark.
    pub fn on_leader_responded(&self, step: AfterFetch, high_watermark: Offset) {
        if self.is_waiting_for_new_leader() {
            self.update(|state, completed| {
                (state.appends).on_new_leader_responded(step, high_watermark, completed)
            });
        }
    }

    /// Ends the leadership in its own epoch. Waiting requests are rejected.
    pub fn step_down(&self) {
        self.update(|state, completed| {
            let Some(log_end) = state.log.get().map(Log::log_end_offset) else {
                return; // Given up.
            };
            state.log.on_sent(log_end);
            state.role.step_down(log_end);
            state.reject_waiting(completed);
        });
        self.reject_paused();
    }

    /// Closes the partition. Accepted appends are written, and waiting requests are rejected. Returns the log
    /// with its high watermark. From now on clients get NOT_LEADER_OR_FOLLOWER.
    pub async fn retire(&self) -> Option<(Log, Offset)> {
        self.reject_paused();
        self.stop_compaction();
        self.wait_until(|state| !state.is_writing() && state.cleaner.is_idle())
            .await;
        self.update(|state, completed| {
            let log = state.log.on_shard.take()?;
            state.role.retire();
            state.reject_waiting(completed);
            Some((log, state.role.high_watermark()))
        })
    }
}

impl PartitionState {
    fn begin_epoch(&mut self, me: BrokerId, metadata: &PartitionImage, completed: &mut Completed) {
        if metadata.leader_epoch <= self.role.epoch() {
            return; // A later role was taken while it waited for the writes.
        }
        let Some(log) = &mut self.log.on_shard else {
            return; // Given up while it waited for the writes.
        };
        if metadata.leader == Some(me) {
            log.begin_leader_epoch(metadata.leader_epoch);
            self.fetches_from = None;
        }
        // A leader's last writes may still wait for their flush, and are reported later.
        let written = log.log_end_offset();
        let log_end = self.role.leader().map_or(written, Leader::log_end);
        let has_led = self.role.leader().is_some();
        if has_led {
            self.log.on_sent(written);
        }
        // Their records may have been truncated, so a later leadership must not acknowledge them.
        self.appends.end_wait_for_new_leader(completed);
        let (high_watermark, min_insync) = (self.role.high_watermark(), self.min_insync_replicas);
        let new = durable_acks(self.log.in_use());
        let durable_acks = self.role.leader().map_or(new, Leader::durable_acks);
        let mut next = role_of(
            me,
            metadata,
            high_watermark,
            log_end,
            durable_acks,
            min_insync,
        );
        self.reassignment = Reassignment::of(me, metadata);
        if let Some(leader) = next.leader_mut() {
            update_live_brokers(leader, &self.live_brokers);
            leader.on_demotion(self.demoted_replica());
            leader.on_offered(self.role.leader().map_or(log_end, Leader::offered_end));
        }
        self.write_failures = None;
        self.advance(UNKNOWN_BYTES, completed, |role| role.become_next(next));
        match self.role.leader() {
            None if has_led && metadata.leader.is_some() => {
                self.appends.wait_for_new_leader();
                self.fetches.wake_all();
            }
            None => self.reject_waiting(completed),
            // The waiting fetches are of the old epoch.
            Some(_) => self.fetches.wake_all(),
        }
    }

    /// An unclean election could choose a demoted replica, and a reassignment may wait for it. So it stays in sync then.
    pub(super) fn demoted_replica(&self) -> Option<BrokerId> {
        (self.demoted)
            .filter(|_| !self.allows_unclean_elections && !self.reassignment.is_in_progress)
    }

    pub(super) fn is_writing(&self) -> bool {
        self.arriving.is_preparing || self.writer != Writer::Idle || self.flusher != Flusher::Idle
    }
}
