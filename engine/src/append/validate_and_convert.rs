//! A step of a client's append: checks every record, and corrects the header's largest timestamp. Encodes the batch
//! again if the topic has its own compression, or the client sent an old format or wrong offsets.
//!
//! May take long, so it knows no log and runs on any thread. Its memory is limited by the topic's
//! largest batch: see [`record_rules::decompressed_bytes_max`]. Invariant: the result needs only
//! the checks that depend on the log's state.

use crate::append::check_batches_and_enqueue::{
    AppendCheckOutcome, QueuedAppend, QueuedLogAppendBatch, TimestampCheck, require_size,
    to_append_error,
};
use crate::append::record_rules::BatchTimestampRange;
use crate::append::up_conversion::LegacyRecordSet;
use crate::append::{AppendError, AppendOrigin, record_rules};
use crate::config::{
    BatchValidationLevel, LogConfig, MessageTimestampType, TopicCompressionConfig,
};
use protocol::batch::{
    self, BatchBuilder, BatchHeader, BatchOptions, Compression, RecordIter, encode_batch,
};
use protocol::compression::{CodecAndLevel, is_unsupported_by_java};
use protocol::ids::TimestampMs;
use std::cell::Cell;
use std::sync::Arc;

/// Input up to this size is compressed on the shard's own thread: it takes less than a millisecond
/// with the slowest codec at its default level.
const COMPRESSED_INLINE_BYTES_MAX: usize = 16 << 10;
/// The same for records that are only decompressed and checked, with gzip.
const GUNZIPPED_INLINE_BYTES_MAX: usize = 256 << 10;
/// The same with the other codecs or none. It covers the largest batches of clients' default settings.
const INSPECTED_INLINE_BYTES_MAX: usize = 1280 << 10;

thread_local! {
    /// For decompressed records. Kept up to [`INSPECTED_INLINE_BYTES_MAX`].
    static SCRATCH: Cell<Vec<u8>> = const { Cell::new(Vec::new()) };
}

/// An append that is too large to be prepared on a shard.
#[derive(Debug)]
pub struct UnvalidatedAppend {
    work: UnvalidatedRecords,
    config: Arc<LogConfig>,
}

#[derive(Debug)]
enum UnvalidatedRecords {
    /// A record set of format 0 or 1.
    Legacy(LegacyRecordSet),
    /// A batch of format 2 whose header is valid.
    Batch(QueuedAppend),
}

impl UnvalidatedAppend {
    /// Converts a small record set at once.
    #[cold]
    pub(crate) fn of_legacy(
        set: LegacyRecordSet,
        config: &Arc<LogConfig>,
        now: Option<TimestampMs>,
    ) -> Result<AppendCheckOutcome, AppendError> {
        let (input, bytes_max) = (set.append.batches.len(), bytes_max_of_legacy(&set, config));
        let convert = |bytes_max| convert(&set, config, bytes_max, now);
        match if_small(input, COMPRESSED_INLINE_BYTES_MAX, bytes_max, convert) {
            Some(queued) => queued.map(AppendCheckOutcome::Ready),
            None => Ok(Self::deferred(UnvalidatedRecords::Legacy(set), config)),
        }
    }

    /// Decides whether a batch needs this step, and takes it at once for a small one.
    #[inline]
    pub(crate) fn of_batch(
        mut queued: QueuedAppend,
        config: &Arc<LogConfig>,
        now: Option<TimestampMs>,
    ) -> Result<AppendCheckOutcome, AppendError> {
        let stored = stored_otherwise(&queued, config);
        let needs_times =
            queued.origin.is_client() && config.timestamp_type == MessageTimestampType::CreateTime;
        if stored.is_none() && !needs_times && !needs_valid_records(&queued, config) {
            queued.require_segment(config)?;
            return Ok(AppendCheckOutcome::Ready(queued));
        }
        let small = match (stored, queued.first().header.attributes.compression()) {
            (Some(_), _) => COMPRESSED_INLINE_BYTES_MAX,
            (None, Ok(Compression::Gzip)) => GUNZIPPED_INLINE_BYTES_MAX,
            (None, _) => INSPECTED_INLINE_BYTES_MAX,
        };
        let input = queued.bytes.len();
        let validate = |bytes_max| validate(&mut queued, stored, config, bytes_max, now);
        match if_small(input, small, bytes_max(stored, config), validate) {
            Some(validated) => validated.map(|()| AppendCheckOutcome::Ready(queued)),
            None => Ok(Self::deferred(UnvalidatedRecords::Batch(queued), config)),
        }
    }

    #[cold]
    fn deferred(work: UnvalidatedRecords, config: &Arc<LogConfig>) -> AppendCheckOutcome {
        let config = config.clone();
        AppendCheckOutcome::Unprepared(Box::new(Self { work, config }))
    }

    /// Prepares the append. With `now`, the timestamp of each record is checked here; without it,
    /// the earliest and the latest are checked when the write is assembled.
    pub fn run(self, now: Option<TimestampMs>) -> Result<QueuedAppend, AppendError> {
        let config = &*self.config;
        match self.work {
            UnvalidatedRecords::Legacy(set) => {
                convert(&set, config, bytes_max_of_legacy(&set, config), now)
            }
            UnvalidatedRecords::Batch(mut queued) => {
                let stored = stored_otherwise(&queued, config);
                validate(&mut queued, stored, config, bytes_max(stored, config), now)?;
                Ok(queued)
            }
        }
    }
}

/// Runs `step` with a limit for the decompressed records. `None` if they or the `input` are more than `small` bytes.
fn if_small<T>(
    input: usize,
    small: usize,
    bytes_max: usize,
    step: impl FnOnce(usize) -> Result<T, AppendError>,
) -> Option<Result<T, AppendError>> {
    match (input <= small).then(|| step(small.min(bytes_max)))? {
        Err(AppendError::RecordsTooLarge { .. }) if small < bytes_max => None,
        outcome => Some(outcome),
    }
}

/// Maximum size of the decompressed records, by the encoding that they get.
fn bytes_max(stored: Option<CodecAndLevel>, config: &LogConfig) -> usize {
    match stored.map(|it| it.compression) {
        Some(Compression::None) => config.batch_bytes_max as usize,
        _ => record_rules::decompressed_bytes_max(config.batch_bytes_max),
    }
}

fn bytes_max_of_legacy(set: &LegacyRecordSet, config: &LogConfig) -> usize {
    bytes_max(Some(encoding_of_legacy(set, config)), config)
}

fn encoding_of_legacy(set: &LegacyRecordSet, config: &LogConfig) -> CodecAndLevel {
    match config.compression {
        TopicCompressionConfig::Producer => set.compression.into(),
        TopicCompressionConfig::Always(encoding) => encoding,
    }
}

fn convert(
    set: &LegacyRecordSet,
    config: &LogConfig,
    bytes_max: usize,
    now: Option<TimestampMs>,
) -> Result<QueuedAppend, AppendError> {
    let (bytes, seen) = set.convert(encoding_of_legacy(set, config), config, now, bytes_max)?;
    let mut queued = QueuedAppend::without_batches(set.append.clone());
    queued.batches.push(first_of(&bytes, times(seen, now))?);
    queued.bytes = bytes;
    require_sizes(&queued, config).map(|()| queued)
}

/// Leaves `queued` as it is if its records exceed `limit`.
fn validate(
    queued: &mut QueuedAppend,
    stored: Option<CodecAndLevel>,
    config: &LogConfig,
    limit: usize,
    now: Option<TimestampMs>,
) -> Result<(), AppendError> {
    let mut scratch = SCRATCH.take();
    let validated = validate_records(queued, stored, config, &mut scratch, limit, now);
    if scratch.capacity() <= INSPECTED_INLINE_BYTES_MAX {
        SCRATCH.set(scratch);
    }
    match validated {
        // It is tried again with the whole limit.
        Err(AppendError::RecordsTooLarge { .. }) if limit < bytes_max(stored, config) => validated,
        Err(_) if stored.is_some() || needs_valid_records(queued, config) => validated,
        _ => require_sizes(queued, config),
    }
}

/// Changes nothing after an error.
fn validate_records(
    queued: &mut QueuedAppend,
    stored: Option<CodecAndLevel>,
    config: &LogConfig,
    scratch: &mut Vec<u8>,
    bytes_max: usize,
    now: Option<TimestampMs>,
) -> Result<(), AppendError> {
    let batch = queued.view(queued.first());
    let came = batch.compression().map_err(to_append_error)?;
    let records = batch
        .records_in(scratch, bytes_max)
        .map_err(to_append_error)?;
    let checked = record_rules::check(&batch, records.clone(), config, now)?;
    if queued.origin.is_client() && record_rules::limits_records(came, config) {
        record_rules::check_largest(records.largest_bytes(), config)?;
    }
    let header = BatchHeader {
        attributes: (batch.header.attributes).with_timestamp_type(batch::TimestampType::CreateTime),
        max_timestamp: checked.times.max,
        ..batch.header
    };
    let has_wrong_time = config.timestamp_type == MessageTimestampType::CreateTime
        && batch.header.max_timestamp != header.max_timestamp;
    let bytes = match stored {
        _ if checked.has_wrong_offsets => renumber(&header, records, stored.unwrap_or(came.into())),
        Some(encoding) if came == Compression::None => {
            encode_batch(&header, batch.payload(), encoding)
        }
        Some(encoding) => encode_batch(&header, scratch, encoding),
        None if has_wrong_time => batch.with_max_timestamp(header.max_timestamp),
        None => {
            queued.batches[0].times = times(checked.times, now);
            return Ok(());
        }
    };
    if config.validation == BatchValidationLevel::None {
        // The new CRC would hide damage from consumers.
        batch.validate_relaxed().map_err(to_append_error)?;
    }
    queued.batches[0] = first_of(&bytes, times(checked.times, now))?;
    queued.bytes = bytes.into();
    Ok(())
}

fn require_sizes(queued: &QueuedAppend, config: &LogConfig) -> Result<(), AppendError> {
    require_size(queued.bytes.len(), queued.origin, config)?;
    queued.require_segment(config)
}

/// Encodes valid records again, with consecutive offsets.
fn renumber(header: &BatchHeader, records: RecordIter<'_>, encoding: CodecAndLevel) -> Vec<u8> {
    let mut builder = BatchBuilder::new(BatchOptions::of(header));
    for (delta, record) in (0..).zip(records.with_any_offsets().flatten()) {
        builder.copy_at(header.base_offset + delta, &record);
    }
    builder.finish_with(encoding)
}

/// Whether an invalid record rejects a batch that would be stored as received.
fn needs_valid_records(queued: &QueuedAppend, config: &LogConfig) -> bool {
    let (origin, compression) = (
        queued.origin,
        queued.first().header.attributes.compression(),
    );
    origin.is_client()
        && (config.validation == BatchValidationLevel::Strict
            || config.cleanup.compact
            || config.limits_timestamps()
            || compression.is_ok_and(|it| record_rules::limits_records(it, config))
            || claims_append_time(&queued.first().header, origin))
}

/// The encoding to store a batch in, if it differs from the received one.
fn stored_otherwise(queued: &QueuedAppend, config: &LogConfig) -> Option<CodecAndLevel> {
    let (header, origin) = (&queued.first().header, queued.origin);
    let came = header.attributes.compression().ok()?;
    if header.attributes.is_control() || matches!(origin, AppendOrigin::Leader | AppendOrigin::Raft)
    {
        return None;
    }
    if let TopicCompressionConfig::Always(encoding) = config.compression
        && encoding.compression != came
    {
        return Some(encoding);
    }
    // The producer says that the broker set its timestamps. On a topic with CreateTime, each record
    // gets the timestamp that the header claims, as if it had been sent with it.
    let holds = claims_append_time(header, origin)
        && config.timestamp_type == MessageTimestampType::CreateTime
        && header.max_timestamp != TimestampMs::NONE;
    let payload = queued.view(queued.first()).payload();
    (holds || is_unsupported_by_java(came, payload)).then(|| came.into())
}

/// Whether a client's batch claims that the broker set its timestamps.
fn claims_append_time(header: &BatchHeader, origin: AppendOrigin) -> bool {
    origin.is_client() && header.attributes.timestamp_type() == batch::TimestampType::LogAppendTime
}

fn times(seen: BatchTimestampRange, now: Option<TimestampMs>) -> TimestampCheck {
    match now {
        Some(_) => TimestampCheck::Done,
        None => TimestampCheck::Seen(seen),
    }
}

/// The queue entry of a newly encoded batch.
fn first_of(bytes: &[u8], times: TimestampCheck) -> Result<QueuedLogAppendBatch, AppendError> {
    Ok(QueuedLogAppendBatch {
        header: BatchHeader::parse(bytes).map_err(to_append_error)?,
        start: 0,
        times,
        end: None,
        is_legacy: false,
    })
}
