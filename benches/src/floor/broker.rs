//! The bare broker: the least that a broker must do for a real client, on one thread.
//!
//! A round receives from all ready connections and appends their batches, writes those with one submission to
//! io_uring, completes the waiting fetches, and sends the responses. Every topic is the same set of partitions.
//!
//! chiplog is compared with it, so it must not use `ring`, the engine, or the generated code of Produce and Fetch.
//! It checks no sequences, stores no index and recovers nothing. An invalid request ends it.

mod cached;
mod connection;
mod direct;
mod fetch;
mod journal;
mod produce;
mod storage;
mod wire;
#[allow(unsafe_code)]
mod write_ring;

use std::convert::Infallible;
use std::net::{SocketAddr, TcpListener};
use std::os::fd::{AsFd, OwnedFd};
use std::path::Path;

use generator::{IoErrorContextExt, Result};
use rustix::buffer::spare_capacity;
use rustix::event::{Timespec, epoll};
use rustix::io::Errno;
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};

use crate::floor::segments::Retention;
use cached::Cached;
use connection::Connection;
use direct::Direct;
pub use direct::DirectMode;
pub use journal::JournalKind;
use storage::Storage;

/// The token of the listener; connections have tokens from 0.
const LISTENER: u64 = u64::MAX;
const EVENTS_MAX: usize = 256;
/// A fetch without records is completed up to this long after its deadline.
const TICK: Timespec = Timespec {
    tv_sec: 0,
    tv_nsec: 100_000_000,
};

/// What the broker stores.
#[derive(Clone, Copy, Debug)]
pub struct Options {
    /// The number of partitions.
    pub partitions: usize,
    /// The memory for the newest batches of all partitions. Older batches are sent from the files.
    pub memory_bytes: usize,
    /// Without it each partition is one file that only grows.
    pub retention: Option<Retention>,
    /// Without one each batch is written to its partition's file before its response.
    pub journal: Option<JournalKind>,
    /// Bypasses the page cache, with its own memory and journal.
    pub direct: Option<DirectMode>,
}

/// Serves producers and consumers, with the files in `dir`, until a request is invalid or a write fails.
pub fn serve(listener: TcpListener, dir: &Path, options: Options) -> Result<Infallible> {
    raise_file_limit()?;
    let mut broker = Broker {
        address: listener.local_addr().context("listening")?,
        epoll: epoll::create(epoll::CreateFlags::CLOEXEC).context("listening")?,
        storage: match options.direct {
            Some(mode) => Box::new(Direct::create(dir, options, mode)?),
            None => Box::new(Cached::create(dir, options)?),
        },
        connections: Vec::new(),
        unanswered: Vec::new(),
    };
    broker.watch(&listener, LISTENER)?;
    let mut events = Vec::with_capacity(EVENTS_MAX);
    loop {
        events.clear();
        match epoll::wait(&broker.epoll, spare_capacity(&mut events), Some(&TICK)) {
            Ok(_) | Err(Errno::INTR) => {}
            Err(error) => return Err(error).context("waiting for clients"),
        }
        for event in &events {
            match { event.data }.u64() {
                LISTENER => broker.accept(&listener)?,
                token => broker.receive(token as usize)?,
            }
        }
        broker.storage.write_appended()?;
        broker.respond()?;
    }
}

/// The usual soft limit is 1,024 files.
fn raise_file_limit() -> Result<()> {
    let maximum = getrlimit(Resource::Nofile).maximum;
    let raised = Rlimit {
        current: maximum,
        maximum,
    };
    setrlimit(Resource::Nofile, raised).context("raising the limit of open files")
}

struct Broker {
    address: SocketAddr,
    epoll: OwnedFd,
    storage: Box<dyn Storage>,
    /// By token; `None` once closed.
    connections: Vec<Option<Connection>>,
    /// The tokens of the connections that have unsent responses or a waiting fetch.
    unanswered: Vec<usize>,
}

impl Broker {
    fn accept(&mut self, listener: &TcpListener) -> Result<()> {
        let (socket, _) = listener.accept().context("accepting")?;
        socket.set_nodelay(true).context("accepting")?;
        self.watch(&socket, self.connections.len() as u64)?;
        self.connections.push(Some(Connection::new(socket)));
        Ok(())
    }

    fn receive(&mut self, token: usize) -> Result<()> {
        let slot = &mut self.connections[token];
        let Some(connection) = slot else {
            return Ok(());
        };
        if !connection.receive() {
            *slot = None;
            return Ok(());
        }
        if !connection.has_waiting_fetch() {
            self.unanswered.push(token);
        }
        connection.handle_requests(&mut *self.storage, self.address)
    }

    fn respond(&mut self) -> Result<()> {
        for &token in &self.unanswered {
            let slot = &mut self.connections[token];
            if let Some(connection) = slot {
                connection.complete_fetch_if_due(&mut *self.storage)?;
                if connection.send().is_err() {
                    *slot = None;
                }
            }
        }
        let connection = |token: usize| self.connections[token].as_ref();
        self.unanswered
            .retain(|&token| connection(token).is_some_and(Connection::has_waiting_fetch));
        Ok(())
    }

    fn watch(&self, socket: impl AsFd, token: u64) -> Result<()> {
        let data = epoll::EventData::new_u64(token);
        epoll::add(&self.epoll, socket, data, epoll::EventFlags::IN).context("watching a socket")
    }
}
