//! Adds, removes and updates voters, and makes a static quorum dynamic (KIP-853).
//!
//! Invariant: a set differs from the one before it in at most one voter, and is appended only when that one and a record
//! of the leader's epoch are committed. So the majorities of any two sets that are in use overlap.

use std::fmt;

use protocol::error::ErrorCode;
use protocol::ids::{BrokerId, LeaderEpoch};

use super::requests::RaftRequestBody;
use super::responses::RaftResponseBody;
use super::{RaftReplica, RaftReplicaAction, RaftReplicaReport, RaftRequestLane, RaftRole};
use crate::voter_set::{RaftEndpoint, RaftReplicaKey, RaftVoterEntry};

/// A change that an operator requests.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum RaftVoterChange {
    /// An observer becomes a voter.
    Add(RaftVoterEntry),
    /// A voter becomes an observer.
    Remove(RaftReplicaKey),
    /// The static voters are recorded in the log with their directories, at kraft.version 1.
    MakeDynamic,
}

impl fmt::Display for RaftVoterChange {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Add(entry) => write!(f, "add the voter {}", entry.key),
            Self::Remove(key) => write!(f, "remove the voter {key}"),
            Self::MakeDynamic => f.write_str("raise kraft.version to 1"),
        }
    }
}

/// Why the voters were not changed, or why that is not known.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RaftVoterChangeError {
    /// The code of the response.
    pub code: ErrorCode,
    /// Its message.
    pub message: String,
}

fn reject<T>(code: ErrorCode, message: impl Into<String>) -> Result<T, RaftVoterChangeError> {
    let message = message.into();
    Err(RaftVoterChangeError { code, message })
}

impl RaftReplica {
    /// Begins a change. One [`RaftReplicaAction::CompleteVoterChange`] with `token` follows, now or later.
    pub fn change_voters(&mut self, token: u64, change: &RaftVoterChange) {
        match self.voters_after(change) {
            Ok(voters) => {
                if let RaftRole::Leader(leader) = &mut self.role {
                    leader.voter_change = Some(token);
                }
                let ids = voters.iter().map(|it| it.key.id.0).collect();
                self.report(RaftReplicaReport::VotersChanged(ids));
                self.append_voters(&voters);
            }
            Err(error) => self.act(RaftReplicaAction::CompleteVoterChange {
                token,
                result: Err(error),
            }),
        }
    }

    /// The voters that a change would result in, if it may begin now.
    pub fn voters_after(
        &self,
        change: &RaftVoterChange,
    ) -> Result<Vec<RaftVoterEntry>, RaftVoterChangeError> {
        self.check_may_change_voters()?;
        if self.is_static() && *change != RaftVoterChange::MakeDynamic {
            let message =
                "Cluster doesn't support changing voters because the kraft.version feature is 0";
            return reject(ErrorCode::UnsupportedVersion, message);
        }
        let mut voters = self.voters.clone();
        match change {
            RaftVoterChange::MakeDynamic if self.is_static() => voters = self.reported_voters()?,
            RaftVoterChange::MakeDynamic => {}
            RaftVoterChange::Add(new) => {
                self.check_new_voter(new)?;
                voters.push(new.clone());
                voters.sort_by_key(|it| it.key);
            }
            RaftVoterChange::Remove(key) => {
                voters.retain(|it| it.key != *key);
                if voters.len() == self.voters.len() || voters.is_empty() {
                    let keys: Vec<_> = self.voters.iter().map(|it| it.key.to_string()).collect();
                    let message = format!(
                        "Cannot remove voter {key} from the set of voters [{}]",
                        keys.join(", ")
                    );
                    return reject(ErrorCode::VoterNotFound, message);
                }
            }
        }
        // No later change could undo one whose majority never responds.
        let running = voters.iter().filter(|it| self.is_caught_up(it.key)).count();
        if running <= voters.len() / 2 {
            let message = format!(
                "Only {running} of the {} voters after this change are running and caught up, so the quorum would stop",
                voters.len()
            );
            return reject(ErrorCode::InvalidRequest, message);
        }
        Ok(voters)
    }

    pub(super) fn complete_voter_change(&mut self) {
        if self.log().has_uncommitted_voters() {
            return;
        }
        if let RaftRole::Leader(leader) = &mut self.role
            && let Some(token) = leader.voter_change.take()
        {
            self.act(RaftReplicaAction::CompleteVoterChange {
                token,
                result: Ok(()),
            });
        }
        if !self.is_voter(self.key()) {
            self.resign("it was removed from the voters");
        }
    }

    pub(super) fn fail_voter_change_as_former_leader(&mut self, token: u64) {
        let result = reject(
            ErrorCode::NotLeaderOrFollower,
            "The leader has changed before the change was committed; it may still take effect",
        );
        self.act(RaftReplicaAction::CompleteVoterChange { token, result });
    }

    pub(super) fn on_update_voter(
        &mut self,
        epoch: LeaderEpoch,
        entry: &RaftVoterEntry,
    ) -> Result<RaftResponseBody, ErrorCode> {
        self.check_leads(epoch)?;
        self.check_may_change_voters().map_err(|error| error.code)?;
        self.check_entry(entry).map_err(|error| error.code)?;
        if self.is_static() {
            if !self.is_voter(entry.key) {
                return Err(ErrorCode::VoterNotFound);
            }
            if let RaftRole::Leader(leader) = &mut self.role {
                leader.reported.insert(entry.key.id, entry.clone());
            }
            return Ok(RaftResponseBody::Empty);
        }
        let mut voters = self.voters.clone();
        let known = voters.iter_mut().find(|it| it.key == entry.key);
        known.ok_or(ErrorCode::VoterNotFound)?.clone_from(entry);
        if voters != self.voters {
            self.append_voters(&voters);
        }
        Ok(RaftResponseBody::Empty)
    }

    /// What makes this node a voter, if it follows the leader of a dynamic quorum as an observer and has caught up.
    /// A voter with its id and another directory is removed first.
    pub fn change_to_join(&self) -> Option<RaftVoterChange> {
        let is_ready = self.is_in_contact() && self.has_caught_up() && !self.is_stopping;
        if !is_ready
            || self.is_static()
            || self.leader_state().is_some()
            || self.is_voter(self.key())
        {
            return None;
        }
        Some(
            match self.voters.iter().find(|it| it.key.id == self.key().id) {
                Some(former) => RaftVoterChange::Remove(former.key),
                None => RaftVoterChange::Add(self.own_entry()),
            },
        )
    }

    /// Asks the leader to record this voter's addresses, if they have changed. In a static quorum each leader is told
    /// once, since it needs them to make the quorum dynamic.
    pub(super) fn update_own_entry(&mut self, leader: RaftEndpoint) {
        let is_due = match &self.role {
            RaftRole::Follower(follower) if self.is_static() => {
                !follower.has_reported
                    && self.is_voter(self.key())
                    && !self.key().directory.is_zero()
            }
            _ => {
                let mut known = self.voters.iter().filter(|it| it.key == self.key());
                known.any(|it| it.listeners != self.settings.listeners)
            }
        };
        if is_due && self.is_free(RaftRequestLane::UpdateVoter) {
            let body = RaftRequestBody::UpdateVoter(self.own_entry());
            self.send(RaftRequestLane::UpdateVoter, leader, body);
        }
    }

    /// Completes UpdateRaftVoter. Releases that cannot make a quorum dynamic return UNSUPPORTED_VERSION.
    pub(super) fn on_own_entry_sent(&mut self, outcome: ErrorCode) {
        if let RaftRole::Follower(follower) = &mut self.role {
            follower.has_reported =
                [ErrorCode::None, ErrorCode::UnsupportedVersion].contains(&outcome);
        }
        self.pause(RaftRequestLane::UpdateVoter, self.settings.fetch_timeout);
    }

    fn append_voters(&mut self, voters: &[RaftVoterEntry]) {
        self.assert_may_change_voters();
        let batch = self.batch_of_voters(voters);
        self.append(batch)
            .expect("the leader's batch continues its log");
    }

    fn check_may_change_voters(&self) -> Result<(), RaftVoterChangeError> {
        let Some(leader) = self.leader_state() else {
            return reject(
                ErrorCode::NotLeaderOrFollower,
                "This node does not lead the quorum",
            );
        };
        let is_early = leader.high_watermark.is_none() && !cfg!(feature = "bug-early-voter-change");
        let overlaps =
            self.log().has_uncommitted_voters() && !cfg!(feature = "bug-overlapping-voter-changes");
        if is_early || overlaps {
            let message =
                "Request timed out waiting for leader to handle previous voter change request";
            return reject(ErrorCode::RequestTimedOut, message);
        }
        Ok(())
    }

    pub(super) fn is_static(&self) -> bool {
        self.log().voter_set().kraft_version == 0
    }

    /// The static voters as they have described themselves to this leader, if all support kraft.version 1.
    fn reported_voters(&self) -> Result<Vec<RaftVoterEntry>, RaftVoterChangeError> {
        let reported = |id: BrokerId| match id == self.key().id {
            true => Some(self.own_entry()),
            false => self.leader_state()?.reported.get(&id).cloned(),
        };
        let entry = |voter: &RaftVoterEntry| match reported(voter.key.id) {
            Some(entry) if entry.kraft_versions.1 >= 1 && !entry.key.directory.is_zero() => {
                Ok(entry)
            }
            _ => reject(
                ErrorCode::InvalidUpdateVersion,
                format!(
                    "Invalid upgrade of kraft.version to 1 because the voter {} has not reported to this leader \
                     that it supports it",
                    voter.key.id
                ),
            ),
        };
        self.voters.iter().map(entry).collect()
    }

    fn check_entry(&self, entry: &RaftVoterEntry) -> Result<(), RaftVoterChangeError> {
        let (key, name) = (entry.key, &self.settings.node.listener_name);
        if key.id.0 < 0 || key.directory.is_zero() {
            return reject(
                ErrorCode::InvalidRequest,
                "The request didn't include a valid voter",
            );
        }
        if entry.address(name).is_none() {
            return reject(
                ErrorCode::InvalidRequest,
                format!("The voter {key} has no endpoint for the listener {name}"),
            );
        }
        let (level, (min, max)) = (self.log().voter_set().kraft_version, entry.kraft_versions);
        if !(min..=max).contains(&level) {
            let message = format!(
                "The voter {key} supports kraft.version {min} to {max}, and the quorum has {level}"
            );
            return reject(ErrorCode::InvalidRequest, message);
        }
        Ok(())
    }

    fn check_new_voter(&self, new: &RaftVoterEntry) -> Result<(), RaftVoterChangeError> {
        self.check_entry(new)?;
        let key = new.key;
        if let Some(known) = self.voters.iter().find(|it| it.key.id == key.id) {
            let message = format!(
                "The voter id for {key} is already part of the set of voters: {}",
                known.key
            );
            return reject(ErrorCode::DuplicateVoter, message);
        }
        if !self.is_caught_up(key) {
            let message = format!(
                "Aborted add voter operation for {key} since it is not running, or is lagging behind"
            );
            return reject(ErrorCode::RequestTimedOut, message);
        }
        Ok(())
    }

    /// Whether a node has had the leader's whole log within the fetch time-out.
    fn is_caught_up(&self, key: RaftReplicaKey) -> bool {
        let progress = self.leader_state().and_then(|it| it.progress_of(key));
        let caught_up_at = progress.and_then(|it| it.caught_up_at);
        key == self.key()
            || caught_up_at.is_some_and(|at| self.now - at <= self.settings.fetch_timeout)
    }
}
