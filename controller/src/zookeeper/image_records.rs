//! The records that bring an image up to date with the contents of znodes.
//!
//! Leaders and in-sync replicas are not read from znodes: the controller sends them to each broker.

use std::collections::{BTreeMap, BTreeSet};

use protocol::ids::{BrokerEpoch, BrokerId, ProducerId, Uuid};
use protocol::scram_formatter::ScramMechanism;

use super::ProducerIdBlock;
use super::broker_registration::ZkBrokerRegistration;
use super::client_settings::{credential, quotas};
use super::config_entity::ConfigEntity;
use super::content::ZnodeContentParseError;
use super::entity_settings::EntityConfigs;
use super::topic_assignment::TopicAssignment;
use crate::image::{ConfigResourceType, MetadataImage};
use crate::quotas::{CLIENT_ID, ClientQuotaEntity, IP, USER, quota_record};
use crate::record::{
    MetadataRecord, PartitionRecord, ProducerIdsRecord, RegisterBrokerRecord,
    RemoveUserScramCredentialRecord, config_record, raw_ids, topic_record,
};

/// The record of a registered broker. Its epoch is the transaction that created the znode.
pub fn broker_record(
    id: BrokerId,
    epoch: BrokerEpoch,
    registration: ZkBrokerRegistration,
) -> MetadataRecord {
    let endpoints = registration.endpoints.iter().map(|it| it.record());
    let features = registration.features.iter().map(|it| it.record());
    MetadataRecord::RegisterBroker(RegisterBrokerRecord {
        broker_id: id.0,
        broker_epoch: epoch.0,
        end_points: endpoints.collect(),
        features: features.collect(),
        rack: registration.rack.map(Into::into),
        fenced: false,
        ..RegisterBrokerRecord::default()
    })
}

/// The records of a topic, whose partitions have no leaders yet.
pub fn topic_records(name: &str, id: Uuid, topic: &TopicAssignment) -> Vec<MetadataRecord> {
    let partitions = topic.partitions.iter().map(|(index, assignment)| {
        MetadataRecord::Partition(PartitionRecord {
            partition_id: index.0,
            topic_id: id,
            replicas: raw_ids(&assignment.replicas),
            adding_replicas: raw_ids(&assignment.adding),
            removing_replicas: raw_ids(&assignment.removing),
            ..PartitionRecord::default()
        })
    });
    let topic = topic_record(name, id);
    std::iter::once(topic).chain(partitions).collect()
}

/// The record after which the next producer id is the one after the newest block.
pub fn producer_ids_record(
    image: &MetadataImage,
    newest: &ProducerIdBlock,
) -> Option<MetadataRecord> {
    let next = ProducerId(newest.ids.end);
    let record = ProducerIdsRecord {
        broker_id: newest.broker.0,
        broker_epoch: -1,
        next_producer_id: next.0,
    };
    (next > image.next_producer_id()).then_some(MetadataRecord::ProducerIds(record))
}

/// The records after which the image has exactly these settings of an entity.
pub fn setting_records(
    image: &MetadataImage,
    entity: &ConfigEntity,
    settings: &EntityConfigs,
) -> Result<Vec<MetadataRecord>, ZnodeContentParseError> {
    if let Some((kind, name)) = resource(entity) {
        let before = image.overrides(kind, &name);
        let after: BTreeMap<&str, &str> = settings.0.iter().map(|(k, v)| (&**k, &**v)).collect();
        let removed = before.keys().filter(|key| !after.contains_key(&***key));
        let removed = removed.map(|key| (&**key, None));
        let changed = after.iter().map(|(key, value)| (*key, Some(*value)));
        let changed = changed.filter(|(key, value)| before.get(*key).map(|it| &**it) != *value);
        let record = |(key, value)| config_record((kind, &name), key, value);
        return Ok(removed.chain(changed).map(record).collect());
    }
    let client = client(entity).expect("an entity is a resource or a client");
    let before = image.quotas_of(&client);
    let after: BTreeMap<&str, f64> = quotas(settings)?.into_iter().collect();
    let removed = before.iter().filter(|(key, _)| !after.contains_key(key));
    let mut records: Vec<MetadataRecord> = removed
        .map(|(key, _)| quota_record(&client, key, None))
        .collect();
    let changed = after.iter().map(|(key, value)| (*key, *value));
    let changed = changed.filter(|quota| !before.contains(quota));
    records.extend(changed.map(|(key, value)| quota_record(&client, key, Some(value))));
    if let ConfigEntity::User(Some(user)) = entity {
        for mechanism in ScramMechanism::ALL {
            records.extend(credential_record(image, user, mechanism, settings)?);
        }
    }
    Ok(records)
}

fn credential_record(
    image: &MetadataImage,
    user: &str,
    mechanism: ScramMechanism,
    settings: &EntityConfigs,
) -> Result<Option<MetadataRecord>, ZnodeContentParseError> {
    let before = image.scram_credential(user, mechanism);
    let after = credential(settings, user, mechanism)?;
    if before == after.as_deref() {
        return Ok(None);
    }
    Ok(Some(match after {
        Some(credential) => MetadataRecord::UserScramCredential(*credential),
        None => MetadataRecord::RemoveUserScramCredential(RemoveUserScramCredentialRecord {
            name: user.to_owned().into(),
            mechanism: mechanism as i8,
        }),
    }))
}

/// The entities that have settings in an image.
pub fn entities_with_settings(image: &MetadataImage) -> Vec<ConfigEntity> {
    let topics = image.resources_with_overrides(ConfigResourceType::Topic);
    let mut entities: Vec<_> = topics
        .map(|topic| ConfigEntity::Topic(topic.to_owned()))
        .collect();
    let brokers = image.resources_with_overrides(ConfigResourceType::Broker);
    entities.extend(brokers.map(|id| ConfigEntity::Broker(id.parse().ok().map(BrokerId))));
    let clients: BTreeSet<&[(String, Option<String>)]> =
        image.quotas().map(|(client, _, _)| client).collect();
    entities.extend(clients.into_iter().filter_map(of_client));
    let mut users: BTreeSet<&str> = image.scram_credentials().map(|(user, _, _)| user).collect();
    for entity in &entities {
        if let ConfigEntity::User(Some(user)) = entity {
            users.remove(user.as_str());
        }
    }
    entities.extend(
        users
            .into_iter()
            .map(|user| ConfigEntity::User(Some(user.to_owned()))),
    );
    entities
}

/// The type and name of a resource in an image; `None` for clients.
fn resource(entity: &ConfigEntity) -> Option<(ConfigResourceType, String)> {
    match entity {
        ConfigEntity::Topic(topic) => Some((ConfigResourceType::Topic, topic.clone())),
        ConfigEntity::Broker(id) => {
            let name = id.map_or_else(String::new, |id| id.to_string());
            Some((ConfigResourceType::Broker, name))
        }
        _ => None,
    }
}

/// The client of a quota in an image; `None` for resources.
fn client(entity: &ConfigEntity) -> Option<ClientQuotaEntity> {
    let part = |kind: &str, name: &Option<String>| (kind.to_owned(), name.clone());
    match entity {
        ConfigEntity::Client(id) => Some(vec![part(CLIENT_ID, id)]),
        ConfigEntity::User(user) => Some(vec![part(USER, user)]),
        ConfigEntity::UserClient(user, id) => Some(vec![part(CLIENT_ID, id), part(USER, user)]),
        ConfigEntity::Ip(ip) => Some(vec![part(IP, ip)]),
        ConfigEntity::Topic(_) | ConfigEntity::Broker(_) => None,
    }
}

/// The entity with the settings of a client, whose parts are sorted by type.
pub fn of_client(client: &[(String, Option<String>)]) -> Option<ConfigEntity> {
    let parts: Vec<(&str, &Option<String>)> = client.iter().map(|(k, n)| (&**k, n)).collect();
    Some(match parts[..] {
        [(CLIENT_ID, id)] => ConfigEntity::Client(id.clone()),
        [(USER, user)] => ConfigEntity::User(user.clone()),
        [(CLIENT_ID, id), (USER, user)] => ConfigEntity::UserClient(user.clone(), id.clone()),
        [(IP, ip)] => ConfigEntity::Ip(ip.clone()),
        _ => return None,
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::apply;

    fn settings(pairs: &[(&str, &str)]) -> EntityConfigs {
        let pairs = pairs.iter();
        EntityConfigs(pairs.map(|(k, v)| ((*k).into(), (*v).into())).collect())
    }

    /// Brings the image up to date, after which no record is left.
    fn update(image: &mut MetadataImage, entity: &ConfigEntity, pairs: &[(&str, &str)]) -> usize {
        let settings = settings(pairs);
        let records = setting_records(image, entity, &settings).unwrap();
        apply(image, &records);
        assert_eq!(setting_records(image, entity, &settings), Ok(vec![]));
        records.len()
    }

    #[test]
    fn settings_are_set_changed_and_removed() {
        let mut image = MetadataImage::new("cluster");
        let user = || Some("ann".to_owned());
        let credential = "salt=c2FsdA==,stored_key=a2V5,server_key=c2VydmVy,iterations=4096";
        let quotas = [("producer_byte_rate", "7"), ("request_percentage", "0.5")];
        let of_user = [quotas[0], ("SCRAM-SHA-256", credential)];
        let ip = "127.0.0.1".to_owned();
        let entities = [
            (ConfigEntity::Topic("t".into()), [("a", "1"), ("b", "2")]),
            (ConfigEntity::Broker(None), [("a", "1"), ("b", "2")]),
            (
                ConfigEntity::Broker(Some(BrokerId(7))),
                [("a", "1"), ("b", "2")],
            ),
            (ConfigEntity::User(user()), of_user),
            (ConfigEntity::Client(None), quotas),
            (ConfigEntity::UserClient(user(), None), quotas),
            (ConfigEntity::Ip(Some(ip)), quotas),
        ];
        for (entity, pairs) in &entities {
            assert_eq!(update(&mut image, entity, pairs), 2, "{entity}");
        }
        let known = entities_with_settings(&image);
        assert_eq!(known.len(), entities.len());
        for (entity, pairs) in &entities {
            assert!(known.contains(entity), "{entity}");
            let one_changed = [(pairs[0].0, "9"), pairs[1]];
            assert_eq!(update(&mut image, entity, &one_changed), 1, "{entity}");
            assert_eq!(update(&mut image, entity, &[]), 2, "{entity}");
        }
        assert_eq!(entities_with_settings(&image), []);
    }
}
