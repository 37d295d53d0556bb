//! The members of a group, their common protocols, and the generations.
//!
//! Keeps counters, so that checks over all members are cheap. Does not send responses or set
//! alarms.

use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;

use protocol::ids::TimestampMs;
use protocol::records::consumer_protocol::ConsumerProtocolSubscription;
use protocol::records::group::GroupMetadataValue;
use protocol::wire::WireDecoder;

use super::deadlines::GroupTimerDeadline;
use super::member::GroupMember;
use super::state::GroupState;
use crate::state_machine::CoordinatorRequestId;
use crate::time::{CoordinatorPastEventTime, CoordinatorTime};

/// The protocol type of consumers.
pub const CONSUMER: &str = "consumer";

/// How long a group waits for its members to join.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub enum RebalanceJoinWait {
    /// Until all have joined, or the rebalance timeout has expired.
    #[default]
    All,
    /// For an initial delay, since more members may join a new group (KIP-134).
    Initial {
        /// Length of the current delay, in milliseconds.
        delay_ms: i64,
        /// Remaining time for further delays, in milliseconds.
        remaining_ms: i64,
    },
}

/// A group of the classic protocol: its members and their generation.
#[derive(Default)]
pub struct ClassicGroup {
    state: GroupState,
    /// When it entered its state; none if not recorded.
    pub state_since: Option<CoordinatorPastEventTime>,
    /// `consumer`, `connect` and so on; none before the first member.
    pub protocol_type: Option<String>,
    /// The protocol that the members selected for this generation.
    pub protocol: Option<String>,
    /// Number of rebalances.
    pub generation: i32,
    /// The member that computes the assignments.
    pub leader: Option<Rc<str>>,
    members: BTreeMap<Rc<str>, GroupMember>,
    statics: BTreeMap<String, Rc<str>>,
    /// Ids of clients that must rejoin with them.
    pub pending: BTreeMap<Rc<str>, GroupTimerDeadline>,
    joining_count: usize,
    /// Number of members that support each protocol.
    supported: BTreeMap<String, usize>,
    /// Members of this generation that have not requested their assignment.
    pub pending_sync: BTreeSet<Rc<str>>,
    /// The topics that consumers subscribe to; none if unknown.
    subscribed: Option<BTreeSet<String>>,
    /// The wait while a rebalance is being prepared.
    pub join_wait: RebalanceJoinWait,
    /// A member joined during the initial delay.
    pub new_member_added: bool,
    /// End of the wait for JoinGroup requests.
    pub join_alarm: GroupTimerDeadline,
    /// End of the wait for SyncGroup requests.
    pub sync_alarm: GroupTimerDeadline,
}

impl ClassicGroup {
    pub fn of_record(value: &GroupMetadataValue<'_>, members: Vec<(Rc<str>, GroupMember)>) -> Self {
        let mut group = ClassicGroup {
            state: match members.is_empty() {
                true => GroupState::Empty,
                false => GroupState::Stable,
            },
            state_since: (value.current_state_timestamp != -1).then(|| {
                CoordinatorPastEventTime::recorded(TimestampMs(value.current_state_timestamp))
            }),
            protocol_type: Some(value.protocol_type.to_string()).filter(|name| !name.is_empty()),
            protocol: value.protocol.as_deref().map(str::to_owned),
            generation: value.generation,
            leader: value.leader.as_deref().map(Rc::from),
            ..ClassicGroup::default()
        };
        for (id, member) in members {
            group.add(id, member);
        }
        let leader = group.leader.take().filter(|id| group.has(id));
        group.leader = leader.or_else(|| group.first_member());
        group.subscribed = group.compute_subscribed();
        group
    }

    pub fn state(&self) -> GroupState {
        self.state
    }

    pub fn become_state(&mut self, next: GroupState, now: CoordinatorTime) {
        let from = self.state;
        assert!(
            from.may_become(next),
            "invalid transition of a group from {from:?} to {next:?}"
        );
        self.state = next;
        self.state_since = Some(now.stamp());
        self.assert_members_fit_state();
    }

    /// Adds a member, which may already wait for the next generation.
    pub fn add(&mut self, id: Rc<str>, member: GroupMember) {
        if let Some(instance) = &member.instance {
            let before = self.statics.insert(instance.clone(), id.clone());
            assert!(before.is_none(), "instance ids are unique");
        }
        for (name, _) in &member.protocols {
            *self.supported.entry(name.clone()).or_default() += 1;
        }
        self.joining_count += usize::from(member.join_request.is_some());
        self.leader.get_or_insert_with(|| id.clone());
        let before = self.members.insert(id, member);
        assert!(before.is_none(), "member ids are unique");
    }

    /// Removes a member. The caller completes its waiting requests.
    pub fn remove(&mut self, id: &str) -> Option<GroupMember> {
        self.pending_sync.remove(id);
        let member = self.members.remove(id)?;
        if let Some(instance) = &member.instance {
            self.statics.remove(instance);
        }
        self.forget_protocols(&member);
        self.joining_count -= usize::from(member.join_request.is_some());
        if self.is_leader(id) {
            self.leader = self.first_member();
        }
        Some(member)
    }

    /// Changes the id of a static member (KIP-345).
    pub fn rename(&mut self, from: &str, to: Rc<str>) {
        let member = self.members.remove(from).expect("an existing member");
        if let Some(instance) = &member.instance {
            self.statics.insert(instance.clone(), to.clone());
        }
        if self.is_leader(from) {
            self.leader = Some(to.clone());
        }
        if self.pending_sync.remove(from) {
            self.pending_sync.insert(to.clone());
        }
        self.members.insert(to, member);
    }

    pub fn set_protocols(&mut self, id: &str, protocols: Vec<(String, Vec<u8>)>) {
        let mut member = self.members.remove_entry(id).expect("an existing member");
        self.forget_protocols(&member.1);
        member.1.protocols = protocols;
        for (name, _) in &member.1.protocols {
            *self.supported.entry(name.clone()).or_default() += 1;
        }
        self.members.insert(member.0, member.1);
    }

    /// Sets a member's waiting JoinGroup request, and returns the previous one.
    pub fn set_join_request(
        &mut self,
        id: &str,
        token: Option<CoordinatorRequestId>,
    ) -> Option<CoordinatorRequestId> {
        let member = self.members.get_mut(id)?;
        self.joining_count += usize::from(token.is_some());
        let before = std::mem::replace(&mut member.join_request, token);
        self.joining_count -= usize::from(before.is_some());
        before
    }

    /// Starts the next generation with the current members, and selects the protocol.
    pub fn begin_generation(&mut self, now: CoordinatorTime) {
        self.generation = self.generation.checked_add(1).unwrap_or(1);
        self.protocol = self.choose_protocol();
        self.subscribed = self.compute_subscribed();
        self.pending_sync.clear();
        let next = match self.members.is_empty() {
            true => GroupState::Empty,
            false => GroupState::CompletingRebalance,
        };
        self.become_state(next, now);
    }

    /// Replaces the leader by a joined member if it has not joined. Returns whether the group has a
    /// joined leader.
    pub fn elect_joined_leader(&mut self) -> bool {
        let Some(leader) = self.leader.as_ref().and_then(|id| self.members.get(id)) else {
            return false;
        };
        if leader.join_request.is_some() {
            return true;
        }
        let mut members = self.members.iter();
        let Some((id, _)) = members.find(|(_, member)| member.join_request.is_some()) else {
            return false;
        };
        self.leader = Some(id.clone());
        true
    }

    /// Whether a client with these protocols can join.
    pub fn supports(&self, protocol_type: &str, protocols: &[(String, Vec<u8>)]) -> bool {
        if self.state == GroupState::Empty {
            return !protocol_type.is_empty() && !protocols.is_empty();
        }
        let known_by_all = |name: &str| {
            let count = self.supported.get(name).copied().unwrap_or_default();
            count == self.members.len()
        };
        self.protocol_type.as_deref() == Some(protocol_type)
            && protocols.iter().any(|(name, _)| known_by_all(name))
    }

    /// The protocol with the most votes among those that all members support; none without members.
    pub fn choose_protocol(&self) -> Option<String> {
        let all = self.members.len();
        let is_candidate = |name: &str| self.supported.get(name) == Some(&all);
        let mut votes: BTreeMap<&str, usize> = BTreeMap::new();
        for member in self.members.values() {
            if let Some(choice) = member.vote(is_candidate) {
                *votes.entry(choice).or_default() += 1;
            }
        }
        let most = votes.into_iter().max_by_key(|(_, count)| *count);
        most.map(|(name, _)| name.to_owned())
    }

    pub fn member(&self, id: &str) -> Option<&GroupMember> {
        self.members.get(id)
    }

    /// Returns a member for changes of fields other than `protocols` and `join_request`, which have
    /// counters.
    pub fn member_mut(&mut self, id: &str) -> Option<&mut GroupMember> {
        self.members.get_mut(id)
    }

    pub fn existing_mut(&mut self, id: &str) -> &mut GroupMember {
        self.member_mut(id).expect("an existing member")
    }

    /// All members, ordered by id.
    pub fn members(&self) -> impl Iterator<Item = (&Rc<str>, &GroupMember)> {
        self.members.iter()
    }

    pub fn member_ids(&self) -> Vec<Rc<str>> {
        self.members.keys().cloned().collect()
    }

    pub fn member_of_instance(&self, instance: &str) -> Option<&Rc<str>> {
        self.statics.get(instance)
    }

    pub fn has(&self, id: &str) -> bool {
        self.members.contains_key(id)
    }

    pub fn len(&self) -> usize {
        self.members.len()
    }

    /// Number of members that have joined the next generation.
    pub fn joining_count(&self) -> usize {
        self.joining_count
    }

    pub fn have_all_joined(&self) -> bool {
        self.members.len() == self.joining_count && self.pending.is_empty()
    }

    pub fn is_leader(&self, id: &str) -> bool {
        self.leader.as_deref() == Some(id)
    }

    /// The longest rebalance timeout of all members, in milliseconds.
    pub fn rebalance_timeout_ms(&self) -> i64 {
        let each = self.members.values();
        let longest = each.map(|member| member.rebalance_timeout_ms).max();
        i64::from(longest.unwrap_or(0).max(0))
    }

    /// Updates the subscribed topics after a member has changed its protocols without a rebalance.
    pub fn renew_subscribed(&mut self) {
        self.subscribed = self.compute_subscribed();
    }

    pub fn is_of_consumers(&self) -> bool {
        self.protocol_type.as_deref() == Some(CONSUMER)
    }

    /// The topics that the consumers subscribe to; none if unknown.
    pub fn subscribed(&self) -> Option<&BTreeSet<String>> {
        self.subscribed.as_ref().filter(|_| self.is_of_consumers())
    }

    /// Whether a member may be reading a topic. That holds for every topic if the subscriptions are unknown.
    pub fn subscribes(&self, topic: &str) -> bool {
        self.state != GroupState::Empty && self.subscribed().is_none_or(|it| it.contains(topic))
    }

    /// Whether it has no members, and waits for none.
    pub fn is_idle(&self) -> bool {
        self.state == GroupState::Empty && self.pending.is_empty()
    }

    fn assert_members_fit_state(&self) {
        let (state, count) = (self.state, self.members.len());
        let has_leader = self.leader.as_ref().is_some_and(|id| self.has(id));
        let fits = match state {
            GroupState::Empty | GroupState::Dead => count == 0,
            GroupState::PreparingRebalance => count == 0 || has_leader,
            GroupState::CompletingRebalance | GroupState::Stable => has_leader,
        };
        assert!(
            fits,
            "a group becomes {state:?} with {count} members and the leader {:?}",
            self.leader
        );
        let joining = self.members.values().filter(|it| it.join_request.is_some());
        debug_assert_eq!(self.joining_count, joining.count(), "the joined members");
    }

    fn first_member(&self) -> Option<Rc<str>> {
        self.members.keys().next().cloned()
    }

    fn forget_protocols(&mut self, member: &GroupMember) {
        for (name, _) in &member.protocols {
            let count = self.supported.get_mut(name);
            let count = count.expect("supported protocols are counted");
            *count -= 1;
            if *count == 0 {
                self.supported.remove(name);
            }
        }
    }

    fn compute_subscribed(&self) -> Option<BTreeSet<String>> {
        if !self.is_of_consumers() {
            return None;
        }
        if self.members.is_empty() {
            return Some(BTreeSet::new());
        }
        let protocol = self.protocol.as_deref()?;
        let mut topics = BTreeSet::new();
        for member in self.members.values() {
            let mut decoder = WireDecoder::new(member.metadata(protocol));
            decoder.i16(); // The version. All versions begin with the fields of version 0, which are sufficient.
            let subscription = ConsumerProtocolSubscription::decode(&mut decoder, 0).ok()?;
            topics.extend(subscription.topics.iter().map(ToString::to_string));
        }
        Some(topics)
    }
}
