//! Holds requests that add partitions while their id has a pending change.
//!
//! With version 2 a producer begins its next transaction while the markers of the previous one are being written.
//! Its request continues as soon as they are, where Kafka's leaders ask again after a pause.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use protocol::error::ErrorCode;

use super::requests::Addition;
use super::transactional_ids::{TransactionCoordinator, TxnActions, reject};
use crate::state_machine::CoordinatorRequestId;
use crate::time::{CoordinatorMonotonicMs, CoordinatorTime};

/// Further requests of one transactional id get CONCURRENT_TRANSACTIONS at once.
pub(super) const HELD_PER_ID_MAX: usize = 64;

/// The held requests of one coordinator.
#[derive(Debug, Default)]
pub(super) struct HeldRequests {
    /// In the order of their arrival. No list is empty.
    by_id: BTreeMap<Arc<str>, Vec<Addition>>,
    deadlines: BTreeSet<(CoordinatorMonotonicMs, CoordinatorRequestId, Arc<str>)>,
}

impl HeldRequests {
    /// Holds a request, or rejects it if it cannot wait.
    pub(super) fn hold(&mut self, now: CoordinatorTime, request: Addition, out: &mut TxnActions) {
        let id = request.transactional_id.clone();
        let held = self.by_id.get(&id).map_or(0, Vec::len);
        if request.deadline <= now.elapsed || held == HELD_PER_ID_MAX {
            return reject(request.token, ErrorCode::ConcurrentTransactions, out);
        }
        self.deadlines
            .insert((request.deadline, request.token, id.clone()));
        self.by_id.entry(id).or_default().push(request);
    }

    /// Rejects the requests whose time is over.
    pub(super) fn expire(&mut self, now: CoordinatorTime, out: &mut TxnActions) {
        while self.next_deadline().is_some_and(|at| at <= now.elapsed) {
            let (_, token, id) = self.deadlines.pop_first().expect("there is a deadline");
            let held = self.by_id.get_mut(&id).expect("a deadline has its request");
            held.retain(|request| request.token != token);
            if held.is_empty() {
                self.by_id.remove(&id);
            }
            reject(token, ErrorCode::ConcurrentTransactions, out);
        }
    }

    pub(super) fn next_deadline(&self) -> Option<CoordinatorMonotonicMs> {
        self.deadlines.first().map(|(at, ..)| *at)
    }

    pub(super) fn tokens(&self) -> impl Iterator<Item = CoordinatorRequestId> {
        self.deadlines.iter().map(|(_, token, _)| *token)
    }
}

impl TransactionCoordinator {
    /// Serves the held requests of an id again, after its pending change has ended. They may be held again.
    pub(super) fn release(&mut self, now: CoordinatorTime, id: &Arc<str>, out: &mut TxnActions) {
        for request in self.held.by_id.remove(id).unwrap_or_default() {
            let deadline = (request.deadline, request.token, id.clone());
            self.held.deadlines.remove(&deadline);
            self.add_partitions(now, request, out);
        }
    }
}
