//! The failures and restarts of a partition's replicas that its next state has to take into account.

use std::collections::BTreeSet;

use protocol::ids::BrokerId;

/// What happened since the stored state was decided.
#[derive(Debug, Default)]
pub(super) struct UnhandledReplicaFailures {
    /// Replicas whose broker has stopped. They leave the ISR, also if their broker is back, unless the ISR
    /// has no other member.
    pub crashed: BTreeSet<BrokerId>,
    /// Replicas whose broker started uncleanly.
    pub unclean: BTreeSet<BrokerId>,
    /// The replicas in `unclean` whose logs are incomplete.
    pub incomplete: BTreeSet<BrokerId>,
    /// Replicas whose broker may have restarted in this leader epoch. A proposal without broker epochs
    /// may mean the earlier process (KIP-903).
    pub unfenced: BTreeSet<BrokerId>,
    /// Replicas that an earlier controller may have kept out of the ISR in this leader epoch, because of a
    /// shutdown that only it knew of. After that rejection their leader stopped waiting for them, but a
    /// duplicate of its proposal may still arrive.
    pub maybe_rejected: BTreeSet<BrokerId>,
    pub needs_epoch: bool,
}

impl UnhandledReplicaFailures {
    pub fn extend(&mut self, other: UnhandledReplicaFailures) {
        self.crashed.extend(other.crashed);
        self.unclean.extend(other.unclean);
        self.incomplete.extend(other.incomplete);
        self.unfenced.extend(other.unfenced);
        self.maybe_rejected.extend(other.maybe_rejected);
        self.needs_epoch |= other.needs_epoch;
    }
}
