//! Handles the requests that a client sends first: API versions, metadata with one broker that
//! leads all partitions, offsets, and a producer id.

use std::net::SocketAddr;

use protocol::api::ApiKey;
use protocol::error::ErrorCode;
use protocol::messages::api_versions::{ApiVersion, ApiVersionsResponse};
use protocol::messages::header::{RequestHeader, ResponseHeader};
use protocol::messages::init_producer_id::InitProducerIdResponse;
use protocol::messages::list_offsets::{
    ListOffsetsPartition, ListOffsetsPartitionResponse, ListOffsetsRequest, ListOffsetsResponse,
    ListOffsetsTopicResponse,
};
use protocol::messages::metadata::{
    MetadataRequest, MetadataResponse, MetadataResponseBroker, MetadataResponsePartition,
    MetadataResponseTopic,
};
use protocol::wire::{EncodeError, EncodedFrame, WireDecoder, WireEncoder};

use generator::frames::{self, DecodeFn, VersionedApi};
use generator::{BenchError, Result};

/// The APIs that are handled here, each with its only version.
const SUPPORTED: [(ApiKey, i16); 4] = [
    (ApiKey::ListOffsets, 7),
    (ApiKey::Metadata, 9),
    (ApiKey::ApiVersions, 3),
    (ApiKey::InitProducerId, 4),
];

/// The beginning of a request header.
#[derive(Clone, Copy, Debug)]
pub struct RequestHeaderPrefix {
    /// The API key.
    pub key: i16,
    /// The API version.
    pub version: i16,
    /// The correlation id, which the response repeats.
    pub correlation: i32,
}

/// The cluster that clients see.
#[derive(Clone, Debug)]
pub struct Cluster {
    /// The address of the only broker.
    pub address: SocketAddr,
    /// The number of records in each partition of any topic.
    pub records: Vec<i64>,
    /// The first offset that retention has kept in each partition.
    pub start_offsets: Vec<i64>,
    /// The only version of Produce.
    pub produce_version: i16,
    /// The only version of Fetch.
    pub fetch_version: i16,
}

impl RequestHeaderPrefix {
    /// Reads the API key, version and correlation id of a request.
    pub fn of(frame: &[u8]) -> Result<Self> {
        let [k0, k1, v0, v1, c0, c1, c2, c3, ..] = *frame else {
            return Err(BenchError::Broken(
                "a request is shorter than its header".to_owned(),
            ));
        };
        Ok(Self {
            key: i16::from_be_bytes([k0, k1]),
            version: i16::from_be_bytes([v0, v1]),
            correlation: i32::from_be_bytes([c0, c1, c2, c3]),
        })
    }
}

/// Returns the response to ApiVersions, Metadata, ListOffsets or InitProducerId as a frame.
pub fn respond(frame: &[u8], cluster: &Cluster) -> Result<Vec<u8>> {
    let head = RequestHeaderPrefix::of(frame)?;
    let known = SUPPORTED
        .into_iter()
        .find(|(key, version)| (key.code(), *version) == (head.key, head.version));
    let encoded = match known {
        Some((key @ ApiKey::ApiVersions, version)) => {
            let response = api_versions(cluster);
            write(key, head, |out| response.encode(out, version))
        }
        Some((key @ ApiKey::Metadata, version)) => {
            let request = body(frame, key, version, MetadataRequest::decode)?;
            let response = metadata(&request, cluster);
            write(key, head, |out| response.encode(out, version))
        }
        Some((key @ ApiKey::ListOffsets, version)) => {
            let request = body(frame, key, version, ListOffsetsRequest::decode)?;
            let response = list_offsets(&request, cluster);
            write(key, head, |out| response.encode(out, version))
        }
        Some((key @ ApiKey::InitProducerId, version)) => {
            // Sequences are not checked, so all producers can have the same id.
            let response = InitProducerIdResponse {
                producer_id: 0,
                ..InitProducerIdResponse::default()
            };
            write(key, head, |out| response.encode(out, version))
        }
        // A newer client then asks again in a listed version (KIP-511).
        None if head.key == ApiKey::ApiVersions.code() => {
            let response = ApiVersionsResponse {
                error_code: ErrorCode::UnsupportedVersion.code(),
                ..api_versions(cluster)
            };
            let head = RequestHeaderPrefix { version: 0, ..head };
            write(ApiKey::ApiVersions, head, |out| response.encode(out, 0))
        }
        _ => {
            return Err(BenchError::Broken(format!(
                "the bare broker cannot answer {head:?}"
            )));
        }
    };
    Ok(encoded?.bytes)
}

/// Decodes the body of a request.
pub fn body<'a, T>(frame: &'a [u8], key: ApiKey, version: i16, read: DecodeFn<'a, T>) -> Result<T> {
    let wrap = |source| VersionedApi::new(key, version).decode_error(source);
    let mut decoder = WireDecoder::new(frame);
    RequestHeader::decode(&mut decoder, key.spec().request_header_version(version))
        .map_err(wrap)?;
    read(&mut decoder, version).map_err(wrap)
}

/// Encodes a response as a frame.
pub fn write(
    key: ApiKey,
    head: RequestHeaderPrefix,
    body: impl FnOnce(&mut WireEncoder) -> Result<(), EncodeError>,
) -> Result<EncodedFrame> {
    let header = ResponseHeader {
        correlation_id: head.correlation,
    };
    let frame = frames::with_length(512, |out| {
        header.encode(out, key.spec().response_header_version(head.version))?;
        body(out)
    });
    frame.map_err(|source| BenchError::Encode {
        doing: format!("answering {key:?}"),
        source,
    })
}

fn api_versions(cluster: &Cluster) -> ApiVersionsResponse<'static> {
    let spoken = |(key, version): (ApiKey, i16)| ApiVersion {
        api_key: key.code(),
        min_version: version,
        max_version: version,
    };
    let of_records = [
        (ApiKey::Produce, cluster.produce_version),
        (ApiKey::Fetch, cluster.fetch_version),
    ];
    ApiVersionsResponse {
        api_keys: of_records
            .into_iter()
            .chain(SUPPORTED)
            .map(spoken)
            .collect(),
        ..Default::default()
    }
}

fn metadata<'a>(request: &MetadataRequest<'a>, cluster: &Cluster) -> MetadataResponse<'a> {
    let partition = |index| MetadataResponsePartition {
        partition_index: index,
        leader_id: 0,
        leader_epoch: 0,
        replica_nodes: vec![0],
        isr_nodes: vec![0],
        ..MetadataResponsePartition::default()
    };
    let requested = request.topics.iter().flatten();
    let topics = requested.map(|topic| MetadataResponseTopic {
        name: topic.name.clone(),
        partitions: (0..cluster.records.len() as i32).map(partition).collect(),
        ..MetadataResponseTopic::default()
    });
    MetadataResponse {
        brokers: vec![MetadataResponseBroker {
            node_id: 0,
            host: cluster.address.ip().to_string().into(),
            port: i32::from(cluster.address.port()),
            ..MetadataResponseBroker::default()
        }],
        topics: topics.collect(),
        ..MetadataResponse::default()
    }
}

fn list_offsets<'a>(
    request: &ListOffsetsRequest<'a>,
    cluster: &Cluster,
) -> ListOffsetsResponse<'a> {
    let partition = |requested: &ListOffsetsPartition| {
        let offsets = match requested.timestamp {
            -2 => &cluster.start_offsets,
            _ => &cluster.records,
        };
        let offset = offsets.get(requested.partition_index as usize);
        ListOffsetsPartitionResponse {
            partition_index: requested.partition_index,
            offset: offset.copied().unwrap_or(-1),
            ..ListOffsetsPartitionResponse::default()
        }
    };
    let topics = request.topics.iter().map(|topic| ListOffsetsTopicResponse {
        name: topic.name.clone(),
        partitions: topic.partitions.iter().map(partition).collect(),
    });
    ListOffsetsResponse {
        topics: topics.collect(),
        ..ListOffsetsResponse::default()
    }
}
