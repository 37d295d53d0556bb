//! The sizes of replicas and log directories. A user who may not describe the cluster gets none.

use std::collections::BTreeMap;
use std::sync::Arc;

use client::ToolClientError;
use protocol::error::ErrorCode;
use protocol::messages::describe_log_dirs::{
    DescribableLogDirTopic, DescribeLogDirsRequest, DescribeLogDirsResult,
};

use super::metadata::WebConsoleTopicMetadata;
use super::{WebConsoleClusterAccessContext, WebConsolePartitionMap, sum_of_known, value_at};
use crate::error::WebConsoleApiResult;

/// A disk is full with less free space than this, or than a part of a small disk. That is twice the reserve of a
/// chiplog broker, below which it may refuse records.
const FREE_BYTES_MIN: i64 = 128 << 20;
const FREE_ONE_IN_MIN: i64 = 32;

#[derive(Default)]
pub struct WebConsoleLogDirSizes {
    /// By broker, for those that have responded.
    pub directories: BTreeMap<i32, Vec<WebConsoleLogDirUsage>>,
    /// The broker and the bytes of each replica.
    replicas: WebConsolePartitionMap<Vec<(i32, i64)>>,
}

pub struct WebConsoleLogDirUsage {
    pub path: String,
    /// Why it is offline.
    pub error: Option<String>,
    pub log_bytes: i64,
    /// Of its file system.
    pub total_bytes: Option<i64>,
    pub usable_bytes: Option<i64>,
    pub is_full: bool,
}

impl WebConsoleClusterAccessContext<'_> {
    /// The sizes of all logs, from a recent snapshot.
    pub fn all_sizes(&self) -> WebConsoleApiResult<Arc<WebConsoleLogDirSizes>> {
        let cache = &self.client.snapshots.log_dirs;
        cache.get_or_load(self, |call| Ok(call.describe_log_dirs(None)))
    }

    /// The sizes of these topics' logs.
    pub fn sizes_of<'t>(
        &self,
        topics: impl IntoIterator<Item = &'t WebConsoleTopicMetadata>,
    ) -> WebConsoleLogDirSizes {
        let topics = topics.into_iter().map(|topic| DescribableLogDirTopic {
            topic: topic.name.as_str().into(),
            partitions: (topic.partitions.iter().map(|it| it.partition_index)).collect(),
        });
        let topics: Vec<_> = topics.collect();
        match topics.is_empty() {
            true => WebConsoleLogDirSizes::default(),
            false => self.describe_log_dirs(Some(topics)),
        }
    }

    fn describe_log_dirs(
        &self,
        topics: Option<Vec<DescribableLogDirTopic<'_>>>,
    ) -> WebConsoleLogDirSizes {
        let request = DescribeLogDirsRequest { topics };
        let brokers = self.listener.brokers.keys().map(|id| (*id, ()));
        let responses = self.ask_each(brokers, |broker, ()| {
            let response = self.send(broker, &request)?;
            ToolClientError::check(response.error_code, None)?;
            Ok(response.results)
        });
        let mut sizes = WebConsoleLogDirSizes::default();
        for (broker, response) in responses {
            match response {
                Ok(directories) => directories.into_iter().for_each(|it| sizes.add(broker, it)),
                Err(error) if error.code() == Some(ErrorCode::ClusterAuthorizationFailed) => {}
                Err(error) => self.warn_about_broker(broker, "the sizes of its logs", &error),
            }
        }
        sizes
    }
}

impl WebConsoleLogDirSizes {
    fn add(&mut self, broker: i32, directory: DescribeLogDirsResult<'_>) {
        let (mut log_bytes, is_full) = (0_i64, is_full(&directory));
        for topic in directory.topics {
            let of_topic = self.replicas.entry(topic.name.into_owned()).or_default();
            for log in topic.partitions {
                log_bytes = log_bytes.saturating_add(log.partition_size);
                // A future log is the copy of a replica that moves to this directory.
                if !log.is_future_key {
                    let replicas = of_topic.entry(log.partition_index).or_default();
                    replicas.push((broker, log.partition_size));
                }
            }
        }
        let error = ToolClientError::check(directory.error_code, None).err();
        let known = |bytes: i64| Some(bytes).filter(|bytes| *bytes >= 0);
        let usage = WebConsoleLogDirUsage {
            path: directory.log_dir.into_owned(),
            error: error.map(|error| error.to_string()),
            log_bytes,
            total_bytes: known(directory.total_bytes),
            usable_bytes: known(directory.usable_bytes),
            is_full,
        };
        self.directories.entry(broker).or_default().push(usage);
    }

    pub fn of_broker(&self, broker: i32) -> Option<i64> {
        let directories = self.directories.get(&broker)?;
        sum_of_known(directories.iter().map(|it| Some(it.log_bytes)))
    }

    /// The bytes of all replicas.
    pub fn of_topic(&self, topic: &str) -> Option<i64> {
        let replicas = self.replicas.get(topic)?.values().flatten();
        sum_of_known(replicas.map(|(_, bytes)| Some(*bytes)))
    }

    /// The bytes of the largest replica.
    pub fn of_partition(&self, topic: &str, index: i32) -> Option<i64> {
        let replicas = value_at(&self.replicas, topic, index)?;
        replicas.iter().map(|(_, bytes)| *bytes).max()
    }

    pub fn of_replica(&self, topic: &str, index: i32, broker: i32) -> Option<i64> {
        let replicas = value_at(&self.replicas, topic, index)?;
        replicas.iter().find(|it| it.0 == broker).map(|it| it.1)
    }
}

pub fn is_full(directory: &DescribeLogDirsResult<'_>) -> bool {
    let free_min = FREE_BYTES_MIN.min(directory.total_bytes / FREE_ONE_IN_MIN);
    (0..free_min).contains(&directory.usable_bytes)
}
