//! The controller's inputs (events) and outputs (actions).

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;

use protocol::error::ErrorCode;
use protocol::ids::{
    BrokerEpoch, BrokerId, LeaderEpoch, Offset, PartitionEpoch, PartitionIndex, Uuid,
};

use super::batch::Requests;
use super::membership::Broker;
use super::partition::Demand;
use super::proposal::Proposal;
use crate::decision::Refusal;
use crate::zookeeper::{PartitionState, Reassignments, TopicAssignment};

/// A partition, by the name of its topic.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct TopicPartition {
    /// The name of the topic.
    pub topic: Arc<str>,
    /// The index of the partition.
    pub index: PartitionIndex,
}

impl fmt::Display for TopicPartition {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}-{}", self.topic, self.index)
    }
}

/// The state of a partition with the version of its znode.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Stored {
    /// The content of the znode.
    pub state: PartitionState,
    /// The version of the znode.
    pub epoch: PartitionEpoch,
}

/// Identifies a request whose response is sent later.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct RequestId(pub u64);

/// Identifies a write within a term, so that an outcome cannot be taken for that of another write.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Attempt(pub u64);

/// A topic as ZooKeeper has it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FoundTopic {
    /// The topic's name, which is also that of its znode.
    pub name: Arc<str>,
    /// The id and the partitions.
    pub assignment: TopicAssignment,
    /// The czxid of the znode, which distinguishes topics that had the name one after another.
    pub created_at: i64,
    /// Its own setting `unclean.leader.election.enable`.
    pub unclean_election: Option<bool>,
    /// Its own setting `min.insync.replicas`.
    pub min_insync_replicas: Option<usize>,
    /// The version of the znode.
    pub version: i32,
}

/// `/admin/reassign_partitions` as ZooKeeper has it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FoundReassignments {
    /// The content; empty if it cannot be parsed, which has the znode deleted.
    pub requested: Reassignments,
    /// The czxid of the znode.
    pub created_at: i64,
    /// The version of the znode.
    pub version: i32,
}

/// A query for the ends of a broker's logs of partitions without a leader.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LogEndQuery {
    /// The recipient of the query.
    pub broker: BrokerId,
    /// The epoch of the broker that it is meant for.
    pub broker_epoch: BrokerEpoch,
    /// The partitions. The leader epochs identify late responses, and are not sent.
    pub partitions: Vec<(TopicPartition, LeaderEpoch)>,
}

/// Where a replica's log ends.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LogEnd {
    /// The log end offset.
    pub offset: Offset,
    /// The leader epoch of the last record; `None` if the log is empty, or if the broker does not report it.
    pub epoch: Option<LeaderEpoch>,
}

/// The topics below `/admin/delete_topics`, each with the czxid of its znode there. A topic that was
/// created later is not meant.
pub type RequestedDeletions = BTreeMap<Arc<str>, i64>;

/// Something that happened. Events of one kind arrive in the order in which they happened.
#[derive(Clone, Debug)]
pub enum Event {
    /// All registered brokers, read after `/brokers/ids` or a registration changed.
    Brokers(Vec<Broker>),
    /// A topic, read after `/brokers/topics` or the topic's znode changed.
    Topic(FoundTopic),
    /// The topic has no znode any more.
    TopicGone(Arc<str>),
    /// All requested deletions, read after they changed.
    Deletions(RequestedDeletions),
    /// `unclean.leader.election.enable` of a topic was changed, or removed.
    TopicUncleanElection(Arc<str>, Option<bool>),
    /// `unclean.leader.election.enable` of this broker, for topics without the setting.
    UncleanElection(bool),
    /// `min.insync.replicas` of a topic was changed, or removed.
    TopicMinInsyncReplicas(Arc<str>, Option<usize>),
    /// `min.insync.replicas` of this broker, for topics without the setting.
    MinInsyncReplicas(usize),
    /// An AlterPartitionReassignments request.
    Reassign {
        /// Returned with the response.
        request: RequestId,
        /// The new replicas of each partition; `None` cancels its reassignment.
        partitions: Vec<(TopicPartition, Option<Vec<BrokerId>>)>,
    },
    /// `/admin/reassign_partitions`, read after it was created, changed or deleted, and after each
    /// [`Action::WriteReassignments`]; `None` if it does not exist.
    Reassignments(Option<FoundReassignments>),
    /// The end of an [`Action::WriteTopic`]: the topic as it was read afterwards, `None` if it has no
    /// znode. It may overtake an [`Event::Topic`], or be overtaken by one.
    TopicWritten(Arc<str>, Option<FoundTopic>),
    /// The end of an [`Action::AskLogEnds`]: the query, and the end of the log of each of its
    /// partitions in its order; `None` where the broker returned an error.
    LogEnds(LogEndQuery, Vec<Option<LogEnd>>),
    /// A requested election that needs no response.
    Elect(TopicPartition, Demand),
    /// A client's request to elect leaders.
    ElectLeaders {
        /// Returned with the response.
        request: RequestId,
        /// The type of the elections.
        demand: Demand,
        /// The partitions; `None` is every partition that needs an election.
        partitions: Option<Vec<TopicPartition>>,
    },
    /// It is time to have brokers lead their preferred partitions again.
    Balance {
        /// `leader.imbalance.per.broker.percentage`: the share of a broker's preferred partitions that
        /// others may lead.
        percentage_max: i32,
    },
    /// The end of an [`Action::Write`].
    Written(TopicPartition, Attempt, WriteOutcome),
    /// The end of an [`Action::Read`]; `None` if the partition has no state.
    Read(TopicPartition, Attempt, Option<Stored>),
    /// A partition's state, read after `/isr_change_notification` named it: leaders before Kafka 2.7
    /// write it themselves.
    StateChanged(TopicPartition, Stored),
    /// A leader's request to change the ISR.
    AlterPartition(AlterPartition),
    /// A broker's request to move leaders away before it stops.
    ControlledShutdown {
        /// Returned with the response.
        request: RequestId,
        /// The broker that is about to stop.
        broker: BrokerId,
        /// The broker's epoch; -1 in old requests.
        broker_epoch: BrokerEpoch,
    },
    /// A broker responded to a LeaderAndIsr request without an error for the whole request.
    RolesAnswered {
        /// The sender of the response.
        broker: BrokerId,
        /// The broker epoch of the request.
        broker_epoch: BrokerEpoch,
        /// The result for each partition.
        results: Vec<(TopicPartition, ErrorCode)>,
    },
    /// A broker responded to a StopReplica request.
    ReplicasDeleted {
        /// The sender of the response.
        broker: BrokerId,
        /// The broker epoch of the request.
        broker_epoch: BrokerEpoch,
        /// The result for each replica that was to be deleted; those that were only to stop are left
        /// out.
        results: Vec<(TopicPartition, ErrorCode)>,
    },
    /// A log directory of this broker failed.
    DirectoryFailed(BrokerId),
}

/// The result of a write.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum WriteOutcome {
    /// The znode has this version now.
    Written(PartitionEpoch),
    /// The znode exists already, has another version, or none was found. An earlier attempt of the
    /// same write may be the reason.
    Refused,
    /// The response was lost.
    Unknown,
}

/// Why a topic is not deleted.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum NoDeletion {
    /// It is not known. The request stays if the topic has a znode by now.
    Unknown,
    /// The topic that was meant does not exist any more, but another one has its name.
    Outdated,
    /// `delete.topic.enable` is false.
    Disabled,
}

/// An AlterPartition request: the ISR changes that a leader proposes.
#[derive(Clone, Debug)]
pub struct AlterPartition {
    /// Returned with the response.
    pub request: RequestId,
    /// The broker that sends it.
    pub broker: BrokerId,
    /// The epoch of that broker.
    pub broker_epoch: BrokerEpoch,
    /// The proposed changes.
    pub partitions: Vec<(TopicKey, PartitionIndex, Proposal)>,
}

/// A topic in a request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum TopicKey {
    /// By id, since version 2 of AlterPartition.
    Id(Uuid),
    /// By name, before.
    Name(Arc<str>),
}

/// What the caller has to do for the controller: a write or read in ZooKeeper, a request, or a response.
#[derive(Clone, Debug, PartialEq)]
pub enum Action {
    /// Write a partition's state, then report [`Event::Written`].
    Write {
        /// The partition whose state znode is written.
        partition: TopicPartition,
        /// The number of the write.
        attempt: Attempt,
        /// The new state.
        state: PartitionState,
        /// The expected version of the znode; `None` creates it.
        expected: Option<PartitionEpoch>,
    },
    /// Read a partition's state after this write, repeatedly until that succeeds, then report
    /// [`Event::Read`].
    Read(TopicPartition, Attempt),
    /// Write a topic's znode once. Whatever the outcome, then read the topic, repeatedly until that
    /// succeeds, and report [`Event::TopicWritten`]. A write without effect is requested again at
    /// once, so pause after an error other than a wrong version.
    WriteTopic {
        /// The topic whose znode is written.
        topic: Arc<str>,
        /// The new content.
        assignment: TopicAssignment,
        /// The expected version of the znode.
        expected: i32,
    },
    /// Write `/admin/reassign_partitions` once, or delete it if nothing remains. Then read it as after
    /// [`Action::WriteTopic`], and report [`Event::Reassignments`].
    WriteReassignments {
        /// The new content.
        remaining: Reassignments,
        /// The expected version of the znode.
        expected: i32,
    },
    /// Send ListOffsets (replica id -2, which followers accept too; timestamp -1; leader epoch -1)
    /// after the requests of earlier actions, repeatedly until a response arrives or the broker's
    /// registration ends, and report [`Event::LogEnds`]. The partitions have no leader until then:
    /// their in-sync replicas started uncleanly, and the longest log is elected.
    AskLogEnds(LogEndQuery),
    /// Remove a topic whose replicas are deleted, repeatedly until that succeeds: first its settings
    /// and what is below its znode, then the znode and the requested deletion in one step. No client can
    /// then create a topic of this name that is taken for the old one.
    RemoveTopic(Arc<str>),
    /// Remove the requested deletion of a topic that is not deleted, unless it was requested again.
    DropDeletion {
        /// The topic that stays.
        topic: Arc<str>,
        /// The czxid of the request.
        requested_at: i64,
        /// Why it is not deleted.
        why: NoDeletion,
    },
    /// Send requests to a broker, after those of earlier actions.
    Send(Requests),
    /// Respond to an AlterPartition request: the result for each partition in the request's order, or
    /// an error for the whole request.
    AnswerAlterPartition(RequestId, Result<Vec<Result<Stored, ErrorCode>>, ErrorCode>),
    /// Respond to a ControlledShutdown request with the partitions that the broker still leads.
    AnswerShutdown(RequestId, Result<Vec<TopicPartition>, ErrorCode>),
    /// Respond to an ElectLeaders request: the leader of each partition.
    AnswerElectLeaders(
        RequestId,
        Vec<(TopicPartition, Result<BrokerId, ErrorCode>)>,
    ),
    /// Respond to an AlterPartitionReassignments request: the result for each partition in the request's
    /// order.
    AnswerReassign(RequestId, Vec<Result<(), Refusal>>),
    /// End this term: a later controller has written a state.
    Resign,
}
