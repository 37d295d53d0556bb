//! Remembers the partitions of a shard that may have a deadline, so that the frequent check need not visit idle ones.

use std::cell::RefCell;

use node::TopicIdPartition;

use crate::partition::Partition;

thread_local! {
    static WATCHED: RefCell<Vec<TopicIdPartition>> = const { RefCell::new(Vec::new()) };
}

/// The partitions that were watched since the last call. Each needs [`Partition::watch_if_waiting`] after its check.
pub fn take() -> Vec<TopicIdPartition> {
    WATCHED.take()
}

impl Partition {
    /// Called when a write, a flush or a deletion begins. All other deadlines follow from one of these.
    pub(super) fn watch_deadlines(&self) {
        if !self.is_watched.replace(true) {
            WATCHED.with_borrow_mut(|all| all.push(self.key));
        }
    }

    /// Includes the partition in the next check if anything waits, or if its writes fail.
    pub fn watch_if_waiting(&self) {
        self.is_watched.set(false);
        let state = self.state.borrow();
        let is_idle = state.appends.is_empty()
            && state.deletions.is_empty()
            && state.write_failures.is_none();
        if !is_idle || self.waits_for_disk() {
            self.watch_deadlines();
        }
    }
}
