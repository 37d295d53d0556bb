//! Counts the operations of tiered storage for the node's metrics. All shards share it: each operation moves many
//! records, and appends and local reads have none.

use std::collections::HashMap;
use std::sync::{Mutex, MutexGuard};

use metrics::{RareEventCounter, RareEventDurationRecorder};
use protocol::ids::Uuid;

/// What is counted for each topic.
#[derive(Clone, Copy, Debug)]
pub enum Count {
    CopyBytes,
    CopyRequests,
    CopyErrors,
    FetchBytes,
    FetchRequests,
    FetchErrors,
    DeleteRequests,
    DeleteErrors,
    LogStateRequests,
    LogStateErrors,
}

/// Indexed by [`Count`].
pub type Counts = [u64; Count::LogStateErrors as usize + 1];

#[derive(Default)]
pub struct RemoteCounters {
    pub expired_fetches: RareEventCounter,
    pub read_times: RareEventDurationRecorder,
    topics: Mutex<Topics>,
}

#[derive(Default)]
struct Topics {
    total: Counts,
    by_id: HashMap<Uuid, Counts>,
}

impl RemoteCounters {
    pub fn add(&self, topic: Uuid, count: Count, amount: u64) {
        let mut topics = self.topics();
        topics.total[count as usize] += amount;
        topics.by_id.entry(topic).or_default()[count as usize] += amount;
    }

    /// Forgets deleted topics. The total keeps their counts.
    pub fn retain(&self, exists: impl Fn(Uuid) -> bool) {
        self.topics().by_id.retain(|id, _| exists(*id));
    }

    pub fn total(&self) -> Counts {
        self.topics().total
    }

    pub fn of(&self, topic: Uuid) -> Option<Counts> {
        self.topics().by_id.get(&topic).copied()
    }

    fn topics(&self) -> MutexGuard<'_, Topics> {
        self.topics.lock().expect("lock poisoned")
    }
}
