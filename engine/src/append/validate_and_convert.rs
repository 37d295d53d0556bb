//! An optional step of an append: checks every record, or encodes a batch again, because the topic
//! has its own compression or the client sent an old format.
//!
//! May take long, so it knows no log and runs on any thread. Its memory is limited by the topic's
//! largest batch: see [`record_rules::decompressed_bytes_max`]. Invariant: the result needs only
//! the checks that depend on the log's state.

use crate::append::check_batches_and_enqueue::{
    AppendTimestampCheckMode, QueuedAppend, QueuedLogAppendBatch, require_size, to_append_error,
};
use crate::append::record_rules::BatchTimestampRange;
use crate::append::up_conversion::LegacyRecordSet;
use crate::append::{AppendError, AppendOrigin, record_rules};
use crate::config::{
    BatchValidationLevel, LogConfig, MessageTimestampType, TopicCompressionConfig,
};
use bytes::Bytes;
use protocol::batch::{self, BatchHeader, BatchView, Compression, encode_batch};
use protocol::compression::CodecAndLevel;
use protocol::ids::TimestampMs;
use std::sync::Arc;

/// Input up to this size is compressed on the shard's own thread: it takes less than a millisecond
/// with the slowest codec at its default level.
const COMPRESSED_INLINE_BYTES_MAX: usize = 16 << 10;
/// The same for input that is only decompressed.
const DECOMPRESSED_INLINE_BYTES_MAX: usize = 64 << 10;
/// The same for input whose records are only checked.
const INSPECTED_INLINE_BYTES_MAX: usize = 1 << 20;

/// An append whose records must be checked, or stored in another encoding.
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
    Batch {
        queued: QueuedAppend,
        /// The encoding to store it in, if it differs from the received one.
        stored: Option<CodecAndLevel>,
    },
}

impl UnvalidatedAppend {
    pub(crate) fn of_legacy(set: LegacyRecordSet, config: &Arc<LogConfig>) -> Self {
        Self {
            work: UnvalidatedRecords::Legacy(set),
            config: config.clone(),
        }
    }

    /// The preparation that a batch needs; usually `None`.
    pub(crate) fn of_batch(queued: &QueuedAppend, config: &Arc<LogConfig>) -> Option<Self> {
        if matches!(queued.origin, AppendOrigin::Leader | AppendOrigin::Raft) {
            return None;
        }
        let stored = stored_otherwise(&queued.first.header, queued.origin, config);
        let claims = claims_append_time(&queued.first.header, queued.origin);
        if stored.is_none() && !claims && !looks_at_records(queued.origin, config) {
            return None;
        }
        let work = UnvalidatedRecords::Batch {
            queued: queued.clone(),
            stored,
        };
        Some(Self {
            work,
            config: config.clone(),
        })
    }

    /// Prepares the append. With `now`, the timestamp of each record is checked here; without it,
    /// the earliest and the latest are checked when the write is assembled.
    pub fn run(&self, now: Option<TimestampMs>) -> Result<QueuedAppend, AppendError> {
        self.within(self.bytes_max(), now)
    }

    /// Like [`UnvalidatedAppend::run`], but returns `None` if it would take long: then run it elsewhere.
    pub fn run_if_small(
        &self,
        now: Option<TimestampMs>,
    ) -> Option<Result<QueuedAppend, AppendError>> {
        let (input, small) = match &self.work {
            UnvalidatedRecords::Legacy(set) => {
                (set.append.batches.len(), COMPRESSED_INLINE_BYTES_MAX)
            }
            UnvalidatedRecords::Batch { queued, stored } => {
                let came = queued.first.header.attributes.compression();
                let small = match (stored, came) {
                    (Some(_), _) => COMPRESSED_INLINE_BYTES_MAX,
                    (None, Ok(Compression::None)) => INSPECTED_INLINE_BYTES_MAX,
                    (None, _) => DECOMPRESSED_INLINE_BYTES_MAX,
                };
                (queued.bytes.len(), small)
            }
        };
        if input > small {
            return None;
        }
        let bytes_max = self.bytes_max();
        match self.within(small.min(bytes_max), now) {
            Err(AppendError::RecordsTooLarge { .. }) if small < bytes_max => None,
            outcome => Some(outcome),
        }
    }

    /// Maximum size of the decompressed records.
    fn bytes_max(&self) -> usize {
        let batch_bytes_max = self.config.batch_bytes_max;
        let stays_decompressed = match &self.work {
            UnvalidatedRecords::Legacy(set) => {
                self.encoding_of_legacy(set).compression == Compression::None
            }
            UnvalidatedRecords::Batch { stored, .. } => {
                stored.is_some_and(|stored| stored.compression == Compression::None)
            }
        };
        if stays_decompressed {
            return batch_bytes_max as usize;
        }
        record_rules::decompressed_bytes_max(batch_bytes_max)
    }

    fn within(
        &self,
        bytes_max: usize,
        now: Option<TimestampMs>,
    ) -> Result<QueuedAppend, AppendError> {
        match &self.work {
            UnvalidatedRecords::Legacy(set) => self.convert(set, bytes_max, now),
            UnvalidatedRecords::Batch { queued, stored } => {
                self.validate_batch(queued, *stored, bytes_max, now)
            }
        }
    }

    fn encoding_of_legacy(&self, set: &LegacyRecordSet) -> CodecAndLevel {
        match self.config.compression {
            TopicCompressionConfig::Producer => set.compression.into(),
            TopicCompressionConfig::Always(encoding) => encoding,
        }
    }

    fn convert(
        &self,
        set: &LegacyRecordSet,
        bytes_max: usize,
        now: Option<TimestampMs>,
    ) -> Result<QueuedAppend, AppendError> {
        let encoding = self.encoding_of_legacy(set);
        let (bytes, seen) = set.convert(encoding, &self.config, now, bytes_max)?;
        let append = &set.append;
        let queued = QueuedAppend {
            token: append.token,
            first: first_of(&bytes, times(seen, now))?,
            bytes,
            leader_epoch: append.leader_epoch,
            origin: append.origin,
            rest: Vec::new(),
        };
        self.require_sizes(queued)
    }

    fn validate_batch(
        &self,
        queued: &QueuedAppend,
        stored: Option<CodecAndLevel>,
        bytes_max: usize,
        now: Option<TimestampMs>,
    ) -> Result<QueuedAppend, AppendError> {
        let config = &*self.config;
        let batch = queued.view(&queued.first);
        let mut scratch = Vec::new();
        let records = batch
            .records_in(&mut scratch, bytes_max)
            .map_err(to_append_error)?;
        let seen = record_rules::check(&batch, records, config, now)?;
        let mut queued = queued.clone();
        queued.first.times = times(seen, now);
        let Some(encoding) = stored.or_else(|| self.encoding_for_repair(&batch, seen)) else {
            return self.require_sizes(queued);
        };
        let records = match batch.compression() {
            Ok(Compression::None) => batch.payload(),
            _ => &scratch,
        };
        let attributes = batch.header.attributes;
        let header = BatchHeader {
            attributes: attributes.with_timestamp_type(batch::TimestampType::CreateTime),
            max_timestamp: seen.max,
            ..batch.header
        };
        let bytes = Bytes::from(encode_batch(&header, records, encoding));
        queued.first = first_of(&bytes, queued.first.times)?;
        queued.bytes = bytes;
        self.require_sizes(queued)
    }

    /// The encoding for a batch whose header has a wrong maximum timestamp.
    fn encoding_for_repair(
        &self,
        batch: &BatchView<'_>,
        seen: BatchTimestampRange,
    ) -> Option<CodecAndLevel> {
        let is_create_time = self.config.timestamp_type == MessageTimestampType::CreateTime;
        let is_right = batch.header.max_timestamp == seen.max;
        let compression = batch.compression().ok()?;
        (is_create_time && !is_right).then(|| compression.into())
    }

    fn require_sizes(&self, queued: QueuedAppend) -> Result<QueuedAppend, AppendError> {
        require_size(queued.bytes.len(), queued.origin, &self.config)?;
        queued.require_segment(&self.config)?;
        Ok(queued)
    }
}

/// Whether records must be checked though they are stored as received.
fn looks_at_records(origin: AppendOrigin, config: &LogConfig) -> bool {
    let limits_times = config.timestamp_type == MessageTimestampType::CreateTime
        && (config.timestamp_before_ms_max < i64::MAX || config.timestamp_after_ms_max < i64::MAX);
    origin.is_client()
        && (config.validation == BatchValidationLevel::Strict
            || config.cleanup.compact
            || limits_times)
}

/// The encoding to store a batch in, if it differs from the received one.
fn stored_otherwise(
    header: &BatchHeader,
    origin: AppendOrigin,
    config: &LogConfig,
) -> Option<CodecAndLevel> {
    let came = header.attributes.compression().ok()?;
    if header.attributes.is_control() {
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
    holds.then(|| came.into())
}

/// Whether a client's batch claims that the broker set its timestamps.
fn claims_append_time(header: &BatchHeader, origin: AppendOrigin) -> bool {
    origin.is_client() && header.attributes.timestamp_type() == batch::TimestampType::LogAppendTime
}

fn times(seen: BatchTimestampRange, now: Option<TimestampMs>) -> AppendTimestampCheckMode {
    match now {
        Some(_) => AppendTimestampCheckMode::Done,
        None => AppendTimestampCheckMode::Seen(seen),
    }
}

/// The queue entry of a newly encoded batch.
fn first_of(
    bytes: &[u8],
    times: AppendTimestampCheckMode,
) -> Result<QueuedLogAppendBatch, AppendError> {
    Ok(QueuedLogAppendBatch {
        header: BatchHeader::parse(bytes).map_err(to_append_error)?,
        start: 0,
        times,
        end: None,
        is_legacy: false,
    })
}
