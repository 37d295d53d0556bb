//! Holds back the fetches of throttled replicas (`follower.replication.throttled.rate`).

use std::rc::Rc;

use super::fetch_loop::ReplicaFetcher;
use super::fetch_state::{Activity, FollowedPartition};
use crate::shard::Shard;

impl ReplicaFetcher {
    /// Pauses throttled replicas while more is fetched of them than allowed.
    pub(super) fn hold_back_throttled(&self, shard: &Shard) {
        let rate_max = shard.borrow_live().replication.follower_throttled_rate;
        if rate_max == u64::MAX {
            return;
        }
        let now = ring::timer::now();
        let throttle = &shard.node.follower_throttle;
        let pause = throttle.lock().expect("lock poisoned").pause(rate_max, now);
        if pause.is_zero() {
            return;
        }
        let is_held_back = |replica: &&Rc<FollowedPartition>| {
            replica.activity.get() == Activity::Fetching && replica.partition.may_pause_fetching()
        };
        let replicas = self.replicas.borrow();
        let held_back: Vec<_> = replicas.values().filter(is_held_back).cloned().collect();
        drop(replicas);
        for replica in held_back {
            self.begin(&replica, Activity::Paused(now + pause));
        }
    }
}
