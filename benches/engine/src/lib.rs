//! Logs for the engine's benchmarks, each in its own directory and filled with batches of
//! 1,000-byte records.
//!
//! The benchmarks are in `benches/engine.rs`.

mod dirty_log;

use std::fs;
use std::path::Path;
use std::sync::Arc;

use bytes::Bytes;
use engine::append::{AppendOrigin, AppendRequest};
use engine::config::LogConfig;
use engine::directory::{LogDirectory, LogLoadOptions};
use engine::log::Log;
use engine::{CompletedAppend, ListOffsetsQuery, LogRead, LogReadRange, TopicPartition};
use protocol::batch::{BatchBuilder, BatchOptions, NewRecord};
use protocol::ids::{LeaderEpoch, Offset, PartitionIndex, TimestampMs, Uuid};
use tempfile::TempDir;

pub use dirty_log::{CompactionBenchLogCopy, CompactionBenchTemplateLog};

/// The timestamp of the first record of every log.
const BEGAN: TimestampMs = TimestampMs(1_700_000_000_000);
const VALUE: [u8; 1000] = [b'x'; 1000];

/// A log and its temporary directory.
pub struct BenchLog {
    directory: TempDir,
    log: Log,
    next: i64,
}

/// A batch of `records` records of 1,000 bytes with the same timestamp.
#[must_use]
pub fn batch(records: usize, timestamp: TimestampMs) -> Bytes {
    let mut batch = BatchBuilder::new(BatchOptions::default());
    for _ in 0..records {
        batch.append(&NewRecord {
            timestamp,
            value: Some(&VALUE),
            ..NewRecord::default()
        });
    }
    batch.finish().into()
}

impl BenchLog {
    /// Creates an empty log in `parent` with segments of up to `segment_bytes_max` bytes.
    ///
    /// # Panics
    ///
    /// If the log cannot be created.
    #[must_use]
    pub fn new(parent: &Path, segment_bytes_max: u32) -> Self {
        let directory = TempDir::new_in(parent).expect("a directory");
        let log = LogDirectory::open(directory.path())
            .expect("a log directory")
            .create_log(
                &partition(),
                Uuid([1; 16]),
                config(segment_bytes_max),
                BEGAN,
            )
            .expect("a log");
        Self {
            directory,
            log,
            next: 0,
        }
    }

    /// Appends `batch` `times` times in one write.
    ///
    /// # Panics
    ///
    /// If a batch is rejected.
    pub async fn append(&mut self, batch: &Bytes, times: usize) {
        for token in 0..times as u64 {
            self.log
                .enqueue(AppendRequest {
                    token,
                    batches: batch.clone(),
                    leader_epoch: LeaderEpoch(0),
                    origin: AppendOrigin::Client,
                })
                .expect("the batch is sound");
        }
        let mut done: Vec<CompletedAppend> = Vec::new();
        while let Some(write) = self.log.start_write(BEGAN) {
            self.log.finish_write(write.run().await, &mut done);
        }
        assert_eq!(done.len(), times);
        assert!(done.iter().all(|(_, result)| result.is_ok()), "{done:?}");
    }

    /// Appends `batches` batches of 16 records, with one second between their timestamps.
    pub async fn fill(&mut self, batches: i64) {
        for _ in 0..batches {
            let batch = batch(16, TimestampMs(BEGAN.0 + self.next * 1000));
            self.append(&batch, 1).await;
            self.next += 1;
        }
    }

    /// The end offset of the log.
    #[must_use]
    pub fn end(&self) -> i64 {
        self.log.log_end_offset().0
    }

    /// The position of the batch with `offset` in its file.
    ///
    /// # Panics
    ///
    /// If the offset does not exist.
    pub async fn position_of(&self, offset: i64) -> u64 {
        let read = self.log.read(LogReadRange {
            offset: Offset(offset),
            upper_bound: self.log.log_end_offset(),
            bytes_max: 1,
            min_one_batch: true,
        });
        let slice = match read.expect("the offset is in the log") {
            LogRead::Ready(slice) => slice,
            LogRead::Pending(read) => read.run().await.expect("the file can be read"),
        };
        assert!(slice.len > 0);
        slice.position
    }

    /// The offset of the batch with a timestamp `seconds` after the first one.
    ///
    /// # Panics
    ///
    /// If there is no such batch.
    pub fn offset_at(&self, seconds: i64) -> i64 {
        let query = ListOffsetsQuery::At(TimestampMs(BEGAN.0 + seconds * 1000));
        let lookup = self.log.offset_for_timestamp(query);
        let found = lookup.run_blocking().expect("the files can be read");
        found.expect("a record of that time is in the log").offset.0
    }

    /// Drops the log as kill -9 would: the directory has no clean shutdown marker, and no indexes.
    ///
    /// # Panics
    ///
    /// If an index cannot be deleted.
    #[must_use]
    pub fn killed(self) -> RecoveryBenchCrashedLogDir {
        let Self {
            directory,
            log,
            next: _,
        } = self;
        let end = log.log_end_offset();
        let segment_bytes_max = log.config().segment_bytes_max;
        let path = log.directory().to_owned();
        drop(log);
        for entry in fs::read_dir(&path).expect("the log's directory") {
            let path = entry.expect("a file").path();
            if path
                .extension()
                .is_some_and(|kind| kind == "index" || kind == "timeindex")
            {
                fs::remove_file(path).expect("it was there");
            }
        }
        RecoveryBenchCrashedLogDir {
            directory,
            segment_bytes_max,
            end,
        }
    }
}

/// The directory of a log after a crash.
pub struct RecoveryBenchCrashedLogDir {
    directory: TempDir,
    segment_bytes_max: u32,
    end: Offset,
}

impl RecoveryBenchCrashedLogDir {
    /// Recovers the log: checks all batches and builds all indexes.
    ///
    /// # Panics
    ///
    /// If records are missing.
    pub fn recover(&self) {
        let directory = LogDirectory::open(self.directory.path()).expect("a log directory");
        let config = config(self.segment_bytes_max);
        let loaded = directory
            .load_logs(&LogLoadOptions {
                threads: 1,
                now: BEGAN,
                config: &|_| config.clone(),
            })
            .expect("the directory can be read");
        assert!(loaded.failed.is_empty(), "{:?}", loaded.failed);
        assert_eq!(loaded.logs[0].log_end_offset(), self.end);
    }
}

fn partition() -> TopicPartition {
    TopicPartition::new("bench", PartitionIndex(0))
}

fn config(segment_bytes_max: u32) -> Arc<LogConfig> {
    Arc::new(LogConfig {
        segment_bytes_max,
        ..LogConfig::default()
    })
}
