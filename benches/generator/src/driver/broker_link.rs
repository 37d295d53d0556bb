//! The connection of a producer or consumer to one broker, with its requests in flight. It is opened again after a
//! failure, and never blocks.

use std::collections::VecDeque;
use std::io;

use super::thread_services::{
    BenchConnectionOpening, BenchConnectionToken, BenchLoadThreadServices,
};
use crate::clock::Nanos;
use crate::connection::{BenchConnection, SocketFlushStatus, SocketReadStatus};
use crate::poller::{PollInterest, ReadySocket};
use crate::{BenchError, Result};

/// `reconnect.backoff.ms`.
const RECONNECT_BACKOFF_MIN: Nanos = Nanos(50_000_000);
/// `reconnect.backoff.max.ms`.
const RECONNECT_BACKOFF_MAX: Nanos = Nanos(1_000_000_000);

/// `R` is what the client keeps about a request. After an error of a method the client calls `close`.
pub struct BenchBrokerLink<R> {
    pub broker: i32,
    /// Whether the broker leads a partition of the client.
    pub is_needed: bool,
    token: BenchConnectionToken,
    state: BenchBrokerLinkState,
    /// Oldest first.
    in_flight: VecDeque<BenchInFlightRequest<R>>,
    correlation_next: i32,
    flushed: SocketFlushStatus,
    backoff: Nanos,
}

enum BenchBrokerLinkState {
    ClosedUntil(Nanos),
    Opening,
    Open(Box<BenchConnection>),
}

pub struct BenchInFlightRequest<R> {
    pub correlation: i32,
    pub content: R,
    pub sent_at: Nanos,
    pub wire_bytes: usize,
}

impl<R> BenchBrokerLink<R> {
    pub fn new(broker: i32, token: BenchConnectionToken) -> Self {
        Self {
            broker,
            is_needed: false,
            token,
            state: BenchBrokerLinkState::ClosedUntil(Nanos(0)),
            in_flight: VecDeque::new(),
            correlation_next: 0,
            flushed: SocketFlushStatus::All,
            backoff: RECONNECT_BACKOFF_MIN,
        }
    }

    /// Opens the connection or renews its SASL session when that is due, and checks the request timeout.
    pub fn maintain(&mut self, now: Nanos, services: &mut BenchLoadThreadServices) -> Result<()> {
        let timeout = services.run.plan.request_timeout;
        if let Some(oldest) = self.in_flight.front() {
            return match now.since(oldest.sent_at) >= timeout {
                true => Err(BenchError::timed_out(self.name(), timeout)),
                false => Ok(()),
            };
        }
        let is_due = match &self.state {
            BenchBrokerLinkState::ClosedUntil(until) => now >= *until,
            BenchBrokerLinkState::Opening => false,
            BenchBrokerLinkState::Open(connection) => connection.must_reauthenticate(now),
        };
        if !is_due || !self.is_needed {
            return Ok(());
        }
        let opening = match std::mem::replace(&mut self.state, BenchBrokerLinkState::Opening) {
            BenchBrokerLinkState::Open(connection) => {
                let removed = services.poller.remove(&*connection);
                removed.map_err(|error| self.error(error))?;
                BenchConnectionOpening::Reauthenticate(connection)
            }
            _ => match services.leaders.brokers.get(&self.broker) {
                Some(broker) => BenchConnectionOpening::Connect(broker.clone()),
                None => return Err(self.error(io::ErrorKind::NotFound.into())),
            },
        };
        services.open(self.broker, self.token, opening)
    }

    pub fn opened(
        &mut self,
        connection: io::Result<Box<BenchConnection>>,
        services: &BenchLoadThreadServices,
    ) -> Result<()> {
        let connection = connection.map_err(|error| self.error(error))?;
        let token = self.token.into();
        let added = services.poller.add(&*connection, token, PollInterest::Read);
        added.map_err(|error| self.error(error))?;
        self.state = BenchBrokerLinkState::Open(connection);
        Ok(())
    }

    /// Adds a request, which `write` queues with the given correlation id, returning its size. The link must have room.
    pub fn queue(
        &mut self,
        mut content: R,
        now: Nanos,
        write: impl FnOnce(&mut BenchConnection, &mut R, i32) -> Result<usize>,
    ) -> Result<()> {
        let BenchBrokerLinkState::Open(connection) = &mut self.state else {
            unreachable!("a link with room is open");
        };
        let correlation = self.correlation_next;
        self.correlation_next = correlation.wrapping_add(1) & i32::MAX;
        let written = write(connection, &mut content, correlation);
        self.in_flight.push_back(BenchInFlightRequest {
            correlation,
            content,
            sent_at: now,
            wire_bytes: *written.as_ref().unwrap_or(&0),
        });
        written.map(drop)
    }

    /// Sends queued bytes. If the send buffer is full, an event continues.
    pub fn flush(&mut self, services: &BenchLoadThreadServices) -> Result<()> {
        let BenchBrokerLinkState::Open(connection) = &mut self.state else {
            return Ok(());
        };
        let result = connection.flush().and_then(|flushed| {
            let interest = match flushed {
                SocketFlushStatus::All => PollInterest::Read,
                SocketFlushStatus::Partly => PollInterest::ReadWrite,
            };
            match std::mem::replace(&mut self.flushed, flushed) == flushed {
                true => Ok(()),
                false => (services.poller).change(&**connection, self.token.into(), interest),
            }
        });
        result.map_err(|error| self.error(error))
    }

    /// Sends and receives what an event allows.
    pub fn transfer(
        &mut self,
        event: ReadySocket,
        services: &BenchLoadThreadServices,
    ) -> Result<()> {
        if event.writable {
            self.flush(services)?;
        }
        let received = match &mut self.state {
            BenchBrokerLinkState::Open(connection) if event.readable => connection.receive(),
            _ => return Ok(()),
        };
        match received.map_err(|error| self.error(error))? {
            SocketReadStatus::Closed => Err(self.error(io::Error::other("closed by the broker"))),
            SocketReadStatus::Some | SocketReadStatus::Nothing => Ok(()),
        }
    }

    /// The next complete response with its request.
    pub fn next_response(&mut self) -> Result<Option<(BenchInFlightRequest<R>, &[u8])>> {
        let BenchBrokerLinkState::Open(connection) = &mut self.state else {
            return Ok(None);
        };
        let broken = |text: String| BenchError::Broken(format!("broker {}: {text}", self.broker));
        let Some(frame) = connection
            .next_frame()
            .map_err(|it| broken(it.to_string()))?
        else {
            return Ok(None);
        };
        self.backoff = RECONNECT_BACKOFF_MIN;
        match self.in_flight.pop_front() {
            Some(request) => Ok(Some((request, frame))),
            None => Err(broken("a response without a request".to_owned())),
        }
    }

    /// With acks=0, takes a request once all are written to the socket.
    pub fn take_written(&mut self) -> Option<BenchInFlightRequest<R>> {
        let is_written = self.flushed == SocketFlushStatus::All;
        self.in_flight.pop_front_if(|_| is_written)
    }

    /// Closes the connection, reports the error, and returns the requests that were in flight.
    pub fn close(
        &mut self,
        error: BenchError,
        now: Nanos,
        services: &BenchLoadThreadServices,
    ) -> Vec<R> {
        let run = &services.run;
        match error.is_retriable() && run.retries() {
            true => run.errors.count(error),
            false => run.errors.fail_with(error),
        }
        services.refresh_leaders();
        self.state = BenchBrokerLinkState::ClosedUntil(now.plus(self.backoff));
        self.backoff = self.backoff.plus(self.backoff).min(RECONNECT_BACKOFF_MAX);
        self.flushed = SocketFlushStatus::All;
        self.in_flight.drain(..).map(|it| it.content).collect()
    }

    /// Whether a request can be queued.
    pub fn has_room(&self, now: Nanos, in_flight_max: usize) -> bool {
        matches!(&self.state, BenchBrokerLinkState::Open(it) if !it.must_reauthenticate(now))
            && self.flushed == SocketFlushStatus::All
            && self.in_flight.len() < in_flight_max
    }

    /// Whether the link is open, or need not be.
    pub fn is_ready(&self) -> bool {
        !self.is_needed || matches!(self.state, BenchBrokerLinkState::Open(_))
    }

    /// When `maintain` has work.
    pub fn wake_at(&self, request_timeout: Nanos) -> Nanos {
        match (self.in_flight.front(), &self.state) {
            (Some(oldest), _) => oldest.sent_at.plus(request_timeout),
            (None, BenchBrokerLinkState::ClosedUntil(until)) if self.is_needed => *until,
            (None, BenchBrokerLinkState::Open(it)) if self.is_needed => it.reauthenticate_at(),
            (None, _) => Nanos::NEVER,
        }
    }

    fn error(&self, error: io::Error) -> BenchError {
        BenchError::io(self.name(), error)
    }

    fn name(&self) -> String {
        format!("the connection to broker {}", self.broker)
    }
}
