//! Sends the requests of the console consumer's group member, with the tool's retries and time limits.

mod consumer_protocol;

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use protocol::error::ErrorCode;

use super::ConsoleConsumerSettings;
use client::backoff::pause;
use client::note;
use client::{
    ClientResult, ClientTopicPartition, CoordinatorType, GroupMember, MemberReconciler,
    RETRIES_REPORTED_AFTER, ToolClientError, ToolClusterClient, assigned_partitions, check_commit,
};

/// How much longer than a rebalance the response to JoinGroup or SyncGroup may take.
const REBALANCE_MARGIN: Duration = Duration::from_secs(5);
/// How long the end of the command waits for the response to LeaveGroup.
const LEAVE_TIMEOUT: Duration = Duration::from_secs(1);

pub struct ConsoleConsumerGroupMember {
    pub client: ToolClusterClient,
    member: GroupMember,
    /// `None` with the classic protocol.
    reconciler: Option<MemberReconciler>,
    settings: ConsoleConsumerSettings,
    coordinator: i32,
    next_heartbeat: Instant,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ConsoleConsumerHeartbeatResult {
    /// The member keeps its partitions.
    Stable,
    /// The member must stop reading, commit, and get its partitions again.
    MustJoin,
}

impl ConsoleConsumerGroupMember {
    /// Creates a membership without joining the group.
    pub fn new(
        client: ToolClusterClient,
        group: &str,
        settings: ConsoleConsumerSettings,
    ) -> ConsoleConsumerGroupMember {
        let mut member = GroupMember::new(group.to_owned(), settings.instance_id.clone());
        let reconciler = settings.uses_consumer_protocol.then(|| {
            MemberReconciler::new(
                &mut member,
                settings.assignor.clone(),
                settings.rebalance_timeout,
            )
        });
        ConsoleConsumerGroupMember {
            client,
            member,
            reconciler,
            settings,
            coordinator: -1,
            next_heartbeat: Instant::now(),
        }
    }

    /// Joins the group with a subscription to `topics`, and returns the assigned partitions.
    pub fn join(&mut self, topics: &[String]) -> ClientResult<Vec<ClientTopicPartition>> {
        if self.reconciler.is_some() {
            return self.reconcile(topics);
        }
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
                        self.member.forget_id();
                    }
                    _ if error.is_retriable() && Instant::now() < deadline => {
                        if !has_warned && begin.elapsed() >= RETRIES_REPORTED_AFTER {
                            has_warned = true;
                            note!(
                                "WARN Group {} is not joined yet: {error}",
                                self.member.group()
                            );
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
        let group = self.member.group();
        self.coordinator = self.client.coordinator(CoordinatorType::Group, group)?;
        Ok(())
    }

    fn join_once(&mut self, topics: &[String]) -> ClientResult<Vec<ClientTopicPartition>> {
        let request = self.member.join(
            topics,
            self.settings.session_timeout,
            self.settings.rebalance_timeout,
        );
        let (timeout, coordinator) = (self.rebalance_timeout(), self.coordinator);
        let send = |client: &mut ToolClusterClient| client.send_to_broker(coordinator, &request);
        let joined = self.client.with_request_timeout(timeout, send)?;
        self.member.on_join(&joined);
        ToolClientError::check(joined.error_code, None)?;
        let mut counts = BTreeMap::new();
        if self.member.assigns(&joined) {
            for topic in self.client.all_topics()? {
                counts.insert(topic.name.clone(), topic.partitions.len());
            }
        }
        let request = self.member.sync(&joined, &counts);
        let send = |client: &mut ToolClusterClient| client.send_to_broker(coordinator, &request);
        let response = self.client.with_request_timeout(timeout, send)?;
        ToolClientError::check(response.error_code, None)?;
        Ok(assigned_partitions(&response.assignment))
    }

    fn rebalance_timeout(&self) -> Duration {
        self.settings.rebalance_timeout + REBALANCE_MARGIN
    }

    /// Sends a heartbeat if one is due.
    pub fn heartbeat(&mut self) -> ClientResult<ConsoleConsumerHeartbeatResult> {
        if Instant::now() < self.next_heartbeat {
            return Ok(ConsoleConsumerHeartbeatResult::Stable);
        }
        if self.reconciler.is_some() {
            return self.consumer_heartbeat();
        }
        self.next_heartbeat = Instant::now() + self.settings.heartbeat_interval;
        let request = self.member.heartbeat();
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
        if positions.is_empty() || self.member.generation() < 0 {
            return Ok(());
        }
        let request = self.member.commit(positions);
        let mut is_retry = false;
        let committed = self.client.retry(|client| {
            if std::mem::replace(&mut is_retry, true) {
                self.coordinator =
                    client.coordinator(CoordinatorType::Group, self.member.group())?;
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
        self.client
            .committed_offsets(self.member.group(), Some(partitions))
    }

    /// Whether the partitions that are still assigned after the next join were never another member's.
    pub fn keeps_positions(&self) -> bool {
        self.reconciler.is_some() && self.member.generation() >= 0
    }

    /// Leaves the group. A static member keeps its partitions until its session expires.
    pub fn leave(&mut self) {
        self.client
            .set_deadline(Some(Instant::now() + LEAVE_TIMEOUT));
        // After an error, the session expires.
        if self.reconciler.is_some() {
            if let Some(request) = MemberReconciler::leave(&self.member) {
                let _ = self.client.send_to_broker(self.coordinator, &request);
            }
        } else if let Some(request) = self.member.leave() {
            let _ = self.client.send_to_broker(self.coordinator, &request);
        }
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
