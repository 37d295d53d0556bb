//! Checks of every record of an append: its encoding, keys on compacted topics, timestamps, content of control
//! records.

use crate::append::AppendError::InvalidRecord;
use crate::append::check_batches_and_enqueue::to_append_error;
use crate::append::{AppendError, RecordError};
use crate::config::{LogConfig, MessageTimestampType};
use protocol::batch::control::ControlRecordType::{Abort, Commit};
use protocol::batch::control::{ControlRecordType, EndTransactionMarker};
use protocol::batch::{self, BatchError, BatchView, RecordIter, RecordView};
use protocol::ids::{Offset, TimestampMs};
use std::fmt;
use std::ops::{ControlFlow, RangeInclusive};

/// Maximum size of a batch's decompressed records, relative to the largest allowed batch.
const DECOMPRESSED_RATIO_MAX: usize = 128;

/// Topics with a smaller `max.message.bytes` have the limit of this size: small batches reach higher ratios.
const BATCH_BYTES_COUNTED_MIN: u32 = 1 << 20;

/// Maximum size of any batch's decompressed records.
pub(crate) const DECOMPRESSED_BYTES_MAX: usize = 256 << 20;

/// Maximum number of rejected records that are reported.
const ERRORS_MAX: usize = 1000;

/// The timestamps of a batch's records.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct BatchTimestampRange {
    /// The earliest; [`TimestampMs::NONE`] if no record has one.
    pub(crate) min: TimestampMs,
    /// The latest; [`TimestampMs::NONE`] if no record has one.
    pub(crate) max: TimestampMs,
}

/// What [`check`] has found in a valid batch.
#[derive(Clone, Copy, Debug)]
pub(crate) struct CheckedRecords {
    pub(crate) times: BatchTimestampRange,
    /// The records are not numbered 0, 1, 2 and so on.
    pub(crate) has_wrong_offsets: bool,
}

/// Checks the records of one append one after the other.
pub(crate) struct RecordValidator<'a> {
    config: &'a LogConfig,
    allowed_ms: RangeInclusive<i64>,
    times: BatchTimestampRange,
    index: i32,
    errors: Vec<RecordError>,
    has_invalid_timestamp: bool,
}

impl<'a> RecordValidator<'a> {
    /// Without `now` every time is allowed.
    pub(crate) fn new(config: &'a LogConfig, now: Option<TimestampMs>) -> Self {
        Self {
            config,
            allowed_ms: match now.filter(|_| config.limits_timestamps()) {
                Some(TimestampMs(now)) => {
                    now.saturating_sub(config.timestamp_before_ms_max)
                        ..=now.saturating_add(config.timestamp_after_ms_max)
                }
                None => i64::MIN..=i64::MAX,
            },
            times: BatchTimestampRange {
                min: TimestampMs(i64::MAX),
                max: TimestampMs::NONE,
            },
            index: 0,
            errors: Vec::new(),
            has_invalid_timestamp: false,
        }
    }

    /// Checks the next record.
    #[inline]
    pub(crate) fn check_record(
        &mut self,
        key: Option<&[u8]>,
        timestamp: TimestampMs,
        timestamp_type: batch::TimestampType,
    ) {
        let is_create_time = self.config.timestamp_type == MessageTimestampType::CreateTime;
        if self.config.cleanup.compact && key.is_none() {
            self.reject(format_args!(
                "a compacted topic cannot accept a record without a key"
            ));
        } else if is_create_time && timestamp != TimestampMs::NONE {
            if !self.allowed_ms.contains(&timestamp.0) {
                self.reject_outside(timestamp);
            }
        } else if timestamp_type == batch::TimestampType::LogAppendTime {
            self.has_invalid_timestamp = true;
            self.reject(format_args!(
                "a producer may not set the timestamp type to LogAppendTime"
            ));
        }
        if timestamp != TimestampMs::NONE {
            self.times.min = self.times.min.min(timestamp);
            self.times.max = self.times.max.max(timestamp);
        }
        self.index += 1;
    }

    #[cold]
    fn reject_outside(&mut self, timestamp: TimestampMs) {
        let (earliest, latest) = self.allowed_ms.clone().into_inner();
        self.has_invalid_timestamp = true;
        self.reject(format_args!(
            "timestamp {timestamp} is not within [{earliest}, {latest}]"
        ));
    }

    /// Rejects the current record.
    #[cold]
    fn reject(&mut self, message: fmt::Arguments<'_>) {
        if self.errors.len() < ERRORS_MAX {
            self.errors.push(RecordError {
                batch_index: self.index,
                message: message.to_string(),
            });
        }
    }

    /// Returns the timestamps, or an error if any record was rejected.
    pub(crate) fn finish(self) -> Result<BatchTimestampRange, AppendError> {
        let errors = self.errors;
        if !errors.is_empty() {
            return Err(if self.has_invalid_timestamp {
                AppendError::InvalidTimestamps { errors }
            } else {
                AppendError::InvalidRecords { errors }
            });
        }
        let mut times = self.times;
        if times.max == TimestampMs::NONE {
            times.min = TimestampMs::NONE;
        }
        Ok(times)
    }
}

/// Checks every record of a batch.
pub(crate) fn check(
    batch: &BatchView<'_>,
    records: RecordIter<'_>,
    config: &LogConfig,
    now: Option<TimestampMs>,
) -> Result<CheckedRecords, AppendError> {
    let timestamp_type = batch.header.attributes.timestamp_type();
    let mut validator = RecordValidator::new(config, now);
    let mut has_wrong_offsets = false;
    for (delta, record) in (0..).zip(records.with_any_offsets()) {
        let record = record.map_err(to_append_error)?;
        has_wrong_offsets |= record.offset != batch.header.base_offset + delta;
        validator.check_record(record.key, record.timestamp, timestamp_type);
    }
    Ok(CheckedRecords {
        times: validator.finish()?,
        has_wrong_offsets,
    })
}

/// Whether `max.decompressed.message.bytes` can refuse a record of a batch with this codec.
pub(crate) fn limits_records(compression: batch::Compression, config: &LogConfig) -> bool {
    config.decompressed_record_bytes_max < DECOMPRESSED_BYTES_MAX
        && compression != batch::Compression::None
}

/// Checks the size of the largest record of such a batch.
pub(crate) fn check_largest(bytes: usize, config: &LogConfig) -> Result<(), AppendError> {
    match bytes > config.decompressed_record_bytes_max {
        true => Err(InvalidRecord(
            "a record is larger than max.decompressed.message.bytes",
        )),
        false => Ok(()),
    }
}

/// The end of a transaction that a control batch marks; `None` for other control records and for a
/// batch whose records compaction has removed.
pub(crate) fn transaction_end(
    batch: &BatchView<'_>,
) -> Result<Option<EndTransactionMarker>, AppendError> {
    let Some(record) = batch.records().map_err(to_append_error)?.next() else {
        return Ok(None);
    };
    let record = record.map_err(to_append_error)?;
    let key = record.key.unwrap_or(&[]);
    let marker = EndTransactionMarker::parse(key, record.value);
    let kind = ControlRecordType::from_key(key);
    if marker.is_none() && matches!(kind, Some(Commit | Abort)) {
        return Err(InvalidRecord("a transaction marker is truncated"));
    }
    Ok(marker)
}

/// The first record at or after an offset whose timestamp is at least `target`.
pub(crate) fn first_since(
    batch: &BatchView<'_>,
    from: Offset,
    target: TimestampMs,
) -> Result<Option<(TimestampMs, Offset)>, BatchError> {
    let mut found = None;
    each_record(batch, DECOMPRESSED_BYTES_MAX, |record| {
        if record.timestamp < target || record.offset < from {
            return ControlFlow::Continue(());
        }
        found = Some((record.timestamp, record.offset));
        ControlFlow::Break(())
    })?;
    Ok(found)
}

/// Calls `each` with the records of a batch, compressed or not, until `each` returns `Break`.
pub(crate) fn each_record(
    batch: &BatchView<'_>,
    decompressed_bytes_max: usize,
    mut each: impl FnMut(&RecordView<'_>) -> ControlFlow<()>,
) -> Result<(), BatchError> {
    let mut scratch = Vec::new();
    for record in batch
        .records_in(&mut scratch, decompressed_bytes_max)?
        .with_any_offsets()
    {
        if each(&record?).is_break() {
            break;
        }
    }
    Ok(())
}

/// Maximum size of one append's decompressed records.
pub(crate) fn decompressed_bytes_max(batch_bytes_max: u32) -> usize {
    (batch_bytes_max.max(BATCH_BYTES_COUNTED_MIN) as usize)
        .saturating_mul(DECOMPRESSED_RATIO_MAX)
        .min(DECOMPRESSED_BYTES_MAX)
}
