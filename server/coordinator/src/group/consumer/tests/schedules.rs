//! Members of the new protocol, in schedules in which Kafka had defects.

use super::*;

/// The first member has been told to give up half of `a`, and has not reported that yet.
fn revoking() -> (Harness, Client, Client, Client) {
    let (mut harness, mut one, mut two) =
        (Harness::new(), Client::new("1", "a"), Client::new("2", "a"));
    harness.beat(&mut one);
    assert_eq!((one.epoch, one.owned.len()), (2, 6));
    harness.beat(&mut two);
    assert_eq!((two.epoch, two.owned.len()), (3, 0));
    let before = one.clone();
    harness.beat(&mut one);
    assert_eq!((one.epoch, one.owned.len()), (2, 3));
    (harness, one, two, before)
}

#[test]
fn a_partition_moves_only_after_its_revocation() {
    let (mut harness, mut one, mut two, _) = revoking();
    harness.beat(&mut two);
    assert_eq!(two.owned, []);
    harness.beat(&mut one);
    harness.beat(&mut two);
    assert_eq!((one.epoch, two.epoch, two.owned.len()), (3, 3, 3));
    assert!(indexes(&one).is_disjoint(&indexes(&two)));
}

#[test]
fn a_member_that_does_not_revoke_is_removed() {
    let (mut harness, mut one, mut two, _) = revoking();
    harness.pass(REBALANCE_TIMEOUT_MS.into());
    assert_eq!(harness.try_beat(&mut one), Err(ErrorCode::UnknownMemberId));
    harness.beat(&mut two);
    assert_eq!(two.owned.len(), 6);
}

#[test]
fn load_while_compacting() {
    let (mut harness, mut one, mut two, _) = revoking();
    harness.settle([&mut one, &mut two]);
    let is_release =
        |it: &CoordinatorRecord| it.key == Change::Current("1".into(), None).encode(GROUP).key;
    let release = harness.log.iter().rposition(is_release).unwrap();
    let release = harness.log.remove(release);
    harness.log.push(release);
    harness.reload();
    assert_eq!(harness.group().members["2"].current.assigned.len(), 3);
    assert!(two.owned.iter().all(|it| !harness.group().is_free(it)));
}

#[test]
fn revoked_partition_returns() {
    let (mut harness, mut one, mut two, _) = revoking();
    two.epoch = -1;
    harness.beat(&mut two);
    harness.beat(&mut one);
    assert_eq!(
        (one.owned.len(), harness.group().state()),
        (6, State::Stable)
    );
}

#[test]
fn unsubscribe_while_revoking() {
    let (mut harness, _, _, mut one) = revoking();
    one.names = vec!["b".into()];
    harness.beat(&mut one);
    assert_eq!((one.epoch, one.owned.len()), (2, 0));
    assert_eq!(harness.group().members["1"].current.revoking.len(), 6);
}

#[test]
fn response_lost() {
    let (mut harness, mut one, mut two) =
        (Harness::new(), Client::new("1", "a"), Client::new("2", "a"));
    for step in 0..6 {
        let client = if step % 2 == 0 { &mut one } else { &mut two };
        let mut lost = client.clone();
        harness.beat(&mut lost);
        harness.beat(client);
        assert_eq!((client.epoch, &client.owned), (lost.epoch, &lost.owned));
    }
    let mut again = Client::new("1", "a");
    harness.beat(&mut again);
    assert_eq!((again.epoch, again.owned), (one.epoch, one.owned));
}

#[test]
fn static_member_returns() {
    let mut harness = Harness::new();
    let fixed = |id| Client {
        instance: Some("i".into()),
        ..Client::new(id, "ab")
    };
    let mut first = fixed("first");
    harness.beat(&mut first);
    (1..8).for_each(|n| harness.beat(&mut Client::new(&n.to_string(), "")));
    assert_eq!(
        harness.try_beat(&mut Client::new("9", "a")),
        Err(ErrorCode::GroupMaxSizeReached)
    );
    assert_eq!(
        harness.try_beat(&mut fixed("second")),
        Err(ErrorCode::UnreleasedInstanceId)
    );
    let (epoch, mut second) = (harness.group().epoch, fixed("second"));
    harness.beat(&mut Client {
        epoch: -2,
        ..first.clone()
    });
    harness.beat(&mut second);
    assert_eq!((second.epoch, &second.owned), (epoch, &first.owned));
    assert_eq!(
        harness.try_beat(&mut first),
        Err(ErrorCode::FencedInstanceId)
    );
    harness.beat(&mut Client {
        epoch: -2,
        ..second
    });
    harness.beat(&mut Client {
        assignor: Some("range"),
        ..fixed("third")
    });
    assert_eq!(harness.group().assignment_epoch, epoch + 1);
}

#[test]
fn a_member_that_takes_over_an_instance_gives_up_its_partitions() {
    let (mut harness, mut one, mut two, _) = revoking();
    let fixed = |id| Client {
        instance: Some("i".into()),
        ..Client::new(id, "b")
    };
    harness.settle([&mut one, &mut two, &mut fixed("3")]);
    harness.beat(&mut Client {
        epoch: -2,
        ..fixed("3")
    });
    harness.settle([&mut fixed("1"), &mut two]);
    assert_eq!(two.owned.len(), 6);
}

#[test]
fn a_message_fits_into_a_response() {
    let mut harness = Harness::new();
    harness.beat(&mut Client::new("1", "a"));
    let unknown = Client {
        epoch: 1,
        ..Client::new(&"m".repeat(32_767), "a")
    };
    let Response::Refused(refusal) = harness.call(unknown.request()) else {
        panic!("another response");
    };
    let response = ConsumerGroupHeartbeatResponse {
        error_message: refusal.message(),
        ..Default::default()
    };
    assert!(
        response
            .encode(&mut protocol::wire::WireEncoder::new(), 1)
            .is_ok()
    );
}

#[test]
fn expression_changes() {
    let (mut harness, mut one) = (
        Harness::new(),
        Client {
            expression: "abc".into(),
            ..Client::new("1", "")
        },
    );
    harness.settle([&mut one]);
    assert_eq!(one.owned.len(), 9);
    for (topic, count, owned) in [("b", 0, 6), ("c", 2, 8)] {
        let epoch = one.epoch;
        harness.topics.set(topic, count);
        harness.pass(10_000);
        harness.settle([&mut one]);
        assert!(one.epoch > epoch && one.owned.len() == owned);
    }
    let epoch = one.epoch;
    one.expression.clear();
    harness.settle([&mut one]);
    assert!(one.epoch > epoch && one.owned.is_empty() && harness.group().kind.resolved.is_empty());
}

/// Reports that the expression `b` matches that topic and `more`.
fn resolve_b(harness: &mut Harness, version: i64, more: usize) {
    let names = (0..more).map(|n| n.to_string()).chain(["b".into()]);
    harness.send(Request::Resolved(Box::new(Resolution {
        group: GROUP.into(),
        member: "1".into(),
        version,
        topics: vec![("b".into(), names.collect())],
    })));
    harness.store();
}

fn matching_b(id: &str, names: &str) -> Client {
    Client {
        expression: "b".into(),
        ..Client::new(id, names)
    }
}

#[test]
fn an_expression_keeps_its_topics_if_it_matches_too_many() {
    let mut harness = Harness::new();
    harness.settle([&mut matching_b("1", "a"), &mut matching_b("2", "")]);
    let version = harness.topics.version();
    harness.topics.batch_bytes_max.set(2000);
    resolve_b(&mut harness, version, 1000);
    harness.topics.batch_bytes_max.set(1 << 20);
    resolve_b(&mut harness, version, NAMES_MAX / 2);
    assert_eq!(harness.group().matches("b"), 1);
    resolve_b(&mut harness, version, NAMES_MAX / 3);
    assert_eq!(
        harness.try_beat(&mut matching_b("3", "c")),
        Err(ErrorCode::GroupMaxSizeReached)
    );
    harness.beat(&mut matching_b("3", "a"));
}

#[test]
fn expressions_find_topics_after_the_metadata_log_was_lost() {
    let mut harness = Harness::new();
    harness.settle([&mut matching_b("1", "")]);
    resolve_b(&mut harness, 0, 1);
    assert_eq!(harness.group().matches("b"), 1);
    harness.topics.version.set(0);
    resolve_b(&mut harness, 0, 1);
    assert_eq!(harness.group().matches("b"), 2);
}

#[test]
fn a_release_precedes_the_next_owner_after_failed_appends() {
    let (mut harness, mut one) = (Harness::new(), Client::new("1", "a"));
    let mut two = Client {
        instance: Some("i".into()),
        ..Client::new("2", "a")
    };
    harness.beat(&mut one);
    harness.beat(&mut two);
    harness.beat(&mut one);
    for (client, epoch) in [(&one, one.epoch), (&two, two.epoch), (&two, -2), (&one, -1)] {
        harness.send(
            Client {
                epoch,
                ..client.clone()
            }
            .request(),
        );
        assert!(harness.finish(Err(ErrorCode::NotEnoughReplicas)));
    }
    harness.pass(1_000);
    harness.store();
    assert_eq!(harness.group().members["2"].current.assigned.len(), 3);
    harness.assert_log_matches();
}

#[test]
fn an_older_epoch_commits_what_the_member_has_held_since() {
    let (mut harness, mut one, mut two, _) = revoking();
    harness.settle([&mut one, &mut two]);
    let (kept, moved) = (one.owned[0].1, two.owned[0].1);
    for (member, epoch, index, error) in [
        ("1", 3, moved, ErrorCode::None),
        ("1", 2, kept, ErrorCode::None),
        ("1", 2, moved, ErrorCode::StaleMemberEpoch),
        ("2", 2, moved, ErrorCode::StaleMemberEpoch),
        ("1", 4, kept, ErrorCode::StaleMemberEpoch),
        ("", -1, kept, ErrorCode::UnknownMemberId),
    ] {
        assert_eq!(
            commit(&mut harness, member, epoch, index),
            error,
            "{member} {epoch} {index}"
        );
    }
}

#[test]
fn offsets_of_subscribed_topics_stay_and_an_empty_group_expires() {
    let (mut harness, mut one) = (Harness::new(), Client::new("1", "a"));
    harness.beat(&mut one);
    commit(&mut harness, "1", one.epoch, 0);
    for _ in 0..200 {
        harness.pass(30_000);
        harness.beat(&mut one);
    }
    assert!(
        harness.groups.groups[GROUP]
            .offsets
            .committed("a", 0)
            .is_some()
    );
    for _ in 0..2 {
        harness.pass(60_000);
        harness.store();
    }
    assert!(harness.groups.groups.is_empty());
}

#[test]
fn expiry_during_transaction() {
    let (mut harness, mut one) = (Harness::new(), Client::new("1", "a"));
    harness.beat(&mut one);
    commit_in_transaction(&mut harness, "", -1, 0);
    for _ in 0..100 {
        harness.pass(60_000);
        harness.store();
    }
    assert_eq!(harness.group().state(), State::Empty);
}

#[test]
fn only_an_empty_group_is_deleted() {
    let (mut harness, mut one) = (Harness::new(), Client::new("1", "a"));
    harness.beat(&mut one);
    commit(&mut harness, "1", one.epoch, 0);
    assert_eq!(
        harness.call(Request::Delete(GROUP.into())),
        Response::Delete(ErrorCode::NonEmptyGroup)
    );
    harness.beat(&mut Client { epoch: -1, ..one });
    assert_eq!(
        harness.call(Request::Delete(GROUP.into())),
        Response::Delete(ErrorCode::None)
    );
    assert!(
        compacted(&harness.log, harness.log.len())
            .iter()
            .all(|it| it.value.is_none())
    );
}

#[test]
fn no_response_is_sent_before_its_records_are_committed() {
    for error in [ErrorCode::NotEnoughReplicas, ErrorCode::RequestTimedOut] {
        let (mut harness, mut one) = (Harness::new(), Client::new("1", "a"));
        for _ in 0..2 {
            let token = harness.send(one.request());
            assert!(!harness.responses.contains_key(&token));
            harness.finish(Err(error));
            assert_eq!(
                harness.responses[&token],
                Response::Refused(ErrorCode::CoordinatorNotAvailable.into())
            );
        }
        harness.beat(&mut one);
        assert_eq!(one.owned.len(), 6);
    }
}

#[test]
fn subscriptions_have_limits() {
    let mut harness = Harness::new();
    let with_names = |id: &str, count| Client {
        names: (0..count).map(|n: usize| format!("{id}{n}")).collect(),
        ..Client::new(id, "")
    };
    assert_eq!(
        harness.try_beat(&mut with_names("x", NAMES_MAX)),
        Err(ErrorCode::InvalidRequest)
    );
    harness.beat(&mut with_names("x", NAMES_MAX / 2));
    harness.beat(&mut with_names("y", NAMES_MAX / 2));
    assert_eq!(
        harness.try_beat(&mut with_names("z", 1)),
        Err(ErrorCode::GroupMaxSizeReached)
    );
    assert_eq!(harness.group().len(), 2);
}

#[test]
fn the_time_to_revoke_begins_when_the_revocation_is_sent() {
    let (mut harness, mut one, two) =
        (Harness::new(), Client::new("1", "a"), Client::new("2", "a"));
    harness.beat(&mut one);
    for _ in 0..3 {
        harness.call_without_replicas(two.request());
        harness.call_without_replicas(one.request());
        harness.pass(REBALANCE_TIMEOUT_MS.into());
    }
    harness.beat(&mut one);
    assert_eq!(one.owned.len(), 3);
    harness.pass(i64::from(REBALANCE_TIMEOUT_MS) - 1);
    assert_eq!(harness.group().len(), 2);
    harness.pass(1);
    assert_eq!(harness.try_beat(&mut one), Err(ErrorCode::UnknownMemberId));
}

#[test]
fn a_session_begins_again_when_a_held_response_is_sent() {
    let (mut harness, mut one) = (Harness::new(), Client::new("1", "a"));
    harness.send(one.request());
    harness.pass(40_000);
    harness.store();
    harness.pass(40_000);
    one.epoch = 2;
    harness.beat(&mut one);
}
