//! Followers of logs with messages of formats 0 and 1, which have no leader epochs.

use broker::partition::AppendOutcomes;
use broker::partition::append_as_follower::LeaderOffsets;
use protocol::batch::Compression;
use protocol::ids::TimestampMs;
use protocol::legacy_record_set::{LegacyMagic, LegacyRecordSetBuilder};
use ring::event::OneshotSender;

use super::*;

struct Appended(Cell<Option<OneshotSender<ErrorCode>>>);

impl AppendOutcomes for Appended {
    fn put(self: Rc<Self>, _bytes: usize, outcome: AppendOutcome) {
        self.0.take().unwrap().send(outcome.error);
    }
}

fn wrapper(offsets: std::ops::Range<i64>, value: &[u8]) -> Vec<u8> {
    let mut builder = LegacyRecordSetBuilder::new(LegacyMagic::V1, Compression::Gzip, None);
    for offset in offsets {
        builder.append(Offset(offset), TimestampMs(5), None, Some(value));
    }
    builder.finish()
}

/// Two nodes that have copied these entries from a third one, which had committed those below `committed`.
async fn pair_with(entries: [&[Vec<u8>]; 2], committed: i64) -> Pair {
    let pair = Pair::start(&[]).await;
    let mut assignment = pair.assignment(CONTROLLER, 2);
    assignment.leader = None;
    for (node, entries) in [&pair.one, &pair.two].into_iter().zip(entries) {
        node.assign(&assignment).await;
        let (result, appended) = ring::event::oneshot();
        let (partition, epoch) = (node.partition(), LeaderEpoch(2));
        let records = entries.concat().into();
        let bytes = partition
            .append_fetched(records, epoch, Rc::new(Appended(Cell::new(Some(result)))))
            .unwrap();
        assert_eq!(appended.await, (bytes > 0).then_some(ErrorCode::None));
        let offsets = LeaderOffsets {
            high_watermark: Offset(committed),
            log_start: Offset::ZERO,
        };
        partition.on_fetched(offsets, epoch);
    }
    pair
}

async fn assert_same_after_an_append(pair: &Pair) {
    pair.until_in_sync().await;
    assert_eq!(pair.one.append(Acks::All, b"both").await, ErrorCode::None);
    until(|| pair.one.log_end() == pair.two.log_end()).await;
    assert_eq!(pair.one.stored(), pair.two.stored());
}

#[test]
fn a_follower_without_epochs_replaces_what_was_not_committed() {
    run(async || {
        let committed = wrapper(0..4, b"committed");
        let leaders = [committed.clone(), wrapper(4..8, b"kept")];
        let followers = [committed, wrapper(4..8, b"lost")];
        let pair = pair_with([&leaders, &followers], 4).await;
        pair.elect(ONE, 3).await;
        assert_same_after_an_append(&pair).await;
    });
}

#[test]
fn a_follower_without_epochs_keeps_its_records_until_a_leader_responds() {
    run(async || {
        let entries = [wrapper(0..4, b"committed"), wrapper(4..8, b"acknowledged")];
        let pair = pair_with([&entries, &entries], 4).await;
        // That broker returns no offsets.
        pair.two.assign(&pair.assignment(CONTROLLER, 3)).await;
        let asked = &pair.controller.asked;
        until(|| !asked.borrow().is_empty()).await;
        assert!(!asked.borrow().contains_key(&ApiKey::Fetch.code()));
        pair.elect(TWO, 4).await;
        assert_eq!(pair.two.log_end(), Offset(8));
    });
}

#[test]
fn a_follower_begins_with_the_wrapper_that_has_the_log_start() {
    run(async || {
        let pair = pair_with([&[wrapper(0..8, b"partly deleted")], &[]], 8).await;
        let leader = pair.one.partition();
        leader
            .with_log(|log| log.advance_log_start(Offset(5)))
            .unwrap();
        pair.elect(ONE, 3).await;
        assert_same_after_an_append(&pair).await;
        assert_eq!(pair.one.segments(), pair.two.segments());
        let follower = pair.two.partition();
        until(|| follower.log().unwrap().log_start_offset() == Offset(5)).await;
    });
}

#[test]
fn a_follower_that_ends_within_a_batch_of_an_unclean_leader_takes_that_batch() {
    run(async || {
        let mut batch = BatchBuilder::new(BatchOptions {
            base_offset: Offset(4),
            leader_epoch: LeaderEpoch(2),
            ..Default::default()
        });
        for _ in 0..6 {
            batch.append(&NewRecord::default());
        }
        let shared = wrapper(0..4, b"shared");
        let leaders = [shared.clone(), batch.finish()];
        let followers = [shared, wrapper(4..8, b"lost")];
        let pair = pair_with([&leaders, &followers], 8).await;
        pair.elect(ONE, 3).await;
        assert_same_after_an_append(&pair).await;
    });
}
