//! What a broker does if the controller is unavailable, rejects its requests or does not decide.

use cluster::inter_broker::controller_client::controlled_shutdown;

use super::*;

#[test]
fn changes_of_in_sync_replicas_are_repeated_until_the_controller_decides() {
    run(async || {
        let pair = Pair::start(&[]).await;
        pair.until_in_sync().await;
        *pair.controller.isr.borrow_mut() = vec![ONE];
        let rejections = [
            AlterPartitionFault::Request(ErrorCode::NotController),
            AlterPartitionFault::Request(ErrorCode::StaleBrokerEpoch),
            AlterPartitionFault::Missing,
            AlterPartitionFault::Partition(ErrorCode::UnknownServerError),
            AlterPartitionFault::Partition(ErrorCode::IneligibleReplica),
        ];
        *pair.controller.rejections.borrow_mut() = rejections.into();
        pair.elect(ONE, 2).await;
        pair.until_in_sync().await;
        assert!(pair.controller.rejections.borrow().is_empty());
        assert_eq!(pair.one.append(Acks::All, b"both").await, ErrorCode::None);
    });
}

#[test]
fn a_stop_waits_until_the_leaderships_are_moved() {
    let tries = [
        ("controlled.shutdown.max.retries", "4"),
        ("controlled.shutdown.retry.backoff.ms", "1"),
    ];
    let rejected = (ErrorCode::NotController, 0);
    let (some_left, moved) = ((ErrorCode::None, 2), (ErrorCode::None, 0));
    // The responses, and how many of them are not needed.
    let cases = [
        (vec![moved, rejected], 1),
        (vec![rejected, some_left, moved, rejected], 1),
        (vec![rejected, some_left, some_left, rejected], 0),
    ];
    run(async || {
        let pair = Pair::start(&tries).await;
        for (responses, unused) in cases {
            *pair.controller.shutdown_responses.borrow_mut() = responses.into();
            controlled_shutdown::hand_over(&pair.one.shard).await;
            assert_eq!(pair.controller.shutdown_responses.borrow().len(), unused);
        }
        // Without a controller the node stops after the same number of tries.
        let member = pair.one.shard.node.zk_broker().unwrap();
        member.follow_controller(BrokerId(77));
        controlled_shutdown::hand_over(&pair.one.shard).await;
    });
}
