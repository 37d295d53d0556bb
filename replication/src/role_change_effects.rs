//! The work that begins and ends when a replica's role changes: a leader coordinates the groups and
//! transactions of an internal partition, a follower fetches.

use crate::role::ReplicaRole;

/// Whether a broker leads a partition, follows it or has no replica: a [`ReplicaRole`] without its state.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum RoleKind {
    /// The broker has no replica.
    None,
    /// It leads the partition.
    Leading,
    /// It has a replica and does not lead.
    Following,
}

/// Work that begins or ends. Ending work that has not begun has no effect.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum RoleChangeEffect {
    /// Coordinators load the partition.
    BeginLeading,
    /// Coordinators unload it.
    EndLeading,
    /// The partition is fetched from the leader of the current epoch.
    BeginFollowing,
    /// The partition is no longer fetched.
    EndFollowing,
}

impl RoleKind {
    /// A retired replica counts as a follower.
    pub fn of(role: &ReplicaRole) -> RoleKind {
        match role {
            ReplicaRole::Leading(_) => RoleKind::Leading,
            ReplicaRole::Following(_) | ReplicaRole::Retired { .. } => RoleKind::Following,
        }
    }

    /// What to do, in this order, when the replica is created, takes another role, or is deleted.
    pub fn changes_to(self, next: RoleKind) -> &'static [RoleChangeEffect] {
        use RoleChangeEffect::{BeginFollowing, BeginLeading, EndFollowing, EndLeading};
        match (self, next) {
            (RoleKind::None, RoleKind::Leading) => &[BeginLeading],
            (RoleKind::Following, RoleKind::Leading) => &[EndFollowing, BeginLeading],
            (RoleKind::Leading, RoleKind::Leading) => &[],
            (RoleKind::Leading, RoleKind::Following) => &[EndLeading, BeginFollowing],
            (RoleKind::None | RoleKind::Following, RoleKind::Following) => &[BeginFollowing],
            // A leader that is reassigned away is not sent another role first (KAFKA-9235).
            (_, RoleKind::None) => &[EndFollowing, EndLeading],
        }
    }
}
