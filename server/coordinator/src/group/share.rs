//! Share groups (KIP-932). Several members read a partition, so each takes its target at once, and nothing is revoked.
//!
//! `heartbeat` has the steps of a request, and `assign` computes the target. The progress of the group is with the share
//! coordinators: `partitions` notes where it exists, and `operation` initializes, alters and deletes it.
//!
//! Invariants: only initialized partitions are assigned; a group has at most one call to the share coordinators in progress.

mod assign;
mod describe;
mod heartbeat;
mod operation;
mod partitions;
mod record;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use std::sync::Arc;

use protocol::error::ErrorCode;

use super::context::GroupEventContext;
use super::logged_events::RebalanceCause;
use super::modern::{Group, GroupType, Kind, ModernGroup, State, decrement, increment};
use super::request::GroupCoordinatorRequest as Request;
pub use describe::TopicPartitions;
use operation::{Backoff, Operation};
pub use operation::{Failures, StateChange};
use partitions::Partitions;

/// The partitions for which a group has state.
pub const PARTITIONS_MAX: usize = 100_000;

type ShareGroup = Group<Share>;

/// The settings `group.share.*` that a group cannot override.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Settings {
    /// `group.share.max.size`.
    pub members_max: usize,
    /// `group.share.initialize.retry.interval.ms`: the longest wait after a failed initialization.
    pub initialize_retry_ms: i64,
}

impl Default for Settings {
    fn default() -> Self {
        Self {
            members_max: 200,
            initialize_retry_ms: 30_000,
        }
    }
}

#[derive(Default)]
pub(super) struct Share {
    partitions: Partitions,
    /// The number of subscribers of each topic, and the sum of these.
    names: BTreeMap<String, usize>,
    names_total: usize,
    operation: Option<Operation>,
    /// The last epoch at which no partition needed to be initialized.
    complete_epoch: Option<i32>,
    backoff: Backoff,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Subscription {
    rack: Option<String>,
    client_id: String,
    client_host: String,
    names: Arc<BTreeSet<String>>,
}

impl Kind for Share {
    const TYPE: GroupType = GroupType::Share;
    const WRAP: fn(Box<ShareGroup>) -> ModernGroup = ModernGroup::Share;

    fn of(group: &ModernGroup) -> Option<&ShareGroup> {
        match group {
            ModernGroup::Share(group) => Some(group),
            _ => None,
        }
    }

    fn of_mut(group: &mut ModernGroup) -> Option<&mut ShareGroup> {
        match group {
            ModernGroup::Share(group) => Some(group),
            _ => None,
        }
    }

    fn apply(&mut self, partitions: Option<Partitions>) {
        self.partitions = partitions.unwrap_or_default();
    }

    fn tombstones(&self) -> Vec<Option<Partitions>> {
        vec![None]
    }

    fn replace_subscription(
        &mut self,
        _: &Rc<str>,
        old: Option<&Subscription>,
        new: Option<&mut Subscription>,
    ) {
        if let Some(new) = new {
            increment(&mut self.names, &*new.names);
            self.names_total += new.names.len();
        }
        if let Some(old) = old {
            decrement(&mut self.names, &*old.names);
            self.names_total -= old.names.len();
        }
    }

    fn subscribes(&self, topic: &str) -> bool {
        self.names.contains_key(topic)
    }

    fn state(_: &ShareGroup) -> Option<State> {
        Some(State::Stable)
    }

    fn defers(&self, request: &Request) -> bool {
        self.operation.as_ref().is_some_and(|it| it.defers(request))
    }

    fn after_removal(
        group: &mut ShareGroup,
        cause: RebalanceCause,
        context: &mut GroupEventContext<'_>,
    ) {
        group.raise_epoch(group.topics_hash(context.cluster), cause, context);
    }

    fn after_write(
        group: &mut ShareGroup,
        result: Result<(), ErrorCode>,
        context: &mut GroupEventContext<'_>,
    ) {
        group.send_operation(result, context);
    }
}
