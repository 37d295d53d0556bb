//! Gives memory and quota to downloads: in order to those that a reader waits for, and what is left to read-ahead.
//!
//! Memory is allocated only under `allocating`, so what was found free there stays free.

use std::sync::Arc;
use std::time::Duration;

use tokio::sync::Mutex;
use tokio::time::timeout;

use super::Reader;
use crate::memory::{Buffer, Memory};
use crate::{ErrorKind, Result, lock};

const WAIT_MAX: Duration = Duration::from_secs(30);
/// How often the first in line looks for blocks that may be evicted by now.
const RECHECK_INTERVAL: Duration = Duration::from_millis(5);
/// Read-ahead takes the memory of a block that was expected this long ago.
const ABANDONED_AFTER: Duration = Duration::from_secs(10);

pub(super) struct Admission {
    pub memory: Arc<Memory>,
    bytes_max: usize,
    /// Held by the download that is first in line.
    line: Mutex<()>,
    allocating: std::sync::Mutex<()>,
    /// Has a second reference while that download waits for memory to be freed.
    exhausted: Arc<()>,
}

/// The buffers of one download, or their lengths.
#[derive(Clone, Copy)]
pub(crate) struct Buffers<T = Buffer> {
    /// For the bytes of the object.
    pub stored: T,
    /// Empty unless the object is compressed.
    pub decompressed: T,
}

impl Admission {
    pub fn new(bytes_max: usize, spare_bytes_max: usize) -> Admission {
        Admission {
            memory: Memory::new(spare_bytes_max),
            bytes_max,
            line: Mutex::new(()),
            allocating: std::sync::Mutex::default(),
            exhausted: Arc::default(),
        }
    }

    pub fn has_waiters(&self) -> bool {
        self.line.try_lock().is_err()
    }

    /// Whether a download waits for memory to be freed. Any thread may ask.
    pub fn is_exhausted(&self) -> bool {
        Arc::strong_count(&self.exhausted) > 1
    }

    /// What is larger than the whole budget is admitted alone. `evict` returns whether it has dropped something.
    pub async fn wait(
        &self,
        lengths: Buffers<usize>,
        evict: &(dyn Fn() -> bool + Sync),
    ) -> Result<Buffers> {
        let admitted = timeout(WAIT_MAX, async {
            let _first = self.line.lock().await;
            loop {
                {
                    let _allocating = lock(&self.allocating);
                    if self.make_room(lengths, self.bytes_max, evict)
                        || self.memory.used_bytes() == 0
                    {
                        return self.allocate(lengths);
                    }
                }
                let _exhausted = self.exhausted.clone();
                let _ = timeout(RECHECK_INTERVAL, self.memory.freed.notified()).await;
            }
        });
        admitted
            .await
            .map_err(|_| waited_for("memory, which rsm.config.fetch.chunk.cache.size limits"))?
    }

    fn make_room(
        &self,
        lengths: Buffers<usize>,
        bytes_max: usize,
        evict: &dyn Fn() -> bool,
    ) -> bool {
        let needed = Memory::size_of(lengths.stored) + Memory::size_of(lengths.decompressed);
        while self.memory.used_bytes() + needed > bytes_max {
            if !evict() {
                return false;
            }
        }
        true
    }

    fn allocate(&self, lengths: Buffers<usize>) -> Result<Buffers> {
        Ok(Buffers {
            stored: self.memory.allocate(lengths.stored)?,
            decompressed: self.memory.allocate(lengths.decompressed)?,
        })
    }
}

impl Reader {
    pub(super) async fn wait_for_quota(&self, bytes: usize) -> Result<()> {
        let passed = timeout(WAIT_MAX, self.throttle.pass(bytes)).await;
        passed.map_err(|_| waited_for("remote.log.manager.fetch.max.bytes.per.second"))
    }

    pub(super) async fn wait_for_memory(&self, lengths: Buffers<usize>) -> Result<Buffers> {
        self.admission
            .wait(lengths, &|| self.blocks.evict(Duration::ZERO))
            .await
    }

    /// Admits a download if no other waits, and if at most `share` of the budget is used then.
    pub(super) fn try_admit(&self, lengths: Buffers<usize>, share: f64) -> Option<Buffers> {
        let bytes_max = (self.admission.bytes_max as f64 * share) as usize;
        let evict = || self.blocks.evict(ABANDONED_AFTER);
        let _allocating = lock(&self.admission.allocating);
        if self.admission.has_waiters() || !self.admission.make_room(lengths, bytes_max, &evict) {
            return None;
        }
        self.throttle.try_pass(lengths.stored)?;
        self.admission.allocate(lengths).ok()
    }
}

fn waited_for(what: &str) -> crate::Error {
    ErrorKind::Busy.because(format!(
        "a download from the store has waited {WAIT_MAX:?} for {what}"
    ))
}
