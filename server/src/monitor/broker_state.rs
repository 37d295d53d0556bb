//! The states of a node from its start to its end, and why it may not be ready in them.

use super::StartupLogLoadProgress;

/// Kafka's `BrokerState`, with its numbers. A node passes through the states in this order.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum BrokerLifecycleState {
    /// The node opens its directories and reads the cluster's metadata.
    Starting = 1,
    /// It loads its logs, and recovers them after an unclean shutdown. It then registers in ZooKeeper, or waits
    /// until the KRaft controller has unfenced it.
    Recovery = 2,
    /// Its listeners accept connections.
    Running = 3,
    /// It hands its leaderships over to other brokers.
    PendingControlledShutdown = 6,
    /// It closes its connections and logs.
    ShuttingDown = 7,
    /// It has ended, or its start has failed.
    NotRunning = 0,
}

impl BrokerLifecycleState {
    /// The value of the series `BrokerState`.
    pub fn code(self) -> u8 {
        self as u8
    }

    /// Kafka's name.
    pub fn name(self) -> &'static str {
        match self {
            BrokerLifecycleState::Starting => "STARTING",
            BrokerLifecycleState::Recovery => "RECOVERY",
            BrokerLifecycleState::Running => "RUNNING",
            BrokerLifecycleState::PendingControlledShutdown => "PENDING_CONTROLLED_SHUTDOWN",
            BrokerLifecycleState::ShuttingDown => "SHUTTING_DOWN",
            BrokerLifecycleState::NotRunning => "NOT_RUNNING",
        }
    }
}

/// Why clients should not be sent to the node.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum NodeNotReadyReason {
    /// It has not begun to load its logs.
    #[error("the node opens its directories and reads the cluster's metadata")]
    Starting,
    /// It is in the state [`BrokerLifecycleState::Recovery`].
    #[error("the node is starting, and has {} of {} logs left to load", .0.remaining(), .0.total)]
    LoadingLogs(StartupLogLoadProgress),
    /// It has loaded its logs, and the KRaft controller has not unfenced it yet.
    #[error(
        "the node has loaded its logs, and waits until the controller has unfenced it. If this lasts, check \
         that it can reach the controllers"
    )]
    Fenced,
    /// It is registered, but no controller has reached it.
    #[error(
        "the node is registered, and waits for the controller's metadata. If this lasts, check that the \
         controller can reach the advertised listener"
    )]
    NoControllerMetadata,
    /// The directory of its metadata log is gone, or the last one for partitions. The text names it.
    #[error("{0}")]
    NoLogDirectory(String),
    /// Its metadata is probably outdated, and other brokers lead its partitions.
    #[error("the node is cut off from its cluster; its log has the details")]
    CutOff,
    /// It has received the signal to stop.
    #[error("the node is shutting down")]
    Stopping,
}
