//! Counts the faults of partitions in the node's own metadata. A verdict needs all topics, also those that the user may
//! not describe, so nothing here names one.

use std::collections::BTreeSet;

use controller::MetadataImage;
use protocol::ids::BrokerId;
use protocol::topic_name::{CONSUMER_OFFSETS, SHARE_GROUP_STATE};
use status::NodeStatus;

use crate::cluster::groups::WebConsoleGroupSummary;

#[derive(Default)]
pub struct PartitionFaults {
    pub offline: usize,
    pub under_min_isr: usize,
    pub under_replicated: usize,
    /// The members of all ISRs.
    pub brokers: BTreeSet<i32>,
}

impl PartitionFaults {
    /// Of the group's topics, and of the partitions in which its coordinators may store its state.
    pub fn of_group(
        image: &MetadataImage,
        min_isr_of: &mut impl FnMut(&str) -> usize,
        group: &WebConsoleGroupSummary,
    ) -> PartitionFaults {
        let mut faults = PartitionFaults::default();
        let of_shares = (group.group_type == "share").then_some(SHARE_GROUP_STATE);
        let topics = group.lag_by_topic.keys().map(String::as_str);
        for topic in topics.chain(of_shares) {
            faults.add(image, topic, min_isr_of(topic), None);
        }
        let (min_isr, coordinator) = (min_isr_of(CONSUMER_OFFSETS), BrokerId(group.coordinator));
        faults.add(image, CONSUMER_OFFSETS, min_isr, Some(coordinator));
        faults.brokers.insert(group.coordinator);
        faults
    }

    /// Adds the partitions of a topic, or only those with this leader.
    pub fn add(
        &mut self,
        image: &MetadataImage,
        topic: &str,
        min_isr: usize,
        leader: Option<BrokerId>,
    ) {
        let Some(topic) = image.topic(topic) else {
            return;
        };
        let all = topic.partitions.iter().map(|(_, partition)| partition);
        for partition in all.filter(|it| leader.is_none() || it.leader == leader) {
            let (in_sync, replicas) = (partition.isr.len(), partition.replicas.len());
            let has_leader = partition.leader.is_some();
            self.offline += usize::from(!has_leader);
            self.under_min_isr += usize::from(has_leader && in_sync < min_isr.min(replicas));
            self.under_replicated += usize::from(has_leader && in_sync < replicas);
            self.brokers.extend(partition.isr.iter().map(|id| id.0));
        }
    }
}

/// Looks up `min.insync.replicas`. Deriving a topic's settings is slow, so the default is derived once.
pub fn min_isr_lookup(
    monitor: &dyn NodeStatus,
    image: &MetadataImage,
) -> impl FnMut(&str) -> usize {
    let mut default = None;
    move |topic| {
        let derive = || monitor.min_insync_replicas(image, topic);
        match image
            .topic_overrides(topic)
            .contains_key("min.insync.replicas")
        {
            true => derive(),
            false => *default.get_or_insert_with(derive),
        }
    }
}
