//! Tests one partition with a log on disk and metadata in memory, without sockets.

mod durable_acks_tests;
mod fetch_session_tests;
mod rejection_tests;
mod role_tests;
mod truncation_tests;

use std::cell::RefCell;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use config::throttled_replicas::ThrottledReplicas;
use config::topic_log::{DownConversionSettings, TopicSettings};
use controller::image::{self, LeaderRecoveryState, PartitionEpoch};
use engine::TopicPartition;
use engine::append::AppendOrigin;
use engine::compact::{
    CleanableRange, CompactionResources, CompactionStopSignal, CompactionThrottler,
};
use engine::config::LogConfig;
use engine::directory::LogDirectory;
use node::{TopicIdPartition, clock};
use protocol::batch::{BatchBuilder, BatchOptions, NewRecord};
use protocol::error::ErrorCode;
use protocol::ids::{BrokerEpoch, BrokerId, LeaderEpoch, Offset, PartitionIndex, Uuid};
use replication::ValidatedFollowerFetch;
use ring::LowPriorityThreadPool;
use ring::event::LocalNotify;

use crate::partition::changes::{Changes, UNKNOWN_BYTES};
use crate::partition::result_collector::ResultCollector;
use crate::partition::{Acks, AppendOutcome, DelayedProduce, OpenPartitionArgs, Partition};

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
        allows_unclean_elections: false,
        log: log.into(),
        min_insync_replicas: 1,
        conversion: DownConversionSettings {
            is_enabled: true,
            needs_zstd: false,
        },
        throttled: ThrottledReplicas::default(),
        takes_dead_letters: false,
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
        unclean: Vec::new(),
        elr: Vec::new(),
        last_eligible_leaders: Vec::new(),
        restored_end: None,
        move_rate: 0,
    }
}

/// The other broker has the records from `log_start` up to `log_end`.
fn fetched_by_other(partition: &Partition, log_start: i64, log_end: i64) {
    partition.on_replica_progress(|leader| {
        let fetch = ValidatedFollowerFetch {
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
    let config = settings.log.clone();
    let log = directory.create_log(&name, topic_id, config, clock::now_ms());
    let opening = OpenPartitionArgs {
        topic: "t".into(),
        key: TopicIdPartition {
            topic_id,
            partition,
        },
        log: log.unwrap(),
        high_watermark: None,
        settings: &settings,
    };
    Partition::open(opening, ME, metadata, Rc::default())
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
fn only_a_partition_that_waits_is_watched() {
    run(async |directory| {
        let metadata = metadata(3, ME, &[ME, OTHER]);
        let partition = open(directory, LogConfig::default(), &metadata);
        append(&partition, Acks::Leader).error().await;
        assert_eq!(super::watched::all(), []);
        let uncommitted = append(&partition, Acks::All);
        append(&partition, Acks::Leader).error().await;
        assert!(uncommitted.is_waiting());
        assert_eq!(super::watched::all(), [partition.key]);
        drop(partition);
        assert_eq!(super::watched::all(), []);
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
        let changes = Changes::new(|_| ());
        partition.subscribe(&changes, 0);

        fetched_by_other(&partition, 0, 1);
        assert_eq!(committed.error().await, ErrorCode::None);
        assert_ne!(changes.take_news().bytes, 0);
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
        let delete = async |before| {
            let before = partition.delete_records(Offset(before)).unwrap();
            let (partition, (done, mut result)) = (partition.clone(), ring::event::oneshot());
            ring::spawn(async move { done.send(partition.wait_for_deletion(before).await) });
            ring::yield_to_end_of_turn().await;
            assert!(
                ring::timer::timeout(Duration::ZERO, &mut result)
                    .await
                    .is_err()
            );
            (before, result)
        };
        let (before, result) = delete(2).await;
        fetched_by_other(&partition, 2, 3);
        assert_eq!((before, result.await), (Offset(2), Some(Ok(Offset(2)))));
        let (before, result) = delete(-1).await;
        let other_leads = metadata(4, OTHER, &[ME, OTHER]);
        partition.follow_metadata(ME, &other_leads).await;
        let rejected = Err(ErrorCode::NotLeaderOrFollower);
        assert_eq!((before, result.await), (Offset(3), Some(rejected)));
        assert_eq!(partition.delete_records(Offset(3)), rejected);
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
        let limits = CompactionResources {
            key_map_bytes: 1 << 16,
            load_factor: 0.9,
            io_buffer_bytes: 1 << 16,
            throttle: Arc::new(CompactionThrottler::new(f64::MAX)),
            stop_signal: Arc::new(CompactionStopSignal::default()),
        };
        // Another task has begun to change old segments since the check.
        assert!(partition.state.borrow_mut().cleaner.try_begin());
        let helpers = Arc::new(LowPriorityThreadPool::start("cleaner", 1));
        let compacted = partition.compact(&helpers, cleanable, limits).await;
        assert_eq!(compacted, Ok(()));
        assert!(!partition.state.borrow().cleaner.is_idle());
    });
}
