//! Encodes a coordinator's records as a batch for its internal topic.

use bytes::Bytes;
use coordinator::state_machine::{CoordinatorAppend, CoordinatorRecord};
use protocol::batch::{BatchBuilder, BatchOptions, Compression, NewRecord};
use protocol::ids::TimestampMs;

/// Returns the batch. In a producer's transaction its sequence number is 0, as in Kafka, which does
/// not check the sequence numbers of coordinators.
pub fn batch_of(append: &CoordinatorAppend, now: TimestampMs, compression: Compression) -> Bytes {
    let mut options = BatchOptions {
        compression,
        ..Default::default()
    };
    if let Some(producer) = append.producer {
        options.producer_id = producer.id;
        options.producer_epoch = producer.epoch;
        options.base_sequence = 0;
        options.transactional = true;
    }
    Bytes::from(builder_of(&append.records, now, options).finish())
}

/// Returns a batch with the records, before its compression.
pub fn builder_of<'a>(
    records: impl IntoIterator<Item = &'a CoordinatorRecord>,
    now: TimestampMs,
    options: BatchOptions,
) -> BatchBuilder {
    let mut batch = BatchBuilder::new(options);
    for record in records {
        batch.append(&NewRecord {
            timestamp: now,
            key: Some(&record.key),
            value: record.value.as_deref(),
            ..Default::default()
        });
    }
    batch
}
