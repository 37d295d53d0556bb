//! The partitions of a topic and their replicas: `/brokers/topics/<topic>`.

use std::collections::HashMap;

use protocol::ids::{BrokerId, PartitionIndex, Uuid};
use serde::{Deserialize, Serialize};

use super::content::{
    OrderedJsonObject, ZnodeContent, ZnodeContentParseError, from_json, invalid, to_json,
};
use crate::record::{broker_ids, raw_ids};

/// The partitions of a topic and their replicas.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct TopicAssignment {
    /// The topic's id. Topics of Kafka before 2.8 have none, until a controller gives them one.
    pub topic_id: Option<Uuid>,
    /// All partitions.
    pub partitions: Vec<(PartitionIndex, ReplicaAssignment)>,
}

/// The replicas of a partition.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ReplicaAssignment {
    /// All replicas, the preferred leader first.
    pub replicas: Vec<BrokerId>,
    /// Replicas that a reassignment adds.
    pub adding: Vec<BrokerId>,
    /// Replicas that a reassignment removes.
    pub removing: Vec<BrokerId>,
}

impl ReplicaAssignment {
    /// Whether a reassignment is in progress.
    pub fn is_reassigning(&self) -> bool {
        !self.adding.is_empty() || !self.removing.is_empty()
    }

    /// The replicas before the reassignment.
    pub(crate) fn origin(&self) -> Vec<BrokerId> {
        except(&self.replicas, &self.adding)
    }

    /// The replicas after the reassignment.
    pub(crate) fn target(&self) -> Vec<BrokerId> {
        except(&self.replicas, &self.removing)
    }

    /// The replicas that a cancelled or replaced reassignment added.
    pub(crate) fn abandoned(&self) -> Vec<BrokerId> {
        except(&self.adding, &self.target())
    }

    /// The assignment on the way to `target`. Abandoned replicas stay, as both added and removed: they
    /// may be the only ones in sync.
    pub(crate) fn reassigned(&self, target: &[BrokerId]) -> Self {
        let removing = except(&self.replicas, target);
        let replicas = [target, &removing].concat();
        Self {
            adding: except(&replicas, &self.origin()),
            replicas,
            removing,
        }
    }

    /// The assignment without some replicas.
    pub(crate) fn without(&self, brokers: &[BrokerId]) -> Self {
        Self {
            replicas: except(&self.replicas, brokers),
            adding: except(&self.adding, brokers),
            removing: except(&self.removing, brokers),
        }
    }
}

fn except(all: &[BrokerId], some: &[BrokerId]) -> Vec<BrokerId> {
    let others = all.iter().filter(|id| !some.contains(id));
    others.copied().collect()
}

/// Broker ids by partition.
type ReplicasByPartitionJson = OrderedJsonObject<Vec<i32>>;

#[derive(Deserialize, Serialize)]
struct TopicAssignmentJson {
    #[serde(default)]
    partitions: ReplicasByPartitionJson,
    #[serde(skip_serializing_if = "Option::is_none")]
    topic_id: Option<String>,
    #[serde(default)]
    adding_replicas: ReplicasByPartitionJson,
    #[serde(default)]
    removing_replicas: ReplicasByPartitionJson,
    #[serde(skip_deserializing)]
    version: i32,
}

impl ZnodeContent for TopicAssignment {
    fn parse(data: &[u8]) -> Result<Self, ZnodeContentParseError> {
        let json: TopicAssignmentJson = from_json(data)?;
        let topic_id = json.topic_id.map(|id| match id.parse() {
            Ok(id) => Ok(id),
            Err(_) => invalid(format!("{id:?} is not a topic id")),
        });
        let topic_id = topic_id.transpose()?;
        // Kafka's controller writes this, with a new id, over a znode that it cannot read.
        if json.partitions.0.is_empty() {
            return invalid("it has no partitions");
        }
        let adding: HashMap<_, _> = json.adding_replicas.0.into_iter().collect();
        let removing: HashMap<_, _> = json.removing_replicas.0.into_iter().collect();
        let partitions = json.partitions.0.into_iter().map(|(partition, replicas)| {
            let Ok(index @ 0..) = partition.parse::<i32>() else {
                return invalid(format!("{partition:?} is not a partition"));
            };
            let of_partition = |replicas: &HashMap<String, Vec<i32>>| {
                broker_ids(replicas.get(&partition).map_or(&[], Vec::as_slice))
            };
            let replicas = ReplicaAssignment {
                replicas: broker_ids(&replicas),
                adding: of_partition(&adding),
                removing: of_partition(&removing),
            };
            Ok((PartitionIndex(index), replicas))
        });
        Ok(Self {
            topic_id,
            partitions: partitions.collect::<Result<_, _>>()?,
        })
    }

    fn to_bytes(&self) -> Vec<u8> {
        let all = |part: fn(&ReplicaAssignment) -> &Vec<BrokerId>| {
            let partitions = self.partitions.iter();
            partitions.map(move |(index, replicas)| (index.to_string(), raw_ids(part(replicas))))
        };
        let some = |part| OrderedJsonObject(all(part).filter(|(_, ids)| !ids.is_empty()).collect());
        to_json(&TopicAssignmentJson {
            partitions: OrderedJsonObject(all(|it| &it.replicas).collect()),
            topic_id: self.topic_id.map(|id| id.to_string()),
            adding_replicas: some(|it| &it.adding),
            removing_replicas: some(|it| &it.removing),
            version: 3,
        })
    }
}
