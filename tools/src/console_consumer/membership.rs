//! Membership in a classic consumer group: joins and leaves, assigns ranges of partitions as the
//! leader, sends heartbeats and commits offsets.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use protocol::error::ErrorCode;
use protocol::messages::heartbeat::HeartbeatRequest;
use protocol::messages::join_group::{
    JoinGroupRequest, JoinGroupRequestProtocol, JoinGroupResponse, JoinGroupResponseMember,
};
use protocol::messages::leave_group::LeaveGroupRequest;
use protocol::messages::offset_commit::OffsetCommitRequest;
use protocol::messages::sync_group::{SyncGroupRequest, SyncGroupRequestAssignment};
use protocol::records::consumer_protocol::ConsumerProtocolSubscription;
use protocol::wire::WireDecoder;

use super::ConsoleConsumerSettings;
use client::backoff::pause;
use client::note;
use client::{
    ClientResult, ClientTopicPartition, CoordinatorType, RETRIES_REPORTED_AFTER, ToolClientError,
    ToolClusterClient, assigned_partitions, check_commit, commit_request, range_assignor,
};

/// How much longer than a rebalance the response to JoinGroup or SyncGroup may take.
const REBALANCE_MARGIN: Duration = Duration::from_secs(5);
/// How long the end of the command waits for the response to LeaveGroup.
const LEAVE_TIMEOUT: Duration = Duration::from_secs(1);

pub struct ConsoleConsumerGroupMember {
    pub client: ToolClusterClient,
    group: String,
    settings: ConsoleConsumerSettings,
    member_id: String,
    generation: i32,
    coordinator: i32,
    next_heartbeat: Instant,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ConsoleConsumerHeartbeatResult {
    /// The member keeps its partitions.
    Stable,
    /// The member must join again.
    MustJoin,
}

impl ConsoleConsumerGroupMember {
    /// Creates a membership without joining the group.
    pub fn new(
        client: ToolClusterClient,
        group: &str,
        settings: ConsoleConsumerSettings,
    ) -> ConsoleConsumerGroupMember {
        ConsoleConsumerGroupMember {
            client,
            group: group.to_owned(),
            settings,
            member_id: String::new(),
            generation: -1,
            coordinator: -1,
            next_heartbeat: Instant::now(),
        }
    }

    /// Joins the group with a subscription to `topics`, and returns the assigned partitions.
    pub fn join(&mut self, topics: &[String]) -> ClientResult<Vec<ClientTopicPartition>> {
        self.find_coordinator()?;
        let deadline = self.client.deadline();
        let (begin, mut has_warned) = (Instant::now(), false);
        loop {
            match self.join_once(topics) {
                Ok(assigned) => {
                    self.next_heartbeat = Instant::now() + self.settings.heartbeat_interval;
                    return Ok(assigned);
                }
                Err(error) => match error.code() {
                    Some(ErrorCode::MemberIdRequired | ErrorCode::RebalanceInProgress) => {}
                    Some(ErrorCode::UnknownMemberId | ErrorCode::IllegalGeneration) => {
                        self.member_id.clear();
                    }
                    _ if error.is_retriable() && Instant::now() < deadline => {
                        if !has_warned && begin.elapsed() >= RETRIES_REPORTED_AFTER {
                            has_warned = true;
                            note!("WARN Group {} is not joined yet: {error}", self.group);
                        }
                        pause(self.client.settings().retry_backoff);
                        self.find_coordinator()?;
                    }
                    _ => return Err(error),
                },
            }
        }
    }

    fn find_coordinator(&mut self) -> ClientResult {
        let group = &self.group;
        self.coordinator = self.client.coordinator(CoordinatorType::Group, group)?;
        Ok(())
    }

    fn join_once(&mut self, topics: &[String]) -> ClientResult<Vec<ClientTopicPartition>> {
        let millis = |duration: Duration| duration.as_millis() as i32;
        let request = JoinGroupRequest {
            group_id: self.group.as_str().into(),
            session_timeout_ms: millis(self.settings.session_timeout),
            rebalance_timeout_ms: millis(self.settings.rebalance_timeout),
            member_id: self.member_id.as_str().into(),
            group_instance_id: self.settings.instance_id.as_deref().map(Into::into),
            protocol_type: "consumer".into(),
            protocols: vec![JoinGroupRequestProtocol {
                name: range_assignor::NAME.into(),
                metadata: range_assignor::subscription(topics).into(),
            }],
            reason: None,
        };
        let (timeout, coordinator) = (self.rebalance_timeout(), self.coordinator);
        let send = |client: &mut ToolClusterClient| client.send_to_broker(coordinator, &request);
        let joined = self.client.with_request_timeout(timeout, send)?;
        if !joined.member_id.is_empty() {
            self.member_id = joined.member_id.clone().into_owned();
        }
        ToolClientError::check(joined.error_code, None)?;
        self.generation = joined.generation_id;
        self.sync(&joined)
    }

    fn sync(&mut self, joined: &JoinGroupResponse<'_>) -> ClientResult<Vec<ClientTopicPartition>> {
        let leads = joined.leader == self.member_id && !joined.skip_assignment;
        let assignments = match leads {
            true => self.assign(&joined.members)?,
            false => Vec::new(),
        };
        let request = SyncGroupRequest {
            group_id: self.group.as_str().into(),
            generation_id: self.generation,
            member_id: self.member_id.as_str().into(),
            group_instance_id: self.settings.instance_id.as_deref().map(Into::into),
            protocol_type: Some("consumer".into()),
            protocol_name: Some(range_assignor::NAME.into()),
            assignments,
        };
        let (timeout, coordinator) = (self.rebalance_timeout(), self.coordinator);
        let send = |client: &mut ToolClusterClient| client.send_to_broker(coordinator, &request);
        let response = self.client.with_request_timeout(timeout, send)?;
        ToolClientError::check(response.error_code, None)?;
        Ok(assigned_partitions(&response.assignment))
    }

    fn rebalance_timeout(&self) -> Duration {
        self.settings.rebalance_timeout + REBALANCE_MARGIN
    }

    fn assign(
        &mut self,
        members: &[JoinGroupResponseMember<'_>],
    ) -> ClientResult<Vec<SyncGroupRequestAssignment<'static>>> {
        let mut subscribed: BTreeMap<String, Vec<&str>> = BTreeMap::new();
        for member in members {
            for topic in subscribed_topics(&member.metadata) {
                subscribed.entry(topic).or_default().push(&member.member_id);
            }
        }
        let mut counts = BTreeMap::new();
        for topic in self.client.all_topics()? {
            counts.insert(topic.name.clone(), topic.partitions.len());
        }
        let mut assignments: BTreeMap<&str, Vec<(String, Vec<i32>)>> = BTreeMap::new();
        for (topic, members) in &subscribed {
            let count = counts.get(topic).copied().unwrap_or(0);
            for (member, partitions) in range_assignor::assign(members, count) {
                let of_member = assignments.entry(member).or_default();
                of_member.push((topic.clone(), partitions));
            }
        }
        let assignment = |member: &JoinGroupResponseMember<'_>| {
            let topics = assignments.remove(member.member_id.as_ref());
            let bytes = range_assignor::assignment(topics.into_iter().flatten());
            SyncGroupRequestAssignment {
                member_id: member.member_id.clone().into_owned().into(),
                assignment: bytes.into(),
            }
        };
        Ok(members.iter().map(assignment).collect())
    }

    /// Sends a heartbeat if one is due.
    pub fn heartbeat(&mut self) -> ClientResult<ConsoleConsumerHeartbeatResult> {
        if Instant::now() < self.next_heartbeat {
            return Ok(ConsoleConsumerHeartbeatResult::Stable);
        }
        self.next_heartbeat = Instant::now() + self.settings.heartbeat_interval;
        let request = HeartbeatRequest {
            group_id: self.group.as_str().into(),
            generation_id: self.generation,
            member_id: self.member_id.as_str().into(),
            group_instance_id: self.settings.instance_id.as_deref().map(Into::into),
        };
        let response = self.client.send_to_broker(self.coordinator, &request);
        let checked =
            response.and_then(|response| ToolClientError::check(response.error_code, None));
        match checked {
            Ok(()) => Ok(ConsoleConsumerHeartbeatResult::Stable),
            Err(error) if is_of_old_generation(&error) || error.is_retriable() => {
                Ok(ConsoleConsumerHeartbeatResult::MustJoin)
            }
            Err(error) => Err(error),
        }
    }

    /// Commits these positions. Errors about the generation are ignored, because another member has
    /// the partitions then.
    pub fn commit(&mut self, positions: &BTreeMap<ClientTopicPartition, i64>) -> ClientResult {
        if positions.is_empty() || self.generation < 0 {
            return Ok(());
        }
        let request = OffsetCommitRequest {
            generation_id_or_member_epoch: self.generation,
            member_id: self.member_id.as_str().into(),
            group_instance_id: self.settings.instance_id.as_deref().map(Into::into),
            ..commit_request(&self.group, positions)
        };
        let mut is_retry = false;
        let committed = self.client.retry(|client| {
            if std::mem::replace(&mut is_retry, true) {
                self.coordinator = client.coordinator(CoordinatorType::Group, &self.group)?;
            }
            check_commit(&client.send_to_broker(self.coordinator, &request)?)
        });
        match committed {
            Err(error) if is_of_old_generation(&error) => Ok(()),
            other => other,
        }
    }

    /// Returns the committed offsets of these partitions, without those that have none.
    pub fn committed(
        &mut self,
        partitions: &[ClientTopicPartition],
    ) -> ClientResult<BTreeMap<ClientTopicPartition, i64>> {
        self.client.committed_offsets(&self.group, Some(partitions))
    }

    /// Leaves the group, unless this is a static member, which stays until its session expires.
    pub fn leave(&mut self) {
        if self.member_id.is_empty() || self.settings.instance_id.is_some() {
            return;
        }
        let request = LeaveGroupRequest {
            group_id: self.group.as_str().into(),
            member_id: self.member_id.as_str().into(),
            ..Default::default()
        };
        self.client
            .set_deadline(Some(Instant::now() + LEAVE_TIMEOUT));
        // After an error, the session expires.
        let _ = self.client.send_to_broker(self.coordinator, &request);
    }
}

/// Returns whether the group has left, or is leaving, the generation of the member.
fn is_of_old_generation(error: &ToolClientError) -> bool {
    use ErrorCode as E;
    matches!(
        error.code(),
        Some(E::UnknownMemberId | E::IllegalGeneration | E::RebalanceInProgress)
    )
}

fn subscribed_topics(metadata: &[u8]) -> Vec<String> {
    let mut decoder = WireDecoder::from_peer(metadata);
    let version = decoder
        .i16()
        .clamp(0, ConsumerProtocolSubscription::VERSION_MAX);
    let read = ConsumerProtocolSubscription::decode(&mut decoder, version);
    let topics = read.map(|it| it.topics).unwrap_or_default();
    topics.into_iter().map(|topic| topic.into_owned()).collect()
}
