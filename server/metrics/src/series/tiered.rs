//! The rows of tiered storage. A node has these series only with `remote.log.storage.system.enable=true`.

pub(super) const MANAGER: &str = "kafka.log.remote.RemoteLogManager";
pub(super) const READERS: &str = "kafka.log.remote.RemoteStorageThreadPool";

/// Defines the table from the given rows, followed by these.
macro_rules! append_to {
    ($($rows:tt)*) => { series! {
        $($rows)*
        RemoteCopyBytes = mbean_meter(TOPIC, "RemoteCopyBytesPerSec"), [topic],
            "Bytes of segments that were copied to the store.";
        RemoteCopyRequests = mbean_meter(TOPIC, "RemoteCopyRequestsPerSec"), [topic],
            "Attempts to copy a segment.";
        RemoteCopyErrors = mbean_meter(TOPIC, "RemoteCopyErrorsPerSec"), [topic],
            "Attempts to copy a segment that failed.";
        RemoteFetchBytes = mbean_meter(TOPIC, "RemoteFetchBytesPerSec"), [topic],
            "Bytes of tiered records that were read for consumers, also from the cache.";
        RemoteFetchRequests = mbean_meter(TOPIC, "RemoteFetchRequestsPerSec"), [topic],
            "Reads of tiered records.";
        RemoteFetchErrors = mbean_meter(TOPIC, "RemoteFetchErrorsPerSec"), [topic],
            "Reads of tiered records that failed.";
        RemoteDeleteRequests = mbean_meter(TOPIC, "RemoteDeleteRequestsPerSec"), [topic],
            "Attempts to delete a segment from the store.";
        RemoteDeleteErrors = mbean_meter(TOPIC, "RemoteDeleteErrorsPerSec"), [topic],
            "Attempts to delete a segment that failed.";
        RemoteLogStateRequests = mbean_meter(TOPIC, "BuildRemoteLogAuxStateRequestsPerSec"), [topic],
            "Attempts to download the epochs and producers with which a new replica begins.";
        RemoteLogStateErrors = mbean_meter(TOPIC, "BuildRemoteLogAuxStateErrorsPerSec"), [topic],
            "Downloads of epochs and producers that failed.";
        RemoteCopyLagBytes = mbean_gauge(TOPIC, "RemoteCopyLagBytes"), [topic],
            "Bytes of closed segments that this leader has yet to copy.";
        RemoteCopyLagSegments = mbean_gauge(TOPIC, "RemoteCopyLagSegments"), [topic],
            "Closed segments that this leader has yet to copy.";
        RemoteDeleteLagBytes = mbean_gauge(TOPIC, "RemoteDeleteLagBytes"), [topic],
            "Bytes of expired segments that this leader has yet to delete from the store.";
        RemoteDeleteLagSegments = mbean_gauge(TOPIC, "RemoteDeleteLagSegments"), [topic],
            "Expired segments that this leader has yet to delete from the store.";
        RemoteLogSizeBytes = mbean_gauge(TOPIC, "RemoteLogSizeBytes"), [topic],
            "Bytes of readable segments in the store, of the partitions led here.";
        RemoteLogMetadataCount = mbean_gauge(TOPIC, "RemoteLogMetadataCount"), [topic],
            "Remote segments of the partitions led here, also while they are copied or deleted.";
        RetentionUsed = mbean_gauge(tiered::MANAGER, "RetentionSizeInPercent"), [topic, partition],
            "The size of both tiers in percent of retention.bytes; 0 without that limit.";
        LocalRetentionUsed = mbean_gauge(tiered::MANAGER, "LocalRetentionSizeInPercent"), [topic, partition],
            "The leader's local size in percent of local.retention.bytes; 0 without that limit.";
        RemoteUploadsIdle = mbean_gauge(tiered::MANAGER, "RemoteLogManagerTasksAvgIdlePercent"), [],
            "The unused share of the limit on concurrent uploads, from 0 to 1.";
        RemoteReadTime = mbean_histogram(tiered::MANAGER, "RemoteLogReaderFetchRateAndTimeMs"), [],
            "Time of a read of tiered records.";
        RemoteDownloadsIdle = mbean_gauge(tiered::READERS, "RemoteLogReaderAvgIdlePercent"), [],
            "The unused share of the limit on concurrent downloads, from 0 to 1.";
        RemoteReadsWaiting = mbean_gauge(tiered::READERS, "RemoteLogReaderTaskQueueSize"), [],
            "Reads of tiered records that wait.";
        RemoteFetchesExpired = mbean_meter("kafka.server.DelayedRemoteFetchMetrics", "ExpiresPerSec"), [],
            "Fetches whose wait for the store has run out.";
        TieredUncopiedBytes = gauge("chiplog_tiered_uncopied_bytes"), [topic],
            "Bytes of the partitions led here that are not in the store, with the active segments.";
        TieredCopyLagSeconds = gauge("chiplog_tiered_copy_lag_seconds"), [topic],
            "The age of the oldest closed segment that this leader has yet to copy; 0 without one.";
        TieredWaitingPartitions = gauge("chiplog_tiered_waiting_partitions"), [reason],
            "Partitions led here whose closed segments are not all known to be in the store.";
        TieredUploadLimit = gauge("chiplog_tiered_upload_limit_bytes_per_second"), [],
            "The rate to which uploads are limited: the quota, or without one what the logs need.";
        TieredDownloadedBytes = counter("chiplog_tiered_downloaded_bytes_total"), [],
            "Bytes that were received from the store.";
        TieredCacheBytes = gauge("chiplog_tiered_cache_bytes"), [],
            "Memory of reads from the store.";
        TieredCacheLimitBytes = gauge("chiplog_tiered_cache_limit_bytes"), [],
            "The limit on the memory of reads from the store.";
        TieredSkippedRecords = counter("chiplog_tiered_skipped_metadata_records_total"), [],
            "Records of `__remote_log_metadata` that were invalid, repeated, or about an unknown segment.";
    }};
}
pub(super) use append_to;
