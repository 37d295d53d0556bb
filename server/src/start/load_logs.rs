//! Loads the logs of a starting node, and assigns them to the shards that own them.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::Arc;

use config::ServerConfig;
use config::describe::BrokerConfigDescriber;
use config::topic_log::TopicSettings;
use controller::image::{DIRECTORY_UNASSIGNED, MetadataImage, PartitionImage};
use controller::replica_directories::directory_of;
use controller::zk_broker::{substitute_id, wire_topic_id};
use controller::zookeeper::PartitionLogsUnknownToZk;
use engine::TopicPartition;
use engine::log::Log;
use node::directories::{Copies, LogDirectories, LogDirectoriesError};
use node::state::shard_placement::ReplicasToPlaceOnShards;
use node::{SharedNodeState, TopicIdPartition};
use protocol::ids::{BrokerId, LeaderEpoch, Offset, Uuid};
use status::BrokerLifecycleState;

use super::lost_logs::ReplicasWithMissingLogs;
use crate::monitor::NodeHealthAndMetricsSource;

/// The number of topics that a line of the log names.
const NAMED_MAX: usize = 10;

/// A log with its partition, for the shard that owns it.
pub struct ShardAssignedLog {
    pub key: TopicIdPartition,
    pub log: Log,
    /// The copy in another directory, if the log is being moved, and the id of that directory.
    pub copy: Option<(Log, Uuid)>,
    /// Whether the broker has served with another directory since it last used the one of this log.
    pub is_put_back: bool,
    /// Whether this start has created it in place of a missing one.
    pub is_created: bool,
}

impl ShardAssignedLog {
    pub fn new(key: TopicIdPartition, log: Log, copy: Option<(Log, Uuid)>) -> Self {
        Self {
            key,
            log,
            copy,
            is_put_back: false,
            is_created: false,
        }
    }
}

/// The logs in the directories.
pub struct LoadedLogs {
    pub(super) logs: HashMap<TopicPartition, Log>,
    /// The copies of logs that are being moved, with the ids of their directories.
    pub(super) copies: HashMap<TopicPartition, (Log, Uuid)>,
}

/// Loads all logs. Those for which `is_own` returns false, given their topic id, are renamed.
pub fn load(
    config: &ServerConfig,
    directories: &LogDirectories,
    image: &MetadataImage,
    is_own: &dyn Fn(&TopicPartition, Option<Uuid>) -> bool,
    monitor: &NodeHealthAndMetricsSource,
) -> Result<LoadedLogs, LogDirectoriesError> {
    monitor.set_state(BrokerLifecycleState::Recovery);
    let broker = BrokerConfigDescriber::new(config, image);
    let log_config = |topic: &str| TopicSettings::of(&broker, image, topic).log;
    let is_stray = |partition: &TopicPartition, id: Option<Uuid>| !is_own(partition, id);
    let recorded = |partition: &TopicPartition| {
        let topic = image.topic(&partition.topic)?;
        directory_of(topic.partition(partition.partition)?, config.node_id)
    };
    directories.configure_journals(config);
    let copies = directories.resolve_futures(&is_stray, &recorded);
    let live = config.with_dynamic(image);
    let threads = live.num_recovery_threads_per_data_dir.max(1);
    let copies_of = |partition: &TopicPartition| copies_of(image, config.node_id, partition);
    let partitions = image.topics().flat_map(|topic| {
        topic
            .partitions
            .keys()
            .map(|it| TopicPartition::new(&topic.name, *it))
    });
    directories.note_missing_logs(partitions.filter(|it| copies_of(it) == Copies::Only))?;
    let logs = directories.load(
        threads,
        &is_stray,
        &copies_of,
        &log_config,
        monitor.log_loading(),
    )?;
    let copies = directories.open_futures(copies, &log_config);
    let by_partition = |copy: (Log, Uuid)| (copy.0.topic_partition().clone(), copy);
    Ok(LoadedLogs {
        logs,
        copies: copies.into_iter().map(by_partition).collect(),
    })
}

fn copies_of(image: &MetadataImage, me: BrokerId, partition: &TopicPartition) -> Copies {
    let topic = image.topic(&partition.topic);
    match topic.and_then(|topic| topic.partition(partition.partition)) {
        Some(state) if state.replicas == [me] => Copies::Only,
        Some(_) => Copies::Several,
        None => Copies::Unknown,
    }
}

impl LoadedLogs {
    /// The log of a partition, if it was loaded.
    pub fn get(&self, partition: &TopicPartition) -> Option<&Log> {
        self.logs.get(partition)
    }

    /// Assigns the logs of this node's replicas in the image, and creates missing ones.
    pub fn assign_replicas(
        mut self,
        node: &SharedNodeState,
        image: &MetadataImage,
    ) -> Vec<Vec<ShardAssignedLog>> {
        let (mut logs, directories) = (Vec::new(), &node.directories);
        let mut replicas = node.no_replicas_to_place(image);
        let mut missing = ReplicasWithMissingLogs::default();
        for topic in image.topics() {
            for (index, state) in &topic.partitions {
                if !state.replicas.contains(&node.broker_id) {
                    continue;
                }
                let key = TopicIdPartition::new(topic.id, *index);
                replicas.add(key, node.replicas_for_placement(state));
                let partition = TopicPartition::new(&topic.name, *index);
                let create = || {
                    let config = node.topic_settings(image, &topic.name).log;
                    if can_be_copied_again(node, state) {
                        directories.allow_new_log(partition.clone(), topic.id);
                    }
                    let created = directories.create_missing_log(&partition, topic.id, config);
                    created.inspect(|_| missing.add(node, image, &partition, state))
                };
                let is_created = !self.logs.contains_key(&partition);
                match self.logs.remove(&partition).map_or_else(create, Ok) {
                    Ok(mut log) => {
                        directories.restore_topic_id(&mut log, topic.id);
                        let copy = self.copies.remove(&partition);
                        logs.push(ShardAssignedLog {
                            is_created,
                            ..ShardAssignedLog::new(key, log, copy)
                        });
                    }
                    Err(error) => {
                        tracing::error!(
                            %partition,
                            %error,
                            "could not create the log of a partition; retrying"
                        );
                        node.offline.add(key);
                    }
                }
            }
        }
        missing.report();
        place_on_shards(node, replicas, logs)
    }

    /// The logs with records that a new partition would continue: those of partitions that their topic does not
    /// have, and those of unknown topics unless they have an id.
    pub fn adoptable(&self, image: &MetadataImage) -> Option<PartitionLogsUnknownToZk> {
        let adoptable = self.logs.iter().filter(|(partition, log)| {
            let is_unknown = match image.topic(&partition.topic) {
                Some(topic) => topic.partition(partition.partition).is_none(),
                None => log.topic_id().is_none(),
            };
            is_unknown && log.log_end_offset() > Offset::ZERO
        });
        let epochs = adoptable.map(|(partition, log)| {
            let epoch = log.latest_epoch().unwrap_or(LeaderEpoch::NONE);
            (&*partition.topic, epoch)
        });
        PartitionLogsUnknownToZk::of(&epochs.collect::<Vec<_>>())
    }

    pub fn iter(&self) -> impl Iterator<Item = &Log> {
        self.logs.values()
    }

    /// Assigns all logs in ZooKeeper mode. Missing ones are created when the controller assigns their replicas.
    ///
    /// Logs of topics that the image does not have are kept without a role: ZooKeeper may have lost the topic.
    pub fn assign_all(
        mut self,
        node: &SharedNodeState,
        image: &MetadataImage,
    ) -> Vec<Vec<ShardAssignedLog>> {
        let unknown = self.unknown_topics(image);
        let mut logs = Vec::new();
        let mut replicas = ReplicasToPlaceOnShards::in_cluster_of(image);
        // After an outage the other brokers are not registered yet.
        for state in image.topics().flat_map(|topic| topic.partitions.values()) {
            replicas.add_brokers(&state.replicas);
        }
        for (partition, mut log) in self.logs {
            let known = image.topic(&partition.topic).map(|topic| topic.id);
            let own =
                || unknown[&partition.topic].unwrap_or_else(|| substitute_id(&partition.topic));
            let key = TopicIdPartition::new(known.unwrap_or_else(own), partition.partition);
            let id = wire_topic_id(key.topic_id);
            let (log, settled) = match log.topic_id() {
                None if !id.is_zero() => {
                    let written = log.restore_topic_id(id);
                    (Some(log), written)
                }
                // Of two unknown topics with one name, only one can be kept under it.
                Some(other) if other != key.topic_id => (None, node.directories.set_aside(log)),
                _ => (Some(log), Ok(())),
            };
            if let Err(error) = settled {
                tracing::error!(%partition, %error, "could not bring a log in line with its topic's id");
            }
            if let Some(log) = log {
                let copy = self.copies.remove(&partition);
                let topic = image.topic(&partition.topic);
                let state = topic.and_then(|topic| topic.partition(key.partition));
                replicas.add(key, state.map_or(&[], |state| &state.replicas[..]));
                logs.push(ShardAssignedLog::new(key, log, copy));
            }
        }
        place_on_shards(node, replicas, logs)
    }

    /// Reports the topics of logs that the image does not have, and returns them with their ids.
    fn unknown_topics(&self, image: &MetadataImage) -> BTreeMap<Arc<str>, Option<Uuid>> {
        let mut unknown = BTreeMap::new();
        for (partition, log) in &self.logs {
            if image.topic(&partition.topic).is_none() {
                let id = unknown.entry(partition.topic.clone()).or_default();
                *id = log.topic_id().max(*id);
            }
        }
        if !unknown.is_empty() {
            let names: Vec<_> = unknown.keys().take(NAMED_MAX).collect();
            tracing::warn!(
                topics = unknown.len(),
                first = ?names,
                "keeping logs of topics that ZooKeeper does not have. If the topics were deleted, remove the logs \
                 while the broker is stopped. If ZooKeeper has lost them, stop all brokers and run \
                 `chiplog recover-zookeeper` for each"
            );
        }
        unknown
    }
}

/// Gives the logs the limits of retention that are held against older metadata. `offset` is that of the image.
pub fn resume_retention(
    node: &SharedNodeState,
    (image, offset): (&Arc<MetadataImage>, Offset),
    logs: &mut [Vec<ShardAssignedLog>],
) {
    let with_records = (logs.iter().flatten()).filter(|it| it.log.log_end_offset() > Offset::ZERO);
    let topics = BTreeSet::from_iter(with_records.map(|it| it.key.topic_id));
    node.resume_retention(image, offset, topics.into_iter());
    for ShardAssignedLog { key, log, .. } in logs.iter_mut().flatten() {
        if node.retention.is_held(key.topic_id) {
            log.set_config(node.topic_settings(image, &log.topic_partition().topic).log);
        }
    }
}

/// Whether a KRaft broker creates a missing log although one of its directories is unavailable: the replica is not
/// recorded there, and other brokers have its records. Such a replica was usually assigned while the broker was down.
fn can_be_copied_again(node: &SharedNodeState, state: &PartitionImage) -> bool {
    let me = node.broker_id;
    let mut recorded = state.replicas.iter().zip(&state.directories);
    let is_elsewhere = |directory: &Uuid| {
        *directory == DIRECTORY_UNASSIGNED || node.directories.usable_ids().contains(directory)
    };
    node.kraft_broker().is_some()
        && !state.last_isr().contains(&me)
        && !state.elr.contains(&me)
        && recorded.any(|(replica, directory)| *replica == me && is_elsewhere(directory))
}

/// Places the replicas, among which are those of `logs`, and returns the logs of each shard.
fn place_on_shards(
    node: &SharedNodeState,
    replicas: ReplicasToPlaceOnShards,
    logs: Vec<ShardAssignedLog>,
) -> Vec<Vec<ShardAssignedLog>> {
    let owners = node.change_placement(|planner| planner.place(replicas));
    let mut by_shard: Vec<_> = (0..node.shards).map(|_| Vec::new()).collect();
    for log in logs {
        by_shard[owners.shard_of(&log.key).expect("it was placed")].push(log);
    }
    by_shard
}

/// Whether a log belongs to a replica of this node. A log without a topic id is identified by name:
/// Kafka before 2.8 wrote no ids, and a crash may have lost it.
pub fn is_replica(
    image: &MetadataImage,
    me: BrokerId,
    partition: &TopicPartition,
    topic_id: Option<Uuid>,
) -> bool {
    let topic = image.topic(&partition.topic);
    let state = topic.and_then(|topic| topic.partition(partition.partition));
    is_of_topic(image, partition, topic_id) && state.is_some_and(|it| it.replicas.contains(&me))
}

/// Whether a KRaft broker keeps a log. One without a topic id may be of an earlier topic of that name, unless the
/// replica is in sync: a broker that is down is in sync for no new topic. Otherwise its leader has all records.
pub fn is_kept_by_kraft_broker(
    image: &MetadataImage,
    me: BrokerId,
    partition: &TopicPartition,
    topic_id: Option<Uuid>,
) -> bool {
    let topic = image.topic(&partition.topic);
    let state = topic.and_then(|topic| topic.partition(partition.partition));
    let is_in_sync = state.is_some_and(|it| it.is_candidate(me));
    is_replica(image, me, partition, topic_id) && (topic_id.is_some() || is_in_sync)
}

/// Whether a log belongs to a topic that exists. A log without a topic id is identified by name.
fn is_of_topic(image: &MetadataImage, partition: &TopicPartition, topic_id: Option<Uuid>) -> bool {
    let topic = image.topic(&partition.topic);
    topic.is_some_and(|topic| {
        topic_id.is_none_or(|id| id == topic.id) && topic.partition(partition.partition).is_some()
    })
}

/// Whether a broker keeps a log: unless ZooKeeper has another topic with its name. ZooKeeper may have lost
/// the topic or the partition.
pub fn is_kept_by_zk_broker(
    image: &MetadataImage,
    partition: &TopicPartition,
    topic_id: Option<Uuid>,
) -> bool {
    let ids = image.topic(&partition.topic).zip(topic_id);
    ids.is_none_or(|(topic, id)| topic.id == id)
}

#[cfg(test)]
mod tests {
    use controller::MetadataRecord;
    use controller::record::{PartitionRecord, TopicRecord};
    use protocol::ids::PartitionIndex;

    use super::*;

    #[test]
    fn logs_are_matched_by_topic_id_and_replicas() {
        let topic_id = Uuid([3; 16]);
        let partition = |partition_id, replicas: &[i32]| {
            MetadataRecord::Partition(PartitionRecord {
                partition_id,
                topic_id,
                replicas: replicas.to_vec(),
                isr: vec![2],
                ..Default::default()
            })
        };
        let topic = MetadataRecord::Topic(TopicRecord {
            name: "t".into(),
            topic_id,
        });
        let mut image = MetadataImage::new("cluster");
        for record in [topic, partition(0, &[1, 2]), partition(1, &[2])] {
            image.apply(&record).unwrap();
        }
        let is_own = |topic: &str, index, id| {
            let partition = TopicPartition::new(topic, PartitionIndex(index));
            let is_replica = is_replica(&image, BrokerId(1), &partition, id);
            assert!(!is_replica || is_of_topic(&image, &partition, id));
            is_replica
        };
        assert!(is_own("t", 0, Some(topic_id)));
        assert!(
            is_own("t", 0, None),
            "a log without an id is identified by name"
        );
        assert!(!is_own("t", 0, Some(Uuid([4; 16]))), "of a deleted topic");
        assert!(!is_own("t", 1, Some(topic_id)), "a replica of another node");
        assert!(!is_own("t", 2, None));
        assert!(!is_own("u", 0, None));
        let moved = TopicPartition::new("t", PartitionIndex(1));
        assert!(is_of_topic(&image, &moved, None));
        let first = TopicPartition::new("t", PartitionIndex(0));
        let is_kept = |me, id| is_kept_by_kraft_broker(&image, BrokerId(me), &first, id);
        assert!(is_kept(1, Some(topic_id)) && is_kept(2, None));
        assert!(!is_kept(1, None), "it may be of an earlier topic");
        assert!(!is_kept(2, Some(Uuid([4; 16]))));
    }
}
