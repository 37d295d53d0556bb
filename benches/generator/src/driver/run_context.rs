//! What all threads of a run share, and how it is read from the cluster before the run.

use std::sync::atomic::{AtomicBool, AtomicI32, AtomicU64, AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, OnceLock};
use std::time::Duration;

use protocol::api::ApiKey;
use security::connector::ClientSecurityConnector;

use super::batch_factory::BenchBatchFactory;
use super::error_log::BenchErrorLog;
use super::fetch_request::BenchFetchSettings;
use super::partition_ledger::BenchPartitionLedger;
use super::plan::{BenchGroupPlan, BenchGroupRead, BenchRunPlan, GroupProtocol};
use crate::admin_client::{
    BenchAdminClient, BenchLeaderMap, BenchOffsetSpec, BenchTopicWithLeaders,
};
use crate::clock::Nanos;
use crate::frames::VersionedApi;
use crate::{BenchError, Result};

/// `retry.backoff.ms`.
pub const RETRY_BACKOFF: Nanos = Nanos(100_000_000);
/// Any broker can respond to these requests, so one that is silent for this time is passed over.
const ANY_BROKER_TIMEOUT: Duration = Duration::from_secs(5);

pub struct BenchRunContext {
    pub plan: BenchRunPlan,
    pub topics: Vec<BenchRunTopic>,
    pub batches: BenchBatchFactory,
    pub produce_api: VersionedApi,
    /// The id and epoch of each producer, if they are idempotent and have no transactions.
    pub producer_ids: Vec<(i64, i16)>,
    pub errors: BenchErrorLog,
    pub has_begun: AtomicBool,
    /// Ends the retries of all threads.
    pub is_over: AtomicBool,
    /// When the last catch-up group reached the end of its last partition.
    pub caught_up_at: OnceLock<Nanos>,
    /// The records that the consumers of a strict run have received.
    pub fetched: AtomicU64,
    partitions_behind: AtomicUsize,
    leaders: Mutex<Arc<BenchLeaderMap>>,
    broker_next: AtomicUsize,
    bootstrap_servers: String,
    connector: ClientSecurityConnector,
}

pub struct BenchRunTopic {
    pub name: String,
    /// The end offsets before the run.
    pub first_offsets: Vec<i64>,
    /// The start offsets, in a strict run that reads from there.
    pub start_offsets: Vec<i64>,
    pub groups: Vec<BenchRunGroup>,
    ledgers: Vec<Mutex<BenchPartitionLedger>>,
}

pub struct BenchRunGroup {
    pub fetch: BenchFetchSettings,
    /// The generation in which each member has its partitions, or -1.
    pub generations: Vec<AtomicI32>,
    /// The number of each member's partitions.
    pub shares: Vec<AtomicUsize>,
    /// With the consumer protocol, the number of partitions that the shares add up to.
    shared_partitions: Option<usize>,
}

/// A member of a group, by the indexes of the plan.
#[derive(Clone, Copy, Debug)]
pub struct BenchGroupMemberIndex {
    pub topic: usize,
    pub group: usize,
    pub member: usize,
}

impl BenchRunContext {
    /// Waits for the leaders of all topics, and reads their end offsets.
    pub fn prepare(
        plan: BenchRunPlan,
        bootstrap_servers: String,
        connector: ClientSecurityConnector,
    ) -> Result<Self> {
        let mut admin = BenchAdminClient::connect(&bootstrap_servers, &connector)?;
        if plan
            .groups
            .iter()
            .any(|it| it.protocol == GroupProtocol::Share)
        {
            super::share_offsets::require_feature(&mut admin)?;
        }
        let topic = |name: &String| BenchRunTopic::prepare(&plan, name, &mut admin);
        let topics = plan.topics.iter().map(topic).collect::<Result<Vec<_>>>()?;
        let mut producer_ids = Vec::new();
        if plan.producers.is_idempotent && plan.producers.transactions.is_none() {
            for _ in 0..plan.producers.per_topic * topics.len() {
                producer_ids.push(admin.producer_id()?);
            }
        }
        let partitions: usize = topics.iter().map(BenchRunTopic::partitions).sum();
        Ok(Self {
            batches: BenchBatchFactory::new(&plan),
            produce_api: admin.negotiate(ApiKey::Produce, 3..=11)?,
            producer_ids,
            errors: BenchErrorLog::default(),
            has_begun: AtomicBool::new(false),
            is_over: AtomicBool::new(false),
            caught_up_at: OnceLock::new(),
            fetched: AtomicU64::new(0),
            partitions_behind: AtomicUsize::new(partitions * plan.catch_up_groups()),
            leaders: Mutex::new(Arc::new(admin.leader_map(&plan.topics)?)),
            broker_next: AtomicUsize::new(0),
            bootstrap_servers,
            connector,
            topics,
            plan,
        })
    }

    pub fn is_over(&self) -> bool {
        self.is_over.load(Ordering::Relaxed)
    }

    /// Whether clients go on after a retriable error. Before the load begins, the cause is usually the set-up: an
    /// address, a login, the limit of open files.
    pub fn retries(&self) -> bool {
        self.plan.strict.is_none() && self.has_begun.load(Ordering::Relaxed)
    }

    pub fn has_fetched_enough(&self) -> bool {
        let limit = self.plan.strict.and_then(|it| it.fetched_max);
        limit.is_some_and(|limit| self.fetched.load(Ordering::Relaxed) >= limit)
    }

    pub fn request_timeout(&self) -> Duration {
        self.plan.request_timeout.into()
    }

    /// The newest known leaders.
    pub fn leaders(&self) -> Arc<BenchLeaderMap> {
        Arc::clone(&self.leaders.lock().expect("lock poisoned"))
    }

    pub fn set_leaders(&self, leaders: BenchLeaderMap) {
        *self.leaders.lock().expect("lock poisoned") = Arc::new(leaders);
    }

    /// Connects to one of the known brokers, each time beginning with another, or else to a bootstrap server.
    pub fn connect_to_any_broker(&self) -> Result<BenchAdminClient> {
        let leaders = self.leaders();
        let count = leaders.brokers.len();
        let first = self.broker_next.fetch_add(1, Ordering::Relaxed) % count.max(1);
        let timeout = ANY_BROKER_TIMEOUT.min(self.request_timeout());
        let brokers = leaders.brokers.values().cycle().skip(first).take(count);
        let mut connected =
            brokers.map(|it| BenchAdminClient::connect_to(it.with_timeout(timeout)));
        connected.find(Result::is_ok).unwrap_or_else(|| {
            BenchAdminClient::connect_within(&self.bootstrap_servers, &self.connector, timeout)
        })
    }

    /// Asks the current leaders of a topic for an offset of each partition.
    pub fn offsets(&self, topic: usize, end: BenchOffsetSpec) -> Result<Vec<i64>> {
        let topic = &self.topics[topic];
        let mut found = self.connect_to_any_broker()?.topic(&topic.name)?;
        if found.leaders.len() < topic.partitions() {
            let text = format!("the topic {} has lost partitions", topic.name);
            return Err(BenchError::Broken(text));
        }
        found.leaders.truncate(topic.partitions());
        BenchAdminClient::offsets(&found, end)
    }

    /// Notes that a catch-up group has reached the end of one of its partitions for the first time.
    pub fn partition_caught_up(&self, now: Nanos) {
        if self.partitions_behind.fetch_sub(1, Ordering::Relaxed) == 1 {
            self.caught_up_at.get_or_init(|| now);
        }
    }

    /// The records that all groups have yet to read.
    pub fn lag(&self) -> u64 {
        self.ledgers().map(|ledger| ledger.lag(|_| true)).sum()
    }

    /// Whether all groups have read everything, and no share group awaits a confirmation or a released record.
    pub fn is_drained(&self) -> bool {
        self.ledgers().all(|ledger| ledger.is_drained())
    }

    /// The records that groups at the tail have yet to read.
    pub fn tail_lag(&self) -> u64 {
        let is_at_tail = |group: usize| self.plan.groups[group].read == BenchGroupRead::Tail;
        self.ledgers().map(|ledger| ledger.lag(is_at_tail)).sum()
    }

    pub fn group(&self, member: BenchGroupMemberIndex) -> &BenchRunGroup {
        &self.topics[member.topic].groups[member.group]
    }

    fn ledgers(&self) -> impl Iterator<Item = MutexGuard<'_, BenchPartitionLedger>> {
        let topics = self.topics.iter();
        topics.flat_map(|topic| (0..topic.partitions()).map(|partition| topic.ledger(partition)))
    }
}

impl BenchRunTopic {
    fn prepare(plan: &BenchRunPlan, name: &str, admin: &mut BenchAdminClient) -> Result<Self> {
        let begin = Nanos::now();
        // Kafka with KRaft names the leaders before it creates their logs, which takes long for thousands.
        let (topic, first_offsets) = loop {
            let topic = admin.topic(name)?;
            match BenchAdminClient::offsets(&topic, BenchOffsetSpec::Latest) {
                Err(error @ BenchError::Rejected { .. })
                    if error.is_retriable() && begin.elapsed() < super::READY_WITHIN => {}
                offsets => break (topic, offsets?),
            }
        };
        if topic.leaders.is_empty() {
            return Err(BenchError::Broken(format!("{name} has no partition")));
        }
        let groups = plan.strict.map_or(&plan.groups[..], |_| &[]);
        let acks = plan.producers.acks;
        let ledger = |first: &i64| Mutex::new(BenchPartitionLedger::new(*first, groups, acks));
        let start_offsets = match plan.strict.is_some() && plan.catch_up_groups() > 0 {
            true => BenchAdminClient::offsets(&topic, BenchOffsetSpec::Earliest)?,
            false => Vec::new(),
        };
        let group = |group| BenchRunGroup::new(group, &topic, first_offsets.len(), admin);
        Ok(Self {
            name: name.to_owned(),
            groups: plan.groups.iter().map(group).collect::<Result<_>>()?,
            ledgers: first_offsets.iter().map(ledger).collect(),
            first_offsets,
            start_offsets,
        })
    }

    pub fn partitions(&self) -> usize {
        self.ledgers.len()
    }

    pub fn ledger(&self, partition: usize) -> MutexGuard<'_, BenchPartitionLedger> {
        self.ledgers[partition].lock().expect("lock poisoned")
    }
}

impl BenchRunGroup {
    fn new(
        plan: &BenchGroupPlan,
        topic: &BenchTopicWithLeaders,
        partitions: usize,
        admin: &BenchAdminClient,
    ) -> Result<Self> {
        // Requests contain topic ids from version 13 on, but not all brokers have ids.
        let version_max = if topic.id.is_zero() { 12 } else { 17 };
        Ok(Self {
            fetch: BenchFetchSettings {
                topic: topic.clone(),
                api: match plan.protocol {
                    GroupProtocol::Share => admin.negotiate(ApiKey::ShareFetch, 1..=2)?,
                    _ => admin.negotiate(ApiKey::Fetch, 4..=version_max)?,
                },
                max_bytes: plan.fetch_max_bytes,
                partition_max_bytes: plan.partition_max_bytes,
                max_wait_ms: plan.fetch_max_wait.millis() as i32,
                min_bytes: plan.fetch_min_bytes,
                is_read_committed: plan.is_read_committed,
            },
            generations: (0..plan.members).map(|_| AtomicI32::new(-1)).collect(),
            shares: (0..plan.members).map(|_| AtomicUsize::new(0)).collect(),
            shared_partitions: (plan.protocol == GroupProtocol::Consumer).then_some(partitions),
        })
    }

    /// Whether a member has its partitions. The first one speaks for the whole group.
    pub fn is_assigned(&self, member: usize) -> bool {
        self.generations[member].load(Ordering::Relaxed) >= 0 && (member > 0 || self.is_stable())
    }

    /// Whether all members have their partitions in the same generation. The consumer protocol has none: there the
    /// members must have all partitions, in even shares.
    pub fn is_stable(&self) -> bool {
        let mut generations = self.generations.iter().map(|it| it.load(Ordering::Relaxed));
        if let Some(partitions) = self.shared_partitions {
            let shares = || self.shares.iter().map(|it| it.load(Ordering::Relaxed));
            let least = partitions / self.shares.len();
            return generations.all(|it| it >= 0)
                && shares().sum::<usize>() == partitions
                && shares().all(|it| it == least || it == least + 1);
        }
        let first = generations.next().unwrap_or(-1);
        first >= 0 && generations.all(|it| it == first)
    }
}
