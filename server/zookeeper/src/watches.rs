//! The watches of a session, which outlive its connections.
//!
//! ZooKeeper forgets watches with the connection. They are set again on the next one, each by a request whose
//! response shows whether the znode has changed meanwhile. Other requests do not wait for that, and the watches
//! of topics come last: the controller knows the brokers at once, however many topics there are.
//!
//! Invariant: only watchers of the current connection are polled, and only under the lock.

use std::collections::{HashMap, VecDeque};
use std::pin::Pin;
use std::sync::{Arc, Mutex, MutexGuard};
use std::task::{Context, Poll, Waker};

use controller::zookeeper::{ConfigEntity, ZnodePath};
use zookeeper_client::{Client, Error, OneshotWatcher, Stat};

use super::ZnodeChangeFuture;

/// The number of requests for watches that are under way at once. Another request waits behind up to these.
const RESTORED_AT_ONCE: usize = 100;

/// Distinguishes the ZooKeeper connections of a process.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ZkConnectionNumber(pub u64);

/// What was read when a watch was set: the transactions that created the znode and that last changed it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum WatchedZnodeZxids {
    /// Its content; `None` if it did not exist.
    Content(Option<(i64, i64)>),
    /// The list of its children.
    Children(i64, i64),
}

impl WatchedZnodeZxids {
    pub fn content(stat: Option<&Stat>) -> WatchedZnodeZxids {
        WatchedZnodeZxids::Content(stat.map(|stat| (stat.czxid, stat.mzxid)))
    }

    pub fn children(stat: &Stat) -> WatchedZnodeZxids {
        WatchedZnodeZxids::Children(stat.czxid, stat.pzxid)
    }
}

/// The watches that are waited for, on any thread. Clones share them.
#[derive(Clone, Default)]
pub struct SharedZkWatchTable(Arc<Mutex<ZkWatchTable>>);

#[derive(Default)]
struct ZkWatchTable {
    /// The connection that has the watches.
    current: Option<ZkConnectionNumber>,
    last_id: u64,
    /// A watch is removed when it has ended.
    waiting: HashMap<u64, ZnodeWatch>,
}

struct ZnodeWatch {
    znode: ZnodePath,
    seen: WatchedZnodeZxids,
    /// `None` until it is set on the current connection.
    watcher: Option<ZnodeChangeFuture>,
    waker: Waker,
}

/// The future of a watch. Dropping it removes the watch.
struct ZnodeWatchFuture {
    watches: SharedZkWatchTable,
    id: u64,
}

impl SharedZkWatchTable {
    /// Adds a watch that was set on `connection`. It has ended already if that is lost.
    pub fn add(
        &self,
        connection: ZkConnectionNumber,
        znode: ZnodePath,
        seen: WatchedZnodeZxids,
        watcher: OneshotWatcher,
    ) -> ZnodeChangeFuture {
        let mut table = self.lock();
        table.last_id += 1;
        let id = table.last_id;
        if table.current == Some(connection) {
            let watch = ZnodeWatch {
                znode,
                seen,
                watcher: Some(changed(watcher)),
                waker: Waker::noop().clone(),
            };
            table.waiting.insert(id, watch);
        }
        let watches = self.clone();
        Box::pin(ZnodeWatchFuture { watches, id })
    }

    /// Accepts watches of this connection from now on.
    pub fn connect(&self, connection: ZkConnectionNumber) {
        self.lock().current = Some(connection);
    }

    /// Drops the watchers of a connection that is lost. That must happen before the connection is dropped.
    pub fn disconnect(&self) {
        let mut table = self.lock();
        table.current = None;
        for watch in table.waiting.values_mut() {
            watch.watcher = None;
        }
    }

    /// Ends the watches that are not set on the current connection, since their session has ended.
    pub fn end_unset(&self) {
        for id in self.unset() {
            self.end(id);
        }
    }

    /// Sets the watches of earlier connections on the current one, and ends those whose znode has changed.
    /// `client` returns `None` once the session is closed.
    pub async fn restore(&self, client: impl Fn() -> Option<Client>) {
        let mut left = self.unset().into_iter();
        let mut pending = VecDeque::new();
        loop {
            while pending.len() < RESTORED_AT_ONCE
                && let Some(id) = left.next()
            {
                let Some(client) = client() else { return };
                let watched = |it: &ZnodeWatch| (it.znode.to_string(), it.seen);
                let Some((path, seen)) = self.lock().waiting.get(&id).map(watched) else {
                    continue;
                };
                pending.push_back((id, super::requests::sent(set(client, path, seen))));
            }
            let Some((id, response)) = pending.pop_front() else {
                return;
            };
            match response.await {
                Ok(Some(watcher)) => self.resume(id, watcher),
                // The owner reads the znode again, and handles an error then.
                Ok(None) | Err(_) => self.end(id),
            }
        }
    }

    /// The watches without a watcher, the most urgent first.
    fn unset(&self) -> Vec<u64> {
        let table = self.lock();
        let unset = table.waiting.iter().filter(|it| it.1.watcher.is_none());
        let mut unset: Vec<_> = unset.map(|(id, it)| (rank(&it.znode), *id)).collect();
        unset.sort_unstable();
        unset.into_iter().map(|(_, id)| id).collect()
    }

    /// The watcher gets the waker of the task that waits, so that this need not be woken.
    fn resume(&self, id: u64, watcher: OneshotWatcher) {
        let mut table = self.lock();
        let Some(watch) = table.waiting.get_mut(&id) else {
            return;
        };
        let watcher = watch.watcher.insert(changed(watcher));
        let mut context = Context::from_waker(&watch.waker);
        if watcher.as_mut().poll(&mut context).is_ready()
            && let Some(watch) = table.waiting.remove(&id)
        {
            drop(table);
            watch.waker.wake();
        }
    }

    fn end(&self, id: u64) {
        let ended = self.lock().waiting.remove(&id);
        if let Some(watch) = ended {
            watch.waker.wake();
        }
    }

    fn lock(&self) -> MutexGuard<'_, ZkWatchTable> {
        self.0.lock().expect("lock poisoned")
    }
}

impl Future for ZnodeWatchFuture {
    type Output = ();

    fn poll(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<()> {
        let mut table = self.watches.lock();
        let Some(watch) = table.waiting.get_mut(&self.id) else {
            return Poll::Ready(());
        };
        watch.waker.clone_from(cx.waker());
        let watcher = watch.watcher.as_mut();
        let polled = watcher.map_or(Poll::Pending, |it| it.as_mut().poll(cx));
        if polled.is_ready() {
            table.waiting.remove(&self.id);
        }
        polled
    }
}

impl Drop for ZnodeWatchFuture {
    fn drop(&mut self) {
        let removed = self.watches.lock().waiting.remove(&self.id);
        drop(removed);
    }
}

/// Sets a watch. Returns `None` if the znode is no longer as it was seen.
async fn set(
    client: Client,
    path: String,
    seen: WatchedZnodeZxids,
) -> Result<Option<OneshotWatcher>, Error> {
    let (found, watcher) = match seen {
        WatchedZnodeZxids::Content(_) => {
            let (stat, watcher) = client.check_and_watch_stat(&path).await?;
            (WatchedZnodeZxids::content(stat.as_ref()), watcher)
        }
        WatchedZnodeZxids::Children(..) => {
            let (_, stat, watcher) = client.get_and_watch_children(&path).await?;
            (WatchedZnodeZxids::children(&stat), watcher)
        }
    };
    Ok((found == seen).then_some(watcher))
}

fn rank(znode: &ZnodePath) -> u8 {
    match znode {
        ZnodePath::Config(ConfigEntity::Topic(_)) => 2,
        ZnodePath::Topic(_) => 1,
        _ => 0,
    }
}

fn changed(watcher: OneshotWatcher) -> ZnodeChangeFuture {
    Box::pin(async {
        watcher.changed().await;
    })
}
