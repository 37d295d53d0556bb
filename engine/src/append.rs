//! Appending batches to a log. This file has the types: what an append consists of, what it returns,
//! and every reason why it may be rejected. [`AppendError::code`] is the only place that maps an error
//! to a Kafka error code.
//!
//! Step by step: `check_batches_and_enqueue` checks the batches and queues them; `validate_and_convert` checks or converts
//! their records first, if that is necessary, with `record_rules` and `up_conversion`; `assign_offsets_and_plan_write`
//! sets offsets, leader epochs and times for all that is queued, and plans one write, with
//! `write_buffers`, `copies` and `roll`; `route` chooses between a journal and the segment; `write`, its rarer `steps` and
//! `index_writes` write to the files; `finish` updates the log from what is `in_flight`, and returns the
//! results. `flush` makes the result durable.
//!
//! Work that needs the device is kept apart from the appends: ahead of them `zeroes`, and `reserve_blocks` for the
//! `next_segment`, in proportion to the `write_rate`; behind them `write_back` and `flush`.

pub(crate) mod assign_offsets_and_plan_write;
pub(crate) mod check_batches_and_enqueue;
pub(crate) mod copies;
pub(crate) mod finish;
pub(crate) mod flush;
pub(crate) mod in_flight;
pub(crate) mod index_writes;
pub(crate) mod next_segment;
pub(crate) mod record_rules;
pub(crate) mod reservation;
pub(crate) mod reserve_blocks;
pub(crate) mod roll;
pub(crate) mod route;
pub(crate) mod steps;
pub(crate) mod up_conversion;
pub(crate) mod validate_and_convert;
pub(crate) mod write;
pub(crate) mod write_back;
pub(crate) mod write_buffers;
pub(crate) mod write_rate;
pub(crate) mod zeroes;

use crate::producers::verification::VerificationGuard;
use bytes::Bytes;
use protocol::error::ErrorCode;
use protocol::ids::{LeaderEpoch, Offset, ProducerEpoch, ProducerId, TimestampMs};

/// Who wrote the batches of an [`AppendRequest`], and so what they may contain.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AppendOrigin {
    /// A client's produce request: one batch, offsets from 0, no control records; a batch of a
    /// transaction only if that transaction has already written to this log.
    Client,
    /// As `Client`, but a batch may be the first of a transaction: verification is disabled by
    /// configuration.
    VerifiedClient,
    /// As `Client`, but a batch may be the first of a transaction: the transaction coordinator
    /// confirmed that the partition is part of it, after [`crate::log::Log::begin_verification`]
    /// returned the guard. Rejected if the guard is void by now.
    Guarded(VerificationGuard),
    /// A group or transaction coordinator on this broker: control records are allowed, sequence
    /// numbers are not checked.
    Coordinator,
    /// As `Coordinator`, for the marker of a transaction of version 2, which has the next epoch. With the epoch of an
    /// open transaction it is a late copy from the previous one (KIP-890).
    NextEpochMarker,
    /// As `Coordinator`, for a record of the transaction log that ends no transaction. A full disk refuses it earlier, so
    /// that the open transactions have space to end.
    TransactionStart,
    /// As `Coordinator`, for records that belong to a producer's transaction: that transaction must
    /// be open here, or the guard valid.
    GuardedCoordinator(Option<VerificationGuard>),
    /// Fetched from the partition's leader: offsets, epochs and timestamps are kept.
    Leader,
    /// The metadata quorum's own records: any number of batches, control records allowed;
    /// offsets are assigned.
    Raft,
}

impl AppendOrigin {
    /// Whether a coordinator of this broker wrote them.
    pub(crate) fn is_coordinator(self) -> bool {
        matches!(
            self,
            Self::Coordinator
                | Self::NextEpochMarker
                | Self::TransactionStart
                | Self::GuardedCoordinator(_)
        )
    }

    /// Whether a client wrote them.
    pub(crate) fn is_client(self) -> bool {
        matches!(self, Self::Client | Self::VerifiedClient | Self::Guarded(_))
    }
}

/// Batches for the end of one log.
#[derive(Clone, Debug)]
pub struct AppendRequest {
    /// Returned with the result, so that the caller can match the two.
    pub token: u64,
    /// Whole batches of format 2, one after another, as they are to be stored; from a client also a
    /// record set of the older formats, and from the leader any mixture of formats. The buffer is
    /// held until the write has ended and never changed.
    pub batches: Bytes,
    /// The epoch of the leader that appends; stamped onto each batch unless the origin is
    /// [`AppendOrigin::Leader`].
    pub leader_epoch: LeaderEpoch,
    /// Who wrote them.
    pub origin: AppendOrigin,
}

/// Where the records of a completed append are.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LogAppendInfo {
    /// Offset of the first record.
    pub first_offset: Offset,
    /// Offset of the last record.
    pub last_offset: Offset,
    /// When the log's timestamps are the time of append, that time; [`TimestampMs::NONE`]
    /// otherwise. For a duplicate, the timestamp of the batch that was stored.
    pub log_append_time: TimestampMs,
    /// The log's first offset.
    pub log_start_offset: Offset,
    /// These records had been appended before; the offsets are the original ones.
    pub duplicate: bool,
}

/// A record that was rejected by a check of each record.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RecordError {
    /// Index of the record in the batch, from 0.
    pub batch_index: i32,
    /// The reason, as returned to the client.
    pub message: String,
}

/// Why an append was rejected or failed. Nothing of it is in the log.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum AppendError {
    /// The CRC of a batch does not match its bytes, or the bytes end too early.
    #[error("record batch is corrupt: {0}")]
    Corrupt(&'static str),
    /// An intact batch whose content is not allowed.
    #[error("{0}")]
    InvalidRecord(&'static str),
    /// Records whose content is not allowed.
    #[error("one or more records have been rejected: {}", errors.first().map_or("", |e| &e.message))]
    InvalidRecords {
        /// One entry for each rejected record.
        errors: Vec<RecordError>,
    },
    /// Records whose timestamps are too far from the broker's clock, and perhaps others.
    #[error("one or more records have been rejected for their timestamps: {}", errors.first().map_or("", |e| &e.message))]
    InvalidTimestamps {
        /// One entry for each rejected record.
        errors: Vec<RecordError>,
    },
    /// A timestamp that is too far from the broker's clock.
    #[error("timestamp {found} is not within [{earliest}, {latest}]")]
    InvalidTimestamp {
        /// The largest timestamp.
        found: TimestampMs,
        /// The earliest accepted timestamp.
        earliest: TimestampMs,
        /// The latest accepted timestamp.
        latest: TimestampMs,
    },
    /// A batch that is not of format 2.
    #[error("record batches of format {0} are not accepted")]
    UnsupportedFormat(i8),
    /// A batch over `max.message.bytes`.
    #[error("batch of {bytes} bytes exceeds the maximum of {bytes_max}")]
    BatchTooLarge {
        /// Size of the batch.
        bytes: u32,
        /// The limit, `max.message.bytes`.
        bytes_max: u32,
    },
    /// Records that take more memory, decompressed, than one append may use.
    #[error("the records take more than {bytes_max} bytes when decompressed")]
    RecordsTooLarge {
        /// The limit, in bytes.
        bytes_max: usize,
    },
    /// An append that does not fit into a segment.
    #[error("{bytes} bytes of batches exceed the segment size of {bytes_max}")]
    RecordSetTooLarge {
        /// Size of all its batches.
        bytes: u64,
        /// The limit, `segment.bytes`.
        bytes_max: u32,
    },
    /// A sequence number that does not follow this producer's last.
    #[error("sequence {found} of producer {producer} does not follow {last}")]
    OutOfOrderSequence {
        /// The producer's id.
        producer: ProducerId,
        /// The batch's first sequence.
        found: i32,
        /// The last sequence in the log, -1 if none.
        last: i32,
    },
    /// A producer whose epoch was replaced by a newer one, or a late marker with the epoch of the open transaction.
    #[error("epoch {found} of producer {producer} is {} {current}", if found < current { "older than" } else { "not newer than" })]
    InvalidProducerEpoch {
        /// The producer's id.
        producer: ProducerId,
        /// The epoch in the batch.
        found: ProducerEpoch,
        /// The latest epoch the log has seen.
        current: ProducerEpoch,
    },
    /// A transactional batch outside a transaction, or the other way round.
    #[error("{0}")]
    InvalidTransaction(&'static str),
    /// A marker of a transaction coordinator that has been replaced.
    #[error("coordinator epoch {found} is older than {current}")]
    CoordinatorFenced {
        /// The epoch in the marker.
        found: i32,
        /// The latest epoch the log has seen.
        current: i32,
    },
    /// Batches from the leader that do not continue this log.
    #[error("batch at offset {found} does not continue the log, which ends at {log_end}")]
    UnexpectedOffset {
        /// The first batch's offset.
        found: Offset,
        /// Where the log ends.
        log_end: Offset,
    },
    /// The write failed for lack of space or descriptors. The log is unchanged; the next append
    /// tries again.
    #[error("the log could not be written: {0}")]
    WriteFailed(String),
    /// A write failed and left the file in an unknown state; the log accepts no more appends.
    #[error("log is offline: {0}")]
    Offline(String),
    /// The queue is full (`queued_bytes_max`); the sender must wait.
    #[error("too many bytes wait to be appended")]
    QueueFull,
}

impl AppendError {
    /// The records that were rejected one by one, for clients that receive them (KIP-467).
    #[must_use]
    pub fn record_errors(&self) -> &[RecordError] {
        match self {
            Self::InvalidRecords { errors } | Self::InvalidTimestamps { errors } => errors,
            _ => &[],
        }
    }

    /// The Kafka error code returned to clients.
    #[must_use]
    pub fn code(&self) -> ErrorCode {
        match self {
            Self::Corrupt(_) => ErrorCode::CorruptMessage,
            Self::InvalidRecord(_) | Self::InvalidRecords { .. } => ErrorCode::InvalidRecord,
            Self::InvalidTimestamp { .. } | Self::InvalidTimestamps { .. } => {
                ErrorCode::InvalidTimestamp
            }
            Self::UnsupportedFormat(_) => ErrorCode::UnsupportedForMessageFormat,
            Self::BatchTooLarge { .. } | Self::RecordsTooLarge { .. } => ErrorCode::MessageTooLarge,
            Self::RecordSetTooLarge { .. } => ErrorCode::RecordListTooLarge,
            Self::OutOfOrderSequence { .. } => ErrorCode::OutOfOrderSequenceNumber,
            Self::InvalidProducerEpoch { .. } => ErrorCode::InvalidProducerEpoch,
            Self::InvalidTransaction(_) => ErrorCode::InvalidTxnState,
            Self::CoordinatorFenced { .. } => ErrorCode::TransactionCoordinatorFenced,
            Self::UnexpectedOffset { .. } => ErrorCode::OffsetOutOfRange,
            Self::WriteFailed(_) | Self::Offline(_) => ErrorCode::KafkaStorageError,
            Self::QueueFull => ErrorCode::RequestTimedOut,
        }
    }
}
