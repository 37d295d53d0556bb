//! Topics by name and by id, with their partitions.

use std::collections::BTreeSet;
use std::sync::Arc;

pub use protocol::ids::PartitionEpoch;
use protocol::ids::{BrokerId, LeaderEpoch, Offset, PartitionIndex, Uuid};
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
    /// The eligible replicas (KIP-966) in chiplog's tagged field, which a controller of Kafka does not maintain.
    pub eligible_leaders: Vec<BrokerId>,
    /// In-sync or eligible replicas that may have lost records, and lead only after a comparison of the logs.
    pub unclean: Vec<BrokerId>,
    /// The eligible replicas in Kafka's field, which every controller may elect without a comparison.
    pub elr: Vec<BrokerId>,
    /// Kafka's `LastKnownElr`. Despite that name it holds the last leader of a partition that has none.
    pub last_eligible_leaders: Vec<BrokerId>,
    /// The end of the records in the bucket from which the partition was restored.
    pub restored_end: Option<Offset>,
    /// What each added replica may copy in a second, if the reassignment is a move of the balancer; otherwise 0.
    pub move_rate: u64,
}

impl PartitionImage {
    /// The ISR, or if that is empty the replica that left it last. Without `eligible.leader.replicas.version` that one
    /// stays in the ISR, so rules that use this function hold with and without the feature.
    pub fn last_isr(&self) -> &[BrokerId] {
        match self.last_eligible_leaders[..] {
            _ if !self.isr.is_empty() || self.leader.is_some() => &self.isr,
            [last] if self.replicas.contains(&last) => &self.last_eligible_leaders,
            _ if self.replicas.len() == 1 => &self.replicas,
            _ => &[],
        }
    }

    /// Whether a replica has had all committed records, so that it can be elected without catching up.
    pub fn is_candidate(&self, id: BrokerId) -> bool {
        self.last_isr().contains(&id) || self.is_listed_as_eligible(id)
    }

    /// The candidates outside [`Self::last_isr`].
    pub fn eligible(&self) -> impl Iterator<Item = BrokerId> {
        let replicas = self.replicas.iter().copied();
        replicas.filter(|id| self.is_listed_as_eligible(*id) && !self.last_isr().contains(id))
    }

    /// Whether a controller of Kafka may elect a replica that no in-sync replica would correct.
    pub fn is_last_or_in_elr(&self, id: BrokerId) -> bool {
        self.last_isr() == [id] || self.elr.contains(&id)
    }

    /// Whether a candidate has started uncleanly. Kafka's controllers record that by removing it from their list.
    pub fn is_unclean(&self, id: BrokerId) -> bool {
        self.unclean.contains(&id)
            || (self.isr.is_empty() && self.last_isr() == [id] && !self.elr.contains(&id))
    }

    fn is_listed_as_eligible(&self, id: BrokerId) -> bool {
        self.elr.contains(&id) || self.eligible_leaders.contains(&id)
    }

    pub(crate) fn is_reassigning(&self) -> bool {
        !self.removing.is_empty() || !self.adding.is_empty()
    }

    /// Whether the controller may need the ends of the replicas' logs to elect a leader.
    pub fn awaits_log_ends(&self) -> bool {
        self.leader.is_none() && self.replicas.len() > 1
    }

    pub(crate) fn is_degraded(&self) -> bool {
        let lists = [
            &self.eligible_leaders,
            &self.elr,
            &self.last_eligible_leaders,
        ];
        self.awaits_log_ends() || lists.iter().any(|it| !it.is_empty())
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
