//! The thread that keeps one consumer in its group: it joins, assigns ranges as the leader of a classic group, sends
//! heartbeats, commits and leaves. The consumer gets its partitions as messages.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::sync::mpsc::{Receiver, RecvTimeoutError, Sender, channel};
use std::time::Duration;

use client::{ClientTopicPartition, CoordinatorType, GroupMember, MemberReconciler};
use protocol::error::ErrorCode;
use protocol::messages::offset_fetch::{OffsetFetchRequest, OffsetFetchRequestTopic};

use super::coordinator_client::{BenchCoordinatorClient, first_error};
use super::mailbox::{BenchClientMessage, BenchGroupMemberEvent, BenchLoadThreadMailbox};
use super::plan::GroupProtocol;
use super::run_context::{BenchGroupMemberIndex, BenchRunContext, BenchRunTopic, RETRY_BACKOFF};
use super::thread_services::{BenchLoadThreadServices, spawn};
use crate::Result;
use crate::admin_client::BenchOffsetSpec;
use crate::clock::Nanos;

/// The default of `session.timeout.ms`. Members join again at their next heartbeat, so it suffices for a rebalance too.
const SESSION_TIMEOUT: Duration = Duration::from_secs(45);
/// The default of `heartbeat.interval.ms`.
const HEARTBEAT_INTERVAL: Nanos = Nanos(3_000_000_000);

/// Asks the member for [`BenchGroupMemberEvent::LogBounds`]. When the sender is dropped, the member leaves.
pub struct BenchLogBoundsRequest;

pub struct BenchGroupMember {
    run: Arc<BenchRunContext>,
    index: BenchGroupMemberIndex,
    member: GroupMember,
    /// `None` with the classic protocol.
    reconciler: Option<MemberReconciler>,
    coordinator: BenchCoordinatorClient,
    partitions: Vec<usize>,
    mailbox: BenchLoadThreadMailbox,
    client: usize,
}

impl BenchGroupMember {
    /// Starts the thread for a client of a load thread. It holds `is_running` until it has left the group.
    pub fn start(
        index: BenchGroupMemberIndex,
        client: usize,
        is_running: Sender<()>,
        services: &BenchLoadThreadServices,
    ) -> Result<Sender<BenchLogBoundsRequest>> {
        let run = Arc::clone(&services.run);
        let (of, group_id) = (
            CoordinatorType::Group,
            run.plan.group_id(index.topic, index.group),
        );
        let mut member = GroupMember::new(group_id.clone(), None);
        let reconciler =
            (run.plan.groups[index.group].protocol == GroupProtocol::Consumer).then(|| {
                let mut reconciler = MemberReconciler::new(&mut member, None, SESSION_TIMEOUT);
                reconciler.subscribe(std::slice::from_ref(&run.topics[index.topic].name));
                reconciler
            });
        let mut member = Self {
            coordinator: BenchCoordinatorClient::new(Arc::clone(&run), of, group_id),
            run,
            index,
            member,
            reconciler,
            partitions: Vec::new(),
            mailbox: services.mailbox().clone(),
            client,
        };
        let (sender, requests) = channel();
        spawn("bench-group", move || {
            if let Err(error) = member.serve(&requests) {
                member.run.errors.fail(error);
            }
            member.leave();
            drop(is_running);
        })?;
        Ok(sender)
    }

    /// Takes part in one generation after the other, until the run is over.
    fn serve(&mut self, requests: &Receiver<BenchLogBoundsRequest>) -> Result<()> {
        while !self.run.is_over() {
            let Err(error) = self.join().and_then(|()| self.stay(requests)) else {
                break;
            };
            let is_fenced =
                (self.reconciler.as_mut()).map(|it| it.on_error(&mut self.member, error.code()));
            match error.code() {
                _ if is_fenced == Some(true) => self.partitions.clear(),
                _ if is_fenced == Some(false) => return Err(error),
                Some(ErrorCode::MemberIdRequired) => continue,
                Some(ErrorCode::RebalanceInProgress | ErrorCode::IllegalGeneration) => {}
                Some(ErrorCode::UnknownMemberId) => self.member.forget_id(),
                _ => return Err(error),
            }
            if self.run.is_over() {
                break;
            }
            self.run.errors.count(error);
            self.revoke();
        }
        Ok(())
    }

    /// Waits until the consumer has stopped reading, and commits.
    fn revoke(&mut self) {
        let (is_consuming, stopped) = channel();
        self.send(BenchGroupMemberEvent::Revoked(is_consuming));
        let _ = stopped.recv();
        self.commit_last_positions();
    }

    fn join(&mut self) -> Result<()> {
        if self.reconciler.is_some() {
            return self.heartbeat();
        }
        let run = Arc::clone(&self.run);
        let topic = &run.topics[self.index.topic];
        let topics = std::slice::from_ref(&topic.name);
        let request = self.member.join(topics, SESSION_TIMEOUT, SESSION_TIMEOUT);
        let joined = self.coordinator.call(&request, |response| {
            self.member.on_join(response);
            response.error_code
        })?;
        let counts = [(topic.name.clone(), topic.partitions())].into();
        let request = self.member.sync(&joined, &counts);
        let synced = self.coordinator.call(&request, |it| it.error_code)?;
        let assigned = client::assigned_partitions_of(&synced.assignment, |it| it == topic.name);
        let assigned = assigned.map(|it| it.partition as usize);
        self.partitions = assigned.filter(|it| *it < topic.partitions()).collect();
        self.send_assignment()
    }

    fn send_assignment(&mut self) -> Result<()> {
        let run = Arc::clone(&self.run);
        let event = BenchGroupMemberEvent::Assigned {
            generation: self.member.generation(),
            positions: self.committed_positions(&run.topics[self.index.topic])?,
        };
        self.send(event);
        Ok(())
    }

    /// The committed offset of each assigned partition, or its first offset of the run.
    fn committed_positions(&mut self, topic: &BenchRunTopic) -> Result<Vec<(usize, i64)>> {
        let request = OffsetFetchRequest {
            group_id: self.member.group().into(),
            topics: Some(vec![OffsetFetchRequestTopic {
                name: topic.name.as_str().into(),
                partition_indexes: self.partitions.iter().map(|it| *it as i32).collect(),
            }]),
            ..OffsetFetchRequest::default()
        };
        let response = self.coordinator.call(&request, |response| {
            let partitions = response.topics.iter().flat_map(|it| &it.partitions);
            first_error(
                partitions
                    .map(|it| it.error_code)
                    .chain([response.error_code]),
            )
        })?;
        let partitions = response.topics.iter().flat_map(|it| &it.partitions);
        let committed = partitions.map(|it| (it.partition_index as usize, it.committed_offset));
        let committed: BTreeMap<usize, i64> = committed.collect();
        let position = |&partition: &usize| {
            let offset = committed.get(&partition).copied().unwrap_or(-1);
            (partition, offset.max(topic.first_offsets[partition]))
        };
        Ok(self.partitions.iter().map(position).collect())
    }

    /// Sends heartbeats and commits until one of them fails, or the consumer is dropped.
    fn stay(&mut self, requests: &Receiver<BenchLogBoundsRequest>) -> Result<()> {
        let commit_interval = self.run.plan.groups[self.index.group].commit_interval;
        let (mut heartbeat_at, mut commit_at) = (Nanos(0), Nanos::now().plus(commit_interval));
        loop {
            let wait = heartbeat_at.min(commit_at).since(Nanos::now());
            match requests.recv_timeout(wait.into()) {
                Ok(BenchLogBoundsRequest) => self.send_log_bounds(),
                Err(RecvTimeoutError::Timeout) => {}
                Err(RecvTimeoutError::Disconnected) => return Ok(()),
            }
            if Nanos::now() >= heartbeat_at {
                self.heartbeat()?;
                // The group forms sooner if its first members notice the others at once.
                let is_forming = !self.run.has_begun.load(Ordering::Relaxed)
                    && !self.run.group(self.index).is_stable();
                let interval = if is_forming {
                    RETRY_BACKOFF
                } else if let Some(reconciler) = &self.reconciler {
                    Nanos::from_seconds(reconciler.heartbeat_interval().as_secs_f64())
                } else {
                    HEARTBEAT_INTERVAL
                };
                heartbeat_at = Nanos::now().plus(interval);
            }
            if Nanos::now() >= commit_at {
                self.commit()?;
                commit_at = Nanos::now().plus(commit_interval);
            }
        }
    }

    /// With the consumer protocol, a new assignment is taken and then reported by another heartbeat.
    fn heartbeat(&mut self) -> Result<()> {
        while let Some(reconciler) = &mut self.reconciler {
            let is_joining = self.member.generation() < 0;
            let request = reconciler.heartbeat(&self.member);
            let response = self.coordinator.call(&request, |it| it.error_code)?;
            reconciler.on_heartbeat(&mut self.member, &response);
            let topic = self.run.group(self.index).fetch.topic.id;
            if !reconciler.reconcile(|it| it == topic) && !is_joining {
                return Ok(());
            }
            let count = self.run.topics[self.index.topic].partitions();
            let owned = reconciler.owned(topic).iter().map(|it| *it as usize);
            let owned = owned.filter(|it| *it < count).collect();
            self.revoke();
            self.partitions = owned;
            self.send_assignment()?;
        }
        let request = self.member.heartbeat();
        self.coordinator
            .call(&request, |it| it.error_code)
            .map(drop)
    }

    fn commit(&mut self) -> Result<()> {
        if self.partitions.is_empty() {
            return Ok(());
        }
        let topic = &self.run.topics[self.index.topic];
        let position = |&partition: &usize| {
            let name = ClientTopicPartition::new(&topic.name, partition as i32);
            (name, topic.ledger(partition).position(self.index.group))
        };
        let positions: BTreeMap<_, _> = self.partitions.iter().map(position).collect();
        let request = self.member.commit(&positions);
        let committed = self.coordinator.call(&request, |response| {
            let partitions = response.topics.iter().flat_map(|it| &it.partitions);
            first_error(partitions.map(|it| it.error_code))
        });
        committed.map(drop)
    }

    /// After an error, the next owners of the partitions read some records again.
    fn commit_last_positions(&mut self) {
        if let Err(error) = self.commit() {
            self.run.errors.count(error);
        }
        self.partitions.clear();
    }

    fn leave(&mut self) {
        if self.reconciler.is_some() {
            if let Some(request) = MemberReconciler::leave(&self.member) {
                self.commit_last_positions();
                let _ = self.coordinator.call(&request, |it| it.error_code);
            }
            return;
        }
        let Some(request) = self.member.leave() else {
            return;
        };
        self.commit_last_positions();
        // After an error, the session expires.
        let _ = self.coordinator.call(&request, |it| it.error_code);
    }

    fn send_log_bounds(&self) {
        let offsets = |end| self.run.offsets(self.index.topic, end);
        let bounds = offsets(BenchOffsetSpec::Earliest).and_then(|starts| {
            Ok(starts
                .into_iter()
                .zip(offsets(BenchOffsetSpec::Latest)?)
                .collect())
        });
        let bounds = bounds.inspect_err(|error| self.run.errors.count(error));
        self.send(BenchGroupMemberEvent::LogBounds(bounds.unwrap_or_default()));
    }

    fn send(&self, event: BenchGroupMemberEvent) {
        (self.mailbox).send_to_client(self.client, BenchClientMessage::Group(event));
    }
}
