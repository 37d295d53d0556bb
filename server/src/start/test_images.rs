//! Metadata images for the tests of the guards against lost data: this broker, and one partition `t-0`.

use controller::MetadataRecord;
use controller::image::{METADATA_VERSION, MetadataImage, PartitionImage};
use controller::record::{FeatureLevelRecord, PartitionRecord, RegisterBrokerRecord, TopicRecord};
use protocol::ids::{BrokerEpoch, BrokerId, PartitionIndex, Uuid};

pub(super) const ME: BrokerId = BrokerId(1);
pub(super) const EPOCH: BrokerEpoch = BrokerEpoch(50);
/// The log directory that has this broker's replica.
pub(super) const DIRECTORY: Uuid = Uuid([1; 16]);
/// Its other log directory.
pub(super) const SECOND_DIRECTORY: Uuid = Uuid([2; 16]);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum ControllerKind {
    /// It compares logs.
    Chiplog,
    Kafka,
    /// With `metadata.version` 3.6, which has no directories.
    OlderKafka,
}

/// A partition without a leader, with a replica on this broker and one on broker 2.
pub(super) fn with_isr(isr: &[i32]) -> PartitionRecord {
    PartitionRecord {
        replicas: vec![ME.0, 2],
        directories: vec![DIRECTORY, Uuid([9; 16])],
        isr: isr.to_vec(),
        leader: -1,
        ..Default::default()
    }
}

/// With an empty ISR, broker 2 as the last leader, and this broker in Kafka's list of eligible replicas.
pub(super) fn eligible() -> PartitionRecord {
    PartitionRecord {
        eligible_leader_replicas: Some(vec![ME.0]),
        last_known_elr: Some(vec![2]),
        ..with_isr(&[])
    }
}

pub(super) fn unreplicated() -> PartitionRecord {
    PartitionRecord {
        replicas: vec![ME.0],
        directories: vec![DIRECTORY],
        ..with_isr(&[ME.0])
    }
}

pub(super) fn image(controller: ControllerKind, partition: PartitionRecord) -> MetadataImage {
    let topic_id = Uuid([7; 16]);
    let records = [
        MetadataRecord::FeatureLevel(FeatureLevelRecord {
            name: METADATA_VERSION.into(),
            feature_level: match controller {
                ControllerKind::OlderKafka => 14,
                ControllerKind::Chiplog | ControllerKind::Kafka => 21,
            },
        }),
        MetadataRecord::RegisterBroker(RegisterBrokerRecord {
            broker_id: ME.0,
            broker_epoch: EPOCH.0,
            log_dirs: vec![DIRECTORY, SECOND_DIRECTORY],
            chiplog_compares_logs: controller == ControllerKind::Chiplog,
            ..Default::default()
        }),
        MetadataRecord::Topic(TopicRecord {
            name: "t".into(),
            topic_id,
        }),
        MetadataRecord::Partition(PartitionRecord {
            topic_id,
            partition_id: 0,
            ..partition
        }),
    ];
    let mut image = MetadataImage::new("cluster");
    for record in &records {
        image.apply(record).unwrap();
    }
    image
}

pub(super) fn state(image: &MetadataImage) -> &PartitionImage {
    let topic = image.topic("t").unwrap();
    topic.partition(PartitionIndex(0)).unwrap()
}
