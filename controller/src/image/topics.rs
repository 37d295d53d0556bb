//! Topics by name and by id, with their partitions.

use std::collections::BTreeSet;
use std::sync::Arc;

pub use protocol::ids::PartitionEpoch;
use protocol::ids::{BrokerId, LeaderEpoch, PartitionIndex, Uuid};
use protocol::topic_name;

use super::{CopyOnWriteSortedMap, DIRECTORY_LOST};

/// Whether the leader is recovering from an unclean election.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[repr(i8)]
pub enum LeaderRecoveryState {
    /// The leader has all records that are left.
    #[default]
    Recovered = 0,
    /// The leader was elected uncleanly and has not finished recovery.
    Recovering = 1,
}

impl LeaderRecoveryState {
    /// The state of a wire value.
    pub fn from_wire(value: i8) -> Option<Self> {
        match value {
            0 => Some(Self::Recovered),
            1 => Some(Self::Recovering),
            _ => None,
        }
    }
}

/// A partition in the image: its replicas, ISR, leader and epochs.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PartitionImage {
    /// All replicas, the preferred leader first.
    pub replicas: Vec<BrokerId>,
    /// The log directory of each replica, in the order of `replicas`.
    pub directories: Vec<Uuid>,
    /// The in-sync replicas.
    pub isr: Vec<BrokerId>,
    /// Replicas that a reassignment removes.
    pub removing: Vec<BrokerId>,
    /// Replicas that a reassignment adds.
    pub adding: Vec<BrokerId>,
    /// The leader, if there is one.
    pub leader: Option<BrokerId>,
    /// Whether the leader is recovering.
    pub recovery: LeaderRecoveryState,
    /// The epoch of the current leader.
    pub leader_epoch: LeaderEpoch,
    /// The number of changes so far.
    pub partition_epoch: PartitionEpoch,
    /// Replicas outside the ISR that have all committed records (KIP-966).
    pub eligible_leaders: Vec<BrokerId>,
    /// In-sync or eligible replicas that may have lost records, and lead only after a comparison of the logs.
    pub unclean: Vec<BrokerId>,
    /// The last known eligible leaders (KIP-966).
    pub last_eligible_leaders: Vec<BrokerId>,
}

impl PartitionImage {
    pub(crate) fn is_reassigning(&self) -> bool {
        !self.removing.is_empty() || !self.adding.is_empty()
    }

    /// Whether the controller may need the ends of the replicas' logs to elect a leader.
    pub fn awaits_log_ends(&self) -> bool {
        self.leader.is_none() && self.replicas.len() > 1
    }

    pub(super) fn is_degraded(&self) -> bool {
        self.awaits_log_ends() || !self.eligible_leaders.is_empty()
    }

    /// The replicas whose log directory is lost.
    pub fn offline_replicas(&self) -> impl Iterator<Item = BrokerId> {
        let replicas = self.replicas.iter().zip(&self.directories);
        let offline = replicas.filter(|(_, directory)| **directory == DIRECTORY_LOST);
        offline.map(|(replica, _)| *replica)
    }
}

/// A topic in the image, with its partitions.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TopicImage {
    /// The name of the topic.
    pub name: Arc<str>,
    /// The id of the topic; a topic that is created again has a new one.
    pub id: Uuid,
    /// The partitions by index. Indexes are consecutive from 0 once all records of a creation are
    /// applied.
    pub partitions: CopyOnWriteSortedMap<PartitionIndex, PartitionImage>,
}

impl TopicImage {
    /// The partition with this index, if the topic has it.
    pub fn partition(&self, index: PartitionIndex) -> Option<&PartitionImage> {
        self.partitions.get(&index)
    }
}

/// All topics, by name and by id.
#[derive(Clone, Debug, Default, PartialEq)]
pub(super) struct TopicsImage {
    pub by_name: CopyOnWriteSortedMap<Arc<str>, Arc<TopicImage>>,
    pub names: CopyOnWriteSortedMap<Uuid, Arc<str>>,
    pub collisions: CopyOnWriteSortedMap<String, BTreeSet<Arc<str>>>,
    /// The partitions that have eligible replicas or await log ends, which are usually few.
    pub degraded: CopyOnWriteSortedMap<(Uuid, PartitionIndex), ()>,
}

impl TopicsImage {
    /// Inserts a topic, and removes an existing one of the same name.
    pub(super) fn insert(&mut self, topic: TopicImage) {
        if let Some(id) = self.by_name.get(&topic.name).map(|former| former.id) {
            self.remove(id);
        }
        if let Some(key) = topic_name::collision_key(&topic.name) {
            let mut names = self.collisions.get(&key).cloned().unwrap_or_default();
            names.insert(topic.name.clone());
            self.collisions.insert(key, names);
        }
        self.names.insert(topic.id, topic.name.clone());
        self.by_name.insert(topic.name.clone(), Arc::new(topic));
    }

    pub(super) fn remove(&mut self, id: Uuid) -> Option<Arc<TopicImage>> {
        let topic = self.by_name.remove(&self.names.remove(&id)?)?;
        if let Some(key) = topic_name::collision_key(&topic.name)
            && let Some(names) = self.collisions.get_mut(&key)
        {
            names.remove(&topic.name);
            if names.is_empty() {
                self.collisions.remove(&key);
            }
        }
        for (index, partition) in &topic.partitions {
            if partition.is_degraded() {
                self.degraded.remove(&(id, *index));
            }
        }
        Some(topic)
    }

    pub(super) fn by_id_mut(&mut self, id: Uuid) -> Option<&mut TopicImage> {
        let name = self.names.get(&id)?;
        self.by_name.get_mut(name).map(Arc::make_mut)
    }
}
