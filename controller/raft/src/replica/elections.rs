//! Changes the role by timers and by the epochs of messages, asks for votes, and grants them.

use std::collections::BTreeSet;
use std::time::Duration;

use protocol::error::ErrorCode;
use protocol::ids::{BrokerId, LeaderEpoch, Offset};

use super::following::RaftFollowerState;
use super::requests::{RaftRequestBody, RaftVoteRequest};
use super::responses::{RaftResponseBody, RaftResponseHead};
use super::{
    RaftLaneState, RaftReplica, RaftReplicaReport, RaftRequest, RaftRequestFailure,
    RaftRequestLane, RaftRole,
};
use crate::voter_set::{RaftEndpoint, RaftReplicaKey, address_on};

/// A prospective node asks again after this share of the election time-out, and a starting one begins within it.
const SHORT_TIMER_SHARE: u32 = 20;
/// After this number of elections without a leader, a node suspects that its voters are out of date.
const CANDIDACIES_BEFORE_SEARCH: u32 = 3;
/// A node whose `quorum-state` was removed skips this many epochs, in which it may have voted.
const FORGOTTEN_EPOCHS_MAX: i32 = 1000;

/// The responses in one election.
#[derive(Debug, Default)]
pub(super) struct RaftBallot {
    granted: BTreeSet<BrokerId>,
    refused: BTreeSet<BrokerId>,
    unreachable: BTreeSet<BrokerId>,
    /// The address of the leader of the present epoch, to which a prospective node returns.
    former_leader: Option<RaftEndpoint>,
}

impl RaftReplica {
    /// Takes the first role after a start. `last_epoch` is that of the log's end.
    pub(super) fn resume(&mut self, last_epoch: LeaderEpoch) {
        if self.state.epoch < last_epoch {
            let skipped = if self.state.epoch == LeaderEpoch(0) {
                FORGOTTEN_EPOCHS_MAX
            } else {
                0
            };
            self.enter_epoch(LeaderEpoch(last_epoch.0.saturating_add(skipped)));
        }
        let leader = self.state.leader;
        if leader == Some(self.key().id) {
            // No node leads twice in one epoch: it may have lost records that it had sent.
            self.enter_epoch(next_epoch(self.state.epoch));
        } else if let Some((id, endpoint)) = leader.and_then(|id| Some((id, self.address_of(id)?)))
        {
            return self.follow(id, endpoint);
        }
        // A pre-vote disturbs no leader, so it need not wait for one.
        if self.voters.len() > 1 {
            self.deadline = self.now + self.short_timer();
        }
    }

    pub(super) fn on_deadline(&mut self) {
        match &self.role {
            RaftRole::Unattached if self.may_stand() => self.become_prospective(None),
            RaftRole::Unattached => self.deadline = self.now + self.election_timer(),
            RaftRole::Follower(follower) => {
                // A leader that was never reached may have another address, which only a search finds.
                let endpoint = follower.has_fetched.then(|| follower.endpoint.clone());
                if let Some(id) = self.state.leader.filter(|_| !self.stands_early) {
                    self.report(RaftReplicaReport::LeaderLost(id));
                }
                match self.may_stand() {
                    true => self.become_prospective(endpoint),
                    false => self.become_unattached(),
                }
            }
            RaftRole::Prospective(ballot) => {
                let former = self.state.leader.zip(ballot.former_leader.clone());
                let (granted, voters) = (ballot.granted.len(), self.voters.len());
                self.report(RaftReplicaReport::NoMajority { granted, voters });
                match former {
                    Some((leader, endpoint)) => self.follow(leader, endpoint),
                    None => self.search_before_next_election(),
                }
            }
            RaftRole::Candidate(_) if self.candidacies >= CANDIDACIES_BEFORE_SEARCH => {
                self.search_before_next_election();
            }
            RaftRole::Candidate(_) => self.become_prospective(None),
            RaftRole::Leader(_) => self.check_quorum(),
            RaftRole::Resigned(..) => {
                self.enter_epoch(next_epoch(self.state.epoch));
                self.become_unattached();
            }
        }
    }

    /// Applies what any message says: its sender's epoch, and the leader of that epoch.
    pub(super) fn learn(
        &mut self,
        epoch: LeaderEpoch,
        leader: Option<BrokerId>,
        endpoint: Option<RaftEndpoint>,
    ) {
        let leader = leader.filter(|id| *id != self.key().id);
        let found = leader.and_then(|id| Some((id, endpoint.or_else(|| self.address_of(id))?)));
        if epoch > self.state.epoch {
            self.note_existing_quorum();
            self.enter_epoch(epoch);
            return match found {
                Some((id, endpoint)) => self.follow(id, endpoint),
                None => self.become_unattached(),
            };
        }
        let is_looking = match self.role {
            RaftRole::Unattached => self.state.leader.is_none_or(|id| Some(id) == leader),
            // Others name the leader that a prospective node has lost until their own timers expire.
            RaftRole::Prospective(_) | RaftRole::Candidate(_) => self.state.leader.is_none(),
            RaftRole::Follower(_) | RaftRole::Leader(_) | RaftRole::Resigned(..) => false,
        };
        if let Some((id, endpoint)) = found.filter(|_| epoch == self.state.epoch && is_looking) {
            self.follow(id, endpoint);
        }
    }

    /// A fetch has found a leader of an earlier epoch, which this node must not follow. A voter's own requests end
    /// that epoch, but the leader never hears of the epoch of an observer, or of a node whose voters were all removed.
    /// So this node asks it for a vote that it will not count, and the quorum elects a leader in a later epoch.
    pub(super) fn on_leader_behind(&mut self, head: RaftResponseHead) {
        // A quorum that is behind the local log may have been formatted again.
        let is_behind = (self.log_end().epoch..self.state.epoch).contains(&head.epoch);
        let (RaftRole::Unattached, Some(leader), true) = (&self.role, head.leader, is_behind)
        else {
            return;
        };
        if self.candidacies >= CANDIDACIES_BEFORE_SEARCH {
            self.deadline = self.now + self.election_timer();
        }
        // A candidate that keeps raising this node's epoch must not disturb the quorum through it.
        let is_settled = self.now >= self.epoch_entered_at + 2 * self.settings.fetch_timeout;
        let lane = RaftRequestLane::Voter(leader);
        if let Some(endpoint) = head.leader_endpoint.or_else(|| self.address_of(leader))
            && is_settled
            && self.is_free(lane)
        {
            let vote = RaftVoteRequest {
                voter: RaftReplicaKey::without_directory(leader),
                // A node that doubts its log takes this end for true.
                log_end: self.log_end(),
                is_pre_vote: false,
            };
            self.send(lane, endpoint, RaftRequestBody::Vote(vote));
        }
    }

    pub(super) fn set_role(&mut self, role: RaftRole) {
        if let (RaftRole::Unattached, Some(RaftLaneState::InFlight(..))) =
            (&self.role, self.lanes.get(&RaftRequestLane::Fetch))
        {
            // Otherwise every search would begin and end with a controller that never responds.
            self.fetcher.on_request_failed();
        }
        self.lanes.clear();
        if let RaftRole::Leader(leader) = std::mem::replace(&mut self.role, role) {
            self.end_leadership(*leader);
        }
    }

    pub(super) fn become_unattached(&mut self) {
        // Otherwise a candidate that cannot win would keep this node from standing, epoch after epoch.
        let keeps_timer = matches!(self.role, RaftRole::Unattached | RaftRole::Candidate(_));
        self.set_role(RaftRole::Unattached);
        if !keeps_timer {
            self.deadline = self.now + self.election_timer();
        }
    }

    pub(super) fn election_timer(&mut self) -> Duration {
        self.settings.election_timeout + self.random_below(self.settings.election_timeout)
    }

    pub(super) fn poll_ballot(&mut self) {
        let is_pre_vote = matches!(self.role, RaftRole::Prospective(_));
        for (voter, endpoint) in self.other_voters() {
            let (RaftRole::Prospective(ballot) | RaftRole::Candidate(ballot)) = &self.role else {
                return;
            };
            let has_voted =
                ballot.granted.contains(&voter.id) || ballot.refused.contains(&voter.id);
            let lane = RaftRequestLane::Voter(voter.id);
            if !has_voted && self.is_free(lane) {
                let log_end = self.log_end();
                self.send(
                    lane,
                    endpoint,
                    RaftRequestBody::Vote(RaftVoteRequest {
                        voter,
                        log_end,
                        is_pre_vote,
                    }),
                );
            }
        }
    }

    pub(super) fn on_vote_request(
        &mut self,
        request: &RaftRequest,
        vote: RaftVoteRequest,
    ) -> Result<RaftResponseBody, ErrorCode> {
        let (epoch, end) = (request.epoch, vote.log_end);
        let is_too_new = end.epoch > epoch || (end.epoch == epoch && !vote.is_pre_vote);
        if end.offset < Offset::ZERO || end.epoch.0 < 0 || is_too_new || request.sender.id.0 < 0 {
            return Err(ErrorCode::InvalidRequest);
        }
        self.check_addressee(vote.voter)?;
        self.check_candidate(request.sender.id);
        self.note_log_end(request.sender.id, end);
        if epoch < self.state.epoch {
            return Err(ErrorCode::FencedLeaderEpoch);
        }
        self.learn(epoch, None, None);
        let own = self.log_end();
        let has_own_records = match cfg!(feature = "bug-vote-ignores-epoch") {
            true => end.offset >= own.offset,
            false => (end.epoch, end.offset) >= (own.epoch, own.offset),
        };
        let is_up_to_date = has_own_records && self.may_support(end);
        if vote.is_pre_vote {
            let has_leader = match &self.role {
                RaftRole::Leader(_) => true,
                RaftRole::Follower(follower) => {
                    follower.has_fetched && !self.is_fetch_timer_ending()
                }
                _ => false,
            };
            return Ok(RaftResponseBody::Vote(is_up_to_date && !has_leader));
        }
        let may_vote = matches!(self.role, RaftRole::Unattached | RaftRole::Prospective(_));
        let is_granted = may_vote
            && match self.state.voted {
                Some(_) if cfg!(feature = "bug-second-vote") => is_up_to_date,
                Some(voted) => voted.matches(request.sender),
                None => self.state.leader.is_none() && is_up_to_date,
            };
        if is_granted {
            self.end_doubt_in_new_quorum(end);
            self.state.voted = Some(request.sender);
            self.set_role(RaftRole::Unattached);
            self.deadline = self.now + self.election_timer();
        }
        Ok(RaftResponseBody::Vote(is_granted))
    }

    /// Serves BeginQuorumEpoch and EndQuorumEpoch.
    pub(super) fn on_epoch_request(
        &mut self,
        request: &RaftRequest,
    ) -> Result<RaftResponseBody, ErrorCode> {
        let (RaftRequestBody::BeginEpoch { listeners, .. }
        | RaftRequestBody::EndEpoch { listeners, .. }) = &request.body
        else {
            return Err(ErrorCode::InvalidRequest);
        };
        let (epoch, leader) = (request.epoch, request.sender.id);
        let endpoint = address_on(listeners, &self.settings.node.listener_name).cloned();
        if let RaftRequestBody::BeginEpoch { voter, .. } = request.body {
            self.check_for_second_quorum(voter, leader, epoch);
            // An empty node may know no other address.
            if self.log_end().offset == Offset::ZERO {
                self.learn(epoch, Some(leader).filter(|id| id.0 >= 0), endpoint.clone());
            }
            self.check_addressee(voter)?;
        }
        if epoch < self.state.epoch {
            return Err(ErrorCode::FencedLeaderEpoch);
        }
        self.learn(epoch, Some(leader).filter(|id| id.0 >= 0), endpoint.clone());
        if self.state.leader == Some(leader) {
            self.hear_from_leader(endpoint);
        }
        if let RaftRequestBody::EndEpoch { successors, .. } = &request.body
            && self.state.leader == Some(leader)
        {
            self.on_leader_resigned(successors);
        }
        Ok(RaftResponseBody::Empty)
    }

    /// Processes the response to Vote, BeginQuorumEpoch or EndQuorumEpoch.
    pub(super) fn on_voter_response(&mut self, voter: BrokerId, head: &RaftResponseHead) {
        let (epoch, lane) = (self.state.epoch, RaftRequestLane::Voter(voter));
        let pause = self.short_timer();
        self.pause(lane, pause);
        if head.error == ErrorCode::InvalidVoterKey && self.is_searching_for(voter) {
            return;
        }
        if !head.is_about_elections() {
            self.report(RaftReplicaReport::RefusedByVoter(voter, head.error));
            self.pause(lane, self.settings.election_timeout / 2);
            return self.on_vote(voter, false);
        }
        self.on_voter_found(voter);
        self.learn(head.epoch, head.leader, head.leader_endpoint.clone());
        if (head.epoch, self.state.epoch) != (epoch, epoch) {
            return;
        }
        match &mut self.role {
            RaftRole::Prospective(_) if head.leader == Some(voter) && !head.is_vote_granted => {
                self.hear_from_leader(head.leader_endpoint.clone());
            }
            RaftRole::Prospective(_) | RaftRole::Candidate(_) => {
                self.on_vote(voter, head.is_vote_granted)
            }
            RaftRole::Resigned(_, unaware) => unaware.retain(|id| *id != voter),
            RaftRole::Leader(_) => self.pause(lane, self.contact_interval()),
            RaftRole::Unattached | RaftRole::Follower(_) => {}
        }
    }

    pub(super) fn on_voter_failure(&mut self, voter: BrokerId, failure: RaftRequestFailure) {
        let pause = self.settings.node.retry_backoff + self.short_timer();
        self.pause(RaftRequestLane::Voter(voter), pause);
        // At any other address, that may be another node.
        let lacks_pre_vote =
            failure == RaftRequestFailure::UnsupportedVersion && !self.is_searching_for(voter);
        if lacks_pre_vote {
            self.on_voter_found(voter);
        }
        match &mut self.role {
            RaftRole::Prospective(_) if lacks_pre_vote && self.stands_early => {
                self.stands_early = false;
                self.become_unattached();
            }
            RaftRole::Prospective(_) if lacks_pre_vote => self.become_candidate(),
            RaftRole::Candidate(ballot) => {
                ballot.unreachable.insert(voter);
                self.count_votes();
            }
            RaftRole::Resigned(successors, unaware) if self.is_stopping => {
                successors.retain(|it| it.id != voter);
                unaware.retain(|id| *id != voter);
            }
            _ => {}
        }
    }

    fn enter_epoch(&mut self, epoch: LeaderEpoch) {
        (self.state.epoch, self.state.leader, self.state.voted) = (epoch, None, None);
        self.epoch_entered_at = self.now;
    }

    /// A voter that was removed hears of no leader unless it fetches (KAFKA-17030).
    fn search_before_next_election(&mut self) {
        self.become_unattached();
        self.deadline = self.now + 4 * self.short_timer();
    }

    fn follow(&mut self, leader: BrokerId, endpoint: RaftEndpoint) {
        self.state.leader = Some(leader);
        (self.candidacies, self.stands_early) = (0, false);
        self.set_role(RaftRole::Follower(RaftFollowerState::new(endpoint)));
        self.restart_fetch_timer();
    }

    /// The leader of the present epoch has itself sent a message.
    fn hear_from_leader(&mut self, endpoint: Option<RaftEndpoint>) {
        let Some(leader) = self.state.leader else {
            return;
        };
        let known = match &mut self.role {
            RaftRole::Follower(follower) => {
                follower.endpoint = endpoint.unwrap_or_else(|| follower.endpoint.clone());
                return;
            }
            RaftRole::Prospective(ballot) => ballot.former_leader.clone(),
            _ => return,
        };
        if let Some(endpoint) = endpoint.or(known).or_else(|| self.address_of(leader)) {
            self.follow(leader, endpoint);
        }
    }

    /// The first successor stands at once, and each further one waits twice as long as the one before.
    fn on_leader_resigned(&mut self, successors: &[RaftReplicaKey]) {
        let position = successors.iter().position(|it| it.matches(self.key()));
        let RaftRole::Follower(follower) = &mut self.role else {
            return;
        };
        follower.on_resigned();
        let longest = self.settings.election_backoff_max;
        let delay = match position {
            Some(0) => Duration::ZERO,
            Some(position) => longest / (1 << (successors.len() - position).min(16)),
            None => longest,
        };
        self.deadline = self.deadline.min(self.now + delay);
    }

    /// A voter whose removal is not committed stands too: the others may need its vote, and its log may be the longest.
    fn may_stand(&self) -> bool {
        !self.is_stopping
            && !self.would_found_second_quorum()
            && self.state.epoch.0 < i32::MAX
            && (self.is_voter(self.key()) || self.log().may_be_voter(self.key()))
    }

    fn short_timer(&mut self) -> Duration {
        let half = self.settings.election_timeout / SHORT_TIMER_SHARE / 2;
        half + self.random_below(half)
    }

    fn own_ballot(&self) -> RaftBallot {
        let own = self.is_voter(self.key()).then_some(self.key().id);
        RaftBallot {
            granted: own.into_iter().collect(),
            ..RaftBallot::default()
        }
    }

    fn become_prospective(&mut self, former_leader: Option<RaftEndpoint>) {
        self.set_role(RaftRole::Prospective(RaftBallot {
            former_leader,
            ..self.own_ballot()
        }));
        self.deadline = self.now + self.election_timer();
        self.count_votes();
    }

    fn become_candidate(&mut self) {
        if !self.may_support(self.log_end()) {
            return;
        }
        (self.candidacies, self.stands_early) = (self.candidacies.saturating_add(1), false);
        self.enter_epoch(next_epoch(self.state.epoch));
        self.state.voted = Some(self.key());
        self.set_role(RaftRole::Candidate(self.own_ballot()));
        self.deadline = self.now + self.election_timer();
        self.report(RaftReplicaReport::Candidate(self.state.epoch));
        self.count_votes();
    }

    fn on_vote(&mut self, voter: BrokerId, is_granted: bool) {
        if is_granted {
            // Its log is not ahead of this one. A new voter that lacks the record of its addition sends no requests.
            self.note_log_end(voter, self.log_end());
        }
        match &mut self.role {
            RaftRole::Prospective(ballot) | RaftRole::Candidate(ballot) if is_granted => {
                ballot.granted.insert(voter);
            }
            RaftRole::Candidate(ballot) => _ = ballot.refused.insert(voter),
            // A refused pre-vote is asked for again: that voter's timer may expire a moment later.
            _ => return,
        }
        self.count_votes();
    }

    fn count_votes(&mut self) {
        let (majority, voters) = (self.majority(), self.voters.len());
        match &self.role {
            RaftRole::Prospective(ballot) if ballot.granted.len() >= majority => {
                self.become_candidate()
            }
            RaftRole::Candidate(ballot) if ballot.granted.len() >= majority => {
                let granted = ballot.granted.iter().copied().collect();
                self.candidacies = 0;
                self.become_leader(granted);
            }
            RaftRole::Candidate(ballot) if !ballot.refused.is_empty() => {
                let against = ballot.refused.union(&ballot.unreachable).count();
                // A removed voter that retries early would keep those that vote for it from ever standing.
                if voters.saturating_sub(against) < majority && self.is_voter(self.key()) {
                    self.shorten_lost_election();
                }
            }
            _ => {}
        }
    }

    /// Candidates that have split the vote try again soon, each after a random time that doubles with every loss.
    fn shorten_lost_election(&mut self) {
        let limit =
            self.settings.election_timeout / SHORT_TIMER_SHARE * (1 << self.candidacies.min(10));
        let limit = limit.min(self.settings.election_backoff_max);
        let retry_at = self.now + self.settings.node.retry_backoff + self.random_below(limit);
        self.deadline = self.deadline.min(retry_at);
    }
}

fn next_epoch(epoch: LeaderEpoch) -> LeaderEpoch {
    LeaderEpoch(epoch.0.saturating_add(1))
}
