//! The contents of notifications, which name what brokers and the controller have to read again.

use protocol::ids::{BrokerId, PartitionIndex};
use serde::{Deserialize, Serialize};

use super::config_entity::ConfigEntity;
use super::content::{ZnodeContent, ZnodeContentParseError, from_json, invalid, to_json};

/// The settings of an entity were changed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ConfigChangeNotification(pub ConfigEntity);

#[derive(Deserialize, Serialize)]
struct ConfigChangeJson {
    version: i32,
    entity_path: Option<String>,
    #[serde(skip_serializing)]
    entity_type: Option<String>,
    #[serde(skip_serializing)]
    entity_name: Option<String>,
}

impl ZnodeContent for ConfigChangeNotification {
    fn parse(data: &[u8]) -> Result<Self, ZnodeContentParseError> {
        let json: ConfigChangeJson = from_json(data)?;
        let path = match (json.version, json.entity_type, json.entity_name) {
            // Written before 0.9.
            (1, Some(kind), Some(name)) if kind == "topics" || kind == "clients" => {
                Some(format!("{kind}/{name}"))
            }
            (1, ..) => None,
            (2, ..) => json.entity_path,
            (other, ..) => return invalid(format!("version {other} is not supported")),
        };
        match path.as_deref().and_then(ConfigEntity::from_path) {
            Some(entity) => Ok(Self(entity)),
            None => invalid("it names no entity with settings"),
        }
    }

    fn to_bytes(&self) -> Vec<u8> {
        to_json(&ConfigChangeJson {
            version: 2,
            entity_path: Some(self.0.to_string()),
            entity_type: None,
            entity_name: None,
        })
    }
}

/// The in-sync replicas of these partitions were changed by their leaders. Only brokers with an
/// `inter.broker.protocol.version` before 2.7 write this.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct IsrChangeNotification(pub Vec<(String, PartitionIndex)>);

/// Partitions in the JSON of several znodes.
#[derive(Deserialize, Serialize)]
struct PartitionListJson {
    #[serde(skip_deserializing)]
    version: i32,
    partitions: Vec<TopicPartitionJson>,
}

#[derive(Deserialize, Serialize)]
struct TopicPartitionJson {
    topic: String,
    partition: i32,
}

/// Parses a list of partitions.
pub(super) fn partitions(
    data: &[u8],
) -> Result<Vec<(String, PartitionIndex)>, ZnodeContentParseError> {
    let json: PartitionListJson = from_json(data)?;
    let partitions = json.partitions.into_iter();
    let partitions = partitions.map(|it| (it.topic, PartitionIndex(it.partition)));
    Ok(partitions.collect())
}

/// Writes a list of partitions.
pub(super) fn partitions_json(partitions: &[(String, PartitionIndex)]) -> Vec<u8> {
    let partitions = partitions.iter().map(|(topic, index)| TopicPartitionJson {
        topic: topic.clone(),
        partition: index.0,
    });
    to_json(&PartitionListJson {
        version: 1,
        partitions: partitions.collect(),
    })
}

impl ZnodeContent for IsrChangeNotification {
    fn parse(data: &[u8]) -> Result<Self, ZnodeContentParseError> {
        partitions(data).map(Self)
    }

    fn to_bytes(&self) -> Vec<u8> {
        partitions_json(&self.0)
    }
}

/// A log directory of this broker failed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LogDirFailureNotification(pub BrokerId);

#[derive(Deserialize, Serialize)]
struct LogDirFailureJson {
    #[serde(skip_deserializing)]
    version: i32,
    broker: i32,
    #[serde(skip_deserializing)]
    event: i32,
}

impl ZnodeContent for LogDirFailureNotification {
    fn parse(data: &[u8]) -> Result<Self, ZnodeContentParseError> {
        from_json(data).map(|json: LogDirFailureJson| Self(BrokerId(json.broker)))
    }

    fn to_bytes(&self) -> Vec<u8> {
        to_json(&LogDirFailureJson {
            version: 1,
            broker: self.0.0,
            event: 1,
        })
    }
}
