//! One consumer of a share group. Like Kafka's, it has a share session with each leader of its partitions, and each
//! fetch acknowledges the records of the one before.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::sync::atomic::Ordering;
use std::sync::mpsc::Sender;

use client::share::{AcquireMode, FetchLimits, ShareSession, TopicIdPartition};
use protocol::error::ErrorCode;
use protocol::messages::share_fetch::{PartitionData, ShareFetchResponse};

use super::acquired_records::{self, Acknowledgements};
use super::broker_link::BenchBrokerLink;
use super::plan::BenchGroupRead;
use super::run_context::{BenchGroupMemberIndex, BenchRunContext, RETRY_BACKOFF};
use super::share_heartbeats::Heartbeats;
use super::thread_services::{BenchConnectionToken, BenchLoadThreadServices};
use crate::clock::Nanos;
use crate::connection::{BenchConnection, BenchSendChunk};
use crate::poller::ReadySocket;
use crate::{BenchError, Result};

pub struct ShareConsumer {
    /// The index among the clients of its thread.
    client: usize,
    index: BenchGroupMemberIndex,
    is_paused: bool,
    heartbeats: Heartbeats,
    leaders: Vec<(BenchBrokerLink<()>, Fetcher)>,
}

/// The state at one leader.
struct Fetcher {
    member: BenchGroupMemberIndex,
    session: ShareSession,
    partitions: BTreeSet<TopicIdPartition>,
    /// By partition: those for the next request, and those of the request in flight.
    unsent: BTreeMap<usize, Acknowledgements>,
    sent: BTreeMap<usize, Acknowledgements>,
    not_before: Nanos,
}

impl ShareConsumer {
    pub fn new(
        index: BenchGroupMemberIndex,
        client: usize,
        is_member_running: Sender<()>,
        services: &BenchLoadThreadServices,
    ) -> Result<Self> {
        Ok(Self {
            client,
            index,
            is_paused: services.run.plan.groups[index.group].read == BenchGroupRead::CatchUp,
            heartbeats: Heartbeats::start(index, client, is_member_running, services)?,
            leaders: Vec::new(),
        })
    }

    pub fn resume(&mut self, run: &BenchRunContext) {
        // No response names a partition without a backlog.
        if std::mem::take(&mut self.is_paused) && self.index.member == 0 {
            for partition in 0..run.topics[self.index.topic].partitions() {
                check_caught_up(self.index, partition, run);
            }
        }
    }

    /// Takes the assignment of the last heartbeat.
    pub fn on_epoch(&mut self, epoch: i32, services: &BenchLoadThreadServices) {
        self.follow_leaders(services);
        // Every member gets a partition, but not always with its first epoch.
        let is_assigned = !self.heartbeats.member().assigned().is_empty();
        let generation = &services.run.group(self.index).generations[self.index.member];
        generation.store(if is_assigned { epoch } else { -1 }, Ordering::Relaxed);
    }

    /// Divides the assigned partitions among their leaders.
    pub fn follow_leaders(&mut self, services: &BenchLoadThreadServices) {
        let (member, topic) = (self.heartbeats.member(), self.index.topic);
        let mut by_broker: BTreeMap<i32, BTreeSet<TopicIdPartition>> = BTreeMap::new();
        for &(id, index) in member.assigned() {
            if (index as usize) < services.run.topics[topic].partitions()
                && let Some(broker) = services.leaders.leader(topic, index as usize)
            {
                by_broker.entry(broker).or_default().insert((id, index));
            }
        }
        for (link, fetcher) in &mut self.leaders {
            fetcher.partitions = by_broker.remove(&link.broker).unwrap_or_default();
        }
        for (broker, partitions) in by_broker {
            let (client, link) = (self.client, self.leaders.len());
            let fetcher = Fetcher {
                member: self.index,
                session: ShareSession::new(&member),
                partitions,
                unsent: BTreeMap::new(),
                sent: BTreeMap::new(),
                not_before: Nanos(0),
            };
            let link = BenchBrokerLink::new(broker, BenchConnectionToken { client, link });
            self.leaders.push((link, fetcher));
        }
    }

    pub fn on_opened(
        &mut self,
        at: usize,
        connection: io::Result<Box<BenchConnection>>,
        services: &BenchLoadThreadServices,
    ) {
        let opened = self.leaders[at].0.opened(connection, services);
        self.close_on_error(at, opened, services);
    }

    pub fn on_socket(
        &mut self,
        at: usize,
        event: ReadySocket,
        services: &mut BenchLoadThreadServices,
    ) {
        let received = self.receive(at, event, services);
        self.close_on_error(at, received, services);
    }

    /// Does what is due, and returns when to call again unless an event comes earlier.
    pub fn poll(&mut self, now: Nanos, services: &mut BenchLoadThreadServices) -> Nanos {
        let mut wake_at = Nanos::NEVER;
        for at in 0..self.leaders.len() {
            let sent = self.fetch(at, now, services);
            self.close_on_error(at, sent, services);
            let (link, fetcher) = &self.leaders[at];
            wake_at = wake_at.min(link.wake_at(services.run.plan.request_timeout));
            if fetcher.not_before > now {
                wake_at = wake_at.min(fetcher.not_before);
            }
        }
        wake_at
    }

    /// Whether the consumer has its partitions and connections.
    pub fn is_ready(&self, run: &BenchRunContext) -> bool {
        run.group(self.index).is_assigned(self.index.member)
            && self.leaders.iter().all(|(link, _)| link.is_ready())
    }

    fn fetch(
        &mut self,
        at: usize,
        now: Nanos,
        services: &mut BenchLoadThreadServices,
    ) -> Result<()> {
        let (link, fetcher) = &mut self.leaders[at];
        link.is_needed = !fetcher.partitions.is_empty() || !fetcher.unsent.is_empty();
        link.maintain(now, services)?;
        if self.is_paused || !link.is_needed || now < fetcher.not_before || !link.has_room(now, 1) {
            return Ok(());
        }
        let (plan, wire) = (
            &services.run.plan.groups[self.index.group],
            &services.run.group(self.index).fetch,
        );
        fetcher.sent = std::mem::take(&mut fetcher.unsent);
        for (index, acknowledgements) in &fetcher.sent {
            let partition = (wire.topic.id, *index as i32);
            for (offsets, kind) in acknowledgements {
                fetcher
                    .session
                    .acknowledge(partition, offsets.start..=offsets.end - 1, *kind);
            }
        }
        let limits = FetchLimits {
            wait_max: plan.fetch_max_wait.into(),
            bytes_min: plan.fetch_min_bytes,
            bytes_max: plan.fetch_max_bytes,
            records_max: plan.fetch_max_records,
            mode: AcquireMode::BatchOptimized,
        };
        let (api, request) = (wire.api, fetcher.session.fetch(&fetcher.partitions, limits));
        link.queue((), now, |connection, (), correlation| {
            let frame = api.write_request(correlation, |out| request.encode(out, api.version))?;
            let bytes = frame.bytes.len();
            connection.queue(BenchSendChunk::Owned(frame.bytes));
            Ok(bytes)
        })?;
        link.flush(services)
    }

    fn receive(
        &mut self,
        at: usize,
        event: ReadySocket,
        services: &mut BenchLoadThreadServices,
    ) -> Result<()> {
        let (link, fetcher) = &mut self.leaders[at];
        link.transfer(event, services)?;
        let Some((sent, frame)) = link.next_response()? else {
            return Ok(());
        };
        services.sample.add_exchange(sent.wire_bytes, Some(frame));
        let api = services.run.group(self.index).fetch.api;
        let response = api.read_response(frame, sent.correlation, ShareFetchResponse::decode)?;
        fetcher.on_response(&response, services)
    }

    fn close_on_error(
        &mut self,
        at: usize,
        result: Result<()>,
        services: &BenchLoadThreadServices,
    ) {
        if let Err(error) = result {
            let (link, fetcher) = &mut self.leaders[at];
            link.close(error, Nanos::now(), services);
            // The leader releases the records of `unsent`, and delivers them again.
            fetcher.unsent.clear();
            fetcher.session.reset();
            fetcher.doubt_sent(&services.run);
        }
    }
}

impl Fetcher {
    fn on_response(
        &mut self,
        response: &ShareFetchResponse<'_>,
        services: &mut BenchLoadThreadServices,
    ) -> Result<()> {
        let now = Nanos::now();
        let mut is_served = succeeded("fetching", response.error_code, services)?;
        if is_served {
            for data in response.responses.iter().flat_map(|it| &it.partitions) {
                is_served &= self.on_partition(data, now, services)?;
            }
        } else {
            self.session.reset();
        }
        self.doubt_sent(&services.run);
        if response.throttle_time_ms > 0 {
            services.run.errors.count("fetching: throttled by a quota");
            self.not_before = now.plus(Nanos::from_millis(response.throttle_time_ms.into()));
        } else if !is_served && self.unsent.is_empty() {
            self.not_before = now.plus(RETRY_BACKOFF);
        }
        Ok(())
    }

    /// Returns whether the partition was fetched without an error.
    fn on_partition(
        &mut self,
        data: &PartitionData<'_>,
        now: Nanos,
        services: &mut BenchLoadThreadServices,
    ) -> Result<bool> {
        let (run, index) = (&*services.run, data.partition_index as usize);
        let topic = &run.topics[self.member.topic];
        if index >= topic.partitions() {
            return Err(BenchError::Broken(format!(
                "partition {} was not fetched",
                data.partition_index
            )));
        }
        if succeeded("acknowledging", data.acknowledge_error_code, services)? {
            let mut ledger = topic.ledger(index);
            for (offsets, kind) in self.sent.remove(&index).unwrap_or_default() {
                ledger.shared(self.member.group).confirm(offsets, kind);
            }
        }
        if !succeeded("fetching", data.error_code, services)? {
            return Ok(false);
        }
        if !data.acquired_records.is_empty() {
            let read = acquired_records::read(data, self.member, now, run, &mut services.sample);
            let read = read
                .map_err(|error| BenchError::Broken(format!("{}-{index}: {error}", topic.name)))?;
            self.unsent.entry(index).or_default().extend(read);
            check_caught_up(self.member, index, run);
        }
        Ok(true)
    }

    /// Gives up the acknowledgements that no response has confirmed.
    fn doubt_sent(&mut self, run: &BenchRunContext) {
        for (index, acknowledgements) in std::mem::take(&mut self.sent) {
            let mut ledger = run.topics[self.member.topic].ledger(index);
            for (offsets, kind) in acknowledgements {
                ledger.shared(self.member.group).doubt(offsets, kind);
            }
        }
    }
}

/// Counts an error that the consumer overcomes, and returns any other.
fn succeeded(doing: &str, code: i16, services: &BenchLoadThreadServices) -> Result<bool> {
    use ErrorCode as E;
    let Err(error) = BenchError::rejected(|| doing.to_owned(), code) else {
        return Ok(true);
    };
    match error.code() {
        Some(E::ShareSessionNotFound | E::InvalidShareSessionEpoch | E::InvalidRecordState) => {}
        _ if error.is_retriable() => services.refresh_leaders(),
        _ => return Err(error),
    }
    services.run.errors.count(error);
    Ok(false)
}

/// A response has no high watermark, so the end of a partition is that of the producers' acknowledgements.
fn check_caught_up(member: BenchGroupMemberIndex, partition: usize, run: &BenchRunContext) {
    if run.plan.groups[member.group].read == BenchGroupRead::CatchUp {
        let mut ledger = run.topics[member.topic].ledger(partition);
        if ledger.lag(|it| it == member.group) == 0 && ledger.catch_up(member.group) {
            run.partition_caught_up(Nanos::now());
        }
    }
}
