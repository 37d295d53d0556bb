//! The bare loop for produce requests: receive, CRC-32C, buffered write, respond.

use std::convert::Infallible;
use std::fs::File;
use std::hint::black_box;
use std::net::TcpListener;
use std::os::unix::fs::FileExt;
use std::path::Path;

use protocol::api::ApiKey;
use protocol::checksum::crc32c;

use crate::connection::{BenchConnection, BenchSendChunk, SocketFlushStatus};
use crate::floor::handshake::{self, MinimalBenchServerClusterMetadata, RequestHeaderPrefix};
use crate::floor::listener::MinimalBenchServerListener;
use crate::{IoErrorContextExt, Result};

/// Serves Produce requests, and appends them to `partitions` files in `dir` in turn.
pub fn serve(listener: TcpListener, dir: &Path, partitions: usize) -> Result<Infallible> {
    let listener = MinimalBenchServerListener::new(listener).context("listening")?;
    let mut files = Vec::new();
    for partition in 0..partitions {
        let path = dir.join(format!("{partition}.frames"));
        let file = File::create(&path).context(format!("creating {path:?}"))?;
        files.push((file, 0));
    }
    let cluster = MinimalBenchServerClusterMetadata {
        address: listener.address,
        records: vec![0; partitions],
    };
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
            let (file, end) = &mut files[file_next];
            file.write_all_at(frame, *end).context("writing")?;
            *end += frame.len() as u64;
            file_next = (file_next + 1) % files.len();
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
