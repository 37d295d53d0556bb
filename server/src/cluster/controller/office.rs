//! The loop of one term: takes all inputs that wait, reads what has changed, decides, and carries out the
//! decisions until nothing more follows from them.
//!
//! The loop waits for ZooKeeper, so what it reads is never older than what it wrote. It never waits for a
//! broker.

use std::collections::{HashMap, HashSet, VecDeque};
use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use controller::cluster_control::{
    Action, Attempt, Event, Found, RequestId, Rules, Term, TopicPartition,
};
use controller::zookeeper::{Content, FeatureStatus, FinalizedFeatures, Reassignments, Znode};
use ring::event::{First, first_of};
use ring::mailbox::{Receiver, Sender};

use super::channels::Channels;
use super::fence::{ControlError, Fence};
use super::input::{ControllerRequest, Inbox, Input, REQUESTS_MAX, TopicWork, push_later};
use super::queue::Queue;
use super::states::{StateWrite, read_states, write_states};
use super::task::Task;
use super::waits;
use super::watching::{TASKS, Watches};
use super::{removal, reports};
use crate::cluster::zookeeper::Step;
use crate::config::ServerConfig;

/// The time from an election to the first look at the balance of leaders, as in Kafka.
const FIRST_BALANCE_AFTER: Duration = Duration::from_secs(5);
/// The work on topics between two looks at the inputs.
const TOPIC_STEPS_MAX: usize = 32;

struct Office<'a> {
    term: Term,
    fence: Fence<'a>,
    inbox: Inbox,
    watches: Watches<'a>,
    channels: Channels,
    unanswered: HashMap<RequestId, Sender<Action>>,
    last_request: u64,
    topic_work: VecDeque<TopicWork>,
}

/// Controls the cluster until that is no longer possible.
pub async fn hold(
    config: &Arc<ServerConfig>,
    fence: Fence<'_>,
    mailbox: &mut Receiver<ControllerRequest>,
) -> Result<Infallible, ControlError> {
    let mut office = Office::take(config, fence).await?;
    let _balancing = Task::spawn(balance_forever(config.clone(), office.inbox.clone()));
    loop {
        let mut requests = Vec::new();
        let inputs = match first_of(office.inbox.pop_all(), mailbox.recv_batch(&mut requests)).await
        {
            First::A(inputs) => inputs.into(),
            First::B(_) => Vec::new(),
        };
        mailbox.try_recv_batch(&mut requests);
        office.serve(inputs, requests).await?;
    }
}

async fn balance_forever(config: Arc<ServerConfig>, inbox: Inbox) {
    let percentage_max = config.controller.imbalance_percentage_max;
    ring::timer::sleep(FIRST_BALANCE_AFTER).await;
    while let Some(interval) = config.controller.balance_interval {
        if inbox.len() < REQUESTS_MAX {
            inbox.push(Input::Event(Event::Balance { percentage_max }));
        }
        ring::timer::sleep(interval).await;
    }
}

impl<'a> Office<'a> {
    /// Reads the cluster, and continues what the last controller has left.
    async fn take(config: &'a Arc<ServerConfig>, fence: Fence<'a>) -> Result<Self, ControlError> {
        let began = ring::timer::now();
        enable_features(config, &fence).await?;
        let inbox = Queue::new();
        let mut watches = Watches::new(config, fence, inbox.clone());
        let (unclean_election, min_insync_replicas) = watches.defaults().await?;
        let rules = Rules {
            unclean_election,
            min_insync_replicas,
            has_recovery_state: config.controller.versions.has_recovery_state,
            deletes_topics: config.delete_topic_enable,
        };
        let found = read_cluster(&fence, &mut watches).await?;
        let (topics, partitions) = (found.topics.len(), found.states.len());
        let mut channels = Channels::new(config.clone(), fence.epoch, inbox.clone());
        channels.set_brokers(&found.brokers);
        let (mut term, actions) = Term::begin(fence.epoch, rules, found);
        reports::log(term.take_reports());
        for znode in TASKS {
            inbox.push(Input::Changed(znode));
        }
        let mut office = Office {
            term,
            fence,
            inbox,
            watches,
            channels,
            unanswered: HashMap::new(),
            last_request: 0,
            topic_work: VecDeque::new(),
        };
        let events = office.carry_out(actions).await?;
        office.decide(events).await?;
        let took_ms = began.elapsed().as_millis() as u64;
        tracing::info!(
            topics,
            partitions,
            took_ms,
            "the controller has taken over the cluster"
        );
        Ok(office)
    }

    async fn serve(
        &mut self,
        inputs: Vec<Input>,
        requests: Vec<ControllerRequest>,
    ) -> Result<(), ControlError> {
        let (mut changed, mut events) = (HashSet::new(), Vec::new());
        for input in inputs {
            match input {
                Input::Changed(znode) => drop(changed.insert(znode)),
                Input::Event(event) => events.push(event),
                Input::Topic(work) => self.topic_work.push_back(work),
                Input::Continue => {}
            }
        }
        let (mut requested, mut looks, mut publishers) = (Vec::new(), Vec::new(), Vec::new());
        for request in requests {
            match request {
                ControllerRequest::Decide(..) if self.unanswered.len() >= REQUESTS_MAX => {}
                ControllerRequest::Decide(event, answer) => {
                    self.last_request += 1;
                    self.unanswered.insert(RequestId(self.last_request), answer);
                    requested.push(event(RequestId(self.last_request)));
                }
                ControllerRequest::Inspect(look) => looks.push(look),
                ControllerRequest::Publish(topics, answer) => {
                    changed.extend(topics.into_iter().map(Znode::Topic));
                    changed.insert(Znode::DeletedTopics);
                    publishers.push(answer);
                }
            }
        }
        events.extend(self.watches.read(&changed).await?);
        events.extend(requested);
        self.decide(events).await?;
        self.work_on_topics().await?;
        for look in looks {
            look(&self.term);
        }
        for publisher in publishers {
            self.send_once_delivered(publisher, ());
        }
        self.watches.finish_tasks().await
    }

    async fn decide(&mut self, mut events: Vec<Event>) -> Result<(), ControlError> {
        while !events.is_empty() {
            for event in &events {
                if let Event::Brokers(brokers) = event {
                    self.channels.set_brokers(brokers);
                }
            }
            tracing::debug!(events = events.len(), "the controller decides");
            let actions = self.term.on(events);
            reports::log(self.term.take_reports());
            events = self.carry_out(actions).await?;
        }
        waits::report(&mut self.term);
        Ok(())
    }

    /// Returns the outcomes of reads and writes.
    async fn carry_out(&mut self, actions: Vec<Action>) -> Result<Vec<Event>, ControlError> {
        let (mut writes, mut reads, mut answers) = (Vec::new(), Vec::new(), Vec::new());
        for action in actions {
            match action {
                Action::Write {
                    partition,
                    attempt,
                    state,
                    expected,
                } => {
                    writes.push(StateWrite {
                        partition,
                        attempt,
                        state,
                        expected,
                    });
                }
                Action::Read(partition, attempt) => reads.push((partition, attempt)),
                Action::WriteTopic {
                    topic,
                    assignment,
                    expected,
                } => {
                    self.topic_work
                        .push_back(TopicWork::Write(topic, assignment, expected));
                }
                Action::WriteReassignments {
                    remaining,
                    expected,
                } => {
                    self.write_reassignments(&remaining, expected).await?;
                }
                Action::RemoveTopic(topic) => {
                    if let Some(created_by) = self.watches.created_by(&topic) {
                        self.topic_work
                            .push_back(TopicWork::Remove(topic, created_by));
                    }
                }
                Action::DropDeletion {
                    topic,
                    requested_at,
                    why,
                } => {
                    removal::drop_deletion(&self.fence, &topic, requested_at, why).await?;
                }
                Action::Send(requests) => self.channels.send(requests)?,
                Action::AskLogEnds(query) => self.channels.ask_log_ends(query)?,
                Action::AnswerAlterPartition(request, _)
                | Action::AnswerShutdown(request, _)
                | Action::AnswerElectLeaders(request, _)
                | Action::AnswerReassign(request, _) => answers.push((request, action)),
                Action::Resign => return Err(ControlError::Replaced),
            }
        }
        for (request, answer) in answers {
            self.answer(request, answer);
        }
        let mut events = write_states(&self.fence, writes, &self.inbox).await?;
        if !reads.is_empty() {
            events.extend(self.read_again(reads).await?);
        }
        Ok(events)
    }

    /// Finds out what writes have left. ZooKeeper may have been away for long, so the brokers are read too.
    async fn read_again(
        &mut self,
        reads: Vec<(TopicPartition, Attempt)>,
    ) -> Result<Vec<Event>, ControlError> {
        self.fence.synchronize().await?;
        let mut events = vec![Event::Brokers(self.watches.brokers().await?)];
        let mut found =
            read_states(&self.fence, reads.iter().map(|(partition, _)| partition)).await?;
        for (partition, attempt) in reads {
            let state = found.remove(&partition).map(|(state, _)| state);
            events.push(Event::Read(partition, attempt, state));
        }
        Ok(events)
    }

    /// A leader gets its response at once. Others wait until the brokers know the result: a client queries
    /// them next, and a broker that stops may be the controller itself, whose queues end with it.
    fn answer(&mut self, request: RequestId, answer: Action) {
        match (self.unanswered.remove(&request), &answer) {
            (Some(leader), Action::AnswerAlterPartition(..)) => drop(leader.try_send(answer)),
            (Some(other), _) => self.send_once_delivered(other, answer),
            (None, _) => {}
        }
    }

    fn send_once_delivered<T: Send + 'static>(&self, to: Sender<T>, answer: T) {
        let delivered = self.channels.delivered();
        ring::spawn(async move {
            delivered.await;
            // The handler may have given up.
            drop(to.try_send(answer));
        });
    }

    async fn work_on_topics(&mut self) -> Result<(), ControlError> {
        for _ in 0..TOPIC_STEPS_MAX {
            let events = match self.topic_work.pop_front() {
                None => return Ok(()),
                Some(TopicWork::Remove(topic, created_by)) => {
                    self.remove(topic, created_by).await?
                }
                Some(TopicWork::ReadWritten(topic)) => self.read_written(topic).await?,
                Some(TopicWork::Write(topic, assignment, version)) => {
                    let write = Step::put(
                        Znode::Topic(topic.to_string()),
                        assignment.to_bytes(),
                        Some(version),
                    );
                    if !self.fence.write_watched(&[write]).await? {
                        push_later(&self.inbox, Input::Topic(TopicWork::ReadWritten(topic)));
                        continue;
                    }
                    self.read_written(topic).await?
                }
            };
            self.decide(events).await?;
        }
        self.inbox.push(Input::Continue);
        Ok(())
    }

    async fn read_written(&mut self, topic: Arc<str>) -> Result<Vec<Event>, ControlError> {
        let found = self.watches.topics(vec![topic.to_string()]).await?;
        if found.is_empty() {
            push_later(&self.inbox, Input::Topic(TopicWork::ReadWritten(topic)));
        }
        Ok(found
            .into_iter()
            .map(|(topic, found)| Event::TopicWritten(topic, found))
            .collect())
    }

    /// The watch reports the outcome.
    async fn write_reassignments(
        &self,
        remaining: &Reassignments,
        version: i32,
    ) -> Result<(), ControlError> {
        let znode = Znode::Reassignments;
        let write = [Step::put(
            znode.clone(),
            remaining.to_bytes(),
            Some(version),
        )];
        let is_allowed = match remaining.0.is_empty() {
            true => self.fence.delete_watched(&znode, version).await?,
            false => self.fence.write_watched(&write).await?,
        };
        if !is_allowed {
            push_later(&self.inbox, Input::Changed(znode));
        }
        Ok(())
    }

    async fn remove(
        &mut self,
        topic: Arc<str>,
        created_by: i64,
    ) -> Result<Vec<Event>, ControlError> {
        match removal::remove(&self.fence, &topic, created_by).await {
            Ok(()) => tracing::info!(%topic, "deleted a topic"),
            Err(ControlError::ZooKeeper(error)) => {
                tracing::error!(%topic, %error, "could not remove the znodes of a deleted topic; retrying");
                push_later(
                    &self.inbox,
                    Input::Topic(TopicWork::Remove(topic, created_by)),
                );
                return Ok(Vec::new());
            }
            Err(error) => return Err(error),
        }
        self.watches
            .read(&HashSet::from([Znode::Topic(topic.to_string())]))
            .await
    }
}

/// Kafka's brokers expect `/feature` to be enabled, and stop if it names any feature.
async fn enable_features(config: &ServerConfig, fence: &Fence<'_>) -> Result<(), ControlError> {
    let found = fence.read(&Znode::Features).await?;
    let known = found
        .as_ref()
        .and_then(|it| FinalizedFeatures::parse(&it.data).ok());
    if known.is_some_and(|known| known.status == FeatureStatus::Enabled) {
        return Ok(());
    }
    let enabled = FinalizedFeatures {
        format: config.controller.versions.features,
        status: FeatureStatus::Enabled,
        levels: Vec::new(),
    };
    let write = Step::put(
        Znode::Features,
        enabled.to_bytes(),
        found.map(|it| it.version),
    );
    fence.write_watched(&[write]).await.map(drop)
}

async fn read_cluster(fence: &Fence<'_>, watches: &mut Watches<'_>) -> Result<Found, ControlError> {
    let names = watches.new_topics().await?;
    let topics = watches.topics(names).await?.into_iter();
    let topics: Vec<_> = topics.filter_map(|(_, topic)| topic).collect();
    let mut partitions = Vec::new();
    for topic in &topics {
        let indexes = topic.assignment.partitions.iter();
        partitions.extend(indexes.map(|(index, _)| TopicPartition {
            topic: topic.name.clone(),
            index: *index,
        }));
    }
    let states = read_states(fence, partitions.iter()).await?.into_iter();
    Ok(Found {
        topics,
        states: states
            .map(|(name, (state, written_by))| (name, state, written_by))
            .collect(),
        deletions: watches.deletions().await?,
        reassignments: watches.reassignments().await?,
        // Last, since they change most often.
        brokers: watches.brokers().await?,
    })
}
