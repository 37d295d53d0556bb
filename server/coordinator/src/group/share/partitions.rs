//! The partitions for which a share group has state, and where a new one starts.
//!
//! When a group first gets a topic, all its partitions are listed as initializing, and start where `share.auto.offset.reset`
//! says. A partition that is added later starts at 0, or its first records would be skipped (KAFKA-20742). It is listed only once
//! it is initialized, so the record tells the two apart also after a failure.

use std::collections::{BTreeMap, BTreeSet};

use protocol::ids::{Offset, Uuid};

use super::PARTITIONS_MAX;
use crate::group::cluster::{Cluster, Topic};
use crate::share::state::NO_START;

/// An upper bound of a topic's entry in a record, without name and partitions.
const TOPIC_BYTES: usize = 24;

/// What the record says, by topic.
pub type Partitions = BTreeMap<Uuid, TopicState>;

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct TopicState {
    pub name: String,
    pub initializing: BTreeSet<i32>,
    pub initialized: BTreeSet<i32>,
    /// Its state may still exist, and is no longer used.
    pub is_deleting: bool,
}

impl TopicState {
    /// Those of `count` partitions that are not initialized, with their start offsets.
    pub fn missing(&self, count: i32) -> impl Iterator<Item = (i32, Offset)> {
        let missing = (0..count).filter(|it| !self.initialized.contains(it));
        missing.map(|it| match self.initializing.contains(&it) {
            true => (it, NO_START),
            false => (it, Offset::ZERO),
        })
    }

    /// Those of `count` partitions that will start at 0. A topic whose state is deleted begins anew.
    pub fn added(&self, count: i32) -> impl Iterator<Item = i32> {
        let missing = self.missing(if self.count() == 0 { 0 } else { count });
        missing.filter(|it| it.1 == Offset::ZERO).map(|it| it.0)
    }

    /// The number of partitions up to the last listed one.
    fn count(&self) -> i32 {
        let last = self.initializing.last().max(self.initialized.last());
        last.map_or(0, |it| it.saturating_add(1))
    }
}

/// Adds topics to a copy of a group's partitions, within [`PARTITIONS_MAX`] and the size of a batch.
pub struct Additions<'a> {
    pub partitions: Partitions,
    cluster: &'a dyn Cluster,
    count: usize,
    names_bytes: usize,
}

impl<'a> Additions<'a> {
    pub fn to(partitions: &Partitions, cluster: &'a dyn Cluster) -> Self {
        Self {
            partitions: partitions.clone(),
            cluster,
            count: partitions.values().map(|it| it.count() as usize).sum(),
            names_bytes: partitions.values().map(|it| name_bytes(&it.name)).sum(),
        }
    }

    /// Returns `None` if there is no room for all partitions of the topic.
    pub fn add(&mut self, name: &str, topic: Topic) -> Option<&TopicState> {
        let known = self.partitions.get(&topic.id).map(TopicState::count);
        let added = (topic.partitions - known.unwrap_or(0)).max(0) as usize;
        let (count, names_bytes) = (
            self.count + added,
            self.names_bytes + known.map_or(name_bytes(name), |_| 0),
        );
        let bytes = names_bytes + count * size_of::<i32>();
        if added > 0 && (count > PARTITIONS_MAX || bytes > self.cluster.batch_bytes_max() / 4 * 3) {
            return None;
        }
        (self.count, self.names_bytes) = (count, names_bytes);
        let state = self.partitions.entry(topic.id).or_default();
        if state.count() == 0 {
            *state = TopicState {
                name: name.to_owned(),
                initializing: (0..topic.partitions).collect(),
                ..TopicState::default()
            };
        }
        Some(state)
    }
}

/// A topic can be in two lists of the record.
fn name_bytes(name: &str) -> usize {
    2 * (TOPIC_BYTES + name.len())
}
