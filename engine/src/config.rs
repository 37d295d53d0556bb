//! The part of a topic's configuration that its logs use.
//!
//! Does not know the names of configuration keys or the source of a value. Defaults are those of
//! Kafka 3.9. A log holds an `Arc<LogConfig>`, which is replaced as a whole.

use protocol::compression::CodecAndLevel;

/// Which timestamps a topic's records carry (`message.timestamp.type`).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum MessageTimestampType {
    /// The time set by the producer.
    CreateTime,
    /// The time at which the leader appended the batch.
    LogAppendTime,
}

/// How much of a client's batch is checked before it is stored. A wrong largest timestamp is always corrected.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum BatchValidationLevel {
    /// Only what is needed to find the batches' bounds: lengths and format version. The CRC is
    /// not computed.
    None,
    /// Header, CRC-32C and counts; records that cannot be read are stored.
    Relaxed,
    /// Every record as well, as in Kafka: compressed batches are decompressed. The default.
    Strict,
}

/// How batches are compressed in the log (`compression.type`).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TopicCompressionConfig {
    /// As the producer compressed them.
    Producer,
    /// With this codec and level (`compression.gzip.level`, `compression.zstd.level`); other
    /// batches are compressed again.
    Always(CodecAndLevel),
}

/// How old data is removed (`cleanup.policy`).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct CleanupPolicy {
    /// Old segments are deleted by age and size.
    pub delete: bool,
    /// Only the last record of each key is kept. Records without a key are rejected.
    pub compact: bool,
}

/// The settings of a topic with `remote.storage.enable=true` (KIP-405).
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Tiering {
    /// `local.retention.ms`: older segments leave the disk once they are tiered; `None` means no limit.
    pub local_retention_ms_max: Option<i64>,
    /// `local.retention.bytes`: the same by size.
    pub local_retention_bytes_max: Option<u64>,
    /// `remote.log.copy.disable`: nothing more is copied, and local segments expire as without tiering.
    pub is_copy_disabled: bool,
    /// `None` if a closed segment is copied at once.
    pub copy_lag: Option<CopyLag>,
}

/// A closed segment is copied when it reaches either limit (KIP-1241), and never if there is none.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct CopyLag {
    /// `remote.copy.lag.ms`: the time since it was closed.
    pub ms: Option<i64>,
    /// `remote.copy.lag.bytes`: the size of the later segments.
    pub bytes: Option<u64>,
}

/// The configuration of a topic's logs.
#[derive(Clone, Debug, PartialEq)]
pub struct LogConfig {
    /// `segment.bytes`: a segment is closed before it would grow beyond this.
    pub segment_bytes_max: u32,
    /// `segment.ms`: a segment is closed when its first record is this old.
    pub segment_age_ms_max: i64,
    /// `segment.jitter.ms`: a random value up to this is subtracted from `segment_age_ms_max`, so
    /// that the segments of many partitions do not close at the same time.
    pub segment_jitter_ms_max: i64,
    /// `segment.index.bytes`: the size at which an index is full and its segment closed.
    pub index_bytes_max: u32,
    /// `index.interval.bytes`: minimum distance between two index entries.
    pub index_interval_bytes: u32,
    /// `max.message.bytes`: the largest batch a client may append.
    pub batch_bytes_max: u32,
    /// `max.decompressed.message.bytes`: the largest record that a client may append in a compressed batch.
    pub decompressed_record_bytes_max: usize,
    /// `cleanup.policy`.
    pub cleanup: CleanupPolicy,
    /// `retention.ms`: segments whose records are all older are deleted; `None` means no limit.
    pub retention_ms_max: Option<i64>,
    /// `retention.bytes`: the oldest segments are deleted as long as the rest is at least this
    /// large; `None` means no limit.
    pub retention_bytes_max: Option<u64>,
    /// `Some` if the topic is tiered. The limits of retention then cover both tiers.
    pub tiering: Option<Tiering>,
    /// `remote.log.delete.on.disable` of a topic that is not tiered: its logs give up their remote records.
    pub deletes_remote_records: bool,
    /// Whether the node has a remote store.
    pub has_store: bool,
    /// `min.cleanable.dirty.ratio`: a log is compacted when more than this share of it is dirty.
    pub cleanable_ratio_min: f64,
    /// `min.compaction.lag.ms`: segments with younger records are not compacted.
    pub compaction_lag_ms_min: i64,
    /// `max.compaction.lag.ms`: a log is compacted, whatever its dirty ratio, when its oldest dirty
    /// segment is this old.
    pub compaction_lag_ms_max: i64,
    /// `delete.retention.ms`: how long tombstones and transaction markers stay after the first
    /// compaction that would remove them.
    pub delete_retention_ms: i64,
    /// `message.timestamp.type`.
    pub timestamp_type: MessageTimestampType,
    /// `message.timestamp.before.max.ms`: how far a client's timestamp may be in the past.
    pub timestamp_before_ms_max: i64,
    /// `message.timestamp.after.max.ms`: how far a client's timestamp may be in the future.
    pub timestamp_after_ms_max: i64,
    /// How much of a client's batch is checked.
    pub validation: BatchValidationLevel,
    /// `compression.type` and the levels.
    pub compression: TopicCompressionConfig,
    /// `flush.messages`: a flush is due after this many records.
    pub flush_records: i64,
    /// `flush.ms`: a flush is due after this long; the caller measures the time.
    pub flush_interval_ms: i64,
    /// `chiplog.durable.acks`: the log's owner may flush it for each append, although it has no such limit.
    pub has_durable_acks: bool,
    /// A further limit like `flush_records`, while a transaction marker is not flushed.
    pub marker_flush_records: i64,
    /// A further limit like `flush_interval_ms`, while a transaction marker is not flushed.
    pub marker_flush_interval_ms: i64,
    /// `file.delete.delay.ms`: how long deleted files are kept for readers that may still use them.
    pub file_delete_delay_ms: i64,
    /// `producer.id.expiration.ms`: a producer without writes for this long is removed.
    pub producer_expiration_ms: i64,
    /// Maximum size of queued appends; further ones are rejected.
    pub queued_bytes_max: usize,
    /// Maximum number of bytes that one write takes from the queue; a single append may be larger.
    pub write_bytes_max: usize,
}

impl LogConfig {
    /// The settings of tiering, if closed segments are copied.
    pub(crate) fn copying(&self) -> Option<Tiering> {
        self.tiering.filter(|it| !it.is_copy_disabled)
    }

    /// Whether a client's timestamps are compared with the clock.
    pub(crate) fn limits_timestamps(&self) -> bool {
        self.timestamp_type == MessageTimestampType::CreateTime
            && (self.timestamp_before_ms_max < i64::MAX || self.timestamp_after_ms_max < i64::MAX)
    }
}

impl Default for LogConfig {
    fn default() -> Self {
        const DAY_MS: i64 = 24 * 60 * 60 * 1000;
        Self {
            segment_bytes_max: 1 << 30,
            segment_age_ms_max: 7 * DAY_MS,
            segment_jitter_ms_max: 0,
            index_bytes_max: 10 << 20,
            index_interval_bytes: 4096,
            batch_bytes_max: (1 << 20) + 12,
            decompressed_record_bytes_max: usize::MAX,
            cleanup: CleanupPolicy {
                delete: true,
                compact: false,
            },
            retention_ms_max: Some(7 * DAY_MS),
            retention_bytes_max: None,
            tiering: None,
            deletes_remote_records: false,
            has_store: false,
            cleanable_ratio_min: 0.5,
            compaction_lag_ms_min: 0,
            compaction_lag_ms_max: i64::MAX,
            delete_retention_ms: DAY_MS,
            timestamp_type: MessageTimestampType::CreateTime,
            timestamp_before_ms_max: i64::MAX,
            timestamp_after_ms_max: i64::MAX,
            validation: BatchValidationLevel::Strict,
            compression: TopicCompressionConfig::Producer,
            flush_records: i64::MAX,
            flush_interval_ms: i64::MAX,
            has_durable_acks: false,
            marker_flush_records: i64::MAX,
            marker_flush_interval_ms: i64::MAX,
            file_delete_delay_ms: 60_000,
            producer_expiration_ms: DAY_MS,
            queued_bytes_max: 32 << 20,
            write_bytes_max: 4 << 20,
        }
    }
}
