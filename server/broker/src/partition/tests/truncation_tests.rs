//! Tests when a follower's truncated log continues in a new segment.

use super::*;
use crate::partition::truncate_log::TruncationTarget;

/// A follower with nine records that was restarted: no responses are being sent.
async fn restarted_follower(directory: &LogDirectory) -> Rc<Partition> {
    let partition = open(directory, LogConfig::default(), &metadata(3, ME, &[ME]));
    for _ in 0..9 {
        append(&partition, Acks::All).error().await;
    }
    let (log, _) = partition.retire().await.unwrap();
    let opening = OpenPartitionArgs {
        topic: "t".into(),
        key: partition.key,
        log,
        high_watermark: None,
        settings: &settings(LogConfig::default()),
    };
    Partition::open(opening, ME, &metadata(4, OTHER, &[OTHER]), Rc::default())
}

/// Truncates the log of a follower. Returns the number of its segments.
async fn truncate(partition: &Rc<Partition>, end: i64, epoch: i32) -> usize {
    let truncation = TruncationTarget::To(Offset(end));
    let truncated = partition.truncate(truncation, LeaderEpoch(epoch)).await;
    assert_eq!(truncated, Ok(()));
    let log = partition.log().unwrap();
    assert_eq!(log.log_end_offset(), Offset(end));
    let files = std::fs::read_dir(log.directory()).unwrap();
    let names = files.map(|file| file.unwrap().file_name().into_string().unwrap());
    names.filter(|name| name.ends_with(".log")).count()
}

#[test]
fn a_former_leaders_log_continues_in_a_new_segment() {
    run(async |directory| {
        let partition = restarted_follower(directory).await;
        assert_eq!(truncate(&partition, 8, 4).await, 1);
        assert_eq!(truncate(&partition, 7, 4).await, 1);
        partition.follow_metadata(ME, &metadata(5, ME, &[ME])).await;
        let following = metadata(6, OTHER, &[OTHER]);
        partition.follow_metadata(ME, &following).await;
        assert_eq!(truncate(&partition, 6, 6).await, 2);
    });
}

#[test]
fn a_log_continues_in_a_new_segment_if_consumers_may_still_be_sent_what_is_removed() {
    run(async |directory| {
        let partition = restarted_follower(directory).await;
        partition.on_sent(Offset(7));
        assert_eq!(truncate(&partition, 7, 4).await, 1);
        assert_eq!(truncate(&partition, 6, 4).await, 2);
    });
}
