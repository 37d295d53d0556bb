//! One consumer of a group. Like Kafka's, it has a fetch session with each leader of its partitions, and one request
//! in flight on each. Its `assignment` reads the responses.

use std::collections::BTreeMap;
use std::io;
use std::sync::atomic::Ordering;
use std::sync::mpsc::Sender;

use protocol::error::ErrorCode;
use protocol::messages::fetch::FetchResponse;
use protocol::wire::Records;

use super::assignment::{
    BenchAssignedPartition, BenchAssignedPartitions, BenchPartitionFetchState,
};
use super::broker_link::BenchBrokerLink;
use super::fetch_request::{self, BenchFetchSessionPosition};
use super::group_member::{BenchGroupMember, BenchLogBoundsRequest};
use super::mailbox::BenchGroupMemberEvent;
use super::plan::BenchGroupRead;
use super::run_context::{BenchGroupMemberIndex, BenchRunContext, RETRY_BACKOFF};
use super::thread_services::{BenchConnectionToken, BenchLoadThreadServices};
use crate::clock::Nanos;
use crate::connection::{BenchConnection, BenchSendChunk};
use crate::poller::ReadySocket;
use crate::{BenchError, Result};

pub struct BenchWorkloadConsumer {
    /// The index among the clients of its thread.
    client: usize,
    index: BenchGroupMemberIndex,
    is_paused: bool,
    partitions: BenchAssignedPartitions,
    /// Changes whenever a position may move back, after which responses to earlier requests are ignored.
    assignment_version: u64,
    leaders: Vec<BenchLeaderFetcher>,
    /// `None` in a strict run.
    member: Option<Sender<BenchLogBoundsRequest>>,
}

struct BenchLeaderFetcher {
    /// A request keeps the version of the assignment.
    link: BenchBrokerLink<u64>,
    partitions: Vec<usize>,
    session: BenchFetchSessionPosition,
    /// Whether the next request begins a new session.
    must_send_all: bool,
    /// The partitions whose positions differ from the session's.
    moved: Vec<usize>,
    /// Those that have reached their ends.
    forgotten: Vec<i32>,
    /// The partition with which the next full request begins, so that a size limit starves none.
    rotation: usize,
    not_before: Nanos,
}

impl BenchWorkloadConsumer {
    pub fn new(
        index: BenchGroupMemberIndex,
        client: usize,
        is_member_running: Sender<()>,
        services: &BenchLoadThreadServices,
    ) -> Result<Self> {
        let mut consumer = Self {
            client,
            index,
            is_paused: services.run.plan.groups[index.group].read == BenchGroupRead::CatchUp,
            partitions: BenchAssignedPartitions {
                by_index: BTreeMap::new(),
                retry_at: Nanos::NEVER,
                must_divide: false,
                awaits_log_bounds: false,
            },
            assignment_version: 0,
            leaders: Vec::new(),
            member: None,
        };
        match services.run.plan.strict {
            Some(_) => consumer.assign_share(services),
            None => {
                consumer.member = Some(BenchGroupMember::start(
                    index,
                    client,
                    is_member_running,
                    services,
                )?)
            }
        }
        Ok(consumer)
    }

    /// In a strict run: takes its share of the partitions, each at its first offset.
    pub fn assign_share(&mut self, services: &BenchLoadThreadServices) {
        let (topic, plan) = (
            &services.run.topics[self.index.topic],
            &services.run.plan.groups[self.index.group],
        );
        let partition = |index: usize| match plan.read {
            BenchGroupRead::Tail => {
                BenchAssignedPartition::new(topic.first_offsets[index], i64::MAX)
            }
            BenchGroupRead::CatchUp => {
                BenchAssignedPartition::new(topic.start_offsets[index], topic.first_offsets[index])
            }
        };
        let own = (self.index.member..topic.partitions()).step_by(plan.members);
        self.partitions.by_index = own.map(|index| (index, partition(index))).collect();
        self.on_assignment(services);
    }

    pub fn resume(&mut self) {
        self.is_paused = false;
    }

    /// Divides the partitions that are fetched among their leaders.
    pub fn follow_leaders(&mut self, services: &BenchLoadThreadServices) {
        self.partitions.must_divide = false;
        let mut by_broker: BTreeMap<i32, Vec<usize>> = BTreeMap::new();
        for (index, partition) in &self.partitions.by_index {
            if partition.is_fetched()
                && let Some(broker) = services.leaders.leader(self.index.topic, *index)
            {
                by_broker.entry(broker).or_default().push(*index);
            }
        }
        for leader in &mut self.leaders {
            leader.set_partitions(by_broker.remove(&leader.link.broker).unwrap_or_default());
        }
        for (broker, partitions) in by_broker {
            let (client, link) = (self.client, self.leaders.len());
            let mut leader = BenchLeaderFetcher::new(broker, BenchConnectionToken { client, link });
            leader.set_partitions(partitions);
            self.leaders.push(leader);
        }
    }

    pub fn on_opened(
        &mut self,
        link: usize,
        connection: io::Result<Box<BenchConnection>>,
        services: &BenchLoadThreadServices,
    ) {
        let opened = self.leaders[link].link.opened(connection, services);
        self.leaders[link].close_on_error(opened, services);
    }

    pub fn on_socket(
        &mut self,
        link: usize,
        event: ReadySocket,
        services: &mut BenchLoadThreadServices,
    ) {
        let received = self.receive(link, event, services);
        self.leaders[link].close_on_error(received, services);
    }

    pub fn on_group(&mut self, event: BenchGroupMemberEvent, services: &BenchLoadThreadServices) {
        let own_generation = &services.run.group(self.index).generations[self.index.member];
        match event {
            BenchGroupMemberEvent::Assigned {
                generation,
                positions,
            } => {
                let partition =
                    |(index, position)| (index, BenchAssignedPartition::new(position, i64::MAX));
                self.partitions.by_index = positions.into_iter().map(partition).collect();
                own_generation.store(generation, Ordering::Relaxed);
            }
            BenchGroupMemberEvent::Revoked(is_consuming) => {
                self.partitions.by_index.clear();
                own_generation.store(-1, Ordering::Relaxed);
                drop(is_consuming);
            }
            BenchGroupMemberEvent::LogBounds(bounds) => {
                self.partitions.reset(&bounds, self.index, &services.run);
            }
        }
        let share = &services.run.group(self.index).shares[self.index.member];
        share.store(self.partitions.by_index.len(), Ordering::Relaxed);
        self.on_assignment(services);
    }

    fn on_assignment(&mut self, services: &BenchLoadThreadServices) {
        self.assignment_version += 1;
        (self.leaders.iter_mut()).for_each(|leader| leader.must_send_all = true);
        self.follow_leaders(services);
    }

    /// Does what is due, and returns when to call again unless an event comes earlier.
    pub fn poll(&mut self, now: Nanos, services: &mut BenchLoadThreadServices) -> Nanos {
        if now >= self.partitions.retry_at
            && let Some(member) = &self.member
        {
            self.partitions.end_backoff(member);
        }
        if self.partitions.must_divide {
            self.follow_leaders(services);
        }
        let mut wake_at = self.partitions.retry_at;
        for at in 0..self.leaders.len() {
            let sent = self.fetch(at, now, services);
            let leader = &mut self.leaders[at];
            leader.close_on_error(sent, services);
            wake_at = wake_at.min(leader.link.wake_at(services.run.plan.request_timeout));
            if leader.not_before > now {
                wake_at = wake_at.min(leader.not_before);
            }
        }
        wake_at
    }

    /// Whether the consumer has its partitions and connections.
    pub fn is_ready(&self, run: &BenchRunContext) -> bool {
        let is_assigned = run.group(self.index).is_assigned(self.index.member);
        (is_assigned || self.member.is_none())
            && self.leaders.iter().all(|leader| leader.link.is_ready())
    }

    /// Whether a strict read has reached its ends or its limit.
    pub fn is_finished(&self, run: &BenchRunContext) -> bool {
        run.has_fetched_enough() || self.leaders.iter().all(|leader| !leader.link.is_needed)
    }

    fn fetch(
        &mut self,
        at: usize,
        now: Nanos,
        services: &mut BenchLoadThreadServices,
    ) -> Result<()> {
        let leader = &mut self.leaders[at];
        leader.link.maintain(now, services)?;
        let is_wanted = !self.is_paused && leader.link.is_needed && now >= leader.not_before;
        if !is_wanted || services.run.has_fetched_enough() || !leader.link.has_room(now, 1) {
            return Ok(());
        }
        if std::mem::take(&mut leader.must_send_all) || leader.session.epoch == 0 {
            leader.session.epoch = 0;
            leader.forgotten.clear();
            leader.rotation = (leader.rotation + 1) % leader.partitions.len();
            leader.moved.clone_from(&leader.partitions);
            leader.moved.rotate_left(leader.rotation);
        }
        let session = match services.run.plan.strict {
            Some(strict) if !strict.has_sessions => BenchFetchSessionPosition::WITHOUT_SESSION,
            _ => leader.session,
        };
        let (wire, forgotten) = (
            &services.run.group(self.index).fetch,
            std::mem::take(&mut leader.forgotten),
        );
        let position = |index: usize| Some((index, self.partitions.by_index.get(&index)?.position));
        let named = leader.moved.drain(..).filter_map(position);
        (leader.link).queue(
            self.assignment_version,
            now,
            |connection, _, correlation| {
                let frame = fetch_request::encode(wire, session, named, forgotten, correlation)?;
                let bytes = frame.bytes.len();
                connection.queue(BenchSendChunk::Owned(frame.bytes));
                Ok(bytes)
            },
        )?;
        leader.link.flush(services)
    }

    fn receive(
        &mut self,
        at: usize,
        event: ReadySocket,
        services: &mut BenchLoadThreadServices,
    ) -> Result<()> {
        let leader = &mut self.leaders[at];
        leader.link.transfer(event, services)?;
        let Some((sent, frame)) = leader.link.next_response()? else {
            return Ok(());
        };
        services.sample.add_exchange(sent.wire_bytes, Some(frame));
        let (now, run) = (Nanos::now(), &*services.run);
        let api = run.group(self.index).fetch.api;
        let response = api.read_response(frame, sent.correlation, FetchResponse::decode)?;
        if response.throttle_time_ms > 0 {
            run.errors.count("fetching: throttled by a quota");
            leader.not_before = now.plus(Nanos::from_millis(response.throttle_time_ms.into()));
        }
        leader.session.advance(response.session_id);
        if let Err(error) = BenchError::rejected(|| "fetching".to_owned(), response.error_code) {
            if run.plan.strict.is_some() || !(error.is_retriable() || is_about_the_session(&error))
            {
                return Err(error);
            }
            run.errors.count(error);
            (leader.must_send_all, leader.not_before) = (true, now.plus(RETRY_BACKOFF));
            return Ok(());
        }
        if sent.content != self.assignment_version || run.has_fetched_enough() {
            return Ok(());
        }
        let records_before = services.sample.fetches.records;
        for data in response.responses.iter().flat_map(|it| &it.partitions) {
            let index = data.partition_index as usize;
            let Some(partition) = self.partitions.by_index.get_mut(&index) else {
                return Err(BenchError::Broken(format!(
                    "partition {index} was not fetched"
                )));
            };
            if let Err(error) = BenchError::rejected(|| "fetching".to_owned(), data.error_code) {
                partition.state = match error.code() {
                    _ if run.plan.strict.is_some() => return Err(error),
                    Some(ErrorCode::OffsetOutOfRange) => BenchPartitionFetchState::OutOfRange,
                    _ if error.is_retriable() => BenchPartitionFetchState::BackingOff,
                    _ => return Err(error),
                };
                run.errors.count(error);
                services.refresh_leaders();
                self.partitions.must_divide = true;
                self.partitions.retry_at = self.partitions.retry_at.min(now.plus(RETRY_BACKOFF));
                continue;
            }
            let read = partition.read(data, self.index, now, run, &mut services.sample);
            let name = &run.topics[self.index.topic].name;
            read.map_err(|error| BenchError::Broken(format!("{name}-{index}: {error}")))?;
            if !partition.is_fetched() {
                leader.forgotten.push(data.partition_index);
            } else if matches!(&data.records, Some(Records::Bytes(bytes)) if !bytes.is_empty()) {
                // Also if they were all known: a former leader's last response may have brought them.
                leader.moved.push(index);
            }
        }
        if !leader.forgotten.is_empty() {
            leader
                .partitions
                .retain(|index| self.partitions.by_index[index].is_fetched());
            leader.link.is_needed = !leader.partitions.is_empty();
        }
        let totals = &mut services.sample.fetches;
        totals.requests += 1;
        if totals.records > records_before {
            totals.add_latency(sent.sent_at, now, 1);
            run.fetched
                .fetch_add(totals.records - records_before, Ordering::Relaxed);
        }
        Ok(())
    }
}

impl BenchLeaderFetcher {
    fn new(broker: i32, token: BenchConnectionToken) -> Self {
        Self {
            link: BenchBrokerLink::new(broker, token),
            partitions: Vec::new(),
            session: BenchFetchSessionPosition::default(),
            must_send_all: true,
            moved: Vec::new(),
            forgotten: Vec::new(),
            rotation: 0,
            not_before: Nanos(0),
        }
    }

    fn set_partitions(&mut self, partitions: Vec<usize>) {
        self.must_send_all |= self.partitions != partitions;
        self.link.is_needed = !partitions.is_empty();
        self.partitions = partitions;
    }

    fn close_on_error(&mut self, result: Result<()>, services: &BenchLoadThreadServices) {
        if let Err(error) = result {
            self.link.close(error, Nanos::now(), services);
            self.must_send_all = true;
        }
    }
}

fn is_about_the_session(error: &BenchError) -> bool {
    use ErrorCode as E;
    matches!(
        error.code(),
        Some(E::FetchSessionIdNotFound | E::InvalidFetchSessionEpoch | E::FetchSessionTopicIdError)
    )
}
