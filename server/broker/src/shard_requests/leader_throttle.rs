//! Withholds the records of throttled partitions from followers (`leader.replication.throttled.rate`).

use crate::partition::Partition;
use crate::shard::Shard;
use crate::shard_requests::fetch_records::{FetchingReplica, LogReadResult};

/// Whether a follower gets no records now, because this node has sent more than allowed.
pub fn is_held_back(shard: &Shard, partition: &Partition, follower: FetchingReplica) -> bool {
    if !partition.may_hold_back(follower.broker) {
        return false;
    }
    let rate_max = shard.borrow_live().replication.leader_throttled_rate;
    let throttle = || shard.node.leader_throttle.lock().expect("lock poisoned");
    rate_max != u64::MAX && !throttle().pause(rate_max, ring::timer::now()).is_zero()
}

/// Counts the records of a partition in a response.
pub fn count_sent(shard: &Shard, read: &LogReadResult) {
    if read.is_throttled && read.bytes() > 0 {
        let now = ring::timer::now();
        let mut throttle = shard.node.leader_throttle.lock().expect("lock poisoned");
        throttle.record(read.bytes() as u64, now);
    }
}
