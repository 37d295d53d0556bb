//! Reads offsets below the local start of a log from the store (KIP-405), on the shard that owns the partition.
//!
//! A read never waits. It returns what the store has cached, or else begins a download and wakes its fetch when that
//! ends. The download outlives the fetch, and its result is kept for the next one of the same offset, so a consumer
//! makes progress even if other partitions always complete its fetches first.
//!
//! `remote_log` finds the segments, `download` reads batches and aborted transactions, and `search` serves ListOffsets.

mod download;
mod failure;
mod remote_log;
pub mod search;

use std::cell::RefCell;
use std::collections::{HashMap, HashSet};
use std::rc::{Rc, Weak};
use std::task::{Context, Poll, Waker};
use std::time::{Duration, Instant};

use bytes::Bytes;
use engine::log::Log;
use engine::{AbortedTransaction, LogReadRange, PlannedTxnIndexLookup};
use node::TopicIdPartition;
use protocol::error::ErrorCode;
use protocol::ids::{LeaderEpoch, Offset};
use ring::event::{OneshotSender, oneshot};

use super::fetch_records::FetchIsolation;
use crate::partition::Partition;
use crate::partition::changes::{Changes, News};
use crate::shard::Shard;
use crate::shard::services::PerShardService;
use download::Downloaded;
pub use download::add_aborted;
pub use failure::ReadFailure;
use failure::{Failure, LastErrors};
use remote_log::RemoteLog;

/// The error of a read during an outage. Clients retry after it, and keep their positions.
const STORE_ERROR: ErrorCode = ErrorCode::KafkaStorageError;
/// That error is returned no sooner than this, since some clients retry at once.
pub const ERROR_DELAY: Duration = Duration::from_millis(500);
/// How long the result of a download is kept. A failed one is not repeated before.
const KEPT_FOR: Duration = Duration::from_secs(1);
const _: () = assert!(ERROR_DELAY.as_millis() < KEPT_FOR.as_millis());
/// The downloads of a shard, running or kept.
const DOWNLOADS_MAX: usize = 4096;

pub enum RemoteRead {
    Records(RemoteRecords),
    /// The store has no later batch below the upper bound, as in a log that was once compacted. The read continues at
    /// the local start.
    Local,
    Wait(StoreWait),
}

/// Why a read has no records yet.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum StoreWait {
    Downloading,
    /// Since this time, because the last result was dropped before its consumer fetched again. That would repeat for as
    /// long as other partitions have records, so the fetch waits for this download even then.
    DownloadingAgain(Instant),
    Failed(ErrorCode),
}

pub struct RemoteRecords {
    /// At least one batch, and only whole ones. They may exceed the read's limit.
    pub bytes: Bytes,
    /// The aborted transactions whose markers are in the store.
    pub aborted: Vec<AbortedTransaction>,
    /// Finds the others, for [`add_aborted`].
    pub aborted_locally: Option<PlannedTxnIndexLookup>,
}

/// The downloads of one shard.
#[derive(Default)]
pub struct RemoteReads {
    downloads: Rc<Downloads>,
    errors: Rc<LastErrors>,
}

impl PerShardService for RemoteReads {}

#[derive(Default)]
struct Downloads {
    by_key: RefCell<HashMap<Key, Download>>,
    /// Up to [`DOWNLOADS_MAX`] recent ones whose records no fetch has taken.
    missed: RefCell<HashSet<Key>>,
}

#[derive(Clone, Copy, PartialEq, Eq, Hash)]
struct Key {
    partition: TopicIdPartition,
    /// After an unclean election the offset may have another record.
    epoch: LeaderEpoch,
    offset: Offset,
    isolation: FetchIsolation,
}

struct Download {
    result: Result<Downloaded, StoreWait>,
    /// They are notified when the download ends, and when it is removed.
    readers: Vec<Weak<Changes>>,
    /// The woken fetches that have not read again. The last one removes the download.
    expected: usize,
    /// Ends the download's task when it is dropped.
    _task: OneshotSender<()>,
}

impl RemoteReads {
    /// Reads from an offset between the log start and the local start. After [`RemoteRead::Wait`], `reader` is notified
    /// when another read is due.
    pub fn read(
        shard: &Shard,
        partition: &Rc<Partition>,
        range: LogReadRange,
        isolation: FetchIsolation,
        reader: &Rc<Changes>,
    ) -> Result<RemoteRead, ErrorCode> {
        if range.offset >= range.upper_bound {
            return Ok(RemoteRead::Local);
        }
        let downloads = &shard.service::<RemoteReads>().downloads;
        let key = Key {
            partition: partition.key,
            epoch: partition.leader_epoch(),
            offset: range.offset,
            isolation,
        };
        let log = partition.log()?;
        let known = downloads.take(&key, |it| it.is_current(&log, range.upper_bound));
        match known.unwrap_or_else(|| downloads.begin(RemoteLog::new(shard, partition), key, range))
        {
            Ok(downloaded) => Ok(complete(downloaded, &log, range.offset)),
            Err(wait) => {
                downloads.add_reader(&key, reader);
                Ok(RemoteRead::Wait(wait))
            }
        }
    }

    /// The last read of a partition that failed, unless its offset was read since.
    pub fn last_error(&self, key: &TopicIdPartition) -> Option<ReadFailure> {
        self.errors.of(key)
    }
}

fn complete(downloaded: Downloaded, log: &Log, from: Offset) -> RemoteRead {
    if downloaded.bytes.is_empty() {
        return RemoteRead::Local;
    }
    let look_up = |_| log.aborted_transactions(from, downloaded.end);
    RemoteRead::Records(RemoteRecords {
        aborted_locally: downloaded
            .searched_to
            .map(look_up)
            .filter(|it| !it.is_empty()),
        bytes: downloaded.bytes,
        aborted: downloaded.aborted,
    })
}

impl Downloads {
    /// The state of a download; `None` if a new one is needed.
    fn take(
        &self,
        key: &Key,
        is_current: impl Fn(&Downloaded) -> bool,
    ) -> Option<Result<Downloaded, StoreWait>> {
        let mut all = self.by_key.borrow_mut();
        let download = all.get_mut(key)?;
        let current = match &download.result {
            Ok(downloaded) => is_current(downloaded).then(|| downloaded.clone()),
            Err(wait) => return Some(Err(*wait)),
        };
        download.expected = download.expected.saturating_sub(1);
        if current.is_none() || download.expected == 0 {
            remove(&mut all, key);
        }
        current.map(Ok)
    }

    /// Returns cached batches at once, and otherwise leaves the download to a task.
    fn begin(
        self: &Rc<Self>,
        log: RemoteLog,
        key: Key,
        range: LogReadRange,
    ) -> Result<Downloaded, StoreWait> {
        if self.by_key.borrow().len() >= DOWNLOADS_MAX {
            return Err(log.report(key.offset, &Failure::TooMany));
        }
        let wait = match self.missed.borrow_mut().remove(&key) {
            true => StoreWait::DownloadingAgain(ring::timer::now()),
            false => StoreWait::Downloading,
        };
        let mut running = Box::pin(log.download(range, key.isolation));
        let mut context = Context::from_waker(Waker::noop());
        let failed = match running.as_mut().poll(&mut context) {
            Poll::Ready(Ok(downloaded)) => return Ok(downloaded),
            Poll::Ready(Err(wait)) => Some(wait),
            Poll::Pending => None,
        };
        let wait = failed.unwrap_or(wait);
        let (task, removed) = oneshot();
        let download = Download {
            result: Err(wait),
            readers: Vec::new(),
            expected: 0,
            _task: task,
        };
        self.by_key.borrow_mut().insert(key, download);
        let all = self.clone();
        ring::spawn(async move {
            if failed.is_none() {
                all.end(&key, running.await);
            }
            if ring::timer::timeout(KEPT_FOR, removed).await.is_err() {
                all.expire(key);
            }
        });
        Err(wait)
    }

    fn end(&self, key: &Key, result: Result<Downloaded, StoreWait>) {
        let mut all = self.by_key.borrow_mut();
        let download = all.get_mut(key).expect("a running download is not removed");
        download.result = result;
        download.expected = download.wake_readers();
    }

    fn expire(&self, key: Key) {
        let (mut all, mut missed) = (self.by_key.borrow_mut(), self.missed.borrow_mut());
        if missed.len() >= DOWNLOADS_MAX {
            missed.clear();
        }
        missed.extend(all[&key].result.is_ok().then_some(key));
        remove(&mut all, &key);
    }

    fn add_reader(&self, key: &Key, reader: &Rc<Changes>) {
        let mut all = self.by_key.borrow_mut();
        let download = match all.contains_key(key) {
            true => all.get_mut(key),
            // There was no room for it, so it waits for any other.
            false => all.values_mut().next(),
        };
        let readers = &mut download.expect("a read waits for a download").readers;
        readers.retain(|it| it.strong_count() > 0 && it.as_ptr() != Rc::as_ptr(reader));
        readers.push(Rc::downgrade(reader));
    }
}

impl Download {
    /// Returns their number.
    fn wake_readers(&mut self) -> usize {
        let readers = Vec::from_iter(self.readers.drain(..).filter_map(|it| it.upgrade()));
        readers.iter().for_each(|it| it.add(News::UNKNOWN));
        readers.len()
    }
}

fn remove(all: &mut HashMap<Key, Download>, key: &Key) {
    if let Some(mut download) = all.remove(key) {
        download.wake_readers();
    }
}
