//! Checks each step of the machine: compares a group before and after it with the responses and
//! appends of the step.

use std::collections::{BTreeMap, BTreeSet};

use coordinator::group::GroupCoordinator;
use coordinator::group::request::{GroupCoordinatorRequest, GroupCoordinatorResponse};
use coordinator::state_machine::{
    CoordinatorAction, CoordinatorRequestId, CoordinatorStateMachine,
};
use protocol::error::ErrorCode;
use protocol::ids::TimestampMs;
use protocol::messages::join_group::JoinGroupResponse;

use super::client::topics_of;
use super::log::{GroupTopicPartition, OffsetsLogRecord, parse};
use super::simulation::{GROUPS, GroupSimulation, OFFSETS_RETENTION_MS, PendingWrite};

/// Session timeout of all clients.
pub const SESSION_TIMEOUT_MS: i32 = 10_000;
/// Rebalance timeout of all clients.
pub const REBALANCE_TIMEOUT_MS: i32 = 20_000;

/// A group as returned by DescribeGroups.
#[derive(Clone, Debug, Default)]
pub struct GroupSnapshot {
    pub state: String,
    /// Members by id, with the instance ids of static ones.
    members: BTreeMap<String, Option<String>>,
    /// What the members of a stable group subscribe to.
    pub topics: BTreeSet<String>,
}

/// The cause of a step.
#[derive(Clone, Debug)]
pub enum StepCause {
    /// A JoinGroup request with this member id.
    Join(&'static str, String),
    Time,
    Other,
}

/// The state of the checks.
#[derive(Default)]
pub struct StepChecker {
    /// The groups after the last step; empty at the start and after a crash.
    snapshots: Vec<GroupSnapshot>,
    /// The latest generation, and its start time.
    begun: BTreeMap<&'static str, (i32, TimestampMs)>,
    /// When a group last had members.
    inhabited: BTreeMap<&'static str, TimestampMs>,
    /// When a group was last stable, which is recorded in the log.
    stable: BTreeMap<&'static str, TimestampMs>,
    /// The ids of clients that must rejoin, with the time of their assignment.
    given_ids: BTreeMap<(&'static str, String), TimestampMs>,
    /// When each offset was committed. Each value is committed only once.
    pub committed: BTreeMap<i64, TimestampMs>,
}

impl StepChecker {
    /// Resets the state that is not in the log.
    pub fn crashed(&mut self) {
        self.snapshots.clear();
        self.begun.clear();
        self.given_ids.clear();
        for (group, at) in &mut self.inhabited {
            // Members that joined later are lost. The time at which the group became empty before
            // is in its record.
            *at = self.stable.get(group).copied().unwrap_or(TimestampMs(0));
        }
    }

    /// Removes a deleted group.
    pub fn group_gone(&mut self, group: &'static str) {
        self.begun.remove(group);
        self.given_ids.retain(|(of, _), _| *of != group);
    }

    /// Removes the id of a client that must rejoin.
    pub fn forget_id(&mut self, group: &'static str, id: &str) {
        self.given_ids.remove(&(group, id.to_owned()));
    }
}

impl GroupSimulation {
    /// The group after the last step.
    pub fn snapshot(&mut self, group: &str) -> GroupSnapshot {
        let known = GROUPS.iter().position(|of| *of == group);
        let at = known.expect("one of ours");
        if self.checker.snapshots.is_empty() {
            self.checker.snapshots = GROUPS.map(|group| self.take_snapshot(group)).to_vec();
        }
        self.checker.snapshots[at].clone()
    }

    fn take_snapshot(&mut self, group: &str) -> GroupSnapshot {
        let mut out = Vec::new();
        let request = GroupCoordinatorRequest::Describe(group.to_owned());
        let unused_token = CoordinatorRequestId(u64::MAX);
        self.machine
            .on_request(self.clock(), unused_token, request, &mut out);
        let Some(CoordinatorAction::Response(_, GroupCoordinatorResponse::Describe(described))) =
            out.pop()
        else {
            panic!("a description is returned at once");
        };
        let members = described.members.iter();
        let topics = members.clone().flat_map(|member| {
            let known = described.group_state == "Stable";
            known.then(|| topics_of(&member.member_metadata))
        });
        GroupSnapshot {
            state: described.group_state.to_string(),
            topics: topics.flatten().collect(),
            members: members
                .map(|member| {
                    let instance = member.group_instance_id.as_deref();
                    (member.member_id.to_string(), instance.map(str::to_owned))
                })
                .collect(),
        }
    }

    /// Runs one step of the machine, with all checks.
    pub fn call(
        &mut self,
        cause: &StepCause,
        call: impl FnOnce(&mut GroupCoordinator, &mut Vec<CoordinatorAction<GroupCoordinator>>),
    ) {
        let before = GROUPS.map(|group| self.snapshot(group));
        let mut out = Vec::new();
        call(&mut self.machine, &mut out);
        self.checker.snapshots.clear();
        for (group, before) in GROUPS.into_iter().zip(before) {
            let after = self.take_snapshot(group);
            if !before.members.is_empty() || !after.members.is_empty() {
                self.checker.inhabited.insert(group, self.now);
            }
            if after.state == "Stable" {
                self.checker.stable.insert(group, self.now);
            }
            self.check_joins(group, cause, &out, (&before, &after));
            if matches!(cause, StepCause::Time) {
                self.check_expiry(group, &before, &out);
                self.check_that_all_sync(group, &after, &out);
            }
            self.checker.snapshots.push(after);
        }
        self.carry_out(out);
    }

    fn check_joins(
        &mut self,
        group: &'static str,
        cause: &StepCause,
        out: &[CoordinatorAction<GroupCoordinator>],
        (before, after): (&GroupSnapshot, &GroupSnapshot),
    ) {
        let responses: Vec<&JoinGroupResponse<'_>> = out
            .iter()
            .filter_map(|action| match action {
                CoordinatorAction::Response(token, GroupCoordinatorResponse::Join(response)) => {
                    let sent = self.in_flight.get(token)?;
                    (self.clients[sent.client].group == group).then_some(response)
                }
                _ => None,
            })
            .collect();
        if let StepCause::Join(of, id) = cause
            && *of == group
        {
            self.checker.forget_id(group, id);
        }
        for received in &responses {
            if received.error_code == ErrorCode::MemberIdRequired.code() {
                let id = received.member_id.to_string();
                self.checker.given_ids.insert((group, id), self.now);
            }
        }
        let joined = responses.iter().filter(|received| received.error_code == 0);
        let joined: Vec<_> = joined.copied().collect();
        if joined.is_empty() || after.state != "CompletingRebalance" {
            return;
        }
        let leaders: BTreeSet<_> = joined.iter().map(|received| &*received.leader).collect();
        assert_eq!(leaders.len(), 1, "ONE LEADER: {leaders:?} of {group}");
        for leader in joined.iter().filter(|of| of.leader == of.member_id) {
            let listed = leader.members.iter().map(|of| of.member_id.to_string());
            let all: BTreeSet<_> = after.members.keys().cloned().collect();
            assert_eq!(
                listed.collect::<BTreeSet<_>>(),
                all,
                "THE LEADER KNOWS ALL: {group}"
            );
        }
        let generation = joined[0].generation_id;
        if self
            .checker
            .begun
            .get(group)
            .is_some_and(|(known, _)| *known == generation)
        {
            return;
        }
        self.checker.begun.insert(group, (generation, self.now));
        for (id, instance) in &after.members {
            let has_joined = joined.iter().any(|received| *received.member_id == **id);
            assert!(
                instance.is_some() || has_joined,
                "WHO IS IN HAS JOINED: {id} of {group} in generation {generation}"
            );
        }
        if let StepCause::Join(of, asked_with) = cause
            && *of == group
        {
            self.check_that_no_member_is_missing(group, asked_with, (before, after));
        }
    }

    /// A generation that starts because a member joined must include all others; only a timeout may
    /// exclude members.
    fn check_that_no_member_is_missing(
        &self,
        group: &'static str,
        asked_with: &str,
        (before, after): (&GroupSnapshot, &GroupSnapshot),
    ) {
        for (id, instance) in &before.members {
            let has_new_id = instance.is_some() && after.members.values().any(|of| of == instance);
            assert!(
                after.members.contains_key(id) || has_new_id || id == asked_with,
                "NO MEMBER IS MISSING: {id} of {group}"
            );
        }
        for ((of, id), given) in &self.checker.given_ids {
            assert!(
                *of != group || self.now - *given >= i64::from(SESSION_TIMEOUT_MS),
                "NO MEMBER IS MISSING: {id} must rejoin {group}"
            );
        }
    }

    /// Offsets may be removed only if they are expired and the topic is not consumed.
    fn check_expiry(
        &self,
        group: &'static str,
        before: &GroupSnapshot,
        out: &[CoordinatorAction<GroupCoordinator>],
    ) {
        for place in tombstones(out).filter(|place| place.0 == group) {
            let again = self.pending.iter().any(|pending| match pending {
                PendingWrite::Append(append) if append.producer.is_none() => {
                    let mut records = append.records.iter().map(parse);
                    records.any(
                        |spoken| matches!(spoken, OffsetsLogRecord::Offset(p, Some(_)) if p == place),
                    )
                }
                PendingWrite::Append(_) | PendingWrite::Marker(..) => false,
            });
            assert!(
                !again,
                "ONLY WHAT IS OLD EXPIRES: {place:?} is being committed"
            );
            let Some((offset, _)) = self.log.committed().remove(&place) else {
                continue;
            };
            let age_ms = self.now - self.checker.committed[&offset];
            let empty_ms = self.checker.inhabited.get(group).map(|at| self.now - *at);
            let (since_ms, in_use) = match (&*before.state, empty_ms) {
                ("Stable", _) => (age_ms, before.topics.contains(&place.1)),
                (_, Some(empty_ms)) => (empty_ms, false),
                (_, None) => (age_ms, false),
            };
            assert!(
                since_ms >= OFFSETS_RETENTION_MS && !in_use,
                "ONLY WHAT IS OLD EXPIRES: {place:?} after {since_ms} ms, in use: {in_use}"
            );
        }
    }

    /// A group must not wait forever for members that do not request their assignment.
    fn check_that_all_sync(
        &self,
        group: &'static str,
        after: &GroupSnapshot,
        out: &[CoordinatorAction<GroupCoordinator>],
    ) {
        if after.state != "CompletingRebalance" || !self.pending.is_empty() || !out.is_empty() {
            return;
        }
        if let Some((generation, since)) = self.checker.begun.get(group) {
            assert!(
                self.now - *since <= i64::from(REBALANCE_TIMEOUT_MS),
                "SYNC IN TIME: generation {generation} of {group} since {since}"
            );
        }
    }
}

/// The partitions whose offsets are removed.
pub fn tombstones(
    out: &[CoordinatorAction<GroupCoordinator>],
) -> impl Iterator<Item = GroupTopicPartition> {
    let records = out.iter().flat_map(|action| match action {
        CoordinatorAction::Append(append) => &append.records[..],
        _ => &[],
    });
    records.filter_map(|record| match parse(record) {
        OffsetsLogRecord::Offset(place, None) => Some(place),
        _ => None,
    })
}
