//! Counts what the logs of a topic contain, in bounded memory.
//!
//! Each thread has its own `Counts`, which are merged at the end of a log, so no figure depends on the order of
//! the records. `compaction` estimates what a cleaner would keep, and `report` has the result.

mod compaction;
pub mod report;

use std::collections::BTreeMap;

use formats::decoder::RecordPart;
use hdrhistogram::Histogram;
use protocol::batch::{Compression, RecordHeaders, RecordView};
use protocol::ids::{Offset, TimestampMs};

use crate::filter::record_bytes;
use crate::key_ranking::{Key, KeyRanking};
use crate::{Content, Field, FieldDecoder, Format, FoundBatch, Log, Outcome};
use compaction::LatestRecords;
use report::{Codec, OpenTransaction, Partition, Report, ValueKind};

/// The length of the lists of keys and producers.
const LISTED_MAX: usize = 10;
/// The open transactions that are listed for a partition, the oldest first.
const OPEN_LISTED_MAX: usize = 100;
/// By [`Look`].
const VALUE_KINDS: [&str; 7] = [
    "JSON",
    "invalid JSON",
    "text",
    "schema id",
    "binary",
    "null",
    "Kafka",
];

/// The figures of the logs that were added.
#[derive(Default)]
pub struct Summary {
    partitions: Vec<Partition>,
    totals: Totals,
}

/// The figures of a part of one log.
#[derive(Default)]
pub(crate) struct Counts {
    partition: Partition,
    /// Of the records' keys, values and headers.
    record_bytes: u64,
    /// By producer.
    open: BTreeMap<i64, OpenTransaction>,
    latest: LatestRecords,
    totals: Totals,
}

/// The figures that are reported for all partitions together.
#[derive(Default)]
struct Totals {
    /// By the codec's id.
    codecs: [Codec; Compression::ALL.len()],
    /// Of batches, records, keys and values.
    sizes: [Sizes; 4],
    /// By [`Look`].
    value_kinds: [ValueKind; VALUE_KINDS.len()],
    /// The records by [`Outcome`].
    outcomes: [u64; 4],
    /// Its keys are the ids, in big-endian order.
    producers: KeyRanking,
    keys: KeyRanking,
}

/// What a value looks like.
enum Look {
    Json,
    InvalidJson,
    Text,
    SchemaId,
    Binary,
    Null,
    Kafka,
}

/// Percentiles are within 1%, and the other figures are exact.
struct Sizes {
    histogram: Histogram<u64>,
    min: u64,
    max: u64,
    sum: u64,
}

impl Summary {
    pub(crate) fn add(&mut self, log: &Log<'_>, counts: Counts) {
        let mut partition = counts.partition;
        partition.partition = log.name.as_ref().map(|it| it.partition.0);
        partition.open_transaction_count = counts.open.len();
        partition.open_transactions = counts.open.into_values().collect();
        partition
            .open_transactions
            .sort_by_key(|it| it.first_offset);
        partition.open_transactions.truncate(OPEN_LISTED_MAX);
        partition.compaction = counts.latest.estimate(&partition, counts.record_bytes);
        self.partitions.push(partition);
        self.totals.merge(counts.totals);
    }

    /// `decoder` shows the keys.
    pub fn report(self, topic: Option<&str>, decoder: &FieldDecoder<'_>) -> Report {
        let totals = self.totals;
        let codecs = totals.codecs.into_iter().zip(Compression::ALL);
        let codecs = codecs.map(|(it, codec)| Codec {
            codec: codec.name(),
            ..it
        });
        let kinds = totals.value_kinds.into_iter().zip(VALUE_KINDS);
        let kinds = kinds.map(|(it, kind)| ValueKind { kind, ..it });
        let sizes = totals.sizes.iter().zip(["batch", "record", "key", "value"]);
        let producers = totals.producers.most_frequent(LISTED_MAX).into_iter();
        let producers = producers.map(|it| report::Producer {
            producer_id: i64::from_be_bytes(*it.key.prefix.first_chunk().expect("an id")),
            records: it.records,
            uncounted_records_max: it.uncounted_max,
            batch_bytes: it.bytes,
        });
        let frequent = totals.keys.most_frequent(LISTED_MAX).into_iter();
        let frequent = frequent.map(|it| report::FrequentKey {
            key: shown(&it.key, decoder),
            key_size: it.key.len,
            records: it.records,
            uncounted_records_max: it.uncounted_max,
            bytes: it.bytes,
        });
        let largest = totals.keys.largest(LISTED_MAX).iter();
        let largest = largest.map(|it| report::LargeKey {
            key: shown(&it.key, decoder),
            key_size: it.key.len,
            record_bytes: it.record_bytes,
        });
        Report {
            topic: topic.map(str::to_owned),
            partitions: self.partitions,
            codecs: codecs.filter(|it| it.batches > 0).collect(),
            sizes: sizes.filter_map(|(it, of)| it.report(of)).collect(),
            values: kinds.filter(|it| it.records > 0).collect(),
            committed_records: totals.outcomes[Outcome::Committed as usize],
            aborted_records: totals.outcomes[Outcome::Aborted as usize],
            open_records: totals.outcomes[Outcome::Open as usize],
            producer_count: totals.producers.different_keys(),
            producers: producers.collect(),
            frequent_keys: frequent.collect(),
            largest_keys: largest.collect(),
        }
    }
}

impl Counts {
    #[inline]
    pub fn add_record(
        &mut self,
        batch: &FoundBatch<'_>,
        record: &RecordView<'_>,
        decoder: &FieldDecoder<'_>,
    ) {
        let (offset, time) = (record.offset.0, record.timestamp.0);
        self.partition.extend_offsets(offset, offset);
        // A control record has no outcome.
        let Some(outcome) = batch.outcome else { return };
        if time >= 0 {
            self.partition.extend_times(time, time);
        }
        let (bytes, totals) = (record_bytes(record), &mut self.totals);
        self.partition.records += 1;
        self.record_bytes += bytes;
        totals.outcomes[outcome as usize] += 1;
        let [_, records, keys, values] = &mut totals.sizes;
        records.add(bytes);
        if let Some(key) = record.key {
            keys.add(key.len() as u64);
            totals.keys.add(key, bytes);
        }
        if let Some(value) = record.value {
            values.add(value.len() as u64);
        }
        totals.value_kinds[look_of_value(record, decoder) as usize].merge(&ValueKind {
            kind: "",
            records: 1,
            first_partition: batch.name.map(|it| it.partition.0),
            first_offset: offset,
        });
        self.latest.add(record, bytes, outcome);
        if outcome == Outcome::Open {
            self.add_open(OpenTransaction {
                producer_id: batch.header.producer_id.0,
                producer_epoch: batch.header.producer_epoch.0,
                first_offset: offset,
                first_timestamp: time,
                records: 1,
            });
        }
    }

    /// `records` of its records have matched.
    pub fn add_batch(&mut self, batch: &FoundBatch<'_>, records: u64, uncompressed_bytes: u64) {
        let bytes = batch.bytes.len() as u64;
        self.partition.batches += 1;
        self.partition.bytes += bytes;
        if batch.header.attributes.is_control() {
            return;
        }
        self.totals.sizes[0].add(bytes);
        self.totals.codecs[batch.compression() as usize].merge(&Codec {
            codec: "",
            batches: 1,
            bytes,
            uncompressed_bytes,
        });
        let producer = batch.header.producer_id.0.to_be_bytes();
        self.totals.producers.count(&producer, records, bytes);
    }

    pub fn merged(mut self, other: Self) -> Self {
        self.partition.merge(&other.partition);
        self.record_bytes += other.record_bytes;
        other.open.into_values().for_each(|it| self.add_open(it));
        self.latest.merge(other.latest);
        self.totals.merge(other.totals);
        self
    }

    fn add_open(&mut self, part: OpenTransaction) {
        let known = self.open.entry(part.producer_id);
        let known = known.or_insert(OpenTransaction { records: 0, ..part });
        let records = known.records + part.records;
        if part.first_offset < known.first_offset {
            *known = part;
        }
        known.records = records;
    }
}

impl Totals {
    fn merge(&mut self, other: Self) {
        for (ours, theirs) in self.codecs.iter_mut().zip(&other.codecs) {
            ours.merge(theirs);
        }
        for (ours, theirs) in self.sizes.iter_mut().zip(&other.sizes) {
            ours.merge(theirs);
        }
        for (ours, theirs) in self.value_kinds.iter_mut().zip(&other.value_kinds) {
            ours.merge(theirs);
        }
        for (ours, theirs) in self.outcomes.iter_mut().zip(other.outcomes) {
            *ours += theirs;
        }
        self.producers.merge(other.producers);
        self.keys.merge(other.keys);
    }
}

impl Default for Sizes {
    fn default() -> Self {
        Self {
            histogram: Histogram::new(2).expect("two digits are supported"),
            min: u64::MAX,
            max: 0,
            sum: 0,
        }
    }
}

impl Sizes {
    #[inline]
    fn add(&mut self, bytes: u64) {
        self.histogram.record(bytes).expect("the histogram grows");
        (self.min, self.max) = (self.min.min(bytes), self.max.max(bytes));
        self.sum += bytes;
    }

    fn merge(&mut self, other: &Self) {
        self.histogram
            .add(&other.histogram)
            .expect("the histogram grows");
        (self.min, self.max) = (self.min.min(other.min), self.max.max(other.max));
        self.sum += other.sum;
    }

    fn report(&self, of: &'static str) -> Option<report::Sizes> {
        let at = |quantile| self.histogram.value_at_quantile(quantile).min(self.max);
        Some(report::Sizes {
            of,
            mean: self.sum.checked_div(self.histogram.len())?,
            min: self.min,
            median: at(0.5),
            p99: at(0.99),
            max: self.max,
        })
    }
}

/// No schema is loaded for it.
fn look_of_value(record: &RecordView<'_>, decoder: &FieldDecoder<'_>) -> Look {
    let field = match record.value {
        None => return Look::Null,
        Some(_) if decoder.is_internal() => return Look::Kafka,
        Some(_) if decoder.schema_id(RecordPart::Value, record).is_some() => return Look::SchemaId,
        Some(value) => Field::plain(value, Format::Auto),
    };
    match (field.content, field.error) {
        (Content::Json(_), _) => Look::Json,
        (Content::Text(_), Some(_)) => Look::InvalidJson,
        (Content::Text(_), None) => Look::Text,
        (Content::Bytes(_), _) => Look::Binary,
    }
}

/// The key as a search takes it, or its start and three dots.
pub fn shown(key: &Key, decoder: &FieldDecoder<'_>) -> String {
    if key.prefix.len() < key.len {
        // The limit may have cut a character.
        let text = key.prefix.utf8_chunks().next().map_or("", |it| it.valid());
        let is_text = text.len() + 4 > key.prefix.len();
        let start = if is_text {
            text.as_bytes()
        } else {
            &key.prefix
        };
        return format!("{}...", Field::plain(start, Format::Auto));
    }
    let record = RecordView {
        offset: Offset::ZERO,
        timestamp: TimestampMs::NONE,
        key: Some(&key.prefix),
        value: None,
        headers: RecordHeaders::default(),
    };
    let field = decoder.field(RecordPart::Key, &record);
    field.expect("it has a key").to_string()
}
