//! The share sessions of the node (KIP-932): the partitions that a member fetches, and the epoch of its next request.
//!
//! A session is named by group and member, so its requests may arrive on any shard. It ends with the connection that opened it.
//!
//! A fetch visits only the marked partitions of its session. Invariant: a visit to a partition without a mark would return neither
//! records nor an error, and its share partition will mark it when that may have changed (`server/share/partition/wake`).
//! Only a visit that finds nothing removes a mark, so a fetch that is dropped or has a full response loses none.
//!
//! A request marks the partitions that it names. It marks all if it adds one, or if it has another [`View`].

use std::collections::{BTreeMap, HashMap, HashSet};
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering::Relaxed};
use std::sync::{Arc, Mutex, MutexGuard};
use std::task::{Poll, Waker};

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

/// What a request's rights, the settings of its group and the owners of its partitions depend on.
#[derive(Clone, Copy, PartialEq, Eq)]
pub struct View {
    pub connection: Option<ConnectionId>,
    pub shard: usize,
    /// Of the metadata on that shard.
    pub version: u64,
}

/// What a fetch has to visit.
pub struct Marked {
    /// The first may use up the response, so each is the first in turn.
    pub partitions: Vec<TopicIdPartition>,
    /// For [`Session::poll_reported`].
    pub reported: ReportedBytes,
}

/// The sum of all reports to a session. Each may be the maximum of 64 bits.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
pub struct ReportedBytes(u128);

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
    partitions: Mutex<Partitions>,
    waiting: Mutex<Waiting>,
    /// Counts the partitions of all sessions.
    total: Arc<AtomicUsize>,
}

#[derive(Default)]
struct Partitions {
    /// A partition that is added gets a higher place than all others.
    places: HashMap<TopicIdPartition, u64>,
    next_place: u64,
    /// By their places.
    marked: BTreeMap<u64, TopicIdPartition>,
    /// The place at which the present request begins.
    first: u64,
    /// That of the present request.
    view: Option<View>,
}

#[derive(Default)]
struct Waiting {
    fetches: Vec<Waker>,
    reported: ReportedBytes,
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
                waiting: Mutex::default(),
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

    /// Begins a request: adds, removes and marks partitions, and returns the number of all.
    /// After an error the caller closes the session.
    pub fn update(
        &self,
        named: impl Iterator<Item = TopicIdPartition>,
        forgotten: &HashSet<TopicIdPartition>,
        view: View,
    ) -> Result<usize, ErrorCode> {
        let all = &mut *locked(&self.partitions);
        let (before, next_place) = (all.places.len(), all.next_place);
        for key in forgotten {
            if let Some(place) = all.places.remove(key) {
                all.marked.remove(&place);
            }
        }
        for key in named.filter(|it| !forgotten.contains(it)) {
            let place = all.places.entry(key).or_insert_with(|| {
                all.next_place += 1;
                all.next_place
            });
            all.marked.insert(*place, key);
        }
        let has_new = all.next_place > next_place;
        if has_new {
            self.generation.fetch_add(1, Relaxed);
        }
        if all.view.replace(view) != Some(view) || has_new {
            all.marked = all.places.iter().map(|(key, at)| (*at, *key)).collect();
        }
        let mut in_turn = all.marked.range(all.first + 1..).chain(&all.marked);
        all.first = in_turn.next().map_or(all.first, |(place, _)| *place);
        let count = all.places.len();
        if count != before {
            all.places.shrink_to(2 * count);
            self.total.fetch_add(count.wrapping_sub(before), Relaxed);
            if count > PARTITIONS_MAX || self.total.load(Relaxed) > TOTAL_PARTITIONS_MAX {
                return Err(ErrorCode::ShareSessionLimitReached);
            }
        }
        Ok(count)
    }

    pub fn marked(&self) -> Marked {
        // Read first, since a mark precedes its report.
        let reported = locked(&self.waiting).reported;
        let Partitions { marked, first, .. } = &*locked(&self.partitions);
        let in_turn = marked.range(*first..).chain(marked.range(..*first));
        Marked {
            partitions: in_turn.map(|(_, key)| *key).collect(),
            reported,
        }
    }

    /// Returns false if the session does not have the partition.
    pub fn mark(&self, key: TopicIdPartition) -> bool {
        let Partitions { places, marked, .. } = &mut *locked(&self.partitions);
        let place = places.get(&key);
        place.map(|it| marked.insert(*it, key)).is_some()
    }

    pub fn unmark(&self, key: TopicIdPartition) {
        let Partitions { places, marked, .. } = &mut *locked(&self.partitions);
        if let Some(place) = places.get(&key) {
            marked.remove(place);
        }
    }

    /// Ready with the bytes that were reported after `seen`, which it advances.
    pub fn poll_reported(&self, fetch: &Waker, seen: &mut ReportedBytes) -> Poll<u64> {
        let mut waiting = locked(&self.waiting);
        if waiting.reported != *seen {
            let bytes = waiting.reported.0 - std::mem::replace(seen, waiting.reported).0;
            return Poll::Ready(bytes.try_into().unwrap_or(u64::MAX));
        }
        if !waiting.fetches.iter().any(|it| it.will_wake(fetch)) {
            waiting.fetches.push(fetch.clone());
        }
        Poll::Pending
    }

    pub fn end_wait(&self, fetch: &Waker) {
        (locked(&self.waiting).fetches).retain(|it| !it.will_wake(fetch));
    }

    /// Tells its fetches that the marked partitions have `bytes` more, and returns whether one has waited. One that is
    /// still visiting partitions learns it afterwards.
    pub fn report(&self, bytes: u64) -> bool {
        let mut waiting = locked(&self.waiting);
        waiting.reported.0 += u128::from(bytes);
        let has_waited = !waiting.fetches.is_empty();
        waiting.fetches.drain(..).for_each(Waker::wake);
        has_waited
    }

    fn clear(&self) {
        let partitions = std::mem::take(&mut *locked(&self.partitions));
        self.total.fetch_sub(partitions.places.len(), Relaxed);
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

#[cfg(test)]
mod tests {
    use protocol::ids::{PartitionIndex, Uuid};

    use super::*;

    const VIEW: View = View {
        connection: None,
        shard: 0,
        version: 0,
    };

    fn key(index: i32) -> TopicIdPartition {
        TopicIdPartition::new(Uuid([1; 16]), PartitionIndex(index))
    }

    /// Returns the partitions that the request visits.
    fn request(session: &Session, named: &[i32], view: View) -> Vec<i32> {
        let named = named.iter().copied().map(key);
        session.update(named, &HashSet::new(), view).unwrap();
        Vec::from_iter(session.marked().partitions.iter().map(|it| it.partition.0))
    }

    /// The partitions 0 to 3, without marks.
    fn idle() -> Arc<Session> {
        let session = ShareSessions::default().open(["g", "m"], None, 1).unwrap();
        assert_eq!(request(&session, &[0, 1, 2, 3], VIEW), [0, 1, 2, 3]);
        (0..4).for_each(|it| session.unmark(key(it)));
        session
    }

    #[test]
    fn each_marked_partition_is_the_first_in_turn() {
        let session = idle();
        assert!(request(&session, &[], VIEW).is_empty());
        assert!(session.mark(key(0)) && session.mark(key(3)) && !session.mark(key(4)));
        assert_eq!(request(&session, &[2], VIEW), [2, 3, 0]);
        assert_eq!(request(&session, &[], VIEW), [3, 0, 2]);
        assert_eq!(request(&session, &[], VIEW), [0, 2, 3]);
    }

    #[test]
    fn another_view_or_a_new_partition_marks_all() {
        let connection = Some(ConnectionId(1));
        for view in [
            View { connection, ..VIEW },
            View { shard: 1, ..VIEW },
            View { version: 1, ..VIEW },
        ] {
            assert_eq!(request(&idle(), &[], view), [1, 2, 3, 0]);
        }
        assert_eq!(request(&idle(), &[4], VIEW), [1, 2, 3, 4, 0]);
    }

    #[test]
    fn a_report_during_a_visit_is_not_lost() {
        let (session, fetch) = (idle(), Waker::noop());
        let mut seen = session.marked().reported;
        assert!(!session.report(3) && !session.report(4));
        assert_eq!(session.poll_reported(fetch, &mut seen), Poll::Ready(7));
        assert!(session.poll_reported(fetch, &mut seen).is_pending());
        assert!(session.report(u64::MAX) && !session.report(1));
        assert_eq!(
            session.poll_reported(fetch, &mut seen),
            Poll::Ready(u64::MAX)
        );
    }
}
