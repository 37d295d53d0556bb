//! Single schedules of share groups, among them those of Kafka's defects.

use super::*;
use crate::group::logged_events::RebalanceEvent;

const DONE: Response = Response::ShareOffsets(Failures::new());

/// A member has the three partitions of `b`.
fn reading() -> (Harness, States, Client) {
    let (mut harness, mut states, mut one) =
        (Harness::new(), States::default(), Client::new(1, "b"));
    harness.settle(&mut states, &mut one);
    assert_eq!((one.owned.len(), states.starts()), (3, vec![-1; 3]));
    (harness, states, one)
}

#[test]
fn partitions_are_assigned_as_soon_as_they_have_state() {
    let (mut harness, mut one) = (Harness::new(), Client::new(1, "b"));
    harness.topics.assignment_interval_ms.set(1000);
    harness.send(one.request());
    assert_eq!(harness.call, None, "the intent is not committed yet");
    harness.beat(&mut one);
    assert_eq!((one.epoch, one.owned.len(), one.interval_ms), (2, 0, 200));
    harness.settle(&mut States::default(), &mut one);
    assert_eq!((one.epoch, one.owned.len(), one.interval_ms), (3, 3, 5000));
}

#[test]
fn partition_added_to_shared_topic() {
    let (mut harness, mut states, mut one) = reading();
    harness.topics.set("b", 5);
    harness.beat(&mut one);
    harness.end_call(&mut states, |it| it.1 == 4);
    harness.store();
    harness.reload();
    harness.settle(&mut states, &mut one);
    assert_eq!(
        (one.owned.len(), states.starts()),
        (5, vec![-1, -1, -1, 0, 0])
    );
}

#[test]
fn a_failed_initialization_is_repeated_after_a_wait() {
    let (mut harness, mut states, mut one) =
        (Harness::new(), States::default(), Client::new(1, "b"));
    harness.beat(&mut one);
    harness.end_call(&mut states, |it| it.1 == 0);
    harness.settle(&mut states, &mut one);
    assert_eq!(one.owned.len(), 1);
    harness.pass(500);
    harness.settle(&mut states, &mut one);
    assert_eq!((one.owned.len(), states.starts()), (3, vec![-1; 3]));
}

#[test]
fn a_member_without_partitions_returns_soon_after_a_failed_initialization() {
    let (mut harness, mut one) = (Harness::new(), Client::new(1, "b"));
    harness.beat(&mut one);
    harness.end_call(&mut States::default(), |_| false);
    harness.beat(&mut one);
    assert_eq!((one.owned.len(), one.interval_ms), (0, 200));
}

#[test]
fn the_target_of_a_large_group_is_computed_outside_of_the_coordinator() {
    let (mut harness, mut states, mut one) = reading();
    harness.topics.set("b", 60);
    harness.beat(&mut one);
    harness.end_call(&mut states, |_| true);
    harness.beat(&mut one);
    assert_eq!(one.owned.len(), 3);
    assert!(harness.compute());
    harness.beat(&mut one);
    assert_eq!(one.owned.len(), 60);
}

#[test]
fn a_load_assigns_what_kafka_has_only_initialized() {
    let (mut harness, _, mut one) = reading();
    let last = harness.log.iter().rposition(|it| it.key[1] == 15).unwrap();
    harness.log.truncate(last + 1);
    harness.reload();
    one.epoch = 2;
    harness.beat(&mut one);
    assert_eq!((one.epoch, one.owned.len(), &harness.call), (3, 3, &None));
}

#[test]
fn reset_meets_old_leader() {
    let (mut harness, mut states, one) = reading();
    harness.leave(one);
    for start in [7, 3] {
        let (of_leader, _) = states.0[&(id_of("b"), 0)];
        assert_eq!(harness.administer(&mut states, alter("b", 0, start)), DONE);
        let (epoch, stored) = states.0[&(id_of("b"), 0)];
        assert!(epoch > of_leader && stored == start);
    }
}

#[test]
fn altered_offsets_create_the_group_and_outlast_a_join() {
    let (mut harness, mut states, mut one) =
        (Harness::new(), States::default(), Client::new(1, "b"));
    let (altered, joined) = (harness.send(alter("b", 1, 7)), harness.send(one.request()));
    harness.store();
    assert!(harness.responses.is_empty());
    harness.end_call(&mut states, |_| true);
    harness.settle(&mut states, &mut one);
    assert!(harness.responses[&altered] == DONE && harness.responses.contains_key(&joined));
    assert_eq!(states.starts(), [-1, 7, -1]);
}

#[test]
fn only_an_empty_group_loses_its_state() {
    let (mut harness, mut states, one) = reading();
    for request in [alter("b", 0, 1), delete_offsets("b")] {
        assert_eq!(harness.try_call(request), Err(ErrorCode::NonEmptyGroup));
    }
    assert_eq!(
        harness.call(delete()),
        Response::Delete(ErrorCode::NonEmptyGroup)
    );
    harness.leave(one);
    harness.pass(1 << 40);
    assert_eq!(harness.administer(&mut states, delete_offsets("b")), DONE);
    assert_ne!(harness.administer(&mut states, delete_offsets("b")), DONE);
    assert!(states.0.is_empty() && harness.group().kind.partitions.is_empty());
}

#[test]
fn a_failed_deletion_can_be_repeated() {
    let (mut harness, mut states, one) = reading();
    harness.leave(one);
    let token = harness.send(delete());
    harness.store();
    harness.end_call(&mut states, |it| it.1 > 0);
    assert_eq!(
        harness.responses[&token],
        Response::Delete(ErrorCode::CoordinatorNotAvailable)
    );
    harness.reload();
    assert_eq!(
        harness.administer(&mut states, delete()),
        Response::Delete(ErrorCode::None)
    );
    assert!(states.0.is_empty() && harness.groups.groups.is_empty());
    assert!(
        compacted(&harness.log, harness.log.len())
            .iter()
            .all(|it| it.value.is_none())
    );
}

#[test]
fn only_a_deleted_topic_is_forgotten() {
    let (mut harness, _, mut one) = reading();
    for count in [0, 3, 0] {
        harness.topics.set("b", count);
        harness.beat(&mut one);
        assert_eq!((one.owned.len(), &harness.call), (count as usize, &None));
    }
    harness.call(Request::TopicsDeleted(vec!["b".into()]));
    assert!(harness.group().kind.partitions.is_empty());
}

#[test]
fn an_id_is_not_shared_with_other_types() {
    let (mut harness, mut one) = (Harness::new(), Client::new(1, "c"));
    assert_eq!(commit(&mut harness, "", -1, 0), ErrorCode::None);
    assert_eq!(harness.try_beat(&mut one), Err(ErrorCode::GroupIdNotFound));
    harness.call(delete());
    harness.beat(&mut one);
    harness.leave(one);
    assert_eq!(commit(&mut harness, "", -1, 0), ErrorCode::GroupIdNotFound);
    assert_eq!(join(&mut harness), ErrorCode::InconsistentGroupProtocol);
    assert_eq!(
        harness.try_call(Request::ConsumerDescribe(GROUP.into())),
        Err(ErrorCode::GroupIdNotFound)
    );
}

#[test]
fn lost_responses_do_not_fence() {
    let (mut harness, _, mut one) = reading();
    for id in 2..5 {
        harness.beat(&mut Client::new(id, "b"));
        harness.beat(&mut one.clone());
    }
    one.epoch -= 1;
    assert_eq!(
        harness.try_beat(&mut one),
        Err(ErrorCode::FencedMemberEpoch)
    );
}

#[test]
fn members_and_partitions_are_limited() {
    let (mut harness, _, _) = reading();
    harness.topics.set("c", PARTITIONS_MAX as i32 - 2);
    let mut two = Client::new(2, "bc");
    harness.beat(&mut two);
    assert!(
        harness
            .events
            .contains(&RebalanceEvent::TooManyPartitions("c".into()))
    );
    assert!(harness.call.is_none() && !two.owned.is_empty());
    harness.leave(two);
    (2..9).for_each(|id| harness.beat(&mut Client::new(id, "b")));
    assert_eq!(
        harness.try_beat(&mut Client::new(9, "b")),
        Err(ErrorCode::GroupMaxSizeReached)
    );
    assert_eq!(
        harness.try_beat(&mut Client::new("m".repeat(37), "b")),
        Err(ErrorCode::InvalidRequest)
    );
}

#[test]
fn no_member_is_idle_and_a_balanced_target_stays() {
    let (mut rng, mut targets) = (test_rng::Rng::scrambled(1), Vec::<Vec<Partition>>::new());
    for _ in 0..500 {
        let (members, partitions) = (1 + rng.below(12usize), 1 + rng.below(12usize));
        let indexes = (0..partitions as i32).collect();
        let topics = [assign::Subscribed {
            id: id_of("a"),
            indexes: &indexes,
            members: (0..members).collect(),
        }];
        let next = |former: &[Vec<_>]| {
            assign::assign(
                &topics,
                &former.iter().map(Vec::as_slice).collect::<Vec<_>>(),
            )
        };
        targets.resize(members, Vec::new());
        targets = next(&targets);
        let readers = members.div_ceil(partitions);
        for index in &indexes {
            let found = targets
                .iter()
                .filter(|it| it.contains(&(id_of("a"), *index)));
            assert_eq!(found.count(), readers);
        }
        let share = readers * partitions / members;
        assert!(
            targets
                .iter()
                .all(|it| (share..=share + 1).contains(&it.len())),
            "{targets:?}"
        );
        assert_eq!(next(&targets), targets);
    }
}
