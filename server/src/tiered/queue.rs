//! Works on a shard's partitions in turn, on a limited number at once and never twice on the same.

use std::cell::{Cell, RefCell};
use std::collections::{HashSet, VecDeque};
use std::rc::Rc;

use broker::partition::Partition;
use broker::shard::Shard;
use node::TopicIdPartition;

use super::Tiered;

#[derive(Default)]
pub struct Queue {
    waiting: RefCell<VecDeque<Rc<Partition>>>,
    /// Waiting or in progress.
    members: RefCell<HashSet<TopicIdPartition>>,
    tasks: Cell<usize>,
}

/// When a partition has its next step.
#[derive(PartialEq, Eq)]
pub enum Next {
    AfterOthers,
    InNextRound,
}

impl Queue {
    pub fn contains(&self, key: &TopicIdPartition) -> bool {
        self.members.borrow().contains(key)
    }

    fn pop(&self) -> Option<Rc<Partition>> {
        self.waiting.borrow_mut().pop_front()
    }
}

/// Adds a partition to the queue that `select` returns. All callers of one queue give the same `step`.
pub fn push(
    shard: &Rc<Shard>,
    select: fn(&Tiered) -> &Queue,
    tasks_max: usize,
    partition: &Rc<Partition>,
    step: impl AsyncFn(&Rc<Shard>, &Rc<Partition>) -> Next + 'static,
) {
    let queue = select(shard.service());
    if queue.members.borrow_mut().insert(partition.key) {
        queue.waiting.borrow_mut().push_back(partition.clone());
    }
    // The limit may have been raised since a member was added.
    if queue.tasks.get() >= tasks_max.min(queue.members.borrow().len()) {
        return;
    }
    queue.tasks.update(|it| it + 1);
    let shard = shard.clone();
    ring::spawn(async move {
        let queue = select(shard.service());
        while let Some(partition) = queue.pop() {
            if step(&shard, &partition).await == Next::AfterOthers {
                queue.waiting.borrow_mut().push_back(partition);
            } else {
                queue.members.borrow_mut().remove(&partition.key);
            }
            ring::yield_to_end_of_turn().await;
        }
        queue.tasks.update(|it| it - 1);
    });
}
