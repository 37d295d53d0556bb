//! Simulates the members of a consumer group (KIP-848) on one thread, and measures the join of one more.
//!
//! Each member has its own connection. The members' heartbeats are spread evenly over the interval that the broker
//! returns. Like Java's consumer, a member acknowledges a changed assignment at once and omits unchanged fields.
//! No partition may ever have two owners.

use std::collections::BTreeSet;
use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher};

use client::CoordinatorType;
use protocol::api::ApiKey;
use protocol::ids::Uuid;
use protocol::messages::consumer_group_heartbeat::{
    ConsumerGroupHeartbeatRequest, ConsumerGroupHeartbeatResponse, RequestTopicPartitions,
};

use crate::login_burst;
use generator::admin_client::{BenchAdminClient, BenchTopicWithLeaders};
use generator::clock::Nanos;
use generator::connection::{BenchConnection, BenchSendChunk, SocketFlushStatus};
use generator::endpoint::BrokerConnector;
use generator::frames::VersionedApi;
use generator::poller::{EpollPoller, PollInterest};
use generator::{BenchError, IoErrorContextExt, Result};

const GROUP: &str = "large-group";
const HEARTBEAT: VersionedApi = VersionedApi {
    key: ApiKey::ConsumerGroupHeartbeat,
    version: 1,
};
const JOIN_EPOCH: i32 = 0;
const LEAVE_EPOCH: i32 = -1;
/// The default of `max.poll.interval.ms`.
const REBALANCE_TIMEOUT_MS: i32 = 300_000;
/// Used until the first response.
const FIRST_INTERVAL: Nanos = Nanos(1_000_000_000);
const STABLE_WITHIN: Nanos = Nanos(120_000_000_000);
/// Longer than the default of `group.consumer.assignment.interval.ms`, which would delay the next assignment.
const QUIET: Nanos = Nanos(1_200_000_000);
/// The length of a measured window in heartbeat intervals. A join needs one or two.
const WINDOW_INTERVALS: u64 = 4;

/// A partition, as the id of its topic and its index.
type Partition = (Uuid, i32);

/// A group that is stable between calls. It sends heartbeats only during them, so sessions must be long.
pub struct SimulatedGroup {
    broker: BrokerConnector,
    topics: Vec<String>,
    poller: EpollPoller,
    /// The permanent members, followed by the additional one while it exists.
    members: Vec<Member>,
    permanent: usize,
    /// The number of members that were ever added.
    added: u64,
    unowned: BTreeSet<Partition>,
    interval: Nanos,
    /// The permanent member whose heartbeat is next, and its time.
    next: usize,
    next_at: Nanos,
    /// The permanent member whose schedule the additional one shares.
    additional_follows: usize,
    /// Whether a member has changed since the last test for stability.
    has_changed: bool,
}

struct Member {
    connection: BenchConnection,
    id: String,
    epoch: i32,
    owned: BTreeSet<Partition>,
    must_acknowledge: bool,
    is_in_flight: bool,
    correlation: i32,
}

impl SimulatedGroup {
    /// Forms a group at a single broker. The topics must have more partitions than there are `members`.
    pub fn form(
        broker: BrokerConnector,
        topics: &[BenchTopicWithLeaders],
        members: usize,
    ) -> Result<Self> {
        login_burst::raise_file_limit()?;
        let mut admin = BenchAdminClient::connect_to(broker.clone())?;
        admin.negotiate(HEARTBEAT.key, HEARTBEAT.version..=HEARTBEAT.version)?;
        admin.wait_for_coordinator(CoordinatorType::Group, GROUP)?;
        let partitions = topics
            .iter()
            .flat_map(|it| (0..it.leaders.len() as i32).map(|index| (it.id, index)));
        let mut group = Self {
            broker,
            topics: topics.iter().map(|it| it.name.clone()).collect(),
            poller: EpollPoller::new().context("creating an epoll instance")?,
            members: Vec::new(),
            permanent: members,
            added: 0,
            unowned: partitions.collect(),
            interval: FIRST_INTERVAL,
            next: 0,
            next_at: Nanos(0),
            additional_follows: 0,
            has_changed: false,
        };
        (0..members).try_for_each(|_| group.add_member())?;
        group.next_at = Nanos::now();
        group.run_until_stable(JOIN_EPOCH)?;
        Ok(group)
    }

    /// Resumes the heartbeats, and returns when a member may join. `phase`, from 0 to 1, is the place of that time
    /// in the members' schedule.
    pub fn resume(&mut self, phase: f64) -> Result<()> {
        (self.next, self.next_at) = (0, Nanos::now());
        let offset = Nanos::from_seconds(self.interval.seconds() * phase);
        self.run_until(self.next_at.plus(QUIET).plus(offset))
    }

    /// Adds a member, and returns the time until all members have a new epoch and every partition has an owner. The
    /// call lasts a fixed number of heartbeat intervals, unless the group needs longer.
    pub fn join(&mut self) -> Result<Nanos> {
        let epoch = self.members[0].epoch;
        // Heartbeats that are overdue must not follow the join.
        self.step()?;
        self.add_member()?;
        self.additional_follows = (self.next + self.permanent - 1) % self.permanent;
        let begun = Nanos::now();
        self.send(self.permanent)?;
        self.run_until_stable(epoch)?;
        let stable_after = begun.elapsed();
        self.run_until(begun.plus(Nanos(self.interval.0 * WINDOW_INTERVALS)))?;
        Ok(stable_after)
    }

    /// Removes the member of [`SimulatedGroup::join`], and waits until the group is stable.
    pub fn leave(&mut self) -> Result<()> {
        let member = self.members.pop().expect("a member has joined");
        self.unowned.extend(&member.owned);
        let request = ConsumerGroupHeartbeatRequest {
            group_id: GROUP.into(),
            member_id: member.id.into(),
            member_epoch: LEAVE_EPOCH,
            ..Default::default()
        };
        drop(member.connection);
        let response = BenchAdminClient::connect_to(self.broker.clone())?.call(&request)?;
        BenchError::rejected(|| "leaving the group".to_owned(), response.error_code)?;
        self.run_until_stable(member.epoch)
    }

    fn add_member(&mut self) -> Result<()> {
        let connection = BenchConnection::open(&self.broker).context("connecting a member")?;
        let token = self.members.len() as u64;
        let added = self.poller.add(&connection, token, PollInterest::Read);
        added.context("polling a member's connection")?;
        // Ids are the same for all brokers, and their order is not that of the heartbeats.
        let hash = BuildHasherDefault::<DefaultHasher>::default().hash_one(self.added);
        let id = Uuid(((u128::from(hash) << 64) | u128::from(self.added)).to_be_bytes());
        self.added += 1;
        self.members.push(Member {
            connection,
            id: id.to_string(),
            epoch: JOIN_EPOCH,
            owned: BTreeSet::new(),
            must_acknowledge: false,
            is_in_flight: false,
            correlation: 0,
        });
        Ok(())
    }

    fn run_until(&mut self, end: Nanos) -> Result<()> {
        while Nanos::now() < end {
            self.step()?;
        }
        Ok(())
    }

    fn run_until_stable(&mut self, former_epoch: i32) -> Result<()> {
        let begun = Nanos::now();
        while !(std::mem::take(&mut self.has_changed) && self.is_stable_after(former_epoch)) {
            if begun.elapsed() > STABLE_WITHIN {
                let doing = "waiting for a stable group";
                return Err(BenchError::timed_out(doing, STABLE_WITHIN));
            }
            self.step()?;
        }
        Ok(())
    }

    /// A member that has joined after the last assignment has its epoch too, but no partitions.
    fn is_stable_after(&self, former_epoch: i32) -> bool {
        let epoch = self.members[0].epoch;
        let is_current = |it: &Member| it.epoch == epoch && !it.owned.is_empty();
        epoch > former_epoch && self.unowned.is_empty() && self.members.iter().all(is_current)
    }

    /// Waits for responses or the next heartbeat's time, and sends what is due.
    fn step(&mut self) -> Result<()> {
        let mut ready = Vec::new();
        let timeout = self.next_at.since(Nanos::now());
        let waited = self.poller.wait(Some(timeout), &mut ready);
        waited.context("waiting for heartbeat responses")?;
        ready
            .iter()
            .try_for_each(|it| self.receive(it.token as usize))?;
        let now = Nanos::now();
        while self.next_at <= now {
            self.send(self.next)?;
            if self.next == self.additional_follows && self.members.len() > self.permanent {
                self.send(self.permanent)?;
            }
            self.next = (self.next + 1) % self.permanent;
            let spacing = Nanos(self.interval.0.div_ceil(self.permanent as u64));
            self.next_at = self.next_at.plus(spacing);
        }
        Ok(())
    }

    /// Sends a member's heartbeat, unless it waits for a response.
    fn send(&mut self, index: usize) -> Result<()> {
        let member = &mut self.members[index];
        if std::mem::replace(&mut member.is_in_flight, true) {
            return Ok(());
        }
        let mut request = ConsumerGroupHeartbeatRequest {
            group_id: GROUP.into(),
            member_id: member.id.as_str().into(),
            member_epoch: member.epoch,
            ..Default::default()
        };
        if member.epoch == JOIN_EPOCH {
            request.rebalance_timeout_ms = REBALANCE_TIMEOUT_MS;
            request.subscribed_topic_names = Some(self.topics.iter().map(Into::into).collect());
        }
        if std::mem::take(&mut member.must_acknowledge) || member.epoch == JOIN_EPOCH {
            let owned: Vec<_> = member.owned.iter().collect();
            let topics = owned
                .chunk_by(|a, b| a.0 == b.0)
                .map(|topic| RequestTopicPartitions {
                    topic_id: topic[0].0,
                    partitions: topic.iter().map(|it| it.1).collect(),
                });
            request.topic_partitions = Some(topics.collect());
        }
        member.correlation += 1;
        let frame = HEARTBEAT.write_request(member.correlation, |out| {
            request.encode(out, HEARTBEAT.version)
        })?;
        member.connection.queue(BenchSendChunk::Owned(frame.bytes));
        while member.connection.flush().context("sending a heartbeat")? != SocketFlushStatus::All {}
        Ok(())
    }

    fn receive(&mut self, index: usize) -> Result<()> {
        let member = &mut self.members[index];
        if !member.connection.receive_unless_closed() {
            return Err(BenchError::Broken("a connection was closed".to_owned()));
        }
        let frame = member.connection.next_frame();
        let Some(frame) = frame.context("reading a heartbeat response")? else {
            return Ok(());
        };
        let response = HEARTBEAT.read_response(
            frame,
            member.correlation,
            ConsumerGroupHeartbeatResponse::decode,
        )?;
        member.is_in_flight = false;
        match BenchError::rejected(|| "sending a heartbeat".to_owned(), response.error_code) {
            // The coordinator may still be loading.
            Err(error) if member.epoch == JOIN_EPOCH && error.is_retriable() => return Ok(()),
            other => other?,
        }
        self.interval = Nanos::from_millis(response.heartbeat_interval_ms.max(1).into());
        self.has_changed |= member.epoch != response.member_epoch;
        member.epoch = response.member_epoch;
        let Some(assignment) = response.assignment else {
            return Ok(());
        };
        let topics = assignment.topic_partitions.iter();
        let assigned =
            topics.flat_map(|it| it.partitions.iter().map(|index| (it.topic_id, *index)));
        let assigned: BTreeSet<Partition> = assigned.collect();
        if assigned == member.owned {
            return Ok(());
        }
        self.unowned.extend(member.owned.difference(&assigned));
        let mut taken = assigned.difference(&member.owned);
        if let Some((topic, partition)) = taken.find(|it| !self.unowned.remove(it)) {
            return Err(BenchError::Broken(format!(
                "partition {partition} of topic {topic} was assigned, but has an owner or does not exist"
            )));
        }
        (member.owned, member.must_acknowledge, self.has_changed) = (assigned, true, true);
        self.send(index)
    }
}
