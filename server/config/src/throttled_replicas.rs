//! The replicas of a topic whose replication is throttled: `leader.replication.throttled.replicas` and
//! `follower.replication.throttled.replicas`.

use protocol::ids::{BrokerId, PartitionIndex};

/// The throttled replicas of one broker.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ThrottledReplicas {
    /// Those that other brokers fetch from it.
    pub leading: ThrottledPartitions,
    /// Those that it fetches from others.
    pub following: ThrottledPartitions,
}

/// Partitions of a topic.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ThrottledPartitions {
    All,
    These(Vec<PartitionIndex>),
}

impl Default for ThrottledPartitions {
    fn default() -> Self {
        ThrottledPartitions::These(Vec::new())
    }
}

impl ThrottledPartitions {
    /// The partitions for which `listed` names the broker, as `partition:broker`, or `*` for all.
    pub fn of(listed: &[String], me: BrokerId) -> ThrottledPartitions {
        if listed.iter().any(|entry| entry == "*") {
            return ThrottledPartitions::All;
        }
        let own = listed.iter().filter_map(|entry| {
            let (partition, broker) = entry.split_once(':')?;
            let is_mine = broker.parse() == Ok(me.0);
            is_mine.then(|| partition.parse().ok().map(PartitionIndex))?
        });
        ThrottledPartitions::These(own.collect())
    }

    pub fn contains(&self, partition: PartitionIndex) -> bool {
        match self {
            ThrottledPartitions::All => true,
            ThrottledPartitions::These(partitions) => partitions.contains(&partition),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_broker_finds_its_own_replicas() {
        let partitions = |listed: &[&str]| {
            let listed: Vec<_> = listed.iter().map(|&entry| entry.to_owned()).collect();
            let found = ThrottledPartitions::of(&listed, BrokerId(2));
            (0..4)
                .filter(|at| found.contains(PartitionIndex(*at)))
                .collect::<Vec<_>>()
        };
        assert!(partitions(&[""]).is_empty());
        assert_eq!(partitions(&["0:1", "1:2", "3:2", "2:22"]), [1, 3]);
        assert_eq!(partitions(&["*"]), [0, 1, 2, 3]);
    }
}
