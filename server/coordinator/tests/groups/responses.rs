//! Checks the responses, and updates the clients.

use coordinator::group::request::GroupCoordinatorResponse;
use coordinator::state_machine::CoordinatorRequestId;
use protocol::error::ErrorCode;
use protocol::messages::join_group::JoinGroupResponse;
use protocol::messages::offset_delete::OffsetDeleteResponse;
use protocol::messages::sync_group::SyncGroupResponse;

use super::client::MemberPhase;
use super::log::{GroupTopicPartition, OffsetAndMetadata};
use super::simulation::{GroupSimulation, METADATA_UNITS_MAX, RequestKind, STEPS_MAX};
use super::step_checker::GroupSnapshot;

impl GroupSimulation {
    /// Handles a response.
    pub fn responded(&mut self, token: CoordinatorRequestId, received: GroupCoordinatorResponse) {
        self.invariants.responded_exactly_once(token);
        let sent = self.in_flight.remove(&token).expect("a sent request");
        let n = sent.client;
        let hears = self.clients[n].life == sent.life;
        match (sent.kind, received) {
            (RequestKind::Join, GroupCoordinatorResponse::Join(response)) => {
                self.joined(n, hears, response)
            }
            (RequestKind::Sync(generation), GroupCoordinatorResponse::Sync(response)) => {
                self.synced(n, hears, (generation, sent.reported_then), &response);
            }
            (RequestKind::Heartbeat(generation), GroupCoordinatorResponse::Heartbeat(error)) => {
                self.heartbeat_completed(n, hears, (generation, sent.reported_then), error);
            }
            (RequestKind::Leave, GroupCoordinatorResponse::Leave(response)) => {
                if response
                    .members
                    .first()
                    .is_some_and(|member| member.error_code == 0)
                {
                    self.seen.note("left");
                }
            }
            (RequestKind::Commit(generation, values), received) => {
                let reported_then = sent.reported_then;
                self.committed(
                    &sent.snapshot_then,
                    (generation, reported_then),
                    &values,
                    &received,
                );
            }
            (RequestKind::Other(event), received) => {
                if let GroupCoordinatorResponse::DeleteOffsets(response) = &received {
                    require_not_in_use(&sent.snapshot_then, response);
                }
                if matches!(received, GroupCoordinatorResponse::Delete(ErrorCode::None)) {
                    self.checker.group_gone(sent.group);
                }
                let succeeded = match &received {
                    GroupCoordinatorResponse::Delete(error) => *error == ErrorCode::None,
                    GroupCoordinatorResponse::DeleteOffsets(response) => response
                        .topics
                        .iter()
                        .any(|topic| topic.partitions.iter().any(|p| p.error_code == 0)),
                    _ => true,
                };
                if succeeded {
                    self.seen.note(event);
                }
                self.responses.push((token, received));
            }
            (_, received) => panic!("{received:?} is the response to another request"),
        }
    }

    fn joined(&mut self, n: usize, hears: bool, response: JoinGroupResponse<'static>) {
        let group = self.clients[n].group;
        let error = ErrorCode::from_code(response.error_code).expect("a code");
        if error == ErrorCode::None {
            self.invariants
                .generation_reported(group, response.generation_id);
            self.reported.insert(group, response.generation_id);
            self.seen.note("joined");
            if response.members.len() > 1 {
                self.seen.note("joined as one of several");
            }
            if response.skip_assignment {
                self.seen.note("skipped assignment");
            }
        }
        if !hears {
            return;
        }
        let client = &mut self.clients[n];
        match error {
            ErrorCode::None => {
                if client.instance.is_some() && client.id.is_empty() {
                    self.seen.note("static member replaced");
                }
                client.id = response.member_id.to_string();
                client.generation = response.generation_id;
                client.phase = MemberPhase::Joined;
                client.is_stuck = self.rng.one_in(12);
                let leads = response.leader == response.member_id && !response.skip_assignment;
                let members = response.members.iter();
                client.leads = leads.then(|| members.map(|m| m.member_id.to_string()).collect());
            }
            ErrorCode::MemberIdRequired => client.rejoin(response.member_id.to_string()),
            ErrorCode::GroupMaxSizeReached => {
                self.seen.note("group full");
                client.rejoin(String::new());
            }
            ErrorCode::FencedInstanceId => {
                self.seen.note("static member fenced");
                client.rejoin(String::new());
            }
            ErrorCode::UnknownMemberId => client.rejoin(String::new()),
            _ => {
                let id = client.id.clone();
                client.rejoin(id);
            }
        }
    }

    fn synced(
        &mut self,
        n: usize,
        hears: bool,
        (generation, reported_then): (i32, i32),
        response: &SyncGroupResponse<'static>,
    ) {
        let client = &mut self.clients[n];
        let (group, id) = (client.group, client.id.clone());
        if response.error_code == 0 {
            assert!(generation >= reported_then, "NO OLDER GENERATION: a sync");
            let life = *self.lives.get(group).unwrap_or(&0);
            if hears {
                let owner = client.instance.clone().unwrap_or(id);
                self.invariants
                    .handed_out(group, life, generation, &owner, &response.assignment);
            }
            self.seen.note("synced");
        }
        if !hears {
            return;
        }
        let client = &mut self.clients[n];
        match ErrorCode::from_code(response.error_code).expect("a code") {
            ErrorCode::None => {
                client.owned = response.assignment.to_vec();
                client.phase = MemberPhase::Consuming;
            }
            ErrorCode::UnknownMemberId | ErrorCode::FencedInstanceId => {
                client.rejoin(String::new());
            }
            _ => {
                let id = client.id.clone();
                client.rejoin(id);
            }
        }
    }

    fn heartbeat_completed(
        &mut self,
        n: usize,
        hears: bool,
        (generation, reported_then): (i32, i32),
        error: ErrorCode,
    ) {
        let group = self.clients[n].group;
        match error {
            ErrorCode::None | ErrorCode::RebalanceInProgress => {
                assert!(
                    generation >= reported_then,
                    "NO OLDER GENERATION: a heartbeat"
                );
                self.invariants.accepted(group, generation, "a heartbeat");
                self.seen.note("heartbeat accepted");
                let client = &mut self.clients[n];
                if error == ErrorCode::RebalanceInProgress && client.phase == MemberPhase::Consuming
                {
                    let id = client.id.clone();
                    client.rejoin(id);
                }
            }
            ErrorCode::IllegalGeneration if generation < self.clients[n].generation => {}
            _ if hears && self.clients[n].is_stuck => self.clients[n].rejoin(String::new()),
            ErrorCode::UnknownMemberId | ErrorCode::FencedInstanceId
                if hears && self.clients[n].phase == MemberPhase::Consuming =>
            {
                self.clients[n].rejoin(String::new());
            }
            _ if hears && self.clients[n].phase == MemberPhase::Consuming => {
                let id = self.clients[n].id.clone();
                self.clients[n].rejoin(id);
            }
            _ => {}
        }
    }

    fn committed(
        &mut self,
        snapshot_then: &GroupSnapshot,
        (generation, reported_then): (i32, i32),
        values: &[(GroupTopicPartition, OffsetAndMetadata)],
        received: &GroupCoordinatorResponse,
    ) {
        let (codes, event): (Vec<i16>, _) = match received {
            GroupCoordinatorResponse::Commit(response) => {
                let topics = response.topics.iter();
                let event = match generation < 0 {
                    true => "committed without membership",
                    false => "committed",
                };
                (
                    topics.map(|topic| topic.partitions[0].error_code).collect(),
                    event,
                )
            }
            GroupCoordinatorResponse::TxnCommit(response) => {
                let topics = response.topics.iter();
                let codes = topics.map(|topic| topic.partitions[0].error_code);
                (codes.collect(), "committed in a transaction")
            }
            other => panic!("{other:?} is the response to a commit"),
        };
        assert_eq!(codes.len(), values.len(), "a code for each partition");
        if event == "committed" && values.len() > STEPS_MAX && codes.iter().all(|code| *code == 0) {
            self.seen.note("committed in portions");
        }
        for (code, (place, value)) in codes.into_iter().zip(values) {
            if code != 0 {
                self.seen.note("commit refused");
                continue;
            }
            self.seen.note(event);
            let state = &*snapshot_then.state;
            let is_free = match event {
                "committed without membership" => matches!(state, "Empty" | "Dead"),
                "committed" => state != "CompletingRebalance",
                _ => true,
            };
            assert!(
                is_free,
                "WHO MAY COMMIT: {event} in a group that is {state}"
            );
            assert!(
                value.1.encode_utf16().count() <= METADATA_UNITS_MAX,
                "METADATA HAS A LIMIT: {value:?}"
            );
            assert!(
                generation < 0 || generation >= reported_then,
                "NO OLDER GENERATION: a commit of {generation} after {reported_then}"
            );
            assert!(
                self.log.holds(place, value),
                "NOTHING IS LOST: {value:?} of {place:?} is acknowledged and not in the log"
            );
        }
    }
}

/// Offsets of topics that members of a stable group subscribe to must be kept.
fn require_not_in_use(snapshot: &GroupSnapshot, response: &OffsetDeleteResponse<'_>) {
    for topic in &response.topics {
        let deleted = topic.partitions.iter().any(|one| one.error_code == 0);
        assert!(
            !deleted || snapshot.state != "Stable" || !snapshot.topics.contains(&*topic.name),
            "WHAT IS IN USE STAYS: {}",
            topic.name
        );
    }
}
