//! The consumers of one thread. Like Kafka's consumers, each has a connection to every leader with
//! one Fetch request in flight.

use std::net::SocketAddr;
use std::sync::atomic::{AtomicU64, Ordering};

use protocol::batch::BatchView;

use crate::clock::Nanos;
use crate::connection::{BenchConnection, BenchSendChunk, SocketReadStatus};
use crate::consume::request::{
    self, BenchFetchSettings, ConsumeBenchFetchSession, ConsumeBenchPartitionPosition,
    FetchedRecordTotals,
};
use crate::endpoint::BrokerConnector;
use crate::latency::LatencyHistogram;
use crate::measurement_window::BenchMeasurementWindow;
use crate::poller::{EpollPoller, PollInterest};
use crate::{BenchError, IoErrorContextExt, Result};

/// The maximum time between checks for the end of the run and for timeouts.
const WAKE_AT_LEAST: Nanos = Nanos(100_000_000);

/// The parameters and counters that all threads share.
pub struct ConsumeBenchSharedState<'a> {
    pub wire: BenchFetchSettings,
    pub window: &'a BenchMeasurementWindow,
    /// The timeout of a response.
    pub timeout: Nanos,
    /// The number of records at which all threads stop. They also stop at the end of the topic.
    pub enough: &'a AtomicU64,
    /// The number of records received by all threads.
    pub so_far: &'a AtomicU64,
}

/// The results of a thread in the measured time.
#[derive(Clone, Default)]
pub struct ConsumeBenchThreadStats {
    pub fetched: FetchedRecordTotals,
    /// The number of responses.
    pub fetches: u64,
    /// The latencies of responses with records.
    pub from_sent: LatencyHistogram,
    /// The time of the last response with records.
    pub last_at: Nanos,
}

impl ConsumeBenchThreadStats {
    /// Adds the results of another thread.
    pub fn merge(&mut self, other: &Self) {
        self.add(&other.fetched);
        self.fetches += other.fetches;
        self.from_sent.merge(&other.from_sent);
        self.last_at = self.last_at.max(other.last_at);
    }

    fn add(&mut self, fetched: &FetchedRecordTotals) {
        self.fetched.records += fetched.records;
        self.fetched.batches += fetched.batches;
        self.fetched.bytes += fetched.bytes;
        self.fetched.checksum = self.fetched.checksum.wrapping_add(fetched.checksum);
    }
}

/// The consumers of a thread.
pub struct ConsumeBenchThread<'a> {
    plan: &'a ConsumeBenchSharedState<'a>,
    links: Vec<ConsumeBenchConnection>,
    poller: EpollPoller,
    tally: ConsumeBenchThreadStats,
}

struct ConsumeBenchConnection {
    connection: BenchConnection,
    address: SocketAddr,
    cursors: Vec<ConsumeBenchPartitionPosition>,
    session: Option<ConsumeBenchFetchSession>,
    correlation: i32,
    sent_at: Option<Nanos>,
}

impl<'a> ConsumeBenchThread<'a> {
    pub fn new(plan: &'a ConsumeBenchSharedState<'a>) -> Result<Self> {
        Ok(Self {
            plan,
            links: Vec::new(),
            poller: EpollPoller::new().context("creating an epoll instance")?,
            tally: ConsumeBenchThreadStats::default(),
        })
    }

    /// Adds a consumer's connection to a leader.
    pub fn add(
        &mut self,
        leader: &BrokerConnector,
        cursors: Vec<ConsumeBenchPartitionPosition>,
        session: Option<ConsumeBenchFetchSession>,
    ) -> Result<()> {
        let connecting = || format!("connecting to {leader}");
        let connection = BenchConnection::open(leader).context(connecting())?;
        let token = self.links.len() as u64;
        self.poller
            .add(&connection, token, PollInterest::Read)
            .context(connecting())?;
        self.links.push(ConsumeBenchConnection {
            connection,
            address: leader.address,
            cursors,
            session,
            correlation: 0,
            sent_at: None,
        });
        Ok(())
    }

    /// Fetches until all cursors are at their ends or enough records were received. Calls `seen`
    /// with each batch and the time at which it was received.
    pub fn run(
        mut self,
        mut seen: impl FnMut(&BatchView<'_>, Nanos) -> Result<()>,
    ) -> Result<ConsumeBenchThreadStats> {
        let mut ready = Vec::new();
        for link in 0..self.links.len() {
            self.fetch(link)?;
        }
        while !self.is_done() {
            let waiting = self.poller.wait(Some(WAKE_AT_LEAST), &mut ready);
            waiting.context("waiting for answers")?;
            for event in &ready {
                self.receive(event.token as usize, &mut seen)?;
            }
            self.check_timeouts()?;
        }
        Ok(self.tally)
    }

    fn is_done(&self) -> bool {
        let enough = self.plan.enough.load(Ordering::Acquire);
        self.plan.so_far.load(Ordering::Acquire) >= enough
            || self.links.iter().all(|link| link.sent_at.is_none())
    }

    /// Sends the next request of a connection, unless its cursors are at their ends.
    fn fetch(&mut self, at: usize) -> Result<()> {
        let link = &mut self.links[at];
        if link.cursors.iter().all(|cursor| cursor.next >= cursor.end) {
            return Ok(());
        }
        if link.connection.must_reauthenticate(Nanos::now()) {
            let renewed = link.connection.reauthenticate();
            renewed.context(format!("logging in at {} again", link.address))?;
        }
        link.correlation = (link.correlation + 1) & i32::MAX;
        let wire = &self.plan.wire;
        let frame = request::write(wire, &link.cursors, &mut link.session, link.correlation)?;
        link.connection.queue(BenchSendChunk::Owned(frame.bytes));
        // Requests are small and only one is in flight, so the send buffer has room.
        let sending = || format!("sending to {}", link.address);
        link.connection.flush().context(sending())?;
        link.sent_at = Some(Nanos::now());
        Ok(())
    }

    fn receive(
        &mut self,
        at: usize,
        seen: &mut impl FnMut(&BatchView<'_>, Nanos) -> Result<()>,
    ) -> Result<()> {
        let link = &mut self.links[at];
        let receiving = || format!("receiving from {}", link.address);
        match link.connection.receive().context(receiving())? {
            SocketReadStatus::Some => {}
            SocketReadStatus::Nothing => return Ok(()),
            SocketReadStatus::Closed => return Err(BenchError::closed(link.address)),
        }
        let Some(frame) = link.connection.next_frame().context(receiving())? else {
            return Ok(());
        };
        let now = Nanos::now();
        let sent_at = link.sent_at.take().ok_or_else(|| {
            BenchError::Broken(format!("{} sent an unexpected response", link.address))
        })?;
        let (cursors, session) = (&mut link.cursors, &mut link.session);
        let wire = &self.plan.wire;
        let fetched =
            request::read_response(frame, wire, link.correlation, cursors, session, |batch| {
                seen(batch, now)
            })?;
        // The next request begins with another partition, in case the size limit excludes the last
        // ones.
        cursors.rotate_left(1);
        self.plan
            .so_far
            .fetch_add(fetched.records, Ordering::AcqRel);
        if self.plan.window.is_open(now) {
            self.tally.fetches += 1;
            self.tally.add(&fetched);
            if fetched.records > 0 {
                self.tally.last_at = now;
                self.tally.from_sent.record(now.since(sent_at));
            }
        }
        self.fetch(at)
    }

    fn check_timeouts(&self) -> Result<()> {
        let (now, timeout) = (Nanos::now(), self.plan.timeout);
        for link in &self.links {
            if link.sent_at.is_some_and(|at| now.since(at) > timeout) {
                let doing = format!("fetching from {}", link.address);
                return Err(BenchError::timed_out(doing, timeout));
            }
        }
        Ok(())
    }
}
