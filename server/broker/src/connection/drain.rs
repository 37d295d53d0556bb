//! Ends a connection of a stopping node, so that the client gets the response of every request that was begun.
//!
//! Closing a socket while requests still arrive resets it, and the client may lose responses that it has not read
//! yet. So the node only ends its own direction, and discards what arrives until the client has closed too.

use std::time::{Duration, Instant};

use super::ClientConnection;

/// A client that has sent and received nothing for this time is not waited for.
const QUIET: Duration = Duration::from_millis(50);
/// The longest wait for a client that keeps sending.
const LINGER_MAX: Duration = Duration::from_millis(500);

impl ClientConnection {
    /// Takes the next step. The caller repeats this until the connection has ended.
    pub(super) fn drain(&self, reason: &str, now: Instant) {
        if !self.is_idle() || self.is_sending() {
            return;
        }
        let finished = *self.finished_sending.get_or_init(|| {
            self.transport.finish_sending();
            now
        });
        let is_quiet = now >= self.last_active() + QUIET && self.transport.is_drained();
        if (is_quiet || now >= finished + LINGER_MAX) && self.transport.is_delivered() {
            self.close(reason);
        }
    }
}
