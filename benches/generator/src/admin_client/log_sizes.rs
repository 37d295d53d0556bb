//! Asks the brokers for the size of their replicas.

use std::collections::BTreeMap;
use std::time::Duration;

use protocol::error::ErrorCode;
use protocol::messages::describe_log_dirs::{DescribableLogDirTopic, DescribeLogDirsRequest};

use super::BenchAdminClient;
use crate::{BenchError, Result};

/// The partitions of each topic that a broker has.
type BenchReplicasOfBroker<'a> = BTreeMap<&'a str, Vec<i32>>;

impl BenchAdminClient {
    /// The size of the segments of all replicas of these topics. A replica whose size is not known is an error.
    pub(crate) fn log_bytes(&mut self, topics: &[String], timeout: Duration) -> Result<u64> {
        let metadata = self.metadata(topics)?;
        let mut replicas = BTreeMap::<i32, BenchReplicasOfBroker<'_>>::new();
        for topic in &metadata.topics {
            let name = topic.name.as_deref().unwrap_or_default();
            BenchError::rejected(|| format!("looking up the topic {name}"), topic.error_code)?;
            for partition in &topic.partitions {
                for broker in &partition.replica_nodes {
                    let partitions = replicas.entry(*broker).or_default().entry(name);
                    partitions.or_default().push(partition.partition_index);
                }
            }
        }
        let mut bytes = 0_u64;
        for (id, replicas) in replicas {
            let Some(broker) = metadata.brokers.iter().find(|it| it.node_id == id) else {
                return Err(BenchError::Unusable(format!("broker {id} is offline")));
            };
            let broker = self.broker.peer(&broker.host, broker.port)?;
            let mut broker = Self::connect_to(broker.with_timeout(timeout))?;
            bytes = bytes.saturating_add(broker.own_log_bytes(id, replicas)?);
        }
        Ok(bytes)
    }

    fn own_log_bytes(&mut self, id: i32, replicas: BenchReplicasOfBroker<'_>) -> Result<u64> {
        let expected: usize = replicas.values().map(Vec::len).sum();
        let topics = replicas.into_iter();
        let topics = topics.map(|(name, partitions)| DescribableLogDirTopic {
            topic: name.into(),
            partitions,
        });
        let topics = Some(topics.collect());
        let response = self.call(&DescribeLogDirsRequest { topics })?;
        if response.error_code == ErrorCode::ClusterAuthorizationFailed.code() {
            let cause = "the user needs Describe on the cluster";
            return Err(BenchError::Unusable(cause.to_owned()));
        }
        let doing = || format!("asking broker {id} for its log directories");
        BenchError::rejected(doing, response.error_code)?;
        let topics = response.results.iter().flat_map(|it| &it.topics);
        let logs = topics.flat_map(|it| &it.partitions);
        let logs = logs.filter(|it| !it.is_future_key);
        let sizes = Vec::from_iter(logs.filter_map(|it| u64::try_from(it.partition_size).ok()));
        match sizes.len() {
            found if found == expected => Ok(sizes.into_iter().fold(0, u64::saturating_add)),
            found => Err(BenchError::Unusable(format!(
                "broker {id} reports {found} of its {expected} replicas"
            ))),
        }
    }
}
