//! Plans for random clusters keep the rules, and those for typical ones reach the aims.

use std::collections::BTreeSet;

use test_rng::{Rng, with_seed};

use super::*;

const GB: u64 = 1_000_000_000;

fn on(brokers: &[usize], bytes: u64) -> Partition {
    let replicas = brokers.iter().map(|&broker| Replica { broker, disk: None });
    Partition {
        replicas: replicas.collect(),
        bytes,
        ..Partition::default()
    }
}

fn cluster(brokers: usize, partitions: Vec<Partition>) -> Cluster {
    let brokers = vec![Broker::default(); brokers];
    Cluster {
        brokers,
        partitions,
    }
}

/// Topics on the first `used` brokers, with three replicas. Their sizes differ by up to 1,000 times, the rate for a
/// size by 100 times, and they have up to three consumers.
fn skewed(rng: &mut Rng, [used, brokers]: [usize; 2], topics: usize) -> Cluster {
    let mut partitions = Vec::new();
    for _ in 0..topics {
        let size = (GB / 100) << rng.below(11_u32);
        let (rate, consumers) = ((size / 10_000) << rng.below(8_u32), rng.below(4_u64));
        let first = rng.below(used);
        for index in 0..rng.one_of(&[6, 12, 24]) {
            let percent = 50 + rng.below(100_u64);
            partitions.push(Partition {
                bytes_in: rate * percent / 100,
                bytes_out: rate * percent / 100 * consumers,
                ..on(
                    &[0, 1, 2].map(|it| (first + index + it) % used),
                    size * percent / 100,
                )
            });
        }
    }
    cluster(brokers, partitions)
}

/// Gives each broker disks of these sizes, and puts all its replicas on the first.
fn add_disks(cluster: &mut Cluster, sizes: impl Fn(usize) -> Vec<u64>) {
    for (at, broker) in cluster.brokers.iter_mut().enumerate() {
        let disk = |total_bytes| Disk {
            total_bytes,
            ..Disk::default()
        };
        broker.disks = sizes(at).into_iter().map(disk).collect();
    }
    for partition in &mut cluster.partitions {
        for replica in &mut partition.replicas {
            replica.disk = Some(0);
            cluster.brokers[replica.broker].disks[0].used_bytes += partition.bytes;
        }
    }
}

fn after(cluster: &Cluster, plan: &Plan) -> Cluster {
    let mut after = cluster.clone();
    for it in &plan.moves {
        after.partitions[it.partition]
            .replicas
            .clone_from(&it.replicas);
    }
    for (broker, load) in after.brokers.iter_mut().zip(&plan.after) {
        broker.disks.clone_from(&load.disks);
    }
    after
}

fn copied(plan: &Plan) -> u64 {
    plan.moves.iter().map(|it| it.bytes).sum()
}

/// A broker's load as a share of the mean.
fn level(loads: &[Load], broker: usize, of: fn(&Load) -> u64) -> f64 {
    of(&loads[broker]) as f64 * loads.len() as f64 / loads.iter().map(of).sum::<u64>() as f64
}

#[test]
fn a_fourth_broker_gets_its_share_and_little_else_moves() {
    for seed in test_rng::seeds(20, 500) {
        let cluster = skewed(&mut Rng::scrambled(seed), [3, 4], 30);
        let first = plan(&cluster, Scope::Balance);
        let levels = [
            level(&first.after, 3, |it| it.bytes),
            level(&first.after, 3, |it| it.traffic),
        ];
        assert!(
            levels.iter().all(|it| (0.9..1.1).contains(it)),
            "seed {seed}: {levels:?}"
        );
        let necessary = first.before[0].bytes * 3 / 4;
        assert!(
            copied(&first) < necessary * 11 / 10 && first.improvement > 0.9,
            "seed {seed}"
        );
        let second = plan(&after(&cluster, &first), Scope::Balance);
        assert!(second.improvement < 0.01, "seed {seed}: {second:?}");
    }
}

#[test]
fn few_leaders_change_besides_those_that_a_new_broker_needs() {
    let (mut changed, mut necessary) = (0, 0);
    for seed in 0..20 {
        let cluster = skewed(&mut Rng::scrambled(seed), [6, 7], 30);
        let has_new_leader =
            |it: &&Move| it.replicas[0] != cluster.partitions[it.partition].replicas[0];
        let moves = plan(&cluster, Scope::Balance).moves;
        changed += moves.iter().filter(has_new_leader).count();
        necessary += cluster.partitions.len() / 7;
    }
    assert!(changed < necessary * 12 / 10, "{changed} for {necessary}");
}

#[test]
fn traffic_is_balanced_by_leaders_where_they_suffice() {
    let partition = |index: usize| Partition {
        bytes_out: if index.is_multiple_of(3) {
            50_000_000
        } else {
            0
        },
        ..on(&[index % 3, (index + 1 + index / 3 % 2) % 3], GB)
    };
    let plan = plan(
        &cluster(3, (0..36).map(partition).collect()),
        Scope::Balance,
    );
    assert_eq!(
        Vec::from_iter(plan.before.iter().map(|it| it.traffic / 50_000_000)),
        [12, 0, 0]
    );
    assert!(
        plan.after
            .iter()
            .all(|it| (it.traffic, it.leaders) == (200_000_000, 12)),
        "{plan:?}"
    );
    assert_eq!((copied(&plan), plan.moves[0].reason), (0, Reason::Traffic));
}

#[test]
fn a_new_broker_gets_the_same_share_of_each_empty_topic() {
    let cluster = cluster(2, vec![on(&[0], 0); 64]);
    let moves = plan(&cluster, Scope::Balance).moves;
    let of_topic = |topic| moves.iter().filter(|it| it.partition / 16 == topic).count();
    assert_eq!([0, 1, 2, 3].map(of_topic), [8; 4]);
}

#[test]
fn a_few_large_logs_are_found_among_many_empty_ones() {
    let mut partitions = Vec::from_iter((0..6000).map(|it| on(&[it % 2], 0)));
    partitions.extend([on(&[0], GB), on(&[0], GB)]);
    let plan = plan(&cluster(2, partitions), Scope::Balance);
    assert_eq!((plan.moves.len(), plan.after[1].bytes), (1, GB));
}

#[test]
fn larger_disks_get_more_bytes() {
    let mut partitions = vec![on(&[0], GB); 90];
    partitions.extend(vec![on(&[0], 0); 90]);
    let mut cluster = cluster(2, partitions);
    add_disks(&mut cluster, |broker| vec![200 * GB; 1 + broker]);
    let plan = plan(&cluster, Scope::Balance);
    let mut disks = plan.after.iter().flat_map(|it| &it.disks);
    assert!(
        disks.all(|it| (0.13..0.17).contains(&it.fill())),
        "{:?}",
        plan.after
    );
}

#[test]
fn a_full_disk_is_relieved_by_its_own_broker_first() {
    for (own_disks, leaving) in [(2, 0), (1, 10)] {
        let mut cluster = cluster(2, Vec::from_iter((0..40).map(|it| on(&[it % 2], GB))));
        add_disks(&mut cluster, |_| {
            vec![100 * GB / own_disks; own_disks as usize]
        });
        let disk = &mut cluster.brokers[0].disks[0];
        disk.used_bytes = disk.total_bytes / 100 * 85;
        let plan = plan(&cluster, Scope::Balance);
        assert!(plan.after[0].disks[0].fill() <= 0.75, "{:?}", plan.after);
        assert_eq!(plan.moves[0].reason, Reason::FullDisk);
        assert_eq!(plan.after[0].replicas, 20 - leaving);
    }
}

#[test]
fn a_replica_that_fits_nowhere_is_stranded() {
    let mut cluster = cluster(2, vec![on(&[0], 96 * GB), on(&[0], GB), on(&[0, 1], 0)]);
    add_disks(&mut cluster, |_| vec![100 * GB]);
    cluster.brokers[0].role = Role::Leaving;
    let plan = plan(&cluster, Scope::Drain);
    assert_eq!((plan.stranded, plan.moves.len()), (vec![0, 2], 1));
}

fn random_cluster(rng: &mut Rng) -> Cluster {
    let (brokers, racks) = (3 + rng.below(6_usize), rng.below(4_usize));
    let (used, topics) = (3 + rng.below(brokers - 2), 1 + rng.below(4_usize));
    let mut cluster = skewed(rng, [used, brokers], topics);
    for partition in &mut cluster.partitions {
        partition.replicas.truncate(1 + rng.below(4_usize));
        partition.is_fixed = rng.one_in(20);
    }
    if rng.one_in(2) {
        let sizes = Vec::from_iter((0..brokers).map(|_| (50 * GB) << rng.below(4_u32)));
        add_disks(&mut cluster, |at| vec![sizes[at]; 1 + at % 3]);
    }
    for broker in &mut cluster.brokers {
        broker.rack = (racks > 0).then(|| rng.below(racks).to_string());
        broker.role = rng.one_of(&[
            Role::Open,
            Role::Open,
            Role::Open,
            Role::Closed,
            Role::Leaving,
        ]);
        (broker.disks.iter_mut().skip(1)).for_each(|it| it.is_cordoned = rng.one_in(4));
    }
    cluster
}

fn assert_keeps_rules(cluster: &Cluster, scope: Scope, planned: &Move) {
    let before = &cluster.partitions[planned.partition];
    let brokers = |replicas: &[Replica]| BTreeSet::from_iter(replicas.iter().map(|it| it.broker));
    let (old, new) = (brokers(&before.replicas), brokers(&planned.replicas));
    assert!(!before.is_fixed && new.len() == old.len() && planned.replicas.len() == new.len());
    let role = |broker: &usize| cluster.brokers[*broker].role;
    assert!((&new - &old).iter().all(|it| role(it) == Role::Open));
    assert!(scope == Scope::Balance || (&old - &new).iter().all(|it| role(it) == Role::Leaving));
    let racks = |brokers: &BTreeSet<usize>| {
        let staying = brokers.iter().filter(|it| role(it) != Role::Leaving);
        BTreeSet::from_iter(staying.map(|it| &cluster.brokers[*it].rack)).len()
    };
    assert!(racks(&new) >= racks(&old));
    for replica in planned
        .replicas
        .iter()
        .filter(|it| !before.replicas.contains(it))
    {
        assert!(
            replica
                .disk
                .is_none_or(|it| !cluster.brokers[replica.broker].disks[it].is_cordoned)
        );
    }
}

#[test]
fn plans_keep_the_rules_and_come_to_rest() {
    for seed in test_rng::seeds(300, 20_000) {
        with_seed(seed, |seed| {
            let rng = &mut Rng::scrambled(seed);
            let (mut cluster, scope) = (
                random_cluster(rng),
                rng.one_of(&[Scope::Drain, Scope::Balance]),
            );
            for _ in 0..30 {
                let plan = plan(&cluster, scope);
                if plan.moves.is_empty() {
                    return;
                }
                (plan.moves.iter()).for_each(|it| assert_keeps_rules(&cluster, scope, it));
                let disks =
                    |loads: &[Load]| Vec::from_iter(loads.iter().flat_map(|it| it.disks.clone()));
                for (was, is) in disks(&plan.before).iter().zip(disks(&plan.after)) {
                    assert!(
                        is.fill() <= disks::FILL_MAX.max(was.fill()),
                        "{was:?} became {is:?}"
                    );
                }
                cluster = after(&cluster, &plan);
                assert_eq!(Layout::new(&cluster).loads(), plan.after);
            }
            panic!("no rest: {:?}", plan(&cluster, scope).moves);
        });
    }
}

mod long {
    use super::*;

    #[test]
    fn a_hundred_brokers_with_200_000_replicas_are_balanced_within_the_limit() {
        for used in [99, 50, 3] {
            let cluster = skewed(&mut Rng::scrambled(1), [used, 100], 4800);
            assert!(cluster.partitions.len() * 3 > 200_000);
            let mut layout = Layout::new(&cluster);
            let evaluations = search::improve(&mut layout, Scope::Balance);
            println!("{used} of 100 brokers have replicas: {evaluations} evaluations");
            assert!(evaluations < search::EVALUATIONS_MAX);
            let loads = layout.loads();
            for broker in 0..100 {
                let levels = [
                    level(&loads, broker, |it| it.bytes),
                    level(&loads, broker, |it| it.traffic),
                ];
                assert!(
                    levels.iter().all(|it| (0.9..1.1).contains(it)),
                    "{levels:?}"
                );
            }
        }
    }
}
