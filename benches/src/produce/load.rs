//! The producers of one thread, with one epoll loop.
//!
//! A producer has one connection to each leader. It builds a request when fewer than the maximum
//! are in flight on a connection and the feed has records. Requests that are built together are
//! sent with one system call. Nothing is retried.

use std::collections::VecDeque;
use std::net::SocketAddr;
use std::sync::Mutex;

use crate::acknowledged_offsets::AcknowledgedOffsets;
use crate::batch_template::{BenchProducerSequenceState, BenchRecordBatchTemplate};
use crate::clock::Nanos;
use crate::connection::{BenchConnection, SocketFlushStatus, SocketReadStatus};
use crate::latency::LatencyHistogram;
use crate::measurement_window::BenchMeasurementWindow;
use crate::poller::{EpollPoller, PollInterest};
use crate::produce::feed::{
    LeaderPartitionCursor, ProduceBenchPlannedBatch, ProduceBenchRecordSource,
    ProduceBenchRequestLimits,
};
use crate::produce::request::{self, BenchProduceSettings, ProduceBenchPartitionResponse};
use crate::{BenchError, IoErrorContextExt, Result};

/// The maximum time between checks for timeouts.
const WAKE_AT_LEAST: Nanos = Nanos(500_000_000);

/// The parameters and counters that all threads share.
pub struct ProduceBenchSharedState {
    pub wire: BenchProduceSettings,
    pub template: BenchRecordBatchTemplate,
    pub limits: ProduceBenchRequestLimits,
    /// The maximum number of requests in flight on each connection.
    pub in_flight_max: usize,
    /// The acknowledged offsets of each partition.
    pub acknowledged: Vec<Mutex<AcknowledgedOffsets>>,
    /// The time of the first record.
    pub begin: Nanos,
    /// The time at which an unthrottled feed ends.
    pub stop_at: Nanos,
    pub window: BenchMeasurementWindow,
    /// The timeout of a response.
    pub timeout: Nanos,
}

/// One simulated producer of the benchmark.
pub struct BenchProducer {
    pub feed: ProduceBenchRecordSource,
    /// The producer id, the epoch, and the next sequence number of each partition.
    pub sender: BenchProducerSequenceState,
}

/// The results of a thread in the measured time.
#[derive(Clone, Default)]
pub struct ProduceBenchThreadStats {
    /// The number of acknowledged records.
    pub records: u64,
    /// The number of acknowledged batches.
    pub batches: u64,
    /// The number of acknowledged requests.
    pub requests: u64,
    /// The size of these requests on the wire.
    pub wire_bytes: u64,
    /// The number of acknowledged records including the warm-up.
    pub records_ever: u64,
    /// Latencies from the intended send time of a record to its acknowledgement.
    pub from_intended: LatencyHistogram,
    /// Latencies from sending the request to its acknowledgement.
    pub from_sent: LatencyHistogram,
    /// The time of the last acknowledgement.
    pub last_ack: Nanos,
    /// A sum over all acknowledged batches.
    pub checksum: u64,
}

impl ProduceBenchThreadStats {
    /// Adds the results of another thread.
    pub fn merge(&mut self, other: &Self) {
        self.records += other.records;
        self.batches += other.batches;
        self.requests += other.requests;
        self.wire_bytes += other.wire_bytes;
        self.records_ever += other.records_ever;
        self.from_intended.merge(&other.from_intended);
        self.from_sent.merge(&other.from_sent);
        self.last_ack = self.last_ack.max(other.last_ack);
        self.checksum = self.checksum.wrapping_add(other.checksum);
    }
}

/// The producers of a thread.
pub struct ProduceBenchThread<'a> {
    plan: &'a ProduceBenchSharedState,
    producers: Vec<BenchProducer>,
    links: Vec<ProduceBenchConnection>,
    poller: EpollPoller,
    tally: ProduceBenchThreadStats,
    responses: Vec<ProduceBenchPartitionResponse>,
}

/// A connection of a producer to a leader.
///
/// Invariant: `in_flight` contains all unanswered requests, oldest first.
struct ProduceBenchConnection {
    connection: BenchConnection,
    address: SocketAddr,
    producer: usize,
    leader: LeaderPartitionCursor,
    in_flight: VecDeque<ProduceBenchInFlightRequest>,
    correlation_next: i32,
    flushed: SocketFlushStatus,
}

struct ProduceBenchInFlightRequest {
    correlation: i32,
    sent_at: Nanos,
    wire_bytes: u64,
    batches: Vec<ProduceBenchPlannedBatch>,
}

impl<'a> ProduceBenchThread<'a> {
    pub fn new(plan: &'a ProduceBenchSharedState) -> Result<Self> {
        Ok(Self {
            plan,
            producers: Vec::new(),
            links: Vec::new(),
            poller: EpollPoller::new().context("creating an epoll instance")?,
            tally: ProduceBenchThreadStats::default(),
            responses: Vec::new(),
        })
    }

    /// Adds a producer with a connection to each leader.
    pub fn add(
        &mut self,
        producer: BenchProducer,
        partitions_by_leader: impl IntoIterator<
            Item = (SocketAddr, BenchConnection, LeaderPartitionCursor),
        >,
    ) -> Result<()> {
        for (address, connection, leader) in partitions_by_leader {
            let connecting = || format!("connecting to {address}");
            let token = self.links.len() as u64;
            self.poller
                .add(&connection, token, PollInterest::Read)
                .context(connecting())?;
            self.links.push(ProduceBenchConnection {
                connection,
                address,
                producer: self.producers.len(),
                leader,
                in_flight: VecDeque::new(),
                correlation_next: 0,
                flushed: SocketFlushStatus::All,
            });
        }
        self.producers.push(producer);
        Ok(())
    }

    /// Sends all records, and waits for the responses.
    pub fn run(mut self) -> Result<ProduceBenchThreadStats> {
        self.plan.begin.since(Nanos::now()).pause();
        self.run_until(self.plan.stop_at)?;
        Ok(self.tally)
    }

    /// Sends from unthrottled feeds for `span`, waits for the responses, and returns the number of records.
    pub fn run_slice(&mut self, span: Nanos) -> Result<u64> {
        let before = self.tally.records_ever;
        self.producers.iter_mut().for_each(|it| it.feed.resume());
        self.run_until(Nanos::now().plus(span))?;
        Ok(self.tally.records_ever - before)
    }

    pub fn stats(&self) -> &ProduceBenchThreadStats {
        &self.tally
    }

    fn run_until(&mut self, stop_at: Nanos) -> Result<()> {
        let mut ready = Vec::new();
        loop {
            let now = Nanos::now();
            self.plan.window.is_open(now);
            if now >= stop_at {
                self.producers.iter_mut().for_each(|it| it.feed.stop());
            }
            for link in 0..self.links.len() {
                self.send_due(link, now)?;
            }
            let Some(timeout) = self.sleep_for()? else {
                return Ok(());
            };
            let waiting = self.poller.wait(Some(timeout), &mut ready);
            waiting.context("waiting for answers")?;
            for event in &ready {
                let link = event.token as usize;
                if event.writable {
                    self.flush(link)?;
                }
                if event.readable {
                    self.receive(link)?;
                }
            }
        }
    }

    /// Sends the requests that are due on a connection.
    fn send_due(&mut self, at: usize, now: Nanos) -> Result<()> {
        while self.queue_due(at, now)? {
            self.flush(at)?;
        }
        Ok(())
    }

    /// Builds the requests that are due on a connection. Returns whether there were any.
    fn queue_due(&mut self, at: usize, now: Nanos) -> Result<bool> {
        let plan = self.plan;
        let link = &mut self.links[at];
        let producer = &mut self.producers[link.producer];
        if link.connection.must_reauthenticate(now) {
            if !link.in_flight.is_empty() {
                return Ok(false);
            }
            let renewed = link.connection.reauthenticate();
            renewed.context(format!("logging in at {} again", link.address))?;
        }
        let mut any = false;
        while link.flushed == SocketFlushStatus::All && link.in_flight.len() < plan.in_flight_max {
            let mut batches = Vec::new();
            producer
                .feed
                .take(&mut link.leader, now, &plan.limits, &mut batches);
            if batches.is_empty() {
                break;
            }
            any = true;
            let correlation = link.correlation_next;
            link.correlation_next = correlation.wrapping_add(1) & i32::MAX;
            let connection = &mut link.connection;
            let wire_bytes =
                request::queue(connection, plan, producer, &batches, correlation)? as u64;
            link.in_flight.push_back(ProduceBenchInFlightRequest {
                correlation,
                sent_at: now,
                wire_bytes,
                batches,
            });
        }
        Ok(any)
    }

    /// Sends queued bytes. If the send buffer is full, waits for an event to continue.
    fn flush(&mut self, at: usize) -> Result<()> {
        let link = &mut self.links[at];
        let failed = |error| BenchError::io(format!("sending to {}", link.address), error);
        let flushed = link.connection.flush().map_err(failed)?;
        if flushed != link.flushed {
            link.flushed = flushed;
            let interest = match flushed {
                SocketFlushStatus::All => PollInterest::Read,
                SocketFlushStatus::Partly => PollInterest::ReadWrite,
            };
            let changed = self.poller.change(&link.connection, at as u64, interest);
            changed.context("changing what is waited for")?;
        }
        if flushed == SocketFlushStatus::All && self.plan.wire.acks == 0 {
            let now = Nanos::now();
            while let Some(sent) = self.links[at].in_flight.pop_front() {
                self.count(&sent, at, now);
            }
        }
        Ok(())
    }

    fn receive(&mut self, at: usize) -> Result<()> {
        let address = self.links[at].address;
        let failed = |error| BenchError::io(format!("receiving from {address}"), error);
        match self.links[at].connection.receive().map_err(failed)? {
            SocketReadStatus::Some => {}
            SocketReadStatus::Nothing => return Ok(()),
            SocketReadStatus::Closed => return Err(BenchError::closed(address)),
        }
        let now = Nanos::now();
        loop {
            let link = &mut self.links[at];
            let Some(frame) = link.connection.next_frame().map_err(failed)? else {
                return self.send_due(at, now);
            };
            let Some(sent) = link.in_flight.pop_front() else {
                return Err(BenchError::Broken(format!(
                    "{address} sent an unexpected response"
                )));
            };
            let wire = &self.plan.wire;
            request::read_response(frame, wire, sent.correlation, &mut self.responses)?;
            self.check(&sent)?;
            self.count(&sent, at, now);
        }
    }

    /// Checks that all batches were acknowledged, with offsets that no other batch has.
    fn check(&self, sent: &ProduceBenchInFlightRequest) -> Result<()> {
        if self.plan.wire.is_bare_loop {
            return Ok(());
        }
        for batch in &sent.batches {
            let partition = batch.partition;
            let response = self.responses.iter().find(|it| it.partition == partition);
            let Some(response) = response else {
                let said = format!("partition {partition} is missing in a Produce answer");
                return Err(BenchError::Broken(said));
            };
            BenchError::rejected(
                || format!("producing to partition {partition}"),
                response.error_code,
            )?;
            let mut acknowledged = self.plan.acknowledged[partition]
                .lock()
                .expect("no thread panicked");
            if let Err(overlap) = acknowledged.place(response.base_offset, batch.records) {
                return Err(BenchError::Broken(format!(
                    "partition {partition} acknowledged offset {} after all below {}",
                    overlap.base, overlap.expected_at_least
                )));
            }
        }
        Ok(())
    }

    fn count(&mut self, sent: &ProduceBenchInFlightRequest, at: usize, now: Nanos) {
        let tally = &mut self.tally;
        tally.last_ack = now;
        let opens_at = self.plan.window.opens_at();
        let within = self.plan.window.is_open(now);
        if within {
            tally.requests += 1;
            tally.wire_bytes += sent.wire_bytes;
            tally.batches += sent.batches.len() as u64;
        }
        let feed = &self.producers[self.links[at].producer].feed;
        for batch in &sent.batches {
            let records = u64::from(batch.records);
            tally.records_ever += records;
            let checksum = checksum_of(&self.plan.template, batch);
            tally.checksum = tally.checksum.wrapping_add(checksum);
            if within {
                tally.records += records;
            }
            if sent.sent_at >= opens_at {
                tally
                    .from_sent
                    .record_many(now.since(sent.sent_at), records);
            }
            for record in 0..records {
                match feed.intended(batch.first_local + record * batch.stride) {
                    None => break,
                    Some(intended) if intended < opens_at => {}
                    Some(intended) => tally.from_intended.record(now.since(intended)),
                }
            }
        }
    }

    /// The maximum time to wait for events; `None` if the run is complete.
    fn sleep_for(&self) -> Result<Option<Nanos>> {
        let now = Nanos::now();
        let mut wake_at = now.plus(WAKE_AT_LEAST);
        let mut all_done = self.producers.iter().all(|it| it.feed.used_up());
        for link in &self.links {
            if let Some(oldest) = link.in_flight.front() {
                all_done = false;
                if now.since(oldest.sent_at) > self.plan.timeout {
                    let doing = format!("producing to {}", link.address);
                    return Err(BenchError::timed_out(doing, self.plan.timeout));
                }
            }
            if link.flushed == SocketFlushStatus::All
                && link.in_flight.len() < self.plan.in_flight_max
                && (link.in_flight.is_empty() || !link.connection.must_reauthenticate(now))
            {
                let feed = &self.producers[link.producer].feed;
                let ready_at = feed.ready_at(&link.leader, &self.plan.limits);
                wake_at = wake_at.min(ready_at.unwrap_or(wake_at));
            }
        }
        Ok((!all_done).then(|| wake_at.since(now)))
    }
}

/// The contribution of a batch to the checksum, which does not depend on the order of batches.
fn checksum_of(template: &BenchRecordBatchTemplate, batch: &ProduceBenchPlannedBatch) -> u64 {
    let payload = u64::from(template.payload_crc(batch.records));
    let place = (batch.partition as u64) << 32 | u64::from(batch.records);
    (payload << 32 | payload).wrapping_mul(place | 1)
}
