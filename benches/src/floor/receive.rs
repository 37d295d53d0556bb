//! The bare loop for produce requests: receive, CRC-32C, buffered write, respond.

use std::convert::Infallible;
use std::fs::File;
use std::net::TcpListener;
use std::os::unix::fs::FileExt;
use std::path::Path;

use protocol::api::ApiKey;
use protocol::checksum::crc32c;

use crate::BenchError;
use crate::connection::{BenchConnection, BenchSendChunk, SocketFlushStatus, SocketReadStatus};
use crate::floor::handshake::{self, FakeCluster, Head};
use crate::poller::{EpollPoller, PollInterest, ReadySocket};

/// The token of the listener; connections have tokens from 0.
const LISTENER: u64 = u64::MAX;

/// A bare loop that serves Produce requests.
pub struct BareProduceLoop {
    listener: TcpListener,
    cluster: FakeCluster,
    poller: EpollPoller,
    clients: Vec<Option<BenchConnection>>,
    files: Vec<(File, u64)>,
    file_next: usize,
    /// Prevents the compiler from removing the CRC computation.
    crc_sum: u32,
}

impl BareProduceLoop {
    /// Creates a loop that appends to one file per partition in `dir`.
    pub fn new(
        listener: TcpListener,
        dir: &Path,
        partitions: usize,
    ) -> Result<BareProduceLoop, BenchError> {
        let listening = || "listening".to_owned();
        let address = listener.local_addr().map_err(BenchError::io(listening()))?;
        listener
            .set_nonblocking(true)
            .map_err(BenchError::io(listening()))?;
        let poller = EpollPoller::new().map_err(BenchError::io(listening()))?;
        poller
            .add(&listener, LISTENER, PollInterest::Read)
            .map_err(BenchError::io(listening()))?;
        let create = |at: usize| {
            let path = dir.join(format!("{at}.frames"));
            let file = File::create(&path).map_err(BenchError::io(format!("creating {path:?}")))?;
            Ok((file, 0))
        };
        let files = (0..partitions)
            .map(create)
            .collect::<Result<_, BenchError>>()?;
        let cluster = FakeCluster {
            address,
            records: vec![0; partitions],
        };
        let (clients, file_next, crc_sum) = (Vec::new(), 0, 0);
        Ok(BareProduceLoop {
            listener,
            cluster,
            poller,
            clients,
            files,
            file_next,
            crc_sum,
        })
    }

    /// Runs until an error affects more than one client.
    pub fn serve(mut self) -> Result<Infallible, BenchError> {
        let mut ready = Vec::new();
        loop {
            self.poller
                .wait(None, &mut ready)
                .map_err(BenchError::io("waiting for clients"))?;
            for event in &ready {
                if event.token == LISTENER {
                    self.accept()?;
                } else {
                    self.attend(*event)?;
                }
            }
        }
    }

    fn accept(&mut self) -> Result<(), BenchError> {
        let Ok((stream, _)) = self.listener.accept() else {
            return Ok(());
        };
        let connection = BenchConnection::over(stream).map_err(BenchError::io("accepting"))?;
        let token = self.clients.len() as u64;
        self.poller
            .add(&connection, token, PollInterest::Read)
            .map_err(BenchError::io("accepting"))?;
        self.clients.push(Some(connection));
        Ok(())
    }

    /// Handles an event of a client. Errors of its connection only close the connection.
    fn attend(&mut self, event: ReadySocket) -> Result<(), BenchError> {
        let at = event.token as usize;
        let Some(client) = self.clients[at].as_mut() else {
            return Ok(());
        };
        if event.readable
            && !matches!(
                client.receive(),
                Ok(SocketReadStatus::Some | SocketReadStatus::Nothing)
            )
        {
            self.clients[at] = None;
            return Ok(());
        }
        let mut responses = Vec::new();
        while let Some(frame) = client.next_frame().map_err(BenchError::io("receiving"))? {
            let head = Head::of(frame)?;
            if !head.is(ApiKey::Produce) {
                responses.extend(handshake::respond(frame, &self.cluster)?);
                continue;
            }
            self.crc_sum ^= crc32c(frame);
            let (file, end) = &mut self.files[self.file_next];
            file.write_all_at(frame, *end)
                .map_err(BenchError::io("writing"))?;
            *end += frame.len() as u64;
            self.file_next = (self.file_next + 1) % self.files.len();
            // Length, correlation id, no tagged fields, no body.
            responses.extend(5u32.to_be_bytes());
            responses.extend(head.correlation.to_be_bytes());
            responses.push(0);
        }
        client.queue(BenchSendChunk::Owned(responses));
        match client.flush() {
            Ok(SocketFlushStatus::All) => {}
            // Responses have a few bytes, so only a broken client fills its receive buffer.
            Ok(SocketFlushStatus::Partly) | Err(_) => self.clients[at] = None,
        }
        Ok(())
    }
}
