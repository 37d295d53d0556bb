//! Asserts what Raft's safety rests on, before the server acts. No message of another node can break these.

use super::{RaftReplica, RaftReplicaAction, RaftRole};

/// The simulation has to find an injected defect by its own checks.
const HAS_DEFECT: bool = cfg!(any(
    feature = "bug-second-vote",
    feature = "bug-respond-before-store"
));
const HAS_VOTER_CHANGE_DEFECT: bool = cfg!(any(
    feature = "bug-early-voter-change",
    feature = "bug-overlapping-voter-changes"
));

impl RaftReplica {
    /// Before `state` replaces `stored`.
    pub(super) fn assert_may_store(&self) {
        let (next, stored) = (&self.state, &self.stored);
        assert!(
            next.epoch >= stored.epoch,
            "the epoch falls: {next:?} after {stored:?}"
        );
        // At the highest epoch a node that has led or voted cannot enter another.
        if next.epoch == stored.epoch && next.epoch.0 < i32::MAX && !HAS_DEFECT {
            let keeps_vote = stored
                .voted
                .is_none_or(|it| next.voted.is_some_and(|next| it.id == next.id));
            assert!(
                keeps_vote,
                "a second vote in one epoch: {next:?} after {stored:?}"
            );
            assert!(
                stored.leader.is_none() || next.leader == stored.leader,
                "a second leader in one epoch: {next:?} after {stored:?}"
            );
        }
    }

    /// Before a candidate becomes the leader.
    pub(super) fn assert_may_lead(&self) {
        let (end, state) = (self.log_end(), &self.state);
        assert!(
            matches!(self.role, RaftRole::Candidate(_)) && state.leader.is_none(),
            "expected a candidate in an epoch without a leader, found {} with {state:?}",
            self.state_name()
        );
        // A candidate at the highest epoch has not entered a new one.
        assert!(
            end.epoch < state.epoch || state.epoch.0 == i32::MAX,
            "expected no record of the new epoch {}, but the log ends at {end}",
            state.epoch
        );
    }

    /// Before the leader appends other voters. Two changes at once could give two majorities without a common voter.
    pub(super) fn assert_may_change_voters(&self) {
        let (established, is_changing) = (
            self.established_epoch(),
            self.log().has_uncommitted_voters(),
        );
        assert!(
            established.is_some() && !is_changing || HAS_VOTER_CHANGE_DEFECT,
            "expected a committed record of this epoch and committed voters, found the established epoch \
             {established:?} and uncommitted voters: {is_changing}"
        );
    }

    pub(super) fn assert_may_act(&self, action: &RaftReplicaAction) {
        let (end, committed, state) = (self.log_end(), self.committed(), &self.state);
        assert!(
            committed <= end.offset,
            "{committed} is committed, and the log ends at {end}"
        );
        if let RaftRole::Leader(_) = self.role {
            let own = Some(self.key().id);
            assert!(
                state.leader == own && state.voted.map(|it| it.id) == own,
                "leading without an election: {state:?}"
            );
        }
        let is_allowed = match (action, &self.role) {
            (RaftReplicaAction::Truncate(to), RaftRole::Follower(_)) => *to >= committed,
            (RaftReplicaAction::Append(_), RaftRole::Leader(_)) => end.epoch == state.epoch,
            (RaftReplicaAction::Append(_), RaftRole::Follower(_)) => end.epoch <= state.epoch,
            (RaftReplicaAction::Truncate(_) | RaftReplicaAction::Append(_), _) => false,
            (RaftReplicaAction::Commit(to), _) => *to == committed,
            _ => true,
        };
        assert!(
            is_allowed,
            "{action:?} as {} with {state:?}, log end {end}, committed {committed}",
            self.state_name()
        );
    }
}
