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
use protocol::log_entry::BatchOrLegacyMessage;
use smallvec::SmallVec;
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
    /// There is at least one. Clients send no more.
    pub(crate) batches: SmallVec<QueuedLogAppendBatch, 1>,
}

/// The queued appends in order of arrival, limited in bytes.
#[derive(Debug, Default)]
pub(crate) struct AppendQueue {
    appends: SmallVec<QueuedAppend, 1>,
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
        let mut queued = Self::without_batches(append);
        queued.check_batches(config)?;
        UnvalidatedAppend::of_batch(queued, config, now)
    }

    pub(super) fn without_batches(append: AppendRequest) -> Self {
        Self {
            token: append.token,
            bytes: append.batches,
            leader_epoch: append.leader_epoch,
            origin: append.origin,
            batches: SmallVec::new(),
        }
    }

    /// What it gets of a full disk's reserve, in a log with this priority.
    pub(crate) fn priority(&self, of_log: Priority) -> Priority {
        if self.origin == AppendOrigin::TransactionStart {
            Priority::Coordinator
        } else if self.batches.iter().all(|it| it.end.is_some()) {
            of_log.max(Priority::TransactionEnd)
        } else {
            of_log
        }
    }

    fn check_batches(&mut self, config: &LogConfig) -> Result<(), AppendError> {
        let (origin, mut start) = (self.origin, 0);
        while start < self.bytes.len() {
            let rest = &self.bytes[start..];
            let batch = match BatchView::first_of(rest) {
                Ok(batch) => check_batch(&batch, start as u32, origin, config)?,
                Err(_) => check_message(rest, start as u32, origin)?,
            };
            if let Some(last) = self.batches.last() {
                if !matches!(origin, AppendOrigin::Leader | AppendOrigin::Raft) {
                    return Err(InvalidRecord("the request has more than one record batch"));
                }
                if origin == AppendOrigin::Leader
                    && batch.header.base_offset <= last.header.last_offset()
                {
                    return Err(InvalidRecord("the batches' offsets do not increase"));
                }
            }
            start += batch.header.size();
            self.batches.push(batch);
        }
        let (Some(first), Some(last)) = (self.batches.first(), self.batches.last()) else {
            return Err(InvalidRecord("the request has no record batch"));
        };
        let span = || relative(last.header.last_offset(), first.header.base_offset);
        if origin == AppendOrigin::Leader && span().is_none() {
            return Err(InvalidRecord(
                "the offsets span more than a segment can hold",
            ));
        }
        Ok(())
    }

    /// Rejects an append larger than a segment. Exception: a single batch from the leader, since
    /// the leader has stored it.
    pub(crate) fn require_segment(&self, config: &LogConfig) -> Result<(), AppendError> {
        let is_kept = self.origin == AppendOrigin::Leader && self.batches.len() == 1;
        if is_kept || self.bytes.len() <= config.segment_bytes_max as usize {
            return Ok(());
        }
        Err(AppendError::RecordSetTooLarge {
            bytes: self.bytes.len() as u64,
            bytes_max: config.segment_bytes_max,
        })
    }

    pub(crate) fn first(&self) -> &QueuedLogAppendBatch {
        &self.batches[0]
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
    #[inline]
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
        self.appends.push(append);
        Ok(())
    }

    pub(crate) fn front(&self) -> Option<&QueuedAppend> {
        self.appends.first()
    }

    pub(crate) fn all(&self) -> &[QueuedAppend] {
        &self.appends
    }

    /// Drops the first `count` appends.
    pub(crate) fn remove(&mut self, count: usize) {
        let removed = self.appends[..count].iter();
        self.bytes -= removed.map(|it| it.bytes.len()).sum::<usize>();
        self.appends.drain(..count);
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

/// For `bytes` that do not begin with a whole batch. Only a leader's log has messages of formats 0 and 1. Those of clients
/// are converted before.
#[cold]
fn check_message(
    bytes: &[u8],
    start: u32,
    origin: AppendOrigin,
) -> Result<QueuedLogAppendBatch, AppendError> {
    let entry = BatchOrLegacyMessage::first_of(bytes).map_err(to_append_error)?;
    let BatchOrLegacyMessage::Message(message) = entry else {
        unreachable!("it is no batch")
    };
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
#[cold]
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
