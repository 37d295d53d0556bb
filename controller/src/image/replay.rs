//! Applies records to the image as KRaft does.
//!
//! A record that does not fit (a partition of an unknown topic, an earlier registration of a
//! broker) is an error and leaves the image unchanged. A log with such a record is damaged.

use std::sync::Arc;

use protocol::ids::{BrokerEpoch, BrokerId, LeaderEpoch, Offset, PartitionIndex, ProducerId, Uuid};

use super::brokers::DIRECTORY_MIGRATING;
use super::{
    AdvertisedEndpoint, ConfigResourceType, CopyOnWriteSortedMap, LeaderRecoveryState,
    MetadataImage, PartitionEpoch, PartitionImage, RegisteredBroker, SupportedFeature, TopicImage,
};
use crate::fail_over::EarlyFencing;
use crate::record::{
    BrokerRegistrationChangeRecord, ConfigRecord, MetadataRecord, PartitionChangeRecord,
    PartitionRecord, RegisterBrokerRecord, broker_ids,
};

/// The reason why a record does not fit the image.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum MetadataRecordReplayError {
    /// The topic does not exist.
    #[error("no topic has the id {0}")]
    UnknownTopic(Uuid),
    /// The topic does not exist.
    #[error("no topic has the name {0}")]
    UnknownTopicName(String),
    /// The partition does not exist.
    #[error("topic {0} has no partition {1}")]
    UnknownPartition(Uuid, PartitionIndex),
    /// The broker is not registered.
    #[error("broker {0} is not registered")]
    UnknownBroker(BrokerId),
    /// The record is for another registration of the broker.
    #[error("broker {broker} is registered with epoch {registered}, the record has {given}")]
    BrokerEpoch {
        /// The id of the broker.
        broker: BrokerId,
        /// The epoch in the image.
        registered: BrokerEpoch,
        /// The epoch in the record.
        given: BrokerEpoch,
    },
    /// Producer ids would be allocated twice.
    #[error("next producer id {given} is not greater than {current}")]
    ProducerIds {
        /// The next producer id in the image.
        current: ProducerId,
        /// The next producer id in the record.
        given: ProducerId,
    },
    /// A field has an unknown value.
    #[error("{record} has the value {value} in {field}")]
    Field {
        /// The type of the record.
        record: &'static str,
        /// The name of the field.
        field: &'static str,
        /// The value of the field.
        value: i64,
    },
    /// A transaction begins inside another one.
    #[error("a metadata transaction begins inside another")]
    NestedTransaction,
    /// A transaction ends that has not begun.
    #[error("a metadata transaction ends that never began")]
    NoTransaction,
}

const NO_LEADER: i32 = -1;
const NO_LEADER_CHANGE: i32 = -2;

impl MetadataImage {
    /// Applies a record. After an error the image is unchanged. Begin, end and abort of a
    /// transaction have no effect here: see [`super::TransactionalMetadataImageReplayer`].
    pub fn apply(&mut self, record: &MetadataRecord) -> Result<(), MetadataRecordReplayError> {
        match record {
            MetadataRecord::RegisterBroker(record) => self.register_broker(record),
            MetadataRecord::UnregisterBroker(record) => {
                let broker = BrokerId(record.broker_id);
                self.registered(broker, BrokerEpoch(record.broker_epoch))?;
                Arc::make_mut(&mut self.brokers).remove(&broker);
            }
            MetadataRecord::FenceBroker(record) => {
                self.change_broker(record.id, record.epoch, |broker| broker.fenced = true)?;
            }
            MetadataRecord::UnfenceBroker(record) => {
                self.change_broker(record.id, record.epoch, |broker| broker.fenced = false)?;
            }
            MetadataRecord::BrokerRegistrationChange(record) => self.change_registration(record)?,
            MetadataRecord::RegisterController(record) => {
                Arc::make_mut(&mut self.controllers).insert(record.controller_id, record.clone());
            }
            MetadataRecord::UnregisterController(record) => {
                Arc::make_mut(&mut self.controllers).remove(&record.controller_id);
            }
            MetadataRecord::Topic(record) => {
                let topic = TopicImage {
                    name: Arc::from(&*record.name),
                    id: record.topic_id,
                    partitions: CopyOnWriteSortedMap::default(),
                };
                Arc::make_mut(&mut self.topics).insert(topic);
            }
            MetadataRecord::Partition(record) => self.set_partition(record)?,
            MetadataRecord::PartitionChange(record) => self.change_partition(record)?,
            MetadataRecord::ClearElr(record) => self.clear_elr(&record.topic_name)?,
            MetadataRecord::RemoveTopic(record) => self.remove_topic(record.topic_id)?,
            MetadataRecord::Config(record) => self.set_config(record)?,
            // Kafka 3.9 and earlier releases of chiplog wrote it, without changing the quorum.
            MetadataRecord::FeatureLevel(record) if record.name == super::KRAFT_VERSION => {}
            MetadataRecord::FeatureLevel(record) => {
                self.set_feature(&record.name, record.feature_level)
            }
            MetadataRecord::ProducerIds(record) => {
                let (current, given) =
                    (self.next_producer_id(), ProducerId(record.next_producer_id));
                if self.next_producer_id.is_some() && given <= current {
                    return Err(MetadataRecordReplayError::ProducerIds { current, given });
                }
                self.next_producer_id = Some(given);
            }
            MetadataRecord::AccessControlEntry(record) => self.acls.insert(record),
            MetadataRecord::RemoveAccessControlEntry(record) => self.acls.remove(record.id),
            MetadataRecord::ZkMigrationState(record) => {
                self.migration_state = record.zk_migration_state
            }
            MetadataRecord::ClientQuota(_)
            | MetadataRecord::UserScramCredential(_)
            | MetadataRecord::RemoveUserScramCredential(_) => {
                Arc::make_mut(&mut self.preserved).apply(record)
            }
            MetadataRecord::DelegationToken(token) => {
                let tokens = Arc::make_mut(&mut self.delegation_tokens);
                tokens.insert(token.token_id.to_string(), Arc::new(token.clone()));
            }
            MetadataRecord::RemoveDelegationToken(removed) => {
                Arc::make_mut(&mut self.delegation_tokens).remove(&*removed.token_id);
            }
            MetadataRecord::NoOp(_)
            | MetadataRecord::BeginTransaction(_)
            | MetadataRecord::EndTransaction(_)
            | MetadataRecord::AbortTransaction(_) => {}
        }
        Ok(())
    }

    fn register_broker(&mut self, record: &RegisterBrokerRecord) {
        let endpoints = record.end_points.iter().map(|given| AdvertisedEndpoint {
            name: given.name.to_string(),
            host: given.host.to_string(),
            port: given.port,
            security_protocol: given.security_protocol,
        });
        let features = record.features.iter().map(|given| SupportedFeature {
            name: given.name.to_string(),
            min: given.min_supported_version,
            max: given.max_supported_version,
        });
        let broker = RegisteredBroker {
            id: BrokerId(record.broker_id),
            epoch: BrokerEpoch(record.broker_epoch),
            incarnation: record.incarnation_id,
            endpoints: endpoints.collect(),
            features: features.collect(),
            rack: record.rack.as_deref().map(str::to_owned),
            fenced: record.fenced,
            in_controlled_shutdown: record.in_controlled_shutdown,
            log_dirs: record.log_dirs.clone(),
            cordoned_log_dirs: record.cordoned_log_dirs.clone(),
            is_migrating_zk_broker: record.is_migrating_zk_broker,
            early_fencing: EarlyFencing::from_code(record.chiplog_early_fencing),
            compares_logs: record.chiplog_compares_logs,
            min_insync_replicas: usize::try_from(record.chiplog_min_insync_replicas)
                .ok()
                .filter(|it| *it > 0),
        };
        Arc::make_mut(&mut self.brokers).insert(broker.id, Arc::new(broker));
    }

    fn registered(
        &self,
        id: BrokerId,
        epoch: BrokerEpoch,
    ) -> Result<&Arc<RegisteredBroker>, MetadataRecordReplayError> {
        let broker = self
            .broker(id)
            .ok_or(MetadataRecordReplayError::UnknownBroker(id))?;
        if broker.epoch != epoch {
            return Err(MetadataRecordReplayError::BrokerEpoch {
                broker: id,
                registered: broker.epoch,
                given: epoch,
            });
        }
        Ok(broker)
    }

    fn change_broker(
        &mut self,
        id: i32,
        epoch: i64,
        change: impl FnOnce(&mut RegisteredBroker),
    ) -> Result<(), MetadataRecordReplayError> {
        let mut broker = self.registered(BrokerId(id), BrokerEpoch(epoch))?.clone();
        change(Arc::make_mut(&mut broker));
        Arc::make_mut(&mut self.brokers).insert(broker.id, broker);
        Ok(())
    }

    fn change_registration(
        &mut self,
        record: &BrokerRegistrationChangeRecord,
    ) -> Result<(), MetadataRecordReplayError> {
        let reject = |field, value| Err(unknown("BrokerRegistrationChangeRecord", field, value));
        let fenced = match record.fenced {
            0 => None,
            1 => Some(true),
            -1 => Some(false),
            other => return reject("fenced", other),
        };
        let shutdown = match record.in_controlled_shutdown {
            0 => None,
            1 => Some(true),
            other => return reject("inControlledShutdown", other),
        };
        self.change_broker(record.broker_id, record.broker_epoch, |broker| {
            broker.fenced = fenced.unwrap_or(broker.fenced);
            broker.in_controlled_shutdown = shutdown.unwrap_or(broker.in_controlled_shutdown);
            if !record.log_dirs.is_empty() {
                broker.log_dirs.clone_from(&record.log_dirs);
            }
            if record.cordoned_log_dirs.is_some() {
                broker
                    .cordoned_log_dirs
                    .clone_from(&record.cordoned_log_dirs);
            }
        })
    }

    fn set_partition(&mut self, record: &PartitionRecord) -> Result<(), MetadataRecordReplayError> {
        let listed = |ids: &Option<Vec<i32>>| broker_ids(ids.as_deref().unwrap_or(&[]));
        let partition = PartitionImage {
            replicas: broker_ids(&record.replicas),
            directories: per_replica(&record.directories, record.replicas.len()),
            isr: broker_ids(&record.isr),
            removing: broker_ids(&record.removing_replicas),
            adding: broker_ids(&record.adding_replicas),
            leader: leader(record.leader),
            recovery: recovery("PartitionRecord", record.leader_recovery_state)?,
            leader_epoch: LeaderEpoch(record.leader_epoch),
            partition_epoch: PartitionEpoch(record.partition_epoch),
            eligible_leaders: listed(&record.chiplog_eligible),
            unclean: broker_ids(&record.chiplog_unclean),
            elr: listed(&record.eligible_leader_replicas),
            last_eligible_leaders: listed(&record.last_known_elr),
            restored_end: Some(Offset(record.chiplog_restored_end)).filter(|it| it.0 > 0),
            move_rate: record.chiplog_move_rate.unsigned_abs(),
        };
        let index = PartitionIndex(record.partition_id);
        self.put_partition(record.topic_id, index, partition)
    }

    fn change_partition(
        &mut self,
        record: &PartitionChangeRecord,
    ) -> Result<(), MetadataRecordReplayError> {
        let (id, index) = (record.topic_id, PartitionIndex(record.partition_id));
        let topic = self.topic_by_id(id);
        let topic = topic.ok_or(MetadataRecordReplayError::UnknownTopic(id))?;
        let unknown = MetadataRecordReplayError::UnknownPartition(id, index);
        let mut next = topic.partition(index).ok_or(unknown)?.clone();
        let change = |list: &mut Vec<BrokerId>, to: &Option<Vec<i32>>| {
            if let Some(to) = to {
                *list = broker_ids(to);
            }
        };
        change(&mut next.replicas, &record.replicas);
        change(&mut next.isr, &record.isr);
        change(&mut next.removing, &record.removing_replicas);
        change(&mut next.adding, &record.adding_replicas);
        // A move ends with its reassignment, whichever controller completes, cancels or replaces that.
        let lists = [
            &record.replicas,
            &record.removing_replicas,
            &record.adding_replicas,
        ];
        if record.chiplog_move_rate != 0 || lists.iter().any(|it| it.is_some()) {
            next.move_rate = match next.is_reassigning() {
                true => record.chiplog_move_rate.unsigned_abs(),
                false => 0,
            };
        }
        // A controller of Kafka does not maintain chiplog's lists, so its change ends them.
        let may_outdate =
            record.isr.is_some() || record.replicas.is_some() || record.leader != NO_LEADER_CHANGE;
        if may_outdate || record.chiplog_eligible.is_some() {
            next.eligible_leaders = broker_ids(record.chiplog_eligible.as_deref().unwrap_or(&[]));
            next.unclean = broker_ids(&record.chiplog_unclean);
        }
        change(&mut next.elr, &record.eligible_leader_replicas);
        change(&mut next.last_eligible_leaders, &record.last_known_elr);
        let directories = record.directories.as_deref().unwrap_or(&next.directories);
        next.directories = per_replica(directories, next.replicas.len());
        if record.leader != NO_LEADER_CHANGE {
            next.leader = leader(record.leader);
            next.leader_epoch = LeaderEpoch(next.leader_epoch.0.wrapping_add(1));
        }
        if record.leader_recovery_state != -1 {
            next.recovery = recovery("PartitionChangeRecord", record.leader_recovery_state)?;
        }
        next.partition_epoch = PartitionEpoch(next.partition_epoch.0.wrapping_add(1));
        self.put_partition(id, index, next)
    }

    /// An empty name means all topics. As on Kafka's nodes, the partition epoch rises where one of Kafka's lists ends.
    fn clear_elr(&mut self, name: &str) -> Result<(), MetadataRecordReplayError> {
        if !name.is_empty() && self.topic(name).is_none() {
            return Err(MetadataRecordReplayError::UnknownTopicName(name.to_owned()));
        }
        let before = self.clone();
        let degraded = before.degraded_partitions();
        for (topic, index, now) in degraded.filter(|it| name.is_empty() || *it.0.name == *name) {
            let mut next = now.clone();
            if !now.elr.is_empty() || !now.last_eligible_leaders.is_empty() {
                next.partition_epoch = PartitionEpoch(now.partition_epoch.0.wrapping_add(1));
            }
            next.elr.clear();
            next.last_eligible_leaders.clear();
            next.eligible_leaders.clear();
            next.unclean.retain(|id| now.isr.contains(id));
            self.put_partition(topic.id, index, next)?;
        }
        Ok(())
    }

    fn put_partition(
        &mut self,
        id: Uuid,
        index: PartitionIndex,
        partition: PartitionImage,
    ) -> Result<(), MetadataRecordReplayError> {
        let topics = Arc::make_mut(&mut self.topics);
        let is_degraded = partition.is_degraded();
        let topic = topics.by_id_mut(id);
        let topic = topic.ok_or(MetadataRecordReplayError::UnknownTopic(id))?;
        topic.partitions.insert(index, partition);
        if is_degraded {
            topics.degraded.insert((id, index), ());
        } else if topics.degraded.contains_key(&(id, index)) {
            topics.degraded.remove(&(id, index));
        }
        Ok(())
    }

    fn remove_topic(&mut self, id: Uuid) -> Result<(), MetadataRecordReplayError> {
        let removed = Arc::make_mut(&mut self.topics)
            .remove(id)
            .ok_or(MetadataRecordReplayError::UnknownTopic(id))?;
        if crate::tiered::is_tiered(self, &removed.name)
            || crate::tiered::deletes_remote_records(self, &removed.name)
        {
            const REMEMBERED_MAX: usize = 10_000;
            let ids = Arc::make_mut(&mut self.removed_tiered_topics);
            if ids.len() == REMEMBERED_MAX {
                ids.pop_front();
            }
            ids.push_back(id);
        }
        let resource = (ConfigResourceType::Topic, removed.name.to_string());
        if self.configs.contains_key(&resource) {
            self.count_flush_overrides(&resource, &Default::default());
            Arc::make_mut(&mut self.configs).remove(&resource);
        }
        Ok(())
    }

    fn set_config(&mut self, record: &ConfigRecord) -> Result<(), MetadataRecordReplayError> {
        let kind = ConfigResourceType::from_wire(record.resource_type).ok_or(unknown(
            "ConfigRecord",
            "resourceType",
            record.resource_type,
        ))?;
        let resource = (kind, record.resource_name.to_string());
        let mut overrides = self.configs.get(&resource).cloned().unwrap_or_default();
        let changed = Arc::make_mut(&mut overrides);
        match &record.value {
            Some(value) => changed.insert(record.name.to_string(), value.to_string()),
            None => changed.remove(&*record.name),
        };
        self.count_flush_overrides(&resource, &overrides);
        let configs = Arc::make_mut(&mut self.configs);
        match overrides.is_empty() {
            true => drop(configs.remove(&resource)),
            false => configs.insert(resource, overrides),
        }
        Ok(())
    }

    pub(super) fn set_feature(&mut self, name: &str, level: i16) {
        if name == super::METADATA_VERSION {
            self.acls.set_level(level);
        }
        let features = Arc::make_mut(&mut self.features);
        match level {
            0 => features.remove(name),
            level => features.insert(name.into(), level),
        };
    }
}

fn unknown(record: &'static str, field: &'static str, value: i8) -> MetadataRecordReplayError {
    MetadataRecordReplayError::Field {
        record,
        field,
        value: value.into(),
    }
}

fn recovery(
    record: &'static str,
    value: i8,
) -> Result<LeaderRecoveryState, MetadataRecordReplayError> {
    LeaderRecoveryState::from_wire(value).ok_or(unknown(record, "leaderRecoveryState", value))
}

fn leader(id: i32) -> Option<BrokerId> {
    (id != NO_LEADER).then_some(BrokerId(id))
}

/// The directories, or the reserved id for every replica if their number differs.
fn per_replica(directories: &[Uuid], replicas: usize) -> Vec<Uuid> {
    if directories.len() == replicas {
        directories.to_vec()
    } else {
        vec![DIRECTORY_MIGRATING; replicas]
    }
}
