//! Writes random histories of a partition as segment files, with the engine.
//!
//! The batches are appended as by a follower, which accepts anything: offsets with gaps, all
//! codecs, both types of timestamps, all kinds of producers, and transactions that are committed,
//! aborted, empty, or open at the end. The seed determines everything. The records also remain in
//! memory for the model.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use chiplog_tests::rng::Rng;
use engine::append::{AppendOrigin, AppendRequest};
use engine::config::{CleanupPolicy, LogConfig};
use engine::directory::LogDirectory;
use engine::log::Log;
use engine::{ListOffsetsQuery, TopicPartition};
use protocol::batch::control::{ControlRecordType, EndTransactionMarker, TransactionResult};
use protocol::batch::{BatchBuilder, BatchOptions, Compression, NewRecord};
use protocol::ids::{
    BrokerEpoch, LeaderEpoch, Offset, PartitionIndex, ProducerEpoch, ProducerId, TimestampMs, Uuid,
};

use crate::legacy_messages;

/// The timestamp of the first record.
pub const BEGIN_MS: i64 = 1_700_000_000_000;

const KEYS: usize = 1_000;
const PRODUCERS: usize = 10;
/// The maximum number of batches in a transaction. Open transactions delay the cleaner.
const TRANSACTION_BATCHES_MAX: usize = 150;

/// The size of a history.
#[derive(Clone, Copy, Debug)]
pub struct Size {
    /// The minimum number of records, without control records.
    pub records: usize,
    /// `segment.bytes`.
    pub segment_bytes: u32,
}

/// A written history.
#[derive(Debug)]
pub struct History {
    /// The partition's directory.
    pub directory: PathBuf,
    /// All written records in order, without control records.
    pub records: Vec<Written>,
    /// The highest timestamp.
    pub end_ms: i64,
    /// The log end offset.
    pub log_end: i64,
}

/// A record of a history.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Written {
    pub offset: i64,
    pub key: Option<Vec<u8>>,
    /// Its value; none for a tombstone.
    pub value: Option<Vec<u8>>,
    /// Whether it was part of a transaction.
    pub transactional: bool,
    /// Whether it was part of an aborted transaction.
    pub aborted: bool,
    /// Whether it is a message of format 0 or 1.
    pub old: bool,
}

/// The format of the first records.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Begins {
    /// Batches of format 2.
    New,
    /// This number of messages of formats 0 and 1, as written before Kafka 0.11.
    Old(usize),
}

impl History {
    /// Writes the history of a seed into a new directory below `parent`.
    pub fn write(seed: u64, size: Size, begins: Begins, parent: &Path) -> History {
        let mut writer = Writer::open(seed, size, begins, parent);
        while writer.records.len() < size.records {
            writer.step();
        }
        writer.finish()
    }
}

/// Returns the configuration of the log in the engine.
pub fn config(segment_bytes: u32) -> LogConfig {
    LogConfig {
        segment_bytes_max: segment_bytes,
        segment_age_ms_max: i64::MAX,
        cleanup: CleanupPolicy {
            delete: false,
            compact: true,
        },
        ..LogConfig::default()
    }
}

/// Returns the partition of all histories.
pub fn topic_partition() -> TopicPartition {
    TopicPartition::new("t", PartitionIndex(0))
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Kind {
    Plain,
    Idempotent,
    Transactional,
}

#[derive(Clone, Debug)]
struct Producer {
    kind: Kind,
    id: i64,
    epoch: i16,
    sequence: i32,
    open: Option<Transaction>,
}

/// An open transaction: its records, and the number of batches until its end.
#[derive(Clone, Debug)]
struct Transaction {
    records: Vec<usize>,
    batches_left: usize,
}

struct Writer {
    rng: Rng,
    log: Log,
    parent: LogDirectory,
    producers: Vec<Producer>,
    next_producer_id: i64,
    leader_epoch: i32,
    next_offset: i64,
    now_ms: i64,
    end_ms: i64,
    records: Vec<Written>,
}

impl Writer {
    fn open(seed: u64, size: Size, begins: Begins, parent: &Path) -> Writer {
        let mut directory = LogDirectory::open(parent).expect("the directory is writable");
        let config = Arc::new(config(size.segment_bytes));
        let (id, now) = (Uuid::default(), TimestampMs(BEGIN_MS));
        let mut log = directory
            .create_log(&topic_partition(), id, config.clone(), now)
            .expect("the directory is empty");
        let mut rng = Rng::skipping(seed);
        let mut records = Vec::new();
        if let Begins::Old(count) = begins {
            let place = log.directory().to_path_buf();
            log.close().expect("the disk works");
            records = legacy_messages::write(&mut rng, count, size.segment_bytes, &place);
            directory
                .mark_clean(BrokerEpoch(1))
                .expect("the disk works");
            drop(directory);
            directory = LogDirectory::open(parent).expect("the directory is writable");
            let opened = directory.open_log(&topic_partition(), config, now);
            log = opened.expect("the log is valid").expect("the log exists");
        }
        let mut writer = Writer {
            rng,
            next_offset: log.log_end_offset().0,
            log,
            parent: directory,
            producers: Vec::new(),
            next_producer_id: 1_000,
            leader_epoch: 0,
            now_ms: BEGIN_MS,
            end_ms: BEGIN_MS,
            records,
        };
        for _ in 0..PRODUCERS {
            let producer = writer.new_producer();
            writer.producers.push(producer);
        }
        writer
    }

    fn new_producer(&mut self) -> Producer {
        self.next_producer_id += 1;
        let kind = match self.rng.below(10) {
            0..3 => Kind::Plain,
            3..6 => Kind::Idempotent,
            _ => Kind::Transactional,
        };
        Producer {
            kind,
            id: self.next_producer_id,
            epoch: 0,
            sequence: 0,
            open: None,
        }
    }

    /// Writes a batch of a random producer, or ends its transaction.
    fn step(&mut self) {
        self.now_ms += self.rng.below(200);
        if self.rng.permille(2) {
            self.leader_epoch += 1;
        }
        if self.rng.permille(30) {
            self.next_offset += 1 + self.rng.below(20);
        }
        let at = self.rng.below(PRODUCERS);
        let ends = match &self.producers[at].open {
            Some(transaction) => transaction.batches_left == 0,
            // A transaction without a record on this partition.
            None => self.producers[at].kind == Kind::Transactional && self.rng.permille(20),
        };
        if ends {
            self.end_transaction(at);
        } else {
            self.write_batch(at);
        }
        if self.producers[at].open.is_none() && self.rng.permille(15) {
            // The old producer writes nothing more. Its last batch remains, even without records.
            self.producers[at] = self.new_producer();
        }
    }

    fn write_batch(&mut self, at: usize) {
        let mut producer = self.producers[at].clone();
        let options = self.options(&producer);
        let mut builder = BatchBuilder::new(options);
        let first = self.records.len();
        let count = match self.rng.below(3) {
            0 => 1,
            1 => 1 + self.rng.below(10),
            _ => 1 + self.rng.below(50),
        };
        let has_gaps = self.rng.permille(50);
        let mut offset = options.base_offset.0;
        for _ in 0..count {
            if has_gaps {
                offset += self.rng.below(3);
            }
            let record = self.append_record(&mut builder, offset);
            self.records.push(Written {
                transactional: options.transactional,
                ..record
            });
            offset += 1;
        }
        if has_gaps && self.rng.permille(500) {
            builder.extend_to(Offset(offset));
            offset += 1;
        }
        self.append(builder.finish(), offset);
        if producer.kind != Kind::Plain {
            let span = offset - options.base_offset.0;
            producer.sequence += i32::try_from(span).expect("a batch is small");
        }
        if producer.kind == Kind::Transactional {
            let batches_left = self.rng.below(TRANSACTION_BATCHES_MAX / PRODUCERS);
            let transaction = producer.open.get_or_insert(Transaction {
                records: Vec::new(),
                batches_left: batches_left + 1,
            });
            transaction.records.extend(first..self.records.len());
            transaction.batches_left -= 1;
        }
        self.producers[at] = producer;
    }

    fn options(&mut self, producer: &Producer) -> BatchOptions {
        let is_plain = producer.kind == Kind::Plain;
        let stamped = self.rng.permille(100);
        let compression = match self.rng.below(10) {
            0..6 => Compression::None,
            other => Compression::ALL[other - 5],
        };
        BatchOptions {
            base_offset: Offset(self.next_offset),
            leader_epoch: LeaderEpoch(self.leader_epoch),
            compression,
            log_append_time: stamped.then_some(TimestampMs(self.now_ms)),
            producer_id: ProducerId(if is_plain { -1 } else { producer.id }),
            producer_epoch: ProducerEpoch(if is_plain { -1 } else { producer.epoch }),
            base_sequence: if is_plain { -1 } else { producer.sequence },
            transactional: producer.kind == Kind::Transactional,
            ..BatchOptions::default()
        }
    }

    fn append_record(&mut self, builder: &mut BatchBuilder, offset: i64) -> Written {
        let rng = &mut self.rng;
        let timestamp = self.now_ms - rng.below(1_000);
        let (key, value) = key_and_value(rng);
        let name = rng.bits().to_le_bytes();
        let headers = [("name", Some(&name[..])), ("nothing", None)];
        builder.append_at(
            Offset(offset),
            &NewRecord {
                timestamp: TimestampMs(timestamp),
                key: key.as_deref(),
                value: value.as_deref(),
                headers: &headers[..rng.below(3)],
            },
        );
        Written {
            offset,
            key,
            value,
            transactional: false,
            aborted: false,
            old: false,
        }
    }

    fn end_transaction(&mut self, at: usize) {
        let transaction = self.producers[at].open.take();
        let is_aborted = self.rng.permille(400);
        for record in transaction.iter().flat_map(|open| &open.records) {
            self.records[*record].aborted = is_aborted;
        }
        let (result, control) = if is_aborted {
            (TransactionResult::Abort, ControlRecordType::Abort)
        } else {
            (TransactionResult::Commit, ControlRecordType::Commit)
        };
        let producer = &self.producers[at];
        let mut builder = BatchBuilder::new(BatchOptions {
            base_offset: Offset(self.next_offset),
            leader_epoch: LeaderEpoch(self.leader_epoch),
            producer_id: ProducerId(producer.id),
            producer_epoch: ProducerEpoch(producer.epoch),
            transactional: true,
            control: true,
            ..BatchOptions::default()
        });
        let marker = EndTransactionMarker {
            result,
            coordinator_epoch: 3,
        };
        builder.append(&NewRecord {
            timestamp: TimestampMs(self.now_ms),
            key: Some(&control.key()),
            value: Some(&marker.value()),
            headers: &[],
        });
        self.append(builder.finish(), self.next_offset + 1);
        if self.rng.permille(100) {
            let producer = &mut self.producers[at];
            producer.epoch += 1;
            producer.sequence = 0;
        }
    }

    fn append(&mut self, batch: Vec<u8>, next_offset: i64) {
        let append = AppendRequest {
            token: 0,
            batches: batch.into(),
            leader_epoch: LeaderEpoch(self.leader_epoch),
            origin: AppendOrigin::Leader,
        };
        self.log
            .append_now(append, TimestampMs(self.now_ms))
            .expect("the batch is valid");
        self.next_offset = next_offset;
        self.end_ms = self.end_ms.max(self.now_ms);
    }

    fn finish(self) -> History {
        let directory = self.log.directory().to_path_buf();
        assert!(segment_count(&self.log) > 3, "several segments");
        self.log.close().expect("the disk works");
        let epoch = BrokerEpoch(1);
        self.parent.mark_clean(epoch).expect("the disk works");
        History {
            directory,
            records: self.records,
            end_ms: self.end_ms,
            log_end: self.next_offset,
        }
    }
}

/// Returns a random key and value.
pub fn key_and_value(rng: &mut Rng) -> (Option<Vec<u8>>, Option<Vec<u8>>) {
    // The minimum of two numbers makes some keys more frequent than others. One key is empty.
    let number = rng.below(KEYS).min(rng.below(KEYS));
    let key = match number {
        0 => String::new(),
        _ => format!("key {number}"),
    };
    // Records without a key may remain from the time before a topic was compacted.
    let key = (!rng.permille(2)).then(|| key.into_bytes());
    let value = (!rng.permille(100)).then(|| {
        let len = rng.below(160);
        let same = rng.bits().to_le_bytes()[0];
        let mut value: Vec<u8> = (0..len)
            .map(|at| same.wrapping_add((at / 7) as u8))
            .collect();
        value.extend(rng.bits().to_le_bytes());
        value
    });
    (key, value)
}

/// Counts the segments as ListOffsets version 0 lists them. The log's end is listed as modified
/// `now`, so a query for an earlier time leaves it out.
fn segment_count(log: &Log) -> usize {
    let query = ListOffsetsQuery::At(TimestampMs(i64::MAX - 1));
    let now = TimestampMs(i64::MAX);
    let bases = log.segment_offsets().run_blocking(query, now, usize::MAX);
    bases.expect("the active segment exists").len()
}
