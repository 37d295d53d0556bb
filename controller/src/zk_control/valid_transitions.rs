//! The phases of partitions and replicas, with all valid moves between them and what each requires.

/// The phase of a partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PartitionPhase {
    /// The partition was deleted or never created.
    NonExistent,
    /// The partition has replicas, but no state yet.
    New,
    /// The partition has a leader that is online.
    Online,
    /// The partition had a leader.
    Offline,
}

/// What a partition's move requires.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PartitionTransitionEffect {
    /// Nothing is written.
    Nothing,
    /// The first state is created.
    Create,
    /// A leader is elected.
    Elect,
}

impl PartitionPhase {
    /// All phases.
    pub const ALL: [Self; 4] = [Self::NonExistent, Self::New, Self::Online, Self::Offline];

    /// What a move to `next` requires; `None` if it is not valid.
    pub fn enter(self, next: Self) -> Option<PartitionTransitionEffect> {
        use PartitionPhase::{New, NonExistent, Offline, Online};
        match (next, self) {
            (New, NonExistent) => Some(PartitionTransitionEffect::Nothing),
            (Online, New) => Some(PartitionTransitionEffect::Create),
            (Online, Online | Offline) => Some(PartitionTransitionEffect::Elect),
            (Offline, New | Online | Offline) => Some(PartitionTransitionEffect::Nothing),
            (NonExistent, Offline) => Some(PartitionTransitionEffect::Nothing),
            (New, New | Online | Offline)
            | (Online | Offline, NonExistent)
            | (NonExistent, NonExistent | New | Online) => None,
        }
    }
}

/// The phase of a replica.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ReplicaPhase {
    /// The replica was deleted or never created.
    NonExistent,
    /// The replica was assigned to a broker.
    New,
    /// The replica leads or follows.
    Online,
    /// The broker or its log directory is not available.
    Offline,
    /// The broker was sent a request to delete the replica.
    DeletionStarted,
    /// The broker deleted the replica.
    DeletionSuccessful,
    /// The replica cannot be deleted at present.
    DeletionIneligible,
}

/// What a replica's move requires.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ReplicaTransitionEffect {
    /// Nothing is sent.
    Nothing,
    /// LeaderAndIsr for a replica that may be created.
    InformNew,
    /// LeaderAndIsr for a replica that exists.
    Inform,
    /// StopReplica; the replica leaves the ISR.
    Stop,
    /// StopReplica that deletes the replica.
    Delete,
    /// The replica leaves the assignment.
    Forget,
}

impl ReplicaPhase {
    /// All phases.
    pub const ALL: [Self; 7] = [
        Self::NonExistent,
        Self::New,
        Self::Online,
        Self::Offline,
        Self::DeletionStarted,
        Self::DeletionSuccessful,
        Self::DeletionIneligible,
    ];

    /// What a move to `next` requires; `None` if it is not valid.
    pub fn enter(self, next: Self) -> Option<ReplicaTransitionEffect> {
        use ReplicaPhase::{
            DeletionIneligible, DeletionStarted, DeletionSuccessful, New, NonExistent, Offline,
            Online,
        };
        let is_valid = match next {
            New => matches!(self, NonExistent),
            Online | Offline => matches!(self, New | Online | Offline | DeletionIneligible),
            DeletionStarted => matches!(self, Offline),
            DeletionSuccessful => matches!(self, DeletionStarted),
            DeletionIneligible => matches!(self, Offline | DeletionStarted),
            NonExistent => matches!(self, DeletionSuccessful),
        };
        let step = match next {
            New => ReplicaTransitionEffect::InformNew,
            // It was informed as a new replica.
            Online if self == New => ReplicaTransitionEffect::Nothing,
            Online => ReplicaTransitionEffect::Inform,
            Offline => ReplicaTransitionEffect::Stop,
            DeletionStarted => ReplicaTransitionEffect::Delete,
            DeletionSuccessful | DeletionIneligible => ReplicaTransitionEffect::Nothing,
            NonExistent => ReplicaTransitionEffect::Forget,
        };
        is_valid.then_some(step)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn partitions_make_only_valid_moves() {
        use PartitionPhase::{New, NonExistent, Offline, Online};
        let valid = [
            (NonExistent, New, PartitionTransitionEffect::Nothing),
            (New, Online, PartitionTransitionEffect::Create),
            (Online, Online, PartitionTransitionEffect::Elect),
            (Offline, Online, PartitionTransitionEffect::Elect),
            (New, Offline, PartitionTransitionEffect::Nothing),
            (Online, Offline, PartitionTransitionEffect::Nothing),
            (Offline, Offline, PartitionTransitionEffect::Nothing),
            (Offline, NonExistent, PartitionTransitionEffect::Nothing),
        ];
        for from in PartitionPhase::ALL {
            for to in PartitionPhase::ALL {
                let found = valid.iter().find(|(a, b, _)| (*a, *b) == (from, to));
                let expected = found.map(|(.., step)| *step);
                assert_eq!(from.enter(to), expected, "{from:?} to {to:?}");
            }
        }
    }

    #[test]
    fn replicas_make_only_valid_moves() {
        use ReplicaPhase::{
            DeletionIneligible, DeletionStarted, DeletionSuccessful, New, NonExistent, Offline,
            Online,
        };
        let valid = [
            (NonExistent, New, ReplicaTransitionEffect::InformNew),
            (New, Online, ReplicaTransitionEffect::Nothing),
            (Online, Online, ReplicaTransitionEffect::Inform),
            (Offline, Online, ReplicaTransitionEffect::Inform),
            (DeletionIneligible, Online, ReplicaTransitionEffect::Inform),
            (New, Offline, ReplicaTransitionEffect::Stop),
            (Online, Offline, ReplicaTransitionEffect::Stop),
            (Offline, Offline, ReplicaTransitionEffect::Stop),
            (DeletionIneligible, Offline, ReplicaTransitionEffect::Stop),
            (Offline, DeletionStarted, ReplicaTransitionEffect::Delete),
            (
                DeletionStarted,
                DeletionSuccessful,
                ReplicaTransitionEffect::Nothing,
            ),
            (
                Offline,
                DeletionIneligible,
                ReplicaTransitionEffect::Nothing,
            ),
            (
                DeletionStarted,
                DeletionIneligible,
                ReplicaTransitionEffect::Nothing,
            ),
            (
                DeletionSuccessful,
                NonExistent,
                ReplicaTransitionEffect::Forget,
            ),
        ];
        for from in ReplicaPhase::ALL {
            for to in ReplicaPhase::ALL {
                let found = valid.iter().find(|(a, b, _)| (*a, *b) == (from, to));
                let expected = found.map(|(.., step)| *step);
                assert_eq!(from.enter(to), expected, "{from:?} to {to:?}");
            }
        }
    }
}
