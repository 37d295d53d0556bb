//! Remembers the partitions of a shard that may have a deadline, so that the frequent check need not visit idle ones.
//! The `log_writer` has a list of its own for its writes.

use std::cell::RefCell;
use std::mem::DropGuard;

use node::TopicIdPartition;
use slab::Slab;

use crate::partition::Partition;

thread_local! {
    static WATCHED: RefCell<Slab<TopicIdPartition>> = const { RefCell::new(Slab::new()) };
}

/// A partition's place among the watched ones.
pub(super) type Watch = DropGuard<usize, fn(usize)>;

/// The watched partitions. Each needs [`Partition::watch_if_waiting`] after its check.
pub fn all() -> Vec<TopicIdPartition> {
    WATCHED.with_borrow(|all| all.iter().map(|(_, key)| *key).collect())
}

impl Partition {
    /// Called when a flush or a write with a task of its own begins. All other deadlines follow from the end of a write.
    pub(super) fn watch_deadlines(&self) {
        let remove = |place| _ = WATCHED.try_with(|all| all.borrow_mut().remove(place));
        let add = || Watch::new(WATCHED.with_borrow_mut(|all| all.insert(self.key)), remove);
        self.watch.borrow_mut().get_or_insert_with(add);
    }

    /// Includes the partition in the next check only if anything waits, or if its writes fail.
    pub fn watch_if_waiting(&self) {
        let ever = ring::timer::now() + ring::timer::LONGEST;
        let has_join = self.leader().is_ok_and(|it| it.has_overdue_join(ever));
        let state = self.state.borrow();
        let is_idle = state.appends.is_empty() && state.write_failures.is_none();
        match is_idle && !has_join && !self.waits_for_disk() {
            true => drop(self.watch.take()),
            false => self.watch_deadlines(),
        }
    }
}
