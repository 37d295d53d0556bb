//! Tracks the changes of in-sync replicas that this shard's leaders propose, until the controller responds.

use std::cell::RefCell;
use std::collections::HashMap;

use node::TopicIdPartition;
use replication::IsrProposal;
use ring::event::LocalNotify;

use crate::partition::Partition;

/// The proposals without a response. Owned by the shard of the partitions.
#[derive(Default)]
pub struct ProposedIsrChanges {
    /// The latest change of each partition.
    in_flight: RefCell<HashMap<TopicIdPartition, IsrProposal>>,
    unsent: RefCell<Vec<(TopicIdPartition, IsrProposal)>>,
    /// Notified when there is something to send.
    pub added: LocalNotify,
}

impl ProposedIsrChanges {
    /// Takes the change that a partition's leader proposes, if there is a new one.
    pub fn collect(&self, partition: &Partition) {
        let Ok(leader) = partition.leader() else {
            return;
        };
        let Some(change) = leader.isr_change() else {
            return;
        };
        let mut in_flight = self.in_flight.borrow_mut();
        if in_flight.get(&partition.key) == Some(change) {
            return;
        }
        in_flight.insert(partition.key, change.clone());
        let mut unsent = self.unsent.borrow_mut();
        unsent.push((partition.key, change.clone()));
        self.added.notify();
    }

    pub fn take_unsent(&self) -> Vec<(TopicIdPartition, IsrProposal)> {
        self.unsent.take()
    }

    /// The controller responded to `change`. If nothing was decided, [`ProposedIsrChanges::collect`] takes it again.
    pub fn on_response(&self, key: &TopicIdPartition, change: &IsrProposal) {
        let mut in_flight = self.in_flight.borrow_mut();
        if in_flight.get(key) == Some(change) {
            in_flight.remove(key);
        }
    }
}
