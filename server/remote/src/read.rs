//! Serves consumers from blocks: about 1 MiB of whole batches, which a fetch takes without a copy.
//!
//! 1. A segment's `layout` says where its blocks begin. It is a small part of the offset index.
//! 2. A `block` is loaded once into the `cache`, and checked. It waits for `admission` to memory, then for its `download`.
//! 3. `ahead` loads the next blocks and layouts while memory is plentiful.
//!
//! `search` finds aborted transactions and times. Callers look into the caches on their own threads; all else runs
//! on the worker. Invariant: nothing here waits for memory while it holds some.

mod admission;
mod ahead;
mod block;
mod cache;
mod download;
mod layout;
mod search;

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::Duration;

use bytes::Bytes;
use config::tiering::StoreConfig;
use protocol::ids::Offset;
use tiering::Segment;
use tokio::runtime::Handle;
use tokio::sync::Semaphore;

use self::admission::Admission;
use self::ahead::{Access, Windows};
use self::block::Block;
use self::cache::{Cache, Use};
use self::layout::Layout;
pub use self::search::Aborted;
use crate::backend::Backend;
use crate::throttle::Throttle;
use crate::{Result, Statistics};

/// How many of the next segments a read can use, if they are small.
pub const SEGMENTS_AHEAD: usize = 32;
const DOWNLOADS_MAX: usize = 64;
/// A block that was not read to its end stays for the next fetch, even if other consumers wait for its memory.
const UNFINISHED: Use = Use::ExpectedWithin(Duration::from_secs(2));

/// Asks for the batches from an offset on.
#[derive(Clone, Debug)]
pub struct ReadRequest {
    /// The segment with the offset, and up to [`SEGMENTS_AHEAD`] that follow it in the log.
    pub segments: Vec<Arc<Segment>>,
    /// The first batch is the one with this offset, or else the next.
    pub offset: Offset,
    /// The first batch is returned even if it is larger.
    pub bytes_max: usize,
}

/// Whole batches of one segment, with checked CRCs.
#[derive(Clone, Debug)]
pub struct Batches {
    /// Empty if the segments have no batch from the offset on. They count as cached until they are dropped.
    pub bytes: Bytes,
    /// The offset after the last batch. Without batches, the end of the last segment.
    pub end: Offset,
}

pub(crate) struct Reader {
    pub backend: Backend,
    pub throttle: Throttle,
    prefix: String,
    worker: Handle,
    bytes_max: usize,
    admission: Admission,
    /// Apart from the blocks, which responses can hold for long: new replicas must not wait for consumers.
    index_admission: Admission,
    downloads: Semaphore,
    blocks: Arc<Cache<Block>>,
    layouts: Arc<Cache<Arc<Layout>>>,
    /// The `.txnindex` of segments; empty for one that has none.
    aborts: Arc<Cache<Bytes>>,
    windows: Windows,
    hits: AtomicU64,
    misses: AtomicU64,
    downloaded_bytes: AtomicU64,
}

impl Reader {
    pub fn new(config: &StoreConfig, backend: Backend, worker: &Handle) -> Reader {
        // Layouts, aborts, downloads of indexes and spare buffers get one share each, and blocks the rest.
        let share = config.cache_bytes_max / 16;
        Reader {
            backend,
            throttle: Throttle::new(u64::MAX),
            prefix: config.prefix.clone(),
            worker: worker.clone(),
            bytes_max: config.cache_bytes_max,
            admission: Admission::new(config.cache_bytes_max - 4 * share, share),
            index_admission: Admission::new(share, 0),
            downloads: Semaphore::new(DOWNLOADS_MAX),
            blocks: Cache::new(worker, 2 * share, Block::memory_bytes),
            layouts: Cache::new(worker, share, |it: &Arc<Layout>| it.memory_bytes()),
            aborts: Cache::new(worker, share, Bytes::len),
            windows: Windows::new(config.read_ahead_bytes_max),
            hits: AtomicU64::new(0),
            misses: AtomicU64::new(0),
            downloaded_bytes: AtomicU64::new(0),
        }
    }

    pub async fn read(self: &Arc<Self>, request: ReadRequest) -> Result<Batches> {
        let mut offset = request.offset;
        for at in 0..request.segments.len() {
            let segments = &request.segments[at..];
            if let Some(batches) = self.read_first(segments, offset, request.bytes_max).await? {
                return Ok(batches);
            }
            offset = offset.max(segments[0].end);
        }
        Ok(Batches {
            bytes: Bytes::new(),
            end: offset,
        })
    }

    /// Reads in the first of `segments`.
    async fn read_first(
        self: &Arc<Self>,
        segments: &[Arc<Segment>],
        offset: Offset,
        bytes_max: usize,
    ) -> Result<Option<Batches>> {
        if offset >= segments[0].end {
            return Ok(None);
        }
        let layout = self.layout(&segments[0]).await?;
        for number in layout.block_of(offset)..layout.block_count() {
            let key = layout.key(number);
            let block = match self.blocks.ready(key) {
                Some(block) => {
                    self.hits.fetch_add(1, Relaxed);
                    block
                }
                None => {
                    self.misses.fetch_add(1, Relaxed);
                    let is_new = layout.finished_at[number].load(Relaxed) == 0;
                    let is_sequential = (number == 0 && is_new) || self.blocks.contains(key);
                    let access = if is_sequential {
                        Access::Late
                    } else {
                        Access::Unexpected
                    };
                    self.blocks
                        .start(key, UNFINISHED, || self.load_block(&layout, number, None));
                    self.read_ahead(segments, number + 1, access);
                    self.block(&layout, number).await?
                }
            };
            let batches = block.batches(offset, bytes_max);
            if batches.is_none() {
                self.require_whole(key, &block)?;
            }
            if batches.as_ref().is_some_and(|it| it.end < block.end) {
                self.blocks.mark(key, UNFINISHED);
            } else {
                layout.finished_at[number].store(self.read_count(), Relaxed);
                self.blocks.mark(key, Use::Finished);
                self.read_ahead(segments, number + 1, Access::InTime);
            }
            if batches.is_some() {
                return Ok(batches);
            }
        }
        Ok(None)
    }

    /// Grows with each read of a block, and so orders them.
    fn read_count(&self) -> u64 {
        self.hits.load(Relaxed) + self.misses.load(Relaxed)
    }

    pub fn sweep(&self) {
        self.blocks.drop_idle();
        self.layouts.drop_idle();
        self.aborts.drop_idle();
        self.windows.shrink();
        self.admission.memory.release_if_idle();
    }

    pub fn report(&self, statistics: &mut Statistics) {
        let small = self.layouts.finished_bytes()
            + self.aborts.finished_bytes()
            + self.index_admission.memory.used_bytes();
        statistics.cache_bytes = (self.admission.memory.used_bytes() + small) as u64;
        statistics.cache_bytes_max = self.bytes_max as u64;
        statistics.cache_hits = self.hits.load(Relaxed);
        statistics.cache_misses = self.misses.load(Relaxed);
        statistics.downloads = (DOWNLOADS_MAX - self.downloads.available_permits()) as u64;
        statistics.downloads_max = DOWNLOADS_MAX as u64;
        statistics.downloaded_bytes = self.downloaded_bytes.load(Relaxed);
        let loading = self.blocks.loading() + self.layouts.loading() + self.aborts.loading();
        statistics.reads_waiting = (loading as u64).saturating_sub(statistics.downloads);
        statistics.is_memory_awaited = self.admission.is_exhausted();
    }
}
