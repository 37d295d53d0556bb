//! ZooKeeper in memory, for tests.

use std::collections::{BTreeMap, HashMap};
use std::sync::{Arc, Mutex, MutexGuard};
use std::task::{Poll, Waker};
use std::time::Duration;

use controller::zookeeper::ZnodePath;
use protocol::ids::TimestampMs;

use super::{
    VersionedZnode, ZkRejectionReason, ZkResponseFuture, ZkSessionId, ZkWriteOp, ZnodeChangeFuture,
    ZnodeCreateMode, ZooKeeperClient, ZooKeeperError,
};
use crate::notifications::{NotificationCursor, NotificationList};

/// A ZooKeeper server with one session at a time. Clones share it.
#[derive(Clone, Default)]
pub struct InMemoryZooKeeper(Arc<Mutex<InMemoryZooKeeperState>>);

#[derive(Clone, Default)]
struct InMemoryZnodes {
    by_path: BTreeMap<String, VersionedZnode>,
    last_transaction: i64,
    /// The number of the next notification, by parent.
    next_notifications: HashMap<ZnodePath, i32>,
}

#[derive(Default)]
struct InMemoryZooKeeperState {
    znodes: InMemoryZnodes,
    /// What `read` finds until the next `sync`.
    behind: Option<InMemoryZnodes>,
    forbidden: Vec<ZnodePath>,
    session: i64,
    /// Futures that wait for a change of any znode.
    watching: Vec<Waker>,
    loses_next_response: bool,
    largest_write: usize,
}

impl InMemoryZooKeeper {
    /// A server without znodes.
    pub fn new() -> InMemoryZooKeeper {
        let new = InMemoryZooKeeper::default();
        new.begin_session();
        new
    }

    /// Continues with a new session. The former one does not expire by itself.
    pub fn begin_session(&self) {
        self.lock().session += 1;
    }

    /// Deletes the znodes of a session.
    pub fn expire(&self, session: ZkSessionId) {
        let mut tree = self.lock();
        let znodes = &mut tree.znodes.by_path;
        znodes.retain(|_, stored| stored.owner != Some(session));
        tree.changed();
    }

    /// Carries out the next write, and loses its response.
    pub fn lose_next_response(&self) {
        self.lock().loses_next_response = true;
    }

    /// Hides later writes from `read` until the next `sync`.
    pub fn fall_behind(&self) {
        let mut tree = self.lock();
        tree.behind = Some(tree.znodes.clone());
    }

    /// Rejects each `read` of this znode.
    pub fn forbid(&self, znode: ZnodePath) {
        self.lock().forbidden.push(znode);
    }

    /// The largest number of steps in a write.
    pub fn largest_write(&self) -> usize {
        self.lock().largest_write
    }

    /// All paths with their contents.
    pub fn contents(&self) -> HashMap<String, String> {
        let tree = self.lock();
        let znodes = tree.znodes.by_path.iter();
        let text =
            |stored: &VersionedZnode| String::from_utf8(stored.data.clone()).expect("it is text");
        znodes
            .map(|(path, stored)| (path.clone(), text(stored)))
            .collect()
    }

    fn lock(&self) -> MutexGuard<'_, InMemoryZooKeeperState> {
        self.0.lock().expect("lock poisoned")
    }

    /// Ends when the znode no longer is as it was read.
    fn watch_for(
        &self,
        is_same: impl Fn(&InMemoryZnodes) -> bool + Send + 'static,
    ) -> ZnodeChangeFuture {
        let tree = self.clone();
        Box::pin(std::future::poll_fn(move |cx| {
            let mut tree = tree.lock();
            if !is_same(&tree.znodes) {
                return Poll::Ready(());
            }
            tree.watching.push(cx.waker().clone());
            Poll::Pending
        }))
    }
}

impl InMemoryZooKeeperState {
    fn changed(&mut self) {
        self.watching.drain(..).for_each(Waker::wake);
    }

    fn carry_out(&mut self, steps: Vec<ZkWriteOp>) -> Result<Vec<VersionedZnode>, ZooKeeperError> {
        self.largest_write = self.largest_write.max(steps.len());
        let mut next = self.znodes.clone();
        next.last_transaction += 1;
        let mut replaced = Vec::new();
        for (index, step) in steps.into_iter().enumerate() {
            let done = match step {
                ZkWriteOp::Notify(kind, data) => {
                    let number = next
                        .next_notifications
                        .entry(ZnodePath::Notifications(kind))
                        .or_default();
                    let path = format!("{}{number:010}", kind.path_prefix());
                    *number += 1;
                    next.create(path, data, None)
                }
                ZkWriteOp::Create {
                    znode,
                    data,
                    lifetime,
                } => {
                    let owner = (lifetime == ZnodeCreateMode::Ephemeral)
                        .then_some(ZkSessionId(self.session));
                    next.create(znode.to_string(), data, owner)
                }
                ZkWriteOp::Replace {
                    znode,
                    data,
                    version,
                } => next
                    .replace(&znode, data, version)
                    .map(|it| replaced.push(it)),
                ZkWriteOp::Check(znode, version) => match next.by_path.get(&znode.to_string()) {
                    Some(known) if known.version == version => Ok(()),
                    Some(_) => Err(ZkRejectionReason::Changed),
                    None => Err(ZkRejectionReason::Missing),
                },
                ZkWriteOp::Delete(znode) => match next.by_path.remove(&znode.to_string()) {
                    Some(_) => Ok(()),
                    None => Err(ZkRejectionReason::Missing),
                },
            };
            done.map_err(|why| ZooKeeperError::Rejected { step: index, why })?;
        }
        self.znodes = next;
        self.changed();
        match std::mem::take(&mut self.loses_next_response) {
            true => Err(ZooKeeperError::Unknown("the answer was lost".to_owned())),
            false => Ok(replaced),
        }
    }
}

impl InMemoryZnodes {
    fn create(
        &mut self,
        path: String,
        data: Vec<u8>,
        owner: Option<ZkSessionId>,
    ) -> Result<(), ZkRejectionReason> {
        if self.by_path.contains_key(&path) {
            return Err(ZkRejectionReason::Exists);
        }
        let created = VersionedZnode {
            data,
            version: 0,
            created_by: self.last_transaction,
            written_by: self.last_transaction,
            created_at: TimestampMs(0),
            owner,
        };
        self.by_path.insert(path, created);
        Ok(())
    }

    fn replace(
        &mut self,
        znode: &ZnodePath,
        data: Vec<u8>,
        version: Option<i32>,
    ) -> Result<VersionedZnode, ZkRejectionReason> {
        let known = self.by_path.get_mut(&znode.to_string());
        let known = known.ok_or(ZkRejectionReason::Missing)?;
        if version.is_some_and(|version| version != known.version) {
            return Err(ZkRejectionReason::Changed);
        }
        known.data = data;
        known.version += 1;
        known.written_by = self.last_transaction;
        Ok(known.clone())
    }

    fn children(&self, znode: &ZnodePath) -> Vec<ZnodePath> {
        let parent = format!("{znode}/");
        let names = self
            .by_path
            .keys()
            .filter_map(|path| path.strip_prefix(&parent));
        let mut names: Vec<&str> = names.filter_map(|path| path.split('/').next()).collect();
        names.dedup();
        names
            .into_iter()
            .filter_map(|name| znode.child(name))
            .collect()
    }

    fn notifications(&self, session: ZkSessionId, parent: &ZnodePath) -> NotificationList {
        NotificationList {
            parent: parent.clone(),
            existing: self.children(parent),
            position: NotificationCursor {
                session,
                parent_created_by: 0,
                next: self.next_notifications.get(parent).copied().unwrap_or(0),
            },
        }
    }
}

fn ready<T: Send + 'static>(result: Result<T, ZooKeeperError>) -> ZkResponseFuture<T> {
    Box::pin(std::future::ready(result))
}

impl ZooKeeperClient for InMemoryZooKeeper {
    fn session(&self) -> ZkSessionId {
        ZkSessionId(self.lock().session)
    }

    fn away_for(&self) -> Duration {
        Duration::ZERO
    }

    fn sync(&self, _: &ZnodePath) -> ZkResponseFuture<()> {
        self.lock().behind = None;
        ready(Ok(()))
    }

    fn read(&self, znode: &ZnodePath) -> ZkResponseFuture<Option<VersionedZnode>> {
        let tree = self.lock();
        if tree.forbidden.contains(znode) {
            let why = ZkRejectionReason::Forbidden(znode.to_string());
            return ready(Err(ZooKeeperError::Rejected { step: 0, why }));
        }
        let znodes = tree.behind.as_ref().unwrap_or(&tree.znodes);
        ready(Ok(znodes.by_path.get(&znode.to_string()).cloned()))
    }

    fn watch(
        &self,
        znode: &ZnodePath,
    ) -> ZkResponseFuture<(Option<VersionedZnode>, ZnodeChangeFuture)> {
        let path = znode.to_string();
        let found = self.lock().znodes.by_path.get(&path).cloned();
        let before = found.clone();
        let changed = self.watch_for(move |znodes| znodes.by_path.get(&path) == before.as_ref());
        ready(Ok((found, changed)))
    }

    fn children(&self, znode: &ZnodePath) -> ZkResponseFuture<Vec<ZnodePath>> {
        ready(Ok(self.lock().znodes.children(znode)))
    }

    fn watch_children(
        &self,
        znode: &ZnodePath,
    ) -> ZkResponseFuture<(Vec<ZnodePath>, ZnodeChangeFuture)> {
        let children = self.lock().znodes.children(znode);
        let (parent, before) = (znode.clone(), children.clone());
        let changed = self.watch_for(move |znodes| znodes.children(&parent) == before);
        ready(Ok((children, changed)))
    }

    fn notifications(&self, parent: &ZnodePath) -> ZkResponseFuture<NotificationList> {
        let session = self.session();
        ready(Ok(self.lock().znodes.notifications(session, parent)))
    }

    fn watch_notifications(
        &self,
        parent: &ZnodePath,
    ) -> ZkResponseFuture<(NotificationList, ZnodeChangeFuture)> {
        let session = self.session();
        let list = self.lock().znodes.notifications(session, parent);
        let before = list.clone();
        let changed =
            self.watch_for(move |znodes| znodes.notifications(session, &before.parent) == before);
        ready(Ok((list, changed)))
    }

    fn write(&self, steps: Vec<ZkWriteOp>) -> ZkResponseFuture<Vec<VersionedZnode>> {
        ready(self.lock().carry_out(steps))
    }

    fn create_parents(&self, _: &ZnodePath) -> ZkResponseFuture<()> {
        ready(Ok(())) // None is needed here.
    }
}
