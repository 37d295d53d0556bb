//! Administrative requests before and after a run: finding leaders, creating and deleting topics,
//! offsets, producer ids. It uses one blocking connection with one request at a time.

mod leaders;
mod topics;

use std::io::{Read, Write};
use std::net::{SocketAddr, TcpStream, ToSocketAddrs};
use std::time::Duration;

use protocol::api::ApiKey;
use protocol::error::ErrorCode;
use protocol::ids::Uuid;
use protocol::messages::api_versions::{ApiVersion, ApiVersionsRequest, ApiVersionsResponse};
use protocol::messages::init_producer_id::{InitProducerIdRequest, InitProducerIdResponse};
use protocol::messages::list_offsets::{
    ListOffsetsPartition, ListOffsetsRequest, ListOffsetsResponse, ListOffsetsTopic,
};
use protocol::messages::metadata::{MetadataRequest, MetadataRequestTopic};
use protocol::wire::{DecodeError, Decoder, EncodeError, Encoder};

use crate::BenchError;
use crate::clock::Nanos;
use crate::frames;
pub use leaders::{LeaderAndIsrView, LiveBrokersView, PartitionName};
pub use topics::BenchTopicSpec;

/// The timeout of a response.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(30);
/// The timeout for the leaders of a new topic.
const LEADERS_WITHIN: Nanos = Nanos(30_000_000_000);
/// The delay between attempts.
const POLL_INTERVAL: Nanos = Nanos(20_000_000);
/// The version of ApiVersions, which brokers support since Kafka 2.4.
const API_VERSIONS_VERSION: i16 = 3;

/// A connection to a broker of the cluster.
pub struct BenchAdminClient {
    stream: TcpStream,
    address: SocketAddr,
    versions: Vec<ApiVersion>,
    correlation: i32,
}

/// A topic with the leaders of its partitions.
#[derive(Clone, Debug)]
pub struct BenchTopic {
    /// The name by which requests refer to the topic.
    pub name: String,
    /// The id; zero if the broker has none.
    pub id: Uuid,
    /// The address of each partition's leader.
    pub leaders: Vec<SocketAddr>,
}

/// An end of a partition's log.
#[derive(Clone, Copy, Debug)]
pub enum BenchOffsetSpec {
    /// The first available offset.
    Earliest,
    /// The offset of the next record.
    Latest,
}

impl BenchTopic {
    /// The leaders with their partitions.
    pub fn by_leader(&self) -> Vec<(SocketAddr, Vec<usize>)> {
        let mut partitions_by_leader: Vec<(SocketAddr, Vec<usize>)> = Vec::new();
        for (partition, &leader) in self.leaders.iter().enumerate() {
            match partitions_by_leader
                .iter_mut()
                .find(|(address, _)| *address == leader)
            {
                Some((_, partitions)) => partitions.push(partition),
                None => partitions_by_leader.push((leader, vec![partition])),
            }
        }
        partitions_by_leader
    }
}

impl BenchAdminClient {
    /// Connects to the first reachable broker of a comma-separated list of `host:port`.
    pub fn connect(bootstrap: &str) -> Result<BenchAdminClient, BenchError> {
        let mut last = BenchError::Unusable(format!("'{bootstrap}' names no broker"));
        for name in bootstrap
            .split(',')
            .map(str::trim)
            .filter(|name| !name.is_empty())
        {
            match resolve(name).and_then(BenchAdminClient::connect_to) {
                Ok(cluster) => return Ok(cluster),
                Err(error) => last = error,
            }
        }
        Err(last)
    }

    /// Connects to a broker and requests its API versions.
    pub fn connect_to(address: SocketAddr) -> Result<BenchAdminClient, BenchError> {
        let connecting = || format!("connecting to {address}");
        let stream = TcpStream::connect_timeout(&address, RESPONSE_TIMEOUT);
        let stream = stream.map_err(BenchError::io(connecting()))?;
        stream
            .set_nodelay(true)
            .map_err(BenchError::io(connecting()))?;
        stream
            .set_read_timeout(Some(RESPONSE_TIMEOUT))
            .map_err(BenchError::io(connecting()))?;
        let mut cluster = BenchAdminClient {
            stream,
            address,
            versions: Vec::new(),
            correlation: 0,
        };
        cluster.versions = cluster.api_versions()?;
        Ok(cluster)
    }

    /// Checks that a broker responds to ApiVersions.
    pub fn ping(address: SocketAddr) -> Result<(), BenchError> {
        BenchAdminClient::connect_to(address).map(drop)
    }

    /// The highest version of an API that the broker supports, up to `newest`.
    pub fn version_of(&self, key: ApiKey, oldest: i16, newest: i16) -> Result<i16, BenchError> {
        let offered = self.versions.iter().find(|api| api.api_key == key.code());
        let agreed = offered.map(|api| api.max_version.min(newest));
        match agreed.filter(|&version| version >= oldest) {
            Some(version) if offered.is_some_and(|api| api.min_version <= version) => Ok(version),
            _ => Err(BenchError::Unusable(format!(
                "{} offers no version of {key:?} between {oldest} and {newest}",
                self.address
            ))),
        }
    }

    /// Waits until all partitions of a topic have leaders, and returns the topic.
    pub fn topic(&mut self, name: &str) -> Result<BenchTopic, BenchError> {
        let begun = Nanos::now();
        loop {
            match self.topic_now(name) {
                Err(BenchError::Rejected { code, .. })
                    if is_temporary(code) && Nanos::now().since(begun) < LEADERS_WITHIN =>
                {
                    POLL_INTERVAL.pause();
                }
                other => return other,
            }
        }
    }

    fn topic_now(&mut self, name: &str) -> Result<BenchTopic, BenchError> {
        let version = self.version_of(ApiKey::Metadata, 1, 12)?;
        let request = MetadataRequest {
            topics: Some(vec![MetadataRequestTopic {
                name: Some(name.into()),
                ..MetadataRequestTopic::default()
            }]),
            allow_auto_topic_creation: version < 4,
            ..MetadataRequest::default()
        };
        let response = self.metadata(&request)?;
        let doing = || format!("looking up the topic {name}");
        let Some(topic) = response.topics.first() else {
            return Err(BenchError::Broken(format!(
                "Metadata names no topic when asked for {name}"
            )));
        };
        BenchError::rejected(doing, topic.error_code)?;
        let mut leaders = vec![None; topic.partitions.len()];
        for partition in &topic.partitions {
            BenchError::rejected(doing, partition.error_code)?;
            let leads = |broker: &&_| broker_id(broker) == partition.leader_id;
            let no_leader = ErrorCode::LeaderNotAvailable.code();
            let Some(leader) = response.brokers.iter().find(leads) else {
                return Err(BenchError::Rejected {
                    doing: doing(),
                    code: no_leader,
                });
            };
            let address = resolve(&format!("{}:{}", leader.host, leader.port))?;
            match leaders.get_mut(partition.partition_index as usize) {
                Some(place) => *place = Some(address),
                None => {
                    return Err(BenchError::Broken(format!(
                        "{name} has a hole in its partitions"
                    )));
                }
            }
        }
        let leaders = leaders.into_iter().collect::<Option<Vec<SocketAddr>>>();
        let leaders = leaders
            .ok_or_else(|| BenchError::Broken(format!("a partition of {name} is named twice")))?;
        Ok(BenchTopic {
            name: name.to_owned(),
            id: topic.topic_id,
            leaders,
        })
    }

    /// The offsets of all partitions of a topic; waits until all leaders respond.
    pub fn offsets(topic: &BenchTopic, end: BenchOffsetSpec) -> Result<Vec<i64>, BenchError> {
        let begun = Nanos::now();
        let mut offsets = vec![-1; topic.leaders.len()];
        for (leader, partitions) in topic.by_leader() {
            let mut leader = BenchAdminClient::connect_to(leader)?;
            loop {
                match leader.offsets_now(topic, &partitions, end, &mut offsets) {
                    Ok(()) => break,
                    Err(BenchError::Rejected { code, .. })
                        if is_temporary(code) && Nanos::now().since(begun) < LEADERS_WITHIN =>
                    {
                        POLL_INTERVAL.pause();
                    }
                    Err(error) => return Err(error),
                }
            }
        }
        Ok(offsets)
    }

    fn offsets_now(
        &mut self,
        topic: &BenchTopic,
        partitions: &[usize],
        end: BenchOffsetSpec,
        offsets: &mut [i64],
    ) -> Result<(), BenchError> {
        let timestamp = match end {
            BenchOffsetSpec::Earliest => -2,
            BenchOffsetSpec::Latest => -1,
        };
        let partition = |&partition: &usize| ListOffsetsPartition {
            partition_index: partition as i32,
            timestamp,
            ..ListOffsetsPartition::default()
        };
        let request = ListOffsetsRequest {
            replica_id: -1,
            topics: vec![ListOffsetsTopic {
                name: topic.name.clone().into(),
                partitions: partitions.iter().map(partition).collect(),
            }],
            ..ListOffsetsRequest::default()
        };
        let version = self.version_of(ApiKey::ListOffsets, 1, 9)?;
        let frame = self.send_request(ApiKey::ListOffsets, version, |out| {
            request.encode(out, version)
        })?;
        let response = self.read(&frame, ApiKey::ListOffsets, version, |decoder| {
            ListOffsetsResponse::decode(decoder, version)
        })?;
        for result in response.topics.iter().flat_map(|topic| &topic.partitions) {
            let index = result.partition_index;
            let doing = || format!("asking for the offsets of {}-{index}", topic.name);
            BenchError::rejected(doing, result.error_code)?;
            match offsets.get_mut(index as usize) {
                Some(offset) => *offset = result.offset,
                None => {
                    return Err(BenchError::Broken(format!(
                        "an answer for partition {index}"
                    )));
                }
            }
        }
        Ok(())
    }

    /// Allocates a producer id and returns it with its epoch.
    pub fn producer_id(&mut self) -> Result<(i64, i16), BenchError> {
        let request = InitProducerIdRequest {
            transactional_id: None,
            transaction_timeout_ms: 60_000,
            ..Default::default()
        };
        let version = self.version_of(ApiKey::InitProducerId, 0, 4)?;
        let begun = Nanos::now();
        loop {
            let frame = self.send_request(ApiKey::InitProducerId, version, |out| {
                request.encode(out, version)
            })?;
            let response = self.read(&frame, ApiKey::InitProducerId, version, |decoder| {
                InitProducerIdResponse::decode(decoder, version)
            })?;
            let passing = is_temporary(response.error_code);
            if passing && Nanos::now().since(begun) < LEADERS_WITHIN {
                POLL_INTERVAL.pause();
                continue;
            }
            BenchError::rejected(
                || "asking for a producer id".to_owned(),
                response.error_code,
            )?;
            return Ok((response.producer_id, response.producer_epoch));
        }
    }

    fn api_versions(&mut self) -> Result<Vec<ApiVersion>, BenchError> {
        let request = ApiVersionsRequest {
            client_software_name: frames::CLIENT_ID.into(),
            client_software_version: env!("CARGO_PKG_VERSION").into(),
        };
        let (key, version) = (ApiKey::ApiVersions, API_VERSIONS_VERSION);
        let frame = self.send_request(key, version, |out| request.encode(out, version))?;
        let response = self.read(&frame, key, version, |decoder| {
            ApiVersionsResponse::decode(decoder, version)
        })?;
        BenchError::rejected(
            || "asking for the API versions".to_owned(),
            response.error_code,
        )?;
        Ok(response.api_keys)
    }

    /// Sends a request and waits for its response.
    fn send_request(
        &mut self,
        key: ApiKey,
        version: i16,
        body: impl FnOnce(&mut Encoder) -> Result<(), EncodeError>,
    ) -> Result<Vec<u8>, BenchError> {
        self.correlation += 1;
        let request = frames::write_request(key, version, self.correlation, body)?;
        let doing = || format!("asking {} for {key:?}", self.address);
        (&self.stream)
            .write_all(&request.bytes)
            .map_err(BenchError::io(doing()))?;
        let mut length = [0; 4];
        (&self.stream)
            .read_exact(&mut length)
            .map_err(BenchError::io(doing()))?;
        let mut frame = Vec::new();
        let length = u64::from(u32::from_be_bytes(length));
        let read = (&self.stream).take(length).read_to_end(&mut frame);
        if read.map_err(BenchError::io(doing()))? as u64 != length {
            return Err(BenchError::Broken(format!(
                "{} closed the connection",
                self.address
            )));
        }
        Ok(frame)
    }

    fn read<'a, T>(
        &self,
        frame: &'a [u8],
        key: ApiKey,
        version: i16,
        body: impl FnOnce(&mut Decoder<'a>) -> Result<T, DecodeError>,
    ) -> Result<T, BenchError> {
        frames::read_response(frame, key, version, self.correlation, body)
    }
}

fn broker_id(broker: &protocol::messages::metadata::MetadataResponseBroker<'_>) -> i32 {
    broker.node_id
}

/// Temporary errors, while a topic is new or a broker is starting.
fn is_temporary(code: i16) -> bool {
    matches!(
        ErrorCode::from_code(code),
        Some(
            ErrorCode::UnknownTopicOrPartition
                | ErrorCode::LeaderNotAvailable
                | ErrorCode::NotLeaderOrFollower
                | ErrorCode::CoordinatorLoadInProgress
                | ErrorCode::CoordinatorNotAvailable
        )
    )
}

fn resolve(name: &str) -> Result<SocketAddr, BenchError> {
    let doing = || format!("resolving {name}");
    let mut addresses: Vec<SocketAddr> = name
        .to_socket_addrs()
        .map_err(BenchError::io(doing()))?
        .collect();
    // Brokers that advertise "localhost" usually listen on 127.0.0.1.
    addresses.sort_by_key(SocketAddr::is_ipv6);
    addresses
        .first()
        .copied()
        .ok_or_else(|| BenchError::Unusable(format!("{name} has no address")))
}
