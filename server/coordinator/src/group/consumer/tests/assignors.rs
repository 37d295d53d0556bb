//! The assignors, and the hash of topics.

use test_rng::Rng;

use super::super::assign::Candidate;
use super::*;

fn assign(
    assignor: Assignor,
    classes: &[Vec<Topic>],
    members: &[(usize, Vec<Partition>)],
) -> Vec<Vec<Partition>> {
    let members: Vec<_> = members
        .iter()
        .map(|(class, target)| Candidate {
            class: *class,
            target,
        })
        .collect();
    assignor.assign(classes, &members)
}

fn topic(name: &str, partitions: i32) -> Topic {
    Topic {
        id: id_of(name),
        partitions,
    }
}

#[test]
fn the_hash_is_that_of_kafka() {
    let id = "WqcPlhvfRyOVSbcQkaB7QA".parse().unwrap();
    let of_topic = topic_hash(id, "t", [Vec::new()].into_iter());
    assert_eq!(
        protocol::checksum::xxh3(&of_topic.to_le_bytes()) as i64,
        -5220144980753507928
    );
}

#[test]
fn balanced_stays_put() {
    for sizes in [[3, 2, 2], [2, 3, 2], [2, 2, 3]] {
        let mut next = (0..7).map(|it| (id_of("a"), it));
        let members = sizes.map(|size| (0, next.by_ref().take(size).collect()));
        assert_eq!(
            assign(Assignor::Uniform, &[vec![topic("a", 7)]], &members),
            members.map(|it| it.1)
        );
    }
}

#[test]
fn a_new_member_takes_only_its_share() {
    let (classes, mut members) = (
        [vec![topic("a", 9_000), topic("b", 1_000)]],
        vec![(0, Vec::new()); 999],
    );
    let before = assign(Assignor::Uniform, &classes, &members);
    members = before
        .iter()
        .cloned()
        .chain([Vec::new()])
        .map(|it| (0, it))
        .collect();
    let after = assign(Assignor::Uniform, &classes, &members);
    assert!(after.iter().all(|it| it.len() == 10));
    assert!(
        before
            .iter()
            .zip(&after)
            .all(|(old, new)| new.iter().all(|it| old.contains(it)))
    );
}

#[test]
fn ranges_are_the_same_in_topics_of_one_size() {
    let targets = assign(
        Assignor::Range,
        &[vec![topic("a", 5), topic("b", 5)]],
        &vec![(0, Vec::new()); 2],
    );
    let expected =
        [vec![0, 1, 2], vec![3, 4]].map(|it| vec![(id_of("a"), it.clone()), (id_of("b"), it)]);
    assert_eq!(targets.iter().map(by_topic).collect::<Vec<_>>(), expected);
}

#[test]
fn each_partition_goes_to_one_subscriber_and_no_move_is_left() {
    for seed in 0..300 {
        let mut rng = Rng::scrambled(seed);
        let topics = ["a", "b", "c", "d"].map(|it| topic(it, 1 + rng.below(20)));
        let classes: Vec<Vec<_>> = (0..1 + rng.below(4))
            .map(|_: usize| topics.into_iter().filter(|_| rng.percent(60)).collect())
            .collect();
        let member = |at| {
            let stale = (0..rng.below(12)).map(|_: usize| (rng.of(&topics).id, rng.below(25)));
            (at % classes.len(), stale.collect())
        };
        let members: Vec<_> = (0..classes.len() + seed as usize % 7).map(member).collect();
        let subscribes =
            |member: usize, topic| classes[members[member].0].iter().any(|it| it.id == topic);
        for assignor in [Assignor::Uniform, Assignor::Range] {
            let targets = assign(assignor, &classes, &members);
            let mut given = targets.concat();
            given.sort();
            let all: BTreeSet<_> = classes
                .iter()
                .flatten()
                .flat_map(|it| (0..it.partitions).map(|n| (it.id, n)))
                .collect();
            assert_eq!(given, Vec::from_iter(all), "seed {seed}");
            for (at, (topic, _)) in targets
                .iter()
                .enumerate()
                .flat_map(|(at, it)| it.iter().map(move |it| (at, it)))
            {
                assert!(subscribes(at, *topic), "seed {seed}");
                let mut others = (0..members.len()).filter(|it| subscribes(*it, *topic));
                assert!(
                    assignor == Assignor::Range
                        || others.all(|it| targets[it].len() + 1 >= targets[at].len()),
                    "seed {seed}"
                );
            }
        }
    }
}
