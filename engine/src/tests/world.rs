//! A log directory in use, and the expected state of its logs, for tests in which a call fails.
//!
//! A step that fails is tried once more without the failure. It must then succeed, unless the
//! directory is offline or the process has crashed. Every error must name the failed operation and
//! the path.

use super::*;
use crate::append::flush::LogFlushScope;
use crate::close::ClosedLogCheckpoint;
use crate::directory::partition_name::PartitionDirectoryKind;
use crate::directory::{LogDirectory, LogLoadOptions};
use crate::disk::fault;
use crate::disk::fault::SimulatedDiskDurableState;
use crate::lost_end::Extent;
use protocol::ids::Uuid;
use std::collections::BTreeMap;
use std::fmt::Display;
use std::ops::ControlFlow;

pub(super) const ID: Uuid = Uuid([7; 16]);

/// Ends a scenario: the directory is offline, or the process has crashed.
#[derive(Debug)]
pub(super) struct Stop;

/// A batch: its last offset and its timestamp.
type StoredBatch = (i64, i64);

/// What the writer of one partition knows.
#[derive(Debug, Default)]
pub(super) struct WriterState {
    /// Acknowledged batches, which must exist, by first offset.
    pub(super) required: BTreeMap<i64, StoredBatch>,
    /// Batches that may exist: not acknowledged, or being deleted.
    pub(super) allowed: BTreeMap<i64, StoredBatch>,
    /// Acknowledged aborted transactions: producer and first offset.
    pub(super) aborted: Vec<(i64, i64)>,
    /// Records below this offset were deleted durably.
    pub(super) start: i64,
    /// Records below this offset were flushed.
    pub(super) flushed: i64,
    /// The log itself may be deleted.
    pub(super) may_be_deleted: bool,
}

/// The log directories of one test and the state of their writers.
pub(super) struct World {
    pub(super) root: tempfile::TempDir,
    pub(super) directory: Option<LogDirectory>,
    /// The target directory of moves, located within the first one.
    pub(super) second: Option<LogDirectory>,
    pub(super) state: BTreeMap<TopicPartition, WriterState>,
    pub(super) errors: Vec<String>,
    has_lost_power: bool,
    clock: i64,
}

pub(super) fn config(topic: &str) -> Arc<LogConfig> {
    let small = LogConfig {
        segment_bytes_max: 700,
        index_interval_bytes: 150,
        file_delete_delay_ms: 0,
        ..LogConfig::default()
    };
    Arc::new(match topic {
        "large" => LogConfig {
            index_interval_bytes: 0,
            file_delete_delay_ms: 0,
            ..LogConfig::default()
        },
        "fast" => LogConfig {
            segment_bytes_max: 128 << 20,
            ..small
        },
        "busy" => LogConfig {
            segment_bytes_max: 3 << 20,
            ..small
        },
        "compacted" => LogConfig {
            cleanup: crate::config::CleanupPolicy {
                delete: false,
                compact: true,
            },
            cleanable_ratio_min: 0.0,
            ..small
        },
        "synced" | "also-synced" => LogConfig {
            segment_bytes_max: 1500,
            flush_records: 1,
            ..small
        },
        "direct" | "direct-synced" => LogConfig {
            segment_bytes_max: 30_000,
            flush_records: if topic == "direct" { i64::MAX } else { 1 },
            ..small
        },
        "short" => LogConfig {
            retention_ms_max: Some(1000),
            ..small
        },
        _ => small,
    })
}

pub(super) fn partition(topic: &str) -> TopicPartition {
    TopicPartition::new(topic, PartitionIndex(0))
}

/// A batch of one record with a key.
pub(super) fn keyed(key: u8, timestamp: i64) -> AppendRequest {
    keyed_with(key, timestamp, 60)
}

pub(super) fn keyed_with(key: u8, timestamp: i64, value_bytes: usize) -> AppendRequest {
    let mut builder = BatchBuilder::new(BatchOptions::default());
    builder.append(&NewRecord {
        timestamp: TimestampMs(timestamp),
        key: Some(&[key]),
        value: Some(&vec![key; value_bytes]),
        ..NewRecord::default()
    });
    of_client(builder.finish().into())
}

/// A directory in memory if possible, since these tests do not depend on real syncs.
fn in_memory() -> tempfile::TempDir {
    // Nothing would be reserved in a small one.
    let is_large =
        rustix::fs::statvfs("/dev/shm").is_ok_and(|it| it.f_bavail * it.f_frsize > 3 << 30);
    let in_memory = tempfile::tempdir_in("/dev/shm").ok().filter(|_| is_large);
    in_memory.unwrap_or_else(|| tempfile::tempdir().unwrap())
}

impl World {
    pub(super) fn new() -> Self {
        Self {
            root: in_memory(),
            directory: None,
            second: None,
            state: BTreeMap::new(),
            errors: Vec::new(),
            has_lost_power: false,
            clock: NOW.0,
        }
    }

    pub(super) fn path(&self, topic: &str) -> PathBuf {
        self.root.path().join(partition(topic).to_string())
    }

    pub(super) fn state(&mut self, log: &Log) -> &mut WriterState {
        self.state.entry(log.topic_partition().clone()).or_default()
    }

    pub(super) fn tick(&mut self) -> i64 {
        self.clock += 1;
        self.clock
    }

    /// Runs a step, and runs it again if it fails.
    pub(super) fn step<T, E: Display>(
        &mut self,
        mut step: impl FnMut(&mut Self) -> Result<T, E>,
    ) -> Result<T, Stop> {
        for _ in 0..2 {
            match step(self) {
                Ok(done) => return Ok(done),
                Err(error) => self.record_error(&error)?,
            }
        }
        panic!("it still fails: {:?}", self.errors);
    }

    /// Records an error and checks its text. Returns `Stop` if the scenario must end.
    pub(super) fn record_error(&mut self, error: &impl Display) -> Result<(), Stop> {
        let text = error.to_string();
        let root = self.root.path().display().to_string();
        assert!(
            text.contains(&root) && text.contains("cannot "),
            "the error names no operation or path: {text}"
        );
        self.errors.push(text);
        let mut used = self.directory.iter().chain(&self.second);
        let offline = used.any(|d| d.health().failure().is_some());
        match fault::has_crashed() || offline {
            true => Err(Stop),
            false => Ok(()),
        }
    }

    pub(super) fn open(&mut self) -> Result<(), Stop> {
        self.directory = None;
        let path = self.root.path().to_owned();
        let opened = self.step(|_| LogDirectory::open(&path))?;
        self.directory = Some(opened);
        Ok(())
    }

    pub(super) fn directory(&self) -> &LogDirectory {
        self.directory.as_ref().expect("an open directory")
    }

    pub(super) fn open_second(&mut self) -> Result<(), Stop> {
        self.second = None;
        let path = self.root.path().join("second");
        let opened = self.step(|_| LogDirectory::open(&path))?;
        self.second = Some(opened);
        Ok(())
    }

    pub(super) fn second(&self) -> &LogDirectory {
        self.second.as_ref().expect("an open directory")
    }

    /// Loads moved logs, and copies without a log, which are complete.
    fn moved(&mut self) -> Vec<Log> {
        if !self.root.path().join("second").exists() {
            return Vec::new();
        }
        self.open_second().unwrap();
        let here = self.directory().partitions().unwrap();
        for found in self.second().future_logs().unwrap() {
            if !here.contains(&found.partition) {
                let renamed = self
                    .second()
                    .rename_future(&found, PartitionDirectoryKind::Current);
                renamed.unwrap();
            }
        }
        let there = self.second().partitions().unwrap();
        assert!(there.iter().all(|moved| !here.contains(moved)), "{there:?}");
        let options = LogLoadOptions {
            threads: 1,
            now: NOW,
            config: &config,
        };
        self.second().load_logs(&options).unwrap().logs
    }

    pub(super) fn create(&mut self, topic: &str) -> Result<Log, Stop> {
        let log = self.step(|world| {
            let partition = partition(topic);
            world
                .directory()
                .create_log(&partition, ID, config(topic), NOW)
        })?;
        self.state(&log);
        Ok(log)
    }

    /// Loads all logs, and tries again for those that fail.
    pub(super) fn load(&mut self) -> Result<Vec<Log>, Stop> {
        let mut loaded = self.step(|world| {
            world.directory().load_logs(&LogLoadOptions {
                threads: 1,
                now: NOW,
                config: &config,
            })
        })?;
        for (path, error) in loaded.failed {
            self.record_error(&error)?;
            let name = path.file_name().unwrap().to_str().unwrap();
            let (partition, _) = TopicPartition::from_directory_name(name).unwrap();
            let topic = config(&partition.topic);
            let opened =
                self.step(|world| world.directory().open_log(&partition, topic.clone(), NOW))?;
            loaded.logs.push(opened.expect("the log exists"));
        }
        Ok(loaded.logs)
    }

    pub(super) fn load_one(&mut self, topic: &str) -> Result<Log, Stop> {
        let logs = self.load()?;
        let wanted = |log: &Log| *log.topic_partition() == partition(topic);
        Ok(logs.into_iter().find(wanted).expect("the log exists"))
    }

    /// Appends one batch, or several from a leader.
    pub(super) fn append(&mut self, log: &mut Log, append: &AppendRequest) -> Result<(), Stop> {
        self.append_by(log, append, |log, append| {
            append_all(log, [append]).pop().unwrap()
        })
    }

    pub(super) fn append_by(
        &mut self,
        log: &mut Log,
        append: &AppendRequest,
        write: impl Fn(&mut Log, AppendRequest) -> Result<LogAppendInfo, AppendError>,
    ) -> Result<(), Stop> {
        let first = log.log_end_offset().0;
        let mut next = first;
        let mut batches = BTreeMap::new();
        for batch in BatchIter::new(&append.batches) {
            let header = batch.unwrap().header;
            let last = next + i64::from(header.last_offset_delta);
            batches.insert(next, (last, header.max_timestamp.0));
            next = last + 1;
        }
        for _ in 0..2 {
            match write(log, append.clone()) {
                Ok(appended) => {
                    assert_eq!(appended.first_offset, Offset(first));
                    self.state(log).required.append(&mut batches);
                    return Ok(());
                }
                Err(error) => {
                    if log.is_offline() || fault::has_crashed() {
                        self.state(log).allowed.append(&mut batches);
                    }
                    self.record_error(&error)?;
                }
            }
        }
        panic!("it still fails: {:?}", self.errors);
    }

    /// Appends a batch es of two records with different timestamps.
    pub(super) fn fill(&mut self, log: &mut Log, batches: usize) -> Result<(), Stop> {
        for _ in 0..batches {
            let sent = of_client(batch(2, self.tick()));
            self.append(log, &sent)?;
        }
        Ok(())
    }

    /// Appends an aborted transaction with one record.
    pub(super) fn abort(&mut self, log: &mut Log, producer: i64, round: i32) -> Result<(), Stop> {
        let first = log.log_end_offset().0;
        let sent = super::producers::transactional(producer, round, AppendOrigin::Coordinator);
        self.append(log, &sent)?;
        let result = protocol::batch::control::TransactionResult::Abort;
        self.append(log, &super::producers::marker(producer, result))?;
        self.state(log).aborted.push((producer, first));
        Ok(())
    }

    pub(super) fn flush(&mut self, log: &mut Log, to: LogFlushScope) -> Result<(), Stop> {
        self.step(|_| match log.start_flush(to) {
            Some(flush) => {
                let flushed = run(flush.run());
                log.finish_flush(flushed)
            }
            None => Ok(()),
        })?;
        self.state(log).flushed = log.recovery_point().0;
        Ok(())
    }

    pub(super) fn roll(&mut self, log: &mut Log) -> Result<(), Stop> {
        for _ in 0..2 {
            let segments = log.segment_count();
            let Some(write) = log.start_roll(NOW) else {
                return Err(Stop);
            };
            let written = run(write.run());
            log.finish_write(written, &mut Vec::new());
            if log.segment_count() > segments {
                return Ok(());
            }
            if log.is_offline() || fault::has_crashed() {
                return Err(Stop);
            }
        }
        panic!("no new segment");
    }

    /// Reads the whole log and its aborted transactions.
    pub(super) fn read(&mut self, log: &Log) -> Result<(), Stop> {
        let mut next = log.log_start_offset();
        while next < log.log_end_offset() {
            let from = LogReadRange {
                offset: next,
                upper_bound: Offset(log.log_end_offset().0 - 1),
                bytes_max: 400,
                min_one_batch: true,
            };
            let bytes = self.step(|_| {
                let slice = run(log.read(from).unwrap().run())?;
                run(slice.bytes())
            })?;
            let last = BatchIter::new(&bytes).map_while(Result::ok).last();
            match last {
                Some(batch) => next = batch.header.next_offset(),
                None => break,
            }
        }
        let end = log.log_end_offset();
        let aborted = self.step(|_| run(log.aborted_transactions(Offset(0), end).run()))?;
        for (producer, first) in &self.state(log).aborted {
            let there = |a: &crate::AbortedTransaction| {
                (a.producer_id.0, a.first_offset.0) == (*producer, *first)
            };
            assert!(aborted.iter().any(there), "{aborted:?} lacks {producer}");
        }
        Ok(())
    }

    pub(super) fn look_up(&mut self, log: &Log) -> Result<(), Stop> {
        use crate::read::offset_lookup::ListOffsetsQuery;
        for query in [
            ListOffsetsQuery::MaxTimestamp,
            ListOffsetsQuery::At(TimestampMs(NOW.0 + 3)),
            ListOffsetsQuery::At(TimestampMs(self.clock)),
        ] {
            let found = self.step(|_| run(log.offset_for_timestamp(query).run()))?;
            assert!(found.is_some(), "{query:?}");
        }
        Ok(())
    }

    pub(super) fn checkpoint(&mut self, log: &Log) -> Result<(), Stop> {
        let at = |offset| [(log.topic_partition().clone(), offset)];
        let (point, start) = (at(log.recovery_point()), at(log.log_start_offset()));
        let cleaned: Vec<_> = log.cleaned_to().map(at).into_iter().flatten().collect();
        self.step(|world| world.directory().write_recovery_points(&point))?;
        self.step(|world| world.directory().write_high_watermarks(&point))?;
        self.step(|world| world.directory().write_cleaned(&cleaned))?;
        self.step(|world| world.directory().write_log_start_offsets(&start))?;
        self.state(log).start = log.log_start_offset().0;
        Ok(())
    }

    /// A log that cannot be closed is left as after a crash.
    pub(super) fn close(&mut self, log: Log) -> Result<ClosedLogCheckpoint, Stop> {
        let partition = log.topic_partition().clone();
        let closed = log.close().map_err(|error| {
            let _ = self.record_error(&error);
            Stop
        })?;
        self.state.entry(partition).or_default().flushed = closed.recovery_point.0;
        Ok(closed)
    }

    /// Marks all records as flushed.
    pub(super) fn all_is_flushed(&mut self) {
        for state in self.state.values_mut() {
            let last = state.required.values().map(|(last, _)| *last).max();
            state.flushed = last.map_or(0, |last| last + 1);
        }
    }

    /// The power fails: unflushed records may be lost, and deleted ones may reappear.
    pub(super) fn lose_power(
        &mut self,
        durable: &SimulatedDiskDurableState,
        below: &mut dyn FnMut(usize) -> usize,
    ) {
        self.directory = None;
        self.second = None;
        for state in self.state.values_mut() {
            let flushed = state.flushed;
            state.may_be_deleted |= flushed == 0;
            let is_flushed = |last: i64| last < flushed;
            let marker = |first: i64| state.required.range(first + 1..).next();
            state.aborted.retain(|(_, first)| {
                marker(*first).is_some_and(|(_, (last, _))| is_flushed(*last))
            });
            let lost = state
                .required
                .extract_if(.., |_, (last, _)| !is_flushed(*last));
            let lost: Vec<_> = lost.collect();
            state.allowed.extend(lost);
        }
        durable.lose_power(self.root.path(), below);
        self.has_lost_power = true;
    }

    /// Opens the logs and checks that they contain all required batches and no unknown ones, and
    /// accept appends.
    pub(super) fn check(mut self) {
        self.directory = None;
        self.second = None;
        self.errors.clear();
        self.open().unwrap();
        let mut logs = self.moved();
        logs.extend(self.load().unwrap());
        assert_eq!(self.errors, [] as [&str; 0]);
        for (partition, state) in std::mem::take(&mut self.state) {
            let log = logs
                .iter_mut()
                .find(|log| *log.topic_partition() == partition);
            let Some(log) = log else {
                assert!(state.may_be_deleted, "{partition} is missing");
                continue;
            };
            let needs_operator = log.lost_end.is_some_and(|it| it.extent != Extent::Unsynced);
            assert!(
                !(self.has_lost_power && needs_operator),
                "{partition}: {:?}",
                log.lost_end
            );
            let found = stored(log);
            let start = log.log_start_offset().0;
            assert!(start >= state.start, "deleted records are back");
            for (first, batch) in state
                .required
                .iter()
                .filter(|(_, batch)| batch.0 >= state.start)
            {
                assert_eq!(found.get(first), Some(batch), "{first} of {found:?}");
            }
            for (first, batch) in &found {
                let known = [state.required.get(first), state.allowed.get(first)];
                assert!(
                    known.contains(&Some(batch)),
                    "{first} of {found:?}; {state:?}"
                );
            }
            let read: BTreeMap<_, _> = offsets(log).into_iter().collect();
            assert!(
                found
                    .iter()
                    .all(|(first, (last, _))| read.get(first) == Some(last))
            );
            let end = log.log_end_offset();
            let aborted = run(log.aborted_transactions(Offset(0), end).run()).unwrap();
            for (producer, first) in state.aborted {
                assert!(
                    aborted
                        .iter()
                        .any(|a| (a.producer_id.0, a.first_offset.0) == (producer, first)),
                    "{aborted:?} lacks {producer}"
                );
            }
            let appended = append(log, batch(1, NOW.0)).unwrap();
            assert_eq!(appended.first_offset, end);
        }
        for log in logs {
            let directory = log.directory().to_owned();
            log.close().unwrap();
            verify_indexes(&directory);
        }
    }
}

fn stored(log: &Log) -> BTreeMap<i64, StoredBatch> {
    let mut found = BTreeMap::new();
    log.replay(log.log_start_offset(), &mut |batch| {
        let header = &batch.header;
        let stored = (header.last_offset().0, header.max_timestamp.0);
        found.insert(header.base_offset.0, stored);
        let listed = log.epochs.epoch_of(header.last_offset());
        assert!(
            listed.is_none_or(|it| it == header.leader_epoch),
            "{header:?} in {:?}",
            log.epochs
        );
        ControlFlow::Continue(())
    })
    .unwrap();
    found
}

/// Batches as a leader sends them, in one append.
pub(super) fn of_leader(first: i64, count: i64) -> AppendRequest {
    let mut bytes = Vec::new();
    for at in first..first + count {
        let mut builder = BatchBuilder::new(BatchOptions {
            base_offset: Offset(at),
            leader_epoch: LeaderEpoch(0),
            ..BatchOptions::default()
        });
        builder.append(&NewRecord {
            timestamp: TimestampMs(NOW.0 + at),
            value: Some(&[1; 1000]),
            ..NewRecord::default()
        });
        bytes.extend(builder.finish());
    }
    AppendRequest {
        origin: AppendOrigin::Leader,
        ..of_client(bytes.into())
    }
}
