//! The store as its users see it. Any executor may poll its futures, and may drop them.

use std::collections::BTreeSet;
use std::fmt;
use std::io::Write;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use config::tiering::{self as settings, CustomFields, Rates, StoreConfig};
use engine::{SegmentToCopy, TimestampAndOffset};
use futures_util::{StreamExt, TryStreamExt, stream};
use protocol::ids::{Offset, TimestampMs};
use tiering::{Index, Segment, Span};

use crate::backend::Backend;
use crate::backend::directory::{Directory, MissingRoot};
use crate::format::key;
use crate::read::Reader;
use crate::worker::{PARALLEL_MAX, Priority, Worker, spawn};
use crate::write::Writer;
use crate::{
    Aborted, Batches, Demand, ErrorKind, Indexes, Manifest, Object, ObjectName, ReadRequest,
    Result, Suffix,
};

const READ_STALL_MAX: Duration = Duration::from_secs(10);
const WRITE_STALL_MAX: Duration = Duration::from_secs(30);
/// How often memory that is no longer needed is freed.
const SWEEP_INTERVAL: Duration = Duration::from_secs(5);

/// A directory or a bucket, with threads for reads and others of low priority for changes. They end with the
/// last clone.
#[derive(Clone)]
pub struct Store(Arc<Parts>);

struct Parts {
    prefix: String,
    custom_fields: CustomFields,
    reader: Arc<Reader>,
    reading: Worker,
    writer: Arc<Writer>,
    writing: Worker,
}

/// What a log needs to continue after a segment.
#[derive(Clone, Debug)]
pub struct LogState {
    /// The content of `leader-epoch-checkpoint`.
    pub epochs: Bytes,
    /// The content of the producer snapshot.
    pub snapshot: Bytes,
}

/// Gauges, and counters since the start.
#[derive(Clone, Copy, Debug, Default)]
pub struct Statistics {
    /// What is cached, being downloaded, or held by responses.
    pub cache_bytes: u64,
    /// The limit of that.
    pub cache_bytes_max: u64,
    /// Reads of records that waited for no download.
    pub cache_hits: u64,
    /// The other reads of records.
    pub cache_misses: u64,
    /// Downloads in progress.
    pub downloads: u64,
    /// The limit of those.
    pub downloads_max: u64,
    /// Downloads that wait for memory, for the quota or for their turn.
    pub reads_waiting: u64,
    /// Whether one of those waits for memory that responses may hold.
    pub is_memory_awaited: bool,
    /// Uploads in progress.
    pub uploads: u64,
    /// The limit of those.
    pub uploads_max: u64,
    /// The rate to which they are limited at present.
    pub upload_bytes_per_second_max: u64,
    /// The size of the segments that wait, if they take minutes at the quota.
    pub backlog_bytes_behind_quota: Option<u64>,
    /// As stored, with indexes and manifests.
    pub downloaded_bytes: u64,
    /// As stored, with indexes and manifests.
    pub uploaded_bytes: u64,
}

impl Store {
    /// Starts the store of a node, whose first use creates a directory's root. Nothing is contacted yet, so only
    /// unusable settings or credentials are an error. Blocks.
    pub fn start(config: &StoreConfig) -> Result<Store> {
        Store::new(config, MissingRoot::Create)
    }

    /// Like [`Store::start`], for tools: a directory's root must exist.
    pub fn open(config: &StoreConfig) -> Result<Store> {
        Store::new(config, MissingRoot::Fail)
    }

    fn new(config: &StoreConfig, missing: MissingRoot) -> Result<Store> {
        let (for_reads, for_writes) = match &config.backend {
            settings::Backend::Directory(root) => {
                let directory = Directory::new(root.clone(), missing);
                (
                    Backend::directory(directory.clone()),
                    Backend::directory(directory),
                )
            }
            settings::Backend::S3(s3) => (
                Backend::s3(s3, READ_STALL_MAX)?,
                Backend::s3(s3, WRITE_STALL_MAX)?,
            ),
        };
        let no_thread = |error| {
            ErrorKind::Local.because(format!("cannot start a thread for the store: {error}"))
        };
        let reading = Worker::start("remote-read", Priority::Normal).map_err(no_thread)?;
        let writing = Worker::start("remote-write", Priority::Background).map_err(no_thread)?;
        let reader = Arc::new(Reader::new(config, for_reads, &reading.handle));
        let writer = Arc::new(Writer::new(config, for_writes, &writing.handle));
        spawn(&reading.handle, sweep(reader.clone(), writer.clone()));
        let prefix = config.prefix.clone();
        Ok(Store(Arc::new(Parts {
            prefix,
            custom_fields: config.custom_fields,
            reader,
            reading,
            writer,
            writing,
        })))
    }

    /// Applies the quotas, also to transfers in progress. There are none at first.
    pub fn set_rates(&self, rates: Rates) {
        let quota = rates.copy_bytes_per_second;
        self.0.writer.change_pace(|pace| pace.quota = quota);
        self.0
            .reader
            .throttle
            .set_rate(rates.fetch_bytes_per_second);
    }

    #[cfg(test)]
    pub(crate) fn download_throttle(&self) -> &crate::throttle::Throttle {
        &self.0.reader.throttle
    }

    /// Replaces what the logs of a shard need to have uploaded. Without a quota that decides the rate of uploads.
    pub fn set_demand(&self, shard: usize, demand: Demand) {
        self.0.writer.change_pace(|it| it.set_demand(shard, demand));
    }

    /// Changes how many segments are uploaded at once. Uploads in progress go on.
    pub fn set_uploads_max(&self, count: usize) {
        self.0.writer.set_uploads_max(count);
    }

    /// The current figures.
    pub fn statistics(&self) -> Statistics {
        let mut statistics = Statistics::default();
        self.0.reader.report(&mut statistics);
        self.0.writer.report(&mut statistics);
        statistics
    }

    /// Checks that the store exists and accepts the credentials. It writes no object.
    pub async fn probe(&self) -> Result<()> {
        let prefix = self.0.prefix.clone();
        self.on_reader(|it| async move { it.backend.probe(&prefix).await })
            .await
    }

    /// A text that differs after a change of the bucket, root or prefix, or if a mount is missing.
    pub async fn location(&self) -> Result<String> {
        let place = self.on_reader(|it| async move { it.backend.location().await });
        Ok(format!("{}, prefix \"{}\"", place.await?, self.0.prefix))
    }

    /// Durably writes or replaces a segment's objects, and returns the custom metadata for its next record.
    ///
    /// Dropping the future cancels the upload. Complete objects stay after that or an error, until [`Store::delete`].
    pub async fn upload(
        &self,
        segment: Arc<Segment>,
        local: SegmentToCopy,
    ) -> Result<Option<Vec<u8>>> {
        self.0.writer.upload(segment, local).await
    }

    /// Deletes what exists of a segment's objects, after an upload of it has ended.
    pub async fn delete(&self, segment: &Segment) -> Result<()> {
        let (writer, segment) = (self.0.writer.clone(), segment.clone());
        self.0
            .writing
            .run(async move { writer.delete(&segment).await })
            .await
    }

    /// Reads batches, and reads ahead. The first poll returns what is cached. Downloads are shared, and continue
    /// if the future is dropped.
    pub async fn read(&self, request: ReadRequest) -> Result<Batches> {
        self.0.reader.read(request).await
    }

    /// The aborted transactions with records in `from..to` whose markers are in `spans`. The first poll returns what
    /// is cached.
    pub async fn aborted(&self, spans: &[Span], from: Offset, to: Offset) -> Result<Aborted> {
        self.0.reader.aborted(spans, from, to).await
    }

    /// The first record of a segment that is at or after both `time` and `from`.
    pub async fn find_time(
        &self,
        segment: &Arc<Segment>,
        time: TimestampMs,
        from: Offset,
    ) -> Result<Option<TimestampAndOffset>> {
        let segment = segment.clone();
        self.on_reader(|it| async move { it.find_time(&segment, time, from).await })
            .await
    }

    /// The leader epochs and the producers at a segment's end. The caller checks their content.
    pub async fn log_state(&self, segment: &Segment) -> Result<LogState> {
        let segment = segment.clone();
        self.on_reader(|it| async move {
            let Indexes {
                snapshot, epochs, ..
            } = it.manifest_of(&segment).await?.indexes;
            let both = it.index_range(&segment, snapshot.start..epochs.end).await?;
            let mut epochs = Bytes::copy_from_slice(&both);
            let snapshot = epochs.split_to(snapshot.len());
            Ok(LogState { epochs, snapshot })
        })
        .await
    }

    /// The whole key of one of a segment's objects.
    pub fn key(&self, segment: &Segment, suffix: Suffix) -> Result<String> {
        key::of(&self.0.prefix, segment, suffix)
    }

    /// The other key prefixes than that of the settings which these segments have recorded.
    pub fn former_prefixes(&self, index: &Index) -> BTreeSet<String> {
        let recorded = index.segments().filter(|it| it.0.custom.is_some());
        let prefixes = recorded.filter_map(|it| Some(key::parts(&self.0.prefix, it.0).ok()?.0));
        prefixes.filter(|it| *it != self.0.prefix).collect()
    }

    /// Whether a segment is under another key prefix than that of the settings.
    pub fn has_former_prefix(&self, segment: &Segment) -> bool {
        key::parts(&self.0.prefix, segment).is_ok_and(|it| it.0 != self.0.prefix)
    }

    /// The custom metadata by which brokers find a segment whose objects are under `prefix`.
    pub(crate) fn custom_metadata(
        &self,
        prefix: &str,
        segment: &Segment,
        stored_bytes: u64,
    ) -> Option<Vec<u8>> {
        let mut fields = self.0.custom_fields;
        fields.prefix |= prefix != self.0.prefix;
        key::custom_metadata(fields, prefix, segment, stored_bytes)
    }

    /// The objects whose keys begin with the prefix and `start`, by key.
    pub async fn list(&self, start: &str) -> Result<Vec<Object>> {
        self.list_under(self.0.prefix.clone(), start).await
    }

    /// Like [`Store::list`], together with the objects under the `former` prefixes.
    pub async fn list_with(&self, former: &BTreeSet<String>, start: &str) -> Result<Vec<Object>> {
        let mut objects = self.list(start).await?;
        for prefix in former.iter().filter(|it| **it != self.0.prefix) {
            objects.extend(self.list_under(prefix.clone(), start).await?);
        }
        // If one prefix begins with another, the shorter one takes the rest for a part of the topic's name.
        let name_bytes = |it: &Object| it.name.as_ref().map_or(usize::MAX, |it| it.topic.len());
        if !former.is_empty() {
            objects.sort_by(|a, b| (&a.key, name_bytes(a)).cmp(&(&b.key, name_bytes(b))));
            objects.dedup_by(|a, b| a.key == b.key);
        }
        Ok(objects)
    }

    async fn list_under(&self, prefix: String, start: &str) -> Result<Vec<Object>> {
        let writer = self.0.writer.clone();
        let start = format!("{prefix}{start}");
        // A long listing must not delay consumers.
        let listing = self.0.writing.run(async move {
            let mut objects = writer.backend.list(&start).await?;
            for object in &mut objects {
                object.name = object.key.strip_prefix(&prefix).and_then(ObjectName::parse);
            }
            objects.sort_unstable_by(|a, b| a.key.cmp(&b.key));
            Ok(objects)
        });
        listing.await
    }

    /// False if a partition's folder has no object of a segment that begins at or after `offset`.
    pub async fn may_have_segment_from(
        &self,
        folder: &str,
        offset: Offset,
        wait_max: Duration,
    ) -> Result<bool> {
        let folder = format!("{}{folder}", self.0.prefix);
        let after = format!("{folder}{:020}", offset.0);
        self.on_reader(|it| async move {
            let found =
                tokio::time::timeout(wait_max, it.backend.has_key_after(&folder, &after)).await;
            found.map_err(|_| {
                ErrorKind::Unavailable
                    .because(format!("{}: no response within {wait_max:?}", it.backend))
            })?
        })
        .await
    }

    /// Reads the manifest with this key.
    pub async fn manifest(&self, key: &str) -> Result<Manifest> {
        let key = key.to_owned();
        self.on_reader(|it| async move { it.manifest(&key).await })
            .await
    }

    /// Reads all indexes of a segment, without checking them.
    pub async fn indexes(&self, segment: &Segment) -> Result<Indexes> {
        let segment = segment.clone();
        self.on_reader(|it| async move {
            let manifest = it.manifest_of(&segment).await?;
            let all = it
                .index_range(&segment, 0..manifest.indexes_bytes() as usize)
                .await?;
            Ok(manifest
                .indexes
                .map(|range| Bytes::copy_from_slice(&all[range.clone()])))
        })
        .await
    }

    /// Writes a segment's `.log` file on the caller's thread, without checking its batches.
    pub async fn download(&self, segment: &Segment, mut file: impl Write) -> Result<()> {
        const STEP_BYTES: usize = 8 << 20;
        let (key, segment) = (self.key(segment, Suffix::Log)?, segment.clone());
        let manifest = self.on_reader(|it| async move { it.manifest_of(&segment).await });
        let chunks = Arc::new(manifest.await?.chunks);
        let failed =
            |error| ErrorKind::Local.because(format!("cannot write a copy of {key}: {error}"));
        for start in (0..chunks.segment_bytes).step_by(STEP_BYTES) {
            let range = start..chunks.segment_bytes.min(start + STEP_BYTES);
            let (key, chunks) = (key.clone(), chunks.clone());
            let bytes =
                self.on_reader(|it| async move { it.log_range(&key, &chunks, range, None).await });
            file.write_all(&bytes.await?).map_err(failed)?;
        }
        file.flush().map_err(failed)
    }

    /// Deletes the objects with these whole keys, up to the first error.
    pub async fn delete_keys(&self, keys: Vec<String>) -> Result<()> {
        let deletions = stream::iter(keys).map(|key| {
            let writer = self.0.writer.clone();
            self.0
                .writing
                .run(async move { writer.backend.delete(&key).await })
        });
        deletions.buffered(PARALLEL_MAX).try_collect().await
    }

    async fn on_reader<T, F>(&self, work: impl FnOnce(Arc<Reader>) -> F) -> Result<T>
    where
        T: Send + 'static,
        F: Future<Output = Result<T>> + Send + 'static,
    {
        self.0.reading.run(work(self.0.reader.clone())).await
    }
}

async fn sweep(reader: Arc<Reader>, writer: Arc<Writer>) {
    loop {
        tokio::time::sleep(SWEEP_INTERVAL).await;
        reader.sweep();
        writer.memory.release_if_idle();
    }
}

impl fmt::Display for Store {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.reader.backend.fmt(f)
    }
}

impl fmt::Debug for Store {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Store({self})")
    }
}
