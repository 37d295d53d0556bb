//! Loads each value once for all who need it, and decides which is evicted next.
//!
//! A value that a reader is expected to need is not evicted before that time is over. With too many readers, some
//! therefore wait, where a plain LRU would have all of them load their values again and again.
//!
//! Shards take the lock, so nothing is loaded or freed under it.

use std::collections::{BTreeSet, HashMap};
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use futures_util::future::BoxFuture;
use protocol::ids::Uuid;
use tokio::runtime::Handle;
use tokio::sync::SetOnce;

use crate::worker::spawn;
use crate::{ErrorKind, Result, lock};

const LOADING_MAX: usize = 4096;
/// After a failure the next load of that value begins this much later. Clients fetch again at once.
const RETRY_PAUSE: Duration = Duration::from_millis(250);
const IDLE_MAX: Duration = Duration::from_secs(60);
/// What an entry takes besides its value.
const ENTRY_BYTES: usize = 384;

/// A segment's id, and a position in it.
pub(super) type Key = (Uuid, usize);
pub(super) type Load<V> = BoxFuture<'static, Result<V>>;

/// Whether a value will be needed again.
#[derive(Clone, Copy)]
pub(super) enum Use {
    Finished,
    ExpectedWithin(Duration),
}

/// Lower ranks are evicted first.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Rank {
    FinishedAt(Instant),
    ExpectedUntil(Instant),
}

pub(super) struct Cache<V> {
    state: Mutex<State<V>>,
    worker: Handle,
    /// The newest finished value stays even if it is larger.
    finished_bytes_max: usize,
    size_of: fn(&V) -> usize,
}

struct State<V> {
    loaded: HashMap<Key, Entry<V>>,
    order: BTreeSet<(Rank, Key)>,
    finished_bytes: usize,
    loading: HashMap<Key, Arc<SetOnce<Result<V>>>>,
    /// When a value that has failed may be loaded again.
    retry_at: HashMap<Key, Instant>,
}

struct Entry<V> {
    value: V,
    bytes: usize,
    rank: Rank,
}

impl<V: Clone + Send + Sync + 'static> Cache<V> {
    pub fn new(worker: &Handle, finished_bytes_max: usize, size_of: fn(&V) -> usize) -> Arc<Self> {
        let state = Mutex::new(State {
            loaded: HashMap::new(),
            order: BTreeSet::new(),
            finished_bytes: 0,
            loading: HashMap::new(),
            retry_at: HashMap::new(),
        });
        let worker = worker.clone();
        Arc::new(Cache {
            state,
            worker,
            finished_bytes_max,
            size_of,
        })
    }

    /// Returns a value, and loads it if necessary.
    pub async fn get(
        self: &Arc<Self>,
        key: Key,
        usage: Use,
        load: impl FnOnce() -> Load<V>,
    ) -> Result<V> {
        if let Some(value) = self.mark(key, usage) {
            return Ok(value);
        }
        self.start(key, usage, load).wait().await.clone()
    }

    /// Begins to load a value unless it is loaded or loading, and returns where the result will be.
    pub fn start(
        self: &Arc<Self>,
        key: Key,
        usage: Use,
        load: impl FnOnce() -> Load<V>,
    ) -> Arc<SetOnce<Result<V>>> {
        let mut state = lock(&self.state);
        if let Some(entry) = state.loaded.get(&key) {
            return Arc::new(Ok(entry.value.clone()).into());
        }
        if let Some(slot) = state.loading.get(&key) {
            return slot.clone();
        }
        if state.loading.len() >= LOADING_MAX {
            let cause = format!("{LOADING_MAX} downloads from the store are waiting");
            return Arc::new(Err(ErrorKind::Busy.because(cause)).into());
        }
        let slot = Arc::new(SetOnce::new());
        state.loading.insert(key, slot.clone());
        let retry_at = state.retry_at.remove(&key);
        drop(state);
        let (this, load) = (self.clone(), load());
        spawn(&self.worker, async move {
            if let Some(time) = retry_at {
                tokio::time::sleep_until(time.into()).await;
            }
            this.complete(key, usage, load.await);
        });
        slot
    }

    /// Notes the next use of a loaded value, and returns it.
    pub fn mark(&self, key: Key, usage: Use) -> Option<V> {
        let mut state = lock(&self.state);
        let Entry { value, bytes, .. } = state.remove(key)?;
        state.insert(key, value.clone(), bytes, usage);
        Some(value)
    }

    /// Drops a value that has turned out to be damaged.
    pub fn reject(&self, key: Key) {
        let _entry = lock(&self.state).remove(key);
        lock(&self.state)
            .retry_at
            .insert(key, Instant::now() + RETRY_PAUSE);
    }

    /// Drops a finished value, or else one that was expected more than `overdue` ago. Returns whether there was one.
    pub fn evict(&self, overdue: Duration) -> bool {
        self.evict_first_if(&|rank, _| match rank {
            Rank::FinishedAt(_) => true,
            Rank::ExpectedUntil(time) => time.elapsed() > overdue,
        })
    }

    pub fn drop_idle(&self) {
        let now = Instant::now();
        let mut state = lock(&self.state);
        state.retry_at.retain(|_, time| *time > now);
        let is_idle = |&(Rank::FinishedAt(time) | Rank::ExpectedUntil(time), _): &(Rank, Key)| {
            time + IDLE_MAX < now
        };
        let idle: Vec<_> = state.order.iter().copied().filter(is_idle).collect();
        drop(state);
        for (_, key) in idle {
            let _entry = lock(&self.state).remove(key);
        }
    }

    pub fn ready(&self, key: Key) -> Option<V> {
        Some(lock(&self.state).loaded.get(&key)?.value.clone())
    }

    /// Whether the value is loaded or loading, or has failed in the last seconds.
    pub fn contains(&self, key: Key) -> bool {
        let state = lock(&self.state);
        state.loaded.contains_key(&key)
            || state.loading.contains_key(&key)
            || state.retry_at.contains_key(&key)
    }

    pub fn finished_bytes(&self) -> usize {
        lock(&self.state).finished_bytes
    }

    pub fn loading(&self) -> usize {
        lock(&self.state).loading.len()
    }

    fn complete(&self, key: Key, usage: Use, result: Result<V>) {
        let bytes = result
            .as_ref()
            .map_or(0, |value| ENTRY_BYTES + (self.size_of)(value));
        while self
            .evict_first_if(&|_, finished| finished > self.finished_bytes_max.saturating_sub(bytes))
        {
        }
        let mut state = lock(&self.state);
        match &result {
            Ok(value) => state.insert(key, value.clone(), bytes, usage),
            Err(_) => _ = state.retry_at.insert(key, Instant::now() + RETRY_PAUSE),
        }
        let slot = state
            .loading
            .remove(&key)
            .expect("only its load removes a slot");
        drop(state);
        let _ = slot.set(result);
    }

    /// `may_go` gets the lowest rank, and the bytes of finished values.
    fn evict_first_if(&self, may_go: &dyn Fn(Rank, usize) -> bool) -> bool {
        let mut state = lock(&self.state);
        let entry = match state.order.first() {
            Some(&(rank, key)) if may_go(rank, state.finished_bytes) => state.remove(key),
            _ => None,
        };
        drop(state);
        entry.is_some()
    }
}

impl<V> State<V> {
    fn insert(&mut self, key: Key, value: V, bytes: usize, usage: Use) {
        let rank = match usage {
            Use::ExpectedWithin(time) => Rank::ExpectedUntil(Instant::now() + time),
            Use::Finished => {
                self.finished_bytes += bytes;
                Rank::FinishedAt(Instant::now())
            }
        };
        self.order.insert((rank, key));
        self.loaded.insert(key, Entry { value, bytes, rank });
    }

    fn remove(&mut self, key: Key) -> Option<Entry<V>> {
        let entry = self.loaded.remove(&key)?;
        self.order.remove(&(entry.rank, key));
        if let Rank::FinishedAt(_) = entry.rank {
            self.finished_bytes -= entry.bytes;
        }
        Some(entry)
    }
}
