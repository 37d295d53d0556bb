//! Compares plans for small random clusters with the best of all assignments, and checks those for large ones.

use std::collections::BTreeSet;

use protocol::ids::BrokerId;
use test_rng::Rng;

use super::ReassignmentDrainOrBalanceMode::{Balance, Drain};
use super::*;

const RACKS: [&str; 3] = ["a", "b", "c"];

#[derive(Debug)]
struct PlannerTestCluster {
    partitions: Vec<PartitionBeforeReassignment>,
    remaining: Vec<ReplicaPlacementBroker<'static>>,
    scope: ReassignmentDrainOrBalanceMode,
}

fn broker(id: i32, rack: Option<&'static str>) -> ReplicaPlacementBroker<'static> {
    let id = BrokerId(id);
    ReplicaPlacementBroker { id, rack }
}

fn partition(
    topic: &str,
    index: i32,
    replicas: Vec<i32>,
    bytes: u64,
) -> PartitionBeforeReassignment {
    let at = ClientTopicPartition::new(topic, index);
    PartitionBeforeReassignment {
        at,
        replicas,
        bytes,
    }
}

/// `count` different brokers below `end`.
fn random_replicas(rng: &mut Rng, count: usize, end: i32) -> Vec<i32> {
    let mut ids: Vec<i32> = (0..end).collect();
    (0..count)
        .map(|_| ids.remove(rng.below(ids.len())))
        .collect()
}

/// All ways to take one element of each list.
fn combinations<T: Clone>(lists: &[Vec<T>]) -> Vec<Vec<T>> {
    lists.iter().fold(vec![Vec::new()], |heads, list| {
        let longer = |head: &Vec<T>, last: &T| [&head[..], std::slice::from_ref(last)].concat();
        let all = heads
            .iter()
            .flat_map(|head| list.iter().map(move |last| longer(head, last)));
        all.collect()
    })
}

/// The sum of the squares of how often each value occurs. It is lowest where they are spread evenly.
fn unevenness<T: Ord>(values: impl IntoIterator<Item = T>) -> usize {
    let mut counts = BTreeMap::new();
    for value in values {
        *counts.entry(value).or_insert(0) += 1;
    }
    counts.values().map(|count| count * count).sum()
}

impl PlannerTestCluster {
    /// Up to `drained` brokers are drained, and up to one has no replicas yet.
    fn random(rng: &mut Rng, remaining: i32, drained: i32, partitions: i32) -> Self {
        let racks = rng.below(RACKS.len() + 1);
        let first = rng.below(drained + 1);
        let ids = first..first + remaining;
        let used = (ids.end - rng.below(2)).max(1);
        let largest = rng.one_of(&[1, 4, 1000]);
        let partitions = (0..partitions).map(|index| {
            let count = 1 + rng.below(used.min(remaining).min(4)) as usize;
            let replicas = random_replicas(rng, count, used);
            partition("t", index, replicas, rng.below(largest))
        });
        let partitions = partitions.collect();
        let rack = |id| broker(id, (racks > 0).then(|| rng.one_of(&RACKS[..racks])));
        let remaining = ids.map(rack).collect();
        PlannerTestCluster {
            partitions,
            remaining,
            scope: rng.one_of(&[Drain, Balance]),
        }
    }

    fn plan(&self) -> Vec<Vec<i32>> {
        plan(&self.partitions, &self.remaining, self.scope, &mut drop).unwrap()
    }

    fn ids(&self) -> impl Iterator<Item = i32> {
        self.remaining.iter().map(|broker| broker.id.0)
    }

    /// The sorted sets of replicas that a partition may have afterwards.
    fn allowed(&self, partition: &PartitionBeforeReassignment) -> Vec<Vec<i32>> {
        let subsets = (0u32..1 << self.remaining.len()).map(|mask| {
            let brokers = self.remaining.iter().enumerate();
            let chosen = brokers.filter(|(bit, _)| (mask >> bit) & 1 == 1);
            chosen.map(|(_, broker)| *broker).collect::<Vec<_>>()
        });
        let stays = |id: &i32| self.scope == Drain && partition.replicas.contains(id);
        let kept: Vec<i32> = self.ids().filter(stays).collect();
        let sets = subsets.map(|set| {
            let ids: Vec<i32> = set.iter().map(|it| it.id.0).collect();
            (unevenness(set.iter().map(|it| it.rack)), ids)
        });
        let fits = |ids: &[i32]| {
            ids.len() == partition.replicas.len() && kept.iter().all(|id| ids.contains(id))
        };
        let sets: Vec<_> = sets.filter(|(_, ids)| fits(ids)).collect();
        let best = sets.iter().map(|(racks, _)| *racks).min();
        let even = sets.into_iter().filter(|(racks, _)| Some(*racks) == best);
        even.map(|(_, ids)| ids).collect()
    }

    fn assert_allowed(&self, planned: &[Vec<i32>], seed: u64) {
        assert_eq!(planned.len(), self.partitions.len());
        for (partition, replicas) in self.partitions.iter().zip(planned) {
            let mut sorted = replicas.clone();
            sorted.sort_unstable();
            let is_allowed = self.allowed(partition).contains(&sorted);
            assert!(is_allowed, "seed {seed}: {partition:?} to {replicas:?}");
        }
    }

    /// How uneven the replicas are, and the bytes to copy, with one more for each replica.
    fn replica_costs(&self, planned: &[Vec<i32>]) -> (usize, u64) {
        let copied = self.partitions.iter().zip(planned).map(|(it, replicas)| {
            let added = replicas.iter().filter(|id| !it.replicas.contains(id));
            added.count() as u64 * (it.bytes + 1)
        });
        (unevenness(planned.iter().flatten()), copied.sum())
    }

    /// How uneven the leaders are, and how many change.
    fn leader_costs(&self, leaders: &[i32]) -> (usize, usize) {
        let pairs = self.partitions.iter().zip(leaders);
        let changed = pairs.filter(|(it, leader)| it.replicas[0] != **leader);
        (unevenness(leaders), changed.count())
    }

    /// The difference between the brokers that occur most and least often.
    fn spread(&self, ids: &[i32]) -> usize {
        let count = |id| ids.iter().filter(|it| **it == id).count();
        let counts: BTreeSet<usize> = self.ids().map(count).collect();
        counts.last().unwrap() - counts.first().unwrap()
    }
}

fn leaders(planned: &[Vec<i32>]) -> Vec<i32> {
    planned.iter().map(|replicas| replicas[0]).collect()
}

#[test]
fn no_assignment_is_better_than_the_plan() {
    for seed in 0..1500 {
        let rng = &mut Rng::scrambled(seed);
        let remaining = 1 + rng.below(5);
        let partitions = 1 + rng.below(if remaining < 4 { 7 } else { 4 });
        let cluster = PlannerTestCluster::random(rng, remaining, 2, partitions);
        let planned = cluster.plan();
        cluster.assert_allowed(&planned, seed);
        let allowed: Vec<_> = cluster
            .partitions
            .iter()
            .map(|it| cluster.allowed(it))
            .collect();
        let all = combinations(&allowed);
        let best = all.iter().map(|it| cluster.replica_costs(it)).min();
        let costs = cluster.replica_costs(&planned);
        assert_eq!(Some(costs), best, "seed {seed}: {cluster:?} to {planned:?}");
        let all = combinations(&planned);
        let best = all.iter().map(|it| cluster.leader_costs(it)).min();
        let costs = cluster.leader_costs(&leaders(&planned));
        assert_eq!(Some(costs), best, "seed {seed}: {cluster:?} to {planned:?}");
    }
}

#[test]
fn a_plan_keeps_the_rules_and_leaves_nothing_to_plan() {
    for seed in 0..150 {
        let rng = &mut Rng::scrambled(seed);
        let (remaining, partitions) = (2 + rng.below(6), rng.below(80));
        let mut cluster = PlannerTestCluster::random(rng, remaining, 2, partitions);
        let planned = cluster.plan();
        cluster.assert_allowed(&planned, seed);
        if cluster.scope == Balance && cluster.remaining[0].rack.is_none() {
            assert!(cluster.spread(&planned.concat()) <= 1, "seed {seed}");
        }
        for (partition, replicas) in cluster.partitions.iter_mut().zip(&planned) {
            partition.replicas.clone_from(replicas);
        }
        assert_eq!(cluster.plan(), planned, "seed {seed}");
    }
}

#[test]
fn ten_thousand_partitions_are_spread_over_new_brokers() {
    let rng = &mut Rng::new(1);
    let placed = |index| partition("t", index, random_replicas(rng, 3, 10), rng.below(1 << 34));
    let cluster = PlannerTestCluster {
        partitions: (0..10_000).map(placed).collect(),
        remaining: (1..13)
            .map(|id| broker(id, Some(RACKS[id as usize % 3])))
            .collect(),
        scope: Balance,
    };
    let planned = cluster.plan();
    assert_eq!(cluster.spread(&planned.concat()), 0);
    assert_eq!(cluster.spread(&leaders(&planned)), 1);
    for replicas in planned {
        assert_eq!(
            BTreeSet::from_iter(replicas.iter().map(|id| id % 3)).len(),
            3
        );
    }
}

#[test]
fn a_new_broker_gets_the_same_share_of_each_topic() {
    let topics = [("a", 4), ("b", 12), ("c", 8)];
    let of_topic = |(name, count)| (0..count).map(move |it| partition(name, it, vec![1], 0));
    let cluster = PlannerTestCluster {
        partitions: topics.into_iter().flat_map(of_topic).collect(),
        remaining: vec![broker(1, None), broker(2, None)],
        scope: Balance,
    };
    let planned = cluster.plan();
    for (name, count) in topics {
        let pairs = cluster.partitions.iter().zip(&planned);
        let moved = pairs.filter(|(it, replicas)| it.at.topic == name && **replicas == [2]);
        assert_eq!(moved.count(), count as usize / 2, "{name}");
    }
}

#[test]
fn a_new_replica_takes_the_position_of_the_drained_one() {
    let remaining = [1, 3, 4].map(|id| broker(id, None));
    let partitions = [partition("t", 0, vec![3, 2, 1], u64::MAX)];
    let planned = plan(&partitions, &remaining, Drain, &mut drop);
    assert_eq!(planned.unwrap(), [[3, 4, 1]]);
    let error = plan(&partitions, &remaining[..2], Drain, &mut drop).unwrap_err();
    let expected = "Partition t-0 has 3 replicas, but only 2 broker(s) would remain.";
    assert_eq!(error.to_string(), expected);
}
