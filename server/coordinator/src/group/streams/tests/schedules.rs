//! Single schedules of streams groups, among them those of Kafka's defects.

use protocol::messages::offset_delete::{OffsetDeleteRequest, OffsetDeleteRequestTopic};

use super::*;

/// One member has all twelve tasks, and one of another process has not joined yet.
fn running() -> (Harness, Client, Client) {
    let (mut harness, mut one) = (Harness::new(), Client::new(1, 1));
    harness.settle([&mut one]);
    assert_eq!(one.count(Role::Active), 12);
    (harness, one, Client::new(2, 2))
}

#[test]
fn source_topic_comes_late() {
    let (mut harness, mut one) = (Harness::new(), Client::new(1, 1));
    harness.topics.set("a", 0);
    harness.beat(&mut one);
    assert_eq!(one.statuses(), [StatusCode::MissingSourceTopics as i8]);
    harness.topics.set("a", 2);
    harness.beat(&mut one);
    assert_eq!(one.statuses(), [StatusCode::MissingInternalTopics as i8]);
    assert_eq!(harness.group().state(), State::NotReady);
    harness.beat(&mut one);
    assert_eq!((one.statuses(), one.owned.len()), (Vec::new(), 4));
}

#[test]
fn empty_streams_group() {
    let delete_offset = |harness: &mut Harness| {
        let topics = vec![OffsetDeleteRequestTopic {
            name: "a".into(),
            partitions: vec![Default::default()],
        }];
        let request = OffsetDeleteRequest {
            group_id: GROUP.into(),
            topics,
        };
        match harness.call(Request::DeleteOffsets(Box::new(request))) {
            Response::DeleteOffsets(it) => {
                ErrorCode::from_code(it.topics[0].partitions[0].error_code).unwrap()
            }
            other => panic!("{other:?}"),
        }
    };
    let (mut harness, one, _) = running();
    commit(&mut harness, "1", one.last.member_epoch, 0);
    assert_eq!(
        delete_offset(&mut harness),
        ErrorCode::GroupSubscribedToTopic
    );
    harness.leave(one);
    assert_eq!(delete_offset(&mut harness), ErrorCode::None);
    assert!(harness.group().kind.topology.is_some());
    assert!(harness.groups.groups[GROUP].offsets.is_empty());
    assert_eq!(commit(&mut harness, "", -1, 0), ErrorCode::None);
    harness.pass(3_600_000);
    harness.store();
    assert!(harness.groups.groups.is_empty());
    assert!(
        compacted(&harness.log, harness.log.len())
            .iter()
            .all(|it| it.value.is_none())
    );
}

#[test]
fn an_older_epoch_commits_only_tasks_that_stayed() {
    let (mut harness, mut one, mut two) = running();
    let epoch = one.last.member_epoch;
    harness.settle([&mut one, &mut two]);
    harness.leave(two);
    harness.settle([&mut one]);
    harness.reload();
    assert_eq!(
        commit_in_transaction(&mut harness, "1", epoch, 0),
        ErrorCode::None
    );
    assert_eq!(
        commit_in_transaction(&mut harness, "1", epoch, 5),
        ErrorCode::IllegalGeneration
    );
    assert_eq!(
        commit(&mut harness, "1", epoch, 5),
        ErrorCode::StaleMemberEpoch
    );
}

#[test]
fn a_standby_takes_over_and_a_load_moves_nothing() {
    let ((mut harness, mut one, mut two), mut three) = (running(), Client::new(3, 3));
    harness.set_options(1, 0);
    harness.settle([&mut one, &mut two, &mut three]);
    assert_eq!(
        [&one, &two, &three]
            .map(|it| it.count(Role::Standby))
            .iter()
            .sum::<usize>(),
        6
    );
    let records = harness.log.len();
    harness.reload();
    harness.settle([&mut one, &mut two, &mut three]);
    assert_eq!(harness.log.len(), records);
    let before = [two.owned.clone(), three.owned.clone()];
    harness.leave(one);
    harness.settle([&mut two, &mut three]);
    for (before, after) in before.into_iter().zip([two, three]) {
        let mut stateful = after
            .owned
            .iter()
            .filter(|it| it.0 == (Role::Active, "1".into()));
        assert!(stateful.all(|task| before.iter().any(|it| it.0.1 == task.0.1 && it.1 == task.1)));
        assert_eq!(after.count(Role::Active), 6);
    }
}

#[test]
fn a_member_that_does_not_revoke_is_removed() {
    let (mut harness, mut one, mut two) = running();
    harness.beat(&mut two);
    let mut slow = one.clone();
    harness.beat(&mut one);
    harness.beat(&mut two);
    assert_eq!((one.owned.len(), two.owned.len()), (6, 0));
    harness.reload();
    harness.beat(&mut slow);
    harness.pass(REBALANCE_TIMEOUT_MS.into());
    assert_eq!(harness.try_beat(&mut one), Err(ErrorCode::UnknownMemberId));
    harness.beat(&mut two);
    assert_eq!(two.owned.len(), 12);
}

#[test]
fn an_empty_group_delays_its_first_assignment() {
    let (mut harness, one, mut two) = running();
    commit(&mut harness, "1", one.last.member_epoch, 0);
    harness.leave(one);
    harness.set_options(0, 3000);
    for ms in [2999, 1] {
        harness.beat(&mut two);
        assert_eq!(
            (two.statuses(), two.owned.len()),
            (vec![StatusCode::AssignmentDelayed as i8], 0)
        );
        harness.pass(ms);
    }
    harness.beat(&mut two);
    assert_eq!((two.statuses(), two.owned.len()), (Vec::new(), 12));
}

#[test]
fn a_shutdown_lasts_until_the_group_is_empty() {
    let (mut harness, mut one, mut two) = running();
    harness.beat(&mut two);
    two.fields.shutdown_application = true;
    harness.leave(two);
    harness.beat(&mut one);
    assert_eq!(one.statuses(), [StatusCode::ShutdownApplication as i8]);
    harness.leave(one);
    let mut three = Client::new(3, 3);
    harness.beat(&mut three);
    assert_eq!(three.statuses(), []);
}

#[test]
fn endpoints_are_sent_when_they_change() {
    let (mut harness, mut one, mut two) = running();
    two.fields.user_endpoint = Some(Default::default());
    harness.settle([&mut one, &mut two]);
    assert_eq!(one.last.partitions_by_user_endpoint, None);
    harness.pass(10);
    harness.reload();
    harness.beat(&mut one);
    let endpoints = one.last.partitions_by_user_endpoint.take().unwrap();
    let topics = endpoints.iter().flat_map(|it| &it.active_partitions);
    let topics: Vec<_> = topics
        .map(|it| (&*it.topic, it.partitions.clone()))
        .collect();
    assert_eq!(topics, [("a", vec![3, 4, 5]), ("r", vec![3, 4, 5])]);
    harness.leave(two);
    harness.beat(&mut one);
    assert_eq!(one.last.partitions_by_user_endpoint, Some(Vec::new()));
}

#[test]
fn only_an_empty_group_changes_its_protocol() {
    let (mut harness, one, mut two) = running();
    commit(&mut harness, "1", one.last.member_epoch, 0);
    assert_eq!(join(&mut harness), ErrorCode::InconsistentGroupProtocol);
    harness.leave(one);
    assert_eq!(join(&mut harness), ErrorCode::None);
    assert_eq!(harness.try_beat(&mut two), Err(ErrorCode::GroupIdNotFound));
    harness.pass(45_000);
    harness.settle([&mut two]);
    assert!(
        harness.groups.groups[GROUP]
            .offsets
            .committed("a", 0)
            .is_some()
    );
}

#[test]
fn targets_are_balanced_and_stay() {
    let (mut rng, mut members) = (test_rng::Rng::scrambled(1), Vec::<(&str, Vec<Task>)>::new());
    for _ in 0..500 {
        let (count, standbys) = (1 + rng.below(12usize), rng.below(3usize));
        let tasks = [("0", false), ("1", true)].map(|(id, is_stateful)| {
            (
                id.into(),
                layout::Tasks {
                    count: count as i32,
                    is_stateful,
                    inputs: Vec::new(),
                },
            )
        });
        let tasks = BTreeMap::from(tasks);
        members.retain(|_| !rng.one_in(6));
        members.push((rng.one_of(&["p", "q", "r", "s"]), Vec::new()));
        let mut next = || {
            let candidates = members
                .iter()
                .map(|(process, target)| assign::Candidate { process, target });
            let targets = assign::assign(&tasks, &candidates.collect::<Vec<_>>(), standbys);
            members
                .iter_mut()
                .zip(targets)
                .for_each(|(it, target)| it.1 = target);
            let active = members
                .iter()
                .map(|it| it.1.iter().filter(|it| it.0.0 == Role::Active));
            active
                .map(|it| it.cloned().collect())
                .collect::<Vec<Vec<_>>>()
        };
        let active = next();
        assert_eq!(next(), active);
        let share = 2 * count / members.len();
        assert!(
            active
                .iter()
                .all(|it| (share..=share + 1).contains(&it.len()))
        );
        assert_eq!(BTreeSet::from_iter(active.concat()).len(), 2 * count);
        let processes: BTreeSet<_> = members.iter().map(|it| it.0).collect();
        let copies = members
            .iter()
            .flat_map(|(process, it)| it.iter().map(move |it| (process, &it.0.1, it.1)));
        assert_eq!(
            BTreeSet::from_iter(copies).len(),
            count * (2 + standbys.min(processes.len() - 1))
        );
    }
}

#[test]
fn the_time_to_revoke_begins_when_the_revocation_is_sent() {
    let (mut harness, mut one, two) = running();
    for _ in 0..3 {
        harness.call_without_replicas(two.request());
        harness.call_without_replicas(one.request());
        harness.pass(REBALANCE_TIMEOUT_MS.into());
    }
    harness.store();
    harness.reload();
    harness.pass(REBALANCE_TIMEOUT_MS.into());
    harness.beat(&mut one);
    assert_eq!(one.owned.len(), 6);
}

#[test]
fn the_tasks_of_a_large_group_are_computed_outside_of_the_coordinator() {
    let (mut harness, mut one) = (Harness::new(), Client::new(1, 1));
    for topic in ["a", "r", "s"] {
        harness.topics.set(topic, 60);
    }
    harness.beat(&mut one);
    assert_eq!(one.statuses(), [StatusCode::AssignmentDelayed as i8]);
    assert!(harness.compute());
    harness.beat(&mut one);
    assert_eq!((one.statuses(), one.owned.len()), (Vec::new(), 120));
}
