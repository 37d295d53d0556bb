//! Single cases; `tests/simulation.rs` has random ones.

use std::ops::Range;
use std::sync::Arc;

use protocol::ids::{BrokerId, LeaderEpoch, Offset, PartitionIndex, TimestampMs, Uuid};
use test_rng::Rng;

use crate::State::{CopyFinished, CopyStarted, DeleteFinished, DeleteStarted};
use crate::*;

/// One byte and one millisecond for each offset.
fn segment(epoch: i32, offsets: Range<i64>) -> Arc<Segment> {
    let partition = PartitionId {
        topic: "t".into(),
        topic_id: Uuid([1; 16]),
        index: 3.into(),
    };
    Arc::new(Segment {
        id: SegmentId {
            partition,
            uuid: Uuid(i128::from(offsets.start << 32 | offsets.end).to_be_bytes()),
        },
        start: Offset(offsets.start),
        end: Offset(offsets.end),
        max_timestamp: TimestampMs(offsets.end),
        broker: BrokerId(1),
        event_time: TimestampMs(7),
        epochs: vec![EpochStart {
            epoch: LeaderEpoch(epoch),
            offset: Offset(offsets.start),
        }],
        size: (offsets.end - offsets.start) as u32,
        custom: Some(vec![1, 2]),
        has_no_aborts: true,
    })
}

fn update(segment: &Segment, state: State) -> Event {
    Event::update(segment, state, BrokerId(2), TimestampMs(8))
}

fn index(segments: &[(i32, Range<i64>)]) -> Index {
    let mut index = Index::default();
    for segment in segments.iter().map(|it| segment(it.0, it.1.clone())) {
        assert!(
            index.apply(&Event::Add(segment.clone()))
                && index.apply(&update(&segment, CopyFinished))
        );
    }
    index
}

/// It ends at 100.
fn log(epochs: &[(i32, i64)], local_start: i64) -> LeaderLog {
    LeaderLog {
        epoch: LeaderEpoch(9),
        history: History::new(
            epochs.iter().map(|it| (it.0.into(), it.1.into())),
            Offset(100),
        ),
        log_start: Offset(0),
        local_start: Offset(local_start),
        high_watermark: Offset(100),
        untiered_bytes: 10,
        is_compared: true,
    }
}

/// The log start, and the ends of the deleted segments.
fn expire(index: &Index, log: &LeaderLog, ms: Option<i64>, bytes: Option<u64>) -> (i64, Vec<i64>) {
    let expiry = Expiry::decide(index, log, Retention { ms, bytes }, TimestampMs(100));
    (
        expiry.log_start.0,
        expiry.segments.iter().map(|it| it.end.0).collect(),
    )
}

#[test]
fn events_go_to_the_partitions_that_kafka_chooses() {
    let id = "0aN5_E4eQiqexCDKPw2ZFA".parse().unwrap();
    let chosen =
        [(0, 5), (0, 50), (1, 50)].map(|it| metadata_partition(id, PartitionIndex(it.0), it.1).0);
    assert_eq!(chosen, [3, 48, 28]);
}

#[test]
fn states_only_advance() {
    let all = [CopyStarted, CopyFinished, DeleteStarted, DeleteFinished];
    let table = all.map(|from| all.map(|to| u8::from(from.allows(to))));
    assert_eq!(
        table,
        [[0, 1, 1, 0], [0, 1, 1, 0], [0, 0, 1, 1], [0, 0, 0, 0]]
    );
}

#[test]
fn damaged_events_are_refused_or_harmless() {
    let (added, mut rng) = (segment(0, 0..30), Rng::new(1));
    let mark = Event::DeletePartition {
        partition: added.id.partition.clone(),
        broker: BrokerId(1),
        time: TimestampMs(1),
    };
    for event in [update(&added, DeleteStarted), Event::Add(added), mark] {
        assert_eq!(Event::decode(&event.encode()).unwrap(), event);
        for _ in 0..5000 {
            let (mut bytes, mut index) = (event.encode(), Index::default());
            rng.damage(&mut bytes);
            if let Ok(Event::Add(segment)) = Event::decode(&bytes) {
                assert!(
                    index.apply(&Event::Add(segment.clone()))
                        && index.apply(&update(&segment, CopyFinished))
                );
                assert!(expire(&index, &log(&[(0, 0)], 30), Some(1), Some(1)).0 <= 100);
            }
        }
    }
}

#[test]
fn retention_counts_overlapping_records_once() {
    let (index, log) = (
        index(&[(0, 0..30), (0, 30..60), (0, 35..90)]),
        log(&[(0, 0)], 90),
    );
    assert_eq!(expire(&index, &log, None, Some(71)), (0, vec![]));
    assert_eq!(expire(&index, &log, None, Some(70)), (30, vec![30]));
    assert_eq!(expire(&index, &log, Some(39), None), (60, vec![30, 60]));
}

#[test]
fn a_replaced_part_of_a_segment_is_not_read() {
    let (index, log) = (
        index(&[(0, 0..30), (0, 30..60), (0, 60..90)]),
        log(&[(0, 0), (1, 40)], 30),
    );
    let ends: Vec<_> = index
        .chain(&log.history, Offset(0))
        .map(|it| it.end.0)
        .collect();
    assert_eq!(
        (ends, index.tiered_end(&log.history, Offset(0))),
        (vec![30, 40], Offset(30))
    );
}

#[test]
fn only_a_recorded_deletion_raises_the_start_over_a_gap() {
    let log = log(&[(0, 0)], 60);
    assert_eq!(
        expire(&index(&[(0, 30..60)]), &log, None, None),
        (0, vec![])
    );
    let mut index = index(&[(0, 0..30), (0, 30..60)]);
    index.apply(&update(&segment(0, 0..30), DeleteStarted));
    assert_eq!(expire(&index, &log, None, None), (30, vec![30]));
}

#[test]
fn a_leader_with_a_new_disk_keeps_the_old_segments() {
    assert_eq!(
        expire(&index(&[(0, 0..30)]), &log(&[(5, 0)], 0), None, None),
        (0, vec![])
    );
}

#[test]
fn an_unfinished_copy_stays_until_it_is_covered() {
    for (end, deleted) in [(20, vec![]), (40, vec![30])] {
        let mut index = index(&[(0, 0..end)]);
        index.apply(&Event::Add(segment(0, 0..30)));
        assert_eq!(expire(&index, &log(&[(0, 0)], 0), None, None), (0, deleted));
    }
}

#[test]
fn lost_epochs_are_those_of_the_winning_branch() {
    // A gap at 10, and an unclean election at 30.
    let index = index(&[
        (0, 0..10),
        (1, 20..40),
        (1, 40..60),
        (2, 30..50),
        (4, 50..70),
    ]);
    let first = EpochStart {
        epoch: LeaderEpoch(3),
        offset: Offset(50),
    };
    let found = index
        .epochs_before(first)
        .into_iter()
        .map(|it| (it.0.0, it.1.0));
    assert_eq!(Vec::from_iter(found), [(0, 0), (1, 20), (2, 30)]);
}
