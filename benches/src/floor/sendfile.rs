//! The bare loop for fetch requests, which sends parts of files with sendfile(2).
//!
//! Each file contains batches of the same size with consecutive offsets, so that positions are
//! computed from offsets without an index.

use std::collections::VecDeque;
use std::convert::Infallible;
use std::fs::File;
use std::io::{self, BufWriter, Write};
use std::net::{TcpListener, TcpStream};
use std::os::fd::{AsFd, BorrowedFd};
use std::os::unix::fs::FileExt;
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

use crate::floor::handshake::{self, MinimalBenchServerClusterMetadata, RequestHeaderPrefix};
use crate::floor::listener::MinimalBenchServerListener;
use generator::batch_template::{BenchBatchProducerFields, BenchRecordBatchTemplate};
use generator::connection::BenchConnection;
use generator::poller::PollInterest;
use generator::{IoErrorContextExt, Result};

/// SO_SNDBUF of the sockets, as in chiplog's default configuration. Without a limit the kernel
/// buffers several MiB in the socket, which are no longer in the CPU cache when they are read: 0.35
/// instead of 0.23 CPU-s/GB, and the same for the reader. With a smaller buffer, the reader waits
/// more often.
pub(super) const SEND_BUFFER_BYTES: usize = 262_144;

/// Writes the files for this loop, with `batches` full batches for each of `partitions`.
pub fn prepare(
    dir: &Path,
    partitions: usize,
    batches: u64,
    template: &BenchRecordBatchTemplate,
) -> Result<()> {
    for partition in 0..partitions {
        let path = dir.join(format!("{partition}.batches"));
        let doing = || format!("writing {}", path.display());
        let mut out = BufWriter::new(File::create(&path).context(doing())?);
        for at in 0..batches {
            let records = template.records_max();
            let mut batch = template.batch_of(records, BenchBatchProducerFields::NONE);
            let base_offset = (at * u64::from(records)) as i64;
            batch.header[BASE_OFFSET_AT..][..8].copy_from_slice(&base_offset.to_be_bytes());
            out.write_all(&batch.header).context(doing())?;
            let records = &batch.records[..batch.records_bytes];
            out.write_all(records).context(doing())?;
        }
        out.flush().context(doing())?;
    }
    Ok(())
}

/// A file with batches of the same size.
struct SendfileBenchRecordBatchFile {
    file: File,
    bytes: u64,
    batch_bytes: u64,
    batch_records: u64,
}

struct SendfileBenchServerConnection {
    connection: BenchConnection,
    unsent: VecDeque<SendfileBenchUnsentResponseChunk>,
    watches_for: PollInterest,
}

/// A part of a response that was not sent yet.
enum SendfileBenchUnsentResponseChunk {
    Bytes(Vec<u8>, usize),
    Slice {
        file: usize,
        position: u64,
        left: usize,
    },
}

/// Serves Fetch requests from the files that `prepare` has written to `dir`.
pub fn serve(listener: TcpListener, dir: &Path) -> Result<Infallible> {
    let listener = MinimalBenchServerListener::new(listener).context("listening")?;
    let mut files = Vec::new();
    while let Ok(file) = File::open(dir.join(format!("{}.batches", files.len()))) {
        files.push(SendfileBenchRecordBatchFile::new(file).context("reading a file of batches")?);
    }
    let records = files.iter().map(SendfileBenchRecordBatchFile::records);
    let cluster = MinimalBenchServerClusterMetadata::new(listener.address, records.collect());
    listener.serve(SendfileBenchServerConnection::new, |client, event| {
        let connection = &mut client.connection;
        let is_open = !event.readable || connection.receive_unless_closed();
        while let Some(frame) = connection.next_frame().context("receiving")? {
            respond(frame, &cluster, &files, &mut client.unsent)?;
        }
        let (Ok(wants), true) = (client.send(&files), is_open) else {
            return Ok(false);
        };
        if wants != client.watches_for {
            client.watches_for = wants;
            let changed = listener.poller.change(&*client, event.token, wants);
            changed.context("changing what is waited for")?;
        }
        Ok(true)
    })
}

impl AsFd for SendfileBenchServerConnection {
    fn as_fd(&self) -> BorrowedFd<'_> {
        self.connection.as_fd()
    }
}

impl SendfileBenchServerConnection {
    fn new(stream: TcpStream) -> io::Result<Self> {
        set_socket_send_buffer_size(&stream, SEND_BUFFER_BYTES)?;
        Ok(Self {
            connection: BenchConnection::over(stream)?,
            unsent: VecDeque::new(),
            watches_for: PollInterest::Read,
        })
    }

    /// Sends until the send buffer is full, and returns the events to wait for.
    fn send(&mut self, files: &[SendfileBenchRecordBatchFile]) -> Result<PollInterest, Errno> {
        let socket = self.connection.as_fd();
        loop {
            // Sends all but the last part of a response with MSG_MORE, to fill TCP segments.
            let flags = match self.unsent.len() {
                0 => return Ok(PollInterest::Read),
                1 => SendFlags::empty(),
                _ => SendFlags::MORE,
            };
            let chunk = &mut self.unsent[0];
            let sent = match chunk {
                SendfileBenchUnsentResponseChunk::Bytes(bytes, at) => {
                    send(socket, &bytes[*at..], flags).inspect(|count| *at += count)
                }
                SendfileBenchUnsentResponseChunk::Slice {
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
                SendfileBenchUnsentResponseChunk::Bytes(bytes, at) => *at == bytes.len(),
                SendfileBenchUnsentResponseChunk::Slice { left, .. } => *left == 0,
            };
            if done {
                self.unsent.pop_front();
            }
        }
    }
}

impl SendfileBenchRecordBatchFile {
    fn new(file: File) -> io::Result<Self> {
        let mut header = [0; BATCH_OVERHEAD];
        file.read_exact_at(&mut header, 0)?;
        let header = BatchHeader::parse(&header).map_err(io::Error::other)?;
        let bytes = file.metadata()?.len();
        let (batch_bytes, batch_records) = (header.size() as u64, header.records_count as u64);
        Ok(Self {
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
        let limit = max_bytes.max(self.batch_bytes as usize);
        (position, there.min(limit))
    }
}

fn respond(
    frame: &[u8],
    cluster: &MinimalBenchServerClusterMetadata,
    files: &[SendfileBenchRecordBatchFile],
    unsent: &mut VecDeque<SendfileBenchUnsentResponseChunk>,
) -> Result<()> {
    let in_memory = |bytes| SendfileBenchUnsentResponseChunk::Bytes(bytes, 0);
    let head = RequestHeaderPrefix::of(frame)?;
    if !head.is(ApiKey::Fetch) {
        unsent.push_back(in_memory(handshake::respond(frame, cluster)?));
        return Ok(());
    }
    let request = handshake::body(frame, ApiKey::Fetch, head.version, FetchRequest::decode)?;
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
            slices.push(SendfileBenchUnsentResponseChunk::Slice {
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
        response.encode(out, head.version)
    })?;
    let mut written = 0;
    for (splice, slice) in encoded.splices.iter().zip(slices) {
        unsent.push_back(in_memory(encoded.bytes[written..splice.at].to_vec()));
        written = splice.at;
        if splice.len > 0 {
            unsent.push_back(slice);
        }
    }
    // A frame ends with tagged fields, so bytes follow the last slice.
    unsent.push_back(in_memory(encoded.bytes[written..].to_vec()));
    Ok(())
}
