//! Places random assignments on brokers of any size. A failure names the cluster, which is also its seed.

use std::ops::Range;

use test_rng::Rng;

use super::*;

/// The partitions of a topic, each with its replicas.
type TopicAssignmentForPlacement = Vec<(TopicIdPartition, Vec<BrokerId>)>;

/// Who assigns replicas to brokers.
#[derive(Clone, Copy, Debug)]
enum ReplicaAssignmentPattern {
    /// Leaders go round the brokers, and their followers shift with each round.
    ZooKeeper,
    /// The same, but the brokers are shuffled for each round.
    KRaft,
    /// Each broker leads a range of consecutive partitions.
    Ranges,
    /// Any brokers, of which the first leads most.
    Arbitrary,
}

use ReplicaAssignmentPattern::{Arbitrary, KRaft, Ranges, ZooKeeper};

const PATTERNS: [ReplicaAssignmentPattern; 4] = [ZooKeeper, KRaft, Ranges, Arbitrary];
const ME: BrokerId = BrokerId(0);

struct PlacementTestCluster {
    brokers: usize,
    replication_factor: usize,
    shards: usize,
    random: Rng,
}

impl std::fmt::Display for PlacementTestCluster {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let (brokers, factor, shards) = (self.brokers, self.replication_factor, self.shards);
        write!(f, "{brokers} brokers, {factor} replicas, {shards} shards")
    }
}

impl PlacementTestCluster {
    fn new(brokers: usize, replication_factor: usize, shards: usize) -> PlacementTestCluster {
        let replication_factor = replication_factor.min(brokers);
        let seed = (brokers * 100 + replication_factor) * 100 + shards;
        PlacementTestCluster {
            brokers,
            replication_factor,
            shards,
            random: Rng::scrambled(seed as u64),
        }
    }

    fn topic(
        &mut self,
        pattern: ReplicaAssignmentPattern,
        partitions: usize,
    ) -> TopicAssignmentForPlacement {
        let id = Uuid(self.random.bytes(16).try_into().unwrap());
        self.assign(pattern, id, 0..partitions)
    }

    fn assign(
        &mut self,
        pattern: ReplicaAssignmentPattern,
        id: Uuid,
        partitions: Range<usize>,
    ) -> TopicAssignmentForPlacement {
        let (count, end) = (self.brokers, partitions.end);
        let mut order: Vec<_> = (0..count as i32).map(BrokerId).collect();
        let (start, shift) = (self.random.below(count), self.random.below(count));
        let assign = |index: usize| {
            let leader = match pattern {
                ZooKeeper => (start + index) % count,
                KRaft => {
                    if index.is_multiple_of(count) {
                        (1..count).for_each(|at| order.swap(at, self.random.below(at + 1)));
                    }
                    index % count
                }
                Ranges => index * count / end,
                Arbitrary => self.random.below(count).min(self.random.below(count)),
            };
            let shift = match pattern {
                ZooKeeper => shift + index / count,
                KRaft | Ranges => 0,
                Arbitrary => self.random.below(count),
            };
            let followers = (1..self.replication_factor)
                .map(|nth| (leader + 1 + (shift + nth - 1) % (count - 1)) % count);
            let replicas = std::iter::once(leader).chain(followers);
            let key = TopicIdPartition::new(id, PartitionIndex(index as i32));
            (key, replicas.map(|at| order[at]).collect())
        };
        partitions.map(assign).collect()
    }

    fn broker(&self, id: BrokerId) -> ShardPlacementPlanner {
        ShardPlacementPlanner::new(id, self.shards)
    }

    /// Places the replicas that the broker has of these partitions.
    fn place(
        &self,
        broker: &mut ShardPlacementPlanner,
        partitions: &[(TopicIdPartition, Vec<BrokerId>)],
    ) {
        let mut requested = ReplicasToPlaceOnShards::default();
        requested.add_brokers(&(0..self.brokers as i32).map(BrokerId).collect::<Vec<_>>());
        for (key, replicas) in partitions {
            if replicas.contains(&broker.me) {
                requested.add(*key, replicas);
            }
        }
        broker.place(requested);
    }
}

/// The number of preferred leaders and of replicas that each shard has of these partitions.
fn counts(
    broker: &ShardPlacementPlanner,
    partitions: &[(TopicIdPartition, Vec<BrokerId>)],
) -> [Vec<usize>; 2] {
    let mut leaders = vec![0; broker.counts.shards()];
    let mut all = leaders.clone();
    for (key, replicas) in partitions {
        let shard = broker.owners.shard_of(key);
        assert_eq!(shard.is_some(), replicas.contains(&broker.me));
        if let Some(shard) = shard {
            all[shard] += 1;
            leaders[shard] += usize::from(replicas[0] == broker.me);
        }
    }
    [leaders, all]
}

/// By how many leaders, and by how many replicas, the fullest shard exceeds the emptiest.
fn spreads(
    broker: &ShardPlacementPlanner,
    partitions: &[(TopicIdPartition, Vec<BrokerId>)],
) -> (usize, usize) {
    let spread = |counts: Vec<usize>| counts.iter().max().unwrap() - counts.iter().min().unwrap();
    counts(broker, partitions).map(spread).into()
}

/// Whether all partitions that a shard of the follower fetches from the leader are on one shard of that.
fn fetches_need_one_core(
    follower: &ShardPlacementPlanner,
    leader: &ShardPlacementPlanner,
    partitions: &[(TopicIdPartition, Vec<BrokerId>)],
) -> bool {
    let mut serving = BTreeMap::new();
    let mut led = partitions.iter().filter(|it| it.1[0] == leader.me);
    led.all(|(key, _)| {
        let there = leader.owners.shard_of(key).unwrap();
        let here = follower.owners.shard_of(key);
        here.is_none_or(|here| *serving.entry(here).or_insert(there) == there)
    })
}

/// Clusters with few brokers or many, and with numbers of shards that have a divisor in common with that or not.
fn some_clusters() -> impl Iterator<Item = PlacementTestCluster> {
    let brokers = [
        (1, 1),
        (2, 2),
        (3, 1),
        (3, 2),
        (3, 3),
        (4, 3),
        (6, 3),
        (12, 3),
    ];
    brokers.into_iter().flat_map(|(brokers, factor)| {
        [2, 5, 6, 16].map(|shards| PlacementTestCluster::new(brokers, factor, shards))
    })
}

#[test]
fn each_topic_is_even_for_1_to_12_brokers_and_2_to_64_shards() {
    for (brokers, shards) in (1..=12).flat_map(|brokers| (2..=64).map(move |it| (brokers, it))) {
        let mut cluster = PlacementTestCluster::new(brokers, 1 + shards % 3, shards);
        let id = BrokerId(cluster.random.below(brokers as i32));
        let mut broker = cluster.broker(id);
        for pattern in PATTERNS {
            let partitions = 1 + cluster.random.below(2 * brokers * shards);
            let topic = cluster.topic(pattern, partitions);
            cluster.place(&mut broker, &topic);
            let (leaders, replicas) = spreads(&broker, &topic);
            assert!(leaders <= 1 && replicas <= 1, "{cluster}, {pattern:?}");
        }
    }
}

#[test]
fn topics_of_one_partition_are_even_together() {
    for mut cluster in some_clusters() {
        let (mut broker, mut all) = (cluster.broker(ME), Vec::new());
        for _ in 0..300 {
            let topic = cluster.topic(ZooKeeper, 1);
            cluster.place(&mut broker, &topic);
            all.extend(topic);
        }
        let mut restarted = cluster.broker(ME);
        cluster.place(&mut restarted, &all);
        for broker in [broker, restarted] {
            let (leaders, replicas) = spreads(&broker, &all);
            assert!(
                leaders <= 1 && replicas <= 2,
                "{cluster}: {leaders}, {replicas}"
            );
        }
    }
}

#[test]
fn topics_of_any_size_are_even_together() {
    for mut cluster in some_clusters() {
        let (mut broker, mut all) = (cluster.broker(ME), Vec::new());
        for _ in 0..200 {
            let partitions = cluster.random.one_of(&[1, 1, 2, 3, 6, 12, 50]);
            let pattern = cluster.random.one_of(&PATTERNS);
            let topic = cluster.topic(pattern, partitions);
            cluster.place(&mut broker, &topic);
            all.extend(topic);
        }
        let (leaders, replicas) = spreads(&broker, &all);
        assert!(
            leaders <= 3 && replicas <= 3,
            "{cluster}: {leaders}, {replicas}"
        );
    }
}

#[test]
fn no_leader_always_gets_the_shard_that_another_has_left() {
    let mut cluster = PlacementTestCluster::new(2, 2, 2);
    let (mut broker, mut all) = (cluster.broker(BrokerId(1)), Vec::new());
    // Broker 0 leads one partition of each topic, and broker 1 one of every other topic.
    for partitions in [2, 1].repeat(100) {
        let topic = cluster.topic(Ranges, partitions);
        cluster.place(&mut broker, &topic);
        all.extend(topic);
    }
    let (leaders, replicas) = spreads(&broker, &all);
    assert!(leaders <= 6 && replicas <= 6, "{leaders}, {replicas}");
}

#[test]
fn added_partitions_keep_a_topic_even_and_move_no_replica() {
    for mut cluster in some_clusters() {
        let mut broker = cluster.broker(ME);
        let mut topic = cluster.topic(ZooKeeper, 1);
        for _ in 0..40 {
            let (before, end) = (broker.owners(), topic.len() + 1 + cluster.random.below(9));
            let pattern = cluster.random.one_of(&PATTERNS);
            topic.extend(cluster.assign(pattern, topic[0].0.topic_id, topic.len()..end));
            cluster.place(&mut broker, &topic);
            let (leaders, replicas) = spreads(&broker, &topic);
            assert!(
                leaders <= 1 && replicas <= 2,
                "{cluster}: {leaders}, {replicas}"
            );
            for (key, _) in &topic {
                let before = before.shard_of(key);
                assert!(before.is_none() || before == broker.owners.shard_of(key));
            }
        }
    }
}

#[test]
fn a_reassigned_leader_gets_a_shard_that_leads_least_of_its_topic() {
    for mut cluster in some_clusters() {
        let mut broker = cluster.broker(ME);
        let mut topic = cluster.topic(ZooKeeper, 100);
        cluster.place(&mut broker, &topic);
        let target = cluster.assign(KRaft, topic[0].0.topic_id, 0..100);
        for (at, (key, replicas)) in target.into_iter().enumerate() {
            let ([led_before, _], before) = (counts(&broker, &topic), broker.owners.shard_of(&key));
            topic[at].1 = replicas;
            match topic[at].1.contains(&ME) {
                true => cluster.place(&mut broker, &topic[at..=at]),
                false => broker.release(&[key]),
            }
            match (before, broker.owners.shard_of(&key)) {
                (Some(before), Some(after)) => assert_eq!(before, after),
                (None, Some(shard)) if topic[at].1[0] == ME => {
                    assert_eq!(
                        led_before.iter().min(),
                        Some(&led_before[shard]),
                        "{cluster}"
                    );
                }
                _ => {}
            }
        }
        let mut restarted = cluster.broker(ME);
        cluster.place(&mut restarted, &topic);
        let (leaders, replicas) = spreads(&restarted, &topic);
        assert!(leaders <= 1 && replicas <= 1, "{cluster}");
    }
}

#[test]
fn new_topics_fill_the_gaps_of_deleted_ones_and_nothing_is_left_of_those() {
    let mut cluster = PlacementTestCluster::new(1, 1, 6);
    let mut broker = cluster.broker(ME);
    let mut all: Vec<_> = (0..60).flat_map(|_| cluster.topic(ZooKeeper, 1)).collect();
    cluster.place(&mut broker, &all);
    let is_on_two_shards = |it: &mut (_, _)| broker.owners.shard_of(&it.0) < Some(2);
    let deleted: Vec<_> = all
        .extract_if(.., is_on_two_shards)
        .map(|it| it.0)
        .collect();
    broker.release(&deleted);
    broker.release(&deleted);
    assert_eq!(counts(&broker, &all)[0], [0, 0, 10, 10, 10, 10]);
    all.extend((0..10).flat_map(|_| cluster.topic(ZooKeeper, 2)));
    cluster.place(&mut broker, &all);
    assert_eq!(counts(&broker, &all)[0], [10; 6]);

    broker.release(&all.iter().map(|it| it.0).collect::<Vec<_>>());
    assert!(broker.placed.is_empty() && broker.counts.by_leader.is_empty());
    assert_eq!(broker.counts.replicas, [0; 6]);
    assert!(all.iter().all(|it| broker.owners.shard_of(&it.0).is_none()));
}

#[test]
fn logs_without_an_assignment_are_spread_and_counted_once_it_is_known() {
    let mut cluster = PlacementTestCluster::new(1, 1, 4);
    let (mut broker, topic) = (cluster.broker(ME), cluster.topic(ZooKeeper, 8));
    let mut requested = ReplicasToPlaceOnShards::default();
    for (key, _) in topic.iter().chain(&topic) {
        requested.add(*key, &[]);
    }
    broker.place(requested);
    assert_eq!(broker.counts.replicas, [2; 4], "each is placed once");
    let before = broker.owners();
    cluster.place(&mut broker, &topic);
    assert!(broker.owners.is_same(&before));
    assert_eq!(broker.counts.led_by(Some(ME)), [2; 4]);
}

#[test]
fn brokers_with_all_replicas_place_all_topics_alike() {
    for shards in [2, 5, 6, 16] {
        let mut cluster = PlacementTestCluster::new(3, 3, shards);
        let mut brokers = [0, 1, 2].map(|id| cluster.broker(BrokerId(id)));
        for pattern in PATTERNS.repeat(20) {
            let partitions = 1 + cluster.random.below(40);
            let topic = cluster.topic(pattern, partitions);
            brokers.iter_mut().for_each(|it| cluster.place(it, &topic));
            for (key, _) in &topic {
                let [a, b, c] = brokers.each_ref().map(|it| it.owners.shard_of(key));
                assert!(a == b && b == c, "{cluster}");
            }
        }
    }
}

#[test]
fn whole_rounds_are_fetched_from_one_core_whatever_else_the_brokers_have() {
    for mut cluster in some_clusters().filter(|it| it.replication_factor > 1) {
        // The follower has as many shards as the leader, or a multiple.
        for (pattern, multiple) in [(ZooKeeper, 1), (KRaft, 1), (ZooKeeper, 2)] {
            let mut leader = cluster.broker(ME);
            let mut follower = ShardPlacementPlanner::new(BrokerId(1), multiple * cluster.shards);
            for broker in [&mut leader, &mut follower] {
                let other = cluster.topic(Arbitrary, 29);
                cluster.place(broker, &other);
            }
            let topic = cluster.topic(pattern, 2 * cluster.brokers * cluster.shards);
            cluster.place(&mut leader, &topic);
            cluster.place(&mut follower, &topic);
            let is_aligned = fetches_need_one_core(&follower, &leader, &topic);
            assert!(is_aligned, "{cluster}, {pattern:?}");
        }
    }
}

#[test]
fn whole_rounds_are_fetched_from_one_core_of_a_leader_that_places_partitions_in_turn() {
    for mut cluster in some_clusters().filter(|it| it.replication_factor > 1) {
        let topic = cluster.topic(ZooKeeper, 2 * cluster.brokers * cluster.shards);
        let (mut leader, mut follower) = (cluster.broker(ME), cluster.broker(BrokerId(1)));
        for (key, _) in &topic {
            leader
                .owners
                .insert(*key, key.partition.0 as usize % cluster.shards);
        }
        cluster.place(&mut follower, &topic);
        assert!(
            fetches_need_one_core(&follower, &leader, &topic),
            "{cluster}"
        );
    }
}
