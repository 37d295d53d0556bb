//! Uploads and deletes segments, on a worker of low priority.
//!
//! `source` reads the local file, `check` verifies its batches, and `parts` sends them at the rate of `pace`. The
//! manifest is written last and deleted first, so a segment that has one is complete.
//!
//! Invariant: the changes of one segment happen in turn. A cancelled upload keeps its turn until a request that
//! creates an object has ended, so that the object cannot appear after its deletion.

mod check;
pub(crate) mod pace;
mod parts;
mod source;

use std::collections::HashMap;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering::Relaxed};
use std::sync::{Arc, Mutex, Weak};

use bytes::Bytes;
use config::tiering::StoreConfig;
use engine::SegmentToCopy;
use object_store::PutPayload;
use protocol::ids::Uuid;
use tiering::Segment;
use tokio::runtime::Handle;
use tokio::sync::{OwnedMutexGuard, Semaphore, oneshot};

use self::pace::Pace;
use self::parts::Parts;
use self::source::Source;
use crate::backend::Backend;
use crate::format::key;
use crate::memory::Memory;
use crate::throttle::{Credit, Throttle};
use crate::worker::{PARALLEL_MAX, spawn, stopped};
use crate::{ErrorKind, Indexes, Manifest, Result, Statistics, Suffix, lock};

/// Gets the result of an upload, and is closed if that is cancelled.
type Caller = oneshot::Sender<Result<Option<Vec<u8>>>>;

pub(crate) struct Writer {
    pub backend: Backend,
    pub memory: Arc<Memory>,
    pace: Mutex<Pace>,
    throttle: Throttle,
    config: StoreConfig,
    worker: Handle,
    uploads: Semaphore,
    uploads_max: AtomicUsize,
    deletions: Semaphore,
    turns: Mutex<HashMap<Uuid, Weak<tokio::sync::Mutex<()>>>>,
    uploaded_bytes: AtomicU64,
}

impl Writer {
    pub fn new(config: &StoreConfig, backend: Backend, worker: &Handle) -> Writer {
        let pace = Pace::default();
        backend.body_rate.set(pace.body_bytes_per_second());
        Writer {
            memory: Memory::new(config.uploads_max * 2 * backend.part_bytes),
            backend,
            throttle: Throttle::new(pace.bytes_per_second()),
            pace: Mutex::new(pace),
            config: config.clone(),
            worker: worker.clone(),
            uploads: Semaphore::new(config.uploads_max),
            uploads_max: AtomicUsize::new(config.uploads_max),
            deletions: Semaphore::new(PARALLEL_MAX),
            turns: Mutex::default(),
            uploaded_bytes: AtomicU64::new(0),
        }
    }

    /// Any thread may poll this.
    pub async fn upload(
        self: &Arc<Self>,
        segment: Arc<Segment>,
        local: SegmentToCopy,
    ) -> Result<Option<Vec<u8>>> {
        let (this, (mut caller, result)) = (self.clone(), oneshot::channel());
        spawn(&self.worker, async move {
            let result = this.write_objects(&segment, local, &mut caller).await;
            let _ = caller.send(result);
        });
        result.await.unwrap_or_else(stopped)
    }

    pub async fn delete(&self, segment: &Segment) -> Result<()> {
        let _turn = self.turn(segment).await;
        let _slot = self.deletions.acquire().await;
        for suffix in Suffix::ALL.into_iter().rev() {
            self.backend
                .delete(&key::of(&self.config.prefix, segment, suffix)?)
                .await?;
        }
        Ok(())
    }

    pub fn change_pace(&self, change: impl FnOnce(&mut Pace)) {
        let mut pace = lock(&self.pace);
        change(&mut pace);
        self.throttle.set_rate(pace.bytes_per_second());
        self.backend.body_rate.set(pace.body_bytes_per_second());
    }

    pub fn set_uploads_max(self: &Arc<Self>, count: usize) {
        let before = self.uploads_max.swap(count, Relaxed);
        self.uploads.add_permits(count.saturating_sub(before));
        let excess = before.saturating_sub(count);
        let in_use = excess - self.uploads.forget_permits(excess);
        if in_use > 0 {
            let this = self.clone();
            spawn(&self.worker, async move {
                if let Ok(permits) = this.uploads.acquire_many(in_use as u32).await {
                    permits.forget();
                }
            });
        }
    }

    pub fn report(&self, statistics: &mut Statistics) {
        statistics.uploads_max = self.uploads_max.load(Relaxed) as u64;
        statistics.uploads = statistics
            .uploads_max
            .saturating_sub(self.uploads.available_permits() as u64);
        statistics.upload_bytes_per_second_max = self.throttle.rate();
        statistics.backlog_bytes_behind_quota = lock(&self.pace).backlog_behind_quota();
        statistics.uploaded_bytes = self.uploaded_bytes.load(Relaxed);
    }

    async fn write_objects(
        &self,
        segment: &Segment,
        local: SegmentToCopy,
        caller: &mut Caller,
    ) -> Result<Option<Vec<u8>>> {
        let admitted = async { Ok((self.turn(segment).await, self.uploads.acquire().await)) };
        let _admitted = unless_cancelled(caller, admitted).await?;
        let key = |suffix| key::of(&self.config.prefix, segment, suffix);
        let indexes: Indexes = Indexes {
            offset: local.indexes.offsets.into(),
            time: local.indexes.times.into(),
            snapshot: local.indexes.snapshot.into(),
            epochs: local.indexes.epochs.into(),
            transactions: local.indexes.transactions.map(Bytes::from),
        };
        let mut source = Source::open(local.log, segment, &indexes, &self.config).await?;

        let mut parts = Parts::new(self, key(Suffix::Log)?);
        let sent = unless_cancelled(caller, self.send_log(&mut source, &mut parts)).await;
        parts.end(sent).await?;

        let mut end = 0;
        let manifest = Manifest {
            segment: Some(segment.clone()),
            chunks: source.into_chunks(),
            indexes: indexes.map(|index| {
                end += index.len();
                end - index.len()..end
            }),
        };
        let mut stored_bytes = manifest.log_bytes();
        let indexes = PutPayload::from_iter(indexes.iter().cloned());
        for (suffix, content) in [
            (Suffix::Indexes, indexes),
            (Suffix::Manifest, manifest.encode().into()),
        ] {
            if caller.is_closed() {
                return cancelled();
            }
            // They do not wait behind the parts of other segments.
            self.throttle.count(content.content_length() as i64);
            stored_bytes += content.content_length() as u64;
            self.put(&key(suffix)?, content).await?;
        }
        Ok(key::custom_metadata(
            self.config.custom_fields,
            &self.config.prefix,
            segment,
            stored_bytes,
        ))
    }

    /// Waits for the rate before it reads each part. If uploads took turns piece by piece, their parts would
    /// all be full, and be sent, at the same moment.
    async fn send_log(&self, source: &mut Source<'_>, parts: &mut Parts<'_>) -> Result<()> {
        let mut credit = Credit::new(&self.throttle);
        loop {
            let rest_of_part = source.unread_bytes().min(parts.free_bytes());
            credit.raise_to(rest_of_part).await;
            let Some(piece) = source.next(&self.memory).await? else {
                drop(credit);
                return parts.flush().await;
            };
            credit.spend(piece.len());
            parts.push(piece).await?;
        }
    }

    async fn put(&self, key: &str, content: PutPayload) -> Result<()> {
        let bytes = content.content_length() as u64;
        self.backend.put(key, content).await?;
        self.uploaded_bytes.fetch_add(bytes, Relaxed);
        Ok(())
    }

    async fn turn(&self, segment: &Segment) -> OwnedMutexGuard<()> {
        let turn = {
            let mut turns = lock(&self.turns);
            if turns.len() == turns.capacity() {
                turns.retain(|_, turn| turn.strong_count() > 0);
            }
            let entry = turns.entry(segment.id.uuid).or_default();
            let turn = entry.upgrade().unwrap_or_default();
            *entry = Arc::downgrade(&turn);
            turn
        };
        turn.lock_owned().await
    }
}

async fn unless_cancelled<T>(
    caller: &mut Caller,
    work: impl Future<Output = Result<T>>,
) -> Result<T> {
    tokio::select! {
        biased;
        () = caller.closed() => cancelled(),
        result = work => result,
    }
}

fn cancelled<T>() -> Result<T> {
    Err(ErrorKind::Local.because("the upload was cancelled"))
}
