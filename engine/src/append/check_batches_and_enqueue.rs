//! The first step of an append: checks whether the batches are intact and their content allowed for
//! this sender.
//!
//! Looks only at the append and the topic's configuration, and leaves single records to `validate_and_convert`. Checks that depend on the log's state
//! (offsets, sequence numbers, time) happen in `assign_offsets_and_plan_write`.

use crate::append::AppendError::{Corrupt, InvalidRecord};
use crate::append::record_rules::BatchTimestampRange;
use crate::append::up_conversion::LegacyRecordSet;
use crate::append::validate_and_convert::UnvalidatedAppend;
use crate::append::{AppendError, AppendOrigin, AppendRequest, record_rules};
use crate::config::{BatchValidationLevel, LogConfig};
use crate::disk::reserves::Priority;
use crate::index::entry::relative;
use bytes::Bytes;
use protocol::batch::control::EndTransactionMarker;
use protocol::batch::{BatchError, BatchHeader, BatchView};
use protocol::ids::{LeaderEpoch, TimestampMs};
use protocol::log_entry::{BatchOrLegacyMessage, LegacyMessageView};
use std::collections::VecDeque;
use std::sync::Arc;

/// How an append's timestamps are checked when the write is assembled.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum TimestampCheck {
    /// By the maximum timestamp in the header.
    Header,
    /// By the earliest and the latest timestamp of all records.
    Seen(BatchTimestampRange),
    /// Not at all: every record was checked already.
    Done,
}

/// The outcome of the first check.
#[derive(Debug)]
pub enum AppendCheckOutcome {
    /// The append can be queued.
    Ready(QueuedAppend),
    /// It takes long to check its records or to encode them again.
    Unprepared(Box<UnvalidatedAppend>),
}

/// A batch that passed the checks.
#[derive(Clone, Copy, Debug)]
pub(crate) struct QueuedLogAppendBatch {
    pub(crate) header: BatchHeader,
    /// Position of the batch in the append's bytes.
    pub(crate) start: u32,
    pub(crate) times: TimestampCheck,
    /// The end of a transaction, if the batch is a transaction marker.
    pub(crate) end: Option<EndTransactionMarker>,
    /// It is a leader's message of format 0 or 1. Its header has its last offset only.
    pub(crate) is_legacy: bool,
}

/// An append that passed the checks and waits for the next write.
#[derive(Clone, Debug)]
pub struct QueuedAppend {
    pub(crate) token: u64,
    pub(crate) bytes: Bytes,
    pub(crate) leader_epoch: LeaderEpoch,
    pub(crate) origin: AppendOrigin,
    pub(crate) first: QueuedLogAppendBatch,
    /// Further batches: clients send none.
    pub(crate) rest: Vec<QueuedLogAppendBatch>,
}

/// The queued appends in order of arrival, limited in bytes.
#[derive(Debug, Default)]
pub(crate) struct AppendQueue {
    appends: VecDeque<QueuedAppend>,
    bytes: usize,
}

impl QueuedAppend {
    pub(crate) fn check(
        append: AppendRequest,
        config: &Arc<LogConfig>,
        now: Option<TimestampMs>,
    ) -> Result<AppendCheckOutcome, AppendError> {
        if append.origin.is_client()
            && let Some(set) = LegacyRecordSet::check(&append, config)?
        {
            return UnvalidatedAppend::of_legacy(set, config, now);
        }
        let queued = Self::check_batches(append, config)?;
        UnvalidatedAppend::of_batch(queued, config, now)
    }

    /// What it gets of a full disk's reserve, in a log with this priority.
    pub(crate) fn priority(&self, of_log: Priority) -> Priority {
        if self.origin == AppendOrigin::TransactionStart {
            Priority::Coordinator
        } else if self.batches().all(|it| it.end.is_some()) {
            of_log.max(Priority::TransactionEnd)
        } else {
            of_log
        }
    }

    fn check_batches(append: AppendRequest, config: &LogConfig) -> Result<Self, AppendError> {
        let (bytes, origin) = (append.batches, append.origin);
        let mut batches = BatchOrLegacyMessage::all(&bytes);
        let mut start = 0;
        let mut next = || {
            let batch = batches.next()?;
            let checked = batch.map_err(to_append_error).and_then(|batch| {
                let queued = match batch {
                    BatchOrLegacyMessage::Batch(batch) => {
                        check_batch(&batch, start, origin, config)?
                    }
                    BatchOrLegacyMessage::Message(message) => {
                        check_message(&message, start, origin)?
                    }
                };
                start += batch.bytes().len() as u32;
                Ok(queued)
            });
            Some(checked)
        };
        let first = next().ok_or(InvalidRecord("the request has no record batch"))??;
        let mut rest = Vec::new();
        let mut last = first.header.last_offset();
        while let Some(batch) = next() {
            let batch = batch?;
            if !matches!(origin, AppendOrigin::Leader | AppendOrigin::Raft) {
                return Err(InvalidRecord("the request has more than one record batch"));
            }
            if origin == AppendOrigin::Leader && batch.header.base_offset <= last {
                return Err(InvalidRecord("the batches' offsets do not increase"));
            }
            last = batch.header.last_offset();
            rest.push(batch);
        }
        drop(batches);
        if origin == AppendOrigin::Leader && relative(last, first.header.base_offset).is_none() {
            return Err(InvalidRecord(
                "the offsets span more than a segment can hold",
            ));
        }
        Ok(Self {
            token: append.token,
            bytes,
            leader_epoch: append.leader_epoch,
            origin,
            first,
            rest,
        })
    }

    /// Rejects an append larger than a segment. Exception: a single batch from the leader, since
    /// the leader has stored it.
    pub(crate) fn require_segment(&self, config: &LogConfig) -> Result<(), AppendError> {
        let is_kept = self.origin == AppendOrigin::Leader && self.rest.is_empty();
        if is_kept || self.bytes.len() <= config.segment_bytes_max as usize {
            return Ok(());
        }
        Err(AppendError::RecordSetTooLarge {
            bytes: self.bytes.len() as u64,
            bytes_max: config.segment_bytes_max,
        })
    }

    pub(crate) fn batches(&self) -> impl Iterator<Item = &QueuedLogAppendBatch> {
        std::iter::once(&self.first).chain(&self.rest)
    }

    /// The bytes of one of the append's batches.
    pub(crate) fn view(&self, batch: &QueuedLogAppendBatch) -> BatchView<'_> {
        let start = batch.start as usize;
        BatchView {
            header: batch.header,
            bytes: &self.bytes[start..start + batch.header.size()],
        }
    }
}

impl AppendQueue {
    /// Queues an append, or rejects it if the queue is full. An empty queue accepts any size.
    pub(crate) fn push(
        &mut self,
        append: QueuedAppend,
        bytes_max: usize,
    ) -> Result<(), AppendError> {
        let bytes = self.bytes + append.bytes.len();
        if bytes > bytes_max && !self.appends.is_empty() {
            return Err(AppendError::QueueFull);
        }
        self.bytes = bytes;
        self.appends.push_back(append);
        Ok(())
    }

    pub(crate) fn front(&self) -> Option<&QueuedAppend> {
        self.appends.front()
    }

    pub(crate) fn pop(&mut self) -> Option<QueuedAppend> {
        let append = self.appends.pop_front()?;
        self.bytes -= append.bytes.len();
        if self.appends.is_empty() {
            self.appends.clear(); // The next one gets the first place, which is in the cache.
        }
        Some(append)
    }

    pub(crate) fn prefetch(&self) {
        ring::prefetch::value(self.appends.as_slices().0.as_ptr());
    }

    pub(crate) fn bytes(&self) -> usize {
        self.bytes
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.appends.is_empty()
    }
}

fn check_batch(
    batch: &BatchView<'_>,
    start: u32,
    origin: AppendOrigin,
    config: &LogConfig,
) -> Result<QueuedLogAppendBatch, AppendError> {
    let header = batch.header;
    let from_client = origin.is_client();
    if from_client && header.base_offset.0 != 0 {
        return Err(InvalidRecord(
            "a produced batch must have the base offset 0",
        ));
    }
    require_size(header.size(), origin, config)?;
    if config.validation == BatchValidationLevel::None && from_client {
        batch.compression().map_err(to_append_error)?;
    } else {
        validate(batch)?;
    }
    require_offsets_in_range(&header)?;
    if from_client {
        batch.validate_from_client().map_err(to_append_error)?;
    }
    let is_marker = header.attributes.is_control() && header.has_producer();
    let end = if is_marker {
        record_rules::transaction_end(batch)?
    } else {
        None
    };
    Ok(QueuedLogAppendBatch {
        header,
        start,
        times: TimestampCheck::Header,
        end,
        is_legacy: false,
    })
}

/// Only a leader's log has messages of formats 0 and 1. Those of clients are converted before.
fn check_message(
    message: &LegacyMessageView<'_>,
    start: u32,
    origin: AppendOrigin,
) -> Result<QueuedLogAppendBatch, AppendError> {
    if origin != AppendOrigin::Leader {
        return Err(AppendError::UnsupportedFormat(message.magic()));
    }
    message.check_crc().map_err(to_append_error)?;
    let header = message.header();
    require_offsets_in_range(&header)?;
    Ok(QueuedLogAppendBatch {
        header,
        start,
        times: TimestampCheck::Done,
        end: None,
        is_legacy: true,
    })
}

fn require_offsets_in_range(header: &BatchHeader) -> Result<(), AppendError> {
    match (0..=i64::MAX - i64::from(i32::MAX)).contains(&header.base_offset.0) {
        true => Ok(()),
        false => Err(InvalidRecord("the offsets are out of range")),
    }
}

/// Rejects a batch over `max.message.bytes`.
pub(crate) fn require_size(
    bytes: usize,
    origin: AppendOrigin,
    config: &LogConfig,
) -> Result<(), AppendError> {
    let bytes_max = config.batch_bytes_max;
    let is_limited = origin.is_client() || origin.is_coordinator();
    if is_limited && bytes > bytes_max as usize {
        return Err(AppendError::BatchTooLarge {
            bytes: bytes as u32,
            bytes_max,
        });
    }
    Ok(())
}

/// Like Kafka, reports a batch with a wrong CRC as corrupt, whatever else is wrong with it.
fn validate(batch: &BatchView<'_>) -> Result<(), AppendError> {
    batch.validate_relaxed().map_err(|error| match error {
        BatchError::Crc { .. } => to_append_error(error),
        _ if batch.computed_crc() != batch.header.crc => Corrupt("the CRC is wrong"),
        _ => to_append_error(error),
    })
}

/// Translates an error of the batch format.
pub(crate) fn to_append_error(error: BatchError) -> AppendError {
    match error {
        BatchError::Truncated { .. } => Corrupt("the batch is truncated"),
        BatchError::InvalidLength(_) => Corrupt("the length is invalid"),
        BatchError::OtherMagic(magic @ (0 | 1)) => AppendError::UnsupportedFormat(magic),
        BatchError::OtherMagic(_) => Corrupt("unknown format"),
        BatchError::Crc { .. } => Corrupt("the CRC is wrong"),
        BatchError::Compressed | BatchError::Decompression => {
            // The CRC is right, so a retry would send the same.
            InvalidRecord("the records cannot be decompressed")
        }
        BatchError::TooLarge { limit } => AppendError::RecordsTooLarge { bytes_max: limit },
        BatchError::InvalidCount { .. } => InvalidRecord("the record count is invalid"),
        BatchError::UnknownCompression(_) => InvalidRecord("unknown compression type"),
        BatchError::InvalidRecord { what, .. } => InvalidRecord(what),
        BatchError::NotFromClient(why) => InvalidRecord(why),
    }
}
