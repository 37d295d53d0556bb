//! Knows how many records fit into a batch, and gives a batch its bytes when it is sent.
//!
//! Values of one size come from a template, without a copy unless the records have keys. Batches of different
//! values, and compressed ones with keys, are built one by one as a client builds them.

use std::sync::Arc;

use protocol::batch::{BATCH_OVERHEAD, BatchBuilder, BatchOptions, Compression, NewRecord};
use protocol::ids::{ProducerEpoch, ProducerId};

use super::plan::{BenchRecordKeys, BenchRecordValues, BenchRunPlan};
use crate::batch_template::{
    BenchBatchProducerFields, BenchBatchTemplateOptions, BenchOutgoingRecordBatch,
    BenchRecordBatchTemplate,
};

const KEY_BYTES: u64 = 8;
/// Attributes, the timestamp delta, the key's length and the number of headers take a byte each. The offset delta and
/// the lengths of the record and the value take up to four.
const RECORD_OVERHEAD_BYTES_MAX: u64 = 16;
/// A template keeps each size of a compressed batch that was used. This bounds their sum.
const COMPRESSED_SIZES_BYTES_MAX: u64 = 64 << 20;

/// The source of all batches of a run.
pub struct BenchBatchFactory {
    values: BenchBatchValues,
    key_bytes: u64,
    batch_bytes_max: u64,
    compression: Compression,
    kept_bytes_max: u64,
}

enum BenchBatchValues {
    SameSize {
        template: BenchRecordBatchTemplate,
        value_bytes: u64,
        record_bytes: u64,
    },
    /// A batch has consecutive values, with the first one after the last.
    Listed {
        values: Arc<[Vec<u8>]>,
        /// The sum of the sizes before each value, and of all.
        starts: Vec<u64>,
    },
}

/// The records of a batch.
#[derive(Clone, Debug, Default)]
pub struct BenchBatchContent {
    /// The position of the first value in the endless sequence of values.
    pub first_value: u64,
    pub records: u32,
    /// Empty if records have no keys.
    pub keys: Vec<u64>,
}

impl BenchBatchFactory {
    pub fn new(plan: &BenchRunPlan) -> Self {
        let has_keys =
            plan.keys != BenchRecordKeys::None || plan.strict.is_some_and(|it| it.keys > 0);
        let shape = |record_bytes, random_ratio| BenchBatchTemplateOptions {
            record_bytes,
            random_ratio,
            seed: plan.strict.map_or(1, |it| it.seed),
            batch_bytes_max: plan.producers.batch_bytes,
            batch_records_max: usize::MAX,
            compression: plan.producers.compression,
            keys: u64::from(has_keys),
        };
        let same_size = |template: BenchRecordBatchTemplate| {
            // The most frequent batch is built before the run.
            template.payload_crc(template.records_max());
            BenchBatchValues::SameSize {
                value_bytes: template.values()[0].len() as u64,
                record_bytes: template.record_bytes_max() as u64,
                template,
            }
        };
        let values = match &plan.values {
            BenchRecordValues::Random {
                bytes,
                random_ratio,
            } => same_size(BenchRecordBatchTemplate::new(shape(*bytes, *random_ratio))),
            BenchRecordValues::Listed(values) if values.len() == 1 => {
                let (shape, value) = (shape(values[0].len(), 0.0), || values[0].clone());
                same_size(BenchRecordBatchTemplate::with_values(shape, value))
            }
            BenchRecordValues::Listed(values) => {
                let mut starts = vec![0];
                for (at, value) in values.iter().enumerate() {
                    starts.push(starts[at] + value.len() as u64);
                }
                let values = Arc::clone(values);
                BenchBatchValues::Listed { values, starts }
            }
        };
        Self {
            values,
            // Checksums need every size anyway.
            kept_bytes_max: plan.strict.map_or(COMPRESSED_SIZES_BYTES_MAX, |_| u64::MAX),
            key_bytes: if has_keys { KEY_BYTES } else { 0 },
            batch_bytes_max: plan.producers.batch_bytes as u64,
            compression: plan.producers.compression,
        }
    }

    /// The value with which a partition begins, so that partitions have different parts of a list.
    pub fn first_value_of(&self, partition: usize, partitions: usize) -> u64 {
        self.cycle() * partition as u64 / partitions as u64
    }

    /// The number of records in a full batch that begins with this value; at least 1.
    pub fn records_max(&self, first_value: u64) -> u32 {
        if let BenchBatchValues::SameSize { template, .. } = &self.values {
            return template.records_max();
        }
        let (mut fitting, mut too_many) = (1, self.batch_bytes_max as u32 + 2);
        while too_many - fitting > 1 {
            let middle = fitting.midpoint(too_many);
            match self.batch_bytes(first_value, middle) <= self.batch_bytes_max {
                true => fitting = middle,
                false => too_many = middle,
            }
        }
        fitting
    }

    /// The size of the keys and values of a batch.
    pub fn payload_bytes(&self, first_value: u64, records: u32) -> u64 {
        let records = u64::from(records);
        let values = self.bytes_before(first_value + records) - self.bytes_before(first_value);
        values + records * self.key_bytes
    }

    /// The maximum size of a batch before compression.
    pub fn batch_bytes(&self, first_value: u64, records: u32) -> u64 {
        let overhead = BATCH_OVERHEAD as u64 + u64::from(records) * self.record_overhead_bytes();
        overhead + self.payload_bytes(first_value, records)
    }

    /// The average size of a record's key and value.
    pub fn mean_payload_bytes(&self) -> f64 {
        self.bytes_before(self.cycle()) as f64 / self.cycle() as f64 + self.key_bytes as f64
    }

    /// The number of records that take this space in batches; at least 1.
    pub fn records_in(&self, bytes: u64) -> u64 {
        let record_bytes = self.mean_payload_bytes() + self.record_overhead_bytes() as f64;
        ((bytes as f64 / record_bytes) as u64).max(1)
    }

    /// `None` if values have different sizes.
    pub fn template(&self) -> Option<&BenchRecordBatchTemplate> {
        match &self.values {
            BenchBatchValues::SameSize { template, .. } => Some(template),
            BenchBatchValues::Listed { .. } => None,
        }
    }

    pub fn build(
        &self,
        content: &BenchBatchContent,
        producer: BenchBatchProducerFields,
    ) -> BenchOutgoingRecordBatch {
        let records = content.records;
        let (template, record_bytes) = match &self.values {
            BenchBatchValues::Listed { values, .. } => {
                return self.build_from(values, content, producer);
            }
            BenchBatchValues::SameSize {
                template,
                record_bytes,
                ..
            } => (template, *record_bytes),
        };
        let is_plain = self.compression == Compression::None;
        let smaller_sizes_bytes = u64::from(records).pow(2) * record_bytes / 2;
        let may_be_kept =
            records == template.records_max() || smaller_sizes_bytes <= self.kept_bytes_max;
        match content.keys.is_empty() {
            true if is_plain || may_be_kept => template.batch_of(records, producer),
            false if is_plain => {
                template.keyed_batch(records, producer, |record| content.keys[record as usize])
            }
            _ => self.build_from(template.values(), content, producer),
        }
    }

    fn build_from(
        &self,
        values: &[Vec<u8>],
        content: &BenchBatchContent,
        producer: BenchBatchProducerFields,
    ) -> BenchOutgoingRecordBatch {
        let mut builder = BatchBuilder::new(BatchOptions {
            compression: self.compression,
            producer_id: ProducerId(producer.id),
            producer_epoch: ProducerEpoch(producer.epoch),
            base_sequence: producer.base_sequence,
            transactional: producer.is_transactional,
            ..BatchOptions::default()
        });
        for record in 0..content.records as usize {
            let key = content.keys.get(record).map(|key| key.to_be_bytes());
            let value = (content.first_value + record as u64) % values.len() as u64;
            builder.append(&NewRecord {
                timestamp: producer.timestamp,
                key: key.as_ref().map(|key| key.as_slice()),
                value: Some(&values[value as usize]),
                headers: &[],
            });
        }
        let bytes = builder.finish();
        let (header, records) = bytes.split_at(BATCH_OVERHEAD);
        BenchOutgoingRecordBatch {
            header: header.try_into().expect("a header has a fixed size"),
            records: records.into(),
            records_bytes: records.len(),
        }
    }

    /// The number of values after which their sizes repeat.
    fn cycle(&self) -> u64 {
        match &self.values {
            BenchBatchValues::SameSize { .. } => 1,
            BenchBatchValues::Listed { values, .. } => values.len() as u64,
        }
    }

    fn bytes_before(&self, value: u64) -> u64 {
        match &self.values {
            BenchBatchValues::SameSize { value_bytes, .. } => value * value_bytes,
            BenchBatchValues::Listed { values, starts } => {
                let (cycles, rest) = (value / self.cycle(), value % self.cycle());
                cycles * starts[values.len()] + starts[rest as usize]
            }
        }
    }

    fn record_overhead_bytes(&self) -> u64 {
        match &self.values {
            BenchBatchValues::SameSize {
                value_bytes,
                record_bytes,
                ..
            } => record_bytes - value_bytes - self.key_bytes,
            BenchBatchValues::Listed { .. } => RECORD_OVERHEAD_BYTES_MAX,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use protocol::batch::BatchView;
    use protocol::ids::TimestampMs;

    const PRODUCER: BenchBatchProducerFields = BenchBatchProducerFields {
        id: 7,
        epoch: 2,
        base_sequence: 40,
        is_transactional: true,
        timestamp: TimestampMs(1_700_000_000_000),
    };

    fn check_full_batch(plan: &BenchRunPlan) {
        let factory = BenchBatchFactory::new(plan);
        let records = factory.records_max(5);
        let keys = (0..u64::from(records)).filter(|_| plan.keys != BenchRecordKeys::None);
        let content = BenchBatchContent {
            first_value: 5,
            records,
            keys: keys.collect(),
        };
        let batch = factory.build(&content, PRODUCER);
        let bytes = [&batch.header[..], &batch.records[..batch.records_bytes]].concat();
        let view = BatchView::first_of(&bytes).expect("a batch");
        view.validate_from_client().expect("valid");
        assert_eq!(view.compression(), Ok(plan.producers.compression));
        assert!(view.header.attributes.is_transactional() && view.header.base_sequence == 40);
        assert_eq!(view.header.max_timestamp, PRODUCER.timestamp);
        if plan.producers.compression == Compression::None {
            assert!((12_000..=16_384).contains(&bytes.len()), "{}", bytes.len());
        }
        let (mut scratch, mut payload_bytes) = (Vec::new(), 0);
        let all = view.records_in(&mut scratch, 1 << 20).expect("records");
        for (at, record) in all.map(Result::unwrap).enumerate() {
            let (key, value) = (record.key.unwrap_or_default(), record.value.unwrap());
            let expected = content.keys.get(at).map(|key| key.to_be_bytes().to_vec());
            assert_eq!(key, expected.unwrap_or_default());
            if let BenchRecordValues::Listed(values) = &plan.values {
                assert_eq!(value, values[(5 + at) % values.len()]);
            }
            payload_bytes += (key.len() + value.len()) as u64;
        }
        assert_eq!(payload_bytes, factory.payload_bytes(5, records));
    }

    #[test]
    fn all_kinds_of_batches_are_valid_and_have_the_counted_size() {
        let listed = |sizes: &[usize]| {
            BenchRecordValues::Listed(sizes.iter().map(|it| vec![*it as u8; *it]).collect())
        };
        let mut plan = BenchRunPlan::default();
        for values in [plan.values.clone(), listed(&[70]), listed(&[0, 300, 21])] {
            for keys in [BenchRecordKeys::None, BenchRecordKeys::Random(9)] {
                for compression in Compression::ALL {
                    (plan.values, plan.keys) = (values.clone(), keys);
                    plan.producers.compression = compression;
                    check_full_batch(&plan);
                }
            }
        }
    }
}
