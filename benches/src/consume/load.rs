//! The consumers of one thread. Like Kafka's consumers, each has a connection to every leader with
//! one Fetch request in flight.

use std::net::SocketAddr;
use std::sync::atomic::{AtomicU64, Ordering};

use protocol::batch::BatchView;

use crate::BenchError;
use crate::clock::Nanos;
use crate::connection::{BenchConnection, BenchSendChunk, SocketReadStatus};
use crate::consume::request::{
    self, ConsumerFetchSession, ConsumerPosition, FetchRequestFormat, FetchedRecordCount,
};
use crate::latency::LatencyHistogram;
use crate::measurement_window::MeasurementWindow;
use crate::poller::{EpollPoller, PollInterest};

/// The maximum time between checks for the end of the run and for timeouts.
const WAKE_AT_LEAST: Nanos = Nanos(100_000_000);

/// The parameters and counters that all threads share.
pub struct ConsumeRunContext<'a> {
    /// The properties of requests.
    pub wire: FetchRequestFormat,
    /// The measured part of the run.
    pub window: &'a MeasurementWindow,
    /// The timeout of a response.
    pub timeout: Nanos,
    /// The number of records at which all threads stop. They also stop at the end of the topic.
    pub enough: &'a AtomicU64,
    /// The number of records received by all threads.
    pub so_far: &'a AtomicU64,
}

/// The results of a thread in the measured time.
#[derive(Clone, Default)]
pub struct ConsumeThreadStats {
    /// The fetched records.
    pub fetched: FetchedRecordCount,
    /// The number of responses.
    pub fetches: u64,
    /// The latencies of responses with records.
    pub from_sent: LatencyHistogram,
    /// The time of the last response with records.
    pub last_at: Nanos,
}

impl ConsumeThreadStats {
    /// Adds the results of another thread.
    pub fn merge(&mut self, other: &ConsumeThreadStats) {
        self.add(&other.fetched);
        self.fetches += other.fetches;
        self.from_sent.merge(&other.from_sent);
        self.last_at = self.last_at.max(other.last_at);
    }

    fn add(&mut self, fetched: &FetchedRecordCount) {
        self.fetched.records += fetched.records;
        self.fetched.batches += fetched.batches;
        self.fetched.bytes += fetched.bytes;
        self.fetched.checksum = self.fetched.checksum.wrapping_add(fetched.checksum);
    }
}

/// The consumers of a thread.
pub struct ConsumerThread<'a> {
    plan: &'a ConsumeRunContext<'a>,
    links: Vec<ConsumerConnection>,
    poller: EpollPoller,
    tally: ConsumeThreadStats,
}

struct ConsumerConnection {
    connection: BenchConnection,
    address: SocketAddr,
    cursors: Vec<ConsumerPosition>,
    session: ConsumerFetchSession,
    correlation: i32,
    sent_at: Option<Nanos>,
}

impl<'a> ConsumerThread<'a> {
    /// Creates a thread without consumers.
    pub fn new(plan: &'a ConsumeRunContext<'a>) -> Result<ConsumerThread<'a>, BenchError> {
        Ok(ConsumerThread {
            plan,
            links: Vec::new(),
            poller: EpollPoller::new().map_err(BenchError::io("creating an epoll instance"))?,
            tally: ConsumeThreadStats::default(),
        })
    }

    /// Adds a consumer's connection to a leader.
    pub fn add(
        &mut self,
        address: SocketAddr,
        cursors: Vec<ConsumerPosition>,
        session: ConsumerFetchSession,
    ) -> Result<(), BenchError> {
        let connecting = || format!("connecting to {address}");
        let connection = BenchConnection::open(address).map_err(BenchError::io(connecting()))?;
        let token = self.links.len() as u64;
        self.poller
            .add(&connection, token, PollInterest::Read)
            .map_err(BenchError::io(connecting()))?;
        self.links.push(ConsumerConnection {
            connection,
            address,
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
        mut seen: impl FnMut(&BatchView<'_>, Nanos) -> Result<(), BenchError>,
    ) -> Result<ConsumeThreadStats, BenchError> {
        let mut ready = Vec::new();
        for link in 0..self.links.len() {
            self.fetch(link)?;
        }
        while !self.is_done() {
            let waiting = self.poller.wait(Some(WAKE_AT_LEAST), &mut ready);
            waiting.map_err(BenchError::io("waiting for answers"))?;
            for event in &ready {
                self.receive(event.token as usize, &mut seen)?;
            }
            self.look_for_silence()?;
        }
        Ok(self.tally)
    }

    fn is_done(&self) -> bool {
        let enough = self.plan.enough.load(Ordering::Acquire);
        self.plan.so_far.load(Ordering::Acquire) >= enough
            || self.links.iter().all(|link| link.sent_at.is_none())
    }

    /// Sends the next request of a connection, unless its cursors are at their ends.
    fn fetch(&mut self, at: usize) -> Result<(), BenchError> {
        let link = &mut self.links[at];
        if link.cursors.iter().all(|cursor| cursor.next >= cursor.end) {
            return Ok(());
        }
        link.correlation = (link.correlation + 1) & i32::MAX;
        let frame = request::write(
            &self.plan.wire,
            &link.cursors,
            &mut link.session,
            link.correlation,
        )?;
        link.connection.queue(BenchSendChunk::Owned(frame.bytes));
        // Requests are small and only one is in flight, so the send buffer has room.
        let sending = || format!("sending to {}", link.address);
        link.connection.flush().map_err(BenchError::io(sending()))?;
        link.sent_at = Some(Nanos::now());
        Ok(())
    }

    fn receive(
        &mut self,
        at: usize,
        seen: &mut impl FnMut(&BatchView<'_>, Nanos) -> Result<(), BenchError>,
    ) -> Result<(), BenchError> {
        let link = &mut self.links[at];
        let receiving = || format!("receiving from {}", link.address);
        match link
            .connection
            .receive()
            .map_err(BenchError::io(receiving()))?
        {
            SocketReadStatus::Some => {}
            SocketReadStatus::Nothing => return Ok(()),
            SocketReadStatus::Closed => {
                return Err(BenchError::Broken(format!(
                    "{} closed the connection",
                    link.address
                )));
            }
        }
        let Some(frame) = link
            .connection
            .next_frame()
            .map_err(BenchError::io(receiving()))?
        else {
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

    fn look_for_silence(&self) -> Result<(), BenchError> {
        let now = Nanos::now();
        for link in &self.links {
            if link
                .sent_at
                .is_some_and(|sent_at| now.since(sent_at) > self.plan.timeout)
            {
                let doing = format!("fetching from {}", link.address);
                return Err(BenchError::TimedOut {
                    doing,
                    seconds: self.plan.timeout.seconds(),
                });
            }
        }
        Ok(())
    }
}
