//! The sessions of the brokers with one active controller. They are only in its memory.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use protocol::ids::{BrokerEpoch, BrokerId, LeaderEpoch, Offset, PartitionIndex, Uuid};

use super::leadership::PartitionOfTopic;
use crate::image::{MetadataImage, RegisteredBroker};
use crate::partition_rules::ReplicaLogEnd;

/// What the active controller has heard from the registered brokers.
#[derive(Clone, Debug)]
pub struct KraftBrokerSessions {
    /// `broker.session.timeout.ms`.
    timeout: Duration,
    /// Every broker has a full session from then on.
    activated_at: Instant,
    heard: BTreeMap<BrokerId, KraftBrokerSession>,
}

#[derive(Clone, Debug)]
pub(super) struct KraftBrokerSession {
    epoch: BrokerEpoch,
    heard_at: Instant,
    /// The last metadata record that the broker has applied.
    pub offset: Offset,
    /// The record that the other brokers must have applied before this one may stop.
    pub shutdown_offset: Option<Offset>,
    /// What its last heartbeat reported of partitions without a leader. No log grows within such a leader epoch.
    pub log_ends: BTreeMap<(Uuid, PartitionIndex, LeaderEpoch), ReplicaLogEnd>,
}

impl KraftBrokerSessions {
    /// The sessions of a controller that becomes active at `now`.
    pub fn new(timeout: Duration, now: Instant) -> Self {
        Self {
            timeout,
            activated_at: now,
            heard: BTreeMap::new(),
        }
    }

    /// Extends a session. To be called when a heartbeat arrives, since its decision may have to wait (KAFKA-15019).
    pub fn on_contact(&mut self, broker: &RegisteredBroker, now: Instant) {
        let new = || KraftBrokerSession {
            epoch: broker.epoch,
            heard_at: now,
            offset: Offset(-1),
            shutdown_offset: None,
            log_ends: BTreeMap::new(),
        };
        let session = self.heard.entry(broker.id).or_insert_with(new);
        if session.epoch != broker.epoch {
            *session = new();
        }
        session.heard_at = session.heard_at.max(now);
    }

    /// The unfenced broker whose session ends first, with that time.
    pub fn next_expiry(&self, image: &MetadataImage) -> Option<(Instant, BrokerId)> {
        let unfenced = image.brokers().filter(|broker| !broker.fenced);
        unfenced
            .map(|broker| (self.end_of(broker), broker.id))
            .min()
    }

    /// Where a replica's log ends, if the registered process has reported that in the partition's leader epoch.
    pub(crate) fn log_end(
        &self,
        image: &MetadataImage,
        broker: BrokerId,
        (topic, index, now): PartitionOfTopic<'_>,
    ) -> Option<ReplicaLogEnd> {
        let reported = &self.of(image.broker(broker)?)?.log_ends;
        reported.get(&(topic.id, index, now.leader_epoch)).copied()
    }

    pub(super) fn end_of(&self, broker: &RegisteredBroker) -> Instant {
        self.of(broker).map_or(self.activated_at, |it| it.heard_at) + self.timeout
    }

    /// `None` if this controller has not heard from this registration.
    pub(super) fn of(&self, broker: &RegisteredBroker) -> Option<&KraftBrokerSession> {
        self.heard
            .get(&broker.id)
            .filter(|it| it.epoch == broker.epoch)
    }

    pub(super) fn extended(
        &mut self,
        broker: &RegisteredBroker,
        now: Instant,
    ) -> &mut KraftBrokerSession {
        self.on_contact(broker, now);
        self.heard
            .get_mut(&broker.id)
            .expect("it was just inserted")
    }
}
