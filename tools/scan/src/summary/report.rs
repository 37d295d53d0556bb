//! The result of a summary. Its JSON has the names of these fields. Sizes are bytes, and times are milliseconds
//! since 1970. The size of a record is that of its key, value and headers, without compression.

use serde::Serialize;

/// The summary of one topic.
#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Report {
    /// `None` if the names of the directories do not tell.
    pub topic: Option<String>,
    /// In the order of the input.
    pub partitions: Vec<Partition>,
    /// Those that occur.
    pub codecs: Vec<Codec>,
    /// Of batches, records, keys and values, as far as there are any.
    pub sizes: Vec<Sizes>,
    /// The kinds of values that occur.
    pub values: Vec<ValueKind>,
    /// The records in committed transactions.
    pub committed_records: u64,
    /// The records in aborted transactions.
    pub aborted_records: u64,
    /// The records in open transactions.
    pub open_records: u64,
    /// The number of producer ids; `None` if there are too many to count.
    pub producer_count: Option<usize>,
    /// Those with the most records.
    pub producers: Vec<Producer>,
    /// The keys with the most records.
    pub frequent_keys: Vec<FrequentKey>,
    /// The keys of the largest records.
    pub largest_keys: Vec<LargeKey>,
}

/// The figures of one log.
#[derive(Default, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Partition {
    /// Its index.
    pub partition: Option<i32>,
    /// The lowest offset of a record or a marker.
    pub first_offset: Option<i64>,
    /// The highest one.
    pub last_offset: Option<i64>,
    /// The earliest time of a record.
    pub min_timestamp: Option<i64>,
    /// The latest one.
    pub max_timestamp: Option<i64>,
    /// The number of batches, with those of markers.
    pub batches: u64,
    /// Their size as they are stored.
    pub bytes: u64,
    /// The number of records, without markers.
    pub records: u64,
    /// The number of transactions without a marker.
    pub open_transaction_count: usize,
    /// The oldest of them.
    pub open_transactions: Vec<OpenTransaction>,
    /// What compaction would free.
    pub compaction: Compaction,
}

/// A transaction without a marker.
#[derive(Clone, Copy, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct OpenTransaction {
    /// Its producer.
    pub producer_id: i64,
    /// That producer's epoch.
    pub producer_epoch: i16,
    /// The offset of its first record.
    pub first_offset: i64,
    /// The time of that record.
    pub first_timestamp: i64,
    /// The number of its records.
    pub records: u64,
}

/// What a complete compaction would do to a log, after `delete.retention.ms` has passed.
#[derive(Default, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Compaction {
    /// Whether all keys were compared, and not a sample.
    pub is_exact: bool,
    /// The number of different keys, without those of aborted and open transactions.
    pub keys: u64,
    /// The records that are replaced, aborted, tombstones or without a key.
    pub freed_records: u64,
    /// How many of them have no key.
    pub records_without_key: u64,
    /// Their share of the stored bytes, if all records compress equally well.
    pub freed_bytes: u64,
}

/// The batches of one codec, without markers.
#[derive(Default, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Codec {
    /// Its name.
    pub codec: &'static str,
    /// Their number.
    pub batches: u64,
    /// Their size as they are stored.
    pub bytes: u64,
    /// Their size without compression.
    pub uncompressed_bytes: u64,
}

/// A distribution of sizes.
#[derive(Serialize)]
pub struct Sizes {
    /// `batch`, `record`, `key` or `value`.
    pub of: &'static str,
    /// The smallest.
    pub min: u64,
    /// The mean, rounded down.
    pub mean: u64,
    /// The median, within 1%.
    pub median: u64,
    /// The 99th percentile, within 1%.
    pub p99: u64,
    /// The largest.
    pub max: u64,
}

/// The records whose values look alike.
#[derive(Default, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct ValueKind {
    /// Such as `JSON` or `binary`.
    pub kind: &'static str,
    /// Their number.
    pub records: u64,
    /// The lowest partition that has one.
    pub first_partition: Option<i32>,
    /// The offset of the first one there.
    pub first_offset: i64,
}

/// What one producer has written.
#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Producer {
    /// Its id; -1 stands for all that are not idempotent.
    pub producer_id: i64,
    /// It has at least this many records.
    pub records: u64,
    /// It has up to this many more.
    pub uncounted_records_max: u64,
    /// The stored size of the counted batches.
    pub batch_bytes: u64,
}

/// A key with many records.
#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
pub struct FrequentKey {
    /// The key as text.
    pub key: String,
    /// Its size.
    pub key_size: usize,
    /// It has at least this many records.
    pub records: u64,
    /// It has up to this many more.
    pub uncounted_records_max: u64,
    /// The size of the counted records.
    pub bytes: u64,
}

/// A key with a large record.
#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
pub struct LargeKey {
    /// The key as text.
    pub key: String,
    /// Its size.
    pub key_size: usize,
    /// The size of its largest record.
    pub record_bytes: u64,
}

impl Partition {
    pub(super) fn merge(&mut self, other: &Self) {
        if let Some((first, last)) = other.first_offset.zip(other.last_offset) {
            self.extend_offsets(first, last);
        }
        if let Some((min, max)) = other.min_timestamp.zip(other.max_timestamp) {
            self.extend_times(min, max);
        }
        self.batches += other.batches;
        self.bytes += other.bytes;
        self.records += other.records;
    }

    pub(super) fn extend_offsets(&mut self, first: i64, last: i64) {
        self.first_offset = Some(self.first_offset.map_or(first, |it| it.min(first)));
        self.last_offset = self.last_offset.max(Some(last));
    }

    pub(super) fn extend_times(&mut self, min: i64, max: i64) {
        self.min_timestamp = Some(self.min_timestamp.map_or(min, |it| it.min(min)));
        self.max_timestamp = self.max_timestamp.max(Some(max));
    }
}

impl Codec {
    pub(super) fn merge(&mut self, other: &Self) {
        self.batches += other.batches;
        self.bytes += other.bytes;
        self.uncompressed_bytes += other.uncompressed_bytes;
    }
}

impl ValueKind {
    pub(super) fn merge(&mut self, other: &Self) {
        let first = |it: &Self| (it.records == 0, it.first_partition, it.first_offset);
        if first(other) < first(self) {
            (self.first_partition, self.first_offset) = (other.first_partition, other.first_offset);
        }
        self.records += other.records;
    }
}
