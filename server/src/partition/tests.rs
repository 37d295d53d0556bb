//! Tests one partition with a log on disk and metadata in memory, without sockets.

mod rejection_tests;

use std::cell::RefCell;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use controller::image::{self, LeaderRecoveryState, PartitionEpoch};
use engine::TopicPartition;
use engine::append::AppendOrigin;
use engine::compact::{
    CleanableRange, CompactionLimits, CompactionStopSignal, CompactionThrottler,
};
use engine::config::LogConfig;
use engine::directory::LogDirectory;
use protocol::batch::{BatchBuilder, BatchOptions, NewRecord};
use protocol::error::ErrorCode;
use protocol::ids::{BrokerEpoch, BrokerId, LeaderEpoch, Offset, PartitionIndex, Uuid};
use replication::FollowerFetch;
use ring::BackgroundThreadPool;
use ring::event::LocalNotify;

use crate::clock;
use crate::config::throttled_replicas::ThrottledReplicas;
use crate::config::topic_log::{DownConversionSettings, TopicSettings};
use crate::partition::changed_partitions::{PartitionChangeMark, SessionChangeMarks};
use crate::partition::delete_records::DelayedDeleteRecords;
use crate::partition::fetch_watcher::FetchWatcher;
use crate::partition::result_collector::ResultCollector;
use crate::partition::truncate_log::TruncationTarget;
use crate::partition::{
    Acks, AppendOutcome, DelayedProduce, OpenPartitionArgs, Partition, PartitionKey,
};

const ME: BrokerId = BrokerId(0);
const OTHER: BrokerId = BrokerId(1);

/// An append and its outcome.
#[derive(Clone, Default)]
struct Produced {
    outcome: Rc<RefCell<Option<AppendOutcome>>>,
    completed: Rc<LocalNotify>,
}

impl Produced {
    async fn error(&self) -> ErrorCode {
        loop {
            if let Some(outcome) = &*self.outcome.borrow() {
                return outcome.error;
            }
            self.completed.wait().await;
        }
    }

    fn is_waiting(&self) -> bool {
        self.outcome.borrow().is_none()
    }
}

fn settings(log: LogConfig) -> TopicSettings {
    TopicSettings {
        log,
        min_insync_replicas: 1,
        conversion: DownConversionSettings {
            is_enabled: true,
            needs_zstd: false,
        },
        throttled: ThrottledReplicas::default(),
    }
}

/// The metadata of a partition with these in-sync replicas.
fn metadata(epoch: i32, leader: BrokerId, isr: &[BrokerId]) -> image::PartitionImage {
    image::PartitionImage {
        replicas: vec![ME, OTHER],
        directories: vec![Uuid::ZERO; 2],
        isr: isr.to_vec(),
        removing: Vec::new(),
        adding: Vec::new(),
        leader: Some(leader),
        recovery: LeaderRecoveryState::Recovered,
        leader_epoch: LeaderEpoch(epoch),
        partition_epoch: PartitionEpoch(0),
        eligible_leaders: Vec::new(),
        last_eligible_leaders: Vec::new(),
    }
}

/// The other broker has the records from `log_start` up to `log_end`.
fn fetched_by_other(partition: &Partition, log_start: i64, log_end: i64) {
    partition.on_replica_progress(|leader| {
        let fetch = FollowerFetch {
            broker: OTHER,
            broker_epoch: BrokerEpoch::NONE,
            log_start: Offset(log_start),
            log_end: Offset(log_end),
            at: ring::timer::now(),
        };
        leader.on_follower_fetch(&fetch, Offset::ZERO);
    });
}

/// Opens an empty partition.
fn open(
    directory: &LogDirectory,
    log: LogConfig,
    metadata: &image::PartitionImage,
) -> Rc<Partition> {
    let (topic_id, partition) = (Uuid([1; 16]), PartitionIndex(0));
    let settings = settings(log);
    let name = TopicPartition::new("t", partition);
    let config = Arc::new(settings.log.clone());
    let log = directory.create_log(&name, topic_id, config, clock::now_ms());
    let opening = OpenPartitionArgs {
        topic: "t".into(),
        key: PartitionKey {
            topic_id,
            partition,
        },
        log: log.unwrap(),
        high_watermark: None,
        settings: &settings,
    };
    Partition::open(opening, ME, metadata)
}

fn append(partition: &Rc<Partition>, acks: Acks) -> Produced {
    append_batch(partition, acks, batch(BatchOptions::default()))
}

fn batch(options: BatchOptions) -> Bytes {
    let mut batch = BatchBuilder::new(options);
    batch.append(&NewRecord {
        timestamp: clock::now_ms(),
        value: Some(b"value"),
        ..Default::default()
    });
    Bytes::from(batch.finish())
}

fn append_batch(partition: &Rc<Partition>, acks: Acks, batch: Bytes) -> Produced {
    let produced = Produced::default();
    let completed = produced.clone();
    let wait = DelayedProduce {
        acks,
        deadline: ring::timer::now() + Duration::from_secs(60),
        gather: ResultCollector::new(1, move |outcomes: Vec<AppendOutcome>| {
            *completed.outcome.borrow_mut() = outcomes.into_iter().next();
            completed.completed.notify();
        }),
        slot: 0,
    };
    partition.append(batch, AppendOrigin::Client, wait);
    produced
}

/// Runs `test` with an empty log directory.
fn run(test: impl AsyncFnOnce(&LogDirectory)) {
    let root = tempfile::tempdir().unwrap();
    let directory = LogDirectory::open(root.path()).unwrap();
    let mut runtime = ring::Runtime::new(ring::RuntimeOptions::default()).unwrap();
    runtime.block_on(test(&directory));
}

#[test]
fn a_follower_refuses_what_only_a_leader_may_do() {
    run(async |directory| {
        let metadata = metadata(3, OTHER, &[ME, OTHER]);
        let partition = open(directory, LogConfig::default(), &metadata);
        for acks in [Acks::Leader, Acks::All] {
            let error = append(&partition, acks).error().await;
            assert_eq!(error, ErrorCode::NotLeaderOrFollower);
        }
        let rejected = [
            (-1, ErrorCode::NotLeaderOrFollower),
            (2, ErrorCode::FencedLeaderEpoch),
            (3, ErrorCode::NotLeaderOrFollower),
            (4, ErrorCode::UnknownLeaderEpoch),
        ];
        for (known, error) in rejected {
            let leader = partition.leader_in(LeaderEpoch(known));
            assert_eq!(leader.err(), Some(error), "{known}");
        }
        assert_eq!(
            partition.require_in_sync(),
            Err(ErrorCode::NotLeaderOrFollower)
        );
        assert!(partition.log().is_ok(), "other brokers' copies are read");
    });
}

#[test]
fn producers_and_fetchers_wait_for_followers() {
    run(async |directory| {
        let metadata = metadata(3, ME, &[ME, OTHER]);
        let partition = open(directory, LogConfig::default(), &metadata);
        let committed = append(&partition, Acks::All);
        assert_eq!(
            append(&partition, Acks::Leader).error().await,
            ErrorCode::None
        );
        assert!(committed.is_waiting());
        assert_eq!(partition.high_watermark(), Offset(0));
        let woken = Rc::new(LocalNotify::new());
        let wake = woken.clone();
        partition.watch(FetchWatcher::new(1, move || wake.notify()));

        fetched_by_other(&partition, 0, 1);
        assert_eq!(committed.error().await, ErrorCode::None);
        woken.wait().await;
        assert_eq!(partition.high_watermark(), Offset(1));

        let waiting = append(&partition, Acks::All);
        let without_other = self::metadata(3, ME, &[ME]);
        append(&partition, Acks::Leader).error().await;
        partition.follow_metadata(ME, &without_other).await;
        assert_eq!(waiting.error().await, ErrorCode::None);
        assert_eq!(partition.high_watermark(), Offset(4));
    });
}

#[test]
fn a_repeated_batch_is_not_acknowledged_below_min_insync_replicas() {
    run(async |directory| {
        let partition = open(directory, LogConfig::default(), &metadata(3, ME, &[ME]));
        let batch = batch(BatchOptions {
            producer_id: protocol::ids::ProducerId(7),
            producer_epoch: protocol::ids::ProducerEpoch(0),
            base_sequence: 0,
            ..BatchOptions::default()
        });
        let first = append_batch(&partition, Acks::All, batch.clone());
        assert_eq!(first.error().await, ErrorCode::None);
        // Both are accepted while enough replicas are in sync.
        let repeated = append_batch(&partition, Acks::All, batch);
        let new = append(&partition, Acks::All);
        partition.configure(&TopicSettings {
            min_insync_replicas: 2,
            ..settings(LogConfig::default())
        });
        let error = repeated.error().await;
        assert_eq!(error, ErrorCode::NotEnoughReplicasAfterAppend);
        append(&partition, Acks::Leader).error().await;
        assert!(new.is_waiting(), "the high watermark has stopped");
    });
}

#[test]
fn deleted_records_are_reported_once_every_replica_deleted_them() {
    run(async |directory| {
        let partition = open(
            directory,
            LogConfig::default(),
            &metadata(3, ME, &[ME, OTHER]),
        );
        for _ in 0..3 {
            append(&partition, Acks::Leader).error().await;
        }
        fetched_by_other(&partition, 0, 3);
        let low_watermarks = Rc::new(RefCell::new(Vec::new()));
        let delete = |before| {
            let low_watermarks = low_watermarks.clone();
            let wait = DelayedDeleteRecords {
                deadline: ring::timer::now() + Duration::from_secs(60),
                gather: ResultCollector::new(1, move |low| low_watermarks.borrow_mut().extend(low)),
                slot: 0,
            };
            partition.delete_records(Offset(before), wait);
        };
        delete(2);
        assert!(low_watermarks.borrow().is_empty());
        fetched_by_other(&partition, 2, 3);
        delete(-1);
        let other_leads = metadata(4, OTHER, &[ME, OTHER]);
        partition.follow_metadata(ME, &other_leads).await;
        delete(3);
        let rejected = Err(ErrorCode::NotLeaderOrFollower);
        assert_eq!(
            *low_watermarks.borrow(),
            [Ok(Offset(2)), rejected, rejected]
        );
    });
}

#[test]
fn waiting_producers_and_fetchers_are_refused_when_the_leader_steps_down() {
    run(async |directory| {
        let partition = open(
            directory,
            LogConfig::default(),
            &metadata(3, ME, &[ME, OTHER]),
        );
        let written = append(&partition, Acks::All);
        append(&partition, Acks::Leader).error().await;
        assert!(written.is_waiting());
        // Accepted, but not written before the role ends.
        let accepted = [Acks::All, Acks::Leader].map(|acks| append(&partition, acks));
        let woken = Rc::new(LocalNotify::new());
        let wake = woken.clone();
        partition.watch(FetchWatcher::new(1 << 20, move || wake.notify()));

        let other_leads = metadata(4, OTHER, &[ME, OTHER]);
        partition.follow_metadata(ME, &other_leads).await;
        let rejected = ErrorCode::NotLeaderOrFollower;
        assert_eq!(written.error().await, rejected);
        assert_eq!(accepted[0].error().await, rejected);
        assert_eq!(accepted[1].error().await, ErrorCode::None);
        woken.wait().await;
        assert_eq!(partition.log().unwrap().log_end_offset(), Offset(4));
        assert_eq!(append(&partition, Acks::Leader).error().await, rejected);

        // An older message changes nothing; a newer one makes it lead again.
        partition.follow_metadata(ME, &metadata(3, ME, &[ME])).await;
        assert!(partition.leader().is_err());
        partition.follow_metadata(ME, &metadata(5, ME, &[ME])).await;
        assert_eq!(partition.high_watermark(), Offset(4));
        assert_eq!(append(&partition, Acks::All).error().await, ErrorCode::None);
    });
}

#[test]
fn a_new_epoch_may_begin_while_appends_wait_for_their_flush() {
    run(async |directory| {
        let log = LogConfig {
            flush_records: 1,
            ..LogConfig::default()
        };
        let partition = open(directory, log, &metadata(3, ME, &[ME]));
        for epoch in 4..24 {
            let produced = append(&partition, Acks::All);
            // The write ends before its flush: the epoch begins in between.
            partition
                .follow_metadata(ME, &metadata(epoch, ME, &[ME]))
                .await;
            assert!(partition.high_watermark() <= partition.log().unwrap().recovery_point());
            assert_eq!(produced.error().await, ErrorCode::None);
        }
    });
}

#[test]
fn a_restart_begins_with_the_high_watermark_of_the_checkpoint() {
    run(async |directory| {
        let alone = metadata(3, ME, &[ME]);
        let partition = open(directory, LogConfig::default(), &alone);
        for _ in 0..5 {
            append(&partition, Acks::All).error().await;
        }
        let (mut log, high_watermark) = partition.retire().await.unwrap();
        assert_eq!(high_watermark, Offset(5));
        let settings = settings(LogConfig::default());
        let cases = [
            (metadata(4, ME, &[ME, OTHER]), Some(Offset(2)), Offset(2)),
            (metadata(5, OTHER, &[ME, OTHER]), Some(Offset(3)), Offset(3)),
            (metadata(6, OTHER, &[ME, OTHER]), Some(Offset(9)), Offset(5)),
            (metadata(7, OTHER, &[ME, OTHER]), None, Offset(0)),
            // Alone in sync, it has committed all that it has.
            (metadata(8, ME, &[ME]), Some(Offset(2)), Offset(5)),
        ];
        for (metadata, checkpoint, expected) in cases {
            let opening = OpenPartitionArgs {
                topic: "t".into(),
                key: partition.key,
                log,
                high_watermark: checkpoint,
                settings: &settings,
            };
            let opened = Partition::open(opening, ME, &metadata);
            assert_eq!(opened.high_watermark(), expected, "{checkpoint:?}");
            log = opened.retire().await.unwrap().0;
        }
    });
}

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
    Partition::open(opening, ME, &metadata(4, OTHER, &[OTHER]))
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

#[test]
fn a_late_compaction_does_not_start_on_a_log_in_use() {
    run(async |directory| {
        let partition = open(directory, LogConfig::default(), &metadata(0, ME, &[ME]));
        let cleanable = CleanableRange {
            first_dirty: Offset::ZERO,
            first_uncleanable: Offset::ZERO,
            ratio: 1.0,
            is_due: true,
        };
        let limits = CompactionLimits {
            key_map_bytes: 1 << 16,
            load_factor: 0.9,
            io_buffer_bytes: 1 << 16,
            throttle: Arc::new(CompactionThrottler::new(f64::MAX)),
            stop_signal: Arc::new(CompactionStopSignal::default()),
        };
        // Another task has begun to change old segments since the check.
        assert!(partition.state.borrow_mut().cleaner.try_begin());
        let helpers = Arc::new(BackgroundThreadPool::start("cleaner", 1));
        let compacted = partition.compact(&helpers, cleanable, limits).await;
        assert_eq!(compacted, Ok(()));
        assert!(!partition.state.borrow().cleaner.is_idle());
    });
}

#[test]
fn a_partition_is_marked_when_its_follower_has_to_know_something() {
    run(async |directory| {
        let partition = open(
            directory,
            LogConfig::default(),
            &metadata(3, ME, &[ME, OTHER]),
        );
        let marks = SessionChangeMarks::new(OTHER);
        let mark = PartitionChangeMark::new(&marks, partition.key, 0, ring::timer::now());
        partition.add_mark(&mark);
        let take = || {
            mark.on_read();
            marks.take().count() == 1
        };
        assert!(take(), "it is new");
        fetched_by_other(&partition, 0, 0);
        assert!(!take());
        append(&partition, Acks::Leader).error().await;
        assert!(take(), "it has a record");
        fetched_by_other(&partition, 0, 1);
        assert!(take(), "the high watermark has moved");
        fetched_by_other(&partition, 0, 1);
        assert!(!take());
        let wait = DelayedDeleteRecords {
            deadline: ring::timer::now() + Duration::from_secs(60),
            gather: ResultCollector::new(1, |_| ()),
            slot: 0,
        };
        partition.delete_records(Offset(1), wait);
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
        partition.remove_mark(&mark);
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
        let marks = SessionChangeMarks::new(OTHER);
        let begin = ring::timer::now();
        partition.add_mark(&PartitionChangeMark::new(&marks, partition.key, 0, begin));
        fetched_by_other(&partition, 0, 0);
        let after = |seconds| begin + Duration::from_secs(seconds);
        marks.on_fetch(after(100));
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
