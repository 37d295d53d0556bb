//! Fetches from one leader over one connection, hands the response to the owners of its partitions, and fetches again.
//!
//! The next fetch does not wait for a slow disk: it leaves out the partitions that are still being written. A
//! failed partition does not stop the others (KIP-461).

use std::cell::{Cell, RefCell};
use std::collections::{HashMap, HashSet};
use std::rc::Rc;
use std::sync::Arc;
use std::time::{Duration, Instant};

use protocol::error::ErrorCode;
use protocol::ids::Uuid;
use ring::event::{First, LocalNotify, first_of};

use super::Source;
use super::fetch_rate::FetchRate;
use super::fetch_table::FetchTable;
use super::messages::{Changes, LeaderRequest};
use super::replicas::Replicas;
use crate::outbound::backoff::RetryBackoff;
use crate::outbound::connection::{
    BrokerConnection, CONNECT_TIMEOUT, OutboundError, ResponseFrame,
};
use crate::outbound::endpoint::endpoint_of;
use crate::shard::memory_admission::Kind;
use crate::shard::messaging::Responder;
use crate::shard::{Shard, ShardId};

/// How long a fetch waits for the owners' writes. Most take less, and then all partitions are fetched together.
const OWNERS_WAIT_MAX: Duration = Duration::from_millis(2);
/// The same without memory. The other partitions must not leave the ISR because of a slow disk or a long truncation.
const OWNERS_WAIT_WITHOUT_MEMORY_MAX: Duration = Duration::from_secs(1);
/// How long a new partition waits for the response to a fetch without it. An idle leader responds late, and
/// producers may be waiting for this follower.
const NEW_PARTITION_WAIT_MAX: Duration = Duration::from_millis(50);
/// How long the leader waits for new records while partitions are left out because they are written: for half of the time
/// that the writes have taken, within these limits.
const WAIT_DURING_WRITES_MIN: Duration = Duration::from_millis(1);
const WAIT_DURING_WRITES_MAX: Duration = Duration::from_millis(10);
/// A new high watermark does not end a fetch's wait, so a follower whose producers need it asks this often.
const WAIT_WITH_PRODUCERS: Duration = Duration::from_millis(5);
/// After this time without a packet from the leader's machine the fetcher connects again. TCP doubles its pauses, so
/// the old connection would stay silent after an outage for as long again as that has lasted.
const SILENCE_MAX: Duration = Duration::from_secs(4);

/// Like Kafka's `ReplicaFetcherThread`, without its work on logs.
pub(super) struct ReplicaFetcher {
    pub(super) source: Source,
    pub(super) table: RefCell<FetchTable>,
    /// The topics of a session that has their names.
    pub(super) topic_ids: RefCell<HashMap<Arc<str>, Uuid>>,
    /// Whether the session has the names of topics, not their ids.
    pub(super) is_session_by_name: Cell<bool>,
    requests: RefCell<Vec<(LeaderRequest, Responder<Option<ResponseFrame>>)>>,
    /// The owners of partitions that this node has led, and whose producers wait for the leader's high watermark.
    with_producers: RefCell<HashSet<ShardId>>,
    /// When an owner last got a message.
    handed_over_at: Cell<Instant>,
    /// Notified by each message of an owner.
    changed: LocalNotify,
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
    pub(super) fn start(shard: &Rc<Shard>, source: Source) -> Rc<ReplicaFetcher> {
        let fetcher = Rc::new(ReplicaFetcher {
            source,
            table: RefCell::default(),
            topic_ids: RefCell::default(),
            is_session_by_name: Cell::new(false),
            requests: RefCell::default(),
            with_producers: RefCell::default(),
            handed_over_at: Cell::new(ring::timer::now()),
            changed: LocalNotify::new(),
            rate: RefCell::new(FetchRate::new(ring::timer::now())),
        });
        ring::spawn(fetcher.clone().run(shard.clone()));
        fetcher
    }

    /// Takes the message of an owner. `waiting_producers` is the number of its partitions that have some.
    pub(super) fn on_changes(&self, owner: ShardId, changes: Changes, waiting_producers: usize) {
        let mut table = self.table.borrow_mut();
        for (key, change) in changes {
            table.apply(owner, key, change);
        }
        match waiting_producers {
            0 => self.with_producers.borrow_mut().remove(&owner),
            _ => self.with_producers.borrow_mut().insert(owner),
        };
        self.changed.notify();
    }

    pub(super) fn add_request(
        &self,
        request: LeaderRequest,
        done: Responder<Option<ResponseFrame>>,
    ) {
        self.requests.borrow_mut().push((request, done));
        self.changed.notify();
    }

    /// Runs until the shard ends.
    async fn run(self: Rc<Self>, shard: Rc<Shard>) {
        let mut retry = RetryBackoff::default();
        loop {
            while self.table.borrow().is_empty() {
                self.table.borrow_mut().has_topics_without_id = false;
                (self.requests.take().into_iter()).for_each(|(_, done)| done.put(None));
                self.changed.wait().await;
                self.rate.replace(FetchRate::new(ring::timer::now()));
            }
            let Err(error) = self.replicate(&shard, &mut retry).await else {
                continue;
            };
            let pause = retry.on_failure(shard.config.replication.fetch_backoff);
            if retry.is_first_failure() && !shard.is_stopping() {
                tracing::warn!(
                    leader = self.source.leader.0,
                    partitions = self.table.borrow().len(),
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
        &self,
        shard: &Rc<Shard>,
        retry: &mut RetryBackoff,
    ) -> Result<(), FetchError> {
        let endpoint = endpoint_of(shard, self.source.leader).ok_or(FetchError::NoEndpoint)?;
        let client_id = format!("broker-{}-fetcher-{}", shard.node.broker_id, shard.id.0);
        let listeners = &shard.node.listener_security;
        let connection =
            BrokerConnection::open(listeners, &endpoint, client_id, CONNECT_TIMEOUT).await?;
        connection.set_silence_timeout(SILENCE_MAX);
        let mut has_responded = false;
        self.table.borrow_mut().session.on_failure(None);
        while !self.table.borrow().is_empty() {
            self.table.borrow_mut().end_pauses(ring::timer::now());
            self.hand_over(shard);
            self.wait_for_owners(shard).await;
            if !self.requests.borrow().is_empty() {
                self.send_requests(shard, &connection).await?;
                continue;
            }
            self.table.borrow_mut().exclude_held();
            self.hold_back_throttled(shard);
            if self.table.borrow().session.is_empty() {
                if !self.table.borrow().is_empty() {
                    let _ =
                        ring::timer::timeout(self.shortest_pause_left(), self.changed.wait()).await;
                }
                continue;
            }
            self.table.borrow_mut().has_added = false;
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
                    leader = self.source.leader.0,
                    "fetching from the leader of partitions again"
                );
            }
        }
        Ok(())
    }

    /// Sends each owner what there is for its partitions.
    fn hand_over(&self, shard: &Rc<Shard>) {
        let (all, from) = (
            self.table.borrow_mut().take_events(),
            (self.source, shard.id),
        );
        for (owner, events) in all {
            self.handed_over_at.set(ring::timer::now());
            shard.post_to(owner, move |there| {
                Replicas::of(there, from).take(there, events)
            });
        }
    }

    /// Without memory it waits longer, since the writes free the earlier responses.
    async fn wait_for_owners(&self, shard: &Shard) {
        let began = ring::timer::now();
        let mut deadline = began + OWNERS_WAIT_MAX;
        while self.table.borrow().has_held() && self.requests.borrow().is_empty() {
            let left = deadline.saturating_duration_since(ring::timer::now());
            if ring::timer::timeout(left, self.changed.wait())
                .await
                .is_err()
            {
                if shard.has_room(Kind::Other, 0)
                    || deadline >= began + OWNERS_WAIT_WITHOUT_MEMORY_MAX
                {
                    return;
                }
                deadline = ring::timer::now() + OWNERS_WAIT_MAX;
            }
        }
    }

    /// Sends the owners' requests together, and then waits for their responses.
    async fn send_requests(
        &self,
        shard: &Shard,
        connection: &BrokerConnection,
    ) -> Result<(), OutboundError> {
        let send = |(it, done): (LeaderRequest, _)| {
            (connection.send_request(it.api, it.version, it.encode), done)
        };
        let all = Vec::from_iter(self.requests.take().into_iter().map(send));
        let mut result = Ok(());
        for (sent, done) in all {
            let response = async {
                sent?
                    .response(shard.config.replication.socket_timeout)
                    .await
            };
            match response.await {
                Ok(response) => Responder::put(done, Some(response)),
                Err(error) => {
                    result = result.and(Err(error));
                    Responder::put(done, None);
                }
            }
        }
        result
    }

    /// How long the leader may wait for new records.
    pub(super) fn wait_max(&self, configured: Duration) -> Duration {
        let mut wait = configured.min(self.shortest_pause_left());
        if !self.with_producers.borrow().is_empty() {
            wait = wait.min(WAIT_WITH_PRODUCERS);
        }
        if self.table.borrow().has_held() {
            let taken = ring::timer::now().saturating_duration_since(self.handed_over_at.get());
            wait = wait.min((taken / 2).clamp(WAIT_DURING_WRITES_MIN, WAIT_DURING_WRITES_MAX));
        }
        wait
    }

    /// Returns when a partition that was added after the last request has waited too long for a response that
    /// has not even begun.
    async fn new_partition_timeout(&self, connection: &BrokerConnection) {
        while !self.table.borrow().has_added {
            self.changed.wait().await;
        }
        ring::timer::sleep(NEW_PARTITION_WAIT_MAX).await;
        while connection.is_receiving() {
            ring::timer::sleep(NEW_PARTITION_WAIT_MAX).await;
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
        if !pause.is_zero() {
            self.table.borrow_mut().pause_throttled(now + pause);
        }
    }

    fn shortest_pause_left(&self) -> Duration {
        let end = self.table.borrow().first_pause_end();
        end.map_or(ring::timer::LONGEST, |end| {
            end.saturating_duration_since(ring::timer::now())
        })
    }
}
