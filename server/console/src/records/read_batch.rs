//! Decompresses a fetched batch, and passes on its records.
//!
//! Invariant: in the whole node, only one batch at a time takes more than [`SMALL_BATCH_BYTES_MAX`].

use std::sync::Mutex;

use protocol::batch::{BatchError, RecordHeaders};
use protocol::legacy_record_set::{self, LegacyRecordError};
use protocol::log_entry::BatchOrLegacyMessage;

use super::shown_record::WebConsoleFetchedRecord;

/// The records of a batch after decompression.
const BATCH_BYTES_MAX: usize = 32 << 20;
const SMALL_BATCH_BYTES_MAX: usize = 2 << 20;

static LARGE_BATCH_TURN: Mutex<()> = Mutex::new(());

/// Why a batch cannot be read to its end.
struct WebConsoleBatchReadError {
    /// No record has been passed on then.
    is_too_large: bool,
    text: String,
}

/// Returns the size of what was decompressed, and why the batch cannot be read to its end.
pub fn read_batch(
    entry: &BatchOrLegacyMessage<'_>,
    each: &mut dyn FnMut(WebConsoleFetchedRecord<'_>),
) -> (usize, Option<String>) {
    let (bytes, error) = match read_within(entry, Vec::new(), SMALL_BATCH_BYTES_MAX, each) {
        (_, Some(error)) if error.is_too_large => {
            let _turn = LARGE_BATCH_TURN.lock().expect("lock poisoned");
            // glibc maps a block of this size by itself, so only the pages in use are resident, and only until
            // it is freed. A buffer that grew in steps would stay in the heap of each thread.
            let scratch = Vec::with_capacity(BATCH_BYTES_MAX);
            read_within(entry, scratch, BATCH_BYTES_MAX, each)
        }
        read => read,
    };
    (bytes, error.map(|error| error.text))
}

fn read_within(
    entry: &BatchOrLegacyMessage<'_>,
    mut scratch: Vec<u8>,
    bytes_max: usize,
    each: &mut dyn FnMut(WebConsoleFetchedRecord<'_>),
) -> (usize, Option<WebConsoleBatchReadError>) {
    match entry {
        BatchOrLegacyMessage::Batch(batch) => {
            let records = batch.validate_relaxed();
            let records = records.and_then(|()| batch.records_in(&mut scratch, bytes_max));
            let read = records.and_then(|mut records| {
                records.try_for_each(|record| {
                    record.map(|record| {
                        each(WebConsoleFetchedRecord {
                            offset: record.offset.0,
                            timestamp: record.timestamp.0,
                            key: record.key,
                            value: record.value,
                            headers: record.headers,
                        });
                    })
                })
            });
            let error = read.err().map(|error| WebConsoleBatchReadError {
                is_too_large: matches!(error, BatchError::TooLarge { .. }),
                text: error.to_string(),
            });
            (scratch.len(), error)
        }
        BatchOrLegacyMessage::Message(_) => {
            let mut bytes = 0;
            let read = legacy_record_set::read(entry.bytes(), bytes_max, &mut |record| {
                bytes += record.key.map_or(0, <[u8]>::len) + record.value.map_or(0, <[u8]>::len);
                each(WebConsoleFetchedRecord {
                    offset: record.offset.0,
                    timestamp: record.timestamp.map_or(-1, |time| time.0),
                    key: record.key,
                    value: record.value,
                    headers: RecordHeaders::default(),
                });
            });
            let error = read.err().map(|error| WebConsoleBatchReadError {
                is_too_large: matches!(error, LegacyRecordError::TooLarge { .. }),
                text: error.to_string(),
            });
            (bytes, error)
        }
    }
}
