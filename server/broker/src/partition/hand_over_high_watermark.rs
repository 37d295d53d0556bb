//! Gives the followers the high watermark before this node's leadership ends.
//!
//! A follower learns it with the next records, or after `replica.fetch.wait.max.ms`. One that is elected before that hides
//! the last acknowledged records for as long as fewer than `min.insync.replicas` replicas are in sync. So during a
//! pause of appends, its fetch does not wait.

use protocol::ids::BrokerId;

use super::Partition;

impl Partition {
    /// Notes that `follower` gets the present high watermark. Returns whether it must get it at once.
    pub fn on_read_by_follower(&self, follower: BrokerId) -> bool {
        let mut state = self.state.borrow_mut();
        let is_paused = state.arriving.is_paused;
        state.role.leader_mut().is_some_and(|leader| {
            leader.on_follower_response(follower, ring::timer::now());
            is_paused && leader.lacking_high_watermark().any(|it| it == follower)
        })
    }

    /// Whether this node leads, and a follower that could be elected may not know the high watermark.
    pub fn has_unsent_high_watermark(&self) -> bool {
        let state = &mut *self.state.borrow_mut();
        state.role.leader_mut().is_some_and(|leader| {
            state.fetches.report_unchanged(leader);
            leader.lacking_high_watermark().next().is_some()
        })
    }
}
