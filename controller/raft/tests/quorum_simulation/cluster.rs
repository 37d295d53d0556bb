//! Runs the nodes in simulated time, and carries their actions out as the server does.

use std::collections::BTreeSet;
use std::ops::ControlFlow;
use std::time::{Duration, Instant};

use protocol::batch::BatchIter;
use protocol::ids::{BrokerId, Offset, TimestampMs};
use raft::{RaftOffsetAndEpoch, RaftReplica, RaftReplicaAction, RaftVoterChange};
use test_rng::Rng;

use super::coverage::RaftQuorumCoverage;
use super::disk::{SimulatedLogImage, build_batch};
use super::invariants::RaftQuorumHistory;
use super::network::{SimulatedRaftEvent, SimulatedRaftNetwork};
use super::node::{SimulatedRaftNode, SimulatedRaftProcess};

/// How long a quorum without faults may take for anything.
const PROGRESS_MS_MAX: u64 = 60_000;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SimulatedQuorumKind {
    Static,
    /// The first voters were formatted with each other.
    Dynamic,
    /// Node 0 was standalone, and is the only voter.
    Grown,
}

/// The power of the node that is acting fails after this number of further steps of any node.
#[derive(Clone, Copy, Debug)]
pub enum SimulatedPowerLoss {
    AfterActions(usize),
    /// It fails as late as possible, right before the next write.
    AfterWrites(usize),
}

pub struct SimulatedRaftCluster {
    pub rng: Rng,
    pub kind: SimulatedQuorumKind,
    pub first_voters: usize,
    pub controllers: usize,
    /// The controllers, and then one or more brokers.
    pub nodes: Vec<SimulatedRaftNode>,
    pub network: SimulatedRaftNetwork,
    pub history: RaftQuorumHistory,
    pub seen: BTreeSet<RaftQuorumCoverage>,
    pub now_ms: u64,
    pub power_loss: Option<SimulatedPowerLoss>,
    /// See `SimulatedQuorumDisk::read`.
    pub response_units_max: usize,
    pub is_traced: bool,
    origin: Instant,
    last_number: u64,
}

impl SimulatedRaftCluster {
    /// The nodes start when the time begins to run.
    pub fn new(seed: u64, kind: SimulatedQuorumKind, voters: usize, controllers: usize) -> Self {
        let mut nodes: Vec<_> = (0..=controllers).map(SimulatedRaftNode::new).collect();
        let has_fast_fail_over = seed % 4 >= 2;
        for node in &mut nodes {
            node.contact_interval = has_fast_fail_over.then_some(Duration::from_millis(100));
        }
        let entries: Vec<_> = nodes[..voters]
            .iter()
            .map(SimulatedRaftNode::entry)
            .collect();
        for (index, node) in nodes[..voters].iter_mut().enumerate() {
            match kind {
                SimulatedQuorumKind::Static => {}
                SimulatedQuorumKind::Dynamic => {
                    node.disk
                        .write_snapshot(SimulatedLogImage::of_voters(&entries), index, &[]);
                }
                SimulatedQuorumKind::Grown => node.disk.state.voters = vec![BrokerId(0)],
            }
        }
        let mut cluster = Self {
            rng: Rng::scrambled(seed),
            kind,
            first_voters: voters,
            controllers,
            nodes,
            network: SimulatedRaftNetwork {
                has_fast_fail_over,
                ..Default::default()
            },
            history: RaftQuorumHistory::default(),
            seen: BTreeSet::new(),
            now_ms: 0,
            power_loss: None,
            response_units_max: 100,
            origin: Instant::now(),
            last_number: 0,
            is_traced: test_rng::replayed_seed().is_some(),
        };
        (0..=controllers).for_each(|node| cluster.schedule(0, SimulatedRaftEvent::Start(node)));
        cluster
    }

    pub fn next_number(&mut self) -> u64 {
        self.last_number += 1;
        self.last_number
    }

    pub fn process(&mut self, node: usize) -> &mut SimulatedRaftProcess {
        self.nodes[node].process.as_mut().expect("it runs")
    }

    pub fn replica(&self, node: usize) -> &RaftReplica {
        self.nodes[node].replica().expect("it runs")
    }

    pub fn leads(&self, node: usize) -> bool {
        self.nodes[node]
            .replica()
            .is_some_and(|it| it.state_name() == "leader")
    }

    /// The leader of the latest epoch that has one running.
    pub fn leader(&self) -> Option<usize> {
        let leaders = (0..self.broker()).filter(|it| self.leads(*it));
        leaders.max_by_key(|it| self.replica(*it).epoch())
    }

    pub fn trace(&self, node: usize, text: std::fmt::Arguments<'_>) {
        if self.is_traced {
            println!("{:>6} ms, node {node}: {text}", self.now_ms);
        }
    }

    pub fn start(&mut self, node: usize) {
        if self.nodes[node].process.is_none() && self.now_ms >= self.nodes[node].absent_until_ms {
            self.trace(node, format_args!("starts"));
            let is_static = self.kind == SimulatedQuorumKind::Static;
            let static_voters = if is_static { self.first_voters } else { 0 };
            let (controllers, now, seed) = (self.broker(), self.now(), self.rng.bits());
            self.nodes[node].start(controllers, static_voters, now, seed);
            self.process(node).run = self.next_number();
        }
    }

    /// Ends the process, and loses some or all of what was not synced.
    pub fn crash(&mut self, node: usize) {
        self.trace(node, format_args!("crashes"));
        let ended = self.nodes[node].process.take();
        let reset = ended.filter(|_| self.network.has_fast_fail_over);
        for call in reset.iter().flat_map(|it| it.serving.values()) {
            let failure = raft::RaftRequestFailure::NoResponse;
            self.schedule(
                1,
                SimulatedRaftEvent::Failure(call.from, call.number, failure),
            );
        }
        let disk = &mut self.nodes[node].disk;
        let lost = self.rng.below(2 * disk.unsynced + 1).min(disk.unsynced);
        disk.log.truncate(disk.log.len() - lost);
        disk.unsynced -= lost;
        if lost > 0 && node < self.broker() {
            self.seen.insert(RaftQuorumCoverage::UnsyncedRecordsLost);
        }
    }

    /// Appends one batch as the leader. Returns the image after it, unless the node has crashed.
    pub fn append(&mut self, node: usize) -> Option<SimulatedLogImage> {
        let (offset, epoch) = (
            self.replica(node).log_end().offset,
            self.replica(node).epoch(),
        );
        let value = self.next_number().to_be_bytes();
        let records = vec![(None, &value[..]); 1 + self.rng.below(3_usize)];
        let batch = build_batch(RaftOffsetAndEpoch { offset, epoch }, &records);
        self.step(node, |replica| _ = replica.append(batch).unwrap());
        self.nodes[node]
            .replica()
            .map(|_| self.nodes[node].disk.end().clone())
    }

    pub fn change_voters(&mut self, node: usize, change: &RaftVoterChange) {
        self.trace(node, format_args!("{change:?}"));
        let (token, end) = (self.next_number(), self.replica(node).log_end().offset);
        self.process(node)
            .voter_changes
            .insert(token, Offset(end.0 + 1));
        self.step(node, |replica| replica.change_voters(token, change));
    }

    /// Writes a snapshot of what a controller has applied, and deletes its log but for the last `kept` batches of that.
    pub fn write_snapshot(&mut self, node: usize, kept: usize) {
        self.write_snapshot_of(node, kept, &[]);
    }

    /// The same with the values of the snapshot's records.
    pub fn write_snapshot_of(&mut self, node: usize, kept: usize, values: &[Vec<u8>]) {
        let applied = self.process(node).applied;
        let disk = &mut self.nodes[node].disk;
        if applied <= disk.snapshot.end.offset {
            return;
        }
        let image = disk.image_at(applied).unwrap().clone();
        let (id, covered) = (
            image.end,
            disk.log.partition_point(|it| it.base_offset < applied),
        );
        disk.write_snapshot(image, node, values);
        let deleted = disk.log.drain(..covered.saturating_sub(kept)).next_back();
        let start = deleted.map(|it| it.image.end.offset);
        self.trace(
            node,
            format_args!("has a snapshot at {id}, and starts at {start:?}"),
        );
        self.step(node, |replica| replica.on_snapshot_written(id, start));
    }

    pub fn run_for(&mut self, duration_ms: u64) {
        let end_ms = self.now_ms + duration_ms;
        while self.run_next(end_ms) {}
    }

    /// Returns the time that has passed.
    #[track_caller]
    pub fn run_until(&mut self, is_reached: impl Fn(&Self) -> bool) -> u64 {
        let start_ms = self.now_ms;
        while !is_reached(self) {
            assert!(
                self.run_next(start_ms + PROGRESS_MS_MAX),
                "no progress: {:#?}",
                self.states()
            );
        }
        self.now_ms - start_ms
    }

    /// Ends all faults. Returns the leader, once all nodes have applied a new batch of it and have nothing else.
    #[track_caller]
    pub fn converge(&mut self) -> usize {
        self.network.cuts.clear();
        (
            self.network.blocked,
            self.network.fault_percent,
            self.power_loss,
        ) = (None, 0, None);
        let returns_ms = self.nodes.iter().map(|it| it.absent_until_ms).max();
        if let Some(returns_ms) = returns_ms.filter(|it| *it > self.now_ms) {
            self.run_for(returns_ms - self.now_ms);
        }
        (0..self.nodes.len()).for_each(|node| self.start(node));
        let end_ms = self.now_ms + PROGRESS_MS_MAX;
        while self.now_ms < end_ms {
            self.run_until(|it| it.leader().is_some());
            let leader = self.leader().unwrap();
            self.append(leader);
            let has_all = |it: &Self, node: &SimulatedRaftNode| {
                let end = it.nodes[leader].disk.end();
                node.process
                    .as_ref()
                    .is_some_and(|it| it.applied == end.end.offset)
                    && node.disk.end() == end
            };
            self.run_until(|it| !it.leads(leader) || it.nodes.iter().all(|node| has_all(it, node)));
            if self.leads(leader) {
                return leader;
            }
        }
        panic!("no leader lasts: {:#?}", self.states());
    }

    /// One round of the server's loop.
    pub fn step(&mut self, node: usize, event: impl FnOnce(&mut RaftReplica)) {
        let (now, wall_clock) = (self.now(), TimestampMs(self.now_ms as i64));
        let replica = self.replica_mut(node);
        replica.set_time(now, wall_clock);
        event(replica);
        let actions = replica.take_actions();
        if self.carry_out(node, actions).is_continue() {
            self.replica_mut(node).poll();
            let actions = self.replica_mut(node).take_actions();
            if self.carry_out(node, actions).is_continue() {
                let wait = self.replica(node).next_deadline() - now;
                self.process(node).wake_at_ms =
                    Some(self.now_ms + wait.as_nanos().div_ceil(1_000_000) as u64);
            }
        }
        self.check_step(node);
    }

    /// Breaks if the node has crashed.
    pub fn carry_out(&mut self, node: usize, actions: Vec<RaftReplicaAction>) -> ControlFlow<()> {
        for action in actions {
            let is_write = matches!(
                action,
                RaftReplicaAction::StoreQuorumState(_)
                    | RaftReplicaAction::Truncate(_)
                    | RaftReplicaAction::Append(_)
                    | RaftReplicaAction::Sync
                    | RaftReplicaAction::InstallSnapshot(_)
            );
            self.pass_crash_point(node, usize::from(is_write))?;
            self.trace(node, format_args!("{action:?}"));
            self.check_action(node, &action);
            let disk = &mut self.nodes[node].disk;
            match action {
                RaftReplicaAction::StoreQuorumState(state) => disk.state = state,
                RaftReplicaAction::Truncate(end) => disk.truncate(end),
                RaftReplicaAction::Append(batches) => {
                    for batch in BatchIter::new(&batches) {
                        let before = self.nodes[node].disk.end().clone();
                        self.nodes[node].disk.append(&batch.unwrap());
                        self.check_appended(node, &before);
                    }
                }
                RaftReplicaAction::Sync => disk.unsynced = 0,
                RaftReplicaAction::Commit(end) => self.process(node).applied = end,
                RaftReplicaAction::WriteSnapshotChunk { position, bytes } => {
                    assert!(position == 0 || position == disk.download.len() as u64);
                    disk.download.truncate(position as usize);
                    disk.download.extend(bytes);
                }
                RaftReplicaAction::DiscardSnapshot => disk.download.clear(),
                RaftReplicaAction::InstallSnapshot(id) => self.install_snapshot(node, id)?,
                RaftReplicaAction::Send {
                    id,
                    destination,
                    request,
                } => {
                    let versions = (request.api(), request.versions());
                    self.send((node, id), &destination, versions, |out, version| {
                        request.encode(out, version).unwrap();
                    });
                }
                RaftReplicaAction::Respond { token, response } => {
                    self.respond(node, token, &response)
                }
                RaftReplicaAction::CompleteVoterChange { .. } | RaftReplicaAction::Report(_) => {}
            }
        }
        if self.nodes[node].has_doubt_ended() {
            self.pass_crash_point(node, 1)?;
            self.trace(node, format_args!("no longer doubts its log"));
            self.nodes[node].store_end_of_doubt();
        }
        ControlFlow::Continue(())
    }

    fn install_snapshot(&mut self, node: usize, id: RaftOffsetAndEpoch) -> ControlFlow<()> {
        self.nodes[node].disk.rename_download(id);
        self.history
            .check_committed(&self.nodes[node].disk.snapshot);
        self.pass_crash_point(node, 1)?;
        let disk = &mut self.nodes[node].disk;
        disk.drop_replaced_log();
        assert!(disk.log.is_empty(), "the snapshot is not ahead of the log");
        let (log, state) = (disk.summary(), disk.state.clone());
        self.process(node).applied = id.offset;
        match node >= self.broker() {
            true => self.observer(node).on_snapshot_installed(log, state),
            false => self.replica_mut(node).on_snapshot_installed(log),
        }
        ControlFlow::Continue(())
    }

    /// Comes before each action; `writes` is 1 if it changes the disk.
    fn pass_crash_point(&mut self, node: usize, writes: usize) -> ControlFlow<()> {
        let (left, passed) = match &mut self.power_loss {
            Some(SimulatedPowerLoss::AfterActions(left)) => (left, 1),
            Some(SimulatedPowerLoss::AfterWrites(left)) => (left, writes),
            None => return ControlFlow::Continue(()),
        };
        if *left >= passed {
            *left -= passed;
            return ControlFlow::Continue(());
        }
        self.power_loss = None;
        self.crash(node);
        let longest_ms = self.rng.one_of(&[5, 100, 2000_u64]);
        let delay_ms = self.rng.below(longest_ms);
        self.schedule(delay_ms, SimulatedRaftEvent::Start(node));
        ControlFlow::Break(())
    }

    /// Runs the next timer or event. Returns false if there is none up to `end_ms`.
    pub fn run_next(&mut self, end_ms: u64) -> bool {
        let timer = |node: usize| Some((self.nodes[node].process.as_ref()?.wake_at_ms?, node));
        let (timer_ms, node) = (0..self.nodes.len())
            .filter_map(timer)
            .min()
            .unwrap_or((u64::MAX, 0));
        let event_ms = self
            .network
            .events
            .first_key_value()
            .map_or(u64::MAX, |it| it.0.0);
        self.now_ms = timer_ms.min(event_ms).clamp(self.now_ms, end_ms);
        if event_ms <= self.now_ms {
            let (_, event) = self.network.events.pop_first().unwrap();
            self.deliver(event);
        } else if timer_ms > self.now_ms {
            return false;
        } else if node >= self.broker() {
            self.send_broker_request(node);
        } else {
            self.step(node, |_| {});
            let wake_at_ms = self.nodes[node]
                .process
                .as_ref()
                .and_then(|it| it.wake_at_ms);
            assert_ne!(
                wake_at_ms,
                Some(self.now_ms),
                "a poll leaves its deadline in the past"
            );
        }
        true
    }

    pub fn now(&self) -> Instant {
        self.origin + Duration::from_millis(self.now_ms)
    }

    fn replica_mut(&mut self, node: usize) -> &mut RaftReplica {
        self.process(node).replica.as_mut().unwrap()
    }

    pub fn states(&self) -> Vec<String> {
        let state = |node: &SimulatedRaftNode| {
            let role = node.replica().map(RaftReplica::state_name);
            let (epoch, end) = (node.disk.state.epoch, node.disk.end());
            let voters = end.voter_keys().unwrap_or_default();
            let voters: Vec<_> = voters.iter().map(|it| it.id.0).collect();
            format!(
                "{:?} {role:?} in {epoch}, log up to {}, voters {voters:?}",
                node.release, end.end
            )
        };
        self.nodes.iter().map(state).collect()
    }
}
