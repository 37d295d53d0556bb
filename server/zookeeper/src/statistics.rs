//! Counts what happens to the session with ZooKeeper, for the node's metrics.

use metrics::{RareEventCounter, RareEventDurationRecorder};

/// Shared by the session's thread and by all that send requests.
#[derive(Debug, Default)]
pub struct ZkClientStatistics {
    /// Connections that were made available to requests, the first one included.
    pub connects: RareEventCounter,
    /// Connections that were lost.
    pub disconnects: RareEventCounter,
    /// Sessions that ZooKeeper has ended.
    pub expirations: RareEventCounter,
    /// Attempts to connect in which a server has rejected the login.
    pub login_failures: RareEventCounter,
    /// From sending a request until its response.
    pub request_latency: RareEventDurationRecorder,
}
