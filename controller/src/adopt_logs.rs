//! Creates metadata for the topics that a broker running with ZooKeeper left in the log
//! directories. This is repeated at every start, since that broker may have written to them in the
//! meantime.
//!
//! The settings of topics are in ZooKeeper and cannot be read here. Adopted topics therefore have
//! no retention limits until an operator sets them: data that should be kept is not deleted.
//!
//! Leader epochs continue from those in the logs and are not raised, because the other broker
//! continues from its own.

use std::collections::{BTreeMap, BTreeSet};

use protocol::ids::{BrokerId, LeaderEpoch, PartitionIndex, Uuid};
use protocol::topic_name;

use crate::RandomSource;
use crate::decision::draw_uuid;
use crate::image::{ConfigResourceType, MetadataImage};
use crate::record::{
    MetadataRecord, PartitionRecord, RemoveTopicRecord, config_record, next_producer_id_record,
    topic_record,
};
use crate::topics::internal::{self, InternalTopicSettings};

/// The first producer id that this node gives out. ZooKeeper's counter, which is not known here,
/// never gets that far, so no id is given to two producers.
const PRODUCER_IDS_FROM: i64 = 1 << 62;

/// A partition found in the node's log directories.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PartitionFoundInLogDir {
    /// The name of the topic.
    pub topic: String,
    /// The id of the topic, if it is known.
    pub topic_id: Option<Uuid>,
    /// The index of the partition.
    pub partition: PartitionIndex,
    /// The latest leader epoch in its log.
    pub leader_epoch: LeaderEpoch,
    /// Whether the log has been compacted.
    pub compacted: bool,
    /// The log directory of the replica.
    pub directory: Uuid,
}

/// The records to write, and messages for the operator.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct ZkLogDirTopicImportResult {
    /// The records to commit.
    pub records: Vec<MetadataRecord>,
    /// One message for each topic that was adopted or removed.
    pub notes: Vec<String>,
}

/// Adapts the image's topics to the replicas in `found`, which lists each partition once.
pub fn adopt(
    image: &MetadataImage,
    node: BrokerId,
    found: &[PartitionFoundInLogDir],
    internal: &InternalTopicSettings,
    draw: &mut dyn RandomSource,
) -> ZkLogDirTopicImportResult {
    let mut adoption = ZkLogDirTopicImportResult::default();
    let mut topics: BTreeMap<&str, Vec<&PartitionFoundInLogDir>> = BTreeMap::new();
    for replica in found {
        topics.entry(&replica.topic).or_default().push(replica);
    }
    let mut removed = BTreeSet::new();
    for topic in image.topics() {
        let still = topics.get(&*topic.name);
        let same =
            |replica: &&PartitionFoundInLogDir| replica.topic_id.is_none_or(|id| id == topic.id);
        if !still.is_some_and(|replicas| replicas.iter().all(same)) {
            let topic_id = topic.id;
            removed.insert(topic_id);
            let removal = MetadataRecord::RemoveTopic(RemoveTopicRecord { topic_id });
            adoption.records.push(removal);
            adoption.notes.push(format!(
                "topic {} with id {topic_id} is no longer in the log directories and is removed from the metadata",
                topic.name
            ));
        }
    }
    for (name, replicas) in topics {
        let known = image.topic(name).map(|topic| topic.id);
        let known = known.filter(|id| !removed.contains(id));
        let id = known.unwrap_or_else(|| new_topic(name, &replicas, internal, draw, &mut adoption));
        partitions(image, node, id, &replicas, &mut adoption);
    }
    if image.next_producer_id().0 < PRODUCER_IDS_FROM {
        let record = next_producer_id_record(PRODUCER_IDS_FROM);
        adoption.records.push(record);
    }
    adoption
}

fn new_topic(
    name: &str,
    replicas: &[&PartitionFoundInLogDir],
    internal: &InternalTopicSettings,
    draw: &mut dyn RandomSource,
    adoption: &mut ZkLogDirTopicImportResult,
) -> Uuid {
    let known = replicas.iter().find_map(|replica| replica.topic_id);
    let topic_id = known.unwrap_or_else(|| draw_uuid(draw));
    adoption.records.push(topic_record(name, topic_id));
    let compacted = replicas.iter().any(|replica| replica.compacted);
    let configs: Vec<(String, Option<String>)> = if topic_name::is_internal(name) {
        internal::new_topic(name, internal).configs
    } else if compacted {
        vec![("cleanup.policy".into(), Some("compact".into()))]
    } else {
        ["retention.ms", "retention.bytes"]
            .map(|key| (key.to_owned(), Some("-1".to_owned())))
            .into()
    };
    let settings: Vec<String> = configs
        .iter()
        .map(|(key, value)| format!("{key}={}", value.as_deref().unwrap_or_default()))
        .collect();
    adoption.notes.push(format!(
        "topic {name} with id {topic_id} is adopted with {} partitions; its settings are in \
         ZooKeeper and not known here, it begins with {}",
        replicas.len(),
        settings.join(", ")
    ));
    for (key, value) in configs {
        let record = config_record((ConfigResourceType::Topic, name), &key, value.as_deref());
        adoption.records.push(record);
    }
    topic_id
}

/// Records for new partitions and for those whose log has a later leader epoch. Indexes without a
/// replica here belong to other brokers.
fn partitions(
    image: &MetadataImage,
    node: BrokerId,
    topic_id: Uuid,
    replicas: &[&PartitionFoundInLogDir],
    adoption: &mut ZkLogDirTopicImportResult,
) {
    let last = replicas.iter().map(|replica| replica.partition.0).max();
    for index in 0..=last.unwrap_or(-1) {
        let here = replicas.iter().find(|replica| replica.partition.0 == index);
        let topic = image.topic_by_id(topic_id);
        let known = topic.and_then(|topic| topic.partition(PartitionIndex(index)));
        let record = match (here, known) {
            (None, Some(_)) => continue,
            (Some(here), Some(known))
                if known.replicas.contains(&node) && known.leader_epoch >= here.leader_epoch =>
            {
                continue;
            }
            (Some(here), _) => PartitionRecord {
                partition_id: index,
                topic_id,
                replicas: vec![node.0],
                isr: vec![node.0],
                leader: node.0,
                leader_epoch: here.leader_epoch.0,
                directories: vec![here.directory],
                ..Default::default()
            },
            (None, None) => {
                adoption.notes.push(format!(
                    "partition {index} of the topic with id {topic_id} is on other brokers: \
                     it stays offline"
                ));
                PartitionRecord {
                    partition_id: index,
                    topic_id,
                    leader: -1,
                    ..Default::default()
                }
            }
        };
        adoption.records.push(MetadataRecord::Partition(record));
    }
}

#[cfg(test)]
mod tests {
    use protocol::ids::ProducerId;

    use super::*;
    use crate::testing::{apply, counted, image_with};

    const NODE: BrokerId = BrokerId(0);

    fn found(topic: &str, id: u8, partition: i32, epoch: i32) -> PartitionFoundInLogDir {
        PartitionFoundInLogDir {
            topic: topic.into(),
            topic_id: (id > 0).then_some(Uuid([id; 16])),
            partition: PartitionIndex(partition),
            leader_epoch: LeaderEpoch(epoch),
            compacted: topic == "c",
            directory: Uuid([7; 16]),
        }
    }

    fn adopted(image: &mut MetadataImage, found: &[PartitionFoundInLogDir]) -> Vec<String> {
        let internal = InternalTopicSettings {
            offsets_partitions: 50,
            offsets_replication_factor: 1,
            offsets_segment_bytes: 1 << 20,
            transaction_partitions: 50,
            transaction_replication_factor: 1,
            transaction_segment_bytes: 1 << 20,
            transaction_min_isr: 1,
            remote_log: None,
            share: Default::default(),
        };
        let adoption = adopt(image, NODE, found, &internal, &mut counted());
        apply(image, &adoption.records);
        adoption.notes
    }

    #[test]
    fn found_topics_are_adopted() {
        let mut image = image_with(1);
        let all = [
            found("t", 5, 0, 3),
            found("t", 5, 2, 0),
            found("c", 0, 0, 0),
            found("__consumer_offsets", 6, 0, 1),
        ];
        let notes = adopted(&mut image, &all);
        assert_eq!(
            notes.len(),
            4,
            "three topics, one partition on another broker: {notes:?}"
        );
        let t = image.topic("t").unwrap();
        assert_eq!((t.id, t.partitions.len()), (Uuid([5; 16]), 3));
        let state = t.partition(PartitionIndex(0)).unwrap();
        assert_eq!(
            (state.leader, state.leader_epoch),
            (Some(NODE), LeaderEpoch(3))
        );
        let elsewhere = t.partition(PartitionIndex(1)).unwrap();
        assert_eq!((elsewhere.leader, elsewhere.replicas.len()), (None, 0));
        assert_eq!(image.topic_overrides("t")["retention.ms"], "-1");
        assert_eq!(image.topic_overrides("c")["cleanup.policy"], "compact");
        let offsets = image.topic_overrides("__consumer_offsets");
        assert_eq!(offsets["cleanup.policy"], "compact");
        assert_eq!(image.next_producer_id(), ProducerId(1 << 62));
        assert_eq!(adopted(&mut image, &all), Vec::<String>::new());
    }

    #[test]
    fn later_changes_by_the_other_broker_are_adopted() {
        let mut image = image_with(1);
        adopted(
            &mut image,
            &[
                found("t", 5, 0, 3),
                found("u", 6, 0, 0),
                found("v", 8, 0, 0),
            ],
        );
        let before = image.next_producer_id();
        adopted(
            &mut image,
            &[
                found("t", 5, 0, 9),
                found("t", 5, 1, 9),
                found("u", 7, 0, 0),
            ],
        );
        let t = image.topic("t").unwrap();
        let epochs: Vec<i32> = t.partitions.values().map(|p| p.leader_epoch.0).collect();
        assert_eq!(epochs, [9, 9]);
        assert_eq!(
            image.topic("u").unwrap().id,
            Uuid([7; 16]),
            "created again by the other broker"
        );
        assert!(image.topic("v").is_none(), "deleted by the other broker");
        assert_eq!(image.next_producer_id(), before);
    }
}
