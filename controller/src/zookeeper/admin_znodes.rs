//! What old tools request by creating znodes below `/admin`; newer ones send requests to a broker.

use protocol::ids::{BrokerId, PartitionIndex};
use serde::{Deserialize, Serialize};

use super::content::{ZnodeContent, ZnodeContentParseError, from_json, to_json};
use super::notifications::{partitions, partitions_json};
use crate::record::{broker_ids, raw_ids};

/// Partitions whose preferred replicas become leaders: `/admin/preferred_replica_election`.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct PreferredReplicaElectionZnode(pub Vec<(String, PartitionIndex)>);

impl ZnodeContent for PreferredReplicaElectionZnode {
    fn parse(data: &[u8]) -> Result<Self, ZnodeContentParseError> {
        partitions(data).map(Self)
    }

    fn to_bytes(&self) -> Vec<u8> {
        partitions_json(&self.0)
    }
}

/// Partitions that get other replicas: `/admin/reassign_partitions`.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ReassignPartitionsZnode(pub Vec<PartitionReassignment>);

/// The new replicas of a partition.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PartitionReassignment {
    /// The topic's name.
    pub topic: String,
    /// The partition's index in the topic.
    pub partition: PartitionIndex,
    /// The new replicas, the preferred leader first.
    pub replicas: Vec<BrokerId>,
}

// Unlike everywhere else, Kafka rejects unknown fields here.
#[derive(Deserialize, Serialize)]
#[serde(deny_unknown_fields)]
struct ReassignPartitionsZnodeJson {
    #[serde(default)]
    version: i32,
    partitions: Vec<PartitionReassignmentJson>,
}

#[derive(Deserialize, Serialize)]
#[serde(deny_unknown_fields)]
struct PartitionReassignmentJson {
    topic: String,
    #[serde(default)]
    partition: i32,
    replicas: Vec<i32>,
}

impl ZnodeContent for ReassignPartitionsZnode {
    fn parse(data: &[u8]) -> Result<Self, ZnodeContentParseError> {
        let json: ReassignPartitionsZnodeJson = from_json(data)?;
        let partitions = json.partitions.into_iter().map(|it| PartitionReassignment {
            topic: it.topic,
            partition: PartitionIndex(it.partition),
            replicas: broker_ids(&it.replicas),
        });
        Ok(Self(partitions.collect()))
    }

    fn to_bytes(&self) -> Vec<u8> {
        let partitions = self.0.iter().map(|it| PartitionReassignmentJson {
            topic: it.topic.clone(),
            partition: it.partition.0,
            replicas: raw_ids(&it.replicas),
        });
        to_json(&ReassignPartitionsZnodeJson {
            version: 1,
            partitions: partitions.collect(),
        })
    }
}
