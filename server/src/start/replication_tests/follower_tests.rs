//! Tests a follower that replicates, truncates, falls behind and returns.

use super::*;

#[test]
fn a_follower_copies_the_log_and_joins_the_in_sync_replicas() {
    run(async || {
        let pair = Pair::start(&[("log.segment.bytes", "20000")]).await;
        for number in 0..100 {
            let value = vec![number; 1 + 97 * usize::from(number)];
            assert_eq!(pair.one.append(Acks::All, &value).await, ErrorCode::None);
        }
        pair.until_in_sync().await;
        assert_eq!(pair.one.append(Acks::All, b"both").await, ErrorCode::None);
        assert_eq!(pair.two.log_end(), Offset(101));
        assert!(pair.one.segments().len() > 10);
        assert_eq!(pair.one.stored(), pair.two.stored());
        until(|| pair.two.partition().high_watermark() == Offset(101)).await;
    });
}

#[test]
fn a_former_leader_removes_what_the_new_one_does_not_have() {
    run(async || {
        let pair = Pair::start(&[]).await;
        pair.until_in_sync().await;
        for _ in 0..10 {
            assert_eq!(pair.one.append(Acks::All, b"both").await, ErrorCode::None);
        }
        // The second node stops to follow, and leads before it has the rest.
        pair.two.shard.stop_following(&pair.two.partition());
        for _ in 0..5 {
            pair.one.append(Acks::Leader, b"lost").await;
        }
        pair.elect(TWO, 2).await;
        for _ in 0..3 {
            assert_eq!(pair.two.append(Acks::All, b"new").await, ErrorCode::None);
        }
        assert_eq!(
            (pair.one.log_end(), pair.two.log_end()),
            (Offset(13), Offset(13))
        );
        assert_eq!(pair.one.stored(), pair.two.stored());
        pair.elect(ONE, 3).await;
        assert_eq!(pair.one.append(Acks::All, b"back").await, ErrorCode::None);
        assert_eq!(pair.one.stored(), pair.two.stored());
    });
}

#[test]
fn a_follower_continues_where_the_leaders_log_begins() {
    run(async || {
        let pair = Pair::start(&[]).await;
        pair.two.shard.stop_following(&pair.two.partition());
        for _ in 0..10 {
            pair.one.append(Acks::Leader, b"deleted").await;
        }
        let log_start = Offset(7);
        pair.one
            .partition()
            .with_log(|log| log.advance_log_start(log_start))
            .unwrap();
        pair.elect(ONE, 2).await;
        pair.until_in_sync().await;
        let starts = [&pair.one, &pair.two].map(|node| {
            let partition = node.partition();
            partition.log().unwrap().log_start_offset()
        });
        assert_eq!(starts, [log_start; 2]);
    });
}

#[test]
fn an_idle_follower_takes_the_leaders_log_start_after_its_own_has_moved() {
    run(async || {
        let pair = Pair::start(&[]).await;
        pair.until_in_sync().await;
        for _ in 0..10 {
            assert_eq!(pair.one.append(Acks::All, b"both").await, ErrorCode::None);
        }
        until(|| pair.two.partition().high_watermark() == Offset(10)).await;
        let follower = pair.two.partition();
        let moved = follower.with_log(|log| log.advance_log_start(Offset(3)));
        assert_eq!(moved, Ok(true));
        pair.one.partition().prune(Offset(7));
        until(|| follower.log().unwrap().log_start_offset() == Offset(7)).await;
    });
}

#[test]
fn a_lost_connection_is_replaced() {
    run(async || {
        let pair = Pair::start(&[]).await;
        pair.until_in_sync().await;
        for _ in 0..3 {
            for connection in pair.one.connections.borrow_mut().drain(..) {
                connection.close("test");
            }
            assert_eq!(pair.one.append(Acks::All, b"both").await, ErrorCode::None);
            assert_eq!(pair.two.log_end(), pair.one.log_end());
        }
    });
}

#[test]
fn a_late_follower_is_not_waited_for_and_returns() {
    run(async || {
        let lag = [
            ("replica.lag.time.max.ms", "200"),
            ("replica.fetch.wait.max.ms", "100"),
        ];
        let pair = Pair::start(&lag).await;
        pair.until_in_sync().await;
        pair.two.shard.stop_following(&pair.two.partition());
        assert_eq!(pair.one.append(Acks::All, b"one").await, ErrorCode::None);
        assert_eq!(*pair.controller.isr.borrow(), [ONE]);
        assert_eq!(pair.two.log_end(), Offset(0));
        pair.elect(ONE, 2).await;
        pair.until_in_sync().await;
        assert_eq!(pair.two.log_end(), Offset(1));
    });
}

#[test]
fn an_added_replica_has_a_connection_of_its_own_until_it_has_caught_up() {
    run(async || {
        let pair = Pair::with_replicas(&[("replica.fetch.max.bytes", "1000")], 2).await;
        pair.until_in_sync().await;
        assert_eq!(pair.one.append(Acks::All, b"both").await, ErrorCode::None);
        let [leader, added] = [&pair.one, &pair.two].map(|node| node.owner_of(1).1);
        let assign = async |node: &TestNode, move_rate| {
            let assignment = Assignment {
                isr: vec![ONE],
                adding: vec![TWO],
                move_rate,
                ..pair.assignment(ONE, 1)
            };
            (node.shard.update_role(&node.owner_of(1).1, &assignment)).await;
        };
        assign(&pair.one, 1000).await;
        for _ in 0..20 {
            append(&leader, Acks::Leader, &[7; 600]).await;
        }
        let copied = || added.log().unwrap().log_end_offset();
        let known = pair.one.connections.borrow().len();

        assign(&pair.two, 1000).await;
        until(|| copied() > Offset(0)).await;
        let own = pair.one.connections.borrow()[known].clone();
        assert_eq!(pair.one.append(Acks::All, b"both").await, ErrorCode::None);
        assert!(copied() < Offset(20));

        assign(&pair.two, u64::MAX).await;
        until(|| copied() == Offset(20)).await;
        let requests = own.requests();
        assert!(requests >= 20, "a fetch returns one batch");
        append(&leader, Acks::Leader, b"later").await;
        until(|| copied() == Offset(21)).await;
        assert_eq!(own.requests(), requests);
    });
}
