//! The work that begins and ends when a replica's role changes: a leader coordinates the groups and
//! transactions of an internal partition, a follower fetches.

use crate::role::ReplicaRole;

/// Whether a broker leads a partition, follows it or has no replica: a [`ReplicaRole`] without its state.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ReplicaRoleKind {
    /// The broker has no replica.
    None,
    /// It leads the partition.
    Leading,
    /// It has a replica and does not lead.
    Following,
}

/// Work that begins or ends. Ending work that has not begun has no effect.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum RoleAction {
    /// Coordinators load the partition.
    BeginLeading,
    /// Coordinators unload it.
    EndLeading,
    /// The partition is fetched from the leader of the current epoch.
    BeginFollowing,
    /// The partition is no longer fetched.
    EndFollowing,
}

impl ReplicaRoleKind {
    /// A retired replica counts as a follower.
    pub fn of(role: &ReplicaRole) -> ReplicaRoleKind {
        match role {
            ReplicaRole::Leading(_) => ReplicaRoleKind::Leading,
            ReplicaRole::Following(_) | ReplicaRole::Retired { .. } => ReplicaRoleKind::Following,
        }
    }

    /// What to do, in this order, when the replica is created, takes another role, or is deleted.
    pub fn changes_to(self, next: ReplicaRoleKind) -> &'static [RoleAction] {
        use RoleAction::{BeginFollowing, BeginLeading, EndFollowing, EndLeading};
        match (self, next) {
            (ReplicaRoleKind::None, ReplicaRoleKind::Leading) => &[BeginLeading],
            (ReplicaRoleKind::Following, ReplicaRoleKind::Leading) => &[EndFollowing, BeginLeading],
            (ReplicaRoleKind::Leading, ReplicaRoleKind::Leading) => &[],
            (ReplicaRoleKind::Leading, ReplicaRoleKind::Following) => &[EndLeading, BeginFollowing],
            (ReplicaRoleKind::None | ReplicaRoleKind::Following, ReplicaRoleKind::Following) => {
                &[BeginFollowing]
            }
            // A leader that is reassigned away is not sent another role first (KAFKA-9235).
            (_, ReplicaRoleKind::None) => &[EndFollowing, EndLeading],
        }
    }
}
