//! Converts an image to records, in the order of KRaft's snapshots.
//!
//! Invariant: applied to an empty image of the same cluster, the records produce the same image.

use protocol::ids::{BrokerId, PartitionIndex, ProducerId, Uuid};

use super::{
    METADATA_VERSION, MetadataImage, PartitionImage, RegisteredBroker, RegisteredController,
    TopicImage,
};
use crate::record::{
    BrokerEndpoint, BrokerFeature, ConfigRecord, ControllerEndpoint, ControllerFeature,
    FeatureLevelRecord, MetadataRecord, PartitionRecord, ProducerIdsRecord, RegisterBrokerRecord,
    RegisterControllerRecord, TopicRecord, ZkMigrationStateRecord,
};

impl MetadataImage {
    /// The records that produce this image.
    pub fn records(&self) -> Vec<MetadataRecord> {
        let mut records = self.feature_records();
        records.extend(self.brokers().map(|broker| broker_record(broker)));
        records.extend(self.controllers().map(|c| controller_record(c)));
        for topic in self.topics() {
            records.push(MetadataRecord::Topic(TopicRecord {
                name: topic.name.to_string().into(),
                topic_id: topic.id,
            }));
            records.extend(partition_records(topic));
        }
        for ((kind, name), overrides) in &*self.configs {
            records.extend(overrides.iter().map(|(key, value)| {
                MetadataRecord::Config(ConfigRecord {
                    resource_type: *kind as i8,
                    resource_name: name.clone().into(),
                    name: key.clone().into(),
                    value: Some(value.clone().into()),
                })
            }));
        }
        records.extend(self.preserved.quotas());
        records.extend(self.next_producer_id.map(producer_ids_record));
        records.extend(self.preserved.security());
        records
    }

    /// The metadata.version comes first, because it determines the format of the records after it.
    fn feature_records(&self) -> Vec<MetadataRecord> {
        let level = |name: &str, feature_level| {
            MetadataRecord::FeatureLevel(FeatureLevelRecord {
                name: name.to_owned().into(),
                feature_level,
            })
        };
        let mut records = Vec::new();
        records.extend(
            self.feature(METADATA_VERSION)
                .map(|at| level(METADATA_VERSION, at)),
        );
        let others = self
            .features()
            .filter(|(name, _)| ![METADATA_VERSION, super::KRAFT_VERSION].contains(name));
        records.extend(others.map(|(name, at)| level(name, at)));
        records.push(MetadataRecord::ZkMigrationState(ZkMigrationStateRecord {
            zk_migration_state: self.migration_state,
        }));
        records
    }
}

pub(crate) fn broker_record(broker: &RegisteredBroker) -> MetadataRecord {
    let endpoints = broker.endpoints.iter().map(|endpoint| BrokerEndpoint {
        name: endpoint.name.clone().into(),
        host: endpoint.host.clone().into(),
        port: endpoint.port,
        security_protocol: endpoint.security_protocol,
    });
    let features = broker.features.iter().map(|feature| BrokerFeature {
        name: feature.name.clone().into(),
        min_supported_version: feature.min,
        max_supported_version: feature.max,
    });
    MetadataRecord::RegisterBroker(RegisterBrokerRecord {
        broker_id: broker.id.0,
        is_migrating_zk_broker: broker.is_migrating_zk_broker,
        incarnation_id: broker.incarnation,
        broker_epoch: broker.epoch.0,
        end_points: endpoints.collect(),
        features: features.collect(),
        rack: broker.rack.clone().map(Into::into),
        fenced: broker.fenced,
        in_controlled_shutdown: broker.in_controlled_shutdown,
        log_dirs: broker.log_dirs.clone(),
    })
}

fn controller_record(controller: &RegisteredController) -> MetadataRecord {
    let endpoints = controller
        .endpoints
        .iter()
        .map(|endpoint| ControllerEndpoint {
            name: endpoint.name.clone().into(),
            host: endpoint.host.clone().into(),
            port: endpoint.port,
            security_protocol: endpoint.security_protocol,
        });
    let features = controller.features.iter().map(|feature| ControllerFeature {
        name: feature.name.clone().into(),
        min_supported_version: feature.min,
        max_supported_version: feature.max,
    });
    MetadataRecord::RegisterController(RegisterControllerRecord {
        controller_id: controller.id,
        incarnation_id: controller.incarnation,
        zk_migration_ready: controller.zk_migration_ready,
        end_points: endpoints.collect(),
        features: features.collect(),
    })
}

fn partition_records(topic: &TopicImage) -> impl Iterator<Item = MetadataRecord> {
    let partitions = topic.partitions.iter();
    partitions.map(|(index, partition)| partition_record(topic.id, *index, partition))
}

pub(crate) fn partition_record(
    topic_id: Uuid,
    index: PartitionIndex,
    partition: &PartitionImage,
) -> MetadataRecord {
    let ids = |brokers: &[BrokerId]| brokers.iter().map(|id| id.0).collect::<Vec<_>>();
    let PartitionImage {
        replicas,
        directories,
        isr,
        removing,
        adding,
        leader,
        recovery,
        leader_epoch,
        partition_epoch,
        eligible_leaders: _,
        last_eligible_leaders: _,
    } = partition;
    MetadataRecord::Partition(PartitionRecord {
        partition_id: index.0,
        topic_id,
        replicas: ids(replicas),
        isr: ids(isr),
        removing_replicas: ids(removing),
        adding_replicas: ids(adding),
        leader: leader.map_or(-1, |leader| leader.0),
        leader_recovery_state: *recovery as i8,
        leader_epoch: leader_epoch.0,
        partition_epoch: partition_epoch.0,
        directories: directories.clone(),
        // These fields exist from metadata.version 4.0 on.
        eligible_leader_replicas: None,
        last_known_elr: None,
    })
}

/// A snapshot does not record which broker got the last block.
fn producer_ids_record(next: ProducerId) -> MetadataRecord {
    MetadataRecord::ProducerIds(ProducerIdsRecord {
        broker_id: -1,
        broker_epoch: -1,
        next_producer_id: next.0,
    })
}
