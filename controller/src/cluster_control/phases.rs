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
pub enum PartitionStep {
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
    pub fn enter(self, next: Self) -> Option<PartitionStep> {
        use PartitionPhase::{New, NonExistent, Offline, Online};
        match (next, self) {
            (New, NonExistent) => Some(PartitionStep::Nothing),
            (Online, New) => Some(PartitionStep::Create),
            (Online, Online | Offline) => Some(PartitionStep::Elect),
            (Offline, New | Online | Offline) => Some(PartitionStep::Nothing),
            (NonExistent, Offline) => Some(PartitionStep::Nothing),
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
pub enum ReplicaStep {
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
    pub fn enter(self, next: Self) -> Option<ReplicaStep> {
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
            New => ReplicaStep::InformNew,
            // It was informed as a new replica.
            Online if self == New => ReplicaStep::Nothing,
            Online => ReplicaStep::Inform,
            Offline => ReplicaStep::Stop,
            DeletionStarted => ReplicaStep::Delete,
            DeletionSuccessful | DeletionIneligible => ReplicaStep::Nothing,
            NonExistent => ReplicaStep::Forget,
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
            (NonExistent, New, PartitionStep::Nothing),
            (New, Online, PartitionStep::Create),
            (Online, Online, PartitionStep::Elect),
            (Offline, Online, PartitionStep::Elect),
            (New, Offline, PartitionStep::Nothing),
            (Online, Offline, PartitionStep::Nothing),
            (Offline, Offline, PartitionStep::Nothing),
            (Offline, NonExistent, PartitionStep::Nothing),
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
            (NonExistent, New, ReplicaStep::InformNew),
            (New, Online, ReplicaStep::Nothing),
            (Online, Online, ReplicaStep::Inform),
            (Offline, Online, ReplicaStep::Inform),
            (DeletionIneligible, Online, ReplicaStep::Inform),
            (New, Offline, ReplicaStep::Stop),
            (Online, Offline, ReplicaStep::Stop),
            (Offline, Offline, ReplicaStep::Stop),
            (DeletionIneligible, Offline, ReplicaStep::Stop),
            (Offline, DeletionStarted, ReplicaStep::Delete),
            (DeletionStarted, DeletionSuccessful, ReplicaStep::Nothing),
            (Offline, DeletionIneligible, ReplicaStep::Nothing),
            (DeletionStarted, DeletionIneligible, ReplicaStep::Nothing),
            (DeletionSuccessful, NonExistent, ReplicaStep::Forget),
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
