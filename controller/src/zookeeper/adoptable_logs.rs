//! A broker's logs of partitions that ZooKeeper does not have, as a part of its registration. A new partition with the
//! name of such a log continues it.

use std::collections::BTreeSet;

use protocol::ids::LeaderEpoch;
use serde::{Deserialize, Serialize};

/// The size of the listed names. ZooKeeper rejects znodes of 1 MiB.
const LISTED_BYTES_MAX: usize = 200_000;

/// The logs that a broker has of partitions unknown to ZooKeeper. A new partition of that name continues its log.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize, Serialize)]
pub struct PartitionLogsUnknownToZk {
    /// The latest leader epoch in any of them.
    epoch: i32,
    /// Their topics; `None` if those are too many to list.
    #[serde(skip_serializing_if = "Option::is_none")]
    topics: Option<BTreeSet<String>>,
}

impl PartitionLogsUnknownToZk {
    /// From the topic and the latest epoch of each log; `None` if there is no log.
    pub fn of(logs: &[(&str, LeaderEpoch)]) -> Option<Self> {
        let epoch = logs.iter().map(|(_, epoch)| epoch.0).max()?;
        let topics: BTreeSet<_> = logs.iter().map(|(topic, _)| (*topic).to_owned()).collect();
        let bytes: usize = topics.iter().map(|topic| topic.len() + 3).sum();
        let topics = (bytes <= LISTED_BYTES_MAX).then_some(topics);
        Some(Self { epoch, topics })
    }

    /// An epoch that no log of the topic exceeds; `None` if the broker has no such log.
    pub fn epoch(&self, topic: &str) -> Option<LeaderEpoch> {
        let may_have = self.topics.as_ref().is_none_or(|it| it.contains(topic));
        may_have.then_some(LeaderEpoch(self.epoch))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_topics_of_the_logs_are_concerned() {
        assert_eq!(PartitionLogsUnknownToZk::of(&[]), None);
        let logs =
            PartitionLogsUnknownToZk::of(&[("a", LeaderEpoch(7)), ("b", LeaderEpoch(2))]).unwrap();
        assert_eq!(logs.epoch("b"), Some(LeaderEpoch(7)));
        assert_eq!(logs.epoch("c"), None);
        let long = "t".repeat(LISTED_BYTES_MAX);
        let unlisted = PartitionLogsUnknownToZk::of(&[(&long, LeaderEpoch(1))]).unwrap();
        assert_eq!(unlisted.epoch("c"), Some(LeaderEpoch(1)));
    }
}
