//! The nodes of a KRaft cluster. A node's index is its id, and its process is that of the quorum's node: both end and
//! start together.

use std::collections::BTreeSet;
use std::ops::Range;

use controller::fail_over::Evidence;
use controller::{MetadataImage, reassignments};
use protocol::balancer;
use protocol::ids::{BrokerEpoch, BrokerId, Offset};

use super::active_controller::{KraftControllerProcess, KraftRequest};
use super::balancer::Balancing;
use super::lifecycle::KraftBrokerProcess;
use super::metadata::{KraftImageHistory, KraftMetadataReader};
use super::network::{KraftEvent, KraftNetwork};
use super::quorum::cluster::{SimulatedQuorumKind, SimulatedRaftCluster};
use super::quorum::network::SimulatedRaftEvent;
use super::quorum::node::SimulatedRaftNode;
use super::replicas::KraftPartition;

pub const TOPIC: &str = "t";
pub const PARTITIONS: usize = 2;
pub const REPLICAS: usize = 3;
/// How long a cluster without faults may take for anything.
const PROGRESS_MS_MAX: u64 = 60_000;
/// The longest time between two runs of a process's timers.
const TICK_MS_MAX: u64 = 300;

/// What the schedules reach.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum KraftCoverage {
    Acknowledged,
    Fenced(Evidence),
    ControlledShutdown,
    /// A controller lost the lead while a decision waited for its commit.
    DecisionInterrupted,
    TransactionAborted,
    SnapshotLoaded,
    VotersChanged,
    IneligibleReplica,
    OutdatedProposal,
    Truncated,
    LostRecords,
    /// A replica that could have been elected has lost records.
    CandidateLostRecords,
    /// A replica outside the ISR was elected.
    EligibleElected,
    /// The controller waited for the ends of the logs.
    LogsCompared,
    /// A partition had an empty ISR.
    EmptyIsr,
    ReplicaMoved,
    TopicReplaced,
    /// A replica that could have been elected was replaced by a backup.
    CandidateRestored,
    /// Writes resumed after all nodes had ended, while a replica was still down.
    ResumedWithoutReplica,
    /// A follower kept committed records that its leader lacked.
    LongerLogKept,
    /// A leader has acknowledged a record with acks=1.
    AcknowledgedAlone,
    UncleanElection,
    CopyRefused,
    DiskFailed,
    Demoted,
    /// A follower had records that its leader had not synced.
    FollowerAhead,
    /// The balancer has moved a replica while all brokers ran.
    Balanced,
    /// It has moved one of a broker that was gone.
    BrokerReplaced,
}

impl KraftCoverage {
    /// What the random schedules of the standard check must reach.
    pub const EXPECTED: [Self; 27] = [
        Self::Balanced,
        Self::BrokerReplaced,
        Self::Demoted,
        Self::FollowerAhead,
        Self::AcknowledgedAlone,
        Self::UncleanElection,
        Self::CopyRefused,
        Self::DiskFailed,
        Self::EmptyIsr,
        Self::CandidateRestored,
        Self::ResumedWithoutReplica,
        Self::Acknowledged,
        Self::Fenced(Evidence::SessionExpired),
        Self::Fenced(Evidence::Refused),
        Self::Fenced(Evidence::Restarted),
        Self::ControlledShutdown,
        Self::DecisionInterrupted,
        Self::SnapshotLoaded,
        Self::VotersChanged,
        Self::OutdatedProposal,
        Self::Truncated,
        Self::LostRecords,
        Self::CandidateLostRecords,
        Self::EligibleElected,
        Self::LogsCompared,
        Self::ReplicaMoved,
        Self::TopicReplaced,
    ];
}

#[derive(Clone, Debug)]
pub struct KraftClusterOptions {
    pub kind: SimulatedQuorumKind,
    pub voters: usize,
    /// The nodes below this have the controller role.
    pub controllers: usize,
    /// The nodes with the broker role. The last one is not a controller.
    pub brokers: Range<usize>,
    pub min_insync_replicas: usize,
    /// Takes the place of the server's limit, so that few partitions fill several batches.
    pub batch_records_max: usize,
    /// Whether the cluster begins with `eligible.leader.replicas.version` 1, which an operator may then change.
    pub has_elr: bool,
}

pub struct KraftProcess {
    pub run: u64,
    pub metadata: KraftMetadataReader,
    pub controller: Option<KraftControllerProcess>,
    pub broker: Option<KraftBrokerProcess>,
}

pub struct KraftCluster {
    pub options: KraftClusterOptions,
    pub quorum: SimulatedRaftCluster,
    pub processes: Vec<Option<KraftProcess>>,
    /// From each `.kafka_cleanshutdown`.
    pub clean_epochs: Vec<BrokerEpoch>,
    /// The broker epochs of the processes that were allowed to stop.
    pub shut_down_epochs: BTreeSet<i64>,
    /// The nodes whose starts fail.
    pub kept_down: BTreeSet<usize>,
    /// Of all topics that have ever existed.
    pub partitions: Vec<KraftPartition>,
    pub network: KraftNetwork,
    pub history: KraftImageHistory,
    pub seen: BTreeSet<KraftCoverage>,
    /// The share of its ticks in which a leader gets a record.
    pub write_percent: usize,
    /// The share of the records that have acks=1.
    pub acks_1_percent: usize,
    /// `unclean.leader.election.enable`.
    pub allows_unclean: bool,
    /// `chiplog.demote.slow.brokers`.
    pub allows_demotions: bool,
    /// The messages of this node's broker are late.
    pub slow: Option<usize>,
    /// The broker of each demotion so far.
    pub demotions: Vec<BrokerId>,
    /// `flush.messages=1`: a leader offers a record at once, and has synced it at its next tick.
    pub syncs_writes: bool,
    pub balancing: Balancing,
    /// That of the last review.
    pub balancer_state: balancer::State,
}

pub fn id_of(node: usize) -> BrokerId {
    BrokerId(node as i32)
}

impl KraftCluster {
    /// The nodes start when the time begins to run.
    pub fn new(seed: u64, options: KraftClusterOptions) -> Self {
        let nodes = options.brokers.end;
        let mut quorum =
            SimulatedRaftCluster::new(seed, options.kind, options.voters, options.controllers);
        for node in quorum.nodes.len()..nodes {
            quorum.nodes.push(SimulatedRaftNode::new(node));
            quorum.schedule(0, SimulatedRaftEvent::Start(node));
        }
        Self {
            options,
            quorum,
            processes: (0..nodes).map(|_| None).collect(),
            clean_epochs: vec![BrokerEpoch::NONE; nodes],
            shut_down_epochs: BTreeSet::new(),
            kept_down: BTreeSet::new(),
            partitions: Vec::new(),
            network: KraftNetwork::default(),
            history: KraftImageHistory::default(),
            seen: BTreeSet::new(),
            write_percent: 50,
            acks_1_percent: 0,
            allows_unclean: false,
            allows_demotions: false,
            slow: None,
            demotions: Vec::new(),
            syncs_writes: false,
            balancing: Balancing::Off,
            balancer_state: balancer::State::Off,
        }
    }

    pub fn process(&mut self, node: usize) -> &mut KraftProcess {
        self.processes[node].as_mut().expect("it runs")
    }

    pub fn note(&mut self, event: KraftCoverage) {
        self.seen.insert(event);
    }

    /// Ends a process. What it has written stays, unless `lose_unflushed` follows.
    pub fn kill(&mut self, node: usize) {
        self.quorum.nodes[node].disk.unsynced = 0;
        self.quorum.crash(node);
        self.end_process(node);
    }

    pub fn start_after(&mut self, node: usize, delay_ms: u64) {
        self.quorum
            .schedule(delay_ms, SimulatedRaftEvent::Start(node));
    }

    /// Gives an operator's request to the leader of the quorum, if there is one.
    pub fn operate(&mut self, request: KraftRequest) {
        if let Some(leader) = self.quorum.leader() {
            self.on_request(leader, None, request);
            self.follow_quorum();
        }
    }

    pub fn run_for(&mut self, duration_ms: u64) {
        let end_ms = self.quorum.now_ms + duration_ms;
        while self.run_next(end_ms) {}
    }

    /// Returns right after the step that reaches the state.
    #[track_caller]
    pub fn run_until(&mut self, is_reached: impl Fn(&Self) -> bool) {
        let end_ms = self.quorum.now_ms + PROGRESS_MS_MAX;
        while !is_reached(self) {
            assert!(self.run_next(end_ms), "no progress: {}", self.describe());
        }
    }

    /// Ends all faults, starts the nodes that are not kept down, and counts acknowledgements from now on.
    pub fn end_faults(&mut self) {
        // A demotion would last for longer than a cluster may take to recover.
        (self.slow, self.allows_demotions) = (None, false);
        if self.balancing == Balancing::Disturbed {
            self.balancing = Balancing::Steady;
        }
        let network = &mut self.quorum.network;
        network.cuts.clear();
        network.lossy = None;
        (
            network.blocked,
            network.fault_percent,
            self.quorum.power_loss,
        ) = (None, 0, None);
        self.release_held();
        for node in 0..self.processes.len() {
            self.start_after(node, 0);
            if let Some(broker) = self.processes[node]
                .as_mut()
                .and_then(|it| it.broker.as_mut())
            {
                (
                    broker.installs_from_ms,
                    broker.request_due_ms,
                    broker.absence.0,
                ) = (0, 0, 0);
                broker.copied_until_ms = 0;
                broker.disk_repair_ms = broker.disk_repair_ms.map(|_| 0);
            }
        }
        self.partitions
            .iter_mut()
            .for_each(|it| it.acknowledged = 0);
    }

    /// Ends all faults. Returns when the topic exists, all its replicas are in sync and have a record that was
    /// acknowledged since, and all nodes have applied the whole metadata log.
    #[track_caller]
    pub fn converge(&mut self) {
        self.kept_down.clear();
        self.end_faults();
        let (write_percent, end_ms) = (self.write_percent, self.quorum.now_ms + PROGRESS_MS_MAX);
        while !self.has_converged() {
            assert!(
                self.quorum.now_ms < end_ms,
                "no recovery: {}",
                self.describe()
            );
            if self.committed().topic(TOPIC).is_none() {
                self.operate(KraftRequest::CreateTopic);
            }
            let has_written = self.present_partitions().all(|it| it.acknowledged > 0);
            self.write_percent = if has_written { 0 } else { 100 };
            self.run_for(TICK_MS_MAX);
        }
        self.write_percent = write_percent;
    }

    /// Lets each node act on what has happened in the quorum: its start or end, commits, and changes of the lead.
    pub fn follow_quorum(&mut self) {
        for node in 0..self.processes.len() {
            if self.kept_down.contains(&node) && self.quorum.nodes[node].process.is_some() {
                self.kill(node);
            }
            loop {
                let run = self.quorum.nodes[node].process.as_ref().map(|it| it.run);
                if run != self.processes[node].as_ref().map(|it| it.run) {
                    self.replace_process(node, run);
                }
                if run.is_none() {
                    break;
                }
                self.apply_committed(node);
                if !self.advance_controller(node) {
                    break;
                }
            }
        }
    }

    /// The newest image that any node has applied.
    pub fn committed(&self) -> &MetadataImage {
        self.history.newest()
    }

    pub fn present_partitions(&self) -> impl Iterator<Item = &KraftPartition> {
        self.partitions.iter().filter(|it| !it.is_deleted)
    }

    /// Each crash that the quorum's faults cause is a loss of power.
    fn replace_process(&mut self, node: usize, run: Option<u64>) {
        if self.processes[node].is_some() {
            self.end_process(node);
            let most = self.quorum.rng.one_of(&[1, 3, i64::MAX]);
            self.lose_unflushed(node, most);
        }
        let Some(run) = run else {
            return;
        };
        let is_broker = self.options.brokers.contains(&node);
        let clean_epoch = std::mem::replace(&mut self.clean_epochs[node], BrokerEpoch::NONE);
        self.processes[node] = Some(KraftProcess {
            run,
            metadata: KraftMetadataReader::default(),
            controller: (node < self.options.controllers)
                .then(|| KraftControllerProcess::new(node, self.quorum.now())),
            broker: is_broker.then(|| KraftBrokerProcess::new(clean_epoch)),
        });
        self.schedule(0, KraftEvent::Tick(node, run));
        if is_broker && self.quorum.network.has_fast_fail_over {
            self.schedule(0, KraftEvent::Brief(node, run));
        }
    }

    fn end_process(&mut self, node: usize) {
        for at in 0..self.partitions.len() {
            self.partitions[at].replicas[node].has_lost_records |= self.is_offline(at, node);
        }
        self.processes[node] = None;
        for partition in &mut self.partitions {
            partition.replicas[node].crash(Offset(i64::MAX));
        }
    }

    /// Runs the next event of the quorum or of the rest. Returns false if there is none up to `end_ms`.
    fn run_next(&mut self, end_ms: u64) -> bool {
        let event_ms = self.network.next_ms().max(self.quorum.now_ms);
        if !self.quorum.run_next(event_ms.min(end_ms)) {
            if event_ms > end_ms {
                return false;
            }
            match self.network.pop() {
                KraftEvent::Tick(node, run) => self.tick(node, run),
                KraftEvent::Brief(node, run) => self.send_brief_heartbeat(node, run),
                KraftEvent::Arrival(envelope) => self.deliver(*envelope),
            }
        }
        self.follow_quorum();
        true
    }

    fn tick(&mut self, node: usize, run: u64) {
        let Some(process) = self.processes[node].as_ref().filter(|it| it.run == run) else {
            return;
        };
        if process.broker.is_some() {
            self.install_image(node);
            self.keep_session(node);
            self.register_copy(node);
            self.tick_replicas(node);
        }
        self.check_sessions(node);
        self.review_demotions(node);
        self.review_balance(node);
        self.repair_disk(node);
        let delay_ms = 1 + self.quorum.rng.below(TICK_MS_MAX);
        self.schedule(delay_ms, KraftEvent::Tick(node, run));
    }

    fn has_converged(&self) -> bool {
        let Some(leader) = self.quorum.leader() else {
            return false;
        };
        let end = self.quorum.replica(leader).log_end().offset;
        let is_current = |(node, process): (usize, &Option<KraftProcess>)| {
            process.as_ref().is_some_and(|process| {
                let serves = |it: &KraftBrokerProcess| {
                    let registered = self.committed().broker(id_of(node));
                    registered.is_some_and(|own| own.epoch == it.epoch && own.is_active())
                        && (it.installed_end, it.is_leaving) == (end, false)
                        && it.disk_repair_ms.is_none()
                };
                process.metadata.end == end && process.broker.as_ref().is_none_or(serves)
            })
        };
        self.present_partitions().count() == PARTITIONS
            && reassignments::in_progress(self.committed(), None).is_empty()
            && self.present_partitions().all(KraftPartition::has_converged)
            && self.processes.iter().enumerate().all(is_current)
    }

    fn describe(&self) -> String {
        let brokers = self
            .committed()
            .brokers()
            .map(|it| (it.id, it.epoch, it.fenced, it.in_controlled_shutdown));
        let partitions = self.present_partitions().map(|it| {
            let logs = Vec::from_iter(it.replicas.iter().map(|it| it.log.end().0));
            let leaders = Vec::from_iter(it.replicas.iter().filter_map(|it| it.leader()));
            format!("{:?}, log ends {logs:?}, {leaders:?}", it.committed)
        });
        format!(
            "{:#?}\n{:?}\n{:#?}",
            self.quorum.states(),
            Vec::from_iter(brokers),
            Vec::from_iter(partitions)
        )
    }
}
