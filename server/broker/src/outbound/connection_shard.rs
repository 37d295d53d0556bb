//! Chooses the shards that have a node's connections to another broker, so that their number does not grow with the shards.

use protocol::ids::BrokerId;

use crate::shard::ShardId;

/// The shard whose connection to `broker` the shard `user` takes. Shards whose numbers differ by a multiple of `connections` share
/// one, and those to different brokers are on different ones of them. With few shards each has its own.
pub fn connection_shard(
    user: ShardId,
    shards: usize,
    broker: BrokerId,
    connections: usize,
) -> ShardId {
    let first = user.0 % connections;
    let sharing = (shards - first).div_ceil(connections);
    ShardId(first + connections * (broker.0.unsigned_abs() as usize % sharing))
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    #[test]
    fn a_broker_has_a_limited_number_of_connections_on_shards_of_its_own() {
        let used = |shards, broker| {
            let shard = |user| connection_shard(ShardId(user), shards, BrokerId(broker), 4).0;
            Vec::from_iter(BTreeSet::from_iter((0..shards).map(shard)))
        };
        assert_eq!(used(2, 1), [0, 1]);
        assert_eq!(used(6, 1), [2, 3, 4, 5]);
        assert_eq!(used(64, 1), [4, 5, 6, 7]);
        assert_eq!(used(64, 2), [8, 9, 10, 11]);
    }
}
