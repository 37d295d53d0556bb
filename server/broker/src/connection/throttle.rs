//! Holds a connection whose client has exceeded a quota: nothing is received, and no request begins. Responses
//! are still sent.

use std::time::{Duration, Instant};

use crate::connection::ClientConnection;
use crate::shard::Shard;
use crate::shard::memory_admission::ExceedPermit;

/// How often a held connection checks whether its quota was raised.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);

impl ClientConnection {
    /// Since when the client could have sent more, and has not. A held connection is not idle.
    pub fn silent_since(&self) -> Instant {
        let last_active = self.last_active.get();
        let held_until = self.throttle.planned_end();
        held_until.map_or(last_active, |until| until.max(last_active))
    }

    /// Waits until the next request may begin.
    pub(super) async fn wait_for_quotas(&self, shard: &Shard, permit: &mut Option<ExceedPermit>) {
        if self.throttle.is_serial() && !self.responses.is_empty() {
            *permit = None;
            self.responses.wait_below(1).await;
        }
        self.wait_while_held(shard, permit).await
    }

    /// Waits until the connection may receive.
    pub(super) async fn wait_while_held(&self, shard: &Shard, permit: &mut Option<ExceedPermit>) {
        if self.throttle.planned_end().is_none() {
            return;
        }
        // All other connections of the node may be waiting for this permit.
        *permit = None;
        while let Some(until) = self.throttle.held_until(&shard.quotas, ring::timer::now()) {
            ring::timer::sleep_until(until.min(ring::timer::now() + CHECK_INTERVAL)).await;
        }
        self.last_active.set(ring::timer::now());
    }
}
