//! Deadlines that change far more often than they expire, such as a session's with every heartbeat.
//!
//! Postponing an alarm costs nothing: its entry in the ordered set stays, and is replaced only when
//! it turns out to be early. Invariants: an alarm has an entry at its due time or before, and never
//! two entries.

use std::collections::BTreeSet;

use crate::time::CoordinatorMonotonicMs;

/// One deadline, stored in the object that it belongs to.
#[derive(Clone, Copy, Default, PartialEq, Eq, Debug)]
pub struct GroupTimerDeadline {
    due: Option<CoordinatorMonotonicMs>,
    entry: Option<CoordinatorMonotonicMs>,
}

impl GroupTimerDeadline {
    pub fn is_set(&self) -> bool {
        self.due.is_some()
    }

    pub fn clear(&mut self) {
        self.due = None;
    }
}

/// All deadlines, in order. `K` identifies the object of each.
#[derive(Clone, Debug)]
pub struct DeadlineQueue<K> {
    entries: BTreeSet<(CoordinatorMonotonicMs, K)>,
}

impl<K: Ord> Default for DeadlineQueue<K> {
    fn default() -> Self {
        Self {
            entries: BTreeSet::new(),
        }
    }
}

impl<K: Ord + Clone> DeadlineQueue<K> {
    /// Sets an alarm, to an earlier or later time.
    pub fn set(&mut self, alarm: &mut GroupTimerDeadline, at: CoordinatorMonotonicMs, key: K) {
        alarm.due = Some(at);
        if alarm.entry.is_none_or(|entry| at < entry) {
            if let Some(later) = alarm.entry.replace(at) {
                self.entries.remove(&(later, key.clone()));
            }
            self.entries.insert((at, key));
        }
    }

    /// Removes an alarm together with its entry.
    pub fn forget(&mut self, alarm: &mut GroupTimerDeadline, key: K) {
        alarm.due = None;
        if let Some(at) = alarm.entry.take() {
            self.entries.remove(&(at, key));
        }
    }

    #[cfg(test)]
    pub fn len(&self) -> usize {
        self.entries.len()
    }

    /// Time of the first entry.
    pub fn next(&self) -> Option<CoordinatorMonotonicMs> {
        self.entries.first().map(|(at, _)| *at)
    }

    /// Removes an entry that is due.
    pub fn pop(&mut self, now: CoordinatorMonotonicMs) -> Option<(CoordinatorMonotonicMs, K)> {
        self.next().filter(|at| *at <= now)?;
        self.entries.pop_first()
    }

    /// Whether the alarm of a popped entry is due; it is then disabled. A postponed one gets a new
    /// entry.
    pub fn is_due(
        &mut self,
        alarm: &mut GroupTimerDeadline,
        entry: CoordinatorMonotonicMs,
        now: CoordinatorMonotonicMs,
        key: K,
    ) -> bool {
        if alarm.entry != Some(entry) {
            return false;
        }
        alarm.entry = None;
        let is_due = alarm.due.take_if(|due| *due <= now).is_some();
        if let Some(postponed) = alarm.due {
            self.set(alarm, postponed, key);
        }
        is_due
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_postponed_alarm_fires_once() {
        let mut alarms = DeadlineQueue::default();
        let mut alarm = GroupTimerDeadline::default();
        let mut rang = Vec::new();
        alarms.set(&mut alarm, CoordinatorMonotonicMs(10), ());
        alarms.set(&mut alarm, CoordinatorMonotonicMs(15), ());
        alarms.set(&mut alarm, CoordinatorMonotonicMs(12), ());
        for now in (0..30).map(CoordinatorMonotonicMs) {
            while let Some((entry, ())) = alarms.pop(now) {
                if alarms.is_due(&mut alarm, entry, now, ()) {
                    rang.push(now.0);
                }
            }
        }
        assert_eq!(rang, [12]);
        assert_eq!(alarms.next(), None);
    }

    #[test]
    fn a_removed_alarm_has_no_entry() {
        let mut alarms = DeadlineQueue::default();
        let mut alarm = GroupTimerDeadline::default();
        for at in [50, 40, 60, 30] {
            alarms.set(&mut alarm, CoordinatorMonotonicMs(at), ());
            assert_eq!(alarms.entries.len(), 1);
        }
        alarms.forget(&mut alarm, ());
        assert_eq!(
            (alarm, alarms.entries.len()),
            (GroupTimerDeadline::default(), 0)
        );
    }

    #[test]
    fn an_alarm_can_be_moved_and_cleared() {
        let mut alarms = DeadlineQueue::default();
        let mut alarm = GroupTimerDeadline::default();
        alarms.set(&mut alarm, CoordinatorMonotonicMs(10), ());
        alarms.set(&mut alarm, CoordinatorMonotonicMs(5), ());
        assert_eq!(alarms.next(), Some(CoordinatorMonotonicMs(5)));
        let (entry, ()) = alarms
            .pop(CoordinatorMonotonicMs(5))
            .expect("the entry is due");
        assert!(alarms.is_due(&mut alarm, entry, CoordinatorMonotonicMs(5), ()));
        alarms.set(&mut alarm, CoordinatorMonotonicMs(20), ());
        alarm.clear();
        while let Some((entry, ())) = alarms.pop(CoordinatorMonotonicMs(100)) {
            assert!(!alarms.is_due(&mut alarm, entry, CoordinatorMonotonicMs(100), ()));
        }
    }
}
