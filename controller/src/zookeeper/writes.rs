//! What a broker writes to ZooKeeper for the records of a decision. Leaders and in-sync replicas are
//! written by [`crate::zk_control`].

use std::collections::BTreeMap;

use protocol::error::ErrorCode;
use protocol::ids::{BrokerId, PartitionIndex, Uuid};
use protocol::scram_formatter::ScramMechanism;

use super::client_settings::{credential_text, quota_text};
use super::cluster_and_producer_ids::ProducerIdBlock;
use super::config_entity::ConfigEntity;
use super::entity_settings::EntityConfigs;
use super::image_records::of_client;
use super::topic_assignment::{ReplicaAssignment, TopicAssignment};
use crate::decision::ApiError;
use crate::image::{ConfigResourceType, MetadataImage};
use crate::record::{MetadataRecord, PartitionChangeRecord, broker_ids};

/// New values of settings by key; `None` removes a setting.
pub type SettingChanges = Vec<(String, Option<String>)>;

/// What a broker writes to ZooKeeper.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ZkMetadataWrites {
    /// Entities with their changed settings.
    pub settings: Vec<(ConfigEntity, SettingChanges)>,
    /// New topics.
    pub topics: Vec<(String, TopicAssignment)>,
    /// New partitions of existing topics.
    pub partitions: BTreeMap<String, Vec<(PartitionIndex, ReplicaAssignment)>>,
    /// Topics whose deletion is requested.
    pub deletions: Vec<String>,
    /// A new block of producer ids.
    pub producer_ids: Option<ProducerIdBlock>,
}

impl ZkMetadataWrites {
    /// The writes for the records of a decision on `image`. Rejects those that have no place in
    /// ZooKeeper with NOT_CONTROLLER.
    pub fn of(
        image: &MetadataImage,
        records: &[MetadataRecord],
    ) -> Result<ZkMetadataWrites, ApiError> {
        let mut writes = ZkMetadataWrites::default();
        let mut names: BTreeMap<Uuid, usize> = BTreeMap::new();
        for record in records {
            match record {
                MetadataRecord::Config(record) => {
                    let name = &*record.resource_name;
                    let entity = match ConfigResourceType::from_wire(record.resource_type) {
                        Some(ConfigResourceType::Topic) => ConfigEntity::Topic(name.to_owned()),
                        Some(ConfigResourceType::Broker) => {
                            ConfigEntity::Broker(name.parse().ok().map(BrokerId))
                        }
                        _ => return Err(no_such_settings()),
                    };
                    let value = record.value.as_deref().map(str::to_owned);
                    writes.set(entity, &record.name, value);
                }
                MetadataRecord::ClientQuota(record) => {
                    let parts = record.entity.iter().map(|part| {
                        let name = part.entity_name.as_deref().map(str::to_owned);
                        (part.entity_type.to_string(), name)
                    });
                    let mut client: Vec<_> = parts.collect();
                    client.sort();
                    let entity = of_client(&client).ok_or_else(no_such_settings)?;
                    let value = quota_text(&entity, &record.key, record.value);
                    writes.set(entity, &record.key, (!record.remove).then_some(value));
                }
                MetadataRecord::Topic(record) => {
                    names.insert(record.topic_id, writes.topics.len());
                    let topic = TopicAssignment {
                        topic_id: Some(record.topic_id),
                        partitions: Vec::new(),
                    };
                    writes.topics.push((record.name.to_string(), topic));
                }
                MetadataRecord::Partition(record) => {
                    let assignment = ReplicaAssignment {
                        replicas: broker_ids(&record.replicas),
                        ..ReplicaAssignment::default()
                    };
                    let index = PartitionIndex(record.partition_id);
                    let partitions = match names.get(&record.topic_id) {
                        Some(at) => &mut writes.topics[*at].1.partitions,
                        None => writes
                            .partitions
                            .entry(name_of(image, record.topic_id)?)
                            .or_default(),
                    };
                    partitions.push((index, assignment));
                }
                MetadataRecord::RemoveTopic(record) => {
                    writes.deletions.push(name_of(image, record.topic_id)?)
                }
                MetadataRecord::UserScramCredential(it) => {
                    writes.set_credential(&it.name, it.mechanism, Some(credential_text(it)));
                }
                MetadataRecord::RemoveUserScramCredential(it) => {
                    writes.set_credential(&it.name, it.mechanism, None)
                }
                MetadataRecord::ProducerIds(record) => {
                    writes.producer_ids = Some(ProducerIdBlock {
                        broker: BrokerId(record.broker_id),
                        ids: image.next_producer_id().0..record.next_producer_id,
                    });
                }
                record if is_local(record) => {}
                _ => return Err(ApiError::standard(ErrorCode::NotController)),
            }
        }
        Ok(writes)
    }

    fn set_credential(&mut self, user: &str, mechanism: i8, text: Option<String>) {
        let mechanism = ScramMechanism::from_wire(mechanism).expect("the decision has checked it");
        self.set(
            ConfigEntity::User(Some(user.to_owned())),
            mechanism.name(),
            text,
        );
    }

    fn set(&mut self, entity: ConfigEntity, key: &str, value: Option<String>) {
        let change = (key.to_owned(), value);
        match self.settings.iter_mut().find(|(known, _)| *known == entity) {
            Some((_, changes)) => changes.push(change),
            None => self.settings.push((entity, vec![change])),
        }
    }
}

impl EntityConfigs {
    /// Changes settings; those that are not mentioned are kept.
    pub fn change(&mut self, changes: &SettingChanges) {
        for (key, value) in changes {
            let known = self.0.iter_mut().find(|(known, _)| known == key);
            match (known, value) {
                (Some((_, known)), Some(value)) => known.clone_from(value),
                (None, Some(value)) => self.0.push((key.clone(), value.clone())),
                (_, None) => self.0.retain(|(known, _)| known != key),
            }
        }
    }
}

fn name_of(image: &MetadataImage, topic: Uuid) -> Result<String, ApiError> {
    let name = image.topic_by_id(topic).map(|topic| topic.name.to_string());
    name.ok_or(ApiError::silent(ErrorCode::UnknownTopicOrPartition))
}

/// Whether the record is of interest to this broker only: ZooKeeper has no log directories, and a
/// registration ends with its session.
fn is_local(record: &MetadataRecord) -> bool {
    match record {
        MetadataRecord::BrokerRegistrationChange(_) => true,
        MetadataRecord::PartitionChange(record) => {
            let without_directories = PartitionChangeRecord {
                directories: None,
                ..record.clone()
            };
            let nothing = PartitionChangeRecord {
                partition_id: record.partition_id,
                topic_id: record.topic_id,
                ..PartitionChangeRecord::default()
            };
            without_directories == nothing
        }
        _ => false,
    }
}

fn no_such_settings() -> ApiError {
    ApiError::new(
        ErrorCode::InvalidRequest,
        "A cluster with ZooKeeper has only settings of topics, brokers, users, clients and IP \
         addresses",
    )
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::quotas::{CLIENT_ID, USER, quota_record};
    use crate::record::{ConfigRecord, PartitionRecord, ProducerIdsRecord, TopicRecord};

    const TOPIC: Uuid = Uuid([3; 16]);

    fn partition(topic_id: Uuid) -> MetadataRecord {
        MetadataRecord::Partition(PartitionRecord {
            partition_id: 0,
            topic_id,
            replicas: vec![2, 1],
            ..PartitionRecord::default()
        })
    }

    fn topic_config(value: Option<&'static str>) -> MetadataRecord {
        MetadataRecord::Config(ConfigRecord {
            resource_type: ConfigResourceType::Topic as i8,
            resource_name: "t".into(),
            name: "retention.ms".into(),
            value: value.map(Into::into),
        })
    }

    #[test]
    fn records_of_a_broker_become_writes() {
        let client = [(CLIENT_ID, None), (USER, Some("ann"))];
        let client = client.map(|(kind, name)| (kind.to_owned(), name.map(str::to_owned)));
        let topic = MetadataRecord::Topic(TopicRecord {
            name: "t".into(),
            topic_id: TOPIC,
        });
        let producer_ids = MetadataRecord::ProducerIds(ProducerIdsRecord {
            broker_id: 7,
            broker_epoch: 1,
            next_producer_id: 1000,
        });
        let local = MetadataRecord::PartitionChange(PartitionChangeRecord {
            partition_id: 0,
            topic_id: TOPIC,
            directories: Some(vec![Uuid([1; 16])]),
            ..PartitionChangeRecord::default()
        });
        let records = [
            topic,
            topic_config(Some("5")),
            partition(TOPIC),
            quota_record(&client.to_vec(), "producer_byte_rate", Some(1024.0)),
            producer_ids,
            local,
        ];
        let writes = ZkMetadataWrites::of(&MetadataImage::new("cluster"), &records).unwrap();
        let changes = |key: &str, value: &str| vec![(key.to_owned(), Some(value.to_owned()))];
        let of_client = ConfigEntity::UserClient(Some("ann".into()), None);
        assert_eq!(
            writes.settings,
            [
                (
                    ConfigEntity::Topic("t".into()),
                    changes("retention.ms", "5")
                ),
                (of_client, changes("producer_byte_rate", "1024")),
            ]
        );
        let (name, topic) = &writes.topics[0];
        assert_eq!((&**name, topic.topic_id), ("t", Some(TOPIC)));
        assert_eq!(topic.partitions[0].1.replicas, [BrokerId(2), BrokerId(1)]);
        let block = writes.producer_ids.unwrap();
        assert_eq!((block.broker, block.ids), (BrokerId(7), 0..1000));
    }

    #[test]
    fn decisions_of_the_controller_are_refused() {
        let elected = MetadataRecord::PartitionChange(PartitionChangeRecord {
            partition_id: 0,
            topic_id: TOPIC,
            leader: 1,
            ..PartitionChangeRecord::default()
        });
        let rejection =
            ZkMetadataWrites::of(&MetadataImage::new("cluster"), &[elected]).unwrap_err();
        assert_eq!(rejection.code, ErrorCode::NotController);
    }

    #[test]
    fn settings_that_are_not_changed_are_kept() {
        let pair = |key: &str, value: &str| (key.to_owned(), value.to_owned());
        let mut settings = EntityConfigs(vec![pair("a", "1"), pair("b", "2"), pair("c", "3")]);
        settings.change(&vec![
            ("b".into(), None),
            ("c".into(), Some("4".into())),
            ("d".into(), Some("5".into())),
            ("e".into(), None),
        ]);
        let expected = [pair("a", "1"), pair("c", "4"), pair("d", "5")];
        assert_eq!(settings.0, expected);
    }
}
