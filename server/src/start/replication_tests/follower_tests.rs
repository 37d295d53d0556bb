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
fn a_followers_session_reads_what_has_changed() {
    run(async || {
        let pair = Pair::start(&[]).await;
        pair.until_in_sync().await;
        let shard = &pair.one.shard;
        // A second session of the follower. Returns the size of the records, if the partition is in the
        // response.
        let fetch = async |attempt, from: Option<i64>| {
            let part = |fetch_offset| PartitionToFetch {
                key: KEY,
                fetch_offset: Offset(fetch_offset),
                current_leader_epoch: LeaderEpoch(1),
                last_fetched_epoch: LeaderEpoch(if fetch_offset > 0 { 1 } else { -1 }),
                log_start_offset: Offset(0),
                max_bytes: 1 << 20,
            };
            let shard_request = FollowerFetchShardRequest {
                attempt,
                named: from.map(part).into_iter().collect(),
                min_bytes: 1,
                ..super::leader_tests::fetch_in_second_session()
            };
            let received = shard.send_request(METADATA_SHARD, shard_request).await;
            assert_eq!(received.partitions, 1);
            received.reads.first().map(|it| it.read.bytes())
        };
        assert_eq!(
            fetch(ReadAttempt::First, Some(0)).await,
            Some(0),
            "it is new"
        );
        assert_eq!(fetch(ReadAttempt::First, None).await, None);
        assert_eq!(pair.one.append(Acks::All, b"both").await, ErrorCode::None);
        let size = fetch(ReadAttempt::Repeated, None).await;
        assert!(size > Some(0));
        assert_eq!(
            fetch(ReadAttempt::First, None).await,
            size,
            "it was not stored"
        );
        assert_eq!(fetch(ReadAttempt::First, Some(1)).await, None);
    });
}

#[test]
fn a_session_repeats_the_offsets_of_a_partition_in_a_new_epoch() {
    run(async || {
        let pair = Pair::start(&[]).await;
        pair.until_in_sync().await;
        let is_in_response = async |epoch| {
            let named = vec![PartitionToFetch {
                key: KEY,
                fetch_offset: Offset(0),
                current_leader_epoch: LeaderEpoch(epoch),
                last_fetched_epoch: LeaderEpoch::NONE,
                log_start_offset: Offset(0),
                max_bytes: 1 << 20,
            }];
            let request = FollowerFetchShardRequest {
                named,
                ..super::leader_tests::fetch_in_second_session()
            };
            let received = pair.one.shard.send_request(METADATA_SHARD, request).await;
            let error = received.reads.first().map(|it| it.read.error);
            error == Some(ErrorCode::None)
        };
        assert!(is_in_response(1).await && !is_in_response(1).await);
        pair.elect(ONE, 2).await;
        assert!(is_in_response(2).await && !is_in_response(2).await);
    });
}
