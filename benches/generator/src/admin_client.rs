//! Administrative requests before and after a run: finding leaders, creating topics, offsets, producer ids.
//!
//! They use one connection of the crate `client`. Its cluster client is of no use here: it would retry and print
//! warnings, where a run must count the error or fail.

mod leader_map;
mod log_sizes;
mod topics;

use std::collections::BTreeMap;
use std::io::{self, ErrorKind};
use std::ops::RangeInclusive;
use std::sync::Arc;
use std::time::Duration;

use client::{ToolBrokerConnection, ToolClientError, ToolClientRequest, ToolResponseTimeouts};
use protocol::api::ApiKey;
use protocol::error::ErrorCode;
use protocol::ids::Uuid;
use protocol::messages::init_producer_id::InitProducerIdRequest;
use protocol::messages::list_offsets::{
    ListOffsetsPartition, ListOffsetsRequest, ListOffsetsTopic,
};
use protocol::messages::metadata::{MetadataRequest, MetadataRequestTopic, MetadataResponse};
use security::connector::ClientSecurityConnector;

use crate::clock::Nanos;
use crate::endpoint::{BrokerConnector, SOCKET_TIMEOUT};
use crate::frames::VersionedApi;
use crate::{BenchError, Result};
pub(crate) use leader_map::BenchLeaderMap;
pub use topics::BenchTopicSpec;

/// The `timeout_ms` of requests that have one.
pub const REQUEST_TIMEOUT_MS: i32 = SOCKET_TIMEOUT.as_millis() as i32;
/// A signal ends the load, and no request: the run still checks and reports its records.
const GRACE_AFTER_SIGNAL: Duration = Duration::MAX;
/// The timeout for the leaders of a new topic.
const LEADERS_WITHIN: Nanos = Nanos(30_000_000_000);
/// The time for a broker to learn of a topic that another client has just created.
const TOPIC_KNOWN_WITHIN: Nanos = Nanos(1_500_000_000);
/// The delay between attempts.
const POLL_INTERVAL: Nanos = Nanos(20_000_000);

/// A connection to a broker of the cluster.
pub struct BenchAdminClient {
    connection: ToolBrokerConnection,
    broker: BrokerConnector,
}

/// A topic with the leaders of its partitions.
#[derive(Clone, Debug)]
pub struct BenchTopicWithLeaders {
    /// The name by which requests refer to the topic.
    pub name: String,
    /// The id; zero if the broker has none.
    pub id: Uuid,
    /// The leader of each partition.
    pub leaders: Vec<BrokerConnector>,
}

/// An end of a partition's log.
#[derive(Clone, Copy, Debug)]
pub enum BenchOffsetSpec {
    /// The first available offset.
    Earliest,
    /// The offset of the next record.
    Latest,
}

impl BenchTopicWithLeaders {
    /// The leaders with their partitions.
    pub fn by_leader(&self) -> Vec<(&BrokerConnector, Vec<usize>)> {
        let mut groups: Vec<(&BrokerConnector, Vec<usize>)> = Vec::new();
        for (partition, leader) in self.leaders.iter().enumerate() {
            match groups
                .iter_mut()
                .find(|(it, _)| it.address == leader.address)
            {
                Some((_, partitions)) => partitions.push(partition),
                None => groups.push((leader, vec![partition])),
            }
        }
        groups
    }
}

impl BenchAdminClient {
    /// Connects to the first reachable broker of a list in the form of `bootstrap.servers`.
    pub fn connect(bootstrap: &str, connector: &ClientSecurityConnector) -> Result<Self> {
        Self::connect_within(bootstrap, connector, SOCKET_TIMEOUT)
    }

    /// Like [`BenchAdminClient::connect`], with this timeout for each broker and each response.
    pub fn connect_within(
        bootstrap: &str,
        connector: &ClientSecurityConnector,
        timeout: Duration,
    ) -> Result<Self> {
        let mut last = BenchError::Unusable(format!("'{bootstrap}' names no broker"));
        // A malformed entry counts as a broker that cannot be reached.
        for entry in bootstrap.split(',').filter(|it| !it.trim().is_empty()) {
            let broker = client::parse_bootstrap_servers(entry)
                .map_err(|error| BenchError::Unusable(error.to_string()))
                .and_then(|names| BrokerConnector::resolve(&names[0], connector));
            match broker.and_then(|it| Self::connect_to(it.with_timeout(timeout))) {
                Ok(cluster) => return Ok(cluster),
                Err(error) => last = error,
            }
        }
        Err(last)
    }

    /// Connects to a broker and requests its API versions.
    pub fn connect_to(broker: impl Into<BrokerConnector>) -> Result<Self> {
        let broker = broker.into();
        let opened = broker.open_for_requests(GRACE_AFTER_SIGNAL);
        let failed = |error| failure(format!("connecting to {broker}"), &broker, error);
        let connection = opened.map_err(failed)?;
        Ok(Self { connection, broker })
    }

    /// The highest of these versions of an API that the broker supports.
    pub fn negotiate(&self, key: ApiKey, versions: RangeInclusive<i16>) -> Result<VersionedApi> {
        let (oldest, newest) = versions.into_inner();
        let version = self.connection.version_within(key, oldest, newest);
        let version = version.map_err(|error| self.request_failure(key, error))?;
        Ok(VersionedApi::new(key, version))
    }

    /// Sends a request in the newest version that both sides support, and returns the response.
    pub fn call<R: ToolClientRequest>(&mut self, request: &R) -> Result<R::Response> {
        let limits = ToolResponseTimeouts {
            timeout: self.broker.timeout(),
            grace: GRACE_AFTER_SIGNAL,
        };
        let response = self.connection.send_within(limits, request, R::OLDEST);
        response.map_err(|error| self.request_failure(R::KEY, error))
    }

    fn request_failure(&self, key: ApiKey, error: ToolClientError) -> BenchError {
        failure(
            format!("asking {} for {key:?}", self.broker),
            &self.broker,
            error,
        )
    }

    /// Connects to the controller: in a cluster with ZooKeeper no other broker creates topics. Without a known
    /// controller it is this broker again.
    pub fn controller(&mut self) -> Result<Self> {
        let response = self.brokers()?;
        let mut brokers = response.brokers.iter();
        match brokers.find(|it| it.node_id == response.controller_id) {
            Some(it) => Self::connect_to(self.broker.peer(&it.host, it.port)?),
            None => Self::connect_to(self.broker.clone()),
        }
    }

    /// The metadata without topics.
    pub fn brokers(&mut self) -> Result<MetadataResponse<'static>> {
        self.call(&MetadataRequest {
            topics: Some(Vec::new()),
            ..MetadataRequest::default()
        })
    }

    /// Waits until all partitions of a topic have leaders, and returns the topic.
    pub fn topic(&mut self, name: &str) -> Result<BenchTopicWithLeaders> {
        retry(Nanos::now(), || self.topic_now(name))
    }

    /// Like [`BenchAdminClient::topic`], for a topic that may not exist. `advice` ends the error about that.
    pub(crate) fn existing_topic(
        &mut self,
        name: &str,
        advice: &str,
    ) -> Result<BenchTopicWithLeaders> {
        let begun = Nanos::now();
        retry(begun, || match self.topic_now(name) {
            Err(error)
                if error.code() == Some(ErrorCode::UnknownTopicOrPartition)
                    && begun.elapsed() >= TOPIC_KNOWN_WITHIN =>
            {
                Err(BenchError::Unusable(format!(
                    "the topic {name} does not exist{advice}"
                )))
            }
            other => other,
        })
    }

    fn metadata(&mut self, topics: &[impl AsRef<str>]) -> Result<MetadataResponse<'static>> {
        let topic = |name: &str| MetadataRequestTopic {
            name: Some(name.to_owned().into()),
            ..MetadataRequestTopic::default()
        };
        let version = self.negotiate(ApiKey::Metadata, 1..=12)?.version;
        self.call(&MetadataRequest {
            topics: Some(topics.iter().map(|it| topic(it.as_ref())).collect()),
            allow_auto_topic_creation: version < 4,
            ..MetadataRequest::default()
        })
    }

    fn topic_now(&mut self, name: &str) -> Result<BenchTopicWithLeaders> {
        let response = self.metadata(&[name])?;
        let doing = || format!("looking up the topic {name}");
        let Some(topic) = response.topics.first() else {
            return Err(BenchError::Broken(format!(
                "Metadata names no topic when asked for {name}"
            )));
        };
        BenchError::rejected(doing, topic.error_code)?;
        let mut leaders = vec![None; topic.partitions.len()];
        let mut resolved = BTreeMap::new();
        for partition in &topic.partitions {
            BenchError::rejected(doing, partition.error_code)?;
            let mut brokers = response.brokers.iter();
            let Some(leader) = brokers.find(|it| it.node_id == partition.leader_id) else {
                let (doing, code) = (doing(), ErrorCode::LeaderNotAvailable.code());
                return Err(BenchError::Rejected { doing, code });
            };
            let leader = match resolved.remove(&leader.node_id) {
                Some(known) => known,
                None => self.broker.peer(&leader.host, leader.port)?,
            };
            resolved.insert(partition.leader_id, leader.clone());
            let hole = || BenchError::Broken(format!("{name} has a hole in its partitions"));
            let place = leaders.get_mut(partition.partition_index as usize);
            *place.ok_or_else(hole)? = Some(leader);
        }
        let leaders = leaders
            .into_iter()
            .collect::<Option<Vec<BrokerConnector>>>();
        let leaders = leaders
            .ok_or_else(|| BenchError::Broken(format!("a partition of {name} is named twice")))?;
        Ok(BenchTopicWithLeaders {
            name: name.to_owned(),
            id: topic.topic_id,
            leaders,
        })
    }

    /// The offsets of all partitions of a topic; waits until all leaders respond.
    pub fn offsets(topic: &BenchTopicWithLeaders, end: BenchOffsetSpec) -> Result<Vec<i64>> {
        let begun = Nanos::now();
        let mut offsets = vec![-1; topic.leaders.len()];
        for (leader, partitions) in topic.by_leader() {
            let mut leader = Self::connect_to(leader.clone())?;
            retry(begun, || {
                leader.offsets_now(topic, &partitions, end, &mut offsets)
            })?;
        }
        Ok(offsets)
    }

    fn offsets_now(
        &mut self,
        topic: &BenchTopicWithLeaders,
        partitions: &[usize],
        end: BenchOffsetSpec,
        offsets: &mut [i64],
    ) -> Result<()> {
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
            timeout_ms: REQUEST_TIMEOUT_MS,
            topics: vec![ListOffsetsTopic {
                name: topic.name.clone().into(),
                partitions: partitions.iter().map(partition).collect(),
            }],
            ..ListOffsetsRequest::default()
        };
        let response = self.call(&request)?;
        for result in response.topics.iter().flat_map(|topic| &topic.partitions) {
            let index = result.partition_index;
            let doing = || format!("asking for the offsets of {}-{index}", topic.name);
            BenchError::rejected(doing, result.error_code)?;
            let unknown = || BenchError::Broken(format!("an answer for partition {index}"));
            *offsets.get_mut(index as usize).ok_or_else(unknown)? = result.offset;
        }
        Ok(())
    }

    /// Allocates a producer id and returns it with its epoch.
    pub fn producer_id(&mut self) -> Result<(i64, i16)> {
        let request = InitProducerIdRequest {
            transactional_id: None,
            transaction_timeout_ms: 60_000,
            ..Default::default()
        };
        retry(Nanos::now(), || {
            let response = self.call(&request)?;
            let doing = || "asking for a producer id".to_owned();
            BenchError::rejected(doing, response.error_code)?;
            Ok((response.producer_id, response.producer_epoch))
        })
    }
}

/// Converts an error of the connection to `broker`.
fn failure(doing: String, broker: &BrokerConnector, error: ToolClientError) -> BenchError {
    match error {
        ToolClientError::Connection { source, .. } if source.kind() == ErrorKind::TimedOut => {
            BenchError::timed_out(doing, Nanos::from_seconds(broker.timeout().as_secs_f64()))
        }
        ToolClientError::Connection { source, .. } => BenchError::io(
            doing,
            Arc::try_unwrap(source).unwrap_or_else(io::Error::other),
        ),
        ToolClientError::Authentication { source, .. } => BenchError::io(doing, source.into()),
        ToolClientError::Rejected { code, .. } => BenchError::Rejected { doing, code },
        ToolClientError::Decode { source, .. } => BenchError::Decode { doing, source },
        ToolClientError::Encode { source, .. } => BenchError::Encode { doing, source },
        ToolClientError::Unsupported {
            key,
            oldest,
            newest,
            ..
        } => BenchError::Unusable(format!(
            "{broker} offers no version of {key:?} between {oldest} and {newest}"
        )),
        other => BenchError::Unusable(format!("{doing}: {other}")),
    }
}

/// Repeats a request while it is rejected with a retriable error, until 30 s after `begun`.
pub fn retry<T>(begun: Nanos, mut request: impl FnMut() -> Result<T>) -> Result<T> {
    loop {
        match request() {
            Err(error @ BenchError::Rejected { .. })
                if error.is_retriable() && begun.elapsed() < LEADERS_WITHIN =>
            {
                POLL_INTERVAL.pause()
            }
            other => return other,
        }
    }
}
