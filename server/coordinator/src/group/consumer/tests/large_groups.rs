//! Targets that are computed outside of the coordinator, and records that the log refuses for their size.

use super::*;

#[test]
fn a_large_group_serves_its_members_while_its_target_is_computed() {
    let (mut harness, mut one, mut two) =
        (Harness::new(), Client::new("1", "a"), Client::new("2", "a"));
    harness.topics.set("a", 60);
    let Response::ConsumerHeartbeat(first) = harness.call(one.request()) else {
        panic!("another response");
    };
    one.follow(&first.response);
    assert_eq!(
        (one.owned.len(), first.response.heartbeat_interval_ms),
        (0, 200)
    );
    harness.beat(&mut two);
    assert!(harness.compute() && !harness.compute());
    assert_eq!(harness.group().state(), State::Assigning);
    harness.beat(&mut one);
    assert_eq!((one.epoch, one.owned.len()), (2, 60));
    assert!(harness.compute());
    harness.settle([&mut one, &mut two]);
    assert_eq!((one.owned.len(), two.owned.len()), (30, 30));
}

#[test]
fn a_static_member_that_returns_during_the_computation_gets_its_result() {
    let fixed = |id| Client {
        instance: Some("i".into()),
        ..Client::new(id, "a")
    };
    let (mut harness, mut new, mut other) = (Harness::new(), fixed("new"), Client::new("2", "a"));
    harness.beat(&mut fixed("old"));
    harness.hand_out_assignments();
    harness.beat(&mut other);
    harness.beat(&mut Client {
        epoch: -2,
        ..fixed("old")
    });
    harness.beat(&mut new);
    assert!(harness.compute());
    harness.settle([&mut new, &mut other]);
    assert_eq!((new.owned.len(), other.owned.len()), (3, 3));
}

#[test]
fn the_result_for_a_deleted_group_does_not_reach_its_successor() {
    let (mut harness, mut one) = (Harness::new(), Client::new("1", "a"));
    harness.hand_out_assignments();
    harness.beat(&mut one);
    harness.beat(&mut Client { epoch: -1, ..one });
    harness.call(Request::Delete(GROUP.into()));
    let mut one = Client::new("1", "b");
    harness.beat(&mut one);
    assert!(harness.compute() && harness.compute());
    harness.settle([&mut one]);
    assert_eq!(one.owned.len(), 3);
}

/// The log takes 2,000 bytes, and a member reads `b`.
fn with_small_batches() -> (Harness, Client) {
    let (mut harness, mut other) = (Harness::new(), Client::new("other", "b"));
    harness.groups.settings.steps_max = usize::MAX;
    harness.topics.batch_bytes_max.set(2000);
    harness.settle([&mut other]);
    (harness, other)
}

#[test]
fn only_the_member_whose_record_is_too_large_fails() {
    let long = "m".repeat(2000);
    // Its assignment, its target, and the key of each record.
    for (id, partitions) in [("1", 300), ("1", 600), (&*long, 1)] {
        let (mut harness, mut other) = with_small_batches();
        harness.topics.set("a", partitions);
        let Response::Refused(refusal) = harness.call(Client::new(id, "a").request()) else {
            panic!("another response");
        };
        assert_eq!(refusal.0, ErrorCode::UnknownServerError);
        assert!(refusal.1.contains("max.message.bytes"));
        harness.settle([&mut other]);
        assert_eq!((other.owned.len(), harness.group().len()), (3, 1));
    }
}

#[test]
fn a_target_that_is_too_large_fails_its_member_and_not_the_sender() {
    let ((mut harness, mut other), mut one) = (with_small_batches(), Client::new("1", "a"));
    harness.settle([&mut one, &mut other]);
    harness.topics.set("a", 600);
    assert_eq!(
        harness.try_beat(&mut other),
        Err(ErrorCode::CoordinatorNotAvailable)
    );
    harness.settle([&mut other]);
    assert_eq!(
        harness.try_beat(&mut one),
        Err(ErrorCode::UnknownServerError)
    );
    harness.topics.batch_bytes_max.set(1 << 20);
    let mut again = Client::new("1", "a");
    harness.settle([&mut again, &mut other]);
    assert_eq!(again.owned.len(), 600);
}

#[test]
fn a_batch_that_the_log_refuses_is_divided() {
    let mut harness = Harness::new();
    let token = harness.send(Client::new("1", "a").request());
    harness.topics.batch_bytes_max.set(200);
    harness.store();
    assert!(matches!(
        harness.responses[&token],
        Response::ConsumerHeartbeat(_)
    ));
}
