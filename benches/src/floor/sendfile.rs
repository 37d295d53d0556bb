//! The bare loop for fetch requests, which sends parts of files with sendfile(2).
//!
//! Each file contains batches of the same size with consecutive offsets, so that positions are
//! computed from offsets without an index.

use std::collections::VecDeque;
use std::convert::Infallible;
use std::fs::File;
use std::io::{self, BufWriter, Write};
use std::net::TcpListener;
use std::path::Path;

use protocol::api::ApiKey;
use protocol::batch::{BASE_OFFSET_AT, BATCH_OVERHEAD, BatchHeader};
use protocol::messages::fetch::{
    FetchRequest, FetchResponse, FetchableTopicResponse, PartitionData,
};
use protocol::wire::Records;
use rustix::fs::sendfile;
use rustix::io::Errno;
use rustix::net::sockopt::set_socket_send_buffer_size;
use rustix::net::{SendFlags, send};

use crate::BenchError;
use crate::batch_template::{BatchTemplate, ProducerSequencer};
use crate::connection::{BenchConnection, SocketReadStatus};
use crate::floor::handshake::{self, FakeCluster, Head};
use crate::poller::{EpollPoller, PollInterest, ReadySocket};

/// The token of the listener; connections have tokens from 0.
const LISTENER: u64 = u64::MAX;
/// SO_SNDBUF of the sockets, as in chiplog's default configuration. Without a limit the kernel
/// buffers several MiB in the socket, which are no longer in the CPU cache when they are read: 0.35
/// instead of 0.23 CPU-s/GB, and the same for the reader. With a smaller buffer, the reader waits
/// more often.
const SEND_BUFFER_BYTES: usize = 262_144;
/// The supported version of Fetch.
const FETCH_VERSION: i16 = 12;

/// Writes the files for this loop, with `batches` full batches for each of `partitions`.
pub fn prepare(
    dir: &Path,
    partitions: usize,
    batches: u64,
    template: &BatchTemplate,
) -> Result<(), BenchError> {
    for partition in 0..partitions {
        let path = dir.join(format!("{partition}.batches"));
        let doing = || format!("writing {}", path.display());
        let mut out = BufWriter::new(File::create(&path).map_err(BenchError::io(doing()))?);
        for at in 0..batches {
            let records = template.records_max();
            let mut batch = template.batch(records, &mut ProducerSequencer::plain(), partition);
            let base_offset = (at * u64::from(records)) as i64;
            batch.header[BASE_OFFSET_AT..][..8].copy_from_slice(&base_offset.to_be_bytes());
            out.write_all(&batch.header)
                .map_err(BenchError::io(doing()))?;
            let records = &batch.records[..batch.records_bytes];
            out.write_all(records).map_err(BenchError::io(doing()))?;
        }
        out.flush().map_err(BenchError::io(doing()))?;
    }
    Ok(())
}

/// A bare loop that serves Fetch requests.
pub struct BareFetchLoop {
    listener: TcpListener,
    cluster: FakeCluster,
    poller: EpollPoller,
    clients: Vec<Option<SendfileConnection>>,
    files: Vec<BatchFile>,
}

/// A file with batches of the same size.
struct BatchFile {
    file: File,
    bytes: u64,
    batch_bytes: u64,
    batch_records: u64,
}

struct SendfileConnection {
    connection: BenchConnection,
    unsent: VecDeque<UnsentResponseChunk>,
    watches_for: PollInterest,
}

/// A part of a response that was not sent yet.
enum UnsentResponseChunk {
    Bytes(Vec<u8>, usize),
    Slice {
        file: usize,
        position: u64,
        left: usize,
    },
}

impl BareFetchLoop {
    /// Creates a loop for the files that `prepare` has written to `dir`.
    pub fn new(listener: TcpListener, dir: &Path) -> Result<BareFetchLoop, BenchError> {
        let listening = || "listening".to_owned();
        let address = listener.local_addr().map_err(BenchError::io(listening()))?;
        listener
            .set_nonblocking(true)
            .map_err(BenchError::io(listening()))?;
        let poller = EpollPoller::new().map_err(BenchError::io(listening()))?;
        poller
            .add(&listener, LISTENER, PollInterest::Read)
            .map_err(BenchError::io(listening()))?;
        let mut files = Vec::new();
        while let Ok(file) = File::open(dir.join(format!("{}.batches", files.len()))) {
            files.push(BatchFile::new(file)?);
        }
        let records = files.iter().map(BatchFile::records).collect();
        let cluster = FakeCluster { address, records };
        Ok(BareFetchLoop {
            listener,
            cluster,
            poller,
            clients: Vec::new(),
            files,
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
        set_socket_send_buffer_size(&stream, SEND_BUFFER_BYTES)
            .map_err(|errno| BenchError::io("accepting")(errno.into()))?;
        let connection = BenchConnection::over(stream).map_err(BenchError::io("accepting"))?;
        let token = self.clients.len() as u64;
        self.poller
            .add(&connection, token, PollInterest::Read)
            .map_err(BenchError::io("accepting"))?;
        let (unsent, watches_for) = (VecDeque::new(), PollInterest::Read);
        self.clients.push(Some(SendfileConnection {
            connection,
            unsent,
            watches_for,
        }));
        Ok(())
    }

    /// Handles an event of a client. Errors of its connection only close the connection.
    fn attend(&mut self, event: ReadySocket) -> Result<(), BenchError> {
        let at = event.token as usize;
        let Some(client) = self.clients[at].as_mut() else {
            return Ok(());
        };
        let connection = &mut client.connection;
        let heard = !event.readable
            || matches!(
                connection.receive(),
                Ok(SocketReadStatus::Some | SocketReadStatus::Nothing)
            );
        while let Some(frame) = connection
            .next_frame()
            .map_err(BenchError::io("receiving"))?
        {
            respond(frame, &self.cluster, &self.files, &mut client.unsent)?;
        }
        let sent = client.send(&self.files);
        let Ok(wants) = sent.and_then(|wants| heard.then_some(wants).ok_or(Errno::CONNRESET))
        else {
            self.clients[at] = None;
            return Ok(());
        };
        if wants != client.watches_for {
            client.watches_for = wants;
            let changed = self.poller.change(&client.connection, event.token, wants);
            changed.map_err(BenchError::io("changing what is waited for"))?;
        }
        Ok(())
    }
}

impl SendfileConnection {
    /// Sends until the send buffer is full, and returns the events to wait for.
    fn send(&mut self, files: &[BatchFile]) -> Result<PollInterest, Errno> {
        let socket = self.connection.socket();
        loop {
            // Sends all but the last part of a response with MSG_MORE, to fill TCP segments.
            let flags = match self.unsent.len() {
                0 => return Ok(PollInterest::Read),
                1 => SendFlags::empty(),
                _ => SendFlags::MORE,
            };
            let chunk = &mut self.unsent[0];
            let sent = match chunk {
                UnsentResponseChunk::Bytes(bytes, at) => {
                    send(socket, &bytes[*at..], flags).inspect(|count| *at += count)
                }
                UnsentResponseChunk::Slice {
                    file,
                    position,
                    left,
                } => sendfile(socket, &files[*file].file, Some(position), *left)
                    .inspect(|count| *left -= count),
            };
            match sent {
                Ok(0) => return Err(Errno::IO),
                Ok(_) => {}
                Err(Errno::AGAIN) => return Ok(PollInterest::ReadWrite),
                Err(Errno::INTR) => {}
                Err(error) => return Err(error),
            }
            let done = match chunk {
                UnsentResponseChunk::Bytes(bytes, at) => *at == bytes.len(),
                UnsentResponseChunk::Slice { left, .. } => *left == 0,
            };
            if done {
                self.unsent.pop_front();
            }
        }
    }
}

impl BatchFile {
    fn new(file: File) -> Result<BatchFile, BenchError> {
        let doing = || "reading a file of batches".to_owned();
        let mut header = [0; BATCH_OVERHEAD];
        std::os::unix::fs::FileExt::read_exact_at(&file, &mut header, 0)
            .map_err(BenchError::io(doing()))?;
        let header = BatchHeader::parse(&header)
            .map_err(|error| BenchError::io(doing())(io::Error::other(error.to_string())))?;
        let bytes = file.metadata().map_err(BenchError::io(doing()))?.len();
        let (batch_bytes, batch_records) = (header.size() as u64, header.records_count as u64);
        Ok(BatchFile {
            file,
            bytes,
            batch_bytes,
            batch_records,
        })
    }

    fn records(&self) -> i64 {
        (self.bytes / self.batch_bytes * self.batch_records) as i64
    }

    /// The position of the batch with an offset, and the number of bytes to send, up to
    /// `max_bytes`.
    fn slice(&self, offset: i64, max_bytes: usize) -> (u64, usize) {
        let position = (offset as u64 / self.batch_records * self.batch_bytes).min(self.bytes);
        let there = (self.bytes - position) as usize;
        (
            position,
            there.min(max_bytes.max(self.batch_bytes as usize)),
        )
    }
}

fn respond(
    frame: &[u8],
    cluster: &FakeCluster,
    files: &[BatchFile],
    unsent: &mut VecDeque<UnsentResponseChunk>,
) -> Result<(), BenchError> {
    let head = Head::of(frame)?;
    if !head.is(ApiKey::Fetch) {
        unsent.push_back(UnsentResponseChunk::Bytes(
            handshake::respond(frame, cluster)?,
            0,
        ));
        return Ok(());
    }
    let request = handshake::body(frame, ApiKey::Fetch, FETCH_VERSION, |decoder| {
        FetchRequest::decode(decoder, FETCH_VERSION)
    })?;
    let mut slices = Vec::new();
    let mut room = request.max_bytes as usize;
    let mut topics = Vec::new();
    for topic in &request.topics {
        let mut partitions = Vec::new();
        for requested in &topic.partitions {
            let file = requested.partition as usize;
            let max_bytes = room.min(requested.partition_max_bytes as usize);
            let (position, left) = files[file].slice(requested.fetch_offset, max_bytes);
            room = room.saturating_sub(left);
            let (token, len) = (slices.len() as u64, left as u32);
            slices.push(UnsentResponseChunk::Slice {
                file,
                position,
                left,
            });
            partitions.push(PartitionData {
                partition_index: requested.partition,
                high_watermark: files[file].records(),
                last_stable_offset: files[file].records(),
                records: Some(Records::External { token, len }),
                ..PartitionData::default()
            });
        }
        let topic = topic.topic.clone();
        topics.push(FetchableTopicResponse {
            topic,
            partitions,
            ..Default::default()
        });
    }
    let response = FetchResponse {
        responses: topics,
        ..FetchResponse::default()
    };
    let encoded = handshake::write(ApiKey::Fetch, head, |out| {
        response.encode(out, FETCH_VERSION)
    })?;
    let mut written = 0;
    for (splice, slice) in encoded.splices.iter().zip(slices) {
        unsent.push_back(UnsentResponseChunk::Bytes(
            encoded.bytes[written..splice.at].to_vec(),
            0,
        ));
        written = splice.at;
        if splice.len > 0 {
            unsent.push_back(slice);
        }
    }
    // A frame ends with tagged fields, so bytes follow the last slice.
    unsent.push_back(UnsentResponseChunk::Bytes(
        encoded.bytes[written..].to_vec(),
        0,
    ));
    Ok(())
}
