//! What must hold once the failures have ended.

use super::*;

impl World {
    /// Waits until nothing changes any more, and looks at the result.
    pub(super) fn settle(&mut self) {
        self.processes.retain(|_, process| !process.is_stopping);
        self.on(ControllerEvent::Brokers(self.registered()));
        while let Some(ended) = self.operate(Fault::None) {
            self.on(ended);
        }
        assert!(self.in_flight.is_empty(), "{:?}", self.in_flight);
        let is_reassigning = self.term.reassignments().next().is_some();
        assert!(is_reassigning || self.znodes.reassignments.is_none());
        if self.deletion_requested_at.is_some() || self.znodes.topic.is_none() {
            return self.check_deletion();
        }
        for name in (0..PARTITIONS.len() as i32).map(name) {
            let assignment = self.assignment(&name);
            let replicas = &assignment.replicas;
            let online = self
                .processes
                .iter()
                .filter(|(id, process)| replicas.contains(id) && !process.failed.contains(&name));
            let online: BTreeMap<_, _> = online.collect();
            let Some(VersionedPartitionState { state, .. }) = self.znodes.read(&name) else {
                assert!(online.is_empty(), "{name} has no state");
                continue;
            };
            let candidates: Vec<_> = state.isr.iter().chain(&state.eligible).collect();
            assert!(candidates.iter().all(|id| replicas.contains(id)), "{name}");
            let Some(leader) = state.leader else {
                let awaited = match candidates.len() == state.incomplete.len() {
                    true => replicas.iter().collect(),
                    false => candidates,
                };
                let is_any_missing = awaited.iter().any(|id| !online.contains_key(id));
                let is_unfit = |id| !online.contains_key(id) || state.unclean.contains(id);
                let is_lost = is_any_missing && state.isr.iter().all(is_unfit);
                assert!(is_lost, "{name} has no leader: {state:?}");
                continue;
            };
            let are_online = state.isr.iter().all(|id| online.contains_key(id));
            assert!(are_online, "{name} has {state:?}");
            let is_complete = assignment.target().iter().all(|id| state.isr.contains(id));
            assert!(!(is_complete && assignment.is_reassigning()), "{name}");
            for (id, process) in online {
                // A new order alone may reach a broker only as metadata, if the controller changed.
                let sent = process.replicas.get(&name).map(BTreeSet::from_iter);
                assert_eq!(sent, Some(replicas.iter().collect()), "{id} in {name}");
                let role = process.roles.get(&name);
                let expected = (Some(leader), state.leader_epoch);
                assert_eq!(role, Some(&expected), "{id} in {name}");
            }
        }
    }

    /// Only replicas that are not available hold the deletion up.
    fn check_deletion(&self) {
        for (id, process) in &self.processes {
            for (broker, name) in &self.logs {
                let is_left = broker == id && !process.failed.contains(name);
                assert!(!is_left, "{id} still has {name}");
            }
        }
        if self.logs.is_empty() && self.processes.len() == 3 {
            let is_gone = self.znodes.topic.is_none();
            let has_failed = self.processes.values().any(|it| !it.failed.is_empty());
            assert!(is_gone || has_failed, "the topic remains");
        }
    }
}
