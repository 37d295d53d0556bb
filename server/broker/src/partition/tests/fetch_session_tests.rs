//! Tests the marks by which a follower's fetch session skips unchanged partitions.

use super::*;
use crate::partition::changes::{Changes, Reader};

/// A session of the other replica, with the partition in slot 0.
fn session_of_other(partition: &Partition) -> Rc<Changes> {
    let changes = Changes::new(|_| ());
    changes.reader.set(Reader {
        follower: Some(OTHER),
        reads_to_end: true,
        may_be_redirected: false,
    });
    partition.subscribe(&changes, 0);
    changes
}

#[test]
fn a_partition_is_marked_when_its_follower_has_to_know_something() {
    run(async |directory| {
        let partition = open(
            directory,
            LogConfig::default(),
            &metadata(3, ME, &[ME, OTHER]),
        );
        let changes = session_of_other(&partition);
        let take = || {
            let mut marked = Vec::new();
            changes.take_marked(&mut marked);
            marked.iter().for_each(|slot| changes.on_read(*slot));
            marked == [0]
        };
        fetched_by_other(&partition, 0, 0);
        assert!(!take());
        append(&partition, Acks::Leader).error().await;
        assert!(take(), "it has a record");
        fetched_by_other(&partition, 0, 1);
        assert!(take(), "the high watermark has moved");
        fetched_by_other(&partition, 0, 1);
        assert!(!take());
        partition.delete_records(Offset(1)).unwrap();
        assert!(take(), "the log start has moved");
        let without_other = metadata(3, ME, &[ME]);
        let without_other = image::PartitionImage {
            partition_epoch: PartitionEpoch(1),
            ..without_other
        };
        partition.follow_metadata(ME, &without_other).await;
        assert!(take(), "the follower may join");
        fetched_by_other(&partition, 0, 0);
        assert!(take(), "it still may");
        partition.unsubscribe(&changes, 0);
        append(&partition, Acks::Leader).error().await;
        assert!(!take());
    });
}

#[test]
fn a_follower_is_caught_up_until_its_last_fetch_although_that_did_not_read_the_partition() {
    run(async |directory| {
        let partition = open(
            directory,
            LogConfig::default(),
            &metadata(3, ME, &[ME, OTHER]),
        );
        let (changes, begin) = (session_of_other(&partition), ring::timer::now());
        fetched_by_other(&partition, 0, 0);
        let after = |seconds| begin + Duration::from_secs(seconds);
        changes.last_fetch.set(Some(after(100)));
        append(&partition, Acks::Leader).error().await;
        let is_late = |seconds| {
            partition.on_replica_progress(|leader| {
                leader.on_lag_check(after(seconds), Duration::from_secs(30));
            });
            partition.leader().unwrap().isr_change().is_some()
        };
        assert!(!is_late(129));
        assert!(is_late(131));
    });
}
