//! What happens to groups, for the operator's log. Ids and reasons are text from clients.

use std::rc::Rc;

use protocol::error::ErrorCode;

/// Something that happened to a group.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct GroupRebalanceLogMessage {
    /// The id of the group.
    pub group: Rc<str>,
    /// The group's generation or epoch at that time.
    pub generation: i32,
    /// The step of the rebalance.
    pub event: RebalanceEvent,
}

/// A step of a rebalance.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum RebalanceEvent {
    /// A rebalance begins.
    Rebalance(RebalanceCause),
    /// A member was removed during a rebalance.
    Removed(RebalanceCause),
    /// A static member has restarted, which needs no rebalance.
    Replaced(RebalanceCause),
    /// The members have their assignments.
    Stable {
        /// Their number.
        members: usize,
    },
    /// The generation has no members.
    Empty,
    /// A classic group has become a consumer group.
    Upgraded,
    /// A consumer group becomes a classic group.
    Downgraded,
    /// An expression matches too many topics, so it keeps those that it had.
    TooManyMatches,
    /// A JoinGroup was refused, because it is a share group, or a streams group with members.
    NotClassic,
    /// A share group has no room for the partitions of this topic.
    TooManyPartitions(String),
    /// A streams group gets no tasks, for this reason.
    NotReady(String),
    /// This member of a streams group has asked all members to shut down.
    Shutdown(Rc<str>),
}

/// What a member did or failed to do.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RebalanceCause {
    /// What the member did or failed to do.
    pub kind: RebalanceCauseKind,
    /// The id of the member.
    pub member: Rc<str>,
    /// The reason that the client gave (KIP-800).
    pub client_reason: Option<String>,
}

/// The kinds of member actions and timeouts that start a rebalance.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RebalanceCauseKind {
    /// It is new.
    Joined,
    /// It joined again with another subscription or other protocols.
    MetadataChanged,
    /// It is the leader, and joined again.
    LeaderRejoined,
    /// It is a static member, and has restarted.
    Restarted,
    /// It left, or an administrator removed it.
    Left,
    /// It sent no heartbeat within its session timeout.
    SessionExpired,
    /// It did not join within the rebalance timeout.
    JoinMissed,
    /// It did not request its assignment within the rebalance timeout.
    SyncMissed,
    /// It did not give up partitions within its rebalance timeout.
    RevocationMissed,
    /// The log has refused the record of its subscription or assignment for its size.
    RecordTooLarge,
    /// Its heartbeat has found that the subscribed topics have changed.
    TopicsChanged,
    /// Partitions that its heartbeat has found have got their share state.
    Initialized,
    /// Its heartbeat has found another number of standby tasks in the settings.
    StandbysChanged,
    /// It leads a group that was loaded with more than `group.max.size` members.
    TooManyMembers,
    /// The record of its assignment or of its new id could not be appended.
    NotStored(ErrorCode),
}

impl RebalanceCauseKind {
    /// This cause, without a reason of the client.
    pub(super) fn by(self, member: &str) -> RebalanceCause {
        self.explained_by(member, None)
    }

    /// This cause, with the reason in the client's request.
    pub(super) fn explained_by(self, member: &str, reason: Option<&str>) -> RebalanceCause {
        RebalanceCause {
            kind: self,
            member: member.into(),
            client_reason: reason.filter(|it| !it.is_empty()).map(str::to_owned),
        }
    }
}
