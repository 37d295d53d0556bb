//! A cluster that workloads run against, and the topics and groups that a run creates in it.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, Instant};

use client::{
    ClientResult, ToolClientError, ToolClientSettings, ToolClusterClient, known_properties, note,
    terminal,
};
use generator::broker_metrics::BrokerMetricsEndpoint;
use generator::process_cost::ProcessResourceUsage;
use generator::workload::{BenchWorkload, BenchWorkloadTopics};
use protocol::config_values::ValidatedConfigValues;
use protocol::error::ErrorCode;
use protocol::messages::create_partitions::{CreatePartitionsRequest, CreatePartitionsTopic};
use protocol::messages::create_topics::{
    CreatableTopic, CreatableTopicConfig, CreateTopicsRequest,
};
use protocol::messages::delete_topics::DeleteTopicsRequest;
use protocol::messages::metadata::{MetadataRequest, MetadataRequestTopic};

use crate::connection_options::controller_timeout_ms;

/// A KRaft controller rejects a request that needs more than 10,000 metadata records.
const REQUEST_PARTITIONS_MAX: i32 = 5000;
const REQUEST_TOPICS_MAX: usize = 200;
/// A group that remains costs little, so its coordinator is not waited for long.
const GROUP_DELETION_TIMEOUT: Duration = Duration::from_secs(10);
/// Each is scraped by a thread of its own.
const METRICS_ENDPOINTS_MAX: usize = 256;

/// A cluster with the workload that it gets.
pub struct BenchTarget {
    pub cluster: BenchTargetCluster,
    pub workload: BenchWorkload,
}

/// Where the CPU time of a cluster's brokers is read.
#[derive(Default)]
pub struct BenchBrokerSources<'a> {
    pub pids: Vec<u32>,
    /// Each is a list of addresses with commas between them.
    pub metrics: Vec<&'a str>,
}

/// A cluster to measure.
#[derive(Clone)]
pub struct BenchTargetCluster {
    pub name: String,
    pub bootstrap_servers: String,
    pub command_config: Option<PathBuf>,
    pub settings: ToolClientSettings,
    pub broker_pids: Vec<u32>,
    pub broker_metrics: Vec<Arc<BrokerMetricsEndpoint>>,
}

impl BenchTargetCluster {
    /// Reads the client properties, without connecting.
    pub fn new(
        name: &str,
        bootstrap_servers: &str,
        properties: Option<&Path>,
        brokers: BenchBrokerSources<'_>,
    ) -> Result<Self, String> {
        let defaults = ValidatedConfigValues::new(BTreeMap::new(), known_properties::common);
        let defaults = defaults.map_err(|error| error.to_string())?;
        let settings = ToolClientSettings::new(&defaults, "chiplog-bench");
        let mut settings = settings.map_err(|error| error.to_string())?;
        let file = generator::client_properties::read(properties);
        let file = file.map_err(|error| error.to_string())?;
        settings.connector = file.connector;
        let endpoints = metrics_endpoints(&brokers.metrics, &file.values);
        Ok(Self {
            name: name.to_owned(),
            bootstrap_servers: bootstrap_servers.to_owned(),
            command_config: properties.map(Path::to_path_buf),
            settings,
            broker_pids: brokers.pids,
            broker_metrics: endpoints.map_err(|cause| format!("--broker-metrics: {cause}"))?,
        })
    }

    /// Checks that the brokers' CPU time can be read, and that the cluster responds and has enough brokers.
    pub fn check(&self, topics: &BenchWorkloadTopics) -> Result<(), String> {
        for pid in &self.broker_pids {
            let usage = ProcessResourceUsage::of_all(&[*pid]);
            usage.map_err(|error| format!("--broker-pid {pid}: {error}"))?;
        }
        for endpoint in &self.broker_metrics {
            let reading = endpoint.read();
            reading.map_err(|error| format!("--broker-metrics {error}"))?;
        }
        let brokers = self.client().and_then(|mut client| {
            client.refresh()?;
            Ok(client.broker_ids().len())
        });
        let (name, replicas) = (&self.name, topics.replication_factor);
        match brokers.map_err(|error| format!("{name}: {error}"))? {
            brokers @ 1.. if brokers < replicas as usize => Err(format!(
                "{name}: the workload has {replicas} replicas, more than the cluster has brokers; \
                 add --replication-factor {brokers}"
            )),
            brokers => {
                let endpoints = self.broker_metrics.len();
                if (1..brokers).contains(&endpoints) {
                    note!(
                        "WARN {}: --broker-metrics names {endpoints} of {brokers} brokers, so the CPU time \
                         of the others is left out",
                        terminal::single_line(name)
                    );
                }
                Ok(())
            }
        }
    }

    /// Creates topics until `is_stopped`. `existing` gets all that may exist afterwards, also after an error.
    pub fn create_topics(
        &self,
        names: &[String],
        topics: &BenchWorkloadTopics,
        existing: &mut Vec<String>,
        is_stopped: impl Fn() -> bool,
    ) -> ClientResult {
        let client = &mut self.client()?;
        let num_partitions = topics.partitions.min(REQUEST_PARTITIONS_MAX);
        let per_request = (REQUEST_PARTITIONS_MAX / num_partitions) as usize;
        let config = topics
            .config
            .iter()
            .map(|(key, value)| CreatableTopicConfig {
                name: key.into(),
                value: Some(value.into()),
            });
        let topic = |name: &String| CreatableTopic {
            name: name.clone().into(),
            num_partitions,
            replication_factor: topics.replication_factor,
            configs: config.clone().collect(),
            ..CreatableTopic::default()
        };
        for names in names.chunks(per_request.min(REQUEST_TOPICS_MAX)) {
            if is_stopped() {
                break;
            }
            let request = CreateTopicsRequest {
                topics: names.iter().map(topic).collect(),
                timeout_ms: controller_timeout_ms(client),
                validate_only: false,
            };
            existing.extend_from_slice(names);
            client.change(|client| {
                let results = client.send_to_controller(&request)?.topics;
                let is_refused = |code| {
                    let error = ToolClientError::check(code, None).err();
                    error.is_some_and(|it| !it.is_retriable())
                };
                let outcomes = results.into_iter().map(|it| {
                    // The name is unique, so an earlier attempt has created it.
                    let code = success_if(it.error_code, ErrorCode::TopicAlreadyExists);
                    if is_refused(code) {
                        existing.retain(|name| *name != it.name);
                    }
                    (code, it.error_message)
                });
                Ok(outcomes.collect())
            })?;
            let mut count = num_partitions;
            while count < topics.partitions && !is_stopped() {
                count = topics.partitions.min(count + REQUEST_PARTITIONS_MAX);
                for name in names {
                    grow_topic(client, name, count)?;
                }
            }
        }
        Ok(())
    }

    /// Deletes topics, and then groups. A group that remains is only a warning.
    pub fn delete(&self, topics: &[String], groups: &[String]) -> ClientResult {
        let client = &mut self.client()?;
        for names in topics.chunks(REQUEST_TOPICS_MAX) {
            let request = DeleteTopicsRequest {
                topic_names: names.iter().map(Into::into).collect(),
                timeout_ms: controller_timeout_ms(client),
                ..Default::default()
            };
            client.change(|client| {
                let results = client.send_to_controller(&request)?.responses.into_iter();
                let is_gone = ErrorCode::UnknownTopicOrPartition;
                let outcomes =
                    results.map(|it| (success_if(it.error_code, is_gone), it.error_message));
                Ok(outcomes.collect())
            })?;
        }
        for group in groups {
            client.set_deadline(Some(Instant::now() + GROUP_DELETION_TIMEOUT));
            if let Err(error) = client.delete_group(group)
                && error.code() != Some(ErrorCode::GroupIdNotFound)
            {
                note!(
                    "WARN The group {group} and those after it remain until they expire or are deleted: {error}"
                );
                break;
            }
        }
        Ok(())
    }

    /// Each step has its own client, because brokers close connections that are idle during a long run.
    fn client(&self) -> ClientResult<ToolClusterClient> {
        ToolClusterClient::new(&self.bootstrap_servers, self.settings.clone())
    }
}

fn metrics_endpoints(
    lists: &[&str],
    properties: &BTreeMap<String, String>,
) -> Result<Vec<Arc<BrokerMetricsEndpoint>>, String> {
    let mut endpoints = Vec::<Arc<BrokerMetricsEndpoint>>::new();
    for address in lists.iter().flat_map(|it| it.split(',')) {
        let endpoint = BrokerMetricsEndpoint::new(address, properties)?;
        if endpoints.iter().any(|it| it.url == endpoint.url) {
            return Err(format!("{} is given twice", endpoint.url));
        }
        if endpoints.len() == METRICS_ENDPOINTS_MAX {
            return Err(format!(
                "a cluster may have up to {METRICS_ENDPOINTS_MAX} endpoints"
            ));
        }
        endpoints.push(Arc::new(endpoint));
    }
    Ok(endpoints)
}

/// Adds partitions, and waits until all brokers list them: a run uses those that it finds at its start.
fn grow_topic(client: &mut ToolClusterClient, name: &str, count: i32) -> ClientResult {
    let request = CreatePartitionsRequest {
        topics: vec![CreatePartitionsTopic {
            name: name.into(),
            count,
            assignments: None,
        }],
        timeout_ms: controller_timeout_ms(client),
        validate_only: false,
    };
    client.change(|client| {
        let results = client.send_to_controller(&request)?.results.into_iter();
        let has_grown = ErrorCode::InvalidPartitions;
        let outcomes = results.map(|it| (success_if(it.error_code, has_grown), it.error_message));
        Ok(outcomes.collect())
    })?;
    let request = MetadataRequest {
        topics: Some(vec![MetadataRequestTopic {
            name: Some(name.into()),
            ..Default::default()
        }]),
        allow_auto_topic_creation: false,
        ..Default::default()
    };
    for broker in client.broker_ids() {
        client.retry(|client| {
            let topics = client.send_to_broker(broker, &request)?.topics;
            match topics.first().map(|it| it.partitions.len()) == Some(count as usize) {
                true => Ok(()),
                false => Err(ToolClientError::of(ErrorCode::UnknownTopicOrPartition)),
            }
        })?;
    }
    Ok(())
}

fn success_if(code: i16, harmless: ErrorCode) -> i16 {
    if code == harmless.code() { 0 } else { code }
}
