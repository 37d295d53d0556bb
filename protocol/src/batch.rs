//! Record batches of the current format (magic 2, since Kafka 0.11), which producers send, logs
//! store and consumers fetch.
//!
//! A batch is a header of 61 bytes followed by its records, which may be compressed together. Base
//! offset, length, leader epoch and magic precede the bytes that the CRC covers, so a broker
//! assigns offsets without changing the rest: see [`BatchView::patched_prefix`].
//!
//! Invariants: a [`BatchView`] contains exactly as many bytes as its header's length says, at least
//! a complete header; record data is checked before it is used.

mod builder;
pub mod control;
mod header;
mod record;
mod sequence;
mod view;

pub use builder::{BatchBuilder, BatchOptions, NewRecord, encode_batch};
pub use header::{
    ATTRIBUTES_AT, BASE_OFFSET_AT, BASE_SEQUENCE_AT, BASE_TIMESTAMP_AT, BATCH_OVERHEAD,
    BatchAttributes, BatchHeader, CRC_AT, CRC_COVERS_FROM, Compression, LAST_OFFSET_DELTA_AT,
    LEADER_EPOCH_AT, LENGTH_AT, LOG_OVERHEAD, MAGIC_AT, MAX_TIMESTAMP_AT, PATCHED_LEN,
    PRODUCER_EPOCH_AT, PRODUCER_ID_AT, RECORDS_AT, RECORDS_COUNT_AT, TimestampType,
};
pub use record::{RecordHeaders, RecordIter, RecordView};
pub use sequence::{last_sequence, sequence_after};
pub use view::{BatchIter, BatchView};

use crate::compression::DecompressError;

/// An error in a batch.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
pub enum BatchError {
    /// The bytes end before the batch does. This is a torn write at the end of a log, and normal at
    /// the end of a fetch response.
    #[error("the batch needs {needed} bytes but only {available} are available")]
    Truncated {
        /// The size of the batch; if its header is incomplete, the size of a header.
        needed: usize,
        /// The number of available bytes.
        available: usize,
    },
    /// The length field is negative or smaller than a header.
    #[error("a batch cannot have the length {0}")]
    InvalidLength(i32),
    /// The batch has another format: 0 or 1 from before Kafka 0.11, or it is damaged.
    #[error("the batch has magic {0}, not 2")]
    OtherMagic(i8),
    /// The CRC does not match the content.
    #[error("the CRC of the batch is {computed:#010x}, but its header says {stored:#010x}")]
    Crc {
        /// The CRC in the header.
        stored: u32,
        /// The CRC of the content.
        computed: u32,
    },
    /// The number of records, the last offset delta and the size contradict each other.
    #[error(
        "a batch of {payload_bytes} bytes cannot have {count} records up to offset delta {last_offset_delta}"
    )]
    InvalidCount {
        /// The number of records in the header.
        count: i32,
        /// The last offset delta in the header.
        last_offset_delta: i32,
        /// The number of bytes after the header.
        payload_bytes: usize,
    },
    /// The compression type is unknown.
    #[error("there is no compression type {0}")]
    UnknownCompression(u8),
    /// The records are compressed, and [`BatchView::records`] only reads uncompressed ones.
    #[error("the records are compressed")]
    Compressed,
    /// The compressed records are damaged.
    #[error("the compressed records cannot be decompressed")]
    Decompression,
    /// The decompressed records are larger than the caller's limit.
    #[error("the records take more than {limit} bytes when decompressed")]
    TooLarge {
        /// The caller's limit in bytes.
        limit: usize,
    },
    /// A record is damaged.
    #[error("record {index} of the batch is damaged: {what}")]
    InvalidRecord {
        /// The index of the record, from 0.
        index: i32,
        /// What is wrong with the record, as the error message states it.
        what: &'static str,
    },
    /// The batch is valid, but clients must not send it.
    #[error("a client may not send this batch: {0}")]
    NotFromClient(&'static str),
}

impl From<DecompressError> for BatchError {
    fn from(error: DecompressError) -> Self {
        match error {
            DecompressError::Damaged => BatchError::Decompression,
            DecompressError::TooLarge { limit } => BatchError::TooLarge { limit },
        }
    }
}

#[cfg(test)]
mod tests;
