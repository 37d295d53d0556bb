//! Replicates partitions from one leader: fetches, starts the writes for the response, and fetches again.
//!
//! The next fetch does not wait for a slow disk: it leaves out the partitions that are still being written. A
//! failed partition does not stop the others (KIP-461).

use std::cell::{Cell, RefCell};
use std::collections::HashMap;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use controller::zk_broker::wire_topic_id;
use node::TopicIdPartition;
use node::state::integer_hash_map::{TrustedKeyHashBuilder, TrustedKeyMap};
use protocol::error::ErrorCode;
use protocol::ids::{BrokerId, Uuid};
use replication::fetch_session::FetchSessionHandler;
use ring::event::{First, LocalNotify, first_of};

use super::fetch_rate::FetchRate;
use super::fetch_state::{Activity, FollowedPartition};
use crate::outbound::backoff::RetryBackoff;
use crate::outbound::connection::{BrokerConnection, CONNECT_TIMEOUT, OutboundError};
use crate::outbound::endpoint::endpoint_of;
use crate::partition::Partition;
use crate::shard::Shard;

/// How long a fetch waits for writes. Most take less, and then all partitions are fetched together.
const WRITE_WAIT_MAX: Duration = Duration::from_millis(2);
/// How long a new partition waits for the response to a fetch without it. An idle leader responds late, and
/// producers may be waiting for this follower.
const NEW_PARTITION_WAIT_MAX: Duration = Duration::from_millis(50);
/// How long the leader waits for new records while partitions are left out because they are written.
const WAIT_DURING_WRITES_MAX: Duration = Duration::from_millis(10);
/// After this time without a packet from the leader's machine the fetcher connects again. TCP doubles its pauses, so
/// the old connection would stay silent after an outage for as long again as that has lasted.
const SILENCE_MAX: Duration = Duration::from_secs(4);

/// Replicates partitions from one leader, like Kafka's `ReplicaFetcherThread`.
pub(super) struct ReplicaFetcher {
    pub(super) leader: BrokerId,
    /// `replica.fetch.backoff.ms`.
    pub(super) backoff: Duration,
    pub(super) replicas: RefCell<TrustedKeyMap<TopicIdPartition, Rc<FollowedPartition>>>,
    pub(super) session: RefCell<FetchSessionHandler<TopicIdPartition, TrustedKeyHashBuilder>>,
    /// The topics of a session that has their names.
    pub(super) topic_ids: RefCell<HashMap<Arc<str>, Uuid>>,
    /// Whether the session has the names of topics, not their ids.
    pub(super) is_session_by_name: Cell<bool>,
    /// Partitions were removed since the last request.
    pub(super) has_removed: Cell<bool>,
    paused: RefCell<Vec<Rc<FollowedPartition>>>,
    pub(super) out_of_range: RefCell<Vec<Rc<FollowedPartition>>>,
    pub(super) tiered: RefCell<Vec<Rc<FollowedPartition>>>,
    /// The partitions that this node has led, and whose producers wait for the leader's high watermark.
    pub(super) with_producers: RefCell<Vec<Rc<Partition>>>,
    /// The number of logs that are written or truncated.
    busy: Cell<usize>,
    /// Notified when a partition can be fetched.
    pub(super) ready: LocalNotify,
    /// Partitions were added since the last request.
    has_new_partitions: Cell<bool>,
    /// Notified when a partition is added.
    added: LocalNotify,
    /// There was a partition whose topic has no id, because the controller was older than topic ids.
    pub(super) has_topics_without_id: Cell<bool>,
    /// The responses since the fetcher last had no partitions.
    pub(super) rate: RefCell<FetchRate>,
}

/// Why nothing can be fetched from a leader.
#[derive(Debug, thiserror::Error)]
pub(super) enum FetchError {
    #[error("its address is not known yet")]
    NoEndpoint,
    #[error(transparent)]
    Connection(#[from] OutboundError),
    #[error("it refused the request: {}", .0.name())]
    Rejected(ErrorCode),
    /// The connection closed without a response, as brokers do for versions that they do not know. With KRaft the
    /// versions follow from the cluster's level, which all brokers support.
    #[error(
        "it closed the connection without an answer; if it still runs and its release is older, \
         inter.broker.protocol.version must be set to that"
    )]
    NoResponse,
}

impl ReplicaFetcher {
    pub(super) fn new(leader: BrokerId, backoff: Duration) -> Rc<ReplicaFetcher> {
        Rc::new(ReplicaFetcher {
            leader,
            backoff,
            replicas: RefCell::default(),
            session: RefCell::default(),
            topic_ids: RefCell::default(),
            is_session_by_name: Cell::new(false),
            has_removed: Cell::new(false),
            paused: RefCell::default(),
            out_of_range: RefCell::default(),
            tiered: RefCell::default(),
            with_producers: RefCell::default(),
            busy: Cell::new(0),
            ready: LocalNotify::new(),
            has_new_partitions: Cell::new(false),
            has_topics_without_id: Cell::new(false),
            added: LocalNotify::new(),
            rate: RefCell::new(FetchRate::new(ring::timer::now())),
        })
    }

    /// Fetches a partition from now on, in its present leader epoch.
    pub(super) fn add(self: &Rc<Self>, partition: Rc<Partition>) {
        let key = partition.key;
        if wire_topic_id(key.topic_id).is_zero() {
            self.has_topics_without_id.set(true);
        }
        if partition.is_waiting_for_new_leader() {
            self.with_producers.borrow_mut().push(partition.clone());
        }
        let replica = FollowedPartition::new(partition, Rc::downgrade(self));
        self.replicas.borrow_mut().insert(key, replica.clone());
        let delay_end = replica.partition.fetch_delay_end();
        let first = delay_end.map_or(Activity::Fetching, Activity::Paused);
        self.begin(&replica, first);
        self.has_new_partitions.set(true);
        self.added.notify();
        self.ready.notify();
    }

    pub(super) fn remove(&self, key: &TopicIdPartition) {
        self.replicas.borrow_mut().remove(key);
        self.with_producers.borrow_mut().retain(|it| it.key != *key);
        self.has_removed.set(true);
        self.session.borrow_mut().exclude(*key);
    }

    /// Runs until the shard ends.
    pub(super) async fn run(self: Rc<Self>, shard: Rc<Shard>) {
        let mut retry = RetryBackoff::default();
        loop {
            while self.replicas.borrow().is_empty() {
                self.has_topics_without_id.set(false);
                self.ready.wait().await;
                self.rate.replace(FetchRate::new(ring::timer::now()));
            }
            let Err(error) = self.replicate(&shard, &mut retry).await else {
                continue;
            };
            let pause = retry.on_failure(self.backoff);
            if retry.is_first_failure() && !shard.is_stopping() {
                tracing::warn!(
                    leader = self.leader.0,
                    partitions = self.replicas.borrow().len(),
                    %error,
                    "could not fetch from the leader of partitions; retrying"
                );
            }
            ring::timer::sleep(pause).await;
        }
    }

    /// Replicates over one connection, until no partition follows this leader or a new one has waited too
    /// long for a response.
    async fn replicate(
        self: &Rc<Self>,
        shard: &Rc<Shard>,
        retry: &mut RetryBackoff,
    ) -> Result<(), FetchError> {
        let endpoint = endpoint_of(shard, self.leader).ok_or(FetchError::NoEndpoint)?;
        let client_id = format!("broker-{}-fetcher-{}", shard.node.broker_id, shard.id.0);
        let listeners = &shard.node.listener_security;
        let connection =
            BrokerConnection::open(listeners, &endpoint, client_id, CONNECT_TIMEOUT).await?;
        connection.set_silence_timeout(SILENCE_MAX);
        let mut has_responded = false;
        self.session.borrow_mut().on_failure(None);
        while !self.replicas.borrow().is_empty() {
            self.end_pauses();
            self.find_ranges(shard, &connection).await?;
            if !self.tiered.borrow().is_empty() {
                Box::pin(self.skip_tiered(shard, &connection)).await?;
            }
            self.hold_back_throttled(shard);
            if !self.out_of_range.borrow().is_empty() {
                continue;
            }
            if self.session.borrow().is_empty() {
                let _ = ring::timer::timeout(self.shortest_pause_left(), self.ready.wait()).await;
                continue;
            }
            self.has_new_partitions.set(false);
            let fetched = self.fetch(shard, &connection);
            match first_of(fetched, self.new_partition_timeout(&connection)).await {
                First::A(Err(FetchError::Connection(OutboundError::Closed)))
                    if !has_responded && shard.node.kraft_broker().is_none() =>
                {
                    return Err(FetchError::NoResponse);
                }
                First::A(fetched) => fetched?,
                First::B(()) => return Ok(()),
            }
            has_responded = true;
            self.rate.borrow_mut().record(ring::timer::now());
            if retry.on_success() {
                tracing::info!(
                    leader = self.leader.0,
                    "fetching from the leader of partitions again"
                );
            }
            self.wait_for_writes().await;
        }
        Ok(())
    }

    /// How long the leader may wait for new records.
    pub(super) fn wait_max(&self, configured: Duration) -> Duration {
        match self.busy.get() {
            0 => configured.min(self.shortest_pause_left()),
            _ => configured.min(WAIT_DURING_WRITES_MAX),
        }
    }

    /// Returns when a partition that was added after the last request has waited too long for a response that
    /// has not even begun.
    async fn new_partition_timeout(&self, connection: &BrokerConnection) {
        while !self.has_new_partitions.get() {
            self.added.wait().await;
        }
        ring::timer::sleep(NEW_PARTITION_WAIT_MAX).await;
        while connection.is_receiving() {
            ring::timer::sleep(NEW_PARTITION_WAIT_MAX).await;
        }
    }

    async fn wait_for_writes(&self) {
        let deadline = ring::timer::now() + WRITE_WAIT_MAX;
        while self.busy.get() > 0 {
            let left = deadline.saturating_duration_since(ring::timer::now());
            if ring::timer::timeout(left, self.ready.wait()).await.is_err() {
                return;
            }
        }
    }

    /// Pauses throttled replicas while more is fetched of them than allowed (`follower.replication.throttled.rate`).
    fn hold_back_throttled(&self, shard: &Shard) {
        let rate_max = shard.borrow_live().replication.follower_throttled_rate;
        if rate_max == u64::MAX {
            return;
        }
        let now = ring::timer::now();
        let throttle = &shard.node.follower_throttle;
        let pause = throttle.lock().expect("lock poisoned").pause(rate_max, now);
        if pause.is_zero() {
            return;
        }
        let is_held_back = |replica: &&Rc<FollowedPartition>| {
            replica.activity.get() == Activity::Fetching && replica.partition.may_pause_fetching()
        };
        let replicas = self.replicas.borrow();
        let held_back: Vec<_> = replicas.values().filter(is_held_back).cloned().collect();
        drop(replicas);
        for replica in held_back {
            self.begin(&replica, Activity::Paused(now + pause));
        }
    }

    fn end_pauses(&self) {
        let now = ring::timer::now();
        let is_over = |it: &mut Rc<FollowedPartition>| it.pause_end().is_none_or(|end| end <= now);
        let over: Vec<_> = self.paused.borrow_mut().extract_if(.., is_over).collect();
        for replica in over {
            self.begin(&replica, Activity::Fetching);
        }
    }

    fn shortest_pause_left(&self) -> Duration {
        let (paused, now) = (self.paused.borrow(), ring::timer::now());
        let end = paused.iter().filter_map(|it| it.pause_end()).min();
        end.map_or(ring::timer::LONGEST, |end| {
            end.saturating_duration_since(now)
        })
    }

    /// The log of a replica is written or truncated until [`ReplicaFetcher::end_work`].
    pub(super) fn begin_work(&self, replica: &Rc<FollowedPartition>) {
        self.busy.set(self.busy.get() + 1);
        self.begin(replica, Activity::Busy);
    }

    /// The log of a replica was written or truncated.
    pub(super) fn end_work(&self, replica: &Rc<FollowedPartition>, result: Result<(), ErrorCode>) {
        self.busy.set(self.busy.get() - 1);
        let next = match result {
            Ok(()) => Activity::Fetching,
            // It follows another leader, or none.
            Err(ErrorCode::NotLeaderOrFollower) => Activity::Stopped,
            Err(error) => {
                let (next, consequence) = match replica.partition.is_offline() {
                    true => (
                        Activity::Stopped,
                        "the partition is not copied any more, because its log directory failed",
                    ),
                    false => (Activity::paused_for(self.backoff), "retrying"),
                };
                tracing::error!(
                    partition = %replica.partition.name(),
                    leader = self.leader.0,
                    error = error.name(),
                    "could not append records from the leader; {consequence}"
                );
                next
            }
        };
        self.begin(replica, next);
        self.ready.notify();
    }

    /// Begins an activity, unless the partition was removed or follows the leader of another epoch.
    pub(super) fn begin(&self, replica: &Rc<FollowedPartition>, activity: Activity) {
        let key = replica.partition.key;
        let replicas = self.replicas.borrow();
        let known = replicas.get(&key);
        if !known.is_some_and(|known| Rc::ptr_eq(known, replica)) {
            return;
        }
        let activity = replica.permitted(activity);
        replica.activity.set(activity);
        if activity == Activity::Fetching {
            return self.session.borrow_mut().fetch(key);
        }
        self.session.borrow_mut().exclude(key);
        let list = match activity {
            Activity::Fetching | Activity::Busy | Activity::Stopped => return,
            Activity::Paused(_) => &self.paused,
            Activity::Tiered => &self.tiered,
            Activity::OutOfRange => &self.out_of_range,
        };
        list.borrow_mut().push(replica.clone());
    }
}
