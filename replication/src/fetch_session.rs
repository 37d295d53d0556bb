//! A follower's fetch session with a leader (KIP-227): after the first request, only partitions whose
//! position changed are named.
//!
//! Invariant: the leader's session has exactly the partitions that are to be fetched and were named.

use std::collections::HashSet;
use std::hash::{BuildHasher, Hash, RandomState};

use protocol::error::ErrorCode;

/// The epoch of a request that creates a session. It ends the session whose id it has.
const INITIAL_EPOCH: i32 = 0;

/// The follower's side of an incremental fetch session. `K` identifies a partition, and `S` hashes it.
pub struct FetchSessionHandler<K, S = RandomState> {
    id: i32,
    epoch: i32,
    wanted: HashSet<K, S>,
    /// Those of `wanted` that the next request names.
    changed: HashSet<K, S>,
    /// Those that the leader's session has and must not have.
    unwanted: HashSet<K, S>,
}

/// The session's fields in a fetch request.
#[derive(Debug, PartialEq, Eq)]
pub struct SessionFields<K> {
    /// The session's id, 0 for none.
    pub id: i32,
    /// The number of the request in the session, from 0.
    pub epoch: i32,
    /// The partitions with their positions.
    pub named: Vec<K>,
    /// The partitions to remove from the session (`forgotten_topics_data`).
    pub forgotten: Vec<K>,
}

impl<K, S: Default> Default for FetchSessionHandler<K, S> {
    fn default() -> Self {
        FetchSessionHandler {
            id: 0,
            epoch: INITIAL_EPOCH,
            wanted: HashSet::default(),
            changed: HashSet::default(),
            unwanted: HashSet::default(),
        }
    }
}

impl<K: Copy + Eq + Hash, S: BuildHasher> FetchSessionHandler<K, S> {
    /// The partition is to be fetched, from a new position.
    pub fn fetch(&mut self, key: K) {
        self.unwanted.remove(&key);
        self.wanted.insert(key);
        self.changed.insert(key);
    }

    /// The partition is not to be fetched for now. The others still are (KIP-461).
    pub fn exclude(&mut self, key: K) {
        self.changed.remove(&key);
        if self.wanted.remove(&key) {
            self.unwanted.insert(key);
        }
    }

    /// Whether there is nothing to fetch.
    pub fn is_empty(&self) -> bool {
        self.wanted.is_empty()
    }

    /// The next request, which must be sent.
    pub fn next_request(&mut self) -> SessionFields<K> {
        debug_assert!(
            self.changed.is_subset(&self.wanted) && self.unwanted.is_disjoint(&self.wanted),
            "a request names only wanted partitions, and forgets only others"
        );
        let (changed, unwanted) = (self.changed.drain(), self.unwanted.drain());
        let (named, forgotten) = match self.epoch {
            INITIAL_EPOCH => (self.wanted.iter().copied().collect(), Vec::new()),
            _ => (changed.collect(), unwanted.collect()),
        };
        SessionFields {
            id: self.id,
            epoch: self.epoch,
            named,
            forgotten,
        }
    }

    /// The leader responded. Its session has this id; 0 if it created none, or closed it.
    pub fn on_response(&mut self, id: i32) {
        self.epoch = match id {
            0 => INITIAL_EPOCH,
            _ if self.epoch == i32::MAX => 1,
            _ => self.epoch + 1,
        };
        self.id = id;
    }

    /// The leader rejected the request, or did not respond. The next request creates a session.
    pub fn on_failure(&mut self, error: Option<ErrorCode>) {
        if error == Some(ErrorCode::FetchSessionIdNotFound) {
            self.id = 0;
        }
        self.epoch = INITIAL_EPOCH;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The next request as its session id, its epoch, and the named and the forgotten partitions.
    fn next(session: &mut FetchSessionHandler<i32>) -> (i32, i32, Vec<i32>, Vec<i32>) {
        let mut request = session.next_request();
        request.named.sort_unstable();
        request.forgotten.sort_unstable();
        (request.id, request.epoch, request.named, request.forgotten)
    }

    #[test]
    fn a_session_names_changes_only() {
        let mut session = FetchSessionHandler::default();
        assert!(session.is_empty());
        (0..3).for_each(|partition| session.fetch(partition));
        assert_eq!(next(&mut session), (0, 0, vec![0, 1, 2], vec![]));
        session.on_response(9);
        assert_eq!(next(&mut session), (9, 1, vec![], vec![]));
        session.on_response(9);
        // 0 has a new position, 1 is written when the next request is sent, 2 before.
        session.fetch(0);
        session.exclude(1);
        session.exclude(2);
        session.fetch(2);
        assert_eq!(next(&mut session), (9, 2, vec![0, 2], vec![1]));
        session.on_response(9);
        session.fetch(1);
        assert_eq!(next(&mut session), (9, 3, vec![1], vec![]));
    }

    #[test]
    fn a_lost_session_begins_again_with_all_partitions() {
        let mut session = FetchSessionHandler::default();
        session.fetch(0);
        session.fetch(1);
        session.next_request();
        session.on_response(9);
        session.exclude(1);
        session.on_failure(None);
        assert_eq!(next(&mut session), (9, 0, vec![0], vec![]));
        session.on_response(10);
        session.on_failure(Some(ErrorCode::InvalidFetchSessionEpoch));
        assert_eq!(next(&mut session), (10, 0, vec![0], vec![]));
        session.on_failure(Some(ErrorCode::FetchSessionIdNotFound));
        assert_eq!(next(&mut session), (0, 0, vec![0], vec![]));
        session.on_response(0);
        let without_session = next(&mut session);
        assert_eq!(without_session, (0, 0, vec![0], vec![]));
    }
}
