//! The states of a node from its start to its end, and why it may not be ready or not respond.

use std::time::Duration;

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

/// How far a starting node is with its logs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct StartupLogLoadProgress {
    /// The logs that are loaded, or could not be.
    pub loaded: usize,
    /// The logs in all directories; 0 until they are listed.
    pub total: usize,
}

impl StartupLogLoadProgress {
    /// The number of logs left to load.
    pub fn remaining(&self) -> usize {
        self.total.saturating_sub(self.loaded)
    }
}

/// A shard that has not completed a turn for too long.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct StalledShard {
    /// The number of the shard; `None` for that of the KRaft controller.
    pub shard: Option<usize>,
    /// The time since its last turn.
    pub since_last_turn: Duration,
}

/// Why a shard has not provided its part of the metrics.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ShardUnresponsiveError {
    /// It has not responded in time.
    #[error("shard {shard} has not responded within {within:?}: it is stalled or overloaded")]
    Timeout {
        /// The number of the first shard without a response.
        shard: usize,
        /// The time allowed.
        within: Duration,
    },
    /// It does not take messages.
    #[error("the mailbox of shard {shard} is full: it is stalled or overloaded")]
    MailboxFull {
        /// The number of the shard.
        shard: usize,
    },
}

/// Why the node's metadata does not show whether it is in sync, or safe to stop.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum NodeMetadataNotCurrentError {
    /// It is starting or stopping.
    #[error(transparent)]
    NotReady(#[from] NodeNotReadyReason),
    /// It may have missed changes. If ZooKeeper is down, no other broker could take over its partitions.
    #[error("the node has no connection to ZooKeeper")]
    NoZooKeeper,
    /// The same under KRaft controllers.
    #[error("the node has no connection to the active KRaft controller")]
    NoKraftQuorum,
    /// The controller has not yet learnt of its new session, or has fenced it.
    #[error("the controller does not count the node as a live broker")]
    NotAlive,
    /// The state of the other voters is not known.
    #[error("the leader of the metadata quorum does not describe it: {0}")]
    UnknownVoters(String),
}
