//! Loads the blocks and layouts that a consumer needs next, also those of later segments.
//!
//! A partition's window grows while its consumers wait for downloads, so a slow consumer or a single seek costs
//! little. The further ahead a block is, the emptier the cache must be: few consumers get long windows, and many
//! get equally short ones.

use std::collections::HashMap;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use tiering::{PartitionId, Segment};

use super::cache::Use;
use super::{Reader, download};
use crate::lock;
use crate::memory::BLOCK_BYTES;
use crate::worker::spawn;

const WINDOW_BYTES_MIN: usize = 2 * BLOCK_BYTES;
const EXPECTED: Use = Use::ExpectedWithin(Duration::from_secs(10));
/// How full the cache may get for the next block, and for one at the end of the largest window.
const SHARE_NEAR: f64 = 0.75;
const SHARE_FAR: f64 = 0.4;
/// How many windows ahead layouts are loaded. One takes two requests in turn, before those of its blocks.
const LAYOUT_WINDOWS: usize = 3;

/// How a consumer has found its block.
#[derive(Clone, Copy)]
pub(super) enum Access {
    InTime,
    /// It reads in order, and has to wait.
    Late,
    /// It has moved elsewhere, or memory is short.
    Unexpected,
}

/// The bytes to read ahead in the partitions that were read lately.
pub(super) struct Windows {
    bytes: Mutex<HashMap<PartitionId, usize>>,
    bytes_max: usize,
}

impl Windows {
    pub fn new(bytes_max: usize) -> Windows {
        let bytes = Mutex::default();
        Windows { bytes, bytes_max }
    }

    pub fn shrink(&self) {
        lock(&self.bytes).retain(|_, bytes| {
            *bytes -= *bytes / 4;
            *bytes > WINDOW_BYTES_MIN
        });
    }

    fn adapt(&self, partition: &PartitionId, access: Access) -> usize {
        let mut all = lock(&self.bytes);
        let bytes = all.entry(partition.clone()).or_insert(WINDOW_BYTES_MIN);
        let wanted = match access {
            Access::InTime => *bytes,
            Access::Late => *bytes * 2,
            Access::Unexpected => *bytes / 2,
        };
        *bytes = wanted.max(WINDOW_BYTES_MIN).min(self.bytes_max);
        *bytes
    }
}

impl Reader {
    /// Has the worker read ahead, from block `first` of the first segment on.
    pub(super) fn read_ahead(
        self: &Arc<Self>,
        segments: &[Arc<Segment>],
        first: usize,
        access: Access,
    ) {
        let (this, segments, asked_at) = (self.clone(), segments.to_vec(), self.read_count());
        spawn(&self.worker, async move {
            let window = this.windows.adapt(&segments[0].id.partition, access);
            if !this.admission.has_waiters() {
                this.fill(&segments, first, window, asked_at);
            }
        });
    }

    fn fill(
        self: &Arc<Self>,
        segments: &[Arc<Segment>],
        mut first: usize,
        mut window: usize,
        asked_at: u64,
    ) {
        let mut distance = 0;
        for segment in segments {
            let first = std::mem::take(&mut first);
            if distance >= window * LAYOUT_WINDOWS {
                return;
            }
            let key = (segment.id.uuid, 0);
            let Some(layout) = self.layouts.ready(key) else {
                if !self.layouts.contains(key) {
                    self.layouts
                        .start(key, Use::Finished, || self.load_layout(segment));
                }
                distance += segment.size as usize;
                continue;
            };
            for number in first..layout.block_count() {
                let (key, range) = (layout.key(number), layout.download_range(number));
                if distance >= window {
                    distance += segment.size as usize - range.start;
                    break;
                }
                // The consumer may have passed the block meanwhile.
                if !self.blocks.contains(key)
                    && layout.finished_at[number].load(Relaxed) <= asked_at
                {
                    let farness = distance as f64 / self.windows.bytes_max as f64;
                    let share = SHARE_NEAR - (SHARE_NEAR - SHARE_FAR) * farness;
                    match self.try_admit(download::lengths(&layout.chunks, &range), share) {
                        None => window = distance,
                        buffers => {
                            _ = self
                                .blocks
                                .start(key, EXPECTED, || self.load_block(&layout, number, buffers))
                        }
                    }
                }
                distance += range.len();
            }
        }
    }
}
