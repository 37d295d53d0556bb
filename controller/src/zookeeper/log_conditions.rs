//! What a starting broker knows about its logs, as a part of its registration.

use std::collections::BTreeMap;

use protocol::ids::PartitionIndex;
use serde::{Deserialize, Serialize};

/// The size of the listed partitions in a registration. ZooKeeper rejects znodes of 1 MiB.
const LISTED_BYTES_MAX: usize = 200_000;
/// The size of a partition in the list, without the name of its topic.
const PARTITION_BYTES_MAX: usize = 26;

/// Whether a replica's log still has the records that it had. Later variants are worse.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Deserialize, Serialize)]
#[serde(rename_all = "lowercase")]
pub enum ReplicaLogDataLossStatus {
    /// It is as the last process has closed it.
    #[default]
    Intact,
    /// It may have lost its end, as after a crash (KIP-966).
    Unclean,
    /// It is missing, or it is not the log that the broker had last.
    Incomplete,
}

/// The conditions of all logs of a broker. By default they are intact.
#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize, Serialize)]
pub struct BrokerLogDataLossStatuses {
    /// The condition of the logs that are not listed.
    others: ReplicaLogDataLossStatus,
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    topics: BTreeMap<String, BTreeMap<i32, ReplicaLogDataLossStatus>>,
}

impl BrokerLogDataLossStatuses {
    /// All logs have this condition.
    pub fn all(condition: ReplicaLogDataLossStatus) -> Self {
        Self {
            others: condition,
            topics: BTreeMap::new(),
        }
    }

    /// Lists the logs that differ from most. If those are too many for a znode, all have the worst condition.
    pub fn of(logs: &[(&str, PartitionIndex, ReplicaLogDataLossStatus)]) -> Self {
        let mut counts: BTreeMap<ReplicaLogDataLossStatus, usize> = BTreeMap::new();
        for (.., condition) in logs {
            *counts.entry(*condition).or_default() += 1;
        }
        let worst = counts.keys().max().copied().unwrap_or_default();
        let most = counts.into_iter().rev().max_by_key(|(_, count)| *count);
        let mut conditions = Self::all(most.map_or(worst, |(condition, _)| condition));
        for (topic, index, condition) in logs {
            if *condition != conditions.others {
                let listed = conditions.topics.entry((*topic).to_owned()).or_default();
                listed.insert(index.0, *condition);
            }
        }
        let topics = conditions.topics.iter();
        let bytes = topics.map(|(topic, listed)| topic.len() + listed.len() * PARTITION_BYTES_MAX);
        match bytes.sum::<usize>() <= LISTED_BYTES_MAX {
            true => conditions,
            false => Self::all(worst),
        }
    }

    /// The condition of a partition's log.
    pub fn condition(&self, topic: &str, index: PartitionIndex) -> ReplicaLogDataLossStatus {
        let listed = self.topics.get(topic).and_then(|it| it.get(&index.0));
        listed.copied().unwrap_or(self.others)
    }

    /// Whether no log can have lost records.
    pub fn are_intact(&self) -> bool {
        *self == Self::default()
    }
}

#[cfg(test)]
mod tests {
    use super::ReplicaLogDataLossStatus::{Incomplete, Intact, Unclean};
    use super::*;

    #[test]
    fn only_logs_that_differ_from_most_are_listed() {
        let [first, second] = [0, 1].map(PartitionIndex);
        assert!(BrokerLogDataLossStatuses::of(&[]).are_intact());
        assert!(BrokerLogDataLossStatuses::of(&[("a", first, Intact)]).are_intact());
        let logs = [
            ("a", first, Unclean),
            ("a", second, Incomplete),
            ("b", first, Unclean),
            ("c", first, Intact),
        ];
        let conditions = BrokerLogDataLossStatuses::of(&logs);
        for (topic, index, condition) in logs {
            assert_eq!(conditions.condition(topic, index), condition);
        }
        assert_eq!(
            serde_json::to_string(&conditions).unwrap(),
            r#"{"others":"unclean","topics":{"a":{"1":"incomplete"},"c":{"0":"intact"}}}"#
        );
    }

    #[test]
    fn a_list_that_is_too_long_gives_all_the_worst_condition() {
        let condition = |index| [Intact, Intact, Incomplete][index as usize % 3];
        let logs = (0..30_000).map(|index| ("t", PartitionIndex(index), condition(index)));
        let conditions = BrokerLogDataLossStatuses::of(&logs.collect::<Vec<_>>());
        assert_eq!(conditions, BrokerLogDataLossStatuses::all(Incomplete));
    }
}
