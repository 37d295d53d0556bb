//! Converts an image to records, in the order of KRaft's snapshots.
//!
//! Invariant: applied to an empty image of the same cluster, the records produce the same image.

use protocol::ids::{BrokerId, PartitionIndex, Uuid};

use super::{KRAFT_VERSION, METADATA_VERSION, MetadataImage, PartitionImage, RegisteredBroker};
use crate::record::{
    MetadataRecord, PartitionRecord, RegisterBrokerRecord, ZkMigrationStateRecord, config_record,
    feature_record, next_producer_id_record, raw_ids, topic_record,
};
use crate::record_codec::MIGRATION_LEVEL_MIN;

impl MetadataImage {
    /// The records that produce this image.
    pub fn records(&self) -> Vec<MetadataRecord> {
        let mut records = self.feature_records();
        records.extend(self.brokers().map(|broker| broker_record(broker)));
        let controllers = self.controllers().cloned();
        records.extend(controllers.map(MetadataRecord::RegisterController));
        for topic in self.topics() {
            records.push(topic_record(&topic.name, topic.id));
            for (index, partition) in &topic.partitions {
                records.push(partition_record(topic.id, *index, partition));
            }
        }
        for ((kind, name), overrides) in &*self.configs {
            for (key, value) in &**overrides {
                records.push(config_record((*kind, name), key, Some(value)));
            }
        }
        records.extend(self.preserved.quotas());
        let next_id = self.next_producer_id;
        records.extend(next_id.map(|id| next_producer_id_record(id.0)));
        records.extend(self.acls.records());
        records.extend(self.preserved.security());
        let tokens = self.delegation_tokens().cloned();
        records.extend(tokens.map(MetadataRecord::DelegationToken));
        records
    }

    /// The metadata.version comes first, because it determines the format of the records after it.
    fn feature_records(&self) -> Vec<MetadataRecord> {
        let version = self.feature(METADATA_VERSION);
        let mut records = Vec::from_iter(version.map(|at| feature_record(METADATA_VERSION, at)));
        let others = self
            .features()
            .filter(|(name, _)| ![METADATA_VERSION, KRAFT_VERSION].contains(name));
        records.extend(others.map(|(name, at)| feature_record(name, at)));
        if self.migration_state != 0 || version.is_none_or(|at| at >= MIGRATION_LEVEL_MIN) {
            records.push(MetadataRecord::ZkMigrationState(ZkMigrationStateRecord {
                zk_migration_state: self.migration_state,
            }));
        }
        records
    }
}

pub(crate) fn broker_record(broker: &RegisteredBroker) -> MetadataRecord {
    MetadataRecord::RegisterBroker(RegisterBrokerRecord {
        broker_id: broker.id.0,
        is_migrating_zk_broker: broker.is_migrating_zk_broker,
        incarnation_id: broker.incarnation,
        broker_epoch: broker.epoch.0,
        end_points: broker.endpoints.iter().map(|it| it.record()).collect(),
        features: broker.features.iter().map(|it| it.record()).collect(),
        rack: broker.rack.clone().map(Into::into),
        fenced: broker.fenced,
        in_controlled_shutdown: broker.in_controlled_shutdown,
        log_dirs: broker.log_dirs.clone(),
        chiplog_early_fencing: broker.early_fencing.code(),
        chiplog_compares_logs: broker.compares_logs,
        chiplog_min_insync_replicas: broker.min_insync_replicas.map_or(0, |it| it as i32),
        cordoned_log_dirs: broker.cordoned_log_dirs.clone(),
    })
}

pub(crate) fn partition_record(
    topic_id: Uuid,
    index: PartitionIndex,
    partition: &PartitionImage,
) -> MetadataRecord {
    let unless_empty = |ids: &[BrokerId]| (!ids.is_empty()).then(|| raw_ids(ids));
    MetadataRecord::Partition(PartitionRecord {
        partition_id: index.0,
        topic_id,
        replicas: raw_ids(&partition.replicas),
        isr: raw_ids(&partition.isr),
        removing_replicas: raw_ids(&partition.removing),
        adding_replicas: raw_ids(&partition.adding),
        leader: partition.leader.map_or(-1, |leader| leader.0),
        leader_recovery_state: partition.recovery as i8,
        leader_epoch: partition.leader_epoch.0,
        partition_epoch: partition.partition_epoch.0,
        directories: partition.directories.clone(),
        eligible_leader_replicas: unless_empty(&partition.elr),
        last_known_elr: unless_empty(&partition.last_eligible_leaders),
        chiplog_eligible: unless_empty(&partition.eligible_leaders),
        chiplog_unclean: raw_ids(&partition.unclean),
        chiplog_restored_end: partition.restored_end.map_or(0, |it| it.0),
        chiplog_move_rate: partition.move_rate.cast_signed(),
    })
}
