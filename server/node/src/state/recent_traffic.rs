//! The newest rates of this broker and the progress of its groups. Timers replace them, and requests and scrapes read them.

use std::sync::{Arc, Mutex, MutexGuard};

use status::traffic::{GroupProgress, History, Tables};

use super::traffic_history::{BrokerPoint, TrafficHistory};

/// The end of an interval, and its rates.
pub type Interval = (i64, Arc<Tables>);

#[derive(Default)]
pub struct RecentTraffic {
    /// The newest interval and the one before it. A client may ask just before the newest is due.
    intervals: Mutex<[Option<Interval>; 2]>,
    groups: Mutex<Arc<Vec<GroupProgress>>>,
    history: Mutex<TrafficHistory>,
}

impl RecentTraffic {
    pub(crate) fn add_interval(&self, end_ms: i64, tables: Tables, point: BrokerPoint) {
        lock(&self.history).add(end_ms, point, &tables.topics);
        let mut intervals = lock(&self.intervals);
        intervals.swap(0, 1);
        let oldest = intervals[0].replace((end_ms, Arc::new(tables)));
        drop((intervals, oldest));
    }

    pub fn set_groups(&self, groups: Vec<GroupProgress>) {
        let _freed_without_lock = std::mem::replace(&mut *lock(&self.groups), Arc::new(groups));
    }

    /// The interval with this end, or else the newest.
    pub fn interval(&self, end_ms: i64) -> Option<Interval> {
        let intervals = lock(&self.intervals);
        let wanted = intervals.iter().flatten().find(|it| it.0 == end_ms);
        wanted.or(intervals[0].as_ref()).cloned()
    }

    /// Those with the longest lag first.
    pub fn groups(&self) -> Arc<Vec<GroupProgress>> {
        lock(&self.groups).clone()
    }

    /// The points of the broker or of a topic after `since_ms`, up to `end_ms`. Not for a shard's thread.
    pub fn history(&self, topic: Option<&str>, since_ms: i64, end_ms: i64) -> History {
        let (history, times_ms) = (lock(&self.history), since_ms.saturating_add(1)..=end_ms);
        match topic {
            Some(topic) => history.of_topic(topic, times_ms),
            None => history.of_broker(times_ms),
        }
    }
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().expect("lock poisoned")
}
