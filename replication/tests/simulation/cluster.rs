//! Brokers with a replica of one partition each, the controller, the network between them, and their
//! clients. `random_schedule` decides what happens next, or a named schedule.

mod controller_messages;
mod log_restore;
mod recovery;
mod steps;
mod zookeeper_restore;

use std::collections::BTreeMap;
use std::time::Instant;

use protocol::error::ErrorCode;
use protocol::ids::{BrokerEpoch, BrokerId, Offset};
use replication::AfterFetch;

use crate::broker::{Broker, LAG_MAX};
use crate::chiplog_controller::ChiplogController;
use crate::controller_interface::{Controller, ControllerKind, PartitionState, ProposalHandling};
use crate::fault::Fault;
use crate::invariants::InvariantChecker;
use crate::model_controller::ModelController;
use crate::network::{Message, Network, NetworkEndpoint};
pub use log_restore::{LogBackup, LogRestore};
use zookeeper_restore::ZooKeeperBackups;

/// What schedules must cover.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum CoverageEvent {
    Elected,
    SessionExpired,
    Joined,
    Left,
    /// The controller rejected a replica.
    Rejected,
    /// The controller has another state.
    Outdated,
    /// A leader found an earlier controller.
    Earlier,
    /// The controller read the state again, since a leader requested it.
    Notified,
    Truncated,
    /// A follower restarted its log at another offset.
    TruncatedFully,
    ReplicaDeleted,
    LostRecords,
    DiskFailed,
    Acknowledged,
    NotEnoughReplicas,
    /// ZooKeeper rejected a write of an earlier controller.
    Fenced,
    /// A broker reported the end of its log for an election.
    LogCompared,
    /// An eligible replica was elected.
    EligibleElected,
    /// A broker's files were replaced by an older copy, or removed.
    Restored,
    /// The log of a replica that is no candidate was compared, since all candidates were incomplete.
    OtherLogCompared,
    /// All brokers accepted a restored ZooKeeper.
    OlderZooKeeperAccepted,
    /// A broker found that ZooKeeper went back in time.
    OlderZooKeeperRejected,
    /// A restored or empty ZooKeeper was recovered from the logs.
    ZooKeeperRecovered,
    /// The schedule ended early at a known limit: no disk shows which of two logs a recovery has to keep.
    CommitWithoutTrace,
    /// The schedule ended early: older copies left no complete replica.
    NoCompleteReplica,
    /// The schedule ended early at a known limit: an incomplete log has a later epoch than all complete ones.
    UncommittedLaterEpoch,
}

impl CoverageEvent {
    const OF_BOTH: [CoverageEvent; 14] = [
        CoverageEvent::Elected,
        CoverageEvent::SessionExpired,
        CoverageEvent::Joined,
        CoverageEvent::Left,
        CoverageEvent::Rejected,
        CoverageEvent::Outdated,
        CoverageEvent::Earlier,
        CoverageEvent::Truncated,
        CoverageEvent::TruncatedFully,
        CoverageEvent::ReplicaDeleted,
        CoverageEvent::LostRecords,
        CoverageEvent::DiskFailed,
        CoverageEvent::Acknowledged,
        CoverageEvent::NotEnoughReplicas,
    ];

    /// What happens with this controller.
    pub fn all(kind: ControllerKind) -> Vec<CoverageEvent> {
        let own: &[CoverageEvent] = match kind {
            ControllerKind::Model => &[CoverageEvent::Notified],
            ControllerKind::Chiplog => &[
                CoverageEvent::Fenced,
                CoverageEvent::LogCompared,
                CoverageEvent::EligibleElected,
                CoverageEvent::Restored,
                CoverageEvent::OlderZooKeeperAccepted,
                CoverageEvent::OlderZooKeeperRejected,
                CoverageEvent::ZooKeeperRecovered,
                CoverageEvent::OtherLogCompared,
            ],
        };
        [&Self::OF_BOTH, own].concat()
    }
}

/// What becomes of the steps of a schedule.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum StepPrinting {
    PrintSteps,
    Silent,
}

pub struct Cluster {
    pub verbosity: StepPrinting,
    pub now: Instant,
    pub min_insync_replicas: usize,
    pub brokers: Vec<Broker>,
    pub kind: ControllerKind,
    pub controller: Box<dyn Controller>,
    pub network: Network,
    pub invariants: InvariantChecker,
    pub seen: BTreeMap<CoverageEvent, u64>,
    /// The invariants are no longer checked.
    pub has_ended: bool,
    zookeeper_backups: ZooKeeperBackups,
    fault: Option<Fault>,
    last_number: u64,
    /// The state that was printed last.
    printed: Option<PartitionState>,
}

impl Cluster {
    /// All brokers run, and no one leads yet.
    pub fn new(
        kind: ControllerKind,
        brokers: usize,
        min_insync_replicas: usize,
        fault: Option<Fault>,
    ) -> Cluster {
        let replicas = (0..brokers as i32).map(|id| Broker::new(BrokerId(id), fault));
        let mut cluster = Cluster {
            verbosity: StepPrinting::Silent,
            now: Instant::now(),
            min_insync_replicas,
            brokers: replicas.collect(),
            kind,
            controller: match kind {
                ControllerKind::Model => {
                    Box::new(ModelController::new(brokers, min_insync_replicas, fault))
                }
                ControllerKind::Chiplog => {
                    Box::new(ChiplogController::new(brokers, min_insync_replicas))
                }
            },
            network: Network::default(),
            invariants: InvariantChecker::default(),
            seen: BTreeMap::new(),
            has_ended: false,
            zookeeper_backups: ZooKeeperBackups::default(),
            fault,
            last_number: 0,
            printed: None,
        };
        for broker in cluster.all() {
            cluster.start(broker);
        }
        cluster.controller.settle();
        cluster
    }

    pub fn note(&mut self, event: CoverageEvent) {
        *self.seen.entry(event).or_default() += 1;
    }

    pub fn check(&mut self) {
        if self.has_ended {
            return;
        }
        let stored = self.controller.stored();
        if self.verbosity == StepPrinting::PrintSteps && self.printed.as_ref() != Some(stored) {
            println!("Stored {stored:?}");
            self.printed = Some(stored.clone());
        }
        self.end_losses();
        self.invariants
            .check(&self.brokers, self.controller.stored());
        if let Some(end) = self.reason_to_end_early() {
            self.note(end);
            self.has_ended = true;
        }
    }

    /// All brokers.
    pub fn all(&self) -> impl Iterator<Item = BrokerId> + use<> {
        (0..self.brokers.len() as i32).map(BrokerId)
    }

    pub fn broker(&mut self, broker: BrokerId) -> &mut Broker {
        &mut self.brokers[broker.0 as usize]
    }

    /// A number that was not used before.
    fn number(&mut self) -> u64 {
        self.last_number += 1;
        self.last_number
    }

    /// The broker, if it runs.
    pub fn running(&mut self, broker: BrokerId) -> Option<&mut Broker> {
        let now = self.now;
        let broker = self.broker(broker);
        broker.running(now).is_some().then_some(broker)
    }

    /// The broker, if this process of it runs.
    fn process(&mut self, broker: BrokerId, run: u64) -> Option<&mut Broker> {
        let broker = self.running(broker)?;
        let is_same = broker.process.as_ref()?.run == run;
        is_same.then_some(broker)
    }

    /// The broker, if the controller's request for this registration reaches a process that accepts it.
    fn accepting(&mut self, broker: BrokerId, registration: BrokerEpoch) -> Option<&mut Broker> {
        let accepts_all = self.fault == Some(Fault::ObeysRequestsToEarlierProcess);
        let broker = self.running(broker)?;
        let own = broker.process.as_ref()?.broker_epoch;
        (registration >= own || accepts_all).then_some(broker)
    }

    /// Delivers a message. Returns what the receiver sends next.
    pub fn deliver(&mut self, message: Message) -> Option<Message> {
        let now = self.now;
        if self.verbosity == StepPrinting::PrintSteps {
            println!("{message:?}");
        }
        match message {
            Message::Fetch(to, fetch) => {
                let leader = self.running(to)?;
                let fetched = leader.on_fetch(fetch, now)?;
                let run = leader.process.as_ref()?.run;
                Some(Message::PlannedFetchResponse(to, run, fetched))
            }
            Message::PlannedFetchResponse(from, run, fetched) => {
                let fetched = self.process(from, run)?.read(fetched)?;
                Some(Message::FetchResponse(from, fetched))
            }
            Message::FetchResponse(from, fetched) => {
                let follower = self.process(fetched.fetch.from, fetched.fetch.run)?;
                let step = follower.on_fetched(&fetched)?;
                self.note_step(step);
                (step == AfterFetch::RequestRange)
                    .then_some(Message::ListOffsets(from, fetched.fetch))
            }
            Message::ListOffsets(to, fetch) => {
                let broker = self.running(to)?;
                let role = &broker.process.as_ref()?.role;
                role.check_epoch(fetch.position.leader_epoch).ok()?;
                role.leader()?;
                Some(Message::ListOffsetsResponse(to, fetch, broker.log.range()))
            }
            Message::ListOffsetsResponse(_, fetch, range) => {
                let follower = self.process(fetch.from, fetch.run)?;
                let step = follower.on_leader_range(&fetch.position, range)?;
                self.note_step(step);
                None
            }
            Message::AlterPartition(proposal, handling) => {
                self.respond_to_proposal(proposal, handling)
            }
            Message::AlterPartitionResponse(proposal, response) => {
                self.note_rejection(response.as_ref().err());
                let leader = self.process(proposal.from, proposal.run)?;
                let is_changed = response.is_ok();
                leader.on_isr_response(&proposal, response);
                if is_changed && self.kind == ControllerKind::Chiplog {
                    self.raise_change_count(proposal.from);
                }
                None
            }
            Message::LeaderAndIsr(to, registration, state) => {
                let min_insync_replicas = self.min_insync_replicas;
                let broker = self.accepting(to, registration)?;
                broker.on_state(&state, min_insync_replicas, now);
                None
            }
            Message::StopReplica(to, registration, epoch) => {
                if self.accepting(to, registration)?.on_stop(epoch) {
                    self.note(CoverageEvent::ReplicaDeleted);
                }
                None
            }
            Message::Control(request) => self.obey(request),
            Message::ControlResponse(request, response) => {
                self.controller
                    .chiplog()?
                    .on_response(&request, response.as_ref());
                None
            }
            Message::Read(from, run, mut range) => {
                let reads_all = self.fault == Some(Fault::ReadsUncommitted);
                let log = &self.process(from, run)?.log;
                if reads_all {
                    range.end = log.end();
                }
                let start = range.start.max(log.start());
                let records = log.read(start..range.end).to_vec();
                self.invariants.on_read(start, &records);
                None
            }
        }
    }

    fn note_step(&mut self, step: AfterFetch) {
        match step {
            AfterFetch::Truncate(_) => self.note(CoverageEvent::Truncated),
            AfterFetch::BeginAt(_) => self.note(CoverageEvent::TruncatedFully),
            _ => {}
        }
    }

    /// A follower fetches.
    pub fn fetch(&mut self, broker: BrokerId) -> Option<Message> {
        let connection = self.number();
        self.running(broker)?.fetch(connection)
    }

    /// A leader sends its proposal, but not to an earlier controller than before: that one may reject what the
    /// present one has accepted.
    pub fn propose(&mut self, broker: BrokerId, handling: ProposalHandling) -> Option<Message> {
        let (connection, controller_epoch) = (self.number(), self.controller.epoch());
        let broker = self.running(broker)?;
        let proposal = broker.propose(connection)?;
        let process = broker.process.as_mut()?;
        if handling == ProposalHandling::ByEarlierController
            && process.controller_epoch < controller_epoch
        {
            return Some(Message::AlterPartition(
                proposal,
                ProposalHandling::ByEarlierController,
            ));
        }
        process.controller_epoch = controller_epoch;
        let handling = match handling {
            ProposalHandling::ByEarlierController => ProposalHandling::ByPresentController,
            handling => handling,
        };
        Some(Message::AlterPartition(proposal, handling))
    }

    /// The controller sends the partition's state.
    pub fn publish(&mut self, broker: BrokerId) -> Option<Message> {
        self.controller.publish(broker)
    }

    /// A broker learns which ones are registered.
    pub fn learn_registrations(&mut self, broker: BrokerId) {
        let registered = self.controller.registered().to_vec();
        if let Some(broker) = self.running(broker) {
            broker.on_registrations(&registered);
        }
    }

    /// A producer writes a record.
    pub fn write(&mut self, broker: BrokerId, acks_all: bool) -> Result<(), ErrorCode> {
        let id = self.number();
        let broker = self.running(broker).ok_or(ErrorCode::BrokerNotAvailable)?;
        let written = broker.write(id, acks_all);
        if written == Err(ErrorCode::NotEnoughReplicas) {
            self.note(CoverageEvent::NotEnoughReplicas);
        }
        written
    }

    /// Responds to producers. Returns the number of writes that are stored.
    pub fn complete_writes(&mut self, broker: BrokerId) -> usize {
        let Some(leader) = self.running(broker) else {
            return 0;
        };
        let mut stored = 0;
        for (write, outcome) in leader.finished_writes() {
            if outcome.is_ok() {
                stored += 1;
                self.invariants.on_acknowledged(write);
                self.note(CoverageEvent::Acknowledged);
            }
        }
        stored
    }

    /// A consumer reads up to `count` committed records from `start` on.
    pub fn read(&mut self, broker: BrokerId, start: Offset, count: i64) -> Option<Message> {
        let process = self.running(broker)?.process.as_ref()?;
        let end = process.role.high_watermark().min(start + count);
        Some(Message::Read(broker, process.run, start..end))
    }

    /// A leader looks for late followers, if it is time.
    pub fn check_lag(&mut self, broker: BrokerId) {
        let now = self.now;
        let Some(process) = self.broker(broker).running(now) else {
            return;
        };
        if process.next_lag_check <= now {
            process.next_lag_check = now + LAG_MAX / 2;
            if let Some(leader) = process.role.leader_mut() {
                leader.on_lag_check(now, LAG_MAX);
            }
        }
    }

    /// Starts a broker that is down. It registers when its former registration has ended.
    pub fn start(&mut self, broker: BrokerId) {
        if self.broker(broker).process.is_some() {
            return;
        }
        if self.kind == ControllerKind::Chiplog {
            self.judge_log(broker);
        }
        let registration = self.register(broker);
        let (run, now) = (self.number(), self.now);
        let controller_epoch = self
            .controller
            .chiplog()
            .map(|it| it.zookeeper.controller_epoch);
        let process = self.broker(broker).start(run, registration, now);
        process.last_request = controller_epoch.map(|epoch| (epoch, 0));
    }

    /// The controller notices that a broker is down, or that it has not been heard of for too long.
    pub fn end_session(&mut self, broker: BrokerId) {
        if self.controller.registered()[broker.0 as usize].is_some() {
            if self.broker(broker).process.is_some() {
                self.note(CoverageEvent::SessionExpired);
            }
            self.controller.on_death(broker);
        }
    }

    /// A process whose session ended registers again, or finishes its shutdown.
    pub fn register_again(&mut self, broker: BrokerId) {
        if self.controller.registered()[broker.0 as usize].is_none()
            && self.running(broker).is_some()
        {
            let process = self.broker(broker).process.as_ref();
            if process.is_some_and(|process| process.is_stopping) {
                return self.crash(broker, Offset(i64::MAX));
            }
            let registration = self.register(broker);
            let process = self.broker(broker).process.as_mut();
            process.expect("it runs").broker_epoch = registration;
        }
    }

    /// Ends a process that shuts down, or whose disk has to be repaired.
    pub fn finish_shutdown(&mut self, broker: BrokerId) {
        if self.controller.is_shutting_down(broker) || self.broker(broker).has_failed_disk() {
            self.crash(broker, Offset(i64::MAX));
        }
    }

    /// A broker crashes. It loses the records from `end` on, as far as replication tolerates that. If it only
    /// does once the controller has noticed the crash, that comes first.
    pub fn crash(&mut self, broker: BrokerId, end: Offset) {
        if self.broker(broker).is_restored && self.broker(broker).process.is_none() {
            return; // The files stay as the operator left them.
        }
        let log = &self.broker(broker).log;
        let (log_start, log_end) = (log.start(), log.end());
        let mut may_lose = self.tolerates_unnoticed_loss(broker);
        if end < log_end && !may_lose {
            self.end_session(broker);
            self.controller.settle();
            may_lose = !self.controller.stored().candidates().any(|b| b == broker);
        }
        let is_announced = self.controller.is_shutting_down(broker);
        let (id, broker) = (broker, &mut self.brokers[broker.0 as usize]);
        let end = match may_lose {
            true => end.max(broker.flushed).clamp(log_start, log_end),
            false => log_end,
        };
        let is_clean =
            is_announced && end == log_end && !broker.is_unclean && !broker.has_failed_disk();
        let is_recorded =
            is_clean && self.kind == ControllerKind::Chiplog && broker.process.is_some();
        if is_recorded {
            broker.flush();
        }
        broker.crash(end);
        broker.is_unclean = !is_clean;
        if is_recorded {
            self.raise_change_count(id);
        }
        if end < log_end {
            self.note(CoverageEvent::LostRecords);
        }
    }

    /// Of `min.insync.replicas` that have all committed records, all but one may lose them at the same time: as
    /// long as the controller does not know of a loss, it may keep these and let the others go.
    fn tolerates_unnoticed_loss(&self, broker: BrokerId) -> bool {
        let candidates: Vec<_> = self.controller.stored().candidates().collect();
        let kept = candidates.len().min(self.min_insync_replicas);
        let is_unnoticed = |other: &BrokerId| {
            let index = other.0 as usize;
            let may_count = self.kind == ControllerKind::Chiplog
                || candidates.contains(other)
                || self.controller.registered()[index].is_some();
            *other != broker && may_count && self.brokers[index].has_lost_records
        };
        self.all().filter(is_unnoticed).count() + 1 < kept
    }

    /// Takes a follower's replica away, or gives the broker without one a new one. Returns what the controller
    /// sends.
    pub fn reassign(&mut self, broker: BrokerId) -> Vec<Message> {
        let sent = self.controller.reassign(broker);
        if sent.is_some() {
            self.network.forget_states(broker);
        }
        sent.unwrap_or_default()
    }

    /// Whether a broker hears of the controller.
    pub fn is_connected(&self, broker: BrokerId) -> bool {
        !self
            .network
            .is_cut(NetworkEndpoint::Controller, NetworkEndpoint::Broker(broker))
    }
}
