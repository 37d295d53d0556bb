//! Encodes Produce requests around shared records, and decodes the responses.

use protocol::api::ApiKey;
use protocol::messages::produce::{
    PartitionProduceData, ProduceRequest, ProduceResponse, TopicProduceData,
};
use protocol::wire::Records;

use crate::BenchError;
use crate::batch_template::{BatchTemplate, ReadyBatch};
use crate::connection::{BenchConnection, BenchSendChunk};
use crate::frames;
use crate::produce::feed::PartitionBatchSpec;
use crate::produce::load::BenchProducer;

/// Records of smaller batches are copied to the frame, because this is cheaper than an additional
/// piece.
const COPY_BELOW_BYTES: usize = 4096;

/// The properties of requests.
pub struct ProduceRequestFormat {
    /// The name of the topic that is written.
    pub topic: String,
    /// -1, 0 or 1.
    pub acks: i16,
    /// The timeout for acknowledgements in milliseconds.
    pub timeout_ms: i32,
    /// The version of Produce.
    pub version: i16,
    /// The content of responses.
    pub responses: ProduceResponseFormat,
    /// Whether values begin with their intended send time.
    pub stamps: SendTimeStamping,
}

/// The content of responses.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ProduceResponseFormat {
    /// A broker's response, with the base offset of every partition.
    Full,
    /// A bare loop's response, with only the correlation id.
    Bare,
}

/// Whether values contain a time.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SendTimeStamping {
    /// Values are those of the template.
    None,
    /// Values begin with the intended send time.
    Intended,
}

/// The response for one partition.
#[derive(Clone, Copy, Debug)]
pub struct PartitionAck {
    /// The index of the partition.
    pub partition: usize,
    /// The error code; 0 if there is none.
    pub error_code: i16,
    /// The offset of the first record.
    pub base_offset: i64,
}

impl ProduceRequestFormat {
    /// Whether the server is a bare loop.
    pub fn is_raw(&self) -> bool {
        self.responses == ProduceResponseFormat::Bare
    }
}

/// Queues a request on a connection, and returns its size on the wire.
pub fn queue(
    connection: &mut BenchConnection,
    wire: &ProduceRequestFormat,
    template: &BatchTemplate,
    producer: &mut BenchProducer,
    batch_specs: &[PartitionBatchSpec],
    correlation: i32,
) -> Result<usize, BenchError> {
    let BenchProducer { feed, sender } = producer;
    let mut batches: Vec<ReadyBatch> = Vec::with_capacity(batch_specs.len());
    for batch_spec in batch_specs {
        let (records, partition) = (batch_spec.records, batch_spec.partition);
        batches.push(match wire.stamps {
            SendTimeStamping::None => template.batch(records, sender, partition),
            SendTimeStamping::Intended => {
                template.stamped_batch(records, sender, partition, |record| {
                    let local = batch_spec.first_local + record * batch_spec.stride;
                    feed.intended(local).unwrap_or_default()
                })
            }
        });
    }
    let partition_data =
        batch_specs
            .iter()
            .zip(&batches)
            .enumerate()
            .map(|(token, (batch_spec, batch))| {
                let (token, len) = (token as u64, batch.bytes() as u32);
                PartitionProduceData {
                    index: batch_spec.partition as i32,
                    records: Some(Records::External { token, len }),
                }
            });
    let request = ProduceRequest {
        acks: wire.acks,
        timeout_ms: wire.timeout_ms,
        topic_data: vec![TopicProduceData {
            name: wire.topic.as_str().into(),
            partition_data: partition_data.collect(),
        }],
        ..ProduceRequest::default()
    };
    let version = wire.version;
    let frame = frames::write_request(ApiKey::Produce, version, correlation, |encoder| {
        request.encode(encoder, version)
    })?;
    let wire_bytes = frame.wire_len();
    let mut piece = Vec::with_capacity(frame.bytes.len() + 64 * batches.len() + COPY_BELOW_BYTES);
    let mut written = 0;
    for splice in &frame.splices {
        piece.extend_from_slice(&frame.bytes[written..splice.at]);
        written = splice.at;
        let batch = &batches[splice.token as usize];
        piece.extend_from_slice(&batch.header);
        if batch.records_bytes < COPY_BELOW_BYTES {
            piece.extend_from_slice(&batch.records[..batch.records_bytes]);
        } else {
            connection.queue(BenchSendChunk::Owned(std::mem::take(&mut piece)));
            connection.queue(BenchSendChunk::Shared(
                batch.records.clone(),
                0..batch.records_bytes,
            ));
        }
    }
    piece.extend_from_slice(&frame.bytes[written..]);
    connection.queue(BenchSendChunk::Owned(piece));
    Ok(wire_bytes)
}

/// Decodes the response to the request `correlation`, and replaces the content of `responses`.
pub fn read_response(
    frame: &[u8],
    wire: &ProduceRequestFormat,
    correlation: i32,
    responses: &mut Vec<PartitionAck>,
) -> Result<(), BenchError> {
    responses.clear();
    let version = wire.version;
    frames::read_response(frame, ApiKey::Produce, version, correlation, |decoder| {
        if wire.responses == ProduceResponseFormat::Bare {
            return Ok(());
        }
        let response = ProduceResponse::decode(decoder, version)?;
        for partition in response
            .responses
            .iter()
            .flat_map(|topic| &topic.partition_responses)
        {
            responses.push(PartitionAck {
                partition: partition.index as usize,
                error_code: partition.error_code,
                base_offset: partition.base_offset,
            });
        }
        Ok(())
    })
}
