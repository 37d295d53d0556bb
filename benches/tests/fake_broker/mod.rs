//! A broker in this process that stores batches in memory and validates them. It can simulate
//! faults.

use std::io::{Read, Write};
use std::net::{SocketAddr, TcpListener, TcpStream};
use std::sync::{Arc, Condvar, Mutex};
use std::thread;
use std::time::Duration;

use benches::floor::handshake::{self, Cluster, RequestHeaderPrefix};
use protocol::api::ApiKey;
use protocol::batch::{BASE_OFFSET_AT, BatchIter};
use protocol::messages::fetch::{
    FetchRequest, FetchResponse, FetchableTopicResponse, PartitionData,
};
use protocol::messages::produce::{
    PartitionProduceResponse, ProduceRequest, ProduceResponse, TopicProduceResponse,
};
use protocol::wire::Records;

/// A fault to simulate.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Fault {
    None,
    /// Every batch is rejected with this error code.
    Reject(i16),
    /// Every batch is acknowledged with the offset 0.
    SameOffsetTwice,
    /// One offset is skipped between batches.
    SkipOffset,
    /// Responses omit one partition.
    LeaveOut,
    /// The connection is closed without a response.
    HangUp,
}

pub struct FakeBroker {
    address: SocketAddr,
}

struct Partitions {
    fault: Fault,
    logs: Mutex<Vec<Log>>,
    grown: Condvar,
}

/// Batches, each with the offset after it.
#[derive(Default)]
struct Log {
    batches: Vec<(i64, Vec<u8>)>,
    end: i64,
}

impl FakeBroker {
    pub fn start(partitions: usize, fault: Fault) -> FakeBroker {
        let listener = TcpListener::bind("127.0.0.1:0").expect("bind");
        let address = listener.local_addr().expect("address");
        let logs = Mutex::new((0..partitions).map(|_| Log::default()).collect());
        let partitions = Arc::new(Partitions {
            fault,
            logs,
            grown: Condvar::new(),
        });
        thread::spawn(move || {
            for stream in listener.incoming().flatten() {
                let partitions = partitions.clone();
                thread::spawn(move || attend(stream, address, &partitions));
            }
        });
        FakeBroker { address }
    }

    pub fn address(&self) -> SocketAddr {
        self.address
    }
}

fn attend(mut stream: TcpStream, address: SocketAddr, partitions: &Partitions) {
    let mut length = [0; 4];
    while stream.read_exact(&mut length).is_ok() {
        let mut frame = vec![0; u32::from_be_bytes(length) as usize];
        stream.read_exact(&mut frame).expect("the rest of a frame");
        let head = RequestHeaderPrefix::of(&frame).expect("a header");
        let response = if head.key == ApiKey::Produce.code() {
            if partitions.fault == Fault::HangUp {
                return;
            }
            produce(&frame, head, partitions)
        } else if head.key == ApiKey::Fetch.code() {
            fetch(&frame, head, partitions)
        } else {
            let logs = partitions.logs.lock().expect("logs");
            let cluster = Cluster {
                address,
                records: logs.iter().map(|log| log.end).collect(),
                start_offsets: vec![0; logs.len()],
                produce_version: 9,
                fetch_version: 12,
            };
            handshake::respond(&frame, &cluster).expect("handshake")
        };
        if stream.write_all(&response).is_err() {
            return;
        }
    }
}

fn produce(frame: &[u8], head: RequestHeaderPrefix, partitions: &Partitions) -> Vec<u8> {
    let request = handshake::body(frame, ApiKey::Produce, head.version, ProduceRequest::decode);
    let mut logs = partitions.logs.lock().expect("logs");
    let mut responses = Vec::new();
    for topic in &request.expect("a Produce request").topic_data {
        let mut results = Vec::new();
        for data in &topic.partition_data {
            let Some(Records::Bytes(bytes)) = &data.records else {
                panic!("a partition without records");
            };
            let log = &mut logs[data.index as usize];
            let (error_code, base_offset) = match partitions.fault {
                Fault::Reject(code) => (code, -1),
                Fault::SameOffsetTwice => (0, 0),
                _ => (0, log.end),
            };
            for batch in BatchIter::new(bytes) {
                log.append(batch.expect("a batch"), partitions.fault);
            }
            let index = data.index;
            results.push(PartitionProduceResponse {
                index,
                error_code,
                base_offset,
                ..PartitionProduceResponse::default()
            });
        }
        if partitions.fault == Fault::LeaveOut {
            results.pop();
        }
        let name = topic.name.clone();
        responses.push(TopicProduceResponse {
            name,
            partition_responses: results,
            ..Default::default()
        });
    }
    partitions.grown.notify_all();
    let response = ProduceResponse {
        responses,
        ..ProduceResponse::default()
    };
    let written = handshake::write(ApiKey::Produce, head, |out| {
        response.encode(out, head.version)
    });
    written.expect("a response").bytes
}

impl Log {
    fn append(&mut self, batch: protocol::batch::BatchView<'_>, fault: Fault) {
        batch.validate_relaxed().expect("a valid batch");
        batch.validate_from_client().expect("a client's batch");
        let mut bytes = batch.bytes.to_vec();
        bytes[BASE_OFFSET_AT..][..8].copy_from_slice(&self.end.to_be_bytes());
        self.end += i64::from(batch.header.records_count);
        self.batches.push((self.end, bytes));
        self.end += i64::from(fault == Fault::SkipOffset);
    }

    /// Returns the batches from `offset` on. Like Kafka, it returns at least one batch, and
    /// truncates the last one at `bytes_max`.
    fn read(&self, offset: i64, bytes_max: usize) -> Vec<u8> {
        let mut read = Vec::new();
        for (_, batch) in self.batches.iter().skip_while(|(end, _)| *end <= offset) {
            read.extend_from_slice(batch);
            if read.len() >= bytes_max {
                read.truncate(bytes_max.max(batch.len()));
                break;
            }
        }
        read
    }
}

/// Waits until a partition has new batches, and returns those of all partitions.
fn fetch(frame: &[u8], head: RequestHeaderPrefix, partitions: &Partitions) -> Vec<u8> {
    let request = handshake::body(frame, ApiKey::Fetch, head.version, FetchRequest::decode);
    let request = request.expect("a Fetch request");
    let requested = || request.topics.iter().flat_map(|topic| &topic.partitions);
    let nothing_new = |logs: &mut Vec<Log>| {
        requested()
            .all(|requested| logs[requested.partition as usize].end <= requested.fetch_offset)
    };
    let logs = partitions.logs.lock().expect("logs");
    let wait = Duration::from_millis(request.max_wait_ms as u64);
    let (logs, _) = partitions
        .grown
        .wait_timeout_while(logs, wait, nothing_new)
        .expect("logs");
    let mut room = request.max_bytes as usize;
    let mut responses = Vec::new();
    for topic in &request.topics {
        let mut results = Vec::new();
        for requested in &topic.partitions {
            let log = &logs[requested.partition as usize];
            let bytes_max = room.min(requested.partition_max_bytes as usize);
            let bytes = match room {
                0 => Vec::new(),
                _ => log.read(requested.fetch_offset, bytes_max),
            };
            room = room.saturating_sub(bytes.len());
            results.push(PartitionData {
                partition_index: requested.partition,
                high_watermark: log.end,
                last_stable_offset: log.end,
                records: Some(Records::Bytes(bytes.into())),
                ..PartitionData::default()
            });
        }
        let topic = topic.topic.clone();
        responses.push(FetchableTopicResponse {
            topic,
            partitions: results,
            ..Default::default()
        });
    }
    let response = FetchResponse {
        responses,
        ..FetchResponse::default()
    };
    let written = handshake::write(ApiKey::Fetch, head, |out| {
        response.encode(out, head.version)
    });
    written.expect("a response").bytes
}
