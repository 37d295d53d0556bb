//! What a broker does if the controller is unavailable, rejects its requests or does not decide.

use super::*;
use crate::links::controller::controlled_shutdown;

#[test]
fn changes_of_in_sync_replicas_are_repeated_until_the_controller_decides() {
    run(async || {
        let pair = Pair::start(&[]).await;
        pair.until_in_sync().await;
        *pair.controller.isr.borrow_mut() = vec![ONE];
        let refusals = [
            Refusal::Request(ErrorCode::NotController),
            Refusal::Request(ErrorCode::StaleBrokerEpoch),
            Refusal::Missing,
            Refusal::Partition(ErrorCode::UnknownServerError),
            Refusal::Partition(ErrorCode::IneligibleReplica),
        ];
        *pair.controller.refusals.borrow_mut() = refusals.into();
        pair.elect(ONE, 2).await;
        pair.until_in_sync().await;
        assert!(pair.controller.refusals.borrow().is_empty());
        assert_eq!(pair.one.append(Acks::All, b"both").await, ErrorCode::None);
    });
}

#[test]
fn a_stop_waits_until_the_leaderships_are_moved() {
    let tries = [
        ("controlled.shutdown.max.retries", "4"),
        ("controlled.shutdown.retry.backoff.ms", "1"),
    ];
    let refused = (ErrorCode::NotController, 0);
    let (some_left, moved) = ((ErrorCode::None, 2), (ErrorCode::None, 0));
    // The responses, and how many of them are not needed.
    let cases = [
        (vec![moved, refused], 1),
        (vec![refused, some_left, moved, refused], 1),
        (vec![refused, some_left, some_left, refused], 0),
    ];
    run(async || {
        let pair = Pair::start(&tries).await;
        for (answers, unused) in cases {
            *pair.controller.shutdown_answers.borrow_mut() = answers.into();
            controlled_shutdown::hand_over(&pair.one.shard).await;
            assert_eq!(pair.controller.shutdown_answers.borrow().len(), unused);
        }
        // Without a controller the node stops after the same number of tries.
        let member = pair.one.shard.node.member().unwrap();
        member.follow_controller(BrokerId(77));
        controlled_shutdown::hand_over(&pair.one.shard).await;
    });
}
