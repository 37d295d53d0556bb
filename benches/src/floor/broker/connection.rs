//! A client of the bare broker: its received bytes, its waiting fetch and its unsent responses.
//!
//! The socket blocks, so a client that does not read its responses stops the broker.

use std::io::{self, ErrorKind, Read};
use std::net::{SocketAddr, TcpStream};
use std::time::Instant;

use generator::Result;
use protocol::api::ApiKey;

use super::storage::Storage;
use super::wire::{Reader, Responses};
use super::{fetch, produce};
use crate::floor::handshake::{self, Cluster, RequestHeaderPrefix};

/// The first size of the receive buffer. Only the part that is used takes memory.
const RECEIVE_BYTES: usize = 8 << 20;
const PRODUCE: (i16, i16) = (ApiKey::Produce.code(), produce::VERSION);
const FETCH: (i16, i16) = (ApiKey::Fetch.code(), fetch::VERSION);

pub struct Connection {
    socket: TcpStream,
    received: Vec<u8>,
    received_bytes: usize,
    fetch: WaitingFetch,
    responses: Responses,
}

/// A fetch that found no records.
#[derive(Default)]
struct WaitingFetch {
    frame: Vec<u8>,
    /// `None` if no fetch waits.
    deadline: Option<Instant>,
    /// The storage's count of batches when the fetch last looked for records.
    batches_seen: u64,
}

impl Connection {
    pub fn new(socket: TcpStream) -> Self {
        Self {
            socket,
            received: vec![0; RECEIVE_BYTES],
            received_bytes: 0,
            fetch: WaitingFetch::default(),
            responses: Responses::default(),
        }
    }

    /// Reads once from the socket, which must be ready. Returns whether the client is still connected.
    pub fn receive(&mut self) -> bool {
        if self.received_bytes == self.received.len() {
            self.received.resize(2 * self.received_bytes, 0);
        }
        match self.socket.read(&mut self.received[self.received_bytes..]) {
            Ok(count) => {
                self.received_bytes += count;
                count > 0
            }
            Err(error) => error.kind() == ErrorKind::Interrupted,
        }
    }

    /// Handles the complete requests that were received.
    pub fn handle_requests(
        &mut self,
        storage: &mut dyn Storage,
        address: SocketAddr,
    ) -> Result<()> {
        let (responses, fetch) = (&mut self.responses, &mut self.fetch);
        let mut rest = &self.received[..self.received_bytes];
        while let Some((length, after_length)) = rest.split_first_chunk()
            && let Some((frame, after_frame)) =
                after_length.split_at_checked(u32::from_be_bytes(*length) as usize)
        {
            rest = after_frame;
            // Responses have the order of the requests, so a fetch waits only until the next request.
            if fetch.deadline.take().is_some() {
                fetch::respond(Reader::new(&fetch.frame), storage, responses)?;
            }
            let header = RequestHeaderPrefix::of(frame)?;
            match (header.key, header.version) {
                PRODUCE => produce::respond(Reader::new(frame), storage, responses)?,
                FETCH => fetch.begin(frame, storage, responses)?,
                _ => responses.put(&handshake::respond(frame, &cluster(storage, address))?),
            }
        }
        let handled = self.received_bytes - rest.len();
        if handled > 0 {
            self.received.copy_within(handled..self.received_bytes, 0);
            self.received_bytes -= handled;
        }
        Ok(())
    }

    /// Responds to the waiting fetch if it has records now, or if its deadline has passed.
    pub fn complete_fetch_if_due(&mut self, storage: &mut dyn Storage) -> Result<()> {
        let (responses, fetch) = (&mut self.responses, &mut self.fetch);
        let Some(deadline) = fetch.deadline else {
            return Ok(());
        };
        let request = Reader::new(&fetch.frame);
        if Instant::now() >= deadline {
            fetch.deadline = None;
            return fetch::respond(request, storage, responses);
        }
        if fetch.batches_seen != storage.batches_appended() {
            fetch.batches_seen = storage.batches_appended();
            if fetch::respond_or_wait(request, storage, responses)?.is_none() {
                fetch.deadline = None;
            }
        }
        Ok(())
    }

    /// Sends all responses.
    pub fn send(&mut self) -> io::Result<()> {
        self.responses.send(&self.socket)
    }

    pub fn has_waiting_fetch(&self) -> bool {
        self.fetch.deadline.is_some()
    }
}

impl WaitingFetch {
    /// Responds to a new fetch, or keeps it if there are no records.
    fn begin(
        &mut self,
        frame: &[u8],
        storage: &mut dyn Storage,
        out: &mut Responses,
    ) -> Result<()> {
        if let Some(wait) = fetch::respond_or_wait(Reader::new(frame), storage, out)? {
            frame.clone_into(&mut self.frame);
            self.deadline = Some(Instant::now() + wait);
            self.batches_seen = storage.batches_appended();
        }
        Ok(())
    }
}

fn cluster(storage: &dyn Storage, address: SocketAddr) -> Cluster {
    let (start_offsets, records) = storage
        .offsets()
        .into_iter()
        .map(|it| (it.start, it.end))
        .unzip();
    Cluster {
        address,
        records,
        start_offsets,
        produce_version: produce::VERSION,
        fetch_version: fetch::VERSION,
    }
}
