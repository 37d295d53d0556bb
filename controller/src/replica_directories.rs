//! The log directory of each replica (KIP-858). A broker reports the directory when it has created
//! the replica, and before it moves the replica's log to another one.
//!
//! Paths are not known here. Neither leader nor epochs change with the directory.

use protocol::ids::{BrokerId, Offset, Uuid};

use crate::decision::MetadataRecordsAndResponse;
use crate::image::{METADATA_VERSION, MetadataImage, PartitionImage};
use crate::partition_change::TopicIdPartition;
use crate::record::{MetadataRecord, PartitionChangeRecord};

/// The lowest metadata.version whose records have directories: 3.7-IV2.
pub(crate) const LEVEL_MIN: i16 = 17;

/// The directory of a broker's replica; `None` if the broker has not reported one.
pub fn directory_of(partition: &PartitionImage, broker: BrokerId) -> Option<Uuid> {
    let mut replicas = partition.replicas.iter().zip(&partition.directories);
    let directory = *replicas.find(|(replica, _)| **replica == broker)?.1;
    (!is_reserved(directory)).then_some(directory)
}

const INCOMPLETE_PREFIX: &[u8] = b"chiplog<";

/// A directory that no broker has, for a log that lacks committed records. The id contains the log's end, so that a
/// later start can tell the same log from one that was put back, although no other replica is running.
pub fn directory_of_incomplete_log(end: Offset) -> Uuid {
    let mut id = [0; 16];
    id[..8].copy_from_slice(INCOMPLETE_PREFIX);
    id[8..].copy_from_slice(&end.0.to_be_bytes());
    Uuid(id)
}

pub(crate) fn is_of_incomplete_log(directory: Uuid) -> bool {
    directory.0.starts_with(INCOMPLETE_PREFIX)
}

/// Low ids are reserved for directories that are unassigned, lost or not reported.
pub(crate) fn is_reserved(directory: Uuid) -> bool {
    u128::from_be_bytes(directory.0) < 100
}

/// Whether records can contain log directories. Kafka does not start if a record contains them although
/// the metadata.version is too low. A log without a metadata.version gets the highest.
pub fn are_recorded(image: &MetadataImage) -> bool {
    image
        .feature(METADATA_VERSION)
        .is_none_or(|level| level >= LEVEL_MIN)
}

/// The log directory of a replica.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct AssignedDirectory {
    /// The partition that the replica belongs to.
    pub partition: TopicIdPartition,
    /// The id of the directory.
    pub directory: Uuid,
}

/// Records the directories of `broker`'s replicas. Replicas that the broker no longer has are
/// ignored, and so are all where the metadata.version has no directories.
pub fn assign(
    image: &MetadataImage,
    broker: BrokerId,
    assigned: &[AssignedDirectory],
) -> MetadataRecordsAndResponse<()> {
    let assigned = assigned.iter().filter(|_| are_recorded(image));
    let change = |one: &AssignedDirectory| assign_one(image, broker, *one);
    MetadataRecordsAndResponse {
        records: assigned.filter_map(change).collect(),
        outcome: (),
    }
}

fn assign_one(
    image: &MetadataImage,
    broker: BrokerId,
    assigned: AssignedDirectory,
) -> Option<MetadataRecord> {
    let TopicIdPartition { topic, index } = assigned.partition;
    let partition = image.topic_by_id(topic)?.partition(index)?;
    let mut directories = partition.directories.clone();
    let replicas = partition.replicas.iter().zip(&mut directories);
    for (_, known) in replicas.filter(|(replica, _)| **replica == broker) {
        *known = assigned.directory;
    }
    (directories != partition.directories).then(|| {
        MetadataRecord::PartitionChange(PartitionChangeRecord {
            partition_id: index.0,
            topic_id: topic,
            directories: Some(directories),
            ..PartitionChangeRecord::default()
        })
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::record::{FeatureLevelRecord, PartitionRecord, TopicRecord};
    use crate::testing::{apply, image_with};
    use protocol::ids::PartitionIndex;

    const TOPIC: Uuid = Uuid([3; 16]);

    fn image(level: i16) -> MetadataImage {
        let mut image = image_with(2);
        let records = [
            MetadataRecord::FeatureLevel(FeatureLevelRecord {
                name: METADATA_VERSION.into(),
                feature_level: level,
            }),
            MetadataRecord::Topic(TopicRecord {
                name: "t".into(),
                topic_id: TOPIC,
            }),
            MetadataRecord::Partition(PartitionRecord {
                partition_id: 0,
                topic_id: TOPIC,
                replicas: vec![0, 1],
                isr: vec![0, 1],
                directories: vec![Uuid([7; 16]), Uuid([0; 16])],
                ..Default::default()
            }),
        ];
        apply(&mut image, &records);
        image
    }

    #[test]
    fn only_the_directory_of_the_replica_changes() {
        let partition = TopicIdPartition {
            topic: TOPIC,
            index: PartitionIndex(0),
        };
        let eight = AssignedDirectory {
            partition,
            directory: Uuid([8; 16]),
        };
        let mut image = image(LEVEL_MIN);
        let reported = |image: &MetadataImage, broker| {
            let topic = image.topic_by_id(TOPIC).unwrap();
            directory_of(topic.partition(partition.index).unwrap(), BrokerId(broker))
        };
        assert_eq!(reported(&image, 0), Some(Uuid([7; 16])));
        assert_eq!(reported(&image, 1), None);
        let before = image.topic_by_id(TOPIC).unwrap().clone();
        for round in 0..2 {
            let decision = assign(&image, BrokerId(1), &[eight]);
            assert_eq!(decision.records.len(), 1 - round, "once");
            apply(&mut image, &decision.records);
        }
        assert_eq!(reported(&image, 0), Some(Uuid([7; 16])));
        assert_eq!(reported(&image, 1), Some(Uuid([8; 16])));
        let (was, is) = (before, image.topic_by_id(TOPIC).unwrap());
        let [was, is] = [&was, is].map(|topic| topic.partition(partition.index).unwrap());
        assert_eq!((was.leader, was.leader_epoch), (is.leader, is.leader_epoch));
        assert_eq!((&was.isr, &was.replicas), (&is.isr, &is.replicas));
        let unaffected = assign(&image, BrokerId(5), &[eight]);
        assert_eq!(unaffected.records, []);
    }

    #[test]
    fn older_metadata_versions_have_no_directories() {
        let partition = TopicIdPartition {
            topic: TOPIC,
            index: PartitionIndex(0),
        };
        let directory = Uuid([8; 16]);
        let decision = assign(
            &image(LEVEL_MIN - 1),
            BrokerId(0),
            &[AssignedDirectory {
                partition,
                directory,
            }],
        );
        assert_eq!(decision.records, []);
    }
}
