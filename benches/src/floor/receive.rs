//! The bare loop for produce requests: receive, CRC-32C, buffered write, respond.

use std::convert::Infallible;
use std::hint::black_box;
use std::net::TcpListener;
use std::path::Path;

use protocol::api::ApiKey;
use protocol::batch::BatchHeader;
use protocol::checksum::crc32c;
use protocol::messages::produce::{
    PartitionProduceResponse, ProduceRequest, ProduceResponse, TopicProduceResponse,
};
use protocol::wire::Records;

use crate::floor::handshake::{self, MinimalBenchServerClusterMetadata, RequestHeaderPrefix};
use crate::floor::listener::MinimalBenchServerListener;
use crate::floor::segments::{MinimalBenchServerLog, MinimalBenchServerRetention};
use generator::connection::{BenchConnection, BenchSendChunk, SocketFlushStatus};
use generator::{BenchError, IoErrorContextExt, Result};

/// What the loop does beyond the minimum.
#[derive(Clone, Copy, Debug, Default)]
pub struct MinimalBenchServerReceiveOptions {
    /// Whether responses have partitions and offsets, as real clients need.
    pub has_whole_responses: bool,
    /// Without it each partition is one file that only grows.
    pub retention: Option<MinimalBenchServerRetention>,
}

/// Serves Produce requests, and appends them to `partitions` files in `dir` in turn.
pub fn serve(
    listener: TcpListener,
    dir: &Path,
    partitions: usize,
    options: MinimalBenchServerReceiveOptions,
) -> Result<Infallible> {
    let listener = MinimalBenchServerListener::new(listener).context("listening")?;
    let create = |partition| MinimalBenchServerLog::create(dir, partition, options.retention);
    let mut files = (0..partitions).map(create).collect::<Result<Vec<_>>>()?;
    let mut cluster = MinimalBenchServerClusterMetadata::new(listener.address, vec![0; partitions]);
    let mut file_next = 0;
    listener.serve(BenchConnection::over, |client, event| {
        if event.readable && !client.receive_unless_closed() {
            return Ok(false);
        }
        let mut responses = Vec::new();
        while let Some(frame) = client.next_frame().context("receiving")? {
            let head = RequestHeaderPrefix::of(frame)?;
            if !head.is(ApiKey::Produce) {
                responses.extend(handshake::respond(frame, &cluster)?);
                continue;
            }
            black_box(crc32c(frame));
            files[file_next].append(frame)?;
            file_next = (file_next + 1) % files.len();
            if options.has_whole_responses {
                responses.extend(whole_response(frame, head, &mut cluster.records)?);
                continue;
            }
            // Length, correlation id, no tagged fields, no body.
            responses.extend(5u32.to_be_bytes());
            responses.extend(head.correlation.to_be_bytes());
            responses.push(0);
        }
        client.queue(BenchSendChunk::Owned(responses));
        // Responses have a few bytes, so only a broken client fills its receive buffer.
        Ok(matches!(client.flush(), Ok(SocketFlushStatus::All)))
    })
}

/// Acknowledges each partition's batch at its offset in `ends`, and advances that.
fn whole_response(frame: &[u8], head: RequestHeaderPrefix, ends: &mut [i64]) -> Result<Vec<u8>> {
    let request = handshake::body(frame, ApiKey::Produce, head.version, ProduceRequest::decode)?;
    let mut response = ProduceResponse::default();
    for topic in request.topic_data {
        let mut partition_responses = Vec::with_capacity(topic.partition_data.len());
        for partition in topic.partition_data {
            let index = partition.index;
            let header = match &partition.records {
                Some(Records::Bytes(batch)) => BatchHeader::parse(batch).ok(),
                _ => None,
            };
            let (Some(header), Some(end)) = (header, ends.get_mut(index as usize)) else {
                let said = format!("a bare loop cannot append a batch to partition {index}");
                return Err(BenchError::Unusable(said));
            };
            partition_responses.push(PartitionProduceResponse {
                index,
                base_offset: *end,
                ..PartitionProduceResponse::default()
            });
            *end += i64::from(header.records_count);
        }
        response.responses.push(TopicProduceResponse {
            name: topic.name,
            partition_responses,
            ..Default::default()
        });
    }
    let encode = |out: &mut _| response.encode(out, head.version);
    Ok(handshake::write(ApiKey::Produce, head, encode)?.bytes)
}
