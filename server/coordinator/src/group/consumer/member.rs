//! One member of a consumer group.

use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;

use super::Partition;
use crate::group::deadlines::GroupTimerDeadline;

/// Partitions, each with the epoch at which the member got it.
pub type Held = BTreeMap<Partition, i32>;

#[derive(Debug, Default)]
pub struct Member {
    /// `None` only until its record is replayed.
    pub subscription: Option<Subscription>,
    pub current: Current,
    pub session: GroupTimerDeadline,
    /// The end of its time to revoke partitions, or for a classic member to join or sync.
    pub progress: GroupTimerDeadline,
}

/// What a member has said about itself.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Subscription {
    pub instance: Option<String>,
    pub rack: Option<String>,
    pub client_id: String,
    pub client_host: String,
    pub interest: Rc<Interest>,
    pub rebalance_timeout_ms: i32,
    pub assignor: Option<String>,
    /// Set for a member of the classic protocol.
    pub classic: Option<Classic>,
}

/// The topics that a member wants.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Interest {
    pub names: BTreeSet<String>,
    /// Empty for none.
    pub expression: String,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Classic {
    pub session_timeout_ms: i32,
    /// Names and metadata, in order of preference.
    pub protocols: Vec<(String, Vec<u8>)>,
}

/// A member's epochs and partitions.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Current {
    pub epoch: i32,
    pub previous_epoch: i32,
    pub progress: Progress,
    pub assigned: Held,
    pub revoking: Held,
}

/// How far a member is on its way to the target. The numbers are those of the record.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Progress {
    /// It has all of the target of its epoch.
    Stable = 0,
    /// It must give up partitions before it gets the next epoch.
    Unrevoked = 1,
    /// It waits for partitions that others hold.
    Unreleased = 2,
}

impl Member {
    pub fn classic(&self) -> Option<&Classic> {
        self.subscription.as_ref()?.classic.as_ref()
    }

    pub fn interest(&self) -> Rc<Interest> {
        let subscription = self.subscription.as_ref();
        subscription.map_or_else(Rc::default, |it| it.interest.clone())
    }
}

impl Subscription {
    pub fn classic_protocols(&self) -> impl Iterator<Item = &String> {
        let protocols = self.classic.iter().flat_map(|it| &it.protocols);
        protocols.map(|(name, _)| name)
    }
}

impl Interest {
    pub fn expression(&self) -> Option<&String> {
        Some(&self.expression).filter(|it| !it.is_empty())
    }
}

impl Default for Current {
    fn default() -> Self {
        Self {
            epoch: 0,
            previous_epoch: -1,
            progress: Progress::Stable,
            assigned: Held::new(),
            revoking: Held::new(),
        }
    }
}

impl Current {
    /// The partitions that no other member may have.
    pub fn held(&self) -> impl Iterator<Item = &Partition> {
        self.assigned.keys().chain(self.revoking.keys())
    }

    /// The epoch since which it holds a partition.
    pub fn held_since(&self, partition: &Partition) -> Option<i32> {
        self.assigned
            .get(partition)
            .or(self.revoking.get(partition))
            .copied()
    }
}

/// Groups sorted partitions by their topic.
pub fn by_topic<'a>(
    partitions: impl IntoIterator<Item = &'a Partition>,
) -> Vec<(protocol::ids::Uuid, Vec<i32>)> {
    let mut topics: Vec<(_, Vec<_>)> = Vec::new();
    for (topic, index) in partitions {
        match topics.last_mut() {
            Some((last, indexes)) if last == topic => indexes.push(*index),
            _ => topics.push((*topic, vec![*index])),
        }
    }
    topics
}
