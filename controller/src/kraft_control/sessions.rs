//! The sessions of the brokers with one active controller. They are only in its memory.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use protocol::ids::{BrokerEpoch, BrokerId, LeaderEpoch, Offset, PartitionIndex, Uuid};
use protocol::messages::broker_registration::BrokerRegistrationRequest;

use super::balancer;
use super::demotions::Demotions;
use super::leadership::PartitionOfTopic;
use super::{SessionSettings, Suspicions};
use crate::fail_over::Evidence;
use crate::image::{MetadataImage, RegisteredBroker};
use crate::newer_logs::NewerLog;
use crate::partition_rules::ReplicaLogEnd;
use crate::partition_rules::compare_logs::{LogState, Replica, Report};

/// For this many session time-outs, elections wait for a broker that is starting. The first may pass before it is registered.
const START_SESSIONS_MAX: u32 = 2;

/// What the active controller has heard from the registered brokers.
#[derive(Clone, Debug)]
pub struct KraftBrokerSessions {
    /// What may end a session early.
    pub suspicions: Suspicions,
    /// Which broker is too slow to be in sync.
    pub demotions: Demotions,
    /// What the balancer gets.
    pub load_reports: balancer::Reports,
    /// What it has last found.
    pub balancer_status: protocol::balancer::Status,
    /// `broker.session.timeout.ms`.
    timeout: Duration,
    activated_at: Instant,
    /// Every broker has a full session from then on.
    first_session_at: Instant,
    heard: BTreeMap<BrokerId, KraftBrokerSession>,
    /// The registrations whose directories another process has.
    replaced: BTreeMap<BrokerId, BrokerEpoch>,
    /// When brokers that have not served since first tried to register. A restart does not prolong the wait for them.
    starts: BTreeMap<BrokerId, Instant>,
    /// When this controller has last registered each broker.
    registered_at: BTreeMap<BrokerId, Instant>,
    last_heard_at: Instant,
}

#[derive(Clone, Debug)]
pub(super) struct KraftBrokerSession {
    epoch: BrokerEpoch,
    heard_at: Instant,
    /// The last metadata record that the broker has applied.
    pub offset: Offset,
    /// The record that the other brokers must have applied before this one may stop.
    pub shutdown_offset: Option<Offset>,
    /// It was allowed to stop. The metadata shows that only for a broker that had leaderships to hand over.
    pub has_shut_down: bool,
    /// What its last heartbeat reported of partitions without a leader. No log grows within such a leader epoch.
    pub log_ends: BTreeMap<(Uuid, PartitionIndex, LeaderEpoch), ReplicaLogEnd>,
    /// What it reported of logs with a later leader epoch than their partitions.
    pub newer_logs: Vec<NewerLog>,
}

impl KraftBrokerSessions {
    /// The sessions of a controller that becomes active at `now`.
    pub fn new(settings: SessionSettings, now: Instant) -> Self {
        Self {
            suspicions: Suspicions::new(settings),
            demotions: Demotions::default(),
            load_reports: balancer::Reports::default(),
            balancer_status: protocol::balancer::Status::default(),
            timeout: settings.timeout,
            activated_at: now,
            first_session_at: now,
            heard: BTreeMap::new(),
            replaced: BTreeMap::new(),
            starts: BTreeMap::new(),
            registered_at: BTreeMap::new(),
            last_heard_at: now,
        }
    }

    /// The controller was elected this much earlier than with Kafka's timers. That shortens no session: the former
    /// controller's broker may only be behind a firewall.
    pub fn elected_early(mut self, skipped_timeout: Duration) -> Self {
        self.first_session_at += skipped_timeout;
        self
    }

    /// Extends a session. To be called when a heartbeat arrives, since its decision may have to wait (KAFKA-15019).
    pub fn on_contact(&mut self, broker: &RegisteredBroker, now: Instant) {
        self.suspicions.on_contact(broker, now);
        let new = || KraftBrokerSession {
            epoch: broker.epoch,
            heard_at: now,
            offset: Offset(-1),
            shutdown_offset: None,
            has_shut_down: false,
            log_ends: BTreeMap::new(),
            newer_logs: Vec::new(),
        };
        let session = self.heard.entry(broker.id).or_insert_with(new);
        if session.epoch != broker.epoch {
            *session = new();
        }
        session.heard_at = session.heard_at.max(now);
        self.last_heard_at = self.last_heard_at.max(now);
    }

    /// A new process of a registered broker asks to register.
    pub(super) fn on_start(&mut self, broker: BrokerId, now: Instant) {
        self.starts.entry(broker).or_insert(now);
    }

    /// That process has shown that `former` has ended.
    ///
    /// If this controller has never heard of the former one, and the new one has its directories, that has ended with
    /// the former controller: a cluster that was killed need not wait for a session.
    pub(super) fn on_restart(
        &mut self,
        former: &RegisteredBroker,
        request: &BrokerRegistrationRequest<'_>,
    ) {
        if former
            .log_dirs
            .iter()
            .any(|id| request.log_dirs.contains(id))
        {
            self.replaced.insert(former.id, former.epoch);
            let addresses = request.listeners.iter().map(|it| (&*it.host, it.port));
            if addresses.eq(former.endpoints.iter().map(|it| (&*it.host, it.port))) {
                self.suspicions.on_restart(former.id);
            }
        }
    }

    pub(super) fn on_registered(&mut self, broker: BrokerId, now: Instant) {
        self.registered_at.insert(broker, now);
    }

    /// Whether a process of chiplog keeps its id against one that may be a copy. Being fenced does not end that: it may be
    /// starting, or have been fenced early.
    pub(super) fn may_run(&self, broker: &RegisteredBroker, now: Instant) -> bool {
        let heard_at = self.of(broker).map(|it| it.heard_at);
        let registered_at = self.registered_at.get(&broker.id).copied();
        let heard_at = heard_at.or(registered_at).unwrap_or(self.first_session_at);
        let has_shut_down =
            broker.in_controlled_shutdown || self.of(broker).is_some_and(|it| it.has_shut_down);
        broker.compares_logs && !(broker.fenced && has_shut_down) && now < heard_at + self.timeout
    }

    pub(super) fn on_serving(&mut self, broker: BrokerId) {
        self.starts.remove(&broker);
    }

    /// When the next brokers are fenced, unless they are heard from.
    ///
    /// Brokers that fell silent together are fenced together. One that left an ISR before the others could lack what
    /// those have committed without it, and would not be eligible. So the first waits for up to half a session.
    pub fn next_expiry(&self, image: &MetadataImage) -> Option<Instant> {
        let unfenced = || image.brokers().filter(|broker| !broker.fenced);
        let first = unfenced().map(|it| self.end_of(it)).min()?;
        let silent = unfenced()
            .filter(|it| self.of(it).is_none() || self.end_of(it) < first + self.timeout / 2);
        silent.map(|it| self.end_of(it)).max()
    }

    /// The brokers that are to be fenced now.
    pub(super) fn expired<'a>(
        &self,
        image: &'a MetadataImage,
        now: Instant,
    ) -> Vec<&'a RegisteredBroker> {
        let is_due = self.next_expiry(image).is_some_and(|at| at <= now);
        let brokers = image.brokers().map(|it| &**it);
        brokers
            .filter(|it| is_due && !it.fenced && self.end_of(it) <= now)
            .collect()
    }

    /// The same with the reason for each.
    pub fn expiries(&self, image: &MetadataImage, now: Instant) -> Vec<(BrokerId, Evidence)> {
        let with_evidence = |broker: &RegisteredBroker| match self.is_replaced(broker) {
            true => (broker.id, Evidence::Restarted),
            false => (broker.id, Evidence::SessionExpired),
        };
        self.expired(image, now)
            .into_iter()
            .map(with_evidence)
            .collect()
    }

    /// What the sessions add to the report of a replica. An end counts if the registered process has reported it in the
    /// partition's leader epoch.
    pub(crate) fn report(
        &self,
        image: &MetadataImage,
        replica: &Replica,
        (topic, index, now): PartitionOfTopic<'_>,
    ) -> Option<Report> {
        let broker = image.broker(replica.id)?;
        if replica.report == Report::Absent {
            let until = *self.starts.get(&broker.id)? + START_SESSIONS_MAX * self.timeout;
            return (broker.fenced && broker.compares_logs && self.last_heard_at < until)
                .then_some(Report::Starting);
        }
        let reported = &self.of(broker)?.log_ends;
        let end = reported.get(&(topic.id, index, now.leader_epoch));
        match *end.filter(|_| replica.report == Report::Pending)? {
            // The log cannot be opened. One that is missing has answered by that.
            end if end.offset < Offset::ZERO && replica.log != LogState::Missing => {
                Some(Report::Absent)
            }
            end => Some(Report::End(end)),
        }
    }

    /// Whether its session has ended by the rule of [`Self::on_restart`].
    fn is_replaced(&self, broker: &RegisteredBroker) -> bool {
        self.of(broker).is_none() && self.replaced.get(&broker.id) == Some(&broker.epoch)
    }

    fn end_of(&self, broker: &RegisteredBroker) -> Instant {
        match self.of(broker) {
            Some(session) => session.heard_at + self.timeout,
            None if self.is_replaced(broker) => self.activated_at,
            None => self.first_session_at + self.timeout,
        }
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
