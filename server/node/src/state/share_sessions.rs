//! The share sessions of the node (KIP-932): the partitions that a member fetches, and the epoch of its next request.
//!
//! A session is named by group and member, so its requests may arrive on any shard. It ends with the connection that opened it.

use std::collections::{HashMap, HashSet};
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering::Relaxed};
use std::sync::{Arc, Mutex, MutexGuard};

use protocol::error::ErrorCode;

use crate::state::partition_key::TopicIdPartition;

/// The epoch that opens a session.
pub const INITIAL_EPOCH: i32 = 0;
/// The epoch that closes it.
pub const FINAL_EPOCH: i32 = -1;
/// The partitions of a session, and of a request.
pub const PARTITIONS_MAX: usize = 20_000;
/// The partitions of all sessions.
const TOTAL_PARTITIONS_MAX: usize = 1_000_000;

/// Identifies a connection that has sent a ShareFetch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ConnectionId(u64);

#[derive(Default)]
pub struct ShareSessions {
    /// By group and member.
    open: Mutex<HashMap<[Arc<str>; 2], Open>>,
    partitions: Arc<AtomicUsize>,
    connections: AtomicU64,
}

struct Open {
    session: Arc<Session>,
    connection: Option<ConnectionId>,
    epoch: i32,
}

pub struct Session {
    pub group: Arc<str>,
    pub member: Arc<str>,
    is_closed: AtomicBool,
    generation: AtomicU64,
    /// In the order of the next fetch.
    partitions: Mutex<Vec<TopicIdPartition>>,
    /// Counts the partitions of all sessions.
    total: Arc<AtomicUsize>,
}

impl ShareSessions {
    pub fn new_connection(&self) -> ConnectionId {
        ConnectionId(self.connections.fetch_add(1, Relaxed))
    }

    /// Opens a session without partitions. If the member has one, it keeps its locks and moves to this connection.
    pub fn open(
        &self,
        ids: [&str; 2],
        connection: Option<ConnectionId>,
        sessions_max: usize,
    ) -> Result<Arc<Session>, ErrorCode> {
        let (key, mut all) = (ids.map(Arc::from), locked(&self.open));
        let session = match all.get(&key) {
            Some(open) => open.session.clone(),
            None if all.len() >= sessions_max => return Err(ErrorCode::ShareSessionLimitReached),
            None => Arc::new(Session {
                group: key[0].clone(),
                member: key[1].clone(),
                is_closed: AtomicBool::new(false),
                generation: AtomicU64::new(0),
                partitions: Mutex::default(),
                total: self.partitions.clone(),
            }),
        };
        all.insert(
            key,
            Open {
                session: session.clone(),
                connection,
                epoch: 1,
            },
        );
        drop(all);
        session.clear();
        Ok(session)
    }

    /// Counts a request of an open session. The final epoch is always valid.
    pub fn resume(&self, ids: [&str; 2], epoch: i32) -> Result<Arc<Session>, ErrorCode> {
        let (key, mut all) = (ids.map(Arc::from), locked(&self.open));
        let open = all.get_mut(&key).ok_or(ErrorCode::ShareSessionNotFound)?;
        if epoch != open.epoch && epoch != FINAL_EPOCH {
            return Err(ErrorCode::InvalidShareSessionEpoch);
        }
        open.epoch = open.epoch.checked_add(1).unwrap_or(1);
        Ok(open.session.clone())
    }

    /// Closes the sessions that `selects` chooses, and returns them.
    pub fn close(
        &self,
        selects: impl Fn(&Arc<Session>, Option<ConnectionId>) -> bool,
    ) -> Vec<Arc<Session>> {
        let mut all = locked(&self.open);
        let closed = all.extract_if(|_, it| selects(&it.session, it.connection));
        closed
            .map(|(_, it)| it.session)
            .inspect(|it| it.is_closed.store(true, Relaxed))
            .collect()
    }

    /// The numbers of sessions and of their partitions.
    pub fn counts(&self) -> (usize, usize) {
        (locked(&self.open).len(), self.partitions.load(Relaxed))
    }
}

impl Session {
    pub fn is_closed(&self) -> bool {
        self.is_closed.load(Relaxed)
    }

    /// Rises whenever the session gets partitions, also when it is opened again.
    pub fn generation(&self) -> u64 {
        self.generation.load(Relaxed)
    }

    /// Adds and removes partitions, and returns all. Each is the first in turn, since the first may use up the response.
    /// After an error the caller closes the session.
    pub fn update(
        &self,
        named: impl Iterator<Item = TopicIdPartition> + Clone,
        forgotten: &HashSet<TopicIdPartition>,
    ) -> Result<Vec<TopicIdPartition>, ErrorCode> {
        let mut new: HashSet<_> = named.clone().filter(|it| !forgotten.contains(it)).collect();
        let mut partitions = locked(&self.partitions);
        let before = partitions.len();
        partitions.rotate_left(before.min(1));
        partitions.retain(|it| new.remove(it) || !forgotten.contains(it));
        if !new.is_empty() {
            self.generation.fetch_add(1, Relaxed);
        }
        partitions.extend(named.filter(|it| new.remove(it)));
        if partitions.len() != before {
            self.total
                .fetch_add(partitions.len().wrapping_sub(before), Relaxed);
            if partitions.len() > PARTITIONS_MAX || self.total.load(Relaxed) > TOTAL_PARTITIONS_MAX
            {
                return Err(ErrorCode::ShareSessionLimitReached);
            }
        }
        Ok(partitions.clone())
    }

    fn clear(&self) {
        let partitions = std::mem::take(&mut *locked(&self.partitions));
        self.total.fetch_sub(partitions.len(), Relaxed);
    }
}

impl Drop for Session {
    fn drop(&mut self) {
        self.clear();
    }
}

fn locked<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().expect("lock poisoned")
}
