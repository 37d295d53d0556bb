//! The lag of the share partitions whose state this node keeps: the high watermark minus the finished records. A group's
//! partitions have their state on several brokers, so each of them reports a part.

use std::collections::BTreeMap;

use broker::shard::{STEPS_MAX, Shard};
use config::metrics_collection::ConsumerLagDetailLevel;
use controller::MetadataImage;
use coordinator::group::summary::{GroupMemberCountAndOffsets, GroupTopicCommittedOffsets};
use coordinator::share::state::Key;
use coordinator::share::store::Store;
use node::metrics::turn_budget::ShardTaskYieldBudget;
use protocol::ids::Offset;

use crate::coordination::HostedCoordinatorStateMachine;

/// The share partitions of one shard that are copied. Further ones are only counted.
const PARTITIONS_MAX: usize = 100_000;

/// Of one shard's share coordinators.
#[derive(Default)]
pub(super) struct ShareProgress {
    /// The start offset plus the finished records after it.
    finished: Vec<(Key, Offset)>,
    pub omitted: usize,
}

impl ShareProgress {
    pub async fn copy(shard: &Shard, budget: &mut ShardTaskYieldBudget) -> Self {
        let mut progress = Self::default();
        if shard.config.http.metrics.consumer_lag == ConsumerLagDetailLevel::None {
            return progress;
        }
        let mut drivers = Store::drivers(shard).all();
        // At the limit, each scrape then has the same partitions.
        drivers.sort_by_key(|driver| driver.partition.key.partition);
        for driver in drivers {
            let mut after = None;
            while let Some(last) = driver
                .inspect(|it, _| progress.step(it, after.as_ref()))
                .flatten()
            {
                after = Some(last);
                budget.yield_if_used_up().await;
            }
        }
        progress
    }

    /// Returns the last key that it has visited.
    fn step(&mut self, store: &Store, after: Option<&Key>) -> Option<Key> {
        let mut last = None;
        for (key, state) in store.states_after(after).take(STEPS_MAX) {
            match state.finished() {
                Some(_) if self.finished.len() == PARTITIONS_MAX => self.omitted += 1,
                finished => self.finished.extend(finished.map(|it| (key.clone(), it))),
            }
            last = Some(key);
        }
        last.cloned()
    }
}

/// As if each group had committed these offsets.
pub(super) fn as_commits<'a>(
    shards: impl Iterator<Item = &'a ShareProgress>,
    image: &MetadataImage,
) -> Vec<GroupMemberCountAndOffsets> {
    let mut groups: BTreeMap<&str, BTreeMap<&str, BTreeMap<_, _>>> = BTreeMap::new();
    for (key, finished) in shards.flat_map(|it| &it.finished) {
        if let Some(topic) = image.topic_by_id(key.topic) {
            let topics = groups.entry(&key.group).or_default();
            topics
                .entry(&topic.name)
                .or_default()
                .insert(key.partition, *finished);
        }
    }
    let groups = groups.into_iter().map(|(id, topics)| {
        let topics = topics
            .into_iter()
            .map(|(name, offsets)| GroupTopicCommittedOffsets {
                topic: name.to_owned(),
                offsets: offsets.into_iter().collect(),
            });
        GroupMemberCountAndOffsets {
            id: id.to_owned(),
            members: 0,
            topics: topics.collect(),
        }
    });
    groups.collect()
}
