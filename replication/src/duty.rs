//! The work that begins and ends when a replica's role changes: a leader coordinates the groups and
//! transactions of an internal partition, a follower fetches.

use crate::role::Role;

/// Whether a broker leads a partition, follows it or has no replica: a [`Role`] without its state.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Duty {
    /// The broker has no replica.
    None,
    /// It leads the partition.
    Leading,
    /// It has a replica and does not lead.
    Following,
}

/// Work that begins or ends. Ending work that has not begun has no effect.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum DutyChange {
    /// Coordinators load the partition.
    BeginLeading,
    /// Coordinators unload it.
    EndLeading,
    /// The partition is fetched from the leader of the current epoch.
    BeginFollowing,
    /// The partition is no longer fetched.
    EndFollowing,
}

impl Duty {
    /// A retired replica counts as a follower.
    pub fn of(role: &Role) -> Duty {
        match role {
            Role::Leading(_) => Duty::Leading,
            Role::Following(_) | Role::Retired { .. } => Duty::Following,
        }
    }

    /// What to do, in this order, when the replica is created, takes another role, or is deleted.
    pub fn changes_to(self, next: Duty) -> &'static [DutyChange] {
        use DutyChange::{BeginFollowing, BeginLeading, EndFollowing, EndLeading};
        match (self, next) {
            (Duty::None, Duty::Leading) => &[BeginLeading],
            (Duty::Following, Duty::Leading) => &[EndFollowing, BeginLeading],
            (Duty::Leading, Duty::Leading) => &[],
            (Duty::Leading, Duty::Following) => &[EndLeading, BeginFollowing],
            (Duty::None | Duty::Following, Duty::Following) => &[BeginFollowing],
            // A leader that is reassigned away is not sent another role first (KAFKA-9235).
            (_, Duty::None) => &[EndFollowing, EndLeading],
        }
    }
}
