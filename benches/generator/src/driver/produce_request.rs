//! Encodes Produce requests around shared records, and decodes the responses.

use protocol::messages::produce::{
    PartitionProduceData, ProduceRequest, ProduceResponse, TopicProduceData,
};
use protocol::wire::Records;

use crate::Result;
use crate::batch_template::BenchOutgoingRecordBatch;
use crate::clock::Nanos;
use crate::connection::{BenchConnection, BenchSendChunk};
use crate::frames::VersionedApi;

/// Records of smaller batches are copied to the frame, because this is cheaper than an additional
/// piece.
const COPY_BELOW_BYTES: usize = 4096;

/// The properties of requests.
pub struct BenchProduceSettings {
    pub topic: String,
    pub transactional_id: Option<String>,
    /// -1, 0 or 1.
    pub acks: i16,
    pub timeout_ms: i32,
    pub api: VersionedApi,
}

/// The response for one partition.
#[derive(Clone, Copy, Debug)]
pub struct ProduceBenchPartitionResponse {
    pub partition: usize,
    /// The error code; 0 if there is none.
    pub error_code: i16,
    /// The offset of the first record.
    pub base_offset: i64,
}

/// Queues a request with these batches and their partitions, and returns its size on the wire.
pub fn queue_batches(
    connection: &mut BenchConnection,
    wire: &BenchProduceSettings,
    batches: &[(usize, BenchOutgoingRecordBatch)],
    correlation: i32,
) -> Result<usize> {
    let partition_data = batches.iter().enumerate().map(|(at, (partition, batch))| {
        let (token, len) = (at as u64, batch.bytes() as u32);
        PartitionProduceData {
            index: *partition as i32,
            records: Some(Records::External { token, len }),
        }
    });
    let request = ProduceRequest {
        transactional_id: wire.transactional_id.as_deref().map(Into::into),
        acks: wire.acks,
        timeout_ms: wire.timeout_ms,
        topic_data: vec![TopicProduceData {
            name: wire.topic.as_str().into(),
            partition_data: partition_data.collect(),
            ..Default::default()
        }],
    };
    let api = wire.api;
    let frame = api.write_request(correlation, |out| request.encode(out, api.version))?;
    let wire_bytes = frame.wire_len();
    let mut piece = Vec::with_capacity(frame.bytes.len() + 64 * batches.len() + COPY_BELOW_BYTES);
    let mut written = 0;
    for splice in &frame.splices {
        piece.extend_from_slice(&frame.bytes[written..splice.at]);
        written = splice.at;
        let (_, batch) = &batches[splice.token as usize];
        piece.extend_from_slice(&batch.header);
        if batch.records_bytes < COPY_BELOW_BYTES {
            piece.extend_from_slice(&batch.records[..batch.records_bytes]);
        } else {
            connection.queue(BenchSendChunk::Owned(std::mem::take(&mut piece)));
            let records = batch.records.clone();
            connection.queue(BenchSendChunk::Shared(records, 0..batch.records_bytes));
        }
    }
    piece.extend_from_slice(&frame.bytes[written..]);
    connection.queue(BenchSendChunk::Owned(piece));
    Ok(wire_bytes)
}

/// Decodes the response to the request `correlation`, and replaces the content of `responses`. Returns the
/// throttle time.
pub fn read_response(
    frame: &[u8],
    wire: &BenchProduceSettings,
    correlation: i32,
    responses: &mut Vec<ProduceBenchPartitionResponse>,
) -> Result<Nanos> {
    responses.clear();
    let api = wire.api;
    api.read_response(frame, correlation, |decoder, version| {
        let response = ProduceResponse::decode(decoder, version)?;
        let topics = response.responses.iter();
        for partition in topics.flat_map(|topic| &topic.partition_responses) {
            responses.push(ProduceBenchPartitionResponse {
                partition: partition.index as usize,
                error_code: partition.error_code,
                base_offset: partition.base_offset,
            });
        }
        Ok(Nanos::from_millis(response.throttle_time_ms.into()))
    })
}
