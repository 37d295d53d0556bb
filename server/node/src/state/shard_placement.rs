//! Decides which shard owns each replica of this node. Pure: the same calls give the same placement.
//!
//! A new replica goes to the shard that has, in this order of importance,
//! 1. the fewest of its topic's partitions with the same preferred leader,
//! 2. the fewest replicas of its topic,
//! 3. the fewest partitions of all topics with the same preferred leader,
//! 4. the fewest replicas.
//!
//! A follower's fetch needs one core of the leader if both brokers have its partitions together on one shard
//! (`connection/shard_affinity`). Brokers do not exchange their placements, but come to the same one in two ways:
//! - The rules do not depend on which broker applies them, so brokers that have all replicas decide alike.
//! - Controllers assign a topic in rounds, in each of which every broker leads one partition. As far as the rules
//!   allow, the partitions of a round go to one shard, and those of the next round to the next. With three
//!   brokers, partitions 0 to 2 are on one shard of each, and 3 to 5 on the next.
//!
//! Invariant: a replica keeps its shard until it is released. So removed replicas and other preferred leaders can
//! leave shards uneven; new replicas fill the gaps, and the next start places all of them again.
//!
//! A formula of topic and partition would be uneven where one of N brokers leads every Nth partition. A move between
//! shards would fail the requests that wait for the partition.

#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};

use controller::MetadataImage;
use protocol::ids::{BrokerId, PartitionIndex, Uuid};

use crate::state::partition_key::TopicIdPartition;
use crate::state::partition_owners::PartitionOwnerTable;

/// Replicas of this node that are placed together, and the brokers of their cluster.
#[derive(Default)]
pub struct ReplicasToPlaceOnShards {
    replicas: Vec<ReplicaToPlaceOnShard>,
    brokers: BTreeSet<BrokerId>,
}

struct ReplicaToPlaceOnShard {
    key: TopicIdPartition,
    /// `None` if the assignment is not known.
    preferred_leader: Option<BrokerId>,
    replication_factor: usize,
}

impl ReplicasToPlaceOnShards {
    /// No replicas yet, in a cluster with the brokers of `image`.
    pub fn in_cluster_of(image: &MetadataImage) -> ReplicasToPlaceOnShards {
        ReplicasToPlaceOnShards {
            replicas: Vec::new(),
            brokers: image.brokers().map(|broker| broker.id).collect(),
        }
    }

    /// Adds this node's replica of a partition. `assignment` begins with the preferred leader, and is empty if it
    /// is not known.
    pub fn add(&mut self, key: TopicIdPartition, assignment: &[BrokerId]) {
        self.add_brokers(assignment);
        self.replicas.push(ReplicaToPlaceOnShard {
            key,
            preferred_leader: assignment.first().copied(),
            replication_factor: assignment.len(),
        });
    }

    /// These brokers belong to the cluster, whether they run or not.
    pub fn add_brokers(&mut self, brokers: &[BrokerId]) {
        self.brokers.extend(brokers);
    }

    pub fn replica_count(&self) -> usize {
        self.replicas.len()
    }
}

/// The shards of this node's replicas, with the counts by which new ones are placed.
pub struct ShardPlacementPlanner {
    me: BrokerId,
    placed: BTreeMap<(Uuid, PartitionIndex), ReplicaPlacedOnShard>,
    counts: ReplicaCountsByShard,
    /// The shards in `placed`.
    owners: PartitionOwnerTable,
}

#[derive(Clone, Copy)]
struct ReplicaPlacedOnShard {
    shard: usize,
    /// The preferred leader for which it is counted, if any.
    leader: Option<BrokerId>,
}

/// A partition without a shard, and the preferred leader for which it will be counted.
type ReplicaWithoutShard = (TopicIdPartition, Option<BrokerId>);

impl ShardPlacementPlanner {
    /// For the broker `me`, which has at least one shard.
    pub fn new(me: BrokerId, shards: usize) -> ShardPlacementPlanner {
        ShardPlacementPlanner {
            me,
            placed: BTreeMap::new(),
            counts: ReplicaCountsByShard::new(shards),
            owners: PartitionOwnerTable::default(),
        }
    }

    /// Gives a shard to each replica that has none. The others are counted with their present assignment.
    pub fn place(&mut self, requested: ReplicasToPlaceOnShards) {
        let brokers = requested.brokers.len().max(1);
        let mut new: Vec<ReplicaWithoutShard> = Vec::new();
        for replica in requested.replicas {
            // A broker that has only some partitions of another leader would count differently from it anyway.
            let is_everywhere = replica.replication_factor >= brokers;
            let leader = replica.preferred_leader;
            let leader = leader.filter(|leader| *leader == self.me || is_everywhere);
            match self.placed.get_mut(&sort_key(&replica.key)) {
                None => new.push((replica.key, leader)),
                Some(placed) if placed.leader != leader => {
                    self.counts.remove(*placed);
                    placed.leader = leader;
                    self.counts.add(*placed);
                }
                Some(_) => {}
            }
        }
        new.sort_by_key(|(key, _)| sort_key(key));
        new.dedup_by_key(|(key, _)| *key);
        for of_topic in new.chunk_by_mut(|a, b| a.0.topic_id == b.0.topic_id) {
            self.place_topic(of_topic, brokers);
        }
    }

    /// The node has these replicas no longer. Those without a shard are ignored.
    pub fn release(&mut self, keys: &[TopicIdPartition]) {
        for key in keys {
            if let Some(placed) = self.placed.remove(&sort_key(key)) {
                self.counts.remove(placed);
                self.owners.remove(key);
            }
        }
    }

    pub fn owners(&self) -> PartitionOwnerTable {
        self.owners.clone()
    }

    /// `new` is sorted by partition, and not empty.
    fn place_topic(&mut self, new: &mut [ReplicaWithoutShard], brokers: usize) {
        let (topic_id, topic_number) = (new[0].0.topic_id, new[0].0.topic_number());
        let mut of_topic = ReplicaCountsByShard::new(self.counts.shards());
        let all = (topic_id, PartitionIndex(i32::MIN))..=(topic_id, PartitionIndex(i32::MAX));
        for (_, placed) in self.placed.range(all) {
            of_topic.add(*placed);
        }
        new.sort_by_key(|(_, leader)| *leader);
        let (uncounted, counted) = new.split_at(new.partition_point(|it| it.1.is_none()));
        let mut by_leader: Vec<_> = counted.chunk_by(|a, b| a.1 == b.1).collect();
        // The last leader gets the shards that the others have left, so that must not always be the same one.
        let first = (topic_number >> 32) as usize % by_leader.len().max(1);
        by_leader.rotate_left(first);
        for replicas in by_leader.into_iter().chain([uncounted]) {
            self.place_of_one_leader(replicas, &mut of_topic, brokers);
        }
    }

    /// The rules decide how many of the replicas each shard gets, and the rounds decide which ones.
    fn place_of_one_leader(
        &mut self,
        replicas: &[ReplicaWithoutShard],
        of_topic: &mut ReplicaCountsByShard,
        brokers: usize,
    ) {
        let shards = self.counts.shards();
        let shard_of_round = |key: &TopicIdPartition| {
            let round = key.partition.0 as u64 / brokers as u64;
            (key.topic_number().wrapping_add(round) % shards as u64) as usize
        };
        let mut vacancies = vec![0_usize; shards];
        for &(key, leader) in replicas {
            let shard = self.least_loaded(of_topic, leader, shard_of_round(&key));
            of_topic.add(ReplicaPlacedOnShard { shard, leader });
            self.counts.add(ReplicaPlacedOnShard { shard, leader });
            vacancies[shard] += 1;
        }
        let mut displaced = Vec::new();
        for replica in replicas {
            let shard = shard_of_round(&replica.0);
            if vacancies[shard] == 0 {
                displaced.push(*replica);
            } else {
                vacancies[shard] -= 1;
                self.record(*replica, shard);
            }
        }
        let left = (0..shards).flat_map(|shard| std::iter::repeat_n(shard, vacancies[shard]));
        for (replica, shard) in displaced.into_iter().zip(left) {
            self.record(replica, shard);
        }
    }

    fn record(&mut self, (key, leader): ReplicaWithoutShard, shard: usize) {
        let placed = ReplicaPlacedOnShard { shard, leader };
        self.placed.insert(sort_key(&key), placed);
        self.owners.insert(key, shard);
    }

    /// Applies the four rules. Of equal shards it returns the next one from `first` on.
    fn least_loaded(
        &self,
        of_topic: &ReplicaCountsByShard,
        leader: Option<BrokerId>,
        first: usize,
    ) -> usize {
        let rules = [
            of_topic.led_by(leader),
            &of_topic.replicas[..],
            self.counts.led_by(leader),
            &self.counts.replicas[..],
        ];
        let load = |shard: &usize| rules.map(|counts| counts.get(*shard).copied().unwrap_or(0));
        let in_turn = (first..self.counts.shards()).chain(0..first);
        in_turn.min_by_key(load).expect("a node has a shard")
    }
}

fn sort_key(key: &TopicIdPartition) -> (Uuid, PartitionIndex) {
    (key.topic_id, key.partition)
}

/// The number of replicas on each shard, of one topic or of all.
struct ReplicaCountsByShard {
    replicas: Vec<u32>,
    /// Has no leader whose counts are all 0.
    by_leader: BTreeMap<BrokerId, Vec<u32>>,
}

impl ReplicaCountsByShard {
    fn new(shards: usize) -> ReplicaCountsByShard {
        ReplicaCountsByShard {
            replicas: vec![0; shards],
            by_leader: BTreeMap::new(),
        }
    }

    fn add(&mut self, placed: ReplicaPlacedOnShard) {
        let shards = self.shards();
        self.replicas[placed.shard] += 1;
        if let Some(leader) = placed.leader {
            let led = self.by_leader.entry(leader);
            led.or_insert_with(|| vec![0; shards])[placed.shard] += 1;
        }
    }

    fn remove(&mut self, placed: ReplicaPlacedOnShard) {
        self.replicas[placed.shard] -= 1;
        if let Some(leader) = placed.leader {
            let led = self.by_leader.get_mut(&leader).expect("it was counted");
            led[placed.shard] -= 1;
            if led.iter().all(|count| *count == 0) {
                self.by_leader.remove(&leader);
            }
        }
    }

    fn shards(&self) -> usize {
        self.replicas.len()
    }

    /// Empty if no replica is counted for this leader.
    fn led_by(&self, leader: Option<BrokerId>) -> &[u32] {
        let led = leader.and_then(|leader| self.by_leader.get(&leader));
        led.map_or(&[], Vec::as_slice)
    }
}
